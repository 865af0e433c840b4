use api::{
    Check, Code, Health, Reason, Step, Subject, Why, WhyLimit, WhyLoad, WhyOperator, WhyRegion, WhyStore,
};
use input::number_text::{bytes, count, duration};
use scheduler::{
    BrokenLink, Drain, LimitState, LoadVerdict, MergeObstacle, NodeState, OperatorView, PeerFit, PeerRole,
    PeerState, Planner, REGION_SILENT_MS, Refusal, RegionExplanation, RegionFit, RegionId, RegionView,
    StoreExplanation, StoreHealth, StoreId, StoreProblem, StoreStatus, SurveyStore, Time, Unconfirmed,
    Voters, leaderless_ms,
};

use super::broken_links;
use super::failed_tombstones::FailedTombstone;
use super::reason::{reason, remedies};
use super::steps;

pub mod balance;
pub mod load;
pub mod not_store;
mod peer;
mod place;
pub mod stores;
#[cfg(test)]
mod tests;

/// The planner's data about a Region at one moment.
#[derive(Debug)]
pub struct RegionFacts {
    now: Time,
    explanation: RegionExplanation,
    fit: RegionFit,
    merge_obstacles: Vec<MergeObstacle>,
    /// Those between the stores of its replicas.
    broken_links: Vec<BrokenLink>,
    max_store_down_ms: u64,
}

/// The planner's data about a store at one moment.
#[derive(Debug)]
pub struct StoreFacts {
    now: Time,
    explanation: StoreExplanation,
    surveyed: SurveyStore,
    drain: Option<Drain>,
    load: Option<WhyLoad>,
    max_store_down_ms: u64,
}

impl RegionFacts {
    /// Reads the planner. Runs on the owner's thread. Returns `None` if the Region is unknown.
    pub fn ask(planner: &Planner, now: Time, region: &RegionView) -> Option<RegionFacts> {
        let explanation = planner.explain_region(now, region.meta.id)?;
        let has_peer = |store| region.meta.peers.iter().any(|peer| peer.store == store);
        let is_own = |link: &BrokenLink| has_peer(link.from) && has_peer(link.to);
        Some(RegionFacts {
            broken_links: planner.serving(now).broken_links().filter(is_own).collect(),
            now,
            explanation,
            fit: planner.region_fit(now, region),
            merge_obstacles: planner.merge_obstacles(now, region.meta.id),
            max_store_down_ms: planner.config().max_store_down_time_ms,
        })
    }
}

impl StoreFacts {
    /// Reads the planner. Runs on the owner's thread. Returns `None` if the store is unknown.
    pub fn ask(planner: &Planner, now: Time, store: StoreId) -> Option<StoreFacts> {
        Some(StoreFacts {
            now,
            explanation: planner.explain_store(now, store)?,
            surveyed: planner.survey_store(now, store)?,
            drain: planner.drain_of(now, store),
            load: load::of_store(planner, store),
            max_store_down_ms: planner.config().max_store_down_time_ms,
        })
    }
}

/// Converts the planner's times to wall time.
#[derive(Clone, Copy)]
struct Clock {
    now: Time,
    wall_ms: u64,
}

impl Clock {
    fn ms(self, at: Time) -> u64 {
        (self.wall_ms + at.ms_since(self.now)).saturating_sub(self.now.ms_since(at))
    }
}

