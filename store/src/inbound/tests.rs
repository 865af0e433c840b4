use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use proto::eraftpb::{Message, Snapshot, SnapshotMetadata};
use proto::metapb::{PeerRole::Voter, RegionEpoch};
use proto::raftcore::SnapshotDescriptor;
use raft_core::{Mark, Runtime, RuntimeConfig, StateMachine};

use super::*;
use crate::Tuning;
use crate::engine::{Batch, MapEngine};
use crate::fake_pd::Mute;
use crate::keys::data_key;
use crate::lifecycle::{self, create};
use crate::region::{RegionMachine, RegionState, StateStage};

fn core() -> (tempfile::TempDir, Arc<StoreCore>) {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MapEngine::open(dir.path()).unwrap());
    (dir, StoreCore::new(7, StoreId(1), engine, Tuning::default()))
}

/// Region 2 with these (peer, store) pairs.
fn region(conf_ver: u64, peers: &[(u64, u64)]) -> Region {
    crate::region::example(2, ["", ""], (conf_ver, 1), peers.iter().map(|&(id, store)| (id, store, Voter)))
}

fn with_range(version: u64, start: &'static str, end: &'static str) -> Region {
    let region_epoch = Some(RegionEpoch { conf_ver: 3, version });
    Region { start_key: start.into(), end_key: end.into(), region_epoch, ..region(3, &[(3, 1)]) }
}

fn context(to_store: u64, region: Region) -> EnvelopeContext {
    EnvelopeContext { from_store: 8, to_store, region: Some(region), removed: false, merges: true }
}

#[test]
fn a_store_that_took_over_an_address_creates_nothing() {
    let (_dir, core) = core();
    let sent = context(99, region(3, &[(3, 99), (4, 8)]));
    let decision = judge(&core, None, &sent, MessageType::MsgAppend, PeerId(4), PeerId(3));
    assert_eq!(decision, MessageDecision::Drop("it is for a store that had this address before"));
    // This is so even if the Region has that peer on this store.
    let sent = context(99, region(3, &[(3, 1), (4, 8)]));
    let decision = judge(&core, None, &sent, MessageType::MsgAppend, PeerId(4), PeerId(3));
    assert_eq!(decision, MessageDecision::Drop("it is for a store that had this address before"));
}

#[test]
fn a_leader_creates_a_peer_that_its_region_names_here() {
    let (_dir, core) = core();
    let sent = context(1, region(3, &[(3, 1), (4, 8)]));
    assert_eq!(
        judge(&core, None, &sent, MessageType::MsgHeartbeat, PeerId(4), PeerId(3)),
        MessageDecision::Create
    );
    let elsewhere = judge(&core, None, &sent, MessageType::MsgHeartbeat, PeerId(4), PeerId(5));
    assert!(matches!(elsewhere, MessageDecision::Drop(_)), "{elsewhere:?}");
    let response = judge(&core, None, &sent, MessageType::MsgAppendResponse, PeerId(4), PeerId(3));
    assert!(matches!(response, MessageDecision::Drop(_)), "{response:?}");
}

#[test]
fn a_younger_peer_replaces_an_older_one_only_with_proof() {
    let (_dir, core) = core();
    let here = Peer::new(PeerId(3), region(3, &[(3, 1), (4, 8)]), Stage::Normal);
    let judge = |region, to| {
        let sent = context(1, region);
        judge(&core, Some(&here), &sent, MessageType::MsgAppend, PeerId(4), PeerId(to))
    };
    assert_eq!(judge(region(3, &[(3, 1), (4, 8)]), 3), MessageDecision::Step);
    assert_eq!(judge(region(5, &[(4, 8), (9, 1)]), 9), MessageDecision::Replaced);
    assert!(matches!(judge(region(3, &[(4, 8), (9, 1)]), 9), MessageDecision::Drop(_)), "no later epoch");
    assert!(
        matches!(judge(region(5, &[(3, 1), (9, 1)]), 9), MessageDecision::Drop(_)),
        "the old one is still named"
    );
    assert!(
        matches!(judge(region(2, &[(2, 1), (4, 8)]), 2), MessageDecision::Drop(_)),
        "an earlier peer stays dead"
    );
}

