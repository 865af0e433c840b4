//! The CPU cost of TLS for the server, and the latency of timestamps while all clients reconnect.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use pd_client::{Client, Options};
use testkit::certificates::{Authority, VALID, sections};
use testkit::cluster::{Cluster, Setup, TIMEOUT};
use testkit::target::BenchedServer;
use testkit::usage::{cpu_s, take_descriptors};
use tls::{Protocol, Stream, Tls};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::report::{Figure, FigureTarget as Goal};
use super::tso::{self, Shape};
use super::{BenchPlan, latency};

const OF_CPU: &[&str] = &["tls_tso_pipelined_ratio", "tls_tso_closed_loop_ratio", "tls_connection_cpu_ms"];
const OF_RECONNECTS: &[&str] = &["tls_reconnect_s", "flood_tls_reconnect_ms"];
/// Rounds with and without TLS alternate. They are short, so that other work on the machine affects both
/// equally.
const ROUND: Duration = Duration::from_millis(500);
/// How often all clients connect.
const RECONNECTS: u32 = 3;
/// Connections whose CPU time is measured, one after the other.
const CONNECTIONS: u32 = 1_000;
const CLIENTS: u64 = 10_000;
/// Descriptors that the server needs per client. It uses half of them for clients, and three quarters of
/// these for one address.
const DESCRIPTORS_PER_CLIENT: u64 = 3;
/// Pause of a client whose connection has failed.
const RETRY: Duration = Duration::from_millis(100);
/// Time in which the server frees closed connections.
const CLOSED_WITHIN: Duration = Duration::from_secs(1);

/// A request that each member serves itself, and the beginning of its response.
const REQUEST: &[u8] = b"GET /pd/api/v1/ping HTTP/1.1\r\nhost: pd\r\n\r\n";
const RESPONSE: &[u8; 12] = b"HTTP/1.1 200";

pub async fn figures(plan: &BenchPlan) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    if !plan.wants_any(&[OF_CPU, OF_RECONNECTS].concat()) {
        return Ok(figures);
    }
    let directory = tempfile::tempdir()?;
    let (_group, secured) = start(plan, &Authority::new(directory.path(), "authority")?).await?;
    if plan.wants_any(OF_CPU) {
        figures.extend(cpu_figures(plan, &secured).await?);
    }
    if plan.wants_any(OF_RECONNECTS) {
        figures.extend(reconnect(&secured, plan.length).await?);
    }
    Ok(figures)
}

async fn cpu_figures(plan: &BenchPlan, secured: &BenchedServer) -> Result<Vec<Figure>> {
    let (_plain_group, plain) = super::group(plan, 1).await?;
    let mut figures = Vec::new();
    let (unit, target) = ("CPU per request with TLS / without", Goal::AtMost(1.15));
    println!("TLS: timestamps with and without it, 4 streams with 64 requests in flight each");
    let shape = Shape { streams: 4, in_flight: 64, count: 1 };
    let value = tso_cpu_ratio(&plain, secured, shape, plan.length).await?;
    figures.push(Figure { name: "tls_tso_pipelined_ratio", value, unit, target });
    println!("TLS: the same, 64 streams with one request in flight each");
    let shape = Shape { streams: 64, in_flight: 1, count: 1 };
    let value = tso_cpu_ratio(&plain, secured, shape, plan.length).await?;
    figures.push(Figure { name: "tls_tso_closed_loop_ratio", value, unit, target });
    println!("TLS: {CONNECTIONS} new connections with one request each, with and without it");
    let value = connection_cpu_ms(secured).await? - connection_cpu_ms(&plain).await?;
    let unit = "ms of server CPU more than without";
    figures.push(Figure { name: "tls_connection_cpu_ms", value, unit, target: Goal::AtMost(1.0) });
    Ok(figures)
}

