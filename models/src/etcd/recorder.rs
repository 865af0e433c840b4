//! Records what several clients ask at the same time, and the responses.

use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;

use super::{Answer, EtcdClient, Operation};

/// An operation of a client.
#[derive(Clone, Debug)]
pub struct Recorded {
    pub operation: Operation,
    pub answer: Answer,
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

    /// Executes an operation. It is recorded once it has a response, so the caller must not drop the future before.
    pub async fn execute(&self, client: &EtcdClient, operation: Operation) -> Answer {
        self.record(operation.clone(), client.execute(operation)).await
    }

    /// Like [`Recorder::execute`], but `executed` sends the operation and waits for the response.
    pub async fn record(&self, operation: Operation, executed: impl Future<Output = Answer>) -> Answer {
        let after = self.newest();
        let mut answer = executed.await;
        if let Some(header) = answer.header_mut() {
            self.newest.fetch_max(header.revision, Ordering::SeqCst);
        }
        self.operations.lock().push(Recorded { operation, answer: answer.clone(), after });
        answer
    }

    pub fn operations(&self) -> Vec<Recorded> {
        self.operations.lock().clone()
    }
}
