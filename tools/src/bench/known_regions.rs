//! Time until lookups are correct and balancing continues, after the leader or all members were killed.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use proto::metapb::Region;
use proto::pdpb::{GetRegionRequest, pd_client::PdClient};
use testkit::cluster::{Cluster, Member, Setup, eventually, http};
use testkit::target::BenchedServer;
use tls::Tls;
use tokio::task::JoinSet;
use tonic::metadata::MetadataValue;

use super::BenchPlan;
use super::heartbeats::Streams;
use super::latency::ms_since;
use super::regions::ClusterSize as Invented;
use super::report::{Figure, FigureTarget as Goal, Results};

const LOOKUP: &str = "failover_lookup_ms";
const SCHEDULE: &str = "failover_schedule_ms";
const COLD_START: &str = "cold_start_1m_ms";

const MEMBERS: usize = 3;
/// Timeout that is longer than any start of a member and any transfer of Regions.
pub const LIMIT: Duration = Duration::from_secs(300);
/// A Regions file that did not change for this long is completely written.
const WRITTEN_AFTER: Duration = Duration::from_secs(3);
/// Pause between two requests to one member.
pub const POLL: Duration = Duration::from_millis(5);

/// Measures a group in which all members know all Regions.
pub async fn measure(plan: &BenchPlan, results: &mut Results) -> Result<()> {
    if !plan.wants_any(&[LOOKUP, SCHEDULE, COLD_START]) {
        return Ok(());
    }
    println!("known Regions: three members, the leader is killed, then all are");
    let mut cluster = plan.prepare(Setup::new(MEMBERS, 0))?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let server = BenchedServer::of(&cluster.members()[leader]).await?;
    let invented = Invented { regions: plan.regions(), stores: 10, empty_stores: 1 };
    let wanted = invented.region(invented.regions / 2, 0);
    let mut add = |name, since, most: f64| {
        let target = Goal::AtMost(most * invented.scale());
        results.figures.push(Figure { name, value: ms_since(since), unit: "ms", target });
    };
    let mut streams = Streams::open(&server, invented).await?;
    if plan.is_tikv_pd {
        // It does not become idle while it schedules, and has no Region file.
        streams.report_regions(false).await?;
        all_followed(&cluster, leader, server.cluster_id, &wanted).await?;
        tokio::time::sleep(WRITTEN_AFTER).await;
    } else {
        streams.round(false).await?;
        all_followed(&cluster, leader, server.cluster_id, &wanted).await?;
        all_written(&cluster).await?;
    }

    let killed = Instant::now();
    cluster.member(leader).kill()?;
    let next = first_response(&cluster, server.cluster_id, &wanted).await?;
    add(LOOKUP, killed, 1_000.0);
    drop(streams);
    let next = &cluster.members()[next];
    let streams = Streams::open(&BenchedServer::of(next).await?, invented).await?;
    moves(&next.client_url()).await?;
    add(SCHEDULE, killed, 10_000.0);
    drop(streams);
    if !plan.wants(COLD_START) {
        return Ok(());
    }

    cluster.member(leader).start()?;
    all_written(&cluster).await?;
    for member in 0..MEMBERS {
        cluster.member(member).kill()?;
    }
    let started = Instant::now();
    cluster.start_members()?;
    first_response(&cluster, server.cluster_id, &wanted).await?;
    add(COLD_START, started, 1_000.0);
    Ok(())
}

/// Waits until the followers have all Regions. A follower that lacks some refuses to respond to lookups.
pub async fn all_followed(cluster: &Cluster, leader: usize, cluster_id: u64, wanted: &Region) -> Result<()> {
    let followers = cluster.members().iter().enumerate().filter(|(index, _)| *index != leader);
    for (_, member) in followers {
        let server = asked(member, cluster_id);
        eventually("the Regions at a follower", LIMIT, async || {
            ensure!(
                names_leader(&server, wanted, FollowerResponses::Allowed).await?,
                "it does not know the Region"
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn all_written(cluster: &Cluster) -> Result<()> {
    for member in cluster.members() {
        written(member.data()).await?;
    }
    Ok(())
}

/// Asks all members for one key. Returns the first member that responds with the Region and its leader.
pub async fn first_response(cluster: &Cluster, cluster_id: u64, wanted: &Region) -> Result<usize> {
    let mut asking = JoinSet::new();
    for (index, member) in cluster.members().iter().enumerate() {
        let (server, wanted) = (asked(member, cluster_id), wanted.clone());
        asking.spawn(async move {
            while !names_leader(&server, &wanted, FollowerResponses::Refused).await.unwrap_or(false) {
                tokio::time::sleep(POLL).await;
            }
            index
        });
    }
    let first =
        tokio::time::timeout(LIMIT, asking.join_next()).await.context("no member knows the Region")?;
    Ok(first.context("no member was asked")??)
}

/// A member that is asked for Regions, and may be down.
pub fn asked(member: &Member, cluster_id: u64) -> BenchedServer {
    let address = member.client_url().trim_start_matches("http://").to_string();
    BenchedServer { address, pid: 0, cluster_id, tls: Tls::default() }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FollowerResponses {
    Allowed,
    Refused,
}

async fn names_leader(server: &BenchedServer, wanted: &Region, followers: FollowerResponses) -> Result<bool> {
    let mut request = tonic::Request::new(GetRegionRequest {
        header: server.header(),
        region_key: wanted.start_key.clone(),
        ..Default::default()
    });
    if followers == FollowerResponses::Allowed {
        request.metadata_mut().insert("pd-allow-follower-handle", MetadataValue::from_static("true"));
    }
    let response = PdClient::new(server.channel().await?).get_region(request).await?.into_inner();
    Ok(response.region.is_some_and(|region| region.id == wanted.id)
        && response.leader.as_ref() == wanted.peers.first())
}

/// Waits until an operator exists, which shows that balancing has begun.
async fn moves(client_url: &str) -> Result<()> {
    let url = format!("{client_url}/pd/api/v1/operators");
    eventually("an operator", LIMIT, async || {
        let operators = http::get_json(&url).await?;
        ensure!(operators.as_array().is_some_and(|operators| !operators.is_empty()), "none yet");
        Ok(())
    })
    .await
}

/// Identity and size of a member's file with the known Regions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Written {
    inode: u64,
    bytes: u64,
}

impl Written {
    fn of(data: &Path) -> Option<Written> {
        let file = fs::metadata(data.join("regions")).ok()?;
        Some(Written { inode: file.ino(), bytes: file.len() })
    }

    /// Returns the bytes written since `before`. A member either appends changes or writes a new file.
    pub fn since(&self, before: Written) -> u64 {
        if self.inode == before.inode { self.bytes - before.bytes } else { self.bytes }
    }
}

/// Waits until a member has written all Regions that it knows.
pub async fn written(data: &Path) -> Result<Written> {
    let began = Instant::now();
    let (mut last, mut since) = (Written::of(data), Instant::now());
    loop {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let now = Written::of(data);
        if now != last {
            (last, since) = (now, Instant::now());
        }
        if let Some(now) = now
            && since.elapsed() > WRITTEN_AFTER
        {
            return Ok(now);
        }
        ensure!(began.elapsed() < LIMIT, "{} is still written", data.display());
    }
}
