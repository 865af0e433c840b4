//! Regions: a single one by ID or key, several by range or store, or all.

use std::sync::Arc;

use axum::body::Body;
use http::{HeaderMap, Response, StatusCode, Uri};
use pd_cluster::{RegionFilter, RegionSearch};
use pd_front::Need::Read;
use pd_front::Responder::Leader;
use pd_kv::redaction;
use pd_records::author::CALLER;
use pd_records::keyspaces;
use pd_records::keyspaces::{KeyMode, KeyspaceError, KeyspaceRef};
use scheduler::{KeyRange, PeerRole, RangeFilter, RegionId, RegionView, StoreId};
use serde::Serialize;

use super::{region_list, region_rank};
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, query};
use crate::routing::{Route, Session};

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/region/id/{id}", Read, Leader, by_id).label("GetRegionByID"),
        Route::get("/pd/api/v1/region/key/{key}", Read, Leader, by_key).label("GetRegion"),
        Route::get("/pd/api/v1/regions", Read, Leader, all).bulk().label("GetRegions"),
        Route::get("/pd/api/v1/regions/count", Read, Leader, count).label("GetRegionCount"),
        Route::get("/pd/api/v1/regions/key", Read, Leader, from_key).bulk().label("ScanRegions"),
        Route::get("/pd/api/v1/regions/store/{id}", Read, Leader, of_store).bulk().label("GetStoreRegions"),
        Route::get("/pd/api/v1/regions/keyspace/id/{id}", Read, Leader, of_keyspace).bulk().label("GetKeyspaceRegions"),
        Route::get("/pd/api/v1/regions/sibling/{id}", Read, Leader, siblings).label("GetRegionSiblings"),
        Route::get("/pd/api/v1/regions/range-holes", Read, Leader, holes).bulk().label("GetRangeHoles"),
    ]
}

/// Whether the request comes from TiDB, or from another program that uses tikv/pd's Go client as it is. TiDB
/// fails a whole query of its system tables after any error, so it gets an unknown Region as an empty one with
/// the ID 0, as from tikv/pd v8.5. Scripts and `pd-ctl` rely on the error, which v9 returns too.
fn expects_empty_region(headers: &HeaderMap) -> bool {
    let caller = headers.get(CALLER).and_then(|value| value.to_str().ok());
    caller.is_some_and(|caller| caller.starts_with("tidb-") || caller == "pd-http-client")
}

async fn by_id(session: Session, Path(id): Path<String>, headers: HeaderMap) -> HttpResult {
    if expects_empty_region(&headers) {
        let id = RegionId(query::id(&id).map_err(json::bad_request)?);
        return Ok(region_list::one(&session.bootstrapped()?.regions().get_by_id(id).unwrap_or_default()));
    }
    if query::id(&id) == Ok(0) {
        return Err(json::bad_request("[PD:region:ErrRegionInvalidID]invalid region id 0"));
    }
    Ok(region_list::one(&find(&session, &id)?))
}

/// The Region with the ID from a path, or else the response that says why there is none.
pub fn find(session: &Session, id: &str) -> Result<RegionView, Response<Body>> {
    let id = query::id(id).map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    let missing = || {
        let text = format!("[PD:region:ErrRegionNotFound]region {id} not found");
        json::error(StatusCode::NOT_FOUND, &text)
    };
    cluster.regions().get_by_id(RegionId(id)).ok_or_else(missing)
}

/// The Region that contains a key. The key is the last part of the path, and may contain any escaped bytes.
async fn by_key(session: Session, uri: Uri, query: Query, headers: HeaderMap) -> HttpResult {
    let last = uri.path().rsplit('/').next().unwrap_or_default();
    let key = query::decode(last).and_then(|given| query::read_key(&given, &query));
    let key = key.map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    Ok(match cluster.regions().get(&key) {
        Some(view) => region_list::one(&view),
        None if expects_empty_region(&headers) => region_list::one(&RegionView::default()),
        None => {
            let text =
                format!("[PD:region:ErrRegionNotFound]region of key {} not found", redaction::key(&key));
            json::error(StatusCode::NOT_FOUND, &text)
        }
    })
}

async fn all(session: Session) -> HttpResult {
    let cluster = session.bootstrapped()?;
    Ok(region_list::all(cluster.regions()))
}

#[derive(Serialize)]
struct Count {
    count: usize,
    regions: Option<()>,
}

async fn count(session: Session) -> HttpResult {
    let cluster = session.bootstrapped()?;
    Ok(json::ok(&Count { count: cluster.regions().len(), regions: None }))
}

/// The `limit` of a scan, or `None` if it is 0 or negative. TiDB asks for all Regions of a table in this way,
/// and does not continue a list that was cut.
fn scan_limit(query: &Query) -> Result<Option<usize>, String> {
    region_rank::limit(query).map(|limit| (limit > 0).then_some(limit))
}

