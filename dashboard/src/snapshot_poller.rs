//! Reads the server's data and publishes it as snapshots. It does so once per second while a page is open,
//! and otherwise every 10 s for the time series.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use api::Figure;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::series::{STEP_MS, Series};
use crate::snapshot::Snapshot;
use crate::source::{Depth, Source};
use crate::store_series::{self, StoreSeries};

/// Shortest time between two reads. Streams therefore send at most one change per second.
pub const INTERVAL: Duration = Duration::from_secs(1);
/// Shortest time between two reads after an urgent change, such as a new leader. So the page also shows
/// states that last less than a second.
const URGENT_INTERVAL: Duration = Duration::from_millis(500);
/// Largest age of a snapshot that serves a request without another read.
const FRESH: Duration = Duration::from_millis(1_500);
/// How long after a request the poller keeps reading every second, in case another request follows.
const ACTIVE_AFTER_REQUEST: Duration = Duration::from_secs(5);
/// Timeout of a read. The source has shorter timeouts of its own, so this is the last resort.
const READ_TIMEOUT: Duration = Duration::from_secs(4);

/// Holds the newest snapshot and triggers new reads.
pub struct SnapshotPoller {
    newest: watch::Sender<Arc<Snapshot>>,
    /// Start of the last read for a request or a stream. `None` before the first.
    last_full_read: parking_lot::Mutex<Option<Instant>>,
    /// Number of open streams.
    streams: AtomicUsize,
    /// Time of the last request for a fresh snapshot.
    last_request: parking_lot::Mutex<Option<Instant>>,
    /// Wakes the main loop for a read.
    read_requested: Notify,
    /// Number of reads that panicked or took too long.
    failed: AtomicU64,
    /// Not part of the snapshots, because it is large and only the page of a store reads it.
    store_series: parking_lot::Mutex<StoreSeries>,
}

/// The time series that a read adds values to.
#[derive(Clone, Copy)]
struct Sampled {
    figures: bool,
    stores: bool,
}

impl SnapshotPoller {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            newest: watch::Sender::new(Arc::new(Snapshot::empty())),
            last_full_read: parking_lot::Mutex::default(),
            streams: AtomicUsize::new(0),
            last_request: parking_lot::Mutex::default(),
            read_requested: Notify::new(),
            failed: AtomicU64::new(0),
            store_series: parking_lot::Mutex::default(),
        })
    }

    /// Returns the newest snapshot. If it is older than [`FRESH`], waits up to `max_wait` for a new one.
    pub async fn fresh(&self, max_wait: Duration) -> Arc<Snapshot> {
        let mut changes = self.newest.subscribe();
        *self.last_request.lock() = Some(Instant::now());
        if self.is_stale() {
            changes.borrow_and_update();
            self.read_requested.notify_one();
            // If no new snapshot comes in time, the old one is returned. The page shows its age.
            let _ = timeout(max_wait, async {
                while changes.changed().await.is_ok() {
                    if !self.is_stale() {
                        break;
                    }
                }
            })
            .await;
        }
        self.newest.borrow().clone()
    }

    /// Subscribes a stream to new snapshots. The data is read every second until the returned guard is
    /// dropped.
    pub fn follow(self: &Arc<Self>) -> (watch::Receiver<Arc<Snapshot>>, WatchGuard) {
        self.streams.fetch_add(1, Relaxed);
        self.read_requested.notify_one();
        (self.newest.subscribe(), WatchGuard(Arc::clone(self)))
    }

    /// The figures of a store with their time series, and the time of their newest values.
    pub fn of_store(&self, store: u64) -> (u64, Vec<Figure>) {
        self.store_series.lock().of(store)
    }

    pub fn failed(&self) -> u64 {
        self.failed.load(Relaxed)
    }

    fn is_stale(&self) -> bool {
        self.last_full_read.lock().is_none_or(|at| at.elapsed() > FRESH)
    }

    fn is_watched(&self) -> bool {
        self.streams.load(Relaxed) > 0
            || self.last_request.lock().is_some_and(|at| at.elapsed() < ACTIVE_AFTER_REQUEST)
    }

    /// The main loop. Runs on the dashboard's own thread until `stop`.
    pub async fn run(self: Arc<Self>, source: Arc<dyn Source>, stop: CancellationToken) {
        let mut series = Series::default();
        let step = Duration::from_millis(STEP_MS);
        let mut sample_at = Instant::now();
        let mut samples = 0_u64;
        let mut urgent_changes = source.urgent_changes();
        while !stop.is_cancelled() {
            let now = Instant::now();
            let figures = now >= sample_at;
            let stores = figures && samples.is_multiple_of(store_series::STEP_MS / STEP_MS);
            let depth = if stores || self.is_watched() { Depth::Rows } else { Depth::Figures };
            if figures {
                samples += 1;
                // After a long pause, take one sample instead of all that were missed.
                sample_at = (sample_at + step).max(now);
            }
            let sampled = Sampled { figures, stores };
            if (depth == Depth::Rows || figures) && !self.read(&source, depth, &mut series, sampled).await {
                self.failed.fetch_add(1, Relaxed);
            }
            let next_read_at = (now + INTERVAL).max(Instant::now());
            tokio::select! {
                () = stop.cancelled() => {}
                () = tokio::time::sleep_until(next_read_at), if self.is_watched() => {}
                () = tokio::time::sleep_until(sample_at.max(next_read_at)) => {}
                Ok(()) = urgent_changes.changed(), if self.is_watched() => {
                    tokio::time::sleep_until(now + URGENT_INTERVAL).await;
                }
                () = self.read_requested.notified() => {
                    // A request triggers a read immediately, but still at most once per second.
                    tokio::time::sleep_until(now + INTERVAL).await;
                }
            }
        }
    }

    /// Reads the data once and publishes it as a snapshot. Returns false if the read failed. The last
    /// snapshot then stays.
    async fn read(
        &self,
        source: &Arc<dyn Source>,
        depth: Depth,
        series: &mut Series,
        sampled: Sampled,
    ) -> bool {
        let source = Arc::clone(source);
        let began = Instant::now();
        // A separate task, so that a panic in it does not end the loop.
        let mut task = tokio::spawn(async move { source.read(depth).await });
        let read = match timeout(READ_TIMEOUT, &mut task).await {
            Ok(Ok(read)) => read,
            Ok(Err(error)) => {
                warn!(%error, "the data for the web page could not be read");
                return false;
            }
            Err(_) => {
                task.abort();
                warn!(limit_ms = READ_TIMEOUT.as_millis(), "the data for the web page was not read in time");
                return false;
            }
        };
        if sampled.stores {
            let rows = read.view.as_ref().and_then(|view| view.stores.as_deref());
            self.store_series.lock().sample(read.as_of_ms, rows.unwrap_or_default());
        }
        if sampled.figures {
            series.sample(read.view.as_ref().map_or(&[][..], |view| &view.figures));
        }
        let next = self.newest.borrow().after(read, series, sampled.figures);
        // A sample for the charts does not count, so the first request after a pause sees the changes just
        // before it.
        if depth == Depth::Rows && self.is_watched() {
            *self.last_full_read.lock() = Some(began);
        }
        self.newest.send_replace(Arc::new(next));
        true
    }
}

/// Keeps the data up to date while a stream is open.
pub struct WatchGuard(Arc<SnapshotPoller>);

impl Drop for WatchGuard {
    fn drop(&mut self) {
        self.0.streams.fetch_sub(1, Relaxed);
    }
}
