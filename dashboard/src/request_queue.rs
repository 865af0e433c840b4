//! Transfers requests from the server's tasks to the dashboard's own thread, once they have a place. A request that is
//! slow or panics there affects no other.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use api::ApiError;
use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use futures::future::BoxFuture;
use http::{HeaderName, HeaderValue, Response, StatusCode};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};
use tracing::error;

use crate::answer;

/// Identifies a request in its answer and, if it fails, in the log.
const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// Timeout of a read, including its wait for a place.
const READ_MAX: Duration = Duration::from_secs(5);
/// Timeout of a write. PD waits up to 30 s for the Regions of a new keyspace.
const WRITE_MAX: Duration = Duration::from_secs(40);
/// When a refused client may retry, in milliseconds.
const RETRY_MS: u64 = 1_000;

/// Waits until one more request may run. The request keeps the returned value until it ends. The server provides this, because
/// it knows the limits and the role of the client.
pub type TakePlace = Box<dyn Fn() -> BoxFuture<'static, Box<dyn Send>> + Send + Sync>;

pub struct RequestQueue {
    runtime: Handle,
    take_place: TakePlace,
    panics: AtomicU64,
    shed: AtomicU64,
    /// Prefix of the request IDs. It differs between processes, and between the request queues of one process.
    name: String,
    /// Number of requests so far. It is the second part of each request ID.
    asked: AtomicU64,
    panic_word: Option<String>,
}

impl RequestQueue {
    /// Runs requests on `runtime`. Request IDs start with `name`. For tests, a request with
    /// `panic=<panic_word>` in its query panics.
    pub fn new(runtime: Handle, take_place: TakePlace, name: String, panic_word: Option<String>) -> Self {
        Self {
            name,
            asked: AtomicU64::new(0),
            runtime,
            take_place,
            panics: AtomicU64::new(0),
            shed: AtomicU64::new(0),
            panic_word,
        }
    }

    /// Number of requests that panicked.
    pub fn panics(&self) -> u64 {
        self.panics.load(Relaxed)
    }

    /// Number of requests that were refused or aborted because of overload.
    pub fn shed(&self) -> u64 {
        self.shed.load(Relaxed)
    }

    async fn serve(&self, request: Request, next: Next, id: &str) -> Response<Body> {
        let limit = if request.method().is_safe() { READ_MAX } else { WRITE_MAX };
        let deadline = Instant::now() + limit;
        let Ok(place) = timeout_at(deadline, (self.take_place)()).await else {
            return self.busy("no place was free in time".to_owned());
        };
        // The path itself can have a key of a user, which must not be in the log.
        let route = request.extensions().get::<MatchedPath>().map_or("", MatchedPath::as_str).to_owned();
        let panics = self.is_to_panic(request.uri().query());
        let mut task = Task(self.runtime.spawn(async move {
            let _place = place;
            assert!(!panics, "a panic that was asked for");
            next.run(request).await
        }));
        match timeout_at(deadline, &mut task.0).await {
            Ok(Ok(response)) => response,
            Ok(Err(ended)) if ended.is_panic() => {
                self.panics.fetch_add(1, Relaxed);
                error!(route, request = id, "a request of the dashboard panicked");
                let text = "a defect ended this request; it is in the log of this member";
                answer::error(StatusCode::INTERNAL_SERVER_ERROR, &ApiError::new("INTERNAL", text))
            }
            Ok(Err(_)) => self.busy("this member stops".to_owned()),
            Err(_) => self.busy(format!("it took longer than {} s", limit.as_secs())),
        }
    }

    fn busy(&self, why: String) -> Response<Body> {
        self.shed.fetch_add(1, Relaxed);
        let error = ApiError::new("BUSY", why).retry_after_ms(RETRY_MS);
        answer::error(StatusCode::SERVICE_UNAVAILABLE, &error)
    }

    fn is_to_panic(&self, query: Option<&str>) -> bool {
        let (Some(word), Some(query)) = (&self.panic_word, query) else { return false };
        query.split('&').any(|parameter| parameter.strip_prefix("panic=") == Some(word))
    }
}

/// Aborts the request when nobody waits for it any more, because a client that disconnected needs no answer.
struct Task(JoinHandle<Response<Body>>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The middleware around all routes of the dashboard.
pub async fn enqueue(State(queue): State<Arc<RequestQueue>>, request: Request, next: Next) -> Response<Body> {
    let id = format!("{}-{:x}", queue.name, queue.asked.fetch_add(1, Relaxed));
    let mut response = queue.serve(request, next, &id).await;
    answer::secure(response.headers_mut());
    // An answer of another member already has an ID. That ID is kept, because the other member's log says more.
    if let (Ok(id), false) = (HeaderValue::from_str(&id), response.headers().contains_key(REQUEST_ID)) {
        response.headers_mut().insert(REQUEST_ID, id);
    }
    response
}
