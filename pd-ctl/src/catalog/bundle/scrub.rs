//! Removes secrets from the files of a bundle, and on request the keys of users.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// A setting whose name contains one of these may be a secret.
const SECRETS: [&str; 4] = ["password", "secret", "master-key", "access-key"];
/// Settings of schedulers have key ranges in many forms.
const WITH_KEYS: &str = "schedulers-v2";
const HIDDEN: &str = "(hidden)";

/// The error names a file that is not the JSON that it should be.
pub fn files(files: &mut [(String, String)], redacts: bool) -> Result<(), String> {
    let mut parsed = Vec::new();
    for (name, text) in files {
        *text = without_passwords_of_urls(text);
        // The list of Regions can be very long, and has no secrets.
        if name.ends_with("config.json") || redacts && name.rsplit('.').next() == Some("json") {
            parsed.push((
                serde_json::from_str::<Value>(text).map_err(|error| format!("{name}: {error}"))?,
                text,
            ));
        }
    }
    let mut keys = BTreeSet::new();
    for (value, _) in &mut parsed {
        visit("", value, &mut |name, value| {
            if SECRETS.iter().any(|secret| name.contains(secret)) || redacts && shows_keys(name, value) {
                *value = HIDDEN.into();
            }
            keys.extend(key(name, value).filter(|_| redacts));
        });
    }
    // Upper-case hex sorts like the keys themselves, so the simulator sees the same ranges.
    let ranks: BTreeMap<String, u32> = keys.into_iter().zip(1..).collect();
    for (mut value, text) in parsed {
        visit("", &mut value, &mut |name, value| {
            if let Some(rank) = key(name, value).and_then(|key| ranks.get(&key)) {
                *value = format!("{rank:08X}").into();
            }
        });
        *text = format!("{value:#}\n");
    }
    Ok(())
}

/// The empty key only stands for an end of the key space.
fn key(name: &str, value: &Value) -> Option<String> {
    value
        .as_str()
        .filter(|key| matches!(name, "start_key" | "end_key") && !key.is_empty())
        .map(str::to_ascii_uppercase)
}

fn shows_keys(name: &str, value: &Value) -> bool {
    name.ends_with(WITH_KEYS)
        || matches!(name, "range" | "buckets")
        || name == "text" && value.as_str().is_some_and(|text| text.starts_with("scheduler_config/"))
}

/// Calls `look` for each value with the name of its field. The planner's dump is a list of texts that are
/// JSON themselves.
fn visit(name: &str, value: &mut Value, look: &mut impl FnMut(&str, &mut Value)) {
    look(name, value);
    match value {
        Value::Object(fields) => fields.iter_mut().for_each(|(name, value)| visit(name, value, look)),
        Value::Array(items) => items.iter_mut().for_each(|item| visit(name, item, look)),
        Value::String(text) if name.is_empty() => {
            if let Ok(mut inner) = serde_json::from_str(text) {
                visit("inner", &mut inner, look);
                *text = inner.to_string();
            }
        }
        _ => {}
    }
}

fn without_passwords_of_urls(text: &str) -> String {
    let without_user = |after: &'_ str| {
        let host = after.find(|c: char| c.is_whitespace() || matches!(c, '/' | '"')).unwrap_or(after.len());
        after[..host].rfind('@').map_or(0, |at| at + 1)
    };
    text.split("://")
        .enumerate()
        .map(|(nth, part)| if nth == 0 { part } else { &part[without_user(part)..] })
        .collect::<Vec<_>>()
        .join("://")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn scrubbed(redacts: bool) -> Vec<Value> {
        let rule = json!({"Rules": [[{"start_key": "6b31", "end_key": ""}]]}).to_string();
        let mut all = [
            ("a/config.json", json!({"metric": {"address": "http://me:pw@host:1/x"}, "master-key": {"path": "k"}, WITH_KEYS: ["k1"]})),
            ("dump/regions.json", json!([{"start_key": "", "end_key": "6B31"}, {"start_key": "6B31", "end_key": "6A"}])),
            ("dump/planner.json", json!([rule])),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_string()));
        files(&mut all, redacts).unwrap();
        all.iter().map(|(_, text)| serde_json::from_str(text).unwrap()).collect()
    }

    #[test]
    fn secrets_always_go_and_keys_on_request() {
        let plain = scrubbed(false);
        assert_eq!(
            plain[0],
            json!({"metric": {"address": "http://host:1/x"}, "master-key": HIDDEN, WITH_KEYS: ["k1"]})
        );
        assert_eq!(plain[1][0]["end_key"], "6B31");
        let redacted = scrubbed(true);
        assert_eq!(redacted[0][WITH_KEYS], HIDDEN);
        assert_eq!(
            redacted[1],
            json!([{"start_key": "", "end_key": "00000002"}, {"start_key": "00000002", "end_key": "00000001"}])
        );
        assert!(redacted[2][0].as_str().unwrap().contains("\"00000002\""), "{}", redacted[2]);
    }
}
