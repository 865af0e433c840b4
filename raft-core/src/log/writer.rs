//! Writes the log on another thread, so that the Raft thread can exchange heartbeats while the disk stalls
//! (rule 2).

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use super::{Log, WriteBatch};
use crate::fatal;

/// The Raft thread's end. It has one write under way at most.
pub(crate) struct LogWriter {
    batches: Sender<WriteBatch>,
    written: Receiver<()>,
}

impl LogWriter {
    /// Also returns the work of the thread, which ends when the writer is dropped.
    pub fn new(log: Log) -> (Self, impl FnOnce() + Send) {
        let ((batches, queue), (report, written)) = (channel(), channel());
        let work = move || {
            for mut batch in queue {
                log.write(&mut batch);
                let _ = report.send(());
            }
        };
        (Self { batches, written }, work)
    }

    pub fn begin(&self, batch: WriteBatch) {
        self.batches.send(batch).expect("the thread outlives its writer");
    }

    /// Returns whether the write has become durable within `limit`.
    pub fn wait(&self, limit: Duration) -> bool {
        let result = self.written.recv_timeout(limit);
        fatal::stop_if_failed();
        assert_ne!(result, Err(RecvTimeoutError::Disconnected), "the thread outlives its writer");
        result.is_ok()
    }
}
