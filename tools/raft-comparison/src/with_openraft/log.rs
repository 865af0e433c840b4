//! openraft's log in raft-engine, with group commit. An append returns immediately. A thread writes all that
//! waits as one batch, syncs it, and only then runs the callbacks.

use std::fmt::Debug;
use std::io::{self, ErrorKind};
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};

use anyhow::{Context, Result};
use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use parking_lot::RwLock;
use raft::eraftpb::Entry as StoredEntry;
use raft_engine::{Config, Engine, LogBatch, MessageExt, ReadableSize};
use tokio::sync::oneshot;

use super::Types;
use crate::member::encode;

const GROUP: u64 = 1;

#[derive(Clone)]
pub struct Log {
    memory: Arc<RwLock<Memory>>,
    jobs: mpsc::Sender<Job>,
}

#[derive(Default)]
struct Memory {
    vote: Option<VoteOf<Types>>,
    /// An entry's position is its index, because the log starts at 0 and is never compacted.
    entries: Vec<EntryOf<Types>>,
}

enum Job {
    Append(Vec<EntryOf<Types>>, IOFlushed<Types>),
    Vote(VoteOf<Types>, oneshot::Sender<()>),
}

impl Log {
    pub fn create(directory: &Path, syncs: Arc<AtomicU64>) -> Result<Self> {
        // The settings of `raft-core/src/log/mod.rs` that affect writes.
        let engine = Engine::open(Config {
            dir: directory.to_str().context("the directory's name is not UTF-8")?.into(),
            target_file_size: ReadableSize::mb(32),
            batch_compression_threshold: ReadableSize(0),
            enable_log_recycle: false,
            ..Config::default()
        })?;

        let (jobs, queue) = mpsc::channel::<Job>();
        std::thread::spawn(move || {
            while let Ok(first) = queue.recv() {
                let waiting = std::iter::once(first).chain(queue.try_iter()).collect();
                if let Err(error) = write(&engine, waiting) {
                    eprintln!("cannot write openraft's log: {error}");
                    std::process::exit(1);
                }
                syncs.fetch_add(1, Ordering::Relaxed);
            }
        });
        Ok(Self { memory: Arc::default(), jobs })
    }

    fn submit(&self, job: Job) -> io::Result<()> {
        self.jobs.send(job).map_err(|_| io::Error::other("the log's thread has stopped"))
    }
}

fn write(engine: &Engine, jobs: Vec<Job>) -> raft_engine::Result<()> {
    let mut batch = LogBatch::default();
    for job in &jobs {
        match job {
            Job::Append(entries, _) => {
                let stored: Vec<StoredEntry> = entries.iter().map(to_stored).collect();
                batch.add_entries::<StoredEntries>(GROUP, &stored)?;
            }
            Job::Vote(vote, _) => batch.put(GROUP, b"vote".to_vec(), encode(vote))?,
        }
    }
    engine.write(&mut batch, true)?;

    for job in jobs {
        match job {
            Job::Append(_, callback) => callback.io_completed(Ok(())),
            Job::Vote(_, done) => {
                let _ = done.send(());
            }
        }
    }
    Ok(())
}

/// raft-engine stores only Protocol Buffers, and its indexes start at 1.
fn to_stored(entry: &EntryOf<Types>) -> StoredEntry {
    StoredEntry { index: entry.log_id.index() + 1, data: encode(entry).into(), ..StoredEntry::default() }
}

struct StoredEntries;

impl MessageExt for StoredEntries {
    type Entry = StoredEntry;

    fn index(entry: &StoredEntry) -> u64 {
        entry.index
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<EntryOf<Types>>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let start = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => *index + 1,
            Bound::Unbounded => 0,
        };
        let memory = self.memory.read();
        let entries = memory.entries.iter().skip(start as usize);
        Ok(entries.take_while(|entry| range.contains(&entry.log_id.index())).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.memory.read().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let last_log_id = self.memory.read().entries.last().map(|entry| entry.log_id);
        Ok(LogState { last_purged_log_id: None, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        let (done, synced) = oneshot::channel();
        self.submit(Job::Vote(*vote, done))?;
        synced.await.map_err(io::Error::other)?;
        self.memory.write().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<EntryOf<Types>> = entries.into_iter().collect();
        self.memory.write().entries.extend_from_slice(&entries);
        self.submit(Job::Append(entries, callback))
    }

    /// raft-engine drops the stored entries when the next append overwrites the first of them.
    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.memory.write().entries.truncate(last.map_or(0, |last| last.index() as usize + 1));
        Ok(())
    }

    async fn purge(&mut self, _upto: LogIdOf<Types>) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
}
