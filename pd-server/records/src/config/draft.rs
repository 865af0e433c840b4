//! A pending change of the replicated configuration, which is written atomically.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use scheduler::LimitKind;
use semver::Version;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::cluster_config::{ClusterConfig, StoreLimit};
use super::error::SettingError;
use super::kind::to_kept;
use super::own::{LabelProperty, RATE_MIN, SchedulerEntry, label_meaning};
use super::record::{SettingChange, Temporary, caller};
use super::setting::Setting;
use super::settings::Settings;
use super::value::ClusterVersion;
use super::{catalog, document, temporary_limits, version};
use crate::COMPATIBLE_VERSION;

/// The new configuration. Dereferences to [`Settings`].
pub struct Draft {
    /// The configuration before the change.
    before: Settings,
    settings: Settings,
    touched: BTreeSet<String>,
    by: String,
    now_ms: u64,
}

impl Deref for Draft {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.settings
    }
}

impl Draft {
    pub(super) fn new(settings: Settings, by: &str, now_ms: u64) -> Self {
        Self { before: settings.clone(), settings, touched: BTreeSet::new(), by: caller(by), now_ms }
    }

    /// Sets a setting, by its full name in JSON or by the last part of the name.
    pub fn set(&mut self, name: &str, value: &Value) -> Result<(), SettingError> {
        let setting = find(name)?;
        if !setting.is_replicated {
            return Err(unknown_prefix(setting.section()));
        }
        if let Some(instead) = setting.changed_by {
            return Err(format!("{} is not changed here: {instead}", setting.name).into());
        }
        if value.is_null() {
            // As in tikv/pd, null changes nothing.
            return Ok(());
        }
        let value = setting.accept(value)?;
        if !self.is(setting, &value) && self.record.temporary.contains_key(&setting.name) {
            return Err(format!("need to clean up TTL first for {}", setting.name).into());
        }
        self.put(setting, value);
        Ok(())
    }

    /// Sets settings of a section from an object. Its keys are the last parts of the setting names. Nested
    /// objects are read, too.
    pub fn set_section(&mut self, section: &str, values: &Map<String, Value>) -> Result<(), SettingError> {
        for (name, value) in values {
            let name = format!("{section}.{name}");
            match (catalog::named(&name), value) {
                (Some(setting), limits) if setting.name == "schedule.store-limit" => {
                    self.set_limits(setting, limits)?;
                }
                // The client sends back what it read. Such values are unchanged, no matter whether they were
                // stored or computed.
                (Some(setting), _)
                    if setting.changed_by.is_some() && self.kept(&setting.name) == Some(value) => {}
                (Some(setting), keys)
                    if setting.name == "schedule.max-merge-region-keys"
                        && self.before.kept(&setting.name) == Some(&Value::from(0))
                        && keys.as_u64() == Some(self.before.max_merge_region_keys()) => {}
                (Some(setting), _) => self.set(&setting.name, value)?,
                (None, Value::Object(inner)) => self.set_section(&name, inner)?,
                (None, _) => {}
            }
        }
        Ok(())
    }

    /// Sets a setting until a time, in ms since 1970. After that, its stored value applies again.
    pub fn set_until(&mut self, name: &str, value: &Value, until_ms: u64) -> Result<(), SettingError> {
        let setting = find_temporary(name)?;
        let temporary = Temporary { value: setting.accept(value)?, until_ms, by: self.by.clone() };
        self.settings.record.temporary.insert(setting.name.clone(), temporary);
        self.touch(setting);
        Ok(())
    }

    /// Limits stores to `rate` replicas per minute until a time, in ms since 1970. The store `None` means all
    /// stores.
    pub fn limit_stores_until(
        &mut self,
        stores: &[Option<u64>],
        kinds: &[LimitKind],
        rate: f64,
        until_ms: u64,
    ) -> Result<(), SettingError> {
        if rate < RATE_MIN {
            return Err(format!("rate should be at least {RATE_MIN}").into());
        }
        for store in stores {
            for kind in kinds {
                let name = temporary_limits::name(*store, *kind);
                let temporary = Temporary { value: Value::from(rate), until_ms, by: self.by.clone() };
                self.settings.record.temporary.insert(name.clone(), temporary);
                self.touched.insert(name);
            }
        }
        self.settings.update();
        Ok(())
    }

