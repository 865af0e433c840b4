//! The wall clock. It is held back if it runs ahead of the other members' clocks (rule 6). Otherwise, a clock
//! that jumped would carry timestamps far into the future, and they could never go back.
//!
//! A TTL that is stored as an expiry time can be granted by one leader and checked by another. So that no
//! wrong clock cuts it short, it starts at [`WallClock::ttl_start_ms`], which corrects a clock that is
//! behind, and is checked against [`WallClock::now_ms`], which corrects a clock that is ahead.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use raft_core::BootTime;
use tokio::sync::watch;

/// Largest time by which this clock may be ahead of the median of the members' clocks, in ms.
const AHEAD_MAX_MS: i64 = 500;

const NS_PER_MS: u64 = 1_000_000;

/// Wall time in milliseconds, limited by the clocks of the other members.
#[derive(Debug)]
pub struct WallClock {
    /// Latest wall time that this clock may show, relative to the time since boot. Nobody can set the time
    /// since boot. So a step of this member's wall clock does not move the limit.
    limit_ms: AtomicI64,
    /// The known clocks of the other members in ascending order, in ms and relative to the time since boot.
    others: watch::Sender<Vec<i64>>,
    /// Added to the time of the system's clock. Tests use it to make a clock wrong.
    shift_ms: i64,
}

/// A reading of another member's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    /// Wall time of the other member.
    pub wall_ms: i64,
    /// This member's time since boot, in the middle of the request for the reading.
    pub at: BootTime,
}

impl Default for WallClock {
    fn default() -> Self {
        Self { limit_ms: AtomicI64::new(i64::MAX), others: watch::Sender::default(), shift_ms: 0 }
    }
}

impl WallClock {
    /// A clock that is wrong by `shift_ms`, for tests.
    pub fn wrong_by(shift_ms: i64) -> Self {
        Self { shift_ms, ..Self::default() }
    }

    /// Milliseconds since 1970, from the wall clock, but at most 500 ms ahead of the median of the members'
    /// clocks.
    pub fn now_ms(&self) -> i64 {
        self.now_ms_at(BootTime::now())
    }

    /// Like [`WallClock::now_ms`], for a caller that has just read the time since boot.
    pub(crate) fn now_ms_at(&self, boot: BootTime) -> i64 {
        self.guarded(self.unguarded_ms(), boot)
    }

    /// Like [`WallClock::now_ms`], in nanoseconds.
    pub fn now_ns(&self) -> u64 {
        u64::try_from(self.now_ms()).unwrap_or(0).saturating_mul(NS_PER_MS)
    }

    /// Like [`WallClock::now_ms`], for records that a wrong clock must neither misdate nor expire.
    pub fn record_ms(&self) -> u64 {
        u64::try_from(self.now_ms()).unwrap_or(0)
    }

    /// The time from which a TTL that is granted now counts, in ms since 1970. It is the median of the known
    /// clocks, including this one, so a single clock that is far ahead does not prolong the TTL. If there are
    /// two middle clocks, the later one counts, because expiring late is the smaller harm. It is never before
    /// [`WallClock::now_ms`].
    pub fn ttl_start_ms(&self) -> u64 {
        u64::try_from(self.ttl_start(self.unguarded_ms(), BootTime::now())).unwrap_or(0)
    }

    /// Sets the readings of the other members' clocks, one for each member.
    pub fn set_readings(&self, others: &[ClockReading]) {
        let mut relative: Vec<i64> =
            others.iter().map(|reading| reading.wall_ms.saturating_sub(boot_ms(reading.at))).collect();
        relative.sort_unstable();
        self.limit_ms.store(limit(&relative), Ordering::Relaxed);
        self.others.send_if_modified(|known| std::mem::replace(known, relative).len() != others.len());
    }

    /// Wall time of this clock without the limit. The other members get this time.
    pub fn unguarded_ms(&self) -> i64 {
        wall_ms().saturating_add(self.shift_ms)
    }

    /// Whether the clocks of a majority of `members` are known, including this one.
    pub fn is_compared(&self, members: usize) -> bool {
        self.others.borrow().len() >= members / 2
    }

