//! The load of stores, their hot Regions and the history of these, and hot buckets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::extract::State;
use bytes::Bytes;
use pd_cluster::HotStore;
use pd_cluster::hot_history::{HistoryFilter, HotHistory, HotRegionRecord};
use pd_front::Need::Read;
use pd_front::RequestContext;
use pd_front::Responder::{Leader, Local};
use pd_kv::wall_clock;
use pd_records::config::ReplicatedConfig;
use scheduler::{HotPeer, Load, LoadKind, Planner, RegionId, Time};
use serde::Serialize;

use crate::HttpResult;
use crate::codec::query::Query;
use crate::codec::{json, json_body, query, units};
use crate::routing::{Route, Session, not_leader};
use crate::store::store_view::ShortNumber;

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/hotspot/regions/read", Read, Leader, read_regions).bulk().label("GetHotReadRegions"),
        Route::get("/pd/api/v1/hotspot/regions/write", Read, Leader, write_regions).bulk().label("GetHotWriteRegions"),
        Route::get("/pd/api/v1/hotspot/regions/history", Read, Local, history).bulk().label("GetHistoryHotRegions"),
        Route::get("/pd/api/v1/hotspot/stores", Read, Leader, stores).label("GetHotStores"),
        Route::get("/pd/api/v1/hotspot/buckets", Read, Leader, buckets).bulk().label("GetHotBuckets"),
    ]
}

/// Values by store. The IDs are text and sorted as text.
pub type ByStore<T> = BTreeMap<String, T>;

#[derive(Serialize)]
struct HotRegions {
    as_peer: ByStore<StoreHotRegions>,
    as_leader: ByStore<StoreHotRegions>,
}

/// The load of a store and its hot Regions. All rates are per second.
#[derive(Serialize)]
struct StoreHotRegions {
    store_bytes: ShortNumber,
    store_keys: ShortNumber,
    store_query: ShortNumber,
    store_cpu: ShortNumber,
    total_flow_bytes: u64,
    total_flow_keys: u64,
    total_flow_query: u64,
    total_flow_cpu: u64,
    regions_count: usize,
    statistics: Vec<HotPeerView>,
}

#[derive(Serialize)]
struct HotPeerView {
    store_id: u64,
    stores: Vec<u64>,
    is_leader: bool,
    is_learner: bool,
    region_id: u64,
    hot_degree: u64,
    flow_bytes: u64,
    flow_keys: u64,
    flow_query: u64,
    flow_cpu: u64,
    anti_count: u64,
    last_update_time: String,
}

async fn read_regions(session: Session, query: Query) -> HttpResult {
    regions(session, query, LoadKind::Read).await
}

async fn write_regions(session: Session, query: Query) -> HttpResult {
    regions(session, query, LoadKind::Write).await
}

/// The hot Regions of the stores in `store_id`, which can be repeated, or of all stores.
async fn regions(session: Session, query: Query, kind: LoadKind) -> HttpResult {
    let asked = ids(&query, "store_id").map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    let known = cluster.stores();
    if let Some(unknown) = asked.iter().find(|id| !known.table.contains_key(*id)) {
        return Err(json::failed(format!("[PD:core:ErrStoreNotFound]store {unknown} not found")));
    }
    let hot = cluster.hot_stores(kind, asked).await;
    let Ok((hot, now)) = hot else { return Err(not_leader()) };
    let view = |is_wanted: fn(&HotPeer) -> bool| {
        let view = |hot: &HotStore| {
            let peers: Vec<HotPeerView> =
                hot.peers.iter().filter(|peer| is_wanted(peer)).map(|peer| view_peer(peer, now)).collect();
            (hot.store.to_string(), StoreHotRegions::new(hot.total, peers))
        };
        hot.iter().map(view).collect::<ByStore<_>>()
    };
    let (mut as_peer, mut as_leader) = (view(|_| true), view(|peer| peer.is_leader));
    if kind == LoadKind::Write {
        // Every replica stores what is written, and only the leader executes the queries. Stores do not
        // report which part of their writes belongs to Regions that they lead, so only the hot ones count.
        as_peer.values_mut().for_each(|store| store.store_query = ShortNumber(0.0));
        for store in as_leader.values_mut() {
            store.store_bytes = ShortNumber(store.total_flow_bytes as f64);
            store.store_keys = ShortNumber(store.total_flow_keys as f64);
        }
    }
    Ok(json::ok(&HotRegions { as_peer, as_leader }))
}