    /// Ends a temporary value now. It is no error if there is none.
    pub fn end_temporary(&mut self, name: &str) -> Result<(), SettingError> {
        let setting = find_temporary(name)?;
        if self.settings.record.temporary.remove(&setting.name).is_some() {
            self.touch(setting);
        }
        Ok(())
    }

    /// Changes settings through their Rust types. This also works for settings that [`Draft::set`] rejects.
    pub fn edit(&mut self, change: impl FnOnce(&mut ClusterConfig)) -> Result<(), SettingError> {
        let mut config = self.lasting();
        let before = to_kept(&config);
        change(&mut config);
        let (Value::Object(before), Value::Object(after)) = (before, to_kept(&config)) else { return Ok(()) };
        for setting in catalog::replicated() {
            match document::get(&after, &setting.name) {
                Some(value) if document::get(&before, &setting.name) != Some(value) => {
                    self.put(setting, setting.accept(value)?);
                }
                Some(_) | None => {}
            }
        }
        Ok(())
    }

    /// Sets the cluster version. It can also be lowered.
    pub fn set_cluster_version(&mut self, version: &Version) -> Result<(), SettingError> {
        self.edit(|config| config.cluster_version = ClusterVersion(version.clone()))
    }

    /// Replaces the list of schedulers.
    pub fn set_schedulers(&mut self, entries: &[SchedulerEntry]) -> Result<(), SettingError> {
        self.edit(|config| config.schedule.schedulers_v2 = entries.to_vec())
    }

    /// Removes a scheduler that does not exist here from the list. Returns false if it was not in the list.
    /// Default schedulers stay.
    pub fn forget_scheduler(&mut self, name: &str) -> Result<bool, SettingError> {
        let is_meant = |entry: &SchedulerEntry| input::same(&format!("{}-scheduler", entry.kind), name);
        if !super::unapplied::missing_schedulers(&self.schedule.schedulers_v2).any(is_meant) {
            return Ok(false);
        }
        self.edit(|config| config.schedule.schedulers_v2.retain(|entry| !is_meant(entry))).map(|()| true)
    }

    /// Gives a label a meaning, such as `reject-leader`.
    pub fn set_label_property(&mut self, kind: &str, label: LabelProperty) -> Result<(), SettingError> {
        self.edit(|config| {
            let all = config.label_property.get_or_insert_default();
            let labels = all.entry(label_meaning(kind).to_owned()).or_default();
            if !labels.contains(&label) {
                labels.push(label);
            }
        })
    }

    /// Removes the meaning of a label. It is no error if there is none.
    pub fn forget_label_property(&mut self, kind: &str, label: &LabelProperty) -> Result<(), SettingError> {
        self.edit(|config| {
            let Some(all) = &mut config.label_property else { return };
            if let Some(labels) = all.get_mut(label_meaning(kind)) {
                labels.retain(|known| known != label);
            }
            all.retain(|_, labels| !labels.is_empty());
        })
    }

    /// Checks rules between settings.
    pub(super) fn check(&self) -> Result<(), SettingError> {
        self.settings.validate(&self.before)
    }

