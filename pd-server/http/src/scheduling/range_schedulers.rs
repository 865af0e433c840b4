//! `scatter-range-scheduler` keeps key ranges spread over the stores, each under a name.
//! `balance-range-scheduler` works off jobs that spread key ranges once.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use pd_front::Need::Operate;
use pd_front::Responder::Leader;
use pd_kv::redaction::user_data;
use pd_kv::wall_clock;
use pd_records::config::Draft;
use pd_records::config::schedulers::{HexRange, RangeJob, RangeJobs, ScatterRange};
use scheduler::SchedulerName;
use serde_json::{Map, Value};

use super::schedulers::{CREATED, EXISTED, NOT_FOUND, REMOVED};
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::query::Query;
use crate::codec::{json, json_body, query, units};
use crate::control::config::{configure, respond};
use crate::routing::{Route, Session, not_found};

/// Routes of these schedulers only. They also use the routes for all schedulers.
pub fn routes() -> Vec<Route> {
    vec![
        Route::put("/pd/api/v1/scheduler-config/{name}/job", Operate, Leader, put_job),
        Route::delete("/pd/api/v1/scheduler-config/{name}/job", Operate, Leader, cancel_job),
    ]
}

/// Adds a key range that is kept spread. Its keys are escaped as in a URL.
pub async fn add_range(session: &Session, headers: &HeaderMap, input: &Map<String, Value>) -> HttpResult {
    let key = |name| query::decode(text(input, name)?).map_err(|error| format!("{name}: {error}"));
    let range = || -> Result<ScatterRange, String> {
        let (start_key, end_key) = (key("start_key")?, key("end_key")?);
        let range = ScatterRange {
            range_name: text(input, "range_name")?.to_owned(),
            start_key: hex::encode_upper(start_key),
            end_key: hex::encode_upper(end_key),
        };
        range.check().map(|()| range)
    };
    let range = range().map_err(json::bad_request)?;
    session.bootstrapped()?;
    let edit = |draft: &mut Draft| {
        let mut entries = draft.schedule.schedulers_v2.clone();
        if !range.add_to(&mut entries) {
            return Err(EXISTED.to_owned().into());
        }
        draft.set_schedulers(&entries)
    };
    Ok(respond(configure(session, headers, edit).await, CREATED))
}

/// Changes the keys of a range. As in tikv/pd, they are not escaped here, and a missing key stays as it is.
pub async fn change_range(
    session: &Session,
    headers: &HeaderMap,
    name: &str,
    input: &Map<String, Value>,
) -> HttpResult {
    if optional_text(input, "range-name").map_err(json::bad_request)?.is_some_and(|given| given != name) {
        return Err(json::bad_request("range-name cannot be changed: remove the scheduler and add it again"));
    }
    let start_key = optional_text(input, "start-key").map_err(json::bad_request)?;
    let end_key = optional_text(input, "end-key").map_err(json::bad_request)?;
    let was_there = Mutex::new(false);
    let edit = |draft: &mut Draft| {
        let mut entries = draft.schedule.schedulers_v2.clone();
        let found = ScatterRange::read(&entries)?.into_iter().find(|range| range.range_name == name);
        *was_there.lock() = found.is_some();
        let Some(before) = found else { return Ok(()) };
        let range = ScatterRange {
            range_name: before.range_name,
            start_key: start_key.map_or(before.start_key, hex::encode_upper),
            end_key: end_key.map_or(before.end_key, hex::encode_upper),
        };
        range.check()?;
        ScatterRange::remove_from(&mut entries, name);
        range.add_to(&mut entries);
        draft.set_schedulers(&entries)
    };
    match configure(session, headers, edit).await {
        Ok(()) if *was_there.lock() => Ok(json::ok(&Value::Null)),
        Ok(()) => Err(not_found()),
        changed => Ok(respond(changed, "")),
    }
}

/// Ends the spread of a key range. Its Regions stay where they are until the balance moves them.
pub async fn remove_range(session: &Session, headers: &HeaderMap, name: &str) -> HttpResult {
    session.bootstrapped()?;
    let was_there = Mutex::new(false);
    let edit = |draft: &mut Draft| {
        let mut entries = draft.schedule.schedulers_v2.clone();
        *was_there.lock() = ScatterRange::remove_from(&mut entries, name);
        draft.set_schedulers(&entries)
    };
    let changed = configure(session, headers, edit).await;
    if changed.is_ok() && !*was_there.lock() {
        return Err(json::error(StatusCode::NOT_FOUND, NOT_FOUND));
    }
    Ok(respond(changed, REMOVED))
}

/// Adds a job. The first one creates the scheduler.
pub async fn add_job(session: &Session, headers: &HeaderMap, input: &Map<String, Value>) -> HttpResult {
    let job = read_job(input, wall_clock::now_ms()).map_err(json::bad_request)?;
    session.bootstrapped()?;
    let edit = |draft: &mut Draft| {
        let mut entries = draft.schedule.schedulers_v2.clone();
        let mut jobs = RangeJobs::read(&entries)?;
        jobs.add(job.clone())?;
        jobs.put_into(&mut entries);
        draft.set_schedulers(&entries)
    };
    Ok(respond(configure(session, headers, edit).await, CREATED))
}

