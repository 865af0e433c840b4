//! The checks for garbage collection that has stopped, or that a service, a transaction or a broken record
//! holds back.

use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use api::{Check, Code, Step};
use input::number_text::duration;
use parking_lot::Mutex;
use pd_kv::keys::Keys;
use pd_kv::state::Kv;
use pd_member::pd::Pd;
use pd_records::gc::{self, Blocker, GcBarrier, GcError, OldestNeed};
use pd_records::tso::LOGICAL_BITS;

use super::WAIT_MAX;
use super::constructors::{bare, is_plain, single};
use super::steps;

/// A blocker is reported once it holds garbage collection back by this time, in ms. Working backups and
/// changefeeds need less, and TiDB keeps 10 min by default.
const HELD_MS_MIN: u64 = 24 * 60 * 60 * 1_000;
/// Garbage collection counts as stopped after this time in ms, whatever holds it back.
const EXCUSED_MS: u64 = 3 * HELD_MS_MIN;
/// The safe point stops at its blocker, or up to one round of garbage collection before it. In ms.
const NEAR_MS: u64 = 60 * 60 * 1_000;
/// A read that ends within this time is repeated for each status.
const CHEAP: Duration = Duration::from_millis(5);
/// After a longer read, the pause is this many times its excess, up to [`REST_MAX`].
const REST: u32 = 100;
const REST_MAX: Duration = Duration::from_secs(60);
/// After a read that took this long, the next one runs at low priority, and the status does not wait for it.
const LONG: Duration = Duration::from_millis(100);

/// The service or transaction that needs the oldest snapshots, or the error that names a broken record.
pub type GcNeed = Result<OldestNeed, String>;

/// Finds the oldest need. That reads all busy keyspaces, so a result is reused for a multiple of the time that it
/// took.
#[derive(Clone, Default)]
pub struct GcNeeds {
    last: Arc<Mutex<Option<LastRead>>>,
    reading: Arc<Mutex<()>>,
}

struct LastRead {
    need: Option<GcNeed>,
    fresh_until: Instant,
    was_long: bool,
}

impl GcNeeds {
    /// `None` if nothing needs old snapshots, or if no read has ended yet.
    pub async fn oldest(&self, pd: &Pd, cluster_id: u64, now_ms: u64) -> Option<GcNeed> {
        let state = |last: &LastRead| (Instant::now() < last.fresh_until, last.was_long);
        let (is_fresh, was_long) = self.last.lock().as_ref().map(state).unwrap_or_default();
        if !is_fresh && !self.reading.is_locked() {
            let (needs, kv) = (self.clone(), pd.kv.clone());
            let read = move |kv: &Kv| {
                needs.read(kv, cluster_id, now_ms);
                Ok(())
            };
            if was_long {
                pd.limits.low_priority().spawn_blocking(move || read(&kv));
            } else {
                // A read that takes longer goes on, and a later call gets its result.
                let _ = kv.read_for_display(WAIT_MAX, read).await;
            }
        }
        // A result from an earlier leader term can be days old.
        self.last.lock().as_ref().filter(|last| Instant::now() < last.fresh_until + REST_MAX)?.need.clone()
    }

    fn read(&self, kv: &Kv, cluster_id: u64, now_ms: u64) {
        let Some(_alone) = self.reading.try_lock() else { return };
        let (began, now_s) = (Instant::now(), i64::try_from(now_ms / 1_000).unwrap_or(i64::MAX));
        let need = match gc::oldest_need(kv, &Keys::new(cluster_id), now_s) {
            Ok(need) => need.map(Ok),
            Err(broken @ GcError::Broken { .. }) => Some(Err(broken.to_string())),
            Err(_) => None,
        };
        let took = began.elapsed();
        let fresh_until = Instant::now() + (took.saturating_sub(CHEAP) * REST).min(REST_MAX);
        *self.last.lock() = Some(LastRead { need, fresh_until, was_long: took >= LONG });
    }
}

/// `standing` is the safe point, unless it has advanced lately. A blocker that explains it needs only
/// attention at first.
pub fn checks(need: Option<&GcNeed>, standing: Option<u64>, now_ms: u64) -> Vec<Check> {
    let mut held = need.and_then(|need| check(need, now_ms));
    let stalled = standing.and_then(|safe_point| stalled(safe_point, now_ms));
    let Some(stalled) = stalled else { return Vec::from_iter(held) };
    let explains = |held: &&mut Check| held.since_ms <= stalled.since_ms.map(|ms| ms + NEAR_MS);
    if let Some(cause) = held.as_mut().filter(explains) {
        if stalled.oldest_ms < Some(EXCUSED_MS) {
            return Vec::from_iter(held);
        }
        cause.headline.clone_from(&stalled.headline);
        return vec![Check { steps: cause.steps.clone(), ..stalled }, cause.clone()];
    }
    [stalled].into_iter().chain(held).collect()
}

fn check(need: &GcNeed, now_ms: u64) -> Option<Check> {
    match need {
        Ok(need) => held_back(need, now_ms),
        Err(error) => {
            let summary = format!("garbage collection has stopped, because a record is broken: {error}");
            Some(single(Code::GcHeldBack, summary, show_gc_state()))
        }
    }
}

pub fn unconfirmed(barrier: &GcBarrier) -> Check {
    let from =
        humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(barrier.ts >> LOGICAL_BITS));
    let summary = format!(
        "service {} needs the data from {from} on, which may have been collected before the recovery, so PD does not renew its barrier",
        barrier.id
    );
    single(Code::GcUnconfirmed, summary, show_gc_variables())
}