/// Explains the state of a Region. `wall_ms` is the current wall time, in ms since 1970.
pub fn region(facts: RegionFacts, view: &RegionView, wall_ms: u64) -> Why {
    let RegionFacts { now, explanation, fit, merge_obstacles, broken_links, max_store_down_ms } = facts;
    let clock = Clock { now, wall_ms };
    let id = view.meta.id;

    let lost = Some(fit.voters()).filter(|voters| !voters.has_majority);
    // Without a majority it is clear why no leader reports the Region.
    let leader = fit.peers().iter().find(|p| p.health.leads).filter(|_| lost.is_none());
    let silent_ms = leader.and_then(|leader| leaderless_ms(view.last_heartbeat, &leader.health.store, now));
    let unhealthy = |p: &&PeerFit| p.health.state() != PeerState::Healthy;
    let healthy = explanation.is_healthy
        && silent_ms.is_none()
        && broken_links.is_empty()
        && !fit.peers().iter().any(|p| unhealthy(&p));

    let mut lines: Vec<Reason> = silent_ms.map(silent_line).into_iter().collect();
    lines.extend(
        broken_links.iter().map(|it| Reason { text: broken_links::describe(it), ..Reason::default() }),
    );
    let replacement = replacement(lost.as_ref(), max_store_down_ms);
    lines.extend(fit.peers().iter().filter_map(|p| peer::line(p, now, &replacement)));

    let mut next: Vec<Step> =
        fit.peers().iter().filter(unhealthy).map(|p| Step::why_store(p.peer.store)).collect();
    // Without a majority the planner's reasons do not matter.
    if lost.is_none() {
        lines.extend(refusals_to_show(&explanation.now).iter().map(reason));
        next.extend(remedies(&explanation.now));
    }

    if let Some(line) =
        load::region_line(&explanation.levels).filter(|_| explanation.is_hot && lost.is_none())
    {
        lines.push(line);
        next.push(Step::why_store(view.leader.store));
    }
    // A repair or another operator comes before any merge.
    if healthy && explanation.operator.is_none() {
        lines.extend(merge_obstacles.iter().filter_map(|obstacle| merge_line(obstacle, &explanation.now)));
    }

    let voters = view.meta.peers.iter().filter(|p| p.role == PeerRole::Voter).count();
    let summary = match (&lost, silent_ms) {
        (Some(lost), _) => without_majority(id, &fit, lost),
        (None, Some(ms)) => without_leader(view, ms),
        (None, None) if !broken_links.is_empty() => {
            format!("region {id} has replicas that cannot reach each other")
        }
        (None, None) => region_summary(id, &explanation, healthy, voters, fit.wanted),
    };
    let why = Why {
        as_of_ms: wall_ms,
        subject: Subject::Region(id.0),
        summary,
        healthy,
        may_take: None,
        lines,
        kept: kept(&explanation, clock),
        events: Vec::new(),
        next: Vec::new(),
        steps: Vec::new(),
        region: Some(why_region(view, &fit, lost.is_none(), clock)),
        store: None,
        operator: explanation.operator.as_ref().map(|operator| why_operator(operator, clock)),
    };
    with_steps(why, next)
}

fn why_region(view: &RegionView, fit: &RegionFit, available: bool, clock: Clock) -> WhyRegion {
    WhyRegion {
        id: view.meta.id.0,
        start_hex: hex::encode_upper(&view.meta.start_key),
        end_hex: hex::encode_upper(&view.meta.end_key),
        keys_text: String::new(),
        load: None,
        conf_ver: view.meta.epoch.conf_ver,
        version: view.meta.epoch.version,
        leader: Some(view.leader.store.0).filter(|store| *store != 0),
        available,
        wanted: fit.wanted as u64,
        open: fit.missing as u64,
        peers: fit.peers().iter().map(|p| peer::why(p, fit, clock.now)).collect(),
        bytes: view.size_bytes,
        keys: view.keys,
        heard_ms: clock.ms(view.last_heartbeat),
    }
}

/// If the locations that a rule allows are too few, a line for each store adds nothing.
fn refusals_to_show(refusals: &[Refusal]) -> &[Refusal] {
    let is_about_the_rule =
        |refusal: &&Refusal| matches!(refusal, Refusal::TooFewStores(it) if it.isolation_level.is_some());
    refusals.iter().find(is_about_the_rule).map_or(refusals, std::slice::from_ref)
}

const DOES_NOT_MERGE: &str = "the region is small, but does not merge";

