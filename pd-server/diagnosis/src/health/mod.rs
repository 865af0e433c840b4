//! The health status of the cluster. The web page, `pd-ctl`, metrics and alerts share this one value.
//!
//! `status::health_status` is pure. This file collects its input: a survey of the planner's model, and what
//! this member knows about itself and the others.

mod availability;
mod broken_links;
mod callers;
mod causes;
mod constructors;
mod describe;
mod dr_auto_sync;
pub mod failed_tombstones;
mod filling_stores;
mod findings;
pub mod forecast;
mod garbage;
mod headlines;
mod installation;
mod labels;
mod loss;
mod maintenance;
mod member;
mod member_disks;
pub mod mutes;
mod no_leader;
mod other_members;
mod parts;
mod pauses;
mod quota;
mod reason;
mod rejected_stores;
mod resolved_ts;
mod risky_settings;
pub mod rule_list;
mod schedule_denied;
mod security;
mod status;
mod steps;
mod switch;
mod unreached_stores;
mod untested_stores;
pub mod why;
mod work;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use api::{Check, Code, Health, Mute, RuleList, Severity, Subject};
use failed_tombstones::FailedTombstone;
use input::key_text::Table;
use parking_lot::Mutex;
use parts::{ClusterPart, MemberPart};
pub(crate) use pauses::Pauses;
use pd_cluster::{Cluster, LeaderSession, LeaderSessions};
use pd_kv::keys::Keys;
use pd_kv::term::Term;
use pd_kv::wall_clock::now_ms;
use pd_limits::{Passes, SharedPasses};
use pd_member::pd::Pd;
use pd_records::failed_calls::FailedCalls;
use scheduler::{KeyMap, MapRequest, NodeState, Planner, RegionId, Serving, Survey, SurveyInput};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::warn;
use work::{Speeds, WorkFacts};

use crate::tables::TableNames;

/// Longest age of a survey that several callers share.
const FRESH: Duration = Duration::from_secs(1);
/// Interval of surveys while nobody asks. They make the "since" of a finding correct.
const PAUSE: Duration = Duration::from_secs(5);
/// After a survey, the pause is this many times as long as the survey took. So surveys use at most 1/20 of a
/// core.
const REST: u32 = 20;
/// Longest such pause, because older results are of no use.
const REST_MAX: Duration = Duration::from_secs(10);
/// Longest wait for a new survey. After that, the last one is used.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// A planner that does not respond for this time is reported. A storm of heartbeats ends sooner.
const STUCK_AFTER: Duration = Duration::from_secs(3);
/// A leadership transfer takes less than this, so the status waits that long before it reports no leader.
const TRANSFER_MAX: Duration = Duration::from_secs(1);
/// How often the status looks for the new leader meanwhile.
const TRANSFER_POLL: Duration = Duration::from_millis(20);
/// How often this member checks whether there is a leader.
const LOOK: Duration = Duration::from_millis(250);

/// Computes the health status, and keeps data between two computations. No caller waits for the planner
/// longer than `WAIT_MAX`. One task at a time asks the planner, and all callers read its last result.
pub struct HealthMonitor {
    pub(crate) pd: Arc<Pd>,
    sessions: LeaderSessions,
    tables: TableNames,
    failed_calls: FailedCalls,
    /// When the group lost its leader, in ms since 1970. 0 while there is one.
    no_leader_since_ms: AtomicU64,
    /// True once this member has seen that the cluster is bootstrapped.
    bootstrapped: AtomicBool,
    surveyed: Mutex<Option<Surveyed>>,
    /// When the pending question to the planner was sent. `None` if no question is pending.
    asked: Mutex<Option<Instant>>,
    /// The task that makes the next survey holds this lock.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// The mutes that were read last.
    mutes: Mutex<Vec<Mute>>,
    gc_needs: garbage::GcNeeds,
    maps: SharedPasses<(Term, MapRequest), KeyMapResponse>,
    /// By a part of the rules' names, and their largest number.
    rule_lists: SharedPasses<(Term, String, usize), RuleList>,
    /// The recorder of events keeps them up to date while this member leads.
    pub(crate) pauses: Mutex<Pauses>,
}

