//! Runs buckets in a closed loop with a model of TiDB, and judges rates and waits.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::tidb::{STEP_S, Tidb};
use super::*;

const RATE: f64 = 10_000.0;
const PERIOD: Duration = Duration::from_secs(5);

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
        for _ in 0..(seconds / STEP_S).round() as usize {
            self.now += STEP_S;
            for (client, server) in (0..).zip(&mut self.servers) {
                let (bucket, priority) = (&mut self.groups[server.group], server.group as u32);
                server.step(self.now, |needed, spent| {
                    let request = TokenRequest { client, group: "", priority, needed, spent, period: PERIOD };
                    grant(bucket, self.limit.as_mut(), request, BootTime((self.now * 1e9) as u64))
                });
            }
        }
        self.servers.iter_mut().map(|server| std::mem::take(&mut server.spent) / seconds).collect()
    }

    fn debt(&self) -> f64 {
        self.groups.iter().chain(&self.limit).map(|bucket| -bucket.saved).fold(0.0, f64::max)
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
    let server = |_| Tidb::new(random.random_range(0..groups.len()), None, random.random_range(-5.0..0.0));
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
            let debt = tenant.debt();
            let (spent, fair) = (tenant.run(60.0), tenant.fair_shares());
            // Repaying takes long if nobody has much more than an equal share.
            let repaid = (debt - tenant.debt()).max(0.0) / 60.0;
            let (all, possible) = (spent.iter().sum::<f64>(), fair.iter().sum::<f64>());
            let is_fair =
                spent.iter().zip(&fair).all(|(spent, fair)| spent + repaid >= 0.9 * fair - 0.02 * RATE);
            let is_used = all + repaid >= 0.95 * possible - 12.0 && all <= 1.05 * possible;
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

/// Batch jobs beside servers that stay below an equal share, with small statements and large ones.
#[test]
fn light_servers_wait_no_longer_than_with_an_equal_share_and_busy_ones_get_the_rest() {
    const ROUNDS: u32 = 300;
    for seed in 0..100 {
        let random = &mut StdRng::seed_from_u64(seed);
        let count = random.random_range(2..=12);
        let (busy, equal) =
            (random.random_range(0..count).min(random.random_range(1..4)), RATE / count as f64);
        let server = |index| {
            let light = if random.random_bool(0.3) { 0.0 } else { random.random_range(0.0..0.5 * equal) };
            Tidb::new(0, Some(if index < busy { 2.0 * RATE } else { light }), random.random_range(-5.0..0.0))
        };
        let servers = (0..count).map(server).collect();
        let whole = bucket(10_000, 10_000);
        let (group, limit) = if seed % 2 == 0 { (whole, None) } else { (bucket(1, -1), Some(whole)) };
        let mut tenant = Tenant { groups: vec![group], limit, servers, now: 0.0 };
        tenant.run(40.0);

        // What each server would still be waiting for if it had exactly an equal share.
        let (mut backlogs, mut total) = (vec![0.0; count], 0.0);
        for _ in 0..ROUNDS {
            for (server, backlog) in tenant.servers.iter_mut().zip(&backlogs).skip(busy) {
                if *backlog == 0.0 && random.random_bool(0.08) {
                    server.begin_statement(random.random_range(0.0..8.0 * equal), tenant.now);
                }
            }
            // Nothing else was spent since the last round.
            let costs = Vec::from_iter(tenant.servers.iter().map(|server| server.spent));
            for (index, spent) in tenant.run(1.0).into_iter().enumerate() {
                if let Some(wait_s) = tenant.servers[index].wait_s.take() {
                    let fair_s = costs[index] / equal;
                    // Each request to PD takes a step.
                    assert!(
                        wait_s <= 1.01 * fair_s + 4.0 * STEP_S,
                        "seed {seed}: {wait_s} s, not {fair_s} s"
                    );
                }
                backlogs[index] = f64::max(backlogs[index] + spent - equal, 0.0);
                total += spent / f64::from(ROUNDS);
            }
        }
        assert!(total <= 1.03 * RATE && (busy == 0 || total >= 0.9 * RATE), "seed {seed}: {total:.0} RU/s");
    }
}

/// TiDB learns the cost of a read only from its response, so it can overdraw by any amount.
#[test]
fn the_overdraft_of_one_server_does_not_slow_down_the_others() {
    let mut bucket = bucket(10_000, 10_000);
    for second in (0..60).step_by(5) {
        let mut speed = |client, spent| {
            let request = TokenRequest { client, group: "", priority: 0, needed: 1e6, spent, period: PERIOD };
            let grant = grant(&mut bucket, None, request, BootTime(second * 1_000_000_000));
            grant.tokens / PERIOD.as_secs_f64()
        };
        speed(1, if second == 20 { 1e6 } else { 25_000.0 });
        let other = speed(2, 25_000.0);
        assert!(other >= 0.49 * RATE, "{other} RU/s after {second} s");
    }
}

fn ask(bucket: &mut TokenBucket, needed: f64, second: u64) -> Grant {
    let request = TokenRequest { client: 1, group: "", priority: 0, needed, spent: needed, period: PERIOD };
    grant(bucket, None, request, BootTime(second * 1_000_000_000))
}

#[test]
fn the_burst_limit_decides_what_comes_immediately() {
    assert_eq!(ask(&mut bucket(1, -1), 1e12, 0), Grant { tokens: 1e12, trickle: Duration::ZERO, burst: -1 });
    let trickle = Duration::from_millis(500);
    assert_eq!(ask(&mut bucket(2_000, 0), 1_000.0, 0), Grant { tokens: 1_000.0, trickle, burst: 2_000 });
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
    let share = Client { trickling: 1_000.0, period_s: 5.0, ..Default::default() };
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
