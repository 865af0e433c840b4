//! Keeps the loads of the stores current while Regions move, whether an operator or an election moves them.

use super::footprint::{Footprint, Places};
use super::{Heat, Hottest, INTERVALS_S, StoreHeat};
use crate::index::{Index, ListRole, Slot, flag};
use crate::model::{Load, RegionId, StoreId, Time, Traffic};

/// After a Region has moved, reports show only a part of its load, so the planner goes by what it knew
/// before. In ms: a little more than the time between two Region heartbeats.
const CARRIED_MS: u64 = 70_000;
/// Beyond this number, only the loads of hot Regions are carried. The others seem idle until their next
/// heartbeat.
const CARRIED_MAX: usize = 16_384;

/// The load of a Region whose own reports cannot be trusted yet.
#[derive(Clone, Debug)]
pub(super) struct Carried {
    footprint: Footprint,
    since: Time,
    pub was_hot: bool,
}

impl Carried {
    /// Takes the reads that a store has counted from `began` on. Returns false if the Region has moved since
    /// then.
    pub fn reads_reported(&mut self, store: StoreId, load: Load, began: Time) -> bool {
        let is_whole = began >= self.since;
        let replicas = self.footprint.replicas.iter_mut();
        replicas.filter(|(on, ..)| is_whole && *on == store).for_each(|(.., read)| *read = load);
        is_whole
    }
}

impl Heat {
    /// The load of a Region on its stores. None if it has none, which costs little to find out.
    ///
    /// The tables of the stores know the busiest Regions. For all others, the last Region heartbeat has to
    /// do.
    pub fn footprint(&self, slot: Slot, index: &Index) -> Option<Footprint> {
        let counters = index.counters(slot);
        if let Some(carried) = self.carried.get(&counters.id()) {
            return Some(carried.footprint.clone());
        }
        let is_listed = counters.has(flag::HOT);
        let (read, written) = reported(slot, index).or(is_listed.then(Default::default))?;
        let listed = |store: Option<&StoreHeat>, table: fn(&StoreHeat) -> &Hottest| {
            Some(table(store.filter(|_| is_listed)?).get(counters.id())?.load.mean)
        };
        let holders = index.replicas(slot).into_iter().map(|(store, role)| (index.store_id(store), role));
        let holders: Places = holders.collect();
        let in_any = |table| holders.iter().find_map(|(store, _)| listed(self.stores.get(*store), table));
        let has_listed_reads = in_any(|heat| &heat.reads).is_some();
        let replica = |(store, role): (StoreId, ListRole)| {
            let heat = self.stores.get(store);
            let is_read = role == ListRole::Leader
                || role == ListRole::Follower
                    && !has_listed_reads
                    && heat.is_some_and(|heat| heat.follower_reads);
            let mut read = listed(heat, |heat| &heat.reads).or(is_read.then_some(read)).unwrap_or_default();
            if read.cpu_percent == 0.0 {
                read.cpu_percent = read.bytes * heat.map_or(0.0, |heat| heat.cpu_per_byte);
            }
            (store, role, read)
        };
        let written = in_any(|heat| &heat.writes).unwrap_or(written);
        Some(Footprint { written, replicas: holders.iter().copied().map(replica).collect() })
    }

    /// A Region may have other replicas or another leader now. `before` is its footprint from before the
    /// index knew that.
    pub fn region_moved(
        &mut self,
        slot: Slot,
        before: &Footprint,
        places: &Places,
        index: &Index,
        now: Time,
    ) {
        if before.places().eq(places.iter().copied()) {
            return;
        }
        let after = before.placed(places);
        for (store, by) in before.shift(&after) {
            self.stores.get_or_insert_with(store, StoreHeat::default).gauge.change(by, now);
        }
        let region = index.counters(slot).id();
        let was_hot = self.is_hot(slot, index);
        if was_hot || self.carried.len() < CARRIED_MAX || self.carried.contains_key(&region) {
            self.carried.insert(region, Carried { footprint: after, since: now, was_hot });
        }
    }

    /// The store no longer lists these Regions as read, although their last heartbeats may still show many
    /// reads.
    pub(super) fn reads_ended(&mut self, store: StoreId, regions: &[RegionId], index: &Index, now: Time) {
        for region in regions {
            let known = index.find(*region).and_then(|slot| self.footprint(slot, index));
            if let Some(mut footprint) = known.filter(|known| known.leader() == Some(store))
                && self.carried.len() < CARRIED_MAX
            {
                footprint.replicas.iter_mut().for_each(|(.., read)| *read = Load::default());
                self.carried.entry(*region).or_insert(Carried { footprint, since: now, was_hot: false });
            }
        }
    }

    /// Trusts the reports of Regions again that have moved long enough ago.
    pub fn forget_moves(&mut self, now: Time) {
        self.carried.retain(|_, carried| now.ms_since(carried.since) < CARRIED_MS);
    }
}

/// The reads and writes in the last heartbeat of a Region. None if it shows none.
fn reported(slot: Slot, index: &Index) -> Option<(Load, Load)> {
    let counters = index.counters(slot);
    let (flow, seconds) = (counters.flow(), counters.interval_s());
    if flow.bytes_read == 0 && flow.bytes_written == 0 || !INTERVALS_S.contains(&seconds) {
        return None;
    }
    let queries = index.queries(slot);
    let load = |bytes, keys, queries| Load::of(Traffic { bytes, keys, queries, cpu_percent: 0 }, seconds);
    Some((
        load(flow.bytes_read, flow.keys_read, queries.read),
        load(flow.bytes_written, flow.keys_written, queries.written),
    ))
}
