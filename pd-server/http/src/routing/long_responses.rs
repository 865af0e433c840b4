//! Limits the number of long responses in progress, because each one uses memory until its client has read
//! it. A client that reads too slowly loses its connection, so permits become free again.

use axum::body::Body;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Response, StatusCode};
use hyper::body::Body as _;
use pd_front::ResponseGuards;
use pd_limits::{Budget, SMALL_RESPONSE_BYTES};

use crate::codec::json;

/// When a client should try again, in seconds. A list of a million Regions takes about one second.
const RETRY_AFTER_S: u16 = 5;

/// Gives a long response a permit, which it holds until it is sent, or replaces it with an error if none is
/// free.
pub fn admit(permits: &Budget, mut response: Response<Body>) -> Response<Body> {
    if !is_long(&response) {
        return response;
    }
    let over = match permits.try_take(1) {
        Ok(permit) => {
            response.extensions_mut().insert(ResponseGuards::from(permit));
            return response;
        }
        Err(over) => over,
    };
    let text = format!(
        "too many long responses{} are in progress (the limit is {}); try again in {RETRY_AFTER_S} s, or request less \
         with the parameter limit",
        over.whose(),
        over.max
    );
    let mut rejected = json::error(StatusCode::SERVICE_UNAVAILABLE, &text);
    rejected.headers_mut().insert(RETRY_AFTER, HeaderValue::from(RETRY_AFTER_S));
    rejected
}

/// Event streams have a limit of their own, and store nothing for a client that does not read.
fn is_long(response: &Response<Body>) -> bool {
    let kind = response.headers().get(CONTENT_TYPE);
    let is_events = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream"));
    !is_events && response.body().size_hint().exact().is_none_or(|size| size > SMALL_RESPONSE_BYTES as u64)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::stream;
    use http_body_util::BodyExt;

    use super::*;

    fn whole() -> Response<Body> {
        Response::new(Body::from(vec![7_u8; 600 << 10]))
    }

    #[tokio::test]
    async fn long_responses_that_nobody_reads_are_bounded_in_number() {
        let permits = Budget::of_permits("test", 2);
        let admit = |response| admit(&permits, response);
        let first = admit(whole());
        assert_eq!((first.status(), first.body().size_hint().exact()), (StatusCode::OK, Some(600 << 10)));
        let parts = stream::iter([Ok::<_, std::io::Error>("a"), Ok("b")]);
        let second = admit(Response::new(Body::from_stream(parts)));
        let rejected = admit(whole());
        assert_eq!(rejected.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(rejected.headers()[RETRY_AFTER], "5");
        let text = rejected.into_body().collect().await.unwrap().to_bytes();
        assert!(text.starts_with(b"\"too many long responses are in progress"), "{text:?}");
        assert_eq!(admit(Response::new(Body::from("small"))).status(), StatusCode::OK);
        let mut events = Response::new(Body::from_stream(stream::pending::<Result<Bytes, axum::Error>>()));
        events
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream; charset=utf-8"));
        assert_eq!(admit(events).status(), StatusCode::OK);

        drop(first);
        assert_eq!(admit(whole()).status(), StatusCode::OK, "what was read has made room");
        assert_eq!(second.into_body().collect().await.unwrap().to_bytes(), "ab");
    }
}
