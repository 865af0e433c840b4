//! The tokens of a resource group. A client spends one token for each request unit.
//!
//! The bucket refills at a constant rate, and its clients share the refill. A client that has asked for less
//! than the others gets more of it. A client that needs more tokens than it has gets a loan, at a limited
//! speed. It spends the granted tokens over a trickle time. The formulas are those of tikv/pd.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::BootTime;

/// Refill of a group whose settings have no rate, in tokens per second.
const DEFAULT_RATE: u64 = 10_000;
/// Most tokens of a new bucket.
const FIRST_TOKENS_MAX: f64 = 100_000.0;
/// A client that asks nothing for this long gives its share back.
const SILENCE_MAX: Duration = Duration::from_secs(600);
/// Most clients with a share. After that, the one that was silent for longest loses its share.
const CLIENTS_MAX: usize = 4_096;
/// Longest period for which a client may ask. Clients ask every few seconds.
const PERIOD_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenLimits {
    /// Tokens per second.
    pub rate: u64,
    /// Most tokens that the bucket saves. If it is negative, there is no limit at all, and the rate does not
    /// count.
    pub burst: i64,
}

#[derive(Clone, Debug)]
pub struct TokenBucket {
    limits: TokenLimits,
    /// Tokens that belong to no client. The next refill distributes them.
    spare: f64,
    clients: BTreeMap<u64, ClientShare>,
    refilled_at: BootTime,
}

/// The part of a bucket that belongs to a client.
#[derive(Clone, Copy, Debug, Default)]
struct ClientShare {
    /// Negative while the client has a loan.
    tokens: f64,
    /// Tokens that the client has asked for since the shares were last equal.
    asked: f64,
    last_request: BootTime,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Grant {
    pub tokens: f64,
    /// Time over which the client spends the tokens. 0 means immediately.
    pub trickle: Duration,
    /// Most tokens that the client may save.
    pub burst: i64,
}

impl TokenBucket {
    pub fn new(limits: TokenLimits, now: BootTime) -> Self {
        let spare = (limits.burst.max(0) as f64).min(FIRST_TOKENS_MAX);
        Self { limits: limits.with_rate(), spare, clients: BTreeMap::new(), refilled_at: now }
    }

    /// All tokens, less all loans.
    pub fn tokens(&self) -> f64 {
        self.spare + self.clients.values().map(|share| share.tokens).sum::<f64>()
    }

    /// Changes the limits. If the clients owe tokens, their debts were made under the old limits and are
    /// forgiven.
    pub(crate) fn set_limits(&mut self, limits: TokenLimits, now: BootTime) {
        self.adjust_limits(limits, now);
        if self.tokens() <= 0.0 {
            self.spare = 0.0;
            for share in self.clients.values_mut() {
                (share.tokens, share.asked) = (0.0, 0.0);
            }
        }
    }

    /// Changes the limits and keeps the debts, for limits that change all the time.
    pub(crate) fn adjust_limits(&mut self, limits: TokenLimits, now: BootTime) {
        self.refill(now);
        self.limits = limits.with_rate();
    }

    /// Grants a client up to `needed` tokens for the next `period`. A client that needs none gives its share
    /// back.
    pub fn request(&mut self, client: u64, needed: f64, period: Duration, now: BootTime) -> Grant {
        let needed = if needed.is_finite() { needed.max(0.0) } else { 0.0 };
        let burst = self.limits.burst;
        if burst < 0 {
            return Grant { tokens: needed, trickle: Duration::ZERO, burst };
        }
        self.refill(now);
        self.admit(client, needed, now);
        let part_of = self.parts();
        let Some(share) = self.clients.get_mut(&client) else {
            return Grant { tokens: 0.0, trickle: Duration::ZERO, burst };
        };
        let part = part_of(share);
        share.asked += needed;
        share.last_request = now;
        let (rate, burst) = (self.limits.rate as f64 * part, burst as f64 * part);
        let (tokens, trickle) = share.take(needed, rate, burst, period.min(PERIOD_MAX));
        Grant { tokens, trickle, burst: burst as i64 }
    }

    /// Takes tokens back that a client was granted, but may not spend.
    pub(crate) fn take_back(&mut self, client: u64, tokens: f64) {
        if let Some(share) = self.clients.get_mut(&client) {
            share.tokens += tokens;
        }
    }

