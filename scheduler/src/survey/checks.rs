//! The health checks that the survey makes.
//!
//! To add one, give it a [`FindingKind`] and look for it in [`health`]. pd-diagnosis gives it its code and
//! its words.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::classify::RegionProblem;
use super::finding::{ClusterHealth, Finding, FindingSubject, RegionCause, SUBJECTS_MAX};
use super::progress::heard;
use super::silent::leader_lost;
use super::survey_input::{SurveyInput, SurveyStore};
use super::unhealthy_regions::{ProblemDetails, SameProblem};
use super::{Outage, RepairStop, Survey, outages, outlook};
use crate::model::{RegionId, StoreId, StoreProblem, Time};
use crate::refusal::{Refusal, RefusalKind};

/// Every move has pending and leftover peers for a while, and crowded Regions are moved apart. They are
/// reported only after this time in ms.
pub(super) const STAYS_MS: u64 = 10 * 60 * 1000;
/// The parts of a split Region report one after another, so a hole is reported only after this time in ms.
const HOLE_STAYS_MS: u64 = 10_000;
/// A rolling restart stops a store soon after evicting its leaders, so an eviction that lasts this long, in
/// ms, may be forgotten.
const EVICTED_STAYS_MS: u64 = 60 * 60 * 1000;

/// The kind of a finding, the most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FindingKind {
    Region(RegionProblem),
    /// Key ranges without a Region.
    Holes,
    /// Regions that no leader reports, although a majority of their stores is connected.
    RegionSilent,
    /// Stores without heartbeats that no finding about Regions names as its cause.
    StoreSilent(StoreProblem),
    /// Stores that report damaged replicas, with the total for all of them.
    Damaged {
        replicas: u64,
    },
    /// Stores whose disks are so full that they reject writes, with the usage of the fullest.
    Full {
        used_per_mille: u64,
    },
    /// Stores that keep failing, with the most failures that one had in the last hour.
    Flapping {
        failures: u64,
    },
    DrainBlocked,
    RepairBlocked,
    /// Too few stores match the placement rule in [`Finding::reason`], but no Region is affected yet.
    TooFewStores {
        in_service: u64,
        needed: u64,
    },
    Halted,
    RepairsPaused {
        left_ms: u64,
    },
    /// The setting in [`Finding::reason`] disables the repair of lost replicas.
    RepairsOff,
    /// Users have evicted the leaders of all stores in service, so no leader can move.
    LeadersEvicted,
    /// Running stores whose leaders have been evicted for a long time.
    LongEvicted,
    /// Stores that are too full for new replicas, with the usage of the fullest disk.
    LowSpace {
        used_per_mille: u64,
        limit_per_mille: u64,
    },
    /// Stores that are too slow to get leaders. [`Finding::reason`] is about the first one.
    Slow,
    /// Stores that get less than their share of the reads, because they could not serve more.
    Saturated,
    /// Regions with several voters in one zone, although another zone has room.
    Crowded,
    /// Regions with a majority in one zone, because `location-labels` does not begin with the zones of the stores.
    ZonesIgnored,
}