/// The survey of one leader term.
struct Surveyed {
    term: Term,
    /// Never changes, so its readers do not delay the next one.
    survey: Arc<Survey>,
    part: ClusterPart,
    speeds: Speeds,
    made: Instant,
    took: Duration,
}

/// A survey with its time and completeness.
struct LastSurvey {
    survey: Arc<Survey>,
    as_of_ms: u64,
    heard_permille: u16,
    is_learning: bool,
}

/// What a survey needs from the owner of the planner.
struct PlannerFacts {
    input: SurveyInput,
    work: WorkFacts,
    serving: Serving,
    /// Has only the fields that do not depend on the survey.
    part: ClusterPart,
}

/// Marks that a question to the planner waits for its response. The mark is removed on drop, however the task
/// ends.
struct PendingResponse<'a>(&'a Mutex<Option<Instant>>);

impl<'a> PendingResponse<'a> {
    fn since_now(asked: &'a Mutex<Option<Instant>>) -> Self {
        *asked.lock() = Some(Instant::now());
        PendingResponse(asked)
    }
}

impl Drop for PendingResponse<'_> {
    fn drop(&mut self) {
        *self.0.lock() = None;
    }
}

/// A key map with its time and completeness.
#[derive(Clone, Debug)]
pub struct KeyMapResponse {
    pub map: Arc<KeyMap>,
    /// Time of the survey, in ms since 1970.
    pub as_of_ms: u64,
    /// Share of the Regions that sent heartbeats, from 0 to 1000.
    pub heard_permille: u16,
}

/// One number for each code, for the metric `pd_health_check{code,severity}`. It is 0 if there is no problem.
/// A problem counts at least 1, because some checks describe a state of the whole cluster and have the count
/// 0.
pub fn counts(health: &Health) -> impl Iterator<Item = (Code, Severity, u64)> + '_ {
    Code::ALL.iter().map(|code| {
        let checks = health.checks.iter().filter(|check| check.code == *code);
        (*code, code.severity(), checks.map(|check| check.count.max(1)).sum())
    })
}

impl HealthMonitor {
    pub fn new(pd: Arc<Pd>, sessions: LeaderSessions, tables: TableNames, failed_calls: FailedCalls) -> Self {
        Self {
            tables,
            failed_calls,
            pd,
            sessions,
            no_leader_since_ms: AtomicU64::default(),
            bootstrapped: AtomicBool::default(),
            surveyed: Mutex::default(),
            asked: Mutex::default(),
            turn: Arc::default(),
            mutes: Mutex::default(),
            gc_needs: garbage::GcNeeds::default(),
            maps: SharedPasses::default(),
            rule_lists: SharedPasses::default(),
            pauses: Mutex::default(),
        }
    }

    /// Computes the health status. The leader includes all that it knows about Regions and stores. Other
    /// members report only their own view. Apart from [`Self::leader_wait`], this takes less than a second,
    /// even if the planner or the disk hangs.
    pub async fn health(self: &Arc<Self>) -> Health {
        let deadline = Instant::now() + self.leader_wait();
        while !self.pd.leadership.has_leader() && Instant::now() < deadline {
            sleep(TRANSFER_POLL).await;
        }
        self.health_within(FRESH).await
    }

    /// Like [`Self::health`], but it causes no survey beyond the regular ones.
    pub(crate) async fn recent_health(self: &Arc<Self>) -> Health {
        self.health_within(PAUSE).await
    }

