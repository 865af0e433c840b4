//! Compares the machine with a simple model, across crashes and snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use bytes::Bytes;
use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop, prop_oneof, proptest};
use proto::eraftpb::ConfState;

use super::*;
use crate::state::history::HistoryQuery;
use crate::state::layout::{KeyVersion, Position};
use crate::state::{
    Compare, Event, EventKind, KeyRange, KeyValue, OpResult, PageLimit, Relation, Target, TxnResult,
    WATCH_BYTES_MAX,
};

#[path = "view_tests.rs"]
mod reads;

/// Runs a future that reads on another thread.
fn wait<T>(future: impl Future<Output = T>) -> T {
    static RUNTIME: LazyLock<tokio::runtime::Runtime> =
        LazyLock::new(|| tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap());
    RUNTIME.block_on(future)
}

fn entry(index: u64, action: StateAction) -> Committed {
    Committed::Normal { index, term: 1, data: StateCommand { term: 1, action }.encode() }
}

fn apply(machine: &mut Machine, index: u64, action: StateAction) -> CommandResult {
    let outcome = machine.apply(vec![entry(index, action)]).unwrap().remove(0);
    CommandResult::decode(&outcome.output).unwrap()
}

fn put(machine: &mut Machine, index: u64, key: &str, value: &str) {
    let response =
        apply(machine, index, StateAction::Txn(Txn::of(vec![Op::put(key.to_owned(), value.to_owned())])));
    assert!(matches!(response, CommandResult::Txn(_)), "{response:?}");
}

fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_directory(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Everything that readers can see: every key at every revision of the history, and every event.
type Image = (Mark, u64, u64, Vec<Vec<KeyValue>>, Vec<Event>);

/// Checks what is derived from the state: the keys of each lease, and the checksum.
fn check_derived(view: &StateView, former: Option<&StateView>) {
    let all = view.range(&KeyRange { start: Bytes::new(), end: None }, 0, None).unwrap().kvs;
    for lease in 1..3 {
        let attached: Vec<_> = all.iter().filter(|kv| kv.lease == lease).map(|kv| kv.key.clone()).collect();
        assert_eq!(view.attached(lease), attached, "of lease {lease}");
    }
    if let Some(former) = former {
        assert_eq!(view.hash(None), former.hash(None));
    }
}

fn image(machine: &Machine, view: &StateView) -> Image {
    let counted = crate::state::usage::Usage::default();
    let versions = machine.tables.all_versions().unwrap().map(Result::unwrap);
    for (key, _, value) in versions.filter(|(_, at, _)| at.revision <= view.revision()) {
        counted.add(&key, value.len());
    }
    assert_eq!(machine.tables.usage.total(), counted.total());
    assert_eq!(view.largest_prefix(), counted.largest_prefix());

    let (compacted, newest) = (view.compacted(), view.revision());
    let all = KeyRange { start: Bytes::new(), end: None };
    let states: Vec<Vec<KeyValue>> = (compacted.0..=newest.0)
        .map(|revision| view.first(&all, PageLimit::WHOLE, Revision(revision)).unwrap())
        .collect();
    // Single keys may come from the cache, which `first` never uses.
    let keys: BTreeSet<&Bytes> = states.iter().flatten().map(|kv| &kv.key).collect();
    for (state, revision) in states.iter().zip(compacted.0..) {
        let get = |key: &&Bytes| view.range(&KeyRange::single((*key).clone()), 0, Some(Revision(revision)));
        assert_eq!(keys.iter().flat_map(|key| get(key).unwrap().kvs).collect::<Vec<_>>(), *state);
    }
    let mut events = Vec::new();
    let mut watch = view.watch(all, Some(compacted.next())).unwrap();
    while events.last().map_or(compacted, |event: &Event| event.kv.mod_revision) < newest {
        // Every revision has at least one event, so this never blocks.
        events.extend(wait(watch.next()).unwrap().events);
    }
    (machine.mark(), compacted.0, newest.0, states, events)
}

/// The model that the machine is compared with. It keeps the whole state of every revision.
#[derive(Clone, Default)]
struct Model {
    states: Vec<BTreeMap<Bytes, KeyValue>>,
    events: Vec<Event>,
}

impl Model {
    fn new() -> Self {
        Self { states: vec![BTreeMap::new()], events: Vec::new() }
    }

    fn run(&mut self, txn: &Txn) -> TxnResult {
        let mut state = self.states.last().unwrap().clone();
        let base = Revision(self.states.len() as u64 - 1);
        let holds = |compare: &Compare| {
            let kv = state.get(&compare.key);
            let number = |of: fn(&KeyValue) -> u64| kv.map_or(0, of);
            let ordering = match &compare.target {
                Target::Value(value) => match kv {
                    Some(kv) => kv.value.cmp(value),
                    None => return false,
                },
                Target::Create(revision) => number(|kv| kv.create_revision.0).cmp(&revision.0),
                Target::Mod(revision) => number(|kv| kv.mod_revision.0).cmp(&revision.0),
                Target::Version(version) => number(|kv| kv.version).cmp(version),
                Target::Lease(lease) => number(|kv| kv.lease).cmp(lease),
            };
            match compare.relation {
                Relation::Equal => ordering.is_eq(),
                Relation::NotEqual => !ordering.is_eq(),
                Relation::Less => ordering.is_lt(),
                Relation::Greater => ordering.is_gt(),
            }
        };
        let succeeded = txn.compares.iter().all(holds);
        let mut events = Vec::new();
        let mut results = Vec::new();
        // Previous values in events are from before the transaction.
        let before = state.clone();
        for op in if succeeded { &txn.then } else { &txn.otherwise } {
            results.push(match op {
                Op::Put { key, value, lease, prev_kv } => {
                    let previous = state.get(key).cloned();
                    let kv = KeyValue {
                        key: key.clone(),
                        value: value.clone(),
                        create_revision: previous.as_ref().map_or(base.next(), |kv| kv.create_revision),
                        mod_revision: base.next(),
                        version: previous.as_ref().map_or(1, |kv| kv.version + 1),
                        lease: *lease,
                    };
                    state.insert(key.clone(), kv.clone());
                    let is_created = kv.create_revision == kv.mod_revision;
                    let prev_kv_before = before.get(key).filter(|_| !is_created).cloned();
                    events.push(Event { kind: EventKind::Put, kv, prev_kv: prev_kv_before });
                    OpResult::Put { previous: previous.filter(|_| *prev_kv) }
                }
                Op::Delete { range, prev_kv } => {
                    let gone: Vec<_> = state.values().filter(|kv| range.contains(&kv.key)).cloned().collect();
                    for kv in &gone {
                        state.remove(&kv.key);
                        let after = KeyValue {
                            key: kv.key.clone(),
                            mod_revision: base.next(),
                            ..KeyValue::default()
                        };
                        let prev_kv = before.get(&kv.key).cloned();
                        events.push(Event { kind: EventKind::Delete, kv: after, prev_kv });
                    }
                    let deleted = gone.len() as u64;
                    OpResult::Delete { deleted, previous: if *prev_kv { gone } else { vec![] } }
                }
                Op::Import(_) => unreachable!("the model has no imports"),
                Op::Range { range, limit } => {
                    let found: Vec<_> =
                        state.values().filter(|kv| range.contains(&kv.key)).cloned().collect();
                    let count = found.len() as u64;
                    let most = if *limit == 0 { usize::MAX } else { *limit as usize };
                    let kvs: Vec<_> = found.into_iter().take(most).collect();
                    let more = (kvs.len() as u64) < count;
                    OpResult::Range(crate::state::RangeResult { revision: base, kvs, count, more })
                }
            });
        }
        let revision = if events.is_empty() { base } else { base.next() };
        if !events.is_empty() {
            self.states.push(state);
            self.events.extend(events);
        }
        for result in &mut results {
            if let OpResult::Range(range) = result {
                range.revision = revision;
            }
        }
        TxnResult { succeeded, revision, results }
    }
}

fn a_key() -> impl Strategy<Value = Bytes> {
    // A few similar keys, with the bytes that key escaping handles specially.
    prop::collection::vec(prop::sample::select(vec![0u8, 1, b'a', 255]), 1..3).prop_map(Bytes::from)
}

fn a_range() -> impl Strategy<Value = KeyRange> {
    prop_oneof![
        a_key().prop_map(KeyRange::single),
        a_key().prop_map(KeyRange::prefix),
        (a_key(), a_key()).prop_map(|(a, b)| KeyRange::between(a.clone().min(b.clone()), a.max(b))),
        a_key().prop_map(|start| KeyRange { start, end: None }),
    ]
}

fn an_op() -> impl Strategy<Value = Op> {
    prop_oneof![
        4 => (a_key(), any::<u8>(), 0u64..3, any::<bool>()).prop_map(|(key, value, lease, prev_kv)| Op::Put {
            key,
            value: Bytes::from(vec![value]),
            lease,
            prev_kv
        }),
        1 => (a_range(), any::<bool>()).prop_map(|(range, prev_kv)| Op::Delete { range, prev_kv }),
        1 => (a_range(), 0u64..3).prop_map(|(range, limit)| Op::Range { range, limit }),
    ]
}

fn a_compare() -> impl Strategy<Value = Compare> {
    let relation =
        prop::sample::select(vec![Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater]);
    let target = prop_oneof![
        any::<u8>().prop_map(|value| Target::Value(Bytes::from(vec![value]))),
        (0u64..20).prop_map(|revision| Target::Create(Revision(revision))),
        (0u64..20).prop_map(|revision| Target::Mod(Revision(revision))),
        (0u64..4).prop_map(Target::Version),
        (0u64..3).prop_map(Target::Lease),
    ];
    (a_key(), relation, target).prop_map(|(key, relation, target)| Compare { key, relation, target })
}

fn a_txn() -> impl Strategy<Value = Txn> {
    (
        prop::collection::vec(a_compare(), 0..2),
        prop::collection::vec(an_op(), 0..5),
        prop::collection::vec(an_op(), 0..3),
    )
        .prop_map(|(compares, then, otherwise)| Txn { compares, then, otherwise })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn cached_ranges_equal_those_on_the_disk(
        rounds in prop::collection::vec((prop::collection::vec(a_txn(), 1..4), a_range(), any::<bool>()), 1..16),
        (keys, bytes) in (0usize..6, 0usize..20),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
        let (mut indexes, mut read) = (1.., Vec::new());
        for (txns, range, compacts) in rounds {
            view.range(&range, 1, None).unwrap();
            read.push(range);
            let compaction = compacts.then(|| StateAction::Compact(view.revision()));
            let actions = txns.into_iter().map(StateAction::Txn).chain(compaction);
            machine.apply(actions.zip(&mut indexes).map(|(action, index)| entry(index, action)).collect()).unwrap();
            for (range, page) in read.iter().flat_map(|range| [(range, PageLimit::WHOLE), (range, PageLimit { keys, bytes })]) {
                assert!(range.is_single() || view.cached_page(range, page, None).is_some(), "{range:?} is forgotten");
                for at in (view.compacted().0..=view.revision().0).map(Revision) {
                    let Some(cached) = view.cached_page(range, page, Some(at)) else { continue };
                    let kvs = view.first(range, page, at).unwrap();
                    let count = view.first(range, PageLimit::WHOLE, at).unwrap().len();
                    assert_eq!((cached.count, cached.more, cached.kvs), (count as u64, count > kvs.len(), kvs));
                }
            }
        }
    }

    #[test]
    fn behaves_as_the_model_over_crash_and_snapshot(
        txns in prop::collection::vec(prop_oneof![8 => a_txn().prop_map(Some), 1 => Just(None)], 1..24),
        crash_at in any::<prop::sample::Index>(),
        compact_at in any::<prop::sample::Index>(),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let (mut machine, view) = Machine::open(dir.path().join("a"), &Arc::default()).unwrap();
        let mut model = Model::new();
        let (mut entries, mut single_outputs) = (Vec::new(), Vec::new());
        for (i, txn) in txns.iter().enumerate() {
            let index = i as u64 + 1;
            // `None` is the empty entry of a new leader.
            let committed = match txn {
                Some(txn) => entry(index, StateAction::Txn(txn.clone())),
                None => Committed::Normal { index, term: 1, data: Bytes::new() },
            };
            entries.push(committed.clone());
            let outcome = machine.apply(vec![committed]).unwrap().remove(0);
            if let Some(txn) = txn {
                assert_eq!(CommandResult::decode(&outcome.output), Ok(CommandResult::Txn(model.run(txn))));
            }
            single_outputs.push(outcome.output);
            if i == crash_at.index(txns.len()) {
                copy_directory(&dir.path().join("a"), &dir.path().join("crashed"));
            }
        }
        let expected: Vec<Vec<KeyValue>> =
            model.states.iter().map(|state| state.values().cloned().collect()).collect();
        let seen = image(&machine, &view);
        assert_eq!((&seen.3, &seen.4), (&expected, &model.events));
        check_derived(&view, None);
        for (from, prev_kv) in (1..model.states.len() as u64).flat_map(|from| [(from, false), (from, true)]) {
            let query = HistoryQuery { range: KeyRange::prefix(""), from: Revision(from), prev_kv };
            let stored = query.read(&machine.tables, 1).unwrap();
            match query.read_cached(&machine.tables, 1) {
                Some(cached) => assert_eq!((cached.events, cached.next), (stored.events, stored.next)),
                None => assert!(prev_kv, "the cache has all events, but not each previous value"),
            }
        }

        // Entries that are applied together share a batch, and have the same results.
        let (mut batched, batched_view) = Machine::open(dir.path().join("batched"), &Arc::default()).unwrap();
        let outputs: Vec<Bytes> = batched.apply(entries.clone()).unwrap().into_iter().map(|it| it.output).collect();
        assert_eq!((outputs, image(&batched, &batched_view)), (single_outputs, seen.clone()));
        check_derived(&batched_view, Some(&view));

        // The files as kill -9 leaves them. Applying the log after their mark must lead to the same state.
        let (mut crashed, crashed_view) = Machine::open(dir.path().join("crashed"), &Arc::default()).unwrap();
        let from = usize::try_from(crashed.mark().index).unwrap();
        crashed.apply(entries[from..].to_vec()).unwrap();
        assert_eq!(image(&crashed, &crashed_view), seen);
        check_derived(&crashed_view, Some(&view));

        // Neither compaction nor a snapshot changes anything that is still readable.
        let start = compact_at.index(model.states.len()) as u64;
        let index = txns.len() as u64 + 1;
        let compacted = apply(&mut machine, index, StateAction::Compact(Revision(start)));
        assert_eq!(compacted, CommandResult::Compacted(Revision(start)));
        for extra in 1..4 {
            machine.apply(vec![Committed::Normal { index: index + extra, term: 1, data: Bytes::new() }]).unwrap();
        }
        let seen = image(&machine, &view);
        assert_eq!(seen.3, expected[start as usize..]);
        let (mut other, other_view) = Machine::open(dir.path().join("b"), &Arc::default()).unwrap();
        let mut file = Vec::new();
        let mark = machine.snapshot().unwrap()(&mut file).unwrap();
        other.install(mark, &mut file.as_slice()).unwrap();
        assert_eq!(image(&other, &other_view), seen);
        check_derived(&other_view, Some(&view));
        // Members that compact at different times agree afterwards.
        apply(&mut crashed, index, StateAction::Compact(Revision(start)));
        check_derived(&crashed_view, Some(&view));
        let changed = apply(&mut crashed, index + 1, StateAction::Txn(Txn::of(vec![Op::put("a", "new")])));
        assert!(matches!(changed, CommandResult::Txn(_)));
        assert_ne!(crashed_view.hash(None), view.hash(None));

        // A restart continues from the derived data that writes, compaction and the snapshot have saved.
        for (name, open) in [("a", (machine, view)), ("b", (other, other_view))] {
            drop(open);
            let (machine, view) = Machine::open(dir.path().join(name), &Arc::default()).unwrap();
            assert_eq!(image(&machine, &view), seen);
            check_derived(&view, None);
        }
    }
}

fn put_with_lease(machine: &mut Machine, index: u64, key: &'static str, lease: u64) {
    let put = Op::Put { key: key.into(), value: "v".into(), lease, prev_kv: false };
    apply(machine, index, StateAction::Txn(Txn::of(vec![put])));
}

#[test]
fn a_restart_reads_no_versions() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    put_with_lease(&mut machine, 1, "/a/1", 1);
    put_with_lease(&mut machine, 2, "/a/1", 2);
    let derived =
        |view: &StateView| (view.quota().used, view.largest_prefix(), view.attached(1), view.attached(2));
    let before = derived(&view);
    // Whoever reads this version fails.
    let mut batch = Batch::default();
    batch.put(layout::data_key(b"/a/1", Position { revision: Revision(2), sub: 0 }), vec![0xff].into());
    machine.tables.write(batch).unwrap();
    drop((machine, view));
    let (_machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    assert_eq!(derived(&view), before);
    assert!(view.get(b"/a/1").is_err());
}

#[test]
fn derived_data_is_renewed_after_a_rollback() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    put_with_lease(&mut machine, 1, "/a/1", 1);
    // Version 1.1 deletes that key, and attaches another.
    let mut batch = Batch::default();
    let attached = KeyVersion { create_revision: 2, version: 1, lease: 2, value: vec![0; 999].into() };
    for (sub, key, version) in [(0, "/a/1", KeyVersion::default()), (1, "/b/1", attached)] {
        let at = Position { revision: Revision(2), sub };
        batch.put(layout::data_key(key.as_bytes(), at), version.encoded().into());
        batch.put(layout::history_key(at), key.into());
    }
    batch.put(layout::REVISION, keys::encode_be(2));
    batch.put(layout::MARK, MarkRecord { index: 2, term: 1, ..MarkRecord::default() }.encode_to_vec().into());
    machine.tables.write(batch).unwrap();
    drop((machine, view));

    // The second start finds what the first one has saved.
    for index in [3, 4] {
        let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
        image(&machine, &view);
        check_derived(&view, None);
        assert_eq!(view.attached(2), ["/b/1"]);
        put(&mut machine, index, "/c/1", "v");
    }
}

