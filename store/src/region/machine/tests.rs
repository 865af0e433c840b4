use std::io::Cursor;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};

use proto::metapb::{self, PeerRole::Voter, RegionEpoch};
use raft_core::BOOTSTRAP_INDEX;

use super::*;
use crate::engine::{MapEngine, Order};
use crate::region::command::{Body, OneChange, SplitPart};
use crate::region::{inspect, to_raft};
use crate::{KeyRange, StoreId, Tuning};

struct Fixture {
    _dirs: Vec<tempfile::TempDir>,
    core: Arc<StoreCore>,
    peer: Arc<Peer>,
    machine: RegionMachine,
    index: u64,
}

fn core() -> (tempfile::TempDir, Arc<StoreCore>) {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MapEngine::open(dir.path()).unwrap());
    (dir, StoreCore::new(7, StoreId(1), engine, Tuning::default()))
}

fn region(id: u64, start: &'static str, end: &'static str) -> Region {
    crate::region::example(id, [start, end], (2, 1), [(id + 1, 1, Voter), (id + 2, 8, Voter)])
}

/// A peer of Region 2 on store 1 that holds `[b, y)`.
fn fixture() -> Fixture {
    let (dir, core) = core();
    fixture_on(vec![dir], core)
}

fn fixture_on(dirs: Vec<tempfile::TempDir>, core: Arc<StoreCore>) -> Fixture {
    let region = region(2, "b", "y");
    let state = new_region_state(region.clone(), PeerId(3));
    core.states.put_synced(&state).unwrap();
    let peer = Peer::new(PeerId(3), region, Stage::Normal);
    core.regions.insert(peer.clone()).unwrap();
    let machine = RegionMachine::new(core.clone(), peer.clone(), state);
    Fixture { _dirs: dirs, core, peer, machine, index: BOOTSTRAP_INDEX }
}

fn mutation(key: &str, value: Option<&str>) -> Mutation {
    Mutation {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: value.map(|v| Bytes::copy_from_slice(v.as_bytes())),
    }
}

fn write(version: u64, mutations: Vec<Mutation>) -> Bytes {
    let epoch = Some(RegionEpoch { conf_ver: 99, version });
    Command { body: Some(Body::Write(Write { epoch, mutations })) }.encode_to_vec().into()
}

impl Fixture {
    fn normal(&mut self, data: Bytes) -> Committed {
        self.index += 1;
        Committed::Normal { index: self.index, term: 2, data }
    }

    fn apply(&mut self, data: Vec<Bytes>) -> Vec<Option<errorpb::Error>> {
        let entries = data.into_iter().map(|data| self.normal(data)).collect();
        let decode = |outcome: Outcome| {
            (!outcome.output.is_empty()).then(|| errorpb::Error::decode(outcome.output).unwrap())
        };
        self.machine.apply(entries).unwrap().into_iter().map(decode).collect()
    }

    fn put(&mut self, key: &str, value: &str) {
        let version = epoch_of(&self.peer.region()).version;
        let failed = self.apply(vec![write(version, vec![mutation(key, Some(value))])]);
        assert_eq!(failed, [None]);
    }

