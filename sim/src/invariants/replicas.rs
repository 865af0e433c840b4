//! No step of an operator leaves a Region with fewer voters than the rules ask for, and in the end every Region has them.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::metapb::{PeerRole, Region};

use super::regions::scan;
use crate::report::{self, check};
use crate::world::World;

pub const REPLICAS: usize = 3;

pub async fn check(world: &'static World) {
    // The first `conf_ver` with which each Region was seen complete.
    let mut complete_since = BTreeMap::new();
    while world.think(Duration::from_millis(200)).await {
        for region in scan(world, world.likely_leader()).await.unwrap_or_default() {
            let conf_ver = region.region_epoch.unwrap_or_default().conf_ver;
            if voters(&region) >= REPLICAS {
                complete_since.entry(region.id).or_insert(conf_ver);
            } else {
                check!(
                    complete_since.get(&region.id).is_none_or(|since| conf_ver < *since),
                    "{region:?} has lost a voter"
                );
            }
            report::checked("replicas", 1);
        }
    }
    let is_complete = |region: &Region| voters(region) == REPLICAS;
    world
        .repeat(async |node| scan(world, node).await.filter(|regions| regions.iter().all(is_complete)))
        .await;
}

/// In a joint membership, the smaller of the two groups.
fn voters(region: &Region) -> usize {
    let count = |role| region.peers.iter().filter(|peer| peer.role() == role).count();
    count(PeerRole::Voter) + count(PeerRole::IncomingVoter).min(count(PeerRole::DemotingVoter))
}
