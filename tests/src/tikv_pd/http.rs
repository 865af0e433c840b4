//! The routes of tikv/pd's HTTP API that a takeover uses.

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use proto::{metapb, pdpb};
use serde_json::{Value, json};

use super::Shared;

/// Most Regions in one response. tikv/pd allows 10,240, and here a takeover needs several requests.
const LIMIT_MAX: usize = 8;

pub fn routes(shared: Shared) -> Router {
    Router::new()
        .route("/pd/api/v1/config", get(settings))
        .route("/pd/api/v1/regions/key", get(regions))
        .route("/pd/api/v1/regions/count", get(count))
        .route("/pd/api/v1/leader/resign", post(resign))
        .route("/pd/api/v1/leader/transfer/{name}", post(resign))
        .with_state(shared)
}

/// Encryption is on unless the record of its keys is missing or empty.
async fn settings(State(shared): State<Shared>) -> String {
    let encrypts = shared.state().etcd.get(b"encryption_keys").is_some_and(|keys| !keys.value.is_empty());
    let method = if encrypts { "aes256-ctr" } else { "plaintext" };
    json!({"security": {"encryption": {"data-encryption-method": method}}}).to_string()
}

/// The only member stays leader. It still responds as if it resigned.
async fn resign() -> &'static str {
    "\"The resign command is submitted.\"\n"
}

async fn count(State(shared): State<Shared>) -> Result<String, (StatusCode, String)> {
    let state = shared.state();
    if !state.leads {
        return Err(no_leader());
    }
    Ok(json!({"count": state.regions.len()}).to_string())
}

/// The body has the form of the recorded responses.
async fn regions(
    State(shared): State<Shared>,
    RawQuery(query): RawQuery,
) -> Result<String, (StatusCode, String)> {
    let state = shared.state();
    if !state.leads {
        return Err(no_leader());
    }
    let query = query.unwrap_or_default();
    let value = |name: &str| query.split('&').find_map(|part| part.strip_prefix(name)).unwrap_or_default();
    let key = decoded(value("key="));
    let key = key.as_slice();
    let limit = value("limit=").parse().unwrap_or(LIMIT_MAX).min(LIMIT_MAX);
    let known = state.regions.values().filter(|known| {
        known.region.as_ref().is_some_and(|region| region.end_key.is_empty() || key < region.end_key.as_ref())
    });
    let regions: Vec<Value> = known.take(limit).map(region).collect();
    Ok(json!({"count": regions.len(), "regions": regions}).to_string())
}

/// A key is any bytes, so it does not fit into a string.
fn decoded(text: &str) -> Vec<u8> {
    let (mut bytes, mut rest) = (Vec::new(), text.as_bytes());
    while let [first, after @ ..] = rest {
        let escaped = after.get(..2).filter(|_| *first == b'%').and_then(|digits| hex::decode(digits).ok());
        let plain = if *first == b'+' { b' ' } else { *first };
        rest = if escaped.is_some() { &after[2..] } else { after };
        bytes.extend(escaped.unwrap_or_else(|| vec![plain]));
    }
    bytes
}

fn no_leader() -> (StatusCode, String) {
    (StatusCode::SERVICE_UNAVAILABLE, "no leader\n".to_owned())
}

fn region(known: &pdpb::RegionHeartbeatRequest) -> Value {
    let region = known.region.clone().unwrap_or_default();
    let epoch = region.region_epoch.unwrap_or_default();
    json!({
        "id": region.id,
        "start_key": hex::encode_upper(&region.start_key),
        "end_key": hex::encode_upper(&region.end_key),
        "epoch": {"conf_ver": epoch.conf_ver, "version": epoch.version},
        "peers": region.peers.iter().map(peer).collect::<Vec<_>>(),
        "leader": peer(&known.leader.unwrap_or_default()),
        "approximate_size": (known.approximate_size >> 20).max(1),
        "approximate_keys": known.approximate_keys,
    })
}

fn peer(peer: &metapb::Peer) -> Value {
    json!({"role_name": peer.role().as_str_name(), "id": peer.id, "store_id": peer.store_id})
}
