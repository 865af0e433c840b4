//! The load of each store, and the Regions that cause it.
//!
//! Stores report their totals, and the Regions that are read most. Leaders of Regions report writes. A Region
//! is hot when it has clearly more load than the mean Region, and enough to matter for a store. Hot
//! Regions move only where that evens out the load.

mod following;
mod footprint;
mod gauge;
mod hottest;
mod measures;
mod saturation;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::config::{HotBalance, KeyRange, SchedulerSettings};
use crate::index::{Index, ListRole, Slot, StoreLists, flag};
use crate::model::{
    Load, LoadKind, RegionId, RegionMeta, RegionReport, StoreId, StoreTraffic, Time, Traffic,
};
use crate::store_map::StoreMap;
use following::{Arrival, Carried};
pub(crate) use footprint::{Evidence, Footprint, Places, places};
pub(crate) use gauge::{Gauge, HISTORY_S, IDLE_WORK, PERIOD_S, PERIODS};
use hottest::{HotRegion, Hottest};
use measures::Prices;
pub use measures::WorkKind;
pub(crate) use measures::{Measures, Work};

/// A Region is hot from this ratio to the mean on.
pub(crate) const HOT_RATIO: f64 = 1.15;
/// A Region with a lower part of a store's mean load is never hot. This keeps the number of hot Regions low
/// when there are many Regions with different loads.
pub(crate) const STORE_PART_MIN: f64 = 0.001;
/// Number of reports after which a load counts.
const REPORTS_MIN: u64 = 2;
/// Intervals in seconds for which the traffic in a Region heartbeat counts. A shorter one says little.
/// Leaders of idle Regions report every few minutes. A longer interval comes from a new leader, and begins
/// before it led.
const INTERVALS_S: RangeInclusive<u64> = 3..=900;
/// Default of the lowest load per second of hot Regions, as in tikv/pd.
pub(crate) const HOT_RATES_MIN: Traffic = Traffic { bytes: 100, keys: 10, queries: 10, cpu_percent: 10 };
/// The lowest loads of hot Regions are computed anew after one in this many stores has reported. With fewer
/// stores, each report changes them.
const STORES_PART: usize = 32;
/// A store serves follower reads if its followers have more than this part of the reads that it lists.
const FOLLOWER_PART_MIN: f64 = 0.25;
/// No Region reaches this load.
const UNREACHED: Traffic =
    Traffic { bytes: u64::MAX, keys: u64::MAX, queries: u64::MAX, cpu_percent: u64::MAX };

#[derive(Clone, Debug)]
pub(crate) struct Heat {
    stores: StoreMap<StoreHeat>,
    prices: Prices,
    /// When the last store has reported.
    now: Time,
    /// A forecast gets no reports, so it does not wait for them.
    pub is_forecast: bool,
    /// The CPU use for each byte per second that is read from the stores that report both.
    cpu_per_byte: f64,
    /// The sum of the stores' loads.
    total: Measures,
    /// The lowest load per second of hot Regions, as users set it.
    rates_min: Traffic,
    /// The same for the present loads of the stores.
    least_read: Traffic,
    least_written: Traffic,
    /// Number of reports that still leave these two as they are.
    least_stays_for: usize,
    /// Keys at which hot Regions can be split. `None` after an attempt: if the store refuses the split, other
    /// changes get their turn. An entry lasts while the Region is hot and keeps its range.
    split_keys: BTreeMap<RegionId, Option<Bytes>>,
    /// The same for the keys and the hot degree of the hottest bucket.
    hot_buckets: BTreeMap<RegionId, Option<(KeyRange, u64)>>,
    carried: BTreeMap<RegionId, Carried>,
}

/// The load of a store.
#[derive(Clone, Debug, Default)]
struct StoreHeat {
    gauge: Gauge,
    /// The mean of its last few reports. None before the first.
    load: Option<Measures>,
    arrivals: Vec<Arrival>,
    reads: Hottest,
    writes: Hottest,
    /// The CPU use for each byte per second that is read from a Region whose own CPU use is not known.
    cpu_per_byte: f64,
    follower_reads: bool,
    /// The most bytes per second that are read from a Region that is not among the hottest.
    unlisted_bytes: f64,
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
            stores: StoreMap::default(),
            prices: Prices::new(&HotBalance::default()),
            now: Time(0),
            is_forecast: false,
            cpu_per_byte: 0.0,
            total: Measures::default(),
            rates_min: HOT_RATES_MIN,
            least_read: UNREACHED,
            least_written: UNREACHED,
            least_stays_for: 0,
            split_keys: BTreeMap::new(),
            hot_buckets: BTreeMap::new(),
            carried: BTreeMap::new(),
        }
    }
}

impl StoreHeat {
    fn hottest(&self, kind: LoadKind) -> &Hottest {
        match kind {
            LoadKind::Read => &self.reads,
            LoadKind::Write => &self.writes,
        }
    }
}

