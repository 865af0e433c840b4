//! Generates `docs/configuration.md` from the list of items. `make generate` writes the file. Otherwise the test fails if
//! the file differs.

use std::path::Path;

use serde_json::Value;

use super::item::{Item, ItemEffect};
use super::kind::ItemKind;
use super::range::Range;
use super::{items, old_names};

const HEAD: &str = "# Configuration

A member reads its flags first, then the TOML file that `--config` names, then the defaults. The names are those of tikv/pd. Keys that
only older releases of tikv/pd knew are accepted, too, and the log names those without effect at the start. Other keys are refused.

`GET /pd/api/v2/config?origin=1` shows each value, where it comes from, and who changed it last.
Items with the effect none are accepted and shown, and change nothing.

This file is made by `pd-server/src/config/page.rs` from the definitions of the items.
";

const SHARED: &str = "
## Items of the group

The group replicates these items. `pd-ctl config set <item> <value>` changes them on all members online. A member's file counts only
for items that the group does not have yet, which are all of them at its first start. `POST /pd/api/v1/config?ttlSecond=<seconds>`
sets a temporary value for the items that say so.
";

const OWN: &str = "
## Items of a member

A member reads these items when it starts. `log.level` can be changed online, until the member stops. The `controller` settings
belong to the whole group, so set them with `pd-ctl resource-manager config controller set <item> <value>`. Those outside
`request-unit` can also be set with `POST /pd/api/v1/config`.
";

const TABLE: &str = "
| item | default | allowed values | effect | meaning |
|---|---|---|---|---|
";

const OLD: &str = "
## Older names

A file may still have these names. A newer name beside an older one counts.

| older name | stands for |
|---|---|
";

fn row(item: &Item) -> String {
    let default = match &item.default {
        // A missing default is computed at the start of the member, except for lists.
        Value::Null if item.effect == ItemEffect::AtStart && item.kind != ItemKind::Array => {
            "see `pd-server --help`".to_owned()
        }
        Value::Null => "none".to_owned(),
        Value::String(text) if text.is_empty() => "empty".to_owned(),
        Value::String(text) => format!("`{text}`"),
        Value::Array(_) => "see `pd-ctl config show`".to_owned(),
        value @ (Value::Bool(_) | Value::Number(_) | Value::Object(_)) => format!("`{value}`"),
    };
    let allowed = match item.kind {
        _ if !item.range.is_empty() => Range(item.range).to_string(),
        ItemKind::Flag | ItemKind::Bool => "`true`, `false`".to_owned(),
        kind => kind.name().to_owned(),
    };
    let effect = match item.effect {
        ItemEffect::AtStart => "at the start",
        ItemEffect::NotYet if item.name.starts_with("controller.") => {
            "at once if set online; none in the file"
        }
        ItemEffect::NotYet => "none",
        ItemEffect::Refused => "refused",
        ItemEffect::Unneeded => "none: not needed here",
        effect => effect.name(),
    };
    let temporary = if item.temporary { ", also temporary" } else { "" };
    let way = item.changed_by.map(|way| format!("; to change it, {way}")).unwrap_or_default();
    format!("| `{}` | {default} | {allowed} | {effect}{temporary}{way} | {} |\n", item.path, item.meaning)
}

#[test]
fn generated_page_of_settings_is_current() {
    let rows = |is_replicated| {
        let items = items::shown().filter(|item| item.effect != ItemEffect::OnlyShown);
        items.filter(|item| item.is_replicated == is_replicated).map(row).collect::<String>()
    };
    let old: String = old_names::followed().map(|(old, new)| format!("| `{old}` | {new} |\n")).collect();
    let page = [HEAD, SHARED, TABLE, &rows(true), OWN, TABLE, &rows(false), OLD, &old].concat();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/configuration.md");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, &page).unwrap();
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    let differs = page.lines().zip(found.lines()).find(|(wanted, found)| wanted != found);
    assert!(
        found == page,
        "docs/configuration.md differs from the items. `make generate` writes it: {differs:?}"
    );
}
