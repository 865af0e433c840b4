//! The model of a store's load that all decisions use: its work once the running operators are done, and its
//! share of the work of the stores that could take it. Their ratio is the store's *level*, so 1 is even.
//!
//! Each period of a store's history is compared with the same period of the others, so a change that all of
//! them share cancels out.

use std::collections::BTreeMap;

use super::Cluster;
use crate::heat::{Gauge, HOT_RATIO, Measures, PERIOD_S, PERIODS, STORE_PART_MIN, Work, WorkKind};
use crate::index::{ListRole, Slot};
use crate::model::{RegionId, StoreId, Time};
use crate::store_map::StoreMap;

/// A store with weight 0 counts with this one, so that any load is too much for it.
const WEIGHT_MIN: f64 = 0.001;
/// Levels that differ by less than this count as equal when a store is chosen.
const LEVEL_STEP: f64 = 0.05;
/// A store whose capacity is known gets at most this part of it.
const CAPACITY_PART: f64 = 0.8;
/// From this level on, such a store is about at its capacity. Its reports cannot rise further to stand out
/// from their noise.
const AT_CAPACITY: f64 = 1.15;
/// The numbers of periods over which a level can have lasted. Noise explains as much of their mean as the
/// second number times the usual step between two periods.
const SPANS: [(usize, f64); 8] =
    [(2, 7.0), (3, 6.5), (4, 6.0), (6, 5.3), (9, 4.7), (13, 4.3), (20, 4.0), (PERIODS, 3.3)];
/// The history is too short to tell the noise well, so each evaluation has only this part in it.
const NOISE_PART: f64 = 0.005;
/// An imbalance counts when the distance of a level from 1, times the seconds for which it has lasted,
/// reaches this. Hardly a move pays before.
const IMBALANCE_MIN: f64 = 5.0;
/// The present level is the mean of all periods, but within the range of this many recent ones.
const RECENT_PERIODS: usize = 3;

/// A set of stores that can take each other's work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Peers {
    /// They exchange leaders.
    Leading(usize),
    /// They exchange replicas.
    Holding(usize),
}

/// With which stores a store is compared, and its capacity relative to them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    /// For reads, and for the queries that write. None while the store is to have no leaders.
    pub serving: Option<(Peers, f64)>,
    /// For what every replica writes.
    pub storing: (Peers, f64),
}

#[derive(Clone, Debug)]
pub(crate) struct Share {
    holding: Peers,
    /// None for a kind of work that does not count.
    levels: [Option<Record>; 3],
    /// [`Gauge::moved`] when the levels were computed.
    moved: Work,
}

/// One kind of a store's work in the last minutes, compared with its share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record {
    pub peers: Peers,
    /// The work that the store has if all are even.
    pub fair: f64,
    /// That is less than its weight would give it, because of its capacity.
    pub is_limited: bool,
    /// The same work in all measures, because a store is not idle for priorities that leave its load out.
    pub full_fair: f64,
    /// The work of the mean Region of these stores.
    pub mean_region: f64,
    /// The usual step of the level between two periods, and its mean over a longer time.
    pub noise: f64,
    mean_noise: f64,
    level: f64,
    /// The mean level in each of [`SPANS`], as far as the history reaches, and the last two levels in order.
    means: [f64; SPANS.len()],
    last: (f64, f64),
    spans: usize,
    /// Since when the mean of all periods has been uneven.
    pub uneven_since: Time,
    /// The distance of the level from 1 times its seconds, if it is more uneven than noise explains.
    pub imbalance: Option<f64>,
}

/// A [`Record`], with the work that has moved since it was made.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Level<'a> {
    pub record: &'a Record,
    pub now: f64,
}

/// The range in which a level has stayed for a span of time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lasting {
    pub span_s: f64,
    pub at_least: f64,
    pub at_most: f64,
}

pub(crate) type Shares = StoreMap<Share>;

/// A store among its peers.
struct Member<'a> {
    store: StoreId,
    gauge: &'a Gauge,
    weight: f64,
    is_limited: bool,
    /// One kind of its work in each period, once its running operators are done.
    history: [f64; PERIODS],
    periods: usize,
}

impl Share {
    pub fn exchanges_replicas(&self, other: &Share) -> bool {
        self.holding == other.holding
    }
}

impl Level<'_> {
    /// The levels of the nth span, if the store has been measured for that long.
    pub fn lasting(&self, nth: usize) -> Option<Lasting> {
        let mean = *self.record.means[..self.record.spans].get(nth)?;
        let (low, high) = self.record.last;
        let moved = self.now - self.record.level;
        Some(Lasting {
            span_s: (SPANS[nth].0 as u64 * PERIOD_S) as f64,
            at_least: low.min(mean) + moved,
            at_most: high.max(mean) + moved,
        })
    }

    /// This work as a part of the store's share.
    pub fn part(&self, work: f64) -> f64 {
        work / self.record.fair
    }

    /// The same store with this much more work.
    pub fn with(self, work: f64) -> Self {
        Level { now: self.now + self.part(work), ..self }
    }
}

