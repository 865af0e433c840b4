//! The flat list of all settings, built from the structs that define them. It determines what a file may
//! contain, what is replicated, and the order in which settings are shown.

use std::sync::LazyLock;

use super::cluster_config::ClusterConfig;
use super::kind::SettingType;
use super::member_config::MemberConfig;
use super::old_names;
use super::setting::{Setting, SettingEffect};

static CATALOG: LazyLock<Vec<Setting>> = LazyLock::new(|| {
    let (mut all, mut replicated) = (Vec::new(), Vec::new());
    list("", MemberConfig::parts(), &mut all);
    list("", ClusterConfig::parts(), &mut replicated);
    let order: Vec<_> = all.iter().map(|setting| setting.section().to_owned()).collect();
    all.extend(replicated.into_iter().map(|setting| Setting { is_replicated: true, ..setting }));
    // tikv/pd shows the shared sections between the sections of a member.
    let place = |setting: &Setting| {
        let section = match setting.section() {
            "schedule" | "replication" | "pd-server" | "cluster-version" | "reported-version"
            | "publish-web-page" | "tidb-dashboard-url" => "metric",
            "label-property" => "security",
            "replication-mode" | "keyspace" | "micro-service" => "dashboard",
            own => own,
        };
        order.iter().position(|name| name == section)
    };
    all.sort_by_cached_key(place);
    all.extend(old_names::settings());
    all
});

/// Adds the settings of a section to one flat list, each with its full name.
fn list(section: &str, parts: Vec<Setting>, all: &mut Vec<Setting>) {
    for mut setting in parts {
        setting.name.insert_str(0, section);
        setting.path.insert_str(0, section);
        match std::mem::take(&mut setting.parts) {
            parts if parts.is_empty() => all.push(setting),
            parts => list(&format!("{}.", setting.name), parts, all),
        }
    }
}

/// All settings that are shown, in order.
pub(super) fn shown() -> impl Iterator<Item = &'static Setting> {
    CATALOG.iter().filter(|setting| !matches!(setting.effect, SettingEffect::Renamed | SettingEffect::Gone))
}

/// The replicated settings, in the order in which they are shown.
pub(super) fn replicated() -> impl Iterator<Item = &'static Setting> {
    CATALOG.iter().filter(|setting| setting.is_replicated)
}

/// The setting with this name in JSON. Case is ignored.
pub fn named(name: &str) -> Option<&'static Setting> {
    shown().find(|setting| setting.name.eq_ignore_ascii_case(name))
}

/// The settings that a file can contain.
pub(super) fn of_file() -> impl Iterator<Item = &'static Setting> {
    CATALOG.iter().filter(|setting| setting.effect != SettingEffect::OnlyShown)
}

/// The setting that has this path in a file. Case is ignored.
pub(super) fn in_file(path: &str) -> Option<&'static Setting> {
    of_file().find(|setting| setting.path.eq_ignore_ascii_case(path))
}

/// True if there are settings below this path, so that it is a table.
pub(super) fn is_table(path: &str) -> bool {
    let path = path.to_ascii_lowercase();
    of_file().any(|setting| setting.path.strip_prefix(&path).is_some_and(|rest| rest.starts_with('.')))
}

/// The replicated setting, by its short name, that an unknown one most likely stands for.
pub(super) fn nearest_replicated(name: &str) -> Option<&'static str> {
    let wanted = name.replace('_', "-").to_ascii_lowercase();
    replicated()
        .map(|setting| (distance(&wanted, setting.short()), setting.short()))
        .filter(|(distance, _)| *distance <= 1 + wanted.len() / 8)
        .min()
        .map(|(_, name)| name)
}

/// The setting of the file that an unknown one most likely stands for.
pub(super) fn nearest(path: &str) -> Option<&'static str> {
    let last = |path: &str| path.rsplit('.').next().unwrap_or_default().replace('_', "-");
    let wanted = path.replace('_', "-");
    let distances = of_file().map(|setting| {
        // The right name in a wrong table is more likely than another name in the right table.
        let whole = distance(&wanted, &setting.path);
        let name = distance(&last(path), &last(&setting.path));
        (whole.min(name + 1), setting.path.as_str())
    });
    distances.filter(|(distance, _)| *distance <= 1 + wanted.len() / 3).min().map(|(_, path)| path)
}

