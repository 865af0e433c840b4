//! The rows of a topic, each with the revision of its last change. A stream can therefore send only the
//! changes since any revision.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::Serialize;

/// Most removed rows that are remembered. A stream that is further behind sends all rows again.
const GONE_MAX: usize = 4_096;

/// The newest rows, and those that were removed lately.
#[derive(Clone, Debug, Default)]
pub struct Table {
    /// By ID: the revision of the last change, and the row in JSON, which is encoded once for all streams.
    rows: BTreeMap<u64, (u64, Arc<str>)>,
    /// Removed rows: the revision of the removal, and the ID.
    gone: VecDeque<(u64, u64)>,
    /// Some removals up to this revision are no longer in `gone`.
    forgotten_until: u64,
    /// Revision of the first update. `None` while nothing is known about the rows.
    first_update: Option<u64>,
}

impl Table {
    /// Updates the table to the rows of a new revision.
    pub fn update<'a, R: Serialize + 'a>(&mut self, revision: u64, rows: impl Iterator<Item = (u64, &'a R)>) {
        self.first_update.get_or_insert(revision);
        let mut old = std::mem::take(&mut self.rows);
        for (id, row) in rows {
            // Encoding a row fails only if its type has a bug. The other rows are still shown.
            let Ok(text) = serde_json::to_string(row) else { continue };
            let entry = match old.remove(&id) {
                Some((since, known)) if *known == *text => (since, known),
                Some(_) | None => (revision, Arc::from(text)),
            };
            self.rows.insert(id, entry);
        }
        self.gone.extend(old.into_keys().map(|id| (revision, id)));
        while self.gone.len() > GONE_MAX {
            if let Some((forgotten, _)) = self.gone.pop_front() {
                self.forgotten_until = forgotten;
            }
        }
    }

    /// Whether all changes since `revision` are known.
    pub fn reaches_back_to(&self, revision: u64) -> bool {
        revision >= self.forgotten_until
    }

    /// Whether anything was known about the rows at `revision`. If not, a client that is at this revision
    /// needs all rows.
    pub fn was_known_at(&self, revision: u64) -> bool {
        self.first_update.is_some_and(|first| first <= revision)
    }

    /// Writes the changed rows and the IDs of removed rows since `revision`, as members of a JSON object.
    /// `None` writes all rows.
    pub fn write_since(&self, revision: Option<u64>, out: &mut String) {
        let since = revision.unwrap_or(0);
        out.push_str("\"rows\":[");
        let changed = self.rows.values().filter(|(at, _)| revision.is_none() || *at > since);
        for (place, (_, row)) in changed.enumerate() {
            if place > 0 {
                out.push(',');
            }
            out.push_str(row);
        }
        out.push_str("],\"gone\":[");
        if revision.is_some() {
            let gone = self.gone.iter().filter(|(at, id)| *at > since && !self.rows.contains_key(id));
            for (place, (_, id)) in gone.enumerate() {
                if place > 0 {
                    out.push(',');
                }
                out.push_str(&id.to_string());
            }
        }
        out.push(']');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn since(table: &Table, revision: Option<u64>) -> String {
        let mut out = String::new();
        table.write_since(revision, &mut out);
        out
    }

    #[test]
    fn a_stream_gets_only_changed_and_removed_rows() {
        let mut table = Table::default();
        table.update(1, [(1, &"a"), (2, &"b")].into_iter());
        table.update(2, [(1, &"a"), (2, &"c"), (3, &"d")].into_iter());
        assert_eq!(since(&table, None), r#""rows":["a","c","d"],"gone":[]"#);
        assert_eq!(since(&table, Some(1)), r#""rows":["c","d"],"gone":[]"#);
        assert_eq!(since(&table, Some(2)), r#""rows":[],"gone":[]"#);
        table.update(3, [(2, &"c"), (3, &"d")].into_iter());
        assert_eq!(since(&table, Some(1)), r#""rows":["c","d"],"gone":[1]"#);
        table.update(4, [(1, &"x"), (2, &"c"), (3, &"d")].into_iter());
        assert_eq!(since(&table, Some(2)), r#""rows":["x"],"gone":[]"#, "it came back");
    }

    #[test]
    fn old_removals_are_forgotten() {
        let mut table = Table::default();
        let many: Vec<(u64, &str)> = (0..=GONE_MAX as u64).map(|id| (id, "row")).collect();
        table.update(1, many.iter().map(|(id, row)| (*id, row)));
        table.update(2, std::iter::empty::<(u64, &&str)>());
        assert!(!table.reaches_back_to(1) && table.reaches_back_to(2));
    }
}
