//! The registered watches. A write wakes only the watches whose range it changes. Most writes interest no
//! watch (timestamp bounds, IDs, store heartbeats), and there may be thousands of watches. Most of these
//! watch a single key, and the same few ranges.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::model::{KeyRange, Revision};

/// All open watches. The callers that open them limit their number.
#[derive(Default)]
pub(super) struct Watchers(Mutex<WatchTable>);

#[derive(Default)]
struct WatchTable {
    next_id: u64,
    /// Watches of a single key. A write looks them up.
    of_keys: RangeTable,
    /// Each write checks every range, at about 10 ns per range.
    of_ranges: RangeTable,
}

/// The watches of each range, by their IDs.
type RangeTable = BTreeMap<KeyRange, BTreeMap<u64, Arc<WatchedRange>>>;

impl WatchTable {
    fn of(&mut self, range: &KeyRange) -> &mut RangeTable {
        if range.is_single() { &mut self.of_keys } else { &mut self.of_ranges }
    }
}

struct WatchedRange {
    range: KeyRange,
    unread: Mutex<Option<UnreadRevisions>>,
    touched: Notify,
}

/// First and last revision that may have changed the range since the watch last read.
#[derive(Clone, Copy)]
struct UnreadRevisions {
    first: Revision,
    last: Revision,
}

/// The registration of one watch. Dropping it removes the watch.
pub(super) struct Registration {
    watchers: Arc<Watchers>,
    id: u64,
    watched: Arc<WatchedRange>,
}

/// Tells which events a watch has already returned. Cheap to clone.
#[derive(Clone)]
pub struct WatchPosition(Arc<WatchedRange>);

impl WatchPosition {
    /// Whether the watch has returned all events up to a revision that was announced.
    pub fn has_returned(&self, revision: Revision) -> bool {
        self.0.unread.lock().is_none_or(|unread| unread.first > revision)
    }
}

impl Watchers {
    /// Registers a watch for writes from revision `from` on. `newest` returns the newest published revision.
    /// The watch is notified about later ones.
    pub(super) fn register(
        self: &Arc<Self>,
        range: KeyRange,
        from: Revision,
        newest: impl FnOnce() -> Revision,
    ) -> Registration {
        let mut registered = self.0.lock();
        let last = newest();
        let unread = (from <= last).then_some(UnreadRevisions { first: from, last });
        let id = registered.next_id;
        registered.next_id += 1;
        let watched = Arc::new(WatchedRange {
            range: range.clone(),
            unread: Mutex::new(unread),
            touched: Notify::new(),
        });
        registered.of(&range).entry(range).or_default().insert(id, Arc::clone(&watched));
        Registration { watchers: Arc::clone(self), id, watched }
    }

    /// Wakes the watches on these keys. Call it after the revision is published.
    pub(super) fn wake(&self, revision: Revision, keys: &[Bytes]) {
        let mut sorted: Vec<&Bytes> = keys.iter().collect();
        sorted.sort_unstable();
        let has_written = |range: &KeyRange| {
            let next = sorted.partition_point(|key| **key < range.start);
            sorted.get(next).is_some_and(|key| range.contains(key))
        };
        let registered = self.0.lock();
        let of_keys = keys.iter().filter_map(|key| registered.of_keys.get(&KeyRange::single(key.clone())));
        let of_ranges = registered.of_ranges.iter();
        let of_ranges = of_ranges.filter(|(range, _)| has_written(range));
        for watched in of_keys.chain(of_ranges.map(|(_, watches)| watches)).flat_map(BTreeMap::values) {
            watched.touch(UnreadRevisions { first: revision, last: revision });
        }
    }

    /// Wakes all watches, because any key may have changed between these revisions.
    pub(super) fn wake_all(&self, first: Revision, last: Revision) {
        let registered = self.0.lock();
        let watches = registered.of_keys.values().chain(registered.of_ranges.values());
        for watched in watches.flat_map(BTreeMap::values) {
            watched.touch(UnreadRevisions { first, last });
        }
    }
}

impl WatchedRange {
    fn touch(&self, new: UnreadRevisions) {
        let mut unread = self.unread.lock();
        let before = unread.unwrap_or(new);
        // Several revisions are published together. A watch that has just registered already knows the last
        // of them.
        *unread = Some(UnreadRevisions { first: before.first, last: before.last.max(new.last) });
        self.touched.notify_one();
    }
}

impl Registration {
    pub(super) fn range(&self) -> &KeyRange {
        &self.watched.range
    }

    pub(super) fn position(&self) -> WatchPosition {
        WatchPosition(Arc::clone(&self.watched))
    }

    /// Waits until the range may have changed. Returns the first revision that may have done so and was not
    /// read yet.
    pub(super) async fn touched(&self) -> Revision {
        loop {
            if let Some(unread) = *self.watched.unread.lock() {
                return unread.first;
            }
            self.watched.touched.notified().await;
        }
    }

    /// Notes that the watch has read everything before `next`.
    pub(super) fn looked(&self, next: Revision) {
        let mut unread = self.watched.unread.lock();
        *unread = unread
            .filter(|unread| unread.last >= next)
            .map(|unread| UnreadRevisions { first: unread.first.max(next), last: unread.last });
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut registered = self.watchers.0.lock();
        let table = registered.of(&self.watched.range);
        if let Some(watches) = table.get_mut(&self.watched.range) {
            watches.remove(&self.id);
            if watches.is_empty() {
                table.remove(&self.watched.range);
            }
        }
    }
}
