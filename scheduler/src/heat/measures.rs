//! The reads and writes of a store or replica as one vector, so that a decision weighs all measures together.

use std::array;
use std::ops::{Add, AddAssign, Index, Mul, Sub, SubAssign};

use crate::model::{Load, LoadKind, LoadMeasure};

pub(crate) const MEASURES: usize = 8;

/// The bytes, keys, queries and CPU time of reads, and then those of writes. A change of load can be
/// negative.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Measures(pub [f64; MEASURES]);

/// What the measure with this index counts.
pub(crate) const fn meaning(measure: usize) -> (LoadKind, LoadMeasure) {
    let kind = if measure < MEASURES / 2 { LoadKind::Read } else { LoadKind::Write };
    (kind, LoadMeasure::ALL[measure % LoadMeasure::ALL.len()])
}

/// True for written bytes and keys, which every replica stores. All other load usually follows the leader.
pub(crate) const fn is_replicated(measure: usize) -> bool {
    matches!(meaning(measure), (LoadKind::Write, LoadMeasure::Bytes | LoadMeasure::Keys))
}

impl Measures {
    pub fn of(read: Load, written: Load) -> Measures {
        let [a, b] = [read, written].map(|load| [load.bytes, load.keys, load.queries, load.cpu_percent]);
        Measures([a[0], a[1], a[2], a[3], b[0], b[1], b[2], b[3]])
    }

    pub fn from_fn(measure: impl FnMut(usize) -> f64) -> Measures {
        Measures(array::from_fn(measure))
    }

    pub fn load(&self, kind: LoadKind) -> Load {
        let of_kind = if kind == LoadKind::Read { &self.0[..4] } else { &self.0[4..] };
        Load { bytes: of_kind[0], keys: of_kind[1], queries: of_kind[2], cpu_percent: of_kind[3] }
    }
}

impl Index<usize> for Measures {
    type Output = f64;

    fn index(&self, measure: usize) -> &f64 {
        &self.0[measure]
    }
}

impl Add for Measures {
    type Output = Measures;

    fn add(self, other: Measures) -> Measures {
        Measures::from_fn(|m| self[m] + other[m])
    }
}

impl Sub for Measures {
    type Output = Measures;

    fn sub(self, other: Measures) -> Measures {
        Measures::from_fn(|m| self[m] - other[m])
    }
}

impl Mul<f64> for Measures {
    type Output = Measures;

    fn mul(self, factor: f64) -> Measures {
        Measures::from_fn(|m| self[m] * factor)
    }
}

impl AddAssign for Measures {
    fn add_assign(&mut self, other: Measures) {
        *self = *self + other;
    }
}

impl SubAssign for Measures {
    fn sub_assign(&mut self, other: Measures) {
        *self = *self - other;
    }
}