impl Heat {
    /// The settings apply from the next report of a store on. Returns true if they change the unit of work,
    /// so that earlier work can no longer be compared.
    pub fn configure(&mut self, settings: &SchedulerSettings) -> bool {
        (self.rates_min, self.least_stays_for) = (settings.hot_rates_min, 0);
        let prices = Prices::new(&settings.hot_balance);
        let has_changed = std::mem::replace(&mut self.prices, prices) != prices;
        if has_changed {
            self.stores.iter_mut().for_each(|(_, heat)| heat.gauge = Gauge::default());
        }
        has_changed
    }

    /// The cluster's work in all measures, divided by its work in those that the priorities name.
    pub fn full_work_ratio(&self, kind: WorkKind) -> f64 {
        let loads = self.stores.values().filter_map(|heat| heat.load);
        let load = loads.fold(Measures::default(), |sum, load| sum + load);
        let (full, named) = (Prices::new(&HotBalance::default()).work(load)[kind], self.work(load)[kind]);
        if named > 0.0 { full / named } else { 1.0 }
    }

    pub fn now(&self) -> Time {
        self.now
    }

    pub fn work(&self, load: Measures) -> Work {
        self.prices.work(load)
    }

    pub fn gauge(&self, store: StoreId) -> Option<&Gauge> {
        self.stores.get(store).map(|heat| &heat.gauge)
    }

    /// True if some store has at least the load that users ask of a hot Region.
    pub fn has_load(&self, kind: LoadKind) -> bool {
        self.stores.values().filter_map(|heat| heat.load).any(|load| load.load(kind).reaches(self.rates_min))
    }

    /// True if some store has so much work that an imbalance would count.
    pub fn has_busy_store(&self) -> bool {
        let mut loads = self.stores.values().filter_map(|heat| heat.load);
        loads.any(|load| self.work(load).0.iter().any(|work| *work > IDLE_WORK))
    }

    pub fn has_follower_reads(&self, store: StoreId) -> bool {
        self.stores.get(store).is_some_and(|heat| heat.follower_reads)
    }

    /// A new store has no replicas, so its load is known without waiting for reports.
    pub fn store_is_empty(&mut self, store: StoreId, now: Time) {
        let heat = self.stores.get_or_insert_with(store, StoreHeat::default);
        heat.gauge.set_empty(now);
        heat.load.get_or_insert_default();
    }

    /// Handles the totals of a store and the reads of its Regions. `written` replaces the store's own figure.
    pub fn store_reported(
        &mut self,
        traffic: &StoreTraffic,
        written: Option<Load>,
        index: &Index,
        now: Time,
    ) {
        let (store, seconds) = (traffic.store, traffic.interval_s);
        if seconds == 0 || seconds > *INTERVALS_S.end() {
            return;
        }
        let began = Time(now.0.saturating_sub(seconds.saturating_mul(1_000)));
        self.now = now;

        let heat = self.stores.get_or_insert_with(store, StoreHeat::default);
        let mut read = Load::of(traffic.read, seconds);
        if written.is_some() {
            heat.gauge.forget_written_changes();
        }
        let written = written.unwrap_or_else(|| Load::of(traffic.written, seconds));
        let load = Measures::of(read, written);
        heat.load = Some(heat.load.map_or(load, |known| (known + load) * 0.5));
        // A store that reports no CPU use is not idle for that.
        if read.cpu_percent == 0.0 {
            read.cpu_percent = read.bytes * self.cpu_per_byte;
        }

        if self.least_stays_for == 0 {
            self.set_least(index);
            self.least_stays_for = self.stores.iter().count() / STORES_PART;
        } else {
            self.least_stays_for -= 1;
        }

        let ended = self.ended_arrivals(traffic, began).with(self.fallen_reads(traffic), |a, b| a + b);
        let ended = self.work(Measures::of(ended, Load::default()))[WorkKind::Reads];
        let work = self.work(Measures::of(read, written));
        let total = self.work(self.total)[WorkKind::Reads];
        let heat = self.stores.get_or_insert_with(store, StoreHeat::default);
        heat.gauge.report(work, ended, total, seconds, now);
        self.reads_reported(traffic, read, began, index);
    }

    /// The reads of the store's hot Regions that have fallen steeply in this report, without having moved.
    fn fallen_reads(&self, traffic: &StoreTraffic) -> Load {
        let Some(heat) = self.stores.get(traffic.store) else { return Load::default() };
        let mut fallen: BTreeMap<RegionId, Load> =
            heat.reads.iter().map(|(id, hot)| (id, hot.mean)).collect();
        for (region, reads) in &traffic.regions {
            let bytes = Load::of(*reads, traffic.interval_s).bytes;
            if fallen.get(region).is_some_and(|known| bytes * hottest::NEW_LOAD_FACTOR >= known.bytes) {
                fallen.remove(region);
            }
        }
        fallen.retain(|region, _| !self.has_left(*region, traffic.store));
        fallen.values().fold(Load::default(), |sum, load| sum.with(*load, |sum, load| sum + load))
    }

