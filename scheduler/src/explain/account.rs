//! The account of the balance: what it has copied and transferred under this leader, and whether that helped.

use std::collections::{BTreeMap, VecDeque};

use crate::cluster::Cluster;
use crate::heat::{Measures, Places, WorkKind};
use crate::model::{RegionId, StoreId, Time};
use crate::operator::{Cause, OperatorView, Step};

/// The last hour and the last day, in ms.
const PERIODS_MS: [u64; 2] = [3_600_000, 86_400_000];
/// A period is counted in this many slices, and the oldest one is forgotten as a whole.
const SLICES: u64 = 60;
/// Only this many of the newest changes for load are judged, because each query reads their Regions.
const CHANGES_MAX: usize = 4_096;
/// A peak that the changes have raised by more than this part of a share counts as harmed.
const HARM_PERCENT: u64 = 5;

/// What a change was to even out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BalanceCause {
    Load,
    Sizes,
    Leaders,
    Tables,
}

impl BalanceCause {
    pub const ALL: [BalanceCause; 4] = [Self::Load, Self::Sizes, Self::Leaders, Self::Tables];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Load => "load",
            Self::Sizes => "sizes",
            Self::Leaders => "leaders",
            Self::Tables => "tables",
        }
    }

    fn of(operator: &OperatorView) -> Option<BalanceCause> {
        match operator.cause {
            Cause::TransferHotReadLeader
            | Cause::MoveHotReadRegion
            | Cause::TransferHotWriteLeader
            | Cause::MoveHotWriteRegion => Some(Self::Load),
            Cause::BalanceSize => Some(Self::Sizes),
            Cause::BalanceLeader if operator.gain.is_some() => Some(Self::Leaders),
            // Transfers that spread a table leave the leader counts as they are, so they have no gain.
            Cause::BalanceLeader | Cause::BalanceTable => Some(Self::Tables),
            _ => None,
        }
    }
}

/// The completed steps of operators, including those of operators that failed later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BalanceCost {
    /// Copied replicas.
    pub replicas: u64,
    /// Their size, as the stores estimate it.
    pub bytes: u64,
    /// Leader transfers, including those that a move needs.
    pub transfers: u64,
}

impl BalanceCost {
    fn add(&mut self, other: BalanceCost) {
        self.replicas += other.replicas;
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.transfers += other.transfers;
    }
}

/// The highest load of any store, in percent of its share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoadEffect {
    /// The kind of work to which the changes have made the largest difference, but one that they have clearly
    /// harmed comes first.
    pub kind: WorkKind,
    pub percent: u64,
    /// The same if the Regions that moved for load had their present load in their former places.
    pub percent_without: u64,
    /// The number of changes that are taken back for this, if the period had more.
    pub only_newest: Option<usize>,
}

/// What the balance has done in the last hour or day.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalancePeriod {
    pub period_ms: u64,
    /// The part of the period in which this planner has run.
    pub counted_ms: u64,
    pub costs: [(BalanceCause, BalanceCost); BalanceCause::ALL.len()],
    /// None if nothing has moved for load, or if no store has load that counts now.
    pub load: Option<LoadEffect>,
}

#[derive(Debug, Default)]
pub(crate) struct Account {
    /// For each period, at most [`SLICES`] slices with their numbers, oldest first.
    slices: [VecDeque<(u64, [BalanceCost; BalanceCause::ALL.len()])>; PERIODS_MS.len()],
    /// The changes for load with the places before them, oldest first.
    changes: VecDeque<(Time, RegionId, Places)>,
    /// The time of the newest change that had to make room.
    dropped: Option<Time>,
}

impl Account {
    /// Counts an operator that has ended. It began with the Region in these places.
    pub fn add(&mut self, operator: &OperatorView, before: &Places, now: Time) {
        let Some(cause) = BalanceCause::of(operator).filter(|_| operator.current > 0) else { return };
        let done = || operator.steps.iter().take(operator.current);
        let replicas = done().filter_map(Step::receiver).filter(|peer| !peer.is_witness).count() as u64;
        let transfers = done().filter(|step| matches!(step, Step::TransferLeader { .. })).count() as u64;
        let bytes = replicas.saturating_mul(operator.size_mib << 20);
        for (slices, period_ms) in self.slices.iter_mut().zip(PERIODS_MS) {
            let present = slice(now, period_ms);
            if slices.back().is_none_or(|(newest, _)| *newest < present) {
                slices.retain(|(old, _)| old + SLICES > present);
                slices.push_back((present, Default::default()));
            }
            if let Some((_, costs)) = slices.back_mut() {
                costs[cause as usize].add(BalanceCost { replicas, bytes, transfers });
            }
        }
        if cause == BalanceCause::Load {
            if self.changes.len() == CHANGES_MAX {
                self.dropped = self.changes.pop_front().map(|(at, ..)| at);
            }
            self.changes.push_back((now, operator.region, before.clone()));
        }
    }

