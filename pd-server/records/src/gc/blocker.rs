//! Services and transactions that hold garbage collection back.

use std::fmt;

use super::barrier::GcBarrier;

/// A service or transaction that needs old snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocker {
    Barrier {
        barrier: GcBarrier,
        /// The barrier holds back the garbage collection of all keyspaces.
        is_global: bool,
    },
    /// The oldest transaction of a TiDB server.
    Transaction { server: String, start_ts: u64 },
}

/// The blocker that needs the oldest snapshots of all keyspaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldestNeed {
    pub blocker: Blocker,
    /// The ID and the name, if it holds back only a keyspace that collects its own garbage.
    pub keyspace: Option<(u32, String)>,
}

impl From<Blocker> for OldestNeed {
    fn from(blocker: Blocker) -> Self {
        Self { blocker, keyspace: None }
    }
}

impl Blocker {
    /// The first timestamp that is needed.
    pub fn ts(&self) -> u64 {
        match self {
            Self::Barrier { barrier, .. } => barrier.ts,
            Self::Transaction { start_ts, .. } => *start_ts,
        }
    }

    /// The name for clients that know only service safe points.
    pub fn service_id(&self) -> String {
        match self {
            Self::Barrier { barrier, .. } => barrier.id.clone(),
            Self::Transaction { server, .. } => format!("tidb_min_start_ts_{server}"),
        }
    }
}

/// The text of tikv/pd, which garbage collectors log.
impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Barrier { barrier, is_global: false } => barrier.describe("GCBarrier", f),
            Self::Barrier { barrier, is_global: true } => barrier.describe("GlobalGCBarrier", f),
            Self::Transaction { server, start_ts } => {
                write!(f, "TiDBMinStartTS {{ Key: {server:?}, MinStartTS: {start_ts} }}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_those_of_tikv_pd() {
        let barrier = |expires_at_s| GcBarrier { id: "b1".into(), ts: 2_000, expires_at_s };
        let text = |barrier, is_global| Blocker::Barrier { barrier, is_global }.to_string();
        assert_eq!(
            text(barrier(Some(1_795_470_266)), false),
            "GCBarrier { BarrierID: \"b1\", BarrierTS: 2000, ExpirationTime: \"2026-11-23 21:44:26 +0000 UTC\" }"
        );
        assert_eq!(
            text(barrier(None), true),
            "GlobalGCBarrier { BarrierID: \"b1\", BarrierTS: 2000, ExpirationTime: \"<nil>\" }"
        );
        assert!(text(barrier(Some(i64::MAX - 1)), false).contains("9999-12-31"));
        let transaction = Blocker::Transaction { server: "a".into(), start_ts: 7 };
        assert_eq!(transaction.to_string(), "TiDBMinStartTS { Key: \"a\", MinStartTS: 7 }");
        assert_eq!(transaction.service_id(), "tidb_min_start_ts_a");
    }
}
