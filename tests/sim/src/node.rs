//! A member or a store: its process, and what a service manager does for it.

use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use futures::FutureExt;
use parking_lot::Mutex;
use pd_kv::PD_GROUP;
use pd_records::config::{Config, Flags};
use raft_core::{GroupStatus, Lease};
use sim_os::{Crash, Host};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;
use tonic::transport::{Channel, Endpoint};

use crate::chance::{millis, one_of, percent};
use crate::invariants::no_crash;
use crate::plan::Plan;
use crate::report;
use crate::world::World;

pub const DATA_DIR: &str = "/data";
const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
const STORE_PORT: u16 = 20160;
/// How often the service manager looks at the process.
const SUPERVISION_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Member,
    Store,
}

pub struct Node {
    pub name: String,
    pub kind: Kind,
    pub host: Host,
    pub zone: Option<u8>,
    /// The clients' connection, which reconnects by itself.
    pub channel: Channel,
    pub state: Mutex<State>,
}

#[derive(Default)]
pub struct State {
    pub starts: u32,
    /// The operator has asked to remove it, so its process may end for good.
    pub is_leaving: bool,
    /// It starts with `--force-new-cluster`.
    pub is_forced: bool,
    /// Another member has continued without it, so its process must end for good.
    pub is_superseded: bool,
    /// It has no data, so a start may be rejected.
    pub may_fail: bool,
    /// It is never started again.
    pub is_gone: bool,
    /// The next start follows the end of the process immediately.
    is_restarting: bool,
    /// The number of [`KeptDown`] that prevent the next start.
    kept_down: u32,
    /// The member's part of the Raft group, from the last process that got that far.
    pub raft: Option<RaftView>,
    stop: Option<oneshot::Sender<()>>,
}

impl State {
    /// [`State::raft`], unless it is from an earlier process.
    pub fn running_raft(&self) -> Option<&RaftView> {
        self.raft.as_ref().filter(|raft| raft.start == self.starts)
    }
}

