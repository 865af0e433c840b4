//! Counts Regions with problems by kind, as `regions/check/{kind}` lists them. A count visits all Regions, so scrapes
//! share its result for a while.

use std::sync::Arc;
use std::time::{Duration, Instant};

use pd_cluster::metrics::Families;
use pd_cluster::{Cluster, LeaderSession, count_kinds};
use pd_kv::term::Term;
use pd_limits::Budget;
use scheduler::Placement;
use tokio::sync::Mutex;

/// Counts are kept for at least this long.
const FRESH: Duration = Duration::from_secs(10);
/// Counts are kept for this many times the duration of the count, which limits it to a fiftieth of a core.
const REST: u32 = 50;
/// Counts are kept for at most this long. A long count may only have waited for its turn.
const OLD: Duration = Duration::from_secs(60);

/// The last counts.
#[derive(Default)]
pub struct RegionKinds {
    kept: Mutex<Option<CachedCounts>>,
}

struct CachedCounts {
    term: Term,
    made: Instant,
    took: Duration,
    counts: Vec<(&'static str, u64)>,
}

impl RegionKinds {
    /// Writes the counts, and counts again if they are old. Without a placement, the planner did not respond in time.
    pub async fn write(
        &self,
        out: &mut Families,
        session: &LeaderSession,
        cluster: &Cluster,
        placement: Option<&Arc<Placement>>,
        passes: &Budget,
    ) {
        // Held while Regions are counted, so that concurrent scrapes share one count.
        let mut kept = self.kept.lock().await;
        let is_fresh =
            |k: &CachedCounts| k.term == session.term && k.made.elapsed() < (k.took * REST).clamp(FRESH, OLD);
        if !kept.as_ref().is_some_and(is_fresh)
            && let Some(placement) = placement
        {
            let began = Instant::now();
            let counts = count_kinds(cluster, placement, passes).await;
            let made = Instant::now();
            *kept = Some(CachedCounts { term: session.term, made, took: made - began, counts });
        }
        let Some(kept) = kept.as_ref().filter(|kept| kept.term == session.term) else { return };
        let help = "Unhealthy Regions by kind. Up to a minute old.";
        let mut family = out.gauges("pd_regions_status", help);
        for (kind, count) in &kept.counts {
            let kind = kind.strip_suffix("-region").unwrap_or(kind);
            family.put(&[("type", &format!("{kind}-region-count"))], *count as f64);
        }
    }
}
