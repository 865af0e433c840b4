//! Tests of the state changes of a store.

use proto::metapb::{NodeState, Store, StoreLabel, StoreState};
use proto::pdpb::StoreStats;
use scheduler::{RuleName, Shortage};
use semver::Version;

use super::{HEARTBEAT_PERSIST_INTERVAL, LabelChange, StoreRecords, StoreRefusal};

fn store(id: u64, version: &str) -> Store {
    Store { id, address: format!("127.0.0.1:{id}"), version: version.to_owned(), ..Default::default() }
}

fn records(ids: &[u64]) -> StoreRecords {
    let mut records = StoreRecords::new(Vec::new(), Version::new(0, 0, 0));
    for id in ids {
        let meta = records.put(&store(*id, "8.5.0"), None).unwrap();
        let version = records.version_with(&meta);
        records.install(meta);
        records.set_cluster_version(version);
    }
    records
}

#[test]
fn a_taken_address_names_its_holder_and_the_way_out() {
    let records = records(&[1, 2]);
    let refusal = records
        .put(&Store { id: 50, address: "127.0.0.1:1".to_owned(), ..store(50, "8.5.0") }, None)
        .unwrap_err();
    let text = refusal.to_string();
    assert!(text.starts_with("duplicated store address: id:50 address:\"127.0.0.1:1\""), "{text}");
    assert!(text.contains("already registered by id:1 address:\"127.0.0.1:1\""), "{text}");
    assert!(text.contains("pd-ctl store delete 1 --lost"), "{text}");
}

/// Compares each of the two addresses of a new store with each of the two of another store.
#[test]
fn an_address_is_taken_by_either_address_of_another_store() {
    let with = |id, address: &str, peer: &str| Store {
        address: address.to_owned(),
        peer_address: peer.to_owned(),
        ..store(id, "8.5.0")
    };
    let mut records = records(&[]);
    let flash = records.put(&with(1, "10.0.0.1:3930", "10.0.0.1:20170"), None).unwrap();
    records.install(flash);
    for taken in ["10.0.0.1:3930", "10.0.0.1:20170"] {
        for (address, peer, kind) in [
            (taken, "10.0.0.2:20170", "address"),
            (taken, "", "address"),
            ("10.0.0.2:3930", taken, "peer address"),
        ] {
            let refusal = records.put(&with(2, address, peer), None).unwrap_err().to_string();
            assert!(refusal.starts_with(&format!("duplicated store {kind}: id:2 ")), "{refusal}");
        }
        assert!(records.put(&with(1, taken, taken), None).is_ok(), "it is its own");
    }
    assert!(records.put(&with(2, "10.0.0.1:3931", "10.0.0.1:20171"), None).is_ok());
    let plain = records.put(&with(3, "127.0.0.1:20160", ""), None).unwrap();
    records.install(plain);
    assert!(
        records.put(&with(2, "10.0.0.1:3931", ""), None).is_ok(),
        "no peer address is none that is taken"
    );
    assert!(records.put(&with(2, "localhost:20160", ""), None).is_err(), "another form of the same address");
}

#[test]
fn the_cluster_version_is_the_least_and_keeps_older_minor_releases_out() {
    let mut records = records(&[1]);
    assert_eq!(records.cluster_version().to_string(), "8.5.0");
    assert_eq!(
        records.put(&store(2, ""), None).unwrap_err().to_string(),
        "version should compatible with version  8.5.0, got 1.0.0"
    );
    let newer = records.put(&store(2, "9.0.0"), None).unwrap();
    let version = records.version_with(&newer);
    assert_eq!(version.to_string(), "8.5.0");
    records.install(newer);
    let leaving = records.remove(1, true, Some(Shortage::default())).unwrap().unwrap();
    records.install(leaving);
    let removed_record = records.set_tombstone(1).unwrap();
    assert_eq!(records.version_with(&removed_record).to_string(), "9.0.0");
}

#[test]
fn the_cluster_version_falls_when_a_patch_release_is_rolled_back() {
    let records = StoreRecords::new(vec![store(1, "8.5.6"), store(2, "8.5.6")], Version::new(8, 5, 6));
    let rolled_back = records.put(&store(2, "8.5.5"), None).unwrap();
    assert_eq!(records.version_with(&rolled_back), Version::new(8, 5, 5));
}

