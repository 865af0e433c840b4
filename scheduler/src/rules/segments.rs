//! Cuts the key space where the key ranges of rules begin and end. A change visits only the segments that its
//! ranges cover.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

/// A key that a rule shares with its segments. It is half as large as `Bytes`, and has one allocation instead of two.
pub(super) type Key = Arc<[u8]>;

/// A key range of a rule.
pub(super) trait Span: Clone {
    /// Start and end key. An empty end key is the end of the key space.
    fn keys(&self) -> (&Key, &Key);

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
    by_start: OrdMap<Key, Segment<S, V>>,
    entries: usize,
}

impl<S, V> Default for Segments<S, V> {
    fn default() -> Self {
        Segments { by_start: OrdMap::new(), entries: 0 }
    }
}

impl<S: Span, V: Clone> Segments<S, V> {
    /// The segments without the spans in `removed`, and with those in `added`. `derive` computes the value of
    /// each segment that changes, from its start key, the spans just before that key, and its own spans.
    pub fn changed<E>(
        &self,
        mut removed: Vec<S>,
        mut added: Vec<S>,
        mut derive: impl FnMut(&Key, &[S], &[S]) -> Result<V, E>,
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
                let before = new.spans_before(key);
                // The other keys stay borders, because spans begin or end there that do not change.
                let replaced = if key == cut && are_same(before, &spans) {
                    new.by_start.remove(key)
                } else {
                    let segment = Segment { value: derive(key, before, &spans)?, spans: spans.into() };
                    new.entries += segment.spans.len();
                    new.by_start.insert(Arc::clone(key), segment)
                };
                new.entries -= replaced.map_or(0, |segment| segment.spans.len());
            }
        }
        Ok(new)
    }

    /// The spans that contain the keys just before this one.
    fn spans_before(&self, key: &[u8]) -> &[S] {
        // Most keys are new, and one lookup is several times faster than a range.
        let before = match self.by_start.get_prev(key) {
            Some((start, _)) if **start == *key => {
                self.by_start.range::<_, [u8]>((Unbounded, Excluded(key))).next_back()
            }
            found => found,
        };
        before.map_or(&[], |(_, segment)| &segment.spans)
    }

    pub fn by_start(&self) -> &OrdMap<Key, Segment<S, V>> {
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
    fn after<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = (&'a Key, &'a Segment<S, V>)> + use<'a, S, V> {
        self.by_start.range::<_, [u8]>((Excluded(key), Unbounded))
    }

    /// The segments that start inside the range, after its start.
    pub fn within<'a, 'e>(
        &'a self,
        start_key: &[u8],
        end_key: &'e [u8],
    ) -> impl Iterator<Item = (&'a [u8], &'a Segment<S, V>)> + use<'a, 'e, S, V> {
        let later = self.after(start_key).map(|(key, segment)| (&**key, segment));
        later.take_while(move |(key, _)| end_key.is_empty() || *key < end_key)
    }

    /// The first key after this one at which a segment starts in either version. Empty if there is none.
    pub fn shared_end(&self, other: &Self, key: &[u8]) -> Bytes {
        let next = [self, other].map(|segments| segments.after(key).next().map(|(key, _)| key));
        next.into_iter().flatten().min().map_or_else(Bytes::new, |key| Bytes::copy_from_slice(key))
    }

    /// Each span once, in the order of their start keys.
    pub fn spans(&self) -> impl Iterator<Item = &S> {
        self.by_start
            .iter()
            .flat_map(|(key, segment)| segment.spans.iter().filter(move |span| span.keys().0 == key))
    }
}

fn are_same<S: Span>(spans: &[S], others: &[S]) -> bool {
    spans.len() == others.len() && spans.iter().zip(others).all(|(one, other)| one.order(other).is_eq())
}

/// The keys at which ranges begin or end, in ascending order. Each comes with the indexes of the ranges that
/// contain the keys from there on.
fn cuts<'a>(ranges: impl Iterator<Item = (&'a Key, &'a Key)>) -> impl Iterator<Item = (&'a Key, Vec<usize>)> {
    let mut borders: Vec<(&Key, usize)> = Vec::new();
    for (at, (start_key, end_key)) in ranges.enumerate() {
        borders.push((start_key, at));
        borders.extend((!end_key.is_empty()).then_some((end_key, at)));
    }
    borders.sort_unstable();

    let (mut borders, mut active) = (borders.into_iter().peekable(), BTreeSet::new());
    std::iter::from_fn(move || {
        let (key, _) = *borders.peek()?;
        while let Some((_, at)) = borders.next_if(|(other, _)| *other == key) {
            if !active.remove(&at) {
                active.insert(at);
            }
        }
        Some((key, active.iter().copied().collect()))
    })
}
