//! Runs buckets in a closed loop with a model of TiDB, which asks only for what it has been able to spend.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::*;

const RATE: f64 = 10_000.0;
const STEP_S: f64 = 0.05;
const PERIOD: Duration = Duration::from_secs(5);

#[derive(Clone, Default)]
struct Tidb {
    group: usize,
    /// What its users would spend per second. `None` while it is dead.
    demand: Option<f64>,
    tokens: f64,
    speed: f64,
    burst: f64,
    trickles_until: f64,
    /// It asks early if it has fewer tokens than this after that time.
    low: (f64, f64),
    asked_at: f64,
    mean: f64,
    spent: f64,
}

impl Tidb {
    fn step(&mut self, now: f64, ask: impl FnOnce(f64) -> Grant) {
        let Some(demand) = self.demand else { return };
        self.tokens = (self.tokens + self.speed * STEP_S).min(self.burst);
        let spent = self.tokens.min(demand * STEP_S);
        self.tokens -= spent;
        self.spent += spent;
        self.mean += (spent / STEP_S - self.mean) * STEP_S;

        let is_low = self.tokens < self.low.0 && now >= self.low.1;
        if !is_low && now - self.asked_at < if demand > 0.0 { 5.0 } else { 20.0 } {
            return;
        }
        let grant = ask(5.5 * self.mean - self.tokens);
        let tokens = grant.tokens + self.speed * (self.trickles_until - now).max(0.0);
        let trickle = grant.trickle.as_secs_f64();
        (self.asked_at, self.trickles_until, self.burst) = (now, now + trickle, grant.burst as f64);
        if grant.trickle.is_zero() {
            self.tokens += tokens;
            (self.speed, self.low) = (0.0, (self.tokens.min(5.0 * self.mean) / 10.0, now));
        } else {
            let quiet = if trickle > 1.25 { trickle - 1.25 } else { f64::midpoint(trickle, 1.25) };
            (self.speed, self.low) = (tokens / trickle, (1.0, now + quiet));
        }
    }
}

/// A group's position is its priority.
#[derive(Default)]
struct Tenant {
    groups: Vec<TokenBucket>,
    limit: Option<TokenBucket>,
    servers: Vec<Tidb>,
    now: f64,
}

impl Tenant {
    /// Returns what each server has spent per second.
    fn run(&mut self, seconds: f64) -> Vec<f64> {
        for _ in 0..(seconds / STEP_S) as usize {
            self.now += STEP_S;
            for (client, server) in (0..).zip(&mut self.servers) {
                let (bucket, priority) = (&mut self.groups[server.group], server.group as u32);
                server.step(self.now, |needed| {
                    let request = TokenRequest { client, group: "", priority, needed, period: PERIOD };
                    grant(bucket, self.limit.as_mut(), request, BootTime((self.now * 1e9) as u64))
                });
            }
        }
        self.servers.iter_mut().map(|server| std::mem::take(&mut server.spent) / seconds).collect()
    }

    fn draw_demands(&mut self, random: &mut StdRng) {
        for server in &mut self.servers {
            server.demand = match random.random_range(0..8) {
                0 => None,
                1 => Some(0.0),
                _ => Some(2.0 * RATE * random.random::<f64>().powi(4)),
            };
        }
    }

    /// Deals the rate out token by token, one priority after another.
    fn fair_shares(&self) -> Vec<f64> {
        let (mut shares, mut left) = (vec![0.0; self.servers.len()], RATE);
        for (group, bucket) in self.groups.iter().enumerate().rev() {
            let keeps = if bucket.limits.burst < 0 { 0.0 } else { (left - bucket.rate()).max(0.0) };
            for _ in 0..RATE as usize {
                for (share, server) in shares.iter_mut().zip(&self.servers) {
                    if server.group == group && left > keeps && Some(*share) < server.demand {
                        (*share, left) = (*share + 1.0, left - 1.0);
                    }
                }
            }
        }
        shares
    }
}

fn bucket(rate: u64, burst: i64) -> TokenBucket {
    TokenBucket::new(TokenLimits { rate, burst }, BootTime(0))
}

fn tenant(random: &mut StdRng) -> Tenant {
    let whole = bucket(10_000, 10_000);
    let (groups, limit) = match random.random() {
        true => (vec![whole], None),
        false => (vec![bucket(1, -1), bucket(1, -1), bucket(4_000, 4_000)], Some(whole)),
    };
    let count = random.random_range(1..=12);
    let server = |_| Tidb {
        group: random.random_range(0..groups.len()),
        asked_at: random.random_range(-5.0..0.0),
        ..Tidb::default()
    };
    Tenant { servers: (0..count).map(server).collect(), groups, limit, now: 0.0 }
}

