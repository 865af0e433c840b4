use serde_json::{Value, json};

use super::*;

/// 2023-11-14T22:13:20Z.
const NOW_MS: u64 = 1_700_000_000_000;

fn shown(value: &Value, layout: Option<&Layout>) -> String {
    of(value, layout, &TableNames::default(), NOW_MS)
}

/// The lines after the header, with `|` between the cells.
fn rows(value: &Value, layout: &Layout) -> Vec<String> {
    let cells = |line: &str| {
        line.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect::<Vec<_>>().join("|")
    };
    shown(value, Some(layout)).lines().skip(1).map(cells).collect()
}

fn hours_ago(hours: u64) -> u64 {
    (NOW_MS - hours * 3_600_000) << 18
}

#[test]
fn known_lists_have_their_columns() {
    let regions = json!({"count": 1, "regions": [null, {"id": 7, "start_key": "", "end_key": "74",
        "peers": [{"store_id": 1}, {"store_id": 20}], "leader": {"store_id": 1}, "approximate_size": 3}]});
    let expected = "ID  START  END  LEADER  STORES  SIZE MiB  KEYS  COVERS\n7          74   1       1,20    3               everything before \"t\"\n";
    assert_eq!(shown(&regions, Some(&REGIONS)), expected);
    assert_eq!(shown(&regions["regions"][1], Some(&REGIONS)), expected, "a single one, too");
    assert!(rows(&json!({"regions": null}), &REGIONS).is_empty());
}

