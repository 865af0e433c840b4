//! Allowed values of a setting.

use std::fmt;

use serde_json::Value;

use super::value::{ServerUrl, parse_duration};

/// Allowed values in the notation of the setting definitions: `0..1`, `1ms..`, or words such as
/// `auto|none|URL`. A final `URL` allows every `http` URL. An empty text allows all values of the type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Range(pub &'static str);

impl Range {
    fn bounds(self) -> Option<(&'static str, &'static str)> {
        self.0.split_once("..")
    }

    /// The allowed words. Empty if the range has numbers or durations.
    pub fn words(self) -> impl Iterator<Item = &'static str> {
        let words = if self.bounds().is_some() { "" } else { self.0 };
        words.split('|').filter(|word| !word.is_empty() && *word != "URL")
    }

    /// Converts a word to the case in which it is stored.
    pub fn form(self, value: Value) -> Value {
        let known = value.as_str().and_then(|text| self.words().find(|word| input::same(word, text)));
        known.map_or(value, Value::from)
    }

    /// Checks a value in its stored form.
    pub fn check(self, value: &Value) -> Result<(), String> {
        let text = value.as_str().unwrap_or_default();
        let is_inside = match self.bounds() {
            _ if self.0.is_empty() => true,
            None => {
                self.words().any(|word| word == text)
                    || self.0.ends_with("|URL") && ServerUrl::parse(text).is_ok()
            }
            Some((from, to)) => value.as_f64().or_else(|| measure(text)).is_some_and(|value| {
                measure(from).is_none_or(|from| value >= from) && measure(to).is_none_or(|to| value <= to)
            }),
        };
        match self.bounds() {
            _ if is_inside => Ok(()),
            Some((from, to)) if !to.is_empty() => Err(format!("between {from} and {to}")),
            Some(_) | None => Err(format!("be {self}")),
        }
    }
}

/// A number, or the seconds of a duration.
fn measure(text: &str) -> Option<f64> {
    text.parse().ok().or_else(|| Some(parse_duration(text).ok()?.as_secs_f64()))
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.bounds(), self.0.strip_suffix("|URL")) {
            (Some((from, "")), _) => write!(f, "at least {from}"),
            (Some((from, to)), _) => write!(f, "{from} to {to}"),
            (None, Some(words)) => {
                write!(f, "{} or a URL like http://127.0.0.1:2379", words.replace('|', ", "))
            }
            (None, None) => write!(f, "one of {}", self.0.replace('|', ", ")),
        }
    }
}
#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::catalog;
    use super::Range;

    #[test]
    fn each_word_is_taken_in_any_letter_case_and_kept_in_its_own() {
        let mut words = 0;
        for setting in catalog::shown() {
            for word in Range(setting.range).words() {
                for typed in [word.to_uppercase(), word.replace('-', "_"), format!(" {word}")] {
                    let kept = setting.accept(&json!(typed));
                    assert_eq!(kept, Ok(json!(word)), "{} = {typed:?}", setting.path);
                }
                words += 1;
            }
        }
        assert!(words > 20, "only {words} words");
    }

    #[test]
    fn a_value_out_of_range_is_refused_with_setting_and_range() {
        for (name, value, refusal) in [
            ("schedule.low-space-ratio", json!(0.9), None),
            ("schedule.low-space-ratio", json!(1), None),
            ("schedule.low-space-ratio", json!(2), Some("low-space-ratio should between 0 and 1")),
            ("schedule.tolerant-size-ratio", json!(-1), Some("tolerant-size-ratio should be at least 0")),
            ("replication.max-replicas", json!(0), Some("max-replicas should between 1 and 64")),
            ("pd-server.key-type", json!("raw"), None),
            ("pd-server.dashboard-address", json!("none"), None),
            ("pd-server.dashboard-address", json!("http://10.0.0.1:2379"), None),
            (
                "pd-server.dashboard-address",
                json!("nowhere"),
                Some("dashboard-address should be auto, none or a URL like http://127.0.0.1:2379"),
            ),
            ("pd-server.key-type", json!("x"), Some("key-type should be one of table, raw, txn")),
            (
                "keyspace.check-region-split-interval",
                json!("1s"),
                Some("check-region-split-interval should between 1ms and 100ms"),
            ),
            ("schedule.max-store-down-time", json!("0s"), Some("max-store-down-time should be at least 1ms")),
        ] {
            let refused = catalog::named(name).unwrap().accept(&value).err().map(|error| error.to_string());
            assert_eq!(refused.as_deref(), refusal, "{name} {value}");
        }
    }
}
