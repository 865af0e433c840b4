//! The tasks that run requests. A connection always stays on the runtime of normal priority, and only its
//! bulk requests leave it, so a client's timestamps keep their priority whatever else that client asks for.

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
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;

/// Parts of a streamed HTTP response that may be ready before the connection asks for them. With two, the
/// next part is produced while the last one is written.
const PARTS_AHEAD: usize = 2;

/// Spawns the gRPC calls of one connection. hyper first asks the service for a call's future and immediately
/// passes it to the executor, so the service leaves here what the executor needs to know about it.
#[derive(Clone, Default)]
pub struct CallSpawner(Arc<Mutex<Option<NextCall>>>);

struct NextCall {
    task: CallTask,
    runtime: Option<Handle>,
}

/// The task of a gRPC call. It is not polled while its client reads nothing, so it has to be ended from
/// outside.
#[derive(Clone, Default)]
pub struct CallTask(Arc<OnceLock<AbortHandle>>);

impl CallSpawner {
    /// Announces the call that hyper will spawn next. Without `runtime`, it runs on that of its connection.
    pub fn prepare(&self, runtime: Option<Handle>) -> CallTask {
        let task = CallTask::default();
        *self.0.lock() = Some(NextCall { task: task.clone(), runtime });
        task
    }
}

impl<F: Future<Output: Send + 'static> + Send + 'static> Executor<F> for CallSpawner {
    fn execute(&self, call: F) {
        let next = self.0.lock().take();
        let spawned = match next.as_ref().and_then(|next| next.runtime.as_ref()) {
            Some(runtime) => runtime.spawn(call),
            None => tokio::spawn(call),
        };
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

/// Runs the handler of an HTTP/1 request on another runtime, and also its response body if that is streamed.
pub fn run_on(
    runtime: Handle,
    handler: BoxFuture<'static, Response<Body>>,
) -> BoxFuture<'static, Response<Body>> {
    let handled = AbortOnDropHandle::new(runtime.spawn(handler));
    Box::pin(handled.map(move |handled| match handled {
        Ok(response) if response.body().size_hint().exact().is_some() => response,
        Ok(response) => response.map(|body| stream_on(&runtime, body)),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }))
}

fn stream_on(runtime: &Handle, mut body: Body) -> Body {
    let (sender, parts) = mpsc::channel(PARTS_AHEAD);
    let produced = AbortOnDropHandle::new(runtime.spawn(async move {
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
    use pd_limits::Limits;
    use tokio::sync::oneshot;

    use super::*;

    fn is_low() -> bool {
        std::thread::current().name() == Some("low-priority")
    }

    #[tokio::test]
    async fn only_bulk_calls_run_at_low_priority_and_each_can_be_aborted() {
        let (spawner, limits) = (CallSpawner::default(), Limits::new());
        for is_bulk in [false, true, false] {
            let ((report, ran_low), (alive, ended)) = (oneshot::channel(), oneshot::channel::<()>());
            let task = spawner.prepare(is_bulk.then(|| limits.low_priority()));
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
        let limits = Limits::new();
        let parts = run_on(limits.low_priority(), handler.boxed()).await.into_body().into_data_stream();
        let parts: Vec<_> =
            parts.map(|part| part.unwrap_or_else(|error| error.to_string().into())).collect().await;
        assert_eq!(parts, ["true", "true", "true", "broken"]);
    }
}
