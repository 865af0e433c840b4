//! Tests that clients which give up leave no work behind. On a slow disk, it would pile up until no write
//! succeeds in time.

use std::time::Duration;

use pd_kv::etcd::{Etcd, LeaseError, Operation, Put, Transaction};
use pd_kv::keys::Keys;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::members::{TestGroup, leader};

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_dropped_if_its_client_gives_up_before_its_turn() {
    let group = TestGroup::new(1);
    let members = group.start_all().await;
    let (pd, (_, term)) = (&members[0], leader(&members).await);
    let keys = Keys::new(pd.cluster_id());
    let etcd = Etcd::begin(pd.kv.writer(term), keys, pd.limits.transactions.clone()).unwrap();
    let lease = etcd.grant(0, 600).await.unwrap().id;
    let put = Put { key: "/key".into(), value: Some("value".into()), lease: Some(0), prev_kv: false };

    // An import excludes all other writes until its plan returns.
    let ((began, has_begun), (release, released)) = (oneshot::channel(), std::sync::mpsc::channel());
    let import = etcd.import(
        move |_| {
            began.send(()).unwrap();
            released.recv().unwrap();
            Ok(Vec::new())
        },
        vec![pd_kv::state::Op::put("/imported", "")],
    );
    let give_up = async {
        has_begun.await.unwrap();
        let patience = Duration::from_millis(50);
        assert!(timeout(patience, etcd.txn(Transaction::of(vec![Operation::Put(put)]))).await.is_err());
        assert!(timeout(patience, etcd.grant(7, 600)).await.is_err());
        assert!(timeout(patience, etcd.revoke(lease)).await.is_err());
        release.send(()).unwrap();
    };
    tokio::join!(import, give_up).0.unwrap();

    // This waits for everything before it.
    assert_eq!(etcd.revoke(8).await, Err(LeaseError::NotFound));
    assert_eq!((pd.kv.get(b"/key").unwrap(), etcd.leases()), (None, vec![lease]));
    pd.stop().await;
}
