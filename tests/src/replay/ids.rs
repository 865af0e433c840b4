//! Finds the IDs of stores, Regions and peers in recorded messages by type and field, and shifts them.
//!
//! A replay with all IDs shifted by a constant reveals responses that are right only by chance, because an ID
//! equals another ID, a count or a default.

use prost_reflect::{DynamicMessage, ReflectMessage, Value};

/// The number that is added to all IDs. 0 stays 0, because it means "none" in the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Raise(pub u64);

/// Texts that come directly before an ID in error messages.
const BEFORE_AN_ID: [&str; 10] =
    ["store ", "store id ", "!= ", " id:", "region ", "region:", "Region ", "peer ", "replica on ", "to ["];
/// Text before the ID of a cluster, which stays.
const BEFORE_A_CLUSTER_ID: &str = "cluster id:";

impl Raise {
    #[must_use]
    pub fn id(self, id: u64) -> u64 {
        if id == 0 { 0 } else { id + self.0 }
    }

    /// Shifts every ID in a message.
    pub fn message(self, message: &mut DynamicMessage) {
        replace(message, &mut |id| self.id(id));
    }

    /// Shifts the IDs in an error message.
    #[must_use]
    pub fn text(self, text: &str) -> String {
        let mut raised = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(next) = rest.chars().next() {
            let digits = rest.len() - rest.trim_start_matches(|c: char| c.is_ascii_digit()).len();
            match rest[..digits].parse::<u64>() {
                Ok(id)
                    if (BEFORE_AN_ID.iter().any(|word| raised.ends_with(word))
                        && !raised.ends_with(BEFORE_A_CLUSTER_ID))
                        || names_target(&raised) =>
                {
                    raised.push_str(&self.id(id).to_string());
                    rest = &rest[digits..];
                }
                Ok(_) => {
                    raised.push_str(&rest[..digits]);
                    rest = &rest[digits..];
                }
                Err(_) => {
                    raised.push(next);
                    rest = &rest[next.len_utf8()..];
                }
            }
        }
        raised
    }
}

/// Whether the ID of a merge's target follows: `merge: region 105 to 106`.
fn names_target(text: &str) -> bool {
    let source = text.strip_suffix(" to ").map(|text| text.trim_end_matches(|c: char| c.is_ascii_digit()));
    source.is_some_and(|text| text.ends_with("merge: region "))
}

/// Replaces every ID in a message with the result of `other`.
pub fn replace(message: &mut DynamicMessage, other: &mut dyn FnMut(u64) -> u64) {
    let fields: Vec<_> = message.fields().map(|(field, _)| field).collect();
    let owner = message.descriptor().full_name().to_string();
    for field in fields {
        replace_value(is_id(&owner, field.name()), message.get_field_mut(&field), other);
    }
}

fn replace_value(is_id: bool, value: &mut Value, other: &mut dyn FnMut(u64) -> u64) {
    match value {
        Value::U64(id) if is_id => *id = other(*id),
        Value::Message(inner) => replace(inner, other),
        Value::List(items) => items.iter_mut().for_each(|item| replace_value(is_id, item, other)),
        Value::Map(entries) => entries.values_mut().for_each(|item| replace_value(is_id, item, other)),
        Value::U64(_)
        | Value::I64(_)
        | Value::U32(_)
        | Value::I32(_)
        | Value::Bool(_)
        | Value::F32(_)
        | Value::F64(_)
        | Value::String(_)
        | Value::Bytes(_)
        | Value::EnumNumber(_) => {}
    }
}

/// Whether a field has the ID of a store, Region or peer of the recorded cluster. IDs that PD allocates are
/// masked instead.
fn is_id(message: &str, field: &str) -> bool {
    match field {
        "store_id" | "region_id" | "regions_id" | "failed_regions_id" => true,
        "id" => ["metapb.Store", "metapb.Region", "metapb.Peer"].contains(&message),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::Raise;
    use crate::replay::dynamic::{Wire, from_json, to_json};
    use serde_json::json;

    #[test]
    fn ids_rise_and_zero_stays() {
        let kind = Wire::compiled().unwrap().message("pdpb.RegionHeartbeatRequest").unwrap();
        let sent = json!({"header": {"cluster_id": "7"}, "term": "6", "approximate_size": "5",
            "region": {"id": "2", "region_epoch": {"conf_ver": "1"}, "peers": [{"id": "3", "store_id": "1"}, {}]}});
        let mut message = from_json(&kind, &sent).unwrap();
        Raise(1000).message(&mut message);
        let raised = json!({"header": {"cluster_id": "7"}, "term": "6", "approximate_size": "5",
            "region": {"id": "1002", "region_epoch": {"conf_ver": "1"}, "peers": [{"id": "1003", "store_id": "1001"}, {}]}});
        assert_eq!(to_json(&message).unwrap(), raised);
    }

    #[test]
    fn only_ids_of_a_text_rise() {
        let raise = |text| Raise(1000).text(text);
        assert_eq!(raise("store 99 not found"), "store 1099 not found");
        assert_eq!(
            raise("invalid peer store id 7 != 1 for bootstrap 55"),
            "invalid peer store id 1007 != 1001 for bootstrap 55"
        );
        assert_eq!(raise("region peer count 0, must be 1"), "region peer count 0, must be 1");
        assert_eq!(raise("cluster_id:7 , by id:1 address"), "cluster_id:7 , by id:1001 address");
        assert_eq!(raise("invalid cluster id:1 max_peer_count:5"), "invalid cluster id:1 max_peer_count:5");
        assert_eq!(raise("merge: region 105 to 106, size 7"), "merge: region 1105 to 1106, size 7");
        assert_eq!(Raise(0).text("store 99 not found"), "store 99 not found");
    }
}