/// All problems, the worst first.
///
/// The order of the checks matters, because a check stays silent if an earlier finding already explains its
/// problem.
pub(super) fn health(survey: &Survey) -> ClusterHealth {
    let input = &survey.input;
    let learning = survey.is_learning();

    // Regions and key ranges.
    let findings = regions(survey);
    let outages = outages::find(input, &findings);
    let mut findings = outages::join(findings, &outages);
    findings.extend(holes(survey, learning));
    findings.extend(silent_regions(survey));

    // Silent stores that those findings do not name.
    let blamed = blamed_stores(&findings);
    let all_are_silent = findings.iter().any(|f| matches!(f.cause, Some(RegionCause::AllStores(_))));
    if !all_are_silent {
        findings.extend(unblamed_outages(input, &outages, &blamed));
        findings.extend(silent_stores(input, &outages, &blamed));
    }

    // Drains and repairs that cannot continue. Missing stores are not reported twice.
    findings.extend(blocked_drains(survey));
    let shortage_is_reported = has_cause(&findings, RegionCause::TooFewStores);
    let lacks_quorum = findings.iter().any(|it| it.kind == FindingKind::Region(RegionProblem::NoQuorum));
    findings.extend(blocked_repairs(survey, |kind| match kind {
        RefusalKind::NoTarget => shortage_is_reported,
        RefusalKind::TooFewHealthy => lacks_quorum,
        _ => false,
    }));
    findings.extend(too_few_stores(survey).filter(|_| !shortage_is_reported && !learning));

    // Scheduling that a user has stopped.
    findings.extend(halted(survey, &findings));
    findings.extend(paused_repairs(input));
    findings.extend(disabled_repairs(survey, &findings));
    findings.extend(evicted_leaders(survey).or_else(|| long_evicted(survey)));

    // The remaining checks do not depend on other findings.
    findings.extend(full_stores(survey));
    findings.extend(low_space_stores(survey));
    findings.extend(flapping_stores(survey));
    findings.extend(damaged_stores(survey));
    findings.extend(slow_stores(survey));
    findings.extend(saturated_stores(survey));
    findings.extend(crowded_regions(survey));
    findings.extend(ignored_zones(survey));

    for finding in &mut findings {
        finding.outlook = outlook::of(finding, input);
    }
    findings.sort_by_key(|f| f.kind);
    let survives =
        input.domains.survives(survey.pages.iter().map(|page| page.survives).max().unwrap_or(usize::MAX));
    ClusterHealth {
        at: input.at,
        learning,
        began: input.began,
        heard: heard(survey),
        findings,
        survives,
        labels: input.domains.labels.clone(),
    }
}

/// The stores that the findings name as a cause, or as contributing to one.
fn blamed_stores(findings: &[Finding]) -> Vec<StoreId> {
    let stores = |f: &Finding| f.cause.and_then(RegionCause::store).into_iter().chain(f.also.clone());
    findings.iter().flat_map(stores).collect()
}

fn has_cause(findings: &[Finding], cause: RegionCause) -> bool {
    findings.iter().any(|finding| finding.cause == Some(cause))
}

/// For findings without a start time: when the survey first saw them.
#[derive(Clone, Debug, Default)]
pub(super) struct FirstSeen {
    conditions: BTreeMap<Condition, Time>,
    /// By the first key of each listed hole.
    holes: BTreeMap<Bytes, Time>,
}

/// A problem for which the planner's state has no start time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    DrainBlocked(StoreId),
    RepairBlocked(RefusalKind),
    LowSpace(StoreId),
    Full(StoreId),
    Flapping(StoreId),
    Damaged(StoreId),
    Evicted(StoreId),
    Slow(StoreId),
    Saturated(StoreId),
    Halted,
    RepairsOff,
    LeadersEvicted,
    TooFewStores,
    Crowded,
}

impl FirstSeen {
    /// Removes findings that are over, and records the time of new ones.
    pub fn keep(&mut self, input: &SurveyInput, holes: &[(Bytes, Bytes)], has_crowded: bool) {
        let now = input.at;

        let known = std::mem::take(&mut self.conditions);
        let with_start = |condition: Condition| (condition, known.get(&condition).copied().unwrap_or(now));
        self.conditions = present_conditions(input, has_crowded).map(with_start).collect();

        let since = |start: &Bytes| self.holes.get(start).copied().unwrap_or(now);
        self.holes = holes.iter().map(|(start, _)| (start.clone(), since(start))).collect();
    }

    fn of(&self, condition: Condition) -> Option<Time> {
        self.conditions.get(&condition).copied()
    }
}