/// Starts a member that serves only TLS.
async fn start(plan: &BenchPlan, authority: &Authority) -> Result<(Cluster, BenchedServer)> {
    let files = authority.issue("all", "all", VALID)?;
    let [pd_toml, _] = sections(&files, "");
    let mut cluster = plan.prepare(Setup { pd_toml, ..Setup::new(1, 0) })?;
    cluster.member(0).process_mut().set_scheme("https");
    cluster.start_members()?;
    let tls = Tls::client(files)?;
    // This waits until the member leads.
    let options = Options { call_timeout: TIMEOUT, ..Options::default() };
    Client::connect_with_tls(cluster.endpoints(), options, tls.clone()).await?.get_timestamp().await?;
    let server = BenchedServer::of_tls(&cluster.members()[0], tls).await?;
    Ok((cluster, server))
}

/// Returns the server's CPU time per request for timestamps over TLS, divided by that without TLS.
async fn tso_cpu_ratio(
    plain: &BenchedServer,
    secured: &BenchedServer,
    shape: Shape,
    length: Duration,
) -> Result<f64> {
    let (mut without, mut with) = (0.0, 0.0);
    for _ in 0..length.as_millis().div_ceil(ROUND.as_millis()) {
        without += tso::requests_per_cpu_s(plain, shape, ROUND).await?;
        with += tso::requests_per_cpu_s(secured, shape, ROUND).await?;
    }
    Ok(without / with)
}

/// Returns the server's CPU time for a new connection with one request.
async fn connection_cpu_ms(server: &BenchedServer) -> Result<f64> {
    let before = cpu_s(server.pid);
    for _ in 0..CONNECTIONS {
        connect(server).await?;
    }
    Ok((cpu_s(server.pid) - before) * 1_000.0 / f64::from(CONNECTIONS))
}

/// Opens a connection, and waits until a request is served on it.
async fn connect(server: &BenchedServer) -> Result<Stream> {
    let mut stream = server.tls.connect(&server.address, Protocol::Http1).await?;
    stream.write_all(REQUEST).await?;
    stream.flush().await?;
    let mut response = [0; RESPONSE.len()];
    stream.read_exact(&mut response).await?;
    ensure!(response == *RESPONSE, "the response begins with {:?}", String::from_utf8_lossy(&response));
    Ok(stream)
}

/// Like [`connect`], but tries again as clients do.
async fn connect_again(server: BenchedServer) -> Result<Stream> {
    let connecting = async {
        loop {
            match connect(&server).await {
                Ok(stream) => return stream,
                Err(_) => sleep(RETRY).await,
            }
        }
    };
    timeout(TIMEOUT, connecting).await.with_context(|| format!("a client is not served in {TIMEOUT:?}"))
}

/// Measures the time until all clients are served, and the latency of timestamps meanwhile.
async fn reconnect(server: &BenchedServer, length: Duration) -> Result<[Figure; 2]> {
    let count = CLIENTS.min(take_descriptors()? / DESCRIPTORS_PER_CLIENT);
    println!("TLS: timestamps while {count} clients connect at the same time");
    if count < CLIENTS {
        println!(
            "the open file limit (ulimit -Hn) allows no more, so the time is scaled to {CLIENTS} clients"
        );
    }
    let longest = Mutex::new(Duration::ZERO);
    // A task starts the clients, because it has their low priority.
    let connect_all = |server: BenchedServer| async move {
        let (began, mut clients) = (Instant::now(), JoinSet::new());
        for _ in 0..count {
            clients.spawn(latency::giving_way(connect_again(server.clone())));
        }
        // All stay connected until the last one is served.
        let connected: Result<Vec<Stream>> = clients.join_all().await.into_iter().collect();
        let period = began..Instant::now();
        connected.map(|_| period)
    };
    let load = async || {
        let period = tokio::spawn(connect_all(server.clone())).await??;
        let took = Duration::max(*longest.lock(), period.end - period.start);
        *longest.lock() = took;
        sleep(CLOSED_WITHIN).await;
        Ok(period)
    };
    let p99_ms = latency::tso_p99_ms_during(server, length, RECONNECTS, "new connections", load).await?;
    let seconds = longest.lock().as_secs_f64() * CLIENTS as f64 / count as f64;
    Ok([
        Figure { name: "tls_reconnect_s", value: seconds, unit: "s", target: Goal::AtMost(10.0) },
        Figure::tso_p99("flood_tls_reconnect_ms", p99_ms),
    ])
}
