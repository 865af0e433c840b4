//! Keeps the loads of the stores current while Regions move, whether an operator or an election moves them.

use super::footprint::{Evidence, Footprint, Places};
use super::{Heat, Hottest, INTERVALS_S, StoreHeat};
use crate::index::{Index, ListRole, Slot, flag};
use crate::model::{Load, LoadKind, RegionId, StoreId, StoreTraffic, Time, Traffic};

/// After a Region has moved, reports show only a part of its load, so the planner goes by what it knew
/// before. In ms: a little more than the time between two Region heartbeats.
const CARRIED_MS: u64 = 70_000;
/// Beyond this number, only the loads of hot Regions are carried. The others seem idle until their next
/// heartbeat.
const CARRIED_MAX: usize = 16_384;
/// The arrivals that a store's next report is checked for.
const ARRIVALS_MAX: usize = 256;
/// Even a store that cannot keep up serves this part of a Region's reads.
const SERVED_PART_MIN: f64 = 0.15;
/// A Region that has been silent for this many seconds, and for longer than its last interval, hibernates.
const SILENT_S: u64 = 90;

/// The load of a Region whose own reports cannot be trusted yet.
#[derive(Clone, Debug)]
pub(super) struct Carried {
    footprint: Footprint,
    /// When it has last moved. That does not renew the evidence in the footprint.
    since: Time,
    pub was_hot: bool,
}

/// The reads that a hot Region should have brought to a store.
#[derive(Clone, Debug)]
pub(super) struct Arrival {
    region: RegionId,
    read: Load,
    at: Time,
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
        let silent_s = self.now.ms_since(counters.last_heartbeat()) / 1_000;
        let is_fresh = silent_s <= SILENT_S.max(counters.interval_s().saturating_mul(3) / 2);
        let is_listed = counters.has(flag::HOT);
        let (read, written) =
            reported(slot, index).filter(|_| is_fresh).or(is_listed.then(Default::default))?;
        let listed = |store: Option<&StoreHeat>, table: fn(&StoreHeat) -> &Hottest| {
            table(store.filter(|_| is_listed)?).get(counters.id()).copied()
        };
        let holders = index.replicas(slot).into_iter().map(|(store, role)| (index.store_id(store), role));
        let holders: Places = holders.collect();
        let oldest = |table| {
            let entries = holders.iter().filter_map(|(store, _)| listed(self.stores.get(*store), table));
            entries.min_by_key(|hot| hot.since)
        };
        let (reads, writes) = (oldest(|heat| &heat.reads), oldest(|heat| &heat.writes).filter(|_| is_fresh));
        let leader = holders.iter().find(|(_, role)| *role == ListRole::Leader);
        let of_leader = leader.and_then(|(store, _)| listed(self.stores.get(*store), |heat| &heat.reads));
        let read = of_leader.map_or(read, |hot| hot.mean);

        let replica = |(store, role): (StoreId, ListRole)| {
            let heat = self.stores.get(store);
            let unlisted = match heat.filter(|heat| heat.follower_reads) {
                _ if role == ListRole::Leader => read,
                // The follower may serve as much as the leader, unless its store would list that.
                Some(heat) if role == ListRole::Follower => {
                    let part = (heat.unlisted_bytes / read.bytes).min(1.0);
                    read.with(read, |read, _| read * part)
                }
                Some(_) | None => Load::default(),
            };
            let mut read = listed(heat, |heat| &heat.reads).map_or(unlisted, |hot| hot.mean);

            // A measure that is missing is unknown, not 0.
            if let Some(total) = heat.and_then(|heat| heat.load).filter(|_| read.queries == 0.0) {
                let total = total.load(LoadKind::Read);
                read.queries = read.bytes * total.queries / total.bytes.max(read.bytes).max(1.0);
            }
            if read.cpu_percent == 0.0 {
                read.cpu_percent = read.bytes * heat.map_or(0.0, |heat| heat.cpu_per_byte);
            }
            (store, role, read)
        };
        let reported_from =
            counters.last_heartbeat().0.saturating_sub(counters.interval_s().saturating_mul(1_000));
        let evidence = Evidence {
            read_since: reads.map_or(Time(0), |hot| hot.since),
            written_ms: writes.map(|hot| hot.updated.ms_since(hot.since)),
            written_from: writes.map_or(Time(reported_from), |hot| hot.previous),
        };
        let written = writes.map_or(written, |hot| hot.mean);
        Some(Footprint { written, replicas: holders.iter().copied().map(replica).collect(), evidence })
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
        let (region, was_hot) = (index.counters(slot).id(), self.is_hot(slot, index));
        for (store, by) in before.shift(&after) {
            let heat = self.stores.get_or_insert_with(store, StoreHeat::default);
            heat.gauge.change(self.prices.work(by), now);
            heat.arrivals.retain(|arrival| arrival.region != region);
            let read = by.load(LoadKind::Read);
            if was_hot && read.bytes > 0.0 && heat.arrivals.len() < ARRIVALS_MAX {
                heat.arrivals.push(Arrival { region, read, at: now });
            }
        }
        if was_hot || self.carried.len() < CARRIED_MAX || self.carried.contains_key(&region) {
            self.carried.insert(region, Carried { footprint: after, since: now, was_hot });
        }
    }

    /// The reads of Regions whose load has ended while they came to the store.
    pub(super) fn ended_arrivals(&mut self, traffic: &StoreTraffic, began: Time) -> Load {
        let (store, mut ended) = (traffic.store, Load::default());
        let Some(heat) = self.stores.get_mut(store) else { return ended };
        for Arrival { region, read, .. } in heat.arrivals.extract_if(.., |arrival| arrival.at <= began) {
            let listed = traffic.regions.iter().find(|(listed, _)| *listed == region);
            let shown = listed.map(|(_, reads)| Load::of(*reads, traffic.interval_s)).unwrap_or_default();
            if shown.bytes < read.bytes * SERVED_PART_MIN {
                ended = ended.with(read, |sum, read| sum + read);
                self.carried.entry(region).and_modify(|it| _ = it.reads_reported(store, shown, began));
            }
        }
        ended
    }

    /// True if the Region has just moved, and is no longer read on this store.
    pub(super) fn has_left(&self, region: RegionId, store: StoreId) -> bool {
        self.carried.get(&region).is_some_and(|it| it.footprint.on(store).load(LoadKind::Read).bytes == 0.0)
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
