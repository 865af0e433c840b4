//! The effect of losing a store, before it happens.

use std::sync::Arc;

use api::{ApiError, StoreLoss};
use axum::extract::{RawQuery, State};
use dashboard::response;
use pd_diagnosis::health::HealthMonitor;
use pd_front::Need::Read;
use pd_front::Responder::Leader;

use super::admission::{QUERY_TIMEOUT, admitted_pass};
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use super::{annotation, parameters};
use crate::codec::path::Path;
use crate::routing::{Route, Session};

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/loss/store/{id}", Read, Leader, store).documented(annotation!(store))]
}

/// Counts the Regions that would be lost, left with one replica, or left without a majority if a store failed
/// now.
#[utoipa::path(
    get,
    path = "/pd/api/v2/loss/store/{id}",
    tag = "why",
    params(("id" = String, Path, description = "The ID of the store, or a selector: `4,7` or `zone=z1`")),
    responses(
        (status = 200, description = "The numbers of affected Regions, and a summary", body = StoreLoss),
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
    let loss = admitted_pass(&session, QUERY_TIMEOUT, async |cluster, passes| {
        let stores = match single {
            Some(id) if cluster.stores().table.contains_key(&id) => vec![id],
            Some(id) => return Err(ErrorResponse::not_found("store", id, "pd-ctl store")),
            None => parameters::stores("id", &id, &cluster)?,
        };
        monitor.loss(&session, &passes, &stores).await.ok_or_else(ErrorResponse::not_surveyed)
    });
    Ok(response::json(&loss.await?))
}
