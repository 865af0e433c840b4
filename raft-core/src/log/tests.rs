use std::cell::RefCell;
use std::collections::BTreeSet;
use std::process::Command as Process;

use proto::eraftpb::{ConfState, SnapshotMetadata};
use proto::raftcore::{Envelope, SnapshotDescriptor};
use raft::{GetEntriesContext, Storage, StorageError};

use super::*;
use crate::{Runtime, RuntimeConfig, Transport};

const GROUP: u64 = 3;

struct Opened {
    log: Log,
    counters: Arc<Counters>,
}

fn open(dir: &Path) -> Opened {
    let counters = Arc::new(Counters::default());
    Opened { log: Log::open(dir, &Arc::default(), counters.clone()).unwrap(), counters }
}

fn entries(range: std::ops::Range<u64>, term: u64, bytes: usize) -> Vec<Entry> {
    range.map(|index| Entry { index, term, data: vec![b'x'; bytes].into(), ..Entry::default() }).collect()
}

fn hard_state(term: u64, vote: u64, commit: u64) -> HardState {
    HardState { term, vote, commit, ..HardState::default() }
}

fn at(index: u64, term: u64) -> LogStart {
    LogStart { index, term }
}

/// A group with entries 2 to 99 of term 4, 64 KiB each: more than the cache holds.
fn filled(log: &Log) -> GroupLog {
    let mut batch = WriteBatch::default();
    batch.begin(GROUP, at(1, 1), &hard_state(1, 0, 1), None);
    log.write(&mut batch);
    let found = log.find(GROUP).unwrap().unwrap();
    let mut group = log.group(GROUP, &found, raft::eraftpb::ConfState::default());
    let new = entries(2..100, 4, 64 << 10);
    batch.append(GROUP, &new);
    batch.hard_state(GROUP, &hard_state(4, 2, 50));
    log.write(&mut batch);
    group.appended(new);
    group
}

fn indexes(read: raft::Result<Vec<Entry>>) -> Vec<u64> {
    read.unwrap().iter().map(|e| e.index).collect()
}

#[test]
fn reads_span_the_engine_and_the_cache() {
    let dir = tempfile::tempdir().unwrap();
    let opened = open(dir.path());
    let group = filled(&opened.log);
    assert_eq!(indexes(group.read(2, 100, u64::MAX)), (2..100).collect::<Vec<_>>());
    assert_eq!(indexes(group.read(2, 100, 0)), [2]);
    assert_eq!(indexes(group.read(98, 100, 0)), [98]);
    assert_eq!(indexes(group.read(98, 99, u64::MAX)), [98]);
    assert_eq!([group.term(1), group.term(2), group.term(99)], [Ok(1), Ok(4), Ok(4)]);
    let compacted = raft::Error::Store(StorageError::Compacted);
    assert_eq!(group.read(1, 5, u64::MAX).unwrap_err(), compacted);
    assert_eq!(group.term(0).unwrap_err(), compacted);
    assert!(group.entries(99, 101, None, GetEntriesContext::empty(false)).is_err());
}

#[test]
fn everything_is_there_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    drop(filled(&open(dir.path()).log));
    let opened = open(dir.path());
    let found = opened.log.find(GROUP).unwrap().unwrap();
    assert_eq!(
        found,
        Found { hard_state: hard_state(4, 2, 50), start: at(1, 1), last: 99, ..Found::default() }
    );
    let group = opened.log.group(GROUP, &found, raft::eraftpb::ConfState::default());
    assert_eq!(indexes(group.read(40, 45, u64::MAX)), (40..45).collect::<Vec<_>>());
    assert_eq!(opened.log.groups(), [GROUP]);
    assert_eq!(opened.log.find(GROUP + 1).unwrap(), None);
}

