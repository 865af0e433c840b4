//! Plans how overloaded stores shed load, as a pure function of the cluster.
//!
//! The plan starts with the store that is furthest above the mean, and tries the cheapest changes first: transferring a
//! leader, swapping two leaders, splitting a very hot Region, and moving a replica. Each change is taken into account for
//! the following ones. A store receives load only while it stays close to the mean or below the hot store, so no later
//! plan has to undo a change.

use std::array;
use std::collections::{BTreeMap, BTreeSet};

use super::change::{HotAction, HotChange, has_to_wait};
use crate::cluster::{Cluster, Store};
use crate::config::HotBalance;
use crate::index::{ListRole, Slot, flag};
use crate::model::{Load, LoadKind, LoadMeasure, RegionId, StoreId, StoreLabel, Time, is_tiflash_label};

/// A store is hot from this much above the ratio down to which it is relieved, in per mille. So small differences between
/// stores change nothing.
const HOT_ABOVE_PER_MILLE: u64 = 100;
/// The lowest ratio to the mean down to which stores are relieved, in per mille.
const SOURCE_TOLERANCE_MIN: u64 = 1_000;
/// With this tolerance, in per mille, the load of a store that takes more counts as it is.
const TARGET_TOLERANCE_MIN: u64 = 1_050;
/// A store is near the mean up to this ratio. This is below the lowest ratio of a hot store.
const NEAR_RATIO: f64 = 1.05;
/// A store may get more load than the hot store keeps, up to this ratio to the mean. It must then have less than the hot
/// store had, by the second part of the mean. So noise cannot move a Region back and forth.
const OVERSHOOT_RATIO_MAX: f64 = 1.1;
const OVERSHOOT_GAIN_MIN: f64 = 0.025;
/// An exchange must relieve a store by at least this part of the mean.
const EXCHANGE_PART_MIN: f64 = 0.05;
/// Moving a replica costs its size once. The Region must have as much traffic within this time, in seconds.
const PAYS_OFF_S: f64 = 86_400.0;
/// Changes per plan.
const CHANGES_MAX: usize = 64;
/// Changes that are checked against the placement rules and the states of stores, per plan.
const CHECKS_MAX: usize = 4_096;

const MEASURES: usize = 8;
/// The measures of reads, then those of writes.
type Measures = [f64; MEASURES];

fn measures(read: Load, written: Load) -> Measures {
    let [a, b] = [read, written].map(|load| [load.bytes, load.keys, load.queries, load.cpu_percent]);
    [a[0], a[1], a[2], a[3], b[0], b[1], b[2], b[3]]
}

const fn kind_of(measure: usize) -> LoadKind {
    if measure < MEASURES / 2 { LoadKind::Read } else { LoadKind::Write }
}

/// The ratio to the mean down to which hot stores are relieved, in per mille.
fn relieved_per_mille(settings: &HotBalance) -> u64 {
    settings.source_tolerance_per_mille.max(SOURCE_TOLERANCE_MIN)
}

/// The place of a measure among those that count, 0 for the most important one. None if it does not count.
fn rank_of(settings: &HotBalance, measure: usize) -> Option<usize> {
    let load_measure = LoadMeasure::ALL[measure % LoadMeasure::ALL.len()];
    let priorities = match (kind_of(measure), load_measure) {
        (LoadKind::Read, _) => &settings.read_priorities,
        // Each replica stores what is written.
        (LoadKind::Write, LoadMeasure::Bytes | LoadMeasure::Keys) => &settings.write_peer_priorities,
        (LoadKind::Write, LoadMeasure::Queries | LoadMeasure::Cpu) => &settings.write_leader_priorities,
    };
    if priorities.is_empty() { Some(0) } else { priorities.iter().position(|known| *known == load_measure) }
}

/// Plans changes that relieve hot stores. Empty when no store is hot, when nothing helps, or while the effect of the
/// last changes is not known yet.
///
/// `unfinished` has the stores that have given or taken load since the last empty plan. They stay hot until they are near the
/// mean. Otherwise, they could end just below the ratio at which a store becomes hot.
pub(super) fn plan(cluster: &Cluster, unfinished: &mut BTreeSet<StoreId>, now: Time) -> Vec<HotChange> {
    let mut changes: Vec<HotChange> = Vec::new();
    let (mut relieved, mut open) = (BTreeSet::new(), BTreeSet::new());
    for (stores, lists) in store_sets(cluster) {
        // A store can be in several sets. Its load is not known before the changes of an earlier set are done.
        let is_changed =
            changes.iter().any(|change| stores.contains(&change.from) || stores.contains(&change.to));
        let relief = if is_changed { None } else { Relief::new(cluster, &stores, &lists, unfinished, now) };
        match relief.map(|mut relief| relief.plan()) {
            Some(planned) if planned.is_empty() => relieved.extend(stores),
            planned => {
                changes.extend(planned.unwrap_or_default());
                open.extend(stores);
            }
        }
    }
    unfinished.retain(|store| open.contains(store) || !relieved.contains(store));
    unfinished.extend(changes.iter().flat_map(|change| [change.from, change.to]));
    changes
}

