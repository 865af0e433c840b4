//! A *pass* is work that grows with the cluster, such as reading all Regions or all rules. It runs at low
//! priority and ends when nobody waits for it. Callers with the same question can share one.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, WeakShared};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::{Budget, Permit};

/// A pass needs a permit only after this time, so that a small question never waits for large ones.
const SHORT: Duration = Duration::from_millis(10);
/// A shared result is kept only if its passes took longer than this, so small clusters always get a new one.
const CHEAP: Duration = Duration::from_millis(200);
/// It is kept for this many times the excess, up to [`KEPT_MAX`].
const REST: u32 = 10;
const KEPT_MAX: Duration = Duration::from_secs(30);
/// Most results that one [`SharedPasses`] keeps. A web page asks for one or two.
const RESULTS_MAX: usize = 8;

/// Runs the passes of one request. Cheap to clone.
#[derive(Clone)]
pub struct Passes {
    permits: Budget,
    runtime: Handle,
    progress: Arc<Progress>,
}

#[derive(Default)]
struct Progress {
    has_begun: AtomicBool,
    /// The duration of the passes that have ended, without their waits for a permit.
    took: Mutex<Duration>,
}

/// A running pass.
pub struct Pass {
    passes: Passes,
    abandoned: CancellationToken,
    began: Instant,
    permit: Option<Permit>,
}

impl Passes {
    pub(crate) fn new(permits: Budget, runtime: Handle) -> Self {
        Self { permits, runtime, progress: Arc::default() }
    }

    /// Runs `work` on a thread that may block. It must call [`Pass::should_continue`] every few milliseconds.
    /// Returns `None` if it panics, or if the member stops.
    pub async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce(&mut Pass) -> T + Send + 'static,
    ) -> Option<T> {
        self.progress.has_begun.store(true, Relaxed);
        let (abandoned, runtime) = (CancellationToken::new(), self.runtime.clone());
        let _waiting = abandoned.clone().drop_guard();
        let task = runtime.spawn_blocking(move || {
            let mut pass = Pass { passes: self, abandoned, began: Instant::now(), permit: None };
            let result = work(&mut pass);
            *pass.passes.progress.took.lock() += pass.began.elapsed();
            result
        });
        task.await.inspect_err(|error| warn!(%error, "a pass over the cluster has failed")).ok()
    }

    /// Whether the request has got as far as a pass, which tells the cause of a timeout.
    pub fn have_begun(&self) -> bool {
        self.progress.has_begun.load(Relaxed)
    }
}

impl Pass {
    /// False once nobody waits for the result, which may then be incomplete. A long pass waits for its permit
    /// here.
    pub fn should_continue(&mut self) -> bool {
        if self.permit.is_none() && self.began.elapsed() >= SHORT {
            let permit = self.abandoned.run_until_cancelled(self.passes.permits.take(1));
            self.permit = self.passes.runtime.block_on(permit);
            self.began = Instant::now();
        }
        self.is_wanted()
    }

    /// Like [`Self::should_continue`], for work that has a permit of its own and must not wait for larger passes.
    pub fn is_wanted(&self) -> bool {
        !self.abandoned.is_cancelled()
    }
}

/// Lets callers with the same key share their passes, and for a while a result that was expensive.
pub struct SharedPasses<K, T>(Arc<Mutex<Questions<K, T>>>);

struct Questions<K, T> {
    /// Only the callers keep the work alive.
    running: Vec<(K, WeakShared<BoxFuture<'static, Option<T>>>)>,
    /// Each with the time at which it expires.
    kept: Vec<(K, T, Instant)>,
}

impl<K, T> Default for SharedPasses<K, T> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Questions { running: Vec::new(), kept: Vec::new() })))
    }
}

