//! The running `Lock` and `Campaign` calls. All calls of one lease for one queue share a key, so a call that
//! is cancelled may delete the key only if no other call still waits for it, and if its client cannot hold
//! the lock.

use std::collections::HashMap;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::Etcd;
use crate::state::{Compare, Op, Relation, Revision, Target, Txn};

/// The calls by their key in a queue.
#[derive(Default)]
pub(super) struct QueueCalls(Mutex<HashMap<Bytes, CallsOfKey>>);

/// A key can be deleted and created again while calls run, so its create revision identifies a place in the
/// queue.
#[derive(Default)]
struct CallsOfKey {
    running: usize,
    /// The latest place that a call has created, or has found behind another one.
    waiting: Revision,
    /// The latest place for which a call has returned the lock.
    granted: Revision,
    /// Set while the key is being deleted, and cancelled afterwards.
    deletion: Option<CancellationToken>,
}

/// One running call. If the last call of a key is dropped before any has got the lock, the key is deleted.
pub(super) struct QueueCall {
    etcd: Etcd,
    key: Bytes,
}

impl QueueCall {
    /// Registers a call, which must not read or write its key before. If the key is being deleted, this
    /// waits, because the call could otherwise return a lock that is about to be released.
    pub async fn begin(etcd: &Etcd, key: Bytes) -> Self {
        while let Some(deletion) = etcd.queue_calls.join(&key) {
            deletion.cancelled().await;
        }
        Self { etcd: etcd.clone(), key }
    }

    /// Notes that no earlier call has returned the lock for the key that was created at this revision.
    pub fn set_waiting(&self, created: Revision) {
        if let Some(calls) = self.etcd.queue_calls.0.lock().get_mut(&self.key) {
            calls.waiting = calls.waiting.max(created);
        }
    }

    /// Ends a call that returns the lock for the key that was created at this revision.
    pub fn grant(self, created: Revision) {
        if let Some(calls) = self.etcd.queue_calls.0.lock().get_mut(&self.key) {
            calls.granted = calls.granted.max(created);
        }
    }
}

impl Drop for QueueCall {
    fn drop(&mut self) {
        let Some(created) = self.etcd.queue_calls.leave(&self.key) else { return };
        let (etcd, key) = (self.etcd.clone(), self.key.clone());
        tokio::spawn(async move {
            let same =
                Compare { key: key.clone(), relation: Relation::Equal, target: Target::Create(created) };
            // If this fails, the key is deleted with its lease.
            let _ = etcd.plain_txn(Txn::of(vec![Op::delete(key.clone())]).when(same)).await;
            etcd.queue_calls.end_deletion(&key);
        });
    }
}

impl QueueCalls {
    /// Counts a call, or returns the deletion that it must wait for.
    fn join(&self, key: &Bytes) -> Option<CancellationToken> {
        let mut keys = self.0.lock();
        let calls = keys.entry(key.clone()).or_default();
        if calls.deletion.is_none() {
            calls.running += 1;
        }
        calls.deletion.clone()
    }

    /// Stops counting a call. If the caller must delete the key, returns the revision that has created it.
    fn leave(&self, key: &Bytes) -> Option<Revision> {
        let mut keys = self.0.lock();
        let calls = keys.get_mut(key)?;
        calls.running -= 1;
        if calls.running > 0 {
            return None;
        }
        if calls.waiting <= calls.granted {
            keys.remove(key);
            return None;
        }
        calls.deletion = Some(CancellationToken::new());
        Some(calls.waiting)
    }

    fn end_deletion(&self, key: &Bytes) {
        let removed = self.0.lock().remove(key);
        if let Some(deletion) = removed.and_then(|calls| calls.deletion) {
            deletion.cancel();
        }
    }
}