#[test]
fn a_store_goes_from_preparing_to_removed_and_does_not_come_back() {
    let mut records = records(&[1, 2, 3]);
    let rule = RuleName { group_id: "t".to_owned(), id: "ssd".to_owned() };
    let shortage =
        Shortage { rule, stores: 2, needed: 3, labels: Some("disk=ssd".to_owned()), ..Shortage::default() };
    let refused = records.remove(1, false, Some(shortage)).unwrap_err().to_string();
    let named = "would be 2 while need 3; placement rule t/ssd asks for that many voters, so start a stopped or new store with disk=ssd";
    assert!(refused.contains(named), "{refused}");
    assert!(records.set_tombstone(1).is_none());
    let serving = records.serve(1).unwrap();
    records.install(serving);
    let leaving = records.remove(1, false, None).unwrap().unwrap();
    assert_eq!((leaving.state(), leaving.node_state()), (StoreState::Offline, NodeState::Removing));
    records.install(leaving);
    assert_eq!(records.remove(1, false, None).unwrap(), None);
    let removed_record = records.set_tombstone(1).unwrap();
    records.install(removed_record);
    assert_eq!(records.remove(1, false, None).unwrap_err(), StoreRefusal::Tombstone(1));
    assert_eq!(records.put(&store(1, "8.5.0"), None).unwrap_err(), StoreRefusal::Tombstone(1));
    assert_eq!(
        records.heartbeat(1, StoreStats { store_id: 1, ..Default::default() }).unwrap_err(),
        StoreRefusal::Tombstone(1)
    );
    // The store's address is free again.
    assert!(records.put(&Store { id: 9, ..store(1, "8.5.0") }, None).is_ok());
}

#[test]
fn registering_again_merges_labels_and_keeps_state_and_heartbeat() {
    let mut records = records(&[1]);
    let serving = records.serve(1).unwrap();
    records.install(serving);
    records.heartbeat(77, StoreStats { store_id: 1, ..Default::default() }).unwrap();
    let label = |key: &str, value: &str| StoreLabel { key: key.to_owned(), value: value.to_owned() };
    let first = records
        .put(&Store { labels: vec![label("zone", "z1"), label("disk", "ssd")], ..store(1, "8.5.0") }, None)
        .unwrap();
    records.install(first);
    let again = records
        .put(&Store { labels: vec![label("ZONE", "z2"), label("disk", "")], ..store(1, "8.5.1") }, None)
        .unwrap();
    assert_eq!(again.labels, vec![label("zone", "z2")]);
    assert_eq!(
        (again.node_state(), again.last_heartbeat, again.version.as_str()),
        (NodeState::Serving, 77, "8.5.1")
    );
}

#[test]
fn heartbeats_are_written_rarely_and_silence_is_seen() {
    let mut records = records(&[1]);
    let stats = || StoreStats { store_id: 1, ..Default::default() };
    let step = i64::try_from(HEARTBEAT_PERSIST_INTERVAL.as_nanos()).unwrap();
    records.heartbeat(step - 1, stats()).unwrap();
    assert!(!records.heartbeat_is_due(1));
    records.heartbeat(step, stats()).unwrap();
    assert!(records.heartbeat_is_due(1));
    let meta = records.heartbeat_to_keep(1).unwrap();
    records.install(meta);
    assert!(!records.heartbeat_is_due(1) && records.heartbeat_to_keep(1).is_none());
    let second = 1_000_000_000;
    // Not every heartbeat is stored. The last one before a silence is stored once.
    records.heartbeat(step + 4 * second, stats()).unwrap();
    assert_eq!(
        (records.heartbeat_to_keep(1), records.newly_silent(step + 60 * second, |_| true)),
        (None, Vec::new())
    );
    let last = step + 10 * second;
    records.heartbeat(last, stats()).unwrap();
    assert_eq!(records.newly_silent(last + 20 * second, |_| false), Vec::<u64>::new());
    assert_eq!(records.newly_silent(last + 21 * second, |_| true), [1]);
    let meta = records.heartbeat_to_keep(1).unwrap();
    assert_eq!(meta.last_heartbeat, last);
    records.install(meta);
    assert_eq!(records.newly_silent(last + 600 * second, |_| true), Vec::<u64>::new());
}

