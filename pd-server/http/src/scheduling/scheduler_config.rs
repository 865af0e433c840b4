//! Settings of single schedulers, in the form that tools for tikv/pd know.

use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, Response};
use parking_lot::Mutex;
use pd_cluster::{Cluster, LeaderSession};
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_records::config::schedulers::{LeaderStores, RangeJobs, ScatterRange};
use pd_records::config::{Draft, schedulers};
use scheduler::SchedulerName;
use serde_json::{Map, Value};

use super::leader_stores;
use super::range_schedulers::{change_range, job_view};
use super::schedulers::{listed, named};
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::{json, json_body, query};
use crate::control::config::{configure, respond};
use crate::routing::{Route, Session, not_found, not_leader};

const UPDATED: &str = "Config is updated.";

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/scheduler-config", Read, Leader, all),
        Route::get("/pd/api/v1/scheduler-config/{name}/list", Read, Leader, show),
        Route::post("/pd/api/v1/scheduler-config/{name}/config", Operate, Leader, change),
        Route::get("/pd/api/v1/scheduler-config/{name}/roles", Read, Leader, show_roles),
        Route::post("/pd/api/v1/scheduler-config/{name}/roles", Operate, Leader, change_roles),
    ]
}

async fn all(session: Session) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let shown = views(&session, &cluster).await?;
    Ok(json::ok(&shown.into_iter().map(|(_, name, view)| (name, view)).collect::<Map<String, Value>>()))
}

async fn show(session: Session, Path(name): Path<String>) -> HttpResult {
    let cluster = session.bootstrapped()?;
    let (scheduler, part) = named(&name).ok_or_else(not_found)?;
    let mut shown = views(&session, &cluster).await?.into_iter();
    // Without the name of a range, the first one is shown.
    let is_asked = |(known, full, _): &(SchedulerName, String, Value)| {
        *known == scheduler && (part.is_empty() || input::same(full, &name))
    };
    let (_, _, view) = shown.find(is_asked).ok_or_else(not_found)?;
    // As in tikv/pd, this scheduler shows only its roles.
    Ok(json::ok(if scheduler == SchedulerName::ShuffleRegion { &view["roles"] } else { &view }))
}

/// The settings of all schedulers that are present, with the names under which they are listed.
async fn views(
    session: &Session,
    cluster: &Cluster,
) -> Result<Vec<(SchedulerName, String, Value)>, Response<Body>> {
    let found = cluster
        .plan(|planner, _| (planner.evicted_stores().collect::<Vec<_>>(), planner.network_slow_store()))
        .await;
    let (evicted, slow_network) = found.map_err(|_| not_leader())?;
    let settings = session.replicated_config().now();
    let entries = &settings.schedule.schedulers_v2;
    let mut all = Vec::new();
    for scheduler in settings.planner_config().schedulers {
        let shown = match scheduler {
            SchedulerName::EvictLeader | SchedulerName::GrantLeader => {
                vec![serde_json::to_value(LeaderStores::of(entries, scheduler))]
            }
            SchedulerName::ScatterRange => {
                ScatterRange::read(entries).unwrap_or_default().iter().map(serde_json::to_value).collect()
            }
            SchedulerName::BalanceRange => {
                let jobs = RangeJobs::read(entries).unwrap_or_default();
                vec![Ok(jobs.0.iter().map(job_view).collect())]
            }
            _ => {
                let found = evicted.iter().filter(|(by, _)| *by == scheduler).map(|(_, store)| store.0);
                let mut view = schedulers::shown(entries, scheduler, &found.collect::<Vec<_>>());
                if let (SchedulerName::EvictSlowStore, Some(slow)) = (scheduler, slow_network) {
                    schedulers::show_slow_network(&mut view, slow);
                }
                vec![Ok(Value::Object(view))]
            }
        };
        for (name, view) in listed(scheduler, entries).into_iter().zip(shown) {
            all.push((scheduler, name, view.map_err(json::failed)?));
        }
    }
    Ok(all)
}