#[test]
fn a_copy_has_the_history_of_the_latest_writes() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, _) = Machine::open(dir.path().join("a"), &Arc::default()).unwrap();
    put(&mut machine, 1, "a", "1");
    machine.flush().unwrap();
    put(&mut machine, 2, "b", "2");
    let copy = machine.tables.copy_to(&dir.path().join("copy"), &Arc::default()).unwrap();
    let keys: Vec<_> = copy.history(Revision(0)).unwrap().map(|write| write.unwrap().1).collect();
    assert_eq!((keys, copy.usage.total()), (vec!["a".into(), "b".into()], machine.tables.usage.total()));
}

#[test]
fn a_compaction_sees_the_writes_before_it_in_its_round() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    let put = |index| entry(index, StateAction::Txn(Txn::of(vec![Op::put("k", "v")])));
    machine.apply(vec![put(1), put(2), entry(3, StateAction::Compact(Revision(2))), put(4)]).unwrap();
    assert_eq!((view.revision(), view.compacted()), (Revision(3), Revision(2)));
    assert_eq!((view.get(b"k").unwrap().unwrap().version, machine.tables.mark().unwrap().index), (3, 4));
}

#[test]
fn the_periodic_sync_is_left_to_another_thread_and_is_durable() {
    let (dir, crashed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (mut machine, _view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    machine.synced = Instant::now().checked_sub(SYNC_INTERVAL).unwrap();
    put(&mut machine, 1, "a", "1");
    assert!(machine.wants_flush());
    let flusher = machine.flusher().unwrap();
    assert!(!machine.wants_flush());
    std::thread::spawn(flusher).join().unwrap().unwrap();
    copy_directory(dir.path(), crashed.path());
    assert_eq!(Machine::open(crashed.path().into(), &Arc::default()).unwrap().0.mark().index, 1);
}

#[test]
fn entries_of_another_term_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    let data = StateCommand { term: 4, action: StateAction::Txn(Txn::of(vec![Op::put("k", "v")])) }.encode();
    let outcomes = machine.apply(vec![Committed::Normal { index: 2, term: 5, data }]).unwrap();
    assert_eq!(CommandResult::decode(&outcomes[0].output), Ok(CommandResult::Fenced { asked: 4, term: 5 }));
    assert_eq!((view.revision(), view.get(b"k")), (Revision(0), Ok(None)));
    assert_eq!((machine.mark().index, machine.mark().term), (2, 5));
}

#[test]
fn an_unknown_entry_is_an_error_and_is_not_recorded_as_applied() {
    // Bytes that are no protobuf message, a command in field 15, and a transaction with an operation of kind
    // 99.
    for data in [&b"\xff\xff\xff"[..], b"\x08\x01\x78\x01", b"\x08\x01\x12\x04\x12\x02\x08\x63"] {
        let data = Bytes::from_static(data);
        let change = proto::eraftpb::ConfChangeV2 { context: data.clone(), ..Default::default() };
        for unknown in [
            Committed::Normal { index: 3, term: 1, data },
            Committed::ConfChange { index: 3, term: 1, change, next: ConfState::default() },
        ] {
            let dir = tempfile::tempdir().unwrap();
            let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
            put(&mut machine, 1, "k", "1");
            let write = |index| entry(index, StateAction::Txn(Txn::of(vec![Op::put("k", "more")])));
            let error = machine.apply(vec![write(2), unknown, write(4)]).unwrap_err();
            assert!(error.to_string().contains("entry 3"), "{error}");
            drop((machine, view));
            let (machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
            assert!(machine.mark().index < 3);
            assert_eq!(view.get(b"k").unwrap().unwrap().version, machine.mark().index);
        }
    }
}

#[test]
fn the_mark_survives_with_the_membership() {
    let dir = tempfile::tempdir().unwrap();
    let first = ConfState { voters: vec![7], ..ConfState::default() };
    let next = ConfState { voters: vec![7], learners: vec![8], ..ConfState::default() };
    {
        let (mut machine, _) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
        assert_eq!(machine.mark(), Mark::default());
        machine.bootstrap(Mark { index: 1, term: 1, conf_state: first }).unwrap();
        let change = proto::eraftpb::ConfChangeV2::default();
        machine.apply(vec![Committed::ConfChange { index: 2, term: 3, change, next: next.clone() }]).unwrap();
        machine.flush().unwrap();
    }
    let (machine, _) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    assert_eq!(machine.mark(), Mark { index: 2, term: 3, conf_state: next });
}

#[test]
fn a_bound_starts_above_all_that_was_given_and_never_falls() {
    let second = 1_000_000_000;
    let raise_at = |machine: &mut Machine, index, now_ns| match apply(
        machine,
        index,
        StateAction::Bound { key: "ts".into(), now_ns },
    ) {
        CommandResult::Bound(bound) => bound,
        other => unreachable!("{other:?}"),
    };
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    let first = raise_at(&mut machine, 1, 100 * second);
    assert_eq!(first, TimestampBound { start_ns: 100 * second, bound_ns: 103 * second });
    let soon = raise_at(&mut machine, 2, 101 * second);
    assert_eq!(soon, TimestampBound { start_ns: 103 * second, bound_ns: 104 * second });
    // A leader whose clock is behind.
    let behind = raise_at(&mut machine, 3, 1);
    assert_eq!(behind, TimestampBound { start_ns: 104 * second, bound_ns: 104 * second + BOUND_ROOM_NS });
    assert_eq!(view.get(b"ts").unwrap().unwrap().value, keys::encode_be(behind.bound_ns));
    assert_eq!(view.announced().borrow().bound_term, 1);
    assert_eq!(raise(u64::MAX, u64::MAX), TimestampBound { start_ns: u64::MAX, bound_ns: u64::MAX });
}

#[test]
fn compaction_frees_what_no_reader_can_see_and_no_snapshot_misses_it() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    for i in 0..1_000u64 {
        put(&mut machine, i + 1, "k", &i.to_string());
    }
    apply(&mut machine, 1_001, StateAction::Txn(Txn::of(vec![Op::put("gone", "1")])));
    apply(&mut machine, 1_002, StateAction::Txn(Txn::of(vec![Op::delete("gone")])));
    let versions = |machine: &Machine| machine.tables.all_versions().unwrap().count();
    assert_eq!(versions(&machine), 1_002);
    let snapshot = machine.snapshot().unwrap();
    apply(&mut machine, 1_003, StateAction::Compact(Revision(1_002)));
    assert!(versions(&machine) < 1_002);
    for index in 1_004..1_020 {
        machine.apply(vec![Committed::Normal { index, term: 1, data: Bytes::new() }]).unwrap();
    }
    // The last value of `k`, and the deletion at the start of the history with the value before it.
    assert_eq!((versions(&machine), machine.tables.history(Revision(0)).unwrap().count()), (3, 1));
    let mut file = Vec::new();
    let mark = snapshot(&mut file).unwrap();
    let (mut other, _) = Machine::open(dir.path().join("other"), &Arc::default()).unwrap();
    other.install(mark, &mut file.as_slice()).unwrap();
    assert_eq!(versions(&other), 1_002);
    assert_eq!(view.get(b"k").unwrap().unwrap().value, "999");
    assert_eq!(
        view.range(&KeyRange::single("k"), 0, Some(Revision(1_001))),
        Err(KvError::Compacted { asked: Revision(1_001), compacted: Revision(1_002) })
    );
    assert!(view.watch(KeyRange::single("k"), Some(Revision(1_001))).is_err());
    let mut watch = view.watch(KeyRange::single("gone"), Some(Revision(1_002))).unwrap();
    let event = wait(watch.next()).unwrap().events.remove(0);
    assert_eq!((event.kind, event.prev_kv.unwrap().value.as_ref()), (EventKind::Delete, &b"1"[..]));
    // The start of the history is never after the newest revision.
    assert_eq!(
        apply(&mut machine, 1_020, StateAction::Compact(Revision(9_999))),
        CommandResult::Compacted(Revision(1_002))
    );
}

#[test]
fn the_sweep_is_urgent_while_a_caller_waits_or_the_quota_is_exceeded() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    put(&mut machine, 1, "k", "v");
    wait(async {
        let mut waiting = Box::pin(view.swept());
        // It asks another thread, which may respond before the first poll ends.
        while futures::poll!(&mut waiting).is_ready() {
            waiting = Box::pin(view.swept());
        }
        assert!(machine.shared.is_sweep_urgent());
    });
    assert!(!machine.shared.is_sweep_urgent());
    view.set_quota(1);
    assert!(machine.shared.is_sweep_urgent());
}

