//! What a move gains for the balance of load, and what it costs. Both are in seconds of a store's capacity.
//!
//! The balance of load makes a move only if it pays. The balances of sizes, leaders and tables make one only
//! if the opposite move would not pay, so none of them gives another something to undo. Only an overfilled
//! store gives replicas away regardless, and the balance of load never overfills one.

use smallvec::SmallVec;

use super::shares::Level;
use super::{Cluster, REGIONS_REPORT_MS, SchedulerName};
use crate::config::HotBalance;
use crate::heat::{Evidence, Footprint, HISTORY_S, IDLE_WORK, Measures, Work, WorkKind};
use crate::index::Slot;
use crate::model::{StoreId, Time};

/// An imbalance counts fully from this work of the busier store on, and less down to [`IDLE_WORK`].
const PRESSING_WORK: f64 = 0.05;
/// Levels that differ by less than this plus their noise are not worth evening out.
const GAP_MIN: f64 = 0.01;
/// A Region moves for its load only if it has these parts of the work of the mean Region, the first for a
/// transfer of reads. Idler ones are left to the balances of leaders and sizes.
const READ_TRANSFER_MEAN_MIN: f64 = 0.5;
const MEAN_MIN: f64 = 0.95;
/// A Region may have this part more load than it has reported. The margin counts fully for a copy, which is
/// hard to take back, and for a Region that is all the load of its store, which would move on and on.
const LOAD_DOUBT: f64 = 0.3;
/// A store with a known capacity is close to it from this level on. It cannot report the reads that it fails
/// to serve, so the planner adds the second number to its level, and takes that overload as lasting.
const OVERLOADED: f64 = 1.1;
const HIDDEN: f64 = 0.5;
/// A load is expected to last as long as it has lasted, but at most for this many seconds.
const HORIZON_S_MAX: f64 = 86_400.0;
/// Any move disturbs the Region's clients, and costs this many seconds of its work.
const MOVE_S: f64 = 6.0;
/// A transfer and a copy also cost this many seconds of the store's share, so that tiny Regions do not move
/// in thousands.
const TRANSFER_S: f64 = 0.12;
const COPY_S: f64 = 3.0;
/// A copy of this many KiB costs one second of a store's capacity.
const COPY_KIB_PER_S: f64 = 800.0 * 1024.0;

/// Other balances keep from a move already if the opposite one would gain this part of its cost, because
/// noise makes up the rest sooner or later.
const HARM_PART: f64 = 0.25;

/// What a change does to the balance of load or of a table, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Merit {
    Helps,
    Neutral,
    Harms,
}

/// The work of a Region that a leader transfer or a copy takes from one store to another.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadMove {
    pub from: StoreId,
    pub to: StoreId,
    pub work: Work,
    /// The size of the copy. None for a transfer, and for a copy that the store needs anyway.
    pub copy_kib: Option<u64>,
    pub evidence: Evidence,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Payoff {
    /// The gain over the time that the load is likely to last, less the cost.
    pub net: f64,
    /// The kind of work that gains most.
    pub kind: WorkKind,
}

/// What a move does to one kind of work.
struct Gain {
    kind: WorkKind,
    /// Negative if it harms.
    per_s: f64,
    /// For how long the imbalance has lasted.
    imbalance_s: f64,
    /// The cost of the move if it is made for this kind.
    cost: f64,
}

/// The levels of the store that gives and of the one that takes, in one kind of work.
type Pair<'a> = (Level<'a>, Level<'a>);

impl HotBalance {
    /// The highest level of a store that counts as even. The lowest is its inverse.
    pub(crate) fn even_level(&self) -> f64 {
        self.source_tolerance_per_mille.max(1_000) as f64 / 1_000.0
    }

    /// The lowest level of a store that gives load to an idle one. A user who raises the tolerance wants such
    /// stores left alone.
    fn giving_level(&self) -> f64 {
        if self.source_tolerance_per_mille > Self::USUAL_TOLERANCE {
            self.source_tolerance_per_mille as f64 / Self::USUAL_TOLERANCE as f64
        } else {
            0.0
        }
    }

    /// A store that takes load counts as this many times as busy as it is.
    fn target_factor(&self) -> f64 {
        self.target_tolerance_per_mille.max(Self::USUAL_TOLERANCE) as f64 / Self::USUAL_TOLERANCE as f64
    }
}

impl Level<'_> {
    /// How much an imbalance of this store counts, from 0 to 1.
    pub fn pressure(&self) -> f64 {
        ((self.record.full_fair * self.now.max(1.0) - IDLE_WORK) / (PRESSING_WORK - IDLE_WORK))
            .clamp(0.0, 1.0)
    }
}

impl Cluster {
    pub fn transfer_of(&self, footprint: &Footprint, to: StoreId) -> Option<LoadMove> {
        let (_, load) = footprint.transfer(to).into_iter().find(|(store, _)| *store == to)?;
        let (from, work) = (footprint.leader()?, self.heat.work(load));
        Some(LoadMove { from, to, work, copy_kib: None, evidence: footprint.evidence })
    }

