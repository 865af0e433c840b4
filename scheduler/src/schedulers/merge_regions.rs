//! Merges small Regions with a neighbour. If n small Regions lie side by side, all pairs merge at the same
//! time, so that one Region is left after about log2(n) rounds.

mod obstacle;

pub use obstacle::MergeObstacle;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::cluster::{Availability, CheckerName, Cluster, Table};
use crate::config::Config;
use crate::explain::Subject;
use crate::index::{Index, Slot, flag};
use crate::model::{RegionId, Time};
use crate::operator::{Cause, OperatorController, OperatorKind, start_merge};
use crate::refusal::Refusal;

/// Regions per run. With two runs per second, a million Regions take a minute.
const REGIONS_PER_RUN: usize = 8_192;
/// Maximum number of pairs that a run tries to merge. Labels or busy stores may refuse all of them, and
/// heartbeats wait meanwhile.
const ATTEMPTS_PER_RUN: usize = 256;
/// The next run reads this many Regions again, because a pair also depends on the Regions beside it.
const OVERLAP: usize = 3;
/// Shortest and longest pause after a pass over all Regions that found nothing to merge, in ms. It doubles
/// with each such pass. The first ones are short, because Regions that have just merged report their peers a
/// moment later.
const IDLE_MS_MIN: u64 = 1_000;
const IDLE_MS_MAX: u64 = 60_000;
/// Stores and affinity groups derive their limit for the keys of a Region from the limit for its size, with
/// this factor.
const KEYS_PER_MIB: u64 = 10_000;
/// The age of Regions is known to this part of `split-merge-interval`.
const AGE_PARTS: u64 = 16;
/// A Region up to this size in KiB is nearly empty, as in tikv/pd.
const NEARLY_EMPTY_KIB: u64 = 1 << 10;
/// For this long after a merge, in ms, the reported size of the result is not trusted. TiKV keeps reporting
/// the old size of the target until it has measured the Region again, which takes about 70 s, or longer on a
/// busy store.
const STALE_SIZE_MS: u64 = 180_000;

#[derive(Debug, Default)]
pub(super) struct MergeRegions {
    /// Where the pass over all Regions continues.
    next_key: Bytes,
    /// The pass has found Regions to merge.
    has_found: bool,
    run_at: Time,
    /// The pause after the last pass.
    idle_ms: u64,
    ages: RegionAges,
    /// The results of recent merges, by the ID of their target.
    merged: BTreeMap<RegionId, MergedSize>,
}

/// The sum of two Regions that merge. Without it, the result would look small and merge again and again.
#[derive(Debug)]
struct MergedSize {
    size_kib: u64,
    keys: u64,
    /// When the merge was last seen running.
    at: Time,
}

/// What the choice of a pair depends on.
struct MergeCandidate {
    slot: Slot,
    size_kib: u64,
    keys: u64,
    /// It is healthy as far as this is known, has no operator, is not placed by its load, and has reported
    /// its size.
    is_ready: bool,
    /// It may come from a split within `split-merge-interval`.
    is_new: bool,
    /// It is on the stores of its affinity group.
    is_gathered: bool,
}

impl MergeCandidate {
    fn of(
        cluster: &Cluster,
        slot: Slot,
        settled_below: u64,
        merged: &BTreeMap<RegionId, MergedSize>,
    ) -> Self {
        let counters = cluster.index.counters(slot);
        let size_kib = u64::from(counters.size_kib());
        // A Region that never reported its size may be large.
        let is_ready = size_kib > 0
            && !counters.has(flag::OPERATOR | flag::UNHEALTHY_PEERS)
            && !cluster.is_placed_by_load(slot)
            && !cluster.unhealthy.contains(counters.id());
        let is_gathered = is_ready && is_gathered(cluster, slot);
        let is_new = counters.id().0 >= settled_below;
        let (sum_kib, sum_keys) = merged.get(&counters.id()).map_or((0, 0), |sum| (sum.size_kib, sum.keys));
        let (size_kib, keys) = (size_kib.max(sum_kib), counters.keys().max(sum_keys));
        MergeCandidate { slot, size_kib, keys, is_ready, is_new, is_gathered }
    }

