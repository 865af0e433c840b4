//! Resource groups, and the configuration of the clients that keep to their limits. These routes return
//! errors as plain text.

use axum::body::Body;
use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode};
use pd_cluster::LeaderSession;
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_records::keyspaces;
use pd_records::keyspaces::NO_KEYSPACE_ID;
use pd_records::resource_control::{GroupError, GroupId};
use serde_json::{Map, Value};

use super::resource_group_json::GroupJson;
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, json_body};
use crate::routing::{Route, Session, not_written};

const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");

pub fn routes() -> Vec<Route> {
    vec![
        Route::post("/resource-manager/api/v1/config/group", Operate, Leader, add),
        Route::put("/resource-manager/api/v1/config/group", Operate, Leader, modify),
        Route::get("/resource-manager/api/v1/config/group/{name}", Read, Leader, group),
        Route::delete("/resource-manager/api/v1/config/group/{name}", Operate, Leader, delete),
        Route::get("/resource-manager/api/v1/config/groups", Read, Leader, groups),
        Route::get("/resource-manager/api/v1/config/controller", Read, Leader, controller),
        Route::post("/resource-manager/api/v1/config/controller", Operate, Leader, change_controller),
    ]
}

async fn groups(session: Session, query: Query) -> HttpResult {
    let keyspace_id = keyspace_id(&session, &query).await?;
    let groups = session.resource_groups.list(keyspace_id).await.map_err(rejected)?;
    let with_stats = wants_stats(&query);
    let shown: Vec<GroupJson> = groups.into_iter().map(|group| GroupJson::of(group, with_stats)).collect();
    Ok(json::v2_style(StatusCode::OK, &shown))
}

async fn group(session: Session, Path(name): Path<String>, query: Query) -> HttpResult {
    let id = GroupId { keyspace_id: keyspace_id(&session, &query).await?, name };
    let group = session.resource_groups.get(&id).await.map_err(rejected)?;
    Ok(json::v2_style(StatusCode::OK, &GroupJson::of(group, wants_stats(&query))))
}

/// As in tikv/pd, any other value than true means false.
fn wants_stats(query: &Query) -> bool {
    query.flag("with_stats").unwrap_or(false)
}

async fn add(session: Session, body: Bytes) -> HttpResult {
    let asked = json_body::parse::<GroupJson>(&body).map_err(|malformed| wrong(malformed.text))?;
    session.resource_groups.add(asked.into()).await.map_err(rejected)?;
    Ok(text(StatusCode::OK, "Success!"))
}

async fn modify(session: Session, body: Bytes) -> HttpResult {
    let asked = json_body::parse::<GroupJson>(&body).map_err(|malformed| wrong(malformed.text))?;
    session.resource_groups.modify(asked.into()).await.map_err(rejected)?;
    Ok(text(StatusCode::OK, "Success!"))
}

async fn delete(session: Session, Path(name): Path<String>, query: Query) -> HttpResult {
    let id = GroupId { keyspace_id: keyspace_id(&session, &query).await?, name };
    session.resource_groups.delete(&id).await.map_err(rejected)?;
    Ok(text(StatusCode::OK, "Success!"))
}

async fn controller(session: Session) -> HttpResult {
    let controller = session.resource_groups.controller().await.map_err(rejected)?;
    Ok(json::v2_style(StatusCode::OK, &controller))
}

async fn change_controller(session: Session, body: Bytes) -> HttpResult {
    let changes: Map<String, Value> = json_body::parse(&body).map_err(|malformed| wrong(malformed.text))?;
    let done = session.resource_groups.change_controller(&changes).await;
    done.map_err(rejected)?;
    Ok(text(StatusCode::OK, "Success!"))
}

pub fn wrong(words: impl Into<String>) -> Response<Body> {
    text(StatusCode::BAD_REQUEST, words)
}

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
    let keyspace = found.map_err(|error| rejected(error.into()))?;
    keyspace.map(|keyspace| keyspace.id).map_err(|error| rejected(error.into()))
}

pub fn rejected(error: GroupError) -> Response<Body> {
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
