//! An ordered map of bytes on disk.
//!
//! | file in the map's directory | content |
//! |---|---|
//! | `map.redb` | redb database with the table `map`. A checksum follows each value |
//! | `map.redb.draft` | left by a process that ended while it created the map. The next start removes it |
//!
//! The checksum is the CRC-32 of key and value, in 4 bytes (little-endian). A map whose values are encrypted
//! also has the empty table `encrypted`. Keys are never encrypted, because the map is ordered by them.
//!
//! A write is atomic, and visible at once. It is durable after the next [`Map::sync`]. After a power cut, the
//! map has the state of one moment at or after the last sync. Callers can repeat the lost writes from a Raft
//! log.
//!
//! Recent writes stay in memory, and go into the table together. A commit of redb costs as much as dozens of
//! small writes. While another thread syncs the map, they stay in memory for longer, so that writers need not
//! wait for the disk.

mod view;

use std::fs::{self, File};
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use redb::backends::FileBackend;
use redb::{BackendError, Builder, Database, Durability, ReadableDatabase, StorageBackend, TableDefinition};

pub use view::{Entries, Entry, View};

use self::view::RecentWrites;
use crate::{
    Cipher, Space, Threshold, create_directory, drop_page_cache, end_process, format_1, sync_directory,
};

const TABLE: TableDefinition<'_, &'static [u8], &'static [u8]> = TableDefinition::new("map");
const ENCRYPTED: TableDefinition<'_, &'static [u8], &'static [u8]> = TableDefinition::new("encrypted");
const FILE: &str = "map.redb";
const DRAFT: &str = "map.redb.draft";

/// After this many written bytes, a write is synced even if the caller has not asked for it. redb reuses the
/// space of old pages only after a sync. Until then, it keeps them in memory or writes them to the disk.
const UNSYNCED_BYTES_MAX: Threshold =
    Threshold { name: "unsynced state bytes", usual: 64 << 20, smallest: 8 << 10 };

/// Most bytes of the recent writes. With more, their commit would delay the next write by more than a few ms.
const RECENT_BYTES_MAX: Threshold =
    Threshold { name: "write buffer bytes", usual: 256 << 10, smallest: 1 << 10 };
/// The same during a sync, when a commit would have to wait for the disk.
const RECENT_BYTES_IN_SYNC_MAX: Threshold =
    Threshold { name: "write buffer bytes during a sync", usual: 8 << 20, smallest: 1 << 10 };
/// Memory of a recent write besides its key and value, in bytes.
const RECENT_WRITE_BYTES: u64 = 96;

const CRC_BYTES: usize = 4;
const REWRITE_CACHE_BYTES: usize = 16 << 20;

/// When a map is compared with its checksums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// The whole map when it is opened, and each value when it is read. Opening reads the whole file, so this
    /// is for small maps.
    AtOpen,
    /// Each value when it is read.
    OnRead,
}

/// An ordered map of bytes on disk, for one process.
pub struct Map {
    db: Database,
    path: PathBuf,
    /// `None` if the values are plain.
    cipher: Option<Cipher>,
    /// Writes that are not in the table of `db` yet.
    recent: RwLock<Arc<RecentWrites>>,
    /// The memory of `recent`. Its lock allows one writer at a time.
    recent_bytes: Mutex<u64>,
    unsynced_bytes: AtomicU64,
    /// Held during a sync, and taken before `recent_bytes`.
    syncing: Mutex<()>,
}

/// Writes that become visible and durable together. If two of them have the same key, the later one counts.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Batch {
    writes: Vec<(Vec<u8>, Option<Bytes>)>,
}

impl Batch {
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: Bytes) {
        self.writes.push((key.into(), Some(value)));
    }

    pub fn delete(&mut self, key: impl Into<Vec<u8>>) {
        self.writes.push((key.into(), None));
    }

    pub fn len(&self) -> usize {
        self.writes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    pub fn last_key(&self) -> Option<&[u8]> {
        self.writes.last().map(|(key, _)| key.as_slice())
    }

    fn bytes(&self) -> u64 {
        let bytes =
            |(key, value): &(Vec<u8>, Option<Bytes>)| key.len() + value.as_ref().map_or(0, Bytes::len);
        self.writes.iter().map(bytes).sum::<usize>() as u64
    }
}