    async fn health_within(self: &Arc<Self>, age: Duration) -> Health {
        let cluster = async {
            match timeout(WAIT_MAX, self.leading()).await.ok().flatten() {
                Some(session) => (self.cluster(&session, age).await, self.stuck_ms(), session.cluster().ok()),
                None => (None, None, None),
            }
        };
        let ((part, planner_stuck_ms, cluster), member, mutes) =
            tokio::join!(cluster, member::collect(self), self.mutes());
        let holds = maintenance::HoldsInForce {
            all: cluster.as_ref().map(|cluster| cluster.holds_in_force()).unwrap_or_default(),
            now_ms: self.pd.clock.record_ms(),
        };
        let mut health =
            status::health_status(part.as_ref(), &MemberPart { planner_stuck_ms, holds, mutes, ..member });
        if let Some(cluster) = cluster {
            self.name_tables(&cluster, &mut health.checks).await;
        }
        health
    }

    async fn name_tables(&self, cluster: &Cluster, checks: &mut [Check]) {
        let tables_of = |check: &Check| {
            let table = |subject: &Subject| match subject {
                Subject::Region(id) => Table::of(&cluster.regions().get_by_id(RegionId(*id))?.meta.start_key),
                _ => None,
            };
            let tables: BTreeSet<Table> = check.subjects.iter().filter_map(table).collect();
            // The oldest tables are TiDB's own, which say least.
            tables.into_iter().rev().take(Check::TABLES_MAX).map(Table::start_key).collect::<Vec<_>>()
        };
        let keys: Vec<_> = checks.iter().map(tables_of).collect();
        let names = self.tables.of_keys(keys.concat()).await;
        for (check, keys) in checks.iter_mut().zip(keys) {
            check.tables = keys.iter().filter_map(|key| names.table(key)).collect();
            check.all_regions = !keys.is_empty()
                && check.code != Code::DrainBlocked
                && check.count >= cluster.regions().len() as u64;
        }
    }

    /// The newest survey, usually at most `FRESH` old. `None` if this leader term has none yet.
    async fn last_survey(self: &Arc<Self>, session: &Arc<LeaderSession>) -> Option<LastSurvey> {
        self.wait_for_survey(session, FRESH).await;
        let surveyed = self.surveyed.lock();
        let Surveyed { survey, part, .. } = surveyed.as_ref().filter(|s| s.term == session.term)?;
        Some(LastSurvey {
            survey: Arc::clone(survey),
            as_of_ms: part.wall_ms_at,
            heard_permille: part.health.heard.regions_permille,
            is_learning: part.health.learning,
        })
    }

    /// The leader term, if this member may respond as the leader now. Does not wait for that.
    async fn leading(&self) -> Option<Arc<LeaderSession>> {
        self.pd.leadership.check().ok()?;
        self.sessions.serve().await.ok()
    }