fn present_conditions(input: &SurveyInput, has_crowded: bool) -> impl Iterator<Item = Condition> {
    let drains = input.drains.iter().filter(|drain| drain.stopped.is_some());
    let drains = drains.map(|drain| Condition::DrainBlocked(drain.store));
    let repairs = input.repairs.iter().map(|stop| Condition::RepairBlocked(stop.refusal.kind()));

    let of_stores = input.stores.iter().flat_map(|it| {
        [
            it.low_space.is_some().then_some(Condition::LowSpace(it.store)),
            it.full.is_some().then_some(Condition::Full(it.store)),
            it.flaps.is_some().then_some(Condition::Flapping(it.store)),
            (it.damaged > 0).then_some(Condition::Damaged(it.store)),
            it.is_evicted.then_some(Condition::Evicted(it.store)),
            it.slow.is_some().then_some(Condition::Slow(it.store)),
            it.is_saturated.then_some(Condition::Saturated(it.store)),
        ]
    });
    let of_cluster = [
        input.halted.then_some(Condition::Halted),
        input.repairs_off.is_some().then_some(Condition::RepairsOff),
        (!input.all_evicted.is_empty()).then_some(Condition::LeadersEvicted),
        (!input.placement.short_rules().is_empty()).then_some(Condition::TooFewStores),
        has_crowded.then_some(Condition::Crowded),
    ];

    drains.chain(repairs).chain(of_stores.chain(of_cluster).flatten())
}

/// Regions with problems, one finding per cause. Problems that every move has for a while are reported only
/// if they stay.
fn regions(survey: &Survey) -> Vec<Finding> {
    let now = survey.input.at;
    let all_stores = all_silent(&survey.input);
    let key_of = |problem: &ProblemDetails| finding_key(problem, now, all_stores);

    let mut by_key: BTreeMap<FindingKey, Finding> = BTreeMap::new();
    for problems in survey.pages.iter().map(|page| &page.problems) {
        let mut needs_subjects = false;
        for group in problems.groups() {
            let Some(key) = key_of(&group.problem) else { continue };
            let finding = by_key.entry(key).or_insert_with(|| Finding {
                cause: key.cause,
                bytes: Some(0),
                ..Finding::of(FindingKind::Region(key.problem))
            });
            count_regions(finding, group);
            needs_subjects |= finding.subjects.len() < SUBJECTS_MAX;
        }

        // Single Regions are read only while a finding has room to name them.
        if !needs_subjects {
            continue;
        }
        for (region, problem) in problems.regions() {
            let finding = key_of(problem).and_then(|key| by_key.get_mut(&key));
            if let Some(finding) = finding.filter(|finding| finding.subjects.len() < SUBJECTS_MAX) {
                finding.subjects.push(FindingSubject::Region(region.region));
            }
        }
    }

    let mut findings: Vec<Finding> = by_key.into_values().collect();
    for finding in findings.iter_mut().filter(|f| f.cause == Some(RegionCause::TooFewStores)) {
        finding.reason = short_rule(survey, &finding.subjects);
    }
    findings
}