    fn is_small(&self, config: &Config) -> bool {
        self.size_kib <= config.max_merge_region_kib && self.keys <= config.max_merge_region_keys
    }

    /// False until the store has measured the Region. Meanwhile, the index counts it as 1 MiB without any
    /// keys.
    fn is_measured(&self) -> bool {
        self.size_kib > 0 && (self.size_kib, self.keys) != (NEARLY_EMPTY_KIB, 0)
    }

    fn is_nearly_empty(&self, config: &Config) -> bool {
        self.is_small(config) && self.size_kib <= NEARLY_EMPTY_KIB && self.is_measured()
    }

    /// True if one of the two is small, and together they stay so small that no store splits them again.
    /// Regions of an affinity group have a limit of their own, and stores may not split them below it.
    /// `other` is the right neighbour.
    ///
    /// A nearly empty Region, such as that of a dropped table, fits a neighbour of any size, because it
    /// hardly adds to it.
    fn fits(&self, other: &Self, cluster: &Cluster) -> bool {
        let config = &cluster.config;
        let (sum_kib, sum_keys) = (self.size_kib + other.size_kib, self.keys + other.keys);
        let are_small = self.is_small_with(other, config) && {
            let (split_mib, split_keys) = split_size(cluster);
            sum_kib >> 10 < split_mib && sum_keys < split_keys
        };
        let group_kib = config.max_affinity_merge_region_kib;
        let are_small_for_group = self.is_gathered
            && other.is_gathered
            && sum_kib <= group_kib
            && sum_keys <= (group_kib >> 10).saturating_mul(KEYS_PER_MIB);
        // With merges in one direction, the left Region moves even if it is the large one.
        let adds_nothing =
            self.is_nearly_empty(config) || other.is_nearly_empty(config) && config.enable_two_way_merge;
        self.is_ready && other.is_ready && (are_small || are_small_for_group || adds_nothing)
    }

    /// True if the pair is within the limits of `max-merge-region-size` and `max-merge-region-keys`.
    fn is_small_with(&self, other: &Self, config: &Config) -> bool {
        (self.is_small(config) || other.is_small(config))
            && self.size_kib + other.size_kib <= config.max_merge_region_kib.saturating_mul(2)
            && self.keys + other.keys <= config.max_merge_region_keys.saturating_mul(2)
    }
}

/// The MiB and the keys at which stores split a Region. Stores do not report their setting, but a mean Region
/// above the default shows that they keep Regions of at least that size.
fn split_size(cluster: &Cluster) -> (u64, u64) {
    let mean_kib = cluster.index.total_weight_kib() / (cluster.index.len() as u64).max(1);
    let mib = cluster.config.region_max_mib.max(mean_kib >> 10);
    (mib, mib.saturating_mul(KEYS_PER_MIB))
}

impl MergeRegions {
    /// Starts the next pass at once, because the cluster has changed.
    pub fn run_at_once(&mut self) {
        (self.run_at, self.idle_ms) = (Time(0), 0);
    }

