//! The part of the state that is also in memory: the newest versions of small keys and small ranges, and the
//! latest events. A read that finds its data here needs no thread that may block. The map on disk has
//! everything, so the cache may forget at any time.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use disk::Threshold;
use parking_lot::RwLock;
use pd_limits::UNCOUNTED_RESPONSE_BYTES;

use super::cached_ranges::{CachedRanges, RangeKeys};
use super::evaluate::Write;
use super::model::{Event, EventKind, KeyRange, KeyValue, PageLimit, RangeResult, Revision};

/// Most bytes of a cached key with its value. A response with one such key needs no reserved memory.
const ENTRY_BYTES_MAX: usize = UNCOUNTED_RESPONSE_BYTES / 2;
/// Most bytes of all cached keys. Above it, the cache forgets all of them, and reads bring back those that
/// are in use.
const ALL_ENTRIES_BYTES_MAX: usize = 8 << 20;
/// Most bytes of events. Above it, the cache forgets the oldest ones.
const EVENTS_BYTES_MAX: Threshold =
    Threshold { name: "cached event bytes", usual: 2 << 20, smallest: 1 << 10 };
/// Memory that a key or an event needs besides its keys and values, in bytes.
pub(super) const OVERHEAD_BYTES: usize = 256;
/// Most writes that are added at a time. After more, the cache starts empty. Threads that serve timestamps
/// wait for its lock.
pub(super) const WRITES_MAX: usize = 2_048;
/// Longest wait of a reader for the lock. Then it reads the disk, because a thread of low priority may hold
/// the lock.
const LOCK_WAIT: Duration = Duration::from_micros(500);

pub(super) struct Cache(RwLock<Cached>);

#[derive(Default)]
struct Cached {
    /// The cache has seen all writes up to this revision. It is never below the published one.
    revision: Revision,
    keys: HashMap<Bytes, CachedKey>,
    keys_bytes: usize,
    ranges: CachedRanges,
    /// `events` has all events from this revision on.
    events_from: Revision,
    events: VecDeque<CachedEvent>,
    events_bytes: usize,
}

struct CachedKey {
    /// The key has not changed after this revision.
    since: Revision,
    /// `None` if the key is absent.
    kv: Option<KeyValue>,
}

pub(super) struct CachedEvent {
    pub event: Event,
    /// Whether the cache knew the previous value. Otherwise, a watch that needs it reads the disk.
    pub has_prev_kv: bool,
}

impl Cache {
    pub(super) fn new(revision: Revision) -> Self {
        Self(RwLock::new(Cached::empty(revision)))
    }

    /// A key as of a published revision, which is `Some(None)` if it was absent. `None` if only the disk
    /// knows it.
    pub(super) fn get(&self, key: &[u8], at: Revision) -> Option<Option<KeyValue>> {
        let cached = self.0.try_read_for(LOCK_WAIT)?;
        cached.keys.get(key).filter(|cached| cached.since <= at).map(|cached| cached.kv.clone())
    }

    /// Keeps a key that was read from the disk as of `at`, unless a later revision may have changed it.
    pub(super) fn fill(&self, key: &[u8], at: Revision, kv: Option<&KeyValue>) {
        if !is_small(key, kv) {
            return;
        }
        // A copy, because the key is part of a request, which would stay in memory as a whole.
        let key = Bytes::copy_from_slice(key);
        let kv = kv.map(|kv| KeyValue { key: key.clone(), ..kv.clone() });
        let since = kv.as_ref().map_or(at, |kv| kv.mod_revision);
        let Some(mut cached) = self.0.try_write_for(LOCK_WAIT) else { return };
        if cached.revision == at {
            cached.replace(key, CachedKey { since, kv });
            let _forgotten = cached.take_keys_if_full();
            drop(cached);
        }
    }

    /// The beginning of a range as of a published revision. `None` if only the disk knows it.
    pub(super) fn page(&self, range: &KeyRange, page: PageLimit, at: Revision) -> Option<RangeResult> {
        self.0.try_read_for(LOCK_WAIT)?.ranges.page(range, page, at)
    }

