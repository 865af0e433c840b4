//! The findings of a survey: one for each kind of problem and each cause.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::judge::RegionTrouble;
use super::survey_input::{SurveyInput, SurveyStore};
use super::unhealthy_regions::RegionProblem;
use super::{RepairStop, Survey};
use crate::model::{RegionId, StoreId, StoreTrouble, Time};
use crate::refusal::{Refusal, RefusalKind};

/// At most this many subjects are listed in a finding.
pub const SUBJECTS_MAX: usize = 50;
/// Every move has pending and leftover peers for a while, and crowded Regions are moved apart. They are reported only
/// after this time in ms.
const STAYS_MS: u64 = 10 * 60 * 1000;
/// The parts of a split Region report one after another, so a hole is reported only after this time in ms.
const HOLE_STAYS_MS: u64 = 10_000;

/// The single cause of a Region's problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RegionCause {
    /// A store with a problem.
    Store(StoreId, StoreTrouble),
    /// Leaders cannot reach their peers on this store, although it sends heartbeats.
    PeerDown(StoreId),
    /// Too few stores in service match a placement rule of the Region. [`Finding::reason`] names the rule.
    TooFewStores,
    /// The Region never had more than one voter. Its other replicas were not created yet.
    FirstReplicas,
    /// Scheduling is halted, so no operators are created.
    Halted,
    /// None of the expected stores sends heartbeats. Contains their number, which is at least 2.
    AllStores(u64),
}

/// The kind of a finding. The order is by severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FindingKind {
    /// Regions with a problem.
    Region(RegionTrouble),
    /// Key ranges without a Region.
    Holes,
    /// Regions without heartbeats from a leader, although a majority of their stores is connected.
    RegionSilent,
    /// Stores without heartbeats that no Region suffers from.
    StoreSilent(StoreTrouble),
    /// Stores that report damaged replicas.
    Damaged,
    /// Drains that cannot continue.
    DrainBlocked,
    /// Repairs that cannot continue.
    RepairBlocked,
    /// Too few stores in service match a placement rule, but no Region suffers from this yet. [`Finding::reason`] names
    /// the rule.
    TooFewStores,
    /// Scheduling is halted, so no operators are created.
    Halted,
    /// A user paused repairs.
    RepairsPaused,
    /// The configuration switches the repair of lost replicas off. [`Finding::reason`] names the item.
    RepairsOff,
    /// Users have evicted the leaders of all stores in service, so no leader can move.
    LeadersEvicted,
    /// Stores whose disks are too full for new replicas.
    LowSpace,
    /// Stores that are too slow to get leaders. [`Finding::reason`] has the reason of the first one.
    Slow,
    /// Regions with several voters in one zone, although another zone has room.
    Crowded,
}

/// What a finding is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FindingSubject {
    Region(RegionId),
    Store(StoreId),
    /// A key range: the first key, and the first key after the range.
    Range(Bytes, Bytes),
}

/// One problem with one cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub kind: FindingKind,
    pub cause: Option<RegionCause>,
    /// Other stores that contribute to the problem. It also helps if one of them comes back. At most [`SUBJECTS_MAX`].
    pub also: Vec<StoreId>,
    /// The planner's reason.
    pub reason: Option<Refusal>,
    /// Number of Regions, stores or holes.
    pub count: u64,
    /// Total size of the Regions. None if the finding is not about Regions.
    pub bytes: Option<u64>,
    /// Start of the problem.
    pub since: Option<Time>,
    /// Some of the subjects, at most [`SUBJECTS_MAX`]. Regions are in key order.
    pub subjects: Vec<FindingSubject>,
    /// Two numbers that depend on the kind:
    /// - `LowSpace`: used part and limit of the fullest disk, in per mille.
    /// - `Damaged`: damaged replicas on all these stores, and 0.
    /// - `TooFewStores`: existing and required stores.
    /// - `RepairsPaused`: time until the pause ends in ms, and 0.
    pub numbers: Option<(u64, u64)>,
}

