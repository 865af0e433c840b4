//! Settings of a runtime and of its groups. Settings that raft-rs has, too, have the same names as there.

use std::path::PathBuf;
use std::time::Duration;

use disk::Threshold;

const PD_LOG_KEEP: Threshold = Threshold { name: "entries kept for followers", usual: 10_000, smallest: 5 };

/// Settings of one runtime, which has one Raft thread and one log engine.
#[derive(Clone, Debug)]
pub struct RuntimeConfig {
    /// Directory of the Raft log (`log/`) and of snapshots that are being written or were received (`snap/`).
    pub dir: PathBuf,
    /// Appears in thread names and log lines.
    pub name: String,
    /// Length of one tick.
    pub tick: Duration,
    /// Largest number of messages and proposals in the inbox. When it is full, messages are dropped and
    /// proposals are refused as busy.
    pub inbox: usize,
}

impl RuntimeConfig {
    /// For the PD group. A tick is 10 ms (rule 9).
    pub fn pd(dir: PathBuf) -> Self {
        Self { dir, name: "pd".into(), tick: Duration::from_millis(10), inbox: 8_192 }
    }

    /// For the Regions of one store. A tick is 100 ms.
    pub fn store(dir: PathBuf, name: String) -> Self {
        Self { dir, name, tick: Duration::from_millis(100), inbox: 65_536 }
    }
}

/// Settings of one member of a group.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    /// Raft ID of this member. It is never 0. The ID of a removed member is never used again.
    pub id: u64,
    /// Ticks without a leader before an election. The actual timeout is random, in `[election_tick, 2 *
    /// election_tick)`. A group with a lease lengthens it on a slow network, and needs the same value on all
    /// members.
    pub election_tick: usize,
    /// Ticks between two heartbeats of a leader.
    pub heartbeat_tick: usize,
    /// Largest total size of the entries in one append message, in bytes.
    pub max_size_per_msg: u64,
    /// Largest number of unacknowledged append messages to one follower.
    pub max_inflight_msgs: usize,
    /// Number of applied entries that a compaction leaves in the log for lagging followers.
    pub log_keep: u64,
    /// Whether the leader keeps a lease (rule 1). An idle leader then appends a probe entry every 250 ms.
    pub lease: bool,
}

impl GroupConfig {
    /// For a member of the PD group.
    pub fn pd(id: u64) -> Self {
        Self {
            id,
            election_tick: 30,
            heartbeat_tick: 5,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 256,
            log_keep: PD_LOG_KEEP.get(),
            lease: true,
        }
    }

    /// For a peer of a Region.
    pub fn region(id: u64) -> Self {
        Self {
            id,
            election_tick: 50,
            heartbeat_tick: 10,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 256,
            log_keep: 1_000,
            lease: false,
        }
    }

    /// The shortest time without a leader before an election, if a tick has this length.
    pub(crate) fn election_timeout(&self, tick: Duration) -> Duration {
        tick.saturating_mul(u32::try_from(self.election_tick).unwrap_or(u32::MAX))
    }

    pub(crate) fn heartbeat_interval(&self, tick: Duration) -> Duration {
        tick.saturating_mul(u32::try_from(self.heartbeat_tick).unwrap_or(u32::MAX))
    }
}
