//! Parses responses of the HTTP API and `pd-ctl`, which are JSON in several layouts or plain text. Values are
//! compared after masking. The layout (indentation and final newline) must be equal.

use serde_json::Value;
use serde_json::ser::{PrettyFormatter, Serializer};

use super::ids::Raise;
use super::order::Unordered;

/// Replaces a value that must exist but may be anything.
const ANY: &str = "<any>";

/// Layout of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// Plain text, not JSON.
    Words,
    /// JSON without whitespace.
    Compact,
    /// JSON with this many spaces per level.
    Indented(usize),
}

/// A parsed response.
#[derive(Debug, Clone, PartialEq)]
pub struct RecordedResponse {
    pub form: Form,
    /// Whether the text ends with a newline.
    pub newline: bool,
    /// The parsed JSON. Plain text becomes a string.
    pub value: Value,
}

/// Cluster ID, addresses and names of one server, with the placeholders that replace them.
#[derive(Debug, Clone, Default)]
pub struct ServerNames(Vec<(String, &'static str)>);

impl ServerNames {
    /// For a server with this cluster ID and these addresses (`host:port`).
    #[must_use]
    pub fn new(cluster_id: u64, client: &str, peer: &str) -> ServerNames {
        ServerNames(vec![
            (cluster_id.to_string(), "<cluster>"),
            (client.to_owned(), "<client address>"),
            (peer.to_owned(), "<peer address>"),
        ])
    }

    /// Adds further addresses of the same server.
    #[must_use]
    pub fn also(mut self, client: &str, peer: &str) -> ServerNames {
        self.0.extend([(client.to_owned(), "<client address>"), (peer.to_owned(), "<peer address>")]);
        self
    }

    /// Adds the default name of a member, which contains the host name.
    #[must_use]
    pub fn of_host(mut self, name: &str) -> ServerNames {
        self.0.push((name.to_owned(), "<default name>"));
        self
    }

    fn mask(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (name, mask)| text.replace(name, mask))
    }
}

impl RecordedResponse {
    /// Wraps a value with the layout of compact JSON.
    #[must_use]
    pub fn value(value: Value) -> RecordedResponse {
        RecordedResponse { form: Form::Compact, newline: false, value }
    }

    /// Parses a text.
    #[must_use]
    pub fn read(text: &str) -> RecordedResponse {
        let newline = text.ends_with('\n');
        let body = text.strip_suffix('\n').unwrap_or(text);
        let Ok(value) = serde_json::from_str::<Value>(body) else {
            return RecordedResponse { form: Form::Words, newline, value: Value::from(body) };
        };
        let forms = [Form::Compact, Form::Indented(2), Form::Indented(4)];
        // Bare numbers and strings look the same in all layouts. Only the indentation is compared here, since
        // languages format numbers differently.
        let blanks = |text: &str| text.lines().map(|l| l.len() - l.trim_start().len()).collect::<Vec<_>>();
        let form = forms.into_iter().find(|form| {
            let written = write(&value, *form);
            blanks(&written) == blanks(body) && (*form != Form::Compact || !has_outer_blank(body))
        });
        match form {
            Some(form) => RecordedResponse { form, newline, value },
            None => RecordedResponse { form: Form::Words, newline, value: Value::from(body) },
        }
    }

    /// Shifts all IDs of stores, Regions and peers.
    #[must_use]
    pub fn raised(mut self, raise: Raise) -> RecordedResponse {
        raise_value(raise, None, &mut self.value);
        self
    }

    /// Masks times, random IDs and the server's own addresses, and sorts the lists in `unordered`.
    #[must_use]
    pub fn masked(mut self, names: &ServerNames, unordered: Unordered) -> RecordedResponse {
        mask_value(names, None, &mut self.value);
        sort(unordered, &[], &mut self.value);
        self
    }

    /// Formats the response as text again.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = match (&self.value, self.form) {
            (Value::String(words), Form::Words) => words.clone(),
            (value, form) => write(value, form),
        };
        if self.newline {
            text.push('\n');
        }
        text
    }

    /// Reduces the response to field names and types.
    #[must_use]
    pub fn shape(mut self) -> RecordedResponse {
        shape_value(&mut self.value);
        self
    }
}