    pub fn copy_of(&self, footprint: &Footprint, slot: Slot, from: StoreId, to: StoreId) -> LoadMove {
        let (work, copy_kib) = (self.heat.work(footprint.on(from)), Some(self.weight_kib(slot)));
        LoadMove { from, to, work, copy_kib, evidence: footprint.evidence }
    }

    /// Judges a move by the part of the imbalance that has lasted, and by how long it has. None if the move
    /// does not help, however long the load lasts.
    pub fn payoff(&self, wanted: &LoadMove, now: Time) -> Option<Payoff> {
        let pairs = self.pairs(wanted, |_| Measures::default());
        let mut best = None::<Payoff>;
        for span in 0.. {
            let gains: SmallVec<[Gain; 3]> =
                present(&pairs).filter_map(|(kind, pair)| self.gain(wanted, kind, pair, span, now)).collect();
            let Some(main) = gains.iter().max_by(|a, b| a.per_s.total_cmp(&b.per_s)) else { break };
            if gains.iter().map(|gain| gain.per_s).sum::<f64>() <= 0.0 {
                // No span shows a wider gap than the shortest.
                if span == 0 {
                    break;
                }
                continue;
            }

            // The harm to one kind lasts as long as the gain of another.
            let longest =
                gains.iter().filter(|it| it.per_s > 0.0).map(|it| it.imbalance_s).fold(0.0, f64::max);
            let seconds = |gain: &Gain| match gain.per_s {
                ..=0.0 => longest,
                _ if self.heat.is_forecast => gain.imbalance_s,
                _ => wanted.evidence.lasts_s(gain.kind, gain.imbalance_s, now),
            };
            let net = gains.iter().map(|gain| gain.per_s * seconds(gain)).sum::<f64>() - main.cost;
            best = best.filter(|best| best.net >= net).or(Some(Payoff { net, kind: main.kind }));
        }
        best
    }

    /// What a move does to one kind of work, by the nth span of the history. None if that is shorter.
    fn gain(
        &self,
        wanted: &LoadMove,
        kind: WorkKind,
        pair: &Pair<'_>,
        span: usize,
        now: Time,
    ) -> Option<Gain> {
        let (giver, taker) = pair;
        let work = wanted.work[kind];
        let lasting = giver.lasting(span)?;
        let low = taker.lasting(span)?.at_most;
        let is_only_giver_limited = giver.record.is_limited && !taker.record.is_limited;
        let (span_s, high) = match giver.lasting(0) {
            Some(recent) if is_only_giver_limited && recent.at_least > OVERLOADED => {
                (HISTORY_S, recent.at_least + HIDDEN)
            }
            _ => (if self.heat.is_forecast { HISTORY_S } else { lasting.span_s }, lasting.at_least),
        };

        let settings = &self.config.scheduler_settings.hot_balance;
        let low = (low + taker.part(work)) * settings.target_factor() - taker.part(work);
        let weight = if wanted.copy_kib.is_some() { 1.0 } else { giver.part(work) / giver.now };
        let doubt = LOAD_DOUBT * giver.part(work) * weight.clamp(0.0, 1.0);
        let noise = f64::midpoint(giver.record.noise, taker.record.noise);
        let per_s = gain_per_s(giver, taker, work, high - low - GAP_MIN - noise - doubt);

        let is_cheap = kind == WorkKind::Reads && wanted.copy_kib.is_none();
        let least = giver.record.mean_region * if is_cheap { READ_TRANSFER_MEAN_MIN } else { MEAN_MIN };
        let counts = (work >= least || giver.record.is_limited) && high >= settings.giving_level();
        Some(Gain {
            kind,
            per_s: if counts { per_s } else { per_s.min(0.0) },
            imbalance_s: horizon_s(giver, taker, span_s, now),
            cost: cost(wanted, pair),
        })
    }

    /// Judges a move that is made for another reason than load. `planned` is the load that earlier moves of
    /// the same plan add to a store. Unlike [`Cluster::payoff`], this assumes that the present load lasts.
    pub fn merit_for_load(&self, wanted: &LoadMove, planned: impl Fn(StoreId) -> Measures) -> Merit {
        if !self.balances_load() {
            return Merit::Neutral;
        }
        let even = self.config.scheduler_settings.hot_balance.even_level();
        let pairs = self.pairs(wanted, planned);
        let (mut helps, mut harms) = (false, false);
        for (kind, pair @ (giver, taker)) in present(&pairs) {
            let work = wanted.work[kind];
            let (left, filled) = (giver.with(-work), taker.with(work));
            if giver.now.max(filled.now) <= even && taker.now.min(left.now) >= 1.0 / even {
                continue;
            }
            let rate = gain_per_s(giver, taker, work, giver.now - taker.now);
            let noise = 2.0 * work * (giver.record.noise + taker.record.noise);
            helps |= (rate - noise) * HISTORY_S > cost(wanted, pair);
            // The opposite move may take only this kind of work back, and needs no more evidence than the
            // imbalance has now.
            let own = Work::from_fn(|at| if at == kind as usize { work } else { 0.0 });
            let back = cost(&LoadMove { work: own, ..*wanted }, pair);
            harms |= -rate * self.longest_horizon_s(&filled, &left) > back * HARM_PART;
        }
        match (harms, helps) {
            (true, _) => Merit::Harms,
            (false, true)
                if self.check_scheduler(SchedulerName::BalanceHotRegion, self.heat.now()).is_ok() =>
            {
                Merit::Helps
            }
            (false, _) => Merit::Neutral,
        }
    }