#[test]
fn a_heartbeat_on_record_from_the_future_is_corrected_once() {
    let hour = 3_600 * 1_000_000_000;
    let meta = Store { last_heartbeat: 2 * hour, ..store(1, "8.5.1") };
    let of = || StoreRecords::new(vec![meta.clone()], Version::new(8, 5, 1));
    // The store sends heartbeats: its record is written immediately, not after an hour.
    let mut heard = of();
    heard.heartbeat(hour, StoreStats { store_id: 1, ..Default::default() }).unwrap();
    assert!(heard.heartbeat_is_due(1));
    assert_eq!(heard.heartbeat_to_keep(1).unwrap().last_heartbeat, hour);
    // The store is silent: the current time is stored as its last heartbeat, and the next leader reads that.
    let mut silent = of();
    assert_eq!(silent.newly_silent(hour, |_| false), Vec::<u64>::new());
    let later = hour + 21 * 1_000_000_000;
    assert_eq!(silent.newly_silent(later, |_| true), [1]);
    let kept = silent.heartbeat_to_keep(1).unwrap();
    assert_eq!(kept.last_heartbeat, hour);
    silent.install(kept);
    assert_eq!(silent.newly_silent(later, |_| true), Vec::<u64>::new());
}

#[test]
fn a_leaving_store_may_stay_unless_its_data_is_gone() {
    let mut records = records(&[1, 2, 3, 4]);
    assert_eq!(records.back_up(1), Ok(None), "it never left");
    let leaving = records.remove(1, false, None).unwrap().unwrap();
    records.install(leaving);
    let back = records.back_up(1).unwrap().unwrap();
    assert_eq!((back.state(), back.node_state()), (StoreState::Up, NodeState::Serving));
    let destroyed = records.remove(1, true, Some(Shortage::default())).unwrap().unwrap();
    records.install(destroyed);
    assert_eq!(records.back_up(1), Err(StoreRefusal::Destroyed(1)));
    assert_eq!(records.purge(1), Err(StoreRefusal::NotRemoved(1)));
    let removed_record = records.set_tombstone(1).unwrap();
    records.install(removed_record);
    assert_eq!(records.back_up(1), Err(StoreRefusal::Removed(1)));
    assert_eq!(records.purge(1).unwrap().id, 1);
    records.forget(1);
    assert_eq!(records.back_up(1), Err(StoreRefusal::NotFound(1)));
}

#[test]
fn labels_are_added_replaced_deleted_and_checked_where_that_is_asked() {
    let label = |key: &str, value: &str| StoreLabel { key: key.to_owned(), value: value.to_owned() };
    let mut records = records(&[1]);
    let merge = LabelChange::Merge(vec![label("zone", "z1"), label("host", "h1")]);
    let labelled = records.relabel(1, &merge, None).unwrap();
    records.install(labelled);
    let texts = |change: LabelChange| -> Vec<String> {
        let meta = records.relabel(1, &change, None).unwrap();
        meta.labels.iter().map(|label| format!("{}={}", label.key, label.value)).collect()
    };
    assert_eq!(texts(LabelChange::Merge(vec![label("ZONE", "z2")])), ["zone=z2", "host=h1"]);
    assert_eq!(texts(LabelChange::Merge(vec![label("zone", "")])), ["host=h1"]);
    assert_eq!(texts(LabelChange::Replace(vec![label("disk", "ssd")])), ["disk=ssd"]);
    assert_eq!(texts(LabelChange::Delete("Host".to_owned())), ["zone=z1"]);
    let refused = |change, wanted: &[&str]| {
        let wanted: Vec<String> = wanted.iter().map(|key| (*key).to_owned()).collect();
        records.relabel(1, &change, Some(&wanted)).unwrap_err()
    };
    let none = || LabelChange::Merge(Vec::new());
    assert_eq!(refused(none(), &["zone", "rack"]), StoreRefusal::LabelMissing("rack".to_owned()));
    assert_eq!(refused(none(), &["zone"]), StoreRefusal::LabelUnknown("host".to_owned()));
    assert!(records.relabel(1, &none(), Some(&["host".to_owned(), "zone".to_owned()])).is_ok());
    let missing = StoreRefusal::NoLabel { id: 1, key: "disk".to_owned() };
    assert_eq!(records.relabel(1, &LabelChange::Delete("disk".to_owned()), None), Err(missing));
    assert_eq!(records.relabel(9, &none(), None), Err(StoreRefusal::InvalidId(9)));
    // The same rule applies to a store that registers. The label for the kind of store does not count.
    let register = |labels: Vec<StoreLabel>| {
        records.put(&Store { labels, ..store(2, "8.5.0") }, Some(&["zone".to_owned()]))
    };
    assert_eq!(register(Vec::new()), Err(StoreRefusal::LabelMissing("zone".to_owned())));
    assert!(register(vec![label("zone", "z1"), label("engine", "tiflash")]).is_ok());
}

