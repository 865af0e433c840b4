use serde_json::json;

use super::*;
use crate::stores::StoreHeartbeat;

/// Each store can be removed.
const ENOUGH: TooFewWithout<'static> = &|_| None;

fn object(value: Value) -> Map<String, Value> {
    let Value::Object(map) = value else { panic!("an object") };
    map
}

fn caller(reply: ReplySender<()>) -> Requester {
    Requester { author: Author::default(), reply }
}

fn records() -> StoreRecords {
    let store = metapb::Store { id: 1, version: "8.5.0".to_owned(), ..Default::default() };
    StoreRecords::new(vec![store], Version::new(8, 5, 0))
}

/// Regression test: the write of a store's record put an old cluster version into the records, and it stayed
/// there.
#[test]
fn a_version_set_by_hand_outlives_a_record_under_way() {
    let (mut records, mut writes) = (records(), StoreChanges::default());
    let (reply, mut reported) = tokio::sync::oneshot::channel();
    let change = LabelChange::Delete("none".to_owned());
    writes.push(StoreChange::Relabel { id: 1, change, strict: None, by: caller(reply) });
    assert!(writes.next(&records, &Keys::new(7), ENOUGH).is_none(), "refused");
    assert!(matches!(reported.try_recv(), Ok(Err(CallError::Store(StoreRefusal::NoLabel { .. })))));
    let (reply, mut reported) = tokio::sync::oneshot::channel();
    let label = metapb::StoreLabel { key: "zone".to_owned(), value: "z1".to_owned() };
    let change = LabelChange::Merge(vec![label]);
    writes.push(StoreChange::Relabel { id: 1, change, strict: None, by: caller(reply) });
    let proposal = writes.next(&records, &Keys::new(7), ENOUGH).unwrap();
    assert!(proposal.version.is_none() && proposal.gone.is_none());
    records.set_cluster_version(Version::new(8, 6, 0));
    let written = writes.written(Ok(true), &mut records, 0).unwrap();
    assert_eq!(*records.cluster_version(), Version::new(8, 6, 0));
    assert!(reported.try_recv().is_err(), "not before others can see it");
    written.reply_to_requester();
    assert!(matches!(reported.try_recv(), Ok(Ok(()))));
}

#[test]
fn the_cluster_version_follows_the_stores_except_to_an_older_minor_release() {
    let mut config = object(json!({"cluster-version": "8.6.0"}));
    assert!(!follow_version(&mut config, &Version::new(8, 5, 9)), "one by hand came first");
    assert!(follow_version(&mut config, &Version::new(8, 10, 0)));
    assert_eq!(config["cluster-version"], "8.10.0");
    assert!(follow_version(&mut Map::new(), &Version::new(0, 0, 1)));
    assert!(follow_version(&mut object(json!({"cluster-version": "8.5.6"})), &Version::new(8, 5, 5)));
}

#[test]
fn a_version_lowered_for_a_downgrade_outlives_the_record_of_a_heartbeat() {
    let (mut records, mut writes) = (records(), StoreChanges::default());
    records.set_cluster_version(Version::new(8, 1, 0));
    let stats = StoreHeartbeat { store_id: 1, ..Default::default() };
    records.heartbeat(3_600_000_000_000, stats).unwrap();
    writes.push(StoreChange::Heartbeat(1));
    assert_eq!(writes.next(&records, &Keys::new(7), ENOUGH).unwrap().version, None);
}

/// Regression test: a record was too large to be written as a tombstone. The write was repeated forever, and
/// nobody was informed.
#[test]
fn a_tombstone_that_cannot_be_written_is_noted_until_it_is_written_or_not_needed() {
    let (mut records, mut writes) = (records(), StoreChanges::default());
    let leaving = records.remove(1, true, None).unwrap().unwrap();
    records.install(leaving);
    let full = || KvError::Storage("no space left on device".to_owned());
    for now_ns in [100, 200] {
        writes.push(StoreChange::SetTombstone(1));
        assert!(writes.next(&records, &Keys::new(7), ENOUGH).is_some());
        assert!(writes.written(Err(full()), &mut records, now_ns).is_none());
        // Another write for the same store succeeds meanwhile.
        let meta = records.get(1).unwrap().meta.clone();
        records.install(meta);
    }
    let noted = records.get(1).unwrap().without_tombstone.clone().unwrap();
    assert_eq!((noted.since_ns, noted.times, noted.error.as_str()), (100, 2, &*full().to_string()));
    writes.push(StoreChange::SetTombstone(1));
    assert!(writes.next(&records, &Keys::new(7), ENOUGH).is_some());
    assert!(writes.written(Ok(true), &mut records, 300).is_some());
    assert_eq!(records.get(1).unwrap().without_tombstone, None);
}

/// Regression test: the planner did not get durable weights if the caller had disconnected.
#[test]
fn weights_are_reported_whoever_still_waits_and_none_are_kept_for_a_store_that_is_gone() {
    let (mut records, mut writes, keys) = (records(), StoreChanges::default(), Keys::new(7));
    let wanted = WeightChange { leader: 3.0, region: 0.5 };
    let (reply, reported) = tokio::sync::oneshot::channel();
    writes.push(StoreChange::Weigh { id: 1, wanted, by: caller(reply) });
    drop(reported);
    let proposal = writes.next(&records, &keys, ENOUGH).unwrap();
    assert_eq!(proposal.ops[1], Op::put(keys.store_region_weight(1), "0.5"));
    assert!(proposal.version.is_none() && proposal.gone.is_none());
    let written = writes.written(Ok(true), &mut records, 0).unwrap();
    let Durable::Weights(store, weights) = &written.durable else { panic!("weights") };
    assert_eq!((*store, *weights), (StoreId(1), wanted.into()));
    written.reply_to_requester();
    // The store is removed before the next change of its weights.
    let mut gone = records.get(1).unwrap().meta.clone();
    gone.set_node_state(metapb::NodeState::Removed);
    records.install(gone);
    for (id, refusal) in [(1, StoreRefusal::Removed(1)), (2, StoreRefusal::NotFound(2))] {
        let (reply, mut reported) = tokio::sync::oneshot::channel();
        writes.push(StoreChange::Weigh { id, wanted, by: caller(reply) });
        assert!(writes.next(&records, &keys, ENOUGH).is_none());
        let Ok(Err(CallError::Store(refused))) = reported.try_recv() else { panic!("refused") };
        assert_eq!(refused, refusal);
    }
}

#[test]
fn weights_and_limit_go_with_a_store() {
    let keys = Keys::new(7);
    let mut gone = metapb::Store { id: 1, ..Default::default() };
    assert_eq!(RecordChange::Record(gone.clone()).ops(&keys).len(), 1);
    assert_eq!(RecordChange::Record(gone.clone()).removed_store(), None);
    gone.set_node_state(metapb::NodeState::Removed);
    for change in [RecordChange::Record(gone.clone()), RecordChange::Gone(gone)] {
        assert_eq!((change.ops(&keys).len(), change.removed_store()), (3, Some(1)));
    }
    let mut config = object(json!({"schedule": {"store-limit": {"1": {}, "2": {}}, "max-merge": 1}}));
    assert!(forget_limit(&mut config, 1) && !forget_limit(&mut config, 1));
    assert_eq!(Value::Object(config), json!({"schedule": {"store-limit": {"2": {}}, "max-merge": 1}}));
    assert!(!forget_limit(&mut Map::new(), 1));
}