#[test]
fn a_removed_candidate_is_notified_and_a_lagging_voter_is_not() {
    let (_dir, core) = core();
    let here = Peer::new(PeerId(3), region(5, &[(3, 1), (4, 8)]), Stage::Normal);
    let judge = |conf_ver, from| {
        let sent = context(1, region(conf_ver, &[(3, 1), (4, 8), (6, 9)]));
        judge(&core, Some(&here), &sent, MessageType::MsgRequestPreVote, PeerId(from), PeerId(3))
    };
    assert_eq!(judge(4, 6), MessageDecision::TellRemoved);
    assert_eq!(judge(4, 4), MessageDecision::Step, "a member");
    assert_eq!(judge(6, 6), MessageDecision::Step, "added later than what is applied here");
}

#[test]
fn a_snapshot_over_another_peers_range_is_refused() {
    let (_dir, core) = core();
    let neighbour = Region { id: 9, start_key: "m".into(), ..region(1, &[(10, 1)]) };
    core.regions.insert(Peer::new(PeerId(10), neighbour, Stage::Normal)).unwrap();
    let declared = Region { start_key: "c".into(), end_key: "m".into(), ..region(3, &[(3, 1)]) };
    let here = Peer::new(PeerId(3), declared, Stage::Empty);
    core.regions.insert(here.clone()).unwrap();
    let hold = |start, end| hold_range(&core, &here, &with_range(1, start, end));
    assert!(hold("c", "").is_err(), "from before a split whose other part is here");
    assert_eq!(here.range(), KeyRange::new("c", "m"));
    // The range on the left is free. The peer takes it, and its record says so before Raft receives the
    // snapshot.
    hold("b", "k").unwrap();
    let written = core.states.get(RegionId(2)).unwrap().unwrap();
    assert_eq!((written.stage(), written.peer()), (StateStage::Empty, PeerId(3)));
    let record = KeyRange::of(&written.region.unwrap());
    assert_eq!((record, here.range()), (KeyRange::new("b", "m"), KeyRange::new("b", "m")));
    assert_eq!(core.regions.held(RegionId(2)), Some(KeyRange::new("b", "m")));
}

#[test]
fn a_peer_with_data_takes_no_snapshot_from_before_a_split_and_a_removed_one_takes_none() {
    let (_dir, core) = core();
    let here = Peer::new(PeerId(3), Region { end_key: "m".into(), ..region(3, &[(3, 1)]) }, Stage::Normal);
    core.regions.insert(here.clone()).unwrap();
    assert!(hold_range(&core, &here, &with_range(1, "", "m")).is_ok());
    assert!(hold_range(&core, &here, &with_range(1, "", "z")).is_err());
    assert_eq!(core.regions.held(RegionId(2)), Some(KeyRange::new("", "m")));
    let mut stage = here.stage();
    here.set_stage(&mut stage, Stage::Dying);
    drop(stage);
    assert!(hold_range(&core, &here, &with_range(1, "", "m")).is_err());
}

