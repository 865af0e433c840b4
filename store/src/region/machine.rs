//! The state machine of a Region's Raft group. It applies entries to the engine, and creates and installs
//! snapshots.
//!
//! The effects of an entry and the Region's record (with the mark) go into one atomic batch. So after any
//! crash, the record says exactly which entries the data contains. The Raft log is durable, so the engine
//! need not be. The engine is synced before the log is compacted, when a snapshot is installed, and when a
//! split creates new peers.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::MutexGuard;
use prost::Message;
use proto::eraftpb::{ConfChangeType, ConfChangeV2, ConfState};
use proto::errorpb;
use proto::metapb::{Region, RegionEpoch};
use raft_core::{Committed, Mark, Outcome, SnapshotWriter, StateMachine, UnknownEntry};
use tracing::{error, info};

use super::command::{
    self, Command, CommitMerge, Mutation, PeerChange, PrepareMerge, RefuseMerge, RollbackMerge, Split, Write,
};
use super::snapshot::{Header, MergeInfo, SnapshotSummary, read, writer};
use super::state::{RegionState, StateStage, conf_state, same_conf_state};
use super::{
    EpochCheck, Peer, Recorder, Scope, Stage, apply_changes, apply_merge, apply_split, epoch_of, leave_joint,
    peer_of, prepare_merge, with_next_version,
};
use crate::engine::{Batch, Engine, MAX_BATCH_KEYS, clear};
use crate::{KeyRange, PeerId, RegionId, StoreCore, keys, region_error};

pub struct RegionMachine {
    core: Arc<StoreCore>,
    peer: Arc<Peer>,
    state: RegionState,
    recorders: Vec<Arc<Recorder>>,
}

/// The effects of entries that go into one batch, with index and term of the last entry.
#[derive(Default)]
struct Pending {
    writes: Vec<Mutation>,
    index: u64,
    term: u64,
}

impl RegionMachine {
    pub fn new(core: Arc<StoreCore>, peer: Arc<Peer>, state: RegionState) -> Self {
        Self { core, peer, state, recorders: Vec::new() }
    }

    fn engine(&self) -> &dyn Engine {
        self.core.engine.as_ref()
    }

    fn apply_normal(
        &mut self,
        pending: &mut Pending,
        at: (u64, u64),
        data: Bytes,
        stage: &mut MutexGuard<'_, Stage>,
    ) -> io::Result<Bytes> {
        if data.is_empty() {
            // This is a new leader's first entry. Only the mark moves.
            return Ok(Bytes::new());
        }
        let command = Command::decode(data).map_err(|error| UnknownEntry::error(at.0, error))?;
        let body = command.body.ok_or_else(|| UnknownEntry::error(at.0, "unknown command"))?;
        if **stage == Stage::Merging && !matches!(body, command::Body::RollbackMerge(_)) {
            return Ok(output(&region_error::merging(&self.peer.region())));
        }
        match body {
            command::Body::Write(write) => self.apply_write(pending, write),
            command::Body::Split(split) => self.apply_split(pending, at, split),
            command::Body::PrepareMerge(prepare) => self.prepare_merge(pending, at, prepare, stage),
            command::Body::CommitMerge(commit) => self.commit_merge(pending, at, commit, stage),
            command::Body::RefuseMerge(refuse) => self.refuse_merge(pending, at, refuse),
            command::Body::RollbackMerge(rollback) => self.rollback_merge(pending, at, rollback, stage),
        }
    }

    fn apply_write(&mut self, pending: &mut Pending, write: Write) -> io::Result<Bytes> {
        let region = self.peer.region();
        if EpochCheck::of(&region, &write.epoch.unwrap_or_default(), Scope::Data) == EpochCheck::Different {
            return Ok(output(&region_error::epoch_not_match(vec![region.as_ref().clone()])));
        }
        if pending.writes.len() + write.mutations.len() > Write::MAX_KEYS {
            // The next batch takes this entry as a whole.
            let writes = std::mem::take(&mut pending.writes);
            self.commit(Pending { writes, index: pending.index, term: pending.term })?;
        }
        pending.writes.extend(write.mutations);
        Ok(Bytes::new())
    }

