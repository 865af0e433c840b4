//! Limits the size and the time of request bodies. A body is read completely before the request is handled, so an
//! interrupted request changes nothing. A refused body is still read up to a limit, because a client that is sending
//! does not see the answer.

use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use bytes::{Bytes, BytesMut};
use http::{HeaderValue, Response, StatusCode, Version, header};
use http_body_util::BodyExt;
use hyper::body::Body as _;
use tokio::time::timeout;

use super::refusal::refusal;
use crate::limits::{BODIES, BODY_BYTES_MAX, Budget, OverBudget, RECEIVED_WITHIN};

/// Most bytes of a refused body that are read and dropped.
const DRAINED_BYTES_MAX: usize = 64 << 20;
/// Longest time for reading a refused body.
const DRAINED_FOR: Duration = Duration::from_secs(2);

/// Why a body was not read.
enum BodyError {
    TooLarge,
    /// Other bodies use all of the memory.
    NoRoom(OverBudget),
    TooSlow,
    BrokenOff(axum::Error),
}

/// Returns the request with its complete body, or else the answer to send.
pub async fn read_body(request: Request) -> Result<http::Request<Bytes>, Response<Body>> {
    read_body_within(RECEIVED_WITHIN, &BODIES, request).await
}

async fn read_body_within(
    limit: Duration,
    budget: &'static Budget,
    request: Request,
) -> Result<http::Request<Bytes>, Response<Body>> {
    let (parts, body) = request.into_parts();
    if body.is_end_stream() {
        return Ok(http::Request::from_parts(parts, Bytes::new()));
    }
    let unread = match timeout(limit, read(body, budget)).await {
        Ok(Ok(body)) => return Ok(http::Request::from_parts(parts, body)),
        Ok(Err(unread)) => unread,
        Err(_) => BodyError::TooSlow,
    };
    let (status, text) = match unread {
        BodyError::TooLarge => (
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("the body is larger than {} MiB, the most that is taken", BODY_BYTES_MAX >> 20),
        ),
        BodyError::NoRoom(over) => (
            StatusCode::TOO_MANY_REQUESTS,
            format!("too many bodies{} are being read; nothing was done: try again", over.whose()),
        ),
        BodyError::TooSlow => (
            StatusCode::REQUEST_TIMEOUT,
            format!("the body did not arrive within {limit:?}; nothing was done"),
        ),
        BodyError::BrokenOff(error) => {
            (StatusCode::BAD_REQUEST, format!("the body cannot be read: {error}; nothing was done"))
        }
    };
    let mut refused = refusal(&parts.uri, status, &text);
    // HTTP/1 would read the rest of the body as the next request, so the connection is closed. HTTP/2 does not have
    // this problem, nor this header.
    if parts.version < Version::HTTP_2 {
        refused.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    Err(refused)
}

async fn read(mut body: Body, budget: &'static Budget) -> Result<Bytes, BodyError> {
    let taken = take(&mut body, budget).await;
    if let Err(BodyError::TooLarge | BodyError::NoRoom(_)) = taken {
        let _ = timeout(DRAINED_FOR, drain(body)).await;
    }
    taken
}

async fn take(body: &mut Body, budget: &'static Budget) -> Result<Bytes, BodyError> {
    if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(BodyError::TooLarge);
    }
    let more = |bytes| budget.try_take(bytes).map_err(BodyError::NoRoom);
    let mut held = more(0)?;
    let mut received = BytesMut::new();
    while let Some(frame) = body.frame().await {
        // A frame without data is a trailer, which no route uses.
        if let Ok(data) = frame.map_err(BodyError::BrokenOff)?.into_data() {
            if received.len() + data.len() > BODY_BYTES_MAX {
                return Err(BodyError::TooLarge);
            }
            held.merge(more(data.len())?);
            received.extend_from_slice(&data);
        }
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
    use super::*;
    use futures::{StreamExt, stream};

    /// A body without a known length.
    fn parts(parts: Vec<Result<Bytes, std::io::Error>>) -> Body {
        Body::from_stream(stream::iter(parts))
    }

    fn budget() -> &'static Budget {
        Box::leak(Box::new(Budget::of_bytes("test", BODY_BYTES_MAX)))
    }

    async fn refused(limit: Duration, body: Body) -> (StatusCode, String) {
        refused_with(limit, budget(), body).await
    }

    async fn refused_with(limit: Duration, budget: &'static Budget, body: Body) -> (StatusCode, String) {
        let request = Request::builder().uri("/pd/api/v1/config").body(body).unwrap();
        let answer = read_body_within(limit, budget, request).await.unwrap_err();
        assert_eq!(answer.headers()[header::CONNECTION], "close");
        let status = answer.status();
        let text = answer.into_body().collect().await.unwrap().to_bytes();
        (status, String::from_utf8(text.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn a_body_is_taken_whole_or_not_at_all() {
        let half = || Ok(Bytes::from(vec![b' '; BODY_BYTES_MAX / 2]));
        let request = Request::builder().body(parts(vec![half(), half()])).unwrap();
        assert_eq!(read_body(request).await.unwrap().into_body().len(), BODY_BYTES_MAX);

        let one_too_many = parts(vec![half(), half(), Ok(Bytes::from_static(b" "))]);
        for large in [one_too_many, Body::from(vec![b' '; BODY_BYTES_MAX + 1])] {
            let (status, text) = refused(RECEIVED_WITHIN, large).await;
            assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE);
            assert_eq!(text, "the body is larger than 1 MiB, the most that is taken\n");
        }

        let broken = parts(vec![half(), Err(std::io::Error::other("gone"))]);
        let (status, text) = refused(RECEIVED_WITHIN, broken).await;
        assert_eq!((status, text.contains("gone")), (StatusCode::BAD_REQUEST, true), "{text}");
    }

    #[tokio::test]
    async fn bodies_that_are_being_read_are_bounded_together() {
        let budget = budget();
        let _taken = budget.try_take(1).unwrap();
        let half = || Ok(Bytes::from(vec![b' '; BODY_BYTES_MAX / 2]));
        for body in [parts(vec![half(), half()]), Body::from(vec![b' '; BODY_BYTES_MAX])] {
            let (status, text) = refused_with(RECEIVED_WITHIN, budget, body).await;
            assert_eq!(
                (status, text.starts_with("too many")),
                (StatusCode::TOO_MANY_REQUESTS, true),
                "{text}"
            );
        }
        let request = Request::builder().body(Body::from("{}")).unwrap();
        assert_eq!(read_body_within(RECEIVED_WITHIN, budget, request).await.unwrap().into_body(), "{}");
        assert_eq!(budget.used(), 1, "all is given back");
    }

    #[tokio::test]
    async fn a_body_that_never_ends_is_given_up() {
        let begins = stream::iter([Ok::<_, std::io::Error>(Bytes::from_static(b"{"))]);
        let never_ends = Body::from_stream(begins.chain(stream::pending()));
        let (status, text) = refused(Duration::from_millis(20), never_ends).await;
        assert_eq!(status, StatusCode::REQUEST_TIMEOUT);
        assert_eq!(text, "the body did not arrive within 20ms; nothing was done\n");
    }
}
