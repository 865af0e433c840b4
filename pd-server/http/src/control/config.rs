//! Shows the configuration, and changes it at runtime.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode};
use pd_cluster::{LeaderSession, LeaderSessions};
use pd_front::Need::{Operate, Read};
use pd_front::Responder::{Leader, LeaderOrLocal};
use pd_kv::keys::Keys;
use pd_kv::state::{KeyRange, Kv};
use pd_member::pd::Pd;
use pd_process::logging;
use pd_records::config::{
    Config, ConfigChangeError, Draft, LabelProperty, LogLevel, SettingError, change_controller,
    controller_setting, default_document, process_document, schedule_section, version,
};
use pd_records::resource_control::GroupError;
use prost::Message;
use proto::metapb;
use serde::Serialize;
use serde_json::{Map, Value};
use tracing::info;

use crate::HttpResult;
use crate::codec::query::Query;
use crate::codec::{json, json_body};
use crate::routing::{Route, Session, not_leader, not_written};
use crate::tenant::resource_groups;

/// Header with the name of the caller.
const CALLER: &str = "x-caller-id";
const UPDATED: &str = "The config is updated.";

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/config", Read, LeaderOrLocal, whole).label("GetConfig"),
        Route::post("/pd/api/v1/config", Operate, Leader, change).label("SetConfig"),
        Route::get("/pd/api/v1/config/default", Read, Leader, defaults).label("GetDefaultConfig"),
        Route::get("/pd/api/v1/config/schedule", Read, Leader, schedule).label("GetScheduleConfig"),
        Route::post("/pd/api/v1/config/schedule", Operate, Leader, change_schedule).label("SetScheduleConfig"),
        Route::get("/pd/api/v1/config/replicate", Read, Leader, replication).label("GetReplicationConfig"),
        Route::post("/pd/api/v1/config/replicate", Operate, Leader, change_replication).label("SetReplicationConfig"),
        Route::get("/pd/api/v1/config/pd-server", Read, Leader, pd_server).label("GetPDServerConfig"),
        Route::get("/pd/api/v1/config/cluster-version", Read, Leader, cluster_version).label("GetClusterVersion"),
        Route::post("/pd/api/v1/config/cluster-version", Operate, Leader, change_cluster_version).label("SetClusterVersion"),
        Route::get("/pd/api/v1/config/label-property", Read, Leader, label_properties).label("GetLabelPropertyConfig"),
        Route::post("/pd/api/v1/config/label-property", Operate, Leader, change_label_property).label("SetLabelPropertyConfig"),
        Route::get("/pd/api/v1/config/replication-mode", Read, Leader, replication_mode).label("GetReplicationModeConfig"),
        Route::post("/pd/api/v1/config/replication-mode", Operate, Leader, change_replication_mode).label("SetReplicationModeConfig"),
    ]
}

/// This member's own configuration and the shared one.
async fn whole(State(pd): State<Arc<Pd>>, State(sessions): State<LeaderSessions>) -> Response<Body> {
    let stores = stores(&pd.kv, sessions.current().as_deref()).await;
    let settings = pd.replicated_config.now();
    let mut document = Value::from(process_document(&pd.config, log_level(&pd.config), &settings, &stores));
    document["pd-server"]["dashboard-address"] =
        page_address(&pd, &settings.pd_server.dashboard_address).into();
    json::ok(&document)
}

/// The member that tiup links to. tikv/pd chooses one in the same cases.
fn page_address<'a>(pd: &'a Pd, set: &'a str) -> &'a str {
    if set == "none" || pd.members.list().iter().flat_map(|member| &member.client_urls).any(|url| url == set)
    {
        return set;
    }
    pd.members
        .own()
        .client_urls
        .first()
        .filter(|_| pd.config.dashboard.enabled)
        .map_or("none", String::as_str)
}

async fn defaults() -> Response<Body> {
    json::ok(&default_document())
}

async fn schedule(session: Session) -> HttpResult {
    let stores = stores(session.kv(), Some(&session)).await;
    Ok(json::ok(&schedule_section(&session.replicated_config().now(), &stores)))
}

async fn replication(session: Session) -> Response<Body> {
    json::ok(&session.replicated_config().now().section("replication"))
}

async fn pd_server(session: Session) -> Response<Body> {
    json::ok(&session.replicated_config().now().section("pd-server"))
}

async fn replication_mode(session: Session) -> Response<Body> {
    json::ok(&session.replicated_config().now().section("replication-mode"))
}

async fn cluster_version(session: Session) -> Response<Body> {
    json::ok(&session.replicated_config().now().cluster_version)
}

async fn label_properties(session: Session) -> Response<Body> {
    json::ok(&session.replicated_config().now().label_property.clone().unwrap_or_default())
}