    fn apply_split(&mut self, pending: &mut Pending, at: (u64, u64), split: Split) -> io::Result<Bytes> {
        let region = self.peer.region();
        if let Some(error) = other_epoch(&region, split.epoch) {
            return Ok(error);
        }
        let (made, rest) = match apply_split(&region, &split.parts) {
            Ok(parts) => parts,
            Err(refused) => {
                return Ok(output(&region_error::other(refused)));
            }
        };
        let writes = std::mem::take(&mut pending.writes);
        // The pending writes belong to the Region before the split, so they go first, in a batch of their
        // own.
        self.commit(Pending { writes, index: pending.index, term: pending.term })?;
        let mut batch = self.begin(&[], &Arc::new(rest.clone()), at.0, at.1);
        let mut states = Vec::with_capacity(made.len());
        for part in made {
            if let Some(state) = self.core.split_off(part, &region)? {
                state.put(&mut batch);
                states.push(state);
            }
        }
        self.engine().write(batch)?;
        // The new peers vote and acknowledge entries at once, and their Raft log keeps this over a power
        // failure. Their records must survive it, too. This peer may never apply the split again, because a
        // snapshot can take it past that entry.
        self.engine().sync()?;
        info!(store = %self.core.id, region = region.id, parts = states.len(), version = epoch_of(&rest).version, "split");
        self.core.split_applied(&self.peer, rest, states);
        Ok(Bytes::new())
    }

    /// Ends reads and writes, because the Region is about to merge into a neighbour.
    fn prepare_merge(
        &mut self,
        pending: &mut Pending,
        at: (u64, u64),
        prepare: PrepareMerge,
        stage: &mut MutexGuard<'_, Stage>,
    ) -> io::Result<Bytes> {
        let region = self.peer.region();
        if let Some(error) = other_epoch(&region, prepare.epoch) {
            return Ok(error);
        }
        let target = prepare.target.unwrap_or_default();
        let prepared = match prepare_merge(&region, &target) {
            Ok(prepared) => prepared,
            Err(refused) => return Ok(output(&region_error::other(refused))),
        };
        info!(store = %self.core.id, region = region.id, into = target.id, "region is preparing to merge");
        self.state.set_stage(StateStage::Merging);
        self.state.target = Some(target);
        // Sets the stage before the Region changes. Otherwise a reader could see the new epoch and assume
        // that the Region still serves.
        self.peer.set_stage(stage, Stage::Merging);
        self.put_region(pending, at, prepared)?;
        Ok(Bytes::new())
    }

    /// Takes over the keys of another Region's peer on this store, and ends that peer.
    fn commit_merge(
        &mut self,
        pending: &mut Pending,
        at: (u64, u64),
        commit: CommitMerge,
        stage: &mut MutexGuard<'_, Stage>,
    ) -> io::Result<Bytes> {
        let region = self.peer.region();
        if let Some(error) = other_epoch(&region, commit.epoch) {
            return Ok(error);
        }
        let source = commit.source.unwrap_or_default();
        let merged = match apply_merge(&region, &source) {
            Ok(merged) => merged,
            Err(refused) => return Ok(output(&region_error::other(refused))),
        };
        // This command is proposed only after all peers of the source have applied everything (`merger`).
        let source_id = RegionId(source.id);
        let ended = self.core.regions.get(source_id).filter(|ended| *ended.region() == source);
        let mut source_stage = ended.as_ref().map(|ended| ended.stage());
        let (Some(ended), Some(source_stage)) =
            (&ended, source_stage.as_mut().filter(|there| ***there == Stage::Merging))
        else {
            self.give_up(
                stage,
                &format!("region {source_id} was merged into it, but has incomplete data here"),
            );
            return Ok(output(&region_error::region_not_found(self.peer.region_id())));
        };
        let writes = std::mem::take(&mut pending.writes);
        self.commit(Pending { writes, index: pending.index, term: pending.term })?;
        self.state.absorbed = source.id;
        let range = KeyRange::of(&merged);
        let merged = Arc::new(merged);
        let mut batch = self.begin(&[], &merged, at.0, at.1);
        // Both records change together. So after a crash, either the source still has its data, or the target
        // does.
        self.core.dying_state(ended)?.put(&mut batch);
        self.engine().write(batch)?;
        // The log of the source is removed from now on.
        self.engine().sync()?;
        ended.set_stage(source_stage, Stage::Dying);
        if let Err(held) = self.core.regions.merge(source_id, self.peer.region_id(), range) {
            // This cannot happen, because both peers held their ranges, and the ranges are adjacent.
            error!(store = %self.core.id, region = region.id, %held, "a merge overlaps an unexpected region");
        }
        let (own, other) = (&self.peer.size, &ended.size);
        own.guess(own.bytes() + other.bytes(), own.keys() + other.keys());
        info!(store = %self.core.id, region = region.id, merged = source.id, version = epoch_of(&merged).version, "region merged");
        self.peer.set_region(merged);
        self.core.mark_for_removal(ended);
        self.core.signals.changed.add(self.peer.region_id());
        Ok(Bytes::new())
    }

