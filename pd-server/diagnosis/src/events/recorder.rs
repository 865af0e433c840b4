//! Records events while this member leads. Each write also stores how far the recorder has come, so the next
//! leader continues there, and no event is lost or repeated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::{Event, EventKind, Severity};
use bytes::Bytes;
use input::number_text::{count, duration, grouped};
use pd_cluster::LeaderSession;
use pd_cluster::leader_changes::Leaders;
use pd_kv::state::{Compare, KeyRange, Kv, KvError, Op, PageLimit, Revision, Txn};
use pd_kv::wall_clock::now_ms;
use pd_member::availability::seconds;
use raft_core::BootTime;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::checks::OpenChecks;
use super::rules::RuleEvents;
use super::{KEPT_MS, key, pauses, records, recovery};
use crate::health::{HealthMonitor, Pauses};

/// The name of the record with the [`Position`].
const POSITION: &str = "event_position";
/// There is at most one write in this time.
const INTERVAL: Duration = Duration::from_secs(1);
/// Health checks and operators are read in one of this many rounds.
const ROUNDS_PER_LOOK: u64 = 5;
/// The position is written after this many rounds even without events, so that the next leader has little
/// history to read.
const ROUNDS_PER_POSITION: u64 = 600;
const BYTES_MAX: u64 = 64 << 20;
/// One write deletes at most this much.
const DELETED_MAX: PageLimit = PageLimit { keys: 256, bytes: 2 << 20 };
const MINUTE_MS: u64 = 60_000;

/// What the stored events already cover.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Position {
    /// The term and the name of the last leader.
    term: u64,
    leader: String,
    /// Changes of records up to this revision.
    revision: u64,
    /// The time of the newest events. A leader whose clock is behind continues after it.
    at_ms: u64,
    /// Size of all stored events.
    bytes: u64,
    checks: OpenChecks,
    /// The start of the minute of `operators`.
    minute_ms: u64,
    /// The operators that have ended in that minute, by cause.
    operators: BTreeMap<String, OperatorCounts>,
    pauses: Pauses,
    rules: RuleEvents,
}

/// The position stores these counts as a pair of numbers.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(from = "[u64; 2]", into = "[u64; 2]")]
struct OperatorCounts {
    finished: u64,
    ended_early: u64,
}

impl From<[u64; 2]> for OperatorCounts {
    fn from([finished, ended_early]: [u64; 2]) -> Self {
        Self { finished, ended_early }
    }
}

impl From<OperatorCounts> for [u64; 2] {
    fn from(counts: OperatorCounts) -> Self {
        [counts.finished, counts.ended_early]
    }
}

/// The time without a leader before a term.
#[derive(Clone, Copy)]
struct Gap {
    since_ms: u64,
    length_ms: u64,
}

struct Recorder {
    session: Arc<LeaderSession>,
    monitor: Arc<HealthMonitor>,
    leaders: Arc<Leaders>,
    began: Instant,
    /// Counts on after a failed write, so that the health is still looked at.
    round: u64,
    /// The texts of the events that are logged, but not stored yet.
    unwritten: Vec<String>,
    /// The stored events cover the pauses that began before then.
    paused_until: BootTime,
}

pub async fn record(session: Arc<LeaderSession>, monitor: Arc<HealthMonitor>, leaders: Arc<Leaders>) {
    let mut recorder = Recorder {
        session,
        monitor,
        leaders,
        began: Instant::now(),
        round: 0,
        unwritten: Vec::new(),
        paused_until: BootTime::now(),
    };
    loop {
        // A write that has failed may still be applied, so the position is read again.
        let Err(error) = recorder.run().await;
        debug!(%error, "events were not recorded; trying again");
        sleep(INTERVAL).await;
    }
}

