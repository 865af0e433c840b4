//! Regions that need attention, by kind. Also checks whether a range is fully replicated.

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use scheduler::TroubleKinds;

use super::path::Path;
use super::query::{self, Query};
use super::{AppRoutes, HttpResult, bootstrapped, json, not_found, not_leader, region_list};
use crate::cluster::{LeaderSessions, RegionKind, RegionScan};

pub fn routes() -> AppRoutes {
    Router::new()
        .route("/pd/api/v1/regions/check/{kind}", get(check))
        .route("/pd/api/v1/regions/replicated", get(replicated))
}

/// The Regions of one kind.
async fn check(State(sessions): State<LeaderSessions>, Path(name): Path<String>) -> HttpResult {
    let Some(kind) = RegionKind::named(&name) else { return Err(not_found()) };
    let (_, cluster) = bootstrapped(&sessions).await?;
    let Ok(placement) = cluster.placement().await else { return Err(not_leader(&sessions)) };
    Ok(region_list::select(cluster.regions(), usize::MAX, kind.select(&cluster, &placement)).await)
}

/// Returns whether every Region between two hex keys has all its voters and no other peers. As in tikv/pd, their health
/// does not matter.
async fn replicated(State(sessions): State<LeaderSessions>, query: Query) -> HttpResult {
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
    let (_, cluster) = bootstrapped(&sessions).await?;
    let Ok(placement) = cluster.placement().await else { return Err(not_leader(&sessions)) };
    let mut all = true;
    let mut pass = RegionScan::new(&start, &end);
    pass.visit_remaining(cluster.regions().reported(), |region| {
        let kinds = region.kinds(&placement);
        all = !kinds.has(TroubleKinds::MISSING) && !kinds.has(TroubleKinds::UNPLACED);
        all
    })
    .await;
    Ok(json::ok(&if all { "REPLICATED" } else { "INPROGRESS" }))
}