#[test]
fn a_snapshot_from_after_a_merge_leaves_the_merged_peer_to_a_target_with_data() {
    let (_dir, core) = core();
    let here = Peer::new(PeerId(3), with_range(1, "", "m"), Stage::Normal);
    core.regions.insert(here.clone()).unwrap();
    let source = Region { id: 9, ..with_range(2, "m", "z") };
    let merging = Peer::new(PeerId(10), source.clone(), Stage::Merging);
    core.regions.insert(merging.clone()).unwrap();
    assert!(hold_range(&core, &here, &with_range(3, "", "z")).is_err());
    let (stage, target) = (StateStage::Merging.into(), Some(here.region().as_ref().clone()));
    let state = RegionState { region: Some(source), stage, peer_id: 10, target, ..RegionState::default() };
    core.states.put_synced(&state).unwrap();
    assert!(hold_range(&core, &here, &with_range(3, "", "z")).is_ok());
    assert!(!merging.is_marked_for_removal(), "the merge may still come by the log");
    assert_eq!(core.regions.held(RegionId(9)), Some(KeyRange::new("m", "z")));

    // A new peer never gets that part of the log.
    core.regions.detach(RegionId(2)).unwrap();
    core.regions.release(RegionId(2));
    let new = Peer::new(PeerId(4), with_range(1, "", "m"), Stage::Empty);
    core.regions.insert(new.clone()).unwrap();
    assert!(hold_range(&core, &new, &with_range(3, "", "z")).is_err());
    assert!(merging.is_marked_for_removal());
    core.regions.detach(RegionId(9)).unwrap();
    core.regions.release(RegionId(9));
    assert!(hold_range(&core, &new, &with_range(3, "", "z")).is_ok());
    assert_eq!(core.regions.held(RegionId(2)), Some(KeyRange::new("", "z")));
}

/// Events on a store that gets a new peer of Region 2 `[a, z)`. Region 2 then splits: it keeps `[m, z)`, and
/// Region 9 gets `[a, m)`.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    /// The leaders of both Regions send heartbeats to their peers here, as they do all the time.
    Heartbeats,
    /// A snapshot was received. Raft accepts it, unless it was refused before or is not new.
    Arrives(Snap),
    /// The apply thread installs the next snapshot that Raft has accepted for this Region.
    Installs(u64),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Snap {
    /// Region 2 before the split.
    Whole,
    /// Region 2 after the split.
    Rest,
    /// Region 9.
    Child,
}

impl Snap {
    fn region(self) -> Region {
        let (id, start, end, version, peers) = match self {
            Snap::Whole => (2, "a", "z", 1, [(3, 1), (4, 8)]),
            Snap::Rest => (2, "m", "z", 2, [(3, 1), (4, 8)]),
            Snap::Child => (9, "a", "m", 2, [(10, 1), (11, 8)]),
        };
        let region_epoch = Some(RegionEpoch { conf_ver: 3, version });
        Region { id, start_key: start.into(), end_key: end.into(), region_epoch, ..region(3, &peers) }
    }

    /// The snapshot as another store creates it.
    fn made(self) -> (Mark, Vec<u8>) {
        let (index, keys) = match self {
            Snap::Whole => (10, ["b", "n"]),
            Snap::Rest => (20, ["n", "o"]),
            Snap::Child => (5, ["b", "c"]),
        };
        let (_dir, core) = core();
        let mut batch = Batch::default();
        for key in keys {
            batch.put(data_key(key.as_bytes()), Bytes::from_static(b"v"));
        }
        core.engine.write(batch).unwrap();
        let region = Some(self.region());
        let stage = StateStage::Normal.into();
        let state = RegionState { region, stage, peer_id: 4, index, term: 2, ..RegionState::default() };
        let peer = Peer::new(PeerId(4), self.region(), Stage::Normal);
        let writer = RegionMachine::new(core, peer, state).snapshot().unwrap();
        let mut file = Vec::new();
        (writer(&mut file).unwrap(), file)
    }
}

/// A store without its Raft runtime, and the snapshots that Raft has accepted but not installed.
struct Receiver {
    _dir: tempfile::TempDir,
    core: Arc<StoreCore>,
    machines: HashMap<u64, RegionMachine>,
    accepted: HashMap<u64, VecDeque<(Mark, Vec<u8>)>>,
    made: [(Mark, Vec<u8>); 3],
}

impl Receiver {
    fn new(made: [(Mark, Vec<u8>); 3]) -> Self {
        let (dir, core) = core();
        Self { _dir: dir, core, machines: HashMap::new(), accepted: HashMap::new(), made }
    }

