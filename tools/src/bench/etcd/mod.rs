//! etcd's API, side by side with Debian's etcd. Both groups have three members on the same disk and get the
//! same load from the same clients, one group at a time.

mod closed_loop;
mod join;
mod key_requests;
mod leases;
mod server_group;
mod watch_stream;
mod watched_keys;
mod watches;

use std::time::Duration;

use anyhow::{Context, Result};
use testkit::etcd::RealEtcd;
use testkit::external;

use self::closed_loop::Measured;
use self::key_requests::Request;
use self::server_group::ServerGroup;
use super::BenchPlan;
use super::report::{Figure, FigureTarget as Goal, Results, short};

const MEMBERS: usize = 3;
/// PD's rate per CPU second must be at least this many times that of etcd.
const RATE_RATIO: f64 = 1.5;
/// Rounds of PD and etcd alternate, so that other work on the machine affects both equally.
const ROUNDS: u32 = 2;

const LEASES: &str = "etcd_leases_cpu_percent";
const COMPARISONS: &[Comparison] = &[
    Comparison {
        load: Workload::Keys(Request::Put),
        rate: "etcd_put_per_s",
        rate_unit: "puts/s of server CPU",
        p99: "etcd_put_p99_ms",
        ratio: "etcd_put_times_etcd",
    },
    Comparison {
        load: Workload::Keys(Request::Range),
        rate: "etcd_range_per_s",
        rate_unit: "reads/s of server CPU",
        p99: "etcd_range_p99_ms",
        ratio: "etcd_range_times_etcd",
    },
    Comparison {
        load: Workload::Keys(Request::Txn),
        rate: "etcd_txn_per_s",
        rate_unit: "transactions/s of server CPU",
        p99: "etcd_txn_p99_ms",
        ratio: "etcd_txn_times_etcd",
    },
    Comparison {
        load: Workload::Watches,
        rate: "etcd_watch_events_per_s",
        rate_unit: "events/s of server CPU",
        p99: "etcd_watch_events_p99_ms",
        ratio: "etcd_watch_events_times_etcd",
    },
];

pub async fn measure(plan: &BenchPlan, results: &mut Results) {
    let outcome = Box::pin(watches::measure(plan, results)).await;
    results.check("watches", outcome);
    if join::is_wanted(plan) {
        results.add("joining member", Box::pin(join::figures(plan)).await);
    }
    let outcome = Box::pin(beside_etcd(plan, results)).await;
    results.check("etcd's API", outcome);
}

/// Measures the figures that need etcd. Without it, it says so and skips them.
async fn beside_etcd(plan: &BenchPlan, results: &mut Results) -> Result<()> {
    let is_wanted = |load: &&Comparison| plan.wants_any(&[load.rate, load.p99, load.ratio]);
    let comparisons: Vec<&Comparison> = COMPARISONS.iter().filter(is_wanted).collect();
    if comparisons.is_empty() && !plan.wants(LEASES) {
        return Ok(());
    }
    println!("etcd's API: three members of PD, and three of etcd");
    if !external::has(&["etcd", "--version"], "etcd-server")? {
        return Ok(());
    }
    let (cluster, _) = super::group(plan, MEMBERS).await?;
    // The etcd members keep their data in the cluster's directory. They are declared after the cluster, so
    // they are dropped first.
    let etcd_members = RealEtcd::start_group(cluster.directory(), MEMBERS).await?;
    let (pd, etcd) = (ServerGroup::of_pd(&cluster)?, ServerGroup::of_etcd(&etcd_members)?);
    for comparison in comparisons {
        results.add(comparison.rate, plan.in_time(comparison.figures(&pd, &etcd, plan.length)).await);
    }
    // This comes last, because the end of 10,000 leases would disturb other figures.
    if plan.wants(LEASES) {
        println!("{LEASES}: 10,000 leases are kept alive");
        let percent = |group| plan.in_time(leases::cpu_percent(group, plan.length));
        let (value, of_etcd) = tokio::try_join!(percent(&pd), percent(&etcd))?;
        println!("  PD {value:.2} %, etcd {of_etcd:.2} %");
        let unit = "% of a core, more than without leases";
        results.figures.push(Figure { name: LEASES, value, unit, target: Goal::AtMost(2.0) });
    }
    Ok(())
}

/// A load on both groups, and the names of its figures.
struct Comparison {
    load: Workload,
    rate: &'static str,
    rate_unit: &'static str,
    p99: &'static str,
    /// PD's rate divided by that of etcd.
    ratio: &'static str,
}

#[derive(Clone, Copy, Debug)]
enum Workload {
    Keys(Request),
    Watches,
}

impl Comparison {
    async fn figures(&self, pd: &ServerGroup, etcd: &ServerGroup, length: Duration) -> Result<[Figure; 3]> {
        println!("{}: PD and etcd in turn", self.rate);
        let (mut of_pd, mut of_etcd) = (Measured::default(), Measured::default());
        for _ in 0..ROUNDS {
            of_pd.add(self.measure(pd, length / ROUNDS).await?);
            of_etcd.add(self.measure(etcd, length / ROUNDS).await?);
        }
        let (rate, etcd_rate) = (of_pd.per_cpu_s(), of_etcd.per_cpu_s());
        let (p99_ms, etcd_p99_ms) = (of_pd.p99_ms()?, of_etcd.p99_ms()?);
        println!("  PD   {:>8} per CPU second, p99 {p99_ms:.2} ms", short(rate));
        println!("  etcd {:>8} per CPU second, p99 {etcd_p99_ms:.2} ms", short(etcd_rate));
        Ok([
            Figure {
                name: self.rate,
                value: rate,
                unit: self.rate_unit,
                target: Goal::AtLeast(RATE_RATIO * etcd_rate),
            },
            Figure { name: self.p99, value: p99_ms, unit: "ms", target: Goal::AtMost(etcd_p99_ms) },
            Figure {
                name: self.ratio,
                value: rate / etcd_rate,
                unit: "times the rate of etcd",
                target: Goal::AtLeast(RATE_RATIO),
            },
        ])
    }

    async fn measure(&self, group: &ServerGroup, length: Duration) -> Result<Measured> {
        let measured = match self.load {
            Workload::Keys(request) => {
                let clients = key_requests::clients(group, request).await?;
                closed_loop::measure(group, clients, length).await
            }
            Workload::Watches => {
                let clients = watched_keys::clients(group).await?;
                closed_loop::measure(group, clients, length).await
            }
        };
        measured.with_context(|| format!("{} with {}", self.rate, group.name))
    }
}
