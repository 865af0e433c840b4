//! Lets a thread of low priority offer its CPU to others often.
//!
//! A nice value only decides the share of a CPU. Once such a thread runs, Linux can leave it the CPU until the next timer
//! tick, which is up to 4 ms. A timestamp would wait that long.

use std::cell::Cell;
use std::thread;
use std::time::{Duration, Instant};

/// Time between two offers. An offer costs less than 1 µs if no other thread waits.
const INTERVAL: Duration = Duration::from_micros(100);
/// Longest time without an offer.
const INTERVAL_MAX: Duration = Duration::from_millis(100);

thread_local! {
    static NEXT_OFFER: Cell<Instant> = Cell::new(Instant::now());
}

/// Offers the CPU if that is due. Call it often, and not with a lock that other connections need.
pub(super) fn give_way() {
    let now = Instant::now();
    if now >= NEXT_OFFER.get() {
        thread::yield_now();
        NEXT_OFFER.set(next_offer(now, Instant::now()));
    }
}

/// A busy program keeps the CPU for long after each offer. Offers then become rare, so that this thread does not starve.
fn next_offer(offered: Instant, returned: Instant) -> Instant {
    returned + (returned - offered).clamp(INTERVAL, INTERVAL_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_goes_on_for_as_long_as_it_has_waited() {
        let (offered, us) = (Instant::now(), Duration::from_micros);
        for (waited, goes_on) in [(1, 100), (4_000, 4_000), (9_000_000, 100_000)] {
            assert_eq!(next_offer(offered, offered + us(waited)), offered + us(waited + goes_on));
        }
    }
}
