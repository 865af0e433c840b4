//! Splits Regions at chosen keys, and waits until the stores have done so.

use std::collections::BTreeSet;

use bytes::Bytes;
use http::StatusCode;
use pd_cluster::{CallError, percentage};
use pd_front::Need::Operate;
use pd_front::Responder::Leader;
use scheduler::Refusal;
use serde::{Deserialize, Serialize};

use crate::HttpResult;
use crate::codec::{json, json_body, query};
use crate::routing::{Route, Session, not_leader};

pub fn routes() -> Vec<Route> {
    vec![Route::post("/pd/api/v1/regions/split", Operate, Leader, split).label("SplitRegions")]
}

#[derive(Deserialize)]
struct SplitInput {
    /// In hex.
    #[serde(default)]
    split_keys: Vec<String>,
}

#[derive(Serialize)]
struct SplitView {
    #[serde(rename = "processed-percentage")]
    processed_percentage: u64,
    #[serde(rename = "regions-id")]
    regions_id: Vec<u64>,
}

async fn split(session: Session, body: Bytes) -> HttpResult {
    let input: SplitInput =
        json_body::parse(&body).map_err(|malformed| json::bad_request(&malformed.text))?;
    if input.split_keys.is_empty() {
        return Err(json::bad_request("split_keys should be provided."));
    }
    let key = |text: &String| query::hex_key(text.as_bytes()).map(Bytes::from);
    let keys: Result<BTreeSet<Bytes>, String> = input.split_keys.iter().map(key).collect();
    let keys = keys.map_err(|error| json::bad_request(format!("split_keys: {error}")))?;
    let cluster = session.bootstrapped()?;
    match cluster.split_at(&keys).await {
        Ok(regions) => Ok(json::ok(&SplitView {
            processed_percentage: percentage(regions.len(), keys.len()),
            regions_id: regions.into_iter().map(|region| region.0).collect(),
        })),
        Err(CallError::Planner(refusal @ Refusal::BadRequest(_))) => {
            Err(json::bad_request(refusal.to_string()))
        }
        Err(CallError::Planner(refusal)) => Err(json::error(StatusCode::CONFLICT, &refusal.to_string())),
        Err(CallError::Over) => Err(not_leader()),
        Err(error) => Err(json::error(StatusCode::SERVICE_UNAVAILABLE, &error.to_string())),
    }
}
