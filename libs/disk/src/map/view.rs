//! Reads the map at one moment: the table of redb, and the recent writes that are not in it yet.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound::{self, Excluded, Included};
use std::sync::Arc;

use bytes::Bytes;
use redb::{OwnedAccessGuard, OwnedRange, ReadOnlyTable, ReadableTable};

use super::{CRC_BYTES, checked, failed};
use crate::Cipher;

/// The newest value of each key that was written recently. `None` if it was deleted.
pub(super) type RecentWrites = BTreeMap<Bytes, Option<Bytes>>;

/// The map at one moment.
pub struct View {
    pub(super) table: ReadOnlyTable<&'static [u8], &'static [u8]>,
    pub(super) recent: Arc<RecentWrites>,
    pub(super) cipher: Option<Cipher>,
}

/// A key and its value, read in place.
pub struct Entry(Place);

enum Place {
    Table { key: OwnedAccessGuard<&'static [u8]>, value_with_crc: OwnedAccessGuard<&'static [u8]> },
    Memory { key: Bytes, value: Bytes },
}

/// Entries in the order of their keys, from the first or from the last one. A recent write replaces the entry
/// of the table with the same key.
pub struct Entries {
    table: OwnedRange<&'static [u8], &'static [u8]>,
    /// An entry that was read from `table` and is not returned yet.
    of_table: Option<Entry>,
    recent: Arc<RecentWrites>,
    /// The next recent write in the range.
    of_recent: Option<(Bytes, Option<Bytes>)>,
    /// The end of the range that is reached last.
    limit: Vec<u8>,
    is_backwards: bool,
    cipher: Option<Cipher>,
}

impl View {
    pub fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        if let Some(value) = self.recent.get(key) {
            return Ok(value.clone());
        }
        let Some(stored) = self.table.get(key).map_err(failed)? else { return Ok(None) };
        let value = checked(key, stored.value())?;
        Ok(Some(
            self.cipher
                .as_ref()
                .map_or_else(|| Ok(value.to_vec()), |cipher| cipher.decrypt(key, value))?
                .into(),
        ))
    }

    /// Visits all entries.
    pub(super) fn each(&self, mut visit: impl FnMut(Entry) -> io::Result<()>) -> io::Result<()> {
        let stored = self.table.last().map_err(failed)?;
        let recent = self.recent.keys().next_back().map(|key| &key[..]);
        let Some(last) = stored.as_ref().map(|(key, _)| key.value()).max(recent) else { return Ok(()) };
        self.range(b"", &[last, &[0]].concat())?.try_for_each(|entry| visit(entry?))
    }

    /// Entries from `start` (inclusive) to `end` (exclusive). Empty if `end` is not above `start`.
    pub fn range(&self, start: &[u8], end: &[u8]) -> io::Result<Entries> {
        self.entries(start, end, false)
    }

    /// The entries of [`View::range`], the last one first.
    pub fn range_backwards(&self, start: &[u8], end: &[u8]) -> io::Result<Entries> {
        self.entries(start, end, true)
    }

    fn entries(&self, start: &[u8], end: &[u8], is_backwards: bool) -> io::Result<Entries> {
        let end = end.max(start);
        let bounds = (Included(start), Excluded(end));
        Ok(Entries {
            table: self.table.range_owned(bounds).map_err(failed)?,
            of_table: None,
            recent: Arc::clone(&self.recent),
            of_recent: first_in(&self.recent, bounds, is_backwards),
            limit: if is_backwards { start } else { end }.to_vec(),
            is_backwards,
            cipher: self.cipher.clone(),
        })
    }
}

fn first_in(
    recent: &RecentWrites,
    bounds: (Bound<&[u8]>, Bound<&[u8]>),
    is_backwards: bool,
) -> Option<(Bytes, Option<Bytes>)> {
    let mut writes = recent.range::<[u8], _>(bounds);
    let first = if is_backwards { writes.next_back() } else { writes.next() };
    first.map(|(key, value)| (key.clone(), value.clone()))
}

impl Entries {
    fn read_next(&mut self) -> io::Result<Option<Entry>> {
        loop {
            let stored = match self.of_table.take() {
                Some(stored) => Some(stored),
                None => self.read_table()?,
            };
            let is_first = |key: &[u8]| {
                stored
                    .as_ref()
                    .is_none_or(|it| if self.is_backwards { key >= it.key() } else { key <= it.key() })
            };
            let Some((key, value)) = self.of_recent.take_if(|(key, _)| is_first(key)) else {
                return Ok(stored);
            };
            self.of_table = stored.filter(|stored| stored.key() != key);
            let rest = match self.is_backwards {
                true => (Included(&self.limit[..]), Excluded(&key[..])),
                false => (Excluded(&key[..]), Excluded(&self.limit[..])),
            };
            self.of_recent = first_in(&self.recent, rest, self.is_backwards);
            if let Some(value) = value {
                return Ok(Some(Entry(Place::Memory { key, value })));
            }
        }
    }

    fn read_table(&mut self) -> io::Result<Option<Entry>> {
        let next = if self.is_backwards { self.table.next_back() } else { self.table.next() };
        let Some((key, value_with_crc)) = next.transpose().map_err(failed)? else { return Ok(None) };
        let value = checked(key.value(), value_with_crc.value())?;
        Ok(Some(Entry(match &self.cipher {
            Some(cipher) => Place::Memory {
                value: cipher.decrypt(key.value(), value)?.into(),
                key: Bytes::copy_from_slice(key.value()),
            },
            None => Place::Table { key, value_with_crc },
        })))
    }
}

impl Iterator for Entries {
    type Item = io::Result<Entry>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read_next().transpose()
    }
}

impl Entry {
    pub fn key(&self) -> &[u8] {
        match &self.0 {
            Place::Table { key, .. } => key.value(),
            Place::Memory { key, .. } => key,
        }
    }

    pub fn value(&self) -> &[u8] {
        match &self.0 {
            Place::Table { value_with_crc, .. } => {
                let stored = value_with_crc.value();
                &stored[..stored.len().saturating_sub(CRC_BYTES)]
            }
            Place::Memory { value, .. } => value,
        }
    }
}
