//! Keeps leadership with a member that can serve, and explains it when there was none.
//!
//! - `cause` names the reason for an election or a pause, from what `inquiry` learns from the members.
//! - `cut_off` moves leadership away from a member that clients do not reach, as `callers` shows.
//! - `priorities` moves it to the member that the operator prefers, unless that one is on `probation` after a
//!   failure.

mod callers;
mod cause;
mod cut_off;
mod inquiry;
mod priorities;
mod probation;
mod service;

use parking_lot::Mutex;
use pd_kv::term::Term;
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::callers::Caller;
pub use self::cause::{Cause, millis, seconds};
pub use self::cut_off::CutOff;

/// What a member remembers across terms.
pub(crate) struct Availability {
    started: Instant,
    callers: callers::Callers,
    seekers: Mutex<cut_off::Seekers>,
    /// The cause of the last election that this member has won.
    election: watch::Sender<Option<(Term, Cause)>>,
}

impl Default for Availability {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            callers: callers::Callers::default(),
            seekers: Mutex::default(),
            election: watch::Sender::default(),
        }
    }
}
