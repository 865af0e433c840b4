//! Settings of a runtime and of its groups. Settings that raft-rs has, too, have the same names as there.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use disk::{Space, Threshold};
use proto::raftcore::Envelope;

use crate::FatalError;
use crate::fatal::FatalHandler;

const LOG_KEEP: Threshold = Threshold { name: "entries kept for followers", usual: 10_000, smallest: 5 };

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
    /// For one group or a few, with a fast failover. A tick is 10 ms (rule 9).
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { dir: dir.into(), name: "core".into(), tick: Duration::from_millis(10), inbox: 8_192 }
    }

    /// For thousands of groups, each of which costs CPU time at every tick. A tick is 100 ms.
    pub fn for_many_groups(dir: impl Into<PathBuf>) -> Self {
        Self { tick: Duration::from_millis(100), inbox: 65_536, ..Self::new(dir) }
    }

    /// For the PD group: [`RuntimeConfig::new`] with the name `pd`.
    pub fn pd(dir: PathBuf) -> Self {
        Self { name: "pd".into(), ..Self::new(dir) }
    }

    /// For the Regions of one store: [`RuntimeConfig::for_many_groups`] with a name.
    pub fn store(dir: PathBuf, name: String) -> Self {
        Self { name, ..Self::for_many_groups(dir) }
    }
}

/// The optional arguments of [`crate::Runtime::start_with`].
#[must_use]
pub struct RuntimeOptions {
    pub(crate) space: Arc<Space>,
    pub(crate) on_orphan: Box<dyn FnMut(Envelope) + Send>,
    pub(crate) on_fatal: Option<FatalHandler>,
}

impl Default for RuntimeOptions {
    fn default() -> Self {
        Self { space: Arc::default(), on_orphan: Box::new(drop), on_fatal: None }
    }
}

impl RuntimeOptions {
    /// Uses the reserve for a full disk and the cipher of `space`. By default, the runtime has no reserve and
    /// encrypts nothing.
    pub fn space(self, space: Arc<Space>) -> Self {
        Self { space, ..self }
    }

    /// Passes on the messages that no group accepts, as [`crate::Runtime::start`] describes. By default, the
    /// runtime drops them.
    pub fn on_orphan(self, handler: impl FnMut(Envelope) + Send + 'static) -> Self {
        Self { on_orphan: Box::new(handler), ..self }
    }

    /// Calls `handler` with the first [fatal error](crate#fatal-errors) instead of ending the process.
    ///
    /// The handler runs on the failing thread, so it must neither wait for the runtime nor drop it. If the
    /// error occurs while the runtime starts, the start also fails with [`crate::Error::Stopped`].
    pub fn on_fatal(self, handler: impl FnOnce(FatalError) + Send + 'static) -> Self {
        Self { on_fatal: Some(Box::new(handler)), ..self }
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
    /// Number of applied entries that a compaction leaves in the log for lagging followers. The default is
    /// 10,000, or 1,000 for many groups. A follower that lags further gets a snapshot.
    pub log_keep: u64,
    /// Whether the leader keeps a lease (rule 1). An idle leader then appends a probe entry every 250 ms.
    pub lease: bool,
}

impl GroupConfig {
    /// For a member of a group in a runtime with [`RuntimeConfig::new`]. The leader keeps a lease, and an
    /// election begins 300 to 600 ms after its last message.
    pub fn new(id: u64) -> Self {
        Self {
            id,
            election_tick: 30,
            heartbeat_tick: 5,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 256,
            log_keep: LOG_KEEP.get(),
            lease: true,
        }
    }

    /// For a member of a group in a runtime with [`RuntimeConfig::for_many_groups`]. The leader keeps no
    /// lease, so an idle group writes nothing, and an election begins 5 to 10 s after its last message.
    pub fn for_many_groups(id: u64) -> Self {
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

    /// For a member of the PD group. The same as [`GroupConfig::new`].
    pub fn pd(id: u64) -> Self {
        Self::new(id)
    }

    /// For a peer of a Region. The same as [`GroupConfig::for_many_groups`].
    pub fn region(id: u64) -> Self {
        Self::for_many_groups(id)
    }

    /// The shortest time without a leader before an election, if a tick has this length.
    pub(crate) fn election_timeout(&self, tick: Duration) -> Duration {
        tick.saturating_mul(u32::try_from(self.election_tick).unwrap_or(u32::MAX))
    }

    pub(crate) fn heartbeat_interval(&self, tick: Duration) -> Duration {
        tick.saturating_mul(u32::try_from(self.heartbeat_tick).unwrap_or(u32::MAX))
    }
}
