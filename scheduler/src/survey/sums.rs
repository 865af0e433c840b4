//! The data that a survey keeps for each page between two refreshes.
//!
//! It is outdated by a new version of the page or by other unhealthy peers, and not by the stamps that
//! outdate the summaries of the index. Those also follow sizes and key counts, so a cluster that grows would
//! have its pages checked again and again.

use std::sync::Arc;

use super::classify::classify;
use super::domains::DomainNumbers;
use super::silent::Silent;
use super::survey_input::SurveyInput;
use super::unhealthy_regions::{ProblemDetails, UnhealthyRegions};
use crate::index::{Counters, PageVersion, RegionBatch, StoreSlot, UnhealthyPeers};
use crate::model::{RegionId, Time};

/// Totals of one or more Regions.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Totals {
    pub kib: u64,
    pub keys: u64,
    /// Bytes per second.
    pub written: f64,
    pub read: f64,
}

impl Totals {
    pub fn add(&mut self, other: &Totals) {
        self.kib += other.kib;
        // Stores report this number, up to 2^51 per Region, so the sum could overflow.
        self.keys = self.keys.saturating_add(other.keys);
        self.written += other.written;
        self.read += other.read;
    }

    pub fn of(counters: &Counters) -> Totals {
        let flow = counters.flow();
        let seconds = counters.interval_s().max(1) as f64;
        Totals {
            kib: u64::from(counters.size_kib()),
            keys: counters.keys(),
            written: flow.bytes_written as f64 / seconds,
            read: flow.bytes_read as f64 / seconds,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct PageSum {
    pub version: PageVersion,
    unhealthy_hash: u64,
    /// Hash of the Region IDs. If it is equal, the old totals are kept until their next turn.
    ids_hash: u64,
    pub regions: u16,
    pub holes: u16,
    /// Regions with several voters in one zone, although another zone has room.
    pub crowded: u16,
    /// The first level of domains at which all Regions survive the loss of any one.
    pub survives: usize,
    /// Regions that would survive the loss of a store, but not that of its widest domain.
    pub fragile: u16,
    /// How many Regions of the page each store leads.
    pub leaders: Box<[(StoreSlot, u16)]>,
    pub totals: Totals,
    pub problems: UnhealthyRegions,
    /// Computed together with the totals. While there are silent Regions, it is computed at every refresh.
    pub silent: Silent,
}

/// The data for checking pages, and buffers that are reused.
pub(super) struct PageChecker<'a> {
    input: &'a SurveyInput,
    /// From `Placement::short_lists`.
    short_lists: Vec<bool>,
    domains: DomainNumbers,
    now: Time,
    leaders: Vec<u16>,
    leading: Vec<StoreSlot>,
    problems: UnhealthyRegions,
    /// Indices in `problems` of the last page's Regions without a known start time.
    pub undated: Vec<usize>,
    /// How many Regions of the last page had a problem before and still have one.
    pub still: usize,
}

impl<'a> PageChecker<'a> {
    pub fn new(input: &'a SurveyInput, stores: usize) -> PageChecker<'a> {
        PageChecker {
            input,
            short_lists: input.placement.short_lists(),
            domains: input.domains.numbers(),
            now: input.at,
            leaders: vec![0; stores],
            leading: Vec::new(),
            problems: UnhealthyRegions::default(),
            undated: Vec::new(),
            still: 0,
        }
    }

    /// Checks a page. `before` is the data of the earlier page with the same number. The totals are computed
    /// again only if the page has other Regions.
    pub fn page(
        &mut self,
        batch: &RegionBatch<'_>,
        unhealthy: &[(RegionId, Arc<UnhealthyPeers>)],
        before: Option<&PageSum>,
    ) -> PageSum {
        self.problems.clear();
        self.undated.clear();
        self.still = 0;

        let mut regions = 0;
        let mut holes = 0;
        let mut ids_hash = 0_u64;
        let mut crowded = 0;
        let mut survives = 0;
        let mut fragile = 0;
        let mut from = 0;
        let placement = &self.input.placement;
        for (entry, list) in batch.entries().zip(batch.rule_lists(placement.rules())) {
            let Some(region) = entry else {
                holes += 1;
                continue;
            };
            regions += 1;
            ids_hash = (ids_hash ^ region.id().0).wrapping_mul(HASH_FACTOR).rotate_left(23);
            self.count_leader(region.leader_slot());

            crowded += u16::from(placement.is_crowded(&region, list));
            let level = self.domains.widest_survived(&region);
            survives = level.max(survives);
            fragile += u16::from(self.domains.is_fragile(level));

            let unhealthy_peers = unhealthy_peers_of(unhealthy, region.id());
            let fit = placement.fit_if_unhealthy(&region, list, unhealthy_peers);
            let lacks_stores = || self.short_lists.get(list.index()) == Some(&true);
            let classified = fit.and_then(|fit| classify(&fit, region.epoch().conf_ver, lacks_stores));
            let Some(classified) = classified else { continue };

            let mut problem = ProblemDetails::new(&classified, self.now);
            match before.and_then(|before| before.problems.known_of(region.id(), &mut from)) {
                Some(known) => {
                    known.date(&mut problem);
                    self.still += 1;
                }
                None => self.undated.push(self.problems.len()),
            }
            self.problems.push(
                region.id(),
                region.position(),
                region.counters(Counters::weight_kib),
                problem,
            );
        }

        let mut sum = PageSum {
            version: batch.page_version(),
            unhealthy_hash: hash_of(unhealthy),
            ids_hash,
            regions,
            holes,
            crowded,
            survives,
            fragile,
            leaders: self.take_leaders(),
            totals: Totals::default(),
            problems: self.problems.exact(),
            silent: before.map_or_else(Silent::default, |before| before.silent.clone()),
        };
        match before.filter(|before| (before.ids_hash, before.regions) == (ids_hash, regions)) {
            Some(before) => sum.totals = before.totals,
            None => self.count(&mut sum, batch),
        }
        sum
    }

    /// Reads the counters of the page's Regions, and computes the totals and the silent Regions.
    pub fn count(&self, sum: &mut PageSum, batch: &RegionBatch<'_>) {
        sum.totals = Totals::default();
        batch.regions().for_each(|region| sum.totals.add(&region.counters(Totals::of)));
        sum.silent = Silent::of(batch, &sum.problems, &self.input.placement, &sum.silent, self.now);
    }

    fn count_leader(&mut self, leader: Option<StoreSlot>) {
        let Some(leader) = leader else { return };
        let place = usize::from(leader.0);
        if place >= self.leaders.len() {
            // The store was added a moment ago.
            self.leaders.resize(place + 1, 0);
        }
        let count = &mut self.leaders[place];
        if *count == 0 {
            self.leading.push(leader);
        }
        *count += 1;
    }

    fn take_leaders(&mut self) -> Box<[(StoreSlot, u16)]> {
        let leaders = &mut self.leaders;
        self.leading.drain(..).map(|slot| (slot, std::mem::take(&mut leaders[usize::from(slot.0)]))).collect()
    }
}

impl PageSum {
    pub fn has_unhealthy(&self, unhealthy: &[(RegionId, Arc<UnhealthyPeers>)]) -> bool {
        self.unhealthy_hash == hash_of(unhealthy)
    }

    /// True when the page has Regions with problems, or holes.
    pub fn has_problems(&self) -> bool {
        !self.problems.is_empty() || self.holes > 0
    }
}

fn unhealthy_peers_of(
    unhealthy: &[(RegionId, Arc<UnhealthyPeers>)],
    id: RegionId,
) -> Option<&UnhealthyPeers> {
    if unhealthy.is_empty() {
        return None;
    }
    unhealthy.binary_search_by_key(&id, |(id, _)| *id).ok().map(|place| unhealthy[place].1.as_ref())
}

/// The prime of FNV-1a, here used on whole words. These hashes are only compared with each other.
const HASH_FACTOR: u64 = 0x0000_0100_0000_01b3;

/// Hash of the peers that are down or pending. The duration is left out, because it does not matter here.
fn hash_of(unhealthy: &[(RegionId, Arc<UnhealthyPeers>)]) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    let mut take = |word: u64| hash = (hash ^ word).wrapping_mul(HASH_FACTOR).rotate_left(23);
    for (id, unhealthy_peers) in unhealthy {
        take(id.0);
        unhealthy_peers.down.iter().for_each(|down| take(down.peer.0 << 1));
        take(u64::MAX);
        unhealthy_peers.pending.iter().for_each(|peer| take(peer.0 << 1 | 1));
    }
    hash
}
