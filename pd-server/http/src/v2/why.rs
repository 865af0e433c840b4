//! Explains the state of a Region or a store, with the reasons of the planner, and what balancing has done.

use std::sync::Arc;
use std::time::Duration;

use api::{ApiError, BalanceAccount, Why};
use axum::extract::{RawQuery, State};
use dashboard::response;
use pd_cluster::Cluster;
use pd_diagnosis::events::{self, EventQuery};
use pd_diagnosis::health::failed_tombstones::FailedTombstone;
use pd_diagnosis::health::why::load::LoadFacts;
use pd_diagnosis::health::why::stores::StoresFacts;
use pd_diagnosis::health::why::{RegionFacts, StoreFacts};
use pd_diagnosis::health::{HealthMonitor, why};
use pd_diagnosis::tables::TableNames;
use pd_front::Need::Read;
use pd_front::Responder::Leader;
use pd_kv::wall_clock::now_ms;
use scheduler::{RegionId, StoreId};
use tokio::time::timeout;

use super::admission::{QUERY_TIMEOUT, admitted};
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use super::{annotation, parameters};
use crate::codec::path::Path;
use crate::routing::{Route, Session};

/// The explanation of a store has at most this many events, from this time in ms.
const EVENTS_MAX: usize = 10;
const EVENTS_MS: u64 = 7 * 86_400_000;
const EVENTS_TIMEOUT: Duration = Duration::from_secs(1);

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v2/why/region/{id}", Read, Leader, region).documented(annotation!(region)),
        Route::get("/pd/api/v2/why/store/{id}", Read, Leader, store).documented(annotation!(store)),
        Route::get("/pd/api/v2/why/balance", Read, Leader, balance).documented(annotation!(balance)),
    ]
}

/// Explains the state of a Region, and what the planner does about it. With `store`, also why that store gets
/// no replica of it.
#[utoipa::path(
    get,
    path = "/pd/api/v2/why/region/{id}",
    tag = "why",
    params(
        ("id" = u64, Path, minimum = 1, description = "The ID of the Region"),
        ("store" = Option<u64>, Query, minimum = 1, description = "Also explain why this store gets no replica of the Region"),
    ),
    responses(
        (status = 200, description = "The planner's chain of reasons", body = Why),
        (status = 400, description = "The ID is invalid", body = ApiError),
        (status = 404, description = "The Region or store is not known", body = ApiError),
        (status = 503, description = "No leader, or too many concurrent queries", body = ApiError),
    )
)]
async fn region(
    session: Session,
    State(tables): State<TableNames>,
    Path(id): Path<String>,
    RawQuery(query): RawQuery,
) -> V2Result {
    let parameters = Parameters::parse(query.as_deref(), &["store"])?;
    let id = parameters::id(&id)?;
    let store = parameters.integer("store", 1, usize::MAX)?.map(|store| StoreId(store as u64));
    let why = admitted(&session, QUERY_TIMEOUT, async |cluster| {
        let unknown = || ErrorResponse::not_found("region", id, "pd-ctl region");
        let view = cluster.regions().get_by_id(RegionId(id)).ok_or_else(unknown)?;
        let asked = view.clone();
        let facts = cluster.plan(move |planner, now| {
            let fit = store.map(|store| planner.why_not_store(now, &asked, store));
            let facts = RegionFacts::ask(planner, now, &asked);
            let load = LoadFacts::ask(planner, now, &asked, facts.as_ref());
            (facts, load, fit)
        });
        let (facts, load, fit) = facts.await.map_err(|_| ErrorResponse::NotLeader)?;
        let mut why = why::region(facts.ok_or_else(unknown)?, &view, now_ms());
        load.add_to(&mut why, &view, session.buckets.get(view.meta.id).is_some());
        let (start, end) = (&view.meta.start_key, &view.meta.end_key);
        let names = tables.of_keys([start.clone(), end.clone()]).await;
        if let Some(region) = &mut why.region {
            region.keys_text = names.text(|style| style.range(start, end));
        }
        let Some((fit, store)) = fit.zip(store) else { return Ok(adapt_to_recovery(why, &cluster)) };
        let fit = fit.map_err(|_| unknown())?;
        let fit = fit.ok_or_else(|| ErrorResponse::not_found("store", store.0, "pd-ctl store"))?;
        Ok(adapt_to_recovery(why::not_store::explain(why, &view, &fit), &cluster))
    });
    Ok(response::json(&why.await?))
}

