//! A model of TiDB's resource controller. It asks for a period of its recent use, less what it has, and it
//! computes the whole wait of a statement from its present speed.

use super::Grant;

pub const STEP_S: f64 = 0.05;
/// A statement that would wait longer makes TiDB ask for tokens instead.
const WAIT_S_MAX: f64 = 30.0;

#[derive(Clone, Default)]
pub struct Tidb {
    pub group: usize,
    /// What its small statements would spend per second. `None` while it is dead.
    pub demand: Option<f64>,
    /// The cost of a large statement whose wait is not computed yet, and when it arrived.
    statement: Option<(f64, f64)>,
    /// The wait of the last large statement.
    pub wait_s: Option<f64>,
    pub spent: f64,
    unreported: f64,
    tokens: f64,
    speed: f64,
    burst: f64,
    trickles_until: f64,
    /// It asks early if it has fewer tokens than this after that time.
    low: (f64, f64),
    asked_at: f64,
    /// Its use per second, and what it has spent since it last updated that.
    mean: f64,
    unsampled: f64,
    sampled_at: f64,
}

impl Tidb {
    pub fn new(group: usize, demand: Option<f64>, asked_at: f64) -> Self {
        Self { group, demand, asked_at, low: (1.0, asked_at + 5.0), ..Self::default() }
    }

    /// A statement counts as spent before it waits.
    pub fn begin_statement(&mut self, cost: f64, now: f64) {
        self.statement = Some((cost, now));
        self.count(cost);
    }

    /// `ask` takes the needed and the spent tokens.
    pub fn step(&mut self, now: f64, ask: impl FnOnce(f64, f64) -> Grant) {
        let Some(demand) = self.demand else { return };
        self.tokens = self.tokens.min(self.burst) + self.speed * STEP_S;
        let small = self.tokens.clamp(0.0, demand * STEP_S);
        self.tokens = (self.tokens - small).min(self.burst);
        self.count(small);
        self.reserve(now);

        let is_low = self.statement.is_some() || (self.tokens < self.low.0 && now >= self.low.1);
        let is_tick = now - self.sampled_at >= 1.0;
        if is_low || is_tick {
            let sample = std::mem::take(&mut self.unsampled) / (now - self.sampled_at);
            (self.mean, self.sampled_at) = (f64::midpoint(self.mean, sample), now);
        }
        let interval_s = if self.unreported >= 100.0 { 4.5 } else { 20.0 };
        if is_low || (is_tick && now - self.asked_at >= interval_s) {
            let grant = ask(5.5 * self.mean - self.tokens, std::mem::take(&mut self.unreported));
            self.accept(grant, now);
            self.reserve(now);
        }
    }

    fn count(&mut self, tokens: f64) {
        self.spent += tokens;
        self.unreported += tokens;
        self.unsampled += tokens;
    }

    fn reserve(&mut self, now: f64) {
        let Some((cost, arrived_at)) = self.statement else { return };
        let sleep_s = if cost <= self.tokens { 0.0 } else { (cost - self.tokens) / self.speed };
        if sleep_s <= WAIT_S_MAX {
            self.tokens -= cost;
            (self.statement, self.wait_s) = (None, Some(now - arrived_at + sleep_s));
        }
    }

    fn accept(&mut self, grant: Grant, now: f64) {
        let tokens = grant.tokens + self.speed * (self.trickles_until - now).max(0.0);
        let trickle = grant.trickle.as_secs_f64();
        (self.asked_at, self.trickles_until, self.burst) = (now, now + trickle, grant.burst as f64);
        if grant.trickle.is_zero() {
            self.tokens += tokens;
            (self.speed, self.low) = (0.0, ((self.tokens.min(5.0 * self.mean) / 10.0).max(1.0), now));
        } else {
            let quiet = if trickle > 1.25 { trickle - 1.25 } else { f64::midpoint(trickle, 1.25) };
            (self.speed, self.low) = (tokens / trickle, (1.0, now + quiet));
        }
    }
}
