//! Reads of the state on this member, and watches on its history.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use disk::Space;
use formats::HandedBack;
use parking_lot::Mutex;
use pd_limits::REVISION_BYTES_MAX;
use raft_core::{Durations, Tally};
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;

use super::hash::{self, StateHash};
use super::history::{HistoryQuery, check_history};
use super::model::{KeyRange, KeyValue, PageLimit, RangeResult, Revision};
use super::tables::Tables;
use super::usage::Quota;
use super::watchers::{Registration, WatchPosition, Watchers};
use super::{KvError, WATCH_BYTES_MAX, WatchBatch, off_thread};
use crate::keys;

const SWEPT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Data that the machine shares with its readers.
pub(super) struct SharedTables {
    tables: ArcSwap<Tables>,
    watchers: Arc<Watchers>,
    /// Notifies about each newly published state.
    changed: watch::Sender<Announced>,
    /// Counts changes of member records, so that tasks that follow them need not read after every write.
    members_changed: watch::Sender<u64>,
    /// Counts changes of the replicated configuration.
    config_changed: watch::Sender<u64>,
    /// Set by the machine. 0 until the state has the ID. Threads that must not read from disk need it often.
    cluster_id: AtomicU64,
    /// Set by the machine.
    phase: watch::Sender<Phase>,
    pub(super) flushes: Durations,
    space: Arc<Space>,
    /// `quota-backend-bytes`.
    quota_bytes: AtomicU64,
    /// Each caller that waits in [`StateView::swept`] holds a clone.
    sweep_waiters: Arc<()>,
    /// The callers that wait in [`StateView::defragment`].
    pub(super) defragmentations: Mutex<Vec<oneshot::Sender<bool>>>,
}