/// Says why a small Region does not merge. `None` if the reason is among `listed` already.
fn merge_line(obstacle: &MergeObstacle, listed: &[Refusal]) -> Option<Reason> {
    let text = format!("{DOES_NOT_MERGE}: {obstacle}");
    match obstacle {
        MergeObstacle::Refused(refusal) if listed.contains(refusal) => None,
        MergeObstacle::Refused(refusal) => Some(Reason { text, ..reason(refusal) }),
        _ => Some(Reason { text, ..Reason::default() }),
    }
}

fn silent_line(silent_ms: u64) -> Reason {
    Reason {
        text: format!(
            "no leader has reported the region for {}, and the store that led it has since restarted or disappeared",
            duration(silent_ms)
        ),
        number: Some(silent_ms / 1_000),
        limit: Some(REGION_SILENT_MS / 1_000),
        ..Reason::default()
    }
}

/// The summary for a Region that no leader reports, although a majority of its voters runs.
fn without_leader(view: &RegionView, silent_ms: u64) -> String {
    let voters = view.meta.peers.iter().filter(|p| p.role != PeerRole::Learner);
    let stores: Vec<String> = voters.map(|p| p.store.to_string()).collect();
    format!(
        "region {} has not been reported by a leader for {} and may have none; see the logs of its stores ({})",
        view.meta.id,
        duration(silent_ms),
        stores.join(", ")
    )
}

/// The summary for a Region without a majority. Only stores that come back can help.
fn without_majority(id: RegionId, fit: &RegionFit, lost: &Voters) -> String {
    let may_come_back = |p: &&PeerFit| {
        let silent = [StoreProblem::Disconnected, StoreProblem::Down, StoreProblem::Unregistered]
            .map(PeerState::StoreLost);
        p.peer.role != PeerRole::Learner && silent.contains(&p.health.state())
    };
    let back: Vec<String> =
        fit.peers().iter().filter(may_come_back).map(|p| p.peer.store.to_string()).collect();
    let is = if lost.living == 1 { "is" } else { "are" };
    let remedy = match back.as_slice() {
        [] => "find out why its replicas cannot reach each other".to_owned(),
        some => bring_back(some, (lost.count / 2 + 1).saturating_sub(lost.living).max(1)),
    };
    format!(
        "region {id} has lost quorum: {} of {} {is} alive, so PD cannot repair it; {remedy}",
        lost.living,
        count(lost.count as u64, "voter")
    )
}

/// Says that `lacking` of these stores must come back.
fn bring_back(stores: &[String], lacking: usize) -> String {
    let or = stores.join(" or ");
    if lacking > stores.len() {
        return format!("only store {} can come back, which is not enough", stores.join(" and "));
    }
    match lacking {
        1 => format!("bring store {or} back, and do not remove it"),
        all if all == stores.len() => {
            format!("bring stores {} back, and remove none of them", stores.join(" and "))
        }
        some => format!("bring {some} of the stores {} back, and remove none of them", stores.join(", ")),
    }
}

/// What happens to a lost replica.
struct Replacement {
    text: String,
    /// The delay in seconds, if the replica is replaced after a fixed time.
    after_s: Option<u64>,
}

impl Replacement {
    fn untimed(text: &str) -> Self {
        Self { text: text.to_owned(), after_s: None }
    }
}

fn replacement(lost: Option<&Voters>, limit_ms: u64) -> Replacement {
    match lost {
        Some(_) => Replacement::untimed("it cannot be replaced without a quorum"),
        None => Replacement {
            text: format!("it is replaced after {}", duration(limit_ms)),
            after_s: Some(limit_ms / 1_000),
        },
    }
}

