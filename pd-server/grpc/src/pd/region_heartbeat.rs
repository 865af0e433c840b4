//! The streams of Region heartbeats, one per store. This is the hot path. Heartbeats are decoded into compact
//! values and sent to the cluster owner in batches. Commands and errors go back on the same stream.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use pd_cluster::metrics::{Metrics, StoreCounts};
use pd_cluster::{Cluster, HeartbeatBatch, LeaderSession, Outbox, Request as Ask, StoreMessage, records};
use pd_front::Policy;
use pd_kv::wall_clock;
use pd_limits::HEARTBEATS_KEPT_MAX;
use proto::RequestWithHeader;
use proto::codec::Undecoded;
use proto::metapb::{NodeState, Region};
use proto::methods::pd as method;
use proto::pdpb::{RegionHeartbeatRequest, RegionHeartbeatResponse};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::backlog::Backlog;
use super::replication_mode::note_recovered;
use super::{conversions, text};
use crate::dispatch::call::{Call, ConnectionState};
use crate::dispatch::header::{self, PdResult};
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{NamedLeader, Never, Normal, Store};

/// Interval of empty messages on a quiet stream, which show both sides that it is alive.
const KEEPALIVE: Duration = Duration::from_secs(60);
/// Interval at which a stream registers for its store again. If a store has two streams, the one that is
/// alive wins in this way.
const REBIND: Duration = Duration::from_secs(60);
/// How long a stream that ends waits until its last heartbeats are processed.
const FINISH_LIMIT: Duration = Duration::from_secs(1);
/// After this many heartbeats in a row, a stream lets other requests go first.
const BURST: usize = 8;
/// No Region reaches this version or `conf_ver`, which takes a change per millisecond for 30 years. Once
/// accepted, such an epoch would make all true reports for its keys stale.
const EPOCH_MAX: u64 = 1 << 40;

type Heartbeat = Undecoded<RegionHeartbeatRequest>;

pub fn register(rpcs: &mut Rpcs) {
    rpcs.bidi_stream(
        method::RegionHeartbeat.undecoded(),
        Policy::new(Store, NamedLeader, Never, Normal),
        serve,
    );
}

/// Serves one stream until the store closes it, sends something invalid, or this member loses leadership.
async fn serve(
    call: Call,
    request: Request<Streaming<Heartbeat>>,
) -> RpcResult<BoxStream<RegionHeartbeatResponse>> {
    let session = call.leader().open_stream().await?;
    let (outbox, messages, broken) = Outbox::new();
    let reader = CancellationToken::new();
    let (end, ended) = oneshot::channel();
    let reading = HeartbeatReader {
        connection: ConnectionState::of(&call),
        session: Arc::clone(&session),
        outbox,
        bound: None,
        metrics: Arc::clone(&call.services().metrics),
        counts: Arc::default(),
        backlog: Backlog::default(),
    };
    tokio::spawn(reading.run(request.into_inner(), end, reader.clone()));
    let sender = CommandSender {
        call,
        session,
        messages,
        broken,
        ended: Some(ended),
        end: None,
        keepalive: Instant::now() + KEEPALIVE,
        over: false,
        _reader: reader.drop_guard(),
    };
    Ok(Response::new(Box::pin(stream::unfold(sender, CommandSender::next))))
}

/// How the receiving side ends the stream: normally, or with an error.
type StreamEnd = PdResult<()>;

/// The receiving side of a stream.
struct HeartbeatReader {
    connection: Arc<ConnectionState>,
    session: Arc<LeaderSession>,
    outbox: Outbox,
    /// The store that gets its commands on this stream, and when the stream registers for it again.
    bound: Option<(u64, Instant)>,
    metrics: Arc<Metrics>,
    /// Those of that store.
    counts: Arc<StoreCounts>,
    backlog: Backlog,
}

impl HeartbeatReader {
    async fn run(
        mut self,
        mut messages: Streaming<Heartbeat>,
        end: oneshot::Sender<StreamEnd>,
        gone: CancellationToken,
    ) {
        let ended = tokio::select! {
            ended = self.read(&mut messages) => Some(ended),
            () = gone.cancelled() => None,
        };
        self.finish().await;
        if let Some((store, _)) = self.bound
            && let Ok(cluster) = self.session.cluster()
        {
            cluster.notify(Ask::StreamClosed { store, outbox: self.outbox.clone() }).await;
        }
        if let Some(ended) = ended {
            let _ = end.send(ended);
        }
    }