impl Map {
    /// Opens the map in `directory`, or creates it there. The entries of a map of format 1 (a sled database)
    /// are copied into the new map first.
    ///
    /// # Errors
    /// Another process has the map open, its files are damaged, or the directory cannot be written.
    pub fn open(directory: &Path, cache_bytes: usize, check: Check, space: &Arc<Space>) -> io::Result<Self> {
        let path = directory.join(FILE);
        space.write(directory, || create_directory(directory))?;
        if !path.exists() {
            let space = if format_1::is_in(directory) { &Space::for_a_copy(space.cipher()) } else { space };
            Self::make(directory, cache_bytes, space, |made| format_1::copy(directory, made))?;
        }
        // This also runs after a start that was killed here. The old files may be removed only once the new
        // name is durable.
        sync_directory(directory)?;
        format_1::remove(directory)?;
        Self::open_file(path, cache_bytes, check, space)
    }

    /// Replaces the map in `directory`, if there is one, by a copy that this cipher has written.
    ///
    /// # Errors
    /// The map cannot be read, or the disk has no room for the copy. The map then stays as it was.
    pub fn rewrite(directory: &Path, cipher: &Cipher) -> io::Result<()> {
        let (path, space) = (directory.join(FILE), Space::for_a_copy(cipher));
        if !path.exists() {
            return remove_draft(directory);
        }
        let copy =
            |made: &Map| Self::open_file(path, REWRITE_CACHE_BYTES, Check::AtOpen, &space)?.copy_into(made);
        Self::make(directory, REWRITE_CACHE_BYTES, &space, copy)?;
        sync_directory(directory)
    }

    /// Writes all entries to another map, without syncing it.
    pub fn copy_into(&self, other: &Self) -> io::Result<()> {
        self.view()?.each(|entry| {
            other.write(Batch {
                writes: vec![(entry.key().to_vec(), Some(Bytes::copy_from_slice(entry.value())))],
            })
        })
    }

    /// Checks that the disk has room for [`Map::open`] to copy a map of format 1, if there is one in
    /// `directory`.
    ///
    /// # Errors
    /// There is too little room, or the directory cannot be read. Nothing was changed.
    pub fn check_upgrade(directory: &Path) -> io::Result<()> {
        format_1::check_room(directory)
    }

    /// Creates and fills the map under another name first, so that a power cut never leaves half a map under
    /// the final one.
    fn make(
        directory: &Path,
        cache_bytes: usize,
        space: &Arc<Space>,
        fill: impl FnOnce(&Map) -> io::Result<()>,
    ) -> io::Result<()> {
        let draft = directory.join(DRAFT);
        remove_draft(directory)?;
        let made = Self::open_file(draft.clone(), cache_bytes, Check::OnRead, space);
        if let Err(error) = made.and_then(|made| fill(&made).and_then(|()| made.sync())) {
            // The next start needs the room.
            let _ = fs::remove_file(&draft);
            return Err(error);
        }
        space.write(directory, || fs::rename(&draft, directory.join(FILE)))
    }

    fn open_file(path: PathBuf, cache_bytes: usize, check: Check, space: &Arc<Space>) -> io::Result<Self> {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        let file = space.write(&path, || options.open(&path))?;
        drop_page_cache(&file, &path);
        if check == Check::AtOpen {
            // The check follows the tree, whose pages are scattered over the file.
            crate::file::read_ahead(&file);
        }
        let file = FileBackend::new(file);
        let backend = WaitingFile { file, path: path.clone(), space: space.clone() };
        let mut builder = Builder::new();
        builder.set_cache_size(cache_bytes).set_check_integrity_on_open(check == Check::AtOpen);
        let db = builder.create_with_backend(backend).map_err(failed)?;
        let (recent, recent_bytes, syncing) = (RwLock::default(), Mutex::default(), Mutex::default());
        let cipher = is_encrypted(&db, space.cipher())?.then(|| space.cipher().clone());
        let map = Self { db, path, cipher, recent, recent_bytes, unsynced_bytes: AtomicU64::new(0), syncing };
        // This creates the table, so that every view finds it.
        map.commit([], false)?;
        Ok(map)
    }

