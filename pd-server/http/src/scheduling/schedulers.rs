//! Schedulers: list, add, remove, pause and diagnose them.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use pd_cluster::Cluster;
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_kv::wall_clock;
use pd_records::config::schedulers::ScatterRange;
use pd_records::config::{ConfigChangeError, Draft, SchedulerEntry, SettingError, schedulers};
use scheduler::{Pause, Planner, SchedulerName, SchedulerState, StoreId, Time};
use serde::Serialize;
use serde_json::{Map, Value};

use super::checkers::read_delay;
use super::{leader_stores, range_schedulers, scheduler_config};
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, json_body, units};
use crate::control::config::{configure, respond};
use crate::routing::{Route, Session, not_leader};

/// Tools search for this text.
pub const NOT_FOUND: &str = "[PD:scheduler:ErrSchedulerNotFound]scheduler not found";
pub const EXISTED: &str = "[PD:scheduler:ErrSchedulerExisted]scheduler existed";
pub const CREATED: &str = "The scheduler is created.";
pub const REMOVED: &str = "The scheduler is removed.";

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/schedulers", Read, Leader, list).label("GetSchedulers"),
        Route::post("/pd/api/v1/schedulers", Operate, Leader, add).label("CreateScheduler"),
        Route::delete("/pd/api/v1/schedulers/{name}", Operate, Leader, remove).label("DeleteScheduler"),
        Route::post("/pd/api/v1/schedulers/{name}", Operate, Leader, pause).label("PauseOrResumeScheduler"),
        Route::get("/pd/api/v1/schedulers/diagnostic/{name}", Read, Leader, diagnose).label("getDiagnosticResult"),
    ]
}

/// Finds a scheduler by its name in a path. Some names continue with a part of the scheduler: a store, as in
/// `evict-leader-scheduler-4`, or a key range, as in `scatter-range-scheduler-t1`.
pub fn named(name: &str) -> Option<(SchedulerName, &str)> {
    if let Some(scheduler) = SchedulerName::of_name(name) {
        return Some((scheduler, ""));
    }
    let has_parts = |scheduler: &SchedulerName| {
        leader_stores::names_stores(*scheduler) || *scheduler == SchedulerName::ScatterRange
    };
    let part = |scheduler: SchedulerName| name.strip_prefix(scheduler.name())?.strip_prefix('-');
    let mut all = SchedulerName::ALL.into_iter().filter(has_parts);
    all.find_map(|scheduler| Some((scheduler, part(scheduler)?)))
}

/// The names under which a scheduler is listed. Each key range that is kept spread has its own.
pub fn listed(scheduler: SchedulerName, entries: &[SchedulerEntry]) -> Vec<String> {
    if scheduler != SchedulerName::ScatterRange {
        return vec![scheduler.name().to_owned()];
    }
    let ranges = ScatterRange::read(entries).unwrap_or_default().into_iter();
    ranges.map(|range| format!("{scheduler}-{}", range.range_name)).collect()
}

#[derive(Serialize)]
struct PausedView {
    name: String,
    paused_at: String,
    resume_at: String,
}

/// The enabled schedulers. With `status=paused` or `status=disabled`, the ones in that state. `timestamp`
/// adds the start and end of a pause.
async fn list(session: Session, query: Query) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let entries = session.replicated_config().now().schedule.schedulers_v2.clone();
    let Ok((states, now)) = states(&cluster, &entries).await else { return Err(not_leader()) };
    let names = |wanted: fn(&SchedulerState) -> bool| -> Vec<String> {
        states.iter().filter(|(_, state)| wanted(state)).map(|(name, _)| name.clone()).collect()
    };
    let status = query.text("status");
    Ok(match input::plain(&status).as_str() {
        "" => json::ok(&names(|state| *state != SchedulerState::Removed)),
        "disabled" => json::ok(&names(|state| *state == SchedulerState::Removed)),
        "paused" if !query.has("timestamp") => {
            json::ok(&names(|state| matches!(state, SchedulerState::Paused(_))))
        }
        "paused" => {
            let wall = |at: Time| {
                let now_ns = u64::try_from(wall_clock::now_ns()).unwrap_or(0);
                let (ahead, behind) = (at.ms_since(now), now.ms_since(at));
                let ns = now_ns.saturating_add(ahead * 1_000_000).saturating_sub(behind * 1_000_000);
                units::time(Duration::from_secs(ns / 1_000_000_000))
            };
            let view = |(name, state): &(String, SchedulerState)| {
                let SchedulerState::Paused(Pause { since, until }) = *state else { return None };
                Some(PausedView { name: name.clone(), paused_at: wall(since), resume_at: wall(until) })
            };
            json::ok(&states.iter().filter_map(view).collect::<Vec<_>>())
        }
        _ => json::bad_request(format!("unknown scheduler status {status:?}: paused or disabled")),
    })
}

