//! Transfers requests from the server's tasks to the dashboard's own thread, once they have a permit. A
//! request that is slow or panics there affects no other.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use api::ApiError;
use axum::body::Body;
use futures::future::BoxFuture;
use http::{HeaderName, HeaderValue, Request, Response, StatusCode};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};
use tracing::error;

use crate::response;

/// Identifies a request in its response and, if it fails, in the log.
const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// When a rejected client may retry, in milliseconds.
const RETRY_MS: u64 = 1_000;

pub struct RequestQueue {
    runtime: Handle,
    panics: AtomicU64,
    shed: AtomicU64,
    /// The first part of each request ID, which differs between processes.
    process_tag: u64,
    /// The number of requests so far, which is the second part of each request ID.
    requests: AtomicU64,
    panic_word: Option<String>,
}

impl RequestQueue {
    /// For tests, a request panics if its query has `panic=<panic_word>`.
    pub(crate) fn new(runtime: Handle, process_tag: u64, panic_word: Option<String>) -> Self {
        let (panics, shed, requests) = Default::default();
        Self { runtime, panics, shed, process_tag, requests, panic_word }
    }

    /// Waits for `permit`, and holds it while `work` runs on the dashboard's thread, for at most `limit` in
    /// total. The server provides both, because it knows the limits and the client's role. The log names the
    /// `route`, since the path itself can contain a user's key.
    pub async fn run(
        &self,
        route: &str,
        limit: Duration,
        request: Request<Body>,
        permit: impl Future<Output: Send + 'static>,
        work: impl FnOnce(Request<Body>) -> BoxFuture<'static, Response<Body>>,
    ) -> Response<Body> {
        let id = format!("{:x}-{:x}", self.process_tag, self.requests.fetch_add(1, Relaxed));
        let deadline = Instant::now() + limit;
        let mut response = match timeout_at(deadline, permit).await {
            Err(_) => self.busy("too many requests are waiting".to_owned()),
            Ok(permit) => {
                let (panics, work) = (self.is_to_panic(request.uri().query()), work(request));
                let mut task = Task(self.runtime.spawn(async move {
                    let _permit = permit;
                    assert!(!panics, "a panic that was asked for");
                    work.await
                }));
                match timeout_at(deadline, &mut task.0).await {
                    Ok(Ok(response)) => response,
                    Ok(Err(ended)) if ended.is_panic() => self.panicked(route, &id),
                    Ok(Err(_)) => self.busy("this member is stopping".to_owned()),
                    Err(_) => self.busy(format!("the request took longer than {} s", limit.as_secs())),
                }
            }
        };
        response::secure(response.headers_mut());
        // A response from another member keeps its ID, because that member's log says more.
        if let Ok(id) = HeaderValue::from_str(&id) {
            response.headers_mut().entry(REQUEST_ID).or_insert(id);
        }
        response
    }

    pub(crate) fn panics(&self) -> u64 {
        self.panics.load(Relaxed)
    }

    /// Number of requests that were rejected or aborted because of overload.
    pub(crate) fn shed(&self) -> u64 {
        self.shed.load(Relaxed)
    }

    fn panicked(&self, route: &str, id: &str) -> Response<Body> {
        self.panics.fetch_add(1, Relaxed);
        error!(route, request = id, "a request of the dashboard panicked");
        let text = "the request failed because of a bug; this member's log has the details";
        response::error(StatusCode::INTERNAL_SERVER_ERROR, &ApiError::new("INTERNAL", text))
    }

    fn busy(&self, why: String) -> Response<Body> {
        self.shed.fetch_add(1, Relaxed);
        let error = ApiError::new("BUSY", why).retry_after_ms(RETRY_MS);
        response::error(StatusCode::SERVICE_UNAVAILABLE, &error)
    }

    fn is_to_panic(&self, query: Option<&str>) -> bool {
        let (Some(word), Some(query)) = (&self.panic_word, query) else { return false };
        query.split('&').any(|parameter| parameter.strip_prefix("panic=") == Some(word))
    }
}

/// Aborts the request when nobody waits for it any more, because a client that disconnected needs no
/// response.
struct Task(JoinHandle<Response<Body>>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}
