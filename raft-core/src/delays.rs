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
            known.length = length;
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

/// Measures for how long the disk has not kept up. It uses the clock, because ticks come late on a busy
/// machine, so a delay that is counted in them would seem to have ended before the resignation that it
/// causes.
pub(crate) struct DiskTimer(BootTime);

impl DiskTimer {
    pub fn start(now: BootTime) -> Self {
        Self(now)
    }

    /// Leaves out a freeze of the process, which is not the disk's fault.
    pub fn skip(&mut self, freeze: Duration) {
        self.0 = self.0 + freeze;
    }

    pub fn note(&self, delays: &Delays, now: BootTime) {
        delays.note(DelayKind::Disk, self.0, now.since(self.0));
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
        let stall = Delay { kind: DelayKind::Disk, began: BootTime(0), length: ms(3_000) };
        assert_eq!(delays.within(ms(4_000), BootTime(0) + ms(4_000)), [stall]);
        assert_eq!(delays.within(ms(1_000), BootTime(0) + ms(4_000)), [stall]);
        assert_eq!(delays.within(ms(999), BootTime(0) + ms(4_000)), []);
    }

    #[test]
    fn a_delay_of_the_disk_lasts_until_it_is_noted_but_excludes_freezes() {
        let (delays, ms) = (Delays::default(), Duration::from_millis);
        let (mut timer, now) = (DiskTimer::start(BootTime(0)), BootTime(0) + ms(4_800));
        timer.note(&delays, BootTime(0) + ms(300));
        timer.skip(ms(4_000));
        timer.note(&delays, now);
        let lengths: Vec<_> = delays.within(Duration::ZERO, now).iter().map(|delay| delay.length).collect();
        assert_eq!(lengths, [ms(800)]);
    }
}
