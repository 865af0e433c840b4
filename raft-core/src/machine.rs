//! The state machine, which the owner of a group provides. It stores its own position in the log durably.

use std::io::{self, Read as _};

use bytes::Bytes;
use prost::Message as _;
use proto::eraftpb::{ConfChangeV2, ConfState, SnapshotMetadata};

/// Position of a state machine in the log. The state machine writes it in the same atomic batch as the data
/// of the last entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Mark {
    /// Index of the last applied entry. 0 in a peer without data.
    pub index: u64,
    /// Term of that entry.
    pub term: u64,
    /// The membership in force after that entry.
    pub conf_state: ConfState,
}

impl Mark {
    /// Writes the mark in a stable format that includes its length, so your own data can follow it.
    pub fn write_to(&self, file: &mut dyn io::Write) -> io::Result<()> {
        let conf_state = Some(self.conf_state.clone());
        let encoded = SnapshotMetadata { conf_state, index: self.index, term: self.term }.encode_to_vec();
        file.write_all(&(encoded.len() as u64).to_be_bytes())?;
        file.write_all(&encoded)
    }

    /// Reads what [`Mark::write_to`] has written, and nothing beyond it.
    pub fn read_from(file: &mut dyn io::Read) -> io::Result<Self> {
        let mut length = [0; 8];
        file.read_exact(&mut length)?;
        let length = u64::from_be_bytes(length);

        // A damaged length must not decide how much memory is allocated.
        let mut encoded = Vec::new();
        if io::Read::take(file, length).read_to_end(&mut encoded)? as u64 != length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        let SnapshotMetadata { conf_state, index, term } = SnapshotMetadata::decode(&*encoded)?;
        Ok(Self { index, term, conf_state: conf_state.unwrap_or_default() })
    }
}

/// A committed entry that the state machine has to apply.
#[derive(Clone, Debug)]
pub enum Committed {
    /// A proposal. Empty data is a leader's no-op or probe, which changes only the mark.
    Normal {
        /// Index of the entry.
        index: u64,
        /// Term of the leader that appended it.
        term: u64,
        /// The data that was proposed.
        data: Bytes,
    },
    /// A membership change.
    ConfChange {
        /// Index of the entry.
        index: u64,
        /// Term of the leader that appended it.
        term: u64,
        /// The change, with the context from its proposer. It is empty if a joint membership is left.
        change: ConfChangeV2,
        /// The membership that is in force if the state machine accepts the change.
        next: ConfState,
    },
}

/// Result of applying one entry.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// Sent to the proposer, if it waits on this member.
    pub output: Bytes,
    /// Only for a membership change: the state machine refuses it, and the membership stays as it is. The
    /// mark still advances, with the old membership.
    pub refused: bool,
}

/// A committed entry that this version cannot decode, usually because a newer version wrote it. Skipping it
/// would make this member differ from those that understand it. So [`StateMachine::apply`] returns this as
/// its error, without recording the entry as applied, which is fatal for the runtime.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode committed entry {index}: {reason}")]
pub struct UnknownEntry {
    index: u64,
    reason: String,
}

impl UnknownEntry {
    /// The error for the entry at `index`.
    pub fn error(index: u64, reason: impl std::fmt::Display) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, Self { index, reason: reason.to_string() })
    }
}

/// Writes the file of a snapshot on another thread, and returns the mark of that snapshot.
pub type SnapshotWriter = Box<dyn FnOnce(&mut dyn io::Write) -> io::Result<Mark> + Send>;

/// Makes a state durable on another thread.
pub type Flusher = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// The replicated state of one group. All calls but [`StateMachine::mark`] come from the apply thread, in the
/// order of the log.
///
/// The state must not depend on time or chance, because equal entries must give equal states on every member.
/// An error is [fatal](crate#fatal-errors), except from a snapshot, because a member that skips an entry is
/// worse than one that is down.
pub trait StateMachine: Send + 'static {
    /// Position of the current state. At a start, this is the durable position, and the runtime applies all
    /// later entries of the log again. This is the first call, and the only one that comes from the Raft
    /// thread.
    fn mark(&self) -> Mark;

    /// Starts a new group here. Stores the mark, whose index is [`crate::BOOTSTRAP_INDEX`], and nothing else.
    /// The next flush makes it durable. Not called if the state machine already has a mark of at least that
    /// index, as the right part of a split does.
    fn bootstrap(&mut self, mark: Mark) -> io::Result<()>;

    /// Applies entries in order, and returns one outcome for each. Each entry must be atomic, but need not be
    /// durable on return. An entry that cannot be decoded is an error ([`UnknownEntry`]).
    fn apply(&mut self, entries: Vec<Committed>) -> io::Result<Vec<Outcome>>;

    /// Makes everything that was applied so far durable (synced). Called before the log is cut.
    fn flush(&mut self) -> io::Result<()>;

    /// Returns the work of [`StateMachine::flush`], if another thread can do it while further entries are
    /// applied. A slow flush then delays no proposal and does not end the lease. If it takes 30 s, entries wait
    /// for it, so that a leader with a hung disk resigns. No flusher runs during `install` or `destroyed`.
    fn flusher(&mut self) -> Option<Flusher> {
        None
    }

    /// Whether to flush now, although the log is not being cut. Called after entries were applied.
    fn wants_flush(&self) -> bool {
        false
    }

    /// Begins a snapshot of the current state or a later one. The writer runs on another thread while further
    /// entries are applied.
    fn snapshot(&mut self) -> io::Result<SnapshotWriter>;

    /// Replaces the whole state by a received snapshot, durably, and takes over its mark. If several
    /// snapshots are waiting, only the newest is installed.
    fn install(&mut self, mark: Mark, file: &mut dyn io::Read) -> io::Result<()>;

    /// The group ends here ([`crate::Handle::destroy`]), and no more entries are applied. The owner has
    /// already made its tombstone durable, and removes the data now. The runtime removes the log after that
    /// (rule 14).
    fn destroyed(self: Box<Self>) -> io::Result<()> {
        Ok(())
    }
}
