//! The load of the key space in the last 24 hours.

use std::sync::Arc;

use api::{ApiError, HeatMap};
use axum::extract::{RawQuery, State};
use dashboard::response;
use http::HeaderMap;
use pd_diagnosis::heat_map::{self, HeatQuery, KEPT_MS, MEASURES};
use pd_diagnosis::tables::TableNames;
use pd_front::Need::Read;
use pd_front::Responder::LeaderOrLocal;
use pd_kv::keys::Keys;
use pd_kv::wall_clock::now_ms;
use pd_member::pd::Pd;

use super::admission::read_locally;
use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use crate::routing::Route;

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/heat", Read, LeaderOrLocal, heat).documented(annotation!(heat))]
}

/// A heat map of keys by time, with the ten hottest Regions.
#[utoipa::path(
    get,
    path = "/pd/api/v2/heat",
    tag = "map",
    params(
        ("measure" = Option<String>, Query, description = "`write` (the default), `read` or `queries`"),
        ("since_ms" = Option<u64>, Query, description = "The earliest time; at most 24 h ago, which is the default"),
        ("start" = Option<String>, Query, description = "First key in hex; the start of the key space by default"),
        ("end" = Option<String>, Query, description = "End key in hex, exclusive; the end of the key space by default"),
    ),
    responses(
        (status = 200, description = "The heat map", body = HeatMap),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "The member's disk does not respond", body = ApiError),
    )
)]
async fn heat(
    State(pd): State<Arc<Pd>>,
    State(tables): State<TableNames>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> V2Result {
    let given = Parameters::parse(query.as_deref(), &["measure", "since_ms", "start", "end"])?;
    let named = given.get("measure").unwrap_or("write");
    let measure = input::choose(named, &MEASURES).ok_or_else(|| {
        ErrorResponse::parameter(
            "measure",
            format!("measure is {named:?}, it must be write, read or queries"),
        )
    })?;
    let ((start, end), until_ms) = (given.key_range()?, now_ms());
    let since_ms = given.time_ms("since_ms")?.unwrap_or(0).clamp(until_ms.saturating_sub(KEPT_MS), until_ms);
    let query = HeatQuery { measure, since_ms, until_ms, start, end };
    let map = read_locally(&pd, heat_map::map(&pd.kv, &Keys::new(pd.cluster_id()), &tables, query)).await?;
    Ok(response::packed_json(&map, &headers))
}
