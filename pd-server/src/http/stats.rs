//! Sums over the Regions of a key range. This is one pass over the published index, and does not ask the planner's
//! owner.

use std::collections::BTreeMap;

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use scheduler::{PeerId, RegionRef};
use serde::Serialize;

use super::hotspot::ByStore;
use super::query::Query;
use super::{AppRoutes, HttpResult, bootstrapped, json};
use crate::cluster::{EMPTY_MIB, LeaderSessions, RegionScan};

pub fn routes() -> AppRoutes {
    Router::new().route("/pd/api/v1/stats/region", get(regions))
}

/// Sizes are in MiB. The maps are `null` if only the count is requested.
#[derive(Default, Serialize)]
struct RegionStats {
    count: u64,
    empty_count: u64,
    storage_size: u64,
    user_storage_size: u64,
    user_columnar_storage_size: u64,
    storage_keys: u64,
    store_leader_count: Option<ByStore<u64>>,
    store_peer_count: Option<ByStore<u64>>,
    store_leader_size: Option<ByStore<u64>>,
    store_leader_keys: Option<ByStore<u64>>,
    store_peer_size: Option<ByStore<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    store_peer_keys: Option<ByStore<u64>>,
}

/// The sums of one store.
#[derive(Clone, Copy, Default)]
struct StoreShare {
    leaders: u64,
    leader_size: u64,
    leader_keys: u64,
    peers: u64,
    peer_size: u64,
    peer_keys: u64,
}

/// Sums from `start_key` to `end_key`. With `count`, only the number of Regions.
async fn regions(State(sessions): State<LeaderSessions>, query: Query) -> HttpResult {
    let (start, end) = match (query.key("start_key"), query.key("end_key")) {
        (Ok(start), Ok(end)) => (start, end),
        (Err(text), _) | (_, Err(text)) => return Err(json::bad_request(&text)),
    };
    let (_, cluster) = bootstrapped(&sessions).await?;
    let only_count = query.has("count");
    let mut stats = RegionStats::default();
    let mut shares: BTreeMap<u64, StoreShare> = BTreeMap::new();
    let mut pass = RegionScan::new(&start, &end);
    pass.visit_remaining(cluster.regions().reported(), |region| {
        stats.count += 1;
        if !only_count {
            add(&mut stats, &mut shares, region);
        }
        true
    })
    .await;
    if !only_count {
        fill_per_store(&mut stats, &shares);
    }
    Ok(json::ok(&stats))
}

fn add(stats: &mut RegionStats, shares: &mut BTreeMap<u64, StoreShare>, region: &RegionRef<'_>) {
    let (size, keys, leader) = (region.size_mib(), region.keys(), region.leader());
    stats.empty_count += u64::from(size <= EMPTY_MIB);
    stats.storage_size = stats.storage_size.saturating_add(size);
    stats.storage_keys = stats.storage_keys.saturating_add(keys);
    if leader.id != PeerId(0) {
        let share = shares.entry(leader.store.0).or_default();
        share.leaders += 1;
        share.leader_size = share.leader_size.saturating_add(size);
        share.leader_keys = share.leader_keys.saturating_add(keys);
    }
    for peer in region.peers() {
        let share = shares.entry(peer.store.0).or_default();
        share.peers += 1;
        share.peer_size = share.peer_size.saturating_add(size);
        share.peer_keys = share.peer_keys.saturating_add(keys);
    }
}

fn fill_per_store(stats: &mut RegionStats, shares: &BTreeMap<u64, StoreShare>) {
    let of_those = |are_there: fn(&StoreShare) -> u64, of: fn(&StoreShare) -> u64| {
        let there = shares.iter().filter(|(_, share)| are_there(share) > 0);
        Some(there.map(|(store, share)| (store.to_string(), of(share))).collect())
    };
    let leading = |of| of_those(|share| share.leaders, of);
    let holding = |of| of_those(|share| share.peers, of);
    stats.store_leader_count = leading(|share| share.leaders);
    stats.store_leader_size = leading(|share| share.leader_size);
    stats.store_leader_keys = leading(|share| share.leader_keys);
    stats.store_peer_count = holding(|share| share.peers);
    stats.store_peer_size = holding(|share| share.peer_size);
    stats.store_peer_keys = holding(|share| share.peer_keys);
}
