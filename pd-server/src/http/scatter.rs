//! Spreads Regions over the stores, chosen by ID or by key range.

use axum::Router;
use axum::extract::State;
use axum::routing::post;
use bytes::Bytes;
use http::StatusCode;
use scheduler::RegionId;
use serde::{Deserialize, Serialize};

use super::{AppRoutes, HttpResult, bootstrapped, json, json_body, not_leader, region_rank};
use crate::cluster::{CallError, LeaderSessions};

/// How often refused Regions are tried again, unless the request has another number. It takes about 3 s.
const RETRIES_DEFAULT: u64 = 5;

pub fn routes() -> AppRoutes {
    Router::new().route("/pd/api/v1/regions/scatter", post(scatter))
}

#[derive(Deserialize)]
struct ScatterInput {
    #[serde(default)]
    regions_id: Vec<u64>,
    /// In hex, like `end_key`. Used if there are no IDs.
    start_key: Option<String>,
    end_key: Option<String>,
    #[serde(default)]
    group: String,
    retry_limit: Option<u64>,
}

#[derive(Serialize)]
struct ScatterView {
    #[serde(rename = "processed-percentage")]
    processed_percentage: u64,
}

async fn scatter(State(sessions): State<LeaderSessions>, body: Bytes) -> HttpResult {
    let input: ScatterInput =
        json_body::parse(&body).map_err(|malformed| json::bad_request(&malformed.text))?;
    let (_, cluster) = bootstrapped(&sessions).await?;
    let regions: Vec<RegionId> = match (&input.start_key, &input.end_key) {
        _ if !input.regions_id.is_empty() => input.regions_id.iter().copied().map(RegionId).collect(),
        (Some(start), Some(end)) => {
            let (Ok(start), Ok(end)) = (hex::decode(start), hex::decode(end)) else {
                return Err(json::bad_request("start_key and end_key must be in hex format"));
            };
            let found = cluster.regions().scan(&start, &end, region_rank::LIMIT_MAX + 1);
            if found.len() > region_rank::LIMIT_MAX {
                let text = format!("the range has more than {} regions, split it", region_rank::LIMIT_MAX);
                return Err(json::bad_request(&text));
            }
            if found.is_empty() {
                return Err(json::bad_request("there is no region between start_key and end_key"));
            }
            found.iter().map(|region| region.meta.id).collect()
        }
        (_, _) => return Err(json::bad_request("regions_id, or start_key and end_key, are missing")),
    };
    let retries = input.retry_limit.unwrap_or(RETRIES_DEFAULT);
    match cluster.scatter(regions, &input.group, retries, false).await {
        Ok(scattered) => Ok(json::ok(&ScatterView { processed_percentage: scattered.finished_percentage() })),
        Err(CallError::Planner(refusal)) => Err(json::bad_request(refusal.to_string())),
        Err(CallError::Over) => Err(not_leader(&sessions)),
        Err(error) => Err(json::error(StatusCode::SERVICE_UNAVAILABLE, &error.to_string())),
    }
}
