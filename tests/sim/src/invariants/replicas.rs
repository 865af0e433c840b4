//! No step of an operator leaves a Region with fewer voters than the rules ask for, or with fewer zones. In
//! the end, every Region has its voters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use proto::metapb::{PeerRole, Region, Store};

use super::regions::scan;
use crate::node::Kind;
use crate::operator::stores;
use crate::report::{self, check};
use crate::world::World;

pub const REPLICAS: usize = 3;

pub async fn check(world: &'static World) {
    // The first `conf_ver` with which each Region was seen to have enough voters, and enough zones.
    let (mut complete_since, mut isolated_since) = (BTreeMap::new(), BTreeMap::new());
    let mut known = BTreeMap::new();
    while world.think(Duration::from_millis(200)).await {
        let has_zone_rule = world.has_zone_rule.load(Relaxed);
        for region in scan(world, world.likely_leader()).await.unwrap_or_default() {
            check!(!has_lost(&mut complete_since, &region, voters(&region)), "{region:?} has lost a voter");
            report::checked("replicas", 1);
            if has_zone_rule && let Some(zones) = zones(world, &mut known, &region).await {
                check!(!has_lost(&mut isolated_since, &region, zones), "{region:?} has lost a zone");
                report::checked("zones", 1);
            }
        }
    }
    // The operator may have drained a whole zone before a Region got its replica there.
    let staying = world.nodes(Kind::Store).into_iter().filter(|store| !store.state.lock().is_leaving);
    let possible = if world.plan.has_zones {
        staying.map(|store| store.zone).collect::<BTreeSet<_>>().len()
    } else {
        REPLICAS
    };
    let is_complete = |region: &Region| (possible..=REPLICAS).contains(&voters(region));
    world
        .repeat(async |node| scan(world, node).await.filter(|regions| regions.iter().all(is_complete)))
        .await;
}

/// In a joint membership, the smaller of the two groups.
pub fn voters(region: &Region) -> usize {
    let count = |role| region.peers.iter().filter(|peer| peer.role() == role).count();
    count(PeerRole::Voter) + count(PeerRole::IncomingVoter).min(count(PeerRole::DemotingVoter))
}

/// Whether `count` is too low, although it was high enough in an earlier membership.
fn has_lost(enough_since: &mut BTreeMap<u64, u64>, region: &Region, count: usize) -> bool {
    let conf_ver = region.region_epoch.unwrap_or_default().conf_ver;
    if count >= REPLICAS {
        enough_since.entry(region.id).or_insert(conf_ver);
    }
    count < REPLICAS && enough_since.get(&region.id).is_some_and(|since| *since <= conf_ver)
}

/// The number of zones with a voter. A joint membership counts as the one that it leads to.
async fn zones(world: &World, known: &mut BTreeMap<u64, Store>, region: &Region) -> Option<usize> {
    if region.peers.iter().any(|peer| !known.contains_key(&peer.store_id)) {
        known.extend(stores(world).await?.into_iter().map(|store| (store.id, store)));
    }
    let voters =
        region.peers.iter().filter(|peer| matches!(peer.role(), PeerRole::Voter | PeerRole::IncomingVoter));
    let zones = voters.map(|peer| Some(&known.get(&peer.store_id)?.labels.first()?.value));
    Some(zones.collect::<Option<BTreeSet<_>>>()?.len())
}
