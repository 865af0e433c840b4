//! Safe points and barriers, with times and ages instead of timestamps.

use serde_json::Value;

use super::any::cell;
use super::{Layout, items, with_header};
use crate::catalog::gc::NO_KEYSPACE;
use crate::catalog::tso::LOGICAL_BITS;
use crate::units;

/// The response of `gc-state all` or `gc-state keyspace`.
pub const GC_STATES: Layout = Layout::Custom(states);
pub const SERVICE_SAFE_POINTS: Layout = Layout::Custom(services);

/// A barrier without an end has the largest time that its protocol can express. In seconds.
const FOREVER_S: i64 = 100 * 365 * 86_400;

fn states(response: &Value, now_ms: u64) -> String {
    let states = response["gc_states"].as_array().map_or(std::slice::from_ref(response), Vec::as_slice);
    let scope = |state: &Value| keyspace(state.get("keyspace_id").unwrap_or(&state["effective_keyspace_id"]));
    let safe_points = states.iter().map(|state| {
        let [txn, txn_age] = time_and_age(&state["txn_safe_point"], now_ms);
        let [gc, gc_age] = time_and_age(&state["gc_safe_point"], now_ms);
        [scope(state), txn, txn_age, gc, gc_age]
    });

    let own = states.iter().flat_map(|state| items(&state["gc_barriers"]).map(move |it| (scope(state), it)));
    let mut barriers: Vec<_> =
        own.chain(items(&response["global_gc_barriers"]).map(|it| ("all".to_owned(), it))).collect();
    barriers.sort_by_key(|(_, barrier)| barrier["barrier_ts"].as_u64());
    let barriers = barriers.into_iter().map(|(scope, barrier)| {
        let [time, age] = time_and_age(&barrier["barrier_ts"], now_ms);
        [scope, cell(&barrier["barrier_id"]), time, age, expiry(barrier["ttl_seconds"].as_i64())]
    });
    format!(
        "{}\n{}",
        with_header(["KEYSPACE", "TXN SAFE POINT", "AGE", "GC SAFE POINT", "AGE"], safe_points),
        with_header(["KEYSPACE", "BARRIER", "KEEPS DATA SINCE", "AGE", "EXPIRES"], barriers)
    )
}

fn services(response: &Value, now_ms: u64) -> String {
    let row = |service: &Value| {
        let [time, age] = time_and_age(&service["safe_point"], now_ms);
        let left_s = service["expired_at"].as_i64().map(|at_s| at_s.saturating_sub((now_ms / 1_000) as i64));
        [keyspace(&service["keyspace_id"]), cell(&service["service_id"]), time, age, expiry(left_s)]
    };
    let header = ["KEYSPACE", "SERVICE", "KEEPS DATA SINCE", "AGE", "EXPIRES"];
    let table = with_header(header, items(&response["service_gc_safe_points"]).map(row));
    match time_and_age(&response["gc_safe_point"], now_ms) {
        [time, age] if age.is_empty() => format!("{table}GC safe point: {time}\n"),
        [time, age] => format!("{table}GC safe point: {time} ({age} ago)\n"),
    }
}

fn keyspace(id: &Value) -> String {
    id.as_u64()
        .filter(|id| *id != u64::from(NO_KEYSPACE))
        .map_or_else(|| "none".to_owned(), |id| id.to_string())
}

fn time_and_age(timestamp: &Value, now_ms: u64) -> [String; 2] {
    match timestamp.as_u64().unwrap_or_default() {
        0 => ["the beginning".to_owned(), String::new()],
        timestamp => {
            let ms = timestamp >> LOGICAL_BITS;
            [units::moment(ms), units::duration(now_ms.saturating_sub(ms))]
        }
    }
}

fn expiry(left_s: Option<i64>) -> String {
    match left_s {
        None => String::new(),
        Some(FOREVER_S..) => "never".to_owned(),
        Some(..=0) => "expired".to_owned(),
        Some(left_s) => format!("in {}", units::duration(left_s.unsigned_abs() * 1_000)),
    }
}
