//! A stream of watches that counts events and does not keep them.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use testkit::etcd::EtcdClient;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

pub struct BenchedWatches {
    responses: Streaming<WatchResponse>,
    /// Keeps the stream of requests open. The server ends the watches when it ends.
    _more: mpsc::Sender<WatchRequest>,
    /// Keeps the connection open.
    _client: EtcdClient,
}

impl BenchedWatches {
    /// Opens a watch for each key, and waits until the server has created all of them.
    pub async fn open(client: EtcdClient, keys: Vec<Bytes>) -> Result<Self> {
        let mut missing = keys.len();
        let create = |key: Bytes| {
            let watch = WatchCreateRequest { key, ..Default::default() };
            WatchRequest { request_union: Some(RequestUnion::CreateRequest(watch)) }
        };
        let requests: Vec<WatchRequest> = keys.into_iter().map(create).collect();
        let (more, further_requests) = mpsc::channel(1);
        let requests = tokio_stream::iter(requests).chain(ReceiverStream::new(further_requests));
        let responses = WatchClient::new(client.channel.clone()).watch(requests).await?.into_inner();
        let mut stream = Self { responses, _more: more, _client: client };
        while missing > 0 {
            missing -= usize::from(stream.respond().await?.created);
        }
        Ok(stream)
    }

    /// Waits for the next response. Returns the number of its events.
    pub async fn next(&mut self) -> Result<u64> {
        Ok(self.respond().await?.events.len() as u64)
    }

    async fn respond(&mut self) -> Result<WatchResponse> {
        let response = self.responses.message().await?.context("the server has ended a stream of watches")?;
        ensure!(!response.canceled, "the server has cancelled a watch: {}", response.cancel_reason);
        Ok(response)
    }
}
