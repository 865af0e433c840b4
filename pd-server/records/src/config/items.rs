//! The list of all items, created from the structs that define them. It says what a file can contain, what is
//! replicated, and in which order items are shown.

use std::sync::LazyLock;

use super::cluster_config::ClusterConfig;
use super::item::{Item, ItemEffect};
use super::kind::ItemType;
use super::member_config::MemberConfig;
use super::old_names;

static ITEMS: LazyLock<Vec<Item>> = LazyLock::new(|| {
    let (mut items, mut replicated) = (Vec::new(), Vec::new());
    list("", MemberConfig::parts(), &mut items);
    list("", ClusterConfig::parts(), &mut replicated);
    let order: Vec<_> = items.iter().map(|item| item.section().to_owned()).collect();
    items.extend(replicated.into_iter().map(|item| Item { is_replicated: true, ..item }));
    // tikv/pd shows the shared sections between the sections of a member.
    let place = |item: &Item| {
        let section = match item.section() {
            "schedule" | "replication" | "pd-server" | "cluster-version" | "reported-version" => "metric",
            "label-property" => "security",
            "replication-mode" | "keyspace" | "micro-service" => "dashboard",
            own => own,
        };
        order.iter().position(|name| name == section)
    };
    items.sort_by_cached_key(place);
    items.extend(old_names::items());
    items
});

/// Adds the items of a section to one flat list, each with its full name.
fn list(section: &str, parts: Vec<Item>, items: &mut Vec<Item>) {
    for mut item in parts {
        item.name.insert_str(0, section);
        item.path.insert_str(0, section);
        match std::mem::take(&mut item.parts) {
            parts if parts.is_empty() => items.push(item),
            parts => list(&format!("{}.", item.name), parts, items),
        }
    }
}

/// All items that are shown, in order.
pub(super) fn shown() -> impl Iterator<Item = &'static Item> {
    ITEMS.iter().filter(|item| !matches!(item.effect, ItemEffect::Renamed | ItemEffect::Gone))
}

/// The replicated items, in the order in which they are shown.
pub(super) fn replicated() -> impl Iterator<Item = &'static Item> {
    ITEMS.iter().filter(|item| item.is_replicated)
}

/// The item with this name in JSON. Case is ignored.
pub fn named(name: &str) -> Option<&'static Item> {
    shown().find(|item| item.name.eq_ignore_ascii_case(name))
}

/// The items that a file can contain.
pub(super) fn of_file() -> impl Iterator<Item = &'static Item> {
    ITEMS.iter().filter(|item| item.effect != ItemEffect::OnlyShown)
}

/// The item that has this path in a file. Case is ignored.
pub(super) fn in_file(path: &str) -> Option<&'static Item> {
    of_file().find(|item| item.path.eq_ignore_ascii_case(path))
}

/// True if there are items below this path, so that it is a table.
pub(super) fn is_table(path: &str) -> bool {
    let path = path.to_ascii_lowercase();
    of_file().any(|item| item.path.strip_prefix(&path).is_some_and(|rest| rest.starts_with('.')))
}

/// The replicated item, by its short name, that an unknown one most likely stands for.
pub(super) fn nearest_replicated(name: &str) -> Option<&'static str> {
    let wanted = name.replace('_', "-").to_ascii_lowercase();
    replicated()
        .map(|item| (distance(&wanted, item.short()), item.short()))
        .filter(|(distance, _)| *distance <= 1 + wanted.len() / 8)
        .min()
        .map(|(_, name)| name)
}

/// The item of the file that an unknown one most likely stands for.
pub(super) fn nearest(path: &str) -> Option<&'static str> {
    let last = |path: &str| path.rsplit('.').next().unwrap_or_default().replace('_', "-");
    let wanted = path.replace('_', "-");
    let distances = of_file().map(|item| {
        // The right name in a wrong table is more likely than another name in the right table.
        let whole = distance(&wanted, &item.path);
        let name = distance(&last(path), &last(&item.path));
        (whole.min(name + 1), item.path.as_str())
    });
    distances.filter(|(distance, _)| *distance <= 1 + wanted.len() / 3).min().map(|(_, path)| path)
}

/// The table of the file that an unknown one most likely stands for.
pub(super) fn nearest_table(path: &str) -> Option<&'static str> {
    let wanted = path.replace('_', "-").to_ascii_lowercase();
    let tables = of_file().flat_map(|item| item.path.match_indices('.').map(|(end, _)| &item.path[..end]));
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

    use super::super::kind::ItemKind;
    use super::super::range::Range;
    use super::*;

    #[test]
    fn each_item_has_a_name_of_its_own_a_meaning_and_a_range_that_can_be_read() {
        let paths: BTreeSet<_> = ITEMS.iter().map(|item| &item.path).collect();
        assert_eq!(paths.len(), ITEMS.len(), "an item stands twice");
        let double = of_file().find(|item| is_table(&item.path));
        assert_eq!(double.map(|item| &item.path), None, "an item is also a table");
        assert!(shown().all(|item| !item.meaning.is_empty()));
        for item in shown().filter(|item| Range(item.range).words().next().is_none()) {
            // A limit that cannot be parsed would allow every value.
            let refused = Range(item.range).check(&serde_json::json!(-1)).is_err();
            assert_eq!(refused, !item.range.is_empty(), "{}", item.name);
        }
    }

    #[test]
    fn defaults_are_possible_values_in_the_form_in_which_they_are_kept() {
        for item in replicated().filter(|item| !item.default.is_null()) {
            assert_eq!(item.accept(&item.default).as_ref(), Ok(&item.default), "{}", item.name);
        }
    }

    #[test]
    fn the_whole_is_bounded_whatever_is_set() {
        // A number has at most 24 characters. Flags and durations are shorter.
        let most = |item: &Item| match item.kind {
            ItemKind::Text | ItemKind::List | ItemKind::Array | ItemKind::Any => item.bytes_max,
            ItemKind::Flag
            | ItemKind::Bool
            | ItemKind::Whole
            | ItemKind::Int
            | ItemKind::Number
            | ItemKind::Duration
            | ItemKind::Size => 24,
        };
        let whole: usize = replicated().map(|item| item.name.len() + 8 + most(item)).sum();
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
    fn the_nearest_item_is_named() {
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
