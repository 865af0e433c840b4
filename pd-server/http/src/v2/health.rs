//! The health status. The leader has the complete picture, but without one, each member reports its own view.

use std::sync::Arc;

use api::{ApiError, Health};
use axum::extract::{RawQuery, State};
use dashboard::response;
use pd_diagnosis::health::HealthMonitor;
use pd_front::Need::Read;
use pd_front::Responder::LeaderOrLocal;

use super::annotation;
use super::error_response::V2Result;
use super::parameters::Parameters;
use crate::routing::Route;

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/health", Read, LeaderOrLocal, health).documented(annotation!(health))]
}

/// The health status of the cluster, and each problem with its cause.
#[utoipa::path(
    get,
    path = "/pd/api/v2/health",
    tag = "health",
    responses(
        (status = 200, description = "The health status. `by_leader` is true if it is the leader's view.", body = Health),
        (status = 400, description = "A parameter is unknown", body = ApiError),
    )
)]
async fn health(State(monitor): State<Arc<HealthMonitor>>, RawQuery(query): RawQuery) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    Ok(response::json(&monitor.health().await))
}
