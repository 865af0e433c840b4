//! The tasks that run requests. A connection always stays on the runtime of normal priority, and only its bulk requests
//! leave it, so a client's timestamps keep their priority whatever else that client asks for.

use std::future::ready;
use std::sync::{Arc, OnceLock};

use axum::body::{Body, HttpBody as _};
use axum::response::IntoResponse as _;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use http::{Response, StatusCode};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::rt::Executor;
use parking_lot::Mutex;
use pd_limits::low_priority;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;

/// Parts of a streamed HTTP response that may be ready before the connection asks for them. With two, the next part is
/// produced while the last one is written.
const PARTS_AHEAD: usize = 2;

/// Spawns the gRPC calls of one connection. hyper first asks the service for a call's future and immediately passes it
/// to the executor, so the service leaves here what the executor needs to know about it.
#[derive(Clone, Default)]
pub struct CallSpawner(Arc<Mutex<Option<NextCall>>>);

struct NextCall {
    task: CallTask,
    is_bulk: bool,
}

/// The task of a gRPC call. It is not polled while its client reads nothing, so it has to be ended from outside.
#[derive(Clone, Default)]
pub struct CallTask(Arc<OnceLock<AbortHandle>>);

impl CallSpawner {
    /// Announces the call that hyper will spawn next.
    pub fn prepare(&self, is_bulk: bool) -> CallTask {
        let task = CallTask::default();
        *self.0.lock() = Some(NextCall { task: task.clone(), is_bulk });
        task
    }
}

impl<F: Future<Output: Send + 'static> + Send + 'static> Executor<F> for CallSpawner {
    fn execute(&self, call: F) {
        let next = self.0.lock().take();
        let is_bulk = next.as_ref().is_some_and(|next| next.is_bulk);
        let spawned = if is_bulk { low_priority().spawn(call) } else { tokio::spawn(call) };
        if let Some(next) = next {
            next.task.0.get_or_init(|| spawned.abort_handle());
        }
    }
}

impl CallTask {
    pub fn abort(&self) {
        if let Some(task) = self.0.get() {
            task.abort();
        }
    }
}

/// Runs the handler of an HTTP/1 request at low priority, and also its response body if that is streamed.
pub fn at_low_priority(handler: BoxFuture<'static, Response<Body>>) -> BoxFuture<'static, Response<Body>> {
    let handled = AbortOnDropHandle::new(low_priority().spawn(handler));
    Box::pin(handled.map(|handled| match handled {
        Ok(response) if response.body().size_hint().exact().is_some() => response,
        Ok(response) => response.map(stream_at_low_priority),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }))
}

fn stream_at_low_priority(mut body: Body) -> Body {
    let (sender, parts) = mpsc::channel(PARTS_AHEAD);
    let produced = AbortOnDropHandle::new(low_priority().spawn(async move {
        while let Ok(slot) = sender.reserve().await
            && let Some(part) = body.frame().await
        {
            slot.send(Ok(part?));
            // A part takes long to produce, so the other bulk requests get a turn after each one.
            tokio::task::yield_now().await;
        }
        Ok(())
    }));
    // A body that fails or panics must not look complete.
    let failure = produced.into_stream().filter_map(|produced| {
        ready(produced.unwrap_or_else(|panic| Err(axum::Error::new(panic))).err().map(Err))
    });
    Body::new(StreamBody::new(ReceiverStream::new(parts).chain(failure)))
}

#[cfg(test)]
mod tests {
    use std::io;

    use futures::stream;
    use tokio::sync::oneshot;

    use super::*;

    fn is_low() -> bool {
        std::thread::current().name() == Some("low-priority")
    }

    #[tokio::test]
    async fn only_bulk_calls_run_at_low_priority_and_each_can_be_aborted() {
        let spawner = CallSpawner::default();
        for is_bulk in [false, true, false] {
            let ((report, ran_low), (alive, ended)) = (oneshot::channel(), oneshot::channel::<()>());
            let task = spawner.prepare(is_bulk);
            spawner.execute(async move {
                let _alive = alive;
                report.send(is_low()).unwrap();
                std::future::pending::<()>().await;
            });
            assert_eq!(ran_low.await, Ok(is_bulk));
            task.abort();
            assert!(ended.await.is_err());
        }
    }

    #[tokio::test]
    async fn a_streamed_bulk_response_is_produced_at_low_priority_and_keeps_its_error() {
        let handler = async {
            let parts = stream::iter(0..4).map(|n| match n {
                3 => Err(io::Error::other("broken")),
                _ => Ok(is_low().to_string()),
            });
            Response::new(Body::from_stream(parts))
        };
        let parts = at_low_priority(handler.boxed()).await.into_body().into_data_stream();
        let parts: Vec<_> =
            parts.map(|part| part.unwrap_or_else(|error| error.to_string().into())).collect().await;
        assert_eq!(parts, ["true", "true", "true", "broken"]);
    }
}
