//! The effect of losing a store, before it happens.

use std::sync::Arc;

use api::{ApiError, StoreLoss};
use axum::extract::{RawQuery, State};
use dashboard::answer;
use pd_cluster::health::HealthMonitor;
use pd_front::Need::Read;
use pd_front::Responder::Leader;
use scheduler::StoreId;

use super::admission::{QUERY_TIMEOUT, admitted};
use super::error_response::{Answer, ErrorResponse};
use super::parameters::Parameters;
use super::{annotation, parameters};
use crate::codec::path::Path;
use crate::routing::{Route, Session};

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/loss/store/{id}", Read, Leader, store).documented(annotation!(store))]
}

/// What it would mean if a Store went now: Regions that would be lost, on one replica, or without a majority.
#[utoipa::path(
    get,
    path = "/pd/api/v2/loss/store/{id}",
    tag = "why",
    params(("id" = u64, Path, minimum = 1, description = "The Store's id")),
    responses(
        (status = 200, description = "The numbers, and one sentence", body = StoreLoss),
        (status = 400, description = "Not an id", body = ApiError),
        (status = 404, description = "No such Store", body = ApiError),
        (status = 503, description = "No leader, or too many questions at once", body = ApiError),
    )
)]
async fn store(
    session: Session,
    State(monitor): State<Arc<HealthMonitor>>,
    Path(id): Path<String>,
    RawQuery(query): RawQuery,
) -> Answer {
    Parameters::parse(query.as_deref(), &[])?;
    let id = parameters::id(&id)?;
    let loss = admitted(&session, QUERY_TIMEOUT, async |cluster| {
        if !cluster.stores().table.contains_key(&id) {
            return Err(ErrorResponse::not_found("store", id, "pd-ctl store"));
        }
        let loss = monitor.loss(&session, StoreId(id)).await;
        loss.ok_or_else(|| ErrorResponse::busy("regions were not looked at yet in this term".to_owned()))
    });
    Ok(answer::json(&loss.await?))
}