#[test]
fn after_any_change_each_client_soon_has_its_fair_share() {
    for seed in 0..100 {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut tenant = tenant(random);
        for _ in 0..3 {
            tenant.draw_demands(random);
            tenant.run(40.0);
            let (spent, fair) = (tenant.run(60.0), tenant.fair_shares());
            let (all, possible) = (spent.iter().sum::<f64>(), fair.iter().sum::<f64>());
            let is_fair = spent.iter().zip(&fair).all(|(spent, fair)| *spent >= 0.9 * fair - 0.02 * RATE);
            let is_used = all >= 0.95 * possible - 12.0 && all <= 1.05 * possible;
            assert!(is_fair && is_used, "seed {seed}: {spent:.0?} instead of {fair:?}");
        }
    }
}

#[test]
fn demands_that_keep_changing_do_not_exceed_the_rate() {
    for seed in 0..100 {
        let random = &mut StdRng::seed_from_u64(seed);
        let (mut tenant, pace, mut spent) = (tenant(random), f64::from(random.random_range(1..20)), 0.0);
        let burst = 10_000 << random.random_range(0..5);
        tenant.groups[0] = bucket(10_000, burst);
        while tenant.now < 200.0 {
            tenant.draw_demands(random);
            spent += tenant.run(pace).iter().sum::<f64>() * pace;
        }
        assert!(
            spent <= 1.05 * RATE * tenant.now + burst as f64,
            "seed {seed}: {:.0} RU/s",
            spent / tenant.now
        );
    }
}

fn ask(bucket: &mut TokenBucket, needed: f64, second: u64) -> Grant {
    let request = TokenRequest { client: 1, group: "", priority: 0, needed, period: PERIOD };
    grant(bucket, None, request, BootTime(second * 1_000_000_000))
}

#[test]
fn the_burst_limit_decides_what_comes_immediately() {
    assert_eq!(ask(&mut bucket(1, -1), 1e12, 0), Grant { tokens: 1e12, trickle: Duration::ZERO, burst: -1 });
    assert_eq!(ask(&mut bucket(2_000, 0), 100.0, 0), Grant { tokens: 100.0, trickle: PERIOD, burst: 0 });
    let mut saving = bucket(1_000, 3_000);
    assert!(
        ask(&mut saving, 3_000.0, 0).trickle.is_zero() && ask(&mut saving, 3_000.0, 60).trickle.is_zero()
    );
    assert!(!ask(&mut saving, 3_001.0, 120).trickle.is_zero());
}

#[test]
fn new_limits_forgive_debts() {
    let mut bucket = bucket(10, 10);
    ask(&mut bucket, 1_000.0, 0);
    assert!(bucket.tokens() < 0.0);
    bucket.set_limits(TokenLimits { rate: 1_000, burst: 1_000 }, BootTime(0));
    assert!(ask(&mut bucket, 1_000.0, 1).trickle.is_zero());
}

#[test]
fn the_grant_of_a_client_that_loses_its_share_still_counts() {
    let mut bucket = bucket(10, 10);
    let share = ClientShare { trickling: 1_000.0, period_s: 5.0, ..Default::default() };
    bucket.clients.extend((2..).take(CLIENTS_MAX).map(|client| ((client, String::new()), share)));
    let before = bucket.tokens();
    let granted = ask(&mut bucket, 1.0, 0).tokens;
    assert!(bucket.clients.len() == CLIENTS_MAX && (before - granted - bucket.tokens()).abs() < 1.0);
}

#[test]
fn absurd_numbers_leave_a_bucket_usable() {
    for mut bucket in [bucket(0, 0), bucket(1, 1), bucket(u64::MAX, i64::MAX)] {
        for needed in [f64::NAN, f64::INFINITY, f64::MAX, f64::MAX, -1.0, 5.0] {
            assert!(ask(&mut bucket, needed, 1).tokens.is_normal() && bucket.tokens().is_finite());
        }
    }
}

#[test]
fn an_idle_client_of_a_saturated_group_does_not_wait_long_for_its_first_request() {
    let servers = [0.0, 2.0 * RATE].map(|demand| Tidb { demand: Some(demand), ..Tidb::default() }).into();
    let mut tenant = Tenant { groups: vec![bucket(10_000, 10_000)], servers, ..Tenant::default() };
    tenant.run(100.0);
    assert!(tenant.servers[0].speed > 0.4 * RATE, "{}", tenant.servers[0].speed);
}