/// The stores of a group that a rule list allows, each set with the indexes of all its lists. A Region can move only within its
/// set, so the mean of other stores says nothing about it.
fn store_sets(cluster: &Cluster) -> BTreeMap<BTreeSet<StoreId>, BTreeSet<usize>> {
    let rules = &cluster.rules;
    let unused = rules.all().len() - rules.in_use().len();
    let mut sets: BTreeMap<BTreeSet<StoreId>, BTreeSet<usize>> = BTreeMap::new();
    for group in groups(cluster) {
        let stores = cluster.stores.iter().filter(|store| store.exclusive_label() == group);
        let stores: Vec<_> =
            stores.map(|store| (store.meta.id, cluster.index.slot_of(store.meta.id))).collect();
        for (nth, list) in rules.all().iter().enumerate().skip(unused) {
            let allowed =
                stores.iter().filter(|(_, slot)| list.rules.iter().any(|rule| list.keeps(rule, *slot)));
            sets.entry(allowed.map(|(id, _)| *id).collect()).or_default().insert(nth);
        }
    }
    sets
}

/// Stores that exchange load: those without an exclusive label, or those with the same one. Placement rules can place
/// replicas on the latter, such as learners on TiFlash stores.
fn groups(cluster: &Cluster) -> Vec<Option<&StoreLabel>> {
    let includes_tiflash = cluster.config.scheduler_settings.hot_balance.includes_tiflash;
    let is_balanced = |label: &&StoreLabel| includes_tiflash || !is_tiflash_label(&label.key, &label.value);
    let with_rules = cluster.stores.iter().filter(|_| cluster.rules.are_written());
    let reserved: BTreeSet<&StoreLabel> =
        with_rules.filter_map(Store::exclusive_label).filter(is_balanced).collect();
    std::iter::once(None).chain(reserved.into_iter().map(Some)).collect()
}

struct Relief<'a> {
    cluster: &'a Cluster,
    settings: &'a HotBalance,
    now: Time,
    /// Indexes of the rule lists whose Regions may change.
    lists: &'a BTreeSet<usize>,
    /// The stores with their loads after the planned changes.
    loads: BTreeMap<StoreId, Measures>,
    mean: Measures,
    /// Lower loads do not count.
    least: Measures,
    /// Hot stores with the measure of which they have too much. The most important measure comes first, then the hottest
    /// store.
    hot: Vec<(usize, StoreId)>,
    changed: BTreeSet<RegionId>,
    /// The plan has splits. Replicas do not move before the loads of the parts are known.
    splits: bool,
    checks: usize,
}