/// Changes settings by name, either all or none. With `ttlSecond` the change is temporary, and 0 ends it.
async fn change(session: Session, query: Query, headers: HeaderMap, body: Bytes) -> HttpResult {
    let items = object(&body).map_err(json::bad_request)?;
    let seconds = match query.text("ttlSecond") {
        text if text.is_empty() => None,
        _ => match query.integer("ttlSecond", 0).map(u64::try_from) {
            Ok(Ok(seconds)) => Some(seconds),
            Ok(Err(_)) => return Err(json::bad_request("ttlSecond should be at least 0")),
            Err(text) => return Err(json::bad_request(&text)),
        },
    };
    if items.is_empty() {
        return Ok(json::ok(&"The input is empty."));
    }
    if let Some(seconds) = seconds {
        let edit = |draft: &mut Draft| change_for(draft, &items, session.ttl_start_ms(), seconds);
        return Ok(respond(configure(&session, &headers, edit).await, UPDATED));
    }
    // The log level belongs to this process and is not replicated. It changes after everything else.
    let (levels, others): (Vec<_>, Vec<_>) = items.iter().partition(|(name, _)| is_log(name));
    // The settings of the resource controller have a record of their own, so they are checked before anything
    // is written.
    let (mut controller, mut replicated) = (Map::new(), Vec::new());
    for (name, value) in others {
        if let Some(setting) = controller_setting(name) {
            controller.insert(setting.to_owned(), value.clone());
        } else {
            replicated.push((name, value));
        }
    }
    change_controller(&mut Map::new(), &controller).map_err(json::bad_request)?;
    let mut level = None;
    for (name, value) in levels {
        match read_level(name, value) {
            Ok(read) => level = Some(read),
            Err(text) => return Err(json::bad_request(&text)),
        }
    }
    if !replicated.is_empty() {
        let edit = |draft: &mut Draft| replicated.iter().try_for_each(|(name, value)| draft.set(name, value));
        let changed = configure(&session, &headers, edit).await;
        if changed.is_err() {
            return Ok(respond(changed, UPDATED));
        }
    }
    if !controller.is_empty() {
        session.resource_groups.change_controller(&controller).await.map_err(|error| match &error {
            // The other settings are already written, so the response must not claim that nothing was done.
            GroupError::State(cause) if cause.is_leadership_lost() && !replicated.is_empty() => not_leader(),
            _ => resource_groups::rejected(error),
        })?;
    }
    if let Some(level) = level {
        logging::set_level(level);
        info!(level = level.name(), "log level changed");
    }
    Ok(json::ok(&UPDATED))
}

async fn change_schedule(session: Session, headers: HeaderMap, body: Bytes) -> HttpResult {
    change_section(&session, &headers, &body, "schedule", UPDATED).await
}

async fn change_replication(session: Session, headers: HeaderMap, body: Bytes) -> HttpResult {
    change_section(&session, &headers, &body, "replication", UPDATED).await
}

async fn change_replication_mode(session: Session, headers: HeaderMap, body: Bytes) -> HttpResult {
    let updated = "The replication mode config is updated.";
    change_section(&session, &headers, &body, "replication-mode", updated).await
}

async fn change_section(
    session: &Session,
    headers: &HeaderMap,
    body: &[u8],
    section: &str,
    updated: &str,
) -> HttpResult {
    let items: Map<String, Value> = json_body::parse(body).map_err(json::bad_body)?;
    let changed = configure(session, headers, |draft| draft.set_section(section, &items)).await;
    Ok(match &changed {
        // For a value of a wrong type, tikv/pd has a separate form of error.
        Err(ConfigChangeError::Refused(rejected @ SettingError::Kind(_))) => {
            json::bad_input(rejected.to_string())
        }
        // tikv/pd responds with this status.
        Err(ConfigChangeError::Refused(rejected @ SettingError::Isolation)) => {
            json::error(StatusCode::INTERNAL_SERVER_ERROR, &rejected.to_string())
        }
        Ok(_) | Err(_) => respond(changed, updated),
    })
}

async fn change_cluster_version(session: Session, headers: HeaderMap, body: Bytes) -> HttpResult {
    let fields: Map<String, Value> = json_body::parse(&body).map_err(json::bad_body)?;
    let text = match json_body::field(&fields, "cluster-version") {
        Some(Value::String(text)) => text,
        Some(other) => return Err(json::bad_input(format!("cluster-version should be text, not {other}"))),
        None => return Err(json::bad_input("not set cluster-version")),
    };
    let version = match version::parse(text) {
        Ok(version) => version,
        // tikv/pd responds with this status.
        Err(error) => {
            let failed = Internal { code: "internal", msg: error.to_string(), data: Map::new() };
            return Err(json::with_status(StatusCode::INTERNAL_SERVER_ERROR, &failed));
        }
    };
    let changed = configure(&session, &headers, |draft| draft.set_cluster_version(&version)).await;
    Ok(respond(changed, "The cluster version is updated."))
}

