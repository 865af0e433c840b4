//! Why a member has left its group, and what its process prints before it ends.

use std::path::Path;

use crate::{DataDirError, Member};

/// This member has left its group, so its process ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipEnd {
    /// The message that the process prints. It says what to do.
    pub text: String,
    pub reason: MembershipEndReason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipEndReason {
    /// The member was removed from the group permanently.
    Removed(RemovalSource),
    /// The log lacks entries that the member has acknowledged (rule 3). With its vote, the group could lose
    /// data that it has acknowledged. The member has already stopped taking part.
    EntriesLost,
    /// Its group has given way to another, or is a recovery that the operator has given up.
    Superseded,
}

/// How a member learned that it was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalSource {
    /// From its own replicated state.
    ByState,
    /// From the leader that removed it.
    ByLeader,
    /// From another member that rejects its handshake.
    ByRefusal,
}

impl MembershipEnd {
    pub(crate) fn of_removed(own: &Member, data_dir: &Path, reported: RemovalSource) -> Self {
        let text = format!(
            "member {} with id {} was removed from its group; its data directory {} can no longer be used",
            own.name,
            own.id.0,
            data_dir.display()
        );
        Self { text, reason: MembershipEndReason::Removed(reported) }
    }

    pub(crate) fn of_entries_lost(own: &Member, data_dir: &Path) -> Self {
        // Uses the same text as later starts with this directory.
        let lost =
            DataDirError::EntriesLost { path: data_dir.to_path_buf(), name: own.name.clone(), id: own.id };
        Self { text: lost.to_string(), reason: MembershipEndReason::EntriesLost }
    }
}