impl<'a> Relief<'a> {
    /// None while the load of a store is not known.
    fn new(
        cluster: &'a Cluster,
        stores: &BTreeSet<StoreId>,
        lists: &'a BTreeSet<usize>,
        unfinished: &BTreeSet<StoreId>,
        now: Time,
    ) -> Option<Relief<'a>> {
        let settings = &cluster.config.scheduler_settings.hot_balance;
        let (mut loads, mut certain) = (BTreeMap::new(), Vec::new());
        for store in cluster.stores.iter().filter(|store| stores.contains(&store.meta.id)) {
            if store.check_connected(now, &cluster.config).is_err() {
                continue;
            }
            let id = store.meta.id;
            let read = cluster.heat.total(id, LoadKind::Read)?;
            let written = cluster.heat.total(id, LoadKind::Write)?;
            // These reports are wholly about the time after the last change. One before them was not.
            if read.reports < settings.reports_after_change.saturating_sub(1) {
                return None;
            }
            loads.insert(id, measures(read.mean, written.mean));
            certain.push((id, measures(read.certain(), written.certain())));
        }
        let count = loads.len().max(1) as f64;
        let mean: Measures = array::from_fn(|m| loads.values().map(|load| load[m]).sum::<f64>() / count);
        let min = Load::of(cluster.heat.rates_min(), 1);
        let least = measures(min, min).map(|least| least.max(1.0));
        let ratios = certain.iter().flat_map(|(store, load)| {
            let high = (0..MEASURES).filter(move |m| load[*m] >= least[*m]);
            high.map(move |m| (load[m] / mean[m], m, *store))
        });
        let is_hot = |(ratio, _, store): &(f64, usize, StoreId)| {
            let above = if unfinished.contains(store) { 0 } else { HOT_ABOVE_PER_MILLE };
            *ratio > relieved_per_mille(settings).saturating_add(above) as f64 / 1_000.0
        };
        let ranked = ratios.filter(is_hot).filter_map(|(ratio, measure, store)| {
            let is_balanced = settings.left_out != Some(kind_of(measure));
            Some((rank_of(settings, measure).filter(|_| is_balanced)?, ratio, measure, store))
        });
        let mut hot: Vec<(usize, f64, usize, StoreId)> = ranked.collect();
        hot.sort_by(|a, b| a.0.cmp(&b.0).then(b.1.total_cmp(&a.1)).then((a.2, a.3).cmp(&(b.2, b.3))));
        let hot = hot.into_iter().map(|(.., measure, store)| (measure, store)).collect();
        let changed = BTreeSet::new();
        let (splits, checks) = (false, CHECKS_MAX);
        Some(Relief { cluster, settings, now, lists, loads, mean, least, hot, changed, splits, checks })
    }

    fn plan(&mut self) -> Vec<HotChange> {
        let mut changes = Vec::new();
        for (measure, store) in std::mem::take(&mut self.hot) {
            while changes.len() < CHANGES_MAX && self.loads[&store][measure] > self.bound(measure) {
                let Some(next) = self.relieve(store, measure) else { break };
                changes.extend(next);
            }
        }
        changes
    }

    /// The cheapest changes that lower this measure of the store.
    fn relieve(&mut self, store: StoreId, measure: usize) -> Option<Vec<HotChange>> {
        let moves_no_data = self
            .change(store, measure, HotAction::TransferLeader, true)
            .or_else(|| self.change(store, measure, HotAction::TransferLeader, false))
            .or_else(|| self.exchange(store, measure))
            .or_else(|| self.split(store, measure));
        if moves_no_data.is_some() || self.splits {
            return moves_no_data;
        }
        self.change(store, measure, HotAction::MoveReplica, true)
            .or_else(|| self.change(store, measure, HotAction::MoveReplica, false))
    }

    /// Splits the hot Regions with so much load that hardly a store can take them. Each part then has half of the load.
    fn split(&mut self, from: StoreId, measure: usize) -> Option<Vec<HotChange>> {
        let part = self.cluster.config.scheduler_settings.split_hot_per_mille as f64 / 1_000.0;
        let most = (self.mean[measure] * part).max(self.least[measure]);
        let mut splits = Vec::new();
        for (region, slot) in self.candidates(from, measure) {
            let change =
                HotChange { region, kind: kind_of(measure), from, to: from, action: HotAction::Split };
            if self.cluster.heat.split_key(region).is_some()
                && self.effect(region, slot, from, true)[measure] > most
                && self.is_possible(&change)
            {
                self.changed.insert(region);
                splits.push(change);
            }
        }
        self.splits |= !splits.is_empty();
        Some(splits).filter(|splits| !splits.is_empty())
    }

    /// Moves a leadership or a replica to the coldest store that can take it. With `stays_cold`, it is the hottest one
    /// after which that store is still near the mean.
    fn change(
        &mut self,
        from: StoreId,
        measure: usize,
        action: HotAction,
        stays_cold: bool,
    ) -> Option<Vec<HotChange>> {
        let moves_replica = action == HotAction::MoveReplica;
        let (coldest, mut candidates) = (self.coldest(measure), self.candidates(from, measure));
        if !stays_cold {
            // Small changes bring the stores closest to each other.
            candidates.reverse();
        }
        for (region, slot) in candidates {
            let shift = self.effect(region, slot, from, moves_replica);
            if shift[measure] < self.least[measure] || moves_replica && !self.pays_off(slot, &shift) {
                continue;
            }
            for to in &coldest {
                if !self.fits(from, *to, &shift, measure, stays_cold) {
                    // The next stores have even more load.
                    break;
                }
                let is_held = self.cluster.index.role_on(slot, *to).is_some();
                let change = HotChange { region, kind: kind_of(measure), from, to: *to, action };
                if is_held != moves_replica
                    && self.accepts(from, *to, &shift, stays_cold)
                    && self.is_possible(&change)
                {
                    self.apply(&[change], &shift);
                    return Some(vec![change]);
                }
            }
        }
        None
    }

    /// Exchanges the leadership of a hot Region for that of another hot Region with less load.
    fn exchange(&mut self, from: StoreId, measure: usize) -> Option<Vec<HotChange>> {
        let gain_min = self.least[measure].max(self.mean[measure] * EXCHANGE_PART_MIN);
        let (kind, coldest) = (kind_of(measure), self.coldest(measure));
        for (region, slot) in self.candidates(from, measure) {
            let given = self.effect(region, slot, from, false);
            if given[measure] < gain_min {
                continue;
            }
            for to in coldest.iter().copied() {
                if self.cluster.index.role_on(slot, to) != Some(ListRole::Follower) {
                    continue;
                }
                for (other, other_slot) in self.candidates(to, measure) {
                    let taken = self.effect(other, other_slot, to, false);
                    let shift: Measures = array::from_fn(|m| given[m] - taken[m]);
                    let leads = self.cluster.index.role_on(other_slot, to) == Some(ListRole::Leader);
                    if !leads || shift[measure] < gain_min || !self.accepts(from, to, &shift, false) {
                        continue;
                    }
                    let action = HotAction::TransferLeader;
                    let changes = [
                        HotChange { region, kind, from, to, action },
                        HotChange { region: other, kind, from: to, to: from, action },
                    ];
                    if changes.iter().all(|change| self.is_possible(change)) {
                        self.apply(&changes, &shift);
                        return Some(changes.into());
                    }
                }
            }
        }
        None
    }

    /// The hot Regions of a store that may change, those with the most load in this measure first.
    fn candidates(&self, store: StoreId, measure: usize) -> Vec<(RegionId, Slot)> {
        let (cluster, index) = (self.cluster, &self.cluster.index);
        let has_all_lists = self.lists.len() == cluster.rules.in_use().len();
        let is_free = |(region, slot): &(RegionId, Slot)| {
            !index.line(*slot).has(flag::OPERATOR | flag::UNHEALTHY_PEERS)
                && !self.changed.contains(region)
                && !cluster.awaits_repair(*region)
                && cluster.check_balance(*slot).is_ok()
                && !cluster.is_in_spread_range(*slot)
                && (has_all_lists
                    || self.lists.contains(&cluster.rules.list_no(&index.start_key(*slot)).index()))
        };
        let hot = cluster.heat.regions(store, kind_of(measure));
        let free = hot.filter_map(|region| Some((region, index.find(region)?))).filter(is_free);
        let mut free: Vec<(f64, RegionId, Slot)> =
            free.map(|(region, slot)| (self.load_of(region, store)[measure], region, slot)).collect();
        free.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
        free.into_iter().take(self.settings.regions_max).map(|(_, region, slot)| (region, slot)).collect()
    }

    /// All stores, those with the lowest load in this measure first.
    fn coldest(&self, measure: usize) -> Vec<StoreId> {
        let mut stores: Vec<(f64, StoreId)> =
            self.loads.iter().map(|(store, load)| (load[measure], *store)).collect();
        stores.sort_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
        stores.into_iter().map(|(_, store)| store).collect()
    }

    fn load_of(&self, region: RegionId, store: StoreId) -> Measures {
        let load = |kind| self.cluster.heat.load_of(region, store, kind);
        measures(load(LoadKind::Read), load(LoadKind::Write))
    }

    /// The load that leaves `from` with the leadership or the replica.
    fn effect(&self, region: RegionId, slot: Slot, from: StoreId, moves_replica: bool) -> Measures {
        let leads = self.cluster.index.role_on(slot, from) == Some(ListRole::Leader);
        let load = self.load_of(region, from);
        array::from_fn(|m| {
            let moves = match m {
                // Nearly all reads are those of the leader.
                0..=3 => moves_replica || leads,
                // Each replica stores the bytes and keys that are written.
                4 | 5 => moves_replica,
                // Only the leader executes the queries.
                _ => leads,
            };
            if moves { load[m] } else { 0.0 }
        })
    }

    /// True when the Region is small enough to move, and its traffic is worth it.
    fn pays_off(&self, slot: Slot, load: &Measures) -> bool {
        let size_kib = self.cluster.weight_kib(slot);
        let bytes_per_s = load[0] + load[4];
        size_kib.div_ceil(1024) <= self.cluster.config.max_movable_hot_peer_mib
            && bytes_per_s * PAYS_OFF_S >= size_kib as f64 * 1024.0
    }

    /// The load down to which a hot store is relieved.
    fn bound(&self, measure: usize) -> f64 {
        self.mean[measure] * (relieved_per_mille(self.settings) as f64 / 1_000.0)
    }

    /// Checks one measure of a change: the store that gets load must stay near the mean. Without `stays_cold`, it may
    /// also get up to the load of the other store, or slightly more.
    fn fits(&self, from: StoreId, to: StoreId, shift: &Measures, measure: usize, stays_cold: bool) -> bool {
        let (source, target) = (self.loads[&from][measure], self.loads[&to][measure]);
        let after = (source - shift[measure], target + shift[measure]);
        let (loses, gets) = if shift[measure] > 0.0 { after } else { (after.1, after.0) };
        // With a higher tolerance, a store counts as hotter than it is, so it takes less.
        let tolerance = self.settings.target_tolerance_per_mille.max(TARGET_TOLERANCE_MIN);
        let gets = gets * (tolerance as f64 / TARGET_TOLERANCE_MIN as f64);
        let (mean, had) = (self.mean[measure], loses + shift[measure].abs());
        let overshoot_max = (mean * OVERSHOOT_RATIO_MAX).min(had - mean * OVERSHOOT_GAIN_MIN);
        gets <= mean * NEAR_RATIO || !stays_cold && gets <= loses.max(overshoot_max)
    }

    /// Checks all measures that count and in which the change matters.
    fn accepts(&self, from: StoreId, to: StoreId, shift: &Measures, stays_cold: bool) -> bool {
        let matters = |m: &usize| shift[*m].abs() >= self.least[*m] && rank_of(self.settings, *m).is_some();
        let mut shifted = (0..MEASURES).filter(matters);
        shifted.all(|m| self.fits(from, to, shift, m, stays_cold))
    }

    /// Checks the placement rules and the stores. A change that only has to wait counts as possible.
    fn is_possible(&mut self, change: &HotChange) -> bool {
        if self.checks == 0 {
            return false;
        }
        self.checks -= 1;
        change.steps(self.cluster, self.now).map_or_else(|refusal| has_to_wait(&refusal), |_| true)
    }

    /// Counts changes for the next ones. `shift` is the load that leaves the source of the first one.
    fn apply(&mut self, changes: &[HotChange], shift: &Measures) {
        self.changed.extend(changes.iter().map(|change| change.region));
        let Some(HotChange { from, to, .. }) = changes.first() else { return };
        for (store, sign) in [(from, -1.0), (to, 1.0)] {
            let Some(load) = self.loads.get_mut(store) else { continue };
            load.iter_mut().zip(shift).for_each(|(load, shift)| *load += sign * shift);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::cluster::test_cluster;
    use crate::operator::TargetRole;
    use crate::rules::{PlacementRule, PlacementRules};

    #[test]
    fn stores_of_tiflash_can_be_left_out() {
        let mut cluster = test_cluster(&[1, 2, 3, 4], &[]);
        let label = StoreLabel { key: "engine".to_owned(), value: "tiflash".to_owned() };
        cluster.stores.get_mut(StoreId(4)).unwrap().meta.labels.push(label.clone());
        let rule = PlacementRule::new("pd", "default", TargetRole::Voter, 3);
        cluster.resolve_rules(Arc::new(PlacementRules::new(vec![rule], Vec::new()).unwrap()));
        assert_eq!(groups(&cluster), [None, Some(&label)]);
        cluster.config.scheduler_settings.hot_balance.includes_tiflash = false;
        assert_eq!(groups(&cluster), [None::<&StoreLabel>]);
    }

    #[test]
    fn measures_count_in_the_order_of_their_priorities() {
        let ranks = |hot: &HotBalance| (0..MEASURES).map(|m| rank_of(hot, m)).collect::<Vec<_>>();
        assert_eq!(ranks(&HotBalance::default()), [Some(0); MEASURES]);
        let settings = HotBalance {
            read_priorities: vec![LoadMeasure::Queries, LoadMeasure::Bytes],
            write_peer_priorities: vec![LoadMeasure::Keys],
            ..HotBalance::default()
        };
        // Reads come first. Each kind has bytes, keys, queries and CPU time.
        let expected = [Some(1), None, Some(0), None, None, Some(0), Some(0), Some(0)];
        assert_eq!(ranks(&settings), expected);
    }
}
