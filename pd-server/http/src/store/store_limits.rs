//! Store limits (replicas per minute that may be moved to or from a store) and store weights.

use std::collections::BTreeMap;

use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode};
use pd_cluster::{Cluster, LeaderSession, StoreRefusal, WeightChange};
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_records::author::Author;
use pd_records::config::{Draft, SettingError, StoreLimit};
use proto::metapb;
use proto::metapb::NodeState;
use scheduler::LimitKind;
use serde_json::{Map, Number, Value};

use super::stores::{read_labels, rejected};
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, json_body, query};
use crate::control::config::{configure, respond};
use crate::routing::{Route, Session};

/// A rate from this value on limits nothing.
const RATE_MAX: f64 = 1e8;

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/stores/limit", Read, Leader, show).label("GetAllStoresLimit"),
        Route::post("/pd/api/v1/stores/limit", Operate, Leader, limit_all).label("SetAllStoresLimit"),
        Route::post("/pd/api/v1/store/{id}/limit", Operate, Leader, limit_one).label("SetStoreLimit"),
        Route::post("/pd/api/v1/store/{id}/weight", Operate, Leader, weigh).label("SetStoreWeight"),
    ]
}

/// The permanent limits of all stores. `include_tombstone` adds removed stores.
async fn show(session: Session, query: Query) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let asked = query.text("include_tombstone");
    let with_gone = match input::boolean(&asked) {
        Some(with_gone) => with_gone,
        None if asked.is_empty() => false,
        None => {
            return Err(json::bad_request(format!("strconv.ParseBool: parsing {asked:?}: invalid syntax")));
        }
    };
    let settings = session.replicated_config().now().lasting();
    let stores = cluster.stores();
    let shown = stores.table.values().filter(|r| with_gone || r.meta.node_state() != NodeState::Removed);
    let limits: BTreeMap<String, Value> = shown
        .map(|record| {
            let StoreLimit { add_peer, remove_peer } = settings.store_limit(record.meta.id);
            let kinds = [("add-peer", add_peer), ("remove-peer", remove_peer)];
            let kinds = kinds.into_iter().map(|(kind, rate)| (kind.to_owned(), number(rate)));
            (record.meta.id.to_string(), Value::Object(kinds.collect()))
        })
        .collect();
    Ok(json::ok(&limits))
}

/// Sets the limit of one store. With `ttlSecond` it is temporary.
async fn limit_one(
    session: Session,
    headers: HeaderMap,
    Path(id): Path<String>,
    query: Query,
    body: Bytes,
) -> HttpResult {
    let id = query::id(&id).map_err(json::bad_request)?;
    let wanted = read_limit(&body).map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    if let Some(response) = refuse_unknown(&cluster, id).or_else(|| refuse_version(&session)) {
        return Err(response);
    }
    let until_ms = read_expiry_ms(&query, &session).map_err(json::bad_request)?;
    let edit = |draft: &mut Draft| limit(draft, &[id], &wanted, until_ms);
    Ok(respond(configure(&session, &headers, edit).await, "The store's limit is updated."))
}

/// Sets the limit of all stores, or of the stores that have any of the given labels. With `ttlSecond` it is
/// temporary.
async fn limit_all(session: Session, headers: HeaderMap, query: Query, body: Bytes) -> HttpResult {
    let wanted = read_limit(&body).map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    if let Some(response) = refuse_version(&session) {
        return Err(response);
    }
    let until_ms = read_expiry_ms(&query, &session).map_err(json::bad_request)?;
    let stores = cluster.stores();
    const DONE: &str = "Set store limit successfully.";
    let Some(labels) = &wanted.labels else {
        let edit = |draft: &mut Draft| {
            if let Some(until_ms) = until_ms {
                return draft.limit_stores_until(&[None], &wanted.kinds(), wanted.rate, until_ms);
            }
            draft.edit(|config| {
                let schedule = &mut config.schedule;
                schedule.default_store_limit = wanted.on(schedule.default_store_limit);
                // A removed store has no limit.
                schedule.store_limit.retain(|id, _| stores.has(*id));
                schedule.store_limit.values_mut().for_each(|limit| *limit = wanted.on(*limit));
            })
        };
        return Ok(respond(configure(&session, &headers, edit).await, DONE));
    };
    let meant = stores.table.values().filter(|r| r.meta.node_state() != NodeState::Removed);
    let meant: Vec<u64> =
        meant.filter(|r| labels.iter().any(|label| has_label(&r.meta, label))).map(|r| r.meta.id).collect();
    if meant.is_empty() {
        return Err(json::bad_request(nobody(labels)));
    }
    let edit = |draft: &mut Draft| limit(draft, &meant, &wanted, until_ms);
    Ok(respond(configure(&session, &headers, edit).await, DONE))
}

