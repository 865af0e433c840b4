//! The load of each store, and the hot Regions that cause most of it.
//!
//! Stores report their totals, and the Regions that are read most. Leaders of Regions report writes. A Region is hot
//! when it has clearly more load than the mean Region, and enough to matter for a store. `balance-hot-region-scheduler`
//! places hot Regions by their load. The balance of sizes and leaders places all others.

mod average;
mod hottest;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::config::KeyRange;
use crate::index::{Index, ListRole, Slot, StoreLists, flag};
use crate::model::{
    Load, LoadKind, RegionId, RegionMeta, RegionReport, StoreId, StoreTraffic, Time, Traffic,
};
use average::Average;
use hottest::{HotRegion, Hottest};

/// A Region is hot from this ratio to the mean on. By default, a store has too much load from the same ratio on. If all
/// stores have the same number of Regions, each store with too much load then has at least one hot Region.
const HOT_RATIO: f64 = 1.15;
/// A Region with a lower part of a store's mean load is never hot. This keeps the number of hot Regions low when there
/// are many Regions with different loads.
const STORE_PART_MIN: f64 = 0.001;
/// Number of reports after which a load counts.
const REPORTS_MIN: u64 = 2;
/// Intervals in seconds for which writes of a Region count. A shorter one says little. Leaders of idle Regions report
/// every few minutes. A longer interval comes from a new leader, and begins before it led.
const WRITES_S: RangeInclusive<u64> = 5..=900;
/// Default of the lowest load per second of hot Regions, as in tikv/pd.
pub(crate) const HOT_RATES_MIN: Traffic = Traffic { bytes: 100, keys: 10, queries: 10, cpu_percent: 10 };
/// The lowest loads of hot Regions are computed anew after one in this many stores has reported. With fewer stores, each
/// report changes them.
const STORES_PART: usize = 32;
/// A Region counts as hot for this time in ms after it was moved for its load. Its new store has reported it twice by then.
const MOVED_MS: u64 = 30_000;
/// No Region reaches this load.
const UNREACHED: Traffic =
    Traffic { bytes: u64::MAX, keys: u64::MAX, queries: u64::MAX, cpu_percent: u64::MAX };

#[derive(Clone, Debug)]
pub(crate) struct Heat {
    stores: BTreeMap<StoreId, StoreHeat>,
    /// The lowest load per second of hot Regions, as users set it.
    rates_min: Traffic,
    /// The same for the present loads of the stores.
    least_read: Traffic,
    least_written: Traffic,
    /// Number of reports that still leave these two as they are.
    least_stays_for: usize,
    /// When operators last changed the loads of stores.
    changed: Time,
    /// Keys at which hot Regions can be split. `None` after an attempt: if the store refuses the split, other changes get
    /// their turn. An entry lasts while the Region is hot and keeps its range.
    split_keys: BTreeMap<RegionId, Option<Bytes>>,
    /// The same for the keys and the hot degree of the hottest bucket.
    hot_buckets: BTreeMap<RegionId, Option<(KeyRange, u64)>>,
    /// Regions that were moved for their load, with the last time at which they had an operator.
    moved: BTreeMap<RegionId, Time>,
}

/// The load of a store.
#[derive(Clone, Debug, Default)]
struct StoreHeat {
    read: Average,
    written: Average,
    /// Start of the first interval in these means.
    since: Time,
    reads: Hottest,
    writes: Hottest,
}

/// A replica of a hot Region.
#[derive(Clone, Debug, PartialEq)]
pub struct HotPeer {
    pub region: RegionId,
    pub store: StoreId,
    pub is_leader: bool,
    pub is_learner: bool,
    /// The stores of all replicas.
    pub stores: Vec<StoreId>,
    /// The mean load of the Region on this store.
    pub load: Load,
    /// Number of reports in a row in which the Region was hot.
    pub reports: u64,
    /// When the last report arrived.
    pub updated: Time,
}

