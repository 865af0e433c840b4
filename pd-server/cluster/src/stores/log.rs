//! Logs changes of stores. Each changed field has one line, with its value before and after, and the author
//! of the change.

use pd_records::author::Author;
use proto::metapb::{Store, StoreLabel};
use scheduler::StoreWeights;
use tracing::info;

use crate::stores::text;

/// Name of a field in a store's record, and the function that prints it.
type Field = (&'static str, fn(&Store) -> String);

/// Fields that change by decision. `state` is missing because it follows from `node_state`. `last_heartbeat`
/// is missing because it is not a decision.
const FIELDS: [Field; 10] = [
    ("address", |store| store.address.clone()),
    ("peer_address", |store| store.peer_address.clone()),
    ("status_address", |store| store.status_address.clone()),
    ("version", |store| store.version.clone()),
    ("git_hash", |store| store.git_hash.clone()),
    ("deploy_path", |store| store.deploy_path.clone()),
    ("start_timestamp", |store| store.start_timestamp.to_string()),
    ("labels", |store| labels_text(&store.labels)),
    ("node_state", |store| format!("{:?}", store.node_state())),
    ("physically_destroyed", |store| store.physically_destroyed.to_string()),
];

/// Logs a written record. A store without a record before is new. A store without a record after the change
/// was deleted.
pub fn record(before: Option<&Store>, after: Option<&Store>, by: &Author) {
    let Some(id) = before.or(after).map(|store| store.id) else { return };
    for (field, before, after) in changed_store_fields(before, after) {
        line(id, field, &before, &after, by);
    }
}

pub fn weights(id: u64, before: StoreWeights, after: StoreWeights, by: &Author) {
    for (field, before, after) in
        [("leader_weight", before.leader, after.leader), ("region_weight", before.region, after.region)]
    {
        if before != after {
            line(id, field, &before.as_f64().to_string(), &after.as_f64().to_string(), by);
        }
    }
}

fn line(store: u64, field: &str, before: &str, after: &str, by: &Author) {
    by.audit.note(&format!("store {store} {field}"), before, after);
    info!(store, field, before, after, from = by.address, caller = by.caller, "store changed");
}

/// The name of each changed field, with its values before and after.
pub fn changed_store_fields(
    before: Option<&Store>,
    after: Option<&Store>,
) -> Vec<(&'static str, String, String)> {
    let printed =
        |store: Option<&Store>| store.map_or_else(String::new, |it| text::StoreText(it).to_string());
    let (Some(old), Some(new)) = (before, after) else {
        return vec![("record", printed(before), printed(after))];
    };
    let fields = FIELDS.iter().map(|(name, print)| (*name, print(old), print(new)));
    fields.filter(|(_, old, new)| old != new).collect()
}

/// Labels as `zone=z1,host=h1`.
pub fn labels_text(labels: &[StoreLabel]) -> String {
    labels.iter().map(|label| format!("{}={}", label.key, label.value)).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use proto::metapb::NodeState;

    use super::*;

    #[test]
    fn each_field_that_changes_has_its_values() {
        let old = Store { id: 4, address: "a:1".to_owned(), ..Store::default() };
        let label = StoreLabel { key: "zone".to_owned(), value: "z1".to_owned() };
        let mut new = Store { labels: vec![label], last_heartbeat: 7, ..old.clone() };
        new.set_node_state(NodeState::Removing);
        let change = |field, before: &str, after: &str| (field, before.to_owned(), after.to_owned());
        assert_eq!(
            changed_store_fields(Some(&old), Some(&new)),
            [change("labels", "", "zone=z1"), change("node_state", "Preparing", "Removing")]
        );
        let after_heartbeat = Store { last_heartbeat: 9, ..old.clone() };
        assert_eq!(changed_store_fields(Some(&old), Some(&after_heartbeat)), [], "a heartbeat is no change");
        assert_eq!(changed_store_fields(None, Some(&old)), [change("record", "", "id:4 address:\"a:1\" ")]);
        assert_eq!(changed_store_fields(Some(&old), None), [change("record", "id:4 address:\"a:1\" ", "")]);
    }

    /// A new field in the record breaks this test, so that somebody decides whether it is logged.
    #[test]
    fn no_field_of_the_record_is_forgotten() {
        let Store {
            id: _,
            address: _,
            state: _,
            labels: _,
            version: _,
            peer_address: _,
            status_address: _,
            git_hash: _,
            start_timestamp: _,
            deploy_path: _,
            last_heartbeat: _,
            physically_destroyed: _,
            node_state: _,
        } = Store::default();
        assert_eq!(FIELDS.len(), 13 - 3);
    }
}
