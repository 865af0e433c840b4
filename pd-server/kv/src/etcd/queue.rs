//! A queue of clients, for locks and elections. Each client has a key below the name of the queue, attached
//! to its lease, and the client whose key was created first is at the head. etcd's own clients use the same
//! keys when they queue up by themselves.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::queue_calls::QueueCall;
use super::{
    Condition, Etcd, LeaseError, Operation, OperationResult, Put, RangeRead, Transaction, TransactionError,
};
use crate::state::{
    Compare, EventKind, KeyRange, KeyValue, Kv, KvError, OpResult, Relation, Revision, Target, Watch,
};

/// Time to live of the lease of a client that names none. This is the default of etcd's clients.
const TTL_S: i64 = 60;
/// Most bytes of values that an observer keeps in memory, unless a single one is larger.
const OBSERVED_BYTES_MAX: usize = 64 << 10;

pub struct Queue {
    prefix: Bytes,
}

/// A client's position in a queue.
pub struct QueueEntry {
    pub key: Bytes,
    pub lease: i64,
    /// The revision that created the key.
    pub revision: Revision,
}

/// A client on its way to the head. If it is dropped before, `QueueCall` decides whether its entry is
/// deleted.
pub struct QueueWaiter {
    kv: Kv,
    queue: Queue,
    entry: QueueEntry,
    call: QueueCall,
}

/// Follows the values at the head of a queue.
pub struct QueueObserver {
    kv: Kv,
    queue: Queue,
    /// Watches the key at the head.
    watch: Option<Watch>,
    values: VecDeque<KeyValue>,
}

