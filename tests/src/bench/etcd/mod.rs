//! etcd's API, side by side with Debian's etcd. Both groups have three members on the same disk and get the same load from
//! the same clients, one group at a time.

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

use self::closed_loop::Measured;
use self::key_requests::Request;
use self::server_group::ServerGroup;
use super::BenchPlan;
use super::report::{Figure, FigureTarget as Goal, short};
use crate::etcd::RealEtcd;
use crate::tools;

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
    },
    Comparison {
        load: Workload::Keys(Request::Range),
        rate: "etcd_range_per_s",
        rate_unit: "reads/s of server CPU",
        p99: "etcd_range_p99_ms",
    },
    Comparison {
        load: Workload::Keys(Request::Txn),
        rate: "etcd_txn_per_s",
        rate_unit: "transactions/s of server CPU",
        p99: "etcd_txn_p99_ms",
    },
    Comparison {
        load: Workload::Watches,
        rate: "etcd_watch_events_per_s",
        rate_unit: "events/s of server CPU",
        p99: "etcd_watch_events_p99_ms",
    },
];

/// Measures the figures that the plan wants. Without etcd, it says so and skips those that need it.
pub async fn figures(plan: &BenchPlan) -> Result<Vec<Figure>> {
    let is_wanted = |comparison: &&Comparison| plan.wants(comparison.rate) || plan.wants(comparison.p99);
    let comparisons: Vec<&Comparison> = COMPARISONS.iter().filter(is_wanted).collect();
    let mut figures = Box::pin(watches::figures(plan)).await?;
    if join::is_wanted(plan) {
        figures.extend(Box::pin(join::figures(plan)).await?);
    }
    if comparisons.is_empty() && !plan.wants(LEASES) {
        return Ok(figures);
    }
    println!("etcd's API: three members of PD, and three of etcd");
    if !tools::has(&["etcd", "--version"], "etcd-server")? {
        return Ok(figures);
    }
    let (cluster, _) = super::group(plan, MEMBERS).await?;
    // The etcd members keep their data in the cluster's directory. They are declared after the cluster, so they are
    // dropped first.
    let etcd_members = RealEtcd::start_group(cluster.folder(), MEMBERS).await?;
    let (pd, etcd) = (ServerGroup::of_pd(&cluster)?, ServerGroup::of_etcd(&etcd_members)?);
    for comparison in comparisons {
        figures.extend(comparison.figures(&pd, &etcd, plan.length).await?);
    }
    // This comes last, because the end of 10,000 leases would disturb other figures.
    if plan.wants(LEASES) {
        println!("{LEASES}: 10,000 leases are kept alive");
        let (value, of_etcd) =
            tokio::try_join!(leases::cpu_percent(&pd, plan.length), leases::cpu_percent(&etcd, plan.length))?;
        println!("  PD {value:.2} %, etcd {of_etcd:.2} %");
        let unit = "% of a core, more than without leases";
        figures.push(Figure { name: LEASES, value, unit, target: Goal::AtMost(2.0) });
    }
    Ok(figures)
}

/// A load on both groups, and the names of its figures.
struct Comparison {
    load: Workload,
    rate: &'static str,
    rate_unit: &'static str,
    p99: &'static str,
}

#[derive(Clone, Copy, Debug)]
enum Workload {
    Keys(Request),
    Watches,
}

impl Comparison {
    async fn figures(&self, pd: &ServerGroup, etcd: &ServerGroup, length: Duration) -> Result<[Figure; 2]> {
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
