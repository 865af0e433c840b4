//! Metrics that need a visit to every Region. Scrapes share the result for a while, and heartbeats pay nothing for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use pd_cluster::metrics::Families;
use pd_cluster::{Cluster, LeaderSession, count_kinds};
use pd_kv::term::Term;
use pd_limits::Budget;
use scheduler::RegionRef;
use tokio::sync::Mutex;

use super::heartbeats::{Heartbeats, RegionSeconds};
use super::planned::PlannerMetrics;

/// Counts are kept for at least this long.
const FRESH: Duration = Duration::from_secs(10);
/// Counts are kept for this many times the duration of the count, which limits it to a fiftieth of a core.
const REST: u32 = 50;
/// Counts are kept for at most this long. A long count may only have waited for its turn.
const OLD: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct Census {
    last: Mutex<Option<Arc<Counts>>>,
    heartbeats: parking_lot::Mutex<RegionSeconds>,
}

pub struct Counts {
    term: Term,
    made: Instant,
    took: Duration,
    /// Regions with problems by kind, as `regions/check/{kind}` lists them.
    kinds: Vec<(&'static str, u64)>,
    /// Regions by the widest label at which their replicas are apart.
    isolated: BTreeMap<String, u64>,
    heartbeats: Heartbeats,
    /// The number of witness peers, by store ID.
    pub witnesses: BTreeMap<u64, u64>,
}

impl Census {
    /// Counts again if the last counts are old, unless the planner did not respond in time.
    pub async fn counts(
        &self,
        session: &LeaderSession,
        cluster: &Cluster,
        planned: Option<&PlannerMetrics>,
        passes: &Budget,
    ) -> Option<Arc<Counts>> {
        // Held while Regions are counted, so that concurrent scrapes share one count.
        let mut last = self.last.lock().await;
        last.take_if(|counts| counts.term != session.term);
        let is_fresh = |counts: &Arc<Counts>| counts.made.elapsed() < (counts.took * REST).clamp(FRESH, OLD);
        if !last.as_ref().is_some_and(is_fresh)
            && let Some(planned) = planned
        {
            *last = Some(Arc::new(count(session.term, cluster, planned, passes).await));
        }
        last.clone()
    }

    pub fn write(&self, out: &mut Families, counts: Option<&Counts>) {
        let Some(counts) = counts else { return };
        self.heartbeats.lock().write(out, &counts.heartbeats, Instant::now());
        let mut family = out.gauges("pd_regions_status", "Unhealthy Regions by kind. Up to a minute old.");
        for (kind, count) in &counts.kinds {
            let kind = kind.strip_suffix("-region").unwrap_or(kind);
            family.put(&[("type", &format!("{kind}-region-count"))], *count as f64);
        }
        let help =
            "Regions by the widest location label at which their replicas are apart. Up to a minute old.";
        let mut family = out.gauges("pd_regions_label_level", help);
        for (label, count) in &counts.isolated {
            family.put(&[("type", label)], *count as f64);
        }
    }
}

async fn count(term: Term, cluster: &Cluster, planned: &PlannerMetrics, passes: &Budget) -> Counts {
    let (began, isolation) = (Instant::now(), &planned.isolation);
    let (mut levels, mut witnesses) = (vec![0; isolation.labels.len() + 1], BTreeMap::new());
    let heartbeats = Heartbeats::default();
    let visit = |region: &RegionRef<'_>| {
        if let Some(count) = levels.get_mut(isolation.level(region.peers().map(|peer| peer.store))) {
            *count += 1;
        }
        for witness in region.peers().filter(|peer| peer.is_witness) {
            *witnesses.entry(witness.store.0).or_default() += 1;
        }
        heartbeats.add(region);
    };
    let kinds = count_kinds(cluster, &planned.placement, passes, visit).await;
    let mut isolated = BTreeMap::new();
    // A label may be called `none` itself.
    for (label, count) in isolation.labels.iter().map(String::as_str).chain(["none"]).zip(levels) {
        *isolated.entry(label.to_owned()).or_default() += count;
    }
    Counts { term, made: Instant::now(), took: began.elapsed(), kinds, isolated, heartbeats, witnesses }
}