    async fn read(&mut self, messages: &mut Streaming<Heartbeat>) -> StreamEnd {
        loop {
            // Wait for a heartbeat. If some are already waiting for the owner, also wait for room in its
            // queue.
            let first = if self.backlog.is_empty() {
                self.next(messages).await
            } else {
                let cluster = self.session.cluster().map_err(|_| header::not_leader())?;
                let full = self.backlog.len() >= HEARTBEATS_KEPT_MAX;
                tokio::select! {
                    biased;
                    room = cluster.heartbeats().reserve() => {
                        let permit = room.map_err(|_| header::not_leader())?;
                        permit.send(self.batch(None));
                        continue;
                    }
                    first = messages.next(), if !full => first,
                }
            };
            let (mut next, mut taken, now) = (first, 0, Instant::now());
            let now_s = wall_clock::now_ms() / 1_000;
            let ended: StreamEnd = loop {
                // If the store closed its side, it expects the status "EOF". If the connection broke, nobody
                // receives the status.
                let Some(Ok(undecoded)) = next else { break Err(Status::unknown("EOF").into()) };
                let mut message = RegionHeartbeatRequest::default();
                if let Err(error) = undecoded.merge_into(&mut message) {
                    break Err(Status::unknown(error.to_string()).into());
                }
                match self.accepts(&message, now).await {
                    Ok(true) => {
                        self.count_age(&message, now_s);
                        note_recovered(&self.session, &message);
                        self.backlog.push(conversions::report_from_wire(message));
                    }
                    Ok(false) => {}
                    Err(refusal) => break Err(refusal),
                }
                // Heartbeats that are dropped or replace older ones count too, so that every round ends.
                taken += 1;
                if taken.max(self.backlog.len()) >= HEARTBEATS_KEPT_MAX {
                    break Ok(());
                }
                if taken == BURST
                    && let Ok(cluster) = self.session.cluster()
                {
                    cluster.heartbeat_bursts.turn().await;
                }
                match messages.next().now_or_never() {
                    Some(more) => next = more,
                    None => break Ok(()),
                }
            };
            self.forward_backlog();
            ended?;
        }
    }

    /// Waits for the next heartbeat. If all Regions of a store are idle, the first one comes only after a
    /// minute. So that the store gets commands before, its store heartbeats on the same connection also
    /// register the stream.
    async fn next(&mut self, messages: &mut Streaming<Heartbeat>) -> Option<Result<Heartbeat, Status>> {
        if self.bound.is_none() {
            let store = tokio::select! {
                biased;
                first = messages.next() => return first,
                store = self.connection.store() => store,
            };
            if let Ok(cluster) = self.session.cluster() {
                // The first heartbeat registers the stream again, because only then it is certain whose
                // stream this is.
                self.bound = Some((store, Instant::now()));
                let outbox = self.outbox.clone();
                cluster.notify(Ask::StreamBound { store, outbox, is_certain: false }).await;
            }
        }
        messages.next().await
    }

    /// Whether this heartbeat goes to the owner. An error ends the stream.
    async fn accepts(&mut self, message: &RegionHeartbeatRequest, now: Instant) -> PdResult<bool> {
        self.session.check_cluster_id(message.cluster_id()).map_err(header::wrong_cluster)?;
        let store = message.leader.as_ref().map_or(0, |leader| leader.store_id);
        // Most heartbeats come from the store for which the stream is registered, and need no lookup.
        if self.bound.is_none_or(|(bound, until)| bound != store || now >= until) {
            let cluster = self.session.cluster()?;
            if !knows(&cluster, store)? {
                return Ok(false);
            }
            self.bind(&cluster, store, now).await;
        }
        if let Some(what) = malformed(message) {
            self.reject(what, message).await;
            return Ok(false);
        }
        Ok(true)
    }

    /// A heartbeat's interval ends when its store creates it, in seconds since 1970.
    fn count_age(&self, message: &RegionHeartbeatRequest, now_s: u64) {
        if let Some(interval) = message.interval.filter(|interval| interval.end_timestamp > 0) {
            let age = Duration::from_secs(now_s.saturating_sub(interval.end_timestamp));
            self.counts.region_heartbeat_ages.record_time(age, 1);
        }
    }

    /// Registers the stream for this store.
    async fn bind(&mut self, cluster: &Cluster, store: u64, now: Instant) {
        self.counts = self.metrics.stores.of(store);
        let former = self.bound.replace((store, now + REBIND));
        if let Some((former, _)) = former.filter(|(former, _)| *former != store) {
            cluster.notify(Ask::StreamClosed { store: former, outbox: self.outbox.clone() }).await;
        }
        let outbox = self.outbox.clone();
        cluster.notify(Ask::StreamBound { store, outbox, is_certain: true }).await;
    }

    async fn reject(&self, what: &str, message: &RegionHeartbeatRequest) {
        let leader = message.leader.as_ref().map(records::peer).unwrap_or_default();
        let printed = Printed(message);
        let reason = format!("invalid request {what}, {printed}");
        self.outbox.send(StoreMessage::Refused { leader, reason }).await;
    }

