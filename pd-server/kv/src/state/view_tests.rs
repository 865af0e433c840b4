//! Tests of paged reads and of watches.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Wake, Waker};

use super::{Machine, Op, StateAction, StateView, Txn, apply, put, wait};
use crate::state::{KeyRange, KvError, PageLimit, Revision, WATCH_BYTES_MAX};

/// Size of a value in bytes. Three of them exceed the limit of a batch of events.
const LARGE: usize = 900 << 10;

fn puts(machine: &mut Machine, index: u64, keys: &[&str]) {
    let value = "v".repeat(LARGE);
    let ops = keys.iter().map(|key| Op::put((*key).to_owned(), value.clone())).collect();
    apply(machine, index, StateAction::Txn(Txn::of(ops)));
}

fn page_of(view: &StateView, start: &str, page: PageLimit) -> (Vec<String>, u64, bool) {
    let found = view.page(&KeyRange::between(start.to_owned(), "l"), page, None).unwrap();
    let keys = found.kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect();
    (keys, found.count, found.more)
}

#[test]
fn watches_wait_and_see_only_their_range() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    put(&mut machine, 1, "a", "1");
    let mut watch = view.watch(KeyRange::single("b"), None).unwrap();
    let waiting = std::thread::spawn(move || wait(watch.next()));
    put(&mut machine, 2, "a", "2");
    put(&mut machine, 3, "b", "3");
    let batch = waiting.join().unwrap().unwrap();
    let keys: Vec<_> =
        batch.events.iter().map(|event| (event.kv.key.clone(), event.kv.mod_revision.0)).collect();
    assert_eq!(keys, [("b".into(), 3)]);
    assert_eq!(
        view.range(&KeyRange::single("a"), 0, Some(Revision(9))),
        Err(KvError::Future { asked: Revision(9), newest: Revision(3) })
    );
}

#[test]
fn a_watch_wakes_only_for_writes_in_its_range_and_survives_compaction() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    let mut watch = view.watch(KeyRange::single("mine"), None).unwrap();
    let (waker, wakes) = counting_waker();
    {
        let mut ready = std::pin::pin!(watch.ready());
        let mut context = std::task::Context::from_waker(&waker);
        assert!(ready.as_mut().poll(&mut context).is_pending());
        for index in 1..=20 {
            put(&mut machine, index, "other", "v");
        }
        apply(&mut machine, 21, StateAction::Compact(Revision(20)));
        assert_eq!(wakes.count(), 0, "woken by writes outside its range");
        put(&mut machine, 22, "mine", "v");
        assert_eq!(wakes.count(), 1);
    }
    // The watch continues at the write in its range, because a compaction may have removed earlier revisions.
    assert!(wait(watch.ready()).unwrap() >= "minev".len());
    assert_eq!(watch.next_revision(), Revision(21));
    assert_eq!(wait(watch.next()).unwrap().revision, Revision(21));
}

struct Wakes(AtomicUsize);

impl Wakes {
    fn count(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }
}

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

fn counting_waker() -> (Waker, Arc<Wakes>) {
    let wakes = Arc::new(Wakes(AtomicUsize::new(0)));
    (Arc::clone(&wakes).into(), wakes)
}

#[test]
fn the_size_of_a_page_is_estimated_without_reading_it() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    for (index, (key, bytes)) in [("k1", 100), ("k2", 200), ("k3", 5_000)].iter().enumerate() {
        put(&mut machine, index as u64 + 1, key, &"v".repeat(*bytes));
    }
    let range = KeyRange::prefix("k");
    for page in [
        PageLimit { keys: 9, bytes: 1_000 },
        PageLimit { keys: 1, bytes: 1_000 },
        PageLimit { keys: 9, bytes: 10 },
    ] {
        let found = view.page(&range, page, None).unwrap();
        let bytes: usize = found.kvs.iter().map(super::KeyValue::bytes).sum();
        let measured = view.page_bytes(&range, page, None).unwrap();
        assert!((bytes..bytes + 200).contains(&measured), "{measured} for {bytes}");
        assert_eq!(view.page(&range, PageLimit { bytes: measured, ..page }, None).unwrap(), found);
    }
    assert_eq!(view.page_bytes(&KeyRange::single("none"), PageLimit::WHOLE, None), Ok(0));
}

#[test]
fn a_watch_does_not_block_its_thread_while_the_disk_hangs() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    put(&mut machine, 1, "a", "1");
    // After a start, only the disk has the event.
    drop((machine, view));
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    let mut watch = view.watch(KeyRange::single("a"), Some(Revision(1))).unwrap();
    let mut recent = view.watch(KeyRange::single("b"), None).unwrap();
    put(&mut machine, 2, "b", "2");
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
    // Simulates a disk that hangs: the only thread for reads is blocked.
    let (responses, hangs) = mpsc::channel::<()>();
    let hung = runtime.spawn_blocking(move || hangs.recv().is_err());
    runtime.block_on(async {
        assert!(futures::poll!(std::pin::pin!(watch.next())).is_pending(), "the read blocked the thread");
        assert!(futures::poll!(std::pin::pin!(recent.next())).is_ready(), "a new event needs no disk");
        drop(responses);
        let batch = watch.next().await.unwrap();
        assert_eq!(
            (batch.revision, batch.events.len()),
            (Revision(2), 1),
            "a dropped future loses no events"
        );
        assert!(hung.await.unwrap());
    });
}

