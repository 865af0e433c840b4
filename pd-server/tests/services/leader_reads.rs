//! Tests reads of a leader whose state machine is behind those of its followers.

use std::sync::mpsc;
use std::time::Duration;

use pd_kv::etcd::{Etcd, Transaction};
use pd_kv::keys::Keys;
use pd_kv::state::KvError;
use pd_member::pd::Pd;

use crate::members::{TestGroup, leader};
use crate::server::{Deadline, until};

/// Makes the apply thread hang after the next write of a member record, until the result is dropped. It
/// cannot report that change while the channel is borrowed. Tasks can then block on the channel too, so the
/// hang has a time limit.
fn hang_after_member_record(pd: &Pd) -> mpsc::SyncSender<()> {
    let (changes, (hangs, held)) = (pd.kv.members_changed(), mpsc::sync_channel(0));
    std::thread::spawn(move || {
        let _borrowed = changes.borrow();
        held.recv().unwrap();
        let _ = held.recv_timeout(Duration::from_secs(10));
    });
    hangs.send(()).unwrap();
    hangs
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_does_not_read_before_a_revision_that_a_follower_shows() {
    let group = TestGroup::new(3);
    let (members, deadline) = (group.start_all().await, Deadline::start());
    // On a busy machine, leadership can move or the read can time out. Then it is tried again.
    for attempt in 0.. {
        let (leading, term) = leader(&members).await;
        let (pd, follower) = (&members[leading], &members[(leading + 1) % 3]);
        let (keys, value) = (Keys::new(pd.cluster_id()), attempt.to_string());
        let is_over = || pd.leadership.term() != term || !pd.leadership.is_leading();
        let write_until_shown = async |key: bytes::Bytes, shown_by: &Pd| {
            let (writer, record) = (pd.kv.writer(term), (key.clone(), value.clone()));
            tokio::spawn(async move { writer.put(record.0, record.1).await });
            let is_shown = || shown_by.kv.get(&key).unwrap().is_some_and(|kv| kv.value == value);
            until("the write is applied", || is_shown() || is_over()).await;
        };
        let record = keys.member_deploy_path(pd.members.own().id.0);
        let etcd = Etcd::begin(pd.kv.writer(term), keys, pd.limits.transactions.clone()).unwrap();

        let hangs = hang_after_member_record(pd);
        write_until_shown(record, pd).await;
        write_until_shown("/key".into(), follower).await;
        let shown = follower.kv.revision();
        let has_timed_out = pd.kv.catch_up().await == Err(KvError::Behind);
        let release = async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            drop(hangs);
        };
        let (read, ()) = tokio::join!(etcd.txn(Transaction::of(Vec::new())), release);
        if let Some(read) = read.ok().filter(|_| has_timed_out && !is_over()) {
            assert!(read.revision >= shown, "read at {:?} after {shown:?}", read.revision);
            break;
        }
        deadline.pause("a read must time out during the hang, and succeed after it").await;
    }
    futures::future::join_all(members.iter().map(Pd::stop)).await;
}
