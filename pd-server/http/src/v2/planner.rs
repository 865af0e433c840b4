//! `GET /pd/api/v2/planner`: what users have set for the planner. `pd-ctl snapshot dump` saves it for the
//! simulator.

use std::sync::Arc;

use api::ApiError;
use axum::extract::RawQuery;
use dashboard::response;
use pd_front::Need::Read;
use pd_front::Responder::Leader;
use scheduler::DumpedInput;

use super::admission::{QUERY_TIMEOUT, admitted};
use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use crate::routing::{Route, Session};

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/planner", Read, Leader, planner).documented(annotation!(planner))]
}

/// The scheduling settings, placement rules and label rules, for the simulator of the same version.
#[utoipa::path(
    get,
    path = "/pd/api/v2/planner",
    tag = "why",
    responses(
        (status = 200, description = "Inputs of the planner, in its own text form", body = Vec<String>),
        (status = 400, description = "A parameter is unknown", body = ApiError),
        (status = 503, description = "No leader, or too many concurrent queries", body = ApiError),
    )
)]
async fn planner(session: Session, RawQuery(query): RawQuery) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    let lines = admitted(&session, QUERY_TIMEOUT, async |cluster| {
        // The rules can be many, so the planner's thread does not copy them.
        let set = cluster.plan(|planner, _| {
            (planner.config().clone(), Arc::clone(planner.rules()), Arc::clone(planner.labels()))
        });
        let (config, rules, labels) = set.await.map_err(|_| ErrorResponse::NotLeader)?;
        let inputs = DumpedInput::all(config, &rules, &labels);
        let lines: serde_json::Result<Vec<String>> = inputs.iter().map(serde_json::to_string).collect();
        lines.map_err(|error| ErrorResponse::internal(error.to_string()))
    });
    Ok(response::json(&lines.await?))
}