/// How much the planner has learned since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReportProgress {
    /// Known share of the Regions, 0 to 1000.
    pub regions_permille: u16,
    /// Stores that have sent a heartbeat.
    pub stores: u64,
    /// Stores that should send heartbeats.
    pub stores_expected: u64,
}

/// The cluster's part of the health status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterHealth {
    /// Time of the survey.
    pub at: Time,
    /// True while the planner still learns the state of the cluster. Holes, and stores that have never sent a
    /// heartbeat, are not reported then.
    pub learning: bool,
    /// When the planner started.
    pub began: Time,
    /// How much the planner has learned.
    pub heard: ReportProgress,
    pub findings: Vec<Finding>,
}

/// For findings without a start time: when the survey first saw them.
#[derive(Debug, Default)]
pub(super) struct FirstSeen {
    by_what: BTreeMap<What, Time>,
    /// By the first key of each listed hole.
    holes: BTreeMap<Bytes, Time>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum What {
    Drain(StoreId),
    Repair(RefusalKind),
    LowSpace(StoreId),
    Damaged(StoreId),
    Slow(StoreId),
    Halted,
    RepairsOff,
    LeadersEvicted,
    TooFewStores,
    Crowded,
}

impl FirstSeen {
    /// Removes findings that are over, and records the time of new ones.
    pub fn keep(&mut self, input: &SurveyInput, holes: &[(Bytes, Bytes)], has_crowded: bool) {
        let stopped = input.drains.iter().filter(|d| d.stopped.is_some()).map(|d| What::Drain(d.store));
        let repairs = input.repairs.iter().map(|r| What::Repair(r.refusal.kind()));
        let full = input.stores.iter().filter(|s| s.low_space.is_some()).map(|s| What::LowSpace(s.store));
        let damaged = input.stores.iter().filter(|s| s.damaged > 0).map(|s| What::Damaged(s.store));
        let slow = input.stores.iter().filter(|s| s.slow.is_some()).map(|s| What::Slow(s.store));
        let rest = [
            (input.halted, What::Halted),
            (input.repairs_off.is_some(), What::RepairsOff),
            (!input.all_evicted.is_empty(), What::LeadersEvicted),
            (!input.placement.short_rules().is_empty(), What::TooFewStores),
            (has_crowded, What::Crowded),
        ];
        let rest = rest.into_iter().filter(|(is, _)| *is).map(|(_, what)| what);
        let known = std::mem::take(&mut self.by_what);
        let now = input.at;
        let all = stopped.chain(repairs).chain(full).chain(damaged).chain(slow).chain(rest);
        self.by_what = all.map(|what| (what, known.get(&what).copied().unwrap_or(now))).collect();
        let since = |start: &Bytes| self.holes.get(start).copied().unwrap_or(now);
        self.holes = holes.iter().map(|(start, _)| (start.clone(), since(start))).collect();
    }

