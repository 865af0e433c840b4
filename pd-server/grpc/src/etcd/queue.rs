//! A queue of clients, for locks and elections. Each client has a key below the name of the queue, attached to its lease.
//! The client whose key was created first is at the head. etcd's own clients use the same keys when they queue up by
//! themselves.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use pd_cluster::LeaderSession;
use pd_kv::etcd::{
    Condition, Operation, OperationResult, Put, QueueCall, RangeRead, Transaction, TransactionResult,
};
use pd_kv::state::{Compare, KeyRange, KeyValue, KvError, OpResult, Relation, Revision, Target};
use tonic::Status;

use super::errors;
use crate::access::confirm_caller;
use crate::call::Call;

/// Time to live of the lease of a client that names none. This is the default of etcd's clients.
const TTL_S: i64 = 60;

/// A client's place in a queue.
#[derive(Clone, Debug)]
pub struct QueuePlace {
    pub key: Bytes,
    /// The lease that the key is attached to.
    pub lease: i64,
    /// The revision that created the key.
    pub revision: Revision,
}

/// The keys of a queue.
pub fn keys(name: &[u8]) -> KeyRange {
    KeyRange::prefix([name, b"/"].concat())
}

/// Takes a place for a lease, which may have one already, and waits until it is at the head. `value` becomes the value of
/// its key. Lease 0 stands for a new one. [`QueueCall`] decides whether a call that fails or is cancelled gives up the
/// place.
pub async fn lead(
    session: &Arc<LeaderSession>,
    name: &[u8],
    lease: i64,
    value: Bytes,
) -> Result<QueuePlace, Status> {
    let lease = match lease {
        0 => session.etcd.grant(0, TTL_S).await.map_err(errors::of_lease)?.id,
        lease => lease,
    };
    let key = Bytes::from([name, format!("/{lease:x}").as_bytes()].concat());
    let call = QueueCall::begin(&session.etcd, key.clone()).await;
    let range = KeyRange::single(key.clone());
    let put = put(&key, lease, value.clone());
    let entered = Transaction {
        conditions: vec![Condition { compare: Compare::absent(key.clone()), range: None }],
        then: vec![put.clone()],
        otherwise: vec![Operation::Range(RangeRead { range, limit: 1, revision: None })],
    };
    let entered = execute(session, entered).await?;
    let present = match entered.branch.results.into_iter().next() {
        Some(OperationResult::Plain(OpResult::Range(mut found))) => found.kvs.pop(),
        Some(_) | None => None,
    };
    let revision = present.as_ref().map_or(entered.revision, |kv| kv.create_revision);
    let place = QueuePlace { key, lease, revision };
    match present {
        None => call.set_waiting(revision),
        Some(kv) if kv.value != value => {
            if_placed(session, &place, put).await?;
        }
        Some(_) => {}
    }
    session.during(wait(session, &call, &keys(name), revision)).await.map_err(errors::leader_changed)??;
    confirm_caller(&Call::current()).await?;
    // The lease may have ended in the meantime.
    match head(session, &keys(name), session.kv().revision()).await? {
        Some(head) if head.key == place.key && head.create_revision == revision => {
            call.grant(revision);
            Ok(place)
        }
        Some(_) | None => Err(Status::unknown("mutex: session is expired")),
    }
}

/// Waits until all keys that were created before `revision` are gone.
async fn wait(
    session: &Arc<LeaderSession>,
    call: &QueueCall,
    keys: &KeyRange,
    revision: Revision,
) -> Result<(), Status> {
    let kv = session.kv();
    loop {
        let at = kv.revision();
        let before = Revision(revision.0.saturating_sub(1));
        let Some(last) = choose(session, keys, at, move |kv, last| {
            kv.create_revision <= before && kv.create_revision > last.create_revision
        })
        .await?
        else {
            return Ok(());
        };
        call.set_waiting(revision);
        let watch = kv.watch(KeyRange::single(last.key), Some(at.next())).map_err(errors::of_state)?;
        watch.with_prev_kv(false).ready().await.map_err(errors::of_state)?;
    }
}

/// The key at the head of a queue at a revision.
pub async fn head(
    session: &LeaderSession,
    keys: &KeyRange,
    at: Revision,
) -> Result<Option<KeyValue>, Status> {
    choose(session, keys, at, |kv, first| first.key.is_empty() || kv.create_revision < first.create_revision)
        .await
}

/// Returns the best key of a range according to `is_better`. The first key is compared with an empty `KeyValue`.
async fn choose(
    session: &LeaderSession,
    keys: &KeyRange,
    at: Revision,
    is_better: impl Fn(&KeyValue, &KeyValue) -> bool + Send + 'static,
) -> Result<Option<KeyValue>, Status> {
    let keys = keys.clone();
    let chosen = session.kv().off_thread(move |kv| {
        let mut chosen = KeyValue::default();
        kv.visit(&keys, at, |kv| {
            if is_better(&kv, &chosen) {
                chosen = kv;
            }
            ControlFlow::Continue(())
        })?;
        Ok::<_, KvError>(chosen)
    });
    let chosen = chosen.await.map_err(errors::of_state)?;
    Ok((!chosen.key.is_empty()).then_some(chosen))
}

/// Writes the value of a key. Returns false if the key has lost its place.
pub async fn rewrite(session: &Arc<LeaderSession>, place: &QueuePlace, value: Bytes) -> Result<bool, Status> {
    if_placed(session, place, put(&place.key, place.lease, value)).await
}

/// Leaves the queue. Returns false if the key had lost its place already.
pub async fn leave(session: &Arc<LeaderSession>, place: &QueuePlace) -> Result<bool, Status> {
    let delete = Operation::Delete { range: KeyRange::single(place.key.clone()), prev_kv: false };
    if_placed(session, place, delete).await
}

async fn if_placed(
    session: &Arc<LeaderSession>,
    place: &QueuePlace,
    operation: Operation,
) -> Result<bool, Status> {
    let target = Target::Create(place.revision);
    let compare = Compare { key: place.key.clone(), relation: Relation::Equal, target };
    let txn = Transaction {
        conditions: vec![Condition { compare, range: None }],
        then: vec![operation],
        otherwise: Vec::new(),
    };
    Ok(execute(session, txn).await?.branch.succeeded)
}

fn put(key: &Bytes, lease: i64, value: Bytes) -> Operation {
    let lease = Some(lease.cast_unsigned());
    Operation::Put(Put { key: key.clone(), value: Some(value), lease, prev_kv: false })
}

async fn execute(session: &Arc<LeaderSession>, txn: Transaction) -> Result<TransactionResult, Status> {
    session.etcd.txn(txn).await.map_err(errors::of_txn)
}