/// Describes each difference of two responses in one line.
#[must_use]
pub fn differences(recorded: &RecordedResponse, ours: &RecordedResponse) -> Vec<String> {
    let mut found = Vec::new();
    if (recorded.form, recorded.newline) != (ours.form, ours.newline) {
        found.push(format!(
            "form: recorded {:?} newline {}, ours {:?} newline {}",
            recorded.form, recorded.newline, ours.form, ours.newline
        ));
    }
    compare("", Some(&recorded.value), Some(&ours.value), &mut found);
    found
}

/// Limit of reported differences per response.
const SHOWN_MAX: usize = 8;

fn compare(path: &str, recorded: Option<&Value>, ours: Option<&Value>, found: &mut Vec<String>) {
    if found.len() >= SHOWN_MAX {
        return;
    }
    match (recorded, ours) {
        (Some(Value::Object(there)), Some(Value::Object(here))) => {
            let names = |fields: &serde_json::Map<String, Value>| fields.keys().cloned().collect::<Vec<_>>();
            let (there_names, here_names) = (names(there), names(here));
            let only_here = here_names.iter().filter(|name| !there.contains_key(*name));
            for name in there_names.iter().chain(only_here) {
                compare(&format!("{path}.{name}"), there.get(name), here.get(name), found);
            }
            if there_names != here_names && there_names.len() == here_names.len() && found.is_empty() {
                found.push(format!("{path}: order of names: recorded {there_names:?}, ours {here_names:?}"));
            }
        }
        (Some(Value::Array(there)), Some(Value::Array(here))) => {
            for at in 0..there.len().max(here.len()) {
                compare(&format!("{path}[{at}]"), there.get(at), here.get(at), found);
            }
        }
        (there, here) if there == here => {}
        (Some(Value::Number(there)), Some(Value::Number(here))) if close(there, here) => {}
        (there, here) => found.push(format!("{path}: recorded {}, ours {}", shown(there), shown(here))),
    }
}

/// Scores are floating-point numbers whose last digits depend on the order of calculations.
fn close(there: &serde_json::Number, here: &serde_json::Number) -> bool {
    match (there.as_f64(), here.as_f64()) {
        (Some(there), Some(here)) if there.fract() != 0.0 => (there - here).abs() <= there.abs() * 1e-9,
        _ => false,
    }
}

fn shown(value: Option<&Value>) -> String {
    let text = value.map_or_else(|| "nothing".to_owned(), Value::to_string);
    text.chars().take(400).collect()
}

fn write(value: &Value, form: Form) -> String {
    use serde::Serialize;
    let mut out = Vec::new();
    let written = match form {
        Form::Compact | Form::Words => serde_json::to_writer(&mut out, value),
        Form::Indented(blanks) => {
            let indent = " ".repeat(blanks);
            let mut writer =
                Serializer::with_formatter(&mut out, PrettyFormatter::with_indent(indent.as_bytes()));
            value.serialize(&mut writer)
        }
    };
    debug_assert!(written.is_ok(), "a value can be written");
    String::from_utf8(out).unwrap_or_default()
}

/// Whether the text has whitespace that compact JSON lacks, as in `"a": 1`.
fn has_outer_blank(text: &str) -> bool {
    text.contains("\": ") && !text.contains("\\\"")
}

/// Whether a field has the ID of a store, Region or peer.
fn is_id(name: &str) -> bool {
    const NAMES: [&str; 9] = [
        "id",
        "store_id",
        "stores",
        "region_id",
        "regions_id",
        "to_store_id",
        "from_store_id",
        "source_region_id",
        "target_region_id",
    ];
    NAMES.contains(&name)
}

/// Whether the field names of this object are store IDs.
fn is_keyed_by_store(name: &str) -> bool {
    name == "store-limit" || name.starts_with("store_leader_") || name.starts_with("store_peer_")
}

