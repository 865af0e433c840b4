//! The state machine. It applies committed entries in order, and each entry as a whole.

mod defragment;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use disk::{Batch, Space};
use prost::Message;
use raft_core::{Committed, Flusher, Mark, Outcome, SnapshotWriter, StateMachine, UnknownEntry};
use tracing::{info, warn};

use super::command::{CommandResult, StateAction, StateCommand, TimestampBound};
use super::evaluate::{Unwritten, evaluate};
use super::generation::Generations;
use super::layout::{self, MarkRecord, Position};
use super::model::Revision;
use super::tables::Tables;
use super::txn::{Op, Txn};
use super::view::{SharedTables, StateView};
use super::{KvError, cache, snapshot};
use crate::keys;

/// Entries of one round of applying share a batch, until it has so many writes or bytes.
const BATCH_WRITES_MAX: usize = cache::WRITES_MAX / 2;
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Fewest keys that compaction may remove after one round of applying. Few, so that no entry waits long for
/// it.
const SWEEP_KEYS_MIN: usize = 400;
/// The same for the most, after a time without writes.
const SWEEP_KEYS_MAX: usize = 10_000;
/// Keys that compaction removes for each write, so that it keeps up with writes of any rate. A write adds
/// three.
const SWEEP_KEYS_PER_WRITE: usize = 4;
/// Time without writes for which compaction may remove one more key. The removal takes about a tenth of it.
const SWEEP_KEY_TIME: Duration = Duration::from_micros(50);
/// An urgent removal takes half of the time instead, but holds up the next entry for no longer than this.
const URGENT_SWEEP_MAX: Duration = Duration::from_millis(125);

/// How far ahead of the wall clock a bound is raised. A leader that is cut off can give out timestamps for at
/// most this long.
pub const BOUND_AHEAD_NS: u64 = 3_000_000_000;

/// Shortest distance between a window's start and its bound. It matters if the wall clock is behind the saved
/// bound.
pub const BOUND_ROOM_NS: u64 = 200_000_000;

/// Interval between syncs. The Raft log can repeat all changes that are not synced. But a member without
/// others compares its clock with the last timestamp at the start, and it reads that from the state before
/// the log is replayed.
const SYNC_INTERVAL: Duration = Duration::from_secs(60);

pub struct Machine {
    shared: Arc<SharedTables>,
    space: Arc<Space>,
    generations: Generations,
    generation: u64,
    tables: Arc<Tables>,
    mark: Mark,
    /// The mark has moved since it was last written.
    mark_pending: bool,
    /// Empty between two rounds of applying.
    unwritten: Unwritten,
    synced: Instant,
    /// Writes since compaction last removed keys, and when that was.
    unswept_writes: usize,
    swept: Instant,
    /// Nothing is left to remove before this revision.
    swept_before: Revision,
}

impl Drop for Machine {
    fn drop(&mut self) {
        if let Err(error) = self.tables.sync() {
            tracing::warn!(%error, "cannot sync the state; the next start replays it from the Raft log");
        }
    }
}

impl Machine {
    pub fn open(directory: PathBuf, space: &Arc<Space>) -> io::Result<(Self, StateView)> {
        let (generations, generation) = Generations::open(directory)?;
        let tables = Arc::new(Tables::open(&generations.path(generation), space)?);
        let mark = tables.mark()?;
        let shared = Arc::new(SharedTables::new(Arc::clone(&tables), Arc::clone(space)));
        shared.learn_cluster().map_err(storage)?;
        let view = StateView::new(Arc::clone(&shared));
        let space = space.clone();
        Ok((
            Self {
                shared,
                space,
                generations,
                generation,
                tables,
                mark,
                mark_pending: false,
                unwritten: Unwritten::default(),
                synced: Instant::now(),
                unswept_writes: 0,
                swept: Instant::now(),
                swept_before: Revision(0),
            },
            view,
        ))
    }