    /// Distributes the tokens of the time since the last refill.
    fn refill(&mut self, now: BootTime) {
        let elapsed = Duration::from_nanos(now.0.saturating_sub(self.refilled_at.0));
        self.refilled_at = now.max(self.refilled_at);
        let burst = self.limits.burst.max(0) as f64;
        let fresh = self.limits.rate as f64 * elapsed.as_secs_f64() + self.spare;
        if self.clients.is_empty() {
            self.spare = fresh.min(burst);
            return;
        }
        let part_of = self.parts();
        self.spare = 0.0;
        for share in self.clients.values_mut() {
            let part = part_of(share);
            let tokens = share.tokens + fresh * part;
            share.tokens = tokens.min(burst * part);
            self.spare += tokens - share.tokens;
        }
        self.spare =
            self.spare.min(burst - self.clients.values().map(|share| share.tokens).sum::<f64>()).max(0.0);
    }

    /// Returns a function for the part of refill, rate and burst that a client gets. All parts together are
    /// 1.
    fn parts(&self) -> impl Fn(&ClientShare) -> f64 + use<> {
        let clients = self.clients.len();
        let even = 1.0 / clients.max(1) as f64;
        let all: f64 = self.clients.values().map(|share| share.asked).sum();
        move |share| if all > 0.0 && clients > 1 { (1.0 - share.asked / all + even) * even } else { even }
    }

    /// Adds a client that needs tokens, and removes those that need none. All clients then start with equal
    /// shares.
    fn admit(&mut self, client: u64, needed: f64, now: BootTime) {
        let before = self.clients.len();
        let is_known = self.clients.contains_key(&client);
        let all = self.tokens();
        self.clients.retain(|id, share| {
            if *id == client { needed > 0.0 } else { share.last_request + SILENCE_MAX >= now }
        });
        if !is_known && needed > 0.0 {
            if self.clients.len() >= CLIENTS_MAX {
                let oldest = self.clients.iter().min_by_key(|(_, share)| share.last_request);
                let oldest = oldest.map(|(id, _)| *id);
                oldest.and_then(|id| self.clients.remove(&id));
            }
            self.clients.insert(client, ClientShare::default());
        } else if self.clients.len() == before {
            return;
        }
        let even = all / self.clients.len().max(1) as f64;
        self.spare = if self.clients.is_empty() { all } else { 0.0 };
        for share in self.clients.values_mut() {
            (share.tokens, share.asked) = (even, 0.0);
        }
    }
}

impl TokenLimits {
    fn with_rate(self) -> Self {
        Self { rate: if self.rate == 0 { DEFAULT_RATE } else { self.rate }, ..self }
    }
}

impl ClientShare {
    /// Takes tokens, and a loan if there are too few. Returns the tokens and their trickle time.
    ///
    /// | debt, in refills of a period | speed of the loan |
    /// |---|---|
    /// | up to 2 | twice the refill rate |
    /// | up to 3 | the refill rate |
    /// | above | half the refill rate |
    fn take(&mut self, needed: f64, rate: f64, burst: f64, period: Duration) -> (f64, Duration) {
        if self.tokens >= needed {
            self.tokens -= needed;
            return (needed, Duration::ZERO);
        }
        let saved = self.tokens.max(0.0);
        self.tokens -= saved;
        let period_s = period.as_secs_f64();
        let (mut granted, mut trickle_s, mut debt_max) = (saved, 0.0, 0.0);
        // A bucket that saves at most the refill of a second has no bursts to smooth.
        let fastest = if burst > 0.0 && burst <= rate { 1 } else { 2 };
        for factor in (1..=fastest).rev() {
            let speed = f64::from(factor) * rate;
            debt_max += speed * period_s;
            let room = debt_max + self.tokens;
            if room <= 0.0 || granted >= needed || trickle_s >= period_s {
                continue;
            }
            let missing = needed - granted;
            let lent = if room > missing { missing } else { room.min((period_s - trickle_s) * speed) };
            self.tokens -= lent;
            granted += lent;
            trickle_s += if room > missing { granted } else { lent } / speed;
        }
        let least = needed.min(rate * period_s / 2.0);
        if granted < least {
            self.tokens -= least - granted;
            granted = least;
        }
        // Without saved tokens, the client must wait for the refill of the whole period.
        let trickle = if saved > 0.0 { Duration::from_secs_f64(trickle_s.min(period_s)) } else { period };
        (granted, trickle)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, proptest};

    use super::*;

    const PERIOD: Duration = Duration::from_secs(10);

    fn at(seconds: f64) -> BootTime {
        BootTime((seconds * 1e9) as u64)
    }

    fn bucket(rate: u64, burst: i64) -> TokenBucket {
        TokenBucket::new(TokenLimits { rate, burst }, at(0.0))
    }

    /// Tokens and trickle time in ms, both rounded.
    fn ask(bucket: &mut TokenBucket, client: u64, needed: f64, seconds: f64) -> (i64, u128) {
        let grant = bucket.request(client, needed, PERIOD, at(seconds));
        (grant.tokens.round() as i64, grant.trickle.as_millis())
    }

