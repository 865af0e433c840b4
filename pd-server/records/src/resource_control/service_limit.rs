//! The limit of a keyspace, which applies to all its groups together. Groups with a higher priority come
//! first, and the others share the rest.

use std::collections::BTreeMap;

use raft_core::BootTime;
use serde_json::Number;

use super::token_bucket::{TokenBucket, TokenLimits};

/// The limits of the keyspaces in use that have one, by keyspace ID.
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
            self.remove(keyspace_id);
        }
    }

    pub fn remove(&mut self, keyspace_id: u32) {
        self.0.remove(&keyspace_id);
    }

    pub fn bucket(&mut self, keyspace_id: u32) -> Option<&mut TokenBucket> {
        self.0.get_mut(&keyspace_id).map(|limit| &mut limit.bucket)
    }
}
