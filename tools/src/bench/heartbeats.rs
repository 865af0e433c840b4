//! Region heartbeats in three kinds of rounds: all Regions are new, only their counters change, or a tenth of
//! them changed.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::pdpb::{
    BootstrapRequest, GetRegionByIdRequest, IsBootstrappedRequest, PutStoreRequest, RegionHeartbeatRequest,
    StoreHeartbeatRequest, StoreStats, TimeInterval, pd_client::PdClient,
};
use testkit::target::{BenchedServer, check};
use testkit::usage::{cpu_s, cpu_s_once_idle};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use super::regions::{ClusterSize, now_s};

/// Longest wait until PD shows the Regions of a round.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(300);
/// Heartbeats that may wait in the queue of one stream.
const STREAM_QUEUE: usize = 256;
pub const STORE_HEARTBEAT: Duration = Duration::from_secs(10);
/// Regions out of 100 that change in a round with changes.
const CHANGED_OF_100: u64 = 10;

/// One open heartbeat stream per store, used for several rounds.
pub struct Streams {
    cluster: ClusterSize,
    server: BenchedServer,
    senders: Vec<mpsc::Sender<RegionHeartbeatRequest>>,
    round: u64,
    /// Sends store heartbeats until the streams are dropped.
    store_heartbeats: JoinSet<()>,
    _responses: JoinSet<()>,
}

impl Streams {
    /// Bootstraps the cluster if it is new, registers the stores and opens a stream for each.
    pub async fn open(server: &BenchedServer, cluster: ClusterSize) -> Result<Self> {
        let client = register_stores(server, cluster).await?;
        let (mut senders, mut responses) = (Vec::new(), JoinSet::new());
        for _ in 0..cluster.stores {
            let (send, queue) = mpsc::channel(STREAM_QUEUE);
            let mut client = PdClient::new(server.channel().await?);
            responses.spawn(async move {
                let ended = async {
                    let mut replies = client.region_heartbeat(ReceiverStream::new(queue)).await?.into_inner();
                    // PD's commands are read and ignored, since these stores do not exist.
                    while replies.message().await?.is_some() {}
                    Ok::<(), tonic::Status>(())
                };
                if let Err(status) = ended.await {
                    eprintln!("a stream of heartbeats ended: {status}");
                }
            });
            senders.push(send);
        }
        let mut store_heartbeats = JoinSet::new();
        store_heartbeats.spawn(send_store_heartbeats(client, server.clone(), cluster));
        Ok(Self {
            cluster,
            server: server.clone(),
            senders,
            round: 0,
            store_heartbeats,
            _responses: responses,
        })
    }

    /// Sends a heartbeat of each store now, and no more by itself. The caller can then keep them out of its
    /// measurements.
    pub async fn report_stores(&mut self) -> Result<()> {
        self.store_heartbeats.abort_all();
        let mut client = PdClient::new(self.server.channel().await?);
        for id in 1..=self.cluster.stores + self.cluster.empty_stores {
            client.store_heartbeat(store_heartbeat(&self.server, self.cluster, id)).await?;
        }
        Ok(())
    }

    /// Sends one heartbeat for every Region, and waits until PD shows the last one of each stream, has
    /// written the changes to its file and has sent them to its followers. Returns heartbeats per second of
    /// the server's CPU time.
    pub async fn round(&mut self, changed: bool) -> Result<f64> {
        let cpu_before = cpu_s(self.server.pid);
        self.report_regions(changed).await?;
        Ok(self.cluster.regions as f64 / (cpu_s_once_idle(self.server.pid).await - cpu_before))
    }

    /// Like [`Streams::round`], but does not wait until the server is idle.
    pub async fn report_regions(&mut self, changed: bool) -> Result<()> {
        let mut stores = JoinSet::new();
        for (store, sender) in self.senders.iter().enumerate() {
            let (cluster, header, sender, round) =
                (self.cluster, self.server.header(), sender.clone(), self.round);
            stores.spawn(async move {
                let mut i = store as u64;
                while i < cluster.regions {
                    let change = change(cluster, i, round, changed);
                    if sender.send(cluster.heartbeat(header.clone(), i, round, change)).await.is_err() {
                        anyhow::bail!("the server closed the heartbeat stream of store {}", store + 1);
                    }
                    i += cluster.stores;
                }
                Ok(())
            });
        }
        while let Some(store) = stores.join_next().await {
            store??;
        }
        self.wait_for_effect(changed).await?;
        self.round += 1;
        Ok(())
    }

