//! Types of values, and the one form in which a value of each type is stored and shown. It is tikv/pd's JSON,
//! where many booleans, and all durations and sizes, are text.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Number, Value};
use toml::Value as Toml;

use super::StoreLimit;
use super::own::{LabelProperties, SchedulerEntry};
use super::setting::Setting;
use super::value::{
    ClusterVersion, Flag, ReadableDuration, ReadableSize, StringList, format_duration, format_size,
    parse_duration, parse_size,
};

/// The type of a value. In JSON, a `Flag`, a `Duration` such as `1h30m0s`, a `Size` such as `8GiB` and a
/// comma-separated `List` are all text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingKind {
    Text,
    Flag,
    Bool,
    /// A whole number of at least 0.
    Whole,
    Int,
    Number,
    Duration,
    Size,
    List,
    Array,
    /// The setting has its own check, or none.
    Any,
}

/// The Rust type of a field that defines a setting or a section.
pub trait SettingType: Serialize + DeserializeOwned {
    const KIND: SettingKind = SettingKind::Any;

    /// The settings of a section. Their names are relative to it.
    fn parts() -> Vec<Setting> {
        Vec::new()
    }
}

macro_rules! kinds {
    ($($kind:ident: $($type:ty),*;)*) => {
        $($(impl SettingType for $type { const KIND: SettingKind = SettingKind::$kind; })*)*
    };
}

kinds! {
    Text: String, Option<String>, ClusterVersion;
    Flag: Flag;
    Bool: bool;
    Whole: u64;
    Int: i64;
    Number: f64;
    Duration: ReadableDuration;
    Size: ReadableSize;
    List: StringList;
    Array: Option<Vec<String>>;
    Any: Value, BTreeMap<u64, StoreLimit>, Vec<SchedulerEntry>, Option<LabelProperties>;
}

impl SettingKind {
    /// The name for people, the type name in tikv/pd, and the description for errors in a file.
    fn names(self) -> [&'static str; 3] {
        match self {
            Self::Text => ["text", "string", "text"],
            Self::Flag | Self::Bool => ["true or false", "bool", "true or false"],
            Self::Whole => ["whole number", "uint64", "a whole number of at least 0"],
            Self::Int => ["whole number", "int", "a whole number"],
            Self::Number => ["number", "float64", "a number"],
            Self::Duration => ["duration", "typeutil.Duration", "a duration such as \"30m\""],
            Self::Size => ["size", "typeutil.ByteSize", "a size such as \"8GiB\""],
            Self::List => ["list", "typeutil.StringSlice", "a list"],
            Self::Array => ["list", "[]string", "a list"],
            Self::Any => ["object", "object", "an object"],
        }
    }

