//! `GetRegion` for random keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use proto::pdpb::{GetRegionRequest, TsoRequest, pd_client::PdClient};
use tokio::task::JoinSet;
use tokio_stream::StreamExt;

use super::flood::{self, Flood};
use super::process::cpu_s;
use super::regions::ClusterSize;
use super::target::BenchedServer;

const CONNECTIONS: u64 = 2;
const IN_FLIGHT: u64 = 64;
const TIMESTAMP_INTERVAL: Duration = Duration::from_millis(10);

/// What the connections of the look-ups carry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Connections {
    OnlyLookups,
    /// Also a stream of timestamps, as those of TiDB do.
    WithTimestamps,
}

/// Returns lookups per second of the server's CPU time. Fails if an answer has a different Region than the key belongs
/// to.
pub async fn per_cpu_s(server: &BenchedServer, cluster: ClusterSize, length: Duration) -> Result<f64> {
    let (answered, mut callers) = (Arc::<AtomicU64>::default(), JoinSet::new());
    let (cpu_before, end) = (cpu_s(server.pid), Instant::now() + length);
    for connection in 0..CONNECTIONS {
        let client = PdClient::new(server.channel().await?);
        for seed in seeds(connection) {
            callers.spawn(look_up(client.clone(), server.clone(), cluster, seed, end, answered.clone()));
        }
    }
    while let Some(caller) = callers.join_next().await {
        caller??;
    }
    Ok(answered.load(Ordering::Relaxed) as f64 / (cpu_s(server.pid) - cpu_before))
}

/// Returns the p99 latency of a timestamp while another client looks up Regions as fast as it can, divided by the p99 latency
/// without it.
pub async fn tso_ratio(
    server: &BenchedServer,
    cluster: ClusterSize,
    connections: Connections,
    length: Duration,
) -> Result<f64> {
    let start = async || {
        let (mut flood, end) = (Flood::default(), Instant::now() + 2 * length);
        for connection in 0..CONNECTIONS {
            let client = PdClient::new(server.channel().await?);
            if connections == Connections::WithTimestamps {
                flood.spawn(timestamps(client.clone(), server.clone()));
            }
            for seed in seeds(connection) {
                flood.spawn(look_up(
                    client.clone(),
                    server.clone(),
                    cluster,
                    seed,
                    end,
                    flood.delivered.clone(),
                ));
            }
        }
        Ok(flood)
    };
    flood::tso_ratio(server, length, "look-ups", start).await
}

/// One seed for each caller of a connection.
fn seeds(connection: u64) -> impl Iterator<Item = u64> {
    (0..IN_FLIGHT).map(move |caller| connection * 7_919 + caller * 104_729 + 1)
}

/// Requests timestamps until it is dropped.
async fn timestamps(mut client: PdClient<tonic::transport::Channel>, server: BenchedServer) -> Result<()> {
    let request = TsoRequest { header: server.header(), count: 1, ..Default::default() };
    let requests = tokio_stream::iter(std::iter::repeat(request)).throttle(TIMESTAMP_INTERVAL);
    let mut answers = client.tso(requests).await?.into_inner();
    while answers.message().await?.is_some() {}
    bail!("the stream of timestamps ended")
}

async fn look_up(
    mut client: PdClient<tonic::transport::Channel>,
    server: BenchedServer,
    cluster: ClusterSize,
    seed: u64,
    end: Instant,
    answered: Arc<AtomicU64>,
) -> Result<()> {
    let mut state = seed;
    while Instant::now() < end {
        // A linear congruential generator with Knuth's MMIX constants. It is cheap, and every run uses the same keys.
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let i = (state >> 33) % (cluster.regions - 1) + 1;
        let request =
            GetRegionRequest { header: server.header(), region_key: cluster.key(i), ..Default::default() };
        let found = client.get_region(request).await?.into_inner().region.map_or(0, |region| region.id);
        ensure!(found == cluster.id(i), "key of Region {} led to Region {found}", cluster.id(i));
        answered.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}
