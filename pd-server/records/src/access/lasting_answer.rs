//! Answers that can last longer than the permissions of their caller, such as streams of timestamps.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use http::Response;
use hyper::body::{Frame, SizeHint};

use super::{Caller, PERMISSIONS_CHANGED};

/// Lets an answer fail once the permissions of its caller have changed. Clients then ask again, and are checked again.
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
            return Poll::Ready(Some(Err(axum::Error::new(PERMISSIONS_CHANGED))));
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

    use futures::stream;
    use http_body_util::BodyExt;

    use super::super::{Admission, CallerRole, Grants, Identity, Rules, TokenFile, token_file};
    use super::*;

    #[tokio::test]
    async fn a_stream_ends_after_its_token_was_removed() {
        let (kept, removed) = ("0123456789abcdef", "fedcba9876543210");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("read kept {kept}")).unwrap();
        let mut rules = Rules::default();
        rules.set_tokens(TokenFile::open(file.path()).unwrap());
        let rules = Arc::new(rules);
        let token =
            |token, role| Admission::Token { rules: Arc::clone(&rules), hash: token_file::hash(token), role };
        for (admission, goes_on) in [
            (Admission::Lasting, true),
            (token(kept, CallerRole::Read), true),
            (token(kept, CallerRole::Admin), false),
            (token(removed, CallerRole::Read), false),
        ] {
            let caller =
                Caller { identity: Identity::Nobody, grants: Grants::default(), cluster_id: 7, admission };
            let parts = stream::iter(["a", "b", "c"].map(Ok::<_, Infallible>));
            let answer = Response::new(Body::from_stream(parts));
            let mut body = while_permitted(answer, Arc::new(caller)).into_body();
            assert!(body.frame().await.unwrap().is_ok(), "the first part can be the whole answer");
            assert_eq!(body.frame().await.unwrap().is_ok(), goes_on);
        }
    }
}
