//! `evict-leader-scheduler` moves the leaders away from the stores that it names. tiup and tidb-operator name
//! a store before they restart it. `grant-leader-scheduler` moves leaders to the stores that it names.

use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use pd_cluster::{CallError, StoreRefusal};
use pd_front::Need::Operate;
use pd_front::Responder::Leader;
use pd_records::config::Draft;
use pd_records::config::schedulers::{HexRange, LeaderStores};
use scheduler::SchedulerName;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::schedulers::NOT_FOUND;
use crate::HttpResult;
use crate::codec::path::Path;
use crate::codec::{json, json_body, query};
use crate::control::config::{configure, respond};
use crate::routing::{Route, Session, not_found};
use crate::store::stores::rejected;

/// Most transfers per batch, as in tikv/pd.
const BATCH_MAX: u64 = 10;
const CREATED: &str = "The scheduler is created.";
const APPLIED: &str = "The scheduler has been applied to the store.";
const LAST: &str = "The last store has been deleted";
const NOT_NAMED: &str = "[PD:scheduler:ErrScheduleConfigNotExist]the config does not exist";

/// Routes of these schedulers only. They also use the routes for all schedulers.
pub fn routes() -> Vec<Route> {
    vec![Route::delete("/pd/api/v1/scheduler-config/{name}/delete/{store_id}", Operate, Leader, remove_store)]
}

/// The fields of a request.
#[derive(Debug, PartialEq, Eq)]
struct LeaderStoresRequest {
    store: Option<u64>,
    ranges: Option<Vec<HexRange>>,
    batch: Option<u64>,
}

impl LeaderStoresRequest {
    /// Reads `store_id`, `ranges` and `batch`. Other fields are ignored, as in tikv/pd.
    fn read(input: &Map<String, Value>) -> Result<LeaderStoresRequest, String> {
        let field = |name: &str| json_body::field(input, name).filter(|value| !value.is_null());
        let whole =
            |value: &Value| value.as_u64().ok_or_else(|| format!("store_id {value} is not a store ID"));
        let store = field("store_id").map(whole).transpose()?;
        let ranges = field("ranges").map(read_ranges).transpose()?;
        if ranges.is_some() && store.is_none() {
            return Err("ranges are those of a store: store_id is missing".to_owned());
        }
        let batch = field("batch").map(|value| {
            let batch = value.as_u64().filter(|batch| (1..=BATCH_MAX).contains(batch));
            batch.ok_or_else(|| format!("batch is invalid, it should be in [1, {BATCH_MAX}]"))
        });
        Ok(LeaderStoresRequest { store, ranges, batch: batch.transpose()? })
    }
}

/// Reads ranges in one of two forms: as they are shown, `{"start-key": "61", "end-key": "62"}` in hex, or as
/// a list of start and end keys, each escaped as in a URL.
fn read_ranges(value: &Value) -> Result<Vec<HexRange>, String> {
    const EXPECTED: &str =
        "ranges: a list of objects with start-key and end-key in hex, or of keys in pairs, is expected";
    // A misspelt field is an error, because the range would cover all keys without it.
    if let Ok(ranges) = api::json::read_strict::<Vec<HexRange>>(value.to_string().as_bytes()) {
        return Ok(if ranges.is_empty() { vec![HexRange::default()] } else { ranges });
    }
    let keys = Vec::<String>::deserialize(value).map_err(|_| EXPECTED)?;
    let key = |text: &String| query::decode(text).map(hex::encode_upper);
    let pair = |pair: &[String]| match pair {
        [start, end] => Ok(HexRange { start_key: key(start)?, end_key: key(end)? }),
        _ => Err(EXPECTED.to_owned()),
    };
    keys.chunks(2).map(pair).collect()
}

/// Adds a store. The first one creates the scheduler.
pub async fn add(
    session: &Session,
    headers: &HeaderMap,
    scheduler: SchedulerName,
    input: &Map<String, Value>,
) -> HttpResult {
    if json_body::field(input, "store_id").is_none() {
        return Err(json::bad_request("missing store id"));
    }
    apply(session, headers, scheduler, input).await
}

