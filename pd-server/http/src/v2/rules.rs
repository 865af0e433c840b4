//! The placement rules, with the tables that they cover and whether they are met.

use std::sync::Arc;

use api::{ApiError, RuleList};
use axum::extract::{RawQuery, State};
use dashboard::response;
use pd_diagnosis::health::HealthMonitor;
use pd_front::Need::Read;
use pd_front::Responder::Leader;

use super::admission::{LIST_TIMEOUT, admitted_pass};
use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use crate::routing::{Route, Session};

const LIMIT: usize = 100;
const LIMIT_MAX: usize = 1_000;

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/rules", Read, Leader, rules).slow().documented(annotation!(rules))]
}

/// The placement rules, with what they require and cover. Those that are not met come first.
#[utoipa::path(
    get,
    path = "/pd/api/v2/rules",
    tag = "why",
    params(
        ("name" = Option<String>, Query, description = "Only rules whose `group/id` contains this text"),
        ("limit" = Option<usize>, Query, minimum = 1, maximum = 1000, description = "Most rules, 100 by default"),
    ),
    responses(
        (status = 200, description = "The rules", body = RuleList),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "No leader, or too many concurrent queries", body = ApiError),
    )
)]
async fn rules(
    session: Session,
    State(monitor): State<Arc<HealthMonitor>>,
    RawQuery(query): RawQuery,
) -> V2Result {
    let given = Parameters::parse(query.as_deref(), &["name", "limit"])?;
    let (name, limit) =
        (given.get("name").unwrap_or_default(), given.integer("limit", 1, LIMIT_MAX)?.unwrap_or(LIMIT));
    let list = admitted_pass(&session, LIST_TIMEOUT, async |_, passes| {
        monitor.rules(&session, &passes, name, limit).await.ok_or_else(ErrorResponse::not_surveyed)
    });
    Ok(response::json(&list.await?))
}
