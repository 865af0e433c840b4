//! Settings that are accepted but have no effect yet.

use formats::Step;
use scheduler::SchedulerName;
use serde::Deserialize;
use serde_json::Value;

use super::own::{LabelProperty, SchedulerEntry, default_schedulers};
use super::schedulers::REJECT_LEADER;
use super::setting::{Setting, SettingEffect};
use super::settings::Settings;
use super::{catalog, label, logged};

/// The setting with the list of schedulers and their settings.
pub(super) const SCHEDULERS: &str = "schedule.schedulers-v2";

/// A setting of the group that has no effect in this version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unapplied {
    pub name: &'static str,
    /// The part of its value that has no effect, as text.
    pub value: String,
    /// Commands that reset it. Empty if there are none.
    pub undo: Vec<Step>,
}

/// The part of a chosen value that has no effect. `None` if the value is the default or has its full effect.
pub(super) fn unapplied(setting: &Setting, value: &Value) -> Option<Value> {
    let is_empty = value.as_str() == Some("") || value.as_object().is_some_and(serde_json::Map::is_empty);
    if *value == setting.default || is_empty || is_chosen_by_tikv_pd(setting, value) {
        return None;
    }
    if setting.name == SCHEDULERS {
        let entries: Vec<SchedulerEntry> = Vec::deserialize(value).unwrap_or_default();
        let shown = missing_schedulers(&entries).map(|entry| {
            let args = entry.args.iter().flatten().map(String::as_str);
            Value::from(std::iter::once(entry.kind.as_str()).chain(args).collect::<Vec<_>>().join(" "))
        });
        return Some(shown.collect::<Vec<_>>()).filter(|shown| !shown.is_empty()).map(Value::from);
    }
    if setting.name == "label-property" {
        let mut others = value.as_object()?.clone();
        others.retain(|meaning, _| meaning != REJECT_LEADER);
        return Some(others).filter(|others| !others.is_empty()).map(Value::Object);
    }
    (setting.effect == SettingEffect::NotYet).then(|| value.clone())
}

/// Whether an adopted cluster can have this value although no user has set it. It is the default of v8.5, and
/// switches the feature off.
fn is_chosen_by_tikv_pd(setting: &Setting, value: &Value) -> bool {
    setting.name == "schedule.split-scatter-schedule-limit" && *value == 0
}

/// Schedulers in the list that do not exist here, except the default ones.
pub(super) fn missing_schedulers(listed: &[SchedulerEntry]) -> impl Iterator<Item = &SchedulerEntry> {
    let usual = default_schedulers();
    listed.iter().filter(move |entry| {
        let is_usual = usual.iter().any(|usual| usual.kind == entry.kind);
        !entry.disable && !is_usual && SchedulerName::of_kind(&entry.kind).is_none()
    })
}

impl Settings {
    /// All settings without effect. The last settings come first, because they may refer to others.
    pub fn unapplied(&self) -> Vec<Unapplied> {
        let reported = |setting: &'static Setting| {
            let value = unapplied(setting, self.get(&setting.name)?)?;
            Some(Unapplied { name: &setting.name, value: logged(&value), undo: self.undo(setting) })
        };
        let mut all: Vec<Unapplied> =
            catalog::replicated().filter(|setting| !self.is_forced(setting)).filter_map(reported).collect();
        all.extend(self.replication_mode.missing_setting().map(|missing| Unapplied {
            name: "replication-mode.replication-mode",
            value: format!("dr-auto-sync (until replication-mode.dr-auto-sync.{missing} is set)"),
            undo: vec![
                    Step::command("pd-ctl config set replication-mode majority", "turn it off")
                        .only_if("you do not need this mode"),
                ],
        }));
        all.reverse();
        all
    }

    /// Whether another setting rules out the default. `high-space-ratio` must be below `low-space-ratio`, so
    /// a user who lowers the latter may have to lower both.
    fn is_forced(&self, setting: &Setting) -> bool {
        setting.name == "schedule.high-space-ratio"
            && setting.default.as_f64().is_some_and(|default| self.schedule.low_space_ratio <= default)
    }

    fn undo(&self, setting: &Setting) -> Vec<Step> {
        let reset = |value: &str| {
            vec![Step::command(format!("pd-ctl config set {} {value}", setting.name), "restore the default")]
        };
        match (setting.name.as_str(), &setting.default) {
            (SCHEDULERS, _) => missing_schedulers(&self.schedule.schedulers_v2)
                // Only a valid name is safe in a command line.
                .filter(|entry| label::check_key(&entry.kind).is_ok())
                .map(|entry| format!("pd-ctl scheduler remove {}-scheduler", entry.kind))
                .map(|line| Step::command(line, "drop a scheduler that has no effect"))
                .collect(),
            ("label-property", _) => {
                let label = |kind: &str, LabelProperty { key, value }: &LabelProperty| {
                    Step::command(
                        format!("pd-ctl config delete label-property {kind} {key} {value}"),
                        "drop this setting",
                    )
                    .only_if("you do not need this setting")
                };
                let all = self.label_property.iter().flatten().filter(|(kind, _)| *kind != REJECT_LEADER);
                all.flat_map(|(kind, labels)| labels.iter().map(move |l| label(kind, l))).collect()
            }
            (_, Value::String(text)) if text.is_empty() => reset("''"),
            (_, Value::String(text)) => reset(text),
            (_, default @ (Value::Number(_) | Value::Bool(_))) => reset(&default.to_string()),
            // Lists and objects are too long for a command line.
            (_, Value::Null | Value::Array(_) | Value::Object(_)) => Vec::new(),
        }
    }
}