    /// Writes a batch. It is durable after the next [`Map::sync`].
    pub fn write(&self, batch: Batch) -> io::Result<()> {
        let mut recent_bytes = self.recent_bytes.lock();
        let bytes = batch.bytes();
        let needed = bytes + batch.len() as u64 * RECENT_WRITE_BYTES;
        let room = if self.syncing.is_locked() { RECENT_BYTES_IN_SYNC_MAX } else { RECENT_BYTES_MAX }.get();
        if *recent_bytes + needed > room {
            self.commit_recent(&mut recent_bytes)?;
        }
        if needed > room {
            self.commit(batch.writes.iter().map(|(key, value)| (&key[..], value.as_deref())), false)?;
        } else {
            // Copies, because a value may be a small part of a large message, which would stay in memory as a
            // whole.
            let copy = |(key, value): (Vec<u8>, Option<Bytes>)| {
                (Bytes::from(key), value.as_deref().map(Bytes::copy_from_slice))
            };
            let writes: Vec<_> = batch.writes.into_iter().map(copy).collect();
            // This copies the recent writes if a view still uses them.
            Arc::make_mut(&mut self.recent.write()).extend(writes);
            *recent_bytes += needed;
        }
        drop(recent_bytes);
        match self.unsynced_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes >= UNSYNCED_BYTES_MAX.get() {
            true => self.sync(),
            false => Ok(()),
        }
    }

    /// True once a write will soon have to sync the map itself. Another thread can prevent that.
    pub fn wants_sync(&self) -> bool {
        self.unsynced_bytes.load(Ordering::Relaxed) >= UNSYNCED_BYTES_MAX.get() / 2
    }

    /// Says that another thread is about to call [`Self::sync`], so the writes so far need no further one.
    pub fn expect_sync(&self) {
        self.unsynced_bytes.store(0, Ordering::Relaxed);
    }

    /// Makes all earlier writes durable. A failed sync ends the process.
    pub fn sync(&self) -> io::Result<()> {
        let _syncing = self.syncing.lock();
        let mut recent_bytes = self.recent_bytes.lock();
        self.commit_recent(&mut recent_bytes)?;
        self.unsynced_bytes.store(0, Ordering::Relaxed);
        drop(recent_bytes);
        self.commit([], true)
    }

    /// Moves the recent writes into the table. For a moment both have them, which a view does not notice.
    fn commit_recent(&self, recent_bytes: &mut u64) -> io::Result<()> {
        let recent = Arc::clone(&self.recent.read());
        if !recent.is_empty() {
            self.commit(recent.iter().map(|(key, value)| (&key[..], value.as_deref())), false)?;
            (*self.recent.write(), *recent_bytes) = (Arc::default(), 0);
        }
        Ok(())
    }