    fn of(&self, what: What) -> Option<Time> {
        self.by_what.get(&what).copied()
    }
}

/// All problems, the worst first.
pub(super) fn health(survey: &Survey) -> ClusterHealth {
    let input = &survey.input;
    let learning = survey.is_learning();
    let mut findings = regions(survey);
    let oldest_hole = survey.first_seen.holes.values().min().copied();
    if oldest_hole.is_some_and(|since| input.at.ms_since(since) >= HOLE_STAYS_MS) && !learning {
        let range = |(start, end): &(Bytes, Bytes)| FindingSubject::Range(start.clone(), end.clone());
        findings.push(Finding {
            count: survey.hole_count,
            since: oldest_hole,
            subjects: survey.holes.iter().map(range).collect(),
            ..Finding::of(FindingKind::Holes)
        });
    }
    findings.extend(silent_regions(survey));
    let causes = |f: &Finding| f.cause.and_then(RegionCause::store).into_iter().chain(f.also.clone());
    let blamed: Vec<StoreId> = findings.iter().flat_map(causes).collect();
    let all_are_silent = findings.iter().any(|f| matches!(f.cause, Some(RegionCause::AllStores(_))));
    findings.extend(silent_stores(input, &blamed).filter(|_| !all_are_silent));
    findings.extend(blocked_drains(survey));
    let is_reported = |findings: &[Finding], cause| findings.iter().any(|f| f.cause == Some(cause));
    let few_reported = is_reported(&findings, RegionCause::TooFewStores);
    // While Regions suffer from a silent store, a refused repair is reported only if its reason lasts. Missing stores
    // are not reported twice.
    let repairs =
        input.repairs.iter().filter(|stop| !few_reported || stop.refusal.kind() != RefusalKind::NoTarget);
    findings.extend(repairs.map(|stop| blocked_repair(stop, survey)));
    let short_rule = input.placement.short_rules().into_iter().next();
    if let Some(Refusal::TooFewStores(shortage)) = &short_rule
        && !few_reported
        && !learning
        && blamed.is_empty()
        && !all_are_silent
    {
        let (stores, needed) = (shortage.stores, shortage.needed);
        findings.push(Finding {
            count: needed.saturating_sub(stores) as u64,
            since: survey.first_seen.of(What::TooFewStores),
            reason: short_rule,
            numbers: Some((stores as u64, needed as u64)),
            ..Finding::of(FindingKind::TooFewStores)
        });
    }
    if input.halted && !is_reported(&findings, RegionCause::Halted) {
        findings.push(Finding {
            count: 1,
            since: survey.first_seen.of(What::Halted),
            ..Finding::of(FindingKind::Halted)
        });
    }
    if let Some(pause) = input.repairs_paused.filter(|_| !input.halted) {
        findings.push(Finding {
            count: 1,
            since: Some(pause.since),
            numbers: Some((pause.until.ms_since(input.at), 0)),
            ..Finding::of(FindingKind::RepairsPaused)
        });
    }
    // A drain or repair that this stops has already been reported with the same reason.
    let is_known = findings.iter().any(|f| f.reason.is_some() && f.reason == input.repairs_off);
    if input.repairs_off.is_some() && !input.halted && !is_known {
        findings.push(Finding {
            count: 1,
            since: survey.first_seen.of(What::RepairsOff),
            reason: input.repairs_off.clone(),
            ..Finding::of(FindingKind::RepairsOff)
        });
    }
    findings.extend(evicted_leaders(survey));
    findings.extend(full_stores(survey));
    findings.extend(damaged_stores(survey));
    findings.extend(slow_stores(survey));
    findings.extend(crowded_regions(survey));
    findings.sort_by_key(|f| f.kind);
    ClusterHealth { at: input.at, learning, began: input.began, heard: heard(survey), findings }
}

impl Finding {
    fn of(kind: FindingKind) -> Finding {
        Finding {
            kind,
            cause: None,
            also: Vec::new(),
            reason: None,
            count: 0,
            bytes: None,
            since: None,
            subjects: Vec::new(),
            numbers: None,
        }
    }
}

impl RegionCause {
    /// The store that causes the problem, if there is one.
    #[must_use]
    pub const fn store(self) -> Option<StoreId> {
        match self {
            RegionCause::Store(store, _) | RegionCause::PeerDown(store) => Some(store),
            RegionCause::TooFewStores
            | RegionCause::FirstReplicas
            | RegionCause::Halted
            | RegionCause::AllStores(_) => None,
        }
    }
}

/// Regions with problems, one finding per cause. Problems that every move has for a while are reported only if they
/// stay.
fn regions(survey: &Survey) -> Vec<Finding> {
    let (now, all_stores) = (survey.input.at, all_silent(&survey.input));
    let finding_key = |problem: &RegionProblem| finding_key(problem, now, all_stores);
    let mut groups: BTreeMap<FindingKey, Finding> = BTreeMap::new();
    for trouble in survey.pages.iter().map(|page| &page.trouble) {
        let mut names_wanted = false;
        for alike in trouble.alike() {
            let Some(finding_key) = finding_key(&alike.problem) else { continue };
            let finding = groups.entry(finding_key).or_insert_with(|| Finding {
                cause: finding_key.1,
                bytes: Some(0),
                ..Finding::of(FindingKind::Region(finding_key.0))
            });
            let since = alike.problem.since;
            finding.count += alike.count;
            finding.bytes = finding.bytes.map(|bytes| bytes + (alike.kib << 10));
            finding.since = Some(finding.since.map_or(since, |known| known.min(since)));
            names_wanted |= finding.subjects.len() < SUBJECTS_MAX;
            if let Some(also) =
                alike.problem.also.filter(|_| finding_key.1.and_then(RegionCause::store).is_some())
                && finding.also.len() < SUBJECTS_MAX
                && !finding.also.contains(&also)
            {
                finding.also.push(also);
            }
        }
        if !names_wanted {
            continue;
        }
        for (region, problem) in trouble.regions() {
            let finding = finding_key(problem).and_then(|finding_key| groups.get_mut(&finding_key));
            if let Some(finding) = finding.filter(|finding| finding.subjects.len() < SUBJECTS_MAX) {
                finding.subjects.push(FindingSubject::Region(region.region));
            }
        }
    }
    let mut findings: Vec<Finding> = groups.into_values().collect();
    for finding in findings.iter_mut().filter(|f| f.cause == Some(RegionCause::TooFewStores)) {
        finding.reason = short_rule(survey, &finding.subjects);
    }
    findings
}

/// The rule that too few stores match, of the first of these Regions.
fn short_rule(survey: &Survey, regions: &[FindingSubject]) -> Option<Refusal> {
    let placement = &survey.input.placement;
    let region = |subject: &FindingSubject| match subject {
        FindingSubject::Region(region) => survey.reader.get_by_id(*region),
        FindingSubject::Store(_) | FindingSubject::Range(..) => None,
    };
    let of_region = regions.iter().find_map(region).and_then(|r| placement.short_rule_at(&r.meta.start_key));
    // The Regions may have been split or merged since the survey.
    of_region.or_else(|| placement.short_rules().into_iter().next())
}

/// The problem and its cause, as they are reported.
type FindingKey = (RegionTrouble, Option<RegionCause>);

fn finding_key(problem: &RegionProblem, now: Time, all_stores: Option<RegionCause>) -> Option<FindingKey> {
    let stays = now.ms_since(problem.since) >= STAYS_MS;
    let stays_thin = problem.thin_since.is_some_and(|since| now.ms_since(since) >= STAYS_MS);
    let trouble = match problem.trouble? {
        trouble if stays_thin => trouble.min(RegionTrouble::LastReplica),
        trouble => trouble,
    };
    let is_reported = match trouble {
        RegionTrouble::NoQuorum | RegionTrouble::LastReplica | RegionTrouble::Short => true,
        RegionTrouble::Pending | RegionTrouble::Leftover => stays,
    };
    // If all stores are silent, no single store is the cause.
    let cause = all_stores.filter(|_| trouble == RegionTrouble::NoQuorum).or(problem.cause);
    is_reported.then_some((trouble, cause))
}

/// The common cause when all expected stores are silent. With only one store, it is clearer to name that store.
fn all_silent(input: &SurveyInput) -> Option<RegionCause> {
    let stores = input.expected().count() as u64;
    let is_silent = |s: &SurveyStore| s.status.health.trouble().is_some();
    (stores > 1 && input.expected().all(is_silent)).then_some(RegionCause::AllStores(stores))
}

fn silent_regions(survey: &Survey) -> Option<Finding> {
    let mut found: Option<Finding> = None;
    let now = survey.input.at;
    for silent in survey.pages.iter().map(|page| &page.silent).filter(|silent| silent.is_reported(now)) {
        let finding = found.get_or_insert_with(|| Finding {
            bytes: Some(0),
            since: Some(silent.since),
            ..Finding::of(FindingKind::RegionSilent)
        });
        finding.count += silent.regions.len() as u64;
        finding.bytes = finding.bytes.map(|bytes| bytes + (silent.kib << 10));
        finding.since = finding.since.min(Some(silent.since));
        let room = SUBJECTS_MAX - finding.subjects.len();
        finding.subjects.extend(silent.regions.iter().take(room).copied().map(FindingSubject::Region));
    }
    found
}

/// Adds a store to a finding that counts stores.
fn count_store(finding: &mut Finding, store: StoreId, since: Option<Time>) {
    finding.count += 1;
    finding.since = match (finding.since, since) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (known, new) => known.or(new),
    };
    if finding.subjects.len() < SUBJECTS_MAX {
        finding.subjects.push(FindingSubject::Store(store));
    }
}

