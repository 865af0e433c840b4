use std::ops::ControlFlow;

use bytes::Bytes;
use proto::eraftpb::MessageType;
use proto::metapb::{self, RegionEpoch};
use raft_core::{Runtime, RuntimeConfig};

use super::*;
use crate::Tuning;
use crate::engine::{Batch, MapEngine, Order};
use crate::fake_pd::FakePd;

fn core(dir: &tempfile::TempDir) -> Arc<StoreCore> {
    let engine = Arc::new(MapEngine::open(dir.path()).unwrap());
    StoreCore::new(7, StoreId(1), engine, Tuning::default())
}

fn region(id: u64, start: &'static str, end: &'static str, peer: u64) -> Region {
    crate::region::example(id, [start, end], (3, 1), [(peer, 1, metapb::PeerRole::Voter)])
}

fn put(core: &StoreCore, keys: &[&str]) {
    let mut batch = Batch::default();
    for key in keys {
        batch.put(crate::keys::data_key(key.as_bytes()), Bytes::from_static(b"v"));
    }
    core.engine.write(batch).unwrap();
}

fn data(core: &StoreCore) -> Vec<String> {
    let (start, end) = crate::keys::data_bounds(&KeyRange::default());
    let mut keys = Vec::new();
    let mut visit = |key: &[u8], _: &[u8]| {
        keys.push(String::from_utf8_lossy(crate::keys::user_key(key)).into_owned());
        ControlFlow::Continue(())
    };
    core.engine.scan(&start, &end, Order::Ascending, &mut visit).unwrap();
    keys
}

/// The record of a peer with data.
fn record(region: Region, peer: u64) -> RegionState {
    let (region, stage) = (Some(region), StateStage::Normal.into());
    RegionState { region, stage, peer_id: peer, index: 9, term: 2, ..RegionState::default() }
}

fn living(core: &StoreCore, region: Region, peer: u64) {
    core.states.put_synced(&record(region.clone(), peer)).unwrap();
    core.regions.insert(Peer::new(PeerId(peer), region, Stage::Normal)).unwrap();
}

/// Tries to create a new peer.
fn ask(
    core: &StoreCore,
    id: u64,
    start: &'static str,
    end: &'static str,
    peer: u64,
) -> Result<(Arc<Peer>, RegionState), Refusal> {
    reserve(core, region(id, start, end, peer), PeerId(peer)).unwrap()
}

/// A transport that puts all sent messages into a channel.
struct Outbox(std::sync::mpsc::Sender<Envelope>);

impl raft_core::Transport for Outbox {
    fn send(&self, envelope: Envelope) {
        let _ = self.0.send(envelope);
    }

    fn send_snapshot(&self, _: Envelope, _: std::path::PathBuf) {}
}

fn runtime(dir: &tempfile::TempDir, core: &StoreCore) -> (Runtime, std::sync::mpsc::Receiver<Envelope>) {
    let (sender, sent) = std::sync::mpsc::channel();
    let config = RuntimeConfig::store(dir.path().join("raft"), "t".to_owned());
    let runtime = Runtime::start(config, Arc::new(Outbox(sender)), Box::new(|_| {})).unwrap();
    core.attach(runtime.handle().clone(), runtime.groups_on_disk());
    (runtime, sent)
}

/// Creates peer 3 of Region 2 by an append from the leader, peer 4. Returns its response.
async fn create_by_message(
    core: &Arc<StoreCore>,
    sent: std::sync::mpsc::Receiver<Envelope>,
) -> proto::eraftpb::Message {
    let mut shared = region(2, "b", "m", 3);
    shared.peers.push(metapb::Peer { id: 4, store_id: 8, ..metapb::Peer::default() });
    let append = proto::eraftpb::Message {
        msg_type: MessageType::MsgAppend.into(),
        from: 4,
        to: 3,
        term: 5,
        log_term: 5,
        index: 9,
        ..Default::default()
    };
    let message = Box::new(Envelope { group_id: 2, message: Some(append), ..Envelope::default() });
    create(core, Creation { region: shared, peer: PeerId(3), message }).await.unwrap();
    let response = tokio::task::spawn_blocking(move || sent.recv_timeout(Duration::from_secs(60)));
    response.await.unwrap().unwrap().message.unwrap()
}

