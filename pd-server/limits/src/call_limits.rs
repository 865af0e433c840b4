//! Limits that users set for single calls and routes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::rate_limiter::RateLimiter;

/// Lower rates are rounded up to one call in this time.
const INTERVAL_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The limits of one call or route, in tikv/pd's form. 0 is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CallLimit {
    /// Requests per second.
    #[serde(rename = "QPS", serialize_with = "shortest")]
    pub qps: f64,
    /// Requests that may arrive together.
    #[serde(rename = "QPSBurst")]
    pub burst: u64,
    /// Concurrent requests.
    #[serde(rename = "ConcurrencyLimit")]
    pub concurrency: u64,
}

/// Writes 100 instead of 100.0, as Go does.
fn shortest<S: Serializer>(number: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    let whole = *number as u64;
    if whole as f64 == *number { serializer.serialize_u64(whole) } else { serializer.serialize_f64(*number) }
}

/// All limits, by the name of the call or route.
#[derive(Default)]
pub struct CallLimits(BTreeMap<String, Limiter>);

struct Limiter {
    limit: CallLimit,
    rate: Option<RateLimiter>,
    permits: Option<Arc<Semaphore>>,
}

/// Held while a request is handled. `None` if there is no concurrency limit.
pub type CallPermit = Option<OwnedSemaphorePermit>;

/// A request is over a limit that a user has set.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum CallLimited {
    #[error("rate limit exceeded: {name} is limited to {qps} requests per second (service-middleware)")]
    Rate { name: String, qps: f64 },
    #[error("rate limit exceeded: {name} has a concurrency limit of {max} (service-middleware)")]
    Concurrency { name: String, max: u64 },
}

impl CallLimits {
    pub fn new(limits: impl IntoIterator<Item = (String, CallLimit)>) -> Self {
        Self(limits.into_iter().map(|(name, limit)| (name, Limiter::new(limit))).collect())
    }

    /// Lets a request pass if it is within the limits of its name.
    pub fn admit(&self, name: &str) -> Result<CallPermit, CallLimited> {
        let Some(Limiter { limit, rate, permits }) = self.0.get(name) else { return Ok(None) };
        let name = || name.to_owned();
        let permit = permits.as_ref().map(|permits| Arc::clone(permits).try_acquire_owned()).transpose();
        let permit = permit.map_err(|_| CallLimited::Concurrency { name: name(), max: limit.concurrency })?;
        if rate.as_ref().is_some_and(|rate| rate.reserve(Instant::now(), 1).is_none()) {
            return Err(CallLimited::Rate { name: name(), qps: limit.qps });
        }
        Ok(permit)
    }
}

impl Limiter {
    fn new(limit: CallLimit) -> Self {
        let rate = (limit.qps > 0.0).then(|| {
            let interval = Duration::try_from_secs_f64(1.0 / limit.qps).unwrap_or(INTERVAL_MAX);
            let interval = interval.min(INTERVAL_MAX);
            let further = u32::try_from(limit.burst.saturating_sub(1)).unwrap_or(u32::MAX);
            RateLimiter::new(interval, interval.saturating_mul(further), Duration::ZERO)
        });
        let permits = usize::try_from(limit.concurrency).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        Self { limit, rate, permits: (permits > 0).then(|| Arc::new(Semaphore::new(permits))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_rejected_beyond_its_own_limits_only() {
        let limit = |qps, burst, concurrency| CallLimit { qps, burst, concurrency };
        let limits = [("rate", limit(1e-9, 2, 0)), ("permits", limit(0.0, 0, 1)), ("none", limit(0.0, 0, 0))];
        let limits = CallLimits::new(limits.map(|(name, limit)| (name.to_owned(), limit)));
        let passes = |name: &str| limits.admit(name).is_ok();
        assert_eq!(["rate", "rate", "rate"].map(passes), [true, true, false]);
        let permit = limits.admit("permits").unwrap();
        let rejected = limits.admit("permits").unwrap_err().to_string();
        assert!(rejected.contains("permits has a concurrency limit of 1"), "{rejected}");
        drop(permit);
        assert!(passes("permits") && passes("none") && passes("other"));
    }
}