/// Stores without heartbeats, unless a finding about Regions already names them.
fn silent_stores(input: &SurveyInput, blamed: &[StoreId]) -> impl Iterator<Item = Finding> + use<> {
    let mut kinds: BTreeMap<StoreTrouble, Finding> = BTreeMap::new();
    for store in input.expected().filter(|s| !blamed.contains(&s.store)) {
        let Some(trouble) = store.status.health.trouble() else { continue };
        let finding = kinds.entry(trouble).or_insert_with(|| Finding::of(FindingKind::StoreSilent(trouble)));
        count_store(finding, store.store, Some(store.status.silent_since));
    }
    kinds.into_values()
}

fn evicted_leaders(survey: &Survey) -> Option<Finding> {
    let stores = &survey.input.all_evicted;
    let first = stores.first()?;
    Some(Finding {
        count: stores.len() as u64,
        since: survey.first_seen.of(What::LeadersEvicted),
        reason: Some(Refusal::LeadersEvicted(*first)),
        subjects: stores.iter().take(SUBJECTS_MAX).copied().map(FindingSubject::Store).collect(),
        ..Finding::of(FindingKind::LeadersEvicted)
    })
}

fn full_stores(survey: &Survey) -> Option<Finding> {
    let mut found: Option<Finding> = None;
    for store in &survey.input.stores {
        let Some(numbers) = store.low_space else { continue };
        let finding = found.get_or_insert_with(|| Finding::of(FindingKind::LowSpace));
        count_store(finding, store.store, survey.first_seen.of(What::LowSpace(store.store)));
        finding.numbers = finding.numbers.max(Some(numbers));
    }
    found
}

