//! Store limit v2: a store sends as many snapshots concurrently as it keeps up with. It keeps up while its
//! snapshots spend less time in its queues than it needs to generate and send them, which is the measure of
//! tikv/pd.

use crate::model::SnapshotTime;

/// Concurrent snapshots of a store that has reported none yet, and of one that always keeps up.
const FIRST: u64 = 2;
const MOST: u64 = 16;
/// Stores report whole seconds, so a wait up to this long says little.
const HARMLESS_WAIT_S: u64 = 5;

/// The number of snapshots that a store may send concurrently.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SendWindow(pub u64);

impl Default for SendWindow {
    fn default() -> Self {
        SendWindow(FIRST)
    }
}

impl SendWindow {
    /// Adapts to the snapshots that the store has finished since its last heartbeat. `sending` more are in
    /// flight.
    pub fn adapt(&mut self, finished: &[SnapshotTime], sending: u64) {
        let sum = |part: fn(&SnapshotTime) -> u64| finished.iter().map(part).fold(0, u64::saturating_add);
        let waited_s = sum(|time| time.total_s.saturating_sub(time.work_s));
        if waited_s > sum(|time| time.work_s.max(HARMLESS_WAIT_S)) {
            self.0 = (self.0 / 2).max(1);
        } else if !finished.is_empty() && sending + finished.len() as u64 >= self.0 {
            // A window that was not used up has not shown that a larger one would work.
            self.0 = (self.0 + 1).min(MOST);
        }
    }
}
