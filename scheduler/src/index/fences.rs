//! The fence table: the start key of each page. A published table never changes. It has two levels, so that a
//! change copies little.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;

use super::page::PageNo;
use crate::config::KeyRange;

/// Fences per part. A change copies one part and the list of parts.
const PART_FENCES_MAX: usize = 256;

/// A page and its start key.
#[derive(Clone, Debug)]
pub(crate) struct Fence {
    pub start: Bytes,
    pub page: PageNo,
}

/// All fences in key order. The first one has the empty key, so every key belongs to a page.
#[derive(Clone, Debug)]
pub(crate) struct Fences {
    parts: Vec<Arc<FencePart>>,
    /// Heads of the first keys of all parts.
    heads: Heads,
}

#[derive(Clone, Debug)]
pub(super) struct FencePart {
    fences: Vec<Fence>,
    heads: Heads,
}

/// The first eight bytes after the common prefix of sorted keys, in one array. A search compares these first.
/// The keys themselves are spread over memory, and a search through them would miss the cache at each step.
#[derive(Clone, Debug)]
struct Heads {
    prefix: Bytes,
    heads: Box<[u64]>,
}

impl Fences {
    pub fn new(first: PageNo) -> Fences {
        Fences::of(vec![Arc::new(FencePart::of(vec![Fence { start: Bytes::new(), page: first }]))])
    }

    /// A table with all pages in key order. The first page must start at the empty key.
    pub fn filled(fences: &[Fence]) -> Fences {
        Fences::of(
            fences.chunks(PART_FENCES_MAX / 2).map(|part| Arc::new(FencePart::of(part.to_vec()))).collect(),
        )
    }

    fn of(parts: Vec<Arc<FencePart>>) -> Fences {
        let heads = Heads::of(parts.iter().map(|part| part.start(0)));
        Fences { parts, heads }
    }

    /// The page whose range contains `key`.
    pub fn page_of(&self, key: &[u8]) -> PageNo {
        let (part, at) = self.place_of(key);
        self.parts[part].fences[at].page
    }

    /// All pages in key order.
    pub fn pages(&self) -> impl Iterator<Item = PageNo> + '_ {
        self.parts.iter().flat_map(|part| &part.fences).map(|fence| fence.page)
    }

    /// The page before the one that starts at `start`.
    pub fn page_before(&self, start: &[u8]) -> Option<PageNo> {
        let (part, at) = self.place_of(start);
        match (part, at) {
            (0, 0) => None,
            (part, 0) => self.parts[part - 1].fences.last().map(|f| f.page),
            (part, at) => Some(self.parts[part].fences[at - 1].page),
        }
    }

    /// A copy of the table with `added` after the page that starts at `start`. The next `removed` fences are
    /// left out.
    pub fn replaced(&self, start: &[u8], removed: usize, added: Vec<Fence>) -> Fences {
        let (part, at) = self.place_of(start);
        let mut parts = self.parts.clone();
        let mut left = removed;
        let mut first = parts[part].fences.clone();
        let here = left.min(first.len() - at - 1);
        first.splice(at + 1..at + 1 + here, added);
        left -= here;
        while left > 0 && part + 1 < parts.len() {
            let other = &parts[part + 1];
            if other.fences.len() <= left {
                left -= other.fences.len();
                parts.remove(part + 1);
            } else {
                parts[part + 1] = Arc::new(FencePart::of(other.fences[left..].to_vec()));
                left = 0;
            }
        }
        if first.len() > PART_FENCES_MAX {
            let tail = first.split_off(first.len() / 2);
            parts.insert(part + 1, Arc::new(FencePart::of(tail)));
        }
        parts[part] = Arc::new(FencePart::of(first));
        Fences::of(parts)
    }

    /// The parts in key order. Tables share a part for as long as its pages keep their ranges.
    pub(super) fn parts(&self) -> &[Arc<FencePart>] {
        &self.parts
    }

    /// None after the last part.
    pub fn start_of_part(&self, part: usize) -> Option<&Bytes> {
        self.parts.get(part).map(|part| &part.fences[0].start)
    }

    pub fn pages_in(&self, part: usize) -> usize {
        self.parts[part].fences.len()
    }

    pub fn page_at(&self, part: usize, at: usize) -> PageNo {
        self.parts[part].fences[at].page
    }

    /// The start key and end key of a page.
    pub fn range_of(&self, part: usize, at: usize) -> (&Bytes, &Bytes) {
        static END: Bytes = Bytes::new();
        let fences = &self.parts[part].fences;
        let next = fences.get(at + 1).map(|next| &next.start).or_else(|| self.start_of_part(part + 1));
        (&fences[at].start, next.unwrap_or(&END))
    }

    /// The pages that have keys of the range.
    pub fn pages_within(&self, range: &KeyRange) -> impl Iterator<Item = PageNo> {
        let (part, at) = self.place_of(&range.start_key);
        let fences = self.parts[part..].iter().flat_map(|part| &part.fences).skip(at);
        fences
            .take_while(|fence| range.end_key.is_empty() || fence.start < range.end_key)
            .map(|fence| fence.page)
    }

    /// The part and the position in it of the page whose range contains `key`.
    pub fn place_of(&self, key: &[u8]) -> (usize, usize) {
        let part = self.heads.last_at_or_before(key, |at| self.parts[at].start(0));
        let found = &self.parts[part];
        (part, found.heads.last_at_or_before(key, |at| found.start(at)))
    }
}

