//! Delays balancing until a new planner has learned about the stores, the Regions and their load.

use crate::cluster::{Cluster, REGIONS_REPORT_MS};
use crate::explain::Subject;
use crate::index::StoreLists;
use crate::model::{StoreId, StoreState, Time};
use crate::operator::OperatorController;
use crate::refusal::Refusal;

/// How long the balance waits for the first heartbeat of each store, in ms. TiKV sends one every 10 s. A
/// store that is later takes part from then on.
const STORES_MS_MAX: u64 = 8_000;
/// How long the balance waits for unknown Regions, in ms. TiKV reports an idle Region within 60 s of a new
/// stream.
const REGIONS_MS_MAX: u64 = 300_000;

/// Each store must have sent a heartbeat. Also, every key must have a Region, or all replicas that the stores
/// report must be known. After a time limit, the balance starts anyway.
#[derive(Debug, Default)]
pub(super) struct Preparation {
    is_done: bool,
}

impl Preparation {
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Checks whether the balance may start now.
    pub fn advance(&mut self, control: &mut OperatorController, now: Time) {
        if self.is_done {
            return;
        }
        let cluster = &control.cluster;
        let limit_ms = if cluster.index.is_complete() { STORES_MS_MAX } else { REGIONS_MS_MAX };
        let waited = now.ms_since(cluster.began) >= limit_ms;
        match awaited(cluster, now) {
            Some((store, refusal)) if !waited => control.notes.refused(Subject::Store(store), refusal, now),
            Some(_) | None => self.is_done = waited || cluster.stores.iter().next().is_some(),
        }
    }
}

/// The first store without a heartbeat, or with replicas that are not known yet.
pub(super) fn awaited(cluster: &Cluster, now: Time) -> Option<(StoreId, Refusal)> {
    let is_complete = cluster.index.is_complete();
    let mut up = cluster.stores.iter().filter(|s| s.state() == StoreState::Up);
    up.find_map(|s| {
        let store = s.meta.id;
        if s.last_heartbeat.is_none() {
            return Some((store, s.silence(now, &cluster.config)));
        }
        let reported = s.stats.region_count;
        let known = cluster.index.store(store).map_or(0, StoreLists::count);
        let is_known = is_complete || known >= reported;
        (!is_known).then_some((store, Refusal::NotPrepared { store, reported, known }))
    })
}

/// Checks that replicas and leaders may move for their sizes and counts. An earlier PD leader may have left
/// these uneven for the sake of the load, and a Region whose load is not known yet would pass for idle.
pub(super) fn check_load_is_known(cluster: &Cluster, now: Time) -> Result<(), Refusal> {
    let left_ms = REGIONS_REPORT_MS.saturating_sub(now.ms_since(cluster.began));
    let is_unknown =
        left_ms > 0 && cluster.balances_load() && cluster.is_inherited && cluster.heat.has_busy_store();
    if is_unknown { Err(Refusal::LoadUnknown { left_ms }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::test_cluster;
    use crate::index::report;

    #[test]
    fn the_balance_waits_for_the_stores_and_then_for_a_while() {
        let regions = [report(1, "", "", (5, 5), &[1, 2, 3])];
        let mut control = OperatorController::new(test_cluster(&[1, 2, 3], &regions));
        let is_done = |control: &mut OperatorController, at| {
            let mut preparation = Preparation::default();
            preparation.advance(control, Time(at));
            preparation.is_done()
        };
        assert!(is_done(&mut control, 0));
        control.cluster.stores.get_mut(StoreId(2)).unwrap().last_heartbeat = None;
        assert!(!is_done(&mut control, STORES_MS_MAX - 1));
        assert!(control.notes.about(Subject::Store(StoreId(2))).is_some());
        assert!(is_done(&mut control, STORES_MS_MAX));
    }

    #[test]
    fn the_balance_waits_for_replicas_that_only_a_store_knows() {
        let mut control = OperatorController::new(test_cluster(&[1], &[report(1, "", "m", (5, 5), &[1])]));
        let mut preparation = Preparation::default();
        control.cluster.stores.get_mut(StoreId(1)).unwrap().stats.region_count = 2;
        preparation.advance(&mut control, Time(STORES_MS_MAX));
        assert!(!preparation.is_done());
        control.cluster.stores.get_mut(StoreId(1)).unwrap().stats.region_count = 1;
        preparation.advance(&mut control, Time(STORES_MS_MAX));
        assert!(preparation.is_done());
    }
}
