//! The configuration in the form of the HTTP API, with tikv/pd's names, forms and order.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::file::File;
use super::host::Host;
use super::kind::to_kept;
use super::member_config::MemberConfig;
use super::settings::Settings;
use super::{ClusterConfig, Config, Flags, LogLevel, catalog, document};

/// Settings that are omitted unless they are set. tikv/pd does the same with the first, and does not have the
/// others.
const LEFT_OUT: [&str; 14] = [
    HALT_SCHEDULING,
    "backup.dir",
    "backup.interval",
    "backup.keep",
    "publish-web-page",
    "reported-version",
    "security.allow-plain-text",
    "security.roles.read",
    "security.roles.operate",
    "security.roles.admin",
    "security.roles.store",
    "security.roles.member",
    "security.roles.token-path",
    "tidb-dashboard-url",
];
const HALT_SCHEDULING: &str = "schedule.halt-scheduling";

/// All settings with their defaults, for `/config/default`.
pub fn default_document() -> Map<String, Value> {
    // Defaults are always valid. If they were not, the values that depend on the process would be missing.
    let config = Config::resolve(&Flags::default(), &File::default(), &Host::here());
    let own = config.map_or_else(|_| MemberConfig::default(), |config| config.own);
    build(&to_kept(&own), &to_kept(&ClusterConfig::default()))
}

/// All settings of a member, its own and the shared ones. Each of `stores` is shown with its limit.
pub fn process_document(
    config: &Config,
    level: LogLevel,
    settings: &Settings,
    stores: &[u64],
) -> Map<String, Value> {
    let mut own = config.own.clone();
    own.log.level = level.name().to_owned();
    let mut shown = build(&to_kept(&own), &Value::Object(settings.kept.clone()));
    shown.insert("schedule".to_owned(), Value::Object(schedule_section(settings, stores)));
    shown
}

/// The section `schedule` with computed values: the limit of each store, and the most keys of a Region that
/// can be merged.
pub fn schedule_section(settings: &Settings, stores: &[u64]) -> Map<String, Value> {
    let mut section = settings.section("schedule");
    let lasting = settings.lasting();
    let stores = stores.iter().chain(lasting.schedule.store_limit.keys());
    // tikv/pd sorts the IDs as text.
    let limits: BTreeMap<_, _> =
        stores.map(|id| (id.to_string(), to_kept(&lasting.store_limit(*id)))).collect();
    section.insert("store-limit".to_owned(), limits.into_iter().collect());
    section.insert("max-merge-region-keys".to_owned(), settings.max_merge_region_keys().into());
    if !settings.schedule.halt_scheduling.0 {
        section.shift_remove("halt-scheduling");
    }
    section
}

fn build(own: &Value, replicated: &Value) -> Map<String, Value> {
    let mut shown = Map::new();
    for setting in catalog::shown() {
        let source = if setting.is_replicated { replicated } else { own };
        let value = source.as_object().and_then(|source| document::get(source, &setting.name));
        if !LEFT_OUT.contains(&setting.name.as_str()) || value != Some(&setting.default) {
            document::put(&mut shown, &setting.name, value.cloned().unwrap_or_default());
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::settings::Stated;
    use super::*;

    #[test]
    fn old_settings_appear_only_if_set_and_computed_ones_always() {
        let mut settings = Settings::first(&Stated::new());
        let section = schedule_section(&settings, &[10, 2]);
        assert!(!section.contains_key("halt-scheduling"));
        assert_eq!(section["max-merge-region-keys"], 540_000);
        let limit = json!({"add-peer": 15, "remove-peer": 15});
        let limits = serde_json::to_string(&section["store-limit"]).unwrap();
        assert_eq!(limits, format!(r#"{{"10":{limit},"2":{limit}}}"#), "sorted as text");
        document::put(&mut settings.kept, HALT_SCHEDULING, "true".into());
        settings.update();
        let names: Vec<_> = schedule_section(&settings, &[]).keys().cloned().collect();
        let at = names.iter().position(|name| name == "halt-scheduling").unwrap();
        assert_eq!(names[at - 1], "store-limit-version");
    }

    #[test]
    fn the_default_document_is_complete_and_in_order() {
        let document = default_document();
        let names: Vec<_> = document.keys().map(String::as_str).collect();
        assert_eq!(
            &names[..5],
            ["client-urls", "peer-urls", "advertise-client-urls", "advertise-peer-urls", "name"]
        );
        assert_eq!(names.last(), Some(&"metering"));
        assert_eq!(document["schedule"]["max-merge-region-keys"], 0);
        assert!(document["initial-cluster"].as_str().unwrap().ends_with("=http://127.0.0.1:2380"));
    }
}
