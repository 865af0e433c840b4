//! The audit log of the member that is asked.

use api::{ApiError, AuditList};
use axum::extract::{RawQuery, State};
use dashboard::answer;

use super::error_response::{Answer, ErrorResponse};
use super::parameters::Parameters;
use crate::logging::AuditLog;

/// Who changed what at the member that is asked. Most changes are made by the leader of that time.
#[utoipa::path(
    get,
    path = "/pd/api/v2/audit",
    tag = "audit",
    params(("since_ms" = Option<u64>, Query, description = "Only changes since this time, in ms since 1970")),
    responses(
        (status = 200, description = "The changes, the oldest first", body = AuditList),
        (status = 400, description = "A parameter is wrong", body = ApiError),
    )
)]
pub async fn audit(State(log): State<AuditLog>, RawQuery(query): RawQuery) -> Answer {
    let since_ms =
        Parameters::parse(query.as_deref(), &["since_ms"])?.whole("since_ms", 0, i64::MAX as usize)?;
    let since_ms = since_ms.unwrap_or_default() as u64;
    let found = tokio::task::spawn_blocking(move || log.read(since_ms)).await;
    let found =
        found.map_err(|error| ErrorResponse::internal(format!("the audit log cannot be read: {error}")))?;
    Ok(answer::json(&found))
}