fn stalled(safe_point: u64, now_ms: u64) -> Option<Check> {
    let since_ms = safe_point >> LOGICAL_BITS;
    let age_ms = now_ms.checked_sub(since_ms).filter(|age_ms| *age_ms >= HELD_MS_MIN)?;
    let summary = format!("garbage collection has stopped, and its safe point is {} old", duration(age_ms));
    Some(Check {
        since_ms: Some(since_ms),
        oldest_ms: Some(age_ms),
        ..single(Code::GcStalled, summary, show_gc_variables())
    })
}

fn held_back(OldestNeed { blocker, keyspace }: &OldestNeed, now_ms: u64) -> Option<Check> {
    let since_ms = blocker.ts() >> LOGICAL_BITS;
    let age_ms = now_ms.saturating_sub(since_ms);
    if age_ms < HELD_MS_MIN {
        return None;
    }
    let (who, steps) = match blocker {
        Blocker::Barrier { barrier, .. } => {
            let delete = delete_barrier(&barrier.id, keyspace.as_ref().map(|(id, _)| *id));
            (format!("service {}", barrier.id), [show_gc_state()].into_iter().chain(delete).collect())
        }
        // PD knows neither the session nor the statement.
        Blocker::Transaction { server, .. } => {
            (format!("a transaction of TiDB server {server}"), vec![steps::oldest_transaction()])
        }
    };
    let scope = match (blocker, keyspace) {
        (Blocker::Barrier { is_global: true, .. }, _) => " in all keyspaces with a global barrier".to_owned(),
        (_, Some((id, name))) => format!(" in keyspace {id} ({name})"),
        (_, None) => String::new(),
    };
    let summary = format!(
        "{who} is blocking garbage collection{scope}, so stores keep all versions from the last {}",
        duration(age_ms)
    );
    Some(Check {
        count: 1,
        since_ms: Some(since_ms),
        oldest_ms: Some(age_ms),
        steps,
        ..bare(Code::GcHeldBack, summary)
    })
}

/// Services choose their names, so there is no command for one that a shell or `pd-ctl` could misread.
fn delete_barrier(service: &str, keyspace_id: Option<u32>) -> Option<Step> {
    let flag = keyspace_id.map_or(String::new(), |id| format!(" --keyspace-id {id}"));
    let step =
        Step::command(format!("pd-ctl service-gc-safepoint delete {service}{flag}"), "delete its barrier");
    let is_one_word = is_plain(&service.replace([':', '/', '@'], "_")) && !service.starts_with(['-', '.']);
    is_one_word.then(|| step.irreversible_if("the service no longer exists"))
}

fn show_gc_variables() -> Step {
    let query = "select * from mysql.tidb where variable_name like 'tikv_gc%'";
    Step::command(query, "in TiDB: show the state of GC")
}

fn show_gc_state() -> Step {
    Step::command("pd-ctl -o table gc-state all", "show what holds GC back")
}

#[cfg(test)]
mod tests {
    use pd_records::gc::GcBarrier;

    use super::*;

    #[test]
    fn a_barrier_excuses_a_standing_safe_point_only_if_it_is_the_cause_and_only_for_days() {
        const NOW_MS: u64 = 1_700_000_000_000;
        let codes = |barrier_h: u64, safe_point_h: u64| {
            let [ts, safe_point] =
                [barrier_h, safe_point_h].map(|hours| (NOW_MS - hours * 3_600_000) << LOGICAL_BITS);
            let barrier = GcBarrier { id: "br".into(), ts, expires_at_s: None };
            let need = Ok(Blocker::Barrier { barrier, is_global: false }.into());
            Vec::from_iter(checks(Some(&need), Some(safe_point), NOW_MS).iter().map(|check| check.code))
        };
        assert_eq!(codes(26, 26), [Code::GcHeldBack]);
        assert_eq!([codes(26, 720), codes(72, 72)], [[Code::GcStalled, Code::GcHeldBack]; 2]);
        assert_eq!(codes(1, 26), [Code::GcStalled]);
    }

    #[test]
    fn the_name_of_a_service_cannot_change_the_suggested_command() {
        for (name, has_command) in
            [("br-10.0.0.1:8287", true), ("a; b", false), ("--help", false), ("$(a)", false)]
        {
            assert_eq!(delete_barrier(name, None).is_some(), has_command, "{name}");
        }
    }

    #[test]
    fn a_service_that_blocks_garbage_collection_for_a_day_is_reported() {
        const NOW_MS: u64 = 1_700_000_000_000;
        let barrier = |age_ms| {
            let ts = (NOW_MS - age_ms) << LOGICAL_BITS;
            let barrier = GcBarrier { id: "ticdc-1".into(), ts, expires_at_s: None };
            held_back(&Blocker::Barrier { barrier, is_global: false }.into(), NOW_MS)
        };
        assert_eq!(barrier(HELD_MS_MIN - 1), None);
        let found = barrier(HELD_MS_MIN + 3 * 3_600_000).unwrap();
        let reported = "service ticdc-1 is blocking garbage collection, so stores keep all versions from the last 1 d 3 h";
        assert_eq!(found.summary, reported);
        assert_eq!(found.since_ms, Some(NOW_MS - 27 * 3_600_000));
        let transaction = Blocker::Transaction { server: "a".into(), start_ts: 1 };
        assert!(
            held_back(&transaction.into(), NOW_MS)
                .unwrap()
                .summary
                .starts_with("a transaction of TiDB server a is blocking")
        );
    }
}
