//! The file threads. They write a snapshot for a member that needs one, and check and sync received
//! snapshots. They also purge the log, because that writes files in bulk, too.

use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;

use disk::Space;
use parking_lot::Mutex;
use prost::Message as _;
use proto::eraftpb::SnapshotMetadata;
use proto::raftcore::{Envelope, SnapshotDescriptor};

use crate::inbox::{Control, Inbox};
use crate::log::{Log, MadeSnapshot};
use crate::{BootTime, Counters, Mark, SnapshotWriter, convert};

/// Number of file threads. While one is busy with a big snapshot, the other can handle further ones.
pub(crate) const THREADS: usize = 2;

/// A snapshot's file is synced whenever this many bytes were added. Gigabytes that reach the disk together
/// would hold up the log's syncs, and the leader would give up on a receiver that still has to write them.
pub(crate) const SYNC_EVERY_BYTES: u64 = 32 << 20;

/// Removes a snapshot's file. Freeing gigabytes takes longer than a lease lasts, so another thread does that by
/// closing the last handle. The next start removes what is left.
pub(crate) fn remove_file(path: &Path) {
    let open = File::open(path).ok();
    let _ = std::fs::remove_file(path);
    if let Some(large) = open.filter(|open| open.metadata().is_ok_and(|it| it.len() > SYNC_EVERY_BYTES)) {
        let _ = std::thread::Builder::new().name("raft-remove".into()).spawn(move || drop(large));
    }
}

/// A received snapshot file that no log names yet. Dropping this value removes the file.
#[derive(Debug)]
pub(crate) struct ReceivedFile(PathBuf);

impl ReceivedFile {
    pub fn new(path: PathBuf) -> Self {
        Self(path)
    }

    /// From now on, the log names the file. So the file stays until the state machine has installed it, even
    /// over a restart.
    pub fn keep(mut self) -> PathBuf {
        std::mem::take(&mut self.0)
    }

    fn rename(&mut self, to: PathBuf) -> io::Result<()> {
        std::fs::rename(&self.0, &to)?;
        self.0 = to;
        Ok(())
    }
}

impl Drop for ReceivedFile {
    fn drop(&mut self) {
        if !self.0.as_os_str().is_empty() {
            remove_file(&self.0);
        }
    }
}

pub(crate) enum FileJob {
    /// Write a snapshot for other members.
    Make { group: u64, request: u64, writer: SnapshotWriter },
    /// Check and sync a received snapshot.
    Check { envelope: Box<Envelope>, file: PathBuf },
    /// Delete log files that hold nothing needed.
    Purge,
}

#[derive(Clone)]
pub(crate) struct Files {
    pub jobs: Arc<Mutex<Receiver<FileJob>>>,
    pub inbox: Arc<Inbox>,
    pub log: Log,
    pub counters: Arc<Counters>,
    pub dir: PathBuf,
    pub space: Arc<Space>,
}

impl Files {
    /// Runs until nobody can send jobs any more.
    pub fn run(self) {
        loop {
            // The lock is held while waiting, so the threads take turns.
            let job = self.jobs.lock().recv();
            match job {
                Ok(FileJob::Make { group, request, writer }) => self.make(group, request, writer),
                Ok(FileJob::Check { envelope, file }) => self.check(envelope, ReceivedFile::new(file)),
                Ok(FileJob::Purge) => {
                    let groups = self.log.purge();
                    self.inbox.push_control(Control::Purged(groups));
                }
                Err(_) => return,
            }
        }
    }

