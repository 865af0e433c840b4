//! The Regions that this member knows, whether or not it leads. They let a new leader serve lookups
//! immediately, and a follower serve them if its client allows that.
//!
//! There is one index, and it has one owner at a time. While another member leads, [`follow`] keeps the index
//! up to date. While this member leads, its planner has the index and gives it back at the end. A thread
//! writes changes to a `file`.

mod codec;
mod file;
mod follow;
mod service;
mod unread_regions;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use disk::Space;
pub use follow::follow;
use parking_lot::{Condvar, Mutex};
use scheduler::{RegionId, RegionIndex, RegionReader, RegionReport, Time};
pub use service::RegionsService;
use tokio::sync::watch;
use tracing::{info, warn};
use unread_regions::UnreadRegions;

use self::file::RegionFile;

/// The planner's clock shows this time (1 year, in ms) when the process starts, so that stored times from
/// before the start have a place. Older times count as 0. The clock does not use wall time, because the index
/// stores times in few bits.
pub const BEGIN: Time = Time(365 * 24 * 3_600 * 1_000);

/// Interval of writes to the file. Several changes of one Region within this time are written once.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// A full write is followed by a rest of this many times its duration. During the rest, only few changes are
/// written, because a leader that receives many new Regions needs the CPU time.
const REST_PER_WRITE: u32 = 20;
/// Longest rest, because unwritten changes are lost if all members are killed at the same time.
const REST_MAX: Duration = Duration::from_secs(5);
/// Most changes per write during a rest. Splits and changes of peers are far fewer, so they are not delayed.
const RESTING_REGIONS: usize = 1_000;
const WRITE_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// Longest wait until the file has new Regions. A million take a second.
const WRITTEN_WITHIN: Duration = Duration::from_secs(10);
/// Longest wait for the planner of the former leader term, which normally ends within milliseconds. A planner
/// that takes longer hangs, and its index is given up.
const GIVEN_BACK_WITHIN: Duration = Duration::from_secs(5);
/// A follower serves lookups only if it had all of the leader's Regions at most this long ago.
const BEHIND_MAX_MS: u64 = 1_000;

pub struct Regions {
    began: Instant,
    directory: PathBuf,
    cipher: disk::Cipher,
    place: Mutex<IndexState>,
    moved: Condvar,
    known: ArcSwap<KnownRegions>,
    reading: watch::Sender<Reading>,
    /// When this follower last had all of the leader's Regions, in ms since `began`. 0 if never.
    complete_at_ms: AtomicU64,
    /// The file has the changes of the present index up to this mark.
    written: AtomicU64,
}

enum IndexState {
    /// The index is being read from the file.
    Loading,
    Here(Box<RegionIndex>),
    /// A planner has the index. The number distinguishes this loan from others.
    Lent(u64),
}

/// How far this member has read its file after its start.
#[derive(Clone, Debug)]
enum Reading {
    Opening,
    /// The Regions are being put into the index.
    Into(Arc<UnreadRegions>),
    Done,
}

/// An index, as readers see it.
pub struct KnownRegions {
    /// Random number that distinguishes this index from others.
    pub id: u64,
    pub reader: RegionReader,
}

impl KnownRegions {
    fn of(index: &RegionIndex) -> Arc<KnownRegions> {
        Arc::new(KnownRegions { id: rand::random::<u64>().max(1), reader: index.reader() })
    }
}

/// The right to give the index back. If a planner drops this without doing so, its index is lost, and the
/// Regions are read from the file again.
pub struct Loan {
    regions: Arc<Regions>,
    number: u64,
}

impl Loan {
    pub fn give_back(self, index: RegionIndex) {
        self.end(index);
    }

    fn end(&self, index: RegionIndex) {
        let mut place = self.regions.place.lock();
        if matches!(*place, IndexState::Lent(number) if number == self.number) {
            *place = IndexState::Here(Box::new(index));
            self.regions.moved.notify_all();
        }
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        let is_lent = matches!(*self.regions.place.lock(), IndexState::Lent(number) if number == self.number);
        if is_lent {
            self.end(self.regions.load(&mut self.regions.file()));
        }
    }
}

