//! Uses a file that bbolt 1.3 wrote, with records of etcd: two levels of pages, an old version, a deletion,
//! and leases.

use std::io::Read;

use pd_kv::state::TXN_OPERATIONS_MAX;

use super::*;

const CLUSTER_ID: u64 = 7_711_470_341_570_131_228;

fn database() -> Vec<u8> {
    let mut bytes = Vec::new();
    flate2::read::GzDecoder::new(&include_bytes!("member-snap-db.gz")[..]).read_to_end(&mut bytes).unwrap();
    bytes
}

fn directory(database: &[u8]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    assert!(!etcd_files::exists(dir.path()));
    std::fs::create_dir_all(dir.path().join("member/snap")).unwrap();
    std::fs::write(dir.path().join("member/snap/db"), database).unwrap();
    assert!(etcd_files::exists(dir.path()));
    dir
}

fn read(database: &[u8]) -> io::Result<Inheritance> {
    Inheritance::read(directory(database).path())
}

fn last_id(taken: &Inheritance) -> u64 {
    keys::decode_be(&taken.records[&Keys::new(CLUSTER_ID).alloc_id()]).unwrap()
}

/// The timestamps in the file are in the year 2100, so the clock is behind them.
#[test]
fn a_second_takeover_of_one_directory_continues_above_the_ids_of_the_first() {
    let first = last_id(&read(&database()).unwrap());
    std::thread::sleep(std::time::Duration::from_millis(50));
    let second = last_id(&read(&database()).unwrap());
    assert!(second > first + 1_000, "{first}, then {second}");
}

#[test]
fn the_transaction_safe_point_is_the_one_that_tikv_pd_has_granted() {
    let keys = Keys::new(CLUSTER_ID);
    for keyspace in [None, Some(7)] {
        let txn_key =
            keyspace.map_or(Bytes::from_static(keys::TXN_SAFE_POINT), keys::keyspace_txn_safe_point);
        let taken_over = |saved: Option<u64>, services: &[(&str, u64)]| {
            let service = |(name, safe_point): &(&str, u64)| {
                let key = match keyspace {
                    Some(id) => keys.keyspace_service_safe_point(id, name),
                    None => keys.service_safe_point(name),
                };
                let record = serde_json::json!({
                    "service_id": name, "expired_at": i64::MAX, "safe_point": safe_point, "keyspace_id": keyspace,
                });
                (key, Bytes::from(record.to_string()))
            };
            let records = [(Bytes::from_static(keys::CLUSTER_ID), keys::encode_be(CLUSTER_ID))]
                .into_iter()
                .chain(saved.map(|saved| (txn_key.clone(), keys::encode_decimal(saved))))
                .chain(services.iter().map(service))
                .map(|(key, value)| KeyValue { key, value, ..KeyValue::default() });
            let taken = Inheritance::of(records).unwrap();
            taken.records.get(&txn_key).map(|record| keys::decode_decimal(record).unwrap())
        };
        assert_eq!(taken_over(Some(500), &[("gc_worker", 1_000)]), Some(1_000), "keyspace {keyspace:?}");
        assert_eq!(taken_over(None, &[("gc_worker", 1_000)]), Some(1_000));
        assert_eq!(taken_over(Some(500), &[("gc_worker", 1_000), ("br", 700)]), Some(700));
        assert_eq!(taken_over(Some(500), &[("gc_worker", 300)]), Some(500), "it never goes back");
        assert_eq!(taken_over(Some(500), &[("br", 700)]), Some(500), "a barrier alone grants nothing");
    }
}

#[test]
fn the_newest_records_are_taken_and_nothing_that_belongs_to_the_old_members() {
    let taken = read(&database()).unwrap();
    let keys = Keys::new(CLUSTER_ID);
    let record = |key: &Bytes| taken.records.get(key).cloned();
    assert_eq!(taken.cluster_id, CLUSTER_ID);
    assert!(last_id(&taken) >= 100_005_000, "the second version, and some more");
    assert_eq!(record(&keys.timestamp()), Some(keys::encode_be(4_102_444_800_000_000_000)));
    assert!(record(&keys.cluster()).is_some() && record(&keys.store(4)).is_some());
    let is_label = |key: &[u8]| key.starts_with(&keys.region_label(""));
    assert_eq!(etcd_files::read(directory(&database()).path(), is_label).unwrap().0.records.len(), 120);
    let labels: Vec<_> = taken.records.keys().filter(|key| is_label(key)).collect();
    assert_eq!(labels, [&keys.region_label("x")], "all of them have this ID");
    for gone in [keys.leader(), keys.member_binary_version(9), keys.region(2), "/tidb/gone".into()] {
        assert_eq!(record(&gone), None, "{gone:?}");
    }
    assert_eq!(record(&"/topology/tidb/a/ttl".into()), None, "its lease is over");
    let parts = taken.parts();
    assert_eq!(parts.iter().map(Vec::len).sum::<usize>(), taken.records.len());
    assert!(parts.iter().all(|part| part.len() <= TXN_OPERATIONS_MAX / 2), "{}", parts.len());
}

#[test]
fn a_damaged_file_is_rejected() {
    let whole = database();
    for (what, length) in [("empty", 0), ("a beginning", 100), ("half", whole.len() / 2)] {
        assert!(read(&whole[..length]).is_err(), "{what}");
    }
    // Damage one page at a time. There must be no panic, and no wrong cluster ID.
    for page in 0..whole.len() / 4_096 {
        for byte in [0, 0xff] {
            let mut damaged = whole.clone();
            damaged[page * 4_096..][..256].fill(byte);
            if let Ok(taken) = read(&damaged) {
                assert_eq!(taken.cluster_id, CLUSTER_ID, "page {page}");
            }
        }
    }
}
