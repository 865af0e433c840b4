//! Status of a group, and counters of a runtime.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use proto::eraftpb::ConfState;

use crate::BootTime;

use crate::Durations;

/// Role of a member in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader. Learners always have this role.
    #[default]
    Follower,
    /// Asks whether it could win an election, before it raises its term.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Leads the group.
    Leader,
}

/// A group as this member sees it. It is published after each round in which it changed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupStatus {
    /// Raft ID of this member.
    pub id: u64,
    /// Role of this member.
    pub role: Role,
    /// The current term.
    pub term: u64,
    /// Raft ID of the leader, 0 if none is known.
    pub leader: u64,
    /// Last committed index.
    pub committed: u64,
    /// Last applied index.
    pub applied: u64,
    /// Term of the entry at `applied`. On a leader, it equals `term` once an entry of its own term is
    /// applied.
    pub applied_term: u64,
    /// Last index in the log.
    pub last: u64,
    /// First index in the log, after the entries that were cut.
    pub first: u64,
    /// Membership in force.
    pub conf_state: ConfState,
    /// This member has lost entries (rule 3). A leader counts on entries that this member has acknowledged,
    /// and the log lacks them. From then on, the member stays silent, also after restarts: it does not vote,
    /// campaign or acknowledge entries. To the others it appears as down, and must be replaced. Only a group
    /// that goes on without its majority needs it again ([`crate::Handle::lead_without`]).
    pub lost_entries: bool,
    /// The leader's view of each other member. Empty on members that do not lead.
    pub progress: Vec<Progress>,
}

/// A leader's view of another member. Later versions add fields, so create it with `..Progress::default()`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Raft ID of the member.
    pub id: u64,
    /// Last index that is known to be in its log.
    pub matched: u64,
    /// Time since its last message, in ms, when the status was published.
    pub heard_ms: u64,
    /// When this leader sent the latest message that the member has responded to, by the leader's clock. The
    /// member was alive after that. 0 if it has not responded in this term.
    pub answered: BootTime,
    /// A snapshot is on its way to the member.
    pub snapshot: bool,
    /// For how long the member has lacked entries without accepting any, in ms. 0 while it has all entries.
    pub stuck_ms: u64,
    /// The member has just started and does not accept leadership yet. This takes one election timeout (rule
    /// 1, item 8).
    pub listens: bool,
    /// The member has rejected entries that it had acknowledged to this leader. So it has lost entries and
    /// must be replaced (rule 3).
    pub lost_entries: bool,
}

/// How a member has adapted to its network and its machine (rule 9). Only a group with a lease adapts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Timing {
    /// The shortest time without a leader before this member campaigns.
    pub election_timeout: Duration,
    /// The usual round trip to the farthest voter.
    pub round_trip: Duration,
    /// By how much this member's promises to a leader may outlast the shortest election timeout (rule 1, item
    /// 3).
    pub promise_extension: Duration,
    /// The usual round trip to the nearest voters that form a majority with this member.
    pub majority_round_trip: Duration,
    /// How long a write to this member's log usually takes, if that is longer than a tick.
    pub log_write: Duration,
    /// This member's elections since the last leader in which the votes did not arrive in time.
    pub unanswered_elections: u32,
    /// How often in a row this leader has failed to transfer leadership since it became unfit (rule 2).
    pub failed_resignations: u32,
    /// How long it waits after the last of these failures.
    pub resignation_pause: Duration,
}

impl Timing {
    /// The time to add to a wait for other members that suffices with a fast network and fast disks.
    pub fn slack(&self) -> Duration {
        4 * (self.round_trip + self.log_write)
    }
}

/// The state of a member's log, for the choice of the next leader after a majority was lost for good. The
/// member with the highest (`last_term`, `last_index`) has everything that the others have, even if it has
/// lost later entries (rule 3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SurvivorState {
    /// Last index in the log.
    pub last_index: u64,
    /// Term of the entry at `last_index`.
    pub last_term: u64,
    /// Last index that this member knows to be committed.
    pub committed: u64,
    /// The member leads, and lost voters do not count ([`crate::Handle::lead_without`]).
    pub leads_without_majority: bool,
    /// The member has lost entries (rule 3), so it votes only for a member that leads without lost voters.
    pub lost_entries: bool,
}

/// Counters of one runtime.
#[derive(Debug, Default)]
pub struct Counters {
    /// Number of syncs of the Raft log.
    pub log_syncs: AtomicU64,
    /// Total time of these syncs, in ns.
    pub log_sync_ns: AtomicU64,
    /// Histogram of the time of each sync.
    pub log_sync: Durations,
    /// Number of appended entries.
    pub entries_appended: AtomicU64,
    /// Number of snapshots that were received and installed.
    pub snapshots_received: AtomicU64,
    /// Number of snapshots that were made for other members.
    pub snapshots_made: AtomicU64,
    /// Number of messages that were dropped because a queue was full.
    pub messages_dropped: AtomicU64,
}
