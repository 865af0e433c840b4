//! Keeps leases from expiring because the leader could not accept their renewals.

use std::time::Duration;

use tokio::time::Instant;

use super::EXPIRY_PAUSE;

/// The time for a client to open a new stream and renew its lease.
const GRACE: Duration = Duration::from_secs(2);
/// If the trouble never ends, the locks of dead clients must still be released.
const HELD_MAX: Duration = Duration::from_secs(30);

/// Stands still while the leader is frozen or without its own lease, and for a moment afterwards.
pub(super) struct ExpiryClock {
    shown: Instant,
    read_at: Instant,
    held_until: Instant,
    /// How long the leader has served since the clock stopped.
    served: Duration,
}

impl ExpiryClock {
    pub fn new(now: Instant) -> Self {
        Self { shown: now, read_at: now, held_until: now, served: Duration::ZERO }
    }

    /// Call it after each [`EXPIRY_PAUSE`].
    pub fn read(&mut self, now: Instant, may_respond: bool) -> Instant {
        let was_frozen = now - std::mem::replace(&mut self.read_at, now) > 2 * EXPIRY_PAUSE;
        if was_frozen || !may_respond {
            self.held_until = now + GRACE;
        }
        self.served += EXPIRY_PAUSE * u32::from(may_respond);
        if now >= self.held_until || self.served >= HELD_MAX {
            (self.shown, self.served) = (now, Duration::ZERO);
        }
        self.shown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_waits_after_an_outage_but_not_for_ever_while_outages_recur() {
        let start = Instant::now();
        let first_move = |may_respond: fn(u32) -> bool| {
            let mut clock = ExpiryClock::new(start);
            (1..1_000).find(|step| clock.read(start + EXPIRY_PAUSE * *step, may_respond(*step)) > start)
        };
        assert_eq!(first_move(|_| true), Some(1));
        assert_eq!(first_move(|step| step > 200), Some(204));
        assert_eq!(first_move(|step| step % 2 == 0), Some(120));
    }
}
