//! Checks responses against the history of the keys. A revision orders all operations, so each response must
//! be that of a server that executes one operation after the other.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use proto::etcdserverpb::ResponseHeader;
use proto::mvccpb::{Event, event::EventType};
use tonic::Code;

use super::execution::{Execution, Keys};
use super::recorder::Recorded;
use super::{Operation, Reply};

static NO_KEYS: Keys = Keys::new();

/// The keys after each revision that has changed one of them.
#[derive(Debug, Default)]
pub struct History(BTreeMap<i64, Keys>);

impl History {
    /// Takes all events since there were no keys, with the previous values.
    pub fn of(events: &[Event]) -> Result<Self> {
        let (mut history, mut keys) = (Self::default(), Keys::new());
        let mut newest = 0;
        for event in events {
            let kv = event.kv.clone().with_context(|| format!("{event:?} has no key"))?;
            let (key, revision) = (kv.key.clone(), kv.mod_revision);
            ensure!(revision >= newest, "{event:?} comes after revision {newest}");
            newest = revision;
            // As in etcd, a key that one transaction writes twice has the value from before it in both
            // events.
            let is_created = kv.create_revision == revision;
            let previous = history.at(revision - 1).get(&key).filter(|_| !is_created);
            ensure!(event.prev_kv.as_ref() == previous, "{event:?}: the key was {previous:?} before");
            match event.r#type() {
                EventType::Put => keys.insert(key, kv),
                EventType::Delete => keys.remove(&key),
            };
            history.0.insert(revision, keys.clone());
        }
        Ok(history)
    }

    /// The keys at a revision.
    pub fn at(&self, revision: i64) -> &Keys {
        self.0.range(..=revision).next_back().map_or(&NO_KEYS, |(_, keys)| keys)
    }

    /// Number of revisions that have changed a key.
    pub fn revisions(&self) -> usize {
        self.0.len()
    }

    /// Checks that each response fits the keys at its revision, and that each revision was written by an
    /// operation of its own. An operation without a response can have written one revision or none.
    pub fn check(&self, operations: &[Recorded]) -> Result<()> {
        let (mut responded, mut outstanding) = (BTreeSet::new(), Vec::new());
        for recorded in operations {
            match &recorded.response {
                Reply::Refused(Code::InvalidArgument | Code::NotFound | Code::OutOfRange, _) => {}
                Reply::Refused(..) => outstanding.push(recorded),
                _ => {
                    if let Some(revision) = self.written_by(recorded)? {
                        ensure!(
                            responded.insert(revision),
                            "{recorded:?}: another operation wrote this revision"
                        );
                    }
                }
            }
        }
        let rest: Vec<i64> =
            self.0.keys().copied().filter(|revision| !responded.contains(revision)).collect();
        let writers = rest.iter().map(|revision| {
            let can_have_written = |at: &usize| {
                outstanding[*at].after < *revision && self.is_result(outstanding[*at], *revision)
            };
            (0..outstanding.len()).filter(can_have_written).collect()
        });
        let mut assignment = Assignment { writers: writers.collect(), written: BTreeMap::new() };
        for (at, revision) in rest.iter().enumerate() {
            ensure!(
                assignment.add(at, &mut BTreeSet::new()),
                "no operation has written revision {revision}, or one has written several: {:?} became {:?}",
                self.at(revision - 1),
                self.at(*revision)
            );
        }
        Ok(())
    }

    /// The revision that an completed operation has written. `None` if it has only read.
    fn written_by(&self, recorded: &Recorded) -> Result<Option<i64>> {
        let Recorded { operation, response, after } = recorded;
        let mut response = response.clone();
        let header = response.header_mut().context("a response without a header")?;
        let revision = header.revision;
        // Members and terms differ.
        *header = ResponseHeader { revision, ..ResponseHeader::default() };
        let unknown = || format!("{operation:?} cannot be checked");
        let (written, expected) = Execution::of(self, operation, revision - 1).with_context(unknown)?;
        if written.has_written() && expected == response && written.keys == *self.at(revision) {
            ensure!(revision > *after, "{recorded:?}: an earlier response has shown this write");
            return Ok(Some(revision));
        }
        let may_be_outdated = matches!(operation, Operation::Range(range) if range.serializable);
        ensure!(revision >= *after || may_be_outdated, "{recorded:?}: the response is outdated");
        let (read, expected) = Execution::of(self, operation, revision).with_context(unknown)?;
        ensure!(!read.has_written() && expected == response, "{recorded:?}\nexpected: {expected:?}");
        Ok(None)
    }

    /// Whether the operation changes the keys as this revision did.
    fn is_result(&self, recorded: &Recorded, revision: i64) -> bool {
        Execution::of(self, &recorded.operation, revision - 1)
            .is_some_and(|(written, _)| written.has_written() && written.keys == *self.at(revision))
    }
}

