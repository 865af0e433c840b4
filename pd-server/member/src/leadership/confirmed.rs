//! Responses of the leader, which may be sent only after a check of its lease (rule 1, item 10).

use pd_kv::term::Term;
use raft_core::{BootTime, Lease};

use super::{Leadership, NotLeader};

/// A response that this member may send as the leader. Only the check of the lease makes one. So no handler
/// can send what a former leader has read.
pub struct Confirmed<T>(T);

impl<T> Confirmed<T> {
    /// The response, to be sent now.
    pub fn into_inner(self) -> T {
        self.0
    }
}

impl Leadership {
    /// Confirms a response if this member still leads in `term`. Call it after the state was read. Waits for
    /// the lease as [`Leadership::serve`] does.
    pub async fn confirm<T>(&self, term: Term, response: T) -> Result<Confirmed<T>, NotLeader> {
        confirmed(self.serve().await, term, response)
    }

    /// Like [`Leadership::confirm`], but without waiting for the lease.
    pub fn confirm_now<T>(&self, term: Term, response: T) -> Result<Confirmed<T>, NotLeader> {
        confirmed(self.check(), term, response)
    }
}

/// The check of the lease: whether this member holds it for `term`. The caller must have read `now` just
/// before.
///
/// Timestamps call this directly. They have their term and the time already, so [`Leadership::check`] would
/// cost them another lock and another reading of the clock.
pub fn lease_holds(lease: &Lease, term: Term, now: BootTime) -> bool {
    lease.check(now) == Some(term.0)
}

fn confirmed<T>(leads: Result<Term, NotLeader>, term: Term, response: T) -> Result<Confirmed<T>, NotLeader> {
    if leads? == term { Ok(Confirmed(response)) } else { Err(NotLeader) }
}
