//! Free disk space. A process notices that its disk is full while it can still write. Writes that find no
//! room wait, and the process does not end.
//!
//! The directory has a file `reserve`, which takes up [`RESERVE_BYTES`]. When the disk is full, the process
//! truncates this file and uses its space. So it has time to give up leadership, and the log of an idle
//! member can continue for hours. When this space is used up, too, writes wait. Once there is room again, the
//! reserve is filled again.
//!
//! A disk without free inodes also counts as full. No file can be created there, although bytes are free.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, StatVfs, fallocate, fstatvfs};

use crate::Cipher;

/// Size of the reserve, in bytes. It is many times what a member writes while it gives up leadership.
const RESERVE_BYTES: u64 = 32 << 20;
/// With less free space than this, the disk counts as full.
const FULL_BELOW: Free = Free { bytes: 16 << 20, files: 16 };
/// With this much free space, the reserve is filled again. The space that remains is above [`FULL_BELOW`].
/// Otherwise, the state would change back and forth.
pub(crate) const ROOM_FROM: Free =
    Free { bytes: RESERVE_BYTES + 2 * FULL_BELOW.bytes, files: 4 * FULL_BELOW.files };
/// Space is low below this share of the disk, within the two limits. A share alone would come too late on a
/// small disk, and far too early on a large one.
const LOW_BELOW_PERCENT: u64 = 5;
const LOW_BELOW_BYTES_MIN: u64 = 2 * ROOM_FROM.bytes;
const LOW_BELOW_BYTES_MAX: u64 = 1 << 30;
/// Interval of the check. Even a program that writes 100 MB/s needs longer than this to fill the space below
/// the threshold.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Interval at which a write that found no room is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

const RESERVE: &str = "reserve";

/// The disk of one data directory: its free space, and the cipher of its files.
#[derive(Debug, Default)]
pub struct Space {
    cipher: Cipher,
    /// None if nothing is watched. Such files have no reserve.
    watched: Option<Watched>,
    is_full: AtomicBool,
    free: Mutex<Free>,
    /// In bytes. 0 if nothing is watched.
    low_below: AtomicU64,
    /// Number of writes that have found no room and are repeated.
    waiting: AtomicUsize,
    is_closed: AtomicBool,
}

#[derive(Debug)]
struct Watched {
    directory: PathBuf,
    reserve: Mutex<File>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Free {
    pub bytes: u64,
    /// Number of files that can still be created (free inodes).
    pub files: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Full {
    pub directory: PathBuf,
    /// Free space at the last check. With a quota, it can be above the threshold.
    pub free: Free,
    /// Free space that the process needs before it works normally again.
    pub needed: Free,
}

impl Free {
    pub(crate) fn of(disk: &StatVfs) -> Self {
        Self {
            // Without the space that is reserved for root. Other processes cannot use it.
            bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
            // File systems without a limit (btrfs) report no files at all.
            files: if disk.f_files == 0 { u64::MAX } else { disk.f_favail },
        }
    }

    fn is_below(self, limit: Self) -> bool {
        self.bytes < limit.bytes || self.files < limit.files
    }
}

impl Space {
    /// Watches the disk of an existing data directory, and fills the reserve there.
    ///
    /// # Errors
    /// The reserve cannot be opened, or the thread that watches the disk cannot start.
    pub fn watch(directory: &Path) -> io::Result<Arc<Self>> {
        Self::watch_with(directory, Cipher::default())
    }

    /// Like [`Space::watch`], for a directory whose files may be encrypted.
    pub fn watch_with(directory: &Path, cipher: Cipher) -> io::Result<Arc<Self>> {
        let reserve = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(directory.join(RESERVE))?;
        let watched = Watched { directory: directory.to_path_buf(), reserve: Mutex::new(reserve) };
        let space = Arc::new(Self { cipher, watched: Some(watched), ..Self::default() });
        space.check();
        let weak = Arc::downgrade(&space);
        thread::Builder::new().name("disk-space".into()).spawn(move || watch(&weak))?;
        Ok(space)
    }

    /// For a copy of data, whose writes must fail on a full disk, because the copy itself takes the room that
    /// they would wait for.
    #[must_use]
    pub fn for_a_copy(cipher: &Cipher) -> Arc<Self> {
        Arc::new(Self { cipher: cipher.clone(), is_closed: true.into(), ..Self::default() })
    }

    pub const fn cipher(&self) -> &Cipher {
        &self.cipher
    }

    /// The free space at the last check.
    pub fn free(&self) -> Free {
        *self.free.lock()
    }

    /// The free bytes, if so few are left that somebody should act before the disk is full.
    pub fn low(&self) -> Option<u64> {
        Some(self.free().bytes).filter(|free| *free < self.low_below.load(Ordering::Relaxed))
    }

    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// The report about a full disk. `None` if the disk has room or is not watched.
    pub fn full(&self) -> Option<Full> {
        let watched = self.watched.as_ref().filter(|_| self.is_full())?;
        Some(Full { directory: watched.directory.clone(), free: *self.free.lock(), needed: ROOM_FROM })
    }

    /// Calls `write`, and calls it again for as long as the disk is full. So it must be possible to repeat
    /// the write.
    ///
    /// # Errors
    /// Any error of the write, except for a full disk. After [`Space::close`], a full disk is an error, too.
    pub fn write<T>(&self, path: &Path, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let (mut waits, mut has_reported) = (false, false);
        let written = loop {
            match write() {
                Err(error) if is_full(&error) && !self.is_closed.load(Ordering::Relaxed) => {
                    if !std::mem::replace(&mut waits, true) {
                        // This must happen before the reserve is released. Otherwise, the check could fill
                        // the reserve again.
                        self.waiting.fetch_add(1, Ordering::Relaxed);
                    }
                    if self.release_reserve() {
                        continue;
                    }
                    if !has_reported {
                        tracing::error!(path = %path.display(), %error, "the disk is full: the write waits for room");
                        has_reported = true;
                    }
                    thread::sleep(RETRY_INTERVAL);
                }
                other => break other,
            }
        };
        if waits {
            self.waiting.fetch_sub(1, Ordering::Relaxed);
        }
        if has_reported && written.is_ok() {
            tracing::info!(path = %path.display(), "the disk has room again");
        }
        written
    }

    /// Writes do not wait for room any more, because the process ends.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    /// Compares the free space with the thresholds, and releases or fills the reserve.
    fn check(&self) {
        let Some(watched) = &self.watched else { return };
        let reserve = watched.reserve.lock();
        let Ok(disk) = fstatvfs(&*reserve) else { return };
        let free = Free::of(&disk);
        *self.free.lock() = free;
        let share = disk.f_blocks.saturating_mul(disk.f_frsize) / 100 * LOW_BELOW_PERCENT;
        self.low_below.store(share.clamp(LOW_BELOW_BYTES_MIN, LOW_BELOW_BYTES_MAX), Ordering::Relaxed);
        let has_reserve = reserve.metadata().is_ok_and(|file| file.len() >= RESERVE_BYTES);
        let has_room = !free.is_below(ROOM_FROM) && self.waiting.load(Ordering::Relaxed) == 0;
        if has_reserve && free.is_below(FULL_BELOW) {
            drop(reserve);
            self.release_reserve();
        } else if !has_reserve && has_room {
            let filled = match fallocate(&*reserve, FallocateFlags::empty(), 0, RESERVE_BYTES) {
                // This file system cannot reserve space. The thresholds still work.
                Err(rustix::io::Errno::OPNOTSUPP) => reserve.set_len(RESERVE_BYTES).is_ok(),
                other => other.is_ok(),
            };
            if filled && self.is_full.swap(false, Ordering::Relaxed) {
                let directory = watched.directory.display();
                tracing::info!(%directory, free_bytes = free.bytes, free_files = free.files, "the disk has room again");
            }
        } else if !has_reserve && !self.is_full.swap(true, Ordering::Relaxed) {
            let directory = watched.directory.display();
            tracing::error!(%directory, free_bytes = free.bytes, free_files = free.files, "the disk is full");
        }
    }

    /// Gives the reserve back to the disk. Returns false if that was done before.
    fn release_reserve(&self) -> bool {
        let Some(watched) = &self.watched else { return false };
        let reserve = watched.reserve.lock();
        let had = reserve.metadata().is_ok_and(|file| file.len() > 0) && reserve.set_len(0).is_ok();
        if had && !self.is_full.swap(true, Ordering::Relaxed) {
            let free = *self.free.lock();
            let directory = watched.directory.display();
            tracing::error!(%directory, free_bytes = free.bytes, free_files = free.files, "the disk is full: the reserve is in use");
        }
        had
    }
}

fn watch(space: &Weak<Space>) {
    while let Some(space) = space.upgrade() {
        space.check();
        drop(space);
        thread::sleep(CHECK_INTERVAL);
    }
}

/// Whether an operation found no room on the disk.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn no_room() -> io::Error {
        io::ErrorKind::StorageFull.into()
    }