fn damaged_stores(survey: &Survey) -> Option<Finding> {
    let mut found: Option<Finding> = None;
    for store in survey.input.stores.iter().filter(|store| store.damaged > 0) {
        let finding = found.get_or_insert_with(|| Finding::of(FindingKind::Damaged));
        count_store(finding, store.store, survey.first_seen.of(What::Damaged(store.store)));
        finding.numbers.get_or_insert_default().0 += store.damaged;
    }
    found
}

fn slow_stores(survey: &Survey) -> Option<Finding> {
    let mut found: Option<Finding> = None;
    for store in survey.input.stores.iter().filter(|store| store.slow.is_some()) {
        let first = || Finding { reason: store.slow.clone(), ..Finding::of(FindingKind::Slow) };
        count_store(
            found.get_or_insert_with(first),
            store.store,
            survey.first_seen.of(What::Slow(store.store)),
        );
    }
    found
}

fn crowded_regions(survey: &Survey) -> Option<Finding> {
    let since = survey.first_seen.of(What::Crowded)?;
    let stays = survey.input.at.ms_since(since) >= STAYS_MS;
    let is_off = !survey.input.spreads_replicas;
    stays.then(|| Finding {
        count: survey.crowded_count,
        since: Some(since),
        reason: is_off.then_some(Refusal::SwitchedOff("enable-location-replacement")),
        subjects: survey.crowded.iter().copied().map(FindingSubject::Region).collect(),
        ..Finding::of(FindingKind::Crowded)
    })
}

