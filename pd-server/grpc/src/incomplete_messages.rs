//! Limits messages of which only a part has arrived. A message counts with its whole length as soon as that is known,
//! because that much memory is reserved for it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use hyper::body::{Body, Frame, SizeHint};
use pd_limits::{Budget, Memory};
use tokio::time::{Sleep, sleep};
use tonic::Status;

use super::call::Call;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The limits for incomplete messages.
#[derive(Clone, Copy)]
pub struct IncompleteMessages {
    budget: &'static Budget,
    within: Duration,
    /// Size of the largest message that the decoder of the call accepts.
    bytes_max: usize,
}

impl Default for IncompleteMessages {
    fn default() -> Self {
        Self {
            budget: &pd_limits::INCOMPLETE_MESSAGES,
            within: pd_limits::RECEIVED_WITHIN,
            bytes_max: pd_limits::MESSAGE_BYTES_MAX,
        }
    }
}

impl IncompleteMessages {
    /// The limits for a call whose messages can have this size.
    pub fn up_to(bytes_max: usize) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    /// Applies the limits to the messages of a request. A message that exceeds a limit or takes too long ends its call.
    pub fn limit<B>(self, request: Request<B>) -> Request<LimitedBody<B>> {
        let call = Call::current();
        request.map(|body| LimitedBody {
            body,
            place: FramePosition::default(),
            held: None,
            limits: self,
            call,
        })
    }

