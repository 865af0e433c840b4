//! Shares a rate of tokens between clients. A client spends one token for each request unit.
//!
//! Saved tokens are granted immediately, and all others *trickle*: the client releases them to itself at a
//! certain speed. It adds the rest of its previous trickle to each grant, and keeps its speed until the next
//! one. TiDB computes the whole wait of a request from that speed and then sleeps, so a faster grant would
//! come too late. Every client therefore has at least the speed of an equal share, however little it uses.
//!
//! The speeds add up to more than the rate, but a client drops the tokens that it may not save, so the bucket
//! pays only for what the clients report as spent. What they leave goes to those that want more than an equal
//! share, and these also slow down to repay debts. Higher priorities come first.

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
/// Larger amounts would overflow the sums.
const TOKENS_MAX: f64 = 1e30;
/// A busy client asks once per period, so after this many its share goes to the others.
const BUSY_PERIODS: f64 = 1.5;
/// An idle client asks every four periods, so after this many it is gone.
const IDLE_PERIODS: f64 = 5.0;
/// The clients spend savings and repay debts over this many periods.
const SETTLING_PERIODS: f64 = 2.0;
/// A client asks only for what it has been able to spend, so its speed may be this multiple of its usage.
const GROWTH: f64 = 2.0;
/// A client that uses this part of its speed probably wants more.
const NEARLY_ALL: f64 = 0.9;
/// No speed is below this part of an equal share, because a client that can spend nothing asks for nothing.
/// No trickle is shorter than this part of a period.
const LEAST_PART: f64 = 0.01;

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
    clients: BTreeMap<ClientKey, Client>,
    refilled_at: BootTime,
}

/// A client's ID and its group.
type ClientKey = (u64, String);

#[derive(Clone, Copy, Debug, Default)]
struct Client {
    priority: u32,
    period_s: f64,
    /// Seconds since its last request.
    silent_s: f64,
    /// Tokens per second that it has recently spent.
    usage: f64,
    /// The speed that this bucket has allowed it. Another bucket may have allowed less.
    allowed: f64,
    /// It has used [`NEARLY_ALL`] of that.
    is_throttled: bool,
    /// What the bucket has paid in advance of its next report.
    prepaid: f64,
    /// What it has reported between two requests, or spent beyond its grants. It waits for the latter itself, so
    /// the others need not.
    unpaid: f64,
    /// Granted tokens that have not trickled yet, how many do so per second, and how many it may save.
    trickling: f64,
    speed: f64,
    burst: f64,
}

/// A client asks for the tokens that one group needs in its next period.
#[derive(Clone, Copy, Debug)]
pub struct TokenRequest<'a> {
    pub client: u64,
    pub group: &'a str,
    pub priority: u32,
    pub needed: f64,
    /// Tokens that it has spent since its last request.
    pub spent: f64,
    pub period: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Grant {
    pub tokens: f64,
    /// Time over which the client spends the tokens. 0 means immediately.
    pub trickle: Duration,
    /// Most tokens that the client may save. A negative number is no limit to spending.
    pub burst: i64,
}

/// What a bucket allows one client.
struct Offer {
    speed: f64,
    /// Tokens that it can have immediately, and that it may save.
    saved: f64,
    burst: f64,
    /// The rest of its previous grant.
    trickling: f64,
}