impl Default for Heat {
    fn default() -> Self {
        Heat {
            stores: BTreeMap::new(),
            rates_min: HOT_RATES_MIN,
            least_read: UNREACHED,
            least_written: UNREACHED,
            least_stays_for: 0,
            changed: Time(0),
            split_keys: BTreeMap::new(),
            hot_buckets: BTreeMap::new(),
            moved: BTreeMap::new(),
        }
    }
}

impl StoreHeat {
    fn total(&self, kind: LoadKind) -> &Average {
        match kind {
            LoadKind::Read => &self.read,
            LoadKind::Write => &self.written,
        }
    }

    fn hottest(&self, kind: LoadKind) -> &Hottest {
        match kind {
            LoadKind::Read => &self.reads,
            LoadKind::Write => &self.writes,
        }
    }
}

impl Heat {
    /// Sets the lowest load per second of hot Regions. It applies from the next report of a store on.
    pub fn set_rates_min(&mut self, least: Traffic) {
        self.rates_min = least;
        self.least_stays_for = 0;
    }

    pub fn rates_min(&self) -> Traffic {
        self.rates_min
    }

    /// An operator has changed the load of stores. Until each store has sent two reports about the time after this, its
    /// load is unknown.
    pub fn set_changed(&mut self, now: Time) {
        self.changed = now;
    }

    /// An operator has begun to move the Region or its leadership for its load.
    pub fn set_moved(&mut self, region: RegionId, now: Time) {
        self.moved.insert(region, now);
    }

    /// True for a Region whose new store may not have reported its load yet.
    pub fn was_moved(&self, region: RegionId) -> bool {
        self.moved.contains_key(&region)
    }

    /// Forgets the moves that have ended long enough ago.
    pub fn forget_moves(&mut self, index: &Index, now: Time) {
        self.moved.retain(|region, at| {
            if index.find(*region).is_some_and(|slot| index.line(slot).has(flag::OPERATOR)) {
                *at = now;
            }
            now.ms_since(*at) < MOVED_MS
        });
    }

    /// Handles the totals of a store and the reads of its Regions.
    pub fn store_reported(&mut self, traffic: &StoreTraffic, index: &Index, now: Time) {
        let seconds = traffic.interval_s;
        if seconds == 0 {
            return;
        }
        let heat = self.stores.entry(traffic.store).or_default();
        if heat.read.reports == 0 || heat.since < self.changed {
            heat.since = Time(now.0.saturating_sub(seconds.saturating_mul(1_000)));
            heat.read.restart();
            heat.written.restart();
        }
        heat.read.add(Load::of(traffic.read, seconds));
        heat.written.add(Load::of(traffic.written, seconds));
        if self.least_stays_for == 0 {
            self.set_least(index);
            self.least_stays_for = self.stores.len() / STORES_PART;
        } else {
            self.least_stays_for -= 1;
        }
        let least = self.least_read;
        let Some(heat) = self.stores.get_mut(&traffic.store) else { return };
        let is_held = |region: RegionId| {
            index.find(region).is_some_and(|slot| index.role_on(slot, traffic.store).is_some())
        };
        let loads = traffic.regions.iter().map(|(region, reads)| (*region, Load::of(*reads, seconds)));
        let loads: BTreeMap<RegionId, Load> =
            loads.filter(|(region, load)| load.reaches(least) && is_held(*region)).collect();
        let mut changed: Vec<RegionId> =
            heat.reads.iter().chain(heat.writes.iter()).map(|(region, _)| region).collect();
        heat.reads.retain(|region| loads.contains_key(&region));
        heat.writes.retain(is_held);
        for (region, load) in loads {
            heat.reads.report(region, load, least, now);
            changed.push(region);
        }
        // Most of these Regions were hot before, too.
        changed.sort_unstable();
        changed.dedup();
        changed.into_iter().for_each(|region| self.update_flag(region, index));
    }

