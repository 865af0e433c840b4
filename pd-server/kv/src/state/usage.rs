//! Counts the bytes of all stored versions for the quota. The size of the file would not do, because it
//! includes free pages.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use disk::{Batch, View};
use parking_lot::Mutex;
use prost::Message;

use super::layout::{self, UsageRecord};
use super::tables::{decode_number, entries_below};
use crate::keys::{encode_be, is_tidb_server_id};

/// What a version takes besides its key and value: two positions, checksums and the map's own index.
const VERSION_BYTES: usize = 64;
/// Further prefixes count only in the total.
const PREFIXES_MAX: usize = 1_024;
const PREFIX_BYTES_MAX: usize = 64;
/// Pages may be half empty, so the file can take this many times the counted bytes.
pub(super) const FILE_FACTOR: u64 = 2;
/// While a member installs a snapshot, its disk holds two files of the state, the snapshot and the log.
const DISK_FACTOR: u64 = 2 * FILE_FACTOR + 2;
/// A lack of disk space does not lower the quota below this, because the keys would not be its cause.
const DISK_QUOTA_MIN: u64 = 16 << 20;
/// TiDB's server IDs are exempt from the quota until they take this much. A server adds about 2 KiB per hour.
const SERVER_ID_BYTES_MAX: u64 = 8 << 20;

/// How much of its quota the state uses, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quota {
    pub used: u64,
    pub limit: u64,
    /// The disk could not hold the configured limit.
    pub is_lowered: bool,
}

impl Quota {
    pub(super) fn new(used: u64, configured: u64, free: u64) -> Self {
        let of_disk = (free.saturating_add(FILE_FACTOR * used) / DISK_FACTOR).max(DISK_QUOTA_MIN);
        Self { used, limit: configured.min(of_disk), is_lowered: of_disk < configured }
    }

    pub fn is_exceeded(self) -> bool {
        self.used > self.limit
    }

    /// This includes an exceeded quota.
    pub fn is_low(self) -> bool {
        self.used > self.limit / 2
    }
}

#[derive(Default)]
pub(super) struct Usage(Mutex<UsedBytes>);

#[derive(Default)]
struct UsedBytes {
    total: u64,
    of_server_ids: u64,
    by_prefix: BTreeMap<Vec<u8>, u64>,
    /// Whether anything has changed since [`Usage::save`], and for which prefixes.
    is_unsaved: bool,
    unsaved_prefixes: BTreeSet<Vec<u8>>,
}

impl UsedBytes {
    /// A prefix without bytes is forgotten.
    fn change_prefix(&mut self, prefix: &[u8], change: impl FnOnce(u64) -> u64) {
        let has_room = self.by_prefix.len() < PREFIXES_MAX;
        let known = self.by_prefix.get_mut(prefix);
        match (change(known.as_deref().copied().unwrap_or(0)), known) {
            (0, Some(_)) => drop(self.by_prefix.remove(prefix)),
            (bytes, Some(known)) => *known = bytes,
            (bytes @ 1.., None) if has_room => drop(self.by_prefix.insert(prefix.to_vec(), bytes)),
            (_, None) => return,
        }
        if !self.unsaved_prefixes.contains(prefix) {
            self.unsaved_prefixes.insert(prefix.to_vec());
        }
    }
}

impl Usage {
    /// Reads what [`Self::save`] has written.
    pub fn load(view: &View) -> io::Result<Self> {
        let UsageRecord { total, of_server_ids } =
            Message::decode(view.get(layout::USAGE)?.unwrap_or_default())?;
        let mut used = UsedBytes { total, of_server_ids, ..UsedBytes::default() };
        for entry in entries_below(view, layout::PREFIX_USAGE)? {
            let entry = entry?;
            let prefix = entry.key()[layout::PREFIX_USAGE.len()..].to_vec();
            used.by_prefix.insert(prefix, decode_number(entry.value())?);
        }
        Ok(Self(Mutex::new(used)))
    }

    /// Adds the changes since the last call to a batch.
    pub fn save(&self, batch: &mut Batch) {
        let mut used = self.0.lock();
        if std::mem::take(&mut used.is_unsaved) {
            let record = UsageRecord { total: used.total, of_server_ids: used.of_server_ids };
            batch.put(layout::USAGE, record.encode_to_vec().into());
        }
        for prefix in std::mem::take(&mut used.unsaved_prefixes) {
            let key = [layout::PREFIX_USAGE, &prefix].concat();
            match used.by_prefix.get(&prefix) {
                Some(bytes) => batch.put(key, encode_be(*bytes)),
                None => batch.delete(key),
            }
        }
    }

