//! Merges of two neighbouring Regions: whether they fit together, and the Regions that result. The epochs
//! change as in TiKV.

use proto::metapb::{Region, RegionEpoch};

use super::{epoch_of, is_joint};

/// Why a merge is not possible. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MergeRefused {
    #[error("regions {0} and {1} are not adjacent")]
    Apart(u64, u64),
    #[error("region {0} is in a joint membership that must be left first")]
    Joint(u64),
    #[error("regions {0} and {1} have different stores, or peers with different roles there")]
    Stores(u64, u64),
}

/// Returns the source of a merge after it has ended its reads and writes.
pub fn prepare_merge(source: &Region, target: &Region) -> Result<Region, MergeRefused> {
    check_fit(source, target)?;
    let RegionEpoch { conf_ver, version } = epoch_of(source);
    // The membership stays the same. The higher `conf_ver` refuses changes of peers that were proposed
    // before.
    let epoch = RegionEpoch { conf_ver: conf_ver + 1, version: version + 1 };
    Ok(Region { region_epoch: Some(epoch), ..source.clone() })
}

/// Returns the target of a merge with the keys of the source.
pub fn apply_merge(target: &Region, source: &Region) -> Result<Region, MergeRefused> {
    check_fit(source, target)?;
    let mut merged = target.clone();
    if precedes(source, target) {
        merged.start_key = source.start_key.clone();
    } else {
        merged.end_key = source.end_key.clone();
    }
    let version = epoch_of(source).version.max(epoch_of(target).version) + 1;
    merged.region_epoch = Some(RegionEpoch { version, ..epoch_of(target) });
    Ok(merged)
}

/// Returns the Region with the next version, and nothing else changed.
pub fn with_next_version(region: &Region) -> Region {
    let epoch = epoch_of(region);
    let epoch = RegionEpoch { version: epoch.version + 1, ..epoch };
    Region { region_epoch: Some(epoch), ..region.clone() }
}

fn check_fit(source: &Region, target: &Region) -> Result<(), MergeRefused> {
    if source.id == target.id || !(precedes(source, target) || precedes(target, source)) {
        return Err(MergeRefused::Apart(source.id, target.id));
    }
    if let Some(joint) = [source, target].into_iter().find(|region| is_joint(region)) {
        return Err(MergeRefused::Joint(joint.id));
    }
    let places = |region: &Region| {
        let mut places: Vec<(u64, i32)> =
            region.peers.iter().map(|peer| (peer.store_id, peer.role)).collect();
        places.sort_unstable();
        places
    };
    if places(source) != places(target) {
        return Err(MergeRefused::Stores(source.id, target.id));
    }
    Ok(())
}

fn precedes(left: &Region, right: &Region) -> bool {
    !left.end_key.is_empty() && left.end_key == right.start_key
}

#[cfg(test)]
mod tests {
    use proto::metapb::PeerRole;

    use super::*;

    fn region(id: u64, start: &'static str, end: &'static str, version: u64) -> Region {
        crate::region::example(
            id,
            [start, end],
            (5, version),
            [1, 2].map(|store| (id + store, store, PeerRole::Voter)),
        )
    }

    #[test]
    fn the_target_takes_the_keys_on_either_side_and_the_next_version() {
        let target = region(20, "f", "m", 3);
        for (source, range) in [(region(10, "", "f", 7), ("", "m")), (region(10, "m", "", 7), ("f", ""))] {
            let prepared = prepare_merge(&source, &target).unwrap();
            assert_eq!(epoch_of(&prepared), RegionEpoch { conf_ver: 6, version: 8 });
            let merged = apply_merge(&target, &prepared).unwrap();
            assert_eq!(
                (&merged.start_key[..], &merged.end_key[..]),
                (range.0.as_bytes(), range.1.as_bytes())
            );
            assert_eq!(epoch_of(&merged), RegionEpoch { conf_ver: 5, version: 9 });
            assert_eq!((merged.id, merged.peers), (20, target.peers.clone()));
        }
    }

    #[test]
    fn impossible_merges_are_refused() {
        use MergeRefused::*;
        let target = region(20, "f", "m", 3);
        assert_eq!(prepare_merge(&region(10, "", "e", 1), &target), Err(Apart(10, 20)));
        assert_eq!(prepare_merge(&target, &target), Err(Apart(20, 20)));
        // Both ends of the key space are an empty key, but no neighbours.
        assert_eq!(prepare_merge(&region(10, "x", "", 1), &region(20, "", "c", 1)), Err(Apart(10, 20)));
        let mut source = region(10, "m", "", 1);
        source.peers[1].set_role(PeerRole::Learner);
        assert_eq!(prepare_merge(&source, &target), Err(Stores(10, 20)));
        source.peers[1].set_role(PeerRole::IncomingVoter);
        assert_eq!(prepare_merge(&source, &target), Err(Joint(10)));
        source.peers.pop();
        assert_eq!(prepare_merge(&source, &target), Err(Stores(10, 20)));
    }
}