fn raise_value(raise: Raise, name: Option<&str>, value: &mut Value) {
    match value {
        Value::Object(fields) => {
            let keyed = name.is_some_and(is_keyed_by_store)
                || (!fields.is_empty() && fields.keys().all(|name| name.parse::<u64>().is_ok()));
            let taken = std::mem::take(fields);
            for (name, mut field) in taken {
                raise_value(raise, Some(&name), &mut field);
                let name = match name.parse::<u64>() {
                    Ok(id) if keyed => raise.id(id).to_string(),
                    _ => name,
                };
                fields.insert(name, field);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| raise_value(raise, name, item)),
        Value::Number(number) if name.is_some_and(is_id) => {
            // Cluster and member IDs are large hashes. All other recorded IDs are small.
            if let Some(id) = number.as_u64().filter(|id| *id <= u64::from(u32::MAX)) {
                *value = raise.id(id).into();
            }
        }
        Value::String(text) => *text = raise.text(text),
        Value::Number(_) | Value::Bool(_) | Value::Null => {}
    }
}

/// Whether a field depends on the time or the machine.
fn is_masked(name: &str) -> bool {
    const NAMES: [&str; 10] = [
        "last_heartbeat",
        "last_heartbeat_ts",
        "uptime",
        "member_id",
        "raft_bootstrap_time",
        "created_at",
        "create_timestamp",
        "state_changed_at",
        "build_ts",
        "data-dir",
    ];
    NAMES.contains(&name)
}

fn mask_value(names: &ServerNames, name: Option<&str>, value: &mut Value) {
    if name.is_some_and(is_masked) {
        *value = ANY.into();
        return;
    }
    match value {
        Value::Object(fields) => {
            for (name, field) in fields.iter_mut() {
                mask_value(names, Some(name), field);
            }
            // Only for members. The same fields of a store are part of the recorded state.
            if ["binary_version", "client_urls", "build_ts"].iter().any(|name| fields.contains_key(*name)) {
                fields.retain(|name, _| {
                    !["deploy_path", "git_hash", "start_timestamp"].contains(&name.as_str())
                });
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| mask_value(names, name, item)),
        Value::String(text) => *text = times_masked(&names.mask(text)),
        Value::Number(number) => {
            let masked = names.mask(&number.to_string());
            if masked != number.to_string() {
                *value = masked.into();
            }
        }
        Value::Bool(_) | Value::Null => {}
    }
}

/// Sorts the lists that have no order. `path` has the field names that lead to `value`.
fn sort(unordered: Unordered, path: &[&str], value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields.iter_mut() {
                sort(unordered, &[path, &[name.as_str()]].concat(), field);
            }
        }
        Value::Array(items) => {
            items.iter_mut().for_each(|item| sort(unordered, path, item));
            if unordered.has(path) {
                items.sort_by_key(sort_key);
            }
        }
        Value::String(_) | Value::Number(_) | Value::Bool(_) | Value::Null => {}
    }
}

fn sort_key(item: &Value) -> (u64, String) {
    let id = item.get("id").or_else(|| item.pointer("/store/id")).and_then(Value::as_u64).unwrap_or(0);
    (id, item.to_string())
}

/// Masks points in time (`2026-11-23 20:30:43.7 +0000 UTC m=+28.3` and RFC 3339), durations after
/// `duration:`, and the IDs that PD gives to new peers.
pub(super) fn times_masked(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        if let Some(length) = moment(rest) {
            out.push_str(ANY);
            rest = &rest[length..];
        } else if out.ends_with("duration:") && next.is_ascii_digit() {
            out.push_str(ANY);
            rest = rest.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '.' || c == 'µ');
        } else if out.ends_with("learner peer ") && next.is_ascii_digit() {
            out.push_str(ANY);
            rest = rest.trim_start_matches(|c: char| c.is_ascii_digit());
        } else {
            out.push(next);
            rest = &rest[next.len_utf8()..];
        }
    }
    out
}

