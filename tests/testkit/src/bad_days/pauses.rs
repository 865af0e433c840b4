//! Measures for how long a group gives no timestamps.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{TsoRequest, TsoResponse};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

use crate::cluster::{TIMEOUT, eventually};

/// A member cannot tell a client on `127.0.0.1` from one on its own host.
const CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 77);
const INTERVAL: Duration = Duration::from_millis(20);
const PATIENCE: Duration = Duration::from_secs(2);
/// A shorter gap is no pause, because a busy machine has them anyway.
const PAUSE_MIN: Duration = Duration::from_millis(150);

/// Asks every member all the time, so that it measures the group and not how fast a client finds the leader.
pub struct PauseMeter {
    /// When the last timestamp came, and the sum of the pauses.
    state: Arc<Mutex<(Instant, Duration)>>,
    _clients: JoinSet<()>,
}

impl PauseMeter {
    /// Returns after the first timestamp.
    pub async fn start(urls: &[String], request: TsoRequest) -> Result<Self> {
        let (state, mut clients) = (Arc::new(Mutex::new((Instant::now(), Duration::ZERO))), JoinSet::new());
        for url in urls {
            let endpoint = Endpoint::from_shared(url.clone())?.local_address(Some(CLIENT.into()));
            let (state, request) = (Arc::clone(&state), request.clone());
            clients.spawn(async move {
                loop {
                    ask(&endpoint, &request, || end_gap(&mut state.lock())).await;
                    sleep(2 * INTERVAL).await;
                }
            });
        }
        let meter = Self { state, _clients: clients };
        meter.next_timestamp().await?;
        meter.take();
        Ok(meter)
    }

    pub async fn next_timestamp(&self) -> Result<()> {
        let asked = Instant::now();
        eventually("a timestamp", TIMEOUT, async || {
            ensure!(self.state.lock().0 > asked, "no member gives one");
            Ok(())
        })
        .await
    }

    /// The sum of the pauses since the last call, including one that has not ended.
    pub fn take(&self) -> Duration {
        let mut state = self.state.lock();
        end_gap(&mut state);
        std::mem::take(&mut state.1)
    }
}

fn end_gap((last, sum): &mut (Instant, Duration)) {
    let gap = std::mem::replace(last, Instant::now()).elapsed();
    *sum += if gap >= PAUSE_MIN { gap } else { Duration::ZERO };
}

/// Uses one connection until a request fails.
async fn ask(endpoint: &Endpoint, request: &TsoRequest, served: impl Fn()) -> Option<()> {
    let open = async { TimestampStream::open(endpoint.connect().await.ok()?, request.clone()).await };
    let mut stream = timeout(PATIENCE, open).await.ok()??;
    loop {
        served();
        sleep(INTERVAL).await;
        timeout(PATIENCE, stream.next()).await.ok()??;
    }
}

pub(super) struct TimestampStream {
    request: TsoRequest,
    requests: mpsc::UnboundedSender<TsoRequest>,
    responses: Streaming<TsoResponse>,
}

impl TimestampStream {
    /// Returns after the first timestamp.
    pub async fn open(channel: Channel, request: TsoRequest) -> Option<Self> {
        let (requests, sent) = mpsc::unbounded_channel();
        requests.send(request.clone()).ok()?;
        let mut responses =
            PdClient::new(channel).tso(UnboundedReceiverStream::new(sent)).await.ok()?.into_inner();
        responses.message().await.ok()??.timestamp?;
        Some(Self { request, requests, responses })
    }

    pub async fn next(&mut self) -> Option<()> {
        self.requests.send(self.request.clone()).ok()?;
        self.responses.message().await.ok()??.timestamp.map(drop)
    }
}