/// Like all summaries, it leaves the reasons to the lines that follow it.
fn region_summary(
    id: RegionId,
    explanation: &RegionExplanation,
    healthy: bool,
    voters: usize,
    wanted: usize,
) -> String {
    let only_holds =
        |r: &Refusal| matches!(r, Refusal::LabelForbids { .. } | Refusal::RecentlyScattered { .. });
    let operator = explanation.operator.as_ref();
    match operator {
        Some(operator) => {
            let step = (operator.current + 1).min(operator.steps.len());
            let waits = match &operator.waits_for {
                Some(why) if explanation.now.contains(why) => "; it is waiting".to_owned(),
                Some(why) => format!("; it is waiting: {why}"),
                None => String::new(),
            };
            let (cause, steps) = (operator.cause, operator.steps.len());
            format!("region {id}: {cause} is under way, step {step} of {steps}{waits}")
        }
        None if healthy && explanation.now.contains(&Refusal::ScatterQueued(id)) => {
            format!("region {id} is healthy: {voters} of {wanted} replicas, and waits to be scattered")
        }
        // A label or a scatter that holds the Region in place does not make it unhealthy. Each has its own
        // line.
        None if healthy && explanation.now.iter().all(only_holds) => {
            format!("region {id} is healthy: {voters} of {wanted} replicas, nothing to do")
        }
        None if healthy => {
            format!(
                "region {id} is healthy: {voters} of {wanted} replicas. One will move to a better location"
            )
        }
        None if explanation.is_healthy => {
            format!("region {id} has an unhealthy replica, but a repair is not due yet")
        }
        None if explanation.now.is_empty() => {
            format!("region {id} needs a repair and is waiting for its turn")
        }
        None => format!("region {id} needs a repair, but it cannot start"),
    }
}

/// The checks of the health status that a store causes. `why` repeats them, because `status` sends people to
/// `why`, which must not say less.
pub fn caused_by(health: Health, store: u64) -> Vec<Check> {
    let subject = Subject::Store(store);
    let is_caused = |check: &Check| {
        let cause = check.cause.as_ref().and_then(|cause| cause.subject.as_ref());
        // `why` has more details about checks of the store itself.
        !check.subjects.contains(&subject) && (cause == Some(&subject) || check.stores.contains(&store))
    };
    health.checks.into_iter().filter(is_caused).collect()
}

/// Explains the state of a store, and why it gets no replicas or keeps the ones it has. `caused` are the
/// checks that the store causes.
pub fn store(
    facts: StoreFacts,
    without_tombstone: Option<&FailedTombstone>,
    caused: &[Check],
    wall_ms: u64,
) -> Why {
    let StoreFacts { now, explanation, surveyed, drain, load, max_store_down_ms } = facts;
    let clock = Clock { now, wall_ms };
    let summary = explanation.summary;
    let id = summary.store;
    let problem = surveyed.status.health.problem();

    let mut lines = Vec::new();
    // The status knows whether and when the replicas can be replaced.
    let outlook = caused.iter().find_map(|check| check.outlook.as_deref());
    lines.extend(
        problem.map(|problem| problem_line(id, problem, &surveyed.status, outlook, now, max_store_down_ms)),
    );
    lines.extend(caused.iter().map(|check| Reason { text: check.summary.clone(), ..Reason::default() }));
    // A Region without a majority cannot move, so its replica stays on this store.
    let is_stuck = caused.iter().any(|check| check.code == Code::RegionNoQuorum);
    lines.extend(drain.as_ref().filter(|drain| !is_stuck || drain.stopped.is_some()).map(drain_line));
    lines.extend(without_tombstone.map(|without_tombstone| without_tombstone.reason(wall_ms)));
    add_refusal_lines(&mut lines, &explanation, problem.is_some(), drain.is_some());
    let exclusion = explanation.exclusion.as_ref().filter(|_| explanation.refuses_peers.is_empty());
    lines.extend(exclusion.map(reason));
    lines.extend(load::store_line(&explanation.levels, &explanation.verdict));
    // The whole response is about this store, so its lines need no link to it.
    for line in lines.iter_mut().filter(|line| line.subject == Some(Subject::Store(id.0))) {
        line.subject = None;
    }

    let stuck = without_tombstone.is_some() || drain.as_ref().is_some_and(|d| d.stopped.is_some());
    // A store that a label reserves for placement rules is in order.
    let is_meant = |refusal: &Refusal| matches!(refusal, Refusal::Exclusive { .. } | Refusal::SpecialUse(_));
    let healthy =
        problem.is_none() && !stuck && explanation.refuses_peers.iter().all(is_meant) && caused.is_empty();
    let next = store_commands(&explanation, drain.as_ref(), caused);

    let why = Why {
        as_of_ms: wall_ms,
        subject: Subject::Store(id.0),
        summary: store_summary(&explanation, &surveyed, drain.as_ref(), without_tombstone, is_stuck),
        healthy,
        may_take: None,
        lines,
        kept: explanation.kept.iter().map(|noted| noted_reason(noted, clock)).collect(),
        events: Vec::new(),
        next: Vec::new(),
        steps: Vec::new(),
        region: None,
        store: Some(WhyStore {
            id: id.0,
            node_state: node_state(summary.node_state).to_owned(),
            liveness: liveness(surveyed.status.health).to_owned(),
            leaders: summary.leader_count,
            regions: summary.region_count,
            learners: summary.learner_count,
            pending: summary.pending_count,
            bytes: summary.region_size_bytes,
            target_bytes: explanation.target_size_bytes,
            last_heartbeat_ms: surveyed.status.is_on_record.then(|| clock.ms(surveyed.status.silent_since)),
            limits: explanation.limits.iter().map(limit).collect(),
            load,
        }),
        operator: None,
    };
    with_steps(why, next)
}