    /// Waits until PD shows the last Region of each stream in the version that was sent last.
    async fn wait_for_effect(&self, changed: bool) -> Result<()> {
        let mut client = PdClient::new(self.server.channel().await?);
        let started = Instant::now();
        for store in 0..self.cluster.stores.min(self.cluster.regions) {
            let last = self.cluster.regions - 1;
            let i = last - (last - store) % self.cluster.stores;
            let want = self.cluster.region(i, change(self.cluster, i, self.round, changed)).region_epoch;
            loop {
                let request = GetRegionByIdRequest {
                    header: self.server.header(),
                    region_id: self.cluster.id(i),
                    ..Default::default()
                };
                let known = client.get_region_by_id(request).await?.into_inner().region;
                if known.is_some_and(|region| region.region_epoch == want) {
                    break;
                }
                ensure!(started.elapsed() < EFFECT_TIMEOUT, "Region {} never arrived", self.cluster.id(i));
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        Ok(())
    }
}

/// Bootstraps the cluster if it is new, and registers the stores. Returns the connection that it has used.
pub async fn register_stores(server: &BenchedServer, cluster: ClusterSize) -> Result<PdClient<Channel>> {
    let mut client = PdClient::new(server.channel().await?);
    bootstrap(&mut client, server, cluster).await?;
    for id in 1..=cluster.stores + cluster.empty_stores {
        let request = PutStoreRequest { header: server.header(), store: Some(cluster.store(id)?) };
        check("PutStore", client.put_store(request).await?.into_inner().header.as_ref())?;
        let request = store_heartbeat(server, cluster, id);
        check("StoreHeartbeat", client.store_heartbeat(request).await?.into_inner().header.as_ref())?;
    }
    Ok(client)
}

/// Keeps sending store heartbeats as real stores do. Without them, PD would see all Regions lose their quorum
/// during the measurement.
async fn send_store_heartbeats(mut client: PdClient<Channel>, server: BenchedServer, cluster: ClusterSize) {
    let mut beat = tokio::time::interval(STORE_HEARTBEAT);
    loop {
        beat.tick().await;
        for id in 1..=cluster.stores + cluster.empty_stores {
            if let Err(error) = client.store_heartbeat(store_heartbeat(&server, cluster, id)).await {
                eprintln!("store {id} does not respond: {error}");
            }
        }
    }
}

fn store_heartbeat(server: &BenchedServer, cluster: ClusterSize, id: u64) -> StoreHeartbeatRequest {
    let stats = Some(store_stats(cluster, id));
    StoreHeartbeatRequest { header: server.header(), stats, ..Default::default() }
}

pub fn store_stats(cluster: ClusterSize, id: u64) -> StoreStats {
    let replicas = if id > cluster.stores { 0 } else { cluster.regions * 3 / cluster.stores };
    StoreStats {
        store_id: id,
        capacity: 4 << 40,
        available: 3 << 40,
        used_size: 1 << 40,
        region_count: u32::try_from(replicas).unwrap_or(u32::MAX),
        interval: Some(TimeInterval { start_timestamp: now_s() - 10, end_timestamp: now_s() }),
        ..Default::default()
    }
}

/// Returns by how much the version of Region `i` is raised in `round`.
fn change(cluster: ClusterSize, i: u64, round: u64, changed: bool) -> u64 {
    if changed && (i / cluster.stores) % 100 < CHANGED_OF_100 { round } else { 0 }
}

async fn bootstrap(
    client: &mut PdClient<Channel>,
    server: &BenchedServer,
    cluster: ClusterSize,
) -> Result<()> {
    let asked = IsBootstrappedRequest { header: server.header() };
    if client.is_bootstrapped(asked).await?.into_inner().bootstrapped {
        return Ok(());
    }
    let region = Region {
        id: 99,
        region_epoch: Some(RegionEpoch { conf_ver: 1, version: 1 }),
        peers: vec![Peer { id: 98, store_id: 1, ..Default::default() }],
        ..Default::default()
    };
    let request =
        BootstrapRequest { header: server.header(), store: Some(cluster.store(1)?), region: Some(region) };
    let response = client.bootstrap(request).await?.into_inner();
    check("Bootstrap", response.header.as_ref()).context("bootstrap the invented cluster")
}