async fn change(session: Session, headers: HeaderMap, Path(name): Path<String>, body: Bytes) -> HttpResult {
    let input = read_settings(&body).map_err(json::bad_request)?;
    session.bootstrapped()?;
    if let Some((SchedulerName::ScatterRange, range)) = named(&name) {
        return change_range(&session, &headers, range, &input).await;
    }
    let scheduler = present(&session, &name).ok_or_else(not_found)?;
    check_required(scheduler, &input).map_err(json::bad_request)?;
    match scheduler {
        SchedulerName::EvictLeader | SchedulerName::GrantLeader => {
            leader_stores::apply(&session, &headers, scheduler, &input).await
        }
        SchedulerName::BalanceRange => {
            let path = "/pd/api/v1/scheduler-config/balance-range-scheduler/job";
            Err(json::bad_request(format!("update config is not supported: add a job with PUT {path}")))
        }
        SchedulerName::EvictSlowStore | SchedulerName::EvictSlowTrend => {
            apply(&session, &headers, scheduler, &input, "Config updated.").await
        }
        _ => apply(&session, &headers, scheduler, &input, UPDATED).await,
    }
}

/// Reads the fields of a request about a scheduler. As in tikv/pd, `null` counts as missing, and `3.0` means
/// 3.
pub fn read_settings(body: &[u8]) -> Result<Map<String, Value>, String> {
    let mut input: Map<String, Value> = json_body::parse(body).map_err(|malformed| malformed.text)?;
    input.retain(|_, value| !value.is_null());
    for value in input.values_mut() {
        if let Some(number) = query::whole_number(value) {
            *value = number.into();
        }
    }
    Ok(input)
}

/// Rejects a change that lacks a setting which tikv/pd requires.
fn check_required(scheduler: SchedulerName, input: &Map<String, Value>) -> Result<(), String> {
    let required: &[&str] = match scheduler {
        SchedulerName::BalanceHotRegion | SchedulerName::BalanceLeader | SchedulerName::BalanceWitness
            if input.is_empty() =>
        {
            return Err("Config item is not found: the request names no setting".to_owned());
        }
        SchedulerName::EvictSlowTrend => &["recovery-duration"],
        SchedulerName::GrantHotRegion => &["store-id", "store-leader-id"],
        SchedulerName::GrantLeader => &["store_id"],
        SchedulerName::ShuffleHotRegion => &["limit"],
        _ => &[],
    };
    match required.iter().find(|name| !input.keys().any(|given| input::same(given, name))) {
        Some(name) => Err(format!("{name} is missing: {scheduler} requires it")),
        None => Ok(()),
    }
}

/// The roles whose replicas `shuffle-region-scheduler` moves.
async fn show_roles(session: Session, Path(name): Path<String>) -> HttpResult {
    if SchedulerName::of_name(&name) != Some(SchedulerName::ShuffleRegion) {
        return Err(not_found());
    }
    show(session, Path(name)).await
}

/// Sets the roles whose replicas `shuffle-region-scheduler` moves.
async fn change_roles(
    session: Session,
    headers: HeaderMap,
    Path(name): Path<String>,
    body: Bytes,
) -> HttpResult {
    let roles: Vec<String> =
        json_body::parse(&body).map_err(|malformed| json::bad_request(&malformed.text))?;
    session.bootstrapped()?;
    let scheduler = present(&session, &name).filter(|scheduler| *scheduler == SchedulerName::ShuffleRegion);
    let scheduler = scheduler.ok_or_else(not_found)?;
    let input = Map::from_iter([("roles".to_owned(), Value::from(roles))]);
    apply(&session, &headers, scheduler, &input, UPDATED).await
}

async fn apply(
    session: &Session,
    headers: &HeaderMap,
    scheduler: SchedulerName,
    input: &Map<String, Value>,
    updated: &'static str,
) -> HttpResult {
    let has_changed = Mutex::new(false);
    let edit = |draft: &mut Draft| {
        let mut entries = draft.schedule.schedulers_v2.clone();
        let changes = schedulers::change(&mut entries, scheduler, input)?;
        *has_changed.lock() = changes;
        if changes { draft.set_schedulers(&entries) } else { Ok(()) }
    };
    let changed = configure(session, headers, edit).await;
    let same = "Config is the same with origin, so do nothing.";
    let text = if *has_changed.lock() { updated } else { same };
    let text = format!("{text}{}", schedulers::without_effect(scheduler, input));
    // As in tikv/pd, this scheduler responds with plain text.
    let is_plain = scheduler == SchedulerName::BalanceHotRegion && changed.is_ok();
    Ok(if is_plain { json::text(text) } else { respond(changed, &text) })
}

/// The scheduler with this name, if it is enabled.
fn present(session: &LeaderSession, name: &str) -> Option<SchedulerName> {
    let here = session.replicated_config().now().planner_config().schedulers;
    SchedulerName::of_name(name).filter(|scheduler| here.contains(scheduler))
}
