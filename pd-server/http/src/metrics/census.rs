//! Metrics that need a visit to every Region. Scrapes share the result for a while, and heartbeats pay
//! nothing for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use pd_cluster::metrics::Families;
use pd_cluster::{Cluster, LeaderSession, count_kinds};
use pd_kv::term::Term;
use pd_limits::{Budget, Limits};
use scheduler::{Isolation, Placement, RegionRef};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::heartbeats::{Heartbeats, RegionSeconds};
use super::planned::PlannerMetrics;

/// Counts are kept for at least this long.
const FRESH: Duration = Duration::from_secs(10);
/// Counts are kept for this many times the duration of the count, which limits it to a fiftieth of a core.
const REST: u32 = 50;
/// Counts are kept for at most this long. A long count may only have waited for its turn.
const OLD: Duration = Duration::from_secs(60);
/// Longest wait of a scrape for new counts. Prometheus gives up after 10 s, and would then lose all other
/// metrics too.
const WAIT_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct Census {
    last: Arc<Mutex<Option<Arc<Counts>>>>,
    /// Held while Regions are counted, so that concurrent scrapes share one count.
    counting: Arc<tokio::sync::Mutex<()>>,
    heartbeats: Mutex<RegionSeconds>,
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
    /// Counts again if the last counts are old, unless the planner did not respond in time. Returns the last
    /// counts of this term if new ones take too long.
    pub async fn counts(
        &self,
        session: &LeaderSession,
        cluster: &Arc<Cluster>,
        planned: Option<&PlannerMetrics>,
        limits: &Limits,
    ) -> Option<Arc<Counts>> {
        if let Some(PlannerMetrics { placement, isolation, .. }) = planned {
            let (cluster, passes) = (Arc::clone(cluster), limits.region_passes.clone());
            let count = count(session.term, cluster, Arc::clone(placement), isolation.clone(), passes);
            let count = session.over().run_until_cancelled_owned(Box::pin(count));
            let _ = timeout(WAIT_MAX, self.refresh(session.term, limits.low_priority(), count)).await;
        }
        self.last_of(session.term)
    }

    fn last_of(&self, term: Term) -> Option<Arc<Counts>> {
        self.last.lock().clone().filter(|counts| counts.term == term)
    }

    /// Runs `count` unless the counts are fresh. It continues if the caller gives up, so that a later scrape
    /// gets its result.
    async fn refresh(
        &self,
        term: Term,
        runtime: Handle,
        count: impl Future<Output = Option<Counts>> + Send + 'static,
    ) {
        let alone = Arc::clone(&self.counting).lock_owned().await;
        let is_fresh = |counts: Arc<Counts>| counts.made.elapsed() < (counts.took * REST).clamp(FRESH, OLD);
        if self.last_of(term).is_some_and(is_fresh) {
            return;
        }
        let last = Arc::clone(&self.last);
        let task = runtime.spawn(async move {
            if let Some(counts) = count.await {
                *last.lock() = Some(Arc::new(counts));
            }
            drop(alone);
        });
        let _ = task.await;
    }

    pub fn write(&self, out: &mut Families, counts: Option<&Counts>) {
        let Some(counts) = counts else { return };
        self.heartbeats.lock().write(out, &counts.heartbeats, Instant::now());
        let mut family =
            out.gauges("pd_regions_status", "Unhealthy Regions by kind. Usually at most a minute old.");
        for (kind, count) in &counts.kinds {
            let kind = kind.strip_suffix("-region").unwrap_or(kind);
            family.put(&[("type", &format!("{kind}-region-count"))], *count as f64);
        }
        let help = "Regions by the widest location label at which their replicas are apart. Usually at most a minute old.";
        let mut family = out.gauges("pd_regions_label_level", help);
        for (label, count) in &counts.isolated {
            family.put(&[("type", label)], *count as f64);
        }
    }
}

async fn count(
    term: Term,
    cluster: Arc<Cluster>,
    placement: Arc<Placement>,
    isolation: Isolation,
    passes: Budget,
) -> Counts {
    let began = Instant::now();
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
    let kinds = count_kinds(&cluster, &placement, &passes, visit).await;
    let mut isolated = BTreeMap::new();
    // A label may be called `none` itself.
    for (label, count) in isolation.labels.iter().map(String::as_str).chain(["none"]).zip(levels) {
        *isolated.entry(label.to_owned()).or_default() += count;
    }
    Counts { term, made: Instant::now(), took: began.elapsed(), kinds, isolated, heartbeats, witnesses }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    fn counts(term: Term, empty: u64) -> Counts {
        Counts {
            term,
            made: Instant::now(),
            took: OLD,
            kinds: vec![("empty-region", empty)],
            isolated: BTreeMap::new(),
            heartbeats: Heartbeats::default(),
            witnesses: BTreeMap::new(),
        }
    }

    #[tokio::test]
    async fn a_count_outlives_its_scrape_and_serves_later_ones_of_the_same_term() {
        let (census, (finish, slow)) = (Census::default(), oneshot::channel());
        let empty = |term| census.last_of(term).map(|counts| counts.kinds[0].1);
        let scrape = census.refresh(Term(1), Handle::current(), slow.map(Result::ok));
        assert_eq!((scrape.now_or_never(), empty(Term(1))), (None, None));
        assert!(finish.send(counts(Term(1), 5)).is_ok(), "the count still runs");
        census.refresh(Term(1), Handle::current(), ready(Some(counts(Term(1), 6)))).await;
        assert_eq!((empty(Term(1)), empty(Term(2))), (Some(5), None));
        census.refresh(Term(2), Handle::current(), ready(Some(counts(Term(2), 7)))).await;
        assert_eq!(empty(Term(2)), Some(7));
    }
}
