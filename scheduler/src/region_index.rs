//! The Regions that a member knows, as leader or follower.

use crate::index::{HEARTBEAT_UNIT_MS, Index, Loading, REGION_PEERS_MAX, RegionReader, fingerprint};
use crate::model::{RegionReport, StoreId, Time};
use crate::refusal::Refusal;

/// The Regions of a follower. A planner takes them with [`Planner::with_regions`] and returns them with
/// [`Planner::into_regions`]. Readers continue to work meanwhile.
///
/// [`Planner::with_regions`]: crate::Planner::with_regions
/// [`Planner::into_regions`]: crate::Planner::into_regions
#[derive(Debug)]
pub struct RegionIndex(pub(crate) Index);

impl Default for RegionIndex {
    fn default() -> RegionIndex {
        RegionIndex(Index::new())
    }
}

impl RegionIndex {
    /// A handle that can look up Regions from any thread.
    #[must_use]
    pub fn reader(&self) -> RegionReader {
        self.0.reader()
    }

    /// The time at which a planner that takes these Regions `now` should start its clock. Times of heartbeats
    /// are rounded, so only then can it tell which Regions have reported to it.
    #[must_use]
    pub fn planner_start(now: Time) -> Time {
        Time((now.0 + 1).next_multiple_of(HEARTBEAT_UNIT_MS))
    }

    /// Adds or updates a Region that another member reports, unless a newer version is known. On error,
    /// nothing has changed.
    pub fn put(&mut self, now: Time, report: &RegionReport) -> Result<(), Refusal> {
        check(report)?;
        let hash = fingerprint(report);
        let known = self.0.find(report.meta.id).filter(|slot| self.0.is_known(*slot, hash, report.term));
        match known {
            Some(slot) => self.0.put_counters(slot, report, now),
            None => drop(self.0.put(report, hash, now)?),
        }
        // Only a planner has more data about the Regions that were replaced, so nothing is left to clean up.
        self.0.take_dropped();
        Ok(())
    }

    /// Like [`RegionIndex::put`], but also replaces a newer version. Use it for reports that are known to be
    /// in order.
    pub fn replace(&mut self, now: Time, report: &RegionReport) -> Result<(), Refusal> {
        check(report)?;
        self.0.replace(report, fingerprint(report), now)?;
        self.0.take_dropped();
        Ok(())
    }

    /// Adds stores that were removed for good. If most voters of a Region were there, [`RegionIndex::put`]
    /// also replaces it by an older version, because that is what unsafe recovery goes on with.
    pub fn note_removed_stores(&mut self, stores: impl IntoIterator<Item = StoreId>) {
        self.0.note_removed_stores(stores);
    }
}

/// Fills a [`RegionIndex`] with many Regions at once. It is fast when they come in key order.
#[derive(Debug)]
pub struct RegionLoader(Loading);

impl RegionLoader {
    /// All Regions count as reported at `now`. `regions` is the approximate number of Regions.
    #[must_use]
    pub fn new(now: Time, regions: usize) -> RegionLoader {
        RegionLoader(Loading::new(now, regions))
    }

    /// Adds a Region. The error is `BadReport` if no store can have sent this report.
    pub fn push(&mut self, report: &RegionReport) -> Result<(), Refusal> {
        check(report)?;
        self.0.push(report);
        Ok(())
    }

    /// Returns the index. If Regions overlap, it contains only the newer one.
    #[must_use]
    pub fn finish(self) -> RegionIndex {
        RegionIndex(self.0.finish())
    }
}

/// Rejects reports that a correct store never sends.
pub(crate) fn check(report: &RegionReport) -> Result<(), Refusal> {
    let meta = &report.meta;
    let bad = |what| Err(Refusal::BadReport { region: meta.id, what });
    if meta.id.0 == 0 {
        return bad("a region id is never 0");
    }
    if report.leader.id.0 == 0 {
        return bad("the heartbeat names no leader");
    }
    if meta.peers.is_empty() {
        return bad("the heartbeat names no peers");
    }
    if meta.peers.len() > REGION_PEERS_MAX {
        return bad("more than 64 peers");
    }
    if meta.peer(report.leader.id).is_none_or(|p| p.store != report.leader.store) {
        return bad("the leader is not one of the peers");
    }
    if !meta.end_key.is_empty() && meta.start_key >= meta.end_key {
        return bad("the start key must lie before the end key");
    }
    let distinct = |(i, p): (usize, &crate::model::Peer)| {
        meta.peers[i + 1..].iter().all(|other| other.id != p.id && other.store != p.store)
    };
    if !meta.peers.iter().enumerate().all(distinct) {
        return bad("two peers share an id or a store");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::report;
    use crate::model::{NodeState, RegionId, StoreId, StoreMeta};
    use crate::{Config, OperatorRequest, Planner};

    #[test]
    fn the_regions_outlive_a_planner_and_its_operators() {
        let mut regions = RegionIndex::default();
        let reader = regions.reader();
        regions.put(Time(1), &report(1, "", "m", (5, 5), &[1, 2, 3])).unwrap();
        regions.put(Time(1), &report(2, "m", "", (5, 5), &[1, 2, 3])).unwrap();
        for began in [Time(2), Time(3)] {
            let mut planner = Planner::with_regions(Config::default(), 0, began, regions);
            assert!(planner.knows_all_keys());
            for id in 1..=3 {
                let node_state = NodeState::Serving;
                let meta = StoreMeta { id: StoreId(id), node_state, labels: Vec::new() };
                planner.handle_store_meta(began, meta).unwrap();
                let stats = crate::StoreStats { store: StoreId(id), ..crate::StoreStats::default() };
                planner.handle_store_heartbeat(began, stats).unwrap();
            }
            // An operator of the earlier planner would block this one.
            let request = OperatorRequest::TransferLeader { region: RegionId(1), to: StoreId(2) };
            planner.add_operator(began, request).unwrap();
            regions = planner.into_regions();
        }
        assert_eq!(reader.len(), 2);
        regions.put(Time(4), &report(3, "m", "", (5, 6), &[1, 2, 3])).unwrap();
        assert_eq!(reader.get(b"z").unwrap().meta.id, RegionId(3));
        let refused = regions.put(Time(4), &report(2, "m", "", (5, 5), &[1, 2, 3])).unwrap_err();
        assert!(matches!(refused, Refusal::StaleEpoch { .. }), "{refused}");
        let mut wrong = report(4, "x", "", (9, 9), &[1, 2, 3]);
        wrong.leader.store = StoreId(9);
        assert!(regions.put(Time(4), &wrong).is_err() && RegionLoader::new(Time(4), 1).push(&wrong).is_err());
    }

    #[test]
    fn an_older_version_replaces_newer_ones_only_if_reports_are_in_order() {
        let mut regions = RegionIndex::default();
        regions.put(Time(1), &report(1, "", "m", (5, 5), &[1, 2, 3])).unwrap();
        regions.put(Time(1), &report(2, "m", "", (5, 5), &[1, 2, 3])).unwrap();
        let older = report(1, "", "", (4, 4), &[1, 2, 3]);
        assert!(regions.put(Time(2), &older).is_err());
        regions.replace(Time(2), &older).unwrap();
        regions.0.check();
        let metas = regions.reader().scan(b"", b"", 9).into_iter().map(|view| view.meta);
        assert_eq!(metas.collect::<Vec<_>>(), [older.meta]);
    }
}
