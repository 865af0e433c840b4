//! The load of stores, their hot Regions and the history of these, and hot buckets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use bytes::Bytes;
use proto::metapb;
use scheduler::{HotPeer, Load, LoadKind, Planner, RegionId, Time};
use serde::Serialize;

use super::query::{self, Query};
use super::store_view::ShortNumber;
use super::{AppRoutes, HttpResult, bootstrapped, json, json_body, not_leader, units};
use crate::cluster::{HotStore, LeaderSessions};
use crate::config::ReplicatedConfig;
use crate::hot_history::{HistoryFilter, HotHistory, HotRegionRecord};
use crate::limits::LONG_READS;
use crate::wall_clock;

pub fn routes() -> AppRoutes {
    let of_kind =
        |kind| get(move |sessions: State<LeaderSessions>, query: Query| regions(sessions, query, kind));
    Router::new()
        .route("/pd/api/v1/hotspot/regions/read", of_kind(LoadKind::Read))
        .route("/pd/api/v1/hotspot/regions/write", of_kind(LoadKind::Write))
        .route("/pd/api/v1/hotspot/regions/history", get(history))
        .route("/pd/api/v1/hotspot/stores", get(stores))
        .route("/pd/api/v1/hotspot/buckets", get(buckets))
}

/// Values by store. The IDs are text and sorted as text.
pub(super) type ByStore<T> = BTreeMap<String, T>;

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