    /// How long the imbalance of two stores may have lasted. One that an earlier PD leader has left can be of
    /// any age, and so can the moves that it made against it.
    fn longest_horizon_s(&self, giver: &Level<'_>, taker: &Level<'_>) -> f64 {
        let is_left = |since: Time| self.is_inherited && since.ms_since(self.began) < REGIONS_REPORT_MS;
        if uneven_since(giver, taker).is_some_and(is_left) {
            return HORIZON_S_MAX;
        }
        horizon_s(giver, taker, HISTORY_S, self.heat.now())
    }

    /// True if the move takes along work of a kind that presses one of its stores.
    pub fn is_pressing(&self, wanted: &LoadMove) -> bool {
        let pairs = self.pairs(wanted, |_| Measures::default());
        self.balances_load()
            && pairs.iter().flatten().any(|(giver, taker)| giver.pressure() + taker.pressure() > 0.0)
    }

    /// True if the store has so much work that the balance of load looks after it.
    pub fn is_pressed(&self, store: StoreId) -> bool {
        self.balances_load() && self.standing(store).iter().flatten().any(|level| level.pressure() > 0.0)
    }

    /// True if the balance of load decides where load belongs. A pause does not end that, because the other
    /// balances would undo its work meanwhile.
    pub fn balances_load(&self) -> bool {
        !self.config.schedulers.contains(&SchedulerName::GrantHotRegion)
            && self.config.schedulers.contains(&SchedulerName::BalanceHotRegion)
            && self.config.hot_region_schedule_limit > 0
    }

    /// The levels in each kind of work that the move takes along and that counts for both stores.
    fn pairs(&self, wanted: &LoadMove, planned: impl Fn(StoreId) -> Measures) -> [Option<Pair<'_>>; 3] {
        let (givers, takers) = (self.standing(wanted.from), self.standing(wanted.to));
        let (given, taken) = (self.heat.work(planned(wanted.from)), self.heat.work(planned(wanted.to)));
        WorkKind::ALL.map(|kind| {
            let (giver, taker) = (givers[kind as usize]?, takers[kind as usize]?);
            (giver.record.peers == taker.record.peers && wanted.work[kind] > 0.0)
                .then(|| (giver.with(given[kind]), taker.with(taken[kind])))
        })
    }
}

fn present<T>(pairs: &[Option<T>; 3]) -> impl Iterator<Item = (WorkKind, &T)> {
    WorkKind::ALL.into_iter().zip(pairs).filter_map(|(kind, pair)| Some((kind, pair.as_ref()?)))
}

/// How much the squared levels of two stores fall, weighted by their shares, if `work` crosses this gap.
fn gain_per_s(giver: &Level<'_>, taker: &Level<'_>, work: f64, gap: f64) -> f64 {
    // No other kind of work makes up for reads that a store cannot serve.
    if taker.record.is_limited && taker.with(work).now > 1.0 && !giver.record.is_limited {
        return f64::NEG_INFINITY;
    }
    let step = f64::midpoint(giver.part(work), taker.part(work));
    2.0 * work * (gap - step) * giver.pressure().max(taker.with(work).pressure())
}

/// How long an imbalance has lasted that a span shows. It can be older than the whole history.
fn horizon_s(giver: &Level<'_>, taker: &Level<'_>, span_s: f64, now: Time) -> f64 {
    let since = uneven_since(giver, taker).filter(|_| span_s >= HISTORY_S);
    since.map_or(span_s, |since| (now.ms_since(since) as f64 / 1_000.0).clamp(span_s, HORIZON_S_MAX))
}

/// Since when the giver has been busy or the taker idle. None if the giver is below its share.
fn uneven_since(giver: &Level<'_>, taker: &Level<'_>) -> Option<Time> {
    let (busy, idle) = (giver.record.uneven_since, taker.record.uneven_since);
    (giver.now >= 1.0).then(|| if taker.now < 1.0 { busy.min(idle) } else { busy })
}

/// The levels are those in the kind of work that the move is for.
fn cost(wanted: &LoadMove, (giver, taker): &Pair<'_>) -> f64 {
    let share = giver.record.fair.max(taker.record.fair);
    let of_copy = |kib| share * COPY_S + kib as f64 / COPY_KIB_PER_S;
    wanted.work.0.iter().sum::<f64>() * MOVE_S + wanted.copy_kib.map_or(share * TRANSFER_S, of_copy)
}