#[test]
fn the_size_of_a_store_record_is_limited() {
    let mut records = records(&[1]);
    let labelled = |labels: Vec<StoreLabel>| Store { labels, ..store(1, "8.5.0") };
    let numbered = |from: usize, to: usize| {
        (from..to).map(|n| StoreLabel { key: format!("k{n}"), value: "v".to_owned() }).collect::<Vec<_>>()
    };
    // The store sends other labels at each start, and they add up.
    records.install(records.put(&labelled(numbered(0, 40)), None).unwrap());
    let refused = records.put(&labelled(numbered(40, 80)), None).unwrap_err();
    assert!(matches!(refused, StoreRefusal::TooManyLabels { id: 1, count: 80, .. }), "{refused}");
    let refused = records.relabel(1, &LabelChange::Merge(numbered(40, 65)), None).unwrap_err();
    assert!(matches!(refused, StoreRefusal::TooManyLabels { id: 1, count: 65, .. }), "{refused}");
    for id in [1, 2] {
        let odd = StoreLabel { key: "a b".to_owned(), value: "v".to_owned() };
        let refused = records.put(&Store { labels: vec![odd], ..store(id, "8.5.0") }, None).unwrap_err();
        assert!(matches!(refused, StoreRefusal::BadLabel { .. }), "{refused}");
        let path = "/".repeat(super::RECORD_BYTES_MAX);
        let refused = records.put(&Store { deploy_path: path, ..store(id, "8.5.0") }, None).unwrap_err();
        assert!(matches!(refused, StoreRefusal::TooLarge { .. }), "{refused}");
    }
}

#[test]
fn a_new_leader_omits_a_stored_heartbeat_that_may_be_outdated() {
    const SECOND_NS: i64 = 1_000_000_000;
    let stored = Store { last_heartbeat: 1_000 * SECOND_NS, ..store(1, "8.5.0") };
    let mut records = StoreRecords::new(vec![stored], Version::new(8, 5, 0));
    let shown_s = |records: &StoreRecords, leading_s: u64, now_s: i64| {
        let leading_for = std::time::Duration::from_secs(leading_s);
        records.get(1).unwrap().meta_for_clients(leading_for, now_s * SECOND_NS).last_heartbeat / SECOND_NS
    };
    assert_eq!(shown_s(&records, 1, 1_270), 0);
    assert_eq!(shown_s(&records, 1, 1_005), 1_000, "a recent time misleads nobody");
    assert_eq!(shown_s(&records, 1, 2_000), 1_000, "the time of a live store would have been stored again");
    assert_eq!(shown_s(&records, 30, 1_270), 1_000, "the store has missed its heartbeats to this leader");
    records.heartbeat(1_271 * SECOND_NS, StoreStats { store_id: 1, ..Default::default() }).unwrap();
    assert_eq!(shown_s(&records, 2, 1_272), 1_271);
}

impl StoreRecords {
    pub(crate) fn put(
        &self,
        asked: &proto::metapb::Store,
        strict: Option<&[String]>,
    ) -> Result<proto::metapb::Store, StoreRefusal> {
        self.register(asked, strict, None)
    }
}