    /// Sends the last batch. Waits until the owner has processed it, so that its errors are sent before the
    /// stream ends.
    async fn finish(&mut self) {
        let Ok(cluster) = self.session.cluster() else { return };
        let (handled, done) = oneshot::channel();
        let batch = self.batch(Some(handled));
        let all = async {
            if cluster.heartbeats().send(batch).await.is_ok() {
                let _ = done.await;
            }
        };
        let _ = tokio::time::timeout(FINISH_LIMIT, all).await;
    }

    fn batch(&mut self, handled: Option<oneshot::Sender<()>>) -> HeartbeatBatch {
        HeartbeatBatch { outbox: self.outbox.clone(), reports: self.backlog.take(), handled }
    }

    /// Sends the batch to the owner if there is room. Otherwise keeps it, and newer heartbeats then replace
    /// older ones of the same Region.
    fn forward_backlog(&mut self) {
        if self.backlog.is_empty() {
            return;
        }
        if let Ok(cluster) = self.session.cluster()
            && let Ok(permit) = cluster.heartbeats().try_reserve()
        {
            permit.send(self.batch(None));
        } else {
            self.backlog.keep_newest();
        }
    }
}

/// Whether heartbeats of this store are accepted. An unknown store ends the stream, and those of a removed
/// store are ignored.
fn knows(cluster: &Cluster, store: u64) -> Result<bool, Status> {
    match cluster.stores().table.get(&store) {
        Some(record) => Ok(record.meta.node_state() != NodeState::Removed),
        None => Err(Status::unknown(format!("invalid store ID {store}, not found"))),
    }
}

/// The part that makes a heartbeat invalid.
fn malformed(message: &RegionHeartbeatRequest) -> Option<&'static str> {
    if message.region.as_ref().is_none_or(|region| region.id == 0) {
        return Some("region");
    }
    if message.leader.as_ref().is_none_or(|leader| leader.id == 0) {
        return Some("leader");
    }
    message.region.as_ref().is_some_and(has_impossible_epoch).then_some("region epoch")
}

pub(super) fn has_impossible_epoch(region: &Region) -> bool {
    region.region_epoch.is_some_and(|epoch| epoch.version.max(epoch.conf_ver) > EPOCH_MAX)
}

/// Prints a heartbeat in error texts.
struct Printed<'a>(&'a RegionHeartbeatRequest);

impl std::fmt::Display for Printed<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let empty = Region::default();
        let region = self.0.region.as_ref().unwrap_or(&empty);
        write!(f, "{}region:<{}> ", text::HeaderText(self.0.header.as_ref()), text::RegionText(region))?;
        match &self.0.leader {
            Some(leader) => write!(f, "leader:<{}> ", text::PeerText(leader)),
            None => Ok(()),
        }
    }
}

/// The sending side of a stream.
struct CommandSender {
    call: Call,
    session: Arc<LeaderSession>,
    messages: mpsc::Receiver<StoreMessage>,
    broken: CancellationToken,
    ended: Option<oneshot::Receiver<StreamEnd>>,
    end: Option<StreamEnd>,
    keepalive: Instant,
    over: bool,
    _reader: DropGuard,
}

impl CommandSender {
    async fn next(mut self) -> Option<(Result<RegionHeartbeatResponse, Status>, Self)> {
        if self.over {
            return None;
        }
        let cluster_id = self.session.cluster_id;
        loop {
            // After the receiving side has ended, the remaining messages are still sent.
            if self.end.is_some() {
                if let Ok(message) = self.messages.try_recv() {
                    return Some((Ok(conversions::message_to_wire(cluster_id, message)), self));
                }
                self.over = true;
                let refusal = self.end.take()?.err()?;
                let last = header::respond_unconfirmed(&self.call, cluster_id, Err(refusal));
                return Some((last.map(Response::into_inner), self));
            }
            let ended = async {
                match &mut self.ended {
                    Some(ended) => ended.await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = self.session.ended() => {
                    self.over = true;
                    return Some((Err(header::not_leader()), self));
                }
                () = self.broken.cancelled() => {
                    self.over = true;
                    return Some((Err(Status::unavailable("the store does not read this stream: open a new one")), self));
                }
                end = ended => {
                    self.ended = None;
                    self.end = Some(end.unwrap_or(Ok(())));
                }
                // If all senders are gone, this branch is disabled, and the end of the receiving side
                // follows.
                Some(message) = self.messages.recv() => {
                    self.keepalive = Instant::now() + KEEPALIVE;
                    return Some((Ok(conversions::message_to_wire(cluster_id, message)), self));
                }
                () = tokio::time::sleep_until(self.keepalive) => {
                    self.keepalive = Instant::now() + KEEPALIVE;
                    let header = Some(header::header(cluster_id));
                    return Some((Ok(RegionHeartbeatResponse { header, ..Default::default() }), self));
                }
            }
        }
    }
}