/// Sets both weights of a store.
async fn weigh(session: Session, Path(id): Path<String>, author: Author, body: Bytes) -> HttpResult {
    let id = query::id(&id).map_err(json::bad_request)?;
    let wanted = match read_weights(&body) {
        Ok((leader, region)) => WeightChange { leader, region },
        Err(text) => return Err(json::bad_request(&text)),
    };
    let cluster = session.bootstrapped()?;
    cluster.weigh_store(id, wanted, author).await.map_err(|error| rejected(&error))?;
    Ok(json::ok(&"The store's weight is updated."))
}

/// The fields of a request.
#[derive(Debug, PartialEq)]
pub struct StoreLimitRequest {
    rate: f64,
    /// `None` means both kinds.
    kind: Option<LimitKind>,
    labels: Option<Vec<metapb::StoreLabel>>,
}

impl StoreLimitRequest {
    fn kinds(&self) -> Vec<LimitKind> {
        self.kind.map_or_else(|| LimitKind::ALL.to_vec(), |kind| vec![kind])
    }

    /// Applies the request to a limit.
    fn on(&self, limit: StoreLimit) -> StoreLimit {
        match self.kind {
            None => StoreLimit { add_peer: self.rate, remove_peer: self.rate },
            Some(LimitKind::AddPeer) => StoreLimit { add_peer: self.rate, ..limit },
            Some(LimitKind::RemovePeer) => StoreLimit { remove_peer: self.rate, ..limit },
        }
    }
}

pub fn read_limit(body: &[u8]) -> Result<StoreLimitRequest, String> {
    let input: Map<String, Value> = json_body::parse(body).map_err(|malformed| malformed.text)?;
    let rate = json_body::field(&input, "rate").ok_or("rate unset")?.as_f64().ok_or("bad format rate")?;
    if rate <= 0.0 {
        return Err("invalid rate which should be larger than 0".to_owned());
    }
    let kind = match json_body::field(&input, "type") {
        None => None,
        // As in tikv/pd, an empty type differs from a missing one.
        Some(Value::String(kind)) if kind.is_empty() => Some(LimitKind::AddPeer),
        Some(kind) => {
            let found = kind.as_str().and_then(LimitKind::of_name);
            Some(found.ok_or_else(|| format!("unknown type {kind}: add-peer or remove-peer"))?)
        }
    };
    let labels = match json_body::field(&input, "labels") {
        None => None,
        Some(Value::Object(labels)) if !labels.is_empty() => Some(read_labels(labels.clone())?),
        Some(_) => {
            return Err("labels must be an object with at least one label; omit it for all stores".to_owned());
        }
    };
    Ok(StoreLimitRequest { rate: rate.min(RATE_MAX), kind, labels })
}

/// When the limit expires, in ms since 1970. As in tikv/pd, it is permanent if `ttlSecond` is missing or 0.
fn read_expiry_ms(query: &Query, session: &LeaderSession) -> Result<Option<u64>, String> {
    let seconds = query.integer("ttlSecond", 0)?;
    let seconds = u64::try_from(seconds).map_err(|_| "ttlSecond should be at least 0")?;
    Ok((seconds > 0).then(|| session.ttl_start_ms().saturating_add(seconds.saturating_mul(1_000))))
}

pub fn read_weights(body: &[u8]) -> Result<(f64, f64), String> {
    let input: Map<String, Value> = json_body::parse(body).map_err(|malformed| malformed.text)?;
    let read = |name: &str| {
        let value = json_body::field(&input, name).ok_or_else(|| format!("{name} weight unset"))?;
        let weight = value.as_f64().filter(|weight| (0.0..=1e6).contains(weight));
        weight.ok_or_else(|| format!("bad format {name} weight: a number from 0 to 1000000 is wanted"))
    };
    Ok((read("leader")?, read("region")?))
}

/// TiKV reports no engine, so `engine=tikv` also matches the stores without that label.
fn has_label(store: &metapb::Store, wanted: &metapb::StoreLabel) -> bool {
    match store.labels.iter().find(|label| label.key.eq_ignore_ascii_case(&wanted.key)) {
        Some(label) => label.value == wanted.value,
        None => wanted.key.eq_ignore_ascii_case("engine") && wanted.value == "tikv",
    }
}