#[test]
fn a_cut_log_and_an_overwritten_tail_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let opened = open(dir.path());
    let mut group = filled(&opened.log);
    let mut batch = WriteBatch::default();
    let new = entries(90..92, 5, 8);
    batch.append(GROUP, &new);
    batch.cut(GROUP, at(60, 4));
    opened.log.write(&mut batch);
    group.appended(new);
    group.cut(at(60, 4));
    drop((group, opened));
    let opened = open(dir.path());
    let found = opened.log.find(GROUP).unwrap().unwrap();
    assert_eq!((found.start, found.last), (at(60, 4), 91));
    let group = opened.log.group(GROUP, &found, raft::eraftpb::ConfState::default());
    assert_eq!([group.term(60), group.term(89), group.term(91)], [Ok(4), Ok(4), Ok(5)]);
    assert!(group.read(60, 62, u64::MAX).is_err());
}

#[test]
fn rule_15_a_snapshot_and_the_entries_after_it_are_one_write() {
    let dir = tempfile::tempdir().unwrap();
    let opened = open(dir.path());
    drop(filled(&opened.log));
    let metadata = SnapshotMetadata { conf_state: Some(ConfState::default()), index: 500, term: 6 };
    let origin = Origin { metadata: Some(metadata), file: "f".into(), descriptor: None };
    let mut batch = WriteBatch::default();
    batch.begin(GROUP, at(500, 6), &hard_state(6, 0, 500), Some(&origin));
    batch.append(GROUP, &entries(501..503, 6, 8));
    let syncs = opened.counters.log_syncs.load(Ordering::Relaxed);
    opened.log.write(&mut batch);
    assert_eq!(opened.counters.log_syncs.load(Ordering::Relaxed), syncs + 1);
    drop(opened);
    let found = open(dir.path()).log.find(GROUP).unwrap().unwrap();
    let expected = Found {
        hard_state: hard_state(6, 0, 500),
        start: at(500, 6),
        last: 502,
        origin: Some(origin),
        lost: false,
        member: None,
    };
    assert_eq!(found, expected);
}

#[test]
fn damage_in_an_older_file_is_found_at_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let opened = open(dir.path());
    drop(filled(&opened.log));
    let mut next = 100;
    let logs = || {
        let files = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
        files.filter(|file| file.extension().is_some_and(|it| it == "raftlog")).collect::<BTreeSet<_>>()
    };
    while logs().len() < 2 {
        let mut batch = WriteBatch::default();
        batch.append(GROUP, &entries(next..next + 64, 4, 64 << 10));
        opened.log.write(&mut batch);
        next += 64;
    }
    drop(opened);
    let older = logs().first().unwrap().clone();
    let mut bytes = std::fs::read(&older).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&older, bytes).unwrap();
    let refused = Log::open(dir.path(), &Arc::default(), Arc::default()).err().unwrap();
    assert!(
        matches!(&refused, Error::Damaged { file, .. } if *file == older.display().to_string()),
        "{refused}"
    );
}

#[test]
fn a_removed_group_leaves_no_records() {
    let dir = tempfile::tempdir().unwrap();
    let opened = open(dir.path());
    drop(filled(&opened.log));
    let mut batch = WriteBatch::default();
    batch.end(GROUP);
    opened.log.write(&mut batch);
    assert_eq!(opened.log.find(GROUP).unwrap(), None);
    drop(opened);
    let opened = open(dir.path());
    assert_eq!((opened.log.groups(), opened.log.find(GROUP).unwrap()), (Vec::new(), None));
}

#[test]
fn a_new_commit_index_waits_for_the_next_synced_write() {
    let dir = tempfile::tempdir().unwrap();
    let opened = open(dir.path());
    drop(filled(&opened.log));
    let syncs = opened.counters.log_syncs.load(Ordering::Relaxed);
    let mut batch = WriteBatch::default();
    batch.hard_state(GROUP, &hard_state(4, 2, 60));
    opened.log.write(&mut batch);
    assert_eq!(opened.counters.log_syncs.load(Ordering::Relaxed), syncs);
    assert_eq!(opened.log.find(GROUP).unwrap().unwrap().hard_state.commit, 50, "not written yet");
    batch.append(GROUP, &entries(100..101, 4, 8));
    opened.log.write(&mut batch);
    assert_eq!(opened.counters.log_syncs.load(Ordering::Relaxed), syncs + 1);
    assert_eq!(opened.log.find(GROUP).unwrap().unwrap().hard_state.commit, 60);
}

