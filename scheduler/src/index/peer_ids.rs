//! The peer IDs of a page, as 32-bit differences from the lowest ID. IDs are allocated in sequence, so the
//! differences almost always fit. Otherwise, the full IDs are stored.

use std::ops::Range;

use crate::model::PeerId;

#[derive(Clone, Debug)]
pub(super) enum PeerIds {
    Near { lowest: PeerId, above: Box<[u32]> },
    Far(Box<[PeerId]>),
}

impl PeerIds {
    pub fn of(ids: impl Iterator<Item = PeerId> + Clone) -> PeerIds {
        let lowest = ids.clone().min().unwrap_or_default();
        let above = ids.clone().map(|id| u32::try_from(id.0 - lowest.0).ok());
        match collect(above, ids.clone().count()) {
            Some(above) => PeerIds::Near { lowest, above },
            None => PeerIds::Far(ids.collect()),
        }
    }

    pub fn len(&self) -> usize {
        match self {
            PeerIds::Near { above, .. } => above.len(),
            PeerIds::Far(ids) => ids.len(),
        }
    }

    pub fn get(&self, at: usize) -> PeerId {
        match self {
            PeerIds::Near { lowest, above } => PeerId(lowest.0 + u64::from(above[at])),
            PeerIds::Far(ids) => ids[at],
        }
    }

    pub fn part(&self, range: Range<usize>) -> impl Iterator<Item = PeerId> + Clone + '_ {
        range.map(|at| self.get(at))
    }

    /// A copy with `others` in place of `range`.
    pub fn spliced(&self, range: Range<usize>, others: impl Iterator<Item = PeerId> + Clone) -> PeerIds {
        self.spliced_near(range.clone(), others.clone()).unwrap_or_else(|| {
            PeerIds::of(self.part(0..range.start).chain(others).chain(self.part(range.end..self.len())))
        })
    }

    /// The same for the usual case, in which the lowest ID can stay. Copies the rest in large blocks.
    fn spliced_near(
        &self,
        range: Range<usize>,
        others: impl Iterator<Item = PeerId> + Clone,
    ) -> Option<PeerIds> {
        let PeerIds::Near { lowest, above } = self else { return None };
        let mut all = Vec::with_capacity(above.len() - range.len() + others.clone().count());
        all.extend_from_slice(&above[..range.start]);
        for id in others {
            all.push(u32::try_from(id.0.checked_sub(lowest.0)?).ok()?);
        }
        all.extend_from_slice(&above[range.end..]);
        Some(PeerIds::Near { lowest: *lowest, above: all.into_boxed_slice() })
    }

    /// Heap memory in bytes.
    #[cfg(test)]
    pub fn heap_bytes(&self) -> usize {
        match self {
            PeerIds::Near { above, .. } => size_of_val(above.as_ref()),
            PeerIds::Far(ids) => size_of_val(ids.as_ref()),
        }
    }
}

/// All values, or none when one is missing. Allocates exactly `len` values.
fn collect(values: impl Iterator<Item = Option<u32>>, len: usize) -> Option<Box<[u32]>> {
    let mut all = Vec::with_capacity(len);
    for value in values {
        all.push(value?);
    }
    Some(all.into_boxed_slice())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u64]) -> Vec<PeerId> {
        ids.iter().copied().map(PeerId).collect()
    }

    #[test]
    fn near_and_far_ids_come_back_as_they_went_in() {
        let far = u64::from(u32::MAX) + 1;
        for (given, bytes) in
            [(vec![], 0), (vec![7, 3, 9], 12), (vec![u64::MAX - 1, u64::MAX], 8), (vec![5, 5 + far, 6], 24)]
        {
            let given = ids(&given);
            let kept = PeerIds::of(given.iter().copied());
            assert_eq!(kept.part(0..kept.len()).collect::<Vec<_>>(), given);
            assert_eq!(kept.heap_bytes(), bytes);
        }
    }

    #[test]
    fn one_far_id_comes_and_goes() {
        let near = PeerIds::of(ids(&[10, 11, 12, 13]).into_iter());
        let far = near.spliced(1..3, ids(&[u64::MAX]).into_iter());
        assert_eq!(far.part(0..3).collect::<Vec<_>>(), ids(&[10, u64::MAX, 13]));
        assert_eq!(far.heap_bytes(), 24);
        let again = far.spliced(1..2, ids(&[9]).into_iter());
        assert_eq!(again.part(0..3).collect::<Vec<_>>(), ids(&[10, 9, 13]));
        assert_eq!(again.heap_bytes(), 12);
    }
}
