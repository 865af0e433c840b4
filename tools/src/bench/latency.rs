//! The latency of timestamps while the server is under another load.

use std::future::poll_fn;
use std::ops::Range;
use std::pin::pin;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use proto::pdpb::{TsoRequest, TsoResponse, pd_client::PdClient};
use testkit::target::BenchedServer;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Rounds without and with the load alternate. If they are this short, other work on the machine affects both
/// equally.
pub const SHORT_ROUND: Duration = Duration::from_millis(500);
/// Unmeasured time before each round, because a real load does not restart this often.
pub const WARM_UP: Duration = Duration::from_millis(150);
/// Pause between two timestamp requests, so that the client itself causes hardly any load.
const PAUSE: Duration = Duration::from_millis(1);

/// Returns the p99 latency of another client's timestamps under a load, in ms, and prints it next to that
/// without the load. `start` returns when the load has begun, and `end` when it is over. Both latencies are
/// measured for `length`.
pub async fn tso_p99_ms<L>(
    server: &BenchedServer,
    length: Duration,
    round_length: Duration,
    name: &str,
    start: impl AsyncFn() -> Result<L>,
    end: impl AsyncFn(L) -> Result<()>,
) -> Result<f64> {
    let load = async || {
        let running = start().await?;
        let period = round(round_length).await;
        end(running).await?;
        Ok(period)
    };
    let rounds = u32::try_from(length.as_millis() / round_length.as_millis())?.max(1);
    tso_p99_ms_during(server, length, rounds, name, load).await
}

/// Like [`tso_p99_ms`], for a load that returns the period in which it ran. `length` is that of all rounds
/// without load.
pub async fn tso_p99_ms_during(
    server: &BenchedServer,
    length: Duration,
    rounds: u32,
    name: &str,
    load: impl AsyncFn() -> Result<Range<Instant>>,
) -> Result<f64> {
    let (mut quiet, mut busy) = (Vec::new(), Vec::new());
    // The stream is open before the load begins. Otherwise its connection would wait for the load, and miss
    // it.
    let (opened, is_open) = oneshot::channel();
    let server = server.clone();
    let probe = spawn_blocking(move || {
        Builder::new_current_thread().enable_all().build()?.block_on(ask(&server, opened))
    });
    if let Ok(_stops_when_dropped) = is_open.await {
        for _ in 0..rounds {
            quiet.push(round(length / rounds).await);
            busy.push(on_idle_cpus(load()).await?);
        }
    }
    let requests = probe.await??;
    p99_ms_within(&requests, &quiet, &format!("without {name}"))?;
    p99_ms_within(&requests, &busy, &format!("with {name}"))
}

/// Prints the percentiles of the requests that overlap one of the periods, and returns their p99 in ms.
pub fn p99_ms_within(requests: &[Range<Instant>], periods: &[Range<Instant>], which: &str) -> Result<f64> {
    let overlaps = |request: &&Range<Instant>| {
        periods.iter().any(|period| request.start < period.end && period.start < request.end)
    };
    let ms = |request: &Range<Instant>| (request.end - request.start).as_secs_f64() * 1e3;
    let mut times: Vec<f64> = requests.iter().filter(overlaps).map(ms).collect();
    let [p50, p90, p99] = [50, 90, 99].map(|percent| percentile(&mut times, percent));
    let (p50, p90, p99) = (p50?, p90?, p99?);
    println!("  {} timestamps {which}: p50 {p50:.2} ms, p90 {p90:.2} ms, p99 {p99:.2} ms", times.len());
    Ok(p99)
}

/// Runs a task of the load, and offers the CPU to other threads before each of its steps. Linux sometimes
/// runs an idle thread although others wait, and then leaves it the CPU until the next timer tick.
pub async fn giving_way<T>(task: impl Future<Output = T>) -> T {
    let mut task = pin!(task);
    poll_fn(|context| {
        thread::yield_now();
        task.as_mut().poll(context)
    })
    .await
}

