//! Explains why a small Region does not merge.

use super::{MergeCandidate, MergeRegions, NEARLY_EMPTY_KIB, check_tables, split_size};
use crate::cluster::{CheckerName, Cluster};
use crate::index::{Index, Slot, flag};
use crate::model::{RegionId, Time};
use crate::operator::{Cause, OperatorController, OperatorKind, check_merge};
use crate::refusal::{Lasting, Refusal};

/// A reason why a small Region does not merge, either at all or with one of its neighbours.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MergeObstacle {
    /// A pause, a limit, a label or a placement rule forbids the merge.
    #[error("{0}")]
    Refused(Refusal),
    #[error("max-merge-region-size is 0, which switches merges off")]
    SwitchedOff,
    #[error("merges wait until each part of the key space has a known region")]
    Holes,
    #[error(
        "a new PD leader does not know which regions were split recently, so it merges none in its first {} (split-merge-interval)",
        Lasting(*interval_ms)
    )]
    NewLeader { interval_ms: u64 },
    /// The Region is one of the pair, or lies beside it. One part of a split keeps its ID, so it is not
    /// recognized as new.
    #[error(
        "region {region} may come from a split in the last {}, so it and its neighbours wait (split-merge-interval)",
        Lasting(*interval_ms)
    )]
    RecentSplit { region: RegionId, interval_ms: u64 },
    #[error("region {0} is hot, and is placed by its load")]
    Hot(RegionId),
    #[error("region {0} needs a repair, or has a replica that is down or pending")]
    Unhealthy(RegionId),
    #[error("the store of region {0} has not measured its size yet")]
    Unmeasured(RegionId),
    /// Only the left Region of a pair may move, and that one is large.
    #[error("enable-one-way-merge is on, so region {0} does not merge into its left neighbour")]
    OneWay(RegionId),
    #[error(
        "regions {left} and {right} have {mib} MiB and {keys} keys together, and the limit is {limit_mib} MiB and {limit_keys} keys \
         (twice max-merge-region-size and max-merge-region-keys)"
    )]
    TooLarge { left: RegionId, right: RegionId, mib: u64, keys: u64, limit_mib: u64, limit_keys: u64 },
    #[error(
        "the stores would split regions {left} and {right} again, because together they reach {limit_mib} MiB or {limit_keys} keys"
    )]
    WouldSplit { left: RegionId, right: RegionId, limit_mib: u64, limit_keys: u64 },
}

impl MergeRegions {
    /// Why a small Region merges with none of its neighbours. Empty when it can merge, is not small or has no
    /// neighbour.
    pub fn obstacles(&self, control: &OperatorController, now: Time, region: RegionId) -> Vec<MergeObstacle> {
        let cluster = &control.cluster;
        let Some(slot) = cluster.index.find(region) else { return Vec::new() };
        let interval_ms = cluster.config.split_merge_interval_ms;
        let settled_below = self.ages.settled_below(interval_ms, now);
        let candidate = |slot| MergeCandidate::of(cluster, slot, settled_below.unwrap_or(0), &self.merged);
        let own = candidate(slot);
        if !own.is_small(&cluster.config) && own.size_kib > NEARLY_EMPTY_KIB {
            return Vec::new();
        }
        let (left, right) = (before(&cluster.index, slot), after(&cluster.index, slot));
        if left.is_none() && right.is_none() {
            return Vec::new();
        }
        let allowed =
            cluster.check_checker(CheckerName::Merge, now).and(control.may_start(OperatorKind::Merge));
        let of_all = [
            (cluster.config.max_merge_region_kib == 0).then_some(MergeObstacle::SwitchedOff),
            allowed.err().map(MergeObstacle::Refused),
            (!cluster.index.is_complete()).then_some(MergeObstacle::Holes),
            settled_below.is_none().then_some(MergeObstacle::NewLeader { interval_ms }),
        ];
        if let Some(first) = of_all.into_iter().flatten().next() {
            return vec![first];
        }
        let mut obstacles: Vec<MergeObstacle> = Vec::new();
        for (left, right) in [left.zip(Some(slot)), Some(slot).zip(right)].into_iter().flatten() {
            let around =
                [Some(left), Some(right), before(&cluster.index, left), after(&cluster.index, right)];
            let new = around.into_iter().flatten().find(|slot| candidate(*slot).is_new);
            let split = new.map(|new| MergeObstacle::RecentSplit {
                region: cluster.index.counters(new).id(),
                interval_ms,
            });
            // Waiting for the interval does not help against the other obstacles, so they come first.
            match pair_obstacle(cluster, now, &candidate(left), &candidate(right)).or(split) {
                Some(obstacle) => obstacles.push(obstacle),
                None => return Vec::new(),
            }
        }
        obstacles.dedup();
        obstacles
    }
}

/// Why two neighbours do not merge, whatever their age.
fn pair_obstacle(
    cluster: &Cluster,
    now: Time,
    left: &MergeCandidate,
    right: &MergeCandidate,
) -> Option<MergeObstacle> {
    let config = &cluster.config;
    let id = |region: &MergeCandidate| cluster.index.counters(region.slot).id();
    if left.fits(right, cluster) {
        let checked = check_tables(cluster, left.slot, right.slot)
            .and_then(|()| check_merge(cluster, now, Cause::MergeRegion, left.slot, right.slot));
        return checked.err().map(MergeObstacle::Refused);
    }
    for region in [left, right] {
        if cluster.index.counters(region.slot).has(flag::OPERATOR) {
            return Some(MergeObstacle::Refused(Refusal::OperatorRuns(id(region))));
        } else if cluster.is_placed_by_load(region.slot) {
            return Some(MergeObstacle::Hot(id(region)));
        } else if !region.is_measured() {
            return Some(MergeObstacle::Unmeasured(id(region)));
        } else if !region.is_ready {
            return Some(MergeObstacle::Unhealthy(id(region)));
        }
    }
    if right.is_nearly_empty(config) {
        return Some(MergeObstacle::OneWay(id(right)));
    }
    if left.is_small_with(right, config) {
        let (limit_mib, limit_keys) = split_size(cluster);
        return Some(MergeObstacle::WouldSplit { left: id(left), right: id(right), limit_mib, limit_keys });
    }
    Some(MergeObstacle::TooLarge {
        left: id(left),
        right: id(right),
        mib: (left.size_kib + right.size_kib).div_ceil(1 << 10),
        keys: left.keys.saturating_add(right.keys),
        limit_mib: config.max_merge_region_kib.saturating_mul(2) >> 10,
        limit_keys: config.max_merge_region_keys.saturating_mul(2),
    })
}

fn before(index: &Index, slot: Slot) -> Option<Slot> {
    index.find(index.reader().get_prev(&index.start_key(slot))?.meta.id)
}

fn after(index: &Index, slot: Slot) -> Option<Slot> {
    let end_key = Some(index.range(slot).end_key).filter(|key| !key.is_empty())?;
    index.find(index.reader().get(&end_key)?.meta.id)
}
