//! Limits the size and the time of request bodies. A body is read completely before the request is handled,
//! so an interrupted request changes nothing. A rejected body is still read up to a limit, because a client
//! that is sending does not see the response.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Request};
use bytes::{Bytes, BytesMut};
use http::{HeaderValue, Response, StatusCode, Version, header};
use http_body_util::BodyExt;
use hyper::body::Body as _;
use pd_limits::{BODY_BYTES_MAX, Budget, Limits, OverBudget, Permit, RECEIVED_WITHIN, RULES_BODY_BYTES_MAX};
use tokio::time::timeout;

use super::rejection::rejection;

/// The maximum number of bytes of a rejected body that are read and dropped.
const DRAINED_BYTES_MAX: usize = 64 << 20;
/// The longest time for reading a rejected body.
const DRAINED_FOR: Duration = Duration::from_secs(2);

/// The limits for the body of one request.
#[derive(Clone, Copy)]
struct BodyLimits<'a> {
    bytes_max: usize,
    budget: &'a Budget,
    within: Duration,
}

/// A large body, which counts against its budget for as long as it is in memory.
struct CountedBody {
    bytes: BytesMut,
    _held: Permit,
}

impl AsRef<[u8]> for CountedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

enum BodyError {
    TooLarge,
    /// Other bodies use all of the memory.
    NoRoom(OverBudget),
    TooSlow,
    BrokenOff(axum::Error),
}

/// Returns the request with its complete body, or else the response to send. Clients that may only read never
/// get the higher limit of `is_large`.
pub async fn read_body(
    mut request: Request,
    limits: &Limits,
    is_large: bool,
) -> Result<http::Request<Bytes>, Response<Body>> {
    let (bytes_max, budget) = match is_large && !limits.is_of_readers() {
        true => (RULES_BODY_BYTES_MAX, &limits.rule_bodies),
        false => (BODY_BYTES_MAX, &limits.bodies),
    };
    // axum would apply a limit of its own when the handler extracts the body.
    DefaultBodyLimit::disable().apply(&mut request);
    read_body_within(BodyLimits { bytes_max, budget, within: RECEIVED_WITHIN }, request).await
}