    fn make(&self, group: u64, request: u64, writer: SnapshotWriter) {
        let file = self.dir.join(format!("{group}-{:016x}.made", rand::random::<u64>()));
        let made = match write_snapshot(&file, &self.space, writer) {
            Ok((mark, descriptor)) => {
                self.counters.snapshots_made.fetch_add(1, Ordering::Relaxed);
                tracing::info!(group, index = mark.index, bytes = descriptor.bytes, "snapshot made");
                let metadata = SnapshotMetadata {
                    conf_state: Some(mark.conf_state),
                    index: mark.index,
                    term: mark.term,
                };
                let metadata = convert::metadata_in(&metadata);
                Some(MadeSnapshot { metadata, descriptor, file, made_at: BootTime::now() })
            }
            Err(error) => {
                tracing::warn!(group, %error, "a snapshot could not be made");
                let _ = std::fs::remove_file(&file);
                None
            }
        };
        self.inbox.push_control(Control::SnapshotMade { group, request, made });
    }

    fn check(&self, envelope: Box<Envelope>, mut file: ReceivedFile) {
        match self.take(&envelope, &mut file) {
            Ok(()) => self.inbox.push_control(Control::SnapshotTaken { envelope, file }),
            Err(error) => {
                let group = envelope.group_id;
                tracing::warn!(group, file = %file.0.display(), %error, "a received snapshot is refused");
            }
        }
    }

    /// Compares the file with its descriptor, makes it durable, and gives it a name that is never used again.
    fn take(&self, envelope: &Envelope, file: &mut ReceivedFile) -> io::Result<()> {
        let snapshot = envelope.message.as_ref().and_then(|m| m.snapshot.as_ref());
        let snapshot = snapshot.ok_or_else(|| io::Error::other("its message holds no snapshot"))?;
        let expected = SnapshotDescriptor::decode(snapshot.data.clone()).map_err(io::Error::other)?;
        let open = File::open(&file.0)?;
        let found = describe(self.space.cipher().reader(&open))?;
        if found != expected {
            return Err(io::Error::other(format!("it should be {expected:?} but is {found:?}")));
        }
        disk::sync(&open, &file.0);
        let index = snapshot.metadata.as_ref().map_or(0, |m| m.index);
        let group = envelope.group_id;
        file.rename(self.dir.join(format!("{group}-{index}-{:016x}.taken", rand::random::<u64>())))?;
        disk::sync_directory(&self.dir)
    }
}

/// The group to which a snapshot file belongs. The names of made and of received files begin with its ID.
pub(crate) fn group_of(file_name: &str) -> Option<u64> {
    file_name.split_once('-')?.0.parse().ok()
}

fn write_snapshot(
    file: &Path,
    space: &Space,
    writer: SnapshotWriter,
) -> io::Result<(Mark, SnapshotDescriptor)> {
    let file = &File::create_new(file)?;
    let inner = BufWriter::with_capacity(1 << 20, space.cipher().writer(file));
    let mut sum = Summing { inner, file, space, bytes: 0, crc: crc32fast::Hasher::new() };
    let mark = writer(&mut sum)?;
    sum.inner.flush()?;
    Ok((mark, SnapshotDescriptor { bytes: sum.bytes, crc32: sum.crc.finalize() }))
}

fn describe(mut file: impl Read) -> io::Result<SnapshotDescriptor> {
    let mut crc = crc32fast::Hasher::new();
    let mut bytes = 0;
    let mut buffer = vec![0; 1 << 20];
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            return Ok(SnapshotDescriptor { bytes, crc32: crc.finalize() });
        }
        bytes += read as u64;
        crc.update(&buffer[..read]);
    }
}

/// Passes data on to `inner`, which writes to `file`, and computes its size and checksum. On a full disk it
/// fails, because the log needs the reserve.
struct Summing<'a, W> {
    inner: W,
    file: &'a File,
    space: &'a Space,
    bytes: u64,
    crc: crc32fast::Hasher,
}

impl<W: Write> Write for Summing<'_, W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.space.is_full() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let written = self.inner.write(data)?;
        self.bytes += written as u64;
        if self.bytes % SYNC_EVERY_BYTES < written as u64 {
            self.file.sync_data()?;
        }
        self.crc.update(&data[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