    pub fn name(self) -> &'static str {
        self.names()[0]
    }

    /// The type name in tikv/pd, which appears in error messages.
    pub(super) fn go_type(self) -> &'static str {
        self.names()[1]
    }

    /// Converts a JSON value to its stored form. Booleans can also be text or numbers. An error without a
    /// text means that the value has a wrong type.
    pub(super) fn accept(self, value: &Value) -> Result<Value, Option<String>> {
        let flag = || boolean(value).ok_or_else(|| Some(format!("{value} is neither true nor false")));
        match (self, value) {
            (Self::Any, _) | (Self::Text, Value::String(_)) | (Self::Array, Value::Null) => Ok(value.clone()),
            (Self::Flag, _) => flag().map(|flag| Value::String(flag.to_string())),
            (Self::Bool, _) => flag().map(Value::Bool),
            (Self::Whole, Value::Number(number)) => {
                integral(number).and_then(|whole| u64::try_from(whole).ok()).map(Value::from).ok_or(None)
            }
            (Self::Int, Value::Number(number)) => {
                integral(number).and_then(|whole| i64::try_from(whole).ok()).map(Value::from).ok_or(None)
            }
            // The typed setting is a float, and a float cannot hold every large whole number.
            (Self::Number, Value::Number(number)) => {
                let float = number.as_f64().and_then(Number::from_f64);
                Ok(shortest(float.as_ref().unwrap_or(number)))
            }
            (Self::Duration, Value::String(text)) => Ok(format_duration(parse_duration(text)?).into()),
            (Self::Size, Value::String(text)) => Ok(format_size(parse_size(text)?).into()),
            (Self::List, Value::String(text)) => Ok(joined([text.as_str()]).into()),
            (Self::List, Value::Array(list)) => texts(list).map(|parts| joined(parts).into()).ok_or(None),
            (Self::Array, Value::Array(list)) if texts(list).is_some() => Ok(value.clone()),
            _ => Err(None),
        }
    }

    /// Converts a value of the file to its stored form.
    pub(super) fn accept_toml(self, value: &Toml) -> Result<Value, String> {
        let accepted = match (self, value) {
            // Tools send such values in JSON, but a file must have the right type.
            (Self::Flag | Self::Bool, Toml::Integer(_) | Toml::Float(_))
            | (Self::Whole | Self::Int, Toml::Float(_))
            | (Self::Text | Self::Duration | Self::Size | Self::List, Toml::Datetime(_)) => Err(None),
            (Self::Size, Toml::Integer(bytes)) => self.accept(&bytes.to_string().into()).map_err(|_| None),
            (Self::Size, Toml::Float(bytes)) => self.accept(&bytes.to_string().into()).map_err(|_| None),
            (Self::Array, Toml::String(text)) => {
                Ok(text.split(',').map(str::trim).filter(|part| !part.is_empty()).collect())
            }
            _ => self.accept(&to_json(value)),
        };
        accepted.map_err(|reason| {
            let is_list = matches!((self, value), (Self::List | Self::Array, Toml::Array(_)));
            let expected = if is_list { "a list of texts" } else { self.names()[2] };
            reason.unwrap_or_else(|| format!("{expected} is expected, not {value}"))
        })
    }
}

/// Converts typed values to their stored form. Numbers without a fraction are written as whole numbers.
pub(super) fn to_kept(typed: &impl Serialize) -> Value {
    fn shorten(value: &mut Value) {
        match value {
            Value::Number(number) => *value = shortest(number),
            Value::Array(list) => list.iter_mut().for_each(shorten),
            Value::Object(fields) => fields.values_mut().for_each(shorten),
            Value::Null | Value::Bool(_) | Value::String(_) => {}
        }
    }
    // This cannot fail: the configuration types are plain data with text keys.
    let mut value = serde_json::to_value(typed).unwrap_or_default();
    shorten(&mut value);
    value
}

