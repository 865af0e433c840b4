//! The events of the last 30 days. Every member has them, so they can be read even without a leader.

use api::{ApiError, EventList};
use axum::extract::{FromRequestParts, RawQuery, State};
use dashboard::response;
use http::request::Parts;
use pd_app::AppState;
use pd_diagnosis::events::{self, EventQuery};
use pd_front::Need::Read;
use pd_front::Responder::LeaderOrLocal;
use pd_kv::keys::Keys;
use pd_kv::wall_clock::now_ms;

use super::admission::read_locally;
use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::{self, Parameters};
use crate::routing::{Route, Session};

const LIMIT: usize = 1_000;
const LIMIT_MAX: usize = 5_000;
const DAY_MS: u64 = 86_400_000;

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/events", Read, LeaderOrLocal, list).documented(annotation!(list))]
}

/// Health checks that began or ended, changes of leader, members, stores and configuration, and sums of
/// operators.
#[utoipa::path(
    get,
    path = "/pd/api/v2/events",
    operation_id = "events",
    tag = "health",
    params(
        ("since_ms" = Option<u64>, Query, description = "The earliest time; 24 h ago by default"),
        ("until_ms" = Option<u64>, Query, description = "Only events before this time"),
        ("store" = Option<String>, Query, description = "Only events of these stores: `4`, `4,7` or `zone=z1`"),
        ("operators" = Option<u64>, Query, minimum = 0, maximum = 1, description = "0 leaves out the sums of operators"),
        ("limit" = Option<usize>, Query, minimum = 1, maximum = 5000, description = "Most events, 1,000 by default; the newest are returned"),
    ),
    responses(
        (status = 200, description = "The events, oldest first", body = EventList),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "The member's disk does not respond, or a selector has found no leader", body = ApiError),
    )
)]
async fn list(State(app): State<AppState>, RawQuery(query): RawQuery, mut request: Parts) -> V2Result {
    let given =
        Parameters::parse(query.as_deref(), &["since_ms", "until_ms", "store", "operators", "limit"])?;
    let stores = match given.get("store").filter(|text| parameters::is_selector(text)) {
        Some(selector) => {
            let no_leader =
                |_| ErrorResponse::busy("a selector needs a leader; give one store ID".to_owned());
            let session = Session::from_request_parts(&mut request, &app).await.map_err(no_leader)?;
            let cluster = session.cluster().map_err(|_| ErrorResponse::not_bootstrapped())?;
            parameters::stores("store", selector, &cluster)?
        }
        // One ID needs no leader, and may be that of a store that was removed.
        None => given.integer("store", 1, i64::MAX as usize)?.into_iter().map(|id| id as u64).collect(),
    };
    let (pd, as_of_ms) = (&app.pd, now_ms());
    let query = EventQuery {
        since_ms: given.time_ms("since_ms")?.unwrap_or(as_of_ms.saturating_sub(DAY_MS)),
        until_ms: given.time_ms("until_ms")?.unwrap_or(u64::MAX),
        stores,
        with_operators: given.integer("operators", 0, 1)? != Some(0),
        limit: given.integer("limit", 1, LIMIT_MAX)?.unwrap_or(LIMIT),
    };
    let keys = Keys::new(pd.cluster_id());
    let (events, more) = read_locally(pd, events::list(&pd.kv, &keys, pd.limits.passes(), query)).await?;
    Ok(response::packed_json(
        &EventList { as_of_ms, from: pd.members.own().name.clone(), events, more },
        &request.headers,
    ))
}
