//! Which keys are attached to which lease at the newest revision. Each member derives this from the state and
//! keeps it in memory, so that the end of a lease needs no search.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use disk::{Batch, View};
use parking_lot::Mutex;

use super::layout;
use super::tables::{decode_number, entries_below};
use crate::keys::encode_be;

#[derive(Default)]
pub(super) struct Attachments {
    by_lease: Mutex<BTreeMap<u64, AttachedKeys>>,
    /// The keys whose lease has changed since [`Self::save`], each with its new one.
    unsaved: Mutex<Vec<(Bytes, u64)>>,
}

#[derive(Default)]
struct AttachedKeys {
    keys: BTreeSet<Bytes>,
    bytes: usize,
}

impl Attachments {
    /// Reads what [`Self::save`] has written.
    pub(super) fn load(view: &View) -> io::Result<Self> {
        let loaded = Self::default();
        for entry in entries_below(view, layout::LEASE_OF)? {
            let entry = entry?;
            loaded.attach(&entry.key()[layout::LEASE_OF.len()..], decode_number(entry.value())?);
        }
        Ok(loaded)
    }

    /// Adds the changes since the last call to a batch.
    pub(super) fn save(&self, batch: &mut Batch) {
        for (key, lease) in std::mem::take(&mut *self.unsaved.lock()) {
            let key = [layout::LEASE_OF, &key].concat();
            match lease {
                0 => batch.delete(key),
                _ => batch.put(key, encode_be(lease)),
            }
        }
    }

    /// Notes a write of a key that was attached to the lease `before`, and now is to `after`. 0 is no lease.
    pub(super) fn change(&self, key: &Bytes, before: u64, after: u64) {
        if before == after {
            return;
        }
        self.unsaved.lock().push((key.clone(), after));
        self.detach(key, before);
        if after != 0 {
            self.attach(key, after);
        }
    }

    fn attach(&self, key: &[u8], lease: u64) {
        let mut leases = self.by_lease.lock();
        let attached = leases.entry(lease).or_default();
        // A copy, because the key is part of a log entry, which would stay in memory as a whole.
        if attached.keys.insert(Bytes::copy_from_slice(key)) {
            attached.bytes += key.len();
        }
    }

    fn detach(&self, key: &[u8], lease: u64) {
        let mut leases = self.by_lease.lock();
        if let Some(attached) = leases.get_mut(&lease)
            && attached.keys.remove(key)
        {
            attached.bytes -= key.len();
            if attached.keys.is_empty() {
                leases.remove(&lease);
            }
        }
    }

    /// The keys of a lease, in order.
    pub(super) fn of(&self, lease: u64) -> Vec<Bytes> {
        self.by_lease
            .lock()
            .get(&lease)
            .map_or_else(Vec::new, |attached| attached.keys.iter().cloned().collect())
    }

    /// Whether the keys of a lease would have at most `bytes_max` bytes together with this one.
    pub(super) fn can_take(&self, lease: u64, key: &Bytes, bytes_max: usize) -> bool {
        self.by_lease
            .lock()
            .get(&lease)
            .is_none_or(|attached| attached.bytes + key.len() <= bytes_max || attached.keys.contains(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_one_lease_at_a_time() {
        let (attachments, a, b) = (Attachments::default(), Bytes::from("a"), Bytes::from("b"));
        attachments.change(&a, 0, 7);
        attachments.change(&b, 0, 7);
        assert_eq!(attachments.of(7), [a.clone(), b.clone()]);
        assert!(!attachments.can_take(7, &"c".into(), 2) && attachments.can_take(7, &a, 2));
        attachments.change(&a, 7, 8);
        attachments.change(&b, 7, 0);
        assert_eq!((attachments.of(7), attachments.of(8)), (vec![], vec![a.clone()]));
        attachments.change(&a, 8, 8);
        attachments.change(&a, 8, 0);
        assert!(attachments.by_lease.lock().is_empty(), "nothing is left of leases without keys");
    }
}
