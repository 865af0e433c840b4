//! Limits of keyspaces: the total rate of all resource groups of a keyspace, in request units per second.

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use bytes::Bytes;
use http::StatusCode;
use pd_cluster::LeaderSessions;
use serde::{Deserialize, Serialize};
use serde_json::Number;

use super::resource_groups::{keyspace_named, refused, text, wrong};
use crate::codec::path::Path;
use crate::codec::{json, json_body};
use crate::{AppRoutes, HttpResult, leading, not_leader};

/// The name that stands for clients without a keyspace.
const NO_KEYSPACE: &str = "";

pub fn routes() -> AppRoutes {
    Router::new().route("/resource-manager/api/v1/config/keyspace/service-limit", get(show).post(set)).route(
        "/resource-manager/api/v1/config/keyspace/service-limit/{keyspace_name}",
        get(show_named).post(set_named),
    )
}

#[derive(Deserialize, Serialize)]
struct ServiceLimitJson {
    /// 0 is no limit.
    service_limit: Number,
}

async fn show(State(sessions): State<LeaderSessions>) -> HttpResult {
    limit_of(&sessions, NO_KEYSPACE).await
}

async fn show_named(State(sessions): State<LeaderSessions>, Path(name): Path<String>) -> HttpResult {
    limit_of(&sessions, &name).await
}

async fn set(State(sessions): State<LeaderSessions>, body: Bytes) -> HttpResult {
    change(&sessions, NO_KEYSPACE, &body).await
}

async fn set_named(
    State(sessions): State<LeaderSessions>,
    Path(name): Path<String>,
    body: Bytes,
) -> HttpResult {
    change(&sessions, &name, &body).await
}

async fn limit_of(sessions: &LeaderSessions, keyspace: &str) -> HttpResult {
    let session = sessions.serve().await.map_err(|_| not_leader(sessions))?;
    let keyspace_id = keyspace_named(&session, keyspace).await?;
    let service_limit = session.resource_groups.service_limit(keyspace_id);
    Ok(json::v2_style(StatusCode::OK, &ServiceLimitJson { service_limit }))
}

async fn change(sessions: &LeaderSessions, keyspace: &str, body: &[u8]) -> HttpResult {
    let asked: ServiceLimitJson = json_body::parse(body).map_err(|malformed| wrong(malformed.text))?;
    let session = leading(sessions).await?;
    let keyspace_id = keyspace_named(&session, keyspace).await?;
    let done = session.resource_groups.set_service_limit(keyspace_id, asked.service_limit).await;
    done.map_err(refused)?;
    Ok(text(StatusCode::OK, "Success!"))
}