/// Gives each revision a writer of its own.
struct Assignment {
    /// For each revision, the operations that can have written it.
    writers: Vec<Vec<usize>>,
    /// For each operation, the revision that it has written.
    written: BTreeMap<usize, usize>,
}

impl Assignment {
    /// Finds a writer for a further revision. Earlier ones may get another writer. Returns false if there is
    /// none.
    fn add(&mut self, revision: usize, tried: &mut BTreeSet<usize>) -> bool {
        for writer in self.writers[revision].clone() {
            if !tried.insert(writer) {
                continue;
            }
            let is_free = match self.written.get(&writer).copied() {
                Some(other) => self.add(other, tried),
                None => true,
            };
            if is_free {
                self.written.insert(writer, revision);
                return true;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse};
    use proto::mvccpb::KeyValue;

    use super::*;

    /// The key `k` after a write.
    fn kv(value: &'static str, mod_revision: i64, version: i64) -> KeyValue {
        let (key, value) = ("k".into(), value.into());
        KeyValue { key, value, create_revision: 5, mod_revision, version, lease: 0 }
    }

    /// `k` is put at the revisions 5 and 7.
    fn history(first: &'static str, second: &'static str) -> History {
        let (first, second) = (kv(first, 5, 1), kv(second, 7, 2));
        let put = |kv, prev_kv| Event { r#type: EventType::Put.into(), kv: Some(kv), prev_kv };
        History::of(&[put(first.clone(), None), put(second, Some(first))]).unwrap()
    }

    fn header(revision: i64) -> Option<ResponseHeader> {
        Some(ResponseHeader { revision, member_id: 3, ..Default::default() })
    }

    fn put(value: &'static str, response: Reply) -> Recorded {
        let operation =
            Operation::Put(PutRequest { key: "k".into(), value: value.into(), ..Default::default() });
        Recorded { operation, response, after: 0 }
    }

    fn done(revision: i64) -> Reply {
        Reply::Put(PutResponse { header: header(revision), prev_kv: None })
    }

    fn lost() -> Reply {
        Reply::Refused(Code::Unavailable, String::new())
    }

    fn read(found: KeyValue, revision: i64, after: i64) -> Recorded {
        let operation = Operation::Range(RangeRequest { key: "k".into(), ..Default::default() });
        let response = RangeResponse { header: header(revision), kvs: vec![found], more: false, count: 1 };
        Recorded { operation, response: Reply::Range(response), after }
    }

    #[test]
    fn responses_must_fit_their_revision() {
        let history = history("1", "2");
        let check = |further: Recorded| history.check(&[put("1", done(5)), put("2", done(7)), further]);
        check(read(kv("2", 7, 2), 8, 7)).unwrap();
        check(read(kv("1", 5, 1), 6, 5)).unwrap();
        check(read(kv("1", 5, 1), 6, 7)).unwrap_err();
        check(read(kv("1", 5, 1), 8, 7)).unwrap_err();
        check(put("2", done(7))).unwrap_err();
        check(put("3", done(8))).unwrap_err();
    }

    #[test]
    fn operations_without_a_response_happen_once_at_most() {
        let outstanding = |value| put(value, lost());
        let late = |value| Recorded { after: 5, ..outstanding(value) };
        history("1", "2").check(&[put("1", done(5)), outstanding("2"), outstanding("2")]).unwrap();
        history("1", "2").check(&[put("1", done(5)), outstanding("1")]).unwrap_err();
        history("1", "1").check(&[outstanding("1"), late("1")]).unwrap();
        history("1", "1").check(&[late("1"), outstanding("1")]).unwrap();
        history("1", "1").check(&[outstanding("1")]).unwrap_err();
        history("1", "1").check(&[late("1"), put("1", done(7))]).unwrap_err();
    }
}
