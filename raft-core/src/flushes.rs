//! The flush thread makes state machines durable while the apply thread goes on (rule 2).

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use crate::fatal;

/// If a flush takes this long, the apply thread waits for it, so that the member counts as stalled. Until
/// then it serves as usual, because its log is durable.
const OVERDUE_AFTER: Duration = Duration::from_secs(30);

type Flush = Box<dyn FnOnce() + Send>;

/// The apply thread's end. Flushes run one after the other.
pub(crate) struct Flushes {
    queue: Sender<Flush>,
    finished: Receiver<()>,
    /// When each unfinished flush was requested, the oldest first.
    unfinished: VecDeque<Instant>,
}

impl Flushes {
    /// Also returns the work of the thread, which ends when this value is dropped.
    pub fn new() -> (Self, impl FnOnce() + Send) {
        let ((queue, flushes), (report, finished)) = (channel::<Flush>(), channel());
        let work = move || {
            for flush in flushes {
                fatal::stop_if_failed();
                flush();
                let _ = report.send(());
            }
        };
        (Self { queue, finished, unfinished: VecDeque::new() }, work)
    }

    pub fn begin(&mut self, flush: Flush, now: Instant) {
        self.unfinished.push_back(now);
        if self.queue.send(flush).is_err() {
            fatal::internal("the flush thread is gone");
        }
    }

    pub fn wait_for_overdue(&mut self, now: Instant) {
        self.wait_while(|began| now >= began + OVERDUE_AFTER);
    }

    pub fn wait_for_all(&mut self) {
        self.wait_while(|_| true);
    }

    fn wait_while(&mut self, must_wait: impl Fn(Instant) -> bool) {
        while let Some(began) = self.unfinished.front() {
            if must_wait(*began) {
                self.finished.recv().unwrap_or_else(|_| fatal::internal("the flush thread is gone"));
            } else if self.finished.try_recv().is_err() {
                return;
            }
            self.unfinished.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_apply_thread_waits_only_for_a_flush_that_hangs() {
        let (mut flushes, work) = Flushes::new();
        std::thread::spawn(work);
        let ((release, disk), began) = (channel::<()>(), Instant::now());
        flushes.begin(Box::new(move || disk.recv().unwrap()), began);
        flushes.wait_for_overdue(began + OVERDUE_AFTER / 2);
        assert_eq!(flushes.unfinished.len(), 1);

        std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(50));
            release.send(()).unwrap();
        });
        flushes.wait_for_overdue(began + OVERDUE_AFTER);
        assert!(flushes.unfinished.is_empty());
    }
}