    #[test]
    fn saved_tokens_come_immediately_and_loans_get_slower() {
        let mut bucket = bucket(2_000, 200_000);
        bucket.spare = 200_000.0;
        let mut ask = |needed| ask(&mut bucket, 1, needed, 0.0);
        assert_eq!(ask(100_000.0), (100_000, 0));
        assert_eq!(ask(101_000.0), (101_000, 10_000), "1,000 are lent");
        assert_eq!(ask(35_000.0), (35_000, 10_000), "at twice the rate");
        assert_eq!(ask(60_000.0), (22_000, 10_000), "4,000 at twice the rate, then 18,000 in 9 s");
        assert_eq!(ask(3_000.0), (3_000, 10_000));
        assert_eq!(ask(12_000.0), (10_000, 10_000), "half the rate is always given");
    }

    #[test]
    fn the_refill_pays_debts_back_and_is_saved_up_to_the_burst_limit() {
        let mut bucket = bucket(1_000, 3_000);
        assert_eq!(ask(&mut bucket, 1, 4_000.0, 0.0).0, 4_000);
        assert_eq!(bucket.tokens().round(), -1_000.0);
        assert_eq!(ask(&mut bucket, 1, 500.0, 1.5), (500, 0), "1,500 came, 1,000 were owed");
        assert_eq!(ask(&mut bucket, 1, 3_000.0, 60.0), (3_000, 0));
        assert_eq!(bucket.tokens().round(), 0.0, "no more than 3,000 were saved");
    }

    #[test]
    fn without_a_burst_limit_there_is_no_limit() {
        let mut bucket = bucket(1, -1);
        let grant = bucket.request(1, 1e12, PERIOD, at(0.0));
        assert_eq!(grant, Grant { tokens: 1e12, trickle: Duration::ZERO, burst: -1 });
    }

    #[test]
    fn a_group_that_saves_nothing_lends_immediately() {
        let grant = bucket(2_000, 0).request(7, 100.0, Duration::from_secs(5), at(0.0));
        assert_eq!(grant, Grant { tokens: 100.0, trickle: Duration::from_secs(5), burst: 0 });
    }

    #[test]
    fn clients_share_and_who_asks_for_less_gets_more() {
        let mut bucket = bucket(1_000, 10_000);
        ask(&mut bucket, 1, 4_000.0, 0.0);
        assert_eq!(ask(&mut bucket, 2, 1_000.0, 0.0), (1_000, 0), "the 6,000 left are divided");
        assert_eq!(bucket.clients[&1].tokens.round(), 3_000.0);
        ask(&mut bucket, 1, 3_000.0, 0.0);
        let part_of = bucket.parts();
        let (greedy, modest) = (part_of(&bucket.clients[&1]), part_of(&bucket.clients[&2]));
        assert!(modest > greedy && (greedy + modest - 1.0).abs() < 1e-9, "{greedy} {modest}");
        // A client that needs nothing leaves its tokens to the others.
        let before = bucket.tokens();
        assert_eq!(ask(&mut bucket, 2, 0.0, 0.0), (0, 0));
        assert_eq!((bucket.clients.len(), bucket.clients[&1].tokens), (1, before));
        // A client that is silent for 10 min loses its share, too.
        ask(&mut bucket, 3, 1.0, 1_000.0);
        assert_eq!(bucket.clients.len(), 1);
    }

    #[test]
    fn new_limits_forgive_debts() {
        let mut bucket = bucket(10, 10);
        ask(&mut bucket, 1, 1_000.0, 0.0);
        assert!(bucket.tokens() < 0.0);
        bucket.set_limits(TokenLimits { rate: 1_000, burst: 1_000 }, at(0.0));
        assert_eq!(bucket.tokens(), 0.0);
        assert_eq!(ask(&mut bucket, 1, 1_000.0, 1.0), (1_000, 0));
    }

    proptest! {
        /// However clients ask, each token that they spend was saved, refilled or lent.
        #[test]
        fn no_token_comes_from_nowhere(
            asks in prop::collection::vec((0_u64..5, 0.0..1e6_f64, 0.0..10.0_f64), 1..200)
        ) {
            let (rate, burst) = (1_000, 5_000);
            let mut bucket = bucket(rate, burst);
            let (mut now, mut spent) = (0.0, 0.0);
            for (client, needed, pause) in asks {
                now += pause;
                let grant = bucket.request(client, needed, Duration::from_secs(1), at(now));
                assert!(grant.tokens >= 0.0 && grant.tokens <= needed.max(0.0) + 1e-6, "{grant:?} for {needed}");
                assert!(grant.trickle <= Duration::from_secs(1));
                spent += grant.tokens;
                let owned = burst as f64 + rate as f64 * now;
                assert!((owned - spent - bucket.tokens()) > -1e-3, "{spent} of {owned}, {} left", bucket.tokens());
            }
        }
    }
}