    /// Looks at the next Regions, and starts merges within the limits. It needs all Regions, because two
    /// Regions with a gap between them are no neighbours.
    pub fn run(&mut self, control: &mut OperatorController, now: Time) {
        let interval_ms = control.cluster.config.split_merge_interval_ms;
        self.ages.note(control.ids.next_id(), interval_ms, now);
        self.forget_merged_sizes(&control.cluster.index, now);

        let may_run = now >= self.run_at
            && control.cluster.config.max_merge_region_kib > 0
            && control.cluster.index.is_complete()
            && control.cluster.check_checker(CheckerName::Merge, now).is_ok()
            && control.may_start(OperatorKind::Merge).is_ok();
        let Some(settled_below) = self.ages.settled_below(interval_ms, now).filter(|_| may_run) else {
            return;
        };

        let (regions, next) = candidates(&control.cluster, &self.next_key, settled_below, &self.merged);
        // Without the Region before it, the first one cannot be judged. The run before this one did that.
        let mut at = usize::from(!self.next_key.is_empty());
        let mut attempts = 0;
        while let Some([left, right]) = regions.get(at..at + 2) {
            let around = &regions[at.saturating_sub(1)..regions.len().min(at + OVERLAP)];
            let is_last = at + 2 == regions.len();
            // After a split, one of the parts keeps its ID. It lies beside a part with a new one.
            let fits = left.fits(right, &control.cluster) && around.iter().all(|region| !region.is_new);
            if !fits || is_last && next.is_some() {
                at += 1;
                continue;
            }

            if attempts == ATTEMPTS_PER_RUN {
                // The next run continues with this pair, and needs the Region before it.
                self.next_key = control.cluster.index.start_key(regions[at - 1].slot);
                return;
            }
            attempts += 1;

            let goes_right = goes_right(&control.cluster.config, left.size_kib, right.size_kib);
            let (source, target) = if goes_right { (left, right) } else { (right, left) };
            match merge_into(control, now, source.slot, target.slot, Cause::MergeRegion) {
                Ok(()) => {
                    let size_kib = left.size_kib + right.size_kib;
                    let keys = left.keys + right.keys;
                    let target = control.cluster.index.counters(target.slot).id();
                    self.merged.insert(target, MergedSize { size_kib, keys, at: now });
                    self.has_found = true;
                    at += 2;
                }
                Err(refusal) => {
                    // The next run continues with the same Regions.
                    if control.may_start(OperatorKind::Merge).is_err()
                        || matches!(refusal, Refusal::IdsLacking { .. })
                    {
                        return;
                    }
                    self.has_found |= refusal.may_pass();
                    let region = control.cluster.index.counters(left.slot).id();
                    control.notes.refused(Subject::Region(region), refusal, now);
                    at += 1;
                }
            }
        }

        self.plan_next_run(control, &regions, next, now);
    }

    /// Sets where and when the next run begins, after a run has looked at all `regions`. `next` is the key
    /// after them, or None at the end of a pass.
    fn plan_next_run(
        &mut self,
        control: &OperatorController,
        regions: &[MergeCandidate],
        next: Option<Bytes>,
        now: Time,
    ) {
        let overlap =
            regions.len().checked_sub(OVERLAP).filter(|first| *first > 0).map(|at| regions[at].slot);
        match (next, overlap) {
            (Some(_), Some(slot)) => self.next_key = control.cluster.index.start_key(slot),
            (Some(next), None) => self.next_key = next,
            (None, _) => {
                // What has merged may merge again.
                let is_busy = self.has_found || control.count(OperatorKind::Merge) > 0;
                self.idle_ms = if is_busy { 0 } else { (2 * self.idle_ms).clamp(IDLE_MS_MIN, IDLE_MS_MAX) };
                self.run_at = now.after_ms(self.idle_ms);
                self.next_key = Bytes::new();
                self.has_found = false;
            }
        }
    }

    /// Forgets the sums of Regions that their stores have had the time to measure.
    fn forget_merged_sizes(&mut self, index: &Index, now: Time) {
        self.merged.retain(|region, merged| {
            let Some(slot) = index.find(*region) else { return false };
            if index.counters(slot).has(flag::OPERATOR) {
                merged.at = now;
            }
            now.ms_since(merged.at) < STALE_SIZE_MS
        });
    }
}

/// The next Regions from `key` on, and the key after them. None at the end of the key space.
fn candidates(
    cluster: &Cluster,
    key: &[u8],
    settled_below: u64,
    merged: &BTreeMap<RegionId, MergedSize>,
) -> (Vec<MergeCandidate>, Option<Bytes>) {
    let (mut slots, mut next) = cluster.index.page_from(key);
    while slots.len() < REGIONS_PER_RUN
        && let Some(key) = next.take()
    {
        let (more, after) = cluster.index.page_from(&key);
        slots.extend(more);
        next = after;
    }
    let candidate = |slot| MergeCandidate::of(cluster, slot, settled_below, merged);
    (slots.into_iter().map(candidate).collect(), next)
}

