//! The replicated configuration at one revision, as a value that all parts of a member read.

use std::collections::BTreeMap;
use std::ops::Deref;

use pd_kv::state::Revision;
use serde_json::{Map, Value};
use tracing::{error, warn};

use super::cluster_config::ClusterConfig;
use super::record::ConfigRecord;
use super::setting::Setting;
use super::{catalog, document, temporary_limits};

/// The values of a member's file in their stored form, by their names in JSON.
pub type Stated = BTreeMap<&'static str, Value>;

/// The configuration that the group shares. Dereferences to [`ClusterConfig`] with the current values.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// The revision that wrote it. 0 before the group has a configuration, while the file and the defaults
    /// apply.
    pub revision: Revision,
    /// All settings, nested, in tikv/pd's form and order, without temporary values. Also contains settings
    /// that other versions wrote.
    pub(super) kept: Map<String, Value>,
    /// The document to write. It is the same as `kept`, except for values that this version cannot use.
    /// `kept` has replacements for them, but here they stay until the setting is set.
    pub(super) document: Map<String, Value>,
    /// The changes of settings, and the current temporary values.
    pub(super) record: ConfigRecord,
    in_force: ClusterConfig,
}

impl Deref for Settings {
    type Target = ClusterConfig;

    fn deref(&self) -> &ClusterConfig {
        &self.in_force
    }
}

impl Settings {
    /// The configuration before the group has one: the file, then the defaults.
    pub(super) fn first(stated: &Stated) -> Self {
        Self::read(&Map::new(), ConfigRecord::default(), Revision(0), stated, 0)
    }

    /// Adds missing settings to the stored configuration. Replaces values that this version cannot use, and
    /// logs a warning for each.
    pub(super) fn read(
        found: &Map<String, Value>,
        record: ConfigRecord,
        revision: Revision,
        stated: &Stated,
        now_ms: u64,
    ) -> Self {
        let (mut kept, mut document, mut rest) = (Map::new(), Map::new(), found.clone());
        for setting in catalog::replicated() {
            let name = setting.name.as_str();
            let found = document::take(&mut rest, name);
            let whole = found.as_ref().and_then(|value| usable(setting, value));
            let is_unusable = found.is_some() && whole.is_none();
            if is_unusable {
                warn!(
                    item = name,
                    "the replicated configuration has a value that this version cannot use; until the setting is changed, \
                     the usable part of the value, this member's file or the default applies"
                );
            }
            let value = whole
                .or_else(|| usable_entries(setting, found.as_ref()?))
                .or_else(|| stated.get(name).cloned())
                .unwrap_or_else(|| setting.default.clone());
            document::put(
                &mut document,
                name,
                found.filter(|_| is_unusable).unwrap_or_else(|| value.clone()),
            );
            document::put(&mut kept, name, value);
        }
        document::complete(&mut kept, &rest);
        // Here, known settings also get back the fields that only another version knows.
        document::complete(&mut document, found);
        Self { revision, kept, document, record, in_force: ClusterConfig::default() }.as_of(now_ms)
    }

    /// The configuration at another time, without temporary values that have ended.
    pub(super) fn as_of(&self, now_ms: u64) -> Self {
        let mut settings = self.clone();
        settings.record.temporary.retain(|_, temporary| temporary.until_ms > now_ms);
        settings.update();
        settings
    }

    /// Converts the current values to their Rust types.
    pub(super) fn update(&mut self) {
        let mut document = self.kept.clone();
        for (name, temporary) in &self.record.temporary {
            // Another version may have written this value, so it can be invalid here.
            if let Some(Ok(value)) = catalog::named(name).map(|setting| setting.accept(&temporary.value)) {
                document::put(&mut document, name, value);
            }
        }
        self.in_force = typed(document);
        temporary_limits::apply(&self.record.temporary, &mut self.in_force);
    }

    /// The configuration without temporary values.
    pub fn lasting(&self) -> ClusterConfig {
        typed(self.kept.clone())
    }

    /// The settings that are missing in `found`.
    pub(super) fn lacking(found: &Map<String, Value>) -> Vec<&'static str> {
        let names = catalog::replicated().map(|setting| setting.name.as_str());
        names.filter(|name| document::get(found, name).is_none()).collect()
    }

    /// End of the next temporary value, in ms since 1970.
    pub(super) fn next_expiry_ms(&self) -> Option<u64> {
        self.record.temporary.values().map(|temporary| temporary.until_ms).min()
    }

    /// The current value of a setting, by its name in JSON, such as `schedule.leader-schedule-limit`.
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.record.temporary.get(name).map(|temporary| &temporary.value).or_else(|| self.kept(name))
    }

    /// The stored value. It is the one that is shown, and it applies again after a temporary value.
    pub(super) fn kept(&self, name: &str) -> Option<&Value> {
        document::get(&self.kept, name)
    }

    /// Compares only replicated settings. tikv/pd also stores its leader's own, such as the paths of its
    /// certificates, but for those each member's file counts.
    pub(super) fn differences(&self, stated: &Stated) -> Vec<(&'static str, Value, Value)> {
        let differs = |setting: &'static Setting| {
            let name = setting.name.as_str();
            let (file, kept) = (stated.get(name)?, self.kept(name)?);
            (file != kept).then(|| (name, file.clone(), kept.clone()))
        };
        catalog::replicated().filter_map(differs).collect()
    }

    /// A section in its stored form, which is tikv/pd's.
    pub fn section(&self, name: &str) -> Map<String, Value> {
        self.kept(name).and_then(Value::as_object).cloned().unwrap_or_default()
    }
}

/// The stored form of a value, if this version can use it.
fn usable(setting: &Setting, value: &Value) -> Option<Value> {
    setting.accept(value).ok().or_else(|| (*value == setting.default).then(|| value.clone()))
}

/// The entries of an object or a list that this version can use, such as the limits of some stores, or some
/// schedulers. `None` if there are none.
fn usable_entries(setting: &Setting, value: &Value) -> Option<Value> {
    if let Value::Array(entries) = value {
        let is_usable = |entry: &&Value| setting.accept(&Value::Array(vec![(*entry).clone()])).is_ok();
        let entries: Vec<Value> = entries.iter().filter(is_usable).cloned().collect();
        let usable = setting.accept(&Value::Array(entries)).ok();
        return usable.filter(|value| value.as_array().is_some_and(|all| !all.is_empty()));
    }
    let entry = |(name, value): (&String, &Value)| {
        setting
            .accept(&Value::Object(Map::from_iter([(name.clone(), value.clone())])))
            .ok()?
            .as_object()
            .cloned()
    };
    let entries: Map<_, _> = value.as_object()?.iter().filter_map(entry).flatten().collect();
    setting
        .accept(&Value::Object(entries))
        .ok()
        .filter(|value| value.as_object().is_some_and(|all| !all.is_empty()))
}

/// Cannot fail normally, because each value was accepted by its setting.
fn typed(document: Map<String, Value>) -> ClusterConfig {
    serde_json::from_value(Value::Object(document)).unwrap_or_else(|error| {
        error!(%error, "the replicated configuration cannot be read; the defaults are in force");
        ClusterConfig::default()
    })
}