/// Adds a store or changes settings. The scheduler exists as soon as it has a store.
pub async fn apply(
    session: &Session,
    headers: &HeaderMap,
    scheduler: SchedulerName,
    input: &Map<String, Value>,
) -> HttpResult {
    let wanted = LeaderStoresRequest::read(input).map_err(json::bad_request)?;
    if wanted.batch.is_some() && scheduler != SchedulerName::EvictLeader {
        return Err(json::bad_request(format!("Config item is not found: batch of {scheduler}")));
    }
    let cluster = session.bootstrapped()?;
    let stores = cluster.stores();
    if let Some(id) = wanted.store.filter(|id| !stores.has(*id)) {
        return Err(rejected(&CallError::Store(StoreRefusal::NotFound(id))));
    }
    let is_new = Mutex::new(false);
    let edit = |draft: &mut Draft| {
        let mut entries = draft.schedule.schedulers_v2.clone();
        let mut named = LeaderStores::of(&entries, scheduler);
        *is_new.lock() = named.store_id_ranges.is_empty();
        // A removed store has no leaders.
        named.store_id_ranges.retain(|id, _| stores.has(*id));
        if let Some(id) = wanted.store {
            let before = named.store_id_ranges.remove(&id);
            let ranges = wanted.ranges.clone().or(before).unwrap_or_else(|| vec![HexRange::default()]);
            named.store_id_ranges.insert(id, ranges);
        }
        // Only one of the two schedulers has batches.
        named.batch = named.batch.map(|batch| wanted.batch.unwrap_or(batch));
        named.put_into(&mut entries, scheduler);
        draft.set_schedulers(&entries)
    };
    let changed = configure(session, headers, edit).await;
    let done = if *is_new.lock() { CREATED } else { APPLIED };
    Ok(respond(changed, done))
}

/// Removes a store from the scheduler. The scheduler ends with its last store.
pub async fn remove(
    session: &Session,
    headers: &HeaderMap,
    scheduler: SchedulerName,
    store: &str,
) -> HttpResult {
    let id = query::id(store).map_err(json::bad_request)?;
    session.bootstrapped()?;
    let before = Mutex::new((0, false));
    let edit = |draft: &mut Draft| {
        let mut entries = draft.schedule.schedulers_v2.clone();
        let mut named = LeaderStores::of(&entries, scheduler);
        let count = named.store_id_ranges.len();
        let was_there = named.store_id_ranges.remove(&id).is_some();
        *before.lock() = (count, was_there);
        if !was_there {
            return Ok(());
        }
        named.put_into(&mut entries, scheduler);
        draft.set_schedulers(&entries)
    };
    let changed = configure(session, headers, edit).await;
    if changed.is_err() {
        return Ok(respond(changed, LAST));
    }
    let before = *before.lock();
    Ok(match before {
        (0, _) => json::error(StatusCode::NOT_FOUND, NOT_FOUND),
        (_, false) => json::error(StatusCode::NOT_FOUND, NOT_NAMED),
        (1, true) => json::ok(&LAST),
        (_, true) => json::ok(&Value::Null),
    })
}

async fn remove_store(
    session: Session,
    headers: HeaderMap,
    Path((name, store)): Path<(String, String)>,
) -> HttpResult {
    let scheduler = SchedulerName::of_name(&name).filter(|scheduler| names_stores(*scheduler));
    let scheduler = scheduler.ok_or_else(not_found)?;
    remove(&session, &headers, scheduler, &store).await
}

/// True for the schedulers whose settings are stores.
pub fn names_stores(scheduler: SchedulerName) -> bool {
    matches!(scheduler, SchedulerName::EvictLeader | SchedulerName::GrantLeader)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(input: &str) -> Result<LeaderStoresRequest, String> {
        LeaderStoresRequest::read(&serde_json::from_str(input).unwrap())
    }

    #[test]
    fn ranges_are_read_as_they_are_shown_and_as_keys() {
        let range = HexRange { start_key: "61FF".into(), end_key: String::new() };
        let wanted = LeaderStoresRequest { store: Some(2), ranges: Some(vec![range]), batch: Some(10) };
        for ranges in [r#"[{"start-key": "61FF"}]"#, r#"[{"Start-Key": "61FF"}]"#, r#"["a%FF", ""]"#] {
            let input = format!(r#"{{"name": "x", "store_id": 2, "ranges": {ranges}, "batch": 10}}"#);
            assert_eq!(read(&input).as_ref(), Ok(&wanted), "{input}");
        }
    }

    #[test]
    fn errors_name_the_wrong_field() {
        for (input, reported) in [
            (r#"{"store_id": "2"}"#, "store_id \"2\" is not a store ID"),
            (r#"{"store_id": -1}"#, "store_id -1"),
            (r#"{"batch": 11}"#, "[1, 10]"),
            (r#"{"ranges": []}"#, "store_id is missing"),
            (r#"{"store_id": 1, "ranges": ["a"]}"#, "in pairs"),
            (r#"{"store_id": 1, "ranges": [{"start": "61"}]}"#, "start-key and end-key"),
            (r#"{"store_id": 1, "ranges": 7}"#, "start-key and end-key"),
        ] {
            let rejected = read(input).unwrap_err();
            assert!(rejected.contains(reported), "{input}: {rejected}");
        }
    }
}
