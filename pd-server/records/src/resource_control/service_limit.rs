//! The limit of a keyspace, which applies to all its groups together. Groups with a higher priority come
//! first, and the others share the rest.

use std::collections::BTreeMap;
use std::time::Duration;

use pd_kv::keys;
use pd_kv::state::{KeyRange, Kv, KvError};
use raft_core::BootTime;
use serde_json::Number;
use tracing::warn;

use super::token_bucket::{Grant, TokenBucket, TokenLimits};

/// Time over which the use of a priority is averaged. Clients ask every 5 to 10 s.
const AVERAGED_OVER: Duration = Duration::from_secs(20);

/// The limits of all keyspaces that have one, by keyspace ID.
#[derive(Debug, Default)]
pub struct ServiceLimits(BTreeMap<u32, ServiceLimit>);

#[derive(Debug)]
struct ServiceLimit {
    /// Tokens per second, as they were set.
    rate: Number,
    /// The priorities whose groups have asked for tokens.
    priorities: BTreeMap<u32, PriorityShare>,
}

/// The part of a limit for all groups with one priority.
#[derive(Debug)]
struct PriorityShare {
    /// Saves at most the tokens of one second.
    bucket: TokenBucket,
    /// Moving average of the granted tokens per second, at the time `granted_at`.
    granted_rate: f64,
    granted_at: BootTime,
}

/// A client that asks for tokens of a group.
#[derive(Clone, Copy, Debug)]
pub struct LimitedClient {
    pub keyspace_id: u32,
    pub priority: u32,
    pub id: u64,
}

impl PriorityShare {
    fn granted_rate(&self, now: BootTime) -> f64 {
        let elapsed = Duration::from_nanos(now.0.saturating_sub(self.granted_at.0));
        self.granted_rate * (-elapsed.div_duration_f64(AVERAGED_OVER)).exp()
    }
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
        if rate.as_f64().is_some_and(|rate| rate > 0.0) {
            self.0.insert(keyspace_id, ServiceLimit { rate, priorities: BTreeMap::new() });
        } else {
            self.0.remove(&keyspace_id);
        }
    }

    /// Reduces what a group grants to a client for its next `period`, if the keyspace has too few tokens
    /// left.
    pub fn reduce(&mut self, client: LimitedClient, grant: Grant, period: Duration, now: BootTime) -> Grant {
        let Some(limit) = self.0.get_mut(&client.keyspace_id) else { return grant };
        let higher = limit.priorities.iter().filter(|(priority, _)| **priority > client.priority);
        let used: f64 = higher.map(|(_, share)| share.granted_rate(now)).sum();
        // For a bucket, a rate of 0 means the default.
        let rate = (limit.rate.as_f64().unwrap_or_default() - used).ceil().max(1.0) as u64;
        let limits = TokenLimits { rate, burst: i64::try_from(rate).unwrap_or(i64::MAX) };
        let new =
            || PriorityShare { bucket: TokenBucket::new(limits, now), granted_rate: 0.0, granted_at: now };
        let share = limit.priorities.entry(client.priority).or_insert_with(new);
        share.bucket.adjust_limits(limits, now);
        let allowed = share.bucket.request(client.id, grant.tokens, period, now);
        share.granted_rate = share.granted_rate(now) + allowed.tokens / AVERAGED_OVER.as_secs_f64();
        share.granted_at = now;
        Grant {
            tokens: allowed.tokens,
            trickle: grant.trickle.max(allowed.trickle),
            // A negative burst would mean no limit for the client.
            burst: if grant.burst < 0 { allowed.burst } else { grant.burst },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD_S: u64 = 5;
    const SECOND_NS: u64 = 1_000_000_000;

    /// Two groups ask for these tokens per second for 10 minutes. Returns what they get per second in the
    /// last 5.
    fn granted(limits: &mut ServiceLimits, from_s: u64, asked: [(u32, f64); 2]) -> [f64; 2] {
        let mut granted = [0.0; 2];
        for second in (0..600).step_by(PERIOD_S as usize) {
            for (id, (priority, rate)) in asked.into_iter().enumerate() {
                let client = LimitedClient { keyspace_id: 1, priority, id: id as u64 };
                let grant = Grant { tokens: rate * PERIOD_S as f64, trickle: Duration::ZERO, burst: -1 };
                // The groups take turns at even intervals.
                let now = BootTime((from_s + second) * SECOND_NS + id as u64 * PERIOD_S * SECOND_NS / 2);
                let tokens = limits.reduce(client, grant, Duration::from_secs(PERIOD_S), now).tokens;
                granted[id] += if second >= 300 { tokens / 300.0 } else { 0.0 };
            }
        }
        granted
    }

    #[test]
    fn a_lower_priority_gets_what_a_higher_one_leaves() {
        let mut limits = ServiceLimits::default();
        limits.set(1, Number::from(1_000));
        let is_near = |found: [f64; 2], expected: [f64; 2]| {
            assert!(
                found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 60.0),
                "{found:?}, not {expected:?}"
            );
        };
        is_near(granted(&mut limits, 0, [(16, 800.0), (1, 5_000.0)]), [800.0, 200.0]);
        is_near(granted(&mut limits, 600, [(16, 5_000.0), (1, 5_000.0)]), [1_000.0, 0.0]);
        is_near(granted(&mut limits, 1_200, [(16, 0.0), (1, 5_000.0)]), [0.0, 1_000.0]);
        is_near(granted(&mut limits, 1_800, [(8, 5_000.0), (8, 5_000.0)]), [500.0, 500.0]);
    }
}
