//! Errors of the runtime, and reasons to refuse a call.

use std::io;

/// A failure of the runtime.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The directory cannot be used. Another process uses it, it is not writable, or its format is wrong.
    #[error("Raft log directory {dir}: {reason}")]
    Folder {
        /// Path of the directory.
        dir: String,
        /// Why the directory cannot be used.
        reason: String,
    },
    /// A log file differs from what was written. Entries that this member acknowledged may be lost (rule 3).
    #[error(
        "raft log file {file} is damaged at byte {offset}: this member may have lost what it acknowledged and must not \
         go on; replace it by a new member, or give it back the undamaged file"
    )]
    Damaged {
        /// Path of the file.
        file: String,
        /// Offset of the damaged record, in bytes.
        offset: usize,
    },
    /// Reading or writing the log or the snapshot directory failed.
    #[error("raft log: {0}")]
    Io(#[from] io::Error),
    /// The group exists already, or its removal is not finished.
    #[error("group {0} exists already")]
    GroupExists(u64),
    /// The group does not exist in this runtime.
    #[error("group {0} does not exist here")]
    NoGroup(u64),
    /// The runtime has stopped.
    #[error("the raft runtime has stopped")]
    Stopped,
    /// The state on disk contradicts itself.
    #[error("group {group}: {reason}")]
    Inconsistent {
        /// ID of the group.
        group: u64,
        /// The contradiction.
        reason: String,
    },
}

/// Result with this crate's [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

/// Why a member refuses a call for the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Busy {
    /// Leadership is being transferred to another member. This takes only moments.
    #[error("leadership is being transferred")]
    Transferring,
    /// The last transfer has just ended. The next one can begin one election timeout after it (rule 11).
    #[error("the last transfer was less than one election timeout ago")]
    Resting,
    /// The transferee has just started and only listens. This takes one election timeout (rule 1, item 8).
    #[error("it has just started and cannot lead yet")]
    Listening,
    /// A membership change is appended but not applied yet. This takes only moments.
    #[error("a change of membership is under way")]
    ChangingMembership,
    /// Messages and proposals arrive faster than the Raft thread handles them.
    #[error("the inbox is full")]
    InboxFull,
    /// Too many reads wait for their response.
    #[error("too many reads wait")]
    ReadsFull,
    /// The state machine applies entries too slowly.
    #[error("too many entries wait to be applied")]
    Unapplied,
    /// The other members store entries too slowly.
    #[error("too much is appended and not committed")]
    Uncommitted,
}

/// Why a proposal, a read or a transfer was not done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This member is not the leader. Nothing was appended.
    #[error("not leader (leader {leader})")]
    NotLeader {
        /// ID of the leader, 0 if unknown.
        leader: u64,
    },
    /// The term that the proposer gave is over. Nothing was appended.
    #[error("term {asked} is over, now {term}")]
    StaleTerm {
        /// The term that the proposer gave.
        asked: u64,
        /// The current term.
        term: u64,
    },
    /// The entry was appended, but this member lost leadership before the entry was applied. It may still be
    /// applied.
    #[error("leadership lost before it was applied; the outcome is unknown")]
    Unknown,
    /// The member is busy. Nothing was appended.
    #[error("busy: {0}")]
    Busy(Busy),
    /// Refused for another reason, such as a transfer to a lagging voter or an impossible membership change.
    #[error("{0}")]
    Refused(String),
    /// The group does not exist here, was destroyed, or its runtime has stopped. If that happened after the
    /// entry was appended, it may still be applied.
    #[error("no such group here")]
    NoGroup,
}
