//! Time until lookups are correct and balancing continues, after the leader or all members were killed.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use proto::pdpb::{GetRegionRequest, pd_client::PdClient};
use tls::Tls;
use tokio::task::JoinSet;
use tonic::metadata::MetadataValue;

use super::BenchPlan;
use super::heartbeats::Streams;
use super::regions::ClusterSize as Invented;
use super::report::{Figure, FigureTarget as Goal};
use super::target::BenchedServer;
use crate::cluster::{Cluster, Member, Setup, eventually, http};

const MEMBERS: usize = 3;
/// Timeout that is longer than any start of a member and any transfer of Regions.
const LIMIT: Duration = Duration::from_secs(300);
/// A Regions file that did not change for this long is completely written.
const WRITTEN_AFTER: Duration = Duration::from_secs(3);
/// Pause between two requests to one member.
const POLL: Duration = Duration::from_millis(5);

/// Measures a group in which all members know all Regions.
pub async fn figures(plan: &BenchPlan) -> Result<Vec<Figure>> {
    let mut cluster = plan.prepare(Setup::new(MEMBERS, 0))?;
    cluster.start_members()?;
    let leader = cluster.wait_for_pd_leader().await?;
    let server = BenchedServer::of(&cluster.members()[leader]).await?;
    let invented = Invented { regions: plan.regions, stores: 10, empty_stores: 1 };
    let mut streams = Streams::open(&server, invented).await?;
    streams.round(false).await?;
    all_followed(&cluster, leader, server.cluster_id, invented).await?;
    all_written(&cluster).await?;

    let killed = Instant::now();
    cluster.member(leader).kill()?;
    let next = first_answer(&cluster, server.cluster_id, invented).await?;
    let lookup_ms = ms(killed);
    drop(streams);
    let next = &cluster.members()[next];
    let streams = Streams::open(&BenchedServer::of(next).await?, invented).await?;
    moves(&next.client_url()).await?;
    let schedule_ms = ms(killed);
    drop(streams);

    cluster.member(leader).start()?;
    all_written(&cluster).await?;
    for member in 0..MEMBERS {
        cluster.member(member).kill()?;
    }
    let started = Instant::now();
    cluster.start_members()?;
    first_answer(&cluster, server.cluster_id, invented).await?;
    let cold_start_ms = ms(started);

    let target = |most: f64| Goal::AtMost(most * invented.scale());
    let figure = |name, value, most| Figure { name, value, unit: "ms", target: target(most) };
    Ok(vec![
        figure("failover_lookup_ms", lookup_ms, 1_000.0),
        figure("failover_schedule_ms", schedule_ms, 10_000.0),
        figure("cold_start_1m_ms", cold_start_ms, 1_000.0),
    ])
}

/// Waits until the followers have all Regions. A follower that lacks some refuses to answer lookups.
async fn all_followed(cluster: &Cluster, leader: usize, cluster_id: u64, invented: Invented) -> Result<()> {
    let followers = cluster.members().iter().enumerate().filter(|(index, _)| *index != leader);
    for (_, member) in followers {
        let server = asked(member, cluster_id);
        eventually("the Regions at a follower", LIMIT, async || {
            ensure!(
                names_leader(&server, invented, FollowerAnswers::Allowed).await?,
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

fn ms(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1_000.0
}

/// Asks all members for one key. Returns the first member that answers with the Region and its leader.
async fn first_answer(cluster: &Cluster, cluster_id: u64, invented: Invented) -> Result<usize> {
    let mut asking = JoinSet::new();
    for (index, member) in cluster.members().iter().enumerate() {
        let server = asked(member, cluster_id);
        asking.spawn(async move {
            while !names_leader(&server, invented, FollowerAnswers::Refused).await.unwrap_or(false) {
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
fn asked(member: &Member, cluster_id: u64) -> BenchedServer {
    let address = member.client_url().trim_start_matches("http://").to_string();
    BenchedServer { address, pid: 0, cluster_id, tls: Tls::default() }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FollowerAnswers {
    Allowed,
    Refused,
}

async fn names_leader(
    server: &BenchedServer,
    invented: Invented,
    followers: FollowerAnswers,
) -> Result<bool> {
    let i = invented.regions / 2;
    let mut request = tonic::Request::new(GetRegionRequest {
        header: server.header(),
        region_key: invented.key(i),
        ..Default::default()
    });
    if followers == FollowerAnswers::Allowed {
        request.metadata_mut().insert("pd-allow-follower-handle", MetadataValue::from_static("true"));
    }
    let answer = PdClient::new(server.channel().await?).get_region(request).await?.into_inner();
    let wanted = invented.region(i, 0);
    Ok(answer.region.is_some_and(|region| region.id == wanted.id)
        && answer.leader.as_ref() == wanted.peers.first())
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
