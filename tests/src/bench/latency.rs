//! Latencies: their p99, and the slowdown of timestamps by another load.

use std::future::poll_fn;
use std::ops::Range;
use std::pin::pin;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use proto::pdpb::{TsoRequest, pd_client::PdClient};
use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;

use super::target::BenchedServer;

/// Rounds without and with the load alternate, so that other work on the machine affects both equally.
const ROUNDS: u32 = 3;
/// Pause between two timestamp requests, so that the client itself causes hardly any load.
const PAUSE: Duration = Duration::from_millis(1);
/// The lowest priority of Linux.
const NICE: i32 = 19;

/// Returns the p99 latency of a timestamp under a load, divided by the p99 latency without it. `start` returns when the
/// load has begun, and `end` when it is over. `name` names the load for people.
pub async fn tso_ratio<L>(
    server: &BenchedServer,
    length: Duration,
    name: &str,
    start: impl AsyncFn() -> Result<L>,
    end: impl AsyncFn(L) -> Result<()>,
) -> Result<f64> {
    let load = async |length| {
        let running = start().await?;
        let period = wait(length).await;
        end(running).await?;
        Ok(period)
    };
    tso_ratio_during(server, length, name, load).await
}

/// Like [`tso_ratio`], for a load that returns the period in which it ran. The load gets the length of a round
/// without load.
pub async fn tso_ratio_during(
    server: &BenchedServer,
    length: Duration,
    name: &str,
    load: impl AsyncFn(Duration) -> Result<Range<Instant>>,
) -> Result<f64> {
    let (mut quiet, mut busy) = (Vec::new(), Vec::new());
    let length = length / (2 * ROUNDS);
    // The stream is open before the load begins. Otherwise its connection would wait for the load, and miss it.
    let (opened, is_open) = oneshot::channel();
    let server = server.clone();
    let probe = spawn_blocking(move || {
        Builder::new_current_thread().enable_all().build()?.block_on(ask(&server, opened))
    });
    if let Ok(_stops_when_dropped) = is_open.await {
        for _ in 0..ROUNDS {
            quiet.push(wait(length).await);
            busy.push(at_low_priority(load(length)).await?);
        }
    }
    let requests = probe.await??;
    let p99_during = |periods: &[Range<Instant>]| {
        let overlaps = |request: &&Range<Instant>| {
            periods.iter().any(|period| request.start < period.end && period.start < request.end)
        };
        p99(requests
            .iter()
            .filter(overlaps)
            .map(|request| (request.end - request.start).as_secs_f64())
            .collect())
    };
    let (quiet, busy) = (p99_during(&quiet)?, p99_during(&busy)?);
    println!("timestamp p99: {:.0} us without {name}, {:.0} us with", quiet * 1e6, busy * 1e6);
    Ok(busy / quiet)
}

async fn wait(length: Duration) -> Range<Instant> {
    let began = Instant::now();
    sleep(length).await;
    began..Instant::now()
}

/// Runs the tasks and connections that `load` starts on threads of the lowest priority. Real clients have CPUs of their own.
/// Here they share them with the server and the probe, which must not wait for the work of a client.
async fn at_low_priority<T>(load: impl Future<Output = Result<T>>) -> Result<T> {
    let lower =
        || rustix::process::setpriority_process(None, NICE).expect("a thread may lower its own priority");
    let threads = Builder::new_multi_thread().on_thread_start(lower).enable_all().build()?;
    let mut load = pin!(load);
    let result = poll_fn(|context| {
        let _entered = threads.enter();
        load.as_mut().poll(context)
    })
    .await;
    // This closes the connections that are left, before the next round without load begins.
    spawn_blocking(move || drop(threads)).await?;
    result
}

/// Requests timestamps one after the other, and returns begin and end of each request. Once the stream is open, `opened` gets
/// a value whose drop ends the requests.
async fn ask(
    server: &BenchedServer,
    opened: oneshot::Sender<oneshot::Receiver<()>>,
) -> Result<Vec<Range<Instant>>> {
    let mut client = PdClient::new(server.channel().await?);
    let request = TsoRequest { header: server.header(), count: 1, ..Default::default() };
    let (ask, asked) = mpsc::channel(1);
    ask.send(request.clone()).await?;
    let mut answers = client.tso(ReceiverStream::new(asked)).await?.into_inner();
    answers.message().await?.context("the stream of timestamps ended")?;
    let (stop, guard) = oneshot::channel();
    let _ = opened.send(guard);
    let mut requests = Vec::new();
    while !stop.is_closed() {
        let began = Instant::now();
        ask.send(request.clone()).await?;
        answers.message().await?.context("the stream of timestamps ended")?;
        requests.push(began..Instant::now());
        sleep(PAUSE).await;
    }
    Ok(requests)
}

pub fn p99(mut times: Vec<f64>) -> Result<f64> {
    times.sort_by(f64::total_cmp);
    times.get(times.len() * 99 / 100).copied().context("nothing was measured")
}
