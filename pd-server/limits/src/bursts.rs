//! Keeps bursts on many streams from delaying other requests. The runtime runs its tasks in turn, so a
//! timestamp would otherwise wait until each of a thousand stores has had a batch of heartbeats decoded.

use tokio::sync::Semaphore;

/// Bursts that may be ready to run, for each thread of the runtime.
const READY_PER_THREAD: usize = 2;

pub struct Bursts(Semaphore);

impl Bursts {
    /// For the tasks of the current runtime.
    pub fn of_runtime() -> Self {
        Bursts(Semaphore::new(READY_PER_THREAD * tokio::runtime::Handle::current().metrics().num_workers()))
    }

    /// Waits until a burst may continue. Other tasks run first, and the waiting bursts stay out of the
    /// runtime's queue.
    pub async fn turn(&self) {
        let _ready = self.0.acquire().await;
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use super::*;

    #[tokio::test]
    async fn another_task_waits_for_a_few_bursts_and_every_burst_gets_its_turn() {
        let (bursts, turns) = (Arc::new(Bursts::of_runtime()), Arc::new(AtomicUsize::new(0)));
        for _ in 0..1_000 {
            let (bursts, turns) = (Arc::clone(&bursts), Arc::clone(&turns));
            tokio::spawn(async move {
                bursts.turn().await;
                turns.fetch_add(1, Relaxed);
            });
        }
        let other = tokio::spawn(async move {
            let (mut seen, mut most) = (0, 0);
            while seen < 1_000 {
                tokio::task::yield_now().await;
                let now = turns.load(Relaxed);
                (most, seen) = (most.max(now - seen), now);
            }
            most
        });
        assert!(other.await.unwrap() <= 4 * READY_PER_THREAD);
    }
}
