//! A ring buffer with the Regions that changed last. The planner writes it. Readers follow it and never block
//! the planner, for example to write the Region file or to stream changes to other members.

use std::sync::OnceLock;
use std::sync::atomic::{
    AtomicU64,
    Ordering::{Acquire, Relaxed, Release},
    fence,
};

use super::reader::RegionReader;
use crate::model::RegionId;

/// Changes in the ring. A reader that falls behind by more reads all Regions again. So this is more than the
/// Regions that stores report to an empty PD within the time of such a pass.
const KEPT: usize = CHUNKS * CHUNK;
const CHUNKS: usize = 16;
const CHUNK: usize = 1 << 16;

#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// The ring in parts, which get their memory when they are first used. A small cluster needs only the
    /// first.
    ids: [OnceLock<Box<[AtomicU64]>>; CHUNKS],
    /// Changes since the index was created.
    count: AtomicU64,
}

impl Changes {
    /// Adds a change. Only one thread may call this.
    pub fn note(&self, id: RegionId) {
        let count = self.count.load(Relaxed);
        // A reader that sees the new ID must also see the count before it. The reader then knows that it may
        // have missed a change.
        fence(Release);
        let (chunk, at) = place(count);
        let ids = self.ids[chunk].get_or_init(|| (0..CHUNK).map(|_| AtomicU64::new(0)).collect());
        ids[at].store(id.0, Relaxed);
        self.count.store(count + 1, Release);
    }

    fn count(&self) -> u64 {
        self.count.load(Acquire)
    }

    /// The changes from `mark` on, at most `limit`. None when the ring no longer has all of them.
    fn from(&self, mark: u64, limit: usize) -> Option<Vec<RegionId>> {
        let end = self.count().min(mark.saturating_add(limit as u64));
        let id = |count| {
            let (chunk, at) = place(count);
            RegionId(self.ids[chunk].get().map_or(0, |ids| ids[at].load(Relaxed)))
        };
        let ids = (mark..end).map(id).collect();
        fence(Acquire);
        // The writer may be about to overwrite the oldest change.
        let is_whole = mark <= end && self.count.load(Relaxed) - mark < KEPT as u64;
        is_whole.then_some(ids)
    }
}

/// The chunk of this change, and its place there.
fn place(count: u64) -> (usize, usize) {
    let at = usize::try_from(count % KEPT as u64).unwrap_or(0);
    (at / CHUNK, at % CHUNK)
}

impl RegionReader {
    /// The number of Region changes so far. Use it as the mark for [`RegionReader::changes_since`].
    ///
    /// A change is a new range, epoch, membership or leader, or a size that differs by about a fifth.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.shared.changes.count()
    }

    /// The Regions that changed since `mark`, and the next mark. Each Region occurs once. They are ordered by
    /// ID, because [`RegionReader::region_refs_by_id`] is fastest then. At most `limit` changes are read.
    /// None when too many changes came since: then any Region may have changed.
    #[must_use]
    pub fn changes_since(&self, mark: u64, limit: usize) -> Option<(Vec<RegionId>, u64)> {
        let mut ids = self.shared.changes.from(mark, limit)?;
        let next = mark + ids.len() as u64;
        ids.sort_unstable();
        ids.dedup();
        Some((ids, next))
    }
}

#[cfg(test)]
mod tests {
    use super::{Changes, KEPT};
    use crate::index::{Index, fingerprint, report};
    use crate::model::{RegionId, Time};

    #[test]
    fn a_reader_that_was_overtaken_learns_it() {
        let changes = Changes::default();
        for id in 0..KEPT as u64 - 1 {
            changes.note(RegionId(id));
        }
        assert_eq!(changes.from(0, 2), Some(vec![RegionId(0), RegionId(1)]));
        changes.note(RegionId(7));
        assert_eq!(changes.from(0, 2), None);
        assert_eq!(changes.from(KEPT as u64 - 1, 9), Some(vec![RegionId(7)]));
        assert_eq!(changes.from(KEPT as u64, 9), Some(Vec::new()));
        assert_eq!(changes.from(KEPT as u64 + 1, 9), None, "a mark of another index");
    }

    #[test]
    fn counters_are_no_change_and_another_size_is() {
        let mut index = Index::new();
        let reader = index.reader();
        let mut region = report(1, "", "", (1, 1), &[1, 2, 3]);
        region.size_bytes = 50 << 20;
        index.put(&region, fingerprint(&region), Time(1)).unwrap();
        let slot = index.find(RegionId(1)).unwrap();
        let mut mark = reader.changes();
        let mut changed = |index: &mut Index, mib: u64| {
            region.size_bytes = mib << 20;
            region.keys += 1;
            index.put_counters(slot, &region, Time(2));
            let (ids, next) = reader.changes_since(mark, 9).unwrap();
            mark = next;
            ids
        };
        assert_eq!(changed(&mut index, 51), []);
        assert_eq!(changed(&mut index, 90), [RegionId(1)]);
        assert_eq!(changed(&mut index, 90), []);
    }
}