#[derive(Debug, thiserror::Error)]
pub enum QueueError {
    /// The client's lease has ended while it waited. The text is etcd's.
    #[error("mutex: session is expired")]
    Expired,
    #[error(transparent)]
    Lease(#[from] LeaseError),
    #[error(transparent)]
    Transaction(#[from] TransactionError),
}

impl Queue {
    pub fn named(name: &[u8]) -> Self {
        Self { prefix: [name, b"/"].concat().into() }
    }

    pub fn keys(&self) -> KeyRange {
        KeyRange::prefix(self.prefix.clone())
    }

    /// Adds an entry for a lease, or finds the one that it already has, and sets its value. Lease 0 stands
    /// for a new one.
    pub async fn join(self, etcd: &Etcd, lease: i64, value: Bytes) -> Result<QueueWaiter, QueueError> {
        let lease = if lease == 0 { etcd.grant(0, TTL_S).await?.id } else { lease };
        let key = Bytes::from([&self.prefix[..], format!("{lease:x}").as_bytes()].concat());
        let call = QueueCall::begin(etcd, key.clone()).await;
        let read = RangeRead { range: KeyRange::single(key.clone()), limit: 1, revision: None };
        let create = Transaction {
            conditions: vec![Condition { compare: Compare::absent(key.clone()), range: None }],
            then: vec![put(&key, lease, value.clone())],
            otherwise: vec![Operation::Range(read)],
        };
        let created = etcd.txn(create).await?;
        let present = match created.branch.results.into_iter().next() {
            Some(OperationResult::Plain(OpResult::Range(mut found))) => found.kvs.pop(),
            Some(_) | None => None,
        };
        let revision = present.as_ref().map_or(created.revision, |kv| kv.create_revision);
        let entry = QueueEntry { key, lease, revision };
        match present {
            None => call.set_waiting(revision),
            Some(kv) if kv.value != value => {
                entry.rewrite(etcd, value).await?;
            }
            Some(_) => {}
        }
        Ok(QueueWaiter { kv: Kv::clone(&etcd.writer), queue: self, entry, call })
    }

    pub async fn head(&self, kv: &Kv) -> Result<Option<KeyValue>, KvError> {
        self.head_at(kv, kv.revision()).await
    }

    pub fn observe(self, kv: Kv) -> QueueObserver {
        QueueObserver { kv, queue: self, watch: None, values: VecDeque::new() }
    }

    async fn head_at(&self, kv: &Kv, at: Revision) -> Result<Option<KeyValue>, KvError> {
        self.choose(kv, at, |created, first| first.is_none_or(|first| created < first)).await
    }

    /// Returns the best key according to `is_better`, which compares its create revision with that of the
    /// best so far.
    async fn choose(
        &self,
        kv: &Kv,
        at: Revision,
        is_better: impl Fn(Revision, Option<Revision>) -> bool + Send + 'static,
    ) -> Result<Option<KeyValue>, KvError> {
        let keys = self.keys();
        let choose = move |kv: &Kv| {
            let mut best: Option<KeyValue> = None;
            kv.visit(&keys, at, |found| {
                if is_better(found.create_revision, best.as_ref().map(|best| best.create_revision)) {
                    best = Some(found);
                }
                ControlFlow::Continue(())
            })?;
            Ok(best)
        };
        kv.off_thread(choose).await
    }
}

impl QueueWaiter {
    /// Waits until all older entries are gone. Each client watches only its predecessor, so a release wakes
    /// one of them.
    pub async fn wait(&self) -> Result<(), KvError> {
        let own = self.entry.revision;
        let is_closer = move |created, closest| created < own && Some(created) > closest;
        loop {
            let at = self.kv.revision();
            let Some(predecessor) = self.queue.choose(&self.kv, at, is_closer).await? else { return Ok(()) };
            self.call.set_waiting(own);
            self.kv
                .watch(KeyRange::single(predecessor.key), Some(at.next()))?
                .with_prev_kv(false)
                .ready()
                .await?;
        }
    }

    /// Takes the head after [`Self::wait`], unless the client's lease has ended in the meantime.
    pub async fn acquire(self) -> Result<QueueEntry, QueueError> {
        let head = self.queue.head(&self.kv).await.map_err(TransactionError::State)?;
        if !head.is_some_and(|head| head.key == self.entry.key && head.create_revision == self.entry.revision)
        {
            return Err(QueueError::Expired);
        }
        self.call.grant(self.entry.revision);
        Ok(self.entry)
    }
}

impl QueueEntry {
    /// Sets the value. Returns false if the entry is no longer in its queue.
    pub async fn rewrite(&self, etcd: &Etcd, value: Bytes) -> Result<bool, TransactionError> {
        self.if_present(etcd, put(&self.key, self.lease, value)).await
    }

    /// Leaves the queue. Returns false if the entry was no longer in it.
    pub async fn leave(&self, etcd: &Etcd) -> Result<bool, TransactionError> {
        self.if_present(etcd, Operation::Delete { range: KeyRange::single(self.key.clone()), prev_kv: false })
            .await
    }

    async fn if_present(&self, etcd: &Etcd, operation: Operation) -> Result<bool, TransactionError> {
        let compare = Compare {
            key: self.key.clone(),
            relation: Relation::Equal,
            target: Target::Create(self.revision),
        };
        let conditions = vec![Condition { compare, range: None }];
        Ok(etcd.txn(Transaction { conditions, ..Transaction::of(vec![operation]) }).await?.branch.succeeded)
    }
}

impl QueueObserver {
    /// Returns the value at the head, and then each later one.
    pub async fn next(&mut self) -> Result<KeyValue, KvError> {
        loop {
            if let Some(value) = self.values.pop_front() {
                return Ok(value);
            }
            let Some(watch) = &mut self.watch else {
                self.find_head().await?;
                continue;
            };
            watch.ready().await?;
            let batch = watch.read_batch(OBSERVED_BYTES_MAX).await?;
            for event in batch.into_iter().flat_map(|batch| batch.events) {
                if event.kind == EventKind::Delete {
                    self.watch = None;
                    break;
                }
                self.values.push_back(event.kv);
            }
        }
    }

    /// Starts to watch the head. If the queue is empty, waits until it changes.
    async fn find_head(&mut self) -> Result<(), KvError> {
        let at = self.kv.revision();
        let head = self.queue.head_at(&self.kv, at).await?;
        let range =
            head.as_ref().map_or_else(|| self.queue.keys(), |head| KeyRange::single(head.key.clone()));
        let mut watch = self.kv.watch(range, Some(at.next()))?.with_prev_kv(false);
        match head {
            Some(head) => {
                self.values.push_back(head);
                self.watch = Some(watch);
            }
            None => {
                watch.ready().await?;
            }
        }
        Ok(())
    }
}

fn put(key: &Bytes, lease: i64, value: Bytes) -> Operation {
    let lease = Some(lease.cast_unsigned());
    Operation::Put(Put { key: key.clone(), value: Some(value), lease, prev_kv: false })
}