/// Adds a group of Regions to a finding that counts Regions.
fn count_regions(finding: &mut Finding, group: &SameProblem) {
    let since = group.problem.since;
    finding.count += group.count;
    finding.bytes = finding.bytes.map(|bytes| bytes + (group.kib << 10));
    finding.since = Some(finding.since.map_or(since, |known| known.min(since)));

    if let Some(contributor) = group.problem.also
        && finding.cause.and_then(RegionCause::store).is_some()
        && finding.also.len() < SUBJECTS_MAX
        && !finding.also.contains(&contributor)
    {
        finding.also.push(contributor);
    }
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FindingKey {
    problem: RegionProblem,
    cause: Option<RegionCause>,
}

fn finding_key(problem: &ProblemDetails, now: Time, all_stores: Option<RegionCause>) -> Option<FindingKey> {
    let stays = now.ms_since(problem.since) >= STAYS_MS;
    let stays_thin = problem.thin_since.is_some_and(|since| now.ms_since(since) >= STAYS_MS);
    let worst = match problem.worst? {
        worst if stays_thin => worst.min(RegionProblem::LastReplica),
        worst => worst,
    };
    let is_reported = match worst {
        RegionProblem::NoQuorum | RegionProblem::LastReplica | RegionProblem::Short => true,
        RegionProblem::Pending | RegionProblem::Leftover => stays,
    };

    // If all stores are silent, no single store is the cause.
    let cause = all_stores.filter(|_| worst == RegionProblem::NoQuorum).or(problem.cause);
    is_reported.then_some(FindingKey { problem: worst, cause })
}

/// The common cause when all expected stores are silent. With only one store, it is clearer to name that
/// store.
fn all_silent(input: &SurveyInput) -> Option<RegionCause> {
    let stores = input.expected().count() as u64;
    let is_silent = |s: &SurveyStore| s.status.health.problem().is_some();
    (stores > 1 && input.expected().all(is_silent)).then_some(RegionCause::AllStores(stores))
}

fn holes(survey: &Survey, learning: bool) -> Option<Finding> {
    let since = survey.first_seen.holes.values().min().copied()?;
    let stays = survey.input.at.ms_since(since) >= HOLE_STAYS_MS;
    let range = |(start, end): &(Bytes, Bytes)| FindingSubject::Range(start.clone(), end.clone());
    (stays && !learning).then(|| Finding {
        count: survey.hole_count,
        since: Some(since),
        subjects: survey.holes.iter().map(range).collect(),
        ..Finding::of(FindingKind::Holes)
    })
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
        if finding.reason.is_none() {
            let status = |id| survey.input.stores.iter().find(|it| it.store == id).map(|it| it.status);
            let first = silent.regions.first().and_then(|region| survey.reader.get_by_id(*region));
            finding.reason = first.map(|region| leader_lost(&region, status, now));
        }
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
    finding.subjects.push(FindingSubject::Store(store));
}

/// Stores that have failed together, unless a finding about Regions already names one of them.
fn unblamed_outages(
    input: &SurveyInput,
    outages: &[Outage],
    blamed: &[StoreId],
) -> impl Iterator<Item = Finding> {
    let is_unblamed = move |outage: &&Outage| !outage.stores.iter().any(|store| blamed.contains(store));
    outages.iter().filter(is_unblamed).map(move |outage| outages::of_stores(input, outage))
}

/// Stores without heartbeats, unless an outage or a finding about Regions already names them.
fn silent_stores(
    input: &SurveyInput,
    outages: &[Outage],
    blamed: &[StoreId],
) -> impl Iterator<Item = Finding> + use<> {
    let named: Vec<StoreId> =
        outages.iter().flat_map(|outage| &outage.stores).chain(blamed).copied().collect();

    let mut kinds: BTreeMap<StoreProblem, Finding> = BTreeMap::new();
    for store in input.expected().filter(|s| !named.contains(&s.store)) {
        let Some(problem) = store.status.health.problem() else { continue };
        let finding = kinds.entry(problem).or_insert_with(|| Finding::of(FindingKind::StoreSilent(problem)));
        count_store(finding, store.store, Some(store.status.silent_since));
    }
    kinds.into_values()
}

/// A rule that too few stores would match even if the silent ones returned.
fn too_few_stores(survey: &Survey) -> Option<Finding> {
    let input = &survey.input;
    let reason = input.placement.short_rules().into_iter().next();
    let Some(Refusal::TooFewStores(shortage)) = &reason else { return None };
    let silent = input.expected().filter(|store| store.status.health.problem().is_some()).count();
    if shortage.stores + silent >= shortage.needed {
        return None;
    }

    let in_service = shortage.stores as u64;
    let needed = shortage.needed as u64;
    Some(Finding {
        count: needed.saturating_sub(in_service),
        since: survey.first_seen.of(Condition::TooFewStores),
        reason,
        ..Finding::of(FindingKind::TooFewStores { in_service, needed })
    })
}

fn halted(survey: &Survey, reported: &[Finding]) -> Option<Finding> {
    (survey.input.halted && !has_cause(reported, RegionCause::Halted)).then(|| Finding {
        count: 1,
        since: survey.first_seen.of(Condition::Halted),
        ..Finding::of(FindingKind::Halted)
    })
}

fn paused_repairs(input: &SurveyInput) -> Option<Finding> {
    let pause = input.repairs_paused.filter(|_| !input.halted)?;
    Some(Finding {
        count: 1,
        since: Some(pause.since),
        ..Finding::of(FindingKind::RepairsPaused { left_ms: pause.until.ms_since(input.at) })
    })
}

fn disabled_repairs(survey: &Survey, reported: &[Finding]) -> Option<Finding> {
    let input = &survey.input;
    // A drain or repair that this stops has already been reported with the same reason.
    let is_known = reported.iter().any(|f| f.reason.is_some() && f.reason == input.repairs_off);
    (input.repairs_off.is_some() && !input.halted && !is_known).then(|| Finding {
        count: 1,
        since: survey.first_seen.of(Condition::RepairsOff),
        reason: input.repairs_off.clone(),
        ..Finding::of(FindingKind::RepairsOff)
    })
}

fn evicted_leaders(survey: &Survey) -> Option<Finding> {
    let stores = &survey.input.all_evicted;
    let first = stores.first()?;
    Some(Finding {
        count: stores.len() as u64,
        since: survey.first_seen.of(Condition::LeadersEvicted),
        reason: Some(Refusal::LeadersEvicted(*first)),
        subjects: stores.iter().copied().map(FindingSubject::Store).collect(),
        ..Finding::of(FindingKind::LeadersEvicted)
    })
}

fn long_evicted(survey: &Survey) -> Option<Finding> {
    let mut finding = Finding::of(FindingKind::LongEvicted);
    for store in survey.input.stores.iter().map(|it| it.store) {
        let since = survey.first_seen.of(Condition::Evicted(store));
        if since.is_some_and(|since| survey.input.at.ms_since(since) >= EVICTED_STAYS_MS) {
            finding.reason.get_or_insert(Refusal::LeadersEvicted(store));
            count_store(&mut finding, store, since);
        }
    }
    (finding.count > 0).then_some(finding)
}

/// One finding for all stores that have a problem.
fn of_stores(
    survey: &Survey,
    kind: FindingKind,
    has_it: fn(&SurveyStore) -> bool,
    condition: fn(StoreId) -> Condition,
) -> Finding {
    let mut finding = Finding::of(kind);
    for store in survey.input.stores.iter().filter(|store| has_it(store)) {
        count_store(&mut finding, store.store, survey.first_seen.of(condition(store.store)));
    }
    finding
}

fn full_stores(survey: &Survey) -> Option<Finding> {
    let used_per_mille = survey.input.stores.iter().filter_map(|store| store.full).max()?;
    Some(of_stores(
        survey,
        FindingKind::Full { used_per_mille },
        |store| store.full.is_some(),
        Condition::Full,
    ))
}

fn low_space_stores(survey: &Survey) -> Option<Finding> {
    let is_low = |store: &SurveyStore| store.low_space.is_some() && store.full.is_none();
    let low = survey.input.stores.iter().filter(|store| is_low(store));
    let (used_per_mille, limit_per_mille) = low.filter_map(|store| store.low_space).max()?;
    let kind = FindingKind::LowSpace { used_per_mille, limit_per_mille };
    Some(of_stores(survey, kind, is_low, Condition::LowSpace))
}

fn flapping_stores(survey: &Survey) -> Option<Finding> {
    let failures = survey.input.stores.iter().filter_map(|store| store.flaps).max()?;
    Some(of_stores(
        survey,
        FindingKind::Flapping { failures },
        |store| store.flaps.is_some(),
        Condition::Flapping,
    ))
}

fn damaged_stores(survey: &Survey) -> Option<Finding> {
    let replicas = survey.input.stores.iter().map(|store| store.damaged).sum();
    let kind = FindingKind::Damaged { replicas };
    (replicas > 0).then(|| of_stores(survey, kind, |store| store.damaged > 0, Condition::Damaged))
}

fn slow_stores(survey: &Survey) -> Option<Finding> {
    let reason = Some(survey.input.stores.iter().find_map(|store| store.slow.clone())?);
    Some(Finding {
        reason,
        ..of_stores(survey, FindingKind::Slow, |store| store.slow.is_some(), Condition::Slow)
    })
}

fn saturated_stores(survey: &Survey) -> Option<Finding> {
    let is_saturated = |store: &SurveyStore| store.is_saturated;
    let has_any = survey.input.stores.iter().any(is_saturated);
    has_any.then(|| of_stores(survey, FindingKind::Saturated, is_saturated, Condition::Saturated))
}

fn crowded_regions(survey: &Survey) -> Option<Finding> {
    let since = survey.first_seen.of(Condition::Crowded)?;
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

fn ignored_zones(survey: &Survey) -> Option<Finding> {
    let count = survey.pages.iter().map(|page| u64::from(page.fragile)).sum();
    let ignores_zones =
        || survey.input.domains.ignores_zones(&survey.input.expected().map(|s| s.store).collect());
    (count > 0 && ignores_zones()).then(|| Finding { count, ..Finding::of(FindingKind::ZonesIgnored) })
}

/// The drains that one kind of refusal blocks.
struct BlockedDrains {
    finding: Finding,
    /// The refused Regions, which become subjects after all stores.
    regions: Vec<RegionId>,
}

/// Drains that cannot continue, one finding per reason. It lists the stores first, then Regions on them.
fn blocked_drains(survey: &Survey) -> impl Iterator<Item = Finding> + use<> {
    let mut kinds: BTreeMap<RefusalKind, BlockedDrains> = BTreeMap::new();
    for drain in &survey.input.drains {
        let Some(stop) = &drain.stopped else { continue };
        let kind = stop.refusal.kind();
        let BlockedDrains { finding, regions } = kinds.entry(kind).or_insert_with(|| {
            let finding = Finding {
                bytes: Some(0),
                cause: (kind == RefusalKind::Halted).then_some(RegionCause::Halted),
                reason: Some(stop.refusal.clone()),
                ..Finding::of(FindingKind::DrainBlocked)
            };
            BlockedDrains { finding, regions: Vec::new() }
        });

        count_store(finding, drain.store, survey.first_seen.of(Condition::DrainBlocked(drain.store)));
        // The finding counts the remaining replicas, not the stores.
        finding.count = finding.count - 1 + drain.left;
        finding.bytes = finding.bytes.map(|bytes| bytes + drain.left_bytes);
        regions.extend(&stop.regions);
    }

    kinds.into_values().map(|BlockedDrains { mut finding, regions }| {
        let room = SUBJECTS_MAX.saturating_sub(finding.subjects.len());
        finding.subjects.extend(regions.into_iter().take(room).map(FindingSubject::Region));
        finding
    })
}

/// Repairs whose refusal lasts, unless another finding already reports that kind of refusal.
fn blocked_repairs(
    survey: &Survey,
    is_reported: impl Fn(RefusalKind) -> bool,
) -> impl Iterator<Item = Finding> {
    let is_new = move |stop: &&RepairStop| !is_reported(stop.refusal.kind());
    survey.input.repairs.iter().filter(is_new).map(move |stop| blocked_repair(stop, survey))
}

fn blocked_repair(stop: &RepairStop, survey: &Survey) -> Finding {
    let subjects = stop.regions.iter().take(SUBJECTS_MAX).copied().map(FindingSubject::Region);
    // If all examined Regions are refused, assume this for all that wait.
    let all = stop.regions.len() == stop.looked;
    Finding {
        count: if all { stop.waiting } else { stop.regions.len() as u64 },
        cause: (stop.refusal.kind() == RefusalKind::Halted).then_some(RegionCause::Halted),
        reason: Some(stop.refusal.clone()),
        since: survey.first_seen.of(Condition::RepairBlocked(stop.refusal.kind())),
        subjects: subjects.collect(),
        ..Finding::of(FindingKind::RepairBlocked)
    }
}
