//! Watches of etcd's API for tests, and the events that each watch must return. `tests/tests/interfaces/etcd_compare.rs` opens the
//! same watches at PD and at a real etcd.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use proto::mvccpb::{Event, event::EventType};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

use super::EtcdClient;
use super::execution::is_within;
use crate::cluster::TIMEOUT;

/// Pause before a watch is opened again.
const REOPEN_PAUSE: Duration = Duration::from_millis(20);

/// The events of each watch, by its ID.
type EventsByWatch = Arc<Mutex<BTreeMap<i64, Vec<Event>>>>;

/// A stream of watches. A task reads its responses.
pub struct WatchedKeys {
    requests: mpsc::Sender<WatchRequest>,
    /// All responses without events.
    answers: mpsc::UnboundedReceiver<WatchResponse>,
    events: EventsByWatch,
}

impl WatchedKeys {
    pub async fn open(client: &EtcdClient) -> Result<Self> {
        let (requests, asked) = mpsc::channel(16);
        let (send, answers) = mpsc::unbounded_channel();
        let events = EventsByWatch::default();
        // The server sends the response headers only after the first request.
        let (channel, seen) = (client.channel.clone(), Arc::clone(&events));
        tokio::spawn(async move {
            let Ok(stream) = WatchClient::new(channel).watch(ReceiverStream::new(asked)).await else {
                return;
            };
            let mut stream = stream.into_inner();
            while let Some(Ok(mut answer)) = stream.next().await {
                let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
                if answer.created {
                    // The ID may have belonged to another watch before.
                    seen.insert(answer.watch_id, Vec::new());
                }
                if answer.events.is_empty() {
                    let _ = send.send(answer);
                } else {
                    seen.entry(answer.watch_id).or_default().append(&mut answer.events);
                }
            }
        });
        Ok(Self { requests, answers, events })
    }

    /// Opens a watch and returns the response.
    pub async fn create(&mut self, asked: WatchCreateRequest) -> Result<WatchResponse> {
        self.ask(RequestUnion::CreateRequest(asked)).await
    }

    pub async fn cancel(&mut self, watch_id: i64) -> Result<WatchResponse> {
        self.ask(RequestUnion::CancelRequest(WatchCancelRequest { watch_id })).await
    }

    /// Asks for the revision up to which all watches have got their events.
    pub async fn progress(&mut self) -> Result<WatchResponse> {
        self.ask(RequestUnion::ProgressRequest(WatchProgressRequest {})).await
    }

    async fn ask(&mut self, request: RequestUnion) -> Result<WatchResponse> {
        self.requests.send(WatchRequest { request_union: Some(request) }).await?;
        self.answer().await
    }

    /// The next response without events.
    pub async fn answer(&mut self) -> Result<WatchResponse> {
        timeout(TIMEOUT, self.answers.recv()).await?.context("the stream of watches has ended")
    }

    /// The events of a watch so far.
    pub fn events(&self, watch_id: i64) -> Vec<Event> {
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        events.get(&watch_id).cloned().unwrap_or_default()
    }
}

/// A watch that was opened, with etcd's revisions.
#[derive(Clone, Debug)]
pub struct Watched {
    pub id: i64,
    pub asked: WatchCreateRequest,
    /// The first revision whose events it returns.
    pub start: i64,
}

impl Watched {
    /// The events that this watch must return, out of all events of the state.
    fn expected(&self, all: &[Event]) -> Vec<Event> {
        let is_filtered = |event: &Event| {
            self.asked.filters().any(|filter| match filter {
                FilterType::Noput => event.r#type() == EventType::Put,
                FilterType::Nodelete => event.r#type() == EventType::Delete,
            })
        };
        let is_watched = |event: &&Event| {
            let kv = event.kv.clone().unwrap_or_default();
            let is_asked_for = is_within(&self.asked.key, &self.asked.range_end, &kv.key);
            kv.mod_revision >= self.start && is_asked_for && !is_filtered(event)
        };
        let shown = |event: &Event| Event {
            prev_kv: event.prev_kv.clone().filter(|_| self.asked.prev_kv),
            ..event.clone()
        };
        all.iter().filter(is_watched).map(shown).collect()
    }

    /// Compares the events that the watch has returned with those that it must return, out of all events of the state.
    pub fn check(&self, all: &[Event], returned: &[Event]) -> Result<()> {
        let expected = self.expected(all);
        let differs = expected.iter().zip(returned).find(|(expected, event)| expected != event);
        ensure!(
            differs.is_none() && expected.len() == returned.len(),
            "{self:?}: {} events instead of {}, the first other one {differs:?}",
            returned.len(),
            expected.len()
        );
        Ok(())
    }
}

/// Adds the events of a watch to `seen`. When its member fails, the watch is opened again after the last event. This returns
/// only if the member cancels the watch.
pub async fn follow(
    client: EtcdClient,
    mut asked: WatchCreateRequest,
    seen: Arc<Mutex<Vec<Event>>>,
) -> String {
    loop {
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(asked.clone())) };
        let requests = tokio_stream::iter([request]).chain(tokio_stream::pending());
        if let Ok(answers) = WatchClient::new(client.channel.clone()).watch(requests).await {
            let mut answers = answers.into_inner();
            while let Some(Ok(mut answer)) = answers.next().await {
                if answer.canceled {
                    return format!("{asked:?} was cancelled: {answer:?}");
                }
                if let Some(last) = answer.events.last().and_then(|event| event.kv.as_ref()) {
                    asked.start_revision = last.mod_revision + 1;
                }
                seen.lock().unwrap_or_else(PoisonError::into_inner).append(&mut answer.events);
            }
        }
        sleep(REOPEN_PAUSE).await;
    }
}
