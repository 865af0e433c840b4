//! Time for which a client of the real TiDB cannot write after PD's leader is killed.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use testkit::cluster::{Setup, TIMEOUT};
use testkit::real::{Options, RealCluster};
use testkit::target::BenchedServer;
use tokio::time::{sleep, timeout};

use super::BenchPlan;
use super::failover::{KILLS, median_of_kills};
use super::latency::ms_since;
use super::report::{Figure, FigureTarget as Goal};

pub const NAME: &str = "sql_pause_ms";
/// Updates that must succeed before a kill, so that the cluster is stable, and after it.
const UPDATES: usize = 200;
const PAUSE: Duration = Duration::from_millis(10);

pub async fn figure(plan: &BenchPlan) -> Result<Option<Figure>> {
    let Some(programs) = plan.real.clone().filter(|_| plan.wants(NAME)) else { return Ok(None) };
    println!("SQL pause: three members, one TiKV and one TiDB, the leader is killed {KILLS} times");
    let mut cluster = RealCluster::prepare(Options::new(programs, plan.configure(Setup::new(3, 1))))?;
    plan.use_server(&mut cluster.group);
    Box::pin(cluster.start()).await?;
    cluster.sql().create_table("counter", 1).await?;
    let mut connection = cluster.sql().connect().await?;
    let mut pauses = Vec::new();
    for _ in 0..KILLS {
        longest_pause_ms(&mut connection, Instant::now()).await?;
        let leader = cluster.group.wait_for_pd_leader().await?;
        let killed = Instant::now();
        cluster.group.member(leader).kill()?;
        pauses.push(longest_pause_ms(&mut connection, killed).await?);
        cluster.group.member(leader).start()?;
        // The next kill needs this member's vote.
        BenchedServer::of(&cluster.group.members()[leader]).await?;
    }
    Ok(Some(Figure {
        name: NAME,
        value: median_of_kills(pauses)?,
        unit: "ms, median of 5",
        target: Goal::Lowest,
    }))
}

/// Repeats an update, and returns the longest time without a successful one since `last`.
async fn longest_pause_ms(connection: &mut Conn, mut last: Instant) -> Result<f64> {
    let mut longest = 0.0_f64;
    for _ in 0..UPDATES {
        let update = async {
            while connection.query_drop("UPDATE counter SET a = a + 1 WHERE id = 0").await.is_err() {
                sleep(PAUSE).await;
            }
        };
        timeout(TIMEOUT, update).await.with_context(|| format!("no update succeeds in {TIMEOUT:?}"))?;
        longest = longest.max(ms_since(last));
        last = Instant::now();
        sleep(PAUSE).await;
    }
    Ok(longest)
}