impl Record {
    /// Takes in the levels of at least two periods, the newest first. Returns their mean.
    fn measure(&mut self, levels: &[f64], even: f64) -> f64 {
        let mean = levels.iter().sum::<f64>() / levels.len() as f64;
        let (lowest, highest) = range(&levels[..RECENT_PERIODS.min(levels.len())]);
        (self.level, self.last) = (mean.max(lowest).min(highest), range(&levels[..2]));

        let (mut sum, mut summed) = (0.0, 0);
        for (periods, steps) in SPANS.into_iter().take_while(|(periods, _)| *periods <= levels.len()) {
            sum += levels[std::mem::replace(&mut summed, periods)..periods].iter().sum::<f64>();
            let mean = sum / periods as f64;
            self.means[self.spans] = mean;
            self.spans += 1;

            let (level, beyond) = if mean > 1.0 {
                (mean.min(self.last.0), mean - even)
            } else {
                (mean.max(self.last.1), 1.0 / even - mean)
            };
            let imbalance = (level - 1.0) * (periods as u64 * PERIOD_S) as f64;
            if (level > even || level < 1.0 / even)
                && imbalance.abs() >= self.imbalance.map_or(IMBALANCE_MIN, f64::abs)
                && (beyond > steps * self.noise || self.is_limited && level > AT_CAPACITY)
            {
                self.imbalance = Some(imbalance);
            }
        }
        mean
    }
}

impl Cluster {
    /// Shares the load out among these stores, which are ordered by ID. Those whose load is not known yet are
    /// left out.
    pub fn share_load(&mut self, stores: &[(StoreId, Capacity)], now: Time) {
        let known = |(store, capacity): &(StoreId, Capacity)| {
            let gauge = self.heat.gauge(*store).filter(|it| it.history().len() >= SPANS[0].0)?;
            Some((*store, *capacity, gauge, self.heat.work(self.influence_on(*store).load)))
        };
        let stores: Vec<_> = stores.iter().filter_map(known).collect();
        let empty = |(store, capacity, gauge, running): &(StoreId, Capacity, &Gauge, Work)| {
            (
                *store,
                Share { holding: capacity.storing.0, levels: [None; 3], moved: gauge.moved() + *running },
            )
        };
        let mut shares: Shares = stores.iter().map(empty).collect();

        for kind in WorkKind::ALL.into_iter().filter(|kind| self.heat.has_load(kind.load_kind())) {
            let mut groups: BTreeMap<Peers, Vec<Member<'_>>> = BTreeMap::new();
            for (store, capacity, gauge, running) in &stores {
                let part = if kind == WorkKind::Writes { Some(capacity.storing) } else { capacity.serving };
                let Some((peers, weight)) = part else { continue };
                let (mut history, periods) = ([0.0; PERIODS], gauge.history().len());
                for (period, work) in history.iter_mut().zip(gauge.history()) {
                    *period = (work[kind] + running[kind]).max(0.0);
                }
                let member = Member {
                    store: *store,
                    gauge,
                    weight: weight.max(WEIGHT_MIN),
                    is_limited: false,
                    history,
                    periods,
                };
                groups.entry(peers).or_default().push(member);
            }
            let full_ratio = self.heat.full_work_ratio(kind);
            for (peers, members) in groups {
                self.compare(kind, full_ratio, peers, members, &mut shares, now);
            }
        }
        self.shares = shares;
    }

    /// Sets one level of stores that can take each other's work.
    fn compare(
        &self,
        kind: WorkKind,
        full_ratio: f64,
        peers: Peers,
        mut members: Vec<Member<'_>>,
        into: &mut Shares,
        now: Time,
    ) {
        let total: f64 = members.iter().map(|it| f64::midpoint(it.history[0], it.history[1])).sum();
        if total <= 0.0 {
            return;
        }
        if kind == WorkKind::Reads {
            limit_weights(&mut members, total);
        }
        let mut sums = [(0.0, 0.0); PERIODS];
        for member in &members {
            for ((work, weight), own) in sums.iter_mut().zip(&member.history[..member.periods]) {
                (*work, *weight) = (*work + own, *weight + member.weight);
            }
        }
        let per_work = sums.map(|(work, weight)| if work > 0.0 { weight / work } else { 0.0 });
        let regions: u64 = members.iter().map(|member| self.working_regions(member.store, kind, peers)).sum();

        let even = self.config.scheduler_settings.hot_balance.even_level();
        for Member { store, weight, is_limited, mut history, periods, .. } in members {
            for (work, per_work) in history.iter_mut().zip(per_work) {
                *work = if per_work > 0.0 { *work * per_work / weight } else { 1.0 };
            }
            let known = self.shares.get(store).and_then(|share| share.levels[kind as usize].as_ref());
            let step = Gauge::usual_step(&history[..periods]);
            let old_noise = known.filter(|_| periods == PERIODS).map_or(step, |known| known.mean_noise);
            let mean_noise = old_noise + (step - old_noise) * NOISE_PART;
            let fair = total * weight / sums[0].1;
            let mut level = Record {
                noise: step.max(mean_noise),
                mean_noise,
                peers,
                fair,
                is_limited,
                full_fair: fair * full_ratio,
                mean_region: total / regions.max(1) as f64,
                level: 1.0,
                means: Default::default(),
                last: (1.0, 1.0),
                imbalance: None,
                spans: 0,
                uneven_since: now,
            };
            let mean = level.measure(&history[..periods], even);
            if let Some(known) = known.filter(|_| mean.max(1.0 / mean) > even) {
                level.uneven_since = known.uneven_since;
            }
            if let Some(share) = into.get_mut(store) {
                share.levels[kind as usize] = Some(level);
            }
        }
    }

