//! Region heartbeats. This is the hot path of the planner.

use super::Planner;
use crate::checker::check_region;
use crate::heat::places;
use crate::index::{Slot, fingerprint, flag};
use crate::model::{NodeState, RegionReport, Time};
use crate::refusal::Refusal;
use crate::region_index;

/// The counters of this many heartbeats are loaded before the first one is handled, so that their cache
/// misses overlap.
const BATCH: usize = 32;

impl Planner {
    /// Handles one Region heartbeat. On error, nothing has changed.
    pub fn handle_region_heartbeat(&mut self, now: Time, report: &RegionReport) -> Result<(), Refusal> {
        let slot = self.control.cluster.index.find(report.meta.id);
        let taken = self.take_heartbeat(now, report, slot);
        self.use_free_places(now);
        taken
    }

    /// Handles many Region heartbeats in order. This is the hot path: a heartbeat that changes only counters
    /// allocates no memory and reads no page. Returns the index and reason of each refused heartbeat.
    pub fn handle_region_heartbeats(&mut self, now: Time, reports: &[RegionReport]) -> Vec<(usize, Refusal)> {
        let mut refused = Vec::new();
        for (batch, reports) in reports.chunks(BATCH).enumerate() {
            let mut slots = [None; BATCH];
            let index = &self.control.cluster.index;
            for (slot, report) in slots.iter_mut().zip(reports) {
                *slot = index.find(report.meta.id);
            }
            for (place, (report, slot)) in reports.iter().zip(slots).enumerate() {
                // An earlier heartbeat in this batch may have moved the Region to another slot.
                let index = &self.control.cluster.index;
                let slot = slot.filter(|s| index.counters(*s).id() == report.meta.id);
                let slot = slot.or_else(|| index.find(report.meta.id));
                if let Err(refusal) = self.take_heartbeat(now, report, slot) {
                    refused.push((batch * BATCH + place, refusal));
                }
            }
        }
        self.use_free_places(now);
        refused
    }

    fn take_heartbeat(
        &mut self,
        now: Time,
        report: &RegionReport,
        slot: Option<Slot>,
    ) -> Result<(), Refusal> {
        let index = &mut self.control.cluster.index;
        let hash = fingerprint(report);
        let Some(slot) = slot.filter(|slot| index.is_known(*slot, hash, report.term)) else {
            return self
                .take_changed(now, report, hash, slot)
                .inspect_err(|refusal| self.control.notes.count(refusal, now));
        };
        index.put_counters(slot, report, now);
        let unhealthy_peers_changed = index.put_unhealthy_peers(slot, report);
        self.control.cluster.note_writes(report, slot, now);
        let has_lost_peer = self.control.cluster.note_missed_peers(report, now);
        if self.control.cluster.index.counters(slot).has(flag::OPERATOR) {
            self.control.advance(now, slot);
        } else if unhealthy_peers_changed || has_lost_peer {
            check_region(&mut self.control, now, slot);
        }
        Ok(())
    }

    /// Handles a heartbeat that changes more than counters.
    fn take_changed(
        &mut self,
        now: Time,
        report: &RegionReport,
        hash: u64,
        known: Option<Slot>,
    ) -> Result<(), Refusal> {
        self.check_report(report)?;
        let cluster = &mut self.control.cluster;
        let footprint = known.and_then(|slot| cluster.heat.footprint(slot, &cluster.index));
        let put = cluster.index.put(report, hash, now)?;
        self.region_changes += 1;
        if put.range_changed {
            for region in cluster.index.take_dropped() {
                cluster.unhealthy.remove(region);
                cluster.missed.forget(region, now);
            }
        }
        let meta = &report.meta;
        if let Some(before) = &footprint {
            cluster.heat.region_moved(
                put.slot,
                before,
                &places(&meta.peers, report.leader.id),
                &cluster.index,
                now,
            );
        }
        // A new leader has not counted the traffic of its whole interval.
        if footprint.is_none_or(|before| before.leader() == Some(report.leader.store)) {
            cluster.note_writes(report, put.slot, now);
        }
        cluster.note_missed_peers(report, now);
        if put.range_changed && cluster.index.counters(put.slot).has(flag::HOT) {
            cluster.heat.range_changed(meta);
        }
        let is_satisfied = (cluster.is_plainly_satisfied(report, put.slot, now)
            || cluster.fit_peers(&meta.peers, &report.into(), &[], now).is_satisfied())
            && !cluster.labels.crosses(&meta.start_key, &meta.end_key)
            && !cluster.damage.names(meta.id);
        if self.control.kind(meta.id).is_some() {
            self.control.cluster.index.counters(put.slot).set(flag::OPERATOR, true);
            self.control.advance(now, put.slot);
        } else if is_satisfied {
            self.control.cluster.unhealthy.remove(meta.id);
        } else {
            check_region(&mut self.control, now, put.slot);
        }
        Ok(())
    }

    /// Refuses reports that no store can have sent, and reports from unknown or removed stores.
    fn check_report(&self, report: &RegionReport) -> Result<(), Refusal> {
        region_index::check(report)?;
        let store = report.leader.store;
        match self.control.cluster.stores.get(store) {
            None => Err(Refusal::UnknownStore(store)),
            Some(known) if known.meta.node_state == NodeState::Removed => Err(Refusal::StoreLeaves(store)),
            Some(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::test_cluster;
    use crate::config::Config;
    use crate::index::report;
    use crate::model::{StoreId, StoreMeta};

    #[test]
    fn the_quick_check_agrees_with_the_whole_fit() {
        let regions = [
            report(1, "", "b", (5, 5), &[1, 2, 3]),
            report(2, "b", "c", (5, 5), &[1, 2]),
            report(3, "c", "", (5, 5), &[1, 2, 4]),
        ];
        let mut cluster = test_cluster(&[1, 2, 3, 4], &regions);
        cluster.stores.get_mut(StoreId(4)).unwrap().meta.node_state = NodeState::Removing;
        for (region, expected) in regions.iter().zip([true, false, false]) {
            let slot = cluster.index.find(region.meta.id).unwrap();
            let fit = cluster.fit_peers(&region.meta.peers, &region.into(), &[], Time(0));
            let quick = cluster.is_plainly_satisfied(region, slot, Time(0));
            assert_eq!((quick, fit.is_satisfied()), (expected, expected), "Region {}", region.meta.id);
        }
    }

    #[test]
    fn an_unchanged_heartbeat_touches_no_page() {
        let mut planner = Planner::new(Config { halt_scheduling: true, ..Config::default() }, 0, Time(0));
        for id in 1..=3 {
            let node_state = NodeState::Serving;
            let meta = StoreMeta { id: StoreId(id), node_state, labels: Vec::new() };
            planner.handle_store_meta(Time(0), meta).unwrap();
        }
        let mut first = report(1, "", "m", (5, 5), &[1, 2, 3]);
        planner.handle_region_heartbeat(Time(1), &first).unwrap();
        let reader = planner.reader();
        let page = || reader.batches().next().unwrap();
        let version = page().page_version();
        first.size_bytes *= 3;
        first.keys += 1;
        first.flow.bytes_written = 9;
        planner.handle_region_heartbeats(Time(2), std::slice::from_ref(&first));
        assert!(page().has_version(&version));
        first.leader = first.meta.peers[1];
        planner.handle_region_heartbeats(Time(3), std::slice::from_ref(&first));
        assert!(!page().has_version(&version));
        planner.control.cluster.index.check();
    }
}