    fn commit<'a>(
        &self,
        writes: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
        is_durable: bool,
    ) -> io::Result<()> {
        let mut transaction = self.db.begin_write().map_err(failed)?;
        if is_durable {
            // Without this, a start after a crash would read the whole file.
            transaction.set_quick_repair(true);
        } else {
            transaction.set_durability(Durability::None).map_err(failed)?;
        }
        let mut table = transaction.open_table(TABLE).map_err(failed)?;
        for (key, value) in writes {
            match value {
                Some(value) => {
                    let value =
                        &*self.cipher.as_ref().map_or(value.into(), |cipher| cipher.encrypt(key, value));
                    let mut place = table.insert_reserve(key, value.len() + CRC_BYTES).map_err(failed)?;
                    let (data, crc) = place.as_mut().split_at_mut(value.len());
                    data.copy_from_slice(value);
                    crc.copy_from_slice(&checksum(key, value).to_le_bytes());
                }
                None => drop(table.remove(key).map_err(failed)?),
            }
        }
        drop(table);
        transaction.commit().map_err(failed)
    }

    pub fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.view()?.get(key)
    }

    /// The map as it is now. Later writes do not change the view.
    pub fn view(&self) -> io::Result<View> {
        // While the lock is held, the table can gain only these recent writes. Without any, it can gain whole
        // batches.
        let locked = self.recent.read();
        let (transaction, recent) = (self.db.begin_read().map_err(failed)?, Arc::clone(&locked));
        drop(locked);
        Ok(View {
            table: transaction.open_table(TABLE).map_err(failed)?,
            recent,
            cipher: self.cipher.clone(),
        })
    }

    pub fn bytes_on_disk(&self) -> io::Result<u64> {
        Ok(fs::metadata(&self.path)?.len())
    }
}

impl Drop for Map {
    fn drop(&mut self) {
        // redb makes all its commits durable when it is closed.
        if let Err(error) = self.commit_recent(&mut self.recent_bytes.lock()) {
            tracing::warn!(%error, path = %self.path.display(), "the latest writes could not be stored");
        }
    }
}

fn remove_draft(directory: &Path) -> io::Result<()> {
    match fs::remove_file(directory.join(DRAFT)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// A new map is marked as encrypted if the cipher is on, and an existing one stays what it is.
fn is_encrypted(db: &Database, cipher: &Cipher) -> io::Result<bool> {
    let read = db.begin_read().map_err(failed)?;
    let has = |table| match read.open_table(table) {
        Ok(_) => Ok(true),
        Err(redb::TableError::TableDoesNotExist(_)) => Ok(false),
        Err(error) => Err(failed(error)),
    };
    if has(TABLE)? || !cipher.is_on() {
        return has(ENCRYPTED);
    }
    let mut write = db.begin_write().map_err(failed)?;
    write.set_durability(Durability::None).map_err(failed)?;
    drop(write.open_table(ENCRYPTED).map_err(failed)?);
    write.commit().map_err(failed).map(|()| true)
}

fn checksum(key: &[u8], value: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(key);
    crc.update(value);
    crc.finalize()
}

/// The value without its checksum. Returns an error if the checksum does not match.
fn checked<'a>(key: &[u8], stored: &'a [u8]) -> io::Result<&'a [u8]> {
    match stored.split_last_chunk::<CRC_BYTES>() {
        Some((value, crc)) if checksum(key, value) == u32::from_le_bytes(*crc) => Ok(value),
        Some(_) | None => {
            let reason = format!("the value of key {} is damaged", key.escape_ascii());
            Err(io::Error::new(io::ErrorKind::InvalidData, reason))
        }
    }
}

/// Converts an error of redb. An I/O error keeps its kind.
fn failed(error: impl Into<redb::Error>) -> io::Error {
    match error.into() {
        redb::Error::Io(error) => error,
        error => io::Error::other(error),
    }
}

/// The map's file. Its writes wait for room on a full disk, because redb refuses all work after one failed
/// write.
#[derive(Debug)]
struct WaitingFile {
    file: FileBackend,
    path: PathBuf,
    space: Arc<Space>,
}

type Done<T> = Result<T, BackendError>;

impl StorageBackend for WaitingFile {
    fn len(&self) -> Done<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Done<()> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Done<()> {
        Ok(self.space.write(&self.path, || Ok(self.file.set_len(len)?))?)
    }

    fn sync_data(&self) -> Done<()> {
        match self.file.sync_data() {
            Ok(()) => Ok(()),
            Err(error) => end_process(&self.path, "sync", &error.into()),
        }
    }

    fn write(&self, offset: u64, data: &[u8]) -> Done<()> {
        Ok(self.space.write(&self.path, || Ok(self.file.write(offset, data)?))?)
    }

    fn close(&self) -> Done<()> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Done<bool> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Done<bool> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Done<()> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Done<()> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Done<()> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Done<bool> {
        self.file.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests;
