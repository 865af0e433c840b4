//! Server-sent events: first all data, then only changes, at most once per second.
//!
//! Nothing is buffered for a slow client. Its next events are created when there is room for them, from the
//! newest snapshot and the revision that was last sent. A client that does not read for 5 s gets the event
//! `resync` and then all data again.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use api::ApiError;
use axum::body::Body;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

use crate::query::{BadParameter, Query};
use crate::response;
use crate::snapshot::{Snapshot, Topic};
use crate::snapshot_poller::{SnapshotPoller, WatchGuard};

/// Most open streams per member. Each open page has one. Further pages must poll instead.
pub const STREAMS_MAX: usize = 64;
/// The intervals and timeouts of a stream.
const TIMEOUTS: StreamTimeouts = StreamTimeouts {
    heartbeat: Duration::from_secs(10),
    slow: Duration::from_secs(5),
    gone: Duration::from_secs(60),
};
/// Interval, in milliseconds, at which a page without a stream should poll.
const POLL_MS: u64 = 10_000;

pub struct Streams {
    places: Arc<Semaphore>,
    /// Distinguishes the revisions of this process from those of earlier ones.
    process_tag: u64,
}

/// The parameters of a stream.
#[derive(Debug)]
pub struct StreamRequest {
    topics: Vec<Topic>,
    /// ID of the last event that the client received.
    last: Option<String>,
}

impl StreamRequest {
    pub fn read(query: Option<&str>, headers: &HeaderMap) -> Result<Self, BadParameter> {
        let query = Query::read(query, &["topics", "last_event_id"])?;
        let mut topics = Vec::new();
        for name in query.text("topics").unwrap_or_default().split(',').filter(|name| !name.is_empty()) {
            let known = Topic::ALL.into_iter().find(|topic| topic.name() == name);
            let all = || Topic::ALL.map(Topic::name).join(", ");
            let topic = known.ok_or_else(|| {
                BadParameter::new("topics", format!("there is no topic {name:?}; topics are {}", all()))
            })?;
            topics.push(topic);
        }
        if topics.is_empty() {
            topics.extend(Topic::ALL);
        }
        topics.sort_unstable();
        topics.dedup();
        let header = headers.get(HeaderName::from_static("last-event-id"));
        let last = header.and_then(|value| value.to_str().ok()).or_else(|| query.text("last_event_id"));
        Ok(Self { topics, last: last.filter(|last| !last.is_empty()).map(str::to_owned) })
    }
}

impl Streams {
    /// `process_tag` must be a number that no earlier process on this member had.
    pub fn new(process_tag: u64) -> Self {
        Self { places: Arc::new(Semaphore::new(STREAMS_MAX)), process_tag }
    }

    pub fn open(&self) -> usize {
        STREAMS_MAX - self.places.available_permits()
    }

