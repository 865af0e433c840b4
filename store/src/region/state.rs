//! A Region's record on this store: range and peers, how far the log is applied, and what remains after the
//! removal.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

use prost::Message;
use proto::eraftpb::ConfState;
use proto::metapb::{PeerRole, Region};
use raft_core::Mark;

use crate::engine::{Batch, Engine, Order};
use crate::{PeerId, RegionId, keys};

/// A Region's record. It is written in the same batch as the data that it describes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RegionState {
    /// Range, epoch and peers. A tombstone has the last ones, with the range only until its data is removed.
    #[prost(message, optional, tag = "1")]
    pub region: Option<Region>,
    #[prost(enumeration = "StateStage", tag = "2")]
    pub stage: i32,
    /// The Region's peer that is, or was, on this store.
    #[prost(uint64, tag = "3")]
    pub peer_id: u64,
    #[prost(uint64, tag = "4")]
    pub index: u64,
    #[prost(uint64, tag = "5")]
    pub term: u64,
    /// Only while `Merging`: the Region into which this one merges, as it was at the beginning of the merge.
    #[prost(message, optional, tag = "6")]
    pub target: Option<Region>,
    /// ID of the last Region that was merged into this one, or 0.
    #[prost(uint64, tag = "7")]
    pub absorbed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum StateStage {
    /// Has complete data.
    Normal = 0,
    /// Was created by a message, and waits for its first snapshot. `region` is from the message, with the
    /// range that the peer holds.
    Empty = 1,
    /// A snapshot is replacing its data, which is incomplete.
    Applying = 2,
    /// Was removed permanently. Its range may still hold data.
    Dying = 3,
    /// Was removed permanently, with its data.
    Tombstone = 4,
    /// Has complete data, and is about to merge into a neighbour. It serves no reads and no writes.
    Merging = 5,
}

impl RegionState {
    pub fn empty(region: Region, peer: PeerId) -> Self {
        let stage = StateStage::Empty.into();
        Self { region: Some(region), stage, peer_id: peer.0, ..Self::default() }
    }

    /// The mark for the Raft core. A peer with incomplete data is at the beginning of the log.
    pub fn mark(&self) -> Mark {
        match self.stage() {
            StateStage::Normal | StateStage::Merging => Mark {
                index: self.index,
                term: self.term,
                conf_state: self.region.as_ref().map(conf_state).unwrap_or_default(),
            },
            StateStage::Empty | StateStage::Applying | StateStage::Dying | StateStage::Tombstone => {
                Mark::default()
            }
        }
    }

    pub fn put(&self, batch: &mut Batch) {
        let id = RegionId(self.region.as_ref().map_or(0, |region| region.id));
        batch.put(keys::state_key(id), self.encode_to_vec().into());
    }
}

#[derive(Clone)]
pub struct RegionStates {
    engine: Arc<dyn Engine>,
}

impl RegionStates {
    pub fn new(engine: Arc<dyn Engine>) -> Self {
        Self { engine }
    }

    /// The record of a Region, if it was ever here.
    pub fn get(&self, region: RegionId) -> io::Result<Option<RegionState>> {
        let Some(value) = self.engine.get(&keys::state_key(region))? else { return Ok(None) };
        decode(&keys::state_key(region), &value).map(Some)
    }

    /// All records, in the order of their Region IDs. If one cannot be read, the call fails. It is then
    /// unknown which keys that peer holds, and they could be given to another one.
    pub fn all(&self) -> io::Result<Vec<RegionState>> {
        let (start, end) = keys::state_bounds();
        let mut states = Vec::new();
        self.engine.scan(&start, &end, Order::Ascending, &mut |key, value| {
            states.push(decode(key, value));
            ControlFlow::Continue(())
        })?;
        states.into_iter().collect()
    }

    /// Writes one record and waits until it is durable.
    pub fn put_synced(&self, state: &RegionState) -> io::Result<()> {
        let mut batch = Batch::default();
        state.put(&mut batch);
        self.engine.write(batch)?;
        self.engine.sync()
    }
}

fn decode(key: &[u8], value: &[u8]) -> io::Result<RegionState> {
    let broken = |why: String| {
        let text = format!("the record of a region (key {}) cannot be read: {why}", hex::encode_upper(key));
        io::Error::new(io::ErrorKind::InvalidData, text)
    };
    let state = RegionState::decode(value).map_err(|error| broken(error.to_string()))?;
    // `RegionState::stage` would read an unknown stage as `Normal`, which means a peer with data.
    match StateStage::try_from(state.stage) {
        Ok(_) if state.region.is_some() => Ok(state),
        Ok(_) => Err(broken("it names no region".into())),
        Err(unknown) => Err(broken(unknown.to_string())),
    }
}

