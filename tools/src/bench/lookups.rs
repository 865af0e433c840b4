//! `GetRegion` for random keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use proto::pdpb::{GetRegionRequest, pd_client::PdClient};
use testkit::target::BenchedServer;
use testkit::usage::cpu_s;
use tokio::task::JoinSet;

use super::flood::{self, Connections, Flood};
use super::regions::ClusterSize;
use super::report::Figure;

const CONNECTIONS: u64 = 2;
const IN_FLIGHT: u64 = 64;

/// The floods of lookups, with the names of their figures.
pub const FLOODS: [(Connections, &[&str]); 2] = [
    (Connections::FloodOnly, &["flood_lookups_ms"]),
    (Connections::Mixed, &["flood_mixed_lookups_ms", "flood_mixed_lookups_own_ms"]),
];

/// Returns lookups per second of the server's CPU time. Fails if a response has a different Region than the
/// key belongs to.
pub async fn per_cpu_s(server: &BenchedServer, cluster: ClusterSize, length: Duration) -> Result<f64> {
    let (responded, mut callers) = (Arc::<AtomicU64>::default(), JoinSet::new());
    let (cpu_before, end) = (cpu_s(server.pid), Instant::now() + length);
    for connection in 0..CONNECTIONS {
        let client = PdClient::new(server.channel().await?);
        for seed in seeds(connection) {
            callers.spawn(look_up(client.clone(), server.clone(), cluster, seed, end, responded.clone()));
        }
    }
    while let Some(caller) = callers.join_next().await {
        caller??;
    }
    Ok(responded.load(Ordering::Relaxed) as f64 / (cpu_s(server.pid) - cpu_before))
}

/// Measures timestamps while a client looks up Regions as fast as it can.
pub async fn flood(
    server: &BenchedServer,
    cluster: ClusterSize,
    (connections, names): (Connections, &[&'static str]),
    length: Duration,
) -> Result<Vec<Figure>> {
    let start = async || {
        let (mut flood, end) = (Flood::default(), Instant::now() + 2 * length);
        for connection in 0..CONNECTIONS {
            let channel = server.channel().await?;
            if connections == Connections::Mixed {
                flood.request_timestamps(server, channel.clone());
            }
            for seed in seeds(connection) {
                let (client, delivered) = (PdClient::new(channel.clone()), flood.delivered.clone());
                flood.spawn(look_up(client, server.clone(), cluster, seed, end, delivered));
            }
        }
        Ok(flood)
    };
    flood::figures(server, length, names, "lookups", start).await
}

/// One seed for each caller of a connection.
fn seeds(connection: u64) -> impl Iterator<Item = u64> {
    (0..IN_FLIGHT).map(move |caller| connection * 7_919 + caller * 104_729 + 1)
}

async fn look_up(
    mut client: PdClient<tonic::transport::Channel>,
    server: BenchedServer,
    cluster: ClusterSize,
    seed: u64,
    end: Instant,
    responded: Arc<AtomicU64>,
) -> Result<()> {
    let mut state = seed;
    while Instant::now() < end {
        // A linear congruential generator with Knuth's MMIX constants. It is cheap, and every run uses the
        // same keys.
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let i = (state >> 33) % (cluster.regions - 1) + 1;
        let request =
            GetRegionRequest { header: server.header(), region_key: cluster.key(i), ..Default::default() };
        let found = client.get_region(request).await?.into_inner().region.map_or(0, |region| region.id);
        ensure!(found == cluster.id(i), "key of Region {} led to Region {found}", cluster.id(i));
        responded.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}
