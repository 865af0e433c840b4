//! Maps page numbers to published pages, and records when each page last changed.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use arc_swap::{ArcSwap, ArcSwapOption};

use super::page::{Page, PageNo};

/// Cells per allocation. Cells never move in memory.
const CHUNK_CELLS: usize = 256;

#[derive(Debug)]
struct PageChunk {
    /// The highest of `stamps`.
    newest: AtomicU64,
    pages: [ArcSwapOption<Page>; CHUNK_CELLS],
    /// The last stamp of each page.
    stamps: [AtomicU64; CHUNK_CELLS],
}

impl PageChunk {
    fn new() -> PageChunk {
        PageChunk {
            newest: AtomicU64::new(0),
            pages: std::array::from_fn(|_| ArcSwapOption::empty()),
            stamps: std::array::from_fn(|_| AtomicU64::new(0)),
        }
    }
}

/// The part that readers use.
#[derive(Debug, Default)]
pub(crate) struct SharedDirectory {
    chunks: ArcSwap<Vec<Arc<PageChunk>>>,
    /// Counts the changes that outdate the summary of a page.
    stamp: AtomicU64,
}

impl SharedDirectory {
    pub(super) fn page(&self, no: PageNo) -> Option<Arc<Page>> {
        let (chunk, at) = place(no);
        self.chunks.load().get(chunk)?.pages[at].load_full()
    }

    /// The newest stamp. The caller sees all changes up to it.
    pub fn stamp(&self) -> u64 {
        self.stamp.load(Acquire)
    }

    /// Calls `each` for the pages that changed after this stamp.
    pub fn stamped_after(&self, stamp: u64, mut each: impl FnMut(PageNo)) {
        for (chunk, first) in self.chunks.load().iter().zip((0..).step_by(CHUNK_CELLS)) {
            if chunk.newest.load(Relaxed) > stamp {
                let changed = chunk.stamps.iter().zip(first..).filter(|(of, _)| of.load(Relaxed) > stamp);
                changed.for_each(|(_, no)| each(PageNo(no)));
            }
        }
    }
}

/// The part that the writer uses. It has its own list of pages and need not read the cells.
#[derive(Debug)]
pub(crate) struct Directory {
    shared: Arc<SharedDirectory>,
    chunks: Vec<Arc<PageChunk>>,
    pages: Vec<Option<Arc<Page>>>,
    /// Free page numbers. The oldest is reused first, so that a reader with an old fence table rarely finds a
    /// reused one.
    free: std::collections::VecDeque<PageNo>,
}

impl Directory {
    pub fn new(shared: Arc<SharedDirectory>) -> Directory {
        Directory { shared, chunks: Vec::new(), pages: Vec::new(), free: std::collections::VecDeque::new() }
    }

    pub fn page(&self, no: PageNo) -> &Arc<Page> {
        self.pages[no.0 as usize].as_ref().expect("the fence table names only live pages")
    }

    pub fn take_no(&mut self) -> PageNo {
        if let Some(no) = self.free.pop_front() {
            return no;
        }
        let no = PageNo(
            u32::try_from(self.pages.len()).expect("pages of a thousand million Regions fit in 32 bits"),
        );
        self.pages.push(None);
        if place(no).0 == self.chunks.len() {
            self.chunks.push(Arc::new(PageChunk::new()));
            self.shared.chunks.store(Arc::new(self.chunks.clone()));
        }
        no
    }

    pub fn publish(&mut self, no: PageNo, page: Arc<Page>) {
        let (chunk, at) = place(no);
        self.chunks[chunk].pages[at].store(Some(Arc::clone(&page)));
        self.pages[no.0 as usize] = Some(page);
        self.stamp(no);
    }

    /// Outdates the summary of a page. Call it after the change.
    pub fn stamp(&self, no: PageNo) {
        let (chunk, at) = place(no);
        let (chunk, stamp) = (&self.chunks[chunk], self.shared.stamp.load(Relaxed) + 1);
        chunk.stamps[at].store(stamp, Relaxed);
        chunk.newest.store(stamp, Relaxed);
        self.shared.stamp.store(stamp, Release);
    }

    /// Number of holes on all pages.
    pub fn holes(&self) -> usize {
        let entries = self.pages.iter().flatten().flat_map(|page| page.entries());
        entries.filter(|entry| entry.is_hole()).count()
    }

    /// Replaces a page that was merged by a reference to `into`, and frees its number.
    pub fn retire(&mut self, no: PageNo, into: PageNo) {
        let (chunk, at) = place(no);
        self.chunks[chunk].pages[at].store(Some(Arc::new(Page::merged(into))));
        self.stamp(no);
        self.pages[no.0 as usize] = None;
        self.free.push_back(no);
    }

    /// Heap memory of pages and cells in bytes.
    #[cfg(test)]
    pub fn heap_bytes(&self) -> usize {
        self.pages.iter().flatten().map(|p| p.heap_bytes() + 24).sum()
    }
}

fn place(no: PageNo) -> (usize, usize) {
    (no.0 as usize / CHUNK_CELLS, no.0 as usize % CHUNK_CELLS)
}
