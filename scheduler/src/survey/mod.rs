//! A survey of the whole cluster: its problems with their start times and causes, and a map of the key space.
//!
//! A [`Survey`] is kept beside the planner, not inside it. It reads the index like any other reader. The
//! planner passes the rest, such as the state of stores, drains and refusals, as a small copy:
//! [`SurveyInput`]. Unchanged pages are not read again. So a healthy cluster costs one comparison per page,
//! and other costs grow only with the number of problems.

mod checks;
mod classify;
mod domains;
mod finding;
mod heat_bands;
mod key_map;
mod location_labels;
mod outages;
mod outlook;
mod progress;
mod rule_names;
mod rule_states;
mod silent;
mod sums;
mod survey_input;
#[cfg(test)]
mod tests;
mod unhealthy_regions;

use std::sync::Arc;

use bytes::Bytes;

pub use checks::FindingKind;
pub use classify::RegionProblem;
pub(crate) use domains::Domains;
pub use domains::{Outage, Survives};
pub use finding::{ClusterHealth, Finding, FindingSubject, RegionCause};
pub use heat_bands::{HeatBand, HeatMeasure, heat_bands};
pub use key_map::{By, Cell, CellTrouble, KeyMap, MapRequest};
pub use location_labels::LocationLabels;
pub use outlook::Outlook;
pub use progress::ReportProgress;
pub use rule_states::{RuleState, UnmetRules};
pub(crate) use silent::check_leader;
pub use silent::{REGION_SILENT_MS, leaderless_ms};
pub(crate) use survey_input::OPERATORS_MAX;
pub use survey_input::{Drain, RepairStop, SurveyInput, SurveyStore, Unconfirmed};

use crate::cluster::REGIONS_REPORT_MS;
use crate::index::{RegionBatch, RegionReader};
use crate::model::RegionId;
use checks::FirstSeen;
use finding::SUBJECTS_MAX;
use sums::{PageChecker, PageSum};

/// Number of refreshes in which the totals of all unchanged pages are read again, a part at each refresh.
/// Sizes and traffic change with each heartbeat, which comes once a minute.
const TURNS: usize = 32;

/// A copy shares the data of the pages. So readers can keep one survey while a copy of it is refreshed.
#[derive(Clone, Debug)]
pub struct Survey {
    reader: RegionReader,
    /// In key order.
    pages: Vec<Arc<PageSum>>,
    /// The index in `pages` for each page number. [`NOWHERE`] if no page has the number.
    places: Vec<u32>,
    input: SurveyInput,
    first_seen: FirstSeen,
    holes: Vec<(Bytes, Bytes)>,
    hole_count: u64,
    /// Some of the Regions with several voters in one zone, although another zone has room.
    crowded: Vec<RegionId>,
    /// Number of all these Regions.
    crowded_count: u64,
    learned: bool,
    heard_permille: u16,
    turn: usize,
}

/// A Region with a problem that its page did not have before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Undated {
    region: RegionId,
    /// Index of the page.
    page: usize,
    /// Index in the page's list of problems.
    place: usize,
}

/// The index of a page that does not exist.
const NOWHERE: u32 = u32::MAX;
/// At most this many holes are listed.
const HOLES_MAX: usize = 50;

impl Survey {
    /// Creates a survey of the index that `reader` reads. It has no data before the first refresh.
    #[must_use]
    pub fn new(reader: RegionReader) -> Survey {
        Survey {
            reader,
            pages: Vec::new(),
            places: Vec::new(),
            input: SurveyInput::default(),
            first_seen: FirstSeen::default(),
            holes: Vec::new(),
            hole_count: 0,
            crowded: Vec::new(),
            crowded_count: 0,
            learned: false,
            heard_permille: 0,
            turn: 0,
        }
    }