/// Returns the length of the point in time at the beginning of a text.
fn moment(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    let digits =
        |from: usize, to: usize| bytes.get(from..to).is_some_and(|d| d.iter().all(u8::is_ascii_digit));
    let is_date = digits(0, 4)
        && bytes.get(4) == Some(&b'-')
        && digits(5, 7)
        && bytes.get(7) == Some(&b'-')
        && digits(8, 10);
    if !is_date || !matches!(bytes.get(10), Some(b' ' | b'T')) || !digits(11, 13) {
        return None;
    }
    let in_clock = |c: char| c.is_ascii_digit() || matches!(c, ':' | '.' | 'Z' | 'T' | '-');
    let mut end = 11 + text[11..].find(|c| !in_clock(c)).unwrap_or(text.len() - 11);
    for suffix in [" +0000", " UTC", " m=+"] {
        if text[end..].starts_with(suffix) {
            end += suffix.len();
        }
    }
    if text[..end].ends_with("m=+") {
        end += text[end..].find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len() - end);
    }
    Some(end)
}

fn shape_value(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(shape_value),
        Value::Array(items) => {
            items.truncate(1);
            items.iter_mut().for_each(shape_value);
        }
        Value::String(_) => *value = "<text>".into(),
        Value::Number(_) => *value = "<number>".into(),
        Value::Bool(_) | Value::Null => {}
    }
}

#[cfg(test)]
mod tests {
    use super::{Form, RecordedResponse, ServerNames, differences, times_masked};
    use crate::replay::ids::Raise;
    use crate::replay::order::Unordered;

    #[test]
    fn forms_are_distinguished() {
        for (text, form, newline) in [
            ("404 page not found\n", Form::Words, true),
            ("{\"a\":1,\"b\":[1,2]}", Form::Compact, false),
            ("{\n  \"a\": 1\n}\n", Form::Indented(2), true),
            ("{\n    \"a\": 1\n}", Form::Indented(4), false),
            ("\"done\"\n", Form::Compact, true),
            ("", Form::Words, false),
        ] {
            let response = RecordedResponse::read(text);
            assert_eq!((response.form, response.newline), (form, newline), "{text}");
            assert_eq!(response.text(), text);
        }
    }

    #[test]
    fn another_form_order_or_value_is_a_difference() {
        let recorded = RecordedResponse::read("{\n  \"a\": 1,\n  \"b\": \"x\"\n}\n");
        assert!(differences(&recorded, &recorded.clone()).is_empty());
        for ours in [
            "{\"a\":1,\"b\":\"x\"}\n",
            "{\n  \"a\": 1,\n  \"b\": \"x\"\n}",
            "{\n  \"b\": \"x\",\n  \"a\": 1\n}\n",
            "{\n  \"a\": 2,\n  \"b\": \"x\"\n}\n",
            "{\n  \"a\": 1\n}\n",
            "{\n  \"a\": \"1\",\n  \"b\": \"x\"\n}\n",
        ] {
            assert!(!differences(&recorded, &RecordedResponse::read(ours)).is_empty(), "{ours}");
        }
    }

    #[test]
    fn ids_rise_where_they_are_ids() {
        let text =
            "{\"id\":7,\"count\":7,\"store_leader_count\":{\"1\":2},\"text\":\"remove peer on store 6\"}";
        let raised = "{\"id\":1007,\"count\":7,\"store_leader_count\":{\"1001\":2},\"text\":\"remove peer on store 1006\"}";
        assert_eq!(RecordedResponse::read(text).raised(Raise(1000)).text(), raised);
    }

    #[test]
    fn moments_and_own_names_are_masked() {
        let names = ServerNames::new(77_777_777, "127.0.0.1:2379", "127.0.0.1:2380");
        let text = "{\"id\":77777777,\"url\":\"http://127.0.0.1:2379\",\"at\":\"2026-11-23T20:30:38.6Z\"}";
        let masked = "{\"id\":\"<cluster>\",\"url\":\"http://<client address>\",\"at\":\"<any>\"}";
        assert_eq!(RecordedResponse::read(text).masked(&names, Unordered::http("")).text(), masked);
        assert_eq!(
            times_masked("createAt:2026-11-23 20:30:43.7 +0000 UTC m=+28.32, duration:2.0ms)"),
            "createAt:<any>, duration:<any>)"
        );
        assert_eq!(times_masked("size:15, v9.0.0-beta.2"), "size:15, v9.0.0-beta.2");
    }
}
