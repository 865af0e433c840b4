//! Writes the result of a call in the JSON form of etcd's gateway.
//!
//! A range can have gigabytes of keys, so a message is translated field by field while the client reads it. A
//! field is buffered as a whole, and can have 8 MiB if it is a range in a transaction.

use std::sync::Arc;

use axum::body::Body;
use bytes::{Buf, Bytes, BytesMut};
use futures::stream;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use http_body_util::BodyExt;
use pd_limits::READ_WITHIN;
use prost::encoding::{WireType, decode_varint};
use prost_reflect::{DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::{Value as Json, json};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::Translator;

/// The maximum number of bytes of a message that are translated in one step, so that other tasks of the
/// thread do not wait for long.
const STEP_BYTES: usize = 16 << 10;
/// The maximum number of bytes of fields longer than a step, in all responses together. A field counts until
/// its JSON has been sent.
pub const LARGE_FIELDS_BYTES_MAX: usize = 32 << 20;
/// gRPC sends a compression flag and the length before a message.
const PREFIX_BYTES: usize = 5;
const OPTIONS: SerializeOptions = SerializeOptions::new().use_proto_field_name(true);

/// The response for a failed call, with the HTTP status that grpc-gateway gives its code.
pub fn of_status(status: &Status) -> Response<Body> {
    let http_status = match status.code() {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    };
    let error =
        json!({"error": status.message(), "code": i32::from(status.code()), "message": status.message()});
    with_json(http_status, Body::from(error.to_string()))
}

/// The response for the body of a successful call. If the call fails midway, the connection closes before the
/// JSON is complete.
pub(super) fn of_message(translator: Arc<Translator>, kind: MessageDescriptor, body: Body) -> Response<Body> {
    let translation =
        Translation { translator, body, unread: Bytes::new(), writer: Some(JsonWriter::new(kind)) };
    with_json(StatusCode::OK, Body::from_stream(stream::try_unfold(translation, Translation::next)))
}

fn with_json(status: StatusCode, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

struct Translation {
    translator: Arc<Translator>,
    body: Body,
    /// The rest of the newest frame of `body`.
    unread: Bytes,
    /// `None` once the JSON is complete.
    writer: Option<JsonWriter>,
}

/// A part of the JSON. It keeps its source, whose memory counts for the limits of unread responses until it
/// is dropped.
struct JsonPart {
    json: String,
    _source: Bytes,
    _large_field: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for JsonPart {
    fn as_ref(&self) -> &[u8] {
        self.json.as_bytes()
    }
}

impl Translation {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, Status> {
        let Some(mut writer) = self.writer.take() else { return Ok(None) };
        let mut permit = None;
        loop {
            let large_field = field_length(&writer.pending).filter(|length| *length > STEP_BYTES);
            if let Some(length) = large_field.filter(|_| permit.is_none()) {
                permit = Some(reserve(&self.translator, length).await?);
            }
            if self.unread.is_empty() {
                let frame = self.body.frame().await.ok_or_else(incomplete)?;
                let frame = frame.map_err(|error| Status::unavailable(error.to_string()))?;
                if let Some(trailers) = frame.trailers_ref() {
                    let status = Status::from_header_map(trailers).unwrap_or_else(incomplete);
                    if status.code() != Code::Ok {
                        return Err(status);
                    }
                    return Ok(Some((writer.finish()?.into(), self)));
                }
                self.unread = frame.into_data().unwrap_or_default();
            } else {
                tokio::task::yield_now().await;
            }
            // An empty `unread` must not keep the frame, because the body waits until its frames are dropped.
            let source = match self.unread.len() > STEP_BYTES {
                true => self.unread.split_to(STEP_BYTES),
                false => std::mem::take(&mut self.unread),
            };
            let completed = large_field.filter(|length| *length <= writer.pending.len() + source.len());
            let json = self.translator.run(completed.unwrap_or(0), || writer.write(&source)).await?;
            if !json.is_empty() {
                self.writer = Some(writer);
                let part = JsonPart { json, _source: source, _large_field: permit };
                return Ok(Some((Bytes::from_owner(part), self)));
            }
        }
    }
}

async fn reserve(translator: &Translator, bytes: usize) -> Result<OwnedSemaphorePermit, Status> {
    let bytes = u32::try_from(bytes.min(LARGE_FIELDS_BYTES_MAX)).unwrap_or(u32::MAX);
    let permit = timeout(READ_WITHIN, Arc::clone(&translator.large_fields).acquire_many_owned(bytes))
        .await
        .ok()
        .and_then(Result::ok);
    permit.ok_or_else(|| Status::resource_exhausted("other clients have not read their large responses"))
}

/// Translates one gRPC message that arrives in pieces. The entries of a list must follow each other.
struct JsonWriter {
    kind: MessageDescriptor,
    prefix_left: usize,
    /// The start of a field whose end has not arrived.
    pending: BytesMut,
    has_fields: bool,
    /// The name of the list whose closing bracket is not written yet.
    open_list: Option<String>,
}

impl JsonWriter {
    fn new(kind: MessageDescriptor) -> Self {
        Self { kind, prefix_left: PREFIX_BYTES, pending: BytesMut::new(), has_fields: false, open_list: None }
    }

    /// Returns the JSON of the fields that `piece` completes.
    fn write(&mut self, piece: &[u8]) -> Result<String, Status> {
        let skipped = self.prefix_left.min(piece.len());
        self.prefix_left -= skipped;
        self.pending.extend_from_slice(&piece[skipped..]);
        let mut out = String::new();
        while let Some(length) = field_length(&self.pending).filter(|length| *length <= self.pending.len()) {
            // A single field is a valid message.
            let field = DynamicMessage::decode(self.kind.clone(), &self.pending[..length]);
            let field = field.map_err(|error| Status::internal(error.to_string()))?;
            self.pending.advance(length);
            if length > STEP_BYTES {
                // The buffer would keep its capacity.
                self.pending = BytesMut::from(&self.pending[..]);
            }
            let json = field.serialize_with_options(serde_json::value::Serializer, &OPTIONS);
            let json = json.map_err(|error| Status::internal(error.to_string()))?;
            for (name, value) in json.as_object().into_iter().flatten() {
                self.write_field(name, value, &mut out);
            }
        }
        Ok(out)
    }

    fn write_field(&mut self, name: &str, value: &Json, out: &mut String) {
        let entry = value.as_array().and_then(|list| list.first());
        if self.open_list.as_deref() == Some(name) {
            out.push(',');
        } else {
            if self.open_list.take().is_some() {
                out.push(']');
            }
            out.push(if std::mem::replace(&mut self.has_fields, true) { ',' } else { '{' });
            out.extend(["\"", name, "\":"]);
            if entry.is_some() {
                out.push('[');
                self.open_list = Some(name.to_owned());
            }
        }
        out.push_str(&entry.unwrap_or(value).to_string());
    }

    /// Returns the end of the JSON.
    fn finish(self) -> Result<&'static str, Status> {
        if self.prefix_left > 0 || !self.pending.is_empty() {
            return Err(incomplete());
        }
        Ok(match (self.has_fields, self.open_list) {
            (false, _) => "{}",
            (true, None) => "}",
            (true, Some(_)) => "]}",
        })
    }
}

/// The length of the first field in `bytes`, once its start is there. etcd's messages have no fields of a
/// fixed width.
fn field_length(bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes;
    let (key, value) = (decode_varint(&mut rest).ok()?, decode_varint(&mut rest).ok()?);
    let has_content = key & 7 == WireType::LengthDelimited as u64;
    let content = if has_content { usize::try_from(value).ok()? } else { 0 };
    content.checked_add(bytes.len() - rest.len())
}

fn incomplete() -> Status {
    Status::internal("the response of the call is incomplete")
}

#[cfg(test)]
mod tests {
    use http::HeaderMap;
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use prost::Message;
    use proto::etcdserverpb::{RangeResponse, ResponseHeader};
    use proto::mvccpb::KeyValue;

    use super::super::method_of;
    use super::*;

    /// Translates a message that arrives in pieces of `size` bytes, and whose call ends with `code`.
    async fn translate(message: &[u8], size: usize, code: &'static str) -> Option<Bytes> {
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        let bytes = [&[0][..], &length, message].concat();
        let mut frames: Vec<_> = bytes.chunks(size).map(Bytes::copy_from_slice).map(Frame::data).collect();
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static(code));
        frames.push(Frame::trailers(trailers));
        let body = Body::new(StreamBody::new(stream::iter(frames.into_iter().map(Ok::<_, Status>))));
        let kind = method_of("/etcdserverpb.KV/Range").unwrap().output();
        Some(of_message(Arc::default(), kind, body).into_body().collect().await.ok()?.to_bytes())
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_large_field_counts_until_its_json_is_dropped() {
        let kv = KeyValue { value: vec![0_u8; 3 * STEP_BYTES].into(), ..Default::default() };
        let message = RangeResponse { kvs: vec![kv], ..Default::default() }.encode_to_vec();
        let body = Body::from([&[0; PREFIX_BYTES][..], &message].concat());
        let kind = method_of("/etcdserverpb.KV/Range").unwrap().output();
        let translator = Arc::<Translator>::default();
        let mut json = of_message(Arc::clone(&translator), kind, body).into_body();
        let part = json.frame().await.unwrap().unwrap().into_data().unwrap();
        assert!(part == format!(r#"{{"kvs":[{{"value":"{}"}}"#, "A".repeat(4 * STEP_BYTES)));
        assert_eq!(translator.large_fields.available_permits(), LARGE_FIELDS_BYTES_MAX - message.len());
        drop(part);
        assert_eq!(translator.large_fields.available_permits(), LARGE_FIELDS_BYTES_MAX);
    }

    #[tokio::test]
    async fn a_message_has_the_same_json_however_it_is_cut() {
        let header = Some(ResponseHeader { cluster_id: u64::MAX, revision: 6, ..Default::default() });
        let kv = |key: &'static str| KeyValue { key: key.into(), mod_revision: 5, ..Default::default() };
        let message = RangeResponse { header, kvs: vec![kv("a"), kv("b")], more: true, count: 300 };
        let expected = concat!(
            r#"{"header":{"cluster_id":"18446744073709551615","revision":"6"},"#,
            r#""kvs":[{"key":"YQ==","mod_revision":"5"},{"key":"Yg==","mod_revision":"5"}],"#,
            r#""more":true,"count":"300"}"#
        );
        let message = message.encode_to_vec();
        for size in [1, 2, 3, 7, 1_000] {
            assert_eq!(translate(&message, size, "0").await.unwrap(), expected, "{size}");
        }
        assert_eq!(translate(&[], 9, "0").await.unwrap(), "{}");
        assert_eq!(translate(&message, 9, "14").await, None, "a failed call must not look complete");
        assert_eq!(translate(&message[..message.len() - 1], 9, "0").await, None);
    }
}
