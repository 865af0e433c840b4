//! The body of a call that this member serves. It limits the memory and the time for messages that have
//! arrived only in part, and rejects those that arrive after the permissions of their sender have changed.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use pd_front::RequestContext;
use pd_limits::Memory;
use tokio::time::{Sleep, sleep};
use tonic::Status;

use super::access::check_not_outdated;
use super::call::ConnectionState;

pub struct RequestBody {
    body: axum::body::Body,
    context: RequestContext,
    /// Size of the largest message that the decoder of the call accepts.
    pub bytes_max: usize,
    within: Duration,
    position: FramePosition,
    held: Option<IncompleteMessage>,
    /// The messages of all calls of the method.
    received: Arc<AtomicU64>,
}

impl RequestBody {
    pub fn new(
        body: axum::body::Body,
        context: RequestContext,
        bytes_max: usize,
        received: Arc<AtomicU64>,
    ) -> Self {
        let within = pd_limits::RECEIVED_WITHIN;
        Self { body, context, bytes_max, within, position: FramePosition::default(), held: None, received }
    }

    fn pass(&mut self, data: &[u8]) -> Result<(), Status> {
        if self.position.pass(data) {
            self.held = None;
        }
        self.received.fetch_add(std::mem::take(&mut self.position.begun), Relaxed);
        let FramePosition { left, length, .. } = self.position;
        if left > 0 && length > pd_limits::LARGE_MESSAGE_BYTES && self.held.is_none() {
            self.held = Some(self.hold(length)?);
        }
        check_not_outdated(&self.context)
    }

    /// A message counts with its whole length as soon as that is known, because the decoder reserves that
    /// much memory.
    fn hold(&self, bytes: usize) -> Result<IncompleteMessage, Status> {
        // The decoder rejects larger messages.
        let counted = bytes.min(self.bytes_max);
        let full = |max: usize, whose: &str| {
            Status::resource_exhausted(format!(
                "a message of {bytes} bytes exceeds the memory limit: {} MiB {whose} are in use for incomplete \
                 messages; try again",
                max >> 20
            ))
        };
        // A list of replicas or ranges can be larger than the whole limit of its connection.
        let permits = pd_limits::permits(counted.min(pd_limits::MESSAGE_BYTES_MAX));
        let of_connection =
            Arc::clone(&ConnectionState::of(&self.context).incomplete).try_acquire_many_owned(permits);
        let of_connection =
            of_connection.map_err(|_| full(pd_limits::INCOMPLETE_BYTES_MAX, "of this connection"))?;
        let in_total = self.context.limits().incomplete_messages.try_take(counted).map_err(|over| {
            let whose = if over.of_readers { "for clients with the role read" } else { "for all clients" };
            full(over.max, whose)
        })?;
        let overdue = Box::pin(sleep(self.within));
        Ok(IncompleteMessage { _memory: Memory { of_connection, in_total }, overdue })
    }
}

/// Held for an incomplete message until its last byte has arrived.
struct IncompleteMessage {
    _memory: Memory,
    overdue: Pin<Box<Sleep>>,
}

/// The position in a body, which is a sequence of messages. Each message starts with a flag of one byte and
/// its length in four bytes.
#[derive(Default)]
struct FramePosition {
    prefix: [u8; 5],
    prefix_read: usize,
    /// Length of the current message.
    length: usize,
    /// Bytes of the current message that are still missing.
    left: usize,
    /// Messages that have begun and are not counted yet.
    begun: u64,
}