async fn add(session: Session, headers: HeaderMap, body: Bytes) -> HttpResult {
    let input = scheduler_config::read_settings(&body).map_err(json::bad_request)?;
    let Some(name) = json_body::field(&input, "name").and_then(Value::as_str) else {
        return Err(json::bad_request("missing scheduler name"));
    };
    session.bootstrapped()?;
    let Some(scheduler) = SchedulerName::of_name(name) else {
        let exist = SchedulerName::ALL.map(SchedulerName::name).join(", ");
        let text = format!("unknown scheduler: {name} does not exist here; those that exist: {exist}");
        return Err(json::bad_request(text));
    };
    match scheduler {
        SchedulerName::EvictLeader | SchedulerName::GrantLeader => {
            return leader_stores::add(&session, &headers, scheduler, &input).await;
        }
        SchedulerName::ScatterRange => return range_schedulers::add_range(&session, &headers, &input).await,
        SchedulerName::BalanceRange => return range_schedulers::add_job(&session, &headers, &input).await,
        _ => {}
    }
    let settings = schedulers::settings_in(scheduler, &input);
    if scheduler == SchedulerName::GrantHotRegion && settings.len() < 2 {
        return Err(json::bad_request("missing store-leader-id or store-id"));
    }
    Ok(match switch(&session, &headers, scheduler, Some(&settings)).await {
        (Ok(()), false) => json::bad_request(EXISTED),
        (changed, _) => respond(changed, CREATED),
    })
}

/// Removes a scheduler. Its running operators continue.
async fn remove(session: Session, headers: HeaderMap, Path(name): Path<String>) -> HttpResult {
    session.bootstrapped()?;
    let Some((scheduler, part)) = named(&name) else {
        // The configuration can contain a name that does not exist here, for example from a file.
        let was_listed = AtomicBool::new(false);
        let forget = |draft: &mut Draft| {
            was_listed.store(draft.forget_scheduler(&name)?, Relaxed);
            Ok(())
        };
        let changed = configure(&session, &headers, forget).await;
        if changed.is_ok() && !was_listed.load(Relaxed) {
            return Err(json::error(StatusCode::NOT_FOUND, NOT_FOUND));
        }
        return Ok(respond(changed, REMOVED));
    };
    match (scheduler, part) {
        (_, "") => {}
        (SchedulerName::ScatterRange, range) => {
            return range_schedulers::remove_range(&session, &headers, range).await;
        }
        (_, store) => return leader_stores::remove(&session, &headers, scheduler, store).await,
    }
    Ok(match switch(&session, &headers, scheduler, None).await {
        (Ok(()), false) => json::error(StatusCode::NOT_FOUND, NOT_FOUND),
        (changed, _) => respond(changed, REMOVED),
    })
}

/// Adds a scheduler with these settings, or removes it. The second value is true if this changed anything. It
/// is determined inside the change, so that only one of two equal requests at the same time succeeds.
async fn switch(
    session: &Session,
    headers: &HeaderMap,
    scheduler: SchedulerName,
    settings: Option<&Map<String, Value>>,
) -> (Result<(), ConfigChangeError>, bool) {
    let was_other = AtomicBool::new(false);
    let edit = |draft: &mut Draft| {
        let was_in = draft.planner_config().schedulers.contains(&scheduler);
        was_other.store(was_in != settings.is_some(), Relaxed);
        if was_in == settings.is_some() { Ok(()) } else { put(draft, scheduler, settings) }
    };
    let changed = configure(session, headers, edit).await;
    (changed, was_other.load(Relaxed))
}

/// Pauses one scheduler, one range of `scatter-range-scheduler`, or `all`, for `delay` seconds. 0 resumes.
async fn pause(session: Session, Path(name): Path<String>, body: Bytes) -> HttpResult {
    let delay = read_delay(&body).map_err(json::bad_request)?;
    let cluster = session.bootstrapped()?;
    let range = match named(&name) {
        Some((SchedulerName::ScatterRange, range)) if !range.is_empty() => Some(range.to_owned()),
        _ => None,
    };
    let (asked, all) = (SchedulerName::of_name(&name), input::same(&name, "all"));
    let work = move |planner: &mut Planner, now| {
        if let Some(range) = range.as_deref() {
            let exists = planner.scatter_ranges(now).any(|(known, _)| known == range);
            if exists {
                planner.pause_scatter_range(now, range, delay * 1_000);
            }
            return exists;
        }
        let is_meant = |(scheduler, state): &(SchedulerName, SchedulerState)| {
            *state != SchedulerState::Removed && (all || Some(*scheduler) == asked)
        };
        let meant: Vec<_> = planner.schedulers(now).filter(is_meant).collect();
        meant.iter().for_each(|(scheduler, _)| planner.pause_scheduler(now, *scheduler, delay * 1_000));
        all || !meant.is_empty()
    };
    Ok(match cluster.plan(work).await {
        Ok(true) => json::ok(&"Pause or resume the scheduler successfully."),
        Ok(false) => json::error(StatusCode::INTERNAL_SERVER_ERROR, NOT_FOUND),
        Err(_) => not_leader(),
    })
}