/// Says that a store is silent or removed, and what happens to its replicas.
fn problem_line(
    id: StoreId,
    problem: StoreProblem,
    status: &StoreStatus,
    outlook: Option<&str>,
    now: Time,
    max_store_down_ms: u64,
) -> Reason {
    let outlook = outlook.or(status.is_held.then_some("its replicas are kept until its hold ends"));
    let rule = outlook.map_or_else(String::new, |outlook| format!("; {outlook}"));
    let text = match problem {
        // A removed store is not silent, so it has its own text. PD knows each store that it explains.
        StoreProblem::Gone | StoreProblem::Unregistered => format!("store {id} was removed"),
        StoreProblem::Disconnected => {
            format!("store {id} has sent no heartbeat for {}{rule}", silence(status, now))
        }
        StoreProblem::Down => format!("store {id} is down: no heartbeat for {}{rule}", silence(status, now)),
    };

    let silent_ms = now.ms_since(status.silent_since);
    let exists = problem != StoreProblem::Gone;
    Reason {
        text,
        number: exists.then_some(silent_ms),
        limit: exists.then_some(max_store_down_ms),
        subject: Some(Subject::Store(id.0)),
        ..Reason::default()
    }
}

/// Adds the planner's reasons not to move replicas or leaders to or from a store, unless `lines` has them.
fn add_refusal_lines(
    lines: &mut Vec<Reason>,
    explanation: &StoreExplanation,
    has_problem: bool,
    is_draining: bool,
) {
    let refusals = [
        &explanation.refuses_peers,
        &explanation.refuses_leaders,
        &explanation.refuses_balance,
        &explanation.keeps_peers,
        &explanation.keeps_leaders,
    ];
    for refusal in refusals.into_iter().flatten() {
        let line = reason(refusal);
        // A reason that stops all schedulers is listed once.
        let is_reported = lines.iter().any(|reported| {
            reported.text == line.text || reported.kind == line.kind && line.kind.as_deref() == Some("Halted")
        });
        // The silence or removal of the store has its own line.
        let has_own_line = match refusal {
            Refusal::StoreSilent { .. } => has_problem,
            Refusal::StoreLeaves(_) => has_problem || is_draining,
            _ => false,
        };
        if !is_reported && !has_own_line {
            lines.push(line);
        }
    }
}

