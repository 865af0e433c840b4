//! `GET /pd/api/v2/planner`: what users have set for the planner. `pd-ctl snapshot dump` saves it for the simulator.

use std::sync::Arc;

use api::ApiError;
use axum::extract::{RawQuery, State};
use dashboard::answer;
use pd_cluster::LeaderSessions;
use scheduler::DumpedInput;

use super::admission::admitted;
use super::error_response::{Answer, ErrorResponse};
use super::parameters::Parameters;

/// The scheduling settings, placement rules and label rules, for the simulator of the same version.
#[utoipa::path(
    get,
    path = "/pd/api/v2/planner",
    tag = "why",
    responses(
        (status = 200, description = "Inputs of the planner, in its own text form", body = Vec<String>),
        (status = 400, description = "A parameter that does not exist", body = ApiError),
        (status = 503, description = "No leader, or too many questions at once", body = ApiError),
    )
)]
pub async fn planner(State(sessions): State<LeaderSessions>, RawQuery(query): RawQuery) -> Answer {
    Parameters::parse(query.as_deref(), &[])?;
    let lines = admitted(&sessions, async |_, cluster| {
        // The rules can be many, so the planner's thread does not copy them.
        let set = cluster.plan(|planner, _| {
            (planner.config().clone(), Arc::clone(planner.rules()), Arc::clone(planner.labels()))
        });
        let (config, rules, labels) = set.await.map_err(|_| ErrorResponse::no_leader(&sessions))?;
        let inputs = DumpedInput::all(config, &rules, &labels);
        let lines: serde_json::Result<Vec<String>> = inputs.iter().map(serde_json::to_string).collect();
        lines.map_err(|error| ErrorResponse::internal(error.to_string()))
    });
    Ok(answer::json(&lines.await?))
}
