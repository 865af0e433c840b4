//! Cuts the key space where the key ranges of rules begin and end. A change visits only the segments that its
//! ranges cover.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

/// A key range of a rule.
pub(super) trait Span: Clone {
    /// Start and end key. An empty end key is the end of the key space.
    fn keys(&self) -> (&Bytes, &Bytes);

    /// The order in which spans apply. No two spans of the same [`Segments`] are equal in it.
    fn order(&self, other: &Self) -> Ordering;
}

/// Keys in the same spans, up to the start key of the next segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Segment<S, V> {
    /// In the order in which they apply.
    pub spans: Arc<[S]>,
    /// What the owner derives from the spans.
    pub value: V,
}

/// The keys before the first span belong to no segment. A copy is cheap.
#[derive(Clone, Debug)]
pub(super) struct Segments<S, V> {
    by_start: OrdMap<Bytes, Segment<S, V>>,
    entries: usize,
}

impl<S, V> Default for Segments<S, V> {
    fn default() -> Self {
        Segments { by_start: OrdMap::new(), entries: 0 }
    }
}

impl<S: Span, V: Clone> Segments<S, V> {
    /// The segments without the spans in `removed`, and with those in `added`. `derive` computes the value of
    /// each segment that changes.
    pub fn changed<E>(
        &self,
        mut removed: Vec<S>,
        mut added: Vec<S>,
        mut derive: impl FnMut(&[S]) -> Result<V, E>,
    ) -> Result<Self, E> {
        removed.sort_by(S::order);
        added.sort_by(S::order);
        let is_kept = |span: &&S| removed.binary_search_by(|other| other.order(span)).is_err();
        let mut new = self.clone();
        let mut cuts = cuts(removed.iter().chain(&added).map(S::keys)).peekable();
        while let Some((cut, active)) = cuts.next() {
            let end = cuts.peek().map(|(key, _)| *key);
            let inner = self.after(cut).map(|(key, _)| key);
            let inner = inner.take_while(|key| !active.is_empty() && end.is_none_or(|end| *key < end));
            for key in std::iter::once(cut).chain(inner) {
                let kept = self.spans_at(key).iter().filter(is_kept);
                let own = active.iter().filter_map(|at| added.get(at.checked_sub(removed.len())?));
                let mut spans: Vec<S> = kept.chain(own).cloned().collect();
                spans.sort_by(S::order);
                // The other keys stay borders, because spans begin or end there that do not change.
                let replaced = if key == cut && new.continues(key, &spans) {
                    new.by_start.remove(key)
                } else {
                    new.entries += spans.len();
                    let segment = Segment { value: derive(&spans)?, spans: spans.into() };
                    new.by_start.insert(key.clone(), segment)
                };
                new.entries -= replaced.map_or(0, |segment| segment.spans.len());
            }
        }
        Ok(new)
    }

    /// True if the keys just before `key` lie in exactly these spans.
    fn continues(&self, key: &Bytes, spans: &[S]) -> bool {
        let before = self.by_start.range::<_, Bytes>((Unbounded, Excluded(key))).next_back();
        let before = before.map_or(&[][..], |(_, segment)| &segment.spans);
        before.len() == spans.len() && before.iter().zip(spans).all(|(one, other)| one.order(other).is_eq())
    }

    pub fn by_start(&self) -> &OrdMap<Bytes, Segment<S, V>> {
        &self.by_start
    }

    /// The sum of the numbers of spans over all segments.
    pub fn entries(&self) -> usize {
        self.entries
    }

    pub fn at(&self, key: &[u8]) -> Option<&Segment<S, V>> {
        self.by_start.get_prev(key).map(|(_, segment)| segment)
    }

    /// The spans that contain the key.
    pub fn spans_at(&self, key: &[u8]) -> &[S] {
        self.at(key).map_or(&[], |segment| &segment.spans)
    }

    /// The segments that start after the key.
    pub fn after<'a>(
        &'a self,
        key: &[u8],
    ) -> impl Iterator<Item = (&'a Bytes, &'a Segment<S, V>)> + use<'a, S, V> {
        self.by_start.range::<_, [u8]>((Excluded(key), Unbounded))
    }
}

/// The keys at which ranges begin or end, in ascending order. Each comes with the indexes of the ranges that
/// contain the keys from there on.
fn cuts<'a>(
    ranges: impl Iterator<Item = (&'a Bytes, &'a Bytes)>,
) -> impl Iterator<Item = (&'a Bytes, Vec<usize>)> {
    let mut borders: BTreeMap<&Bytes, Vec<usize>> = BTreeMap::new();
    for (at, (start_key, end_key)) in ranges.enumerate() {
        borders.entry(start_key).or_default().push(at);
        if !end_key.is_empty() {
            borders.entry(end_key).or_default().push(at);
        }
    }
    let mut active: BTreeSet<usize> = BTreeSet::new();
    borders.into_iter().map(move |(key, changes)| {
        for at in changes {
            if !active.remove(&at) {
                active.insert(at);
            }
        }
        (key, active.iter().copied().collect())
    })
}
