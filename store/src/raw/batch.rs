//! `BatchCommands`: a stream of commands. Each command has an ID and is served as soon as it is done, in any
//! order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{Stream, StreamExt, stream};
use prost::Message;
use proto::tikvpb::batch_commands_request::Request;
use proto::tikvpb::batch_commands_response::Response;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use tokio::task::JoinSet;
use tonic::Status;

use super::RawService;
use super::command;

/// Most commands of one stream that run at the same time: 32 full batches of the Go client. Others wait.
const MAX_RUNNING: usize = 4_096;
/// Most bytes of requests and responses that one stream holds. From here on, no command starts and no message
/// is read.
const MAX_BYTES: usize = 64 << 20;
/// Most responses in one message.
const MAX_RESPONSES: usize = 128;
/// A message that has reached this size, in bytes, takes no further response.
const FULL_RESPONSE_BYTES: usize = 1 << 20;

struct Commands<S> {
    service: RawService,
    messages: stream::Fuse<S>,
    /// Commands of the last message that have not started.
    waiting: VecDeque<(u64, Request)>,
    running: JoinSet<Done>,
    /// Size of the requests that wait or run, and of the responses that are not sent, in bytes.
    bytes: Arc<AtomicUsize>,
}

struct Done {
    id: u64,
    response: Response,
    response_bytes: usize,
}

/// Executes the commands of `messages`. They are cancelled when the stream of responses is dropped.
///
/// The next message is read only while the client takes responses. So a client that takes none cannot send
/// more commands.
pub fn responses<S>(
    service: RawService,
    messages: S,
) -> impl Stream<Item = Result<BatchCommandsResponse, Status>> + Send + 'static
where
    S: Stream<Item = Result<BatchCommandsRequest, Status>> + Send + Unpin + 'static,
{
    let commands = Commands::new(service, messages);
    stream::try_unfold(commands, |mut commands| async move {
        let next = commands.next().await;
        next.map(|responses| responses.map(|responses| (responses, commands)))
    })
}