/// The error text if no store has any of these labels.
fn nobody(labels: &[metapb::StoreLabel]) -> String {
    let reported: Vec<String> = labels.iter().map(|label| format!("{}={}", label.key, label.value)).collect();
    format!("no store has the labels {}: no limit is set", reported.join(", "))
}

/// Gives these stores their own limits, which are permanent without `until_ms`.
fn limit(
    draft: &mut Draft,
    stores: &[u64],
    wanted: &StoreLimitRequest,
    until_ms: Option<u64>,
) -> Result<(), SettingError> {
    if let Some(until_ms) = until_ms {
        let stores: Vec<Option<u64>> = stores.iter().copied().map(Some).collect();
        return draft.limit_stores_until(&stores, &wanted.kinds(), wanted.rate, until_ms);
    }
    draft.edit(|config| {
        for id in stores {
            config.schedule.store_limit.insert(*id, wanted.on(config.store_limit(*id)));
        }
    })
}

fn refuse_unknown(cluster: &Cluster, id: u64) -> Option<Response<Body>> {
    let stores = cluster.stores();
    if stores.has(id) {
        return None;
    }
    Some(match stores.table.contains_key(&id) {
        false => json::error(StatusCode::NOT_FOUND, &StoreRefusal::NotFound(id).to_string()),
        true => json::error(StatusCode::GONE, &StoreRefusal::Removed(id).to_string()),
    })
}

/// Only limits of version 1 can be set.
fn refuse_version(session: &LeaderSession) -> Option<Response<Body>> {
    let version = session.replicated_config().now().schedule.store_limit_version.clone();
    (version == "v2")
        .then(|| json::bad_request(format!("current store limit version:{version} not support set limit")))
}

/// A rate as JSON. A whole number has no fraction.
fn number(rate: f64) -> Value {
    if rate.fract() == 0.0 && (0.0..9.0e15).contains(&rate) {
        Value::from(rate as u64)
    } else {
        Number::from_f64(rate).map_or(Value::Null, Value::Number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_read_or_named_wrong() {
        let wanted = read_limit(br#"{"rate": 30, "labels": {"zone": "z1"}}"#).unwrap();
        assert_eq!(wanted.labels.as_ref().unwrap()[0].value, "z1");
        let before = StoreLimit { add_peer: 15.0, remove_peer: 16.0 };
        assert_eq!(wanted.on(before), StoreLimit { add_peer: 30.0, remove_peer: 30.0 });
        let add = read_limit(br#"{"rate": 0.5, "type": "add-peer"}"#).unwrap();
        assert_eq!(add.on(before), StoreLimit { add_peer: 0.5, remove_peer: 16.0 });
        for (body, text) in [
            ("{}", "rate unset"),
            (r#"{"rate": "30"}"#, "bad format rate"),
            (r#"{"rate": -5, "type": "add-peer"}"#, "invalid rate which should be larger than 0"),
            (r#"{"rate": 0}"#, "invalid rate which should be larger than 0"),
            (r#"{"rate": 1, "type": "bogus"}"#, "unknown type \"bogus\": add-peer or remove-peer"),
            (
                r#"{"rate": 1, "labels": [1]}"#,
                "labels must be an object with at least one label; omit it for all stores",
            ),
        ] {
            assert_eq!(read_limit(body.as_bytes()).unwrap_err(), text, "{body}");
        }
    }

    #[test]
    fn weights_are_read_or_named_wrong() {
        assert_eq!(read_weights(br#"{"leader": 2, "region": 0.5}"#), Ok((2.0, 0.5)));
        assert_eq!(read_weights(br#"{"region": 1}"#).unwrap_err(), "leader weight unset");
        for weight in ["-1", "\"a\"", "1e300", "null"] {
            let body = format!(r#"{{"leader": 1, "region": {weight}}}"#);
            assert!(
                read_weights(body.as_bytes()).unwrap_err().starts_with("bad format region weight"),
                "{weight}"
            );
        }
    }

    #[test]
    fn rates_are_shown_as_they_were_written() {
        assert_eq!(
            [number(15.0), number(0.5), number(1e8)].map(|v| v.to_string()),
            ["15", "0.5", "100000000"]
        );
    }
}