async fn read_body_within(
    limits: BodyLimits<'_>,
    request: Request,
) -> Result<http::Request<Bytes>, Response<Body>> {
    let (parts, body) = request.into_parts();
    if body.is_end_stream() {
        return Ok(http::Request::from_parts(parts, Bytes::new()));
    }
    let unread = match timeout(limits.within, read(body, limits)).await {
        Ok(Ok(body)) => return Ok(http::Request::from_parts(parts, body)),
        Ok(Err(unread)) => unread,
        Err(_) => BodyError::TooSlow,
    };
    let (status, text) = match unread {
        BodyError::TooLarge => (
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("request body exceeds the limit of {} MiB", limits.bytes_max >> 20),
        ),
        BodyError::NoRoom(over) => (
            StatusCode::TOO_MANY_REQUESTS,
            format!("too many bodies{} are being read; nothing was done: try again", over.whose()),
        ),
        BodyError::TooSlow => (
            StatusCode::REQUEST_TIMEOUT,
            format!("the body did not arrive within {:?}; nothing was done", limits.within),
        ),
        BodyError::BrokenOff(error) => {
            (StatusCode::BAD_REQUEST, format!("the body cannot be read: {error}; nothing was done"))
        }
    };
    let mut rejected = rejection(parts.uri.path(), status, &text);
    // HTTP/1 would read the rest of the body as the next request, so the connection is closed. HTTP/2 does
    // not have this problem, nor this header.
    if parts.version < Version::HTTP_2 {
        rejected.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    Err(rejected)
}

async fn read(mut body: Body, limits: BodyLimits<'_>) -> Result<Bytes, BodyError> {
    let taken = take(&mut body, limits).await;
    if let Err(BodyError::TooLarge | BodyError::NoRoom(_)) = taken {
        let _ = timeout(DRAINED_FOR, drain(body)).await;
    }
    taken
}

async fn take(body: &mut Body, limits: BodyLimits<'_>) -> Result<Bytes, BodyError> {
    if body.size_hint().lower() > limits.bytes_max as u64 {
        return Err(BodyError::TooLarge);
    }
    let more = |bytes| limits.budget.try_take(bytes).map_err(BodyError::NoRoom);
    let mut held = more(0)?;
    let mut received = BytesMut::new();
    while let Some(frame) = body.frame().await {
        // A frame without data is a trailer, which no route uses.
        if let Ok(data) = frame.map_err(BodyError::BrokenOff)?.into_data() {
            if received.len() + data.len() > limits.bytes_max {
                return Err(BodyError::TooLarge);
            }
            held.merge(more(data.len())?);
            received.extend_from_slice(&data);
        }
    }
    if received.len() > BODY_BYTES_MAX {
        return Ok(Bytes::from_owner(CountedBody { bytes: received, _held: held }));
    }
    Ok(received.freeze())
}

async fn drain(mut body: Body) {
    let mut drained = 0;
    while let Some(Ok(frame)) = body.frame().await {
        drained += frame.data_ref().map_or(0, Bytes::len);
        if drained > DRAINED_BYTES_MAX {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt, stream};

    use super::*;

    /// A body without a known length.
    fn parts(parts: Vec<Result<Bytes, std::io::Error>>) -> Body {
        Body::from_stream(stream::iter(parts))
    }

    fn budget() -> Budget {
        Budget::of_bytes("test", BODY_BYTES_MAX)
    }

    async fn rejected(limit: Duration, body: Body) -> (StatusCode, String) {
        rejected_with(limit, &budget(), body).await
    }

    async fn rejected_with(limit: Duration, budget: &Budget, body: Body) -> (StatusCode, String) {
        let request = Request::builder().uri("/pd/api/v1/config").body(body).unwrap();
        let response =
            read_body_within(BodyLimits { bytes_max: BODY_BYTES_MAX, budget, within: limit }, request)
                .await
                .unwrap_err();
        assert_eq!(response.headers()[header::CONNECTION], "close");
        let status = response.status();
        let text = response.into_body().collect().await.unwrap().to_bytes();
        (status, String::from_utf8(text.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn a_body_is_taken_whole_or_not_at_all() {
        let half = || Ok(Bytes::from(vec![b' '; BODY_BYTES_MAX / 2]));
        let request = Request::builder().body(parts(vec![half(), half()])).unwrap();
        assert_eq!(
            read_body(request, &Limits::new(), false).await.unwrap().into_body().len(),
            BODY_BYTES_MAX
        );

        let one_too_many = parts(vec![half(), half(), Ok(Bytes::from_static(b" "))]);
        for large in [one_too_many, Body::from(vec![b' '; BODY_BYTES_MAX + 1])] {
            let (status, text) = rejected(RECEIVED_WITHIN, large).await;
            assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE);
            assert_eq!(text, "request body exceeds the limit of 1 MiB\n");
        }

        let broken = parts(vec![half(), Err(std::io::Error::other("gone"))]);
        let (status, text) = rejected(RECEIVED_WITHIN, broken).await;
        assert_eq!((status, text.contains("gone")), (StatusCode::BAD_REQUEST, true), "{text}");
    }

    #[tokio::test]
    async fn bodies_that_are_being_read_are_bounded_together() {
        let budget = &budget();
        let _taken = budget.try_take(1).unwrap();
        let half = || Ok(Bytes::from(vec![b' '; BODY_BYTES_MAX / 2]));
        for body in [parts(vec![half(), half()]), Body::from(vec![b' '; BODY_BYTES_MAX])] {
            let (status, text) = rejected_with(RECEIVED_WITHIN, budget, body).await;
            assert_eq!(
                (status, text.starts_with("too many")),
                (StatusCode::TOO_MANY_REQUESTS, true),
                "{text}"
            );
        }
        let request = Request::builder().body(Body::from("{}")).unwrap();
        let limits = BodyLimits { bytes_max: BODY_BYTES_MAX, budget, within: RECEIVED_WITHIN };
        assert_eq!(read_body_within(limits, request).await.unwrap().into_body(), "{}");
        assert_eq!(budget.used(), 1, "all is given back");
    }

    #[tokio::test]
    async fn a_large_body_counts_until_it_is_dropped_and_readers_cannot_send_one() {
        let request = || Request::new(Body::from(vec![b' '; BODY_BYTES_MAX + 1]));
        let limits = Limits::new();
        let read = read_body(request(), &limits, true).await.unwrap();
        assert_eq!(limits.rule_bodies.used(), BODY_BYTES_MAX + 1);
        drop(read);
        assert_eq!(limits.rule_bodies.used(), 0);
        let rejected = read_body(request(), limits.of_readers(), true).await.unwrap_err();
        assert_eq!(rejected.status(), StatusCode::PAYLOAD_TOO_LARGE);
    }

    #[tokio::test]
    async fn a_body_that_never_ends_is_given_up() {
        let begins = stream::iter([Ok::<_, std::io::Error>(Bytes::from_static(b"{"))]);
        let never_ends = Body::from_stream(begins.chain(stream::pending()));
        let (status, text) = rejected(Duration::from_millis(20), never_ends).await;
        assert_eq!(status, StatusCode::REQUEST_TIMEOUT);
        assert_eq!(text, "the body did not arrive within 20ms; nothing was done\n");
    }
}