impl Recorder {
    async fn run(&mut self) -> Result<!, KvError> {
        let kv = self.session.kv().clone();
        let key = self.session.keys.health(POSITION);
        let mut stored = kv.off_thread(move |kv| kv.get(&key)).await?.map(|found| found.value);
        let known = stored.as_ref().and_then(|value| serde_json::from_slice(value).ok());
        let is_first = known.is_none();
        let mut position: Position = known.unwrap_or_default();
        let mut recovery = self.recovery(&mut position).await?;
        if is_first {
            position.revision = kv.revision().0;
        }

        loop {
            let leader = self.new_leader(&mut position).await;
            let mut events = match recovery.take().or(leader) {
                // A leader can be lost again soon, so its own event waits only for its cause.
                Some(event) => vec![event],
                None => self.changed_records(&mut position).await?,
            };
            let paused_until = self.look_at_pauses(&mut position, &mut events).await;

            self.round += 1;
            let mut has_changed = self.round.is_multiple_of(ROUNDS_PER_POSITION);
            if self.round.is_multiple_of(ROUNDS_PER_LOOK) {
                self.look_at_health(&mut position, &mut events).await;
                has_changed |= self.count_operators(&mut position);
            }

            if has_changed || !events.is_empty() {
                // The log comes first, because the write may fail or wait for a full disk.
                self.log_once(&events);
                stored = Some(self.write(&mut position, stored, events).await?);
                self.unwritten.clear();
                self.paused_until = paused_until;
            }
            sleep(INTERVAL).await;
        }
    }

    /// The event of a recovery, unless the position already covers it. It also stands for the first election.
    async fn recovery(&self, position: &mut Position) -> Result<Option<Event>, KvError> {
        let (keys, term) = (self.session.keys.clone(), self.session.term.0);
        let (name, after) = (self.session.members().own().name.clone(), Revision(position.revision));
        let leader = name.clone();
        let found = self.session.kv().off_thread(move |kv| recovery::since(kv, &keys, after, &leader, term));
        let Some((text, revision)) = found.await? else { return Ok(None) };
        (position.term, position.leader, position.revision) = (term, name, revision.0);
        Ok(Some(Event { kind: EventKind::Leader, text, ..Event::default() }))
    }

    /// The event of this leader's election, unless the position already covers it.
    async fn new_leader(&self, position: &mut Position) -> Option<Event> {
        let term = self.session.term.0;
        let name = self.session.members().own().name.clone();
        if term == position.term && name == position.leader {
            return None;
        }

        let mut text = match position.leader.as_str() {
            "" => format!("{name} leads in term {term}"),
            before if before == name => format!("{name} leads again, in term {term}"),
            before => format!("{name} leads instead of {before}, in term {term}"),
        };
        let cause = match position.leader.is_empty() {
            true => None,
            false => self.monitor.pd.availability.cause_of_election(self.session.term).await,
        };

        let gap = self.gap_before(term, cause.as_ref().and_then(|cause| cause.deposed_at_ms));
        let since_ms = gap.map(|gap| gap.since_ms);
        if let Some(Gap { length_ms, .. }) = gap {
            let length = if length_ms < 1_000 { duration(length_ms) } else { seconds(length_ms) };
            text = format!("{text}, after {length} without a leader");
        }

        if let Some(cause) = cause {
            text = format!("{text}, because {}", cause.text);
            if cause.is_failure {
                let length_ms = gap.map_or(0, |gap| gap.length_ms);
                position.pauses.add(since_ms.unwrap_or_else(now_ms), length_ms, &cause.text);
            }
        }

        position.term = term;
        position.leader = name;
        Some(Event { kind: EventKind::Leader, text, since_ms, ..Event::default() })
    }

    /// The gap that this member has seen, or a longer one if the former leader was deposed earlier.
    fn gap_before(&self, term: u64, deposed_at_ms: Option<u64>) -> Option<Gap> {
        let change = self.leaders.changes().into_iter().find(|change| change.term == term)?;
        let since_deposed_ms = deposed_at_ms.map_or(0, |at_ms| change.at_ms.saturating_sub(at_ms));
        let length_ms = change.gap_ms?.max(since_deposed_ms);
        Some(Gap { since_ms: change.at_ms.saturating_sub(length_ms), length_ms })
    }

    async fn changed_records(&self, position: &mut Position) -> Result<Vec<Event>, KvError> {
        let (mut changes, revision) = records::since(&self.session, Revision(position.revision)).await?;
        position.revision = revision.0;
        changes.events.extend(position.rules.of_round(changes.rules, self.session.now_ms()));
        Ok(changes.events)
    }