    /// Starts a stream, or returns an error if too many are open.
    pub fn begin(&self, poller: &Arc<SnapshotPoller>, wanted: StreamRequest) -> Response<Body> {
        let Ok(place) = Arc::clone(&self.places).try_acquire_owned() else {
            let text = format!("{STREAMS_MAX} streams are open; ask each {} s instead", POLL_MS / 1_000);
            let error = ApiError::new("TOO_MANY_STREAMS", text).retry_after_ms(POLL_MS);
            return response::error(StatusCode::SERVICE_UNAVAILABLE, &error);
        };
        let (snapshots, awake) = poller.follow();
        // The channel holds one item, because the next one is created only when there is room for it.
        let (out, body) = mpsc::channel(1);
        let sent = wanted.last.as_deref().and_then(|last| self.revision(last));
        let forgotten = wanted.last.is_some() && sent.is_none();
        let pump = Pump {
            snapshots,
            out,
            topics: wanted.topics,
            process_tag: self.process_tag,
            sent,
            forgotten,
            pace: TIMEOUTS,
        };
        tokio::spawn(pump.run(place, awake));
        let mut response = Response::new(Body::from_stream(ReceiverStream::new(body).map(Ok::<_, !>)));
        let kind = HeaderValue::from_static("text/event-stream; charset=utf-8");
        response.headers_mut().insert(CONTENT_TYPE, kind);
        // Proxies that buffer responses would break the stream.
        response
            .headers_mut()
            .insert(HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"));
        response
    }

    /// The revision in an event ID, if this process created the ID.
    fn revision(&self, id: &str) -> Option<u64> {
        let (process_tag, revision) = id.split_once('-')?;
        (u64::from_str_radix(process_tag, 16) == Ok(self.process_tag)).then(|| revision.parse().ok())?
    }
}

/// The intervals and timeouts of a stream.
#[derive(Clone, Copy, Debug)]
struct StreamTimeouts {
    /// Interval of comments, which show both sides that the connection is alive.
    heartbeat: Duration,
    /// A client that does not read for this long gets all data again.
    slow: Duration,
    /// A client that does not read for this long is disconnected, to free its permit.
    gone: Duration,
}

struct Pump {
    snapshots: watch::Receiver<Arc<Snapshot>>,
    out: mpsc::Sender<Bytes>,
    topics: Vec<Topic>,
    process_tag: u64,
    /// Everything up to this revision was sent.
    sent: Option<u64>,
    /// The server no longer knows what data the client has. The next event is `resync`: the client must drop
    /// its data.
    forgotten: bool,
    pace: StreamTimeouts,
}

impl Pump {
    /// Runs until the client disconnects.
    async fn run(mut self, place: OwnedSemaphorePermit, awake: WatchGuard) {
        let mut said_at = Instant::now();
        // A comment that is sent immediately. It shows the client an open stream before there is a snapshot.
        let mut hello = Some(Bytes::from_static(b":\n\n"));
        loop {
            let since = Instant::now();
            let sender = self.out.clone();
            let Ok(Ok(permit)) = timeout(self.pace.gone, sender.reserve()).await else { break };
            if since.elapsed() > self.pace.slow {
                (self.sent, self.forgotten) = (None, true);
            }
            let events = match hello.take() {
                Some(hello) => Some(hello),
                None => self.events(),
            };
            if let Some(events) = events {
                permit.send(events);
                said_at = Instant::now();
                continue;
            }
            if said_at.elapsed() >= self.pace.heartbeat {
                permit.send(Bytes::from_static(b":\n\n"));
                said_at = Instant::now();
                continue;
            }
            drop(permit);
            tokio::select! {
                changed = self.snapshots.changed() => if changed.is_err() { break },
                () = tokio::time::sleep_until(said_at + self.pace.heartbeat) => {}
                () = self.out.closed() => break,
            }
        }
        drop((place, awake));
    }

    /// The changes in the newest snapshot that the client does not have yet.
    fn events(&mut self) -> Option<Bytes> {
        let snapshot = Arc::clone(&self.snapshots.borrow_and_update());
        if snapshot.revision == 0 {
            return None;
        }
        if self.sent.is_some_and(|sent| !snapshot.reaches_back_to(sent)) {
            (self.sent, self.forgotten) = (None, true);
        }
        if self.sent == Some(snapshot.revision) {
            return None;
        }
        let mut text = String::new();
        if std::mem::take(&mut self.forgotten) {
            text.push_str("event: resync\ndata: {}\n\n");
        }
        let mut data = String::new();
        for topic in &self.topics {
            data.clear();
            if snapshot.write(*topic, self.sent, &mut data) {
                // Only the last event has the ID. If the connection breaks before it, the client reconnects
                // with the previous ID and gets all these events again.
                let _ = write!(text, "event: {}\ndata: {data}\n\n", topic.name());
            }
        }
        // Insert the ID before the blank line that ends the last event.
        let id = format!("id: {:x}-{}\n\n", self.process_tag, snapshot.revision);
        if text.ends_with("\n\n") {
            text.truncate(text.len() - 1);
            text.push_str(&id);
        }
        self.sent = Some(snapshot.revision);
        Some(Bytes::from(text)).filter(|text| !text.is_empty())
    }
}

#[cfg(test)]
#[path = "stream_tests.rs"]
mod tests;
