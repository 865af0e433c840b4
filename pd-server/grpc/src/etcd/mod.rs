//! etcd's API for the replicated state, for clients that use PD like an etcd.

mod auth;
mod cluster;
mod election;
pub mod errors;
mod follower_reads;
mod kv;
mod leader_contact;
mod lease;
mod maintenance;
mod range;
mod snapshot;
mod txn;
mod watch;

pub use follower_reads::FollowerReads;
pub use leader_contact::LeaderContact;
use pd_cluster::LeaderSession;
use pd_front::{Audit, Cost, Need, Policy, Responder};
use pd_kv::state::Revision;
use pd_kv::term::Term;
use pd_member::Members;
use pd_member::pd::Pd;
use proto::etcdserverpb::ResponseHeader;

use crate::dispatch::header;
use crate::dispatch::rpcs::Rpcs;
use crate::ranges::signed;

pub fn register(rpcs: &mut Rpcs) {
    auth::register(rpcs);
    cluster::register(rpcs);
    election::register(rpcs);
    kv::register(rpcs);
    lease::register(rpcs);
    maintenance::register(rpcs);
    watch::register(rpcs);
}

/// The policy of a call that checks etcd's users even if the configuration assigns no roles.
fn policy(need: Need, responder: Responder, audit: Audit, cost: Cost) -> Policy {
    Policy::new(need, responder, audit, cost).of_etcd()
}

/// The header of a response that any member may send.
fn header(pd: &Pd, revision: Revision) -> ResponseHeader {
    header_in(pd.kv.cluster_id().unwrap_or(0), &pd.members, pd.leadership.term(), revision)
}

/// The header of a response of the leader.
fn header_of(session: &LeaderSession, revision: Revision) -> Option<ResponseHeader> {
    Some(header_in(session.cluster_id, session.members(), session.term, revision))
}

/// The leader's header with its newest revision.
fn newest_header(session: &LeaderSession) -> Option<ResponseHeader> {
    header_of(session, session.kv().revision())
}

fn header_in(cluster_id: u64, members: &Members, term: Term, revision: Revision) -> ResponseHeader {
    ResponseHeader {
        cluster_id,
        member_id: members.own().id.0,
        revision: signed(revision.0),
        raft_term: term.0,
    }
}
