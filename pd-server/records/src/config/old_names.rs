//! Keys of older tikv/pd releases that were removed or renamed. Files can still contain them.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::kind::SettingKind;
use super::setting::{Setting, SettingEffect};
use super::{ConfigError, catalog, wrong};

/// Old names with their new names.
const RENAMED: [(&str, &str); 2] = [("log-file", "log.file.filename"), ("log-level", "log.level")];
/// Old `disable-` switches. Each has a new switch with the opposite meaning and `enable-` in its name.
const OPPOSITES: &str = "schedule.disable-remove-down-replica schedule.disable-replace-offline-replica \
                         schedule.disable-make-up-replica schedule.disable-remove-extra-replica \
                         schedule.disable-location-replacement";
/// The old limit of all stores, and the two settings that replaced it.
const RATE: (&str, [&str; 2]) = (
    "schedule.store-balance-rate",
    ["schedule.default-store-limit.add-peer", "schedule.default-store-limit.remove-peer"],
);
/// Keys without effect, separated by spaces.
const GONE: [(SettingKind, &str); 7] = [
    (SettingKind::Text, "log.file.compression namespace-classifier schedule.store-limit-mode"),
    (SettingKind::Int, "log.timeout"),
    (SettingKind::Whole, "schedule.max-merge-region-rows"),
    (SettingKind::Number, "schedule.flexible-score"),
    (
        SettingKind::Duration,
        "replication-mode.dr-auto-sync.wait-sync-timeout replication-mode.dr-auto-sync.wait-async-timeout",
    ),
    (
        SettingKind::Bool,
        "pd-server.trace-region-flow schedule.disable-raft-learner schedule.disable-namespace-relocation \
         schedule.enable-switch-witness log.file.log-rotate dashboard.disable-telemetry",
    ),
    (
        SettingKind::Any,
        "namespace keyspaces controller.ru-version-policy schedule.schedulers-payload pd-server.max-reset-ts-gap \
         metering.type metering.region metering.bucket metering.prefix metering.endpoint metering.aws.assume-role-arn \
         metering.aws.s3-force-path-style metering.oss.assume-role-arn metering.localfs.base-path \
         metering.localfs.create-dirs metering.localfs.permissions metering.shared-pool-id",
    ),
];

/// All of these keys as settings of the file.
pub(super) fn settings() -> impl Iterator<Item = Setting> {
    let followed = [
        (SettingKind::Text, "log-file log-level"),
        (SettingKind::Bool, OPPOSITES),
        (SettingKind::Number, RATE.0),
    ];
    let followed = followed.into_iter().map(|(kind, names)| (kind, names, SettingEffect::Renamed));
    let all = followed.chain(GONE.into_iter().map(|(kind, names)| (kind, names, SettingEffect::Gone)));
    all.flat_map(|(kind, names, effect)| {
        names.split(' ').map(move |name| Setting { kind, ..Setting::new(name, &Value::Null, effect, "") })
    })
}

/// Old names that still have an effect, with the settings that they set.
#[cfg(test)]
pub(super) fn followed() -> impl Iterator<Item = (&'static str, String)> {
    let renamed = RENAMED.into_iter().map(|(old, new)| (old, format!("`{new}`")));
    let opposites = OPPOSITES.split(' ').map(|old| (old, format!("the opposite of `{}`", opposite(old))));
    renamed.chain(opposites).chain([(RATE.0, format!("`{}`", RATE.1.join("` and `")))])
}

fn opposite(old: &str) -> String {
    old.replace("disable-", "enable-")
}

/// Replaces old names in the section `schedule` of a stored configuration, as tikv/pd does when it loads one.
pub fn upgrade_schedule(schedule: &mut Map<String, Value>) {
    let name = |path: &'static str| path.trim_start_matches("schedule.");
    for old in OPPOSITES.split(' ').map(name) {
        if schedule.remove(old).is_some_and(|disabled| disabled == "true") {
            schedule.insert(opposite(old), "false".into());
        }
    }
    if let Some(rate) = schedule.remove(name(RATE.0)).filter(|rate| rate.as_f64() > Some(0.0)) {
        schedule.insert("default-store-limit".to_owned(), json!({"add-peer": rate, "remove-peer": rate}));
    }
}

/// Applies old names to the values of a file. If both names are given, the new one applies. Switches that
/// contradict each other are an error.
pub(super) fn follow(values: &mut BTreeMap<&'static str, Value>) -> Result<(), ConfigError> {
    for (old, new) in RENAMED {
        if let Some(value) = values.get(old).cloned() {
            values.entry(new).or_insert(value);
        }
    }
    for old in OPPOSITES.split(' ') {
        let Some(disabled) = values.get(old).and_then(Value::as_bool) else { continue };
        let Some(new) = catalog::in_file(&opposite(old)) else { continue };
        let enabled = Value::String((!disabled).to_string());
        if *values.entry(&new.path).or_insert_with(|| enabled.clone()) != enabled {
            return Err(wrong(&new.path, format!("{old} says the opposite; remove it")));
        }
    }
    let rate = values.get(RATE.0).filter(|rate| rate.as_f64().is_some_and(|rate| rate > 0.0)).cloned();
    for (new, rate) in RATE.1.into_iter().zip(rate.iter().cycle()) {
        values.entry(new).or_insert_with(|| rate.clone());
    }
    Ok(())
}
