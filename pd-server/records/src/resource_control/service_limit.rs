//! The limit of a keyspace, which applies to all its groups together. Groups with a higher priority come
//! first, and the others share the rest.

use std::collections::BTreeMap;

use pd_kv::keys;
use pd_kv::state::{KeyRange, Kv, KvError};
use raft_core::BootTime;
use serde_json::Number;
use tracing::warn;

use super::token_bucket::{TokenBucket, TokenLimits};

/// The limits of all keyspaces that have one, by keyspace ID.
#[derive(Debug, Default)]
pub struct ServiceLimits(BTreeMap<u32, ServiceLimit>);

#[derive(Debug)]
struct ServiceLimit {
    /// Tokens per second, as they were set.
    rate: Number,
    /// Saves at most the tokens of one second.
    bucket: TokenBucket,
}

impl ServiceLimits {
    /// Reads the limits for a new leader term. Blocks on the disk. A broken record is left out.
    pub fn load(kv: &Kv) -> Result<Self, KvError> {
        let mut limits = Self::default();
        for record in kv.range(&KeyRange::prefix(keys::SERVICE_LIMITS), 0, None)?.kvs {
            match (keys::service_limit_of(&record.key), serde_json::from_slice(&record.value)) {
                (Some(keyspace_id), Ok(rate)) => limits.set(keyspace_id, rate),
                (_, Ok(_) | Err(_)) => {
                    warn!(key = %String::from_utf8_lossy(&record.key), "the record of a service limit is corrupt");
                }
            }
        }
        Ok(limits)
    }

    /// Tokens per second. 0 is no limit.
    pub fn rate(&self, keyspace_id: u32) -> Number {
        self.0.get(&keyspace_id).map_or_else(|| Number::from(0u8), |limit| limit.rate.clone())
    }

    pub fn set(&mut self, keyspace_id: u32, rate: Number) {
        if let Some(whole) = rate.as_f64().map(f64::ceil).filter(|rate| *rate > 0.0) {
            let limits = TokenLimits { rate: whole as u64, burst: whole as i64 };
            self.0.insert(
                keyspace_id,
                ServiceLimit { rate, bucket: TokenBucket::new(limits, BootTime::now()) },
            );
        } else {
            self.0.remove(&keyspace_id);
        }
    }

    pub fn bucket(&mut self, keyspace_id: u32) -> Option<&mut TokenBucket> {
        self.0.get_mut(&keyspace_id).map(|limit| &mut limit.bucket)
    }
}
