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

use parking_lot::Mutex;
use pd_kv::term::Term;
use proto::memberpb::TransferMotive;
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::back_off::FailedTransfers;
pub use self::callers::Caller;
pub use self::cause::{Cause, millis, seconds};
pub use self::cut_off::CutOff;

/// What a member remembers across terms.
pub(crate) struct Availability {
    started: Instant,
    callers: callers::Callers,
    seekers: Mutex<cut_off::Seekers>,
    back_offs: Mutex<BTreeMap<(TransferMotive, Option<crate::MemberId>), back_off::BackOff>>,
    /// The cause of the last election that this member has won.
    election: watch::Sender<Option<(Term, Cause)>>,
}

impl Default for Availability {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            callers: callers::Callers::default(),
            seekers: Mutex::default(),
            back_offs: Mutex::default(),
            election: watch::Sender::default(),
        }
    }
}
