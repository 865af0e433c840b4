//! Keeps leadership with a member that can serve, and explains it when there was none.
//!
//! - `choice` moves leadership. Among its observations are the hosts that are `cut_off` from the leader, as
//!   `callers` shows.
//! - `cause` names the reason for an election or a pause, from what `inquiry` learns from the members. Nothing is
//!   decided by it.

mod callers;
mod cause;
mod choice;
mod cut_off;
mod inquiry;
mod service;

use std::sync::Arc;

use parking_lot::Mutex;
use pd_decisions::leader::Choice;
pub use pd_decisions::leader::FailedTransfers;
use pd_kv::state::Kv;
use pd_kv::term::Term;
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::callers::Caller;
pub use self::cause::{Cause, millis, seconds};
pub use self::cut_off::CutOff;
pub(crate) use self::service::AvailabilityService;
use crate::leadership::Leadership;
use crate::{Members, Membership};

/// What a member remembers across terms.
pub struct Availability {
    membership: Membership,
    members: Members,
    leadership: Leadership,
    started: Instant,
    callers: callers::Callers,
    seekers: Mutex<cut_off::Seekers>,
    choice: Mutex<Choice>,
    /// The cause of the last election that this member has won.
    election: watch::Sender<Option<(Term, Cause)>>,
}

impl Availability {
    pub(crate) fn new(membership: Membership) -> Arc<Self> {
        let (members, leadership) = (membership.members().clone(), membership.leadership().clone());
        let (started, (callers, seekers, choice, election)) = (Instant::now(), Default::default());
        Arc::new(Self { membership, members, leadership, started, callers, seekers, choice, election })
    }

    /// A duty of the leader. Runs until it is dropped.
    pub(crate) async fn lead(self: &Arc<Self>, term: Term) {
        self.seekers.lock().begin_term(Instant::now());
        tokio::join!(self.explain_election(term), self.choose_leader(term));
    }

    fn kv(&self) -> &Kv {
        self.membership.kv()
    }
}
