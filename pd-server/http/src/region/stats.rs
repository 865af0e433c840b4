//! Sums over the Regions of a key range. This is one pass over the range, unless only the count is requested.
//! Only the traffic of hot Regions comes from the planner's owner.

use std::collections::{BTreeMap, BTreeSet};

use pd_cluster::{CallError, Cluster, EMPTY_MIB, RegionScan};
use pd_front::Need::Read;
use pd_front::Responder::Leader;
use scheduler::{Load, LoadKind, PeerId, RegionId, RegionRef, StoreId};
use serde::Serialize;

use super::hotspot::ByStore;
use crate::HttpResult;
use crate::codec::json;
use crate::codec::query::Query;
use crate::routing::{Route, Session, not_leader};

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v1/stats/region", Read, Leader, regions).bulk().label("GetRegionStatus")]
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
    #[serde(flatten)]
    traffic: Option<TrafficStats>,
}

/// What `use_hot` adds for TiDB's `SHOW TABLE ... DISTRIBUTIONS`. Rates are per second, and count only hot
/// Regions.
#[derive(Serialize)]
struct TrafficStats {
    store_write_bytes: ByStore<u64>,
    store_write_keys: ByStore<u64>,
    store_write_query: ByStore<u64>,
    store_leader_read_bytes: ByStore<u64>,
    store_leader_read_keys: ByStore<u64>,
    store_leader_read_query: ByStore<u64>,
    store_peer_read_bytes: ByStore<u64>,
    store_peer_read_keys: ByStore<u64>,
    store_peer_read_query: ByStore<u64>,
    store_engine: ByStore<String>,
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
    written: Load,
    leader_read: Load,
    peer_read: Load,
}

/// The loads of hot replicas.
type HotLoads = BTreeMap<(RegionId, StoreId, LoadKind), Load>;

/// Sums from `start_key` to `end_key`. With `count`, only the number of Regions. With `use_hot`, the response
/// also has the traffic, and lists exactly the stores of `engine`, even those without a replica.
async fn regions(session: Session, query: Query) -> HttpResult {
    let (start, end) = match (query.key("start_key"), query.key("end_key")) {
        (Ok(start), Ok(end)) => (start, end),
        (Err(text), _) | (_, Err(text)) => return Err(json::bad_request(&text)),
    };
    let cluster = session.bootstrapped()?;
    if query.has("count") {
        let count = cluster.count_regions(&start, &end).await;
        return Ok(json::ok(&RegionStats { count, ..RegionStats::default() }));
    }
    let uses_hot = query.has("use_hot");
    let hot = if uses_hot { hot_loads(&cluster).await } else { Ok(HotLoads::new()) };
    let Ok(hot) = hot else { return Err(not_leader()) };
    let mut stats = RegionStats::default();
    let mut shares: BTreeMap<u64, StoreShare> = BTreeMap::new();
    let mut pass = RegionScan::new(&start, &end);
    pass.visit_remaining(cluster.regions().reported(), &session.limits().region_passes, |region| {
        stats.count += 1;
        add(&mut stats, &mut shares, region, &hot);
        true
    })
    .await;
    if uses_hot {
        let engines = engines(&cluster, &query.text("engine"));
        shares =
            engines.keys().map(|store| (*store, shares.get(store).copied().unwrap_or_default())).collect();
        stats.traffic = Some(traffic(&shares, engines));
    }
    fill_per_store(&mut stats, &shares, uses_hot);
    Ok(json::ok(&stats))
}

async fn hot_loads(cluster: &Cluster) -> Result<HotLoads, CallError> {
    let mut loads = HotLoads::new();
    for kind in [LoadKind::Read, LoadKind::Write] {
        let (stores, _) = cluster.hot_stores(kind, BTreeSet::new()).await?;
        let peers = stores.into_iter().flat_map(|store| store.peers);
        loads.extend(peers.map(|peer| ((peer.region, peer.store, kind), peer.load)));
    }
    Ok(loads)
}

/// The engine of each store that is not removed. If `wanted` is `tikv` or `tiflash`, other stores are left
/// out.
fn engines(cluster: &Cluster, wanted: &str) -> BTreeMap<u64, String> {
    let stores = cluster.stores();
    let present = stores.table.iter().filter(|(id, _)| stores.has(**id));
    let engines = present.map(|(id, record)| {
        let label = record.meta.labels.iter().find(|label| label.key == "engine");
        (*id, label.map_or("tikv", |label| label.value.as_str()).to_owned())
    });
    engines.filter(|(_, engine)| !matches!(wanted, "tikv" | "tiflash") || engine == wanted).collect()
}

fn add(
    stats: &mut RegionStats,
    shares: &mut BTreeMap<u64, StoreShare>,
    region: &RegionRef<'_>,
    hot: &HotLoads,
) {
    let (size, keys, leader) = (region.size_mib(), region.keys(), region.leader());
    let add_load = |sum: &mut Load, store: StoreId, kind: LoadKind| {
        if let Some(load) = hot.get(&(region.id(), store, kind)) {
            sum.bytes += load.bytes;
            sum.keys += load.keys;
            sum.queries += load.queries;
        }
    };
    stats.empty_count += u64::from(size <= EMPTY_MIB);
    stats.storage_size = stats.storage_size.saturating_add(size);
    stats.storage_keys = stats.storage_keys.saturating_add(keys);
    if leader.id != PeerId(0) {
        let share = shares.entry(leader.store.0).or_default();
        share.leaders += 1;
        share.leader_size = share.leader_size.saturating_add(size);
        share.leader_keys = share.leader_keys.saturating_add(keys);
        add_load(&mut share.leader_read, leader.store, LoadKind::Read);
    }
    for peer in region.peers() {
        let share = shares.entry(peer.store.0).or_default();
        share.peers += 1;
        share.peer_size = share.peer_size.saturating_add(size);
        share.peer_keys = share.peer_keys.saturating_add(keys);
        add_load(&mut share.peer_read, peer.store, LoadKind::Read);
        add_load(&mut share.written, peer.store, LoadKind::Write);
    }
}

fn traffic(shares: &BTreeMap<u64, StoreShare>, engines: BTreeMap<u64, String>) -> TrafficStats {
    let rates = |of: fn(&StoreShare) -> f64| {
        shares.iter().map(|(store, share)| (store.to_string(), of(share).round() as u64)).collect()
    };
    TrafficStats {
        store_write_bytes: rates(|share| share.written.bytes),
        store_write_keys: rates(|share| share.written.keys),
        store_write_query: rates(|share| share.written.queries),
        store_leader_read_bytes: rates(|share| share.leader_read.bytes),
        store_leader_read_keys: rates(|share| share.leader_read.keys),
        store_leader_read_query: rates(|share| share.leader_read.queries),
        store_peer_read_bytes: rates(|share| share.peer_read.bytes),
        store_peer_read_keys: rates(|share| share.peer_read.keys),
        store_peer_read_query: rates(|share| share.peer_read.queries),
        store_engine: engines.into_iter().map(|(store, engine)| (store.to_string(), engine)).collect(),
    }
}

fn fill_per_store(stats: &mut RegionStats, shares: &BTreeMap<u64, StoreShare>, lists_all: bool) {
    let of_those = |are_there: fn(&StoreShare) -> u64, of: fn(&StoreShare) -> u64| {
        let there = shares.iter().filter(|(_, share)| lists_all || are_there(share) > 0);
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