/// The commands that help with a store: first for the checks that it causes, then for the planner's refusals,
/// then for its drain.
fn store_commands(explanation: &StoreExplanation, drain: Option<&Drain>, caused: &[Check]) -> Vec<Step> {
    let id = explanation.summary.store;
    let own = Step::why_store(id);
    let mut next: Vec<Step> =
        caused.iter().flat_map(|check| &check.steps).filter(|step| **step != own).cloned().collect();

    next.extend(remedies(&explanation.refuses_peers));
    next.extend(remedies(&explanation.refuses_leaders));
    next.extend(remedies(&explanation.refuses_balance));
    next.extend(remedies(&explanation.keeps_leaders));
    next.extend(remedies(explanation.exclusion.as_slice()));
    if let LoadVerdict::Waiting(refusal) | LoadVerdict::Blocked(refusal) = &explanation.verdict {
        next.extend(remedies(std::slice::from_ref(refusal)));
    }

    if let Some(stop) = drain.and_then(|drain| drain.stopped.as_ref()) {
        next.extend(stop.regions.iter().take(3).map(Step::why_region));
        next.extend(remedies(std::slice::from_ref(&stop.refusal)));
    } else if let Some((region, refusal)) = drain.and_then(|drain| drain.waits.as_ref()) {
        next.push(Step::why_region(region));
        next.extend(remedies(std::slice::from_ref(refusal)));
    }

    next.push(steps::show_store(id));
    next
}

const fn liveness(health: StoreHealth) -> &'static str {
    match health {
        StoreHealth::Connected | StoreHealth::StreamClosed => "Connected",
        StoreHealth::Disconnected | StoreHealth::Unhealthy => "Disconnected",
        StoreHealth::DownOnRecord | StoreHealth::Down => "Down",
        // A removed store sends no heartbeats.
        StoreHealth::Awaited(_) | StoreHealth::Removed => "Unknown",
    }
}

/// For how long a store has been silent.
fn silence(store: &StoreStatus, now: Time) -> String {
    let at_least = if store.is_on_record { "" } else { "at least " };
    format!("{at_least}{}", duration(now.ms_since(store.silent_since)))
}

fn store_summary(
    explanation: &StoreExplanation,
    surveyed: &SurveyStore,
    drain: Option<&Drain>,
    without_tombstone: Option<&FailedTombstone>,
    is_stuck: bool,
) -> String {
    let summary = explanation.summary;
    let id = summary.store;
    let holds = count(summary.region_count, "replica");
    if without_tombstone.is_some() {
        return format!("the drain of store {id} is stuck although no replica is left");
    }
    if drain.is_some_and(|drain| drain.unconfirmed.is_some()) {
        return format!("no known region has a replica on store {id}, but it is not a tombstone yet");
    }
    if drain.is_some_and(|drain| drain.left == 0) {
        return format!(
            "the drain of store {id} is done: no replica is left, and it becomes a tombstone {WITHOUT_TOMBSTONE}"
        );
    }
    if let Some(drain) = drain {
        let stuck = match &drain.stopped {
            Some(_) => "is stuck",
            None if is_stuck => "is stuck",
            None if drain.is_cause_known => "is in progress",
            None => "has not been assessed yet",
        };
        let left = count(drain.left, "replica");
        return format!("the drain of store {id} {stuck}: {left} ({}) left", bytes(drain.left_bytes));
    }
    if let Some(problem) = surveyed.status.health.problem() {
        return format!("store {id} {} and holds {holds}", problem.words());
    }
    match (explanation.refuses_peers.first(), explanation.target_size_bytes) {
        (Some(_), _) => format!("store {id} holds {holds} and cannot accept more"),
        (None, Some(target)) => {
            let held = bytes(summary.region_size_bytes);
            format!("store {id} holds {holds}, {held} of its target size of {}", bytes(target))
        }
        (None, None) => match &explanation.exclusion {
            Some(_) => format!("store {id} holds {holds}, and balancing gives it none"),
            None => format!("store {id} holds {holds}, and no region's placement rules ask for more on it"),
        },
    }
}