    /// Raises the version, so that a merge into this Region that was prepared before has no effect any more.
    fn refuse_merge(
        &mut self,
        pending: &mut Pending,
        at: (u64, u64),
        refuse: RefuseMerge,
    ) -> io::Result<Bytes> {
        let region = self.peer.region();
        if let Some(error) = other_epoch(&region, refuse.epoch) {
            return Ok(error);
        }
        self.put_region(pending, at, with_next_version(&region))?;
        Ok(Bytes::new())
    }

    /// Serves again after a merge that did not take place.
    fn rollback_merge(
        &mut self,
        pending: &mut Pending,
        at: (u64, u64),
        rollback: RollbackMerge,
        stage: &mut MutexGuard<'_, Stage>,
    ) -> io::Result<Bytes> {
        let region = self.peer.region();
        if let Some(error) = other_epoch(&region, rollback.epoch) {
            return Ok(error);
        }
        if **stage != Stage::Merging {
            return Ok(output(&region_error::other("the region is not merging")));
        }
        info!(store = %self.core.id, region = region.id, "the merge is rolled back, and the region serves requests again");
        self.state.set_stage(StateStage::Normal);
        self.state.target = None;
        self.put_region(pending, at, with_next_version(&region))?;
        self.peer.set_stage(stage, Stage::Normal);
        Ok(Bytes::new())
    }

    /// Writes a new epoch of the Region and makes it durable. The other peers learn from each message which
    /// epoch this one has applied, and a merge relies on it.
    fn put_region(&mut self, pending: &mut Pending, at: (u64, u64), next: Region) -> io::Result<()> {
        let next = Arc::new(next);
        // The pending writes belong to the earlier epoch, but to the same keys.
        let writes = std::mem::take(&mut pending.writes);
        let batch = self.begin(&writes, &next, at.0, at.1);
        self.engine().write(batch)?;
        self.engine().sync()?;
        self.peer.set_region(next);
        self.core.signals.changed.add(self.peer.region_id());
        Ok(())
    }

    fn apply_change(
        &mut self,
        pending: Pending,
        change: &ConfChangeV2,
        next: &ConfState,
    ) -> io::Result<Outcome> {
        let ours = peer_change(pending.index, &change.context)?;
        let region = self.peer.region();
        if self.state.stage() == StateStage::Merging {
            return self.refuse(pending, format!("region {} is merging into a neighbour", region.id));
        }
        let changed = match changed_region(&region, change, ours) {
            Ok(changed) if same_conf_state(&conf_state(&changed), next) => changed,
            Ok(_) => return self.refuse(pending, "raft and region disagree about the membership".into()),
            Err(text) => return self.refuse(pending, text),
        };
        let changed = Arc::new(changed);
        let batch = self.begin(&pending.writes, &changed, pending.index, pending.term);
        self.engine().write(batch)?;
        self.peer.set_region(changed.clone());
        info!(store = %self.core.id, region = changed.id, conf_ver = epoch_of(&changed).conf_ver,
            peers = ?changed.peers.iter().map(|peer| (peer.id, peer.store_id, peer.role())).collect::<Vec<_>>(),
            "peers changed");
        self.core.signals.changed.add(self.peer.region_id());
        if peer_of(&changed, self.peer.id()).is_none() {
            self.core.mark_for_removal(&self.peer);
        }
        Ok(Outcome::default())
    }

