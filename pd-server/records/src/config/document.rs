//! Reads and writes nested JSON by dotted names, such as `schedule.max-store-down-time`.

use serde_json::{Map, Value};

/// Sets the value of a name, and creates missing objects.
pub(super) fn put(document: &mut Map<String, Value>, name: &str, value: Value) {
    match name.split_once('.') {
        None => {
            document.insert(name.to_owned(), value);
        }
        Some((section, rest)) => {
            let inner = document.entry(section).or_insert_with(|| Value::Object(Map::new()));
            // A value that is not an object cannot contain the setting, so it is replaced.
            if !inner.is_object() {
                *inner = Value::Object(Map::new());
            }
            if let Value::Object(inner) = inner {
                put(inner, rest, value);
            }
        }
    }
}

pub(super) fn get<'a>(document: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    match name.split_once('.') {
        None => document.get(name),
        Some((section, rest)) => get(document.get(section)?.as_object()?, rest),
    }
}

/// Removes the value of a name.
pub(super) fn take(document: &mut Map<String, Value>, name: &str) -> Option<Value> {
    match name.split_once('.') {
        None => document.shift_remove(name),
        Some((section, rest)) => take(document.get_mut(section)?.as_object_mut()?, rest),
    }
}

/// Copies values from `other` that `document` lacks. So settings that only another version of PD knows are
/// kept.
pub(super) fn complete(document: &mut Map<String, Value>, other: &Map<String, Value>) {
    for (name, value) in other {
        match (document.get_mut(name), value) {
            (None, value) => {
                document.insert(name.clone(), value.clone());
            }
            (Some(Value::Object(known)), Value::Object(other)) => complete(known, other),
            (Some(_), _) => {}
        }
    }
}
