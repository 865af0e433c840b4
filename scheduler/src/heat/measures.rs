//! The load of a store or replica as stores report it, and the work that it causes.
//!
//! Work is the part of a plausible store's capacity that a load needs. The measures of one kind add up to one
//! number, so they cannot pull a decision in different directions, and one that limits nothing has no say.

use std::array;
use std::ops::{Add, AddAssign, Index, Mul, Sub, SubAssign};

use crate::config::HotBalance;
use crate::model::{Load, LoadKind, LoadMeasure};

/// What a store can plausibly do per second, in the order of [`Measures`]. Stores do not report their
/// capacity, and decisions only need its order of magnitude.
const CAPACITY: [f64; 8] = [500e6, 5e6, 200e3, 800.0, 100e6, 2e6, 50e3, 800.0];
/// No store comes near this work in one measure. An absurd report would otherwise swallow all later sums.
const WORK_MAX: f64 = 1_000.0;

/// A change of load can be negative.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Vector<const N: usize>(pub [f64; N]);

/// The bytes, keys, queries and CPU time of reads, and then those of writes.
pub(crate) type Measures = Vector<8>;

/// One number for each [`WorkKind`].
pub(crate) type Work = Vector<3>;

/// The kinds of work, which are balanced separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkKind {
    Reads,
    /// Only the leader executes the queries that write.
    WriteQueries,
    /// Every replica stores what is written.
    Writes,
}

impl WorkKind {
    pub(crate) const ALL: [WorkKind; 3] = [WorkKind::Reads, WorkKind::WriteQueries, WorkKind::Writes];

    pub(crate) const fn load_kind(self) -> LoadKind {
        if matches!(self, WorkKind::Reads) { LoadKind::Read } else { LoadKind::Write }
    }

    const fn of_measure(measure: usize) -> WorkKind {
        match measure {
            0..4 => WorkKind::Reads,
            4 | 5 => WorkKind::Writes,
            _ => WorkKind::WriteQueries,
        }
    }
}

/// The work for one unit of each measure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Prices(Measures);

impl Prices {
    /// A measure counts the less, the later the priorities name it.
    pub fn new(settings: &HotBalance) -> Prices {
        Prices(Measures::from_fn(|m| {
            let (kind, unit) = (WorkKind::of_measure(m), LoadMeasure::ALL[m % LoadMeasure::ALL.len()]);
            let priorities = match kind {
                _ if settings.left_out == Some(kind.load_kind()) => return 0.0,
                WorkKind::Reads => &settings.read_priorities,
                WorkKind::WriteQueries => &settings.write_leader_priorities,
                WorkKind::Writes => &settings.write_peer_priorities,
            };
            let rank =
                if priorities.is_empty() { Some(0) } else { priorities.iter().position(|it| *it == unit) };
            rank.map_or(0.0, |rank| 1.0 / (1 + rank) as f64 / CAPACITY[m])
        }))
    }

    pub fn work(&self, load: Measures) -> Work {
        let mut work = Work::default();
        for m in 0..CAPACITY.len() {
            work.0[WorkKind::of_measure(m) as usize] += (load.0[m] * self.0.0[m]).clamp(-WORK_MAX, WORK_MAX);
        }
        work
    }
}

impl Measures {
    pub fn of(read: Load, written: Load) -> Measures {
        let [a, b] = [read, written].map(|load| [load.bytes, load.keys, load.queries, load.cpu_percent]);
        Vector([a[0], a[1], a[2], a[3], b[0], b[1], b[2], b[3]])
    }

    pub fn load(&self, kind: LoadKind) -> Load {
        let of_kind = if kind == LoadKind::Read { &self.0[..4] } else { &self.0[4..] };
        Load { bytes: of_kind[0], keys: of_kind[1], queries: of_kind[2], cpu_percent: of_kind[3] }
    }
}

impl Index<WorkKind> for Work {
    type Output = f64;

    fn index(&self, kind: WorkKind) -> &f64 {
        &self.0[kind as usize]
    }
}

impl<const N: usize> Vector<N> {
    pub fn from_fn(number: impl FnMut(usize) -> f64) -> Self {
        Vector(array::from_fn(number))
    }
}

impl<const N: usize> Default for Vector<N> {
    fn default() -> Self {
        Vector([0.0; N])
    }
}

impl<const N: usize> Add for Vector<N> {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self::from_fn(|at| self.0[at] + other.0[at])
    }
}

impl<const N: usize> Sub for Vector<N> {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self::from_fn(|at| self.0[at] - other.0[at])
    }
}

impl<const N: usize> Mul<f64> for Vector<N> {
    type Output = Self;

    fn mul(self, factor: f64) -> Self {
        Self::from_fn(|at| self.0[at] * factor)
    }
}

impl<const N: usize> AddAssign for Vector<N> {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl<const N: usize> SubAssign for Vector<N> {
    fn sub_assign(&mut self, other: Self) {
        *self = *self - other;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measures_count_in_the_order_of_their_priorities() {
        let at_capacity = |settings: &HotBalance| Prices::new(settings).work(Vector(CAPACITY)).0;
        let settings = HotBalance {
            read_priorities: vec![LoadMeasure::Queries, LoadMeasure::Bytes],
            write_peer_priorities: vec![LoadMeasure::Keys],
            ..HotBalance::default()
        };
        for (settings, expected) in [(HotBalance::default(), [4.0, 2.0, 2.0]), (settings, [1.5, 2.0, 1.0])] {
            let work = at_capacity(&settings);
            assert!(
                work.iter().zip(expected).all(|(work, expected)| (work - expected).abs() < 1e-9),
                "{work:?}"
            );
        }
    }
}
