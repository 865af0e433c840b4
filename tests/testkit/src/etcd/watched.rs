//! Clients that collect the events of watches of etcd's API.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use proto::mvccpb::Event;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

use super::EtcdClient;
use crate::cluster::TIMEOUT;

/// Pause before a watch is opened again.
const REOPEN_PAUSE: Duration = Duration::from_millis(20);

/// The events of each watch, by its ID.
type EventsByWatch = Arc<Mutex<BTreeMap<i64, Vec<Event>>>>;

/// A stream of watches. A task reads its responses.
pub struct WatchedKeys {
    requests: mpsc::Sender<WatchRequest>,
    /// All responses without events.
    responses: mpsc::UnboundedReceiver<WatchResponse>,
    events: EventsByWatch,
}

impl WatchedKeys {
    pub async fn open(client: &EtcdClient) -> Result<Self> {
        let (requests, asked) = mpsc::channel(16);
        let (send, responses) = mpsc::unbounded_channel();
        let events = EventsByWatch::default();
        // The server sends the response headers only after the first request.
        let (channel, seen) = (client.channel.clone(), Arc::clone(&events));
        tokio::spawn(async move {
            let Ok(stream) = WatchClient::new(channel).watch(ReceiverStream::new(asked)).await else {
                return;
            };
            let mut stream = stream.into_inner();
            while let Some(Ok(mut response)) = stream.next().await {
                let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
                if response.created {
                    // The ID may have belonged to another watch before.
                    seen.insert(response.watch_id, Vec::new());
                }
                if response.events.is_empty() {
                    let _ = send.send(response);
                } else {
                    seen.entry(response.watch_id).or_default().append(&mut response.events);
                }
            }
        });
        Ok(Self { requests, responses, events })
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
        self.respond().await
    }

    /// The next response without events.
    pub async fn respond(&mut self) -> Result<WatchResponse> {
        timeout(TIMEOUT, self.responses.recv()).await?.context("the stream of watches has ended")
    }

    /// The events of a watch so far.
    pub fn events(&self, watch_id: i64) -> Vec<Event> {
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        events.get(&watch_id).cloned().unwrap_or_default()
    }
}

/// Adds the events of a watch to `seen`. When its member fails, the watch is opened again after the last
/// event. This returns only if the member cancels the watch.
pub async fn follow(
    client: EtcdClient,
    mut asked: WatchCreateRequest,
    seen: Arc<Mutex<Vec<Event>>>,
) -> String {
    loop {
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(asked.clone())) };
        let requests = tokio_stream::iter([request]).chain(tokio_stream::pending());
        if let Ok(responses) = WatchClient::new(client.channel.clone()).watch(requests).await {
            let mut responses = responses.into_inner();
            while let Some(Ok(mut response)) = responses.next().await {
                if response.canceled {
                    return format!("{asked:?} was cancelled: {response:?}");
                }
                if let Some(last) = response.events.last().and_then(|event| event.kv.as_ref()) {
                    asked.start_revision = last.mod_revision + 1;
                }
                seen.lock().unwrap_or_else(PoisonError::into_inner).append(&mut response.events);
            }
        }
        sleep(REOPEN_PAUSE).await;
    }
}
