use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use super::{field, read, read_strict};
use crate::HoldRequest;

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
struct Rule {
    start_key: String,
    count: i64,
    version: u64,
    weight: f64,
    is_witness: bool,
    labels: BTreeMap<String, String>,
    rules: Vec<Rule>,
}

fn rule(text: &str) -> Rule {
    read(text.as_bytes()).unwrap()
}

fn error(text: &str) -> String {
    read_strict::<Rule>(text.as_bytes()).unwrap_err().to_string()
}

#[test]
fn fields_match_in_any_case_and_map_keys_stay_as_they_are() {
    let found =
        rule(r#"{"COUNT": 2, "Labels": {"Zone": "A"}, "rules": [{"\u017ftart_\u212aey": "a"}], "x": [{}]}"#);
    assert_eq!((found.count, found.labels["Zone"].as_str()), (2, "A"));
    assert_eq!(found.rules[0].start_key, "a");
    assert_eq!(rule(r#"{"StartKey": "a", "start-key": "a"}"#), Rule::default());

    let object = json!({"id": 1, "ID": 2, "Name": 3, "NAME": 4});
    let found = ["id", "name", "other"].map(|name| field(object.as_object().unwrap(), name).cloned());
    assert_eq!(found, [Some(json!(1)), Some(json!(4)), None]);
}

#[test]
fn the_last_value_wins_and_null_is_the_zero_value() {
    assert_eq!(rule(r#"{"count": 1, "Count": 2, "count": null}"#).count, 2);
    assert_eq!(rule(r#"{"rules": [{}], "rules": null, "start_key": null}"#), Rule::default());
    assert_eq!(rule("null"), Rule::default());
    assert_eq!(rule(r#"{"rules": [null]}"#).rules, [Rule::default()]);
    assert_eq!(rule(r#"{"labels": {"a": "b", "a": null}}"#).labels["a"], "");
    assert_eq!(read::<Vec<u64>>(b"[null, 1]").unwrap(), [0, 1]);
    assert_eq!(read::<Vec<Option<bool>>>(b"[null, true]").unwrap(), [None, Some(true)]);
}

#[test]
fn numbers_have_the_formats_that_go_accepts() {
    let found = rule(r#"{"count": -0, "version": 18446744073709551615, "weight": 1e2}"#);
    assert_eq!((found.count, found.version, found.weight), (0, u64::MAX, 100.0));
    for wrong in ["1.0", "1e3", "9223372036854775808", "\"1\"", "true"] {
        assert!(error(&format!(r#"{{"count": {wrong}}}"#)).contains("expected an integer"), "{wrong}");
    }
    assert!(error(r#"{"version": -0}"#).contains("from 0 to"));
    assert!(error(r#"{"weight": 1e999}"#).contains("out of range"));
}

#[test]
fn a_value_is_the_same_as_with_serde_json() {
    let text = r#" {"a": [1, -2, -0, 2.5e3, 1E+2, 18446744073709551616, true, false, null, [], {}],
        "": "\"\\\/\b\f\n\r\t\u0000\u00e9\ud83d\ude00é\\u0041,:]}", "b": 1, "b": {"c\\": "\\"}} "#;
    assert_eq!(read::<Value>(text.as_bytes()).unwrap(), serde_json::from_str::<Value>(text).unwrap());
}

#[test]
fn invalid_unicode_is_replaced() {
    assert_eq!(read::<String>(b"\"a\xe2\x82b\xff\"").unwrap(), "a\u{fffd}\u{fffd}b\u{fffd}");
    assert_eq!(read::<String>(br#""\ud83d\u0041\ude00\n""#).unwrap(), "\u{fffd}A\u{fffd}\n");
}

#[test]
fn an_error_names_the_field_and_the_line() {
    for (text, expected) in [
        (
            "{\"rules\": [{},\n{\"Count\":\n\"2\"}]}",
            "field rules[1].count in line 3: expected an integer, found a string",
        ),
        ("{\"labels\": {\"a\": 1}}", "field labels.a in line 1: expected a string, found a number"),
        ("\n[\"a\", 1]", "line 2: expected an object, found a list"),
        ("{}\n{}", "line 2: invalid character '{' after top-level value"),
        ("{\n\"StartKey\": 1}", "line 2: unknown field \"StartKey\"; did you mean \"start_key\"?"),
        (
            "{\"rules\": [{\"cuont\": 1}]}",
            "field rules[0] in line 1: unknown field \"cuont\"; did you mean \"count\"?",
        ),
    ] {
        assert_eq!(error(text), expected);
    }
    assert!(error(r#"{"zzz": 1}"#).contains("the known fields are start_key, count,"));
    assert_eq!(read_strict::<Rule>(br#"{"Comment": "a", "_note": 1}"#).unwrap(), Rule::default());
}

#[test]
fn enums_and_structs_that_deny_unknown_fields_work() {
    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "snake_case")]
    enum Subject {
        Store(u64),
        Region(u64),
    }
    assert_eq!(read::<Subject>(br#"{"store": 4}"#).unwrap(), Subject::Store(4));
    assert!(read::<Subject>(br#"{"store": 4, "region": 5}"#).is_err());
    assert!(
        read::<HoldRequest>(br#"{"zzz": 1}"#).unwrap_err().problem().starts_with("unknown field \"zzz\"")
    );
}

#[test]
fn deep_nesting_is_skipped_or_rejected_without_overflowing_the_stack() {
    let nested = |depth: usize| format!(r#"{{"x": {}{}}}"#, "[".repeat(depth), "]".repeat(depth));
    assert_eq!(rule(&nested(9_999)), Rule::default());
    assert!(read::<Value>(nested(9_999).as_bytes()).unwrap_err().problem().contains("levels deep"));
    let too_deep = read::<Rule>(nested(10_000).as_bytes()).unwrap_err();
    assert_eq!(too_deep.problem(), "invalid character '[' exceeded max depth");
}
