//! The minimum resolved timestamp of the cluster, at which tools can read. It never decreases.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::metapb::NodeState;

use crate::stores::{StoreRecord, StoreTable, labels};

/// The reports of the stores, and the minimum that is durable.
#[derive(Debug, Default)]
pub struct MinResolved {
    by_store: BTreeMap<u64, u64>,
    durable: u64,
}

/// A copy of the resolved timestamps for callers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MinResolvedView {
    /// The durable minimum of all stores, or 0 if there is none yet.
    pub cluster: u64,
    /// The highest timestamp that each store has reported to this leader, or 0 before its first report. Only
    /// the requested stores that count for the minimum are listed.
    pub by_store: BTreeMap<u64, u64>,
}

impl MinResolvedView {
    /// The timestamp of one store. A store that does not count gets the largest number, which clients skip.
    pub fn of(&self, store: u64) -> u64 {
        self.by_store.get(&store).copied().unwrap_or(u64::MAX)
    }
}

impl MinResolved {
    /// `durable` is the minimum from the replicated state.
    pub fn new(durable: u64) -> Self {
        Self { by_store: BTreeMap::new(), durable }
    }

    /// Takes a store's report. A lower value than before is ignored.
    pub fn report(&mut self, store: u64, ts: u64) {
        let known = self.by_store.entry(store).or_default();
        *known = ts.max(*known);
    }

    /// The minimum of the stores that count, if it is higher than the durable one. Such a store holds it back
    /// until its first report.
    pub fn grown(&self, stores: &StoreTable, leads: impl Fn(u64) -> bool) -> Option<u64> {
        self.counted(stores.values(), leads).map(|(_, ts)| ts).min().filter(|least| *least > self.durable)
    }

    pub fn view(&self, stores: &StoreTable, asked: &[u64], leads: impl Fn(u64) -> bool) -> MinResolvedView {
        let asked = asked.iter().filter_map(|id| stores.get(id));
        MinResolvedView { cluster: self.durable, by_store: self.counted(asked, leads).collect() }
    }

    /// The stores that count, with their timestamps. Only the leader of a Region resolves timestamps, so a
    /// store that leads none is left out. Otherwise a dead or empty store would stop the minimum. TiFlash
    /// never reports one.
    fn counted<'a>(
        &self,
        stores: impl Iterator<Item = &'a Arc<StoreRecord>>,
        leads: impl Fn(u64) -> bool,
    ) -> impl Iterator<Item = (u64, u64)> {
        stores
            .map(|record| &record.meta)
            .filter(|meta| meta.node_state() != NodeState::Removed && !labels::is_tiflash(&meta.labels))
            .filter(move |meta| leads(meta.id))
            .map(|meta| (meta.id, self.by_store.get(&meta.id).copied().unwrap_or(0)))
    }

    /// Call it once `ts` is durable.
    pub fn persisted(&mut self, ts: u64) {
        self.durable = self.durable.max(ts);
    }
}

#[cfg(test)]
mod tests {
    use proto::metapb::{NodeState, Store, StoreLabel};
    use semver::Version;

    use super::MinResolved;
    use crate::stores::StoreRecords;

    #[test]
    fn only_tikv_stores_that_lead_count_and_the_minimum_never_falls() {
        let store = |id| Store { id, ..Default::default() };
        let removed = Store { node_state: NodeState::Removed.into(), ..store(4) };
        let engine = StoreLabel { key: "engine".into(), value: "tiflash".into() };
        let tiflash = Store { labels: vec![engine], ..store(5) };
        let records =
            StoreRecords::new(vec![store(1), store(2), store(3), removed, tiflash], Version::new(0, 0, 0));
        let (stores, all_but_3) = (records.table(), |id| id != 3);
        let mut least = MinResolved::new(5);
        least.report(1, 10);
        least.report(2, 20);
        assert_eq!(least.grown(stores, |_| true), None, "store 3 leads and has not reported");
        assert_eq!(least.grown(stores, |_| false), None, "no leader is known");
        assert_eq!(least.grown(stores, all_but_3), Some(10));
        least.report(1, 8);
        assert_eq!(least.grown(stores, all_but_3), Some(10), "a report may not fall");
        least.persisted(10);
        assert_eq!(least.grown(stores, all_but_3), None);
        let view = least.view(stores, &[1, 2, 3, 4, 5], all_but_3);
        assert_eq!([1, 2, 3, 4, 5].map(|id| view.of(id)), [10, 20, u64::MAX, u64::MAX, u64::MAX]);
    }
}
