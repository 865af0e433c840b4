//! Reads the configuration file: TOML with known keys only.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;
use toml::Table;

use super::kind::to_kept;
use super::own::default_schedulers;
use super::setting::SettingEffect;
use super::unapplied::unapplied;
use super::{ConfigError, Stated, catalog, logged, old_names, wrong};

/// Maximum number of unknown keys in one error message. A file of another program can have hundreds.
const UNKNOWN_NAMED_MAX: usize = 20;

/// The values of the file by path. Each has the right type, and the form in which it is shown.
#[derive(Debug, Default)]
pub(super) struct File {
    values: BTreeMap<&'static str, Value>,
}

/// Errors in the file. They are collected, so that one error message can name several.
#[derive(Default)]
struct Mistakes {
    /// Unknown keys, each with the most similar known one.
    unknown: Vec<(String, Option<&'static str>)>,
    value: Option<ConfigError>,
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
        let (mut file, mut mistakes) = (Self::default(), Mistakes::default());
        file.take_table("", text.parse().map_err(malformed)?, &mut mistakes);
        if !mistakes.unknown.is_empty() {
            return Err(unknown(&mistakes.unknown));
        }
        if let Some(error) = mistakes.value {
            return Err(error);
        }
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
            let acts = matches!(
                setting.effect,
                SettingEffect::AtOnce | SettingEffect::AtStart | SettingEffect::Renamed
            );
            let idle = if acts { unapplied(setting, value)? } else { value.clone() };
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

    fn take_table(&mut self, prefix: &str, table: Table, mistakes: &mut Mistakes) {
        for (name, value) in table {
            let path = if prefix.is_empty() { name } else { format!("{prefix}.{name}") };
            match (catalog::in_file(&path), value) {
                (Some(setting), value) => {
                    // TOML keys are case-sensitive, so TOML accepts both.
                    let twice = || format!("{} appears twice, in different letter case", setting.path);
                    let taken = setting.accept_toml(&value).and_then(|value| {
                        let before = self.values.insert(&setting.path, value);
                        before.map_or(Ok(()), |_| Err(twice()))
                    });
                    if let Err(reason) = taken {
                        mistakes.value.get_or_insert(wrong(&path, reason));
                    }
                }
                (None, toml::Value::Table(inner)) if catalog::is_table(&path) => {
                    self.take_table(&path, inner, mistakes);
                }
                (None, value) => {
                    let table = catalog::nearest_table(&path).filter(|_| value.is_table());
                    let nearest = table.or_else(|| catalog::nearest(&path));
                    mistakes.unknown.push((path, nearest));
                }
            }
        }
    }
}

fn unknown(keys: &[(String, Option<&str>)]) -> ConfigError {
    let named = |(key, nearest): &(String, Option<&str>)| match nearest {
        Some(name) => format!("{key} (did you mean {name}?)"),
        None => key.clone(),
    };
    let named = keys.iter().take(UNKNOWN_NAMED_MAX).map(named).collect::<Vec<_>>().join(", ");
    ConfigError(match keys {
        [(key, Some(nearest))] => format!("unknown key {key}; did you mean {nearest}?"),
        [_] => format!("unknown key {named}"),
        _ if keys.len() > UNKNOWN_NAMED_MAX => {
            format!("unknown keys: {named}, and {} more", keys.len() - UNKNOWN_NAMED_MAX)
        }
        _ => format!("unknown keys: {named}"),
    })
}
