//! Why a member does not start.

use std::io;
use std::path::PathBuf;

use crate::directory::discovery::AgreementError;
use crate::{DataDirError, MemberRefused};

/// Why a member does not start. Each text names the cause and what to do.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The replicated state cannot be opened.
    #[error(
        "{0}; if its files are damaged, keep the directory as it is and stop this member; the others continue \
         without it. To replace it, run `pd-ctl member delete name NAME`, then start it with an empty --data-dir \
         and --join (removing only the directory `state` works only if the Raft log still begins with its first \
         entry)"
    )]
    State(io::Error),
    /// The replicated state cannot be opened, but its files are not damaged.
    #[error("{error}; nothing is damaged: {remedy}, and start this member again with the same directory")]
    StateInaccessible {
        error: io::Error,
        /// The first step that the user should take.
        remedy: &'static str,
    },
    /// A socket, a thread or a file failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Raft(raft_core::Error),
    /// Data that this member acknowledged may be lost, so it must not continue (rule 3).
    #[error(
        "{0}. To replace it, keep this directory as it is, run `pd-ctl member delete name NAME` on a healthy \
         member, then start it with an empty --data-dir and --join"
    )]
    Lost(raft_core::Error),
    #[error(transparent)]
    Refused(#[from] MemberRefused),
    /// The cluster of tikv/pd cannot be taken over.
    #[error("--take-over {}: {error}", path.display())]
    Takeover { path: PathBuf, error: io::Error },
    /// The cluster of a running tikv/pd cannot be taken over.
    #[error("--adopt {url}: {reason}")]
    Adopt { url: String, reason: String },
    /// The member of tikv/pd whose data directory this is cannot be replaced.
    #[error("data directory {} belongs to tikv/pd: {reason}", path.display())]
    InPlace { path: PathBuf, reason: String },
    /// A step has failed after the fence. The text says how to get a PD again.
    #[error("{0}. {1}")]
    AfterFence(Box<StartError>, String),
    /// The cluster of a running tikv/pd cannot be read.
    #[error("--shadow {url}: {reason}")]
    Shadow { url: String, reason: String },
    #[error("--force-new-cluster: {0}")]
    Force(String),
    #[error(
        "data directory {}: an earlier start with --force-new-cluster was interrupted before a store had reported, and this \
         member cannot return to its old group. If that group serves again, replace this member: run `pd-ctl member delete name NAME`, then start \
         it with an empty --data-dir and --join. To finish the recovery instead, start it with the flag again",
        .0.display()
    )]
    Interrupted(PathBuf),
    #[error(
        "the snapshot's group still has the leader {leader}, so the restore must not use its peer URL {url}. To \
         replace one member, use --join instead. For a rehearsal, use other URLs"
    )]
    GroupStillServes { leader: String, url: String },
    /// The URLs in `join` belong to different clusters.
    #[error(transparent)]
    OtherClusters(#[from] OtherClusters),
    #[error(
        "--join {0}: that is a tikv/pd, whose group pd-rs cannot join. Nothing was changed there. To switch, run \
         `pd-ctl adopt --check URL` and follow docs/take-over.md. If a switch has begun, name a replaced member"
    )]
    JoinsTikvPd(String),
    #[error(
        "{0}. There is no other member to compare the clock with. Correct the clock, or start once with \
         --accept-clock if it is right"
    )]
    Clock(String),
}

/// The URLs of `--join` belong to more than one cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "--join names members of different clusters ({0}); list only members of the cluster that this member should \
     join"
)]
pub struct OtherClusters(pub(crate) String);

impl From<AgreementError> for StartError {
    fn from(error: AgreementError) -> Self {
        match error {
            AgreementError::Refused(refused) => Self::Refused(refused),
            AgreementError::NotSaved(error) => Self::Io(error),
        }
    }
}

impl From<raft_core::Error> for StartError {
    fn from(error: raft_core::Error) -> Self {
        use raft_core::Error;
        match error {
            Error::Damaged { .. } | Error::Inconsistent { .. } => Self::Lost(error),
            Error::Folder { .. }
            | Error::Io(_)
            | Error::GroupExists(_)
            | Error::NoGroup(_)
            | Error::Stopped => Self::Raft(error),
        }
    }
}

impl StartError {
    /// True if another start with the same directory and command would fail in the same way. A service
    /// manager should then not restart the process. This is false if the group rejects the member, because
    /// its old entry may soon be removed there, and then it can join.
    pub fn is_final(&self) -> bool {
        match self {
            Self::DataDir(error) => error.is_final(),
            Self::OtherClusters(_) | Self::JoinsTikvPd(_) | Self::Lost(_) | Self::Interrupted(_) => true,
            // A service manager that kept trying would succeed during the group's next outage.
            Self::Force(_) | Self::GroupStillServes { .. } => true,
            Self::State(_)
            | Self::StateInaccessible { .. }
            | Self::Io(_)
            | Self::Raft(_)
            | Self::Refused(_)
            | Self::Takeover { .. }
            | Self::Adopt { .. }
            | Self::InPlace { .. }
            | Self::AfterFence(..)
            | Self::Shadow { .. }
            | Self::Clock(_) => false,
        }
    }

    /// The error for a state that cannot be opened. A full disk has its own text, because a person could
    /// otherwise replace the member without need.
    pub fn of_state(error: io::Error) -> Self {
        let remedy = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "make room on its disk",
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                "give its user write access (check the owner and mode of the directory, and the mount options)"
            }
            _ => return Self::State(error),
        };
        Self::StateInaccessible { error, remedy }
    }
}