async fn put_job(session: Session, headers: HeaderMap, Path(name): Path<String>, body: Bytes) -> HttpResult {
    if !has_jobs(&name) {
        return Err(not_found());
    }
    let input: Map<String, Value> =
        json_body::parse(&body).map_err(|malformed| json::bad_request(&malformed.text))?;
    let added = add_job(&session, &headers, &input).await?;
    // On success, tikv/pd responds with `null`.
    Ok(if added.status().is_success() { json::ok(&Value::Null) } else { added })
}

async fn cancel_job(
    session: Session,
    headers: HeaderMap,
    Path(name): Path<String>,
    query: Query,
) -> HttpResult {
    if !has_jobs(&name) {
        return Err(not_found());
    }
    if !query.has("job-id") {
        return Err(json::bad_request("job-id is required"));
    }
    let id =
        query::id(&query.text("job-id")).map_err(|error| json::bad_request(format!("job-id: {error}")))?;
    session.bootstrapped()?;
    let edit = |draft: &mut Draft| {
        let mut entries = draft.schedule.schedulers_v2.clone();
        let mut jobs = RangeJobs::read(&entries)?;
        jobs.cancel(id, wall_clock::now_ms())?;
        jobs.put_into(&mut entries);
        draft.set_schedulers(&entries)
    };
    Ok(match configure(&session, &headers, edit).await {
        Ok(()) => json::ok(&Value::Null),
        changed => respond(changed, ""),
    })
}

/// True for the only scheduler with jobs.
fn has_jobs(name: &str) -> bool {
    SchedulerName::of_name(name) == Some(SchedulerName::BalanceRange)
}

fn text<'a>(input: &'a Map<String, Value>, name: &str) -> Result<&'a str, String> {
    optional_text(input, name)?.ok_or_else(|| format!("{name} is missing"))
}

fn optional_text<'a>(input: &'a Map<String, Value>, name: &str) -> Result<Option<&'a str>, String> {
    match json_body::field(input, name) {
        Some(Value::String(text)) => Ok(Some(text.as_str())),
        Some(other) => Err(format!("{name} should be text, not {}", user_data(&other.to_string()))),
        None => Ok(None),
    }
}

/// Reads a job. Several ranges have commas between their keys. The keys are escaped as in a URL.
fn read_job(input: &Map<String, Value>, now_ms: u64) -> Result<RangeJob, String> {
    let keys = |name: &str| -> Result<Vec<String>, String> {
        let key = |key| query::decode(key).map(hex::encode_upper).map_err(|error| format!("{name}: {error}"));
        text(input, name)?.split(',').map(key).collect()
    };
    let (starts, ends) = (keys("start-key")?, keys("end-key")?);
    if starts.len() != ends.len() {
        return Err(format!("start-key has {} keys and end-key has {}", starts.len(), ends.len()));
    }
    let ranges = starts.into_iter().zip(ends).map(|(start_key, end_key)| HexRange { end_key, start_key });
    let timeout = optional_text(input, "timeout")?.unwrap_or_default();
    let goal = (text(input, "rule")?, text(input, "engine")?);
    RangeJob::new(goal, text(input, "alias")?, timeout, ranges.collect(), now_ms)
}

/// A job as tools know it, with its times as text.
pub fn job_view(job: &RangeJob) -> Value {
    let mut view = serde_json::to_value(job).unwrap_or_default();
    if let Value::Object(fields) = &mut view {
        fields.retain(|_, value| !value.is_null());
        for name in ["start", "finish", "create"] {
            if let Some(at) = fields.get_mut(name)
                && let Some(ms) = at.as_u64()
            {
                *at = units::time(Duration::from_millis(ms)).into();
            }
        }
    }
    view
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(input: Value) -> Result<Value, String> {
        let Value::Object(input) = input else { panic!("no object") };
        read_job(&input, 1_700_000_001_000).map(|job| job_view(&job))
    }

    #[test]
    fn a_job_is_read_and_shown_as_tools_know_it() {
        let job = json!({
            "name": "balance-range-scheduler", "engine": "tikv", "rule": "leader-scatter", "alias": "test",
            "start-key": "a,x%FF", "end-key": "b,",
        });
        let shown = json!({
            "job-id": 0, "rule": "leader-scatter", "engine": "tikv", "timeout": 1_800_000_000_000_u64,
            "ranges": [{"end-key": "62", "start-key": "61"}, {"end-key": "", "start-key": "78FF"}],
            "alias": "test", "create": "2023-11-14T22:13:21Z", "status": "pending",
        });
        assert_eq!(read(job.clone()), Ok(shown));
        for (field, value, reported) in [
            ("engine", json!("rocks"), "engine:rocks must be"),
            ("rule", json!(1), "rule should be text"),
            ("end-key", json!("b"), "start-key has 2 keys and end-key has 1"),
            ("start-key", json!("%4,x"), "start-key: invalid URL escape"),
        ] {
            let mut wrong = job.clone();
            wrong[field] = value;
            let rejected = read(wrong).unwrap_err();
            assert!(rejected.contains(reported), "{rejected}");
        }
        assert_eq!(read(json!({})), Err("start-key is missing".to_owned()));
    }
}
