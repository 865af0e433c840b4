//! Prefetches the memory for a batch of lookups into the CPU cache.
//!
//! A lookup in a large index follows about ten pointers and stalls on each. Here each step runs for all keys
//! before the next one begins, so that the cache misses overlap.

use std::hint::black_box;
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;

use super::page::Page;
use super::reader::RegionReader;

const CACHE_LINE_BYTES: usize = 64;
/// Maximum number of cache lines that are loaded of one array. Long keys would otherwise cost more than their
/// search.
const LINES_MAX: usize = 16;

type PerKey<T> = SmallVec<[T; RegionReader::PRELOADED_KEYS]>;

impl RegionReader {
    /// The best number of keys for [`Self::preload`]. The memory for many more does not stay in the cache.
    pub const PRELOADED_KEYS: usize = 32;

    /// Makes the lookups of these keys faster, if they follow at once. It has no other effect.
    pub fn preload(&self, keys: &[Bytes]) {
        if keys.len() < 2 {
            return;
        }
        let fences = self.shared.fences.load();
        let numbers: PerKey<_> = keys.iter().map(|key| (key, fences.page_of(key))).collect();
        let page = |(key, no)| Some((key, self.shared.directory.page(no)?));
        let pages: PerKey<(&Bytes, Arc<Page>)> = numbers.into_iter().filter_map(page).collect();
        for (_, page) in &pages {
            black_box((page.keys.prefix.len(), page.keys.suffixes.len(), page.keys.suffix_ends.len()));
        }
        for (_, page) in &pages {
            load(&page.keys.prefix);
            load(&page.keys.suffix_ends);
            load(&page.keys.suffixes);
        }
        let places: PerKey<(&Page, usize)> =
            pages.iter().filter_map(|(key, page)| Some((&**page, page.find(key)?))).collect();
        for (page, at) in &places {
            black_box(page.entries.get(*at).copied());
        }
        for (page, at) in &places {
            if let Some(first) = page.peer_range(*at).next() {
                black_box((page.peers.get(first), page.stores[first], page.roles[first]));
            }
        }
    }
}

/// Reads one item of each cache line, or of evenly spread ones.
fn load<T: Copy>(items: &[T]) {
    let step = (CACHE_LINE_BYTES / size_of::<T>()).max(items.len() / LINES_MAX);
    for item in items.iter().step_by(step) {
        black_box(*item);
    }
}
