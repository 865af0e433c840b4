//! Fuzz targets for the parsers of the configuration.

use serde_json::{Map, Value};

use super::ServerUrl;
use super::draft::Draft;
use super::file::File;
use super::settings::Settings;
use super::value::{format_duration, format_size, parse_bool, parse_duration, parse_size};

/// A configuration file.
fn config_file(data: &[u8]) {
    if let Ok(file) = File::parse(&String::from_utf8_lossy(data), "file") {
        let _ = (file.without_effect(), file.stated());
    }
}

/// Changes of settings, as in `POST /config`. A rejected value must not change anything.
fn config_change(data: &[u8]) {
    let Ok(items) = serde_json::from_slice::<Map<String, Value>>(data) else { return };
    let mut draft = Draft::new(Settings::first(&Default::default()), "fuzz", 1_000);
    for (name, value) in &items {
        let before = draft.section("schedule");
        if draft.set(name, value).is_err() {
            assert_eq!(draft.section("schedule"), before, "{name} was refused");
        }
    }
    let _ = draft.set_section("replication", &items);
    let _ = draft.into_settings().planner_config();
}

/// Durations, sizes and booleans. A value that was read must stay the same after it is written and read
/// again.
fn config_value(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Ok(duration) = parse_duration(&text) {
        assert_eq!(parse_duration(&format_duration(duration)), Ok(duration), "{text:?}");
    }
    if let Ok(size) = parse_size(&text) {
        assert_eq!(parse_size(&format_size(size)), Ok(size), "{text:?}");
    }
    let _ = parse_bool(&text);
}

/// URLs of members, one or several.
fn server_urls(data: &[u8]) {
    for url in ServerUrl::parse_list(&String::from_utf8_lossy(data)).unwrap_or_default() {
        assert_eq!(ServerUrl::parse(&url.to_string()), Ok(url));
    }
}

type Parser = (&'static str, fn(&[u8]), &'static [&'static str]);

/// Each parser with its name and some valid inputs.
pub const PARSERS: &[Parser] = &[
    (
        "config_file",
        config_file,
        &["[schedule]\nleader-schedule-limit = 4\n", "name = \"pd1\"\n[log]\nlevel = \"info\"\n"],
    ),
    (
        "config_change",
        config_change,
        &[r#"{"leader-schedule-limit": 8}"#, r#"{"replication.max-replicas": "5"}"#],
    ),
    ("config_value", config_value, &["1h30m5s", "96MiB", "1.5GiB", "true", "250ms"]),
    ("server_urls", server_urls, &["http://127.0.0.1:2379,http://[::1]:2380", "https://pd.example:1"]),
];