/// The history of hot Regions. The list is `null` if there are no records.
#[derive(Serialize)]
struct HotHistoryView {
    history_hot_region: Option<Vec<HotRegionRecord>>,
}

/// The hot Regions that this member has recorded. The body says which ones are wanted.
async fn history(
    State(replicated_config): State<ReplicatedConfig>,
    State(history): State<HotHistory>,
    context: RequestContext,
    body: Bytes,
) -> HttpResult {
    let filter: HistoryFilter =
        json_body::parse(&body).map_err(|malformed| json::bad_request(&malformed.text))?;
    let days = replicated_config.now().schedule.hot_regions_reserved_days;
    // The read goes on if the client gives up, and keeps its permit.
    let permit = context.limits().history_responses.take(1).await;
    let read = move || {
        let found = Some(history.read(&filter, days)).filter(|found| !found.is_empty());
        (json::ok(&HotHistoryView { history_hot_region: found }), permit)
    };
    let (response, _permit) = tokio::task::spawn_blocking(read).await.map_err(json::failed)?;
    let (head, body) = response.into_parts();
    let text = axum::body::to_bytes(body, usize::MAX).await.map_err(json::failed)?;
    Ok(http::Response::from_parts(head, Bytes::from_owner(UnreadHistory { text, _permit }).into()))
}

/// Keeps the permit until the last byte of the response has been sent.
struct UnreadHistory {
    text: Bytes,
    _permit: pd_limits::Permit,
}

impl AsRef<[u8]> for UnreadHistory {
    fn as_ref(&self) -> &[u8] {
        &self.text
    }
}

impl StoreHotRegions {
    fn new(total: Load, statistics: Vec<HotPeerView>) -> Self {
        let sum = |flow: fn(&HotPeerView) -> u64| statistics.iter().map(flow).fold(0, u64::saturating_add);
        Self {
            store_bytes: ShortNumber(total.bytes),
            store_keys: ShortNumber(total.keys),
            store_query: ShortNumber(total.queries),
            store_cpu: ShortNumber(total.cpu_percent),
            total_flow_bytes: sum(|peer| peer.flow_bytes),
            total_flow_keys: sum(|peer| peer.flow_keys),
            total_flow_query: sum(|peer| peer.flow_query),
            total_flow_cpu: sum(|peer| peer.flow_cpu),
            regions_count: statistics.len(),
            statistics,
        }
    }
}

fn view_peer(peer: &HotPeer, now: Time) -> HotPeerView {
    let whole = |rate: f64| rate.round() as u64;
    let wall_s = u64::try_from(wall_clock::now_ns() / 1_000_000_000).unwrap_or(0);
    let updated_s = wall_s.saturating_sub(now.ms_since(peer.updated) / 1_000);
    HotPeerView {
        store_id: peer.store.0,
        stores: peer.stores.iter().map(|store| store.0).collect(),
        is_leader: peer.is_leader,
        is_learner: peer.is_learner,
        region_id: peer.region.0,
        hot_degree: peer.reports,
        flow_bytes: whole(peer.load.bytes),
        flow_keys: whole(peer.load.keys),
        flow_query: whole(peer.load.queries),
        flow_cpu: whole(peer.load.cpu_percent),
        // Always 1, because the first report with less load removes the entry.
        anti_count: 1,
        last_update_time: units::time(Duration::from_secs(updated_s)),
    }
}