/// Opens a log with tiny files, so that a few writes cause a purge. It uses the engine directly, so the
/// directory ends up as any version would leave it.
fn open_with_small_files(dir: &Path) -> Log {
    let config = Config {
        dir: dir.to_str().unwrap().into(),
        target_file_size: ReadableSize::kb(32),
        purge_threshold: ReadableSize::kb(128),
        batch_compression_threshold: ReadableSize(0),
        enable_log_recycle: false,
        ..Config::default()
    };
    let engine = Engine::open_with_file_system(config, Arc::new(LogFiles { space: Arc::default() })).unwrap();
    Log {
        cipher: Cipher::default(),
        engine: Arc::new(engine),
        dir: dir.into(),
        counters: Arc::default(),
        purging: Arc::default(),
    }
}

fn write(log: &Log, fill: impl FnOnce(&mut WriteBatch)) {
    let mut batch = WriteBatch::default();
    fill(&mut batch);
    batch.must_sync();
    log.write(&mut batch);
}

/// Another group writes until the engine has purged all earlier files, and has copied what it still needs
/// from them.
fn purge_earlier_files(log: &Log) {
    for _ in 0..8 {
        write(log, |batch| {
            batch.begin(GROUP + 1, at(1, 1), &hard_state(1, 0, 1), None);
            batch.append(GROUP + 1, &entries(2..3, 1, 32 << 10));
        });
    }
    log.purge();
}

thread_local! {
    static BEFORE_READ: RefCell<Option<Box<dyn FnMut()>>> = const { RefCell::new(None) };
}

/// Called whenever the engine reads from a file.
pub(super) fn before_read() {
    BEFORE_READ.with_borrow_mut(|act| act.as_mut().map(|act| act()));
}

#[test]
fn rule_15_a_purge_between_two_reads_does_not_fail_the_second() {
    let dir = tempfile::tempdir().unwrap();
    let log = open_with_small_files(dir.path());
    write(&log, |batch| batch.begin(GROUP, at(1, 1), &hard_state(1, 0, 1), None));
    for index in 2..6 {
        write(&log, |batch| batch.append(GROUP, &entries(index..index + 1, 1, 8)));
    }
    let files = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
    let first_file = files.filter(|file| file.extension().is_some_and(|it| it == "raftlog")).min().unwrap();
    let group = log.group(GROUP, &log.find(GROUP).unwrap().unwrap(), raft::eraftpb::ConfState::default());

    // The purge begins during the first read. Each read gives it time, but cannot wait for its end, because
    // the read may hold a lock that the purge needs.
    let ((begin, begun), (end, ended)) = (std::sync::mpsc::channel(), std::sync::mpsc::channel::<()>());
    let purge = std::thread::spawn(move || {
        begun.recv().unwrap();
        purge_earlier_files(&log);
        drop(end);
    });
    BEFORE_READ.set(Some(Box::new(move || {
        let _ = begin.send(());
        let _ = ended.recv_timeout(Duration::from_secs(1));
    })));
    assert_eq!(indexes(group.read(2, 6, u64::MAX)), [2, 3, 4, 5]);
    BEFORE_READ.take();
    purge.join().unwrap();
    assert!(!first_file.exists());
}

#[test]
fn a_round_reads_only_a_part_of_a_long_log_for_followers() {
    let dir = tempfile::tempdir().unwrap();
    let mut group = filled(&open(dir.path()).log);
    let send = |group: &GroupLog, from| group.entries(from, 100, 1 << 20, GetEntriesContext::empty(true));
    assert_eq!((0..100).take_while(|_| send(&group, 2).is_ok()).count(), 5);
    assert_eq!(send(&group, 2), Err(StorageError::LogTemporarilyUnavailable.into()));
    assert_eq!(send(&group, 1), Err(StorageError::Compacted.into()));
    assert_eq!(indexes(send(&group, 99)), [99], "a follower that keeps up is served from memory");
    assert!(group.entries(2, 100, None, GetEntriesContext::empty(false)).is_ok(), "applying cannot wait");
    group.end_round();
    assert!(send(&group, 2).is_ok());
}

