//! The state that all parts of one store share.

use std::collections::HashSet;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prost::Message;
use proto::errorpb;
use proto::metapb::Region;
use raft_core::{GroupConfig, Handle, Start};
use tracing::error;

use crate::early_votes::EarlyVotes;
use crate::engine::{Batch, Engine};
use crate::region::{
    Body, Command, Flow, Peer, RegionMachine, RegionState, RegionStates, Stage, StateStage, new_region_state,
    peer_on,
};
use crate::{KeyRange, PeerId, RegionId, Regions, Signals, StoreId, Tuning};

pub struct StoreCore {
    pub cluster_id: u64,
    pub id: StoreId,
    /// The data of all Regions.
    pub engine: Arc<dyn Engine>,
    /// The records of all Regions that are, or were, here.
    pub states: RegionStates,
    pub regions: Regions,
    /// Regions that need some work.
    pub signals: Signals,
    pub tuning: Tuning,
    /// Reads and writes since the last heartbeat.
    pub flow: Flow,
    /// Vote requests for peers that a split is about to create here.
    pub early_votes: EarlyVotes,
    // The highest timestamp of PD that a client has sent.
    newest_timestamp: AtomicU64,
    handle: OnceLock<Handle>,
    // Groups that had data in the Raft log when the store started.
    logged: Mutex<HashSet<RegionId>>,
}

impl StoreCore {
    /// Creates a store that has no Raft runtime yet.
    pub fn new(cluster_id: u64, id: StoreId, engine: Arc<dyn Engine>, tuning: Tuning) -> Arc<Self> {
        Arc::new(Self {
            cluster_id,
            id,
            states: RegionStates::new(engine.clone()),
            engine,
            regions: Regions::default(),
            signals: Signals::default(),
            tuning,
            flow: Flow::default(),
            early_votes: EarlyVotes::default(),
            newest_timestamp: AtomicU64::new(0),
            handle: OnceLock::new(),
            logged: Mutex::new(HashSet::new()),
        })
    }

    /// Connects the store with its Raft runtime, whose log already has the groups in `logged`. Call this only
    /// once.
    pub fn attach(&self, handle: Handle, logged: impl IntoIterator<Item = u64>) {
        self.logged.lock().extend(logged.into_iter().map(RegionId));
        // A second call would mean a second runtime on the same log, which the log's lock prevents.
        let _ = self.handle.set(handle);
    }

    /// The highest timestamp of PD that a client has sent since the start, or 0.
    pub fn newest_timestamp(&self) -> u64 {
        self.newest_timestamp.load(Ordering::Relaxed)
    }

    /// Notes a timestamp that a client has sent. The highest number stands for "the newest data" and is no
    /// timestamp.
    pub fn saw_timestamp(&self, timestamp: u64) {
        if timestamp != u64::MAX {
            self.newest_timestamp.fetch_max(timestamp, Ordering::Relaxed);
        }
    }

    /// The Raft runtime; `None` before [`StoreCore::attach`].
    pub fn handle(&self) -> Option<&Handle> {
        self.handle.get()
    }

    pub fn group_config(&self, peer: PeerId) -> GroupConfig {
        GroupConfig {
            election_tick: self.tuning.election_ticks,
            heartbeat_tick: self.tuning.heartbeat_ticks,
            log_keep: self.tuning.log_keep,
            ..GroupConfig::region(peer.0)
        }
    }

    /// Shortest time without a leader after which a peer campaigns.
    pub fn election_timeout(&self) -> Duration {
        self.tuning.tick * u32::try_from(self.tuning.election_ticks).unwrap_or(u32::MAX)
    }