    fn apply_normal(&mut self, index: u64, term: u64, data: &[u8]) -> io::Result<Outcome> {
        let command = (!data.is_empty()).then(|| decode(index, data)).transpose()?;
        let is_full =
            self.unwritten.writes.len() >= BATCH_WRITES_MAX || self.unwritten.bytes >= BATCH_BYTES_MAX;
        // Only transactions see writes that are not in the map yet.
        let reads_map = matches!(&command, Some(command) if !matches!(command.action, StateAction::Txn(_)));
        if is_full || reads_map {
            // Before the mark moves, because this batch does not have the entry (rule 7).
            self.write()?;
        }
        self.mark.index = index;
        self.mark.term = term;
        self.mark_pending = true;
        let Some(command) = command else { return Ok(Outcome::default()) };
        let earlier = self.unwritten.writes.len();
        let response = if command.term == term && !self.shared.is_handed_back() {
            self.act(command.action, term)?
        } else {
            CommandResult::Fenced { asked: command.term, term }
        };
        // The next entry depends on the phase, wherever a round of applying ends.
        if self.unwritten.writes.iter().skip(earlier).any(|write| keys::is_about_phase(&write.key)) {
            self.write()?;
        }
        Ok(Outcome { output: response.encode(), refused: false })
    }

    /// Applies a change of membership together with the change of the member records. One batch has both, so
    /// neither exists without the other. If a condition of the transaction does not hold, the change is
    /// rejected.
    fn apply_change(&mut self, mark: Mark, context: &[u8]) -> io::Result<Outcome> {
        self.write()?;
        match self.records_of_change(context, mark.index, mark.term)? {
            Ok(records) => {
                (self.mark, self.mark_pending, self.unwritten) = (mark, true, records);
                self.write()?;
            }
            Err(reason) => {
                (self.mark.index, self.mark.term) = (mark.index, mark.term);
                self.mark_pending = true;
                return Ok(Outcome { output: reason.into(), refused: true });
            }
        }
        Ok(Outcome::default())
    }

    /// The writes that belong to a change of membership, or the reason to reject it. An empty context writes
    /// nothing: it occurs when the group leaves a joint membership.
    fn records_of_change(
        &self,
        context: &[u8],
        index: u64,
        term: u64,
    ) -> io::Result<Result<Unwritten, String>> {
        let mut records = Unwritten::default();
        if context.is_empty() {
            return Ok(Ok(records));
        }
        let StateCommand { term: asked, action } = decode(index, context)?;
        if asked != term {
            return Ok(Err(format!("proposed in term {asked}, applied in term {term}")));
        }
        let StateAction::Txn(txn) = action else {
            return Err(UnknownEntry::error(
                index,
                "a membership change carries a command other than a transaction",
            ));
        };
        if !evaluate(&self.tables, &mut records, &txn).map_err(storage)?.succeeded {
            return Ok(Err("the member records were changed concurrently".to_owned()));
        }
        Ok(Ok(records))
    }

    fn act(&mut self, action: StateAction, term: u64) -> io::Result<CommandResult> {
        match action {
            StateAction::Txn(txn) => self.transact(&txn).map(CommandResult::Txn),
            StateAction::Bound { key, now_ns } => {
                let base = self.tables.revision();
                let saved = self.tables.get_at(&key, base).map_err(storage)?;
                let saved_ns = saved.map_or(Ok(0), |kv| keys::decode_be(&kv.value)).map_err(storage)?;
                let bound = raise(saved_ns, now_ns);
                self.transact(&Txn::of(vec![Op::put(key, keys::encode_be(bound.bound_ns))]))?;
                self.write()?;
                self.tables.publish_bound_term(term);
                Ok(CommandResult::Bound(bound))
            }
            StateAction::Compact(revision) => self.compact(revision).map(CommandResult::Compacted),
            StateAction::RaiseRevision(revision) => {
                self.raise_revision(revision).map(CommandResult::Compacted)
            }
        }
    }

    fn transact(&mut self, txn: &Txn) -> io::Result<super::TxnResult> {
        evaluate(&self.tables, &mut self.unwritten, txn).map_err(storage)
    }

