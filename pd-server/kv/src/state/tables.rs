//! One generation of the machine's data. Readers always read at a published revision.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use disk::{Batch, Check, Entries, Entry, Map, Space, View};
use prost::Message;
use raft_core::Mark;

use super::KvError;
use super::attachments::Attachments;
use super::cache::{Cache, OVERHEAD_BYTES};
use super::cached_ranges::RangeKeys;
use super::layout::{self, KeyVersion, MarkRecord, Position, Presence};
use super::model::{KeyRange, KeyValue, PageLimit, RangeResult, Revision};
use super::usage::{FILE_FACTOR, Usage};

/// Memory for cached pages of the map. It holds the whole state of most clusters. In larger ones, it would
/// mostly fill with records of rules, which are in memory anyway, and the kernel caches the file too.
const CACHE_BYTES: usize = 32 << 20;
/// A defragmentation that gains less is not worth holding up the entries.
const GAIN_MIN: u64 = 8 << 20;

/// Most versions of one key that a scan reads one by one. Then it looks up the newest one directly, which
/// costs as much as reading several versions. Most keys have few versions.
const VERSIONS_WALKED_MAX: usize = 16;

/// The map of one generation, and the revisions that are published.
pub(super) struct Tables {
    map: Map,
    revision: AtomicU64,
    compacted: AtomicU64,
    /// Term of the last bound of timestamps that was applied since this process started, or 0.
    bound_term: AtomicU64,
    pub(super) attachments: Attachments,
    pub(super) cache: Cache,
    pub(super) usage: Usage,
}

/// A key that existed at a revision, with its version from that time. Neither is decoded yet, because
/// counting needs no copies.
pub(super) struct FoundKey(Entry);

impl FoundKey {
    pub(super) fn decode(&self) -> Result<KeyValue, KvError> {
        let (key, at) = parse_key(&self.0)?;
        Ok(decode_version(self.0.value())?.into_key_value(key, at.revision))
    }
}

/// The error for stored data that cannot be decoded.
pub(super) fn broken(what: &str) -> KvError {
    KvError::Storage(format!("{what} is malformed"))
}

impl From<io::Error> for KvError {
    fn from(error: io::Error) -> Self {
        Self::Storage(error.to_string())
    }
}

impl Tables {
    pub(super) fn open(path: &Path, space: &Arc<Space>) -> io::Result<Self> {
        let named = |e: io::Error| io::Error::new(e.kind(), format!("state in {}: {e}", path.display()));
        Map::open(path, CACHE_BYTES, Check::AtOpen, space).and_then(Self::of_map).map_err(named)
    }

    /// Makes a durable copy without free pages. It fails on a full disk, because waiting would keep that full.
    pub(super) fn copy_to(&self, path: &Path, space: &Arc<Space>) -> io::Result<Self> {
        let copy = Self::open(path, &Space::for_a_copy(space.cipher()))?.map;
        self.map.copy_into(&copy)?;
        copy.sync()?;
        drop(copy);
        Ok(Self { bound_term: self.bound_term().into(), ..Self::open(path, space)? })
    }

    fn of_map(map: Map) -> io::Result<Self> {
        let view = map.view()?;
        let number = |name: &[u8]| view.get(name)?.map_or(Ok(0), |value| decode_number(&value));
        let (revision, compacted) = (number(layout::REVISION)?, number(layout::COMPACTED)?);
        let has_derived = mark_record(&view)?.has_derived;
        let (attachments, usage) = match has_derived {
            true => (Attachments::load(&view)?, Usage::load(&view)?),
            false => Default::default(),
        };
        let tables = Self {
            map,
            revision: revision.into(),
            compacted: compacted.into(),
            bound_term: 0.into(),
            attachments,
            cache: Cache::new(Revision(revision)),
            usage,
        };
        if !has_derived {
            tables.take_stock().map_err(io::Error::other)?;
        }
        Ok(tables)
    }

