//! Splits the hottest bucket off hot Regions that are larger than `max-movable-hot-peer-size`. The balance of
//! load can then move the hot keys without the cold ones.

use std::cmp::Reverse;

use bytes::Bytes;

use crate::cluster::{Cluster, SchedulerName};
use crate::config::KeyRange;
use crate::effect::SplitPolicy;
use crate::explain::Subject;
use crate::index::{Slot, flag};
use crate::model::{RegionId, RegionMeta, RegionView, Time};
use crate::operator::{Cause, OperatorController, OperatorKind, OperatorPlan, Step};
use crate::refusal::Refusal;

/// Regions that one run tries to split. The next run tries others.
const ATTEMPTS_MAX: usize = 256;

/// Starts splits up to `split-limit`. The bucket with the highest hot degree comes first.
pub(super) fn split_buckets(control: &mut OperatorController, now: Time) {
    if control.cluster.check_scheduler(SchedulerName::SplitBucket, now).is_err()
        || control.may_start(OperatorKind::Split).is_err()
    {
        return;
    }
    let mut candidates = candidates(&control.cluster);
    if candidates.len() > ATTEMPTS_MAX {
        // Otherwise, Regions that cannot be split could keep all others waiting.
        let first = control.cluster.rotation % candidates.len();
        candidates.rotate_left(first);
        candidates.truncate(ATTEMPTS_MAX);
        control.cluster.rotation = control.cluster.rotation.wrapping_add(ATTEMPTS_MAX);
    }
    candidates.sort_by_key(|candidate| Reverse(candidate.degree));
    for SplitCandidate { region, slot, bucket, .. } in candidates {
        if control.may_start(OperatorKind::Split).is_err() {
            return;
        }
        let view = control.cluster.index.view(slot);
        let keys = split_keys(&view.meta, &bucket);
        if keys.is_empty() {
            continue;
        }
        match split(control, now, slot, &view, keys) {
            Ok(()) => control.cluster.heat.set_hot_bucket_tried(region),
            Err(refusal) => control.notes.refused(Subject::Region(region), refusal, now),
        }
    }
}

/// A Region that is large enough and has no operator, with a bucket that has been hot for long enough.
struct SplitCandidate {
    region: RegionId,
    slot: Slot,
    bucket: KeyRange,
    degree: u64,
}

fn candidates(cluster: &Cluster) -> Vec<SplitCandidate> {
    let (config, index) = (&cluster.config, &cluster.index);
    let candidate = |(region, (bucket, degree)): (RegionId, &(KeyRange, u64))| {
        let is_large =
            |slot: &Slot| cluster.weight_kib(*slot).div_ceil(1024) > config.max_movable_hot_peer_mib;
        let slot =
            index.find(region).filter(is_large).filter(|slot| !index.counters(*slot).has(flag::OPERATOR))?;
        (*degree >= config.scheduler_settings.split_bucket_degree).then(|| SplitCandidate {
            region,
            slot,
            bucket: bucket.clone(),
            degree: *degree,
        })
    };
    cluster.heat.hot_buckets().filter_map(candidate).collect()
}

/// The boundaries of the bucket that lie inside the Region. Empty for a bucket from before a split or a merge
/// of the Region.
fn split_keys(region: &RegionMeta, bucket: &KeyRange) -> Vec<Bytes> {
    let range = KeyRange { start_key: region.start_key.clone(), end_key: region.end_key.clone() };
    let has_keys = bucket.end_key.is_empty() || bucket.start_key < bucket.end_key;
    if !has_keys || !range.contains(&bucket.start_key, &bucket.end_key) {
        return Vec::new();
    }
    [&bucket.start_key, &bucket.end_key].into_iter().filter(|key| region.can_split_at(key)).cloned().collect()
}

fn split(
    control: &mut OperatorController,
    now: Time,
    slot: Slot,
    view: &RegionView,
    keys: Vec<Bytes>,
) -> Result<(), Refusal> {
    // The store would ask for the IDs of the new Regions, and get none.
    if !control.cluster.config.enable_tikv_split_region {
        return Err(Refusal::SwitchedOff("enable-tikv-split-region"));
    }
    if view.meta.is_joint() {
        return Err(Refusal::Joint(view.meta.id));
    }
    // Each part would need a repair of its own.
    if let Some(unhealthy) = view.meta.peers.iter().find(|peer| view.is_unhealthy(peer.id)) {
        return Err(Refusal::PeerUnhealthy(unhealthy.id));
    }
    let (start_key, end_key) = (view.meta.start_key.clone(), view.meta.end_key.clone());
    let step = Step::SplitRegion { policy: SplitPolicy::UseKey, keys, start_key, end_key };
    control.start(now, slot, view, OperatorPlan::new(Cause::SplitBucket, vec![step]))?;
    Ok(())
}