    pub fn add(&self, key: &[u8], value_bytes: usize) {
        let (mut used, bytes) = (self.0.lock(), bytes_of(key, value_bytes));
        used.total += bytes;
        if is_tidb_server_id(key) {
            used.of_server_ids += bytes;
        }
        used.is_unsaved = true;
        prefixes(key).for_each(|prefix| used.change_prefix(prefix, |known| known + bytes));
    }

    pub fn remove(&self, key: &[u8], value_bytes: usize) {
        let (mut used, bytes) = (self.0.lock(), bytes_of(key, value_bytes));
        used.total = used.total.saturating_sub(bytes);
        if is_tidb_server_id(key) {
            used.of_server_ids = used.of_server_ids.saturating_sub(bytes);
        }
        used.is_unsaved = true;
        prefixes(key).for_each(|prefix| used.change_prefix(prefix, |known| known.saturating_sub(bytes)));
    }

    pub fn total(&self) -> u64 {
        self.0.lock().total
    }

    /// A TiDB that cannot refresh its server ID would close all its connections.
    pub fn is_exempt(&self, key: &[u8]) -> bool {
        is_tidb_server_id(key) && self.0.lock().of_server_ids < SERVER_ID_BYTES_MAX
    }

    /// The longest prefix that has at least a third of all bytes, or else the one with the most.
    pub fn largest_prefix(&self) -> Option<(Vec<u8>, u64)> {
        let used = self.0.lock();
        let prefixes = used.by_prefix.iter();
        let largest = prefixes.max_by_key(|(name, bytes)| ((**bytes).min(used.total / 3), name.len()));
        largest.map(|(name, bytes)| (name.clone(), *bytes))
    }
}

/// The history has the key once more.
fn bytes_of(key: &[u8], value_bytes: usize) -> u64 {
    (2 * key.len() + value_bytes + VERSION_BYTES) as u64
}

/// The first two directories of a key, such as `/tidb/` and `/tidb/cdc/`. A key without a directory has what
/// precedes its first digit instead, such as `/checkpoint-`.
fn prefixes(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    let key = &key[..key.len().min(PREFIX_BYTES_MAX)];
    let mut directories = (1..key.len()).filter(|at| key[*at] == b'/').map(|last| &key[..=last]);
    let stem = || key.split(u8::is_ascii_digit).next().filter(|stem| stem.len() > 1);
    [directories.next().or_else(stem), directories.next()].into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runaway_writer_leaves_most_of_any_disk_free() {
        for disk_mib in [200, 1_000, 20_000, 1_000_000] {
            let quota = |mib: u64| Quota::new(mib << 20, 8 << 30, (disk_mib - FILE_FACTOR * mib) << 20);
            let stopped_at = (0..disk_mib).find(|mib| quota(*mib).is_exceeded());
            assert_eq!(stopped_at, Some((disk_mib / 6).min(8 << 10) + 1));
        }
    }

    #[test]
    fn the_largest_prefix_is_named_whatever_the_keys_look_like() {
        for (keys, expected) in [
            ("/tidb/cdc/1 /tidb/cdc/2 /tidb/ddl/1 /a/1", "/tidb/cdc/"),
            ("/checkpoint-1 /checkpoint-2 /a/1", "/checkpoint-"),
            ("counter counter /a/1", "counter"),
            ("/a/1 /b/1 /b/2 /c/1 /d/1 /e/1 /f/1 /g/1", "/b/"),
        ] {
            let usage = Usage::default();
            keys.split(' ').for_each(|key| usage.add(key.as_bytes(), 1_000));
            assert_eq!(usage.largest_prefix().map(|(name, _)| name), Some(expected.into()), "{keys}");
        }
    }

    #[test]
    fn server_ids_are_exempt_only_while_they_are_small() {
        let (usage, key) = (Usage::default(), b"/keyspaces/tidb/3/tidb/server_id/7");
        usage.add(b"/other", 1 << 30);
        assert!(usage.is_exempt(key) && !usage.is_exempt(b"/other"));
        usage.add(key, 8 << 20);
        assert!(!usage.is_exempt(key));
        usage.remove(key, 8 << 20);
        assert!(usage.is_exempt(key));
    }
}