#[test]
fn a_torn_snapshot_leaves_the_old_state() {
    let dir = tempfile::tempdir().unwrap();
    let (mut source, _) = Machine::open(dir.path().join("a"), &Arc::default()).unwrap();
    for i in 0..300u64 {
        put(&mut source, i + 1, &format!("k{i:03}"), "v");
    }
    let mut file = Vec::new();
    let mark = source.snapshot().unwrap()(&mut file).unwrap();
    let (mut target, view) = Machine::open(dir.path().join("b"), &Arc::default()).unwrap();
    put(&mut target, 1, "old", "state");
    for length in [0, 1, 5, file.len() / 2, file.len() - 1] {
        assert!(target.install(mark.clone(), &mut &file[..length]).is_err(), "{length} bytes");
        assert_eq!(view.get(b"old").unwrap().unwrap().value, "state");
    }
    target.install(mark.clone(), &mut file.as_slice()).unwrap();
    assert_eq!((view.get(b"old"), target.mark()), (Ok(None), mark.clone()));
    assert_eq!(view.range(&KeyRange::prefix("k"), 10, None).unwrap().count, 300);
    drop((target, view));
    let (target, view) = Machine::open(dir.path().join("b"), &Arc::default()).unwrap();
    assert_eq!((target.mark(), view.revision()), (mark, Revision(300)));
}