    #[test]
    fn the_reserve_is_filled_at_the_start() {
        let dir = tempfile::tempdir().unwrap();
        let space = Space::watch(dir.path()).unwrap();
        assert_eq!((space.is_full(), space.full()), (false, None));
        assert_eq!(dir.path().join(RESERVE).metadata().unwrap().len(), RESERVE_BYTES);
    }

    #[test]
    fn a_write_without_room_is_repeated_until_there_is_room() {
        let dir = tempfile::tempdir().unwrap();
        for space in [Arc::default(), Space::watch(dir.path()).unwrap()] {
            let mut tries = 0;
            let written = space.write(Path::new("log"), || {
                tries += 1;
                if tries < 4 { Err(no_room()) } else { Ok(tries) }
            });
            assert_eq!(written.unwrap(), 4);
        }
    }

    /// With a quota, or without inodes, bytes are free that the write cannot use.
    #[test]
    fn the_disk_stays_full_while_a_write_waits() {
        let dir = tempfile::tempdir().unwrap();
        let space = Space::watch(dir.path()).unwrap();
        let mut tries = 0;
        let written = space.write(Path::new("log"), || {
            tries += 1;
            if tries == 1 {
                return Err(no_room());
            }
            // The thread does this ten times per second.
            space.check();
            assert!(space.is_full());
            if tries < 4 { Err(no_room()) } else { Ok(()) }
        });
        written.unwrap();
        space.check();
        assert!(!space.is_full());
    }

    #[test]
    fn a_disk_without_inodes_is_full() {
        let free = |files| Free { bytes: 1 << 40, files };
        assert!(free(15).is_below(FULL_BELOW) && !free(16).is_below(FULL_BELOW));
        assert!(free(63).is_below(ROOM_FROM) && !free(64).is_below(ROOM_FROM));
    }

    #[test]
    fn other_errors_are_passed_on() {
        let mut tries = 0;
        let written = Space::default().write(Path::new("log"), || {
            tries += 1;
            Err::<(), _>(io::ErrorKind::PermissionDenied.into())
        });
        assert_eq!((written.unwrap_err().kind(), tries), (io::ErrorKind::PermissionDenied, 1));
    }

    #[test]
    fn a_write_of_a_process_that_ends_does_not_wait() {
        let space = Space::default();
        space.close();
        let written = space.write(Path::new("log"), || Err::<(), _>(no_room()));
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}