/// Load per second by store.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct StoreRates {
    bytes_write_rate: ByStore<ShortNumber>,
    bytes_read_rate: ByStore<ShortNumber>,
    keys_write_rate: ByStore<ShortNumber>,
    keys_read_rate: ByStore<ShortNumber>,
    query_write_rate: ByStore<ShortNumber>,
    query_read_rate: ByStore<ShortNumber>,
    cpu_read_rate: ByStore<ShortNumber>,
}

async fn stores(session: Session) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let loads = cluster.plan(|planner, _| planner.store_loads().collect::<Vec<_>>()).await;
    let Ok(loads) = loads else { return Err(not_leader()) };
    let rates = |rate: fn(&Load, &Load) -> f64| {
        let rates =
            loads.iter().map(|(store, read, written)| (store.to_string(), ShortNumber(rate(read, written))));
        rates.collect::<ByStore<_>>()
    };
    Ok(json::ok(&StoreRates {
        bytes_write_rate: rates(|_, written| written.bytes),
        bytes_read_rate: rates(|read, _| read.bytes),
        keys_write_rate: rates(|_, written| written.keys),
        keys_read_rate: rates(|read, _| read.keys),
        query_write_rate: rates(|_, written| written.queries),
        query_read_rate: rates(|read, _| read.queries),
        cpu_read_rate: rates(|read, _| read.cpu_percent),
    }))
}

#[derive(Serialize)]
struct BucketView {
    start_key: String,
    end_key: String,
    hot_degree: u64,
    read_bytes: u64,
    read_keys: u64,
    write_bytes: u64,
    write_keys: u64,
}

/// The hot buckets of the Regions in `region_id`, which can be repeated, or of all hot Regions.
async fn buckets(session: Session, query: Query) -> HttpResult {
    let asked = ids(&query, "region_id").map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    let Ok(hot) = cluster.plan(|planner, _| hot_regions(planner)).await else {
        return Err(not_leader());
    };
    let wanted = if asked.is_empty() { hot } else { asked };
    let degree_min = session.replicated_config().now().schedule.hot_region_cache_hits_threshold;
    let mut views: BTreeMap<String, Vec<BucketView>> = BTreeMap::new();
    for region in wanted {
        for bucket in session.buckets.hot(RegionId(region), degree_min) {
            let [read_bytes, read_keys, write_bytes, write_keys] = bucket.rates;
            views.entry(region.to_string()).or_default().push(BucketView {
                start_key: hex::encode_upper(&bucket.range.start_key),
                end_key: hex::encode_upper(&bucket.range.end_key),
                hot_degree: bucket.degree,
                read_bytes,
                read_keys,
                write_bytes,
                write_keys,
            });
        }
    }
    Ok(json::ok(&views))
}

/// The IDs of the Regions that are hot on any store.
fn hot_regions(planner: &Planner) -> BTreeSet<u64> {
    let mut regions = BTreeSet::new();
    for (store, ..) in planner.store_loads() {
        let peers =
            [LoadKind::Read, LoadKind::Write].into_iter().flat_map(|kind| planner.hot_peers(store, kind));
        regions.extend(peers.map(|peer| peer.region.0));
    }
    regions
}

/// The IDs in a parameter that can be repeated.
fn ids(query: &Query, name: &str) -> Result<BTreeSet<u64>, String> {
    let given = query.all(name).map(String::from_utf8_lossy);
    given.map(|id| query::id(&id).map_err(|error| format!("{name}: {error}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_id_is_named() {
        assert_eq!(ids(&Query::parse("store_id=2&store_id=1"), "store_id").unwrap(), [1, 2].into());
        let error = ids(&Query::parse("store_id=x"), "store_id").unwrap_err();
        assert!(error.starts_with("store_id: ") && error.contains("\"x\""), "{error}");
    }
}
