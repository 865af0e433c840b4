//! The election timeout of this member (rule 9), and the promise to its leader that follows from it (rule 1,
//! item 3).
//!
//! raft-rs has a fixed number of ticks, which is the shortest timeout. For a longer one, only some ticks
//! count.

use std::time::Duration;

use crate::{BootTime, Delay, DelayKind};

/// The longest timeout that a member chooses by itself, and its longest promise. A restart costs this much
/// time.
pub(super) const LONGEST: Duration = Duration::from_secs(3);
/// The lease must last for a round trip, and for the retransmission of a lost packet.
const ROUND_TRIPS: u32 = 4;
/// For how long a freeze counts, and a timeout stays after its reason has gone.
pub(super) const MEMORY: Duration = Duration::from_secs(10);
/// Fewer freezes than this do not suggest another one.
const FREEZES_MIN: usize = 3;

#[derive(Debug)]
pub(super) struct ElectionTimeout {
    shortest: Duration,
    tick: Duration,
    configured: Duration,
    measured: Duration,
    /// When `measured` was last necessary.
    needed_at: BootTime,
    /// The promise that a restart would keep, and a longer one that this round writes.
    stored: Duration,
    storing: Option<Duration>,
    promised_until: BootTime,
    /// Grows with each tick, until it pays for one that counts.
    credit: Duration,
}

impl ElectionTimeout {
    /// `stored` is the promise in the log, if there is one.
    pub fn new(shortest: Duration, tick: Duration, stored: Option<Duration>, now: BootTime) -> Self {
        let promised_until = now + stored.unwrap_or_default();
        let stored = stored.unwrap_or_default().max(shortest);
        Self {
            shortest,
            tick,
            configured: shortest,
            measured: stored,
            needed_at: now,
            stored,
            storing: None,
            promised_until,
            credit: Duration::ZERO,
        }
    }

    pub fn get(&self) -> Duration {
        self.configured.max(self.measured)
    }

    pub fn set_minimum(&mut self, minimum: Duration) {
        self.configured = minimum;
    }

    /// Follows the longest round trip that matters, and this member's delays within [`MEMORY`].
    pub fn adapt(&mut self, round_trip: Duration, delays: &[Delay], now: BootTime) {
        let freezes = delays.iter().filter(|delay| delay.kind == DelayKind::Process);
        let mut freezes: Vec<Duration> = freezes.map(|delay| delay.length).collect();
        freezes.sort_unstable();
        let freeze = freezes.into_iter().nth_back(FREEZES_MIN - 1).unwrap_or_default();
        // Whole multiples keep the timeout steady, because each longer one is written to the log.
        let multiple = (ROUND_TRIPS * round_trip).max(2 * freeze).div_duration_f64(self.shortest).ceil();
        let needed = self.shortest.saturating_mul(multiple as u32).min(LONGEST).max(self.shortest);
        if needed >= self.measured || now >= self.needed_at + MEMORY {
            (self.measured, self.needed_at) = (needed, now);
        }
    }

    /// Whether this tick brings an election closer.
    pub fn counts_tick(&mut self) -> bool {
        self.credit += self.shortest;
        let counts = self.credit >= self.get();
        if counts {
            self.credit = (self.credit - self.get()).min(self.shortest);
        }
        counts
    }

    /// A message of the leader has arrived. Returns the promise that its echo carries.
    pub fn promise(&mut self, now: BootTime) -> Duration {
        let promise = self.wanted_promise().min(self.stored);
        self.promised_until = self.promised_until.max(now + promise.saturating_sub(self.tick));
        promise
    }

    pub fn has_promised(&self, now: BootTime) -> bool {
        now < self.promised_until
    }

    /// The longest promise that this member may have given before its start.
    pub fn stored(&self) -> Duration {
        self.stored
    }

    /// A promise that this round must write to the log (rule 1, item 8).
    pub fn promise_to_store(&mut self, now: BootTime) -> Option<Duration> {
        let wanted = self.wanted_promise();
        if wanted > self.stored {
            self.storing = Some(wanted);
        } else if wanted < self.stored && self.promised_until <= now + wanted {
            self.stored = wanted;
        } else {
            return None;
        }
        Some(wanted)
    }

    /// The write of this round is durable.
    pub fn written(&mut self) {
        self.stored = self.storing.take().unwrap_or(self.stored);
    }

    /// See [`crate::Timing::promise_extension`].
    pub fn promise_extension(&self, now: BootTime) -> Duration {
        if self.has_promised(now) { self.stored.saturating_sub(self.shortest) } else { Duration::ZERO }
    }

    fn wanted_promise(&self) -> Duration {
        self.get().min(LONGEST).max(self.shortest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn at(count: u64) -> BootTime {
        BootTime(0) + ms(count)
    }

    fn timeout() -> ElectionTimeout {
        ElectionTimeout::new(ms(300), ms(10), None, at(0))
    }

    #[test]
    fn it_covers_four_round_trips_and_repeated_freezes() {
        let cases: [(u64, &[u64], u64); 7] = [
            (1, &[], 300),
            (75, &[], 300),
            (200, &[], 900),
            (300, &[], 1_200),
            (5_000, &[], 3_000),
            (1, &[2_000, 2_000], 300),
            (1, &[400, 2_000, 500], 900),
        ];
        for (round_trip, freezes, expected) in cases {
            let freeze = |length: &u64| Delay { kind: DelayKind::Process, began: at(0), length: ms(*length) };
            let mut timeout = timeout();
            timeout.adapt(ms(round_trip), &freezes.iter().map(freeze).collect::<Vec<_>>(), at(0));
            assert_eq!(timeout.get(), ms(expected), "{round_trip} ms, {freezes:?}");
        }
    }

    #[test]
    fn it_shrinks_only_after_a_while_and_never_below_the_setting() {
        let mut timeout = timeout();
        timeout.set_minimum(ms(500));
        for (now, round_trip, expected) in [(0, 300, 1_200), (9_999, 1, 1_200), (10_000, 1, 500)] {
            timeout.adapt(ms(round_trip), &[], at(now));
            assert_eq!(timeout.get(), ms(expected));
        }
        assert_eq!((0..50).filter(|_| timeout.counts_tick()).count(), 30);
    }

    #[test]
    fn no_promise_is_longer_than_the_one_in_the_log() {
        let mut timeout = timeout();
        timeout.set_minimum(ms(10_000));
        assert_eq!(timeout.promise_to_store(at(0)), Some(ms(3_000)));
        assert_eq!(timeout.promise(at(0)), ms(300), "the write is not durable yet");
        timeout.written();
        assert_eq!((timeout.promise(at(100)), timeout.promise_to_store(at(100))), (ms(3_000), None));

        timeout.set_minimum(ms(0));
        assert_eq!(timeout.promise(at(200)), ms(300));
        assert!(timeout.has_promised(at(3_089)) && !timeout.has_promised(at(3_090)));
        assert_eq!(timeout.promise_to_store(at(2_789)), None, "a restart would break the earlier promise");
        assert_eq!(timeout.promise_to_store(at(2_790)), Some(ms(300)));
    }
}
