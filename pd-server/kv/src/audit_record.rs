//! Collects the changes of one request for the audit log. The record reaches the state inside a
//! [`Writer`](crate::state::Writer), so it follows a write into any task.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use pd_limits::cut;

/// Most changes of one request that are listed.
const CHANGES_MAX: usize = 64;

/// The changes of one request. The default value is switched off and discards them. Cheap to clone.
#[derive(Clone, Default)]
pub struct AuditRecord(Option<Arc<Collected>>);

struct Collected {
    changes: Mutex<Changes>,
    write: Box<dyn Fn(Vec<Change>) + Send + Sync>,
}

#[derive(Default)]
struct Changes {
    listed: Vec<Change>,
    /// Number of changes beyond [`CHANGES_MAX`].
    further: usize,
}

impl Changes {
    /// The listed changes. If there were more, a last one has their number.
    fn take(&mut self) -> Vec<Change> {
        let Self { mut listed, further } = std::mem::take(self);
        if further > 0 {
            listed.push(Change {
                name: "further changes".to_owned(),
                before: String::new(),
                after: further.to_string(),
            });
        }
        listed
    }
}

/// A write can outlive its client's connection, in which case nobody calls [`AuditRecord::end`]. Its changes
/// are logged when the last clone of the record is dropped.
impl Drop for Collected {
    fn drop(&mut self) {
        let changes = self.changes.get_mut().take();
        if !changes.is_empty() {
            (self.write)(changes);
        }
    }
}

/// A value before and after a change. Empty if it did not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub name: String,
    pub before: String,
    pub after: String,
}

impl AuditRecord {
    /// Starts to collect changes. `write` adds a line with them to the audit log.
    pub fn begin(write: impl Fn(Vec<Change>) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(Collected { changes: Mutex::default(), write: Box::new(write) })))
    }

    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Adds a change. Long texts are cut, and changes beyond the limit are only counted.
    pub fn note(&self, name: &str, before: &str, after: &str) {
        let Some(collected) = &self.0 else { return };
        let mut changes = collected.changes.lock();
        if changes.listed.len() < CHANGES_MAX {
            changes.listed.push(Change { name: cut(name), before: cut(before), after: cut(after) });
        } else {
            changes.further += 1;
        }
    }

    /// Takes the changes so far.
    pub(crate) fn take(&self) -> Vec<Change> {
        self.0.as_ref().map(|it| it.changes.lock().take()).unwrap_or_default()
    }

    /// Writes the changes once the response is ready. With `always`, it writes a line even if there are none.
    pub fn end(&self, always: bool) {
        let changes = self.take();
        if let Some(collected) = &self.0
            && (always || !changes.is_empty())
        {
            (collected.write)(changes);
        }
    }
}

impl fmt::Debug for AuditRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AuditRecord").field(&self.is_on()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_are_cut_and_further_changes_are_counted() {
        let record = AuditRecord::begin(|_| {});
        record.note("long", "", &"x".repeat(2_000));
        (1..100).for_each(|_| record.note("short", "", ""));
        let changes = record.take();
        assert!(changes[0].after.ends_with("x... (2000 bytes)"), "{changes:?}");
        assert_eq!((changes.len(), changes[CHANGES_MAX].after.as_str()), (CHANGES_MAX + 1, "36"));
    }

    #[test]
    fn changes_are_written_once_with_or_without_a_response() {
        let lines = Arc::<Mutex<Vec<usize>>>::default();
        let written = Arc::clone(&lines);
        let record = AuditRecord::begin(move |changes| written.lock().push(changes.len()));
        record.end(false);
        record.end(true);
        record.note("a", "1", "2");
        record.end(false);
        assert_eq!(*lines.lock(), [0, 1]);

        let in_task = record.clone();
        drop(record);
        in_task.note("b", "1", "2");
        drop(in_task);
        assert_eq!(*lines.lock(), [0, 1, 1]);
    }
}
