//! The audit log of the member that is asked.

use api::{ApiError, AuditList};
use axum::extract::{RawQuery, State};
use dashboard::response;
use pd_front::Need::Admin;
use pd_front::Responder::Local;
use pd_records::audit::AuditLog;

use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use crate::routing::Route;

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/audit", Admin, Local, audit).documented(annotation!(audit))]
}

/// The audit log of the member that receives the request. Most changes are logged by the member that led at
/// the time.
#[utoipa::path(
    get,
    path = "/pd/api/v2/audit",
    tag = "audit",
    params(
        ("since_ms" = Option<u64>, Query, description = "Only changes since this time, in ms since 1970"),
        ("until_ms" = Option<u64>, Query, description = "Only changes up to this time, in ms since 1970"),
    ),
    responses(
        (status = 200, description = "The changes, oldest first", body = AuditList),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
    )
)]
async fn audit(State(log): State<AuditLog>, RawQuery(query): RawQuery) -> V2Result {
    let parameters = Parameters::parse(query.as_deref(), &["since_ms", "until_ms"])?;
    let since_ms = parameters.integer("since_ms", 0, i64::MAX as usize)?.unwrap_or_default();
    let until_ms = parameters.integer("until_ms", 0, i64::MAX as usize)?.unwrap_or(usize::MAX);
    let period_ms = since_ms as u64..=until_ms as u64;
    let found = tokio::task::spawn_blocking(move || log.read(&period_ms)).await;
    let found =
        found.map_err(|error| ErrorResponse::internal(format!("the audit log cannot be read: {error}")))?;
    Ok(response::json(&found))
}
