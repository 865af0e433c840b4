//! Runs the duties of a leader whenever Raft elects this member.

mod duties;
mod retention;

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use pd_kv::state::{Kv, Phase};
use pd_kv::term::Term;
use pd_records::tso::{TsoHandle, TsoState, WallClock};
use raft_core::Role;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::info;

use self::duties::LeaderTerm;
use self::retention::Retention;
use crate::availability::Availability;
use crate::leadership::Leadership;
use crate::migration::Migration;
use crate::migration::inheritance::Origin;
use crate::{Members, Membership, OtherGroups};

/// What a member needs in all the terms in which it leads.
pub(crate) struct LeaderTerms {
    pub kv: Kv,
    pub members: Members,
    pub leadership: Leadership,
    pub membership: Membership,
    pub availability: Arc<Availability>,
    pub other_groups: Arc<OtherGroups>,
    pub migration: Arc<Migration>,
    pub tso: TsoHandle,
    pub clock: Arc<WallClock>,
    /// The source of the cluster's data for the first leader.
    pub origin: Origin,
    /// The first leader writes this instead of the default settings of resource control.
    pub first_controller: Option<Bytes>,
    /// Outlives a term, because otherwise no history would ever be old enough if leaders change often.
    pub retention: Mutex<Retention>,
}

impl LeaderTerms {
    /// Follows the status in Raft, and runs a `LeaderTerm` while this member leads. Runs until `stop`.
    pub async fn follow(self: Arc<Self>, stop: CancellationToken) {
        let Self { leadership, tso, .. } = &*self;
        let (mut status, mut phases) = (leadership.status().clone(), self.kv.phases());
        // Dropping the set ends the task.
        let mut leader_term: Option<(Term, JoinSet<()>)> = None;
        loop {
            // After a hand-back, Raft still has a leader, but PD has none.
            let retires = matches!(*phases.borrow_and_update(), Phase::HandedBack(_));
            let (term, leading, leader) = {
                let status = status.borrow_and_update();
                (
                    Term(status.term),
                    status.role == Role::Leader && !retires,
                    if retires { 0 } else { status.leader },
                )
            };
            let should_continue = leader_term.as_ref().is_some_and(|(of, _)| leading && *of == term);
            if !should_continue && let Some((of, task)) = leader_term.take() {
                // First all callers learn that leadership is lost. Then the task of this leader term ends.
                leadership.publish(term, leader, leading, false);
                tso.set_state(of.0, TsoState::Following);
                drop(task);
                info!(term = of.0, "leadership lost");
            }
            leadership.publish(term, leader, leading, should_continue);
            leadership.set_retired(retires);
            if leading && leader_term.is_none() {
                let duties = LeaderTerm { term, writer: self.kv.writer(term), member: Arc::clone(&self) };
                leader_term = Some((term, JoinSet::from_iter([duties.run()])));
            }
            let changed = tokio::select! {
                () = stop.cancelled() => break,
                changed = status.changed() => changed,
                changed = phases.changed() => changed,
            };
            if changed.is_err() {
                break;
            }
        }
        leadership.publish(Term(0), 0, false, false);
        if let Some((of, _)) = &leader_term {
            tso.set_state(of.0, TsoState::Following);
        }
    }
}