/// Grants tokens within the limits of a group and, if it has one, of its keyspace.
pub fn grant(
    group: &mut TokenBucket,
    keyspace: Option<&mut TokenBucket>,
    request: TokenRequest<'_>,
    now: BootTime,
) -> Grant {
    let (needed, spent) = (valid(request.needed), valid(request.spent));
    let period_s = request.period.as_secs_f64().clamp(PERIOD_S_MIN, PERIOD_S_MAX);
    let unlimited = Grant { tokens: needed, trickle: Duration::ZERO, burst: group.limits.burst };
    let mut buckets = Vec::from_iter([group].into_iter().chain(keyspace).filter(|it| it.limits.burst >= 0));

    let key = (request.client, request.group.to_owned());
    let offers = buckets.iter_mut().map(|bucket| {
        bucket.refill(now);
        let known = bucket.take_client(&key).map(|client| bucket.settle(client, spent));
        let client = Client { priority: request.priority, period_s, ..known.unwrap_or_default() };
        let offer = bucket.offer(&client, needed / period_s);
        bucket.clients.insert(key.clone(), Client { allowed: offer.speed, ..client });
        offer
    });
    let Some(offer) = offers.reduce(Offer::within) else { return unlimited };

    let grant = offer.grant(needed, period_s);
    buckets.into_iter().for_each(|bucket| bucket.record(&key, grant));
    grant
}

fn valid(tokens: f64) -> f64 {
    if tokens.is_finite() { tokens.clamp(0.0, TOKENS_MAX) } else { 0.0 }
}

impl Offer {
    fn within(self, other: Self) -> Self {
        Self {
            speed: self.speed.min(other.speed),
            saved: self.saved.min(other.saved),
            burst: self.burst.min(other.burst),
            trickling: self.trickling.max(other.trickling),
        }
    }

    fn grant(&self, needed: f64, period_s: f64) -> Grant {
        let least = LEAST_PART * self.speed * period_s;
        if needed > least && needed + self.trickling <= self.saved {
            let burst = (self.burst + needed + self.trickling).ceil() as i64;
            return Grant { tokens: needed, trickle: Duration::ZERO, burst };
        }

        // A client that needs little gets a short trickle, after which it asks as soon as it runs dry.
        let tokens = needed.min(self.speed * period_s - self.trickling).max(least);
        let trickle_s = ((tokens + self.trickling) / self.speed).min(IDLE_PERIODS * period_s);
        let trickle = Duration::from_millis((trickle_s * 1e3).round() as u64);
        Grant { tokens, trickle, burst: self.burst.ceil() as i64 }
    }
}

impl TokenBucket {
    pub fn new(limits: TokenLimits, now: BootTime) -> Self {
        let saved = (limits.burst.max(0) as f64).min(FIRST_TOKENS_MAX);
        Self { limits, saved, clients: BTreeMap::new(), refilled_at: now }
    }

    /// The saved tokens, less those that are still to trickle.
    pub fn tokens(&self) -> f64 {
        self.saved - self.clients.values().map(|client| client.trickling).sum::<f64>()
    }

    /// Keeps what a client has reported without asking for tokens, until its next request.
    pub(crate) fn note_spending(&mut self, client: u64, group: &str, spent: f64) {
        if let Some(client) = self.clients.get_mut(&(client, group.to_owned())) {
            client.unpaid += valid(spent);
        }
    }

    /// Changes the limits, and forgives the debts that were made under the old ones.
    pub(crate) fn set_limits(&mut self, limits: TokenLimits, now: BootTime) {
        self.refill(now);
        if std::mem::replace(&mut self.limits, limits) != limits {
            self.saved = self.saved.max(0.0);
            self.clients.clear();
        }
    }

    fn rate(&self) -> f64 {
        (if self.limits.rate == 0 { DEFAULT_RATE } else { self.limits.rate }) as f64
    }

    /// Adds the rate, and assumes that the clients continue to spend as they did.
    fn refill(&mut self, now: BootTime) {
        let seconds = Duration::from_nanos(now.0.saturating_sub(self.refilled_at.0)).as_secs_f64();
        self.refilled_at = now.max(self.refilled_at);
        let mut tokens = self.rate() * seconds;
        self.clients.retain(|_, client| {
            client.silent_s += seconds;
            client.trickling = (client.trickling - client.speed * seconds).max(0.0);
            let expected = client.usage * client.silent_s.min(BUSY_PERIODS * client.period_s);
            let due = (expected - client.prepaid).max(0.0);
            client.prepaid += due;
            tokens -= due;
            client.silent_s <= IDLE_PERIODS * client.period_s
        });
        self.save(tokens);
    }

