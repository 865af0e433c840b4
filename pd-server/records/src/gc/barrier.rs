//! Barriers of garbage collection, and their records. Clients up to v8.5 call them service safe points.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use pd_kv::keys::Keys;
use pd_kv::state::KeyRange;
use serde::{Deserialize, Serialize};

use super::GcScope;
use pd_process::utc;

/// `expired_at` of a service safe point that never expires.
pub(super) const NEVER: i64 = i64::MAX;

/// A service, such as a backup, that needs all snapshots from a timestamp on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GcBarrier {
    /// The name of the service.
    pub id: String,
    /// The first timestamp that the service needs.
    pub ts: u64,
    /// When the barrier expires, in seconds since 1970. `None` means never.
    pub expires_at_s: Option<i64>,
}

/// The scopes whose garbage collection a barrier holds back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BarrierScope {
    One(GcScope),
    All,
}

/// The record of a barrier of one scope, in the format of tikv/pd. The HTTP API shows the same fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSafePoint {
    pub service_id: String,
    /// When the safe point expires, in seconds since 1970. `i64::MAX` means never.
    pub expired_at: i64,
    /// The first timestamp that the service needs.
    pub safe_point: u64,
    /// The keyspace, if it collects its own garbage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace_id: Option<u32>,
}

/// The record of a barrier of all scopes, in the format of tikv/pd.
#[derive(Serialize, Deserialize)]
struct GlobalBarrier {
    barrier_id: String,
    barrier_ts: u64,
    /// In seconds since 1970. 0 means never.
    #[serde(default)]
    expiration_time: i64,
}

impl GcBarrier {
    /// True from the second after `expires_at_s` on.
    pub fn has_expired(&self, now_s: i64) -> bool {
        self.expires_at_s.is_some_and(|at_s| at_s < now_s)
    }

    /// Time until the barrier expires, in seconds. `i64::MAX` means never.
    pub fn ttl_s(&self, now_s: i64) -> i64 {
        self.expires_at_s.map_or(i64::MAX, |at_s| at_s.saturating_sub(now_s).max(0))
    }

    /// The name that tikv/pd gives to the type, with all fields.
    pub(super) fn describe(&self, kind: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let expires = self.expires_at_s.map_or("<nil>".to_owned(), |at_s| {
            utc::format("%F %T +0000 UTC", Duration::from_secs(u64::try_from(at_s).unwrap_or(0)))
        });
        let Self { id, ts, .. } = self;
        write!(f, "{kind} {{ BarrierID: {id:?}, BarrierTS: {ts}, ExpirationTime: {expires:?} }}")
    }
}

impl BarrierScope {
    pub(super) fn key(self, keys: &Keys, barrier_id: &str) -> Bytes {
        match self {
            Self::One(GcScope::Unified) => keys.service_safe_point(barrier_id),
            Self::One(GcScope::Keyspace(id)) => keys.keyspace_service_safe_point(id, barrier_id),
            Self::All => keys.global_gc_barrier(barrier_id),
        }
    }

    pub(super) fn keys(self, keys: &Keys) -> KeyRange {
        KeyRange::prefix(match self {
            Self::One(GcScope::Unified) => keys.service_safe_points(),
            Self::One(GcScope::Keyspace(id)) => keys.keyspace_service_safe_points(id),
            Self::All => keys.global_gc_barriers(),
        })
    }

    pub(super) fn encode(self, barrier: &GcBarrier) -> Vec<u8> {
        let encoded = match self {
            Self::One(scope) => serde_json::to_vec(&ServiceSafePoint::of(barrier, scope)),
            Self::All => serde_json::to_vec(&GlobalBarrier {
                barrier_id: barrier.id.clone(),
                barrier_ts: barrier.ts,
                expiration_time: barrier.expires_at_s.unwrap_or(0),
            }),
        };
        encoded.expect("text and numbers can be encoded")
    }

    pub(super) fn decode(self, record: &[u8]) -> serde_json::Result<GcBarrier> {
        let (id, ts, expires_at_s) = match self {
            Self::One(_) => {
                let record: ServiceSafePoint = serde_json::from_slice(record)?;
                (record.service_id, record.safe_point, record.expired_at)
            }
            Self::All => {
                let record: GlobalBarrier = serde_json::from_slice(record)?;
                (record.barrier_id, record.barrier_ts, record.expiration_time)
            }
        };
        Ok(GcBarrier { id, ts, expires_at_s: Some(expires_at_s).filter(|at_s| (1..NEVER).contains(at_s)) })
    }
}

impl ServiceSafePoint {
    /// Time until the safe point expires, in seconds. As in tikv/pd, one that never expires counts down from
    /// `i64::MAX`.
    pub fn ttl_s(&self, now_s: i64) -> i64 {
        self.expired_at.saturating_sub(now_s).max(0)
    }

    pub fn of(barrier: &GcBarrier, scope: GcScope) -> Self {
        Self {
            service_id: barrier.id.clone(),
            expired_at: barrier.expires_at_s.unwrap_or(NEVER),
            safe_point: barrier.ts,
            keyspace_id: match scope {
                GcScope::Unified => None,
                GcScope::Keyspace(id) => Some(id),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn barrier(expires_at_s: Option<i64>) -> GcBarrier {
        GcBarrier { id: "ticdc".into(), ts: 9, expires_at_s }
    }

    #[test]
    fn records_have_the_form_of_tikv_pd() {
        let unified = BarrierScope::One(GcScope::Unified);
        let own = BarrierScope::One(GcScope::Keyspace(7));
        for (scope, expires_at_s, record) in [
            (unified, Some(7), r#"{"service_id":"ticdc","expired_at":7,"safe_point":9}"#),
            (unified, None, r#"{"service_id":"ticdc","expired_at":9223372036854775807,"safe_point":9}"#),
            (own, Some(7), r#"{"service_id":"ticdc","expired_at":7,"safe_point":9,"keyspace_id":7}"#),
            (BarrierScope::All, Some(7), r#"{"barrier_id":"ticdc","barrier_ts":9,"expiration_time":7}"#),
            (BarrierScope::All, None, r#"{"barrier_id":"ticdc","barrier_ts":9,"expiration_time":0}"#),
        ] {
            let barrier = barrier(expires_at_s);
            assert_eq!(String::from_utf8(scope.encode(&barrier)).unwrap(), record);
            assert_eq!(scope.decode(record.as_bytes()).unwrap(), barrier);
        }
        assert!(unified.decode(b"{}").is_err());
    }

    #[test]
    fn a_barrier_lives_through_its_last_second() {
        let expired = |now_s| barrier(Some(60)).has_expired(now_s);
        assert_eq!([59, 60, 61].map(expired), [false, false, true]);
        assert_eq!([0, 60, 99].map(|now_s| barrier(Some(60)).ttl_s(now_s)), [60, 0, 0]);
        assert!(!barrier(None).has_expired(i64::MAX) && barrier(None).ttl_s(5) == i64::MAX);
    }
}
