//! Keeps leadership with a member that can serve, and explains it when there was none.
//!
//! - `cause` names the reason for an election or a pause, from what `inquiry` learns from the members.
//! - `cut_off` moves leadership away from a member that clients do not reach, as `callers` shows.
//! - `priorities` moves it to the member that the operator prefers, unless that one is on `probation` after a
//!   failure.
//! - `distance` moves it away from a slow link, and `back_off` spaces the attempts of all three.

mod back_off;
mod callers;
mod cause;
mod cut_off;
mod distance;
mod inquiry;
mod priorities;
mod probation;
mod service;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pd_kv::term::Term;
use proto::memberpb::TransferMotive;
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::back_off::FailedTransfers;
pub use self::callers::Caller;
pub use self::cause::{Cause, millis, seconds};
pub use self::cut_off::CutOff;
pub(crate) use self::service::AvailabilityService;
use crate::leadership::Leadership;
use crate::membership::policy;
use crate::{Members, Membership};

/// What a member remembers across terms.
pub struct Availability {
    membership: Membership,
    members: Members,
    leadership: Leadership,
    started: Instant,
    callers: callers::Callers,
    seekers: Mutex<cut_off::Seekers>,
    back_offs: Mutex<BTreeMap<(TransferMotive, Option<crate::MemberId>), back_off::BackOff>>,
    /// The cause of the last election that this member has won.
    election: watch::Sender<Option<(Term, Cause)>>,
}

impl Availability {
    pub(crate) fn new(membership: Membership) -> Arc<Self> {
        Arc::new(Self {
            members: membership.members().clone(),
            leadership: membership.leadership().clone(),
            membership,
            started: Instant::now(),
            callers: callers::Callers::default(),
            seekers: Mutex::default(),
            back_offs: Mutex::default(),
            election: watch::Sender::default(),
        })
    }

    /// A duty of the leader. Runs until it is dropped.
    pub(crate) async fn lead(self: &Arc<Self>, term: Term) {
        let wrong_url = async {
            loop {
                tokio::time::sleep(Duration::from_millis(200)).await;
                self.leave_wrong_url().await;
            }
        };
        let (explained, clients) = (self.explain_election(term), self.follow_clients());
        tokio::join!(explained, clients, self.follow_priorities(term), self.leave_slow_link(term), wrong_url);
    }

    /// Transfers leadership if clients cannot reach this member but can reach another one that is able to
    /// lead.
    async fn leave_wrong_url(self: &Arc<Self>) {
        let Some(url) = self.members.wrong_url(self.members.own().id) else { return };
        let (status, unfit) = (self.members.reached(self.status()), self.leadership.unfit_members());
        if policy::able_to_lead(&status, &unfit).next().is_some() {
            self.transfer_for(TransferMotive::WrongUrl, None, &format!("this member {url}")).await;
        }
    }

    fn kv(&self) -> &pd_kv::state::Kv {
        self.membership.kv()
    }

    fn status(&self) -> raft_core::GroupStatus {
        self.membership.status()
    }
}
