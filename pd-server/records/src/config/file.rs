//! Reads the configuration file: TOML. Mistakes with which tikv/pd starts are only reported, because a file
//! may have had them for years when this program replaces tikv/pd.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;
use toml::{Table, Value as Toml};

use super::kind::{SettingKind, to_kept};
use super::own::default_schedulers;
use super::setting::{Setting, SettingEffect};
use super::unapplied::unapplied;
use super::{ConfigError, Stated, catalog, logged, old_names, wrong};

pub(super) const TSO_INDEX_UNSUPPORTED: &str = "pd-rs does not support it, so timestamps could collide with those of \
    another cluster. Use tikv/pd while you need this setting";

/// The values of the file by path. Each has the right type, and the form in which it is shown.
#[derive(Debug, Default)]
pub(super) struct File {
    values: BTreeMap<&'static str, Value>,
    /// Why some keys are ignored.
    pub mistakes: Vec<String>,
    /// A key that gives this cluster only a share of the timestamps. It is among the mistakes.
    pub tso_index: Option<String>,
}

impl File {
    pub(super) fn read(path: &Path) -> Result<Self, ConfigError> {
        let unreadable = |reason| wrong(&format!("configuration file {}", path.display()), reason);
        let file = std::fs::File::open(path).map_err(|error| unreadable(error.to_string()))?;
        let text = input::read_toml(file).map_err(|error| unreadable(error.to_string()))?;
        Self::parse(&text, &path.display().to_string())
    }

    /// Parses and checks the text of a file.
    pub(super) fn parse(text: &str, name: &str) -> Result<Self, ConfigError> {
        let malformed = |error: toml::de::Error| wrong(&format!("{name} is not TOML"), error.to_string());
        let mut file = Self::default();
        file.take_table("", text.parse().map_err(malformed)?)?;
        old_names::follow(&mut file.values)?;
        if let Some(Value::Array(listed)) = file.values.get_mut("schedule.schedulers") {
            // As in tikv/pd, the default schedulers are added to the list.
            let others = default_schedulers().into_iter().map(|entry| to_kept(&entry));
            let others: Vec<_> =
                others.filter(|entry| listed.iter().all(|l| l["type"] != entry["type"])).collect();
            listed.extend(others);
        }
        Ok(file)
    }

    /// Known keys without effect, as `key = value`.
    pub(super) fn without_effect(&self) -> Vec<String> {
        let reported = |(path, value): (&&'static str, &Value)| {
            let setting = catalog::in_file(path)?;
            let idle = if has_effect(setting) { unapplied(setting, value)? } else { value.clone() };
            Some(format!("{path} = {}", logged(&idle)))
        };
        self.values.iter().filter_map(reported).collect()
    }

    /// The values of the file, by their names in JSON. An empty text counts as missing.
    pub(super) fn stated(&self) -> Stated {
        let given = self.values.iter().filter(|(_, value)| value.as_str() != Some(""));
        let shown = |path: &str| catalog::shown().find(|setting| setting.path == path);
        given.filter_map(|(path, value)| Some((shown(path)?.name.as_str(), value.clone()))).collect()
    }

    fn take_table(&mut self, prefix: &str, table: Table) -> Result<(), ConfigError> {
        for (name, value) in table {
            let path = if prefix.is_empty() { name } else { format!("{prefix}.{name}") };
            match (catalog::in_file(&path), value) {
                (Some(setting), value) => match setting.accept_toml(&value) {
                    // TOML keys are case-sensitive, so TOML accepts both.
                    Ok(_) if self.values.contains_key(setting.path.as_str()) => {
                        return Err(wrong(
                            &path,
                            format!("{} appears twice, in different letter case", setting.path),
                        ));
                    }
                    Ok(value) => drop(self.values.insert(&setting.path, value)),
                    Err(reason) if is_tolerated(setting, &value) => {
                        self.mistakes.push(format!("{path}: {reason}"));
                    }
                    Err(reason) => return Err(wrong(&path, reason)),
                },
                (None, Toml::Table(inner)) if catalog::is_table(&path) => self.take_table(&path, inner)?,
                (None, value) if is_tso_index(&path) && value.as_integer() != Some(0) => {
                    self.mistakes.push(format!("{path}: {TSO_INDEX_UNSUPPORTED}"));
                    self.tso_index = Some(path);
                }
                (None, value) => {
                    let table = catalog::nearest_table(&path).filter(|_| value.is_table());
                    let nearest = table.or_else(|| catalog::nearest(&path));
                    let hint = nearest.map_or_else(String::new, |name| format!(" (did you mean {name}?)"));
                    let mistake = format!("unknown key {}{hint}", path.escape_debug());
                    if is_about_roles(&path, &value, nearest) {
                        return Err(ConfigError(mistake));
                    }
                    self.mistakes.push(mistake);
                }
            }
        }
        Ok(())
    }
}

/// Whether tikv/pd may start with a value that the setting rejects. It checks the types of the keys that it
/// knows, but few ranges and no signs, and it hardly checks its two maps.
fn is_tolerated(setting: &Setting, value: &Toml) -> bool {
    match (setting.kind, value) {
        _ if setting.path == super::encryption::METHOD => false,
        _ if !has_effect(setting) => true,
        (SettingKind::Whole, Toml::Integer(_)) | (SettingKind::Duration, Toml::Integer(0)) => true,
        (SettingKind::Duration, Toml::String(text)) if text.starts_with('-') => true,
        _ if matches!(setting.path.as_str(), "schedule.store-limit" | "label-property") => true,
        _ => !setting.range.is_empty() && setting.kind.accept_toml(value).is_ok(),
    }
}

/// Ignoring such a key could leave the member open to everyone, and no file of tikv/pd has roles.
fn is_about_roles(path: &str, value: &Toml, nearest: Option<&str>) -> bool {
    let is_similar =
        path.starts_with("security.") && nearest.is_some_and(|name| name.starts_with("security.roles"));
    is_similar || path.split('.').any(|part| matches!(part, "role" | "roles")) || value.get("roles").is_some()
}

/// With these keys, some builds of tikv/pd share the timestamps among clusters that replicate to each other.
fn is_tso_index(path: &str) -> bool {
    ["tso-unique-index", "tso-max-index"].iter().any(|key| key.eq_ignore_ascii_case(path))
}

fn has_effect(setting: &Setting) -> bool {
    matches!(setting.effect, SettingEffect::AtOnce | SettingEffect::AtStart | SettingEffect::Renamed)
}
