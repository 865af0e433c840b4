//! One member of a PD group ([`pd::Pd`]): its startup, the discovery of other members, membership changes,
//! leadership, the copy of the Regions that followers keep, and the [`migration`] from and to tikv/pd.
//!
//! This crate serves only the peer port. It does not know the client port, the stores or the running planner.

// Each module uses only those above it in this list. Tests check that.
mod waiting;

mod listen;

mod directory;

mod start_error;

pub mod leadership;

mod membership;

pub mod availability;

pub mod region_sync;

mod other_group;

pub mod migration;

mod startup;

mod leader_term;

pub mod pd;

pub mod backup;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub mod hand_back;

pub use directory::discovery::MemberRefused;
pub use directory::member_directory::MemberDirectory;
pub use directory::members::Members;
pub use directory::membership_end::{MembershipEnd, MembershipEndReason, RemovalSource};
pub use directory::ping::{PING_EMPTY, PING_HEADER, Presence, presence};
pub use directory::stray_tikv_pd::watch_program;
pub use directory::wrong_url::WrongUrl;
pub use listen::bind;
pub use membership::change_error::MemberChangeError;
pub use membership::changes::Membership;
pub use membership::service::ClusterService;
pub use other_group::OtherGroups;
pub use pd_kv::data_dir::{DataDirError, MemberId};
use serde::Serialize;
pub use start_error::{OtherClusters, StartError};
pub use waiting::Waiting;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Unique in the group.
    pub name: String,
    pub id: MemberId,
    /// URLs for other members.
    pub peer_urls: Vec<String>,
    /// URLs for clients.
    pub client_urls: Vec<String>,
    /// The version of PD that its program is compatible with, for example `v9.0.0-beta.2`.
    pub binary_version: String,
    /// Version and build of its program itself, for example `1.0.0+3f2a9c1`. Empty if it does not report
    /// them.
    pub program_version: String,
    pub deploy_path: String,
    /// The commit that its program was built from.
    pub git_hash: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    /// Raft's leader, even if it is not ready to serve yet.
    Leader,
    /// A voter that does not lead.
    #[default]
    Follower,
    /// Receives the log and does not vote, or not yet.
    Learner,
}

/// The state of a member, as far as the queried member can know it. Several fields are known only to the
/// leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberState {
    pub member: Member,
    pub role: MemberRole,
    /// Members with a higher priority are preferred as leader.
    pub leader_priority: i32,
    /// Whether the leader has received a message from it within the last second. `None` if the queried member
    /// is not the leader.
    pub healthy: Option<bool>,
    /// It was last seen with a data directory that lacks the state of the group. It is then not healthy.
    pub is_empty: bool,
    /// Milliseconds since the leader last received a message from it. 0 for the leader itself, `None` if the
    /// queried member is not the leader.
    pub silent_ms: Option<u64>,
    /// Index of the last entry that is known to be in its log. For the queried member itself, the last entry
    /// that it applied. `None` if unknown.
    pub index: Option<u64>,
    /// Number of entries by which it is behind the log of the queried member.
    pub lag_entries: Option<u64>,
    /// Milliseconds for which it has lacked entries without accepting any. `None` if the queried member is
    /// not the leader.
    pub stuck_ms: Option<u64>,
    /// The member rejects entries that it had acknowledged, so it has lost them. False if the queried member
    /// is not the leader.
    pub lost_entries: bool,
    /// False if the queried member is not the leader.
    pub disk_full: bool,
    /// A URL that it announces and that does not lead to it. `None` if the queried member is not the leader.
    pub wrong_url: Option<WrongUrl>,
}

impl MemberState {
    pub fn votes(&self) -> bool {
        self.role != MemberRole::Learner
    }
}