/// The test runs itself under strace, which fails one sync of the directory after the other.
#[test]
fn every_failed_sync_of_the_directory_ends_the_process_with_code_1() {
    const DIR: &str = "LOG_WITH_FAILING_SYNC";
    if let Some(dir) = std::env::var_os(DIR) {
        let log = open_with_small_files(Path::new(&dir));
        write(&log, |batch| {
            batch.begin(GROUP, at(1, 1), &hard_state(4, 2, 1), None);
            batch.append(GROUP, &entries(2..10, 4, 8 << 10));
        });
        // The copies fill a file, so the second purge begins a new one for them.
        purge_earlier_files(&log);
        return purge_earlier_files(&log);
    }
    if Process::new("strace").arg("-V").output().is_err() && std::env::var_os("CI").is_none() {
        return eprintln!("skipped: strace is missing");
    }
    for failing in 1.. {
        let dir = tempfile::tempdir().unwrap();
        let mut strace = Process::new("strace");
        strace.args(["-f", "-e", "trace=fsync", "-e", &format!("inject=fsync:error=EIO:when={failing}")]);
        strace.arg("-P").arg(dir.path()).env(DIR, dir.path()).arg(std::env::current_exe().unwrap());
        let output = strace.arg("every_failed_sync_of_the_directory").output().unwrap();
        let trace = String::from_utf8_lossy(&output.stderr);
        if !trace.contains("(INJECTED)") {
            assert!(output.status.success() && failing > 1, "sync {failing}: {trace}");
            assert!(dir.path().join("0000000000000002.rewrite").exists(), "no purge began a file");
            break;
        }
        assert_eq!(output.status.code(), Some(1), "sync {failing}: {trace}");
    }
}

/// The engine copies entries 2 to 9 of term 4. Then the group appends `later` and cuts all its entries, and
/// the engine purges the file with the cut. Returns what a restart must find.
fn cut_after_a_copy(dir: &Path, later: &[Entry]) -> Found {
    let log = open_with_small_files(dir);
    let start = later.last().map(|entry| at(entry.index, entry.term)).unwrap();
    write(&log, |batch| {
        batch.begin(GROUP, at(1, 1), &hard_state(4, 2, 1), None);
        batch.append(GROUP, &entries(2..10, 4, 8));
    });
    purge_earlier_files(&log);
    write(&log, |batch| {
        batch.append(GROUP, later);
        batch.hard_state(GROUP, &hard_state(start.term, 2, start.index));
        batch.cut(GROUP, start);
    });
    purge_earlier_files(&log);
    log.find(GROUP).unwrap().unwrap()
}

#[test]
fn rule_15_a_group_appends_after_a_restart_although_its_cut_was_purged() {
    let dir = tempfile::tempdir().unwrap();
    let before = cut_after_a_copy(dir.path(), &entries(10..50, 4, 8));
    // The first restart appends nothing, and the cut is purged again.
    drop(open(dir.path()));
    purge_earlier_files(&open_with_small_files(dir.path()));
    let log = open(dir.path()).log;
    assert_eq!(log.find(GROUP).unwrap(), Some(before));
    write(&log, |batch| batch.append(GROUP, &entries(50..52, 4, 8)));
    drop(log);
    let log = open(dir.path()).log;
    let group = log.group(GROUP, &log.find(GROUP).unwrap().unwrap(), raft::eraftpb::ConfState::default());
    assert_eq!(indexes(group.read(50, 52, u64::MAX)), [50, 51]);
}