async fn from_key(session: Session, query: Query) -> HttpResult {
    let limit = scan_limit(&query).map_err(json::bad_request)?;
    let (start, end) = match (query.key("key"), query.key("end_key")) {
        (Ok(start), Ok(end)) => (start, end),
        (Err(text), _) | (_, Err(text)) => return Err(json::bad_request(&text)),
    };
    let cluster = session.bootstrapped()?;
    Ok(match limit {
        Some(limit) => region_list::whole(&cluster.regions().scan(&start, &end, limit)),
        None => region_list::range(&cluster, &start, &end).await,
    })
}

/// Regions with a replica on a store. `type` selects a role. Returns all of them unless `limit` is set.
async fn of_store(session: Session, Path(id): Path<String>, query: Query) -> HttpResult {
    let id = match query::integer(&id).map(u64::try_from) {
        Ok(Ok(id)) => StoreId(id),
        Ok(Err(_)) => return Err(json::bad_request(format!("invalid store id {id}"))),
        Err(text) => return Err(json::bad_request(&text)),
    };
    let kind = query.text("type");
    let select: RegionFilter = match input::plain(&kind).as_str() {
        "" | "all" => Arc::new(move |region| region.peer_on(id).is_some()),
        "leader" => Arc::new(move |region| region.leader().store == id),
        "follower" => Arc::new(move |region| {
            let votes = region.peer_on(id).is_some_and(|peer| peer.role != PeerRole::Learner);
            votes && region.leader().store != id
        }),
        "learner" => Arc::new(move |region| region.peer_on(id).is_some_and(|p| p.role == PeerRole::Learner)),
        "witness" => Arc::new(move |region| region.peer_on(id).is_some_and(|peer| peer.is_witness)),
        "pending" => Arc::new(move |region| {
            let Some(peer) = region.peer_on(id) else { return false };
            region.is_unhealthy() && region.view().pending.contains(&peer.id)
        }),
        _ => {
            let text = format!("type: {kind:?} is none of all, leader, follower, learner, witness, pending");
            return Err(json::bad_request(&text));
        }
    };
    let limit = match query.integer("limit", 0) {
        Ok(limit) if limit <= 0 => usize::MAX,
        Ok(limit) => usize::try_from(limit).unwrap_or(usize::MAX),
        Err(text) => return Err(json::bad_request(&text)),
    };
    let cluster = session.bootstrapped()?;
    let search = cluster.search(RangeFilter::on_stores(cluster.regions().reported(), [id]));
    Ok(region_list::select(search, &session.limits().region_passes, limit, select).await)
}

async fn of_keyspace(session: Session, Path(id): Path<String>, query: Query) -> HttpResult {
    let id = query::id(&id).map_err(json::bad_request)?;
    let limit = scan_limit(&query).map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    let known = match u32::try_from(id) {
        Ok(id) => session.keyspaces().find(KeyspaceRef::Id(id)).await,
        Err(_) => Err(KeyspaceError::NotFound),
    };
    let keyspace = known.map_err(|error| match error {
        KeyspaceError::NotFound => json::bad_request(format!("keyspace {id}: {error}")),
        error => json::failed(error),
    })?;
    let ranges = [KeyMode::Raw, KeyMode::Txn].map(|mode| keyspaces::range(mode, keyspace.id));
    let Some(limit) = limit else {
        let ranges = ranges.map(|keys| KeyRange { start_key: keys.start, end_key: keys.end });
        let search = RegionSearch::within(cluster.regions().reported(), ranges);
        return Ok(region_list::select(
            search,
            &session.limits().region_passes,
            usize::MAX,
            Arc::new(|_| true),
        )
        .await);
    };
    let mut views: Vec<RegionView> = Vec::new();
    for keys in ranges {
        for view in cluster.regions().scan(&keys.start, &keys.end, limit - views.len()) {
            if views.iter().all(|seen| seen.meta.id != view.meta.id) {
                views.push(view);
            }
        }
    }
    Ok(region_list::whole(&views))
}

async fn siblings(session: Session, Path(id): Path<String>) -> HttpResult {
    let view = find(&session, &id)?;
    let cluster = session.bootstrapped()?;
    let routes = cluster.regions();
    let right = if view.meta.end_key.is_empty() { None } else { routes.get(&view.meta.end_key) };
    // If the neighbour is unknown, the lookup can return an older Region that contained its keys.
    let right = right.filter(|right| right.meta.start_key == view.meta.end_key);
    let both: Vec<_> = routes.get_prev(&view.meta.start_key).into_iter().chain(right).collect();
    Ok(region_list::whole(&both))
}

/// Parts of the key space without a known Region, as pairs of hex keys.
async fn holes(session: Session) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let holes = cluster.holes(region_rank::LIMIT_MAX).await;
    let in_hex = |hole: KeyRange| [hole.start_key, hole.end_key].map(hex::encode_upper);
    Ok(json::ok(&holes.into_iter().map(in_hex).collect::<Vec<_>>()))
}
