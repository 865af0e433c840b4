//! Stores: show, remove, restore and label them, and delete tombstones. Weights and limits are in
//! `store_limits`.

use std::collections::BTreeMap;

use axum::body::Body;
use bytes::Bytes;
use http::{Response, StatusCode};
use pd_cluster::{CallError, Cluster, LABELS_MAX, LabelChange, StoreRecord, StoreRefusal};
use pd_front::Need::{Admin, Operate, Read};
use pd_front::Responder::Leader;
use pd_records::author::Author;
use pd_records::config::label;
use proto::metapb;
use proto::metapb::{NodeState, StoreState};
use scheduler::{DISCONNECTED_MS, StoreHealth, StoreSummary};
use serde::Serialize;
use serde_json::{Map, Value};

use super::store_view::{StoreView, state_name, view};
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, json_body, query};
use crate::routing::{Route, Session, not_leader, not_written};

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/stores", Read, Leader, stores).bulk().label("GetAllStores"),
        Route::get("/pd/api/v1/stores/check", Read, Leader, check).bulk().label("GetStoresByState"),
        Route::delete("/pd/api/v1/stores/remove-tombstone", Admin, Leader, remove_tombstone).label("RemoveTombStone"),
        Route::get("/pd/api/v1/store/{id}", Read, Leader, store).label("GetStore"),
        Route::delete("/pd/api/v1/store/{id}", Admin, Leader, remove).label("DeleteStore"),
        Route::post("/pd/api/v1/store/{id}/state", Admin, Leader, set_state).label("SetStoreState"),
        Route::post("/pd/api/v1/store/{id}/label", Operate, Leader, set_labels).label("SetStoreLabel"),
        Route::delete("/pd/api/v1/store/{id}/label", Operate, Leader, delete_label).label("DeleteStoreLabel"),
    ]
}

#[derive(Serialize)]
struct StoresView {
    count: usize,
    stores: Vec<StoreView>,
}

/// The stores that `wanted` selects, by ID.
pub async fn show(
    session: &Session,
    wanted: impl Fn(&StoreRecord, Option<&StoreSummary>) -> bool,
) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let Ok(summaries) = summaries(&cluster).await else { return Err(not_leader()) };
    let table = cluster.stores();
    let known = table.table.values().map(|record| (record, summaries.get(&record.meta.id)));
    let shown = known.filter(|(record, summary)| wanted(record, *summary));
    let stores: Vec<StoreView> = shown.map(|(record, summary)| view(record, summary)).collect();
    Ok(json::ok(&StoresView { count: stores.len(), stores }))
}

/// Stores in the given states (`state=0`, `1`, `2`, can be repeated). By default, all stores that are not
/// removed.
async fn stores(session: Session, query: Query) -> HttpResult {
    let mut states = Vec::new();
    for value in query.all("state") {
        match query::integer(&String::from_utf8_lossy(value)) {
            Ok(state) if i32::try_from(state).is_ok_and(|state| StoreState::try_from(state).is_ok()) => {
                states.push(state);
            }
            Ok(state) => {
                let text = format!("unknown StoreState: {state}; use 0 (Up), 1 (Offline) or 2 (Tombstone)");
                return Err(json::bad_request(text));
            }
            Err(text) => return Err(json::error(StatusCode::INTERNAL_SERVER_ERROR, &text)),
        }
    }
    if states.is_empty() {
        states = vec![i64::from(i32::from(StoreState::Up)), i64::from(i32::from(StoreState::Offline))];
    }
    show(&session, |record, _| states.contains(&i64::from(record.meta.state))).await
}

