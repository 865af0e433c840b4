//! Resource groups, and the configuration of the clients that keep to their limits. These routes answer errors as text.

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::routing::{get, post};
use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode};
use pd_cluster::{LeaderSession, LeaderSessions};
use pd_records::keyspaces;
use pd_records::keyspaces::NO_KEYSPACE_ID;
use pd_records::resource_control::{GroupError, GroupId};
use serde_json::{Map, Value};

use super::resource_group_json::GroupJson;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, json_body};
use crate::{AppRoutes, HttpResult, leading, not_leader, not_written};

const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");

pub fn routes() -> AppRoutes {
    Router::new()
        .route("/resource-manager/api/v1/config/group", post(add).put(modify))
        .route("/resource-manager/api/v1/config/group/{name}", get(group).delete(delete))
        .route("/resource-manager/api/v1/config/groups", get(groups))
        .route("/resource-manager/api/v1/config/controller", get(controller).post(change_controller))
}

async fn groups(State(sessions): State<LeaderSessions>, query: Query) -> HttpResult {
    let session = sessions.serve().await.map_err(|_| not_leader(&sessions))?;
    let keyspace_id = keyspace_id(&session, &query).await?;
    let groups = session.resource_groups.list(keyspace_id).await.map_err(refused)?;
    let with_stats = wants_stats(&query);
    let shown: Vec<GroupJson> = groups.into_iter().map(|group| GroupJson::of(group, with_stats)).collect();
    Ok(json::v2_style(StatusCode::OK, &shown))
}

async fn group(State(sessions): State<LeaderSessions>, Path(name): Path<String>, query: Query) -> HttpResult {
    let session = sessions.serve().await.map_err(|_| not_leader(&sessions))?;
    let id = GroupId { keyspace_id: keyspace_id(&session, &query).await?, name };
    let group = session.resource_groups.get(&id).await.map_err(refused)?;
    Ok(json::v2_style(StatusCode::OK, &GroupJson::of(group, wants_stats(&query))))
}

/// As in tikv/pd, any other value than true means false.
fn wants_stats(query: &Query) -> bool {
    query.flag("with_stats").unwrap_or(false)
}

async fn add(State(sessions): State<LeaderSessions>, body: Bytes) -> HttpResult {
    let asked = json_body::parse::<GroupJson>(&body).map_err(|malformed| wrong(malformed.text))?;
    let session = leading(&sessions).await?;
    session.resource_groups.add(asked.into()).await.map_err(refused)?;
    Ok(text(StatusCode::OK, "Success!"))
}

async fn modify(State(sessions): State<LeaderSessions>, body: Bytes) -> HttpResult {
    let asked = json_body::parse::<GroupJson>(&body).map_err(|malformed| wrong(malformed.text))?;
    let session = leading(&sessions).await?;
    session.resource_groups.modify(asked.into()).await.map_err(refused)?;
    Ok(text(StatusCode::OK, "Success!"))
}

async fn delete(
    State(sessions): State<LeaderSessions>,
    Path(name): Path<String>,
    query: Query,
) -> HttpResult {
    let session = leading(&sessions).await?;
    let id = GroupId { keyspace_id: keyspace_id(&session, &query).await?, name };
    session.resource_groups.delete(&id).await.map_err(refused)?;
    Ok(text(StatusCode::OK, "Success!"))
}

async fn controller(State(sessions): State<LeaderSessions>) -> HttpResult {
    let session = sessions.serve().await.map_err(|_| not_leader(&sessions))?;
    let controller = session.resource_groups.controller().await.map_err(refused)?;
    Ok(json::v2_style(StatusCode::OK, &controller))
}

async fn change_controller(State(sessions): State<LeaderSessions>, body: Bytes) -> HttpResult {
    let changes: Map<String, Value> = json_body::parse(&body).map_err(|malformed| wrong(malformed.text))?;
    let session = leading(&sessions).await?;
    let done = session.resource_groups.change_controller(&changes).await;
    done.map_err(refused)?;
    Ok(text(StatusCode::OK, "Success!"))
}

pub fn wrong(words: impl Into<String>) -> Response<Body> {
    text(StatusCode::BAD_REQUEST, words)
}

/// The keyspace that `keyspace_name` names.
async fn keyspace_id(session: &LeaderSession, query: &Query) -> Result<u32, Response<Body>> {
    keyspace_named(session, &query.text("keyspace_name")).await
}

/// The ID of a keyspace. An empty name stands for clients without a keyspace.
pub async fn keyspace_named(session: &LeaderSession, name: &str) -> Result<u32, Response<Body>> {
    if name.is_empty() {
        return Ok(NO_KEYSPACE_ID);
    }
    let (keys, name) = (session.keys.clone(), name.to_owned());
    let found = session.kv().off_thread(move |kv| Ok(keyspaces::by_name(kv, &keys, &name))).await;
    let keyspace = found.map_err(|error| refused(error.into()))?;
    keyspace.map(|keyspace| keyspace.id).map_err(|error| refused(error.into()))
}

pub fn refused(error: GroupError) -> Response<Body> {
    let words = error.to_string();
    match error {
        GroupError::State(error) => not_written(&error, &words),
        GroupError::NotFound(_) => text(StatusCode::NOT_FOUND, words),
        GroupError::Keyspace(keyspaces::KeyspaceError::NotFound) => text(StatusCode::NOT_FOUND, words),
        GroupError::Reserved | GroupError::Refused(_) => wrong(words),
        GroupError::Keyspace(_) => text(StatusCode::INTERNAL_SERVER_ERROR, words),
    }
}

pub fn text(status: StatusCode, words: impl Into<String>) -> Response<Body> {
    json::with_type(status, TEXT, Body::from(words.into()))
}
