//! `QueryRegion`: lookups of many random keys in one message.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use proto::pdpb::{QueryRegionRequest, pd_client::PdClient};
use testkit::target::BenchedServer;
use testkit::usage::cpu_s;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;

use super::regions::ClusterSize;

/// Number of streams. Each has its own connection.
const STREAMS: u64 = 4;
const IN_FLIGHT: usize = 4;
/// Keys per message, about as many as a client batches under load.
const KEYS: u64 = 512;

/// Returns lookups per second of the server's CPU time. Fails if a response has a different Region than the
/// key belongs to.
pub async fn per_cpu_s(server: &BenchedServer, cluster: ClusterSize, length: Duration) -> Result<f64> {
    let responded = Arc::new(AtomicU64::new(0));
    let cpu_before = cpu_s(server.pid);
    let end = Instant::now() + length;
    let mut streams = JoinSet::new();
    for stream in 0..STREAMS {
        let client = PdClient::new(server.channel().await?);
        let keys = RandomKeys { cluster, state: stream * 7_919 + 1 };
        streams.spawn(look_up(client, server.clone(), keys, end, responded.clone()));
    }
    while let Some(stream) = streams.join_next().await {
        stream??;
    }
    Ok(responded.load(Ordering::Relaxed) as f64 / (cpu_s(server.pid) - cpu_before))
}

async fn look_up(
    mut client: PdClient<tonic::transport::Channel>,
    server: BenchedServer,
    mut keys: RandomKeys,
    end: Instant,
    responded: Arc<AtomicU64>,
) -> Result<()> {
    // Expected Region IDs of the requests in flight, in the order of the responses.
    let mut waiting = std::collections::VecDeque::new();
    let (ask, asked) = mpsc::channel(IN_FLIGHT);
    for _ in 0..IN_FLIGHT {
        let (ids, request) = keys.message(&server);
        waiting.push_back(ids);
        ask.send(request).await?;
    }
    let mut responses = client.query_region(ReceiverStream::new(asked)).await?.into_inner();
    while let Some(ids) = waiting.pop_front() {
        let response = responses.message().await?.context("the server closed the stream")?;
        ensure!(response.key_id_map == ids, "keys led to other Regions");
        responded.fetch_add(KEYS, Ordering::Relaxed);
        if Instant::now() < end {
            let (ids, request) = keys.message(&server);
            waiting.push_back(ids);
            ask.send(request).await?;
        }
    }
    Ok(())
}

/// Pseudorandom keys, the same in every run.
struct RandomKeys {
    cluster: ClusterSize,
    state: u64,
}

impl RandomKeys {
    /// Returns a request and the IDs of the Regions that the response must have.
    fn message(&mut self, server: &BenchedServer) -> (Vec<u64>, QueryRegionRequest) {
        let (mut ids, mut keys) = (Vec::new(), Vec::new());
        for _ in 0..KEYS {
            // A linear congruential generator with Knuth's MMIX constants.
            self.state =
                self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let i = (self.state >> 33) % (self.cluster.regions - 1) + 1;
            ids.push(self.cluster.id(i));
            keys.push(self.cluster.key(i));
        }
        (ids, QueryRegionRequest { header: server.header(), keys, ..Default::default() })
    }
}