/// The thread that reads and writes the file. Dropping this value ends the thread after a last write.
pub struct RegionsThread {
    stop: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for RegionsThread {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // A panic in the thread has already been logged.
            let _ = thread.join();
        }
    }
}

impl Regions {
    /// Starts the thread, which first reads the file in `directory`.
    pub fn start(directory: &Path, space: &Arc<Space>) -> std::io::Result<(Arc<Regions>, RegionsThread)> {
        let regions = Arc::new(Regions {
            began: Instant::now(),
            directory: directory.to_path_buf(),
            cipher: space.cipher().clone(),
            place: Mutex::new(IndexState::Loading),
            moved: Condvar::new(),
            known: ArcSwap::new(KnownRegions::of(&RegionIndex::default())),
            reading: watch::Sender::new(Reading::Opening),
            complete_at_ms: AtomicU64::new(0),
            written: AtomicU64::new(0),
        });
        let (stop, stopped) = mpsc::channel();
        let (own, space) = (Arc::clone(&regions), Arc::clone(space));
        let work = move || {
            let mut file = own.file();
            let index = own.load(&mut file);
            let known = own.known();
            let writer = Writer { file, index_id: known.id, mark: known.reader.changes() };
            *own.place.lock() = IndexState::Here(Box::new(index));
            own.moved.notify_all();
            own.write(writer, &space, &stopped);
        };
        let thread = thread::Builder::new().name("regions".into()).spawn(work)?;
        Ok((regions, RegionsThread { stop: Some(stop), thread: Some(thread) }))
    }

    fn file(&self) -> RegionFile {
        RegionFile::new(&self.directory, &self.cipher)
    }

    /// The current time, by the clock that all planners of this process share.
    pub fn now(&self) -> Time {
        BEGIN.after_ms(self.elapsed_ms())
    }

    pub fn known(&self) -> Arc<KnownRegions> {
        self.known.load_full()
    }

    /// True from the start of this member until it has read its file.
    pub fn is_reading(&self) -> bool {
        !matches!(*self.reading.borrow(), Reading::Done)
    }

    /// The Regions in the file, while they are being read. Waits until the file is open.
    pub async fn unread(&self) -> Option<Arc<UnreadRegions>> {
        let mut reading = self.reading.subscribe();
        let opened = reading.wait_for(|reading| !matches!(reading, Reading::Opening)).await;
        match &*opened.ok()? {
            Reading::Into(unread) => Some(Arc::clone(unread)),
            Reading::Opening | Reading::Done => None,
        }
    }

    /// Lends the index to a planner. Waits until the file has been read, or until the former planner has
    /// ended.
    pub fn lend(self: &Arc<Self>) -> (RegionIndex, Loan) {
        let deadline = Instant::now() + GIVEN_BACK_WITHIN;
        let mut place = self.place.lock();
        loop {
            match &*place {
                IndexState::Here(_) => break,
                IndexState::Loading => self.moved.wait(&mut place),
                IndexState::Lent(_) => {
                    if self.moved.wait_until(&mut place, deadline).timed_out() {
                        break;
                    }
                }
            }
        }
        let number = rand::random();
        let index = match std::mem::replace(&mut *place, IndexState::Lent(number)) {
            IndexState::Here(index) => *index,
            IndexState::Loading | IndexState::Lent(_) => {
                warn!(
                    "the planner of the previous leader term has not stopped; reading the Regions from the file"
                );
                self.load(&mut self.file())
            }
        };
        (index, Loan { regions: Arc::clone(self), number })
    }

    /// Adds Regions that another group knew, before this member has a planner. Blocks until the file has been
    /// read.
    pub fn add(self: &Arc<Self>, reports: &[RegionReport]) {
        let (mut index, loan) = self.lend();
        for report in reports {
            // A Region that the index rejects is older than the one that it has.
            let _ = index.put(self.now(), report);
        }
        loan.give_back(index);
    }