    /// Updates the survey. `input` is the planner's current state.
    pub fn refresh(&mut self, input: SurveyInput) {
        let changed = input.placement.changed_since(&self.input.placement);
        let changed = changed.filter(|_| input.domains == self.input.domains);
        let is_unaffected =
            |batch: &RegionBatch<'_>| changed.as_ref().is_some_and(|ranges| !batch.page_overlaps(ranges));
        self.input = input;

        let mut unhealthy_peers = self.reader.unhealthy_by_page();
        let mut before: Vec<Option<Arc<PageSum>>> =
            std::mem::take(&mut self.pages).into_iter().map(Some).collect();
        let places = std::mem::take(&mut self.places);
        let mut pages: Vec<Arc<PageSum>> = Vec::with_capacity(before.len());
        let mut undated = Vec::new();
        let mut left = Vec::new();
        self.holes = Vec::new();
        self.hole_count = 0;
        self.crowded = Vec::new();
        self.crowded_count = 0;

        let mut checker = PageChecker::new(&self.input, self.reader.store_ids().len());
        let mut new_places = vec![NOWHERE; places.len()];
        for batch in self.reader.batches().map(RegionBatch::whole_page) {
            let unhealthy = unhealthy_peers.remove(&batch.page_no()).unwrap_or_default();
            let no = batch.page_no().0 as usize;
            let known = places.get(no).and_then(|place| before.get_mut(*place as usize)?.take());
            let mut sum = match known {
                Some(sum)
                    if is_unaffected(&batch)
                        && batch.has_version(&sum.version)
                        && sum.has_unhealthy(&unhealthy) =>
                {
                    sum
                }
                known => {
                    let checked = checker.page(&batch, &unhealthy, known.as_deref());
                    undated.extend(checker.undated.iter().map(|&place| Undated {
                        region: checked.problems.region(place),
                        page: pages.len(),
                        place,
                    }));
                    left.extend(known.filter(|was| was.problems.len() > checker.still));
                    Arc::new(checked)
                }
            };
            if pages.len() % TURNS == self.turn || !sum.silent.regions.is_empty() {
                checker.count(Arc::make_mut(&mut sum), &batch);
            }

            self.hole_count += u64::from(sum.holes);
            if sum.holes > 0 {
                list_holes(&mut self.holes, &batch);
            }
            self.crowded_count += u64::from(sum.crowded);
            if sum.crowded > 0 {
                list_crowded(&mut self.crowded, &batch, &self.input);
            }

            if no >= new_places.len() {
                new_places.resize(no + 1, NOWHERE);
            }
            new_places[no] = u32::try_from(pages.len()).unwrap_or(NOWHERE);
            pages.push(sum);
        }

        self.turn = (self.turn + 1) % TURNS;
        left.extend(before.into_iter().flatten());
        date(&mut pages, undated, &left);
        self.pages = pages;
        self.places = new_places;

        self.learn();
        self.first_seen.keep(&self.input, &self.holes, self.crowded_count > 0);
    }

    /// All problems, the worst first.
    #[must_use]
    pub fn health(&self) -> ClusterHealth {
        checks::health(self)
    }

    /// Number of Regions in the survey.
    #[must_use]
    pub fn regions(&self) -> u64 {
        self.pages.iter().map(|sum| u64::from(sum.regions)).sum()
    }

    /// The data of the batch's page, if the page has not changed since the last refresh.
    fn known(&self, batch: &RegionBatch<'_>) -> Option<&PageSum> {
        self.last_known(batch).filter(|sum| batch.has_version(&sum.version))
    }

    /// The data that the page with the batch's number had at the last refresh.
    fn last_known(&self, batch: &RegionBatch<'_>) -> Option<&PageSum> {
        Some(self.pages.get(*self.places.get(batch.page_no().0 as usize)? as usize)?)
    }

    /// Learning ends when every key has a Region and every store has sent a heartbeat, or after a time limit.
    fn learn(&mut self) {
        let input = &self.input;
        let is_complete = self.hole_count == 0 && self.regions() > 0;
        self.learned |= is_complete && input.expected().all(|s| s.has_reported);
        let permille = progress::permille(&self.input, is_complete);
        // The numbers that stores report go up and down while replicas move. The known share must not fall
        // during that.
        let least = if self.is_learning() { self.heard_permille } else { 0 };
        self.heard_permille = permille.max(least);
    }

    fn is_learning(&self) -> bool {
        !self.learned && self.input.at.ms_since(self.input.began) < REGIONS_REPORT_MS
    }
}

/// Adds the holes of a page to `listed`, as far as it has room.
fn list_holes(listed: &mut Vec<(Bytes, Bytes)>, batch: &RegionBatch<'_>) {
    if listed.len() < HOLES_MAX {
        let holes = batch.holes().map(|hole| (hole.start_key, hole.end_key));
        listed.extend(holes.take(HOLES_MAX - listed.len()));
    }
}

/// Adds the crowded Regions of a page to `listed`, as far as it has room.
fn list_crowded(listed: &mut Vec<RegionId>, batch: &RegionBatch<'_>, input: &SurveyInput) {
    if listed.len() < SUBJECTS_MAX {
        let placement = &input.placement;
        let crowded = batch.regions().filter(|it| placement.is_crowded(it, placement.rules().list_of(it)));
        listed.extend(crowded.map(|it| it.id()).take(SUBJECTS_MAX - listed.len()));
    }
}

/// Regions with a problem keep its start time when their page is split or merged. `left` has the
/// pages that were removed or lost some of their problems.
fn date(pages: &mut [Arc<PageSum>], mut undated: Vec<Undated>, left: &[Arc<PageSum>]) {
    undated.sort_unstable();
    if undated.is_empty() {
        return;
    }
    for known in left.iter().flat_map(|sum| sum.problems.known()) {
        if let Ok(found) = undated.binary_search_by_key(&known.region, |it| it.region) {
            let Undated { page, place, .. } = undated[found];
            Arc::make_mut(&mut pages[page]).problems.date(place, &known);
        }
    }
}