impl<S> Commands<S>
where
    S: Stream<Item = Result<BatchCommandsRequest, Status>> + Unpin,
{
    fn new(service: RawService, messages: S) -> Self {
        Self {
            service,
            messages: messages.fuse(),
            waiting: VecDeque::new(),
            running: JoinSet::new(),
            bytes: Arc::default(),
        }
    }

    /// Returns the next responses, or `None` once the client has ended its stream and all commands are
    /// served.
    async fn next(&mut self) -> Result<Option<BatchCommandsResponse>, Status> {
        loop {
            self.begin_waiting();
            tokio::select! {
                Some(done) = self.running.join_next() => return self.collect(done).map(Some),
                message = self.messages.next(), if self.may_read() => {
                    if let Some(message) = message {
                        self.take(message?)?;
                    }
                }
                else => return Ok(None),
            }
        }
    }

    fn may_read(&self) -> bool {
        !self.messages.is_done() && self.waiting.is_empty() && self.has_room()
    }

    fn has_room(&self) -> bool {
        self.running.len() < MAX_RUNNING && self.bytes.load(Ordering::Relaxed) < MAX_BYTES
    }

    fn take(&mut self, message: BatchCommandsRequest) -> Result<(), Status> {
        let (ids, requests) = (message.request_ids, message.requests);
        if ids.len() != requests.len() {
            let text = format!("request_ids: {} ids for {} requests", ids.len(), requests.len());
            return Err(Status::invalid_argument(text));
        }
        self.bytes.fetch_add(requests.iter().map(Message::encoded_len).sum(), Ordering::Relaxed);
        self.waiting.extend(ids.into_iter().zip(requests));
        Ok(())
    }

    fn begin_waiting(&mut self) {
        // A command of a message above `MAX_BYTES` starts once nothing else runs.
        while self.has_room() || self.running.is_empty() {
            let Some((id, request)) = self.waiting.pop_front() else { return };
            let (service, bytes) = (self.service.clone(), self.bytes.clone());
            self.running.spawn(async move {
                let request_bytes = request.encoded_len();
                let response = command::carry_out(&service, request).await;
                let response_bytes = response.encoded_len();
                bytes.fetch_add(response_bytes, Ordering::Relaxed);
                bytes.fetch_sub(request_bytes, Ordering::Relaxed);
                Done { id, response, response_bytes }
            });
        }
    }

    /// Puts `first` and all other finished responses that fit into one message.
    fn collect(
        &mut self,
        first: Result<Done, tokio::task::JoinError>,
    ) -> Result<BatchCommandsResponse, Status> {
        let mut message = BatchCommandsResponse::default();
        let (mut next, mut size) = (Some(first), 0);
        while let Some(done) = next {
            let done = done.map_err(|error| Status::internal(error.to_string()))?;
            self.bytes.fetch_sub(done.response_bytes, Ordering::Relaxed);
            size += done.response_bytes;
            message.request_ids.push(done.id);
            message.responses.push(done.response);
            let full = size >= FULL_RESPONSE_BYTES || message.responses.len() >= MAX_RESPONSES;
            next = if full { None } else { self.running.try_join_next() };
        }
        Ok(message)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use proto::kvrpcpb::{Context, GetRequest, RawDeleteRangeRequest, RawGetRequest};
    use proto::tikvpb::BatchCommandsEmptyRequest;
    use proto::tikvpb::batch_commands_request::request::Cmd as Command;
    use proto::tikvpb::batch_commands_response::response::Cmd as Reply;
    use tempfile::TempDir;

    use super::*;
    use crate::engine::MapEngine;
    use crate::{StoreCore, StoreId, Tuning};

    const AN_HOUR_MS: u64 = 3_600_000;

    fn service() -> (TempDir, RawService) {
        let dir = tempfile::tempdir().unwrap();
        let engine = Arc::new(MapEngine::open(dir.path()).unwrap());
        (dir, RawService::new(StoreCore::new(7, StoreId(1), engine, Tuning::default())))
    }

    fn empty(delay_ms: u64) -> Option<Command> {
        Some(Command::Empty(BatchCommandsEmptyRequest { test_id: 8, delay_time: delay_ms }))
    }

    fn message(commands: Vec<(u64, Option<Command>)>) -> Result<BatchCommandsRequest, Status> {
        let (request_ids, commands): (Vec<u64>, Vec<_>) = commands.into_iter().unzip();
        let requests = commands.into_iter().map(|cmd| Request { cmd }).collect();
        Ok(BatchCommandsRequest { requests, request_ids, client_send_time_ns: 0 })
    }

    #[tokio::test]
    async fn a_slow_command_holds_up_no_other_and_each_refusal_is_for_one() {
        let (_dir, service) = service();
        let get = RawGetRequest {
            context: Some(Context { region_id: 99, ..Context::default() }),
            ..Default::default()
        };
        let first = message(vec![
            (1, empty(AN_HOUR_MS)),
            (2, empty(0)),
            (3, Some(Command::RawGet(get))),
            (4, Some(Command::Get(GetRequest {}))),
        ]);
        let second = message(vec![(5, Some(Command::RawDeleteRange(RawDeleteRangeRequest {}))), (6, None)]);
        let mut stream = Box::pin(responses(service, stream::iter([first, second])));
        let mut responded = std::collections::BTreeMap::new();
        while responded.len() < 5 {
            let message = stream.next().await.unwrap().unwrap();
            responded.extend(message.request_ids.into_iter().zip(message.responses));
        }
        let mut response = |id| responded.remove(&id).unwrap().cmd;
        assert!(matches!(response(2), Some(Reply::Empty(empty)) if empty.test_id == 8));
        assert!(
            matches!(response(3), Some(Reply::RawGet(get)) if get.region_error.as_ref().unwrap().region_not_found.is_some())
        );
        assert!(
            matches!(response(4), Some(Reply::Get(get)) if get.error.as_ref().unwrap().abort.contains("Get is not served"))
        );
        assert!(
            matches!(response(5), Some(Reply::RawDeleteRange(refused)) if refused.error.contains("RawDeleteRange"))
        );
        assert!(response(6).is_none(), "of an unknown kind");
    }

    #[tokio::test]
    async fn a_stream_ends_once_its_commands_are_served() {
        let (_dir, service) = service();
        let last = message(vec![(1, empty(20)), (2, empty(0))]);
        let all: Vec<_> = responses(service, stream::iter([last])).collect().await;
        let mut ids: Vec<u64> = all.into_iter().flat_map(|message| message.unwrap().request_ids).collect();
        ids.sort_unstable();
        assert_eq!(ids, [1, 2]);
    }

    #[tokio::test]
    async fn a_stream_holds_a_bounded_number_of_commands() {
        let (_dir, service) = service();
        let many = || message((0..1_000).map(|id| (id, empty(AN_HOUR_MS))).collect());
        let mut commands = Commands::new(service, stream::iter(std::iter::repeat_with(many)));
        assert!(commands.next().now_or_never().is_none());
        assert_eq!(commands.running.len(), MAX_RUNNING);
        assert!(commands.waiting.len() < 1_000, "the rest of one message");
    }

    #[tokio::test]
    async fn a_stream_holds_a_bounded_number_of_bytes() {
        let (_dir, service) = service();
        let put =
            proto::kvrpcpb::RawPutRequest { value: vec![0; MAX_BYTES / 4].into(), ..Default::default() };
        let large = move || message(vec![(1, empty(AN_HOUR_MS)), (2, Some(Command::RawPut(put.clone())))]);
        let mut commands = Commands::new(service, stream::iter(std::iter::repeat_with(large)));
        while commands.has_room() {
            let message = commands.messages.next().await.unwrap().unwrap();
            commands.take(message).unwrap();
        }
        commands.begin_waiting();
        assert_eq!(
            (commands.waiting.len(), commands.running.len()),
            (7, 1),
            "a message above the limit still begins"
        );
    }

    #[tokio::test]
    async fn each_request_needs_an_id() {
        let (_dir, service) = service();
        let mut wrong = message(vec![(1, empty(0)), (2, empty(0))]).unwrap();
        wrong.request_ids.pop();
        let mut stream = Box::pin(responses(service, stream::iter([Ok(wrong)])));
        let status = stream.next().await.unwrap().unwrap_err();
        assert_eq!(
            (status.code(), status.message()),
            (tonic::Code::InvalidArgument, "request_ids: 1 ids for 2 requests")
        );
    }
}