pub fn conf_state(region: &Region) -> ConfState {
    let mut state = ConfState::default();
    let joint = is_joint(region);
    for peer in &region.peers {
        match peer.role() {
            PeerRole::Voter => {
                state.voters.push(peer.id);
                if joint {
                    state.voters_outgoing.push(peer.id);
                }
            }
            PeerRole::Learner => state.learners.push(peer.id),
            PeerRole::IncomingVoter => state.voters.push(peer.id),
            PeerRole::DemotingVoter => {
                state.voters_outgoing.push(peer.id);
                state.learners_next.push(peer.id);
            }
        }
    }
    state
}

/// Whether the Region is between entering and leaving a joint change.
pub fn is_joint(region: &Region) -> bool {
    region.peers.iter().any(|peer| match peer.role() {
        PeerRole::IncomingVoter | PeerRole::DemotingVoter => true,
        PeerRole::Voter | PeerRole::Learner => false,
    })
}

/// Whether two memberships are equal, apart from the order.
pub fn same_conf_state(a: &ConfState, b: &ConfState) -> bool {
    let sorted = |ids: &Vec<u64>| {
        let mut ids = ids.clone();
        ids.sort_unstable();
        ids
    };
    sorted(&a.voters) == sorted(&b.voters)
        && sorted(&a.learners) == sorted(&b.learners)
        && sorted(&a.voters_outgoing) == sorted(&b.voters_outgoing)
        && sorted(&a.learners_next) == sorted(&b.learners_next)
}

impl RegionState {
    pub fn peer(&self) -> PeerId {
        PeerId(self.peer_id)
    }
}

#[cfg(test)]
mod tests {
    use proto::metapb::{Peer, RegionEpoch};

    use super::*;
    use crate::engine::MapEngine;

    fn state(id: u64, stage: StateStage) -> RegionState {
        let peers = vec![Peer { id: id + 1, store_id: 1, ..Peer::default() }];
        let region_epoch = Some(RegionEpoch { conf_ver: 1, version: 1 });
        let region = Region { id, region_epoch, peers, ..Region::default() };
        let (region, stage) = (Some(region), stage.into());
        RegionState { region, stage, peer_id: id + 1, index: 9, term: 3, ..RegionState::default() }
    }

    #[test]
    fn records_are_found_again() {
        let dir = tempfile::tempdir().unwrap();
        let states = RegionStates::new(Arc::new(MapEngine::open(dir.path()).unwrap()));
        states.put_synced(&state(300, StateStage::Normal)).unwrap();
        states.put_synced(&state(2, StateStage::Tombstone)).unwrap();
        assert_eq!(states.get(RegionId(300)).unwrap(), Some(state(300, StateStage::Normal)));
        assert_eq!(states.get(RegionId(301)).unwrap(), None);
        let ids: Vec<u64> = states.all().unwrap().iter().map(|s| s.peer_id).collect();
        assert_eq!(ids, [3, 301]);
    }

    /// The record as a store of the first version wrote it. It must be readable as long as such stores exist.
    #[test]
    fn bytes_of_the_first_version_are_read() {
        let written = hex::decode("0A0E08022204080110012A0408031001180320092803").unwrap();
        assert_eq!(RegionState::decode(written.as_slice()).unwrap(), state(2, StateStage::Normal));
        assert_eq!(state(2, StateStage::Normal).encode_to_vec(), written);
    }

    #[test]
    fn a_record_of_an_unknown_stage_is_no_peer_with_data() {
        let dir = tempfile::tempdir().unwrap();
        let states = RegionStates::new(Arc::new(MapEngine::open(dir.path()).unwrap()));
        states.put_synced(&RegionState { stage: 9, ..state(300, StateStage::Normal) }).unwrap();
        assert!(states.get(RegionId(300)).is_err());
        let text = states.all().unwrap_err().to_string();
        assert!(text.contains("72000000000000012C"), "it names the record: {text}");
    }

    #[test]
    fn only_a_whole_peer_has_a_mark() {
        let mark = state(2, StateStage::Normal).mark();
        assert_eq!((mark.index, mark.term, mark.conf_state.voters), (9, 3, vec![3]));
        for stage in [StateStage::Empty, StateStage::Applying, StateStage::Dying, StateStage::Tombstone] {
            assert_eq!(state(2, stage).mark(), Mark::default());
        }
    }
}