#[test]
fn a_large_delete_spans_batches_and_stays_one_revision() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    for i in 0..1_000u64 {
        put(&mut machine, i + 1, &format!("k{i:04}"), "v");
    }
    let delete = StateAction::Txn(Txn::of(vec![Op::Delete { range: KeyRange::prefix("k"), prev_kv: false }]));
    let CommandResult::Txn(result) = apply(&mut machine, 1_001, delete) else { unreachable!() };
    assert_eq!(result.results, [OpResult::Delete { deleted: 1_000, previous: vec![] }]);
    assert_eq!(view.range(&KeyRange::prefix("k"), 0, None).unwrap().count, 0);
    assert_eq!(view.range(&KeyRange::prefix("k"), 1, Some(Revision(1_000))).unwrap().count, 1_000);
    // One revision comes as one batch, however large it is.
    let mut watch = view.watch(KeyRange::prefix("k"), Some(Revision(1_001))).unwrap();
    let batch = wait(watch.next()).unwrap();
    assert_eq!((batch.revision, batch.events.len()), (Revision(1_001), 1_000));
}

#[test]
fn the_clusters_id_is_known_without_a_read() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().join("a"), &Arc::default()).unwrap();
    assert_eq!(view.cluster_id(), None);
    let drawn = StateAction::Txn(Txn::of(vec![Op::put(keys::CLUSTER_ID, keys::encode_be(7))]));
    apply(&mut machine, 1, drawn);
    assert_eq!(view.cluster_id(), Some(7), "with the entry that has it");
    let mut file = Vec::new();
    let mark = machine.snapshot().unwrap()(&mut file).unwrap();
    let (mut other, other_view) = Machine::open(dir.path().join("b"), &Arc::default()).unwrap();
    other.install(mark, &mut file.as_slice()).unwrap();
    assert_eq!(other_view.cluster_id(), Some(7), "with a snapshot");
    drop((machine, view));
    let (_machine, view) = Machine::open(dir.path().join("a"), &Arc::default()).unwrap();
    assert_eq!(view.cluster_id(), Some(7), "after a restart");
    let changed = StateAction::Txn(Txn::of(vec![Op::put(keys::CLUSTER_ID, keys::encode_be(8))]));
    apply(&mut other, 2, changed);
    assert_eq!(other_view.cluster_id(), Some(8), "that of a lost group");
}