/// Waits for the warm-up and a round. Returns the period of the round.
async fn round(length: Duration) -> Range<Instant> {
    sleep(WARM_UP).await;
    let began = Instant::now();
    sleep(length).await;
    began..Instant::now()
}

/// Runs the tasks and connections that `load` starts on threads that give way to all others at once. Real
/// clients have CPUs of their own. Here they share them with the server and the probe, which must not wait
/// for the work of a client.
async fn on_idle_cpus<T>(load: impl Future<Output = Result<T>>) -> Result<T> {
    // The threads of a runtime inherit the policy of the thread that creates it, so that must be a new one.
    let (created, threads) = oneshot::channel();
    thread::spawn(|| created.send(idle_threads()));
    let mut threads = LoadThreads(Some(threads.await??));
    let mut load = pin!(load);
    let result = poll_fn(|context| {
        let _entered = threads.0.as_ref().map(Runtime::enter);
        load.as_mut().poll(context)
    })
    .await;
    // This closes the connections that are left, before the next round without load begins.
    let threads = threads.0.take();
    spawn_blocking(move || drop(threads)).await?;
    result
}

/// A runtime that may be dropped in a task, as happens when a load exceeds its time limit.
struct LoadThreads(Option<Runtime>);

impl Drop for LoadThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Gives the current thread the policy `SCHED_IDLE`, and starts a runtime. A high nice value is not enough,
/// because such a thread keeps its CPU for some milliseconds.
fn idle_threads() -> Result<Runtime> {
    let link = std::fs::read_link("/proc/thread-self")?;
    let id = link.file_name().context("/proc/thread-self names no thread")?;
    let status = Command::new("chrt").args(["--idle", "--pid", "0"]).arg(id).status();
    ensure!(status.context("run chrt of the package util-linux")?.success(), "chrt has failed");
    Ok(Builder::new_multi_thread().enable_all().build()?)
}

/// Requests timestamps one after the other, and returns begin and end of each request. Once the stream is
/// open, `opened` gets a value whose drop ends the requests.
async fn ask(
    server: &BenchedServer,
    opened: oneshot::Sender<oneshot::Receiver<()>>,
) -> Result<Vec<Range<Instant>>> {
    let mut probe = Probe::open(server).await?;
    let (stop, guard) = oneshot::channel();
    let _ = opened.send(guard);
    let mut requests = Vec::new();
    while !stop.is_closed() {
        requests.push(probe.request().await?);
        // This thread has no other work, and tokio would round the pause up to 2 ms.
        thread::sleep(PAUSE);
    }
    Ok(requests)
}

/// A stream of timestamps on its own connection, with one request in flight.
pub struct Probe {
    request: TsoRequest,
    requests: mpsc::Sender<TsoRequest>,
    responses: Streaming<TsoResponse>,
}

impl Probe {
    /// Returns once the first timestamp has arrived.
    pub async fn open(server: &BenchedServer) -> Result<Probe> {
        let (request, (requests, queue)) = (server.tso_request(), mpsc::channel(1));
        requests.send(request.clone()).await?;
        let mut client = PdClient::new(server.channel().await?);
        let mut responses = client.tso(ReceiverStream::new(queue)).await?.into_inner();
        responses.message().await?.context("the stream of timestamps ended")?;
        Ok(Probe { request, requests, responses })
    }

    /// Returns the period from a request to its response.
    pub async fn request(&mut self) -> Result<Range<Instant>> {
        let began = Instant::now();
        // If the stream has ended, its last response says why.
        let _ = self.requests.send(self.request.clone()).await;
        self.responses.message().await?.context("the stream of timestamps ended")?;
        Ok(began..Instant::now())
    }
}

pub fn ms_since(start: Instant) -> f64 {
    start.elapsed().as_secs_f64() * 1e3
}

pub fn p99(mut times: Vec<f64>) -> Result<f64> {
    percentile(&mut times, 99)
}

pub fn percentile(times: &mut [f64], percent: usize) -> Result<f64> {
    times.sort_by(f64::total_cmp);
    times.get(times.len() * percent / 100).copied().context("nothing was measured")
}
