//! Cancels the gRPC calls whose client does not read their response. One task watches all calls of a
//! connection, because a task and a timer for each response would wake other threads three times.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tracing::info;

use crate::ResponseGuards;
use crate::tasks::CallTask;

/// The send timeouts of one connection.
pub struct SendTimeouts {
    within: Duration,
    responses: Arc<Mutex<Responses>>,
    /// Starts with the first response, because many connections never have one with guards.
    task: OnceLock<AbortOnDropHandle<()>>,
}

#[derive(Default)]
struct Responses {
    next_id: u64,
    open: BTreeMap<u64, (ResponseGuards, CallTask)>,
}

/// The timeout of one response. Dropping it ends the timeout.
pub struct SendTimeout {
    responses: Arc<Mutex<Responses>>,
    id: u64,
}

impl SendTimeouts {
    pub fn new(within: Duration) -> Self {
        Self { within, responses: Arc::default(), task: OnceLock::new() }
    }

    /// Aborts `call` once its client has read nothing for too long, although there is something to read.
    pub fn start(&self, runtime: &Handle, guards: &ResponseGuards, call: &CallTask) -> SendTimeout {
        let watch = || runtime.spawn(cancel_stalled(Arc::clone(&self.responses), self.within));
        self.task.get_or_init(|| AbortOnDropHandle::new(watch()));
        guards.begin_waiting();
        let mut responses = self.responses.lock();
        let id = responses.next_id;
        responses.next_id += 1;
        responses.open.insert(id, (guards.clone(), call.clone()));
        SendTimeout { responses: Arc::clone(&self.responses), id }
    }
}

/// A wait that begins during a pause cannot be too long before that pause ends, so nothing has to wake this
/// task.
async fn cancel_stalled(responses: Arc<Mutex<Responses>>, within: Duration) {
    loop {
        let mut pause = within;
        let is_stalled = |_: &u64, (guards, _): &mut (ResponseGuards, CallTask)| {
            let left = within.checked_sub(guards.waited()).filter(|left| !left.is_zero());
            pause = pause.min(left.unwrap_or(within));
            left.is_none()
        };
        let stalled: Vec<_> = responses.lock().open.extract_if(.., is_stalled).collect();
        for (_, (_, call)) in stalled {
            info!(?within, "a call is cancelled because its client does not read the response");
            call.abort();
        }
        sleep(pause).await;
    }
}

impl Drop for SendTimeout {
    fn drop(&mut self) {
        self.responses.lock().open.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use hyper::rt::Executor as _;
    use tokio::sync::oneshot;
    use tokio::time::Instant;

    use super::*;
    use crate::tasks::CallSpawner;

    #[tokio::test]
    async fn each_stalled_call_gets_its_whole_time_and_finished_ones_are_left_alone() {
        let (timeouts, spawner) = (SendTimeouts::new(Duration::from_millis(20)), CallSpawner::default());
        let start = || {
            let ((alive, ended), call) = (oneshot::channel::<()>(), spawner.prepare(None));
            spawner.execute(async move {
                let _alive = alive;
                std::future::pending::<()>().await;
            });
            (timeouts.start(&Handle::current(), &ResponseGuards::default(), &call), ended)
        };
        let (timeout, mut finished) = start();
        drop(timeout);
        for _ in 0..2 {
            sleep(timeouts.within / 2).await;
            let began = Instant::now();
            let (_timeout, ended) = start();
            assert!(ended.await.is_err() && began.elapsed() >= timeouts.within);
        }
        assert!(futures::poll!(&mut finished).is_pending() && timeouts.responses.lock().open.is_empty());
    }
}
