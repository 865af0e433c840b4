//! Tests that clients which give up leave no work behind. On a slow disk, it would pile up until no write
//! succeeds in time.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Barrier};
use std::time::Duration;

use pd_cluster::{Cluster, LeaderSessions};
use pd_kv::etcd::{Etcd, LeaseError, Operation, Put, Transaction};
use pd_kv::keys::Keys;
use pd_records::author::Author;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::boot::first_store;
use crate::members::{TestGroup, leader};

const PATIENCE: Duration = Duration::from_millis(50);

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
        assert!(timeout(PATIENCE, etcd.txn(Transaction::of(vec![Operation::Put(put)]))).await.is_err());
        assert!(timeout(PATIENCE, etcd.grant(7, 600)).await.is_err());
        assert!(timeout(PATIENCE, etcd.revoke(lease)).await.is_err());
        release.send(()).unwrap();
    };
    tokio::join!(import, give_up).0.unwrap();

    // This waits for everything before it.
    assert_eq!(etcd.revoke(8).await, Err(LeaseError::NotFound));
    assert_eq!((pd.kv.get(b"/key").unwrap(), etcd.leases()), (None, vec![lease]));
    pd.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_rules_is_dropped_if_its_client_gives_up_before_its_turn() {
    let group = TestGroup::new(1);
    let pd = Arc::new(group.start_all().await.remove(0));
    leader(std::slice::from_ref(&pd)).await;
    let stop = CancellationToken::new();
    let session = LeaderSessions::start(Arc::clone(&pd), Arc::default(), stop.clone()).serve().await.unwrap();
    let (store, region) = first_store();
    assert!(session.bootstrap(Some(store), Some(region)).await.is_ok());
    let cluster = session.cluster().unwrap();

    for kind in [Rules::Placement, Rules::Labels] {
        // The first change meets the test twice: when it has its turn, and before it goes on.
        let (meeting, edits) = (Arc::new(Barrier::new(2)), Arc::new(AtomicUsize::new(0)));
        let (met, counted) = (Arc::clone(&meeting), Arc::clone(&edits));
        let wait = move || (0..2).for_each(|_| _ = met.wait());
        let count = move || _ = counted.fetch_add(1, Ordering::SeqCst);
        let first = tokio::spawn(change(Arc::clone(&cluster), kind, wait));
        meeting.wait();
        let given_up = timeout(PATIENCE, change(Arc::clone(&cluster), kind, count.clone())).await.is_err();
        meeting.wait();
        first.await.unwrap();

        change(Arc::clone(&cluster), kind, count).await;
        assert_eq!((given_up, edits.load(Ordering::SeqCst)), (true, 1), "{kind:?}");
    }
    stop.cancel();
    pd.stop().await;
}

#[derive(Clone, Copy, Debug)]
enum Rules {
    Placement,
    Labels,
}

/// Calls `edit` during a change that leaves the rules as they are.
async fn change(cluster: Arc<Cluster>, kind: Rules, edit: impl Fn() + Send + Sync + 'static) {
    match kind {
        Rules::Placement => {
            let changed = cluster.change_placement_rules(
                Author::default(),
                move |_| {
                    edit();
                    Ok(())
                },
                async {},
            );
            changed.await.unwrap();
        }
        Rules::Labels => {
            let changed = cluster.change_region_labels(Author::default(), move |_, _| {
                edit();
                Ok(())
            });
            changed.await.unwrap();
        }
    }
}