    async fn see(&mut self, event: Event) {
        match event {
            Event::Heartbeats => {
                for region in [Snap::Whole.region(), Snap::Child.region()] {
                    if self.core.regions.get(RegionId(region.id)).is_none() {
                        let (id, peer) = (region.id, PeerId(region.peers[0].id));
                        create(&self.core, Creation { region, peer, message: Box::default() }).await.unwrap();
                        self.begin(id);
                    }
                }
            }
            Event::Arrives(snap) => {
                let region = snap.region();
                let Some(peer) = self.core.regions.get(RegionId(region.id)) else { return };
                let (mark, file) = self.made[snap as usize].clone();
                let queue = self.accepted.entry(region.id).or_default();
                let newest = queue.back().map_or(self.machines[&region.id].mark().index, |last| last.0.index);
                if hold_range(&self.core, &peer, &region).is_ok() && mark.index > newest {
                    queue.push_back((mark, file));
                }
            }
            Event::Installs(id) => {
                if let Some((mark, file)) = self.accepted.get_mut(&id).and_then(VecDeque::pop_front) {
                    self.machines.get_mut(&id).unwrap().install(mark, &mut file.as_slice()).unwrap();
                }
            }
        }
        for state in self.core.states.all().unwrap() {
            let region = state.region.unwrap();
            let held = self.core.regions.held(RegionId(region.id)).unwrap();
            assert!(held.covers(&KeyRange::of(&region)), "{event:?}: a record names more than {held}");
        }
    }

    fn begin(&mut self, id: u64) {
        let Some(peer) = self.core.regions.get(RegionId(id)) else { return };
        let state = self.core.states.get(RegionId(id)).unwrap().unwrap();
        self.machines.insert(id, RegionMachine::new(self.core.clone(), peer, state));
    }

    async fn restart(&mut self) {
        self.machines.clear();
        self.core = StoreCore::new(7, StoreId(1), self.core.engine.clone(), Tuning::default());
        lifecycle::restart(&self.core).await.unwrap();
        for id in [2, 9] {
            self.begin(id);
            if let Some(queue) = self.accepted.get_mut(&id) {
                // The log begins after the last accepted snapshot, so only that one is left.
                queue.drain(..queue.len().saturating_sub(1));
            }
        }
    }

    fn check(&self, story: &str) {
        for (key, region) in [("b", 9), ("c", 9), ("n", 2), ("o", 2)] {
            let there = self.core.engine.get(&data_key(key.as_bytes())).unwrap();
            assert!(there.is_some(), "{key} is gone: {story}");
            let holder = self.core.regions.holding(key.as_bytes()).unwrap();
            assert_eq!(
                (holder.region_id(), holder.stage_now()),
                (RegionId(region), Stage::Normal),
                "{story}"
            );
        }
    }
}

#[tokio::test]
async fn two_snapshots_for_one_new_peer_leave_the_data_of_its_neighbour() {
    use Event::{Arrives, Heartbeats, Installs};
    let made = [Snap::Whole, Snap::Rest, Snap::Child].map(Snap::made);
    let in_order = [Arrives(Snap::Whole), Arrives(Snap::Rest)];
    for snapshots in [in_order, [in_order[1], in_order[0]]] {
        let mut story = vec![Heartbeats];
        story.extend(snapshots);
        story.extend([Heartbeats, Installs(2), Heartbeats, Arrives(Snap::Child), Installs(9), Installs(2)]);
        // Snapshots that are still missing are sent again.
        story.extend([Arrives(Snap::Rest), Installs(2), Heartbeats, Arrives(Snap::Child), Installs(9)]);
        for restart in 0..=story.len() {
            let mut store = Receiver::new(made.clone());
            for (at, event) in story.iter().enumerate() {
                if at == restart {
                    store.restart().await;
                }
                store.see(*event).await;
            }
            store.check(&format!("{snapshots:?}, restart before event {restart}"));
        }
    }
}

