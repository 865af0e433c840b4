//! `GET /pd/api/v2/planner`: what users have set for the planner. `pd-ctl snapshot dump` saves it for the
//! simulator.

use std::sync::Arc;

use api::ApiError;
use axum::extract::RawQuery;
use dashboard::response;
use pd_front::Need::Read;
use pd_front::Responder::Leader;
use scheduler::DumpedInput;

use super::admission::{QUERY_TIMEOUT, admitted_pass};
use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use crate::routing::{Route, Session};

/// Only one dump with more rules of a kind than this is made at a time.
const HUGE_RULES: usize = 10_000;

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
    admitted_pass(&session, QUERY_TIMEOUT, async |cluster, passes| {
        // The rules can be many, so the planner's thread does not copy them.
        let set = cluster.plan(|planner, _| {
            (planner.config().clone(), Arc::clone(planner.rules()), Arc::clone(planner.labels()))
        });
        let (config, rules, labels) = set.await.map_err(|_| ErrorResponse::NotLeader)?;
        // The dump is a copy of all rules.
        let busy =
            |_| ErrorResponse::busy("another very large response is in progress; try again".to_owned());
        let is_huge = rules.len().max(labels.range_count()) > HUGE_RULES;
        let permit =
            is_huge.then(|| session.limits().huge_responses.try_take(1)).transpose().map_err(busy)?;
        let dump = passes.run(move |pass| {
            let (_permit, inputs) = (permit, DumpedInput::all(config, &rules, &labels));
            let lines = inputs.iter().take_while(|_| pass.should_continue()).map(serde_json::to_string);
            let lines: serde_json::Result<Vec<String>> = lines.collect();
            Ok(response::json(&lines.map_err(|error| ErrorResponse::internal(error.to_string()))?))
        });
        dump.await.ok_or_else(ErrorResponse::pass_failed)?
    })
    .await
}