#[test]
fn any_response_becomes_a_table_without_json() {
    for (response, expected) in [
        (json!({"a": {"b": 1}, "c": ["x", "y"]}), "NAME  VALUE\na.b   1\nc     x,y\n"),
        (json!([{"a": 1}, {"b": "é\u{1b}"}]), "A  B\n1\n   é\u{fffd}\n"),
        (json!(["x", "y"]), "x\ny\n"),
        (json!({"no": [{"key": "zone", "value": "z9"}]}), "NAME  VALUE\nno    zone=z9\n"),
        (json!([{"if": [{"op": "in", "of": [1, 2]}, {"op": "is"}]}]), "IF\nop=in of=1,2; op=is\n"),
        (
            json!({"list": [{"created_at": 1_700_000_000}], "more": true}),
            "NAME  VALUE\nmore  true\n\nlist:\nCREATED AT\n2023-11-14T22:13:20Z\n",
        ),
        (json!([{"args": r#"{"ranges":{"6":[{"end":""}]},"batch":3}"#}]), "ARGS\nranges=6 batch=3\n"),
        (json!(null), "none\n"),
        (json!([]), "none\n"),
        (json!({}), "none\n"),
    ] {
        assert_eq!(shown(&response, None), expected);
    }
}

#[test]
fn a_store_has_the_age_of_its_heartbeat_and_a_member_a_word_for_its_health() {
    let store = json!({"store": {"id": 4, "state_name": "Disconnected", "labels": [{"key": "zone", "value": "z1"}]},
        "status": {"last_heartbeat_ts": "2023-11-14T22:12:37.5Z"}});
    assert_eq!(rows(&store, &STORES), ["4|Disconnected|42 s ago|zone=z1"]);
    let members = json!([{"name": "a", "health": true}, {"name": "b", "health": false, "reason": "why"}]);
    assert_eq!(rows(&members, &HEALTH), ["a|healthy", "b|unhealthy|why"]);
}

#[test]
fn each_barrier_has_a_row_with_its_keyspace_and_age() {
    let barrier =
        |id, hours, ttl| json!({"barrier_id": id, "barrier_ts": hours_ago(hours), "ttl_seconds": ttl});
    let states = json!({
        "gc_states": [
            {"keyspace_id": u32::MAX, "txn_safe_point": 0, "gc_safe_point": 0, "gc_barriers": [barrier("br", 1, 60)]},
            {"keyspace_id": 7, "txn_safe_point": hours_ago(30), "gc_safe_point": hours_ago(31),
                "gc_barriers": [barrier("cdc", 30, i64::MAX)]},
        ],
        "global_gc_barriers": [barrier("old", 2, 0)],
    });
    let expected = [
        "none|the beginning|the beginning",
        "7|2023-11-13T16:13:20Z|1 d 6 h|2023-11-13T15:13:20Z|1 d 7 h",
        "",
        "KEYSPACE|BARRIER|KEEPS DATA SINCE|AGE|EXPIRES",
        "7|cdc|2023-11-13T16:13:20Z|1 d 6 h|never",
        "all|old|2023-11-14T20:13:20Z|2 h|expired",
        "none|br|2023-11-14T21:13:20Z|1 h|in 1 m",
    ];
    assert_eq!(rows(&states, &GC_STATES), expected);

    let services = json!({"gc_safe_point": hours_ago(2), "service_gc_safe_points": [
        {"service_id": "cdc", "safe_point": hours_ago(1), "expired_at": NOW_MS / 1_000 + 7_200},
        {"service_id": "gc_worker", "safe_point": hours_ago(1), "expired_at": i64::MAX},
    ]});
    let expected = [
        "none|cdc|2023-11-14T21:13:20Z|1 h|in 2 h",
        "none|gc_worker|2023-11-14T21:13:20Z|1 h|never",
        "GC safe point: 2023-11-14T20:13:20Z (2 h ago)",
    ];
    assert_eq!(rows(&services, &SERVICE_SAFE_POINTS), expected);
}

#[test]
fn an_operator_is_a_short_row() {
    let at = "2023-11-14 22:13:07.278570751 +0000 UTC m=+36.761145437";
    let line = format!(
        "balance-region {{mv peer: store [6] to [3]}} (kind:region,leader, region:105(60, 5), createAt:{at}, \
         startAt:{at}, currentStep:1, size:15, steps:[0:{{add learner}}, 1:{{remove peer}}], timeout:[1m0s])"
    );
    let row = |state| format!("105|balance-region|{state}|1 of 2|12 s ago|mv peer: store [6] to [3]");
    let list =
        json!([line, format!("{line} timeout (finishAt:{at})"), format!("{line} (finishAt:{at})"), "new"]);
    assert_eq!(rows(&list, &OPERATORS), [row("running"), row("timeout"), row("ended"), "new".into()]);
    assert_eq!(rows(&json!(format!("status: CANCEL, operator: {line}")), &OPERATORS), [row("cancelled")]);
    assert!(rows(&json!(null), &OPERATORS).is_empty());
}

#[test]
fn stores_are_rows_in_the_order_of_their_ids() {
    let limits =
        json!({"10": {"add-peer": 15, "remove-peer": 100_000_000}, "9": {"add-peer": 0.5, "remove-peer": 1}});
    assert_eq!(rows(&limits, &STORE_LIMITS), ["9|0.5|1", "10|15|unlimited"]);
    let loads = json!({"bytes-write-rate": {"10": 1_200.4, "9": 1}, "keys-read-rate": {"10": 2, "9": 3}});
    assert_eq!(rows(&loads, &STORE_LOADS), ["9|1|3", "10|1,200|2"]);
}

#[test]
fn key_ranges_and_stages_have_one_line_each() {
    assert_eq!(rows(&json!([["", "74"]]), &RANGE_HOLES), ["74|everything before \"t\""]);
    let rule = json!({"id": "br", "index": 0, "labels": [{"key": "schedule", "value": "deny", "ttl": "5m"}],
        "data": [{"start_key": "", "end_key": "74"}]});
    for response in [json!([rule]), rule] {
        assert_eq!(rows(&response, &LABEL_RULES), ["br|0|schedule=deny (TTL 5m)|74|everything before \"t\""]);
    }
    let stages = json!([{"info": "force leader", "time": "12:00", "actions": {"store 1": ["a", "b"]}, "details": ["c"]}]);
    assert_eq!(shown(&stages, Some(&RECOVERY)), "12:00  force leader\n  c\n  store 1: a\n  store 1: b\n");
}