    /// The number of a store's replicas that can have this work.
    fn working_regions(&self, store: StoreId, kind: WorkKind, peers: Peers) -> u64 {
        let only_leaders = matches!(peers, Peers::Leading(_))
            && !(kind == WorkKind::Reads && self.heat.has_follower_reads(store));
        let lists = self.index.store(store);
        lists.map_or(0, |it| if only_leaders { it.role(ListRole::Leader).count } else { it.count() })
    }

    /// The levels of a store once its running operators are done, by [`WorkKind`].
    pub fn standing(&self, store: StoreId) -> [Option<Level<'_>>; 3] {
        let Some((share, gauge)) = self.shares.get(store).zip(self.heat.gauge(store)) else {
            return [None; 3];
        };
        let more = gauge.moved() + self.heat.work(self.influence_on(store).load) - share.moved;
        std::array::from_fn(|at| {
            let record = share.levels[at].as_ref()?;
            Some(Level { record, now: record.level }.with(more.0[at]))
        })
    }

    /// True if the store's share of the reads is lowered to fit a capacity that its reports have confirmed.
    pub fn is_saturated(&self, store: StoreId) -> bool {
        self.balances_load()
            && self.heat.gauge(store).is_some_and(|gauge| gauge.saturation.is_confirmed())
            && self.standing(store)[WorkKind::Reads as usize].is_some_and(|level| level.record.is_limited)
    }

    /// The present levels of the store with this much more load, in the kinds of work that count.
    pub fn levels(&self, store: StoreId, more: Measures) -> impl Iterator<Item = (WorkKind, f64)> + '_ {
        let more = self.heat.work(more);
        let levels = WorkKind::ALL.into_iter().zip(self.standing(store));
        levels.filter_map(move |(kind, level)| Some((kind, level?.with(more[kind]).now)))
    }

    /// Ranks a store for this much more load, the best with the lowest number. Unless it is that of a hot
    /// Region, all stores rank alike.
    pub fn load_rank(&self, store: StoreId, more: Measures) -> u64 {
        if more == Measures::default() {
            return 0;
        }
        let if_hot = |(level, more): (Option<Level<'_>>, f64)| {
            let level = level.filter(|_| more > 0.0)?;
            let is_hot =
                more >= (level.record.fair * STORE_PART_MIN).max(level.record.mean_region * HOT_RATIO);
            is_hot.then(|| level.with(more).now)
        };
        let levels = self.standing(store).into_iter().zip(self.heat.work(more).0).filter_map(if_hot);
        (levels.fold(0.0, f64::max) / LEVEL_STEP) as u64
    }

    /// The load of a new replica of the Region that does not lead. It takes the reads of the replica that it
    /// replaces.
    pub fn new_replica_load(&self, region: RegionId, replaced: Option<StoreId>) -> Measures {
        let footprint = self.index.find(region).and_then(|slot| self.heat.footprint(slot, &self.index));
        footprint.map(|footprint| footprint.of_new_replica(replaced)).unwrap_or_default()
    }

    /// The load that a Region causes on a store.
    pub fn region_load(&self, slot: Slot, store: StoreId) -> Measures {
        self.heat.footprint(slot, &self.index).map(|footprint| footprint.on(store)).unwrap_or_default()
    }
}

/// The lowest and the highest number.
fn range(numbers: &[f64]) -> (f64, f64) {
    numbers.iter().fold((f64::MAX, f64::MIN), |(low, high), it| (it.min(low), it.max(high)))
}

/// Lowers the weights of stores whose capacity is known, until their shares of `total` fit.
fn limit_weights(members: &mut [Member<'_>], total: f64) {
    // Each round passes work on to the other stores, and few come close to their capacity through that.
    for _ in 0..4 {
        let weights: f64 = members.iter().map(|member| member.weight).sum();
        for member in members.iter_mut() {
            let most =
                member.gauge.saturation.limit().map(|capacity| capacity * CAPACITY_PART * weights / total);
            if let Some(most) = most.filter(|most| *most < member.weight) {
                (member.weight, member.is_limited) = (most, true);
            }
        }
    }
}
