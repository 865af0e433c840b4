//! Answers that can last longer than the permissions of their caller, such as streams of timestamps.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use http::Response;
use hyper::body::{Frame, SizeHint};

use super::Caller;

/// Lets an answer fail once its caller may have lost permissions. Clients then ask again, and are checked again.
pub fn while_permitted(answer: Response<Body>, caller: Arc<Caller>) -> Response<Body> {
    if !caller.can_change() {
        return answer;
    }
    answer.map(|body| Body::new(LastingBody { body, caller, has_begun: false }))
}

struct LastingBody {
    body: Body,
    caller: Arc<Caller>,
    /// Whether a data frame was sent. The first one always passes, because it can be the whole answer to a completed
    /// change.
    has_begun: bool,
}

impl HttpBody for LastingBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = &mut *self;
        let polled = ready!(Pin::new(&mut this.body).poll_frame(cx));
        // Trailers always pass, because they can carry a more specific error.
        let is_data = matches!(&polled, Some(Ok(frame)) if frame.is_data());
        if is_data && std::mem::replace(&mut this.has_begun, true) && this.caller.is_outdated() {
            return Poll::Ready(Some(Err(axum::Error::new("users or tokens have changed: ask again"))));
        }
        Poll::Ready(polled)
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
    use std::convert::Infallible;
    use std::sync::atomic::Ordering::Relaxed;

    use futures::stream;
    use http_body_util::BodyExt;

    use super::super::{Grants, Identity};
    use super::*;

    #[tokio::test]
    async fn a_stream_ends_after_a_change_of_users() {
        let of = |identity| {
            let (grants, changes) = (Grants::default(), Arc::default());
            Arc::new(Caller { identity, grants, cluster_id: 7, admitted_at: 0, changes })
        };
        for (caller, goes_on) in
            [(of(Identity::User("app".into())), false), (of(Identity::Certificate("tidb".into())), true)]
        {
            let parts = stream::iter(["a", "b", "c"].map(Ok::<_, Infallible>));
            let answer = Response::new(Body::from_stream(parts));
            let mut body = while_permitted(answer, Arc::clone(&caller)).into_body();
            caller.changes.fetch_add(1, Relaxed);
            assert!(body.frame().await.unwrap().is_ok(), "the first part can be the whole answer");
            assert_eq!(body.frame().await.unwrap().is_ok(), goes_on);
        }
    }
}