#[test]
fn half_an_entry_is_invisible_and_applying_it_again_mends_it() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().join("a"), &Arc::default()).unwrap();
    put(&mut machine, 1, "a", "1");
    let seen = image(&machine, &view);
    // Format 1 of the state could hold this after a crash: versions and history, but neither revision nor
    // mark.
    let at = Position { revision: Revision(2), sub: 0 };
    let half = KeyVersion { create_revision: 1, version: 2, lease: 0, value: "half".into() };
    let mut batch = disk::Batch::default();
    batch.put(layout::data_key(b"a", at), half.encoded().into());
    batch.put(layout::history_key(at), "a".into());
    machine.tables.write(batch).unwrap();
    assert_eq!(image(&machine, &view), seen);
    let mut watch = view.watch(KeyRange::single("a"), Some(Revision(2))).unwrap();
    let query = HistoryQuery { range: KeyRange::prefix(""), from: Revision(2), prev_kv: true };
    let events = query.read(&machine.tables, WATCH_BYTES_MAX).unwrap().events;
    assert_eq!(events, [], "an event of an unpublished revision");
    let mut file = Vec::new();
    let mark = machine.snapshot().unwrap()(&mut file).unwrap();
    let (mut other, other_view) = Machine::open(dir.path().join("b"), &Arc::default()).unwrap();
    other.install(mark, &mut file.as_slice()).unwrap();
    assert_eq!(image(&other, &other_view), seen);

    put(&mut machine, 2, "a", "whole");
    assert_eq!(view.get(b"a").unwrap().unwrap().value, "whole");
    let batch = wait(watch.next()).unwrap();
    assert_eq!((batch.events.len(), batch.events[0].kv.value.as_ref()), (1, &b"whole"[..]));
}