/// Explains the state of a store, why it gets no replicas or leaders, and why its drain does not end.
#[utoipa::path(
    get,
    path = "/pd/api/v2/why/store/{id}",
    tag = "why",
    params(("id" = String, Path, description = "The ID of the store, or a selector: `4,7` or `zone=z1`")),
    responses(
        (status = 200, description = "The planner's chain of reasons", body = Why),
        (status = 400, description = "The ID is invalid", body = ApiError),
        (status = 404, description = "No such store", body = ApiError),
        (status = 503, description = "No leader, or too many concurrent queries", body = ApiError),
    )
)]
async fn store(
    session: Session,
    State(monitor): State<Arc<HealthMonitor>>,
    Path(id): Path<String>,
    RawQuery(query): RawQuery,
) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    let single = (!parameters::is_selector(&id)).then(|| parameters::id(&id)).transpose()?;
    let why = admitted(&session, QUERY_TIMEOUT, async |cluster| {
        let stores = match single {
            Some(id) => vec![id],
            None => parameters::stores("id", &id, &cluster)?,
        };
        let why = match stores[..] {
            [one] if !id.contains(['=', ',']) => one_store(&cluster, &monitor, one).await?,
            _ => {
                let asked = stores.clone();
                let facts = cluster.plan(move |planner, now| StoresFacts::ask(planner, now, &asked)).await;
                let facts = facts.map_err(|_| ErrorResponse::NotLeader)?;
                why::stores::explain(&id.replace(' ', ""), &facts, &monitor.health().await)
            }
        };
        let since_ms = now_ms().saturating_sub(EVENTS_MS);
        let query =
            EventQuery { since_ms, until_ms: u64::MAX, stores, with_operators: false, limit: EVENTS_MAX };
        // A disk that hangs must not hide the rest.
        let events = events::list(session.kv(), &session.keys, session.limits().passes(), query);
        let events = timeout(EVENTS_TIMEOUT, events).await;
        let (events, _) = events.ok().and_then(Result::ok).unwrap_or_default();
        Ok(adapt_to_recovery(Why { events, ..why }, &cluster))
    });
    Ok(response::json(&why.await?))
}

async fn one_store(cluster: &Cluster, monitor: &Arc<HealthMonitor>, id: u64) -> Result<Why, ErrorResponse> {
    let unknown = || ErrorResponse::not_found("store", id, "pd-ctl store");
    // The planner still knows stores whose record was deleted.
    let without_tombstone =
        cluster.stores().table.get(&id).map(|record| FailedTombstone::of(record)).ok_or_else(unknown)?;
    let facts = cluster.plan(move |planner, now| StoreFacts::ask(planner, now, StoreId(id))).await;
    let facts = facts.map_err(|_| ErrorResponse::NotLeader)?.ok_or_else(unknown)?;
    let caused = why::caused_by(monitor.health().await, id);
    Ok(why::store(facts, without_tombstone.as_ref(), &caused, now_ms()))
}

/// Reports what balancing has copied and transferred in the last hour and day, and whether it helped.
#[utoipa::path(
    get,
    path = "/pd/api/v2/why/balance",
    tag = "why",
    responses(
        (status = 200, description = "The account of the present leader", body = BalanceAccount),
        (status = 400, description = "A parameter is not known", body = ApiError),
        (status = 503, description = "No leader, or too many concurrent queries", body = ApiError),
    )
)]
async fn balance(session: Session, RawQuery(query): RawQuery) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    let account = admitted(&session, QUERY_TIMEOUT, async |cluster| {
        let account = cluster.plan(|planner, now| why::balance::account(planner, now, now_ms())).await;
        account.map_err(|_| ErrorResponse::NotLeader)
    });
    Ok(response::json(&account.await?))
}

/// Adapts the suggested commands while an unsafe recovery runs.
fn adapt_to_recovery(why: Why, cluster: &Cluster) -> Why {
    if cluster.is_recovering() { why::during_recovery(why) } else { why }
}
