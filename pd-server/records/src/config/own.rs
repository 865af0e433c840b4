//! The types and validation of settings that are lists, objects or versions. Each value is parsed and
//! serialized again, so that its stored form is canonical and bounded in size.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::kind::to_kept;
use super::{StoreLimit, label, schedulers, version};

/// Maximum number of store limits in the configuration. This is more than the number of stores in a cluster,
/// including removed ones.
const STORE_LIMITS_MAX: usize = 10_000;
/// Maximum number of schedulers in the list, far more than there are kinds.
const SCHEDULERS_MAX: usize = 256;
/// Maximum number of labels with the same meaning.
const LABELS_PER_MEANING_MAX: usize = 64;
/// Lowest store limit, in peers per minute, and the precision of store limits. 0 would mean "no limit", but a
/// person who writes 0 wants to stop all moves.
pub(super) const RATE_MIN: f64 = 0.001;

/// An entry in the list of schedulers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct SchedulerEntry {
    /// The kind, such as `balance-leader`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Arguments. Null if there are none.
    #[serde(default)]
    pub args: Option<Vec<String>>,
    /// True if the scheduler is disabled.
    #[serde(default)]
    pub disable: bool,
    /// Further arguments, as JSON.
    #[serde(default)]
    pub args_payload: String,
}

/// A label that has a meaning, such as `reject-leader`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabelProperty {
    pub key: String,
    pub value: String,
}

/// Labels by meaning.
pub type LabelProperties = BTreeMap<String, Vec<LabelProperty>>;

/// The default schedulers.
pub fn default_schedulers() -> Vec<SchedulerEntry> {
    ["balance-region", "balance-leader", "hot-region", "evict-slow-store", "evict-stopping-store"]
        .map(|kind| SchedulerEntry { kind: kind.to_owned(), ..SchedulerEntry::default() })
        .into()
}

pub(super) fn store_limits(value: &Value) -> Result<Value, String> {
    // The only strings in a valid value are store IDs and field names, which match in any letter case.
    let value: &Value =
        &serde_json::from_str::<Value>(&value.to_string().to_ascii_lowercase()).unwrap_or_default();
    // Both values are required here. A list such as [5, 5] has them in the order add-peer, remove-peer.
    let is_whole = |limit: &Value| match limit {
        Value::Array(pair) => pair.len() == 2,
        limit => ["add-peer", "remove-peer"].iter().all(|part| limit.get(part).is_some()),
    };
    let is_possible = |limit: &StoreLimit| limit.add_peer >= RATE_MIN && limit.remove_peer >= RATE_MIN;
    let limits = BTreeMap::<u64, StoreLimit>::deserialize(value).ok().filter(|limits| {
        limits.values().all(is_possible) && value.as_object().is_some_and(|all| all.values().all(is_whole))
    });
    let form = "an object with add-peer and remove-peer, numbers of at least 0.001, by store id is expected";
    let limits = limits.ok_or(form)?;
    bounded(limits.len(), STORE_LIMITS_MAX)?;
    Ok(to_kept(&limits))
}

pub(super) fn schedulers(value: &Value) -> Result<Value, String> {
    let form = "a list of objects with type, and args, disable and args-payload where needed, is expected";
    let text = value.is_array().then(|| value.to_string()).ok_or(form)?;
    let mut entries: Vec<SchedulerEntry> = formats::json::read(text.as_bytes()).map_err(|_| form)?;
    entries.iter_mut().for_each(|entry| entry.kind = input::plain(&entry.kind));
    bounded(entries.len(), SCHEDULERS_MAX)?;
    let hidden = entries.iter().find_map(|entry| Some((&entry.kind, input::invisible(&entry.kind)?)));
    if let Some((kind, found)) = hidden {
        return Err(format!("the type {kind:?} has {found}; type it again"));
    }
    schedulers::check(&entries)?;
    Ok(to_kept(&entries))
}

pub(super) fn label_properties(value: &Value) -> Result<Value, String> {
    let form = "an object of lists of objects with key and value is expected";
    let given: Option<LabelProperties> = Option::deserialize(value).map_err(|_| form)?;
    let all = given.map(|given| {
        let mut all = LabelProperties::new();
        for (meaning, labels) in given {
            all.entry(label_meaning(&meaning).to_owned()).or_default().extend(labels);
        }
        all
    });
    for (meaning, labels) in all.iter().flatten() {
        bounded(labels.len(), LABELS_PER_MEANING_MAX)?;
        label::check_key(meaning)?;
        for LabelProperty { key, value } in labels {
            label::check_key(key)?;
            label::check_value(value)?;
        }
    }
    Ok(to_kept(&all))
}

/// The name of a meaning. `reject-leader` is read in any letter case.
pub(super) fn label_meaning(typed: &str) -> &str {
    if input::same(typed, schedulers::REJECT_LEADER) { schedulers::REJECT_LEADER } else { typed }
}

/// Checks a comma-separated list of label keys.
pub(super) fn label_keys(value: &Value) -> Result<Value, String> {
    let mut seen = Vec::new();
    for key in value.as_str().unwrap_or_default().split(',').filter(|key| !key.is_empty()) {
        label::check_key(key)?;
        if seen.contains(&key) {
            return Err(format!("{key} appears twice"));
        }
        seen.push(key);
    }
    Ok(value.clone())
}

pub(super) fn cluster_version(value: &Value) -> Result<Value, String> {
    let version = version::parse(value.as_str().unwrap_or_default()).map_err(|error| error.to_string())?;
    Ok(version.to_string().into())
}

pub(super) fn reported_version(value: &Value) -> Result<Value, String> {
    if value == "" { Ok(value.clone()) } else { cluster_version(value) }
}

/// Checks an address that becomes a link. Every reader of the configuration sees it, so it has no password.
pub(super) fn tidb_dashboard_url(value: &Value) -> Result<Value, String> {
    let text = value.as_str().unwrap_or_default();
    let is_link = |url: url::Url| matches!(url.scheme(), "http" | "https") && url.password().is_none();
    if text.is_empty() || url::Url::parse(text).is_ok_and(is_link) {
        return Ok(value.clone());
    }
    Err("tidb-dashboard-url should be an http or https URL without a password, or empty".to_owned())
}

fn bounded(found: usize, max: usize) -> Result<(), String> {
    if found > max { Err(format!("at most {max} are kept")) } else { Ok(()) }
}
