//! A host with a handler survives a fatal error, and its runtime does not.

use std::io::{self, Read};
use std::process::Command;
use std::sync::atomic::Ordering;
use std::sync::mpsc::channel;

use raft_core::{
    BootTime, Committed, GroupConfig, Mark, Outcome, ProposeError, Runtime, RuntimeConfig, RuntimeOptions,
    SnapshotWriter, Start, StateMachine,
};

use crate::cluster::{Book, GROUP, Ledger, TIMEOUT, Wire, eventually, voters};

/// Fails on the first entry with data.
struct Failing(fn() -> io::Error);

impl StateMachine for Failing {
    fn mark(&self) -> Mark {
        Mark::default()
    }

    fn bootstrap(&mut self, _mark: Mark) -> io::Result<()> {
        Ok(())
    }

    fn apply(&mut self, entries: Vec<Committed>) -> io::Result<Vec<Outcome>> {
        if entries.iter().any(|entry| matches!(entry, Committed::Normal { data, .. } if !data.is_empty())) {
            return Err((self.0)());
        }
        Ok(vec![Outcome::default(); entries.len()])
    }

    fn flush(&mut self) -> io::Result<()> {
        unreachable!("the log is too short to be cut")
    }

    fn snapshot(&mut self) -> io::Result<SnapshotWriter> {
        unreachable!("there is no other member")
    }

    fn install(&mut self, _mark: Mark, _file: &mut dyn Read) -> io::Result<()> {
        unreachable!("there is no other member")
    }
}

#[tokio::test]
async fn a_fatal_error_reaches_the_handler_and_stops_the_runtime_for_good() {
    survive(Failing(|| io::Error::other("bad sector")), "apply of group 7 failed: bad sector").await;
    survive(Failing(|| raft_core::UnknownEntry::error(3, "too new")), "entry 3: too new").await;
    survive(Failing(|| panic!("a bug")), "panicked: a bug").await;
}

/// The test runs itself under strace, which fails one sync. As in Linux, the syncs after it would succeed.
#[tokio::test]
async fn no_write_is_acknowledged_after_a_failed_sync_of_the_log() {
    const IS_TRACED: &str = "LOG_WITH_FAILING_SYNC";
    const FAILING_SYNC: u64 = 20;
    if std::env::var_os(IS_TRACED).is_none() {
        if Command::new("strace").arg("-V").output().is_err() && std::env::var_os("CI").is_none() {
            return eprintln!("skipped: strace is missing");
        }
        let inject = format!("inject=fdatasync:error=EIO:when={FAILING_SYNC}");
        let mut strace = Command::new("strace");
        strace.args(["-f", "-e", "trace=fdatasync", "-e", &inject]).env(IS_TRACED, "1");
        let output =
            strace.arg(std::env::current_exe().unwrap()).arg("after_a_failed_sync").output().unwrap();
        let said = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes)).concat();
        return assert!(said.contains("(INJECTED)") && said.contains("1 passed"), "{said}");
    }

    let dir = tempfile::tempdir().unwrap();
    let (report, reported) = channel();
    let options = RuntimeOptions::default().on_fatal(move |error| report.send(error.to_string()).unwrap());
    let runtime = Runtime::start_with(RuntimeConfig::new(dir.path()), Wire::new(), options).unwrap();
    let (raft, ledger) = (runtime.handle(), Box::new(Ledger::new(Book::open(dir.path().join("book")))));
    raft.create(GROUP, GroupConfig::new(1), Start::Bootstrap(voters(&[1])), ledger).await.unwrap();
    eventually("a lease", || {
        raft.lease(GROUP).is_none_or(|it| it.check(BootTime::now()).is_some()).then_some(())
    })
    .await;

    let syncs = || raft.counters().log_syncs.load(Ordering::Relaxed);
    let mut before = syncs();
    while raft.propose(GROUP, None, "record".into()).await.is_ok() {
        let after = syncs();
        assert!(after > before && after < FAILING_SYNC, "a write was acknowledged without its sync");
        before = after;
    }
    let error = reported.recv_timeout(TIMEOUT).unwrap();
    assert!(error.contains(".raftlog: sync failed"), "{error}");
    eventually("the end of the group", || raft.status(GROUP).is_none().then_some(())).await;
}

async fn survive(machine: Failing, expected: &str) {
    let dir = tempfile::tempdir().unwrap();
    let config = RuntimeConfig::new(dir.path());
    let (report, reported) = channel();
    let options = RuntimeOptions::default().on_fatal(move |error| report.send(error.to_string()).unwrap());
    let runtime = Runtime::start_with(config.clone(), Wire::new(), options).unwrap();
    let raft = runtime.handle().clone();
    raft.create(GROUP, GroupConfig::new(1), Start::Bootstrap(voters(&[1])), Box::new(machine)).await.unwrap();
    let lease = raft.lease(GROUP).unwrap();
    eventually("a lease", || lease.check(BootTime::now())).await;

    assert_eq!(raft.propose(GROUP, None, "first".into()).await, Err(ProposeError::Unknown));
    let error = reported.recv_timeout(TIMEOUT).unwrap();
    assert!(error.ends_with(expected), "{error}");

    eventually("the end of the group", || raft.status(GROUP).is_none().then_some(())).await;
    assert_eq!(lease.check(BootTime::now()), None);
    assert_eq!(raft.propose(GROUP, None, "second".into()).await, Err(ProposeError::NoGroup));
    assert_eq!(raft.read_index(GROUP).await, Err(ProposeError::NoGroup));

    // The directory is free again, and its log has the entry that was committed.
    drop(runtime);
    let runtime = Runtime::start_with(config, Wire::new(), RuntimeOptions::default()).unwrap();
    let book = Book::open(dir.path().join("book"));
    let ledger = Box::new(Ledger::new(book.clone()));
    runtime.handle().create(GROUP, GroupConfig::new(1), Start::Restart, ledger).await.unwrap();
    eventually("the entry", || (book.records() == ["first"]).then_some(())).await;
}
