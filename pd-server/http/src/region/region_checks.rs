//! Regions that need attention, by kind. Also checks whether a range satisfies its placement rules.

use pd_cluster::{RegionKind, RegionScan};
use pd_front::Need::Read;
use pd_front::Responder::Leader;

use super::region_list;
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, query};
use crate::routing::{Route, Session, not_found, not_leader};

/// The planner looks for a store for at most this many misplaced Regions per request, because heartbeats wait
/// meanwhile.
const MISPLACED_MAX: usize = 64;

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/regions/check/{kind}", Read, Leader, check).bulk(),
        Route::get("/pd/api/v1/regions/replicated", Read, Leader, replicated).bulk().label("CheckRegionsReplicated"),
    ]
}

async fn check(session: Session, Path(name): Path<String>) -> HttpResult {
    let Some(kind) = RegionKind::named(&name) else { return Err(not_found()) };
    let cluster = session.bootstrapped()?;
    let Ok(filter) = kind.range_filter(&cluster).await else { return Err(not_leader()) };
    let mut search = cluster.search(filter);
    if !search.has_candidates().await {
        return Ok(region_list::whole(&[]));
    }
    let Ok(placement) = cluster.placement().await else { return Err(not_leader()) };
    let select = kind.select(&cluster, &placement);
    Ok(region_list::select(search, &session.limits().region_passes, usize::MAX, select).await)
}

/// Returns whether the Regions between two hex keys satisfy their placement rules, which TiDB shows in
/// `SHOW PLACEMENT`. As in tikv/pd, the health of the replicas does not matter, and `PENDING` means that no
/// store can take a replica.
async fn replicated(session: Session, query: Query) -> HttpResult {
    let key = |name: &str| match query.get(name) {
        Some(text) => query::hex_key(text),
        None => Err(format!("{name} is missing: a range is given by startKey and endKey in hex")),
    };
    let (start, end) = match (key("startKey"), key("endKey")) {
        (Ok(start), Ok(end)) => (start, end),
        (Err(text), _) | (_, Err(text)) => return Err(json::bad_request(&text)),
    };
    if !end.is_empty() && start >= end {
        return Err(json::bad_request("endKey should be greater than startKey"));
    }
    let cluster = session.bootstrapped()?;
    let Ok(placement) = cluster.placement().await else { return Err(not_leader()) };
    let mut misplaced = Vec::new();
    // Nothing is known about the replicas of keys whose Region has not reported yet.
    let (mut has_gap, mut known_until) = (false, Some(start.clone()));
    let mut start_key = Vec::new();
    let mut pass = RegionScan::new(&start, &end);
    pass.visit_remaining(cluster.regions().reported(), &session.limits().region_passes, |region| {
        if let Some(until) = &mut known_until {
            region.copy_start_key(&mut start_key);
            has_gap |= start_key > *until;
            region.copy_end_key(until);
        }
        known_until.take_if(|until| until.is_empty());
        if !region.follows_rules(&placement) {
            misplaced.push(region.id());
        }
        misplaced.len() < MISPLACED_MAX
    })
    .await;
    if misplaced.is_empty() {
        has_gap |= known_until.is_some_and(|until| end.is_empty() || until < end);
        return Ok(json::ok(&if has_gap { "INPROGRESS" } else { "REPLICATED" }));
    }
    let lacks_store =
        cluster.plan(move |planner, now| misplaced.iter().any(|id| planner.lacks_store_for(now, *id)));
    let Ok(lacks_store) = lacks_store.await else { return Err(not_leader()) };
    Ok(json::ok(&if lacks_store { "PENDING" } else { "INPROGRESS" }))
}