#[tokio::test]
async fn a_new_peer_responds_to_the_message_that_created_it() {
    let dir = tempfile::tempdir().unwrap();
    let core = core(&dir);
    let (runtime, sent) = runtime(&dir, &core);
    let response = create_by_message(&core, sent).await;
    assert_eq!(
        (response.msg_type(), response.to, response.reject),
        (MessageType::MsgAppendResponse, 4, true)
    );
    tokio::task::spawn_blocking(move || drop(runtime)).await.unwrap();
}

#[tokio::test]
async fn pd_is_asked_about_a_peer_that_a_late_message_created() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MapEngine::open(dir.path()).unwrap());
    let tuning = Tuning { stale_peer: Duration::ZERO, ..Tuning::default() };
    let core = StoreCore::new(7, StoreId(1), engine, tuning);
    let (runtime, sent) = runtime(&dir, &core);
    create_by_message(&core, sent).await;
    let mut since = HashMap::new();
    let found = async {
        while find_leaderless(&core, &mut since) != [RegionId(2)] {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), found)
        .await
        .expect("the leader is silent, but still known");
    tokio::task::spawn_blocking(move || drop(runtime)).await.unwrap();
}

#[tokio::test]
async fn a_removed_peer_takes_its_data_and_only_a_younger_one_comes_back() {
    let dir = tempfile::tempdir().unwrap();
    let core = core(&dir);
    living(&core, region(2, "b", "m", 3), 3);
    put(&core, &["a", "b", "c", "lzz", "m"]);
    destroy(&core, RegionId(2)).await.unwrap();
    assert_eq!(data(&core), ["a", "m"], "its own range, nothing else");
    let state = core.states.get(RegionId(2)).unwrap().unwrap();
    assert_eq!((state.stage(), state.peer()), (StateStage::Tombstone, PeerId(3)));
    for dead in [2, 3] {
        let refused = ask(&core, 2, "b", "m", dead);
        assert_eq!(refused.err(), Some(Refusal::Tombstone(PeerId(3))));
    }
    let (peer, state) = ask(&core, 2, "b", "m", 4).unwrap();
    assert_eq!((peer.id(), state.stage()), (PeerId(4), StateStage::Empty));
}

#[tokio::test]
async fn no_peer_is_created_over_a_range_that_is_still_being_removed() {
    let dir = tempfile::tempdir().unwrap();
    let core = core(&dir);
    living(&core, region(2, "b", "m", 3), 3);
    put(&core, &["c"]);
    let (state, had_data) = condemn(&core, RegionId(2)).unwrap().unwrap();
    for refused in [ask(&core, 2, "b", "m", 9), ask(&core, 20, "c", "d", 21)] {
        assert_eq!(refused.err(), Some(Refusal::Held(RegionId(2))));
    }
    finish_removal(&core, state, had_data).await.unwrap();
    assert!(ask(&core, 20, "c", "d", 21).is_ok());
    assert!(data(&core).is_empty());
}

#[tokio::test]
async fn a_crash_after_the_tombstone_is_finished_at_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    {
        let core = core(&dir);
        living(&core, region(2, "b", "m", 3), 3);
        living(&core, region(5, "m", "", 6), 6);
        put(&core, &["c", "n"]);
        condemn(&core, RegionId(2)).unwrap().unwrap();
    }
    let core = core(&dir);
    restart(&core).await.unwrap();
    assert_eq!(data(&core), ["n"]);
    assert!(core.regions.get(RegionId(2)).is_none() && core.regions.get(RegionId(5)).is_some());
    assert_eq!(core.states.get(RegionId(2)).unwrap().unwrap().stage(), StateStage::Tombstone);
}

#[tokio::test]
async fn an_empty_peer_that_finds_its_range_taken_does_not_stop_the_store() {
    let dir = tempfile::tempdir().unwrap();
    {
        let core = core(&dir);
        ask(&core, 2, "b", "z", 3).unwrap();
        core.regions.release(RegionId(2));
        living(&core, region(5, "m", "z", 6), 6);
    }
    let core = core(&dir);
    restart(&core).await.unwrap();
    assert!(core.regions.get(RegionId(5)).is_some() && core.regions.get(RegionId(2)).is_none());
}

