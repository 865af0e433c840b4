//! Tests a takeover that is interrupted while it copies the records of tikv/pd.

use std::io::Read;

use pd_kv::keys::{self, Keys};
use pd_kv::state::{Op, Txn};
use testkit::cluster::ports;

use crate::skewed_group::SkewedGroup;

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_takeover_keeps_no_records_of_the_interrupted_one() {
    let (source, mut database) = (tempfile::tempdir().unwrap(), Vec::new());
    let packed = include_bytes!("../../member/src/migration/inheritance/member-snap-db.gz");
    flate2::read::GzDecoder::new(&packed[..]).read_to_end(&mut database).unwrap();
    ports::move_store(&mut database, "127.0.0.1:20160").unwrap();
    std::fs::create_dir_all(source.path().join("member/snap")).unwrap();
    std::fs::write(source.path().join("member/snap/db"), database).unwrap();
    let mut group = SkewedGroup::new(&[0]);
    group.members[0].flags.take_over = Some(source.path().into());
    group.members[0].start().await;
    group.elect(0).await;
    let cluster_id = group.members[0].pd().cluster_id();

    // An interrupted takeover has written some records, but not the cluster ID. One of them is then deleted
    // in the source.
    let pd = group.members[0].pd();
    let interrupted = vec![Op::put("/tidb/deleted", "1"), Op::delete(keys::CLUSTER_ID)];
    pd.kv.writer(pd.leadership.term()).txn(Txn::of(interrupted)).await.unwrap();
    group.members[0].stop().await;

    group.members[0].start().await;
    group.elect(0).await;
    assert_eq!(group.members[0].pd().cluster_id(), cluster_id);
    let kv = &group.members[0].pd().kv;
    assert!(kv.get(&Keys::new(cluster_id).store(4)).unwrap().is_some());
    assert!(kv.get(b"/tidb/deleted").unwrap().is_none(), "a key that the source has deleted is back");
    group.stop().await;
}