/// The table of the file that an unknown one most likely stands for.
pub(super) fn nearest_table(path: &str) -> Option<&'static str> {
    let wanted = path.replace('_', "-").to_ascii_lowercase();
    let tables =
        of_file().flat_map(|setting| setting.path.match_indices('.').map(|(end, _)| &setting.path[..end]));
    let distances = tables.map(|table| (distance(&wanted, table), table));
    distances.filter(|(distance, _)| *distance <= 1 + wanted.len() / 8).min().map(|(_, table)| table)
}

/// The edit distance: how many characters must be added, removed or replaced to make both texts equal.
fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, from) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, to) in b.iter().enumerate() {
            let replaced = diagonal + usize::from(from != *to);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::kind::SettingKind;
    use super::super::range::Range;
    use super::*;

    #[test]
    fn each_setting_has_a_name_of_its_own_a_meaning_and_a_range_that_can_be_read() {
        let paths: BTreeSet<_> = CATALOG.iter().map(|setting| &setting.path).collect();
        assert_eq!(paths.len(), CATALOG.len(), "a setting appears twice");
        let double = of_file().find(|setting| is_table(&setting.path));
        assert_eq!(double.map(|setting| &setting.path), None, "a setting is also a table");
        assert!(shown().all(|setting| !setting.meaning.is_empty()));
        for setting in shown().filter(|setting| Range(setting.range).words().next().is_none()) {
            // A limit that cannot be parsed would allow every value.
            let refused = Range(setting.range).check(&serde_json::json!(-1)).is_err();
            assert_eq!(refused, !setting.range.is_empty(), "{}", setting.name);
        }
    }

    #[test]
    fn defaults_are_possible_values_in_the_form_in_which_they_are_kept() {
        for setting in replicated().filter(|setting| !setting.default.is_null()) {
            assert_eq!(setting.accept(&setting.default).as_ref(), Ok(&setting.default), "{}", setting.name);
        }
    }

    #[test]
    fn the_whole_is_bounded_whatever_is_set() {
        // A number has at most 24 characters. Flags and durations are shorter.
        let most = |setting: &Setting| match setting.kind {
            SettingKind::Text | SettingKind::List | SettingKind::Array | SettingKind::Any => {
                setting.bytes_max
            }
            SettingKind::Flag
            | SettingKind::Bool
            | SettingKind::Whole
            | SettingKind::Int
            | SettingKind::Number
            | SettingKind::Duration
            | SettingKind::Size => 24,
        };
        let whole: usize = replicated().map(|setting| setting.name.len() + 8 + most(setting)).sum();
        // A transaction needs some room for other records, too.
        assert!(whole < pd_kv::state::TXN_BYTES_MAX - (256 << 10), "{whole} bytes");
        for (name, value) in [
            ("pd-server.metric-storage", serde_json::json!("x".repeat(1_023))),
            ("replication-mode.dr-auto-sync.label-key", serde_json::json!("x".repeat(1_023))),
            ("keyspace.pre-alloc", serde_json::json!(["x".repeat(1_021)])),
            ("keyspace.meta-service-groups", serde_json::json!({"x": "x".repeat(16 << 10)})),
            ("schedule.schedulers-v2", serde_json::json!([{"type": "x", "args": ["x".repeat(1 << 20)]}])),
        ] {
            let refused = named(name).unwrap().accept(&value).unwrap_err().to_string();
            assert!(refused.contains("bytes are kept, not"), "{name}: {refused}");
        }
        assert!(named("pd-server.metric-storage").unwrap().accept(&"x".repeat(1_022).into()).is_ok());
    }

    #[test]
    fn the_nearest_setting_is_named() {
        for (wrong, right) in [
            ("max-replicas", Some("replication.max-replicas")),
            ("replication.max_replicas", Some("replication.max-replicas")),
            ("schedule.max-replicas", Some("replication.max-replicas")),
            ("schedule.halt-schedulin", Some("schedule.halt-scheduling")),
            ("client-url", Some("client-urls")),
            ("nme", Some("name")),
            ("schedule.zzzzzzzzzzzzzzzzzzzzz", None),
        ] {
            assert_eq!(nearest(wrong), right, "{wrong}");
        }
        assert_eq!(distance("kitten", "sitting"), 3);
    }
}