    /// Keeps a range that was read from the disk as of `at`, unless a later revision may have changed it.
    pub(super) fn fill_range(&self, range: &KeyRange, at: Revision, keys: RangeKeys) {
        let Some(mut cached) = self.0.try_write_for(LOCK_WAIT) else { return };
        if cached.revision == at {
            let _forgotten = cached.ranges.insert(range, at, keys);
            drop(cached);
        }
    }

    /// Adds the writes of whole revisions. Call it before they are published.
    pub(super) fn add(&self, writes: &[Write]) {
        if writes.len() > WRITES_MAX {
            return;
        }
        let mut cached = self.0.write();
        for write in writes {
            cached.add(write);
        }
        let _forgotten = (cached.take_keys_if_full(), cached.ranges.take_large());
        drop(cached);
    }

    /// Forgets everything, unless all writes up to this revision were added. Call it before the revision is
    /// published.
    pub(super) fn advance_to(&self, revision: Revision) {
        let mut cached = self.0.write();
        if cached.revision != revision {
            let _forgotten = std::mem::replace(&mut *cached, Cached::empty(revision));
            drop(cached);
        }
    }

    /// Calls `read` with the events from a revision on. `None` if the cache does not have all of them.
    pub(super) fn read_events<T>(
        &self,
        from: Revision,
        read: impl FnOnce(&mut dyn Iterator<Item = &CachedEvent>) -> T,
    ) -> Option<T> {
        let cached = self.0.try_read_for(LOCK_WAIT)?;
        (from >= cached.events_from).then(|| read(&mut cached.events_since(from)))
    }
}

impl Cached {
    fn empty(revision: Revision) -> Self {
        Self { revision, events_from: revision.next(), ..Self::default() }
    }

    fn events_since(&self, from: Revision) -> impl Iterator<Item = &CachedEvent> {
        self.events.range(self.events.partition_point(|cached| cached.event.kv.mod_revision < from)..)
    }

    fn add(&mut self, write: &Write) {
        let (revision, is_deletion) = (write.at.revision, write.version.is_deletion());
        self.revision = revision;
        let kv = write.version.clone().into_key_value(write.key.clone(), revision);
        let after = CachedKey { since: revision, kv: (!is_deletion).then(|| kv.clone()) };
        self.ranges.write(&write.key, after.kv.as_ref(), revision);
        // Earlier writes of the same revision do not count as previous values.
        let before = self.replace(write.key.clone(), after).filter(|before| before.since < revision);
        let is_created = kv.create_revision == revision;
        let has_prev_kv = is_created || before.is_some();
        let prev_kv = before.and_then(|before| before.kv).filter(|_| !is_created);
        let kind = if is_deletion { EventKind::Delete } else { EventKind::Put };
        let event = Event { kind, kv, prev_kv };
        self.events_bytes += OVERHEAD_BYTES + event.bytes();
        self.events.push_back(CachedEvent { event, has_prev_kv });
        while self.events_bytes as u64 > EVENTS_BYTES_MAX.get()
            && let Some(oldest) = self.events.pop_front()
        {
            self.events_bytes -= OVERHEAD_BYTES + oldest.event.bytes();
            self.events_from = oldest.event.kv.mod_revision.next();
        }
    }

    /// Sets a key, or removes it if it is too large. Returns what the cache had before.
    fn replace(&mut self, key: Bytes, after: CachedKey) -> Option<CachedKey> {
        let key_bytes = OVERHEAD_BYTES + key.len();
        let bytes = |cached: &CachedKey| key_bytes + cached.kv.as_ref().map_or(0, KeyValue::bytes);
        let before = if is_small(&key, after.kv.as_ref()) {
            self.keys_bytes += bytes(&after);
            self.keys.insert(key, after)
        } else {
            self.keys.remove(&key)
        };
        self.keys_bytes -= before.as_ref().map_or(0, bytes);
        before
    }