    /// Writes the changes of all evaluated entries and the mark in one batch, and publishes them.
    fn write(&mut self) -> io::Result<()> {
        if !self.mark_pending {
            return Ok(());
        }
        let revision = self.unwritten.revision(&self.tables);
        let writes = std::mem::take(&mut self.unwritten).writes;
        let mut batch = Batch::default();
        let about_members = writes.iter().any(|write| keys::is_about_members(&write.key));
        let about_config = writes.iter().any(|write| keys::is_about_config(&write.key));
        let about_cluster =
            writes.iter().any(|write| write.key == keys::CLUSTER_ID || keys::is_about_phase(&write.key));
        self.unswept_writes += writes.len();
        for write in &writes {
            self.tables.attachments.change(&write.key, write.lease_before, write.version.lease);
            self.tables.usage.add(&write.key, write.version.encoded_len());
            batch.put(layout::data_key(&write.key, write.at), write.version.encoded().into());
            batch.put(layout::history_key(write.at), write.key.clone());
        }
        if !writes.is_empty() {
            batch.put(layout::REVISION, revision.0.to_be_bytes().to_vec().into());
        }
        self.insert_mark(&mut batch);
        self.tables.write(batch)?;
        self.tables.cache.add(&writes);
        self.tables.publish(revision, self.tables.compacted());
        for writes in writes.chunk_by(|a, b| a.at.revision == b.at.revision) {
            let keys: Vec<_> = writes.iter().map(|write| write.key.clone()).collect();
            self.shared.wake_watches(writes[0].at.revision, &keys);
        }
        if about_cluster {
            self.shared.learn_cluster().map_err(storage)?;
        }
        if about_members {
            self.shared.notify_members_changed();
        }
        if about_config {
            self.shared.notify_config_changed();
        }
        Ok(())
    }

    fn compact(&mut self, asked: Revision) -> io::Result<Revision> {
        let (newest, compacted) = (self.tables.revision(), self.tables.compacted());
        let start = asked.min(newest).max(compacted);
        if start > compacted {
            self.start_history(newest, start)?;
        }
        Ok(start)
    }

    fn raise_revision(&mut self, to: Revision) -> io::Result<Revision> {
        if to > self.tables.revision() {
            self.start_history(to, to)?;
        }
        Ok(self.tables.compacted())
    }

    /// Writes the newest revision, and the revision before which no state can be read any longer.
    fn start_history(&mut self, newest: Revision, start: Revision) -> io::Result<()> {
        let mut batch = Batch::default();
        batch.put(layout::REVISION, newest.0.to_be_bytes().to_vec().into());
        batch.put(layout::COMPACTED, start.0.to_be_bytes().to_vec().into());
        self.insert_mark(&mut batch);
        self.tables.write(batch)?;
        self.tables.publish(newest, start);
        Ok(())
    }

    /// Removes old versions that no readable revision needs, a few at a time. For each write before the start
    /// of the history, it removes all earlier versions of that key, and the write itself if it is a deletion.
    /// This is not part of the replicated state, so members may have got to different points.
    fn sweep(&mut self) -> Result<(), KvError> {
        let idle = std::mem::replace(&mut self.swept, Instant::now()).elapsed();
        let by_time = (idle.as_nanos() / SWEEP_KEY_TIME.as_nanos()) as usize;
        let by_writes = std::mem::take(&mut self.unswept_writes) * SWEEP_KEYS_PER_WRITE;
        self.sweep_keys(by_time.clamp(SWEEP_KEYS_MIN, SWEEP_KEYS_MAX).max(by_writes))?;
        while self.swept_before < self.tables.compacted()
            && self.swept.elapsed() < URGENT_SWEEP_MAX.min(idle / 2)
            && self.shared.is_sweep_urgent()
        {
            self.sweep_keys(SWEEP_KEYS_MAX / 10)?;
        }
        Ok(())
    }

    fn sweep_keys(&mut self, most: usize) -> Result<(), KvError> {
        let compacted = self.tables.compacted();
        if compacted <= self.swept_before {
            return Ok(());
        }
        let mut batch = Batch::default();
        let mut removed = 0;
        // For each key, the position before which this batch already removes all versions.
        let mut swept = BTreeMap::new();
        for entry in self.tables.history(Revision(0))? {
            let (at, key) = entry?;
            if at.revision >= compacted || removed >= most {
                break;
            }
            let is_deletion = self.tables.version(&key, at)?.is_some_and(|version| version.is_deletion());
            let before = Position { sub: at.sub + u32::from(is_deletion), ..at };
            let from = swept.insert(key.clone(), before).unwrap_or_default();
            for old in self.tables.versions_between(&key, from, before)? {
                let (data_key, bytes) = old?;
                self.tables.usage.remove(&key, bytes);
                batch.delete(data_key);
                removed += 1;
            }
            batch.delete(layout::history_key(at));
            removed += 2;
        }
        if removed > 0 {
            self.tables.write(batch)?;
        } else {
            self.swept_before = compacted;
        }
        Ok(())
    }

