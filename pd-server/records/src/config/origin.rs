//! Shows where each value comes from, which helps when a setting does not have the value that someone
//! expects.

use formats::{ConfigItem, ConfigOrigin};
use serde_json::Value;

use super::kind::to_kept;
use super::setting::{Setting, SettingEffect};
use super::{Config, LogLevel, Settings, absolute, catalog, document};

/// All settings of this member, in the order in which they are shown.
pub fn config_items(config: &Config, level: LogLevel, settings: &Settings) -> Vec<ConfigItem> {
    let own = to_kept(&config.own);
    let started = |setting: &Setting| document::get(own.as_object()?, &setting.name).cloned();
    let shown = |setting: &'static Setting| match setting.is_replicated {
        true => replicated(setting, config, settings),
        false => own_setting(setting, config, level, started(setting).unwrap_or_default()),
    };
    catalog::shown().filter(|setting| setting.effect != SettingEffect::OnlyShown).map(shown).collect()
}

fn view(setting: &'static Setting, value: Value, origin: &str, file: Option<Value>) -> ConfigItem {
    let origin = ConfigOrigin {
        origin: origin.to_owned(),
        changed_at_ms: None,
        changed_by: None,
        until_ms: None,
        default: setting.default.clone(),
        r#type: setting.kind.name().to_owned(),
        range: setting.possible(),
        replicated: setting.is_changed_online(),
        effect: setting.effect.name().to_owned(),
        differs_from_file: file.as_ref().is_some_and(|given| *given != value),
        file,
        meaning: setting.meaning.to_owned(),
    };
    ConfigItem { item: setting.name.clone(), value, origin: Some(origin) }
}

fn replicated(setting: &'static Setting, config: &Config, settings: &Settings) -> ConfigItem {
    let name = setting.name.as_str();
    let value = settings.get(name).cloned().unwrap_or_default();
    let change = settings.record.changed.get(name);
    let temporary = settings.record.temporary.get(name);
    let origin = match (temporary, change) {
        (Some(_), _) => "temporary",
        (None, Some(change)) if change.from_file => "file",
        (None, Some(_)) => "online",
        (None, None) if value == setting.default => "default",
        (None, None) if settings.revision.0 == 0 => "file",
        // The cluster computed the value itself.
        (None, None) => "cluster",
    };
    let mut view = view(setting, value, origin, config.stated.get(name).cloned());
    if let Some(origin) = &mut view.origin {
        let by = temporary.map(|temporary| &temporary.by).or(change.map(|change| &change.by));
        origin.changed_at_ms = change.map(|change| change.at_ms);
        origin.changed_by = by.cloned();
        origin.until_ms = temporary.map(|temporary| temporary.until_ms);
    }
    view
}

/// A setting of the member. `started` is its value at the start.
fn own_setting(setting: &'static Setting, config: &Config, level: LogLevel, started: Value) -> ConfigItem {
    let name = setting.name.as_str();
    let is_flagged = config.flagged.contains(name);
    // The value in the form in which it is shown.
    let in_file = config.stated.get(name).map(|stated| match (is_flagged, stated.as_str()) {
        (false, _) => started.clone(),
        (true, Some(directory)) if name == "data-dir" => absolute(directory.as_ref()).into(),
        (true, _) => stated.clone(),
    });
    let value = if setting.is_changed_online() { Value::from(level.name()) } else { started.clone() };
    let origin = match &in_file {
        _ if value != started => "online",
        _ if is_flagged => "flag",
        Some(_) => "file",
        None => "default",
    };
    view(setting, value, origin, in_file)
}

#[cfg(test)]
mod tests {
    use super::super::settings::Stated;
    use super::super::{File, Flags};
    use super::*;
    use crate::config::host::Host;

    #[test]
    fn only_settings_that_differ_from_the_file_are_marked() {
        let file = "data-dir = 'pd'\nclient-urls = 'http://127.0.0.1:1/'\nname = 'a'\n[log]\nlevel = 'fatal'";
        let differing = |flags: &Flags| {
            let config = Config::resolve(flags, &File::parse(file, "file").unwrap(), &Host::here()).unwrap();
            let views = config_items(&config, config.log.level, &Settings::first(&Stated::new()));
            views
                .iter()
                .filter(|view| view.origin.as_ref().unwrap().differs_from_file)
                .map(|view| view.item.clone())
                .collect::<Vec<_>>()
        };
        assert_eq!(differing(&Flags::default()), Vec::<String>::new());
        assert_eq!(
            differing(&Flags { data_dir: Some("pd".into()), ..Flags::default() }),
            Vec::<String>::new()
        );
        let other = Flags { data_dir: Some("other".into()), name: Some("b".into()), ..Flags::default() };
        assert_eq!(differing(&other), ["name", "data-dir"]);
    }

    #[test]
    fn a_value_under_an_older_name_comes_from_the_file() {
        let file = File::parse("log-level = 'debug'\nlog-file = 'pd.log'", "file").unwrap();
        let config = Config::resolve(&Flags::default(), &file, &Host::here()).unwrap();
        let views = config_items(&config, config.log.level, &Settings::first(&config.stated));
        for (name, value) in [("log.level", "debug"), ("log.file.filename", "pd.log")] {
            let view = views.iter().find(|view| view.item == name).unwrap();
            let origin = view.origin.as_ref().unwrap();
            assert_eq!((&view.value, origin.origin.as_str()), (&value.into(), "file"));
            assert_eq!((&origin.file, origin.differs_from_file), (&Some(value.into()), false));
        }
    }

    #[test]
    fn each_setting_shows_what_is_possible() {
        let config = Config::resolve(&Flags::default(), &File::default(), &Host::here()).unwrap();
        let views = config_items(&config, LogLevel::Info, &Settings::first(&Stated::new()));
        let range = |name: &str| {
            let view = views.iter().find(|view| view.item == name).unwrap();
            view.origin.as_ref().unwrap().range.clone()
        };
        assert_eq!(range("schedule.default-store-limit.add-peer"), "at least 0.001");
        assert!(range("schedule.store-limit").ends_with("each at least 0.001"));
        assert_eq!(range("replication.location-labels"), "label keys, each at most once");
        assert_eq!(range("schedule.halt-scheduling"), "true or false");
        assert_eq!(range("pd-server.metric-storage"), "at most 1024 bytes");
    }
}
