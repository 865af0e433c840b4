//! The Regions of one page that have a problem. Common data is stored once per group. Even if the whole
//! cluster is lost, this takes only a few bytes per Region.

use super::checks::STAYS_MS;
use super::classify::{Classified, RegionProblem};
use super::finding::RegionCause;
use crate::model::{RegionId, StoreId, Time};
use crate::placement::ProblemKinds;

/// A Region with a problem.
#[derive(Clone, Copy, Debug)]
pub(super) struct UnhealthyRegion {
    pub region: RegionId,
    kib: u32,
    /// Index in the page, which has at most 128 entries.
    pub at: u8,
    /// Index in `UnhealthyRegions::groups`. Each Region adds at most one entry when it is checked, and one
    /// more when it gets its earlier start time.
    group: u8,
}

/// The data that some Regions of a page have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProblemDetails {
    /// None when the Regions only wait for a drain.
    pub worst: Option<RegionProblem>,
    pub kinds: ProblemKinds,
    pub cause: Option<RegionCause>,
    /// Another store that contributes to the problem, besides the one in `cause`.
    pub also: Option<StoreId>,
    pub since: Time,
    /// Since when all living voters but one are far behind.
    pub thin_since: Option<Time>,
}

/// Regions with the same problem.
#[derive(Clone, Copy, Debug)]
pub(super) struct SameProblem {
    pub problem: ProblemDetails,
    /// Number of Regions. 0 when all of them moved to other groups with earlier start times.
    pub count: u64,
    pub kib: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct UnhealthyRegions {
    regions: Vec<UnhealthyRegion>,
    groups: Vec<SameProblem>,
}

/// The known start time of a Region's problem.
#[derive(Clone, Copy, Debug)]
pub(super) struct KnownProblem {
    pub region: RegionId,
    worst: Option<RegionProblem>,
    since: Time,
    thin_since: Option<Time>,
}

impl KnownProblem {
    /// Copies the start times, if the problem is still the same.
    pub fn date(&self, problem: &mut ProblemDetails) {
        // The last heartbeat of a lost store dates the problem, even if the Region lacked a replica before.
        if self.worst == problem.worst && !matches!(problem.cause, Some(RegionCause::Store(..))) {
            problem.since = self.since;
        }
        if let (Some(thin), Some(known)) = (&mut problem.thin_since, self.thin_since) {
            *thin = known;
        }
    }
}

impl UnhealthyRegions {
    pub fn is_empty(&self) -> bool {
        self.regions.is_empty()
    }

    pub fn len(&self) -> usize {
        self.regions.len()
    }

    pub fn clear(&mut self) {
        self.regions.clear();
        self.groups.clear();
    }

    /// A copy without unused memory.
    pub fn exact(&self) -> UnhealthyRegions {
        UnhealthyRegions { regions: self.regions.to_vec(), groups: self.groups.to_vec() }
    }

    /// Adds a Region at the end.
    pub fn push(&mut self, region: RegionId, at: usize, kib: u32, problem: ProblemDetails) {
        let at = u8::try_from(at).expect("a page has at most 128 entries");
        let group = self.enter(problem, kib);
        self.regions.push(UnhealthyRegion { region, kib, at, group });
    }

    /// The Region at this index of the list.
    pub fn region(&self, place: usize) -> RegionId {
        self.regions[place].region
    }

    /// In key order.
    pub fn regions(&self) -> impl Iterator<Item = (&UnhealthyRegion, &ProblemDetails)> + '_ {
        self.regions.iter().map(|region| (region, &self.groups[usize::from(region.group)].problem))
    }

    pub fn groups(&self) -> impl Iterator<Item = &SameProblem> + '_ {
        self.groups.iter().filter(|group| group.count > 0)
    }

    /// The problem of the Region at this index of the page.
    pub fn at(&self, at: usize) -> Option<(&UnhealthyRegion, &ProblemDetails)> {
        let found = self.regions.binary_search_by_key(&at, |region| usize::from(region.at)).ok()?;
        self.regions().nth(found)
    }

    /// The start times of all problems.
    pub fn known(&self) -> impl Iterator<Item = KnownProblem> + '_ {
        (0..self.len()).map(|place| self.known_at(place))
    }

    /// The start time of one Region's problem. The search starts at `from`, because both lists are in key
    /// order.
    pub fn known_of(&self, region: RegionId, from: &mut usize) -> Option<KnownProblem> {
        let len = self.len();
        let from_here = (*from).min(len);
        let mut places = (from_here..len).chain(0..from_here);
        let place = places.find(|place| self.regions[*place].region == region)?;
        *from = place + 1;
        Some(self.known_at(place))
    }

    /// Sets the start time of the Region at this index of the list.
    pub fn date(&mut self, place: usize, known: &KnownProblem) {
        let UnhealthyRegion { kib, group, .. } = self.regions[place];
        let before = &mut self.groups[usize::from(group)];
        let mut problem = before.problem;
        known.date(&mut problem);
        before.count -= 1;
        before.kib -= u64::from(kib);
        self.regions[place].group = self.enter(problem, kib);
    }

    /// Heap memory in bytes.
    #[cfg(test)]
    pub fn heap_bytes(&self) -> usize {
        self.regions.capacity() * size_of::<UnhealthyRegion>()
            + self.groups.capacity() * size_of::<SameProblem>()
    }

    fn known_at(&self, place: usize) -> KnownProblem {
        let region = &self.regions[place];
        let problem = &self.groups[usize::from(region.group)].problem;
        KnownProblem {
            region: region.region,
            worst: problem.worst,
            since: problem.since,
            thin_since: problem.thin_since,
        }
    }

    /// Adds a Region to the group with this problem. Returns the index of the group.
    fn enter(&mut self, problem: ProblemDetails, kib: u32) -> u8 {
        // Search from the end, because neighbours mostly have the same problem.
        let known = self.groups.iter().rposition(|group| group.problem == problem);
        let place = known.unwrap_or_else(|| {
            self.groups.push(SameProblem { problem, count: 0, kib: 0 });
            self.groups.len() - 1
        });
        self.groups[place].count += 1;
        self.groups[place].kib += u64::from(kib);
        u8::try_from(place).expect("128 Regions have at most 256 problems, see `UnhealthyRegion::group`")
    }
}

impl ProblemDetails {
    /// True for a pending or spare peer that is still young enough to be part of an ordinary move.
    pub fn may_be_move(&self, now: Time) -> bool {
        matches!(self.worst, Some(RegionProblem::Pending | RegionProblem::Leftover))
            && self.cause.is_none()
            && now.ms_since(self.since) < STAYS_MS
    }

    /// A problem that is seen for the first time.
    pub fn new(classified: &Classified, now: Time) -> ProblemDetails {
        ProblemDetails {
            worst: classified.worst,
            kinds: classified.kinds,
            cause: classified.cause,
            also: classified.also,
            since: classified.since.map_or(now, |since| since.min(now)),
            thin_since: classified.is_thin.then_some(now),
        }
    }
}