/// The process is not started again until this is dropped.
pub struct KeptDown(&'static Node);

impl Drop for KeptDown {
    fn drop(&mut self) {
        self.0.state.lock().kept_down -= 1;
    }
}

pub struct RaftView {
    pub lease: Arc<Lease>,
    pub status: watch::Receiver<GroupStatus>,
    handle: raft_core::Handle,
    /// The value of [`State::starts`] for that process.
    start: u32,
}

impl Node {
    pub fn new(name: String, kind: Kind, host: Host, zone: Option<u8>) -> &'static Self {
        let endpoint = Endpoint::from_shared(format!("http://{}", address(kind, host))).expect("a valid URL");
        let second = Duration::from_secs(1);
        let endpoint =
            endpoint.connect_timeout(second).http2_keep_alive_interval(second).keep_alive_timeout(second);
        let channel = endpoint.keep_alive_while_idle(true).connect_lazy();
        Box::leak(Box::new(Self { name, kind, host, zone, channel, state: Mutex::default() }))
    }

    /// The address for clients.
    pub fn address(&self) -> String {
        address(self.kind, self.host)
    }

    /// Sends an HTTP request, and returns the status code and the body.
    pub async fn exchange(&self, request: &str, body: &str) -> Option<(u16, String)> {
        let head = format!("{request} HTTP/1.1\r\nhost: {}\r\nconnection: close", self.address());
        let (mut stream, mut response) = (TcpStream::connect(self.address()).await.ok()?, String::new());
        let request = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).await.ok()?;
        stream.read_to_string(&mut response).await.ok()?;

        let (head, body) = response.split_once("\r\n\r\n")?;
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        // A connection that a fault has cut can look like one that was closed.
        if length.is_some_and(|length: usize| body.len() < length) {
            return None;
        }
        Some((head.split(' ').nth(1)?.parse().ok()?, body.trim().to_owned()))
    }

    pub fn advertised_peer_url(&self, plan: &Plan) -> String {
        self.advertised_url(plan, PEER_PORT)
    }

    fn advertised_url(&self, plan: &Plan, port: u16) -> String {
        let host = if plan.has_names { self.host.name() } else { self.host.address().to_string() };
        format!("http://{host}:{port}")
    }

    pub fn election_timeout(&self) -> Option<Duration> {
        let state = self.state.lock();
        let raft = state.running_raft().filter(|_| self.host.is_running())?;
        Some(raft.handle.timing(PD_GROUP).election_timeout)
    }

    pub fn is_gone(&self) -> bool {
        self.state.lock().is_gone
    }

    /// Whether the last process has got as far as running the PD group. A store returns errors only from its
    /// start.
    pub fn has_started(&self) -> bool {
        self.state.lock().running_raft().is_some()
    }

    pub fn status(&self) -> Option<GroupStatus> {
        self.state.lock().raft.as_ref().map(|raft| raft.status.borrow().clone())
    }

    /// Asks the process to stop, as `SIGTERM` does.
    pub fn terminate(&self) {
        // The lock is released first, because waking the process may let it run.
        let stop = self.state.lock().stop.take();
        drop(stop);
    }

    pub fn is_terminated(&self) -> bool {
        self.state.lock().stop.is_none()
    }

    /// Runs the process, and starts it again some time after each end. `flags` say where it finds the others.
    pub async fn supervise(&'static self, world: &'static World, mut flags: impl FnMut() -> [String; 2]) {
        while !self.is_gone() {
            self.start(&world.plan, flags());
            let end = loop {
                sleep(SUPERVISION_INTERVAL).await;
                match self.host.end() {
                    _ if self.is_gone() => return,
                    Some(end) => break end,
                    None => {}
                }
            };
            report::note(&self.name, format_args!("the process has ended: {end:?}"));
            if no_crash::is_final(self, &end) {
                self.state.lock().is_gone = true;
                return;
            }
            let _down = world.disturb(self.host, self.host);
            if !std::mem::take(&mut self.state.lock().is_restarting) {
                world.endure(if percent(25) { millis(4_000, 20_000) } else { millis(10, 4_000) }).await;
            }
            while self.state.lock().kept_down > 0 {
                sleep(SUPERVISION_INTERVAL).await;
            }
        }
    }

    /// Ends the process with a crash, or else with `SIGTERM`.
    pub fn keep_down(&'static self, crash: Option<Crash>) -> KeptDown {
        self.state.lock().kept_down += 1;
        if self.host.is_running() {
            self.state.lock().is_restarting = true;
            crash.map_or_else(|| self.terminate(), |crash| self.host.crash(crash));
        }
        KeptDown(self)
    }

    pub fn kill_and_restart(&self) {
        self.state.lock().is_restarting = true;
        self.host.crash(Crash::Kill);
    }

    fn start(&'static self, plan: &'static Plan, flags: [String; 2]) {
        report::note(&self.name, "the process starts");
        let (stop, stopped) = oneshot::channel();
        let earlier = {
            let mut state = self.state.lock();
            state.starts += 1;
            state.stop.replace(stop)
        };
        // Dropping it would wake a task of the dead process.
        std::mem::forget(earlier);
        self.host.start(move || {
            let runtime =
                Builder::new_multi_thread().enable_all().build().map_err(|error| error.to_string())?;
            let result = match self.kind {
                Kind::Member => runtime.block_on(Box::pin(self.run_member(plan, flags, stopped))),
                Kind::Store => runtime.block_on(Box::pin(self.run_store(flags, stopped))),
            };
            runtime.shutdown_background();
            result.map_err(|error| format!("{error:#}"))
        });
    }

    async fn run_member(
        &self,
        plan: &Plan,
        flags: [String; 2],
        stopped: oneshot::Receiver<()>,
    ) -> anyhow::Result<()> {
        let (clients, peers) =
            (format!("http://{}", self.address()), format!("http://{}:{PEER_PORT}", self.host.address()));
        let advertised = [
            format!("--advertise-client-urls={}", self.advertised_url(plan, CLIENT_PORT)),
            format!("--advertise-peer-urls={}", self.advertised_peer_url(plan)),
        ];
        let own =
            ["--name", &self.name, "--data-dir", DATA_DIR, "--client-urls", &clients, "--peer-urls", &peers];
        let flags = Flags::try_parse_from(
            ["pd-server", &flags[0], &flags[1]]
                .into_iter()
                .chain(own)
                .chain(advertised.iter().map(String::as_str)),
        )?;
        let mut config = Config::load(&flags)?;
        config.force_new_cluster = self.state.lock().is_forced;
        if plan.has_mixed_timeouts {
            config.election_interval = one_of([0, 0, 600, 1_000, 2_000]).map(Duration::from_millis);
        }
        let signal = async { stopped.await.or(Ok(())).map(|()| "SIGTERM") };
        let served = pd_server::lifecycle::serve(config, signal, |pd| {
            if let Some((lease, status)) = pd.raft.lease(PD_GROUP).zip(pd.raft.status(PD_GROUP)) {
                let mut state = self.state.lock();
                let view = RaftView { lease, status, handle: pd.raft.clone(), start: state.starts };
                std::mem::forget(state.raft.replace(view));
            }
        });
        served.await.map(drop)
    }

    async fn run_store(&self, flags: [String; 2], stopped: oneshot::Receiver<()>) -> anyhow::Result<()> {
        let own = ["store", &flags[0], &flags[1], "--addr", &self.address(), "--data-dir", DATA_DIR];
        let labels = self.zone.map(|zone| format!("--labels=zone=z{zone}"));
        let mut config = store::Flags::try_parse_from(own.into_iter().chain(labels.as_deref()))?.config()?;
        speed_up(&mut config.tuning);
        Ok(store::Node::serve(config, stopped.map(|_| "SIGTERM")).await?)
    }
}

fn address(kind: Kind, host: Host) -> String {
    format!("{}:{}", host.address(), if kind == Kind::Member { CLIENT_PORT } else { STORE_PORT })
}

/// With these settings, a store elects, splits, reports and truncates logs many times in a run.
fn speed_up(tuning: &mut store::Tuning) {
    (tuning.tick, tuning.heartbeat_ticks, tuning.election_ticks) = (Duration::from_millis(50), 3, 12);
    (tuning.store_heartbeat, tuning.region_heartbeat) = (Duration::from_secs(1), Duration::from_secs(2));
    (tuning.max_peer_down, tuning.stale_peer) = (Duration::from_secs(5), Duration::from_secs(2));
    (tuning.thresholds.split_keys, tuning.thresholds.max_keys) = (12, 18);
    tuning.log_keep = 4 << rand::random_range(0..8);
    tuning.hibernate_regions = false;
}