    /// The writes to all learners on a store within `seconds`, by the reports of their leaders. This replaces the totals of
    /// TiFlash, which counts in other units than the Regions that the balance of load moves.
    pub fn writes_to_regions(&self, store: StoreId, seconds: u64, index: &Index) -> Traffic {
        let load = |slot: Slot| {
            let line = index.line(slot);
            // The heartbeat after a move covers only a moment, so the mean of a hot Region is more reliable.
            let mean =
                || self.holders(slot, index).find_map(|heat| Some(heat.writes.get(line.id())?.load.mean));
            line.has(flag::HOT).then(mean).flatten().unwrap_or_else(|| {
                let flow = line.flow();
                let written =
                    Traffic { bytes: flow.bytes_written, keys: flow.keys_written, ..Traffic::default() };
                Load::of(written, line.interval_s())
            })
        };
        let learners = index.store(store).into_iter().flat_map(|lists| lists.role(ListRole::Learner).all(0));
        let sum =
            learners.map(load).fold(Load::default(), |sum, load| sum.with(load, |sum, load| sum + load));
        let during = |rate: f64| (rate * seconds as f64) as u64;
        Traffic { bytes: during(sum.bytes), keys: during(sum.keys), ..Traffic::default() }
    }

    /// False when the heartbeat shows a hot Region. Most heartbeats need only this comparison.
    pub fn is_cold(&self, report: &RegionReport) -> bool {
        let (least, seconds) = (&self.least_written, report.interval_s.max(1));
        report.flow.bytes_written < least.bytes.saturating_mul(seconds)
            && report.flow.keys_written < least.keys.saturating_mul(seconds)
            && report.queries.written < least.queries.saturating_mul(seconds)
    }

    /// Handles the writes of a Region that is hot, or was.
    pub fn region_reported(&mut self, report: &RegionReport, index: &Index, now: Time) {
        if !WRITES_S.contains(&report.interval_s) {
            return;
        }
        let region = report.meta.id;
        let writes = Traffic {
            bytes: report.flow.bytes_written,
            keys: report.flow.keys_written,
            queries: report.queries.written,
            cpu_percent: 0,
        };
        let (load, least) = (Load::of(writes, report.interval_s), self.least_written);
        let mut changed = vec![region];
        // A witness stores no data.
        for peer in report.meta.peers.iter().filter(|peer| !peer.is_witness) {
            let Some(heat) = self.stores.get_mut(&peer.store) else { continue };
            if load.reaches(least) {
                changed.extend(heat.writes.report(region, load, least, now));
            } else {
                heat.writes.retain(|other| other != region);
            }
        }
        changed.into_iter().for_each(|region| self.update_flag(region, index));
    }

    /// Notes a key that halves the load of a Region. Only hot Regions need one.
    pub fn set_split_key(&mut self, region: RegionId, key: Bytes, index: &Index) {
        let is_hot = index.find(region).is_some_and(|slot| index.line(slot).has(flag::HOT));
        if is_hot && self.split_keys.get(&region) != Some(&None) {
            self.split_keys.insert(region, Some(key));
        }
    }

    /// The key that halves the load of a hot Region. None if it is unknown, or was tried already.
    pub fn split_key(&self, region: RegionId) -> Option<&Bytes> {
        self.split_keys.get(&region)?.as_ref()
    }

    /// The planner has asked a store to split the Region.
    pub fn set_split_tried(&mut self, region: RegionId) {
        self.split_keys.insert(region, None);
    }

    /// Notes the hottest bucket of a hot Region, with its hot degree. None: no bucket is hotter than the others.
    pub fn set_hot_bucket(&mut self, region: RegionId, bucket: Option<(KeyRange, u64)>, index: &Index) {
        let is_hot = index.find(region).is_some_and(|slot| index.line(slot).has(flag::HOT));
        if self.hot_buckets.get(&region) == Some(&None) {
            return;
        }
        match bucket.filter(|_| is_hot) {
            Some(bucket) => self.hot_buckets.insert(region, Some(bucket)),
            None => self.hot_buckets.remove(&region),
        };
    }

