//! The requests of `pd-ctl hand-back` and `pd-ctl adopt` to this group.

use std::sync::Arc;

use api::{ApiError, HandBack, HandBackRequest};
use axum::extract::{RawQuery, State};
use bytes::Bytes;
use dashboard::response;
use pd_front::Need::{Admin, Read};
use pd_front::Responder::{Leader, Local};
use pd_member::hand_back::{self, RetireError};
use pd_member::pd::Pd;
use pd_records::config::ServerUrl;

use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use crate::codec::{json, json_body};
use crate::routing::{Route, Session};

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v2/hand-back", Read, Local, state).documented(annotation!(state)),
        Route::post("/pd/api/v2/hand-back", Admin, Leader, retire)
            .moves_leadership()
            .documented(annotation!(retire)),
        Route::post("/pd/api/v2/switch/accept-loss", Admin, Local, accept_loss)
            .documented(annotation!(accept_loss)),
    ]
}

/// Whether this group can hand its cluster back to a tikv/pd, or has done so. Each member responds for
/// itself.
#[utoipa::path(
    get,
    path = "/pd/api/v2/hand-back",
    tag = "hand-back",
    responses(
        (status = 200, description = "What this member knows", body = HandBack),
        (status = 400, description = "A parameter is unknown", body = ApiError),
        (status = 503, description = "This member has no cluster yet", body = ApiError),
    )
)]
async fn state(State(pd): State<Arc<Pd>>, RawQuery(query): RawQuery) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    Ok(response::json(&read(&pd).await?))
}

async fn read(pd: &Arc<Pd>) -> Result<HandBack, ErrorResponse> {
    let state = hand_back::state(pd).await.map_err(|error| ErrorResponse::internal(error.to_string()))?;
    state.ok_or_else(ErrorResponse::not_bootstrapped)
}

/// Stops this group for good. The cluster then has no PD until a tikv/pd has received its records, so use
/// `pd-ctl hand-back`.
#[utoipa::path(
    post,
    path = "/pd/api/v2/hand-back",
    tag = "hand-back",
    request_body = HandBackRequest,
    responses(
        (status = 200, description = "The group has stopped"),
        (status = 400, description = "A field is invalid, so nothing was changed", body = ApiError),
        (status = 403, description = "The request comes from a web page, which may only read", body = ApiError),
        (status = 409, description = "Something prevents a hand-back", body = ApiError),
        (status = 503, description = "No leader, or a concurrent change of keyspaces, rules or settings", body = ApiError),
    )
)]
async fn retire(
    session: Session,
    State(pd): State<Arc<Pd>>,
    RawQuery(query): RawQuery,
    body: Bytes,
) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    let request: HandBackRequest =
        json_body::parse(&body).map_err(|malformed| ErrorResponse::parameter("body", malformed.text))?;
    if request.cluster_id != session.cluster_id.to_string() {
        return Err(ErrorResponse::parameter(
            "cluster_id",
            format!("this group has cluster {}", session.cluster_id),
        ));
    }
    for url in request.to.iter().flat_map(|member| &member.client_urls) {
        ServerUrl::parse(url).map_err(|reason| ErrorResponse::parameter("to", reason))?;
    }
    for url in &request.urls {
        ServerUrl::parse(url).map_err(|reason| ErrorResponse::parameter("urls", reason))?;
    }
    if let Some(obstacle) = read(&pd).await?.obstacles.into_iter().next() {
        return Err(ErrorResponse::not_possible(obstacle));
    }
    match hand_back::retire(&pd, &session.writer, request).await {
        Ok(()) => Ok(json::empty()),
        Err(RetireError::NotPossible(reason)) => Err(ErrorResponse::not_possible(reason)),
        Err(RetireError::State(error)) if error.is_leadership_lost() => Err(ErrorResponse::NotLeader),
        Err(error) => Err(ErrorResponse::busy(error.to_string())),
    }
}

/// Lets a switch that reports `SWITCH_BLOCKED` go on without the last writes to the etcd of tikv/pd. Send it
/// to the member that reports this.
#[utoipa::path(
    post,
    path = "/pd/api/v2/switch/accept-loss",
    tag = "hand-back",
    responses(
        (status = 200, description = "The member goes on"),
        (status = 400, description = "A parameter is unknown", body = ApiError),
        (status = 403, description = "The request comes from a web page, which may only read", body = ApiError),
        (status = 409, description = "This member does not wait for that etcd, or an old member still has the writes", body = ApiError),
    )
)]
async fn accept_loss(State(pd): State<Arc<Pd>>, RawQuery(query): RawQuery) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    pd.migration.accept_loss().map_err(ErrorResponse::not_possible)?;
    Ok(json::empty())
}