    /// Handles the reads of a store's Regions, which it has counted from `began` on. `total` has all its
    /// reads.
    fn reads_reported(&mut self, traffic: &StoreTraffic, total: Load, began: Time, index: &Index) {
        let (store, seconds, least, now) = (traffic.store, traffic.interval_s, self.least_read, self.now);
        let Some(heat) = self.stores.get_mut(store) else { return };
        let role = |region: RegionId| index.role_on(index.find(region)?, store);
        let (mut loads, mut rest) = (BTreeMap::new(), total);
        let (mut of_followers, mut of_all) = (0.0, 0.0);
        for (region, reads) in &traffic.regions {
            let load = Load::of(*reads, seconds);
            let Some(role) = role(*region) else { continue };
            // The report of a Region that has moved meanwhile shows a part of its load in each of its roles.
            if self.carried.get_mut(region).is_none_or(|carried| carried.reads_reported(store, load, began)) {
                of_all += load.bytes;
                of_followers += if role == ListRole::Leader { 0.0 } else { load.bytes };
            }
            if load.reaches(least) {
                loads.insert(*region, load);
                rest = if load.cpu_percent > 0.0 { rest.with(load, |rest, load| rest - load) } else { rest };
            }
        }
        heat.cpu_per_byte = rest.cpu_percent.max(0.0) / rest.bytes.max(1.0);
        heat.follower_reads = of_followers > of_all * FOLLOWER_PART_MIN;
        let mut changed: Vec<RegionId> =
            heat.reads.iter().chain(heat.writes.iter()).map(|(region, _)| region).collect();
        heat.reads.retain(|region| loads.contains_key(&region));
        heat.writes.retain(|region| role(region).is_some());
        for (region, load) in loads {
            heat.reads.report(region, load, least, now);
            changed.push(region);
        }
        heat.unlisted_bytes = heat.reads.least_bytes().unwrap_or(least.bytes as f64);
        // Most of these Regions were hot before, too.
        changed.sort_unstable();
        changed.dedup();
        changed.into_iter().for_each(|region| self.update_flag(region, index));
    }