impl<K: Clone + Eq + Send + 'static, T: Clone + Send + Sync + 'static> SharedPasses<K, T> {
    /// The result for `key`. Starts `work` unless it runs already, or a result is kept.
    pub async fn get<F: Future<Output = Option<T>> + Send + 'static>(
        &self,
        passes: &Passes,
        key: K,
        work: impl FnOnce(Passes) -> F,
    ) -> Option<T> {
        passes.progress.has_begun.store(true, Relaxed);
        let shared = {
            let mut questions = self.0.lock();
            questions.kept.retain(|(.., until)| Instant::now() < *until);
            if let Some((_, result, _)) = questions.kept.iter().find(|(known, ..)| *known == key) {
                return Some(result.clone());
            }
            questions.running.retain(|(_, work)| work.upgrade().is_some());
            let running = questions.running.iter().find(|(known, _)| *known == key);
            running.and_then(|(_, work)| work.upgrade()).unwrap_or_else(|| {
                let own = Passes::new(passes.permits.clone(), passes.runtime.clone());
                let (progress, work) = (Arc::clone(&own.progress), work(own));
                let (all, asked) = (Arc::clone(&self.0), key.clone());
                let finish =
                    move |result: &Option<T>| all.lock().finish(asked, result, *progress.took.lock());
                let shared = work.inspect(finish).boxed().shared();
                questions.running.extend(shared.downgrade().map(|work| (key, work)));
                shared
            })
        };
        shared.await
    }
}

impl<K: Eq, T: Clone> Questions<K, T> {
    fn finish(&mut self, key: K, result: &Option<T>, took: Duration) {
        self.running.retain(|(known, _)| *known != key);
        if let Some((result, excess)) = result.as_ref().zip(took.checked_sub(CHEAP)) {
            if self.kept.len() >= RESULTS_MAX {
                self.kept.remove(0);
            }
            self.kept.push((key, result.clone(), Instant::now() + (excess * REST).min(KEPT_MAX)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::thread::sleep;

    use futures::poll;
    use tokio::sync::oneshot;

    use super::*;
    use crate::Limits;

    #[tokio::test]
    async fn callers_share_a_pass_even_after_the_first_has_gone() {
        let (limits, shared) = (Limits::new(), SharedPasses::default());
        let (passes, (finish, finished)) = (limits.passes(), oneshot::channel());
        let mut first = Box::pin(shared.get(&passes, "key", |_| async { finished.await.ok() }));
        let mut second = Box::pin(shared.get(&passes, "key", |_| ready(Some("second"))));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        assert_eq!(shared.get(&passes, "other", |_| ready(Some("other"))).await, Some("other"));
        drop(first);
        finish.send("first").unwrap();
        assert_eq!(second.await, Some("first"));
        assert_eq!(shared.get(&passes, "key", |_| ready(Some("new"))).await, Some("new"), "it was cheap");
    }

    #[tokio::test]
    async fn a_pass_ends_with_its_last_caller_and_leaves_no_result() {
        let (limits, shared) = (Limits::new(), SharedPasses::default());
        let (passes, (end, ended)) = (limits.passes(), oneshot::channel());
        let endless = |pass: &mut Pass| {
            while pass.should_continue() {
                sleep(SHORT);
            }
            end.send(()).unwrap();
            "incomplete"
        };
        let mut caller = Box::pin(shared.get(&passes, (), |passes| passes.run(endless)));
        assert!(!passes.have_begun());
        assert!(poll!(&mut caller).is_pending() && passes.have_begun());
        drop(caller);
        ended.await.unwrap();
        assert_eq!(shared.get(&passes, (), |_| ready(Some("new"))).await, Some("new"));
    }

    #[tokio::test]
    async fn a_long_pass_waits_for_a_permit_until_it_is_abandoned() {
        let limits = Limits::new();
        let long = |pass: &mut Pass| {
            sleep(SHORT);
            (pass.should_continue(), pass.permit.is_some())
        };
        assert_eq!(limits.passes().run(long).await, Some((true, true)));

        let _all = limits.region_passes.take(limits.region_passes.max()).await;
        assert_eq!(limits.passes().run(|_| "short").await, Some("short"));
        let (end, ended) = oneshot::channel();
        let waiting = limits.passes().run(move |pass| end.send(long(pass)));
        assert!(tokio::time::timeout(5 * SHORT, waiting).await.is_err());
        assert_eq!(ended.await, Ok((false, false)));
    }

    #[tokio::test]
    async fn only_the_newest_expensive_results_are_kept() {
        let (passes, shared) = (Limits::new().passes(), SharedPasses::default());
        let expensive = |passes: Passes| {
            *passes.progress.took.lock() = KEPT_MAX;
            ready(Some("old"))
        };
        for key in 0..=RESULTS_MAX {
            shared.get(&passes, key, expensive).await;
        }
        for (key, expected) in [(0, "new"), (1, "old"), (RESULTS_MAX, "old")] {
            assert_eq!(shared.get(&passes, key, |_| ready(Some("new"))).await, Some(expected));
        }
    }
}
