//! Tables for responses without a layout of their own.

use serde_json::Value;

use super::{items, lines, with_header};
use crate::units;

const NOTHING: &str = "none\n";

/// A list of objects has one row for each. An object has names and values, and then a table for each of its
/// lists of objects.
pub fn of(value: &Value) -> String {
    match value {
        _ if is_empty(value) => NOTHING.to_owned(),
        Value::Array(list) if list.iter().any(Value::is_object) => rows(list.iter()),
        Value::Array(list) => list.iter().map(|item| units::plain(&cell(item)) + "\n").collect(),
        Value::Object(fields) => {
            let is_table = |field: &Value| items(field).any(|item| item.is_object() && pair(item).is_none());
            let (mut named, mut tables) = (Vec::new(), Vec::new());
            for (name, field) in fields {
                if is_table(field) {
                    tables.push(format!("{}:\n{}", units::plain(name), rows(items(field))));
                } else {
                    flatten(name, field, &mut named);
                }
            }
            named.retain(|[_, value]| tables.is_empty() || !value.is_empty());
            let named = (!named.is_empty()).then(|| with_header(["NAME", "VALUE"], named));
            named.into_iter().chain(tables).collect::<Vec<_>>().join("\n")
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
            units::plain(&cell(value)) + "\n"
        }
    }
}

/// One row for each object, and one column for each field that any of them has.
pub fn rows<'a>(objects: impl Iterator<Item = &'a Value>) -> String {
    let objects: Vec<&Value> = objects.collect();
    let mut names: Vec<&String> = Vec::new();
    for name in objects.iter().filter_map(|object| object.as_object()).flat_map(|fields| fields.keys()) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    if names.is_empty() {
        return NOTHING.to_owned();
    }
    let row = |object: &&Value| names.iter().map(|name| field(name, &object[name.as_str()])).collect();
    let header = names.iter().map(|name| name.to_uppercase().replace(['_', '-'], " "));
    lines(header.collect(), objects.iter().map(row).collect())
}

/// A value on one line, without JSON's quotes and brackets.
pub fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        // tikv/pd keeps the settings of a scheduler as JSON in a string.
        Value::String(text) if text.starts_with('{') => {
            serde_json::from_str(text).map_or_else(|_| text.clone(), |object| cell(&object))
        }
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::Array(list) => {
            let is_flat = list.iter().all(|item| !item.is_object() || pair(item).is_some());
            let cells = list.iter().map(cell).filter(|cell| !cell.is_empty());
            cells.collect::<Vec<_>>().join(if is_flat { "," } else { "; " })
        }
        Value::Object(fields) => pair(value).unwrap_or_else(|| {
            let cells = fields.iter().filter(|(_, value)| !is_empty(value) && *value != "");
            let cells = cells.map(|(name, value)| match field(name, value) {
                cell if cell.is_empty() => name.clone(),
                cell => format!("{name}={cell}"),
            });
            cells.collect::<Vec<_>>().join(" ")
        }),
    }
}

/// Like [`cell`], but shows the times of tikv/pd's responses as dates.
fn field(name: &str, value: &Value) -> String {
    match (name, value.as_u64().filter(|time| *time > 0)) {
        ("created_at" | "state_changed_at" | "timestamp" | "start_timestamp", Some(seconds)) => {
            units::moment(seconds.saturating_mul(1_000))
        }
        ("update_time", Some(ms)) => units::moment(ms),
        _ => cell(value),
    }
}

/// A label as `key=value`.
fn pair(value: &Value) -> Option<String> {
    let fields = value.as_object().filter(|fields| fields.len() == 2)?;
    Some(format!("{}={}", fields.get("key")?.as_str()?, fields.get("value")?.as_str()?))
}

fn flatten(path: &str, value: &Value, rows: &mut Vec<[String; 2]>) {
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            for (name, field) in fields {
                flatten(&format!("{path}.{name}"), field, rows);
            }
        }
        _ => rows.push([path.to_owned(), field(path, value)]),
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(list) => list.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}