    /// If a defragmentation replaces the tables meanwhile, its copy is already durable.
    fn begin_sync(&mut self) -> Flusher {
        self.synced = Instant::now();
        self.tables.expect_sync();
        let (tables, shared) = (Arc::clone(&self.tables), Arc::clone(&self.shared));
        Box::new(move || {
            let began = Instant::now();
            tables.sync()?;
            shared.flushes.record_time(began.elapsed(), 1);
            Ok(())
        })
    }

    /// The empty place for the next generation.
    fn next_path(&self) -> io::Result<PathBuf> {
        self.generations.remove(self.generation + 1)?;
        Ok(self.generations.path(self.generation + 1))
    }

    /// Continues in tables that are synced at [`Self::next_path`]. The caller must publish them.
    fn next_generation(&mut self, tables: Tables) -> io::Result<()> {
        let next = self.generation + 1;
        // A full disk must not end the process here either.
        self.space.write(&self.generations.path(next), || self.generations.set_current(next))?;
        let former = std::mem::replace(&mut self.generation, next);
        self.tables = Arc::new(tables);

        // Readers may still have the old map open. Its files can be removed nevertheless.
        if let Err(error) = self.generations.remove(former) {
            warn!(%error, former, "the old state was not removed; the next start removes it");
        }
        Ok(())
    }

    fn insert_mark(&mut self, batch: &mut Batch) {
        let record = MarkRecord::of(&self.mark);
        batch.put(layout::MARK, record.encode_to_vec().into());
        self.mark_pending = false;
    }
}

impl StateMachine for Machine {
    fn mark(&self) -> Mark {
        self.mark.clone()
    }

    fn bootstrap(&mut self, mark: Mark) -> io::Result<()> {
        (self.mark, self.mark_pending) = (mark, true);
        self.write()
    }

    fn apply(&mut self, entries: Vec<Committed>) -> io::Result<Vec<Outcome>> {
        let mut outcomes = Vec::with_capacity(entries.len());
        for entry in entries {
            outcomes.push(match entry {
                Committed::Normal { index, term, data } => self.apply_normal(index, term, &data)?,
                Committed::ConfChange { index, term, change, next } => {
                    let mark = Mark { index, term, conf_state: next };
                    self.apply_change(mark, &change.context)?
                }
            });
        }
        self.write()?;
        self.shared.announce(self.mark.index);
        self.sweep().map_err(storage)?;
        self.defragment_if_asked()?;
        Ok(outcomes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.begin_sync()()
    }

    fn flusher(&mut self) -> Option<Flusher> {
        Some(self.begin_sync())
    }

    fn wants_flush(&self) -> bool {
        self.synced.elapsed() >= SYNC_INTERVAL || self.tables.wants_sync()
    }

    fn snapshot(&mut self) -> io::Result<SnapshotWriter> {
        snapshot::writer(&self.tables, self.mark.clone())
    }

    fn install(&mut self, mark: Mark, file: &mut dyn io::Read) -> io::Result<()> {
        self.next_generation(snapshot::install(&self.next_path()?, &mark, file, &self.space)?)?;
        self.swept_before = Revision(0);
        self.mark = mark;
        self.mark_pending = false;
        self.shared.replace(Arc::clone(&self.tables));
        self.shared.learn_cluster().map_err(storage)?;
        self.shared.notify_members_changed();
        self.shared.notify_config_changed();
        self.shared.announce(self.mark.index);
        info!(index = self.mark.index, revision = self.tables.revision().0, "snapshot installed");
        Ok(())
    }
}

/// Decodes the command of the entry at `index`. No client can make this fail, because a leader encodes each
/// command itself and never appends the bytes of a request.
fn decode(index: u64, data: &[u8]) -> io::Result<StateCommand> {
    StateCommand::decode(data).map_err(|reason| UnknownEntry::error(index, reason))
}

/// The next window for timestamps. It starts where no timestamp has been given out yet.
fn raise(saved_ns: u64, now_ns: u64) -> TimestampBound {
    let start_ns = saved_ns.max(now_ns);
    let bound_ns = now_ns.saturating_add(BOUND_AHEAD_NS).max(start_ns.saturating_add(BOUND_ROOM_NS));
    TimestampBound { start_ns, bound_ns }
}

fn storage(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::other(error)
}

#[cfg(test)]
#[path = "machine_tests.rs"]
mod tests;
