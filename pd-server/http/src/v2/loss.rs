//! The effect of losing a store, before it happens.

use std::sync::Arc;

use api::{ApiError, StoreLoss};
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, RawQuery, State};
use dashboard::answer;
use pd_cluster::LeaderSessions;
use pd_cluster::health::HealthMonitor;
use scheduler::StoreId;

use super::admission::admitted;
use super::error_response::{Answer, ErrorResponse};
use super::parameters;
use super::parameters::Parameters;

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
pub async fn store(
    State(sessions): State<LeaderSessions>,
    State(monitor): State<Arc<HealthMonitor>>,
    id: Result<Path<String>, PathRejection>,
    RawQuery(query): RawQuery,
) -> Answer {
    Parameters::parse(query.as_deref(), &[])?;
    let id = parameters::id(id)?;
    let loss = admitted(&sessions, async |session, cluster| {
        if !cluster.stores().table.contains_key(&id) {
            return Err(ErrorResponse::not_found("store", id, "pd-ctl store"));
        }
        let loss = monitor.loss(&session, StoreId(id)).await;
        loss.ok_or_else(|| ErrorResponse::busy("regions were not looked at yet in this term".to_owned()))
    });
    Ok(answer::json(&loss.await?))
}
