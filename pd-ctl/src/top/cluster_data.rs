//! The current state of the cluster: the latest data of each topic.

use std::collections::BTreeMap;

use api::{Health, KeyMap, MemberRow, NodeState, OperatorRow, Severity, StoreRow, StoreState};
use serde::Deserialize;
use serde_json::{Value, json};

use super::events::Event;

#[derive(Debug, Clone, Default)]
pub struct ClusterData {
    /// The default until a member has reported it.
    pub health: Health,
    pub stores: BTreeMap<u64, StoreRow>,
    pub operators: BTreeMap<u64, OperatorRow>,
    pub members: BTreeMap<String, MemberRow>,
    pub map: KeyMap,
    /// When a leader last reported the rows, in ms since 1970 by the members' clocks.
    pub rows_ms: Option<u64>,
    /// When the last event arrived, in ms since 1970.
    pub received_ms: u64,
    /// Why no events arrive at the moment.
    pub broken: Option<String>,
    /// A description of the last change of the leader.
    pub change: Option<String>,
}

/// The rows of one topic: all of them, or only those that have changed.
#[derive(Debug, Deserialize)]
struct Rows {
    #[serde(default = "yes")]
    full: bool,
    #[serde(default)]
    as_of_ms: u64,
    #[serde(default)]
    rows: Vec<Value>,
    #[serde(default)]
    gone: Vec<Value>,
}

/// Only the stream sends partial lists. The response to a request is complete and has no field `full`.
fn yes() -> bool {
    true
}

impl ClusterData {
    /// Applies an event. Rows that cannot be read are left out, because one bad row must not empty the
    /// screen.
    pub fn take(&mut self, event: &Event, now_ms: u64) {
        self.received_ms = now_ms;
        self.broken = None;
        match event.topic.as_str() {
            "health" => {
                if let Ok(health) = serde_json::from_str(&event.data) {
                    self.judge(health);
                }
            }
            "stores" => {
                let as_of = merge(&mut self.stores, &event.data, |row: &StoreRow| row.id, Value::as_u64);
                self.rows_ms = self.rows_ms.max(as_of);
            }
            "operators" => {
                let as_of =
                    merge(&mut self.operators, &event.data, |row: &OperatorRow| row.id, Value::as_u64);
                self.rows_ms = self.rows_ms.max(as_of);
            }
            "members" => {
                let id = |id: &Value| id.as_str().map(str::to_owned);
                merge(&mut self.members, &event.data, |row: &MemberRow| row.id.clone(), id);
            }
            "map" => {
                if let Ok(map) = serde_json::from_str(&event.data) {
                    self.map = map;
                }
            }
            "resync" => {
                self.stores.clear();
                self.operators.clear();
                self.members.clear();
            }
            _ => {}
        }
    }

    fn judge(&mut self, health: Health) {
        let before = self.health.leader.take();
        if let (Some(old), Some(new)) = (&before, &health.leader)
            && old != new
        {
            self.change = Some(format!("{new} became the leader in term {}, after {old}", health.term));
        } else if let (Some(old), None) = (&before, &health.leader) {
            self.change = Some(format!("{old} is no longer the leader"));
        } else if let (None, Some(_), Some(new)) = (&before, &self.change, &health.leader) {
            self.change = Some(format!("{new} became the leader in term {}", health.term));
        }
        if health.leader.is_some() && self.rows_ms.is_some() {
            // Rows that have not changed are not sent again.
            self.rows_ms = self.rows_ms.max(Some(health.as_of_ms));
        }
        self.health = health;
    }

    /// The health status. `None` until a member has reported it.
    pub fn health_status(&self) -> Option<Severity> {
        (self.health.as_of_ms > 0).then_some(self.health.verdict)
    }

    /// Whether there is no leader. Data that only a leader has then comes from the last one.
    pub fn is_leaderless(&self) -> bool {
        self.health.leader.is_none() && self.health_status().is_some()
    }

    /// The age of the rows. `None` if none have arrived.
    pub fn rows_age_ms(&self, now_ms: u64) -> Option<u64> {
        let by_members = self.health.as_of_ms.saturating_sub(self.rows_ms?);
        Some(by_members + now_ms.saturating_sub(self.received_ms))
    }

    pub fn live_stores(&self) -> impl Iterator<Item = &StoreRow> {
        let is_gone =
            |store: &StoreRow| store.state == StoreState::Tombstone || store.node_state == NodeState::Removed;
        self.stores.values().filter(move |store| !is_gone(store))
    }

    pub fn open_operators(&self) -> impl Iterator<Item = &OperatorRow> {
        self.operators.values().filter(|operator| operator.state.is_open())
    }
}

/// The data of one frame for `-o json`: the response to each request.
pub fn data(responses: &[(&str, String)]) -> String {
    let parts = responses
        .iter()
        .map(|(topic, text)| ((*topic).to_owned(), serde_json::from_str(text).unwrap_or(Value::Null)));
    format!("{:#}", json!(parts.collect::<serde_json::Map<_, _>>()))
}

/// Applies rows. Returns the time to which they refer.
fn merge<K: Ord, R: for<'de> Deserialize<'de>>(
    into: &mut BTreeMap<K, R>,
    data: &str,
    id_of: impl Fn(&R) -> K,
    id: impl Fn(&Value) -> Option<K>,
) -> Option<u64> {
    let rows = serde_json::from_str::<Rows>(data).ok()?;
    if rows.full {
        into.clear();
    }
    for gone in rows.gone.iter().filter_map(id) {
        into.remove(&gone);
    }
    for row in rows.rows.into_iter().filter_map(|row| serde_json::from_value::<R>(row).ok()) {
        into.insert(id_of(&row), row);
    }
    Some(rows.as_of_ms).filter(|at| *at > 0)
}

#[cfg(test)]
mod tests {
    use api::{Health, StoreRow};
    use serde_json::json;

    use super::{ClusterData, Event};

    fn take(cluster_data: &mut ClusterData, topic: &str, data: impl ToString) {
        cluster_data.take(&Event { topic: topic.into(), data: data.to_string() }, 1);
    }

    #[test]
    fn rows_are_replaced_changed_and_taken_away() {
        let row = |id, address: &str| StoreRow { id, address: address.into(), ..StoreRow::default() };
        let mut cluster_data = ClusterData::default();
        let all = json!({"full": true, "rows": [row(1, ""), row(2, "a"), {"id": "x"}]});
        take(&mut cluster_data, "stores", all);
        let changed = json!({"full": false, "rows": [row(2, "b")], "gone": [1]});
        take(&mut cluster_data, "stores", changed);
        assert_eq!(cluster_data.stores.keys().copied().collect::<Vec<_>>(), [2]);
        assert_eq!(cluster_data.stores[&2].address, "b");
        take(&mut cluster_data, "stores", r#"{"full": true, "rows": []}"#);
        assert!(cluster_data.stores.is_empty());
    }

    #[test]
    fn a_change_of_the_leader_is_reported() {
        let mut cluster_data = ClusterData::default();
        for (leader, term, change) in [
            (Some("pd-1"), 3, None),
            (None, 3, Some("pd-1 is no longer the leader")),
            (None, 3, Some("pd-1 is no longer the leader")),
            (Some("pd-2"), 4, Some("pd-2 became the leader in term 4")),
            (Some("pd-2"), 4, Some("pd-2 became the leader in term 4")),
        ] {
            let health = Health { leader: leader.map(str::to_owned), term, ..Health::default() };
            take(&mut cluster_data, "health", json!(health));
            assert_eq!(cluster_data.change.as_deref(), change);
        }
    }
}