/// Explains the progress of a drain in one line. The summary says how much is left.
fn drain_line(drain: &Drain) -> Reason {
    let own = |text| Reason { text, subject: Some(Subject::Store(drain.store.0)), ..Reason::default() };
    match drain.unconfirmed {
        Some(Unconfirmed::Counts(replicas)) => {
            return own(format!(
                "the store itself still reports {}, so the new leader first waits 90 s for all regions to report",
                count(replicas, "replica")
            ));
        }
        Some(Unconfirmed::Inherited(region)) => {
            return own(format!(
                "the store has not confirmed that it is empty, so the new leader first waits for all regions to report; \
                 region {region} has not"
            ));
        }
        None => {}
    }
    if drain.left == 0 {
        return own(format!("it is empty and becomes a tombstone {WITHOUT_TOMBSTONE}"));
    }
    match (&drain.stopped, &drain.waits) {
        (Some(stop), _) => {
            let looked = count(stop.looked as u64, "region");
            let text = format!("PD examined {looked} and can move none; for example, {}", stop.refusal);
            Reason { text, ..reason(&stop.refusal) }
        }
        (None, Some((region, refusal))) => {
            Reason { text: format!("region {region} is waiting: {refusal}"), ..reason(refusal) }
        }
        (None, None) if !drain.is_cause_known => own(
            "not all stores have reported to the new leader yet; the reason will be known within a minute"
                .to_owned(),
        ),
        (None, None) => {
            own("nothing is blocking it, so its replicas move as fast as the limits allow".to_owned())
        }
    }
}

/// When an empty store becomes a tombstone. Before that, an unknown Region could have a replica on it.
const WITHOUT_TOMBSTONE: &str = "within 10 s once the known regions cover the whole key space";

fn why_operator(operator: &OperatorView, clock: Clock) -> WhyOperator {
    WhyOperator {
        cause: operator.cause.to_string(),
        kind: format!("{:?}", operator.kind).to_lowercase(),
        steps: operator.steps.iter().map(ToString::to_string).collect(),
        step: operator.current as u64,
        created_ms: clock.ms(operator.created),
        waits_for: operator.waits_for.as_ref().map(ToString::to_string),
    }
}

fn limit(limit: &LimitState) -> WhyLimit {
    WhyLimit {
        kind: limit.kind.to_string(),
        rate: limit.available.map_or("unlimited".to_owned(), |_| limit.rate.to_string()),
        available: limit.available,
        refused_1h: limit.refused_1h,
    }
}

fn node_state(state: NodeState) -> &'static str {
    match state {
        NodeState::Preparing => "Preparing",
        NodeState::Serving => "Serving",
        NodeState::Removing => "Removing",
        NodeState::Removed => "Removed",
    }
}

/// Refusals and ended operators, oldest first.
fn kept(explanation: &RegionExplanation, clock: Clock) -> Vec<Reason> {
    let ended = explanation.ended.iter().map(|(at, how)| Reason {
        text: how.clone(),
        at_ms: Some(clock.ms(*at)),
        ..Reason::default()
    });
    let refused = explanation.kept.iter().map(|noted| noted_reason(noted, clock));
    let mut all: Vec<Reason> = ended.chain(refused).collect();
    all.sort_by_key(|reason| reason.at_ms);
    all
}

fn noted_reason(noted: &scheduler::Noted, clock: Clock) -> Reason {
    Reason { at_ms: Some(clock.ms(noted.at)), times: Some(noted.times), ..reason(&noted.refusal) }
}

/// The same response while an unsafe recovery halts scheduling.
pub fn during_recovery(why: Why) -> Why {
    let steps = super::reason::during_recovery(why.steps.clone());
    with_steps(why, steps)
}

fn with_steps(why: Why, steps: Vec<Step>) -> Why {
    let steps = steps::unique(steps);
    Why { next: Step::actions(&steps), steps, ..why }
}