/// True if the Region is on the stores of its affinity group, and these work.
fn is_gathered(cluster: &Cluster, slot: Slot) -> bool {
    cluster.uses_groups()
        && cluster.affinity_group(&cluster.index.range(slot)).is_some_and(|group| {
            cluster.availability(&group.stores) == Availability::Available
                && cluster.is_gathered(slot, &group.stores)
        })
}

/// Merges two neighbours. The smaller one moves to the stores of the other one.
pub(super) fn merge(
    control: &mut OperatorController,
    now: Time,
    left: Slot,
    right: Slot,
    cause: Cause,
) -> Result<(), Refusal> {
    let (index, config) = (&control.cluster.index, &control.cluster.config);
    let goes_right = goes_right(config, index.weight_kib(left), index.weight_kib(right));
    let (source, target) = if goes_right { (left, right) } else { (right, left) };
    merge_into(control, now, source, target, cause)
}

/// True when the left one of two neighbours with these sizes is the source of their merge.
const fn goes_right(config: &Config, left_kib: u64, right_kib: u64) -> bool {
    !config.enable_two_way_merge || left_kib <= right_kib
}

fn merge_into(
    control: &mut OperatorController,
    now: Time,
    source: Slot,
    target: Slot,
    cause: Cause,
) -> Result<(), Refusal> {
    control.may_start(OperatorKind::Merge)?;
    check_tables(&control.cluster, source, target)?;
    let index = &control.cluster.index;
    let (source, target) = (index.counters(source).id(), index.counters(target).id());
    start_merge(control, now, cause, source, target)?;
    Ok(())
}

/// Checks that two Regions belong to the same table, unless `enable-cross-table-merge` is on.
fn check_tables(cluster: &Cluster, one: Slot, other: Slot) -> Result<(), Refusal> {
    let index = &cluster.index;
    if !cluster.config.enable_cross_table_merge
        && Table::of(&index.start_key(one)) != Table::of(&index.start_key(other))
    {
        return Err(Refusal::SwitchedOff("enable-cross-table-merge"));
    }
    Ok(())
}

/// Separates Regions that exist for some time from newer ones. IDs rise, so a few marks are enough for all
/// Regions. A Region whose ID did not come from the planner's pool can count as new for longer.
#[derive(Debug, Default)]
struct RegionAges {
    /// Times, each with the next ID at that time. The oldest first.
    marks: VecDeque<(Time, u64)>,
}

impl RegionAges {
    /// Notes the next ID. Without one, the next call does.
    fn note(&mut self, next_id: Option<u64>, interval_ms: u64, now: Time) {
        let is_due = |(at, _): &(Time, u64)| now.ms_since(*at) >= interval_ms / AGE_PARTS;
        if self.marks.back().is_none_or(is_due) {
            self.marks.extend(next_id.map(|id| (now, id)));
        }
        while self.marks.get(1).is_some_and(|(at, _)| now.ms_since(*at) >= interval_ms) {
            self.marks.pop_front();
        }
    }

    /// Regions with lower IDs are older than the interval. None while this planner is too young to know. So a
    /// new leader waits for the whole interval.
    fn settled_below(&self, interval_ms: u64, now: Time) -> Option<u64> {
        self.marks.front().filter(|(at, _)| now.ms_since(*at) >= interval_ms).map(|(_, id)| *id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_is_new_for_the_whole_interval() {
        let mut ages = RegionAges::default();
        let mut at = |now: u64, next_id: u64| {
            ages.note(Some(next_id), 1_600, Time(now));
            ages.settled_below(1_600, Time(now))
        };
        assert_eq!(at(1_000, 50), None);
        assert_eq!(at(2_000, 60), None);
        assert_eq!(at(2_600, 70), Some(50), "what had an ID below 50 at 1,000");
        assert_eq!(at(3_599, 80), Some(50));
        assert_eq!(at(3_600, 80), Some(60));
        assert!(ages.marks.len() <= AGE_PARTS as usize + 2);
        ages.note(Some(90), 0, Time(4_000));
        assert_eq!(ages.settled_below(0, Time(4_000)), Some(90), "without an interval, none is new");
    }
}
