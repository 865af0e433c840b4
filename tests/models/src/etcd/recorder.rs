//! Records what several clients ask at the same time, and the responses.

use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;

use super::{EtcdClient, Operation, Reply};

/// An operation of a client.
#[derive(Clone, Debug)]
pub struct Recorded {
    pub operation: Operation,
    pub response: Reply,
    /// The newest revision in any response before the operation began.
    pub after: i64,
}

#[derive(Default)]
pub struct Recorder {
    newest: AtomicI64,
    operations: Mutex<Vec<Recorded>>,
}

impl Recorder {
    /// The newest revision in any response.
    pub fn newest(&self) -> i64 {
        self.newest.load(Ordering::SeqCst)
    }

    /// Executes an operation. It is recorded once it has a response, so the caller must not drop the future
    /// before.
    pub async fn execute(&self, client: &EtcdClient, operation: Operation) -> Reply {
        self.record(operation.clone(), client.execute(operation)).await
    }

    /// Like [`Recorder::execute`], but `executed` sends the operation and waits for the response.
    pub async fn record(&self, operation: Operation, executed: impl Future<Output = Reply>) -> Reply {
        let after = self.newest();
        let mut response = executed.await;
        if let Some(header) = response.header_mut() {
            self.newest.fetch_max(header.revision, Ordering::SeqCst);
        }
        self.operations.lock().push(Recorded { operation, response: response.clone(), after });
        response
    }

    pub fn operations(&self) -> Vec<Recorded> {
        self.operations.lock().clone()
    }
}