    /// Notes when the group loses or gets a leader, and repeats the survey while this member leads. Runs
    /// until `stop` is cancelled.
    pub async fn watch(self: Arc<Self>, stop: CancellationToken) {
        let mut changes = self.pd.leadership.subscribe();
        let mut look = tokio::time::interval(LOOK);
        look.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                _ = look.tick() => {}
                changed = changes.changed() => if changed.is_err() { return },
            }
            let has_leader = self.pd.leadership.has_leader();
            self.note_leader(has_leader, now_ms());
            // Nothing here waits for the planner, so the loss of a leader is noted even while the planner
            // hangs.
            match self.sessions.current() {
                Some(session) => drop(self.begin(&session, PAUSE)),
                None => self.publish(None),
            }
        }
    }

    /// When the group lost its leader, in ms since 1970. `None` while there is one.
    pub fn no_leader_since_ms(&self) -> Option<u64> {
        Some(self.no_leader_since_ms.load(Relaxed)).filter(|since| *since > 0)
    }

    /// For how long a missing leader may still be due to a leadership transfer.
    pub fn leader_wait(&self) -> Duration {
        let missing_ms = self.no_leader_since_ms().map_or(0, |since| now_ms().abs_diff(since));
        TRANSFER_MAX.saturating_sub(Duration::from_millis(missing_ms))
    }

    fn note_leader(&self, has_leader: bool, now_ms: u64) {
        if has_leader {
            self.no_leader_since_ms.store(0, Relaxed);
        } else if self.no_leader_since_ms.load(Relaxed) == 0 {
            self.no_leader_since_ms.store(now_ms.max(1), Relaxed);
        }
    }

    /// For how long a question to the planner has waited, if that is too long.
    fn stuck_ms(&self) -> Option<u64> {
        let waited =
            self.asked.lock().map(|since| since.elapsed()).filter(|waited| *waited >= STUCK_AFTER)?;
        u64::try_from(waited.as_millis()).ok()
    }

    /// The mutes that this member has applied. While its disk does not respond, the ones that were read last.
    async fn mutes(&self) -> Vec<Mute> {
        let cluster_id = self.pd.cluster_id();
        if cluster_id == 0 {
            return Vec::new();
        }
        let key = Keys::new(cluster_id).health_mutes();
        if let Ok(found) = self.pd.kv.read_for_display(WAIT_MAX, move |kv| kv.get(&key)).await {
            *self.mutes.lock() = found.map(|found| mutes::decode(&found.value)).unwrap_or_default();
        }
        self.mutes.lock().clone()
    }

    /// The leader's survey of the cluster, usually at most `age` old. `None` before bootstrap, before the
    /// first survey of a term, or if the leader term ends meanwhile.
    async fn cluster(self: &Arc<Self>, session: &Arc<LeaderSession>, age: Duration) -> Option<ClusterPart> {
        self.wait_for_survey(session, age).await;
        self.surveyed.lock().as_ref().filter(|s| s.term == session.term).map(|s| s.part.clone())
    }

    /// A map of a part of the key space. `None` if there is no cluster.
    pub async fn key_map(
        self: &Arc<Self>,
        session: &Arc<LeaderSession>,
        passes: &Passes,
        request: MapRequest,
    ) -> Option<KeyMapResponse> {
        let LastSurvey { survey, as_of_ms, heard_permille, .. } = self.last_survey(session).await?;
        let key = (session.term, request.clone());
        // A map reads only the sums of most pages, so it ends soon by itself.
        let map =
            move || KeyMapResponse { map: Arc::new(survey.key_map(&request)), as_of_ms, heard_permille };
        self.maps.get(passes, key, |passes| passes.run(move |_| map())).await
    }

    /// Waits up to [`WAIT_MAX`] for a recent survey.
    async fn wait_for_survey(self: &Arc<Self>, session: &Arc<LeaderSession>, age: Duration) {
        let made = match self.begin(session, age) {
            Some(task) => timeout(WAIT_MAX, task).await.map(drop),
            // Another task makes a survey, or none is needed.
            None => timeout(WAIT_MAX, self.turn.lock()).await.map(drop),
        };
        // After a timeout, the last survey is used.
        drop(made);
    }

    /// Starts a survey if the last one is older than `age` and the pause after it is over. Does nothing if
    /// another task makes one.
    fn begin(self: &Arc<Self>, session: &Arc<LeaderSession>, age: Duration) -> Option<JoinHandle<()>> {
        let turn = Arc::clone(&self.turn).try_lock_owned().ok()?;
        let is_fresh = self.surveyed.lock().as_ref().is_some_and(|s| {
            s.term == session.term && s.made.elapsed() < age.max((s.took * REST).min(REST_MAX))
        });
        if is_fresh {
            return None;
        }
        let (health_monitor, session) = (Arc::clone(self), Arc::clone(session));
        Some(tokio::spawn(async move {
            health_monitor.survey(&session).await;
            drop(turn);
        }))
    }

    /// Makes a new survey.
    async fn survey(&self, session: &LeaderSession) {
        let Ok(cluster) = session.cluster() else {
            self.publish(None);
            return;
        };

        let owed = PendingResponse::since_now(&self.asked);
        let facts = tokio::select! {
            facts = ask_planner(&cluster) => facts,
            // If the planner hangs until its leader term is over, it does not delay a later term.
            () = session.ended() => return,
        };
        drop(owed);
        let Some(PlannerFacts { input, work, serving, part }) = facts else { return };

        let kept = self
            .surveyed
            .lock()
            .as_ref()
            .filter(|s| s.term == session.term)
            .map(|s| (Arc::clone(&s.survey), s.speeds.clone()));
        let new = || (Arc::new(Survey::new(cluster.regions().reported().clone())), Speeds::default());
        let (last, mut speeds) = kept.unwrap_or_else(new);
        let work = work.work(&input, &mut speeds);
        let at = input.at;
        let wall_ms_at = now_ms();

        // This is no pass, because the health status must not wait for a permit.
        let labelled = Arc::clone(&cluster);
        let looked = self.pd.limits.low_priority().spawn_blocking(move || {
            let (began, mut survey) = (Instant::now(), Survey::clone(&last));
            survey.refresh(input);
            let (health, partition) = (survey.health(), serving.partition());
            let part =
                ClusterPart { health, partition, schedule_denied: schedule_denied::find(&labelled), ..part };
            (Arc::new(survey), part, began.elapsed())
        });
        let (survey, part, took) = match looked.await {
            Ok(result) => result,
            Err(error) => {
                warn!(%error, "the survey of the cluster failed");
                // The last survey may be the cause, so the next one starts from the beginning.
                self.publish(None);
                return;
            }
        };

        let without_tombstone =
            cluster.stores().table.values().filter_map(|r| FailedTombstone::of(r)).collect();
        let part = ClusterPart {
            at,
            wall_ms_at,
            without_tombstone,
            unreached: cluster.reach().reported(),
            dr_status: cluster.dr_status(),
            is_recovering: cluster.is_recovering(),
            filling: filling_stores::find(&cluster),
            untested: untested_stores::find(&cluster),
            // A shadow moves nothing itself.
            work: if self.pd.shadow.is_some() { Vec::new() } else { work },
            ..part
        };
        let made = Instant::now();
        self.publish(Some(Surveyed { term: session.term, survey, part, speeds, made, took }));
    }

    /// The former survey may be the last owner of a million rules, so it is freed at low priority.
    fn publish(&self, surveyed: Option<Surveyed>) {
        let former = std::mem::replace(&mut *self.surveyed.lock(), surveyed);
        if former.is_some() {
            self.pd.limits.low_priority().spawn_blocking(move || drop(former));
        }
    }
}

