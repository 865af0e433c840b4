//! Spreads Regions over the stores, chosen by ID or by key range.

use axum::body::Body;
use bytes::Bytes;
use http::{Response, StatusCode};
use pd_cluster::{CallError, Cluster};
use pd_front::Need::Operate;
use pd_front::Responder::Leader;
use scheduler::RegionId;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::HttpResult;
use crate::codec::{json, json_body, query};
use crate::routing::{Route, Session, not_leader};

/// How often rejected Regions are tried again, unless the request has another number. It takes about 3 s.
const RETRIES_DEFAULT: u64 = 5;

pub fn routes() -> Vec<Route> {
    vec![Route::post("/pd/api/v1/regions/scatter", Operate, Leader, scatter).label("ScatterRegions")]
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ScatterInput {
    /// The IDs in a request to `regions/scatter`.
    regions_id: Value,
    /// The IDs in a request for the operator `scatter-regions`.
    region_ids: Value,
    /// In hex, like `end_key`. A range takes precedence over IDs, as in tikv/pd.
    start_key: Option<String>,
    end_key: Option<String>,
    group: String,
    retry_limit: Option<f64>,
}

#[derive(Serialize)]
struct ScatterView {
    #[serde(rename = "processed-percentage")]
    processed_percentage: u64,
    /// Only the operator has this field. It is empty on success.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

enum Selection<'a> {
    Ids(Vec<u64>),
    /// The start and end keys in hex.
    Range(&'a str, &'a str),
}

impl Selection<'_> {
    fn regions(self, cluster: &Cluster) -> Result<Vec<RegionId>, String> {
        let (start, end) = match self {
            Selection::Ids(ids) if ids.is_empty() => return Err("the list of region IDs is empty".to_owned()),
            Selection::Ids(ids) => return Ok(ids.into_iter().map(RegionId).collect()),
            Selection::Range(start, end) => (start, end),
        };
        let (Ok(start), Ok(end)) = (hex::decode(start), hex::decode(end)) else {
            return Err("start_key and end_key must be in hex format".to_owned());
        };
        let found = cluster.regions().reported().scan_refs(&start, &end, i32::MAX as usize);
        if found.is_empty() {
            return Err("there is no region between start_key and end_key".to_owned());
        }
        Ok(found.iter().map(|region| region.id()).collect())
    }
}

async fn scatter(session: Session, body: Bytes) -> HttpResult {
    let input: ScatterInput =
        json_body::parse(&body).map_err(|malformed| json::bad_request(&malformed.text))?;
    let selection = match (&input.start_key, &input.end_key, query::whole_numbers(&input.regions_id)) {
        (Some(start), Some(end), _) => Selection::Range(start, end),
        (_, _, Some(ids)) => Selection::Ids(ids),
        _ => {
            return Err(json::bad_request("give either regions_id, a list of IDs, or start_key and end_key"));
        }
    };
    let processed_percentage = run(&session, selection, &input).await?.map_err(json::bad_request)?;
    Ok(json::ok(&ScatterView { processed_percentage, error: None }))
}

/// Serves the operator `scatter-regions`. As in tikv/pd, it requires `region_ids` even with a range, ignores
/// a range with an empty key, and reports a failure in the field `error` of a successful response.
pub async fn create_operators(session: &Session, body: &[u8]) -> HttpResult {
    let input: ScatterInput =
        json_body::parse(body).map_err(|malformed| json::bad_request(&malformed.text))?;
    let ids = query::whole_numbers(&input.region_ids)
        .ok_or_else(|| json::bad_request("region_ids is invalid: it must be a list of IDs"))?;
    let selection = match (&input.start_key, &input.end_key) {
        (Some(start), Some(end)) if !start.is_empty() && !end.is_empty() => Selection::Range(start, end),
        _ => Selection::Ids(ids),
    };
    let (processed_percentage, error) = match run(session, selection, &input).await? {
        Ok(percentage) => (percentage, String::new()),
        Err(error) => (0, error),
    };
    Ok(json::ok(&ScatterView { processed_percentage, error: Some(error) }))
}

/// Returns the percentage of the Regions that were processed. The inner error is a mistake of the caller.
async fn run(
    session: &Session,
    selection: Selection<'_>,
    input: &ScatterInput,
) -> Result<Result<u64, String>, Response<Body>> {
    let cluster = session.bootstrapped()?;
    let regions = match selection.regions(&cluster) {
        Ok(regions) => regions,
        Err(text) => return Ok(Err(text)),
    };
    // The cast saturates, so a negative limit means no retries.
    let retries = input.retry_limit.map_or(RETRIES_DEFAULT, |limit| limit as u64);
    match cluster.scatter(regions, &input.group, retries, false).await {
        Ok(scattered) => Ok(Ok(scattered.finished_percentage())),
        Err(CallError::Planner(refusal)) => Ok(Err(refusal.to_string())),
        Err(CallError::Over) => Err(not_leader()),
        Err(error) => Err(json::error(StatusCode::SERVICE_UNAVAILABLE, &error.to_string())),
    }
}
