//! `etcdserverpb.Watch`: many watches on one stream. Each member serves them from the state that it has
//! applied, so they go on while the leader changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use futures::stream::{self, Fuse, FuturesUnordered, StreamExt};
use pd_front::ResponseGuards;
use pd_kv::state::{Event, EventKind, KeyRange, KvError, Revision, Watch, WatchBatch, WatchPosition};
use pd_limits::{Memory, WATCHES_PER_CALL_MAX};
use pd_member::pd::Pd;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use proto::methods::watch as method;
use proto::mvccpb;
use tokio::time::{Instant, Interval, interval_at, sleep};
use tokio_util::sync::CancellationToken;
use tonic::codegen::BoxStream;
use tonic::{Request, Status, Streaming};

use super::{errors, header, policy};
use crate::dispatch::call::Call;
use crate::dispatch::poll_on_wake::PollOnWake;
use crate::dispatch::response_memory::guarded_stream;
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{Keys, NamedLeader, Never, Normal};
use crate::ranges::signed;
use crate::watches::{self, EventReader, WatchPermit};

/// Largest part of a batch for a watch that asks for fragments, in bytes. This is etcd's limit for requests.
const FRAGMENT_BYTES_MAX: usize = 3 << 19;
/// Interval at which a watch without events learns the revision, if it asks for that. This is etcd's default.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Interval of the checks whether all watches have got their events, after a client has asked for their
/// progress.
const PROGRESS_PAUSE: Duration = Duration::from_millis(50);
/// Metadata of clients that require a leader.
const HAS_LEADER: &str = "hasleader";
/// The ID in a response that belongs to no watch, or to all of them.
const NO_WATCH: i64 = -1;

pub fn register(rpcs: &mut Rpcs) {
    rpcs.bidi_stream(method::Watch, policy(Keys, NamedLeader, Never, Normal), watch);
}

async fn watch(call: Call, request: Request<Streaming<WatchRequest>>) -> RpcResult<BoxStream<WatchResponse>> {
    let leaderless: BoxFuture<'static, ()> = match request.metadata().contains_key(HAS_LEADER) {
        true => Box::pin(call.services().leader_contact.clone().lost()),
        false => Box::pin(pending()),
    };
    let memory = ResponseGuards::default();
    let stream = WatchStream {
        pd: Arc::clone(&call.services().pd),
        reader: EventReader::new(call, memory.clone()),
        requests: PollOnWake::new(request.into_inner()).fuse(),
        progress: interval_at(Instant::now() + PROGRESS_INTERVAL, PROGRESS_INTERVAL),
        progress_asked: false,
        open: BTreeMap::new(),
        compacted_ids: BTreeSet::new(),
        next_id: 0,
        waiting: FuturesUnordered::new(),
        responses: VecDeque::new(),
    };
    let responses = stream::unfold(Some((Box::new(stream), leaderless)), |state| async move {
        let (mut stream, mut leaderless) = state?;
        // This also ends a stream whose read of events waits for a hung disk.
        let response = tokio::select! {
            response = stream.next() => response,
            () = &mut leaderless => Err(errors::no_leader(())),
        };
        // The stream ends after an error.
        let state = response.is_ok().then_some((stream, leaderless));
        Some((response, state))
    });
    Ok(guarded_stream(PollOnWake::new(Box::pin(responses)), memory))
}

/// All watches of one call.
struct WatchStream {
    pd: Arc<Pd>,
    reader: EventReader,
    requests: Fuse<PollOnWake<Streaming<WatchRequest>>>,
    progress: Interval,
    /// The client has asked for the progress of all watches, and has no response yet.
    progress_asked: bool,
    open: BTreeMap<i64, OpenWatch>,
    /// IDs of watches that have ended because of a compaction. As in etcd, an ID stays in use until the
    /// client cancels the watch. The smallest ones are forgotten above [`WATCHES_PER_CALL_MAX`].
    compacted_ids: BTreeSet<i64>,
    next_id: i64,
    /// Each watch waits here for events. None is read before the client has taken the former responses.
    waiting: FuturesUnordered<BoxFuture<'static, ReadyWatch>>,
    responses: VecDeque<WatchResponse>,
}

struct OpenWatch {
    filters: Vec<EventKind>,
    /// The client accepts a batch in several messages.
    fragment: bool,
    progress_notify: bool,
    /// Without events since the last report of the progress.
    is_quiet: bool,
    position: WatchPosition,
    /// The revision at which the client would resume: the start of the watch, or the one after its last
    /// events.
    resumes_at: Revision,
    cancelled: CancellationToken,
    _permit: WatchPermit,
}

impl OpenWatch {
    /// Whether an announced revision may be reported as progress. A client resumes after it, so it would miss
    /// events if the watch had unread ones, and repeat events if it is further already. That happens at a
    /// member that lags, and because watches can read a revision before it is announced.
    fn is_at(&self, revision: Revision) -> bool {
        self.position.has_returned(revision) && revision.next() >= self.resumes_at
    }
}