    /// Checks rules that depend on stores. A limit needs an existing store. The cluster version must not be
    /// so high that no store could join. Without placement rules, stores of TiFlash would lose their
    /// replicas.
    pub fn judge_by_stores(
        &self,
        is_there: impl Fn(u64) -> bool,
        newest: Option<Version>,
        has_tiflash: bool,
    ) -> Result<(), SettingError> {
        let disables_rules = self.before.replication.enable_placement_rules.0
            && !self.settings.replication.enable_placement_rules.0;
        if disables_rules && has_tiflash {
            return Err("cannot disable placement rules with TiFlash nodes".to_owned().into());
        }
        // A temporary limit can outlast its store, so only the permanent ones count.
        let (before, after) = (self.before.lasting(), self.lasting());
        for (store, limit) in &after.schedule.store_limit {
            if before.schedule.store_limit.get(store) != Some(limit) && !is_there(*store) {
                return Err(format!("store-limit: store {store} not found").into());
            }
        }
        let asked = &self.cluster_version;
        let most = version::parse(COMPATIBLE_VERSION).ok().into_iter().chain(newest).max();
        let Some(most) = most.filter(|most| asked.0 > *most && *asked != self.before.cluster_version) else {
            return Ok(());
        };
        let asked = &asked.0;
        Err(format!("cluster-version {asked} is above {most}, the greatest that stores or this program have")
            .into())
    }

    /// The names of the changed settings. Empty if nothing changed.
    pub(super) fn touched(&self) -> impl Iterator<Item = &str> {
        self.touched.iter().map(String::as_str)
    }

    pub(super) fn into_settings(self) -> Settings {
        self.settings.as_of(self.now_ms)
    }

    /// Sets store limits in the form in which they are shown. Every store is shown with a limit, so unchanged
    /// ones are skipped.
    fn set_limits(&mut self, setting: &Setting, limits: &Value) -> Result<(), SettingError> {
        let mut limits: BTreeMap<u64, StoreLimit> =
            BTreeMap::deserialize(setting.accept(limits)?).unwrap_or_default();
        let before = self.before.lasting();
        limits.retain(|store, limit| *limit != before.store_limit(*store));
        self.edit(|config| config.schedule.store_limit.extend(limits))
    }

    fn is(&self, setting: &Setting, value: &Value) -> bool {
        document::get(&self.document, &setting.name) == Some(value)
    }

    fn put(&mut self, setting: &'static Setting, value: Value) {
        if self.is(setting, &value) {
            return;
        }
        document::put(&mut self.settings.document, &setting.name, value.clone());
        document::put(&mut self.settings.kept, &setting.name, value);
        let change = SettingChange { at_ms: self.now_ms, by: self.by.clone(), from_file: false };
        self.settings.record.changed.insert(setting.name.clone(), change);
        self.touch(setting);
    }

    fn touch(&mut self, setting: &'static Setting) {
        self.touched.insert(setting.name.clone());
        self.settings.update();
    }
}

/// Finds a setting by its full name or by the last part of the name.
fn find(name: &str) -> Result<&'static Setting, SettingError> {
    let unknown = |name: &str| {
        let nearest = catalog::nearest_replicated(name).map(|nearest| format!("; did you mean {nearest}?"));
        SettingError::Refused(format!("config item {name} not found{}", nearest.unwrap_or_default()))
    };
    let Some((section, rest)) = name.split_once('.') else {
        let mut all = catalog::replicated().chain(catalog::shown());
        return all.find(|setting| setting.short().eq_ignore_ascii_case(name)).ok_or_else(|| unknown(name));
    };
    if let Some(found) = catalog::named(name) {
        return Ok(found);
    }
    // In a replicated section the setting is unknown. In other sections the whole section counts as unknown.
    if !catalog::replicated().any(|setting| setting.section().eq_ignore_ascii_case(section)) {
        return Err(unknown_prefix(section));
    }
    Err(unknown(rest.rsplit('.').next().unwrap_or(rest)))
}

fn find_temporary(name: &str) -> Result<&'static Setting, SettingError> {
    let found = find(name).ok().filter(|setting| setting.temporary);
    found.ok_or_else(|| format!("unsupported ttl config {name}").into())
}

/// The error for a section that cannot be changed online.
fn unknown_prefix(section: &str) -> SettingError {
    SettingError::Refused(format!("config prefix {section} not found"))
}

#[cfg(test)]
mod tests;