/// Returns `None` if the owner does not respond, because its leader term is over.
async fn ask_planner(cluster: &Cluster) -> Option<PlannerFacts> {
    let question = |planner: &mut Planner, now| {
        let serving = planner.serving(now);
        let part = ClusterPart { has_hidden_absence: serving.has_hidden_absence(), ..ClusterPart::default() };
        PlannerFacts { input: planner.survey_input(now), work: WorkFacts::ask(planner, now), serving, part }
    };
    let mut facts = cluster.plan(question).await.ok()?;

    let connected = facts.input.stores.iter().filter(|it| it.status.health.sends_heartbeats());
    let connected: Vec<u64> = connected.map(|it| it.store.0).collect();
    facts.part.version_behind = risky_settings::version_behind(cluster);
    facts.part.rejected = cluster.rejected_stores();
    for store in facts.input.stores.iter().filter(|it| it.node_state != NodeState::Removed) {
        if let Some(problem) = store.status.health.problem() {
            facts.part.silent.push((store.store.0, problem));
            facts.part.replaced_from.extend(store.replaced_from.map(|start| (store.store.0, start)));
        }
        facts.part.ordinary_stores += usize::from(!store.status.is_offline && !store.status.is_exclusive);
        facts.part.leaving.extend(store.status.is_offline.then_some(store.store.0));
    }

    let resolved = cluster.min_resolved(connected).await.ok()?;
    facts.part.resolved = resolved.by_store.into_iter().collect();
    Some(facts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_that_is_there_counts_at_least_one() {
        let mut health = status::health_status(None, &MemberPart::default());
        let there: Vec<Code> = health.checks.iter().map(|check| check.code).collect();
        assert!(!there.is_empty(), "nobody leads");
        for check in &mut health.checks {
            check.count = 0;
        }
        for (code, _, count) in counts(&health) {
            assert_eq!(count, u64::from(there.contains(&code)), "{code:?}");
        }
    }
}
