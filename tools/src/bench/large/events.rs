//! What happens to the group while the load continues: a failover, a restart and a new member.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::select_all;
use hyper::Method;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{StatusRequest, StatusResponse};
use testkit::cluster::{Cluster, Member, eventually, http};
use testkit::etcd::EtcdClient;
use testkit::usage;
use tokio::time::{sleep, timeout};

use super::members::{self, GB};
use super::observers::Observers;
use super::{Run, tenants};
use crate::bench::heartbeats::STORE_HEARTBEAT;
use crate::bench::known_regions::{self, LIMIT, POLL};
use crate::bench::latency::ms_since;
use crate::bench::report::FigureTarget as Goal;

/// The failover lasts this much longer than the outage, because a client notices the new leader only with its
/// next request.
const NOTICED_WITHIN: Duration = STORE_HEARTBEAT;
const READY_POLL: Duration = Duration::from_millis(20);

pub async fn all(run: &mut Run<'_>, leader: usize, observers: &mut Observers) -> Result<()> {
    // A scrape may fail until the member is ready again.
    let url = run.cluster.members()[leader].client_url();
    observers.stop_scraping(&url);
    failover(run, leader).await?;
    restart(run, leader).await?;
    observers.scrape(url, Duration::ZERO);
    join(run).await
}

async fn failover(run: &mut Run<'_>, leader: usize) -> Result<()> {
    run.progress.say("the leader is killed");
    run.load.set_failover(true);
    let (cluster_id, killed) = (run.load.cluster_id(), Instant::now());
    run.cluster.member(leader).kill()?;
    let wanted = run.layout.region(run.layout.size.regions / 2);
    let lookup = async {
        known_regions::first_response(&run.cluster, cluster_id, &wanted).await?;
        let unit = "ms until a lookup is correct";
        run.progress.figure("large_failover_ms", ms_since(killed), unit, Goal::AtMost(1_000.0));
        anyhow::Ok(())
    };
    let tokens = async {
        first_tokens(&run.cluster, cluster_id, run.layout.keyspaces).await?;
        Ok(ms_since(killed))
    };
    let ((), tokens_ms) = tokio::try_join!(lookup, tokens)?;
    run.progress.cost("large_failover_tokens_ms", tokens_ms, "ms until tokens are granted");
    sleep(NOTICED_WITHIN).await;
    run.load.set_failover(false);
    Ok(())
}

/// Asks all members until one grants tokens.
async fn first_tokens(cluster: &Cluster, cluster_id: u64, keyspace: u32) -> Result<()> {
    let ask = async |member: &Member| {
        let server = known_regions::asked(member, cluster_id);
        while tenants::request_tokens(&server, keyspace..=keyspace).await.is_err() {
            sleep(POLL).await;
        }
    };
    let asking = select_all(cluster.members().iter().map(|member| Box::pin(ask(member))));
    timeout(LIMIT, asking).await.map(drop).context("no member grants tokens")
}

async fn restart(run: &mut Run<'_>, index: usize) -> Result<()> {
    run.progress.say("the killed member restarts");
    let began = Instant::now();
    run.cluster.member(index).start()?;
    ready(&run.cluster.members()[index]).await?;
    report(run, index, began, ["large_restart_s", "large_restart_cpu_s", "large_restart_peak_gb"])?;
    // Otherwise its work would count for the new member.
    caught_up(run, index).await?;
    run.progress.say("it has caught up with the log and the Regions");
    Ok(())
}

async fn join(run: &mut Run<'_>) -> Result<()> {
    run.progress.say("a new member joins");
    let index = run.cluster.prepare_joining_member("pd-new", &run.cluster.endpoints())?;
    run.plan.use_server(&mut run.cluster);
    let began = Instant::now();
    run.cluster.member(index).start()?;
    ready(&run.cluster.members()[index]).await?;
    run.progress.say("it is ready");
    caught_up(run, index).await?;
    report(run, index, began, ["large_join_s", "large_join_cpu_s", "large_join_peak_gb"])
}

fn report(
    run: &mut Run<'_>,
    index: usize,
    began: Instant,
    [wall, cpu, peak]: [&'static str; 3],
) -> Result<()> {
    let pid = members::pid(&run.cluster.members()[index])?;
    run.progress.cost(wall, began.elapsed().as_secs_f64(), "s");
    run.progress.cost(cpu, usage::cpu_s(pid), "s of the member's CPU time");
    run.progress.cost(peak, usage::peak_resident_bytes(pid) as f64 / GB, "GB until then");
    Ok(())
}

async fn ready(member: &Member) -> Result<()> {
    let (url, began) = (format!("{}/pd/api/v2/ready", member.client_url()), Instant::now());
    loop {
        members::pid(member)?;
        let response = http::request(Method::GET, &url).await;
        if response.as_ref().is_ok_and(|(status, _)| status.is_success()) {
            return Ok(());
        }
        ensure!(began.elapsed() < LIMIT, "{} is not ready after {LIMIT:?}: {response:?}", member.name());
        sleep(READY_POLL).await;
    }
}

/// Waits until a member has applied what the leader had committed a moment ago, and serves lookups as a
/// follower, for which it needs all Regions.
async fn caught_up(run: &mut Run<'_>, index: usize) -> Result<()> {
    let leader = run.cluster.wait_for_pd_leader().await?;
    let members = run.cluster.members();
    eventually("the log at a member", LIMIT, async || {
        let committed = status(&members[leader]).await?.raft_index;
        sleep(READY_POLL).await;
        let applied = status(&members[index]).await?.raft_applied_index;
        ensure!(applied >= committed, "it has applied {applied} of {committed} entries");
        Ok(())
    })
    .await?;
    let wanted = run.layout.region(run.layout.size.regions / 2);
    known_regions::all_followed(&run.cluster, leader, run.load.cluster_id(), &wanted).await
}

async fn status(member: &Member) -> Result<StatusResponse> {
    let mut client = MaintenanceClient::new(EtcdClient::connect(&member.client_url()).await?.channel);
    Ok(client.status(StatusRequest {}).await?.into_inner())
}
