//! Keyspaces: list, read, create and change.

use std::collections::BTreeMap;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::routing::{get, patch, post, put};
use bytes::Bytes;
use http::{Response, StatusCode};
use pd_cluster::{CallError, KeyspaceCreationError, LeaderSessions};
use pd_records::keyspaces::{KEYSPACES_MAX, Keyspace, KeyspaceError, KeyspaceRef, KeyspaceState};
use serde::{Deserialize, Serialize};

use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, json_body, query};
use crate::routing::leader_connection;
use crate::{AppRoutes, HttpResult, bootstrapped, not_leader};

pub fn routes() -> AppRoutes {
    Router::new()
        .route("/pd/api/v2/keyspaces", get(list).post(create))
        .route("/pd/api/v2/keyspaces/id", post(create_with_id).get(named_id))
        .route("/pd/api/v2/keyspaces/{name}", get(by_name))
        .route("/pd/api/v2/keyspaces/id/{id}", get(by_id))
        .route("/pd/api/v2/keyspaces/{name}/config", patch(configure))
        .route("/pd/api/v2/keyspaces/{name}/state", put(move_to))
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

async fn list(State(sessions): State<LeaderSessions>, query: Query) -> HttpResult {
    let start = match query.text("page_token") {
        token if token.is_empty() => 0,
        token => u32::try_from(query::id(&token).map_err(wrong)?)
            .map_err(|_| wrong(format!("page_token {token} is too large for a keyspace ID")))?,
    };
    let limit = match usize::try_from(query.integer("limit", 0).map_err(wrong)?) {
        Ok(0) | Err(_) => KEYSPACES_MAX,
        Ok(limit) => KEYSPACES_MAX.min(limit),
    };
    let (session, _) = bootstrapped(&sessions).await?;
    let mut found =
        session.keyspaces().list(start, limit + 1).await.map_err(|error| refused(&sessions, &error))?;
    let next = if found.len() > limit { found.pop() } else { None };
    Ok(json::v2_style(
        StatusCode::OK,
        &Page {
            keyspaces: found.into_iter().map(KeyspaceView::from).collect(),
            next_page_token: next.map_or(String::new(), |next| next.id.to_string()),
        },
    ))
}

async fn by_name(State(sessions): State<LeaderSessions>, Path(name): Path<String>) -> HttpResult {
    one(&sessions, KeyspaceRef::Name(name)).await
}

/// A keyspace can have the name `id`.
async fn named_id(State(sessions): State<LeaderSessions>) -> HttpResult {
    one(&sessions, KeyspaceRef::Name("id".to_owned())).await
}

async fn by_id(State(sessions): State<LeaderSessions>, Path(id): Path<String>) -> HttpResult {
    let Some(id) = query::id(&id).ok().and_then(|id| u32::try_from(id).ok()) else {
        return Err(wrong("invalid keyspace id".to_owned()));
    };
    one(&sessions, KeyspaceRef::Id(id)).await
}

async fn one(sessions: &LeaderSessions, keyspace: KeyspaceRef) -> HttpResult {
    let (session, _) = bootstrapped(sessions).await?;
    Ok(shown(sessions, session.keyspaces().find(keyspace).await))
}

#[derive(Deserialize)]
struct CreateBody {
    #[serde(default)]
    name: String,
    #[serde(default)]
    config: BTreeMap<String, String>,
}

async fn create(State(sessions): State<LeaderSessions>, body: Bytes) -> HttpResult {
    let body: CreateBody = json_body::parse(&body).map_err(|malformed| wrong(malformed.text))?;
    created(&sessions, None, body).await
}

#[derive(Deserialize)]
struct ChosenId {
    #[serde(default)]
    id: Option<u32>,
}

async fn create_with_id(State(sessions): State<LeaderSessions>, body: Bytes) -> HttpResult {
    let ChosenId { id } = json_body::parse(&body).map_err(|malformed| wrong(malformed.text))?;
    if id.is_none() {
        return Err(wrong("keyspace id is empty".to_owned()));
    }
    let body: CreateBody = json_body::parse(&body).map_err(|malformed| wrong(malformed.text))?;
    created(&sessions, id, body).await
}

async fn created(sessions: &LeaderSessions, id: Option<u32>, body: CreateBody) -> HttpResult {
    let CreateBody { name, config } = body;
    let (session, _) = bootstrapped(sessions).await?;
    match session.create_keyspace(id, name, config).await {
        Ok(keyspace) => Ok(shown(sessions, Ok(keyspace))),
        Err(KeyspaceCreationError::Keyspace(error)) => Err(refused(sessions, &error)),
        Err(KeyspaceCreationError::Call(CallError::Over)) => Err(not_leader(sessions)),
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

async fn configure(
    State(sessions): State<LeaderSessions>,
    Path(name): Path<String>,
    body: Bytes,
) -> HttpResult {
    let ConfigBody { config, preconditions } =
        json_body::parse(&body).map_err(|malformed| wrong(malformed.text))?;
    let (session, _) = bootstrapped(&sessions).await?;
    let edit = |keyspace: &mut Keyspace| keyspace.configure(&config, &preconditions);
    Ok(shown(&sessions, session.keyspaces().change(KeyspaceRef::Name(name), edit).await))
}

#[derive(Deserialize)]
struct StateBody {
    #[serde(default)]
    state: String,
}

async fn move_to(
    State(sessions): State<LeaderSessions>,
    Path(name): Path<String>,
    body: Bytes,
) -> HttpResult {
    let StateBody { state } = json_body::parse(&body).map_err(|malformed| wrong(malformed.text))?;
    let Some(to) = KeyspaceState::of_name(&state) else {
        let shown: String = state.chars().take(32).collect();
        let text = format!("unknown target state: {shown}, it is ENABLED, DISABLED, ARCHIVED or TOMBSTONE");
        return Err(wrong(text));
    };
    let (session, _) = bootstrapped(&sessions).await?;
    Ok(shown(&sessions, session.move_keyspace(KeyspaceRef::Name(name), to).await))
}

fn wrong(text: String) -> Response<Body> {
    json::v2_style(StatusCode::BAD_REQUEST, &text)
}

fn shown(sessions: &LeaderSessions, keyspace: Result<Keyspace, KeyspaceError>) -> Response<Body> {
    match keyspace {
        Ok(keyspace) => json::v2_style(StatusCode::OK, &KeyspaceView::from(keyspace)),
        Err(error) => refused(sessions, &error),
    }
}

fn refused(sessions: &LeaderSessions, error: &KeyspaceError) -> Response<Body> {
    let status = match error {
        KeyspaceError::Kv(error) if error.is_leadership_lost() => {
            return leader_connection::nothing_done(not_leader(sessions));
        }
        KeyspaceError::Kv(_) => StatusCode::SERVICE_UNAVAILABLE,
        KeyspaceError::Precondition(_) | KeyspaceError::Contended => StatusCode::CONFLICT,
        // Tools know these from tikv/pd.
        KeyspaceError::NotFound
        | KeyspaceError::Exists
        | KeyspaceError::BadName(_)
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
