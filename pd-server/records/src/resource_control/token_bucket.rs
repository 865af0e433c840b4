//! Shares a rate of tokens by demand. A client spends one token for each request unit.
//!
//! Each client gets what it needs up to an equal share, and the rest goes to those that want more. Higher
//! priorities come first. Saved tokens are granted immediately, and all others *trickle*: the client releases
//! them to itself at the speed of its share. It adds the rest of its previous trickle to each grant, and
//! keeps its speed until the next one.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::BootTime;

/// Refill of a group whose settings have no rate, in tokens per second.
const DEFAULT_RATE: u64 = 10_000;
/// Most tokens of a new bucket.
const FIRST_TOKENS_MAX: f64 = 100_000.0;
/// Most clients with a share. After that, the one that was silent for longest loses its share.
const CLIENTS_MAX: usize = 4_096;
/// The periods for which a client may ask, in seconds. TiDB asks for 5.
const PERIOD_S_MIN: f64 = 1.0;
const PERIOD_S_MAX: f64 = 600.0;
/// Larger requests would overflow the sums.
const NEEDED_MAX: f64 = 1e30;
/// A busy client asks once per period, so after this many its share goes to the others.
const BUSY_PERIODS: f64 = 1.5;
/// An idle client asks every four periods, so after this many it is gone.
const IDLE_PERIODS: f64 = 5.0;
/// The clients spend savings and repay debts over this many periods.
const SETTLING_PERIODS: f64 = 2.0;
/// A client that asks within this part of its period has run dry. It knows only what it was able to spend,
/// so its share may grow by [`GROWTH`].
const EARLY: f64 = 0.85;
const GROWTH: f64 = 2.0;
/// Every client gets this part of an equal share, because one that can spend nothing asks for nothing.
const LEAST_PART: f64 = 0.01;
/// An idle client has the speed of an equal share, because TiDB computes the whole wait of a request from
/// that. In return, it may save only this part of the usual amount.
const IDLE_SAVINGS: f64 = 0.1;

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
    /// Negative after the clients have together been faster than the rate.
    saved: f64,
    clients: BTreeMap<(u64, String), ClientShare>,
    refilled_at: BootTime,
}

#[derive(Clone, Copy, Debug, Default)]
struct ClientShare {
    priority: u32,
    /// Tokens per second that it wants.
    demand: f64,
    /// Granted tokens that have not trickled yet, and how many do so per second.
    trickling: f64,
    speed: f64,
    /// Its period in seconds, and how many of them have passed since its last request.
    period_s: f64,
    silent_periods: f64,
}

/// A client asks for the tokens that one group needs in its next period.
#[derive(Clone, Copy, Debug)]
pub struct TokenRequest<'a> {
    pub client: u64,
    pub group: &'a str,
    pub priority: u32,
    pub needed: f64,
    pub period: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Grant {
    pub tokens: f64,
    /// Time over which the client spends the tokens. 0 means immediately.
    pub trickle: Duration,
    /// Most tokens that the client may save. 0 is no limit to saving, and a negative number none to spending.
    pub burst: i64,
}

/// What all buckets so far allow one client.
struct Offer {
    speed: f64,
    least_speed: f64,
    saved: f64,
    burst: f64,
    trickling: f64,
}

/// Grants tokens within the limits of a group and, if it has one, of its keyspace.
pub fn grant(
    group: &mut TokenBucket,
    keyspace: Option<&mut TokenBucket>,
    request: TokenRequest<'_>,
    now: BootTime,
) -> Grant {
    let needed = if request.needed.is_finite() { request.needed.clamp(0.0, NEEDED_MAX) } else { 0.0 };
    let period_s = request.period.as_secs_f64().clamp(PERIOD_S_MIN, PERIOD_S_MAX);
    let unlimited = Grant { tokens: needed, trickle: Duration::ZERO, burst: group.limits.burst };
    let mut buckets = Vec::from_iter([group].into_iter().chain(keyspace).filter(|it| it.limits.burst >= 0));
    if buckets.is_empty() {
        return unlimited;
    }

    let (key, any) = ((request.client, request.group.to_owned()), f64::INFINITY);
    let asked =
        ClientShare { priority: request.priority, demand: needed / period_s, period_s, ..Default::default() };
    let mut offer = Offer { speed: any, least_speed: any, saved: any, burst: any, trickling: 0.0 };
    for bucket in &mut buckets {
        bucket.refill(now);
        let share = bucket.admit(&key, asked, offer.speed);
        bucket.narrow(&mut offer, share);
    }

    let grant = offer.grant(needed, period_s);
    buckets.into_iter().for_each(|bucket| bucket.charge(&key, grant));
    grant
}

impl Offer {
    fn grant(&self, needed: f64, period_s: f64) -> Grant {
        let least = self.least_speed * period_s;
        let burst =
            |tokens: f64| if self.burst.is_finite() { (self.burst + tokens).ceil() as i64 } else { 0 };
        if needed > least && needed + self.trickling <= self.saved {
            return Grant { tokens: needed, trickle: Duration::ZERO, burst: burst(needed + self.trickling) };
        }

        let tokens = needed.min(self.speed * period_s - self.trickling).max(least);
        let trickle_s = ((tokens + self.trickling) / self.speed).min(IDLE_PERIODS * period_s);
        let trickle = Duration::from_millis(((trickle_s * 1e3).round() as u64).max(1));
        Grant { tokens, trickle, burst: burst(0.0) }
    }
}