    /// Reads all versions to count their bytes and to find the keys that are attached to leases, and saves
    /// both. Call it once the newest revision is published. From then on, each write updates them.
    pub(super) fn take_stock(&self) -> Result<(), KvError> {
        let (view, revision) = (self.map.view()?, self.revision());
        let mut outdated = Batch::default();
        for entry in entries_below(&view, layout::DERIVED)? {
            outdated.delete(entry?.key());
        }
        let mut newest = (Bytes::new(), 0);
        for entry in view.range(&layout::all_data_start(), &layout::all_data_end())? {
            let entry = entry?;
            let (key, at) = parse_key(&entry)?;
            // Format 1 of the state could keep a half-written entry, which will be applied again.
            if at.revision > revision {
                continue;
            }
            self.usage.add(&key, entry.value().len());
            if key != newest.0 {
                self.attachments.change(&newest.0, 0, newest.1);
            }
            newest = (key, Presence::decode(entry.value()).map_err(|_| broken("a value"))?.lease);
        }
        self.attachments.change(&newest.0, 0, newest.1);
        Ok(self.write(outdated)?)
    }

    pub(super) fn revision(&self) -> Revision {
        Revision(self.revision.load(Ordering::Acquire))
    }

    pub(super) fn compacted(&self) -> Revision {
        Revision(self.compacted.load(Ordering::Acquire))
    }

    pub(super) fn bound_term(&self) -> u64 {
        self.bound_term.load(Ordering::Acquire)
    }

    /// Makes a written state visible to readers. Sets the start of the history first, so that a reader that
    /// sees the new revision also sees the new start.
    pub(super) fn publish(&self, revision: Revision, compacted: Revision) {
        self.cache.advance_to(revision);
        self.compacted.store(compacted.0, Ordering::Release);
        self.revision.store(revision.0, Ordering::Release);
    }

    pub(super) fn publish_bound_term(&self, term: u64) {
        self.bound_term.store(term, Ordering::Release);
    }

    pub(super) fn mark(&self) -> io::Result<Mark> {
        let record = mark_record(&self.map.view()?)?;
        Ok(Mark { index: record.index, term: record.term, conf_state: record.conf_state.unwrap_or_default() })
    }

    /// Writes a batch atomically, together with the changes that the caller has made to the usage and the
    /// attachments for it. It is durable only after [`Self::sync`].
    pub(super) fn write(&self, mut batch: Batch) -> io::Result<()> {
        self.usage.save(&mut batch);
        self.attachments.save(&mut batch);
        self.map.write(batch)
    }