    /// The last hour and the last day.
    pub fn periods(&self, cluster: &Cluster, now: Time) -> [BalancePeriod; PERIODS_MS.len()] {
        std::array::from_fn(|nth| {
            let period_ms = PERIODS_MS[nth];
            let counts = |number: u64| number + SLICES > slice(now, period_ms);
            let mut costs = BalanceCause::ALL.map(|cause| (cause, BalanceCost::default()));
            for (_, slice) in self.slices[nth].iter().filter(|(number, _)| counts(*number)) {
                costs.iter_mut().for_each(|(cause, sum)| sum.add(slice[*cause as usize]));
            }
            let load = self.load_effect(cluster, |at| counts(slice(at, period_ms)));
            BalancePeriod { period_ms, counted_ms: now.ms_since(cluster.began).min(period_ms), costs, load }
        })
    }

    fn load_effect(&self, cluster: &Cluster, counts: impl Fn(Time) -> bool) -> Option<LoadEffect> {
        let mut first: BTreeMap<RegionId, &Places> = BTreeMap::new();
        for (_, region, before) in self.changes.iter().filter(|(at, ..)| counts(*at)) {
            first.entry(*region).or_insert(before);
        }
        if first.is_empty() {
            return None;
        }
        let has_share = |store| cluster.levels(store, Measures::default()).next().is_some();
        let shift_back = |(region, before): (RegionId, &Places)| {
            let footprint = cluster.heat.footprint(cluster.index.find(region)?, &cluster.index)?;
            // The last replica gets the reads of those that go, so it must be one that returns.
            let mut before = before.clone();
            before.sort_by_key(|(store, _)| footprint.places().all(|(present, _)| present != *store));
            let shift = footprint.shift(&footprint.placed(&before));
            // The Region would have left a store that is lost anyway.
            shift.iter().all(|(store, _)| has_share(*store)).then_some(shift)
        };
        let mut back: BTreeMap<StoreId, Measures> = BTreeMap::new();
        for (store, by) in first.into_iter().filter_map(shift_back).flatten() {
            *back.entry(store).or_default() += by;
        }

        let mut highest = [None::<(f64, f64)>; WorkKind::ALL.len()];
        for (store, _) in cluster.shares.iter() {
            let without = cluster.levels(store, back.get(&store).copied().unwrap_or_default());
            for ((kind, level), (_, without)) in cluster.levels(store, Measures::default()).zip(without) {
                let known = highest[kind as usize].get_or_insert_default();
                *known = (known.0.max(level), known.1.max(without));
            }
        }
        let effect = |(kind, highest): (WorkKind, Option<(f64, f64)>)| {
            let [percent, percent_without] = <[f64; 2]>::from(highest?).map(|it| (it * 100.0).round() as u64);
            let only_newest = self.dropped.is_some_and(&counts).then_some(CHANGES_MAX);
            Some(LoadEffect { kind, percent, percent_without, only_newest })
        };
        let effects = WorkKind::ALL.into_iter().zip(highest).filter_map(effect);
        effects.rev().max_by_key(|effect| {
            let is_harmed = effect.percent > effect.percent_without + HARM_PERCENT;
            (is_harmed, effect.percent.abs_diff(effect.percent_without))
        })
    }
}

/// The number of the slice that contains this time.
const fn slice(at: Time, period_ms: u64) -> u64 {
    at.0 / (period_ms / SLICES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::test_cluster;
    use crate::model::{OperatorId, Peer, PeerId, RegionEpoch};

    const HOUR_MS: u64 = PERIODS_MS[0];

    /// An operator that has ended after `current` of its two steps.
    fn ended(cause: Cause, current: usize) -> OperatorView {
        let transfer = Step::TransferLeader { from: StoreId(1), to: Peer::voter(PeerId(2), StoreId(2)) };
        OperatorView {
            id: OperatorId(1),
            region: RegionId(1),
            kind: cause.kind(),
            cause,
            epoch: RegionEpoch::default(),
            size_mib: 3,
            gain: None,
            steps: vec![transfer, Step::AddLearner(Peer::learner(PeerId(4), StoreId(4)))],
            limit_ms: 0,
            current,
            created: Time(0),
            step_deadline: Time(0),
            waits_for: None,
        }
    }

    #[test]
    fn completed_steps_of_the_balance_count_for_an_hour_and_a_day() {
        let (mut account, cluster) = (Account::default(), test_cluster(&[1], &[]));
        for (cause, current) in
            [(Cause::BalanceSize, 2), (Cause::BalanceSize, 1), (Cause::ReplaceDownPeer, 2)]
        {
            account.add(&ended(cause, current), &Places::new(), Time(0));
        }
        let sizes =
            |at| account.periods(&cluster, Time(at)).map(|it| it.costs[BalanceCause::Sizes as usize].1);
        let (cost, none) =
            (BalanceCost { replicas: 1, bytes: 3 << 20, transfers: 2 }, BalanceCost::default());
        assert_eq!([HOUR_MS - 1, HOUR_MS, 24 * HOUR_MS].map(sizes), [[cost; 2], [none, cost], [none; 2]]);
    }

    #[test]
    fn the_memory_is_limited() {
        let mut account = Account::default();
        for minute in 0..=CHANGES_MAX as u64 {
            account.add(&ended(Cause::MoveHotReadRegion, 2), &Places::new(), Time(minute * 60_000));
        }
        assert_eq!(account.slices.each_ref().map(|slices| slices.len() as u64), [SLICES; 2]);
        assert_eq!((account.changes.len(), account.dropped), (CHANGES_MAX, Some(Time(0))));
    }
}