    fn hold(self, call: &Call, bytes: usize) -> Result<IncompleteMessage, Status> {
        // The decoder refuses larger messages.
        let counted = bytes.min(self.bytes_max);
        let full = |max: usize, whose: &str| {
            Status::resource_exhausted(format!(
                "a message of {bytes} bytes exceeds the memory limit: {} MiB {whose} are in use for incomplete messages; try \
                 again",
                max >> 20
            ))
        };
        // The report of a store can be larger than the whole limit of its connection.
        let permits = pd_limits::permits(counted.min(pd_limits::MESSAGE_BYTES_MAX));
        let of_connection = Arc::clone(call.incomplete()).try_acquire_many_owned(permits);
        let of_connection =
            of_connection.map_err(|_| full(pd_limits::INCOMPLETE_BYTES_MAX, "of this connection"))?;
        let in_total = self.budget.try_take(counted).map_err(|over| {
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

/// The position in a body, which is a sequence of messages. Each message starts with a flag of one byte and its length
/// in four bytes.
#[derive(Default)]
struct FramePosition {
    prefix: [u8; 5],
    prefix_read: usize,
    /// Length of the current message.
    length: usize,
    /// Bytes of the current message that are still missing.
    left: usize,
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
            }
        }
        has_ended
    }
}

/// The body of a request, with the limits applied.
pub struct LimitedBody<B> {
    body: B,
    place: FramePosition,
    held: Option<IncompleteMessage>,
    limits: IncompleteMessages,
    call: Call,
}

impl<B> LimitedBody<B> {
    fn pass(&mut self, data: &[u8]) -> Result<(), Status> {
        if self.place.pass(data) {
            self.held = None;
        }
        if self.place.left > 0 && self.place.length > pd_limits::LARGE_MESSAGE_BYTES && self.held.is_none() {
            self.held = Some(self.limits.hold(&self.call, self.place.length)?);
        }
        Ok(())
    }
}

impl<B> Body for LimitedBody<B>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        match Pin::new(&mut this.body).poll_frame(cx) {
            Poll::Ready(Some(Ok(frame))) => {
                let passed = frame.data_ref().map_or(Ok(()), |data| this.pass(data));
                Poll::Ready(Some(passed.map(|()| frame).map_err(Into::into)))
            }
            Poll::Ready(over) => Poll::Ready(over.map(|end| end.map_err(Into::into))),
            Poll::Pending => {
                let Some(held) = &mut this.held else { return Poll::Pending };
                std::task::ready!(held.overdue.as_mut().poll(cx));
                let text = format!("the rest of a message did not come within {:?}", this.limits.within);
                Poll::Ready(Some(Err(Status::deadline_exceeded(text).into())))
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
    use http_body_util::{BodyExt, StreamBody};
    use tonic::Code;

    use super::*;

    /// A message of this length in gRPC's encoding.
    fn message(length: usize) -> Vec<u8> {
        let prefix = u32::try_from(length).unwrap().to_be_bytes();
        [&[0][..], &prefix, &vec![7; length]].concat()
    }

    fn body(parts: Vec<Vec<u8>>) -> impl Body<Data = Bytes, Error = Status> + Unpin {
        let frames = stream::iter(parts).map(|part| Ok(Frame::data(Bytes::from(part))));
        StreamBody::new(frames.chain(stream::pending()))
    }

    fn error(refused: BoxError) -> Status {
        Status::from_error(refused)
    }

    #[test]
    fn the_place_among_messages_is_known_however_they_are_cut() {
        let bytes = [message(300), message(0), message(2), message(70_000), message(1)].concat();
        for size in [1, 2, 3, 4, 5, 6, 7, 305, 1_000, bytes.len()] {
            let mut place = FramePosition::default();
            for part in bytes.chunks(size) {
                place.pass(part);
            }
            assert_eq!((place.left, place.prefix_read, place.length), (0, 0, 1), "in parts of {size}");
        }
    }

    /// The limits of this process, apart from those that other tests use.
    fn limits() -> IncompleteMessages {
        let budget = Budget::of_bytes("test", pd_limits::INCOMPLETE_MESSAGES.max());
        IncompleteMessages { budget: Box::leak(Box::new(budget)), ..IncompleteMessages::default() }
    }

    #[tokio::test]
    async fn a_large_message_has_room_until_it_is_whole() {
        let all = limits();
        let large = message(100_000);
        let parts = vec![large[..50].to_vec(), large[50..].to_vec(), message(9)[..8].to_vec()];
        let mut limited = all.limit(Request::new(body(parts))).into_body();
        for taken in [100_000, 0, 0] {
            limited.frame().await.unwrap().unwrap();
            assert_eq!(all.budget.used(), taken);
        }
    }

    #[tokio::test]
    async fn half_sent_messages_are_bounded_for_each_connection_and_together() {
        let (all, largest) = (limits(), pd_limits::MESSAGE_BYTES_MAX);
        let half = || all.limit(Request::new(body(vec![message(largest)[..5].to_vec()]))).into_body();
        let mut held = Vec::new();
        for _ in 0..all.budget.max() / largest {
            let mut limited = half();
            limited.frame().await.unwrap().unwrap();
            held.push(limited);
        }
        let refused = error(half().frame().await.unwrap().unwrap_err());
        assert_eq!(refused.code(), Code::ResourceExhausted);
        assert!(refused.message().contains("256 MiB for all clients"), "{}", refused.message());
        let small = message(pd_limits::LARGE_MESSAGE_BYTES)[..9].to_vec();
        all.limit(Request::new(body(vec![small]))).into_body().frame().await.unwrap().unwrap();

        let call = held.pop().unwrap().call.clone();
        drop(held);
        let _first = all.hold(&call, largest).unwrap();
        let _second = all.hold(&call, largest).unwrap();
        let refused = all.hold(&call, pd_limits::LARGE_MESSAGE_BYTES).err().unwrap();
        assert!(refused.message().contains("32 MiB of this connection"), "{}", refused.message());
    }

    #[tokio::test]
    async fn a_message_that_never_ends_is_given_up() {
        let all = IncompleteMessages { within: Duration::from_millis(20), ..limits() };
        let parts = vec![message(100_000)[..60_000].to_vec()];
        let mut limited = all.limit(Request::new(body(parts))).into_body();
        limited.frame().await.unwrap().unwrap();
        let refused = error(limited.frame().await.unwrap().unwrap_err());
        assert_eq!(refused.code(), Code::DeadlineExceeded);
    }
}