    /// Gives up a peer that can no longer get complete data. It writes nothing from now on, and PD replaces
    /// it. An error would end the process instead, and with it all Regions of the store, again after each
    /// start.
    fn give_up(&self, stage: &mut MutexGuard<'_, Stage>, why: &dyn std::fmt::Display) {
        let (region, peer) = (self.peer.region_id(), self.peer.id());
        error!(store = %self.core.id, %region, %peer, %why, "a peer is removed because it cannot continue; PD will replace it");
        self.peer.set_stage(stage, Stage::Dying);
        self.core.mark_for_removal(&self.peer);
    }

    fn refuse(&mut self, pending: Pending, text: String) -> io::Result<Outcome> {
        self.commit(pending)?;
        Ok(Outcome { output: text.into(), refused: true })
    }

    /// Writes what is pending, if entries were applied since the last batch.
    fn commit(&mut self, pending: Pending) -> io::Result<()> {
        if pending.index <= self.state.index {
            return Ok(());
        }
        let region = self.peer.region();
        let batch = self.begin(&pending.writes, &region, pending.index, pending.term);
        self.engine().write(batch)
    }

    /// Moves the mark, passes the writes to the recorders, and counts them. Returns the batch with the writes
    /// and the record.
    fn begin(&mut self, writes: &[Mutation], region: &Arc<Region>, index: u64, term: u64) -> Batch {
        self.recorders.retain(|recorder| Arc::strong_count(recorder) > 1);
        for recorder in &self.recorders {
            recorder.record(writes, region, index, term);
        }
        let mut batch = Batch::default();
        let mut bytes = 0;
        let (mut added, mut removed) = (0, 0);
        let buckets = self.peer.buckets.load();
        for write in writes {
            // All Regions of a store share one engine, so a stray write would change another Region outside
            // of its log.
            debug_assert!(
                KeyRange::of(region).contains(&write.key),
                "Region {} writes outside its range",
                region.id
            );
            let key = keys::data_key(&write.key);
            bytes += write.size() as u64;
            if let Some(buckets) = buckets.as_ref() {
                buckets.flow(&write.key).wrote(1, write.size() as u64);
            }
            match &write.value {
                Some(value) => {
                    added += 1;
                    batch.put(key, value.clone());
                }
                None => {
                    removed += 1;
                    batch.delete(key);
                }
            }
        }
        self.core.flow.wrote(writes.len() as u64, bytes);
        self.peer.flow.wrote(writes.len() as u64, bytes);
        self.peer.size.add(bytes, added);
        self.peer.size.remove(removed);
        self.state.region = Some(region.as_ref().clone());
        (self.state.index, self.state.term) = (index, term);
        self.state.put(&mut batch);
        batch
    }
}

impl StateMachine for RegionMachine {
    /// Raft calls this only for a peer that has lost its data. A new Region gets its record and mark from the
    /// split, or from the bootstrap if it is the first one. Earlier versions did not sync the record of a
    /// split. A power failure could then remove the record, but leave the new peer's Raft log.
    fn bootstrap(&mut self, _: Mark) -> io::Result<()> {
        let mut stage = self.peer.stage();
        if *stage != Stage::Dying {
            self.give_up(&mut stage, &"its Raft log depends on data that was lost in a power failure");
        }
        Ok(())
    }

    fn mark(&self) -> Mark {
        self.state.mark()
    }

