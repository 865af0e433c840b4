//! Validates the values of scheduler settings.

use std::collections::BTreeSet;

use scheduler::{LoadMeasure, TargetRole};
use serde_json::Value;

use crate::config::ReadableDuration;

/// The longest list of stores, which is the number of replicas that a Region can have.
const STORES_MAX: usize = 64;

/// Takes the name and the new value of a setting, and returns the value in its stored form.
pub(super) type Accept = fn(&str, &Value) -> Accepted;
type Accepted = Result<Value, String>;

pub(super) fn read_only(name: &str, _: &Value) -> Accepted {
    Err(format!("{name} cannot be set"))
}

pub(super) fn whole<const MIN: u64, const MAX: u64>(name: &str, value: &Value) -> Accepted {
    let whole = value.as_u64().filter(|whole| (MIN..=MAX).contains(whole)).map(Value::from);
    whole.ok_or_else(|| format!("{name} should be an integer between {MIN} and {MAX}, not {value}"))
}

pub(super) fn number(name: &str, value: &Value) -> Accepted {
    let number = value.as_f64().filter(|number| *number >= 0.0);
    or_expected(number.map(|_| value.clone()), name, "a number of at least 0", value)
}

pub(super) fn fraction(name: &str, value: &Value) -> Accepted {
    let fraction = value.as_f64().filter(|fraction| (0.01..=1.0).contains(fraction));
    or_expected(fraction.map(|_| value.clone()), name, "a number between 0.01 and 1", value)
}

pub(super) fn boolean(name: &str, value: &Value) -> Accepted {
    or_expected(value.as_bool().or_else(|| input::boolean(value.as_str()?)), name, "true or false", value)
}

/// A boolean that tikv/pd stores as a string.
pub(super) fn boolean_text(name: &str, value: &Value) -> Accepted {
    boolean(name, value).map(|boolean| boolean.to_string().into())
}

pub(super) fn formula_version(name: &str, value: &Value) -> Accepted {
    or_expected(word(value, &["v1", "v2"]), name, "v1 or v2", value)
}

pub(super) fn load_kind(name: &str, value: &Value) -> Accepted {
    or_expected(word(value, &["read", "write", "none"]), name, "read, write or none", value)
}

pub(super) fn duration(name: &str, value: &Value) -> Accepted {
    let duration = value.as_str().and_then(|text| ReadableDuration::try_from(text.to_owned()).ok());
    or_expected(duration.map(String::from), name, "a duration such as 5m or 30s", value)
}

pub(super) fn measures(name: &str, value: &Value) -> Accepted {
    let names = measures_in(value).map(|all| all.into_iter().map(LoadMeasure::name).collect::<Value>());
    or_expected(names, name, "a list of byte, key, query and cpu, each at most once,", value)
}

pub(super) fn store(name: &str, value: &Value) -> Accepted {
    let store = stores_in(value).filter(|stores| stores.len() == 1).and_then(|mut stores| stores.pop());
    or_expected(store, name, "the ID of a store", value)
}

pub(super) fn stores(name: &str, value: &Value) -> Accepted {
    or_expected(stores_in(value), name, "a list of at most 64 IDs of stores", value)
}

pub(super) fn roles(_: &str, value: &Value) -> Accepted {
    roles_in(value).map(|_| value.clone())
}

/// Reads measures from a list, or from the comma-separated string that `pd-ctl` sends. None if the list is
/// empty, or if a measure is unknown or repeated.
pub(super) fn measures_in(value: &Value) -> Option<Vec<LoadMeasure>> {
    let names: Vec<&str> = match value {
        Value::String(text) => text.split(',').collect(),
        value => value.as_array()?.iter().map(Value::as_str).collect::<Option<_>>()?,
    };
    let measures: Vec<LoadMeasure> = names.into_iter().map(LoadMeasure::of_name).collect::<Option<_>>()?;
    let is_new = |(at, measure): (usize, &LoadMeasure)| !measures[..at].contains(measure);
    let is_possible = !measures.is_empty() && measures.iter().enumerate().all(is_new);
    is_possible.then_some(measures)
}

/// Reads store IDs from a number, a list, or the comma-separated string that `pd-ctl` sends.
pub(super) fn stores_in(value: &Value) -> Option<Vec<u64>> {
    let stores: Vec<u64> = match value {
        Value::String(text) => text.split(',').map(|id| id.trim().parse().ok()).collect::<Option<_>>()?,
        Value::Array(stores) => stores.iter().map(Value::as_u64).collect::<Option<_>>()?,
        value => vec![value.as_u64()?],
    };
    Some(stores).filter(|stores| stores.len() <= STORES_MAX)
}

pub(super) fn roles_in(value: &Value) -> Result<BTreeSet<TargetRole>, String> {
    let roles = value.as_array().ok_or_else(|| format!("roles should be a list, not {value}"))?;
    let role = |value: &Value| {
        let role = value.as_str().and_then(TargetRole::of_name).filter(|role| *role != TargetRole::Voter);
        role.ok_or_else(|| format!("invalid role:{value}; leader, follower and learner are possible"))
    };
    roles.iter().map(role).collect()
}

fn word(value: &Value, words: &[&'static str]) -> Option<&'static str> {
    let text = value.as_str()?;
    words.iter().copied().find(|word| input::same(word, text))
}

fn or_expected(accepted: Option<impl Into<Value>>, name: &str, expected: &str, value: &Value) -> Accepted {
    accepted.map(Into::into).ok_or_else(|| format!("{name}: {expected} is expected, not {value}"))
}
