//! Reads the events of a key range from the history, using the cache for recent ones and the disk otherwise.

use bytes::Bytes;

use super::cache::CachedEvent;
use super::layout::Position;
use super::model::{Event, EventKind, KeyRange, KeyValue, Revision};
use super::tables::Tables;
use super::{KvError, WATCH_EVENTS_MAX};

/// Most writes of the history that a watch reads at a time, before it lets other tasks of its thread run.
const WATCH_SCAN_MAX: usize = 5_000;

/// The events that a watch reads next.
pub(super) struct HistoryQuery {
    pub range: KeyRange,
    pub from: Revision,
    /// Each event has the previous value.
    pub prev_kv: bool,
}

#[derive(Debug)]
pub(super) struct Located {
    /// The revision of the next events, or the revision to continue from if there are none.
    pub next: Revision,
    /// Estimated size of the events in bytes, never too low. `None` if there are no events.
    pub bytes: Option<usize>,
}

#[derive(Debug)]
pub(super) struct HistoryRead {
    pub events: Vec<Event>,
    pub next: Revision,
}

/// A write on the disk: its revision, and its position with its key.
type StoredWrite = Result<(Revision, (Position, Bytes)), KvError>;

/// Only the disk has the previous value of an event.
struct NotCached;

impl HistoryQuery {
    /// Finds the first revision that has events, without reading their values. Blocks on the disk.
    pub(super) fn locate(&self, tables: &Tables) -> Result<Located, KvError> {
        let newest = tables.revision();
        let located = self.locate_in(newest, self.stored(tables)?, |(at, key)| {
            self.range.contains(&key).then(|| tables.stored_bytes(&key, at, self.prev_kv)).transpose()
        })?;
        check_history(self.from, tables)?;
        Ok(located)
    }

    /// Like [`Self::locate`], without the disk. `None` if the cache lacks something.
    pub(super) fn locate_cached(&self, tables: &Tables) -> Option<Located> {
        check_history(self.from, tables).ok()?;
        let newest = tables.revision();
        let bytes = |cached: &CachedEvent| Ok(self.of_cached(cached)?.as_ref().map(Event::bytes));
        let located = |events: &mut dyn Iterator<Item = &CachedEvent>| {
            self.locate_in(newest, events.map(with_revision), bytes).ok()
        };
        tables.cache.read_events(self.from, located)?
    }

    /// Reads the events of whole revisions. The result has more than `bytes_max` bytes only if it is a single
    /// revision. Blocks on the disk.
    pub(super) fn read(&self, tables: &Tables, bytes_max: usize) -> Result<HistoryRead, KvError> {
        let newest = tables.revision();
        let read = self.read_in(newest, bytes_max, self.stored(tables)?, |(at, key)| {
            self.range.contains(&key).then(|| stored_event(tables, key, at, self.prev_kv)).transpose()
        })?;
        check_history(self.from, tables)?;
        Ok(read)
    }

    /// Like [`Self::read`], without the disk. `None` if the cache lacks something.
    pub(super) fn read_cached(&self, tables: &Tables, bytes_max: usize) -> Option<HistoryRead> {
        check_history(self.from, tables).ok()?;
        let newest = tables.revision();
        let read = |events: &mut dyn Iterator<Item = &CachedEvent>| {
            self.read_in(newest, bytes_max, events.map(with_revision), |cached| self.of_cached(cached)).ok()
        };
        tables.cache.read_events(self.from, read)?
    }

    fn stored(&self, tables: &Tables) -> Result<impl Iterator<Item = StoredWrite> + use<>, KvError> {
        Ok(tables.history(self.from)?.map(|write| write.map(|(at, key)| (at.revision, (at, key)))))
    }