fn boolean(value: &Value) -> Option<bool> {
    match value {
        Value::Bool(flag) => Some(*flag),
        Value::String(text) => input::boolean(text),
        Value::Number(number) if number.as_f64() == Some(1.0) => Some(true),
        Value::Number(number) if number.as_f64() == Some(0.0) => Some(false),
        Value::Number(_) | Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// A whole number, also if it was written with a fraction of 0. Tools send `8` as `8.0`.
fn integral(number: &Number) -> Option<i128> {
    // Above 2^53 a float cannot represent every whole number.
    const EXACT_MAX: f64 = 9_007_199_254_740_992.0;
    let exact = |float: &f64| float.fract() == 0.0 && float.abs() <= EXACT_MAX;
    let whole = number.as_u64().map(i128::from).or_else(|| number.as_i64().map(i128::from));
    // The cast is exact.
    whole.or_else(|| number.as_f64().filter(exact).map(|float| float as i128))
}

/// Writes a number without a fraction as a whole number.
fn shortest(number: &Number) -> Value {
    let whole = integral(number).and_then(|whole| i64::try_from(whole).ok());
    whole.map_or_else(|| Value::Number(number.clone()), Value::from)
}

fn texts(list: &[Value]) -> Option<Vec<&str>> {
    list.iter().map(Value::as_str).collect()
}

fn joined<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    // A comma inside an element also separates. Otherwise the list would be read back with other elements
    // than it was written with.
    let parts = parts.into_iter().flat_map(|part| part.split(','));
    let parts: Vec<_> = parts.map(str::trim).filter(|part| !part.is_empty()).collect();
    parts.join(",")
}

fn to_json(value: &Toml) -> Value {
    match value {
        Toml::String(text) => Value::String(text.clone()),
        Toml::Integer(number) => Value::from(*number),
        Toml::Float(number) => Value::from(*number),
        Toml::Boolean(flag) => Value::Bool(*flag),
        Toml::Datetime(time) => Value::String(time.to_string()),
        Toml::Array(list) => list.iter().map(to_json).collect(),
        Toml::Table(table) => table.iter().map(|(name, value)| (name.clone(), to_json(value))).collect(),
    }
}
#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::catalog;
    use super::*;

    fn accept(name: &str, value: Value) -> Result<Value, String> {
        catalog::named(name).unwrap().accept(&value).map_err(|error| error.to_string())
    }

    #[test]
    fn values_take_the_form_in_which_they_are_shown() {
        for (name, sent, kept) in [
            ("schedule.leader-schedule-limit", json!(8), json!(8)),
            ("schedule.leader-schedule-limit", json!(8.0), json!(8)),
            ("schedule.leader-schedule-limit", json!(u64::MAX), json!(u64::MAX)),
            ("schedule.low-space-ratio", json!(0.9), json!(0.9)),
            ("schedule.low-space-ratio", json!(1.0), json!(1)),
            ("schedule.halt-scheduling", json!(true), json!("true")),
            ("schedule.halt-scheduling", json!("false"), json!("false")),
            ("schedule.halt-scheduling", json!(1), json!("true")),
            ("schedule.halt-scheduling", json!("FALSE"), json!("false")),
            ("keyspace.wait-region-split", json!("0"), json!(false)),
            ("schedule.max-store-down-time", json!("90m"), json!("1h30m0s")),
            ("schedule.patrol-region-interval", json!("0.1s"), json!("100ms")),
            ("replication.location-labels", json!(" zone, host,"), json!("zone,host")),
            ("replication.location-labels", json!(["zone", "host"]), json!("zone,host")),
            ("pd-server.flow-round-by-digit", json!(0.0), json!(0)),
        ] {
            assert_eq!(accept(name, sent.clone()), Ok(kept), "{name} {sent}");
        }
    }

    #[test]
    fn a_size_in_the_file_may_be_any_number_of_bytes() {
        for value in [Toml::Integer(1 << 33), Toml::Float(8_589_934_592.0)] {
            assert_eq!(SettingKind::Size.accept_toml(&value), Ok(json!("8GiB")));
        }
        assert!(SettingKind::Size.accept_toml(&Toml::Float(f64::INFINITY)).is_err());
    }

    #[test]
    fn another_kind_is_refused_in_the_words_of_the_field() {
        let whole = "into Go struct field ScheduleConfig.leader-schedule-limit of type uint64";
        for (sent, found) in [
            (json!("abc"), "string"),
            (json!("16"), "string"),
            (json!(-1), "number -1"),
            (json!(4.5), "number 4.5"),
            (json!(true), "bool"),
            (json!([]), "array"),
            (json!({}), "object"),
        ] {
            let refused = accept("schedule.leader-schedule-limit", sent).unwrap_err();
            assert_eq!(refused, format!("json: cannot unmarshal {found} {whole}"));
        }
        for (name, sent, words) in [
            ("schedule.halt-scheduling", json!("yes"), "halt-scheduling: \"yes\" is neither true nor false"),
            ("schedule.halt-scheduling", json!(2), "halt-scheduling: 2 is neither"),
            ("schedule.max-store-down-time", json!("30"), "max-store-down-time: \"30\" is not a duration"),
            ("schedule.max-store-down-time", json!(30), "number into Go struct field"),
            ("replication.location-labels", json!([1]), "ReplicationConfig.location-labels"),
            ("replication.isolation-level", json!(1), "of type string"),
        ] {
            let refused = accept(name, sent).unwrap_err();
            assert!(refused.contains(words), "{name}: {refused}");
        }
    }
}
