//! Fuzz targets for the parsers of requests.

use serde_json::{Map, Value};

use crate::codec::json_body;
use crate::codec::path::parameters;
use crate::codec::query::{Query, id, integer, read_key};
use crate::member::members;
use crate::scheduling::{checkers, operators};
use crate::store::{store_limits, stores};
use crate::v2::parameters::Parameters;

/// Query strings of v1 and v2.
fn http_query(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let query = Query::parse(&text);
    for name in ["limit", "key", "format", ""] {
        let _ = (
            query.has(name),
            query.text(name),
            query.key(name),
            query.integer(name, 0),
            query.all(name).count(),
        );
    }
    let _ = (read_key(data, &query), integer(&text), id(&text));
    if let Ok(given) = Parameters::parse(Some(&text), &["start", "cells"]) {
        let _ = (given.key("start"), given.integer("cells", 1, 9));
    }
}

/// JSON bodies. The decoder must agree with `serde_json` on all that it accepts, and may also accept invalid
/// Unicode.
fn json_body(data: &[u8]) {
    let read = json_body::parse::<Value>(data);
    match serde_json::from_slice::<Value>(data) {
        Ok(value) => assert_eq!(read.ok(), Some(value)),
        Err(_) => assert!(!read.is_err_and(|malformed| malformed.text.is_empty())),
    }
}

/// Requests for operators and for pauses.
fn operator_body(data: &[u8]) {
    let _ = checkers::read_delay(data);
    if let Ok(input) = serde_json::from_slice::<Map<String, Value>>(data) {
        let _ = operators::read(&input, true);
    }
}

/// Limits, weights and labels of stores, and the priority of a member.
fn store_body(data: &[u8]) {
    let _ = store_limits::read_limit(data);
    if let Ok((leader, region)) = store_limits::read_weights(data) {
        assert!(leader >= 0.0 && region >= 0.0, "{leader} {region}");
    }
    if let Ok(given) = serde_json::from_slice::<Map<String, Value>>(data) {
        let priorities = given.values().filter(|value| members::integer(value).is_some()).count();
        let numbers = given.values().filter(|value| value.is_number()).count();
        assert!(priorities <= numbers, "{given:?}");
        let wanted = given.len();
        if let Ok(labels) = stores::read_labels(given) {
            assert_eq!(labels.len(), wanted);
        }
    }
}

/// Parts of a path. Escaped bytes must come back unchanged, except for invalid UTF-8.
fn path_part(data: &[u8]) {
    let _ = parameters("/region/id/{id}/label/{key}", &String::from_utf8_lossy(data));
    let escaped: String = data.iter().map(|byte| format!("%{byte:02x}")).collect();
    assert_eq!(parameters("/label/{key}", &format!("/label/{escaped}")), [String::from_utf8_lossy(data)]);
}

type Parser = (&'static str, fn(&[u8]), &'static [&'static str]);

/// Each parser with its name and some valid inputs.
pub const PARSERS: &[Parser] = &[
    ("http_query", http_query, &["key=%61%FF&limit=7&format=hex", "start=6100&cells=9", "%zz&=&+"]),
    ("json_body", json_body, &[r#"{"a": [1, -2.5e3, "\u00e9", null, true]}"#, "[[[{}]]]"]),
    (
        "operator_body",
        operator_body,
        &[r#"{"name": "add-peer", "region_id": 1, "store_id": 2}"#, r#"{"delay": 30}"#],
    ),
    (
        "store_body",
        store_body,
        &[
            r#"{"rate": 5, "type": "add-peer", "labels": {"zone": "z1"}}"#,
            r#"{"leader": 1.5, "region": 2}"#,
            r#"{"zone": "z1", "host": "h1"}"#,
            r#"{"leader-priority": -3}"#,
        ],
    ),
    ("path_part", path_part, &["/region/id/7/label/a%2Fb", "/a+b/%ff"]),
];
