//! A store: its recorded state, its heartbeats and its health.

use serde::{Deserialize, Serialize};

use super::StoreId;

/// The state of a store as clients see it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StoreState {
    #[default]
    Up,
    /// The store is being removed, and its replicas are moved away.
    Offline,
    /// The store was removed for good.
    Tombstone,
}

/// The state of a store in finer steps than [`StoreState`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NodeState {
    /// New. It is still filling up.
    #[default]
    Preparing,
    /// It has its share of the data.
    Serving,
    /// Its replicas are moved away.
    Removing,
    /// Removed for good.
    Removed,
}

impl NodeState {
    /// The matching [`StoreState`].
    #[must_use]
    pub const fn store_state(self) -> StoreState {
        match self {
            NodeState::Preparing | NodeState::Serving => StoreState::Up,
            NodeState::Removing => StoreState::Offline,
            NodeState::Removed => StoreState::Tombstone,
        }
    }
}

/// Whether a store is alive. Only the planner decides this. Other code may merge cases for its own display.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StoreHealth {
    /// The last heartbeat is at most 20 s old.
    Connected,
    /// Like `Connected`, but the stream for Region heartbeats has closed since, so commands cannot reach the
    /// store. This is no problem to report, because TiKV closes its stream whenever it reconnects.
    StreamClosed,
    /// This planner has received no heartbeat from the store yet, and the store still has time to send one.
    Awaited(OnRecord),
    /// No heartbeat for more than 20 s, or for more than 15 s if the stream has closed.
    Disconnected,
    /// No heartbeat for more than 10 min.
    Unhealthy,
    /// Down according to the last recorded heartbeat. A new planner does not replace the replicas yet,
    /// because the record may be old.
    DownOnRecord,
    /// No heartbeat for `max_store_down_time_ms` or longer. The replicas are replaced.
    Down,
    /// Removed for good, or never registered.
    Removed,
}

/// The state of a store according to the last heartbeat that an earlier leader recorded. The record may be
/// minutes old.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum OnRecord {
    /// The recorded heartbeat is at most 20 s old.
    Connected,
    /// It is older than 20 s.
    Disconnected,
    /// It is at least as old as `max_store_down_time_ms`.
    Down,
}

impl StoreHealth {
    /// True when the last heartbeat is at most 20 s old.
    #[must_use]
    pub const fn sends_heartbeats(self) -> bool {
        matches!(self, StoreHealth::Connected | StoreHealth::StreamClosed)
    }

    /// True while it is not known whether the store is alive.
    #[must_use]
    pub const fn is_awaited(self) -> bool {
        matches!(self, StoreHealth::Awaited(_))
    }

    /// True when the store should send heartbeats, and is known to send none.
    #[must_use]
    pub const fn is_silent(self) -> bool {
        !self.sends_heartbeats() && !self.is_awaited() && !matches!(self, StoreHealth::Removed)
    }

    /// True when the replicas are lost for good and must be replaced.
    #[must_use]
    pub const fn is_dead(self) -> bool {
        matches!(self, StoreHealth::Down | StoreHealth::Removed)
    }

    /// Why replicas on the store do not count. None when they count, or when that is not known yet.
    #[must_use]
    pub const fn problem(self) -> Option<StoreProblem> {
        match self {
            StoreHealth::Connected | StoreHealth::StreamClosed | StoreHealth::Awaited(_) => None,
            StoreHealth::Disconnected | StoreHealth::Unhealthy => Some(StoreProblem::Disconnected),
            StoreHealth::DownOnRecord | StoreHealth::Down => Some(StoreProblem::Down),
            StoreHealth::Removed => Some(StoreProblem::Gone),
        }
    }

    /// Like `problem`, for a replica that its leader reports as down. If the store sends no heartbeats
    /// either, this is enough to blame the store. None when the store is connected, because then only the
    /// replica is down.
    #[must_use]
    pub const fn problem_of_missed(self) -> Option<StoreProblem> {
        match self {
            StoreHealth::Awaited(OnRecord::Down) => Some(StoreProblem::Down),
            StoreHealth::Awaited(_) => Some(StoreProblem::Disconnected),
            known => known.problem(),
        }
    }
}

/// Why replicas on a store do not count. It has fewer cases than [`StoreHealth`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StoreProblem {
    /// No heartbeat for a short time.
    Disconnected,
    /// No heartbeat for `max_store_down_time_ms` or longer.
    Down,
    /// Removed for good. [`StoreHealth::problem`] also returns this for a store that never registered.
    Gone,
    /// Never registered with this group. After a restore, the store may well be alive.
    Unregistered,
}

impl StoreProblem {
    /// The end of a sentence about the store, for people.
    #[must_use]
    pub const fn words(self) -> &'static str {
        match self {
            StoreProblem::Disconnected => "is disconnected",
            StoreProblem::Down => "is down",
            StoreProblem::Gone => "was removed",
            StoreProblem::Unregistered => "is unknown to PD (restart its process, which then registers it)",
        }
    }
}

/// A label of a store, such as `zone = z1`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StoreLabel {
    /// For example `zone`.
    pub key: String,
    /// For example `z1`.
    pub value: String,
}

/// True for the label `engine = tiflash`, which TiFlash stores have. Compute nodes of TiFlash have another
/// value, and hold no replicas.
#[must_use]
pub fn is_tiflash_label(key: &str, value: &str) -> bool {
    key == "engine" && value == "tiflash"
}

/// True for the label of a compute node of TiFlash. Such a node registers as a store, but crashes if it gets
/// a replica.
#[must_use]
pub fn is_compute_label(key: &str, value: &str) -> bool {
    key == "engine" && value == "tiflash_compute"
}

/// The recorded data of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreMeta {
    pub id: StoreId,
    pub node_state: NodeState,
    pub labels: Vec<StoreLabel>,
}

/// One store heartbeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreStats {
    pub store: StoreId,
    /// Size of the disk. 0 when unknown.
    pub capacity_bytes: u64,
    /// Free space on the disk.
    pub available_bytes: u64,
    /// Space that the store uses.
    pub used_bytes: u64,
    /// Number of replicas on the store.
    pub region_count: u64,
    /// Snapshots that the store is sending.
    pub sending_snapshots: u64,
    /// Snapshots that the store is receiving.
    pub receiving_snapshots: u64,
    /// Snapshots that the store is applying.
    pub applying_snapshots: u64,
    /// The store asks for less work.
    pub is_busy: bool,
    /// When the store's process started, in seconds since 1970 by its own clock. 0 when it does not report
    /// this.
    pub started_s: u64,
    /// The time since its previous heartbeat, by its own account. 0 when it does not report this.
    pub interval_ms: u64,
    /// The store is about to stop, and waits until its leaders have moved away.
    pub is_stopping: bool,
    /// How slow the store finds its own disk, from 1 to 100. 0 when it does not report this.
    pub slow_score: u64,
    /// None when the store does not report it.
    pub slow_trend: Option<SlowTrend>,
}

/// How the latency and the throughput of a store change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SlowTrend {
    /// The latency, in a unit that all stores share.
    pub latency: u64,
    pub latency_rises: bool,
    pub throughput_falls: bool,
}

/// How long a store took for one snapshot that it has sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotTime {
    /// The time to generate and send it.
    pub work_s: u64,
    /// The same, plus the time in the store's queues.
    pub total_s: u64,
}
