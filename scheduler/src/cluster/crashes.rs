//! Keeps leaders off a store that crashes again and again, because each crash costs all its Regions an
//! election. It also counts a store's failures for the health status.

use crate::model::{StoreId, Time};
use crate::refusal::Refusal;

/// A store that runs for this long after its last wait starts afresh, in ms.
const FORGIVEN_MS: u64 = 600_000;
/// The wait after the second crash in ms. It doubles with each further one, up to 16 min.
const WAIT_MS: u64 = 60_000;
const DOUBLINGS_MAX: u64 = 4;
/// A store flaps if it has failed this often within [`FLAPPING_MS`], and has not run for [`FORGIVEN_MS`]
/// since.
const FLAPPING_MIN: usize = 3;
const FLAPPING_MS: u64 = 3_600_000;
const FAILURES_MAX: usize = 100;
/// A store that reports this long after the end of its hold or eviction has failed all the same, in ms.
const LATE_MS: u64 = 20_000;

/// The unplanned restarts of one store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Crashes {
    /// Crashes in a row.
    count: u64,
    /// The end of the wait after the last one.
    trusted_at: Time,
    is_waiting: bool,
    /// When the store was last allowed to stop, since its last heartbeat. Tools end an eviction as soon as
    /// the new process listens, which can be before its first heartbeat.
    planned_until: Option<Time>,
    /// When the store came back from its latest crashes and unplanned silences, the oldest first.
    failures: Vec<Time>,
}

impl Crashes {
    /// Ends a wait that is over. `may_stop` is true during an eviction, a hold or an announced stop.
    pub fn watch(&mut self, may_stop: bool, now: Time) {
        self.planned_until = may_stop.then_some(now).or(self.planned_until);
        self.is_waiting = now < self.trusted_at;
    }

    pub fn handle_heartbeat(&mut self, has_restarted: bool, was_silent: bool, may_stop: bool, now: Time) {
        let is_unplanned = self.planned_until.is_none() && !may_stop;
        let is_late = !may_stop && self.planned_until.is_some_and(|end| now.ms_since(end) > LATE_MS);
        if (is_unplanned || is_late) && (has_restarted || was_silent) {
            self.failures.drain(..self.failures.len().saturating_sub(FAILURES_MAX - 1));
            self.failures.push(now);
        }
        if is_unplanned && has_restarted {
            self.count = if now.ms_since(self.trusted_at) < FORGIVEN_MS { self.count + 1 } else { 1 };
            self.trusted_at = now.after_ms(self.wait_ms());
        }
        self.planned_until = None;
        self.watch(may_stop, now);
    }

    /// The failures of the last hour, if the store flaps.
    pub fn flaps(&self, now: Time) -> Option<u64> {
        let recent = self.failures.iter().filter(|at| now.ms_since(**at) < FLAPPING_MS).count();
        let is_forgiven = now.ms_since(*self.failures.last()?) >= FORGIVEN_MS;
        (recent >= FLAPPING_MIN && !is_forgiven).then_some(recent as u64)
    }

    /// The error is `KeepsCrashing`.
    pub fn check(&self, store: StoreId) -> Result<(), Refusal> {
        if self.is_waiting {
            Err(Refusal::KeepsCrashing { store, times: self.count, wait_ms: self.wait_ms() })
        } else {
            Ok(())
        }
    }

    fn wait_ms(&self) -> u64 {
        self.count.checked_sub(2).map_or(0, |doublings| WAIT_MS << doublings.min(DOUBLINGS_MAX))
    }
}