#[tokio::test]
async fn a_region_that_cannot_start_keeps_no_other_from_starting() {
    let dir = tempfile::tempdir().unwrap();
    let core = core(&dir);
    // Region 2 has applied entry 9 of a log that is gone. Region 5 was just split off.
    living(&core, region(2, "b", "m", 3), 3);
    core.states.put_synced(&crate::region::new_region_state(region(5, "m", "z", 6), PeerId(6))).unwrap();
    put(&core, &["c", "n"]);
    let core = StoreCore::new(7, StoreId(1), core.engine.clone(), Tuning::default());
    let (runtime, _sent) = runtime(&dir, &core);
    restart(&core).await.unwrap();
    assert!(runtime.handle().status(5).is_some() && runtime.handle().status(2).is_none());
    assert_eq!(data(&core), ["c", "n"]);
    let refused = ask(&core, 20, "c", "d", 21);
    assert_eq!(refused.err(), Some(Refusal::Held(RegionId(2))), "its data stays its own");
    // PD has replaced the peer of Region 2.
    core.mark_for_removal(&core.regions.get(RegionId(2)).unwrap());
    remove_marked(&core).await;
    assert_eq!(data(&core), ["n"]);
    assert!(ask(&core, 20, "c", "d", 21).is_ok());
    tokio::task::spawn_blocking(move || drop(runtime)).await.unwrap();
}

/// Earlier versions could write such records when two snapshots for one new peer were in transit.
#[tokio::test]
async fn of_two_records_with_one_key_the_later_region_keeps_its_data() {
    for stage in [StateStage::Normal, StateStage::Dying] {
        let dir = tempfile::tempdir().unwrap();
        let core = core(&dir);
        let older = RegionState { stage: stage.into(), ..record(region(2, "b", "z", 3), 3) };
        let mut later = region(5, "b", "m", 6);
        later.region_epoch = Some(RegionEpoch { conf_ver: 3, version: 2 });
        core.states.put_synced(&older).unwrap();
        core.states.put_synced(&record(later, 6)).unwrap();
        put(&core, &["c", "n"]);
        let restarted = || StoreCore::new(7, StoreId(1), core.engine.clone(), Tuning::default());
        let core = restarted();
        restart(&core).await.unwrap();
        assert_eq!(core.regions.holding(b"c").unwrap().region_id(), RegionId(5));
        if let Some(older) = core.regions.get(RegionId(2)) {
            assert_eq!(older.generation(), None, "its data is not whole");
            let mark = core.states.get(RegionId(2)).unwrap().unwrap().mark();
            assert_eq!(mark.index, 0, "nor is it after the next start");
            core.mark_for_removal(&older);
            remove_marked(&core).await;
        }
        assert_eq!(core.states.get(RegionId(2)).unwrap().unwrap().stage(), StateStage::Tombstone);
        assert!(data(&core).contains(&"c".to_owned()), "{stage:?}");
    }
}

#[tokio::test]
async fn a_mark_for_a_removed_peer_spares_its_successor() {
    let dir = tempfile::tempdir().unwrap();
    let core = core(&dir);
    living(&core, region(2, "b", "m", 3), 3);
    // PD is asked about peer 3. Before it responds, peer 3 is removed and peer 9 takes its place.
    let asked_about = core.regions.get(RegionId(2)).unwrap();
    core.mark_for_removal(&asked_about);
    remove_marked(&core).await;
    ask(&core, 2, "b", "m", 9).unwrap();
    core.mark_for_removal(&asked_about);
    remove_marked(&core).await;
    assert_eq!(core.regions.get(RegionId(2)).map(|peer| peer.id()), Some(PeerId(9)));
}

#[test]
fn a_message_does_not_replace_the_record_of_a_peer_with_data() {
    let dir = tempfile::tempdir().unwrap();
    let core = core(&dir);
    for stage in [StateStage::Normal, StateStage::Applying] {
        let state = RegionState { stage: stage.into(), ..record(region(2, "b", "m", 3), 3) };
        core.states.put_synced(&state).unwrap();
        for peer in [3, 9] {
            assert_eq!(ask(&core, 2, "b", "m", peer).err(), Some(Refusal::Held(RegionId(2))));
        }
        assert_eq!(core.states.get(RegionId(2)).unwrap(), Some(state));
    }
}