    fn split(&mut self, keys: &[(&'static str, u64)]) -> Option<errorpb::Error> {
        let part = |(key, id): &(&'static str, u64)| {
            let key = Bytes::from_static(key.as_bytes());
            SplitPart { key, region_id: *id, peer_ids: vec![id + 1, id + 2] }
        };
        let split = Split { epoch: self.peer.region().region_epoch, parts: keys.iter().map(part).collect() };
        let data = Command { body: Some(Body::Split(split)) }.encode_to_vec().into();
        self.apply(vec![data]).remove(0)
    }

    fn change(&mut self, changes: &[OneChange], context: Bytes, next: &[u64]) -> Outcome {
        self.index += 1;
        let next = ConfState { voters: next.to_vec(), ..ConfState::default() };
        let change = to_raft(changes, context);
        let entry = Committed::ConfChange { index: self.index, term: 2, change, next };
        self.machine.apply(vec![entry]).unwrap().remove(0)
    }

    fn stored(&self) -> RegionState {
        self.core.states.get(RegionId(2)).unwrap().unwrap()
    }
}

fn data(core: &StoreCore) -> Vec<(String, String)> {
    let (start, end) = keys::data_bounds(&KeyRange::default());
    let mut pairs = Vec::new();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut visit = |key: &[u8], value: &[u8]| {
        pairs.push((text(keys::user_key(key)), text(value)));
        ControlFlow::Continue(())
    };
    core.engine.scan(&start, &end, Order::Ascending, &mut visit).unwrap();
    pairs
}

fn pairs(list: &[(&str, &str)]) -> Vec<(String, String)> {
    list.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn data_and_mark_move_together() {
    let mut f = fixture();
    let both = vec![mutation("c", Some("1")), mutation("d", Some("2"))];
    let failed = f.apply(vec![write(1, both), Bytes::new(), write(1, vec![mutation("d", None)])]);
    assert_eq!(failed, [None, None, None]);
    assert_eq!(data(&f.core), pairs(&[("c", "1")]));
    assert_eq!((f.stored().index, f.stored().term), (4, 2));
    assert_eq!(f.machine.mark().index, 4);
    assert_eq!(f.machine.mark().conf_state.voters, [3, 4]);
}

#[test]
fn more_keys_than_a_batch_holds_are_all_written() {
    let mut f = fixture();
    let many = |n: u64| {
        let key = |k| mutation(&format!("k{n}-{k:04}"), Some("v"));
        write(1, (0..Write::MAX_KEYS).map(key).collect())
    };
    assert_eq!(f.apply(vec![many(0), many(1), many(2)]), [None, None, None]);
    assert_eq!(data(&f.core).len(), 3 * Write::MAX_KEYS);
    assert_eq!(f.stored().index, 4);
}

#[test]
fn a_write_of_an_old_epoch_changes_nothing_and_returns_the_new_one() {
    let mut f = fixture();
    assert_eq!(f.split(&[("m", 10)]), None);
    let failed = f.apply(vec![write(1, vec![mutation("c", Some("1"))])]).remove(0).unwrap();
    let current = failed.epoch_not_match.unwrap().current_regions;
    assert_eq!(epoch_of(&current[0]).version, 2);
    assert!(data(&f.core).is_empty());
    assert_eq!(f.stored().index, f.index, "the mark moves all the same");
}

#[test]
fn a_split_moves_no_data_and_leaves_records_of_all_parts() {
    let mut f = fixture();
    f.put("c", "1");
    f.put("n", "2");
    assert_eq!(f.split(&[("f", 10), ("m", 20)]), None);
    assert_eq!(data(&f.core), pairs(&[("c", "1"), ("n", "2")]));
    for (key, region) in [(&b"c"[..], 10), (b"f", 20), (b"n", 2)] {
        assert_eq!(f.core.regions.holding(key).unwrap().region_id(), RegionId(region));
    }
    let born = f.core.states.get(RegionId(20)).unwrap().unwrap();
    assert_eq!((born.mark().index, born.peer_id), (BOOTSTRAP_INDEX, 21));
    assert_eq!(born.mark().conf_state.voters, [21, 22]);
    assert!(f.split(&[("f", 30)]).is_some(), "outside by now");
    let mut changed = f.core.signals.changed.take();
    changed.sort();
    assert_eq!(changed, [RegionId(2), RegionId(10), RegionId(20)], "PD is to hear of all");
}

#[test]
fn a_split_leaves_the_record_of_another_peer_of_its_new_region() {
    let stages = [StateStage::Normal, StateStage::Applying, StateStage::Dying, StateStage::Tombstone];
    for (stage, peer) in stages.into_iter().map(|stage| (stage, 11)).chain([(StateStage::Dying, 5)]) {
        let mut f = fixture();
        f.put("c", "1");
        let there = RegionState {
            region: Some(region(10, "b", "f")),
            stage: stage.into(),
            peer_id: peer,
            index: 50,
            term: 7,
            ..RegionState::default()
        };
        f.core.states.put_synced(&there).unwrap();
        assert_eq!(f.split(&[("m", 10)]), None);
        assert_eq!(f.core.states.get(RegionId(10)).unwrap(), Some(there));
        assert!(f.core.regions.get(RegionId(10)).is_none());
        assert_eq!(f.peer.range(), KeyRange::new("m", "y"), "the split is applied as everywhere");
    }
}

/// A peer of Region 20 on the same store that holds `[y, z)`.
fn neighbour(of: &Fixture) -> Fixture {
    let (core, region) = (of.core.clone(), region(20, "y", "z"));
    let state = new_region_state(region.clone(), PeerId(21));
    core.states.put_synced(&state).unwrap();
    let peer = Peer::new(PeerId(21), region, Stage::Normal);
    core.regions.insert(peer.clone()).unwrap();
    let machine = RegionMachine::new(core.clone(), peer.clone(), state);
    Fixture { _dirs: Vec::new(), core, peer, machine, index: BOOTSTRAP_INDEX }
}

impl Fixture {
    fn command(&mut self, body: Body) -> Option<errorpb::Error> {
        self.apply(vec![Command { body: Some(body) }.encode_to_vec().into()]).remove(0)
    }

    /// Prepares the merge of this Region into `target`. Returns the command that commits it.
    fn prepare(&mut self, target: &Fixture) -> Body {
        let (own, then) = (self.peer.region(), target.peer.region());
        let prepare = PrepareMerge { epoch: own.region_epoch, target: Some(then.as_ref().clone()) };
        assert_eq!(self.command(Body::PrepareMerge(prepare)), None);
        assert_eq!(self.peer.stage_now(), Stage::Merging);
        let source = Some(self.peer.region().as_ref().clone());
        Body::CommitMerge(CommitMerge { epoch: then.region_epoch, source })
    }
}

#[test]
fn a_merge_gives_the_data_to_the_target_and_ends_the_source() {
    let mut source = fixture();
    let mut target = neighbour(&source);
    source.put("c", "1");
    target.put("yy", "2");
    let commit = source.prepare(&target);
    assert!(source.apply(vec![write(2, vec![mutation("d", Some("1"))])])[0].is_some(), "it serves nothing");
    assert_eq!(target.command(commit.clone()), None);
    assert_eq!(data(&source.core), pairs(&[("c", "1"), ("yy", "2")]));
    assert_eq!((target.peer.range(), epoch_of(&target.peer.region()).version), (KeyRange::new("b", "z"), 3));
    assert_eq!(source.core.regions.holding(b"c").unwrap().region_id(), RegionId(20));
    assert!(source.peer.is_marked_for_removal() && source.peer.generation().is_none());
    assert_eq!(source.stored().stage(), StateStage::Dying);
    assert!(target.command(commit).is_some(), "only once");
    target.put("c", "3");
    assert_eq!(data(&source.core)[0].1, "3");
}

#[test]
fn a_source_serves_again_after_its_target_has_changed() {
    let mut source = fixture();
    let mut target = neighbour(&source);
    let commit = source.prepare(&target);
    let epoch = target.peer.region().region_epoch;
    assert_eq!(target.command(Body::RefuseMerge(RefuseMerge { epoch })), None);
    assert!(target.command(commit).is_some(), "it was for the earlier version");
    let epoch = source.peer.region().region_epoch;
    assert_eq!(source.command(Body::RollbackMerge(RollbackMerge { epoch })), None);
    source.put("c", "1");
    assert_eq!((source.stored().stage(), source.stored().target), (StateStage::Normal, None));
    assert_eq!(epoch_of(&source.peer.region()), RegionEpoch { conf_ver: 3, version: 3 });
}

#[test]
fn a_target_without_the_data_of_its_source_is_given_up() {
    let mut source = fixture();
    let mut target = neighbour(&source);
    let commit = source.prepare(&target);
    let mut stage = source.peer.stage();
    source.peer.set_stage(&mut stage, Stage::Applying);
    drop(stage);
    assert!(target.command(commit).is_some());
    assert!(target.peer.is_marked_for_removal());
    assert!(target.apply(vec![Bytes::new()])[0].is_some(), "it writes nothing any more");
}

#[test]
fn a_snapshot_says_that_its_region_merges_or_has_merged() {
    // On one store, Region 2 merges into Region 20, which then splits again.
    let mut source = fixture();
    let mut target = neighbour(&source);
    let commit = source.prepare(&target);
    let (mark, file) = snapshot_file(source.machine.snapshot().unwrap()).unwrap();
    assert_eq!(target.command(commit), None);
    assert_eq!(target.split(&[("y", 30)]), None);
    let merged = snapshot_file(target.machine.snapshot().unwrap()).unwrap();

    // The other store misses all of it.
    let mut there = newcomer();
    let mut behind = neighbour(&there);
    there.machine.install(mark, &mut Cursor::new(&file)).unwrap();
    assert_eq!((there.peer.stage_now(), there.stored().target.unwrap().id), (Stage::Merging, 20));
    behind.machine.install(merged.0, &mut Cursor::new(&merged.1)).unwrap();
    assert!(there.peer.is_marked_for_removal(), "its keys belong to others");
    assert_eq!(there.stored().stage(), StateStage::Dying);
}

#[test]
fn a_snapshot_from_after_a_merge_replaces_the_data_of_both_regions() {
    let mut source = fixture();
    let mut target = neighbour(&source);
    source.put("c", "1");
    let commit = source.prepare(&target);
    let (mark, file) = snapshot_file(source.machine.snapshot().unwrap()).unwrap();
    assert_eq!(target.command(commit), None);
    target.put("c", "2");
    let merged = snapshot_file(target.machine.snapshot().unwrap()).unwrap();

    let mut there = newcomer();
    let mut behind = neighbour(&there);
    there.machine.install(mark, &mut Cursor::new(&file)).unwrap();
    behind.machine.install(merged.0, &mut Cursor::new(&merged.1)).unwrap();
    assert_eq!(data(&there.core), pairs(&[("c", "2")]));
    let held = |region| there.core.regions.held(RegionId(region));
    assert_eq!((held(2), held(20)), (None, Some(KeyRange::new("b", "z"))));
    assert!(there.peer.is_marked_for_removal() && there.stored().stage() == StateStage::Dying);
}

/// At any moment, the target may need the data here.
#[test]
fn a_region_that_merges_keeps_its_data_when_a_snapshot_of_it_comes() {
    let mut source = fixture();
    let target = neighbour(&source);
    source.put("c", "1");
    source.prepare(&target);
    let (mark, file) = snapshot_file(source.machine.snapshot().unwrap()).unwrap();
    let before = source.peer.generation();
    let later = Mark { index: mark.index + 5, ..mark };
    source.machine.install(later.clone(), &mut Cursor::new(&file)).unwrap();
    assert!(before.is_some() && source.peer.generation() == before);
    assert_eq!(source.stored().mark(), later);
}

/// An engine whose power can fail. Batches that are not synced are only in `now`.
struct Volatile {
    now: MapEngine,
    disk: Arc<MapEngine>,
    unsynced: parking_lot::Mutex<Vec<Batch>>,
}

impl Engine for Volatile {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.now.get(key)
    }

    fn write(&self, batch: Batch) -> io::Result<()> {
        self.unsynced.lock().push(batch.clone());
        self.now.write(batch)
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        order: Order,
        visit: &mut crate::engine::Visit<'_>,
    ) -> io::Result<()> {
        self.now.scan(start, end, order, visit)
    }

    fn sync(&self) -> io::Result<()> {
        self.unsynced.lock().drain(..).try_for_each(|batch| self.disk.write(batch))
    }

    fn bytes_on_disk(&self) -> io::Result<u64> {
        self.now.bytes_on_disk()
    }
}

#[test]
fn the_peers_that_a_split_makes_outlive_a_power_failure() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let disk = Arc::new(MapEngine::open(dirs[1].path()).unwrap());
    let now = MapEngine::open(dirs[0].path()).unwrap();
    let engine = Arc::new(Volatile { now, disk: disk.clone(), unsynced: parking_lot::Mutex::default() });
    let mut f = fixture_on(dirs.into(), StoreCore::new(7, StoreId(1), engine, Tuning::default()));
    f.put("c", "1");
    assert_eq!(f.split(&[("m", 10)]), None);
    let after = StoreCore::new(7, StoreId(1), disk, Tuning::default());
    let born = after.states.get(RegionId(10)).unwrap().map(|state| state.peer());
    assert_eq!(born, Some(PeerId(11)), "the Raft log keeps what this peer promises");
    assert_eq!(data(&after), pairs(&[("c", "1")]));
}

#[test]
fn a_peer_whose_log_goes_on_without_its_data_is_given_up_alone() {
    let mut f = newcomer();
    f.machine.bootstrap(Mark { index: BOOTSTRAP_INDEX, ..Mark::default() }).unwrap();
    // An error would end the process.
    assert_eq!(f.apply(vec![Bytes::new()]).len(), 1);
    assert!(f.peer.is_marked_for_removal());
    assert_eq!(f.core.signals.to_remove.take(), [RegionId(2)]);
}

#[test]
fn membership_is_the_regions_own_and_judged_by_its_epoch() {
    let mut f = fixture();
    let new = metapb::Peer { id: 9, store_id: 9, ..metapb::Peer::default() };
    let add = [OneChange { kind: ConfChangeType::AddNode.into(), peer: Some(new) }];
    let context = |conf_ver| {
        let epoch = Some(RegionEpoch { conf_ver, version: 1 });
        Bytes::from(PeerChange { epoch, changes: add.to_vec() }.encode_to_vec())
    };
    let stale = f.change(&add, context(1), &[3, 4, 9]);
    assert!(stale.refused && !stale.output.is_empty());
    assert_eq!(f.stored().index, f.index, "refused, and the mark moves");
    let other = f.change(&add, context(2), &[3, 4]);
    assert!(other.refused, "raft would have another membership");
    assert!(!f.change(&add, context(2), &[3, 4, 9]).refused);
    assert_eq!(f.machine.mark().conf_state.voters, [3, 4, 9]);
    assert_eq!(epoch_of(&f.peer.region()), RegionEpoch { conf_ver: 3, version: 1 });
    assert!(f.change(&[], Bytes::new(), &[3, 4, 9]).refused, "there is no joint membership to leave");
}

#[test]
fn an_unknown_entry_is_an_error_and_is_not_recorded_as_applied() {
    let normal = |data| Committed::Normal { index: 3, term: 2, data: Bytes::from_static(data) };
    let change = |context| {
        let next = ConfState { voters: vec![3, 4], ..ConfState::default() };
        Committed::ConfChange { index: 3, term: 2, change: to_raft(&[], context), next }
    };
    let known = region(2, "b", "y");
    let changes = vec![OneChange { kind: 99, peer: Some(known.peers[1]) }];
    for unknown in [
        normal(b"\xff\xff\xff"),
        // A command in field 15.
        normal(b"\x7a\x00"),
        change(Bytes::from_static(b"\xff\xff\xff")),
        change(PeerChange { epoch: known.region_epoch, changes }.encode_to_vec().into()),
    ] {
        let mut f = fixture();
        f.put("c", "1");
        let later = Committed::Normal { index: 4, term: 2, data: write(1, vec![mutation("d", Some("2"))]) };
        let error = f.machine.apply(vec![unknown, later]).unwrap_err();
        assert!(error.to_string().contains("entry 3"), "{error}");
        assert_eq!((f.stored().index, data(&f.core)), (2, pairs(&[("c", "1")])));
    }
}

#[test]
fn a_peer_that_applies_its_own_removal_is_marked_for_removal() {
    let mut f = fixture();
    let own = f.peer.region().peers[0];
    let remove = [OneChange { kind: ConfChangeType::RemoveNode.into(), peer: Some(own) }];
    let context = PeerChange { epoch: f.peer.region().region_epoch, changes: remove.to_vec() };
    assert!(!f.change(&remove, context.encode_to_vec().into(), &[4]).refused);
    assert_eq!(f.core.signals.to_remove.take(), [RegionId(2)]);
}

#[test]
fn a_dying_peer_writes_nothing() {
    let mut f = fixture();
    let mut stage = f.peer.stage();
    f.peer.set_stage(&mut stage, Stage::Dying);
    drop(stage);
    let failed = f.apply(vec![write(1, vec![mutation("c", Some("1"))])]);
    assert!(failed[0].is_some() && data(&f.core).is_empty());
    assert_eq!(f.stored().index, BOOTSTRAP_INDEX);
}

fn snapshot_file(writer: SnapshotWriter) -> io::Result<(Mark, Vec<u8>)> {
    let mut file = Vec::new();
    let mark = writer(&mut file)?;
    Ok((mark, file))
}

/// A peer of the same Region without data, on another store.
fn newcomer() -> Fixture {
    let (dir, core) = core();
    let declared = region(2, "b", "y");
    let peer = Peer::new(PeerId(3), declared.clone(), Stage::Empty);
    core.regions.insert(peer.clone()).unwrap();
    let state = RegionState::empty(declared, PeerId(3));
    let machine = RegionMachine::new(core.clone(), peer.clone(), state);
    Fixture { _dirs: vec![dir], core, peer, machine, index: 0 }
}

#[test]
fn a_snapshot_is_the_state_at_its_label() {
    let mut from = fixture();
    for n in 0..2_000 {
        from.put(&format!("k{n:05}"), "old");
    }
    let writer = from.machine.snapshot().unwrap();
    // The writer has not begun its scan yet. So the scan sees these writes, and they are recorded, too.
    from.put("k00000", "new");
    from.put("x", "late");
    let (mark, file) = snapshot_file(writer).unwrap();
    assert_eq!(mark.index, from.index);
    from.put("x2", "after the label");

    let mut to = newcomer();
    to.machine.install(mark.clone(), &mut Cursor::new(&file)).unwrap();
    let mut want = data(&from.core);
    want.retain(|(key, _)| key != "x2");
    assert_eq!(data(&to.core), want);
    assert_eq!(to.machine.mark(), mark);
    assert_eq!(to.stored().stage(), StateStage::Normal);
    assert!(to.peer.generation().is_some());
}

#[test]
fn a_snapshot_under_load_equals_the_state_at_its_label() {
    let mut from = fixture();
    for n in 0..3_000 {
        from.put(&format!("k{n:05}"), "0");
    }
    let writer = from.machine.snapshot().unwrap();
    let started = Arc::new(AtomicBool::new(false));
    let done = Arc::new(AtomicBool::new(false));
    let (seen, ended) = (started.clone(), done.clone());
    let aside = std::thread::spawn(move || {
        seen.store(true, Ordering::SeqCst);
        let made = snapshot_file(writer).unwrap();
        ended.store(true, Ordering::SeqCst);
        made
    });
    // The index of each entry, with the change that it made to the first state.
    let mut history = vec![(from.index, None)];
    let mut n = 0;
    while !started.load(Ordering::SeqCst) || !done.load(Ordering::SeqCst) {
        let key = format!("k{:05}", (n * 7_919) % 3_000);
        from.put(&key, &format!("{n}"));
        history.push((from.index, Some((key, format!("{n}")))));
        n += 1;
    }
    let (mark, file) = aside.join().unwrap();
    let mut want: std::collections::BTreeMap<String, String> =
        (0..3_000).map(|n| (format!("k{n:05}"), "0".to_owned())).collect();
    for (index, change) in history {
        if index <= mark.index {
            want.extend(change);
        }
    }
    let mut to = newcomer();
    to.machine.install(mark, &mut Cursor::new(&file)).unwrap();
    assert_eq!(data(&to.core), want.into_iter().collect::<Vec<_>>());
}

#[test]
fn a_snapshot_over_a_split_is_given_up() {
    let mut f = fixture();
    f.put("c", "1");
    let writer = f.machine.snapshot().unwrap();
    assert_eq!(f.split(&[("m", 10)]), None);
    let error = snapshot_file(writer).unwrap_err().to_string();
    assert!(error.contains("split"), "{error}");
}

#[test]
fn a_snapshot_of_a_peer_that_dies_meanwhile_is_given_up() {
    let mut f = fixture();
    let writer = f.machine.snapshot().unwrap();
    let mut stage = f.peer.stage();
    f.peer.set_stage(&mut stage, Stage::Dying);
    drop(stage);
    let error = snapshot_file(writer).unwrap_err().to_string();
    assert!(error.contains("removed"), "{error}");
}

#[test]
fn an_install_that_breaks_off_is_seen_and_done_again() {
    let mut from = fixture();
    for n in 0..1_500 {
        from.put(&format!("k{n:05}-{}", "x".repeat(1_000)), "v");
    }
    let (mark, file) = snapshot_file(from.machine.snapshot().unwrap()).unwrap();
    let mut to = newcomer();
    to.put_stale_data(&["c", "k00007"]);
    let torn = &file[..file.len() - 10];
    assert!(to.machine.install(mark.clone(), &mut Cursor::new(torn)).is_err());
    assert_eq!(to.stored().stage(), StateStage::Applying);
    assert_eq!(to.stored().mark(), Mark::default(), "its data is not to be trusted");
    assert_eq!(to.peer.generation(), None, "nor read");
    // This is like a restart: a new machine with the stored record.
    let mut again = RegionMachine::new(to.core.clone(), to.peer.clone(), to.stored());
    again.install(mark, &mut Cursor::new(&file)).unwrap();
    assert_eq!(data(&to.core), data(&from.core));
}

#[test]
fn an_install_leaves_the_neighbours_alone() {
    let mut from = fixture();
    from.put("c", "1");
    assert_eq!(from.split(&[("m", 10)]), None);
    let state = from.core.states.get(RegionId(10)).unwrap().unwrap();
    let child = from.core.regions.get(RegionId(10)).unwrap();
    let mut left = RegionMachine::new(from.core.clone(), child, state);
    let (mark, file) = snapshot_file(left.snapshot().unwrap()).unwrap();
    // The snapshot is of Region 10, `[b, m)`. First, another Region holds `[m, y)` here, which does not
    // matter. Then it holds `[b, y)`, which is possible if an earlier version accepted a snapshot from before
    // a split. The snapshot must not replace the other Region's data.
    for taken in ["m", "b"] {
        let (_dir, core) = core();
        let mut batch = Batch::default();
        batch.put(keys::data_key(b"n"), Bytes::from_static(b"neighbour"));
        core.engine.write(batch).unwrap();
        core.regions.insert(Peer::new(PeerId(21), region(20, taken, "y"), Stage::Normal)).unwrap();
        let declared = region(10, "a", "b");
        let peer = Peer::new(PeerId(11), declared.clone(), Stage::Empty);
        core.regions.insert(peer.clone()).unwrap();
        let mut to = RegionMachine::new(core.clone(), peer.clone(), RegionState::empty(declared, PeerId(11)));
        to.install(mark.clone(), &mut Cursor::new(&file)).unwrap();
        if taken == "m" {
            assert_eq!(data(&core), pairs(&[("c", "1"), ("n", "neighbour")]));
        } else {
            assert_eq!(data(&core), pairs(&[("n", "neighbour")]));
            assert!(peer.is_marked_for_removal(), "it can never become whole");
        }
    }
}

#[test]
fn a_snapshot_of_a_peer_that_was_removed_meanwhile_is_not_installed() {
    let mut from = fixture();
    from.put("c", "1");
    let (mark, file) = snapshot_file(from.machine.snapshot().unwrap()).unwrap();
    let mut to = newcomer();
    let mut stage = to.peer.stage();
    to.peer.set_stage(&mut stage, Stage::Dying);
    drop(stage);
    to.machine.install(mark, &mut Cursor::new(&file)).unwrap();
    assert!(data(&to.core).is_empty());
    assert_eq!(to.core.states.get(RegionId(2)).unwrap(), None);
}

#[test]
fn a_damaged_file_is_refused_before_it_is_used() {
    let mut from = fixture();
    from.put("c", "1");
    let (mark, file) = snapshot_file(from.machine.snapshot().unwrap()).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("snapshot");
    std::fs::write(&path, &file).unwrap();
    let summary = inspect(&path).unwrap();
    assert_eq!((summary.index, summary.region.id), (mark.index, 2));
    for broken in [&file[..file.len() - 1], &file[1..], &[]] {
        std::fs::write(&path, broken).unwrap();
        assert!(inspect(&path).is_err());
    }
}

impl Fixture {
    fn put_stale_data(&self, keys: &[&str]) {
        let mut batch = Batch::default();
        for key in keys {
            batch.put(keys::data_key(key.as_bytes()), Bytes::from_static(b"stale"));
        }
        self.core.engine.write(batch).unwrap();
    }
}