    fn save(&mut self, tokens: f64) {
        self.saved = (self.saved + tokens).min(self.limits.burst.max(0) as f64);
    }

    /// Removes a client, or makes room for it if it is new.
    fn take_client(&mut self, key: &ClientKey) -> Option<Client> {
        let known = self.clients.remove(key);
        if self.clients.len() >= CLIENTS_MAX {
            let oldest = self.clients.iter().max_by(|a, b| a.1.silent_s.total_cmp(&b.1.silent_s));
            let oldest = oldest.map(|(key, _)| key.clone());
            // It still spends what it was granted.
            self.saved -= oldest.and_then(|key| self.clients.remove(&key)).map_or(0.0, |it| it.trickling);
        }
        known
    }

    /// Replaces the assumption about a client with what it has really spent.
    fn settle(&mut self, client: Client, spent: f64) -> Client {
        let owed = client.unpaid + spent;
        let paid = owed.min(client.burst + client.speed * client.silent_s);
        self.save(client.prepaid - paid);
        let surprise = (paid - client.usage * client.silent_s) / client.silent_s.max(client.period_s);
        let usage = client.usage + surprise;
        Client {
            usage,
            is_throttled: usage >= NEARLY_ALL * client.allowed,
            unpaid: owed - paid,
            prepaid: 0.0,
            silent_s: 0.0,
            ..client
        }
    }

    /// `own` asks for `asked` tokens per second, and is not among the bucket's clients at the moment.
    fn offer(&self, own: &Client, asked: f64) -> Offer {
        let others = || self.clients.values();
        let above: f64 = others().filter(|it| it.priority > own.priority).map(Client::demand).sum();
        let peers = Vec::from_iter(others().filter(|it| it.priority == own.priority).map(Client::demand));
        let sharers = (peers.len() + 1) as f64;
        let available = self.rate() + self.saved / (SETTLING_PERIODS * own.period_s);

        // A debt lowers the equal share only if it is too large for the other speeds to repay.
        let guaranteed = self.rate() + available.min(0.0);
        let equal = (guaranteed - above).max(LEAST_PART * self.rate()) / sharers;
        let wanted = asked.max(GROWTH * own.usage);
        let speed = wanted.min(largest_share(available - above, peers)).max(equal);

        // A client may save for one second, or less if the bucket itself saves less.
        let saving_s = if self.limits.burst > 0 { self.limits.burst as f64 / self.rate() } else { 1.0 };
        Offer { speed, saved: self.saved, burst: speed * saving_s.min(1.0), trickling: own.trickling }
    }

    fn record(&mut self, key: &ClientKey, grant: Grant) {
        let Some(client) = self.clients.get_mut(key) else { return };
        client.burst = grant.burst as f64;
        client.trickling += grant.tokens;
        if grant.trickle.is_zero() {
            (client.prepaid, client.speed) = (std::mem::take(&mut client.trickling), 0.0);
            self.saved -= client.prepaid;
        } else {
            client.speed = client.trickling / grant.trickle.as_secs_f64();
        }
    }
}

impl Client {
    /// Tokens per second that the others must leave for it.
    fn demand(&self) -> f64 {
        if self.silent_s > BUSY_PERIODS * self.period_s {
            0.0
        } else if self.is_throttled {
            GROWTH * self.usage
        } else {
            self.usage
        }
    }
}

/// What one more client can get of a rate, if each of the others gets its demand up to the same amount.
fn largest_share(mut rate: f64, mut demands: Vec<f64>) -> f64 {
    demands.sort_unstable_by(|a, b| b.total_cmp(a));
    loop {
        let equal = rate / (demands.len() + 1) as f64;
        match demands.pop() {
            Some(smallest) if smallest < equal => rate -= smallest,
            _ => return equal,
        }
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod tidb;