#[test]
fn rule_15_the_entry_on_which_the_engine_panicked_is_there_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    cut_after_a_copy(dir.path(), &entries(10..50, 4, 8));
    let log = open_with_small_files(dir.path());
    let append = || write(&log, |batch| batch.append(GROUP, &entries(50..51, 4, 8)));
    assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(append)).is_err(), "the log has a gap");
    drop(log);
    let log = open(dir.path()).log;
    write(&log, |batch| batch.append(GROUP, &entries(51..52, 4, 8)));
    let group = log.group(GROUP, &log.find(GROUP).unwrap().unwrap(), raft::eraftpb::ConfState::default());
    assert_eq!(indexes(group.read(50, 52, u64::MAX)), [50, 51]);
}

/// With entries 7 to 9 of term 4 at the end of its log, the member would vote for a candidate that lacks the
/// committed entries of term 5.
#[test]
fn rule_15_overwritten_entries_do_not_come_back_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let before = cut_after_a_copy(dir.path(), &entries(5..7, 5, 8));
    let log = open(dir.path()).log;
    assert_eq!(log.find(GROUP).unwrap(), Some(before));
    write(&log, |batch| batch.append(GROUP, &entries(7..8, 5, 8)));
    drop(log);
    assert_eq!(open(dir.path()).log.find(GROUP).unwrap().unwrap().last, 7);
}

struct Nowhere;

impl Transport for Nowhere {
    fn send(&self, _: Envelope) {}

    fn send_snapshot(&self, _: Envelope, _: PathBuf) {}
}

#[tokio::test]
async fn a_group_without_hard_state_or_log_start_does_not_stop_the_runtime_and_can_be_removed() {
    for lost in [HARD_STATE, START] {
        let dir = tempfile::tempdir().unwrap();
        let (logs, snapshots) = (dir.path().join("log"), dir.path().join("snap"));
        std::fs::create_dir(&logs).unwrap();
        std::fs::create_dir(&snapshots).unwrap();
        let opened = open(&logs);
        drop(filled(&opened.log));
        let mut batch = WriteBatch::default();
        batch.engine.delete(GROUP, lost.to_vec());
        batch.must_sync();
        opened.log.write(&mut batch);
        let refused = opened.log.find(GROUP).unwrap_err().to_string();
        assert!(refused.contains("lost") && refused.contains("replaced"), "{refused}");
        drop(opened);

        // Snapshot files of this group, and of one that does not exist.
        let (known, unknown) = (snapshots.join("3-9-0.taken"), snapshots.join("4-9-0.taken"));
        for file in [&known, &unknown] {
            std::fs::write(file, "").unwrap();
        }
        let config = RuntimeConfig::store(dir.path().into(), "t".into());
        let runtime = Runtime::start(config, Arc::new(Nowhere), Box::new(|_| {})).unwrap();
        assert!(known.exists() && !unknown.exists());
        assert_eq!(runtime.groups_on_disk(), [GROUP]);
        runtime.handle().destroy(GROUP).await.unwrap();
        assert!(runtime.groups_on_disk().is_empty());
    }
}

/// The bytes of the records, as the first version wrote them. A change needs a new key or a migration.
#[test]
fn the_format_of_the_records_on_disk_does_not_change() {
    assert_eq!((HARD_STATE, START, ORIGIN), (&b"hard"[..], &b"start"[..], &b"origin"[..]));
    assert_eq!(at(300, 4).encode_to_vec(), [8, 172, 2, 16, 4]);
    let stored = wire::HardState { term: 4, vote: 2, commit: 300 };
    assert_eq!(stored.encode_to_vec(), [8, 4, 16, 2, 24, 172, 2]);
    let conf_state = ConfState { voters: vec![1, 2], learners: vec![3], ..ConfState::default() };
    let origin = Origin {
        metadata: Some(SnapshotMetadata { conf_state: Some(conf_state), index: 5, term: 6 }),
        file: "f".into(),
        descriptor: Some(SnapshotDescriptor { bytes: 7, crc32: 8 }),
    };
    let pinned = [10, 13, 10, 7, 10, 2, 1, 2, 18, 1, 3, 16, 5, 24, 6, 18, 1, 102, 26, 4, 8, 7, 16, 8];
    assert_eq!(origin.encode_to_vec(), pinned);
    assert_eq!(Origin::decode(&pinned[..]).unwrap(), origin);
}