    fn apply(&mut self, entries: Vec<Committed>) -> io::Result<Vec<Outcome>> {
        let peer = self.peer.clone();
        let mut stage = peer.stage();
        match *stage {
            Stage::Normal | Stage::Merging | Stage::Dying => {}
            Stage::Empty | Stage::Applying => {
                return Err(io::Error::other(format!(
                    "region {} has entries before its data",
                    peer.region_id()
                )));
            }
        }
        let mut outcomes = Vec::with_capacity(entries.len());
        let mut pending = Pending { index: self.state.index, term: self.state.term, writes: Vec::new() };
        for entry in entries {
            if *stage == Stage::Dying {
                let output = output(&region_error::region_not_found(peer.region_id()));
                outcomes.push(Outcome { output, refused: true });
                continue;
            }
            match entry {
                Committed::Normal { index, term, data } => {
                    let output = self.apply_normal(&mut pending, (index, term), data, &mut stage)?;
                    (pending.index, pending.term) = (index, term);
                    outcomes.push(Outcome { output, refused: false });
                }
                Committed::ConfChange { index, term, change, next } => {
                    (pending.index, pending.term) = (index, term);
                    let now = std::mem::take(&mut pending);
                    outcomes.push(self.apply_change(now, &change, &next)?);
                    (pending.index, pending.term) = (index, term);
                }
            }
        }
        if *stage != Stage::Dying {
            self.commit(pending)?;
        }
        Ok(outcomes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.engine().sync()
    }

    fn snapshot(&mut self) -> io::Result<SnapshotWriter> {
        let generation = self.peer.generation();
        if generation.is_none() {
            return Err(io::Error::other(format!("region {} has incomplete data", self.peer.region_id())));
        }
        let region = self.peer.region();
        let merges = MergeInfo { target: self.state.target.clone(), absorbed: self.state.absorbed };
        let recorder = Arc::new(Recorder::new(region.clone(), self.state.index, self.state.term));
        self.recorders.push(recorder.clone());
        let peer = self.peer.clone();
        let intact = move || peer.generation() == generation;
        Ok(writer(self.core.engine.clone(), region, merges, recorder, intact))
    }

    fn install(&mut self, mark: Mark, file: &mut dyn io::Read) -> io::Result<()> {
        let peer = self.peer.clone();
        let mut stage = peer.stage();
        if *stage == Stage::Dying {
            return Ok(());
        }

        let header = Header::read(file)?;
        if *stage == Stage::Merging && header.version == epoch_of(&peer.region()).version {
            // Nothing writes to a Region while it merges, so the data here is complete. It must stay so,
            // because the target may take it over at any moment.
            self.state.index = mark.index;
            self.state.term = mark.term;
            return self.core.states.put_synced(&self.state);
        }

        let MergeInfo { target, absorbed } = header.merges.clone().unwrap_or_default();
        // The snapshot may stand for the log entry with which this Region took over a neighbour. As with that
        // entry, the records of both peers change together.
        let mut batch = Batch::default();
        let merged = self.core.end_merged(RegionId(absorbed), peer.region_id(), &mut batch)?;

        // The peer has held all other keys since before Raft accepted the snapshot (`inbound::hold_range`).
        // Only a snapshot that an earlier version accepted can overlap with another peer here.
        let held = match self.core.regions.extend(peer.region_id(), &header.range()) {
            Ok(held) => held,
            Err(other) => {
                if let Some(merged) = &merged {
                    self.core.mark_for_removal(merged);
                }
                self.give_up(
                    &mut stage,
                    &format!("its snapshot would replace data of another region: {other}"),
                );
                return Ok(());
            }
        };

        // The record must say that the data is incomplete before any of it changes.
        peer.set_stage(&mut stage, Stage::Applying);
        let engine = self.core.engine.clone();
        let (start, end) = keys::data_bounds(&held);
        let region = Region { start_key: held.start, end_key: held.end, ..peer.region().as_ref().clone() };
        let applying =
            RegionState { region: Some(region), stage: StateStage::Applying.into(), ..self.state.clone() };
        applying.put(&mut batch);
        engine.write(batch)?;
        engine.sync()?;
        if let Some(merged) = &merged {
            self.core.mark_for_removal(merged);
        }

        // Remove everything that the peer holds, and nothing else: its own old data, and data that earlier
        // peers left.
        clear(engine.as_ref(), &start, &end)?;
        let LoadedSnapshot { summary, bytes, count } = load_snapshot(engine.as_ref(), file, &header)?;
        if (summary.index, summary.term) != (mark.index, mark.term)
            || !same_conf_state(&conf_state(&summary.region), &mark.conf_state)
        {
            return Err(io::Error::other(format!(
                "snapshot of region {}: file and message differ",
                peer.region_id()
            )));
        }

        let (record_stage, next_stage) = match target {
            Some(_) => (StateStage::Merging, Stage::Merging),
            None => (StateStage::Normal, Stage::Normal),
        };
        self.state = RegionState {
            region: Some(summary.region.clone()),
            stage: record_stage.into(),
            peer_id: peer.id().0,
            index: mark.index,
            term: mark.term,
            target,
            absorbed,
        };
        self.core.states.put_synced(&self.state)?;

        peer.size.count((peer.size.bytes(), peer.size.keys()), bytes, count);
        info!(store = %self.core.id, region = %peer.region_id(), index = mark.index, keys = count, "snapshot installed");
        self.core.installed(&peer, summary.region);
        peer.set_stage(&mut stage, next_stage);
        Ok(())
    }
}

/// A snapshot whose data is in the engine.
struct LoadedSnapshot {
    summary: SnapshotSummary,
    /// The size and number of the pairs that were put.
    bytes: u64,
    count: u64,
}

/// Writes the data that follows the header of a snapshot to the engine, without a sync.
fn load_snapshot(
    engine: &dyn Engine,
    file: &mut dyn io::Read,
    header: &Header,
) -> io::Result<LoadedSnapshot> {
    let mut bytes = 0;
    let mut count = 0;
    let summary = read(file, header, |writes| {
        for part in writes.chunks(MAX_BATCH_KEYS) {
            let mut batch = Batch::default();
            for write in part {
                let key = keys::data_key(&write.key);
                match &write.value {
                    Some(value) => {
                        bytes += write.size() as u64;
                        count += 1;
                        batch.put(key, value.clone());
                    }
                    None => batch.delete(key),
                }
            }
            engine.write(batch)?;
        }
        Ok(())
    })?;
    Ok(LoadedSnapshot { summary, bytes, count })
}

/// Decodes the context of the membership change at `index`. `None` if the change has no context.
fn peer_change(index: u64, context: &Bytes) -> io::Result<Option<PeerChange>> {
    if context.is_empty() {
        return Ok(None);
    }
    let ours = PeerChange::decode(context.clone()).map_err(|error| UnknownEntry::error(index, error))?;
    for change in &ours.changes {
        ConfChangeType::try_from(change.kind).map_err(|error| UnknownEntry::error(index, error))?;
    }
    Ok(Some(ours))
}

/// Returns the Region after a membership change, or why the change is refused.
fn changed_region(
    region: &Region,
    change: &ConfChangeV2,
    ours: Option<PeerChange>,
) -> Result<Region, String> {
    let Some(ours) = ours else {
        // The Raft core itself leaves a joint membership after a change of the leader.
        let leaves = change.changes.is_empty();
        return if leaves {
            leave_joint(region).map_err(|refused| refused.to_string())
        } else {
            Err("a membership change does not name its peers".into())
        };
    };
    if EpochCheck::of(region, &ours.epoch.unwrap_or_default(), Scope::Admin) == EpochCheck::Different {
        return Err(format!("the region's epoch is {:?}", epoch_of(region)));
    }
    if ours.changes.is_empty() { leave_joint(region) } else { apply_changes(region, &ours.changes) }
        .map_err(|refused| refused.to_string())
}

/// The output for a command that depends on the whole epoch, if the Region's epoch is another.
fn other_epoch(region: &Region, asked: Option<RegionEpoch>) -> Option<Bytes> {
    let check = EpochCheck::of(region, &asked.unwrap_or_default(), Scope::Admin);
    (check == EpochCheck::Different).then(|| output(&region_error::epoch_not_match(vec![region.clone()])))
}

/// Encodes an error as the output for the proposer. An empty output means success.
fn output(error: &errorpb::Error) -> Bytes {
    error.encode_to_vec().into()
}

pub(crate) fn new_region_state(region: Region, peer: PeerId) -> RegionState {
    RegionState {
        region: Some(region),
        stage: StateStage::Normal.into(),
        peer_id: peer.0,
        index: raft_core::BOOTSTRAP_INDEX,
        term: raft_core::BOOTSTRAP_INDEX,
        ..RegionState::default()
    }
}

pub(crate) fn region_id(state: &RegionState) -> RegionId {
    RegionId(state.region.as_ref().map_or(0, |region| region.id))
}

#[cfg(test)]
mod tests;
