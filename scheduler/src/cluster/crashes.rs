//! Keeps leaders off a store that crashes again and again, because each crash costs all its Regions an election.

use crate::model::{StoreId, Time};
use crate::refusal::Refusal;

/// A store that runs for this long after its last wait starts afresh, in ms.
const FORGIVEN_MS: u64 = 600_000;
/// The wait after the second crash in ms. It doubles with each further one, up to 16 min.
const WAIT_MS: u64 = 60_000;
const DOUBLINGS_MAX: u64 = 4;

/// The unplanned restarts of one store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Crashes {
    /// Crashes in a row.
    count: u64,
    /// The end of the wait after the last one.
    trusted_at: Time,
    is_waiting: bool,
    /// A stop was announced since the last heartbeat. Tools end an eviction as soon as the new process listens, which can
    /// be before its first heartbeat.
    is_stop_planned: bool,
}

impl Crashes {
    /// Ends a wait that is over. `may_stop` is true during an eviction, a hold or an announced stop.
    pub fn watch(&mut self, may_stop: bool, now: Time) {
        self.is_stop_planned |= may_stop;
        self.is_waiting = now < self.trusted_at;
    }

    pub fn handle_heartbeat(&mut self, has_restarted: bool, may_stop: bool, now: Time) {
        if has_restarted && !self.is_stop_planned && !may_stop {
            self.count = if now.ms_since(self.trusted_at) < FORGIVEN_MS { self.count + 1 } else { 1 };
            self.trusted_at = now.after_ms(self.wait_ms());
        }
        self.is_stop_planned = false;
        self.watch(may_stop, now);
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
