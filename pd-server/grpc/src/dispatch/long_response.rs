//! A response with one long message, which is encoded while the client reads it, so that its length costs no
//! memory.

use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use http::{HeaderMap, HeaderValue};
use http_body_util::StreamBody;
use hyper::body::Frame;
use parking_lot::Mutex;
use tonic::body::Body;
use tonic::{Response, Status};

/// The parts of a message. Protobuf joins them, so a list can continue in the next part.
type PartStream = Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>;

/// A message whose length is known, but whose bytes are not encoded yet.
pub struct LongResponse {
    /// The total length of the parts. gRPC sends it before the message.
    pub bytes: u32,
    /// An error ends the call, and the client drops what it has received.
    pub parts: PartStream,
}

/// Response extensions must be `Clone`, but the response can be taken only once.
#[derive(Clone)]
struct LongResponseSlot(Arc<Mutex<Option<LongResponse>>>);

impl LongResponse {
    /// Sends this response instead of the message in `response`.
    pub fn attach_to<A>(self, response: &mut Response<A>) {
        response.extensions_mut().insert(LongResponseSlot(Arc::new(Mutex::new(Some(self)))));
    }

    fn into_body(self) -> Body {
        let mut prefix = BytesMut::with_capacity(5);
        // The message is not compressed.
        prefix.put_u8(0);
        prefix.put_u32(self.bytes);
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static("0"));
        let bytes = stream::once(ready(Ok(prefix.freeze()))).chain(self.parts);
        let frames = bytes.map_ok(Frame::data).chain(stream::once(ready(Ok(Frame::trailers(trailers)))));
        Body::new(StreamBody::new(frames))
    }
}

/// Replaces the message of a response by the long response that is attached to it, if there is one.
pub fn substitute(mut response: http::Response<Body>) -> http::Response<Body> {
    let long = response.extensions_mut().remove::<LongResponseSlot>().and_then(|held| held.0.lock().take());
    match long {
        Some(long) => response.map(|_| long.into_body()),
        None => response,
    }
}