/// The hot Regions of the stores in `store_id`, which can be repeated, or of all stores.
async fn regions(State(sessions): State<LeaderSessions>, query: Query, kind: LoadKind) -> HttpResult {
    let asked = ids(&query, "store_id").map_err(json::bad_request)?;
    let (_, cluster) = bootstrapped(&sessions).await?;
    let known = cluster.stores();
    if let Some(unknown) = asked.iter().find(|id| !known.has(**id)) {
        return Err(json::failed(format!("[PD:core:ErrStoreNotFound]store {unknown} not found")));
    }
    let hot = cluster.hot_stores(kind, asked).await;
    let Ok((hot, now)) = hot else { return Err(not_leader(&sessions)) };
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
        // Every replica stores what is written, and only the leader executes the queries. Stores do not report which
        // part of their writes belongs to Regions that they lead, so only the hot ones count.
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
    body: Bytes,
) -> HttpResult {
    let filter: HistoryFilter =
        json_body::parse(&body).map_err(|malformed| json::bad_request(&malformed.text))?;
    let days = replicated_config.now().schedule.hot_regions_reserved_days;
    let place = LONG_READS.take(1).await;
    let read = move || {
        // The read goes on if the client gives up, and keeps its place.
        let _place = place;
        history.read(&filter, days)
    };
    let found = tokio::task::spawn_blocking(read).await.map_err(json::failed)?.map_err(json::bad_request)?;
    Ok(json::ok(&HotHistoryView { history_hot_region: Some(found).filter(|found| !found.is_empty()) }))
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

async fn stores(State(sessions): State<LeaderSessions>) -> HttpResult {
    let (_, cluster) = bootstrapped(&sessions).await?;
    let loads = cluster.plan(|planner, _| planner.store_loads().collect::<Vec<_>>()).await;
    let Ok(loads) = loads else { return Err(not_leader(&sessions)) };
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

/// The period of a bucket report that names none, as the first one after a start of TiKV can. TiKV reports this often.
const DEFAULT_BUCKET_PERIOD_MS: u64 = 10_000;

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
async fn buckets(State(sessions): State<LeaderSessions>, query: Query) -> HttpResult {
    let asked = ids(&query, "region_id").map_err(json::bad_request)?;
    let (session, cluster) = bootstrapped(&sessions).await?;
    let Ok(hot) = cluster.plan(|planner, _| degrees(planner)).await else {
        return Err(not_leader(&sessions));
    };
    let wanted = if asked.is_empty() { hot.keys().copied().collect() } else { asked };
    let view = |region: u64| {
        let reported = session.buckets.get(RegionId(region))?;
        let views = hot_buckets(&reported, hot.get(&region).copied().unwrap_or(0));
        (!views.is_empty()).then(|| (region.to_string(), views))
    };
    Ok(json::ok(&wanted.into_iter().filter_map(view).collect::<BTreeMap<_, _>>()))
}

/// The hot Regions, each with the number of reports for which it has been hot.
fn degrees(planner: &Planner) -> BTreeMap<u64, u64> {
    let mut degrees = BTreeMap::new();
    for (store, ..) in planner.store_loads() {
        for peer in
            [LoadKind::Read, LoadKind::Write].into_iter().flat_map(|kind| planner.hot_peers(store, kind))
        {
            let degree: &mut u64 = degrees.entry(peer.region.0).or_default();
            *degree = peer.reports.max(*degree);
        }
    }
    degrees
}

/// The buckets with more traffic than the mean bucket of their Region, with their traffic per second.
fn hot_buckets(reported: &metapb::Buckets, hot_degree: u64) -> Vec<BucketView> {
    let stats = reported.stats.clone().unwrap_or_default();
    let period_ms = if reported.period_in_ms == 0 { DEFAULT_BUCKET_PERIOD_MS } else { reported.period_in_ms };
    let rate =
        |counts: &[u64], at: usize| counts.get(at).map_or(0, |count| count.saturating_mul(1_000) / period_ms);
    let key = |at: usize| reported.keys.get(at).map_or_else(String::new, hex::encode_upper);
    let bucket = |at: usize| BucketView {
        start_key: key(at),
        end_key: key(at + 1),
        hot_degree,
        read_bytes: rate(&stats.read_bytes, at),
        read_keys: rate(&stats.read_keys, at),
        write_bytes: rate(&stats.write_bytes, at),
        write_keys: rate(&stats.write_keys, at),
    };
    // A Region with n buckets has n + 1 keys.
    let buckets: Vec<BucketView> = (0..reported.keys.len().saturating_sub(1)).map(bucket).collect();
    let bytes = |bucket: &BucketView| u128::from(bucket.read_bytes) + u128::from(bucket.write_bytes);
    let (total, len) = (buckets.iter().map(bytes).sum::<u128>(), buckets.len() as u128);
    buckets.into_iter().filter(|bucket| bytes(bucket) * len > total).collect()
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
    fn the_hot_part_of_a_region_is_shown_with_its_traffic_per_second() {
        let stats = metapb::BucketStats {
            read_bytes: vec![20, 1_800, 20],
            read_keys: vec![2, 18, 2],
            write_bytes: vec![5],
            ..Default::default()
        };
        let keys = [&b"a"[..], b"b", b"c", b""].map(bytes::Bytes::from_static).to_vec();
        let reported = metapb::Buckets {
            region_id: 7,
            keys,
            stats: Some(stats),
            period_in_ms: 2_000,
            ..Default::default()
        };
        let hot = hot_buckets(&reported, 4);
        let text = serde_json::to_string(&hot).unwrap();
        let bucket = r#"{"start_key":"62","end_key":"63","hot_degree":4,"read_bytes":900,"read_keys":9,"write_bytes":0,"write_keys":0}"#;
        assert_eq!(text, format!("[{bucket}]"));
        assert_eq!(hot_buckets(&metapb::Buckets { period_in_ms: 0, ..reported }, 4)[0].read_bytes, 180);
        assert!(hot_buckets(&metapb::Buckets::default(), 1).is_empty());
    }

    #[test]
    fn a_wrong_id_is_named() {
        assert_eq!(ids(&Query::parse("store_id=2&store_id=1"), "store_id").unwrap(), [1, 2].into());
        let error = ids(&Query::parse("store_id=x"), "store_id").unwrap_err();
        assert!(error.starts_with("store_id: ") && error.contains("\"x\""), "{error}");
    }
}
