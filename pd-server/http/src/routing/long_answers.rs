//! Limits the number of long answers in progress, because each uses memory until its client has taken it. A client that
//! reads too slowly loses its connection ([`pd_limits::connection::MinReadRate`]), so places become free again.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Response, StatusCode};
use hyper::body::Body as _;
use pd_limits::{AnswerBody, Budget, SMALL_ANSWER_BYTES, as_reader};
use pd_records::access::Caller;

use crate::codec::json;

/// When a client should try again, in seconds. A list of a million Regions takes about one second.
const RETRY_AFTER_S: u16 = 5;

/// Limits the long answers of these routes together.
pub fn bounded(routes: Router, places: &'static Budget) -> Router {
    routes.layer(from_fn(move |request: Request, next: Next| {
        within(places, request, |request| next.run(request))
    }))
}

/// Handles a request within the limits of its client's role, no matter whether this member or the leader builds the answer.
/// The dashboard runs requests in tasks of its own, which do not know the role that the server has set.
pub async fn within<F: Future<Output = Response<Body>>>(
    places: &'static Budget,
    request: Request,
    answer: impl FnOnce(Request) -> F,
) -> Response<Body> {
    let caller = request.extensions().get::<Arc<Caller>>();
    let is_reader = caller.is_some_and(|caller| caller.is_reader());
    as_reader(is_reader, async { admit(places, answer(request).await) }).await
}

/// Gives a long answer a place, which it holds until it is read. Without a free place, refuses it.
fn admit(places: &'static Budget, answer: Response<Body>) -> Response<Body> {
    if !is_long(&answer) {
        return answer;
    }
    let over = match places.try_take(1) {
        Ok(place) => return answer.map(|body| Body::new(AnswerBody::new(body, Some(place)))),
        Err(over) => over,
    };
    let text = format!(
        "{} long answers{} are on their way already, the most at a time: try again in {RETRY_AFTER_S} s, or ask for less \
         (limit)",
        over.max,
        over.whose()
    );
    let mut refused = json::error(StatusCode::SERVICE_UNAVAILABLE, &text);
    refused.headers_mut().insert(RETRY_AFTER, HeaderValue::from(RETRY_AFTER_S));
    refused
}

/// Event streams have a limit of their own, and store nothing for a client that does not read.
fn is_long(answer: &Response<Body>) -> bool {
    let kind = answer.headers().get(CONTENT_TYPE);
    let is_events = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream"));
    !is_events && answer.body().size_hint().exact().is_none_or(|size| size > SMALL_ANSWER_BYTES as u64)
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
    async fn long_answers_that_nobody_reads_are_bounded_in_number() {
        let places: &'static Budget = Box::leak(Box::new(Budget::of_places("test", 2)));
        let admit = |answer| admit(places, answer);
        let first = admit(whole());
        assert_eq!((first.status(), first.body().size_hint().exact()), (StatusCode::OK, Some(600 << 10)));
        let parts = stream::iter([Ok::<_, std::io::Error>("a"), Ok("b")]);
        let second = admit(Response::new(Body::from_stream(parts)));
        let refused = admit(whole());
        assert_eq!(refused.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(refused.headers()[RETRY_AFTER], "5");
        let text = refused.into_body().collect().await.unwrap().to_bytes();
        assert!(text.starts_with(b"\"2 long answers are on their way"), "{text:?}");
        assert_eq!(admit(Response::new(Body::from("small"))).status(), StatusCode::OK);
        let mut events = Response::new(Body::from_stream(stream::pending::<Result<Bytes, axum::Error>>()));
        events
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream; charset=utf-8"));
        assert_eq!(admit(events).status(), StatusCode::OK);

        let bytes = first.into_body().collect().await.unwrap().to_bytes();
        assert_eq!(bytes, vec![7_u8; 600 << 10]);
        assert_eq!(admit(whole()).status(), StatusCode::SERVICE_UNAVAILABLE, "they are not taken yet");
        drop(bytes);
        assert_eq!(admit(whole()).status(), StatusCode::OK, "what was read has made room");
        assert_eq!(second.into_body().collect().await.unwrap().to_bytes(), "ab");
    }
}