impl TokenBucket {
    pub fn new(limits: TokenLimits, now: BootTime) -> Self {
        let saved = (limits.burst.max(0) as f64).min(FIRST_TOKENS_MAX);
        Self { limits, saved, clients: BTreeMap::new(), refilled_at: now }
    }

    /// The saved tokens, less those that are still to trickle.
    pub fn tokens(&self) -> f64 {
        self.saved - self.clients.values().map(|share| share.trickling).sum::<f64>()
    }

    /// Changes the limits, and forgives the debts that were made under the old ones.
    pub(crate) fn set_limits(&mut self, limits: TokenLimits, now: BootTime) {
        self.refill(now);
        if std::mem::replace(&mut self.limits, limits) != limits {
            self.saved = self.saved.max(0.0);
            self.clients.values_mut().for_each(|share| share.trickling = 0.0);
        }
    }

    fn rate(&self) -> f64 {
        (if self.limits.rate == 0 { DEFAULT_RATE } else { self.limits.rate }) as f64
    }

    fn refill(&mut self, now: BootTime) {
        let seconds = Duration::from_nanos(now.0.saturating_sub(self.refilled_at.0)).as_secs_f64();
        self.refilled_at = now.max(self.refilled_at);
        self.saved += self.rate() * seconds;
        self.clients.retain(|_, share| {
            let trickled = share.trickling.min(share.speed * seconds);
            share.trickling -= trickled;
            self.saved -= trickled;
            share.silent_periods += seconds / share.period_s;
            share.silent_periods <= IDLE_PERIODS
        });
        self.saved = self.saved.min(self.limits.burst.max(0) as f64);
    }

    /// Records a client's demand, as far as another limit lets it have `speed_max`.
    fn admit(&mut self, key: &(u64, String), asked: ClientShare, speed_max: f64) -> ClientShare {
        if self.clients.len() >= CLIENTS_MAX && !self.clients.contains_key(key) {
            let oldest = self.clients.iter().max_by(|a, b| a.1.silent_periods.total_cmp(&b.1.silent_periods));
            let oldest = oldest.map(|(key, _)| key.clone());
            // It still spends what it was granted.
            self.saved -= oldest.and_then(|key| self.clients.remove(&key)).map_or(0.0, |it| it.trickling);
        }

        let share = self.clients.entry(key.clone()).or_default();
        let is_dry = share.silent_periods < EARLY && asked.demand >= share.speed;
        let demand = if is_dry { asked.demand.max(GROWTH * share.speed) } else { asked.demand };
        *share = ClientShare { demand: demand.min(speed_max), trickling: share.trickling, ..asked };
        *share
    }

    fn narrow(&self, offer: &mut Offer, own: ClientShare) {
        let (clients, burst) = (self.clients.len() as f64, self.limits.burst as f64);
        let rate = (self.rate() + self.saved / (SETTLING_PERIODS * own.period_s)).max(self.rate() / 4.0);
        let busy = || self.clients.values().filter(|it| it.silent_periods <= BUSY_PERIODS);
        let above: f64 = busy().filter(|it| it.priority > own.priority).map(|it| it.demand).sum();
        let equals = busy().filter(|it| it.priority == own.priority).map(|it| it.demand);
        let least_speed = LEAST_PART * self.rate() / clients;
        let mut speed = own.demand.min(largest_share(rate - above, equals.collect())).max(least_speed);

        // Without a burst limit, clients would hoard a speed that they do not need.
        if burst > 0.0 {
            // What nobody wants lets a rising load through.
            speed += (rate.min(self.rate()) - busy().map(|it| it.demand).sum::<f64>()).max(0.0) / clients;
            // A client asks only for what it lacks, so larger savings would hide what it spends.
            let mut saves = burst.min(self.rate()) * (speed / rate).max(1.0 / clients);
            let equal = (rate.min(self.rate()) - above) / clients;
            if own.demand <= least_speed && speed < equal {
                (speed, saves) = (equal, IDLE_SAVINGS * saves);
            }
            offer.burst = offer.burst.min(saves);
        }
        offer.speed = offer.speed.min(speed);
        offer.least_speed = offer.least_speed.min(least_speed);
        offer.saved = offer.saved.min(self.saved);
        offer.trickling = offer.trickling.max(own.trickling);
    }

    fn charge(&mut self, key: &(u64, String), grant: Grant) {
        let Some(share) = self.clients.get_mut(key) else { return };
        share.trickling += grant.tokens;
        if grant.trickle.is_zero() {
            self.saved -= std::mem::take(&mut share.trickling);
        } else {
            share.speed = share.trickling / grant.trickle.as_secs_f64();
        }
    }
}

/// The most that any demand can get of a rate if all smaller ones are met.
fn largest_share(mut rate: f64, mut demands: Vec<f64>) -> f64 {
    demands.sort_unstable_by(|a, b| b.total_cmp(a));
    while let Some(smallest) = demands.pop() {
        let equal = rate / (demands.len() + 1) as f64;
        if smallest > equal {
            return equal;
        }
        rate -= smallest;
    }
    f64::INFINITY
}

#[cfg(test)]
mod tests;
