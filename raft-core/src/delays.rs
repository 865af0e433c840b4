//! What has recently held up a runtime whose group has a lease, so that its owner can say why it paused.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;

use crate::BootTime;

/// Shorter delays are normal on a busy machine.
pub(crate) const SHORTEST: Duration = Duration::from_millis(100);
/// With more delays than this, the oldest is forgotten.
const KEPT: usize = 256;

/// What was held up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DelayKind {
    /// A write to the log, several slow ones in a row, or the state machine.
    Disk,
    /// The Raft thread did not run, because the process was frozen or had no CPU.
    Process,
    /// The leader had no lease, and then got it back.
    Lease,
}

/// A delay of at least 100 ms. One of the disk may still be growing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delay {
    /// What was held up.
    pub kind: DelayKind,
    /// When the delay began.
    pub began: BootTime,
    /// How long it lasted.
    pub length: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Delays(Mutex<VecDeque<Delay>>);

impl Delays {
    /// Adds a delay, or updates one that has grown.
    pub fn note(&self, kind: DelayKind, began: BootTime, length: Duration) {
        if length < SHORTEST {
            return;
        }
        let mut delays = self.0.lock();
        if let Some(known) = delays.iter_mut().rfind(|known| (known.kind, known.began) == (kind, began)) {
            known.length = known.length.max(length);
            return;
        }
        if delays.len() == KEPT {
            delays.pop_front();
        }
        delays.push_back(Delay { kind, began, length });
    }

    /// The delays that had not ended `age` before `now`.
    pub fn within(&self, age: Duration, now: BootTime) -> Vec<Delay> {
        self.0.lock().iter().copied().filter(|delay| now.since(delay.began + delay.length) <= age).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_growing_delay_counts_once_and_from_its_end() {
        let (delays, ms) = (Delays::default(), Duration::from_millis);
        delays.note(DelayKind::Process, BootTime(0), ms(99));
        delays.note(DelayKind::Disk, BootTime(0), ms(100));
        delays.note(DelayKind::Disk, BootTime(0), ms(3_000));
        delays.note(DelayKind::Disk, BootTime(0), ms(2_900));
        let stall = Delay { kind: DelayKind::Disk, began: BootTime(0), length: ms(3_000) };
        assert_eq!(delays.within(ms(4_000), BootTime(0) + ms(4_000)), [stall]);
        assert_eq!(delays.within(ms(1_000), BootTime(0) + ms(4_000)), [stall]);
        assert_eq!(delays.within(ms(999), BootTime(0) + ms(4_000)), []);
    }
}