/// Drains that cannot continue, one finding per reason. It lists the stores first, then Regions on them.
fn blocked_drains(survey: &Survey) -> impl Iterator<Item = Finding> + use<> {
    let mut kinds: BTreeMap<RefusalKind, (Finding, Vec<RegionId>)> = BTreeMap::new();
    for drain in &survey.input.drains {
        let Some(stop) = &drain.stopped else { continue };
        let kind = stop.refusal.kind();
        let (finding, regions) = kinds.entry(kind).or_insert_with(|| {
            let found = Finding {
                bytes: Some(0),
                cause: (kind == RefusalKind::Halted).then_some(RegionCause::Halted),
                reason: Some(stop.refusal.clone()),
                ..Finding::of(FindingKind::DrainBlocked)
            };
            (found, Vec::new())
        });
        count_store(finding, drain.store, survey.first_seen.of(What::Drain(drain.store)));
        // The finding counts the remaining replicas, not the stores.
        finding.count = finding.count - 1 + drain.left;
        finding.bytes = finding.bytes.map(|bytes| bytes + drain.left_bytes);
        regions.extend(&stop.regions);
    }
    kinds.into_values().map(|(mut finding, regions)| {
        let room = SUBJECTS_MAX - finding.subjects.len();
        finding.subjects.extend(regions.into_iter().take(room).map(FindingSubject::Region));
        finding
    })
}

fn blocked_repair(stop: &RepairStop, survey: &Survey) -> Finding {
    let subjects = stop.regions.iter().take(SUBJECTS_MAX).copied().map(FindingSubject::Region);
    // If all examined Regions are refused, assume this for all that wait.
    let all = stop.regions.len() == stop.looked;
    Finding {
        count: if all { stop.waiting } else { stop.regions.len() as u64 },
        cause: (stop.refusal.kind() == RefusalKind::Halted).then_some(RegionCause::Halted),
        reason: Some(stop.refusal.clone()),
        since: survey.first_seen.of(What::Repair(stop.refusal.kind())),
        subjects: subjects.collect(),
        ..Finding::of(FindingKind::RepairBlocked)
    }
}

fn heard(survey: &Survey) -> ReportProgress {
    let input = &survey.input;
    let expected = input.expected().count() as u64;
    let stores = input.expected().filter(|s| s.has_reported).count() as u64;
    ReportProgress { regions_permille: survey.heard_permille, stores, stores_expected: expected }
}

/// The known share of the Regions, 0 to 1000. It is 1000 once every key has a Region.
///
/// Before that, it is the share of all replicas that belong to known Regions. A store without a heartbeat is assumed to
/// have as many replicas as the others. The result is at most the share of stores that have sent a heartbeat, because
/// these may not be typical.
pub(super) fn permille(input: &SurveyInput, is_complete: bool) -> u16 {
    if is_complete {
        return 1000;
    }
    let expected = input.expected().count() as u64;
    let stores = input.expected().filter(|s| s.has_reported).count() as u64;
    let known: u64 = input.expected().map(|s| s.known_replicas).sum();
    let reporting = input.expected().filter(|s| s.has_reported);
    let said: u64 = reporting.map(|s| s.reported_replicas.max(s.known_replicas)).sum();
    let all = said.saturating_mul(expected).checked_div(stores).unwrap_or(0);
    let share = |part: u64, all: u64| part.saturating_mul(1000).checked_div(all).unwrap_or(0);
    // At least one Region is missing.
    let least = share(known, all.max(known)).min(share(stores, expected)).min(999);
    u16::try_from(least).unwrap_or(999)
}