/// Adds or removes a label property, which gives a label of stores a meaning.
async fn change_label_property(session: Session, headers: HeaderMap, body: Bytes) -> HttpResult {
    let fields: Map<String, Value> = json_body::parse(&body).map_err(json::bad_body)?;
    let mut texts = [("type", ""), ("action", ""), ("label-key", ""), ("label-value", "")];
    for (name, text) in &mut texts {
        match json_body::field(&fields, name) {
            Some(Value::String(given)) if !given.is_empty() => *text = given,
            Some(Value::String(_)) | None => return Err(json::bad_request(format!("{name} is missing"))),
            Some(other) => return Err(json::bad_input(format!("{name} should be text, not {other}"))),
        }
    }
    let [(_, kind), (_, action), (_, key), (_, value)] = texts;
    let label = LabelProperty { key: key.to_owned(), value: value.to_owned() };
    let changed = match input::plain(action).as_str() {
        "set" => configure(&session, &headers, |draft| draft.set_label_property(kind, label.clone())).await,
        "delete" => configure(&session, &headers, |draft| draft.forget_label_property(kind, &label)).await,
        _ => return Err(json::bad_request(format!("unknown action {action}: set and delete are known"))),
    };
    Ok(respond(changed, UPDATED))
}

/// An error in a form that only one route uses.
#[derive(Serialize)]
struct Internal {
    code: &'static str,
    msg: String,
    data: Map<String, Value>,
}

pub fn log_level(config: &Config) -> LogLevel {
    logging::level().unwrap_or(config.log.level)
}

pub async fn configure(
    session: &Session,
    headers: &HeaderMap,
    edit: impl Fn(&mut Draft) -> Result<(), SettingError>,
) -> Result<(), ConfigChangeError> {
    let by = headers.get(CALLER).and_then(|name| name.to_str().ok()).unwrap_or("http");
    session.configure(by, edit).await.map(drop)
}

pub fn respond(changed: Result<(), ConfigChangeError>, updated: &str) -> Response<Body> {
    match changed {
        Ok(()) => json::ok(&updated),
        Err(ConfigChangeError::Refused(refusal)) => json::bad_request(refusal.to_string()),
        Err(ref error @ ConfigChangeError::Write(ref failed)) => not_written(failed, &error.to_string()),
        Err(error @ ConfigChangeError::Contended) => {
            json::error(StatusCode::SERVICE_UNAVAILABLE, &error.to_string())
        }
    }
}

fn change_for(
    draft: &mut Draft,
    items: &Map<String, Value>,
    start_ms: u64,
    seconds: u64,
) -> Result<(), SettingError> {
    let until_ms = start_ms.saturating_add(seconds.saturating_mul(1_000));
    items.iter().try_for_each(|(name, value)| {
        if seconds == 0 { draft.end_temporary(name) } else { draft.set_until(name, value, until_ms) }
    })
}

/// Reads a body with settings. `null` means none, as in tikv/pd.
fn object(body: &[u8]) -> Result<Map<String, Value>, String> {
    match json_body::parse(body).map_err(|malformed| malformed.text)? {
        Value::Object(items) => Ok(items),
        Value::Null => Ok(Map::new()),
        other => {
            let kind = match other {
                Value::Array(_) => "array",
                Value::String(_) => "string",
                Value::Number(_) => "number",
                Value::Bool(_) | Value::Null | Value::Object(_) => "bool",
            };
            Err(format!("json: cannot unmarshal {kind} into Go value of type map[string]interface {{}}"))
        }
    }
}

fn is_log(name: &str) -> bool {
    let name = input::plain(name);
    name == "level" || name == "log" || name.starts_with("log.")
}

fn read_level(name: &str, value: &Value) -> Result<LogLevel, String> {
    if !matches!(input::plain(name).as_str(), "log.level" | "level") {
        return Err("only support changing log level".to_owned());
    }
    let text = value.as_str().ok_or_else(|| format!("input value {value} is illegal"))?;
    LogLevel::parse(text).ok_or_else(|| format!("log level {text} is illegal"))
}

/// The stores that are not removed. Each is shown with its limit.
async fn stores(kv: &Kv, session: Option<&LeaderSession>) -> Vec<u64> {
    if let Some(cluster) = session.and_then(|session| session.cluster().ok()) {
        return cluster.stores().present();
    }
    let keys = Keys::new(kv.cluster_id().unwrap_or(0));
    let read = move |kv: &Kv| kv.range(&KeyRange::between(keys.stores(), keys.stores_end()), 0, None);
    let id = |kv: pd_kv::state::KeyValue| {
        let store = metapb::Store::decode(kv.value).ok()?;
        (store.state() != metapb::StoreState::Tombstone).then_some(store.id)
    };
    // Without a readable state nothing else works either, so the limits are then omitted.
    let found = kv.off_thread(read).await;
    found.map(|found| found.kvs.into_iter().filter_map(id).collect()).unwrap_or_default()
}