#[test]
fn a_page_ends_at_either_limit_without_a_gap_and_counts_the_other_keys() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    for (index, (key, bytes)) in
        [("k1", 10), ("k2", 10), ("k3", 500), ("k4", 10), ("k5", 10)].iter().enumerate()
    {
        put(&mut machine, index as u64 + 1, key, &"v".repeat(*bytes));
    }
    apply(&mut machine, 6, StateAction::Txn(Txn::of(vec![Op::delete("k5")])));
    let keys = |keys: &[&str]| keys.iter().map(|key| (*key).to_owned()).collect::<Vec<_>>();
    assert_eq!(page_of(&view, "k", PageLimit::WHOLE), (keys(&["k1", "k2", "k3", "k4"]), 4, false));
    assert_eq!(
        page_of(&view, "k", PageLimit { keys: 3, ..PageLimit::WHOLE }),
        (keys(&["k1", "k2", "k3"]), 4, true)
    );
    // k3 is too large for the rest of the page. k4 must not take its place.
    let page = PageLimit { bytes: 100, ..PageLimit::WHOLE };
    assert_eq!(page_of(&view, "k", page), (keys(&["k1", "k2"]), 4, true));
    // A page has at least one key. Otherwise a reader could not continue.
    assert_eq!(page_of(&view, "k3", page), (keys(&["k3"]), 2, true));
    assert_eq!(page_of(&view, "k4", page), (keys(&["k4"]), 1, false));
    assert_eq!(page_of(&view, "k1", PageLimit { keys: 0, bytes: 0 }), (keys(&["k1"]), 4, true));
}

#[test]
fn a_batch_of_events_has_a_size_limit_and_whole_revisions() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    for (index, keys) in [&["a"][..], &["a"], &["a", "b"], &["a"]].iter().enumerate() {
        puts(&mut machine, index as u64 + 1, keys);
    }
    let batches = |prev_kv: bool| {
        let mut watch = view.watch(KeyRange::prefix(""), Some(Revision(1))).unwrap().with_prev_kv(prev_kv);
        let mut batches = Vec::new();
        while watch.next_revision() <= Revision(4) {
            let batch = wait(watch.next()).unwrap();
            let bytes: usize = batch.events.iter().map(super::Event::bytes).sum();
            let revisions: Vec<u64> = batch.events.iter().map(|event| event.kv.mod_revision.0).collect();
            let is_one = revisions.iter().all(|revision| *revision == revisions[0]);
            assert!(bytes <= WATCH_BYTES_MAX || is_one, "{bytes} bytes of {revisions:?}");
            batches.push((batch.revision.0, revisions));
        }
        batches
    };
    assert_eq!(batches(false), [(2, vec![1, 2]), (3, vec![3, 3]), (4, vec![4])]);
    assert_eq!(batches(true), [(1, vec![1]), (2, vec![2]), (3, vec![3, 3]), (4, vec![4])]);
}

/// One request can delete keys whose values together exceed the memory of any response.
#[test]
fn a_watch_reads_no_previous_values_beyond_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    puts(&mut machine, 1, &["k0", "k1", "k2", "k3", "k4", "k5", "k6", "k7", "k8", "k9"]);
    let delete = Op::Delete { range: KeyRange::prefix("k"), prev_kv: false };
    apply(&mut machine, 2, StateAction::Txn(Txn::of(vec![delete])));
    put(&mut machine, 3, "k0", "v");
    let watch = |from: u64| view.watch(KeyRange::prefix("k"), Some(Revision(from))).unwrap();
    let too_large = KvError::Compacted { asked: Revision(2), compacted: Revision(3) };
    assert_eq!(wait(watch(2).next()).unwrap_err(), too_large);
    assert_eq!(wait(watch(3).next()).unwrap().events.len(), 1, "the watch can go on after it");
    let all = wait(watch(2).with_prev_kv(false).next()).unwrap();
    assert_eq!(all.events.len(), 11, "without previous values, the revision is small");
}

/// A scan reads the versions of a key one by one. After 16 versions, it looks up the right one and goes on
/// with the next key. Both ways must give the same result.
#[test]
fn a_scan_finds_each_key_and_its_version_in_a_long_history() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machine, view) = Machine::open(dir.path().into(), &Arc::default()).unwrap();
    let mut index = 0;
    let mut write = |key: &str| {
        index += 1;
        put(&mut machine, index, key, &index.to_string());
    };
    write("k1");
    (0..40).for_each(|_| write("k2"));
    write("k3");
    (0..16).for_each(|_| write("k4"));
    let all = KeyRange::prefix("k");
    for revision in 1..=58_u64 {
        let mut expected = vec![("k1", 1)];
        expected.extend((revision >= 2).then_some(("k2", revision.min(41))));
        expected.extend((revision >= 42).then_some(("k3", 42)));
        expected.extend((revision >= 43).then_some(("k4", revision)));
        let kvs = view.first(&all, PageLimit::WHOLE, Revision(revision)).unwrap();
        let found: Vec<_> =
            kvs.iter().map(|kv| (std::str::from_utf8(&kv.key).unwrap(), kv.mod_revision.0)).collect();
        assert_eq!(found, expected, "at revision {revision}");
        assert_eq!(view.range(&all, 1, Some(Revision(revision))).unwrap().count, expected.len() as u64);
    }
    let two = view.first(&all, PageLimit { keys: 2, ..PageLimit::WHOLE }, Revision(58)).unwrap();
    assert_eq!(two.len(), 2, "it stops at the bound of its page");
    assert!(matches!(view.first(&all, PageLimit::WHOLE, Revision(59)), Err(KvError::Future { .. })));
}
