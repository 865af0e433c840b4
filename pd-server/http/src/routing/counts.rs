//! Counts the requests of each route.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use pd_cluster::metrics::{CONCURRENCY, Families};
use raft_core::Durations;

use super::Route;

#[derive(Default)]
pub(super) struct RouteCounts {
    started: AtomicU64,
    finished: Durations,
}

/// Counts its request as finished when it is dropped.
pub(super) struct RequestTimer<'a> {
    counts: &'a RouteCounts,
    began: Instant,
}

impl RouteCounts {
    pub(super) fn start(&self) -> RequestTimer<'_> {
        self.started.fetch_add(1, Relaxed);
        RequestTimer { counts: self, began: Instant::now() }
    }
}

impl Drop for RequestTimer<'_> {
    fn drop(&mut self) {
        self.counts.finished.record_time(self.began.elapsed(), 1);
    }
}

/// The counts of all routes, by method and path.
pub struct CountsByRoute(Vec<(String, Arc<RouteCounts>)>);

impl CountsByRoute {
    pub fn of(routes: &[Route]) -> Self {
        Self(
            routes
                .iter()
                .map(|route| (format!("{} {}", route.method, route.path), Arc::clone(&route.counts)))
                .collect(),
        )
    }

    /// Leaves out the routes that nobody has used, which are most of them.
    pub fn write(&self, out: &mut Families) {
        for (name, counts) in &self.0 {
            let started = counts.started.load(Relaxed);
            if started == 0 {
                continue;
            }
            let finished = counts.finished.tally();
            let help = "Time from an HTTP request to the beginning of its response.";
            let labels = [("service", name.as_str()), ("method", "HTTP")];
            out.histograms("pd_service_audit_handling_seconds", help).tally(&labels, &finished, 1e-9);
            let running = started.saturating_sub(finished.count) as f64;
            out.gauges(CONCURRENCY.0, CONCURRENCY.1).put(&[("kind", "http"), ("api", name)], running);
        }
    }
}