    /// Waits until the file has all Regions. The wait is limited, because stores can report the Regions
    /// again.
    pub async fn written(&self) {
        let newest = self.known().reader.changes();
        let has_all = async {
            while self.written.load(Relaxed) < newest {
                tokio::time::sleep(WRITE_INTERVAL).await;
            }
        };
        if tokio::time::timeout(WRITTEN_WITHIN, has_all).await.is_err() {
            warn!("the Regions are not written to the file yet");
        }
    }

    /// Changes the index, unless a planner has it.
    fn change<T>(&self, work: impl FnOnce(&mut RegionIndex) -> T) -> Option<T> {
        match &mut *self.place.lock() {
            IndexState::Here(index) => Some(work(index)),
            IndexState::Loading | IndexState::Lent(_) => None,
        }
    }

    /// Whether this member may serve lookups as a follower.
    pub fn is_current(&self) -> bool {
        let complete_at_ms = self.complete_at_ms.load(Relaxed);
        complete_at_ms > 0 && self.elapsed_ms() - complete_at_ms.min(self.elapsed_ms()) <= BEHIND_MAX_MS
    }

    fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Reads the file into a new index. Readers use this index from now on.
    fn load(&self, file: &mut RegionFile) -> RegionIndex {
        let began = Instant::now();
        let content = file.read();
        if self.is_reading()
            && let Some(unread) = content.as_ref().and_then(|content| UnreadRegions::of(content, self.now()))
        {
            self.reading.send_replace(Reading::Into(Arc::new(unread)));
        }
        let index = content.map(|content| content.load(self.now())).unwrap_or_default();
        let known = KnownRegions::of(&index);
        if !known.reader.is_empty() {
            info!(regions = known.reader.len(), took = ?began.elapsed(), "Regions read from the file");
        }
        self.known.store(known);
        self.reading.send_replace(Reading::Done);
        index
    }

    /// Writes changes to the file until the process stops.
    fn write(&self, mut writer: Writer, space: &Space, stopped: &mpsc::Receiver<()>) {
        let (mut pause, mut rests_until) = (WRITE_INTERVAL, Instant::now());
        loop {
            let stops = stopped.recv_timeout(pause) != Err(mpsc::RecvTimeoutError::Timeout);
            let began = Instant::now();
            let rests = began < rests_until && !stops;
            let most = if rests { RESTING_REGIONS } else { usize::MAX };
            let written = if space.is_full() { Ok(()) } else { writer.write(&self.known(), most) };
            self.written.store(writer.mark, Relaxed);
            pause = if let Err(error) = written {
                warn!(%error, "the Regions cannot be written to the file");
                WRITE_AGAIN_AFTER
            } else {
                WRITE_INTERVAL
            };
            if !rests {
                rests_until = Instant::now() + (began.elapsed() * REST_PER_WRITE).min(REST_MAX);
            }
            if stops {
                return;
            }
        }
    }
}

struct Writer {
    file: RegionFile,
    /// The file has the changes up to `mark` of the index with this ID.
    index_id: u64,
    mark: u64,
}

impl Writer {
    /// Writes up to `most` changes. The whole file is written only if there is no such limit. With a limit,
    /// changes are appended even if the file should be written as a whole soon.
    fn write(&mut self, known: &KnownRegions, most: usize) -> std::io::Result<()> {
        let reader = &known.reader;
        let is_limited = most < usize::MAX;
        let appends = |ids: &[RegionId]| {
            if is_limited { self.file.is_open() } else { !self.file.wants_all(ids.len()) }
        };
        let changed = (self.index_id == known.id)
            .then(|| reader.changes_since(self.mark, most))
            .flatten()
            .filter(|(ids, _)| appends(ids));
        match changed {
            Some((ids, next)) if !ids.is_empty() => {
                self.file.append(reader, &ids)?;
                self.mark = next;
            }
            Some(_) => {}
            // The index is still empty, and must not replace an older file that has Regions.
            None if reader.is_empty() => {}
            None if is_limited => {}
            None => {
                let mark = reader.changes();
                self.file.write_all(reader)?;
                (self.index_id, self.mark) = (known.id, mark);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