    /// The caller frees the keys after it has released the lock.
    fn take_keys_if_full(&mut self) -> Option<HashMap<Bytes, CachedKey>> {
        (self.keys_bytes > ALL_ENTRIES_BYTES_MAX).then(|| {
            self.keys_bytes = 0;
            std::mem::take(&mut self.keys)
        })
    }
}

fn is_small(key: &[u8], kv: Option<&KeyValue>) -> bool {
    kv.map_or(key.len(), KeyValue::bytes) <= ENTRY_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use super::super::layout::{KeyVersion, Position};
    use super::*;

    fn put(cache: &Cache, revision: u64, key: &str, value_bytes: usize) -> KeyValue {
        let version =
            KeyVersion { create_revision: 1, version: 2, lease: 0, value: vec![0; value_bytes].into() };
        let (at, key) = (Position { revision: Revision(revision), sub: 0 }, Bytes::from(key.to_owned()));
        cache.add(&[Write { at, key: key.clone(), version: version.clone(), lease_before: 0 }]);
        cache.advance_to(at.revision);
        version.into_key_value(key, at.revision)
    }

    #[test]
    fn a_key_is_never_outdated() {
        let cache = Cache::new(Revision(1));
        let small = put(&cache, 2, "a", 1);
        assert_eq!(
            (cache.get(b"a", Revision(1)), cache.get(b"a", Revision(2))),
            (None, Some(Some(small.clone())))
        );
        put(&cache, 3, "a", ENTRY_BYTES_MAX);
        assert_eq!(cache.get(b"a", Revision(3)), None, "a large value replaces the small one");
        cache.fill(b"a", Revision(2), Some(&small));
        assert_eq!(cache.get(b"a", Revision(3)), None, "a write has overtaken the read");
        cache.fill(b"b", Revision(3), None);
        assert_eq!((cache.get(b"b", Revision(2)), cache.get(b"b", Revision(3))), (None, Some(None)));
        cache.advance_to(Revision(4));
        assert_eq!(cache.get(b"b", Revision(4)), None, "the cache has not seen the writes of revision 4");
        assert_eq!(cache.read_events(Revision(4), |events| events.count()), None);
    }

    #[test]
    fn a_range_is_never_outdated() {
        let (cache, range) = (Cache::new(Revision(1)), KeyRange::prefix("a"));
        let count = |at| cache.page(&range, PageLimit::WHOLE, Revision(at)).map(|found| found.count);
        put(&cache, 2, "b", 1);
        cache.fill_range(&range, Revision(1), RangeKeys::default());
        assert_eq!(count(2), None, "a write has overtaken the read");
        cache.fill_range(&range, Revision(2), RangeKeys::default());
        put(&cache, 3, "a", 1);
        assert_eq!((count(2), count(3)), (None, Some(1)));
        cache.advance_to(Revision(4));
        assert_eq!(count(4), None, "the cache has not seen the writes of revision 4");
    }

    #[test]
    fn a_reader_does_not_wait_for_a_thread_that_keeps_the_lock() {
        let cache = Cache::new(Revision(1));
        put(&cache, 2, "a", 1);
        let held = cache.0.write();
        assert_eq!((cache.get(b"a", Revision(2)), cache.read_events(Revision(2), |_| ())), (None, None));
        drop(held);
        assert!(cache.get(b"a", Revision(2)).is_some());
    }

    #[test]
    fn memory_is_limited_and_events_have_no_gap() {
        let (cache, last) = (Cache::new(Revision(1)), 10_000);
        for revision in 2..=last {
            put(&cache, revision, &revision.to_string(), 1_000);
        }
        let from = cache.0.read().events_from;
        let count = |from| cache.read_events(from, |events| events.count() as u64);
        assert_eq!((count(Revision(from.0 - 1)), count(from)), (None, Some(last + 1 - from.0)));
        let cached = cache.0.read();
        assert!(
            cached.events.len() as u64 * 1_000 < EVENTS_BYTES_MAX.usual
                && cached.keys.len() * 1_000 < ALL_ENTRIES_BYTES_MAX
        );
    }
}
