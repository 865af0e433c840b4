//! Keyspaces: list, read, create and change.

use std::collections::BTreeMap;

use axum::body::Body;
use bytes::Bytes;
use http::{Response, StatusCode};
use pd_cluster::{CallError, KeyspaceCreationError};
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_records::keyspaces::{KEYSPACES_MAX, Keyspace, KeyspaceError, KeyspaceRef, KeyspaceState};
use serde::{Deserialize, Serialize};

use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, json_body, query};
use crate::routing::{Route, Session, not_leader, nothing_done};

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v2/keyspaces", Read, Leader, list).bulk(),
        Route::post("/pd/api/v2/keyspaces", Operate, Leader, create),
        Route::post("/pd/api/v2/keyspaces/id", Operate, Leader, create_with_id),
        Route::get("/pd/api/v2/keyspaces/id", Read, Leader, named_id),
        Route::get("/pd/api/v2/keyspaces/{name}", Read, Leader, by_name),
        Route::get("/pd/api/v2/keyspaces/id/{id}", Read, Leader, by_id),
        Route::patch("/pd/api/v2/keyspaces/{name}/config", Operate, Leader, configure),
        Route::put("/pd/api/v2/keyspaces/{name}/state", Operate, Leader, move_to),
    ]
}

#[derive(Serialize)]
struct KeyspaceView {
    id: u32,
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    state: String,
    #[serde(skip_serializing_if = "is_zero")]
    created_at: i64,
    #[serde(skip_serializing_if = "is_zero")]
    state_changed_at: i64,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    config: BTreeMap<String, String>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &i64) -> bool {
    *number == 0
}

impl From<Keyspace> for KeyspaceView {
    fn from(keyspace: Keyspace) -> Self {
        let Keyspace { id, name, state, created_at_s, state_changed_at_s, config } = keyspace;
        Self {
            id,
            name,
            state: state.to_string(),
            created_at: created_at_s,
            state_changed_at: state_changed_at_s,
            config,
        }
    }
}

#[derive(Serialize)]
struct Page {
    keyspaces: Vec<KeyspaceView>,
    /// The ID from which the next page starts. Empty after the last page.
    next_page_token: String,
}

async fn list(session: Session, query: Query) -> HttpResult {
    let start = match query.text("page_token") {
        token if token.is_empty() => 0,
        token => u32::try_from(query::id(&token).map_err(wrong)?)
            .map_err(|_| wrong(format!("page_token {token} is too large for a keyspace ID")))?,
    };
    let limit = match usize::try_from(query.integer("limit", 0).map_err(wrong)?) {
        Ok(0) | Err(_) => KEYSPACES_MAX,
        Ok(limit) => KEYSPACES_MAX.min(limit),
    };
    session.bootstrapped()?;
    let mut found = session.keyspaces().list(start, limit + 1).await.map_err(|error| rejected(&error))?;
    let next = if found.len() > limit { found.pop() } else { None };
    Ok(json::v2_style(
        StatusCode::OK,
        &Page {
            keyspaces: found.into_iter().map(KeyspaceView::from).collect(),
            next_page_token: next.map_or(String::new(), |next| next.id.to_string()),
        },
    ))
}

async fn by_name(session: Session, Path(name): Path<String>) -> HttpResult {
    one(&session, KeyspaceRef::Name(name)).await
}

/// A keyspace can have the name `id`.
async fn named_id(session: Session) -> HttpResult {
    one(&session, KeyspaceRef::Name("id".to_owned())).await
}

async fn by_id(session: Session, Path(id): Path<String>) -> HttpResult {
    let Some(id) = query::id(&id).ok().and_then(|id| u32::try_from(id).ok()) else {
        return Err(wrong("invalid keyspace id".to_owned()));
    };
    one(&session, KeyspaceRef::Id(id)).await
}

async fn one(session: &Session, keyspace: KeyspaceRef) -> HttpResult {
    session.bootstrapped()?;
    Ok(shown(session.keyspaces().find(keyspace).await))
}

#[derive(Deserialize)]
struct CreateBody {
    #[serde(default)]
    name: String,
    #[serde(default)]
    config: BTreeMap<String, String>,
}

async fn create(session: Session, body: Bytes) -> HttpResult {
    let body: CreateBody = json_body::parse(&body).map_err(|malformed| wrong(malformed.text))?;
    created(&session, None, body).await
}