    /// The hottest buckets of hot Regions, without those that were tried already.
    pub fn hot_buckets(&self) -> impl Iterator<Item = (RegionId, &(KeyRange, u64))> + '_ {
        self.hot_buckets.iter().filter_map(|(region, bucket)| Some((*region, bucket.as_ref()?)))
    }

    /// The planner has asked a store to split the hottest bucket off the Region.
    pub fn set_hot_bucket_tried(&mut self, region: RegionId) {
        self.hot_buckets.insert(region, None);
    }

    /// The Region was split or merged, so its load is unknown until two more reports.
    pub fn range_changed(&mut self, region: &RegionMeta) {
        self.split_keys.remove(&region.id);
        self.hot_buckets.remove(&region.id);
        for peer in &region.peers {
            if let Some(heat) = self.stores.get_mut(&peer.store) {
                heat.reads.restart(region.id);
                heat.writes.restart(region.id);
            }
        }
    }

    /// True when the Region was hot on one of its stores in the last two reports.
    pub fn is_hot(&self, slot: Slot, index: &Index) -> bool {
        let region = index.line(slot).id();
        self.holders(slot, index).any(|heat| {
            let tables = [&heat.reads, &heat.writes].into_iter();
            tables.filter_map(|table| table.get(region)).any(|hot| hot.load.reports >= REPORTS_MIN)
        })
    }

    /// The total load of a store. None until two reports show it as it is after the last changes.
    pub fn total(&self, store: StoreId, kind: LoadKind) -> Option<&Average> {
        let heat = self.stores.get(&store).filter(|heat| heat.since >= self.changed)?;
        Some(heat.total(kind)).filter(|total| total.reports >= REPORTS_MIN)
    }

    /// The mean loads of all stores that have reported any, for reads and for writes, ordered by ID.
    pub fn totals(&self) -> impl Iterator<Item = (StoreId, Load, Load)> + '_ {
        self.stores.iter().map(|(store, heat)| (*store, heat.read.mean, heat.written.mean))
    }

    /// The hot Regions of a store whose load is known from at least two reports, ordered by ID.
    pub fn regions(&self, store: StoreId, kind: LoadKind) -> impl Iterator<Item = RegionId> + '_ {
        let hottest = self.stores.get(&store).into_iter().flat_map(move |heat| heat.hottest(kind).iter());
        hottest.filter(|(_, hot)| hot.load.reports >= REPORTS_MIN).map(|(region, _)| region)
    }

    /// The load that a Region causes on a store. 0 for a Region that is not hot.
    pub fn load_of(&self, region: RegionId, store: StoreId, kind: LoadKind) -> Load {
        let hot = self.stores.get(&store).and_then(|heat| heat.hottest(kind).get(region));
        hot.map(|hot| hot.load.mean).unwrap_or_default()
    }

    /// The hot Regions of a store for display, the one with the most bytes first.
    pub fn peers(&self, store: StoreId, kind: LoadKind, index: &Index) -> Vec<HotPeer> {
        let Some(heat) = self.stores.get(&store) else { return Vec::new() };
        let peer = |(region, hot): (RegionId, &HotRegion)| {
            let slot = index.find(region)?;
            let role = index.role_on(slot, store)?;
            Some(HotPeer {
                region,
                store,
                is_leader: role == ListRole::Leader,
                is_learner: role == ListRole::Learner,
                stores: index.replicas(slot).into_iter().map(|(store, _)| index.store_id(store)).collect(),
                load: hot.load.mean,
                reports: hot.load.reports,
                updated: hot.updated,
            })
        };
        let mut peers: Vec<HotPeer> = heat.hottest(kind).iter().filter_map(peer).collect();
        peers.sort_by(|a, b| b.load.bytes.total_cmp(&a.load.bytes).then(a.region.cmp(&b.region)));
        peers
    }

    /// Forgets a store that was removed.
    pub fn forget(&mut self, store: StoreId, index: &Index) {
        let Some(heat) = self.stores.remove(&store) else { return };
        heat.reads.iter().chain(heat.writes.iter()).for_each(|(region, _)| self.update_flag(region, index));
    }

    /// Sets the flags of all hot Regions in the index of a copy, which has none yet.
    pub fn set_flags(&self, index: &Index) {
        let hottest = self.stores.values().flat_map(|heat| heat.reads.iter().chain(heat.writes.iter()));
        for (region, _) in hottest {
            self.set_flag(region, index);
        }
    }

    /// Clears the flags of all hot Regions, because the next planner does not know them.
    pub fn clear_flags(&self, index: &Index) {
        let hottest = self.stores.values().flat_map(|heat| heat.reads.iter().chain(heat.writes.iter()));
        for slot in hottest.filter_map(|(region, _)| index.find(region)) {
            index.line(slot).set(flag::HOT, false);
        }
    }

    /// Computes from which load on a Region is hot. This reads all stores.
    fn set_least(&mut self, index: &Index) {
        let sum = |kind: LoadKind| {
            let totals = self.stores.values().map(|heat| heat.total(kind).mean);
            totals.fold(Load::default(), |sum, load| sum.with(load, |sum, load| sum + load))
        };
        let (read, written, min) = (sum(LoadKind::Read), sum(LoadKind::Write), self.rates_min);
        let replicas: u64 =
            self.stores.keys().filter_map(|store| index.store(*store)).map(StoreLists::count).sum();
        let (stores, regions) = (self.stores.len().max(1) as f64, index.len().max(1) as f64);
        let least = |sum: f64, holders: f64, min: u64| {
            let hot = (sum / holders * HOT_RATIO).max(sum / stores * STORE_PART_MIN);
            (hot.ceil() as u64).max(min).max(1)
        };
        self.least_read = Traffic {
            bytes: least(read.bytes, regions, min.bytes),
            keys: least(read.keys, regions, min.keys),
            queries: least(read.queries, regions, min.queries),
            cpu_percent: least(read.cpu_percent, regions, min.cpu_percent),
        };
        // Every replica stores what is written. Only the leader executes the queries.
        let replicas = replicas.max(1) as f64;
        self.least_written = Traffic {
            bytes: least(written.bytes, replicas, min.bytes),
            keys: least(written.keys, replicas, min.keys),
            queries: least(written.queries, regions, min.queries),
            cpu_percent: least(written.cpu_percent, regions, min.cpu_percent),
        };
    }

    /// Updates the flag of a Region. A Region that is no longer hot needs no split key.
    fn update_flag(&mut self, region: RegionId, index: &Index) {
        if !self.set_flag(region, index) {
            self.split_keys.remove(&region);
            self.hot_buckets.remove(&region);
        }
    }

    /// Sets the flag of a Region when it is in a table of one of its stores, and clears it otherwise. Returns the flag.
    fn set_flag(&self, region: RegionId, index: &Index) -> bool {
        let Some(slot) = index.find(region) else { return false };
        let is_listed =
            |heat: &StoreHeat| heat.reads.get(region).or_else(|| heat.writes.get(region)).is_some();
        let is_hot = self.holders(slot, index).any(is_listed);
        index.line(slot).set(flag::HOT, is_hot);
        is_hot
    }

    /// The loads of the stores with a replica of the Region.
    fn holders<'a>(&'a self, slot: Slot, index: &'a Index) -> impl Iterator<Item = &'a StoreHeat> + 'a {
        let stores = index.replicas(slot).into_iter();
        stores.filter_map(move |(store, _)| self.stores.get(&index.store_id(store)))
    }
}