/// How a state selects stores.
#[derive(Clone, Copy)]
enum StoreFilter {
    /// By the state that PD decided.
    Decided(&'static [NodeState]),
    /// By the health of a store that should be up.
    Alive(&'static str),
}

/// The state names of `stores/check`.
const CHECKED: [(&str, StoreFilter); 9] = [
    ("Up", StoreFilter::Alive("Up")),
    ("Preparing", StoreFilter::Decided(&[NodeState::Preparing])),
    ("Serving", StoreFilter::Decided(&[NodeState::Serving])),
    ("Offline", StoreFilter::Decided(&[NodeState::Removing])),
    ("Removing", StoreFilter::Decided(&[NodeState::Removing])),
    ("Tombstone", StoreFilter::Decided(&[NodeState::Removed])),
    ("Removed", StoreFilter::Decided(&[NodeState::Removed])),
    ("Disconnected", StoreFilter::Alive("Disconnected")),
    ("Down", StoreFilter::Alive("Down")),
];

/// Stores in the states with the given names. By default, all stores, including tombstones.
async fn check(session: Session, query: Query) -> HttpResult {
    let mut wanted = Vec::new();
    for value in query.all("state").filter(|value| !value.is_empty()) {
        let name = String::from_utf8_lossy(value);
        match input::choose(&name, &CHECKED) {
            Some(state) => wanted.push(state),
            None => return Err(json::bad_request(format!("unknown StoreState: {name}"))),
        }
    }
    show(&session, |record, summary| {
        wanted.is_empty()
            || wanted.iter().any(|wanted| match wanted {
                StoreFilter::Decided(states) => states.contains(&record.meta.node_state()),
                StoreFilter::Alive(name) => state_name(&record.meta, summary) == *name,
            })
    })
    .await
}

async fn store(session: Session, Path(id): Path<String>) -> HttpResult {
    let id = query::id(&id).map_err(json::bad_input)?;
    let cluster = session.bootstrapped()?;
    let stores = cluster.stores();
    let Some(record) = stores.table.get(&id) else {
        return Err(rejected(&CallError::Store(StoreRefusal::NotFound(id))));
    };
    let Ok(summary) = cluster.summary(id).await else { return Err(not_leader()) };
    Ok(json::ok(&view(record, summary.as_ref())))
}

/// Starts the removal of a store. With `force`, its data counts as lost for good. `if-silent` then rejects a
/// store that may be alive.
async fn remove(session: Session, Path(id): Path<String>, query: Query, author: Author) -> HttpResult {
    let id = query::id(&id).map_err(json::bad_input)?;
    // "Destroyed" cannot be undone, so a value that is not understood is an error.
    let destroyed = query.flag("force").map_err(json::bad_request)?;
    let if_silent = query.flag("if-silent").map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    if destroyed && if_silent {
        let Ok(summaries) = summaries(&cluster).await else { return Err(not_leader()) };
        let health = summaries.get(&id).map(|summary| summary.health);
        if health.is_some_and(StoreHealth::sends_heartbeats) {
            let text = format!(
                "store {id} is not lost: it sent a heartbeat within the last {} s",
                DISCONNECTED_MS / 1_000
            );
            return Err(json::bad_request(text));
        }
        if health.is_some_and(StoreHealth::is_awaited) {
            let text = format!(
                "PD has just got another leader, which does not know yet whether store {id} is alive; try again in a minute"
            );
            return Err(json::bad_request(text));
        }
    }
    cluster.remove_store(id, destroyed, author).await.map_err(|error| rejected(&error))?;
    Ok(json::ok(&"The store is set as Offline."))
}

/// The states that can be set. `true` means that the store should serve.
const SETTABLE: [(&str, bool); 2] = [("Up", true), ("Offline", false)];

/// Starts the removal of a store (`state=Offline`) or cancels it (`state=Up`).
async fn set_state(session: Session, Path(id): Path<String>, query: Query, author: Author) -> HttpResult {
    let id = query::id(&id).map_err(json::bad_input)?;
    let state = query.text("state");
    let Some(serves) = input::choose(&state, &SETTABLE) else {
        return Err(json::bad_request(format!("invalid state {state}")));
    };
    let cluster = session.bootstrapped()?;
    let done = if serves {
        cluster.back_up_store(id, author).await
    } else {
        cluster.remove_store(id, false, author).await
    };
    done.map_err(|error| rejected(&error))?;
    Ok(json::ok(&"The store's state is updated."))
}

/// Adds labels to a store. With `force`, they replace the existing labels, but `engine` stays unless the
/// request names it.
async fn set_labels(
    session: Session,
    Path(id): Path<String>,
    query: Query,
    author: Author,
    body: Bytes,
) -> HttpResult {
    let id = query::id(&id).map_err(json::bad_input)?;
    let alone = query.flag("force").map_err(json::bad_request)?;
    let given: Map<String, Value> = json_body::parse(&body).map_err(json::bad_body)?;
    let labels = read_labels(given).map_err(json::bad_request)?;
    let change = if alone { LabelChange::Replace(labels) } else { LabelChange::Merge(labels) };
    relabel(&session, id, change, author, "The store's label is updated.").await
}

/// Deletes a label. The body is its key.
async fn delete_label(session: Session, Path(id): Path<String>, author: Author, body: Bytes) -> HttpResult {
    let id = query::id(&id).map_err(json::bad_input)?;
    let key: String = json_body::parse(&body).map_err(json::bad_body)?;
    if let Err(text) = label::check_key(&key) {
        return Err(json::bad_request(&text));
    }
    let done = format!("The label {key} is deleted for store {id}.");
    relabel(&session, id, LabelChange::Delete(key), author, &done).await
}

async fn relabel(session: &Session, id: u64, change: LabelChange, author: Author, done: &str) -> HttpResult {
    let cluster = session.bootstrapped()?;
    cluster.relabel_store(id, change, author).await.map_err(|error| rejected(&error))?;
    Ok(json::ok(&done))
}

/// Deletes the records of removed stores, except those that Regions still name.
async fn remove_tombstone(session: Session, author: Author) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let Ok(summaries) = summaries(&cluster).await else { return Err(not_leader()) };
    let stores = cluster.stores();
    let gone = stores.table.values().filter(|record| record.meta.node_state() == NodeState::Removed);
    let (mut left, mut failed) = (Vec::new(), Vec::new());
    for id in gone.map(|record| record.meta.id) {
        if summaries.get(&id).is_some_and(|summary| summary.region_count > 0) {
            left.push(id.to_string());
            continue;
        }
        match cluster.purge_store(id, author.clone()).await {
            // Another request may have deleted it already.
            Ok(()) | Err(CallError::Store(StoreRefusal::NotFound(_))) => {}
            // A member that no longer leads cannot delete the others either.
            Err(CallError::Over) => return Err(not_leader()),
            Err(error) => failed.push(format!("{id} ({error})")),
        }
    }
    if left.is_empty() && failed.is_empty() {
        return Ok(json::ok(&"Remove tombstone successfully."));
    }
    left.extend(failed);
    Err(json::failed(format!("failed stores: {}", left.join(", "))))
}

pub fn read_labels(given: Map<String, Value>) -> Result<Vec<metapb::StoreLabel>, String> {
    if given.len() > LABELS_MAX {
        return Err(format!("{} labels are given; at most {LABELS_MAX} are taken", given.len()));
    }
    let read = |(key, value): (String, Value)| {
        label::check_key(&key)?;
        let value = match value {
            Value::String(value) => value,
            Value::Null => String::new(),
            other => return Err(format!("label {key}: the value must be a string, not {other}")),
        };
        label::check_value(&value)?;
        Ok(metapb::StoreLabel { key, value })
    };
    given.into_iter().map(read).collect()
}

/// The response to a rejected or failed change of a store.
pub fn rejected(error: &CallError) -> Response<Body> {
    let status = match error {
        CallError::Store(refusal) => match refusal {
            StoreRefusal::NotFound(_) => StatusCode::NOT_FOUND,
            StoreRefusal::Tombstone(id) => {
                let text = format!("[PD:core:ErrStoreRemoved]store {id} has been removed");
                return json::error(StatusCode::GONE, &text);
            }
            StoreRefusal::Removed(_) => StatusCode::GONE,
            StoreRefusal::NotEnough { .. }
            | StoreRefusal::Destroyed(_)
            | StoreRefusal::NotRemoved(_)
            | StoreRefusal::NoLabel { .. }
            | StoreRefusal::TooManyLabels { .. }
            | StoreRefusal::BadLabel { .. }
            | StoreRefusal::TooLarge { .. }
            | StoreRefusal::LabelMissing(_)
            | StoreRefusal::LabelUnknown(_)
            | StoreRefusal::NoId(_)
            | StoreRefusal::RulesDisabled(_)
            | StoreRefusal::Version { .. }
            | StoreRefusal::Incompatible { .. }
            | StoreRefusal::Duplicate { .. } => StatusCode::BAD_REQUEST,
            // tikv/pd responds with this status when a label is set on an unknown store.
            StoreRefusal::InvalidId(_) => StatusCode::INTERNAL_SERVER_ERROR,
        },
        CallError::Planner(_) | CallError::Ids(_) => StatusCode::INTERNAL_SERVER_ERROR,
        CallError::Write(error) if error.is_callers_mistake() => StatusCode::BAD_REQUEST,
        CallError::Write(failed) => return not_written(failed, &error.to_string()),
        CallError::Busy(_) => StatusCode::SERVICE_UNAVAILABLE,
        CallError::Over => return not_leader(),
    };
    json::error(status, &error.to_string())
}

async fn summaries(cluster: &Cluster) -> Result<BTreeMap<u64, StoreSummary>, CallError> {
    let all = cluster.summaries().await?;
    Ok(all.into_iter().map(|summary| (summary.store.0, summary)).collect())
}

#[cfg(test)]
mod tests {
    use pd_records::config::label::check_key;
    use serde_json::json;

    use super::read_labels;

    #[test]
    fn labels_are_short_words() {
        for key in ["zone", "$mode", "a", "topology.kubernetes.io/zone", "a-b_c"] {
            assert_eq!(check_key(key), Ok(()), "{key}");
        }
        for key in ["", "$", "-zone", "zone-", "a b", "zöne", "$$a"] {
            assert!(check_key(key).is_err(), "{key}");
        }
        let read = |value| read_labels(serde_json::from_value(json!({ "zone": value })).unwrap());
        assert_eq!(read(json!("")).unwrap()[0].key, "zone");
        assert_eq!(read(json!("<b>")).unwrap_err(), "<b> does not match format \"^[-A-Za-z0-9_./]*$\"");
        assert!(read(json!("v".repeat(513))).unwrap_err().contains("at most 512 bytes"));
        assert_eq!(read(json!(3)).unwrap_err(), "label zone: the value must be a string, not 3");
    }
}