    /// How to start the Raft group of a peer with this record.
    pub fn start_of(&self, state: &RegionState) -> Start {
        match state.stage() {
            // If the Raft log has more than a vote of this group, the group continues from there.
            StateStage::Normal if state.index == raft_core::BOOTSTRAP_INDEX => {
                Start::Bootstrap(state.mark().conf_state)
            }
            StateStage::Normal | StateStage::Merging => Start::Restart,
            StateStage::Empty | StateStage::Applying | StateStage::Dying | StateStage::Tombstone => {
                Start::Empty
            }
        }
    }

    /// The Regions that have data in the Raft log.
    pub fn logged(&self) -> HashSet<RegionId> {
        self.logged.lock().clone()
    }

    /// Call this once a Region's data is removed from the Raft log.
    pub fn forget_log(&self, region: RegionId) {
        self.logged.lock().remove(&region);
    }

    /// Proposes a command to the Region's log. Returns once this store has applied it, or why it has no
    /// effect.
    pub(crate) async fn propose(&self, region: RegionId, body: Body) -> Result<(), String> {
        let handle = self.handle().ok_or("not started")?;
        let data = Command { body: Some(body) }.encode_to_vec();
        let applied =
            handle.propose(region.0, None, data.into()).await.map_err(|refused| refused.to_string())?;
        if applied.output.is_empty() {
            return Ok(());
        }
        let error = errorpb::Error::decode(applied.output).map_err(|error| error.to_string())?;
        Err(error.message)
    }

    /// The record of a peer that is being removed. It keeps the last epoch and what was merged into the
    /// Region.
    pub(crate) fn dying_state(&self, peer: &Peer) -> io::Result<RegionState> {
        let known = self.states.get(peer.region_id())?.unwrap_or_default();
        Ok(RegionState {
            region: Some(peer.region().as_ref().clone()),
            stage: StateStage::Dying.into(),
            peer_id: peer.id().0,
            absorbed: known.absorbed,
            ..RegionState::default()
        })
    }

    /// The peer here of `source`, if it is about to merge into `target`.
    pub(crate) fn merging_into(&self, source: RegionId, target: RegionId) -> io::Result<Option<Arc<Peer>>> {
        let peer = self.regions.get(source).filter(|peer| peer.stage_now() == Stage::Merging);
        let into = self.states.get(source)?.and_then(|state| state.target);
        Ok(peer.filter(|_| into.is_some_and(|into| into.id == target.0)))
    }

    /// Ends the peer here of `source`, which was merged into `target`, and gives its range to the target's
    /// peer. Adds its record to `batch`. Once the batch is durable, the caller must mark the returned peer
    /// for removal.
    pub(crate) fn end_merged(
        &self,
        source: RegionId,
        target: RegionId,
        batch: &mut Batch,
    ) -> io::Result<Option<Arc<Peer>>> {
        let Some(peer) = self.merging_into(source, target)? else { return Ok(None) };
        let mut stage = peer.stage();
        if *stage != Stage::Merging {
            return Ok(None);
        }
        self.dying_state(&peer)?.put(batch);
        peer.set_stage(&mut stage, Stage::Dying);
        drop(stage);
        if let Some((own, its)) = self.regions.held(target).zip(self.regions.held(source)) {
            // If another Region lies between them by now, the source keeps its range until it is removed.
            let _ = self.regions.merge(source, target, own.hull(&its));
        }
        Ok(Some(peer))
    }

    /// Marks a peer for removal. The mark is on the peer and not on its Region, because a newer peer of the
    /// Region may be here before the mark is handled.
    pub fn mark_for_removal(&self, peer: &Peer) {
        peer.mark_for_removal();
        self.signals.to_remove.add(peer.region_id());
    }

