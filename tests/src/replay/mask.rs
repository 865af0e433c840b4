//! Masks the values in which two correct servers differ, before responses are compared.

use serde_json::{Map, Value};

use super::record::{Outcome, RECORDED_CLIENT_URL, RECORDED_CLUSTER_ID, RECORDED_PEER_URL};
use super::response::times_masked;

/// Placeholders of values that must exist but may be anything.
const ANY_TIME: &str = "<time>";
const ANY_REVISION: &str = "<revision>";
const DRAWN_ID: &str = "<drawn>";
const CLUSTER_ID: &str = "<cluster>";
const OTHER_CLUSTER_ID: &str = "<cluster + 1>";
const CLIENT_URL: &str = "<client url>";
const PEER_URL: &str = "<peer url>";

/// The values that identify one server.
#[derive(Debug, Clone)]
pub struct Mask {
    cluster_id: u64,
    client_url: String,
    peer_url: String,
}

impl Mask {
    /// For a server with this cluster ID and these URLs.
    #[must_use]
    pub fn new(cluster_id: u64, client_url: &str, peer_url: &str) -> Mask {
        Mask { cluster_id, client_url: client_url.to_string(), peer_url: peer_url.to_string() }
    }

    /// For the recorded tikv/pd.
    #[must_use]
    pub fn recorded() -> Mask {
        Mask::new(RECORDED_CLUSTER_ID, RECORDED_CLIENT_URL, RECORDED_PEER_URL)
    }

    /// Masks times, revisions, the server's own addresses and IDs that PD allocated. Removes keepalives,
    /// which have only a header, and sorts lists without an order.
    #[must_use]
    pub fn outcome(&self, rpc: &str, outcome: &Outcome) -> Outcome {
        let keepalives = rpc == "pdpb.PD/RegionHeartbeat";
        let responses = outcome.responses.iter().filter(|response| !(keepalives && is_bare_header(response)));
        let masked = responses.map(|response| {
            let mut response = response.clone();
            self.value(rpc, &mut response);
            response
        });
        Outcome {
            code: outcome.code.clone(),
            details: self.text(&outcome.details),
            responses: masked.collect(),
        }
    }

    fn value(&self, rpc: &str, value: &mut Value) {
        match value {
            Value::Object(fields) => {
                for (name, field) in fields.iter_mut() {
                    self.field(rpc, name, field);
                }
            }
            Value::Array(items) => items.iter_mut().for_each(|item| self.value(rpc, item)),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }

    fn field(&self, rpc: &str, name: &str, value: &mut Value) {
        match (rpc, name) {
            (_, "timestamp" | "last_heartbeat") => *value = ANY_TIME.into(),
            // The revision also counts writes of the server itself.
            (_, "revision" | "create_revision" | "mod_revision") => *value = ANY_REVISION.into(),
            (_, "created_at" | "state_changed_at" | "TTL" | "ttl_seconds") => *value = ANY_TIME.into(),
            (_, "blocker_description") => {
                if let Value::String(text) = value {
                    *text = times_masked(text);
                }
            }
            (_, "member_id")
            | ("pdpb.PD/AllocID", "id")
            | ("pdpb.PD/AskBatchSplit" | "pdpb.PD/AskSplit", "new_region_id") => {
                *value = DRAWN_ID.into();
            }
            ("pdpb.PD/AskBatchSplit" | "pdpb.PD/AskSplit", "new_peer_ids") => {
                for id in value.as_array_mut().into_iter().flatten() {
                    *id = DRAWN_ID.into();
                }
            }
            (_, "cluster_id" | "message") | ("pdpb.PD/GetClusterConfig", "id") => {
                if let Value::String(text) = value {
                    *text = self.text(text);
                }
            }
            (_, "client_urls") => mask_equal(value, &self.client_url, CLIENT_URL),
            ("tsopb.TSO/FindGroupByKeyspaceID", "address") if *value == self.client_url => {
                *value = CLIENT_URL.into();
            }
            (_, "peer_urls") => mask_equal(value, &self.peer_url, PEER_URL),
            _ => {
                self.value(rpc, value);
                if let (true, Value::Array(items)) = (has_accidental_order(name), value) {
                    items.sort_by_key(sort_key);
                }
            }
        }
    }

    /// Masks the cluster ID, and the wrong cluster ID of recorded requests.
    fn text(&self, text: &str) -> String {
        text.replace(&(self.cluster_id + 1).to_string(), OTHER_CLUSTER_ID)
            .replace(&self.cluster_id.to_string(), CLUSTER_ID)
    }
}

/// Whether a heartbeat response is only a keepalive.
fn is_bare_header(response: &Value) -> bool {
    let has_error = response.get("header").is_some_and(|header| header.get("error").is_some());
    response.as_object().is_some_and(|fields| fields.keys().all(|name| name == "header")) && !has_error
}

/// Whether tikv/pd keeps this list in a Go map, which has no order. Regions, peers, keys and the IDs of a
/// split do have an order.
fn has_accidental_order(list: &str) -> bool {
    ["stores", "labels"].contains(&list)
}

fn sort_key(item: &Value) -> (u64, String) {
    let fields = item.as_object();
    let text = |name: &str| fields.and_then(|f: &Map<String, Value>| f.get(name)).and_then(Value::as_str);
    (text("id").and_then(|id| id.parse().ok()).unwrap_or(0), text("key").unwrap_or_default().to_string())
}

fn mask_equal(urls: &mut Value, own: &str, mask: &str) {
    for url in urls.as_array_mut().into_iter().flatten() {
        if url.as_str() == Some(own) {
            *url = mask.into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Mask;
    use crate::replay::record::Outcome;
    use serde_json::{Value, json};

    fn masked(rpc: &str, response: Value) -> Vec<Value> {
        let outcome = Outcome { code: "OK".into(), details: String::new(), responses: vec![response] };
        Mask::new(70, "http://a:1", "http://a:2").outcome(rpc, &outcome).responses
    }

    #[test]
    fn foreign_values_stay() {
        let response =
            json!({"header": {"cluster_id": "72"}, "members": [{"client_urls": ["http://b:1"]}], "id": "9"});
        assert_eq!(masked("pdpb.PD/GetMembers", response.clone()), vec![response]);
    }

    #[test]
    fn own_values_go() {
        let response = json!({"header": {"cluster_id": "70"}, "leader": {"client_urls": ["http://a:1"], "member_id": "5"}});
        let expected = json!({"header": {"cluster_id": "<cluster>"}, "leader": {"client_urls": ["<client url>"], "member_id": "<drawn>"}});
        assert_eq!(masked("pdpb.PD/GetMembers", response), vec![expected]);
    }

    #[test]
    fn a_keepalive_goes_and_an_error_stays() {
        let keepalive = json!({"header": {"cluster_id": "70"}});
        assert!(masked("pdpb.PD/RegionHeartbeat", keepalive.clone()).is_empty());
        assert_eq!(masked("pdpb.PD/IsBootstrapped", keepalive).len(), 1);
        assert_eq!(
            masked("pdpb.PD/RegionHeartbeat", json!({"header": {"error": {"type": "UNKNOWN"}}})).len(),
            1
        );
    }

    #[test]
    fn lists_without_order_are_sorted_by_number() {
        let response = json!({"stores": [{"id": "10"}, {"id": "9"}], "regions": [{"id": "10"}, {"id": "9"}]});
        let expected = json!({"stores": [{"id": "9"}, {"id": "10"}], "regions": [{"id": "10"}, {"id": "9"}]});
        assert_eq!(masked("pdpb.PD/GetAllStores", response), vec![expected]);
    }
}