fn crc32(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ (0xEDB8_8320 & (crc & 1).wrapping_neg());
    !bytes.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

/// A snapshot as the transport delivers it.
fn received(inbound_filter: &InboundFilter, snap: Snap) -> (Envelope, PathBuf) {
    let (mark, content) = snap.made();
    let file = inbound_filter.snapshot_dir().join(format!("{snap:?}"));
    std::fs::write(&file, &content).unwrap();
    let descriptor = SnapshotDescriptor { bytes: content.len() as u64, crc32: crc32(&content) };
    let metadata = SnapshotMetadata { conf_state: Some(mark.conf_state), index: mark.index, term: mark.term };
    let message = Message {
        msg_type: MessageType::MsgSnapshot.into(),
        from: 4,
        to: 3,
        term: 5,
        snapshot: Some(Snapshot { data: descriptor.encode_to_vec().into(), metadata: Some(metadata) }),
        ..Message::default()
    };
    let context = context(1, snap.region()).encode_to_vec().into();
    (Envelope { group_id: 2, message: Some(message), context, ..Envelope::default() }, file)
}

/// Starts the Raft runtime of a store. The filter creates no peers.
fn start_runtime(dir: &tempfile::TempDir, core: &Arc<StoreCore>) -> (Runtime, InboundFilter) {
    let config = RuntimeConfig::store(dir.path().join("raft"), "t".to_owned());
    let runtime = Runtime::start(config, Arc::new(Mute), Box::new(|_| {})).unwrap();
    core.attach(runtime.handle().clone(), []);
    let (creations, _) = mpsc::channel(1);
    let inbound_filter =
        InboundFilter::new(core.clone(), runtime.handle().clone(), Arc::new(Mute), creations);
    (runtime, inbound_filter)
}

#[test]
fn a_merge_waits_for_a_store_that_went_back_to_a_version_without_merges() {
    let (dir, core) = core();
    let (runtime, inbound_filter) = start_runtime(&dir, &core);
    let shared = region(3, &[(3, 1), (4, 8)]);
    let peer = Peer::new(PeerId(3), shared.clone(), Stage::Normal);
    core.regions.insert(peer.clone()).unwrap();
    let receive = |merges: bool| {
        let msg_type = MessageType::MsgHeartbeatResponse.into();
        let message = Some(Message { msg_type, from: 4, to: 3, term: 5, ..Message::default() });
        let sent = EnvelopeContext { merges, ..context(1, shared.clone()) };
        let context = sent.encode_to_vec().into();
        inbound_filter.envelope(Envelope { group_id: 2, message, context, ..Envelope::default() });
    };
    receive(true);
    assert!(peer.is_applied_everywhere());
    receive(false);
    assert!(!peer.is_applied_everywhere());
    drop(runtime);
}

#[tokio::test]
async fn a_refused_snapshot_does_not_reach_raft_and_the_next_one_is_installed() {
    let (dir, core) = core();
    let (runtime, inbound_filter) = start_runtime(&dir, &core);
    core.regions.insert(Peer::new(PeerId(10), Snap::Child.region(), Stage::Normal)).unwrap();
    let creation = Creation { region: Snap::Rest.region(), peer: PeerId(3), message: Box::default() };
    create(&core, creation).await.unwrap();

    let (envelope, file) = received(&inbound_filter, Snap::Whole);
    inbound_filter.take_snapshot(envelope, file.clone());
    assert!(!file.exists(), "it has keys of region 9");
    let (envelope, file) = received(&inbound_filter, Snap::Rest);
    inbound_filter.take_snapshot(envelope, file);
    let mut status = runtime.handle().status(2).unwrap();
    status.wait_for(|status| status.applied == 20).await.unwrap();
    let peer = core.regions.get(RegionId(2)).unwrap();
    assert_eq!((peer.stage_now(), peer.range()), (Stage::Normal, KeyRange::new("m", "z")));
    tokio::task::spawn_blocking(move || drop(runtime)).await.unwrap();
}
