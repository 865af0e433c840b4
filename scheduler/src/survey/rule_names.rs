//! Names the placement rules of each column of the key map.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Cell;
use crate::rules::PlacementRules;

/// At most this many groups of rules are named per column. TiDB creates a group for each table with a
/// placement policy, and a column can have the keys of many tables.
const GROUPS_MAX: usize = 3;
/// A column is read only up to this many borders of rules, so that a map does not cost as much as all rules.
const BORDERS_MAX: usize = 16;

/// Returns an index for each column, and the texts that the indexes refer to. `end` is the end of the last
/// column.
pub(super) fn of_cells(cells: &[Cell], end: &Bytes, rules: &PlacementRules) -> (Vec<u32>, Vec<String>) {
    let mut known: BTreeMap<String, u32> = BTreeMap::new();
    let mut texts = Vec::new();
    let ends = cells.iter().skip(1).map(|next| &next.start).chain([end]);
    let of_cell = |(cell, end): (&Cell, &Bytes)| {
        let cut = rules.split_keys(&cell.start, end).nth(BORDERS_MAX);
        let text = text(&rules.names_within(&cell.start, cut.unwrap_or(end)), cut.is_none());
        *known.entry(text).or_insert_with_key(|text| {
            texts.push(text.clone());
            u32::try_from(texts.len() - 1).expect("at most one text per column")
        })
    };
    let indexes = cells.iter().zip(ends).map(of_cell).collect();
    (indexes, texts)
}

/// A group with one rule is `GROUP/ID`, and one with several rules is `GROUP/*`.
fn text(rules: &[(&str, &str)], are_all: bool) -> String {
    let groups = || rules.chunk_by(|one, next| one.0 == next.0);
    let name = |group: &[(&str, &str)]| match group {
        [(group, id)] => format!("{group}/{id}"),
        _ => format!("{}/*", group[0].0),
    };
    let named = groups().take(GROUPS_MAX).map(name).collect::<Vec<_>>().join(", ");
    match (groups().count().saturating_sub(GROUPS_MAX), are_all) {
        (0, true) => named,
        (0, false) => format!("{named} and possibly more"),
        (more, true) => format!("{named} and {more} more"),
        (more, false) => format!("{named} and at least {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::text;

    #[test]
    fn many_rules_have_a_short_text() {
        assert_eq!(text(&[("pd", "default")], true), "pd/default");
        assert_eq!(text(&[("pd", "default"), ("t", "1"), ("t", "2")], true), "pd/default, t/*");
        let groups = [("a", "1"), ("b", "1"), ("b", "2"), ("c", "1"), ("d", "1"), ("e", "1")];
        assert_eq!(text(&groups, true), "a/1, b/*, c/1 and 2 more");
    }
}