/// How far a switch from or to tikv/pd has come. The module `migration` of pd-member describes the steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Serving,
    /// This group serves as PD, but the etcd of the tikv/pd that it replaces still owns the keys of other
    /// programs.
    OldEtcdServes,
    /// This group has stopped for good, and its state no longer changes.
    HandedBack(Arc<HandedBack>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Announced {
    /// Index of the last entry of the log that this member applied since its start, or 0.
    pub index: u64,
    pub revision: Revision,
    /// The first revision that is still readable.
    pub compacted: Revision,
    /// Term of the last bound of timestamps that this member applied since its start, or 0.
    pub bound_term: u64,
}

/// Reads what this member has applied. Cheap to clone.
#[derive(Clone)]
pub struct StateView {
    shared: Arc<SharedTables>,
}

/// A watch on a range: a cursor in the history. A slow watch costs no memory, and writes outside its range
/// cost it nothing.
pub struct Watch {
    view: StateView,
    registration: Registration,
    next: Revision,
    prev_kv: bool,
}

impl SharedTables {
    pub(super) fn new(tables: Arc<Tables>, space: Arc<Space>) -> Self {
        let shared = Self {
            tables: ArcSwap::new(tables),
            watchers: Arc::default(),
            changed: watch::Sender::default(),
            members_changed: watch::Sender::default(),
            config_changed: watch::Sender::default(),
            cluster_id: AtomicU64::new(0),
            phase: watch::Sender::default(),
            flushes: Durations::default(),
            space,
            quota_bytes: AtomicU64::new(u64::MAX),
            sweep_waiters: Arc::default(),
            defragmentations: Mutex::default(),
        };
        shared.announce(0);
        shared
    }

    /// Replaces all data with that of a snapshot, and wakes all watches so that they read what is new.
    pub(super) fn replace(&self, tables: Arc<Tables>) {
        let last = tables.revision();
        let former = self.tables.swap(tables);
        self.watchers.wake_all(former.revision().next(), last);
    }

    /// Replaces the tables by others with the same content.
    pub(super) fn replace_by_copy(&self, tables: Arc<Tables>) {
        self.tables.store(tables);
    }

    /// Wakes the watches on these keys. Call it after the revision is published.
    pub(super) fn wake_watches(&self, revision: Revision, keys: &[Bytes]) {
        self.watchers.wake(revision, keys);
    }

    /// Call it after the new member records are published.
    pub(super) fn notify_members_changed(&self) {
        self.members_changed.send_modify(|count| *count += 1);
    }

    /// Call it after the new configuration is published.
    pub(super) fn notify_config_changed(&self) {
        self.config_changed.send_modify(|count| *count += 1);
    }

    /// Caches the cluster ID and the phase, if the published state has a cluster.
    pub(super) fn learn_cluster(&self) -> Result<(), KvError> {
        let tables = self.tables.load();
        let Some(kv) = tables.get_at(&Bytes::from_static(keys::CLUSTER_ID), tables.revision())? else {
            return Ok(());
        };
        let id = keys::decode_be(&kv.value).map_err(|error| KvError::Storage(error.to_string()))?;
        let (keys, get) = (keys::Keys::new(id), |key| tables.get_at(&key, tables.revision()));
        let phase = match get(keys.handed_back())? {
            // The key alone stops the group, even if its value is damaged.
            Some(kv) => Phase::HandedBack(Arc::new(serde_json::from_slice(&kv.value).unwrap_or_default())),
            None if get(keys.old_etcd())?.is_some() => Phase::OldEtcdServes,
            None => Phase::Serving,
        };
        self.phase.send_if_modified(|known| std::mem::replace(known, phase) != *known);
        self.cluster_id.store(id, Ordering::Release);
        Ok(())
    }

    fn quota(&self) -> Quota {
        let used = self.tables.load().usage.total();
        Quota::new(used, self.quota_bytes.load(Ordering::Relaxed), self.space.free().bytes)
    }

    /// Whether a caller or a rejected writer waits for the removal of old versions.
    pub(super) fn is_sweep_urgent(&self) -> bool {
        Arc::strong_count(&self.sweep_waiters) > 1 || self.quota().is_exceeded()
    }

    pub(super) fn is_handed_back(&self) -> bool {
        matches!(*self.phase.borrow(), Phase::HandedBack(_))
    }

    pub(super) fn announce(&self, index: u64) {
        let tables = self.tables.load();
        let now = Announced {
            index,
            revision: tables.revision(),
            compacted: tables.compacted(),
            bound_term: tables.bound_term(),
        };
        self.changed.send_if_modified(|announced| std::mem::replace(announced, now) != now);
    }
}

impl StateView {
    pub(super) fn new(shared: Arc<SharedTables>) -> Self {
        Self { shared }
    }

    /// How long it took to make the state durable.
    pub fn flush_times(&self) -> Tally {
        self.shared.flushes.tally()
    }

    pub fn revision(&self) -> Revision {
        self.shared.tables.load().revision()
    }

    /// The first revision that is still readable.
    pub fn compacted(&self) -> Revision {
        self.shared.tables.load().compacted()
    }

    /// Changes with each newly published state.
    pub fn announced(&self) -> watch::Receiver<Announced> {
        self.shared.changed.subscribe()
    }

    pub fn phase(&self) -> Phase {
        self.shared.phase.borrow().clone()
    }

    pub fn phases(&self) -> watch::Receiver<Phase> {
        self.shared.phase.subscribe()
    }

    /// Changes with each change of member records.
    pub fn members_changed(&self) -> watch::Receiver<u64> {
        self.shared.members_changed.subscribe()
    }

    /// Changes with each write of the replicated configuration, its record or the users.
    pub fn config_changed(&self) -> watch::Receiver<u64> {
        self.shared.config_changed.subscribe()
    }

    pub fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, KvError> {
        let key = Bytes::copy_from_slice(key);
        self.read(None, |tables, revision| tables.get_at(&key, revision)).map(|(kv, _)| kv)
    }

    /// Reads a range as of `revision`, or as of the newest one, without the disk. `None` unless the range is
    /// one small key that was used lately.
    pub fn cached(&self, range: &KeyRange, revision: Option<Revision>) -> Option<RangeResult> {
        let tables = self.shared.tables.load();
        let newest = tables.revision();
        let at = revision.unwrap_or(newest);
        if !range.is_single() || check_readable(at, &tables).is_err() {
            return None;
        }
        tables.cache.get(&range.start, at).map(|kv| RangeResult::of_key(newest, kv))
    }

    /// Like [`Self::page`], without the disk. `None` unless the range is small and was read lately.
    pub fn cached_page(
        &self,
        range: &KeyRange,
        page: PageLimit,
        revision: Option<Revision>,
    ) -> Option<RangeResult> {
        let tables = self.shared.tables.load();
        let newest = tables.revision();
        let at = revision.unwrap_or(newest);
        check_readable(at, &tables).ok()?;
        tables.cache.page(range, page, at).map(|found| RangeResult { revision: newest, ..found })
    }

    /// Reads a range as of `revision`, or as of the newest one. `limit` 0 returns all keys. Use that only for
    /// ranges that are known to be small, and [`Self::page`] for others.
    ///
    /// # Errors
    /// [`KvError::Compacted`] and [`KvError::Future`] for a revision that cannot be read.
    pub fn range(
        &self,
        range: &KeyRange,
        limit: usize,
        revision: Option<Revision>,
    ) -> Result<RangeResult, KvError> {
        let keys = if limit == 0 { usize::MAX } else { limit };
        self.page(range, PageLimit { keys, ..PageLimit::WHOLE }, revision)
    }

    /// Reads the beginning of a range as of `revision`, or as of the newest one, and counts the other keys.
    pub fn page(
        &self,
        range: &KeyRange,
        page: PageLimit,
        revision: Option<Revision>,
    ) -> Result<RangeResult, KvError> {
        let (mut found, newest) =
            self.read(revision, |tables, revision| tables.range_at(range, page, revision))?;
        found.revision = newest;
        Ok(found)
    }

    /// Estimates how many bytes of keys and values [`Self::page`] would return. The estimate is never too
    /// low. Keeps no values in memory.
    pub fn page_bytes(
        &self,
        range: &KeyRange,
        page: PageLimit,
        revision: Option<Revision>,
    ) -> Result<usize, KvError> {
        self.read(revision, |tables, revision| tables.page_bytes_at(range, page, revision))
            .map(|(bytes, _)| bytes)
    }

    /// Reads the first keys of a range as of `revision`, up to both limits of the page and at least one.
    /// Unlike [`Self::page`], it does not count the other keys.
    pub fn first(
        &self,
        range: &KeyRange,
        page: PageLimit,
        revision: Revision,
    ) -> Result<Vec<KeyValue>, KvError> {
        self.read(Some(revision), |tables, revision| tables.first_at(range, page, revision))
            .map(|(kvs, _)| kvs)
    }

    /// Calls `visit` with each key of a range as of `revision`, in order, until it returns `Break`.
    ///
    /// # Errors
    /// As [`Self::range`]. Before an error, `visit` may have missed some keys.
    pub fn visit(
        &self,
        range: &KeyRange,
        revision: Revision,
        mut visit: impl FnMut(KeyValue) -> ControlFlow<()>,
    ) -> Result<(), KvError> {
        let tables = self.shared.tables.load_full();
        check_readable(revision, &tables)?;
        tables.visit(range, revision, |found| Ok(visit(found.decode()?)))?;
        // A compaction in the meantime may have removed versions before they were read.
        check_readable(revision, &tables)
    }

    /// Whether this member has removed all versions that the last compaction has made unreadable.
    pub fn is_swept(&self) -> Result<bool, KvError> {
        let tables = self.shared.tables.load_full();
        let oldest = tables.history(Revision(0))?.next().transpose()?;
        Ok(oldest.is_none_or(|(at, _)| at.revision >= tables.compacted()))
    }

    /// Waits until [`Self::is_swept`] holds. Meanwhile, this member removes the versions faster.
    pub async fn swept(&self) -> Result<(), KvError> {
        let _waiting = Arc::clone(&self.shared.sweep_waiters);
        loop {
            let view = self.clone();
            if off_thread(move || view.is_swept()).await? {
                return Ok(());
            }
            sleep(SWEPT_POLL_INTERVAL).await;
        }
    }

    /// Computes a checksum of the history up to `revision`, or up to the newest one. Members with the same
    /// history have the same checksum. Reads the whole state.
    pub fn hash(&self, revision: Option<Revision>) -> Result<StateHash, KvError> {
        loop {
            let tables = self.shared.tables.load_full();
            let (revision, compacted) = (revision.unwrap_or_else(|| tables.revision()), tables.compacted());
            check_readable(revision, &tables)?;
            let hash = hash::of_history(&tables, compacted, revision)?;
            // A compaction in the meantime may have removed versions before they were read.
            if tables.compacted() == compacted {
                return Ok(StateHash { hash, compacted, revision });
            }
        }
    }

    /// The keys that are attached to a lease, in order.
    pub fn attached(&self, lease: u64) -> Vec<Bytes> {
        self.shared.tables.load().attachments.of(lease)
    }

    /// Whether a lease can take one more key without exceeding `bytes_max` bytes of keys.
    pub(crate) fn can_attach(&self, lease: u64, key: &Bytes, bytes_max: usize) -> bool {
        self.shared.tables.load().attachments.can_take(lease, key, bytes_max)
    }

    /// Size of the state's file on this member, in bytes.
    pub fn bytes_on_disk(&self) -> Result<u64, KvError> {
        Ok(self.shared.tables.load().bytes_on_disk()?)
    }

    pub(super) fn set_quota(&self, bytes: u64) {
        self.shared.quota_bytes.store(bytes, Ordering::Relaxed);
    }

    pub fn quota(&self) -> Quota {
        self.shared.quota()
    }

    /// Whether another program may write this key beyond the quota.
    pub(crate) fn is_exempt_from_quota(&self, key: &[u8]) -> bool {
        self.shared.tables.load().usage.is_exempt(key)
    }

    /// How many bytes [`Self::defragment`] would copy now. `None` if it would leave the file as it is.
    pub fn bytes_to_defragment(&self) -> Result<Option<u64>, KvError> {
        Ok(self.shared.tables.load().bytes_to_defragment()?)
    }

    /// The prefix whose keys and history take the most bytes, with their number.
    pub fn largest_prefix(&self) -> Option<(Vec<u8>, u64)> {
        self.shared.tables.load().usage.largest_prefix()
    }

    /// Shrinks this member's file if it is mostly free. Returns false if the disk cannot take the copy.
    /// It happens between two entries, so it needs a leader.
    pub async fn defragment(&self) -> bool {
        let (caller, done) = oneshot::channel();
        self.shared.defragmentations.lock().retain(|earlier| !earlier.is_closed());
        self.shared.defragmentations.lock().push(caller);
        done.await.unwrap_or(false)
    }

    /// Watches a range, from a revision on (inclusive), or from the next write on. A revision in the future
    /// is allowed.
    ///
    /// # Errors
    /// [`KvError::Compacted`] if `from` is before the start of the history.
    pub fn watch(&self, range: KeyRange, from: Option<Revision>) -> Result<Watch, KvError> {
        let tables = self.shared.tables.load();
        let next = from.unwrap_or_else(|| tables.revision().next());
        check_history(next, &tables)?;
        let newest = || self.shared.tables.load().revision();
        let registration = self.shared.watchers.register(range, next, newest);
        Ok(Watch { view: self.clone(), registration, next, prev_kv: true })
    }

    /// The cluster ID, which the first leader chose at random. `None` until this member has it. Read from
    /// memory. It changes only while the group has no cluster, if it gets that of a lost group.
    pub fn cluster_id(&self) -> Option<u64> {
        Some(self.shared.cluster_id.load(Ordering::Acquire)).filter(|id| *id != 0)
    }

    /// Reads at one revision, and checks afterwards that compaction did not remove it meanwhile. Also returns
    /// the newest revision.
    fn read<T>(
        &self,
        at: Option<Revision>,
        read: impl Fn(&Tables, Revision) -> Result<T, KvError>,
    ) -> Result<(T, Revision), KvError> {
        loop {
            let tables = self.shared.tables.load_full();
            let newest = tables.revision();
            let revision = at.unwrap_or(newest);
            check_readable(revision, &tables)?;
            let found = read(&tables, revision)?;
            if revision >= tables.compacted() {
                return Ok((found, newest));
            }
            // Compacted during the read. The next round reads at the newest revision, and rejects an old one.
        }
    }
}

impl Watch {
    /// Sets whether events have the previous value. Without it, the watch does not even read that value.
    #[must_use]
    pub fn with_prev_kv(mut self, prev_kv: bool) -> Self {
        self.prev_kv = prev_kv;
        self
    }

    /// A handle that tells which events the watch has already returned.
    pub fn position(&self) -> WatchPosition {
        self.registration.position()
    }

    pub fn next_revision(&self) -> Revision {
        self.next
    }

    /// Waits for the next events, up to the limits of [`Self::read_batch`]. Dropping the future loses no
    /// events.
    ///
    /// # Errors
    /// As [`Self::read_batch`].
    pub async fn next(&mut self) -> Result<WatchBatch, KvError> {
        loop {
            self.ready().await?;
            if let Some(batch) = self.read_batch(WATCH_BYTES_MAX).await? {
                return Ok(batch);
            }
        }
    }

    /// Like [`Self::next`], but returns `None` once it has returned all events up to `revision`, which this
    /// member must have applied.
    pub async fn next_until(&mut self, revision: Revision) -> Result<Option<WatchBatch>, KvError> {
        // Watches learn of a revision after it is published, and before it is announced. The view keeps the
        // sender alive.
        let _ = self.view.announced().wait_for(|announced| announced.revision >= revision).await;
        while !self.position().has_returned(revision) {
            self.next = self.registration.touched().await.max(self.next);
            if let Some(batch) = self.read_batch(WATCH_BYTES_MAX).await? {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// Waits until the range has events. Returns the estimated size in bytes of the first revision that has
    /// some, which is never too low. Dropping the future loses no events.
    ///
    /// # Errors
    /// As [`Self::read_batch`]. Also [`KvError::Compacted`] if the previous values of this revision are too
    /// large. Its reader must read the keys again in both cases.
    pub async fn ready(&mut self) -> Result<usize, KvError> {
        loop {
            let from = self.registration.touched().await.max(self.next);
            let (query, tables) = (self.query(from), self.view.shared.tables.load_full());
            let located = match query.locate_cached(&tables) {
                Some(located) => located,
                None => off_thread(move || query.locate(&tables)).await?,
            };
            self.next = located.next;
            if let Some(bytes) = located.bytes {
                if self.prev_kv && bytes > REVISION_BYTES_MAX {
                    return Err(KvError::Compacted { asked: self.next, compacted: self.next.next() });
                }
                return Ok(bytes);
            }
            self.registration.looked(self.next);
            tokio::task::yield_now().await;
        }
    }

    /// Reads the events since the last call, in whole revisions: at most `super::WATCH_EVENTS_MAX` events
    /// and `bytes_max` bytes, unless one revision has more. Returns `None` if none of the writes that it read
    /// are in the range. Dropping the future loses no events.
    ///
    /// # Errors
    /// [`KvError::Compacted`] if compaction has overtaken the watch, which is then over. [`KvError::Storage`]
    /// if the files failed.
    pub async fn read_batch(&mut self, bytes_max: usize) -> Result<Option<WatchBatch>, KvError> {
        let (query, tables) = (self.query(self.next), self.view.shared.tables.load_full());
        let look = match query.read_cached(&tables, bytes_max) {
            Some(look) => look,
            None => off_thread(move || query.read(&tables, bytes_max)).await?,
        };
        self.next = look.next;
        self.registration.looked(self.next);
        let covered = Revision(look.next.0 - 1);
        Ok((!look.events.is_empty()).then_some(WatchBatch { revision: covered, events: look.events }))
    }

    fn query(&self, from: Revision) -> HistoryQuery {
        HistoryQuery { range: self.registration.range().clone(), from, prev_kv: self.prev_kv }
    }
}

fn check_readable(revision: Revision, tables: &Tables) -> Result<(), KvError> {
    let (newest, compacted) = (tables.revision(), tables.compacted());
    if revision > newest {
        return Err(KvError::Future { asked: revision, newest });
    }
    if revision < compacted {
        return Err(KvError::Compacted { asked: revision, compacted });
    }
    Ok(())
}