impl FencePart {
    fn of(fences: Vec<Fence>) -> FencePart {
        let heads = Heads::of(fences.iter().map(|fence| fence.start.as_ref()));
        FencePart { fences, heads }
    }

    fn start(&self, at: usize) -> &[u8] {
        &self.fences[at].start
    }
}

impl Heads {
    /// Leaves out the first key. It is the result when no other key is less than or equal to the searched
    /// key, so it needs no comparison. As the empty key, it would also make the common prefix empty.
    fn of<'a>(keys: impl DoubleEndedIterator<Item = &'a [u8]> + Clone) -> Heads {
        let keys = keys.skip(1);
        // Keys are sorted, so a prefix of the first and the last key is a prefix of all.
        let ends = keys.clone().next().zip(keys.clone().last());
        let prefix = ends.map_or(&[][..], |(first, last)| {
            &first[..first.iter().zip(last).take_while(|(one, other)| one == other).count()]
        });
        let heads = keys.map(|key| head(&key[prefix.len()..])).collect();
        Heads { prefix: Bytes::copy_from_slice(prefix), heads }
    }

    /// Index of the last key that is less than or equal to `key`, or of the first key if there is none.
    /// `whole` returns the full key at an index.
    fn last_at_or_before<'a>(&self, key: &[u8], whole: impl Fn(usize) -> &'a [u8]) -> usize {
        let shared = self.prefix.len().min(key.len());
        match key[..shared].cmp(&self.prefix[..shared]) {
            Ordering::Less => return 0,
            Ordering::Greater => return self.heads.len(),
            // The key ends within the prefix, so it is less than all others.
            Ordering::Equal if key.len() < self.prefix.len() => return 0,
            Ordering::Equal => {}
        }
        let asked = head(&key[shared..]);
        let mut low = self.heads.partition_point(|head| *head < asked);
        let mut high = low + self.heads[low..].partition_point(|head| *head == asked);
        // Compare full keys where the heads are equal.
        while low < high {
            let middle = usize::midpoint(low, high);
            if whole(middle + 1) <= key {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}

/// The first eight bytes as a number that sorts like the keys. Keys with equal heads need a full comparison.
fn head(key: &[u8]) -> u64 {
    let mut bytes = [0; 8];
    let taken = key.len().min(bytes.len());
    bytes[..taken].copy_from_slice(&key[..taken]);
    u64::from_be_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::{any, prop, proptest};

    use super::*;

    /// Keys with long common prefixes, like those of a table. Some end within the prefix.
    fn key(group: u8, common: u8, tail: &[u8]) -> Bytes {
        let mut key = vec![group; usize::from(common % 12)];
        key.extend_from_slice(tail);
        key.into()
    }

    proptest! {
        #[test]
        fn every_key_finds_the_last_fence_at_or_before_it(
            starts in prop::collection::vec((0u8..3, any::<u8>(), prop::collection::vec(0u8..4, 0..12)), 1..900),
            asked in prop::collection::vec((0u8..3, any::<u8>(), prop::collection::vec(0u8..4, 0..12)), 50),
        ) {
            let mut expected = BTreeMap::from([(Bytes::new(), PageNo(0))]);
            for (at, (group, common, tail)) in starts.iter().enumerate() {
                expected.entry(key(*group, *common, tail)).or_insert(PageNo(u32::try_from(at).unwrap() + 1));
            }
            let added = expected.iter().skip(1).map(|(start, page)| Fence { start: start.clone(), page: *page });
            // Add some at once and the rest one by one, so that parts are split in both ways.
            let (at_once, one_by_one): (Vec<Fence>, Vec<Fence>) = added.partition(|fence| fence.page.0 % 4 > 0);
            let mut fences = Fences::new(PageNo(0)).replaced(&[], 0, at_once);
            for fence in one_by_one {
                let before = fence.start.clone();
                let (part, at) = fences.place_of(&before);
                let before = fences.parts[part].fences[at].start.clone();
                fences = fences.replaced(&before, 0, vec![fence]);
            }
            for key in asked.iter().map(|(group, common, tail)| key(*group, *common, tail)).chain(expected.keys().cloned()) {
                let found = expected.range(..=key.clone()).next_back().map(|(_, page)| *page);
                assert_eq!(Some(fences.page_of(&key)), found, "{key:?}");
            }
        }
    }
}