    /// `None` if the event is outside the range.
    fn of_cached(&self, cached: &CachedEvent) -> Result<Option<Event>, NotCached> {
        let Event { kind, kv, prev_kv } = &cached.event;
        if !self.range.contains(&kv.key) {
            return Ok(None);
        }
        if self.prev_kv && !cached.has_prev_kv {
            return Err(NotCached);
        }
        let prev_kv = prev_kv.as_ref().filter(|_| self.prev_kv).cloned();
        Ok(Some(Event { kind: *kind, kv: kv.clone(), prev_kv }))
    }

    /// `bytes_of` returns the size of a write's event, or `None` for a write outside the range.
    fn locate_in<W, E>(
        &self,
        newest: Revision,
        writes: impl Iterator<Item = Result<(Revision, W), E>>,
        bytes_of: impl Fn(W) -> Result<Option<usize>, E>,
    ) -> Result<Located, E> {
        let mut located = Located { next: newest.next().max(self.from), bytes: None };
        let mut open = self.from;
        for (scanned, write) in writes.enumerate() {
            let (revision, write) = write?;
            if revision > newest || (revision != open && located.bytes.is_some()) {
                break;
            }
            if revision != open && scanned >= WATCH_SCAN_MAX {
                located.next = revision;
                break;
            }
            open = revision;
            if let Some(bytes) = bytes_of(write)? {
                located = Located { next: revision, bytes: Some(located.bytes.unwrap_or(0) + bytes) };
            }
        }
        Ok(located)
    }

    /// `event_of` returns `None` for a write outside the range.
    fn read_in<W, E>(
        &self,
        newest: Revision,
        bytes_max: usize,
        writes: impl Iterator<Item = Result<(Revision, W), E>>,
        event_of: impl Fn(W) -> Result<Option<Event>, E>,
    ) -> Result<HistoryRead, E> {
        let mut read = HistoryRead { events: Vec::new(), next: newest.next().max(self.from) };
        let mut bytes = 0;
        // The revision that is being read, and the number of events before it.
        let mut open = (self.from, 0);
        for (scanned, write) in writes.enumerate() {
            let (revision, write) = write?;
            // Entries after the published revision are still being written.
            if revision > newest {
                break;
            }
            if revision != open.0 {
                if read.events.len() >= WATCH_EVENTS_MAX || scanned >= WATCH_SCAN_MAX {
                    read.next = revision;
                    break;
                }
                open = (revision, read.events.len());
            }
            if let Some(event) = event_of(write)? {
                bytes += event.bytes();
                read.events.push(event);
            }
            if bytes > bytes_max && open.1 > 0 {
                read.events.truncate(open.1);
                read.next = open.0;
                break;
            }
        }
        Ok(read)
    }
}

pub(super) fn check_history(from: Revision, tables: &Tables) -> Result<(), KvError> {
    let compacted = tables.compacted();
    if from < compacted {
        return Err(KvError::Compacted { asked: from, compacted });
    }
    Ok(())
}

fn with_revision(cached: &CachedEvent) -> Result<(Revision, &CachedEvent), NotCached> {
    Ok((cached.event.kv.mod_revision, cached))
}

fn stored_event(tables: &Tables, key: Bytes, at: Position, prev_kv: bool) -> Result<Event, KvError> {
    let version = tables.version(&key, at)?.unwrap_or_default();
    // A transaction can delete a key and create it again. As in etcd, the new key has no previous value.
    let is_created = !version.is_deletion() && version.create_revision == at.revision.0;
    let before = if prev_kv && !is_created { tables.version_before(&key, at)? } else { None };
    let before = before.filter(|(_, version)| !version.is_deletion());
    let prev_kv = before.map(|(before, version)| version.into_key_value(key.clone(), before.revision));
    Ok(if version.is_deletion() {
        let kv = KeyValue { key, mod_revision: at.revision, ..KeyValue::default() };
        Event { kind: EventKind::Delete, kv, prev_kv }
    } else {
        Event { kind: EventKind::Put, kv: version.into_key_value(key, at.revision), prev_kv }
    })
}
