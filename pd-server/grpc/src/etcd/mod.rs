//! etcd's API for the replicated state, for clients that use PD like an etcd. [`pd_member`] serves `Cluster`.

mod auth;
mod election;
pub(super) mod errors;
mod follower_reads;
mod kv;
mod leader_contact;
mod lease;
mod lock;
mod lost_group;
mod maintenance;
mod own_numbers;
mod queue;
mod range;
mod snapshot;
mod txn;
mod watch;

pub use auth::AuthService;
pub use election::ElectionService;
pub use follower_reads::FollowerReads;
pub use kv::KvService;
pub use leader_contact::LeaderContact;
pub use lease::LeaseService;
pub use lock::LockService;
pub use maintenance::MaintenanceService;
use pd_cluster::LeaderSession;
use pd_kv::state::{Kv, Revision};
use pd_kv::term::Term;
use pd_member::Members;
use pd_member::leadership::Leadership;
use proto::etcdserverpb as wire;
pub use watch::WatchService;

/// This member's copy of the state, and its place in the group. Followers answer reads and watches from it, too.
pub struct LocalState {
    pub kv: Kv,
    pub members: Members,
    pub leadership: Leadership,
}

impl LocalState {
    /// 0 before the group has chosen its ID.
    fn cluster_id(&self) -> u64 {
        self.kv.cluster_id().unwrap_or(0)
    }
}

/// The header of an answer that any member may give.
fn header(local: &LocalState, revision: Revision) -> wire::ResponseHeader {
    header_in(local.cluster_id(), &local.members, local.leadership.term(), revision)
}

/// The header of an answer of the leader.
fn header_of(session: &LeaderSession, revision: Revision) -> wire::ResponseHeader {
    header_in(session.cluster_id, session.members(), session.term, revision)
}

fn header_in(cluster_id: u64, members: &Members, term: Term, revision: Revision) -> wire::ResponseHeader {
    wire::ResponseHeader {
        cluster_id,
        member_id: members.own().id.0,
        revision: range::signed(revision.0),
        raft_term: term.0,
    }
}