    /// The present writes to all learners on a store, by the reports of their leaders. This replaces the
    /// totals of TiFlash, which counts in other units than the Regions that the balance of load moves.
    pub fn writes_to_learners(&self, store: StoreId, index: &Index) -> Load {
        let learners = index.store(store).into_iter().flat_map(|lists| lists.role(ListRole::Learner).all(0));
        let loads = learners.filter_map(|slot| Some(self.footprint(slot, index)?.on(store)));
        loads.fold(Measures::default(), |sum, load| sum + load).load(LoadKind::Write)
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
        if !INTERVALS_S.contains(&report.interval_s) {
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
            let Some(heat) = self.stores.get_mut(peer.store) else { continue };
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
        let is_hot = index.find(region).is_some_and(|slot| index.counters(slot).has(flag::HOT));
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

    /// Notes the hottest bucket of a hot Region, with its hot degree. None: no bucket is hotter than the
    /// others.
    pub fn set_hot_bucket(&mut self, region: RegionId, bucket: Option<(KeyRange, u64)>, index: &Index) {
        let is_hot = index.find(region).is_some_and(|slot| index.counters(slot).has(flag::HOT));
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

    /// The Region was split or merged. Its store reports the reads of the parts soon, but writes take minutes
    /// to show. So a Region keeps its writes, as the end of a table with ascending keys does, unless the
    /// planner has split it to divide them.
    pub fn range_changed(&mut self, region: &RegionMeta) {
        let was_asked = [
            self.split_keys.remove(&region.id) == Some(None),
            self.hot_buckets.remove(&region.id) == Some(None),
        ];
        for peer in &region.peers {
            if let Some(heat) = self.stores.get_mut(peer.store) {
                heat.reads.restart(region.id);
                if was_asked.contains(&true) {
                    heat.writes.restart(region.id);
                    self.carried.remove(&region.id);
                }
            }
        }
    }

    /// True when the Region was hot on one of its stores in the last two reports, or before it moved a moment
    /// ago.
    pub fn is_hot(&self, slot: Slot, index: &Index) -> bool {
        let counters = index.counters(slot);
        let is_listed = |heat: &StoreHeat| {
            [&heat.reads, &heat.writes]
                .into_iter()
                .filter_map(|table| table.get(counters.id()))
                .any(|it| self.counts(it))
        };
        self.carried.get(&counters.id()).is_some_and(|carried| carried.was_hot)
            || counters.has(flag::HOT) && self.holders(slot, index).any(is_listed)
    }

    fn counts(&self, hot: &HotRegion) -> bool {
        hot.reports >= REPORTS_MIN && hot.mean.reaches(self.rates_min)
    }

    /// The loads of all stores that have reported any, for reads and for writes, ordered by ID.
    pub fn totals(&self) -> impl Iterator<Item = (StoreId, Load, Load)> + '_ {
        let loads = self.stores.iter().filter_map(|(store, heat)| Some((store, heat.load?)));
        loads.map(|(store, load)| (store, load.load(LoadKind::Read), load.load(LoadKind::Write)))
    }

    /// The hot Regions of a store whose load is known from at least two reports, ordered by ID.
    pub fn regions(&self, store: StoreId, kind: LoadKind) -> impl Iterator<Item = RegionId> + '_ {
        let hottest = self.stores.get(store).into_iter().flat_map(move |heat| heat.hottest(kind).iter());
        hottest.filter(|(_, hot)| self.counts(hot)).map(|(region, _)| region)
    }

    /// The hot Regions of a store for display, the one with the most bytes first.
    pub fn peers(&self, store: StoreId, kind: LoadKind, index: &Index) -> Vec<HotPeer> {
        let Some(heat) = self.stores.get(store) else { return Vec::new() };
        let peer = |(region, hot): (RegionId, &HotRegion)| {
            let slot = index.find(region)?;
            let role = index.role_on(slot, store)?;
            Some(HotPeer {
                region,
                store,
                is_leader: role == ListRole::Leader,
                is_learner: role == ListRole::Learner,
                stores: index.replicas(slot).into_iter().map(|(store, _)| index.store_id(store)).collect(),
                load: hot.mean,
                reports: hot.reports,
                updated: hot.updated,
            })
        };
        let mut peers: Vec<HotPeer> = heat
            .hottest(kind)
            .iter()
            .filter(|(_, hot)| hot.mean.reaches(self.rates_min))
            .filter_map(peer)
            .collect();
        peers.sort_by(|a, b| b.load.bytes.total_cmp(&a.load.bytes).then(a.region.cmp(&b.region)));
        peers
    }

    /// Forgets a store that was removed.
    pub fn forget(&mut self, store: StoreId, index: &Index) {
        let Some(heat) = self.stores.get_mut(store).map(std::mem::take) else { return };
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
            index.counters(slot).set(flag::HOT, false);
        }
    }

    /// Computes from which load on a Region is hot. This reads all stores.
    fn set_least(&mut self, index: &Index) {
        let (mut sum, mut stores, mut replicas) = (Measures::default(), 0_usize, 0);
        let mut bytes_with_cpu = 0.0;
        for (store, read, written) in self.totals() {
            bytes_with_cpu += if read.cpu_percent > 0.0 { read.bytes } else { 0.0 };
            (sum, stores) = (sum + Measures::of(read, written), stores + 1);
            replicas += index.store(store).map_or(0, StoreLists::count);
        }
        let (read, written, min) = (sum.load(LoadKind::Read), sum.load(LoadKind::Write), self.rates_min);
        self.total = sum;
        self.cpu_per_byte = if bytes_with_cpu >= 1.0 { read.cpu_percent / bytes_with_cpu } else { 0.0 };
        let (stores, regions) = (stores.max(1) as f64, index.len().max(1) as f64);
        let least = |sum: f64, holders: f64, min: u64| {
            let hot = (sum / holders * HOT_RATIO).max(sum / stores * STORE_PART_MIN);
            (hot.ceil() as u64).max(min).max(1)
        };
        self.least_read = Traffic {
            bytes: least(read.bytes, regions, min.bytes),
            keys: least(read.keys, regions, min.keys),
            queries: least(read.queries, regions, min.queries),
            // Only this list tells which Regions use the CPU, so it also has those that are not hot for that
            // alone.
            cpu_percent: least(read.cpu_percent, regions, 0),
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

    /// Sets the flag of a Region when it is in a table of one of its stores, and clears it otherwise. Returns
    /// the flag.
    fn set_flag(&self, region: RegionId, index: &Index) -> bool {
        let Some(slot) = index.find(region) else { return false };
        let is_listed =
            |heat: &StoreHeat| heat.reads.get(region).or_else(|| heat.writes.get(region)).is_some();
        let is_hot = self.holders(slot, index).any(is_listed);
        index.counters(slot).set(flag::HOT, is_hot);
        is_hot
    }

    /// The loads of the stores with a replica of the Region.
    fn holders<'a>(&'a self, slot: Slot, index: &'a Index) -> impl Iterator<Item = &'a StoreHeat> + 'a {
        let stores = index.replicas(slot).into_iter();
        stores.filter_map(move |(store, _)| self.stores.get(index.store_id(store)))
    }
}