    /// Resolves once [`WallClock::is_compared`] is true.
    pub async fn compared(&self, members: usize) {
        // This cannot fail, because this clock owns the sender.
        let _ = self.others.subscribe().wait_for(|others| others.len() >= members / 2).await;
    }

    fn ttl_start(&self, wall_ms: i64, boot: BootTime) -> i64 {
        let mut clocks: Vec<i64> =
            self.others.borrow().iter().map(|other| other.saturating_add(boot_ms(boot))).collect();
        clocks.push(wall_ms);
        clocks.sort_unstable();
        clocks[clocks.len() / 2].max(self.guarded(wall_ms, boot))
    }

    fn guarded(&self, wall_ms: i64, boot: BootTime) -> i64 {
        wall_ms.min(self.limit_ms.load(Ordering::Relaxed).saturating_add(boot_ms(boot)))
    }
}

/// Wall time of the system in milliseconds, without a limit.
pub fn wall_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// The limit that the others' clocks set, relative to the time since boot. This member's own reading counts
/// as the highest. So the median of all readings is the upper middle one of the others. If there are only two
/// readings, it is the smaller one.
fn limit(sorted_others: &[i64]) -> i64 {
    sorted_others.get(sorted_others.len() / 2).map_or(i64::MAX, |median| median.saturating_add(AHEAD_MAX_MS))
}

fn boot_ms(at: BootTime) -> i64 {
    i64::try_from(at.0 / NS_PER_MS).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_is_compared_with_half_of_the_others() {
        let reading = ClockReading { wall_ms: 1, at: BootTime(0) };
        for (members, needed) in [(1, 0), (2, 1), (3, 1), (4, 2), (5, 2)] {
            for known in 0..members {
                let clock = WallClock::default();
                clock.set_readings(&vec![reading; known]);
                assert_eq!(clock.is_compared(members), known >= needed, "{known} others of {members}");
            }
        }
    }

    #[test]
    fn a_wrong_clock_does_not_shorten_a_ttl() {
        let (slow, right, fast) = (10_000, 50_000, 90_000);
        for (own, others, start) in [
            (slow, vec![], slow),
            (slow, vec![right], right),
            (right, vec![slow], right),
            (slow, vec![right, right], right),
            (slow, vec![slow, right, right], right),
            (right, vec![right, fast], right),
            (fast, vec![right, right], right + AHEAD_MAX_MS),
            // Nobody can tell which of two clocks is wrong.
            (right, vec![fast], fast),
        ] {
            let clock = WallClock::default();
            let reading = |wall_ms: &i64| ClockReading { wall_ms: wall_ms - 2_000, at: BootTime(0) };
            clock.set_readings(&others.iter().map(reading).collect::<Vec<_>>());
            assert_eq!(clock.ttl_start(own, BootTime(2_000 * NS_PER_MS)), start, "{own} and {others:?}");
        }
    }

    #[test]
    fn a_clock_ahead_of_the_others_is_held_back() {
        let at = BootTime(1_000 * NS_PER_MS);
        let later = BootTime(3_000 * NS_PER_MS);
        let reading = |wall_ms| ClockReading { wall_ms, at };
        let clock = WallClock::default();
        assert_eq!(clock.guarded(i64::MAX, at), i64::MAX, "alone nothing holds it back");
        for (others, limit) in [
            (vec![50_000], 50_500),
            (vec![50_000, 60_000], 60_500),
            (vec![60_000, 50_000, 40_000], 50_500),
            (vec![1, 50_000, 50_001, 99_000], 50_501),
        ] {
            clock.set_readings(&others.iter().map(|wall| reading(*wall)).collect::<Vec<_>>());
            assert_eq!(clock.guarded(10_000_000, at), limit, "{others:?}");
            assert_eq!(clock.guarded(10_000_000, later), limit + 2_000, "the limit goes on with time");
            assert_eq!(clock.guarded(3, at), 3, "a clock that lies behind is left alone");
        }
    }
}