    /// Adds an event if there are new pauses. Returns the value of `paused_until` once it is stored.
    async fn look_at_pauses(&self, position: &mut Position, events: &mut Vec<Event>) -> BootTime {
        let (pause, paused_until) =
            pauses::since(&self.monitor.pd, self.paused_until, &mut position.pauses).await.unzip();
        events.extend(pause);
        self.monitor.pauses.lock().clone_from(&position.pauses);
        paused_until.unwrap_or(self.paused_until)
    }

    /// Adds the changes of the health checks, and the sums of operators if their minute is over.
    async fn look_at_health(&self, position: &mut Position, events: &mut Vec<Event>) {
        let health = self.monitor.recent_health().await;
        events.extend(position.checks.compare(&health, self.began.elapsed()));
        events.extend(position.operators_of_last_minute(health.as_of_ms));
    }

    /// Logs the events, except those that were already logged before a failed write.
    fn log_once(&mut self, events: &[Event]) {
        events.iter().filter(|event| !self.unwritten.contains(&event.text)).for_each(log);
        self.unwritten = events.iter().map(|event| event.text.clone()).collect();
    }

    /// Returns true if any operator has ended since the last call.
    fn count_operators(&self, position: &mut Position) -> bool {
        let Ok(cluster) = self.session.cluster() else { return false };
        let ended = cluster.take_ended_operators();
        for (cause, [finished, ended_early]) in &ended {
            let sums = position.operators.entry(cause.to_string()).or_default();
            sums.finished += finished;
            sums.ended_early += ended_early;
        }
        !ended.is_empty()
    }

    /// Stores the events with the position, deletes old ones, and returns the new value of the position.
    async fn write(
        &self,
        position: &mut Position,
        stored: Option<Bytes>,
        mut events: Vec<Event>,
    ) -> Result<Bytes, KvError> {
        let keys = &self.session.keys;
        let all = KeyRange::between(key(keys, 0), key(keys, u64::MAX));
        let expired = key(keys, self.session.now_ms().saturating_sub(KEPT_MS));

        let mut ops = Vec::new();
        if !events.is_empty() {
            position.at_ms = self.session.now_ms().max(position.at_ms + 1);
            events.iter_mut().for_each(|event| event.at_ms = position.at_ms);
            let key = key(keys, position.at_ms);
            let value = json(&events);
            position.bytes += (key.len() + value.len()) as u64;
            ops.push(Op::put(key, value));
        }

        let oldest =
            self.session.kv().off_thread(move |kv: &Kv| kv.first(&all, DELETED_MAX, kv.revision())).await?;
        for old in oldest {
            if old.key < expired || position.bytes > BYTES_MAX {
                position.bytes = position.bytes.saturating_sub((old.key.len() + old.value.len()) as u64);
                ops.push(Op::delete(old.key));
            }
        }

        let key = keys.health(POSITION);
        let value = json(position);
        ops.push(Op::put(key.clone(), value.clone()));
        let txn = Txn::of(ops).when(Compare::unchanged(key, stored));
        if !self.session.writer.long_txn(txn).await?.succeeded {
            return Err(KvError::Storage("an earlier write of events was applied late".to_owned()));
        }
        Ok(value)
    }
}

impl Position {
    fn operators_of_last_minute(&mut self, now_ms: u64) -> Vec<Event> {
        let since_ms = std::mem::replace(&mut self.minute_ms, now_ms / MINUTE_MS * MINUTE_MS);
        if since_ms == self.minute_ms {
            return Vec::new();
        }

        let event = |(cause, counts): (String, OperatorCounts)| {
            let OperatorCounts { finished, ended_early } = counts;
            let mut text = format!("{cause}: {} finished", count(finished, "operator"));
            text.extend((ended_early > 0).then(|| format!(", and {} ended early", grouped(ended_early))));
            Event { kind: EventKind::Operators, text, since_ms: Some(since_ms), ..Event::default() }
        };
        std::mem::take(&mut self.operators).into_iter().map(event).collect()
    }
}

fn json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("plain fields are JSON").into()
}

fn log(event: &Event) {
    let kind = event.kind.word();
    let code = event.code.map(api::Code::word);
    let text = event.text.as_str();

    if event.kind == EventKind::Pause
        || event.kind == EventKind::Began && event.severity < Some(Severity::Attention)
    {
        warn!(kind, code, text, "event");
    } else {
        info!(kind, code, text, "event");
    }
}