#[derive(Deserialize)]
struct ChosenId {
    #[serde(default)]
    id: Option<u32>,
}

async fn create_with_id(session: Session, body: Bytes) -> HttpResult {
    let ChosenId { id } = json_body::parse(&body).map_err(|malformed| wrong(malformed.text))?;
    if id.is_none() {
        return Err(wrong("keyspace id is empty".to_owned()));
    }
    let body: CreateBody = json_body::parse(&body).map_err(|malformed| wrong(malformed.text))?;
    created(&session, id, body).await
}

async fn created(session: &Session, id: Option<u32>, body: CreateBody) -> HttpResult {
    let CreateBody { name, config } = body;
    session.bootstrapped()?;
    match session.create_keyspace(id, name, config).await {
        Ok(keyspace) => Ok(shown(Ok(keyspace))),
        Err(KeyspaceCreationError::Keyspace(error)) => Err(rejected(&error)),
        Err(KeyspaceCreationError::Call(CallError::Over)) => Err(not_leader()),
        Err(error @ (KeyspaceCreationError::Halted | KeyspaceCreationError::Recovering)) => {
            Err(json::v2_style(StatusCode::CONFLICT, &error.to_string()))
        }
        Err(error) => Err(json::v2_style(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string())),
    }
}

#[derive(Deserialize)]
struct ConfigBody {
    /// `null` removes a setting.
    #[serde(default)]
    config: BTreeMap<String, Option<String>>,
    /// `null` means that a setting must not exist.
    #[serde(default)]
    preconditions: BTreeMap<String, Option<String>>,
}

async fn configure(session: Session, Path(name): Path<String>, body: Bytes) -> HttpResult {
    let ConfigBody { config, preconditions } =
        json_body::parse(&body).map_err(|malformed| wrong(malformed.text))?;
    session.bootstrapped()?;
    let edit = |keyspace: &mut Keyspace| keyspace.configure(&config, &preconditions);
    Ok(shown(session.keyspaces().change(KeyspaceRef::Name(name), edit).await))
}

#[derive(Deserialize)]
struct StateBody {
    #[serde(default)]
    state: String,
}

async fn move_to(session: Session, Path(name): Path<String>, body: Bytes) -> HttpResult {
    let StateBody { state } = json_body::parse(&body).map_err(|malformed| wrong(malformed.text))?;
    let Some(to) = KeyspaceState::of_name(&state) else {
        let shown: String = state.chars().take(32).collect();
        let text = format!("unknown target state: {shown}, it is ENABLED, DISABLED, ARCHIVED or TOMBSTONE");
        return Err(wrong(text));
    };
    session.bootstrapped()?;
    Ok(shown(session.move_keyspace(KeyspaceRef::Name(name), to).await))
}

fn wrong(text: String) -> Response<Body> {
    json::v2_style(StatusCode::BAD_REQUEST, &text)
}

fn shown(keyspace: Result<Keyspace, KeyspaceError>) -> Response<Body> {
    match keyspace {
        Ok(keyspace) => json::v2_style(StatusCode::OK, &KeyspaceView::from(keyspace)),
        Err(error) => rejected(&error),
    }
}

fn rejected(error: &KeyspaceError) -> Response<Body> {
    let status = match error {
        KeyspaceError::Kv(error) if error.is_leadership_lost() => {
            return nothing_done();
        }
        KeyspaceError::Kv(_) => StatusCode::SERVICE_UNAVAILABLE,
        KeyspaceError::Precondition(_) | KeyspaceError::Contended => StatusCode::CONFLICT,
        // Tools know these from tikv/pd.
        KeyspaceError::NotFound
        | KeyspaceError::Exists
        | KeyspaceError::BadName(_)
        | KeyspaceError::LongName(_)
        | KeyspaceError::State { .. }
        | KeyspaceError::Broken { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        KeyspaceError::BadId(_)
        | KeyspaceError::Default
        | KeyspaceError::Frozen(_)
        | KeyspaceError::Fixed(_)
        | KeyspaceError::LongConfig { .. }
        | KeyspaceError::TooMany
        | KeyspaceError::NoIds => StatusCode::BAD_REQUEST,
    };
    json::v2_style(status, &error.to_string())
}