    /// Returns the record of a new Region here, which must be written together with its parent's. Returns
    /// `None` if the Region must not start here.
    ///
    /// A new peer of the parent can start with a snapshot from before an old split, and then apply that split
    /// from the log. By then, the store may have a later record of the split's new Region. Only the record of
    /// an earlier peer that was removed, or of one that never started, may be replaced.
    pub(crate) fn split_off(&self, part: Region, parent: &Region) -> io::Result<Option<RegionState>> {
        let region = RegionId(part.id);
        let Some(own) = peer_on(&part, self.id).map(|peer| PeerId(peer.id)) else {
            error!(store = %self.id, %region, parent = parent.id, "a split gives this store no peer");
            return Ok(None);
        };
        if let Some(there) = self.states.get(region)? {
            let replaceable = match there.stage() {
                StateStage::Tombstone => there.peer() < own,
                StateStage::Empty => there.peer() <= own && self.regions.get(region).is_none(),
                // A peer that is being removed still has to write its tombstone and remove its log.
                StateStage::Normal | StateStage::Merging | StateStage::Applying | StateStage::Dying => false,
            };
            if !replaceable {
                let (peer, stage) = (there.peer(), there.stage());
                error!(store = %self.id, %region, %own, %peer, ?stage, "a split would replace another peer of its new region");
                return Ok(None);
            }
        }
        // The parent holds its whole range until the split is applied, so no other peer can take a part of it
        // in between.
        let held = self.regions.held(RegionId(parent.id));
        if !held.is_some_and(|held| held.covers(&KeyRange::of(&part))) {
            error!(store = %self.id, %region, parent = parent.id, "a split includes keys that its region does not hold on this store");
            return Ok(None);
        }
        Ok(Some(new_region_state(part, own)))
    }

    /// Call this after a split's batch was written. The parent shrinks and the new peers start. If this store
    /// leads the parent, the new peers here campaign at once.
    pub(crate) fn split_applied(
        self: &Arc<Self>,
        parent: &Arc<Peer>,
        rest: Region,
        states: Vec<RegionState>,
    ) {
        let share = states.len() as u64 + 1;
        let (bytes, keys) = (parent.size.bytes() / share, parent.size.keys() / share);
        let made: Vec<Arc<Peer>> = states
            .iter()
            .map(|state| Peer::new(state.peer(), state.region.clone().unwrap_or_default(), Stage::Normal))
            .collect();
        for part in made.iter().chain([parent]) {
            // The parts may have different sizes. Their leaders scan them.
            part.size.guess(bytes, keys);
        }
        let split = self.regions.split(parent.region_id(), KeyRange::of(&rest), &made);
        parent.set_region(Arc::new(rest));
        if let Err(held) = split {
            // `split_off` has checked that this cannot happen. Without their ranges, the new peers must not
            // start.
            error!(store = %self.id, region = %parent.region_id(), %held, "a split overlaps an unexpected region");
            return;
        }
        if let Some(handle) = self.handle() {
            let led = parent.leads(handle);
            for (peer, state) in made.iter().zip(states) {
                let (config, start) = (self.group_config(peer.id()), self.start_of(&state));
                let machine = Box::new(RegionMachine::new(self.clone(), peer.clone(), state));
                handle.create_soon(peer.region_id().0, config, start, machine);
                if led {
                    peer.expect_leadership(Instant::now() + self.election_timeout());
                    handle.campaign(peer.region_id().0);
                }
                for vote in self.early_votes.take(peer.region_id(), peer.id()) {
                    handle.step(vote);
                }
            }
        }
        // All are signalled together, because PD should not know of the smaller parent before it knows of the
        // new Regions.
        self.signals.changed.add_all(made.iter().map(|peer| peer.region_id()).chain([parent.region_id()]));
    }

    /// Call this once a snapshot is installed and its record is durable. Keys outside its Region are free
    /// from now on.
    pub(crate) fn installed(&self, peer: &Peer, region: Region) {
        let range = KeyRange::of(&region);
        peer.set_region(Arc::new(region));
        if let Err(held) = self.regions.resize(peer.region_id(), range) {
            // The installation began by holding this range, so this cannot happen.
            error!(store = %self.id, region = %peer.region_id(), %held, "a snapshot overlaps an unexpected region");
        }
    }
}