impl FramePosition {
    /// Moves the position past `data`. Returns whether the message that was incomplete before has ended.
    fn pass(&mut self, mut data: &[u8]) -> bool {
        let mut has_ended = false;
        while !data.is_empty() {
            let of_message = self.left.min(data.len());
            self.left -= of_message;
            data = &data[of_message..];
            if self.left > 0 {
                break;
            }
            has_ended = true;
            let of_prefix = (self.prefix.len() - self.prefix_read).min(data.len());
            let (prefix, rest) = data.split_at(of_prefix);
            self.prefix[self.prefix_read..][..of_prefix].copy_from_slice(prefix);
            self.prefix_read += of_prefix;
            data = rest;
            if self.prefix_read == self.prefix.len() {
                let [_, length @ ..] = self.prefix;
                self.length = u32::from_be_bytes(length) as usize;
                (self.left, self.prefix_read) = (self.length, 0);
                self.begun += 1;
            }
        }
        has_ended
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        match Pin::new(&mut this.body).poll_frame(cx) {
            Poll::Ready(Some(Ok(frame))) => {
                let passed = this.pass(frame.data_ref().map_or(&[], |data| data));
                Poll::Ready(Some(passed.map(|()| frame)))
            }
            Poll::Ready(over) => {
                Poll::Ready(over.map(|end| end.map_err(|error| Status::from_error(error.into_inner()))))
            }
            Poll::Pending => {
                let Some(held) = &mut this.held else { return Poll::Pending };
                std::task::ready!(held.overdue.as_mut().poll(cx));
                let text = format!("the rest of a message did not arrive within {:?}", this.within);
                Poll::Ready(Some(Err(Status::deadline_exceeded(text))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt, stream};
    use http_body_util::BodyExt;
    use pd_limits::{LARGE_MESSAGE_BYTES, Limits, MESSAGE_BYTES_MAX};
    use tonic::Code;

    use super::*;

    /// A message of this length in gRPC's encoding.
    fn message(length: usize) -> Vec<u8> {
        let prefix = u32::try_from(length).unwrap().to_be_bytes();
        [&[0][..], &prefix, &vec![7; length]].concat()
    }

    /// A body that never ends.
    fn body(context: &RequestContext, parts: Vec<Vec<u8>>) -> RequestBody {
        let parts = stream::iter(parts).map(Ok::<_, Status>).chain(stream::pending());
        RequestBody::new(
            axum::body::Body::from_stream(parts),
            context.clone(),
            MESSAGE_BYTES_MAX,
            Arc::default(),
        )
    }

    #[test]
    fn the_position_among_messages_is_known_however_they_are_cut() {
        let bytes = [message(300), message(0), message(2), message(70_000), message(1)].concat();
        for size in [1, 2, 3, 4, 5, 6, 7, 305, 1_000, bytes.len()] {
            let mut position = FramePosition::default();
            for part in bytes.chunks(size) {
                position.pass(part);
            }
            assert_eq!(
                (position.left, position.prefix_read, position.length, position.begun),
                (0, 0, 1, 5),
                "in parts of {size}"
            );
        }
    }

    #[tokio::test]
    async fn a_large_message_holds_memory_until_it_is_complete() {
        let (limits, large) = (Limits::new(), message(100_000));
        let parts = vec![large[..50].to_vec(), large[50..].to_vec(), message(9)[..8].to_vec()];
        let mut body = body(&RequestContext::for_test(&limits), parts);
        for used in [100_000, 0, 0] {
            body.frame().await.unwrap().unwrap();
            assert_eq!(limits.incomplete_messages.used(), used);
        }
    }

    #[tokio::test]
    async fn half_sent_messages_are_bounded_for_each_connection_and_together() {
        let limits = Limits::new();
        let connect = || RequestContext::for_test(&limits);
        let begin = async |context: &RequestContext, length| {
            let mut body = body(context, vec![message(length)[..5].to_vec()]);
            body.frame().await.unwrap().map(|_| body)
        };
        let (first, mut held) = (connect(), Vec::new());
        for _ in 0..2 {
            held.push(begin(&first, MESSAGE_BYTES_MAX).await.unwrap());
        }
        let rejected = begin(&first, LARGE_MESSAGE_BYTES + 1).await.err().unwrap();
        assert!(rejected.message().contains("32 MiB of this connection"), "{rejected}");
        while held.len() < limits.incomplete_messages.max() / MESSAGE_BYTES_MAX {
            held.push(begin(&connect(), MESSAGE_BYTES_MAX).await.unwrap());
        }
        let rejected = begin(&connect(), MESSAGE_BYTES_MAX).await.err().unwrap();
        assert_eq!(rejected.code(), Code::ResourceExhausted);
        assert!(rejected.message().contains("256 MiB for all clients"), "{rejected}");
        assert!(begin(&first, LARGE_MESSAGE_BYTES).await.is_ok());
    }

    #[tokio::test]
    async fn a_message_that_never_ends_is_given_up() {
        let mut body =
            body(&RequestContext::for_test(&Limits::new()), vec![message(100_000)[..60_000].to_vec()]);
        body.within = Duration::from_millis(20);
        body.frame().await.unwrap().unwrap();
        assert_eq!(body.frame().await.unwrap().unwrap_err().code(), Code::DeadlineExceeded);
    }
}