/// Written by the first version: `a` was put twice, `b` was put with a lease and deleted, and the history was
/// compacted at 1.
const SNAPSHOT_V1: &str = "060801100418010e0a016110012207080110012201310e0a01611002220708011002220132100a016210032209\
     080310011807220131050a01621004022804";

/// A transaction and a raised bound, as the first version encoded them in the log.
const COMMANDS_V1: [&str; 2] = [
    "0803122d0a070a016310011802120c080112016222013228073001120908021201621a0262001a090803120161\
     1a026100",
    "08041a060a017410e807",
];

#[test]
fn commands_of_the_first_version_are_read() {
    let commands = [
        StateCommand {
            term: 3,
            action: StateAction::Txn(
                Txn::of(vec![
                    Op::Put { key: "b".into(), value: "2".into(), lease: 7, prev_kv: true },
                    Op::Delete { range: KeyRange::single("b"), prev_kv: false },
                ])
                .when(Compare::absent("c"))
                .otherwise(Op::get("a")),
            ),
        },
        StateCommand { term: 4, action: StateAction::Bound { key: "t".into(), now_ns: 1_000 } },
    ];
    for (bytes, command) in COMMANDS_V1.iter().zip(&commands) {
        assert_eq!(StateCommand::decode(&hex::decode(bytes).unwrap()).as_ref(), Ok(command));
    }

    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    let conf_state = ConfState { voters: vec![1, 2], ..ConfState::default() };
    let mark = Mark { index: 9, term: 3, conf_state };
    machine.install(mark, &mut hex::decode(SNAPSHOT_V1).unwrap().as_slice()).unwrap();
    assert_eq!((view.revision(), view.compacted()), (Revision(4), Revision(1)));
    let a = view.get(b"a").unwrap().unwrap();
    assert_eq!((a.value.as_ref(), a.create_revision.0, a.mod_revision.0, a.version), (&b"2"[..], 1, 2, 2));
    let b = view.range(&KeyRange::single("b"), 0, Some(Revision(3))).unwrap().kvs.remove(0);
    assert_eq!((b.value.as_ref(), b.lease, b.version), (&b"1"[..], 7, 1));
    assert_eq!(view.get(b"b"), Ok(None));
}