/// A watch that has events or was cancelled.
struct ReadyWatch {
    id: i64,
    watch: Box<Watch>,
    /// Size of the next revision with events, in bytes. `None` if the watch was cancelled.
    next_revision_bytes: Option<Result<usize, KvError>>,
}

impl WatchStream {
    /// The next response. As in etcd, the watches continue after the client's last request.
    async fn next(&mut self) -> Result<WatchResponse, Status> {
        loop {
            if let Some(response) = self.responses.pop_front() {
                return Ok(response);
            }
            let progress_pause = OptionFuture::from(self.progress_asked.then(|| sleep(PROGRESS_PAUSE)));
            tokio::select! {
                Some(request) = self.requests.next() => {
                    let request = request?;
                    self.reader.call().throttle(1).await?;
                    self.handle(request);
                }
                Some(ready) = self.waiting.next() => self.read(ready).await?,
                _ = self.progress.tick() => self.notify_progress(),
                Some(()) = progress_pause => {}
            }
            if self.progress_asked
                && let Some(revision) = self.delivered_to_all()
            {
                self.progress_asked = false;
                let response = self.response(NO_WATCH, revision);
                self.responses.push_back(response);
            }
        }
    }

    fn handle(&mut self, request: WatchRequest) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(asked)) => self.create(&asked),
            Some(RequestUnion::CancelRequest(asked)) => {
                let open = self.open.remove(&asked.watch_id);
                if let Some(open) = &open {
                    open.cancelled.cancel();
                }
                if open.is_some() || self.compacted_ids.remove(&asked.watch_id) {
                    let response = self.response(asked.watch_id, self.pd.kv.revision());
                    self.responses.push_back(WatchResponse { canceled: true, ..response });
                }
            }
            Some(RequestUnion::ProgressRequest(_)) => self.progress_asked = true,
            None => {}
        }
    }

    fn create(&mut self, asked: &WatchCreateRequest) {
        let revision = self.pd.kv.revision();
        let (id, response) = match self.open(asked, revision) {
            Ok(id) => (id, WatchResponse::default()),
            Err(WatchRejection::Compacted { id, start }) => {
                // As in etcd, the watch is created first, and then cancelled.
                let created = WatchResponse { created: true, ..self.response(id, revision) };
                self.responses.push_back(created);
                return self.cancel_compacted(id, start);
            }
            Err(WatchRejection::Invalid(reason)) => {
                (NO_WATCH, WatchResponse { canceled: true, cancel_reason: reason, ..Default::default() })
            }
        };
        let header = Some(header(&self.pd, revision));
        self.responses.push_back(WatchResponse { header, watch_id: id, created: true, ..response });
    }

    /// Opens a watch. `newest` is the revision after which a watch without a start begins.
    fn open(&mut self, asked: &WatchCreateRequest, newest: Revision) -> Result<i64, WatchRejection> {
        // An empty key stands for the smallest one.
        let key = if asked.key.is_empty() { b"\0"[..].into() } else { asked.key.clone() };
        let range = KeyRange::from_etcd(key, asked.range_end.clone());
        if range.end.as_ref().is_some_and(|end| *end <= range.start) {
            return Err(WatchRejection::Invalid("mvcc: watcher range is empty".to_owned()));
        }
        if self.open.len() >= WATCHES_PER_CALL_MAX {
            let reason = format!("this stream already has the maximum of {WATCHES_PER_CALL_MAX} watches");
            return Err(WatchRejection::Invalid(reason));
        }
        let id = match asked.watch_id {
            0 => self.free_id(),
            id if self.has(id) => {
                let reason = "mvcc: duplicate watch ID provided on the WatchStream";
                return Err(WatchRejection::Invalid(reason.to_owned()));
            }
            id => id,
        };
        let permit = watches::admit(self.reader.call(), &range);
        let permit = permit.map_err(|rejected| WatchRejection::Invalid(rejected.message().to_owned()))?;
        let start = u64::try_from(asked.start_revision).ok().filter(|start| *start > 0);
        let watch = match self.pd.kv.watch(range, Some(start.map_or(newest.next(), Revision))) {
            Ok(watch) => watch.with_prev_kv(asked.prev_kv),
            Err(KvError::Compacted { compacted, .. }) => {
                return Err(WatchRejection::Compacted { id, start: compacted });
            }
            Err(error) => return Err(WatchRejection::Invalid(error.to_string())),
        };
        let filter = |filter: FilterType| match filter {
            FilterType::Noput => EventKind::Put,
            FilterType::Nodelete => EventKind::Delete,
        };
        let open = OpenWatch {
            filters: asked.filters().map(filter).collect(),
            fragment: asked.fragment,
            progress_notify: asked.progress_notify,
            is_quiet: true,
            position: watch.position(),
            resumes_at: watch.next_revision(),
            cancelled: CancellationToken::new(),
            _permit: permit,
        };
        self.wait(id, Box::new(watch), open.cancelled.clone());
        self.open.insert(id, open);
        Ok(id)
    }

    /// Whether an ID is in use.
    fn has(&self, id: i64) -> bool {
        self.open.contains_key(&id) || self.compacted_ids.contains(&id)
    }

    fn free_id(&mut self) -> i64 {
        while self.has(self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Waits for the next events of a watch.
    fn wait(&self, id: i64, mut watch: Box<Watch>, cancelled: CancellationToken) {
        self.waiting.push(Box::pin(async move {
            let next_revision_bytes = cancelled.run_until_cancelled(watch.ready()).await;
            ReadyWatch {
                id,
                watch,
                next_revision_bytes: next_revision_bytes.filter(|_| !cancelled.is_cancelled()),
            }
        }));
    }

    /// Reads the events of a watch when there is memory for them.
    async fn read(&mut self, ready: ReadyWatch) -> Result<(), Status> {
        let ReadyWatch { id, mut watch, next_revision_bytes } = ready;
        let read = match next_revision_bytes {
            None => return Ok(()),
            Some(Err(error)) => Err(error),
            // After `UNAVAILABLE`, a client opens the watch again and continues where it stopped.
            Some(Ok(bytes)) => {
                let read = self.reader.read(&mut watch, bytes).await;
                read.map_err(|full| Status::unavailable(full.message()))?
            }
        };
        match read {
            Ok(read) => {
                if let Some((batch, memory)) = read {
                    self.push_events(id, batch, memory);
                }
                if let Some(open) = self.open.get(&id) {
                    self.wait(id, watch, open.cancelled.clone());
                }
            }
            Err(KvError::Compacted { compacted, .. }) => {
                self.open.remove(&id);
                self.cancel_compacted(id, compacted);
            }
            Err(error) => return Err(errors::of_state(error)),
        }
        Ok(())
    }

    fn push_events(&mut self, id: i64, batch: WatchBatch, memory: Memory) {
        let Some(open) = self.open.get_mut(&id) else { return };
        let mut events = batch.events;
        events.retain(|event| !open.filters.contains(&event.kind));
        if events.is_empty() {
            return;
        }
        open.is_quiet = false;
        open.resumes_at = batch.revision.next();
        let most = if open.fragment { FRAGMENT_BYTES_MAX } else { usize::MAX };
        self.reader.keep(memory);
        let mut events = events.into_iter().peekable();
        while events.peek().is_some() {
            let mut bytes = 0;
            let part = std::iter::from_fn(|| {
                let next = events.next_if(|event| bytes == 0 || bytes + event.bytes() <= most)?;
                bytes += next.bytes().max(1);
                Some(to_event(next))
            });
            let part: Vec<_> = part.collect();
            let response = self.response(id, batch.revision);
            let fragment = events.peek().is_some();
            self.responses.push_back(WatchResponse { events: part, fragment, ..response });
        }
    }

    fn cancel_compacted(&mut self, id: i64, start: Revision) {
        self.compacted_ids.insert(id);
        if self.compacted_ids.len() > WATCHES_PER_CALL_MAX {
            self.compacted_ids.pop_first();
        }
        let response = self.response(id, self.pd.kv.revision());
        let cancel_reason = errors::COMPACTED.to_owned();
        let compact_revision = signed(start.0);
        self.responses.push_back(WatchResponse {
            canceled: true,
            compact_revision,
            cancel_reason,
            ..response
        });
    }

    /// The newest revision whose events all watches have returned. `None` while one of them is behind it or
    /// ahead of it.
    fn delivered_to_all(&self) -> Option<Revision> {
        let revision = self.pd.kv.announced().borrow().revision;
        self.open.values().all(|open| open.is_at(revision)).then_some(revision)
    }

    /// Reports the revision for watches that ask for it and had no events for a while.
    fn notify_progress(&mut self) {
        let revision = self.pd.kv.announced().borrow().revision;
        let mut due = Vec::new();
        for (id, open) in &mut self.open {
            if open.progress_notify && open.is_quiet && open.is_at(revision) {
                due.push(*id);
            }
            open.is_quiet = true;
        }
        for id in due {
            let response = self.response(id, revision);
            self.responses.push_back(response);
        }
    }

    fn response(&self, watch_id: i64, revision: Revision) -> WatchResponse {
        WatchResponse { header: Some(header(&self.pd, revision)), watch_id, ..WatchResponse::default() }
    }
}

/// Why a watch was not opened.
enum WatchRejection {
    /// The history starts after the requested revision.
    Compacted {
        id: i64,
        start: Revision,
    },
    Invalid(String),
}

fn to_event(event: Event) -> mvccpb::Event {
    let kind = match event.kind {
        EventKind::Put => mvccpb::event::EventType::Put,
        EventKind::Delete => mvccpb::event::EventType::Delete,
    };
    mvccpb::Event { r#type: kind.into(), kv: Some(event.kv.into()), prev_kv: event.prev_kv.map(Into::into) }
}