#[test]
fn no_peer_is_created_over_a_range_without_a_key() {
    let dir = tempfile::tempdir().unwrap();
    let core = core(&dir);
    for (start, end) in [("m", "b"), ("b", "b")] {
        assert_eq!(ask(&core, 2, start, end, 3).err(), Some(Refusal::NoKey));
    }
    assert!(core.regions.is_empty());
}

#[tokio::test]
async fn an_empty_peer_leaves_other_data_alone() {
    let dir = tempfile::tempdir().unwrap();
    let core = core(&dir);
    ask(&core, 2, "b", "m", 3).unwrap();
    put(&core, &["c"]);
    destroy(&core, RegionId(2)).await.unwrap();
    assert_eq!(data(&core), ["c"], "it never had data; what lies there is not its own to remove");
    assert_eq!(core.states.get(RegionId(2)).unwrap().unwrap().stage(), StateStage::Tombstone);
}

#[tokio::test]
async fn a_peer_that_crashed_before_it_was_removed_is_removed_then() {
    let dir = tempfile::tempdir().unwrap();
    {
        // The peer has applied its own removal, but was not removed yet.
        let core = core(&dir);
        living(&core, region(2, "b", "m", 77), 3);
    }
    let core = core(&dir);
    restart(&core).await.unwrap();
    assert_eq!(core.signals.to_remove.take(), [RegionId(2)]);
}

#[test]
fn only_a_later_epoch_proves_that_a_peer_is_gone() {
    let known = region(2, "", "", 3);
    let mut now = region(2, "", "", 9);
    assert!(!outlived(&known, PeerId(3), &now), "the same epoch");
    now.region_epoch = Some(RegionEpoch { conf_ver: 4, version: 1 });
    assert!(outlived(&known, PeerId(3), &now));
    assert!(!outlived(&known, PeerId(9), &now));
}

#[test]
fn a_region_is_merged_if_later_ones_have_all_its_keys() {
    let of = |id, start, end, version| {
        let region_epoch = Some(RegionEpoch { conf_ver: 3, version });
        Region { region_epoch, ..region(id, start, end, 3) }
    };
    let known = of(2, "c", "m", 5);
    let is_merged = |now: &[Region]| have_all_keys(&known, now);
    assert!(is_merged(&[of(9, "", "", 6)]));
    assert!(is_merged(&[of(9, "b", "f", 7), of(20, "f", "m", 7)]), "it was split since");
    assert!(!is_merged(&[]) && !is_merged(&[of(9, "d", "", 6)]) && !is_merged(&[of(9, "", "k", 6)]));
    assert!(!is_merged(&[of(9, "b", "f", 7), of(20, "g", "", 7)]), "a gap");
    assert!(!is_merged(&[of(9, "", "", 5)]), "it is from before the region");
    assert!(!is_merged(&[of(9, "c", "f", 6), of(2, "f", "m", 6)]), "it was only split");
}

#[tokio::test]
async fn peers_that_are_not_asked_about_in_one_look_are_in_the_next() {
    let dir = tempfile::tempdir().unwrap();
    let core = core(&dir);
    let all: Vec<RegionId> = (1..=MAX_ASKED as u64 + 3).map(RegionId).collect();
    for region in &all {
        // No two Regions share a key.
        let (start, end) = (format!("{:03}", region.0), format!("{:03}", region.0 + 1));
        let known =
            Region { start_key: start.into(), end_key: end.into(), ..self::region(region.0, "", "", 9) };
        core.regions.insert(Peer::new(PeerId(9), known, Stage::Empty)).unwrap();
    }
    let pd = FakePd::start().await;
    let client = pd.client().await;
    ask_pd(&core, &client, all.clone()).await;
    assert_eq!(pd.take_asked(), all[..MAX_ASKED]);
    let mut rest = core.signals.doubtful.take();
    rest.sort_unstable();
    assert_eq!(rest, all[MAX_ASKED..]);

    // After an error, all Regions stay in doubt.
    pd.refuse(true);
    ask_pd(&core, &client, rest.clone()).await;
    let mut doubtful = core.signals.doubtful.take();
    doubtful.sort_unstable();
    assert_eq!(doubtful, rest);
    pd.refuse(false);
    ask_pd(&core, &client, rest.clone()).await;
    assert_eq!(pd.take_asked(), rest);
    assert_eq!(core.signals.doubtful.take(), []);
}