#[derive(Serialize)]
struct Diagnosis {
    name: &'static str,
    status: &'static str,
    summary: String,
    timestamp: i64,
}

/// The state of a scheduler as one word. If it creates no operators, the response names a store that accepts
/// no replica, and the reason.
async fn diagnose(session: Session, Path(name): Path<String>) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let Some(scheduler) = SchedulerName::of_name(&name) else {
        return Err(json::error(StatusCode::NOT_FOUND, NOT_FOUND));
    };
    let timestamp = wall_clock::now_ns() / 1_000_000_000;
    let stores = cluster.stores().present();
    let (status, summary) = cluster
        .plan(move |planner, now| status(planner, scheduler, &stores, now))
        .await
        .map_err(|_| not_leader())?;
    Ok(json::ok(&Diagnosis { name: scheduler.name(), status, summary, timestamp }))
}

fn status(
    planner: &mut Planner,
    scheduler: SchedulerName,
    stores: &[u64],
    now: Time,
) -> (&'static str, String) {
    if planner.config().halt_scheduling {
        return ("halted", String::new());
    }
    let state = planner.schedulers(now).find(|(name, _)| *name == scheduler).map(|(_, state)| state);
    match (state, planner.operator_count(scheduler.operators())) {
        (None | Some(SchedulerState::Removed), _) => ("disabled", String::new()),
        (Some(SchedulerState::Paused(_)), _) => ("paused", String::new()),
        (Some(SchedulerState::Runs), _) if !planner.is_prepared() => {
            ("pending", "it waits until the regions of all stores are known".to_owned())
        }
        (Some(SchedulerState::Runs), 0) => ("normal", blocking_reason(planner, scheduler, stores, now)),
        (Some(SchedulerState::Runs), running) => ("scheduling", format!("{running} operators run")),
    }
}

/// The first store that rejects replicas, with the deciding number and its limit. Empty if there is none.
/// Then everything is balanced, or the Regions have their own reasons (`pd-ctl why region`).
fn blocking_reason(planner: &Planner, scheduler: SchedulerName, stores: &[u64], now: Time) -> String {
    if scheduler != SchedulerName::BalanceRegion {
        return String::new();
    }
    let refusal = |id: &u64| {
        let refuses = planner.explain_store(now, StoreId(*id))?.refuses_peers;
        refuses.first().map(|refusal| format!("store {id} takes no replica: {refusal}"))
    };
    stores.iter().find_map(refusal).unwrap_or_default()
}

/// The states of the schedulers under their listed names, and the planner's time.
async fn states(
    cluster: &Cluster,
    entries: &[SchedulerEntry],
) -> Result<(Vec<(String, SchedulerState)>, Time), pd_cluster::CallError> {
    let read = |planner: &mut Planner, now: Time| {
        let ranges: BTreeMap<String, SchedulerState> =
            planner.scatter_ranges(now).map(|(name, state)| (name.to_owned(), state)).collect();
        (planner.schedulers(now).collect::<Vec<_>>(), ranges, now)
    };
    let (schedulers, ranges, now) = cluster.plan(read).await?;
    let mut states = Vec::new();
    for (scheduler, state) in schedulers {
        for name in listed(scheduler, entries) {
            let of_range = named(&name).and_then(|(_, range)| ranges.get(range)).copied();
            states.push((name, of_range.unwrap_or(state)));
        }
    }
    Ok((states, now))
}

/// Adds a scheduler with these settings to the configuration, or removes it. The default schedulers stay in
/// the list and are disabled.
fn put(
    draft: &mut Draft,
    scheduler: SchedulerName,
    settings: Option<&Map<String, Value>>,
) -> Result<(), SettingError> {
    let mut entries = draft.schedule.schedulers_v2.clone();
    if settings.is_none() && !scheduler.is_default() {
        entries.retain(|entry| entry.kind != scheduler.kind());
        return draft.set_schedulers(&entries);
    }
    match entries.iter_mut().find(|entry| entry.kind == scheduler.kind()) {
        Some(entry) => entry.disable = settings.is_none(),
        None => entries.push(SchedulerEntry {
            kind: scheduler.kind().to_owned(),
            disable: settings.is_none(),
            ..SchedulerEntry::default()
        }),
    }
    if let Some(settings) = settings.filter(|settings| !settings.is_empty()) {
        schedulers::change(&mut entries, scheduler, settings)?;
    }
    draft.set_schedulers(&entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_and_ranges_are_named_behind_their_scheduler() {
        assert_eq!(named("evict-leader-scheduler-4"), Some((SchedulerName::EvictLeader, "4")));
        assert_eq!(named("grant-leader-scheduler-4"), Some((SchedulerName::GrantLeader, "4")));
        assert_eq!(named("scatter-range-scheduler-a-b"), Some((SchedulerName::ScatterRange, "a-b")));
        assert_eq!(named("Evict_Leader_Scheduler"), Some((SchedulerName::EvictLeader, "")));
        assert_eq!(named("balance-leader-scheduler-4"), None);
        assert_eq!(named("evict-leader-scheduler4"), None);
    }
}