    /// Makes everything that was written so far durable.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.map.sync()
    }

    /// See [`Map::wants_sync`].
    pub(super) fn wants_sync(&self) -> bool {
        self.map.wants_sync()
    }

    pub(super) fn expect_sync(&self) {
        self.map.expect_sync();
    }

    pub(super) fn bytes_on_disk(&self) -> io::Result<u64> {
        self.map.bytes_on_disk()
    }

    /// The bytes in use, if a copy of them would be much smaller than the file.
    pub(super) fn bytes_to_defragment(&self) -> io::Result<Option<u64>> {
        let used = self.usage.total();
        // Files grow by doubling, so even a fresh one can be twice as long as it needs to be.
        Ok((self.bytes_on_disk()? > 2 * FILE_FACTOR * used + GAIN_MIN).then_some(used))
    }

    /// The newest version of a key before the revision of a write. Earlier writes of the same transaction do
    /// not count.
    pub(super) fn version_before(
        &self,
        key: &Bytes,
        at: Position,
    ) -> Result<Option<(Position, KeyVersion)>, KvError> {
        last_before(&self.map.view()?, key, Position { sub: 0, ..at })?.map(|last| decode(&last)).transpose()
    }

    pub(super) fn version(&self, key: &Bytes, at: Position) -> Result<Option<KeyVersion>, KvError> {
        self.map.get(&layout::data_key(key, at))?.map(|value| decode_version(&value)).transpose()
    }

    /// A key as of a revision, or `None` if it was absent.
    pub(super) fn get_at(&self, key: &Bytes, revision: Revision) -> Result<Option<KeyValue>, KvError> {
        if let Some(cached) = self.cache.get(key, revision) {
            return Ok(cached);
        }
        let stored = get_at(&self.map.view()?, key, revision)?;
        self.cache.fill(key, revision, stored.as_ref());
        Ok(stored)
    }

    /// Calls `visit` with each key of a range that existed at a revision, in order, until it returns `Break`.
    pub(super) fn visit(
        &self,
        range: &KeyRange,
        revision: Revision,
        mut visit: impl FnMut(FoundKey) -> Result<ControlFlow<()>, KvError>,
    ) -> Result<(), KvError> {
        let view = self.map.view()?;
        let end = range.end.as_ref().map_or_else(layout::all_data_end, |end| layout::data_start(end));
        let mut versions = view.range(&layout::data_start(&range.start), &end)?;
        let mut next = versions.next().transpose()?;
        let mut all_versions = Vec::new();
        while let Some(first) = next {
            layout::data_prefix(first.key()).clone_into(&mut all_versions);
            let (mut newest, mut walked) = (None, 0);
            next = Some(first);
            while let Some(version) = next.take_if(|next| next.key().starts_with(&all_versions)) {
                walked += 1;
                if walked == VERSIONS_WALKED_MAX {
                    let (key, _) = parse_key(&version)?;
                    newest = last_at(&view, &key, revision)?;
                    versions = view.range(&layout::data_end(&key), &end)?;
                } else if position(&version)?.revision <= revision {
                    newest = Some(version);
                }
                next = versions.next().transpose()?;
            }
            let Some(entry) = newest else { continue };
            let presence = Presence::decode(entry.value()).map_err(|_| broken("a value"))?;
            if presence.version > 0 && visit(FoundKey(entry))?.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Reads the beginning of a range at a revision and counts the other keys without keeping them.
    pub(super) fn range_at(
        &self,
        range: &KeyRange,
        page: PageLimit,
        revision: Revision,
    ) -> Result<RangeResult, KvError> {
        if range.is_single() {
            return Ok(RangeResult::of_key(revision, self.get_at(&range.start, revision)?));
        }
        if let Some(cached) = self.cache.page(range, page, revision) {
            return Ok(cached);
        }
        let (mut result, mut bytes) = (RangeResult::default(), 0);
        // The keys after the page are decoded only if the range turns out to be small enough for the cache.
        let mut for_cache = (revision == self.revision()).then(Vec::new);
        let mut memory = 0;
        self.visit(range, revision, |found| {
            result.count += 1;
            if !result.more {
                let kv = found.decode()?;
                bytes += kv.bytes();
                result.more = !page.has_room(result.kvs.len(), bytes);
                result.kvs.extend((!result.more).then_some(kv));
            }
            memory += OVERHEAD_BYTES + found.0.key().len() + found.0.value().len();
            for_cache.take_if(|_| !RangeKeys::fits(memory));
            if let Some(kept) = &mut for_cache {
                kept.push(found);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        if let Some(kept) = for_cache {
            let mut keys = RangeKeys::default();
            for found in kept {
                keys.insert(found.decode()?);
            }
            self.cache.fill_range(range, revision, keys);
        }
        Ok(result)
    }

    /// Reads the first keys of a range at a revision without counting the others.
    pub(super) fn first_at(
        &self,
        range: &KeyRange,
        page: PageLimit,
        revision: Revision,
    ) -> Result<Vec<KeyValue>, KvError> {
        let (mut kvs, mut bytes) = (Vec::new(), 0);
        self.visit(range, revision, |found| {
            let kv = found.decode()?;
            bytes += kv.bytes();
            if !page.has_room(kvs.len(), bytes) {
                return Ok(ControlFlow::Break(()));
            }
            kvs.push(kv);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(kvs)
    }

    /// Estimates how many bytes of keys and values [`Self::range_at`] would return. The estimate is never too
    /// low, and no value is copied.
    pub(super) fn page_bytes_at(
        &self,
        range: &KeyRange,
        page: PageLimit,
        revision: Revision,
    ) -> Result<usize, KvError> {
        let (mut keys, mut bytes) = (0, 0);
        self.visit(range, revision, |found| {
            let with_this = bytes + parse_key(&found.0)?.0.len() + found.0.value().len();
            if !page.has_room(keys, with_this) {
                return Ok(ControlFlow::Break(()));
            }
            (keys, bytes) = (keys + 1, with_this);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(bytes)
    }

    /// Estimates the size of a write's event in bytes. The estimate is never too low, and no value is copied.
    pub(super) fn stored_bytes(&self, key: &Bytes, at: Position, prev_kv: bool) -> Result<usize, KvError> {
        let view = self.map.view()?;
        let after = view.get(&layout::data_key(key, at))?.map_or(0, |value| value.len());
        let before = match last_before(&view, key, Position { sub: 0, ..at })? {
            Some(before) if prev_kv => key.len() + before.value().len(),
            Some(_) | None => 0,
        };
        Ok(key.len() + after + before)
    }

    /// The writes from a revision on, in order.
    pub(super) fn history(
        &self,
        from: Revision,
    ) -> Result<impl Iterator<Item = Result<(Position, Bytes), KvError>> + use<>, KvError> {
        let range = self.map.view()?.range(&layout::history_start(from), &layout::history_end())?;
        Ok(range.map(|entry| {
            let entry = entry?;
            let at = layout::parse_history_key(entry.key()).ok_or_else(|| broken("the history"))?;
            Ok((at, Bytes::copy_from_slice(entry.value())))
        }))
    }

    /// All versions of all keys at this moment, in order. Later writes and compactions do not affect the
    /// iterator.
    pub(super) fn all_versions(
        &self,
    ) -> Result<impl Iterator<Item = Result<(Bytes, Position, Bytes), KvError>> + Send + use<>, KvError> {
        let range = self.map.view()?.range(&layout::all_data_start(), &layout::all_data_end())?;
        Ok(range.map(|entry| {
            let entry = entry?;
            let (key, at) = parse_key(&entry)?;
            Ok((key, at, Bytes::copy_from_slice(entry.value())))
        }))
    }

    /// The data keys and sizes of a key's versions from `from` (inclusive) to `before` (exclusive).
    pub(super) fn versions_between(
        &self,
        key: &Bytes,
        from: Position,
        before: Position,
    ) -> Result<impl Iterator<Item = io::Result<(Vec<u8>, usize)>> + use<>, KvError> {
        let range = self.map.view()?.range(&layout::data_key(key, from), &layout::data_key(key, before))?;
        Ok(range.map(|entry| entry.map(|entry| (entry.key().to_vec(), entry.value().len()))))
    }
}

fn mark_record(view: &View) -> io::Result<MarkRecord> {
    Ok(MarkRecord::decode(view.get(layout::MARK)?.unwrap_or_default())?)
}

/// The entries of the map whose keys begin with `prefix`, which is one of the layout.
pub(super) fn entries_below(view: &View, prefix: &[u8]) -> io::Result<Entries> {
    view.range(prefix, &KeyRange::prefix(prefix.to_vec()).end.unwrap_or_default())
}

pub(super) fn decode_number(value: &[u8]) -> io::Result<u64> {
    crate::keys::decode_be(value).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// A key as of a revision, or `None` if it was absent.
fn get_at(view: &View, key: &Bytes, revision: Revision) -> Result<Option<KeyValue>, KvError> {
    let Some(last) = last_at(view, key, revision)? else { return Ok(None) };
    let (at, version) = decode(&last)?;
    Ok((!version.is_deletion()).then(|| version.into_key_value(key.clone(), at.revision)))
}

/// The newest version of a key at or before a revision.
fn last_at(view: &View, key: &Bytes, revision: Revision) -> Result<Option<Entry>, KvError> {
    last_before(view, key, Position { revision: revision.next(), sub: 0 })
}

/// The newest version of a key before a write.
fn last_before(view: &View, key: &Bytes, at: Position) -> Result<Option<Entry>, KvError> {
    let mut versions = view.range_backwards(&layout::data_start(key), &layout::data_key(key, at))?;
    Ok(versions.next().transpose()?)
}

fn decode(entry: &Entry) -> Result<(Position, KeyVersion), KvError> {
    Ok((position(entry)?, decode_version(entry.value())?))
}

fn parse_key(entry: &Entry) -> Result<(Bytes, Position), KvError> {
    layout::parse_data_key(entry.key()).ok_or_else(|| broken("a key"))
}

fn position(entry: &Entry) -> Result<Position, KvError> {
    layout::data_position(entry.key()).ok_or_else(|| broken("a key"))
}

fn decode_version(value: &[u8]) -> Result<KeyVersion, KvError> {
    KeyVersion::decode(value).map_err(|_| broken("a value"))
}
