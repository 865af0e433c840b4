//! A program written for the first release. It must compile and run unchanged: do not adapt it to a change of
//! the crate.
//!
//! It uses all public items, and matches all cases of the errors.

use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use proto::eraftpb::{ConfChangeV2, ConfState};
use proto::raftcore::Envelope;
use raft_core::net::{Gatekeeper, GreetError, Inbound, Peers, greet, service};
use raft_core::{
    Applied, BOOTSTRAP_INDEX, BootTime, Busy, Committed, Counters, Destination, Doubling, Durations, Error,
    GroupConfig, GroupStatus, Handle, Lease, Mark, Outcome, Progress, ProposeError, Result, Role, Router,
    Runtime, RuntimeConfig, Sizes, SnapshotWriter, Start, StateMachine, Tally, Transport,
};

const GROUP: u64 = 7;

/// Counts the bytes of all proposals.
#[derive(Default)]
struct Sum {
    mark: Mark,
    bytes: u64,
}

impl StateMachine for Sum {
    fn mark(&self) -> Mark {
        self.mark.clone()
    }

    fn bootstrap(&mut self, mark: Mark) -> io::Result<()> {
        assert_eq!(mark.index, BOOTSTRAP_INDEX);
        self.mark = mark;
        Ok(())
    }

    fn apply(&mut self, entries: Vec<Committed>) -> io::Result<Vec<Outcome>> {
        let mut outcomes = Vec::new();
        for entry in entries {
            match entry {
                Committed::Normal { index, term, data } => {
                    (self.mark.index, self.mark.term) = (index, term);
                    self.bytes += data.len() as u64;
                }
                Committed::ConfChange { index, term, change: _, next } => {
                    self.mark = Mark { index, term, conf_state: next };
                }
            }
            outcomes.push(Outcome { output: Bytes::from(self.bytes.to_string()), refused: false });
        }
        Ok(outcomes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn snapshot(&mut self) -> io::Result<SnapshotWriter> {
        let (mark, bytes) = (self.mark.clone(), self.bytes);
        Ok(Box::new(move |out: &mut dyn Write| out.write_all(&bytes.to_le_bytes()).map(|()| mark)))
    }

    fn install(&mut self, mark: Mark, file: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        file.read_exact(&mut bytes)?;
        (self.mark, self.bytes) = (mark, u64::from_le_bytes(bytes));
        Ok(())
    }

    fn destroyed(self: Box<Self>) -> io::Result<()> {
        Ok(())
    }
}

/// There is no other member.
struct Alone;

impl Router for Alone {
    fn route(&self, _group: u64, to: u64) -> Option<Destination> {
        // No member has the ID 0.
        (to == 0).then(|| Destination { address: String::new(), context: Bytes::new() })
    }
}

impl Gatekeeper for Alone {
    fn greeting(&self) -> Bytes {
        Bytes::from_static(b"hello")
    }

    fn admit(&self, theirs: &[u8]) -> std::result::Result<(), String> {
        if theirs == b"hello" { Ok(()) } else { Err("a stranger".to_owned()) }
    }

    fn notice(&self, _theirs: &[u8]) -> Bytes {
        Bytes::new()
    }
}

impl Transport for Alone {
    fn send(&self, _envelope: Envelope) {}

    fn send_snapshot(&self, _envelope: Envelope, _file: PathBuf) {}

    fn renew(&self, _group: u64, _to: u64, _started_ns: u64) {}
}

impl Inbound for Alone {
    fn envelope(&self, _envelope: Envelope) {}

    fn snapshot(&self, _envelope: Envelope, _file: PathBuf) {}

    fn snapshot_dir(&self) -> PathBuf {
        PathBuf::new()
    }
}

fn start(config: RuntimeConfig, transport: Arc<dyn Transport>) -> Result<Runtime> {
    Runtime::start(config, transport, Box::new(|_: Envelope| {}))
}

/// The directory, file or group that an error is about.
fn subject(error: Error) -> String {
    match error {
        Error::Folder { dir, reason: _ } => dir,
        Error::Damaged { file, offset } => format!("{file}:{offset}"),
        Error::Io(error) => error.to_string(),
        Error::GroupExists(group) | Error::NoGroup(group) | Error::Inconsistent { group, reason: _ } => {
            group.to_string()
        }
        Error::Stopped => String::new(),
    }
}

/// Whether another attempt at this member can have success.
fn is_temporary(error: &ProposeError) -> bool {
    match error {
        ProposeError::Busy(
            Busy::Transferring
            | Busy::Resting
            | Busy::Listening
            | Busy::ChangingMembership
            | Busy::InboxFull
            | Busy::ReadsFull
            | Busy::Unapplied
            | Busy::Uncommitted,
        ) => true,
        ProposeError::NotLeader { leader } => *leader == 0,
        ProposeError::StaleTerm { asked, term } => asked > term,
        ProposeError::Refused(_) | ProposeError::Unknown | ProposeError::NoGroup => false,
    }
}

async fn leads(handle: &Handle) -> GroupStatus {
    let mut status = handle.status(GROUP).unwrap();
    let leads = status.wait_for(|status| status.role == Role::Leader && status.applied >= status.last);
    tokio::time::timeout(Duration::from_secs(60), leads).await.unwrap().unwrap().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_of_one_serves_a_program_of_the_first_release() {
    let directory = tempfile::tempdir().unwrap();
    let config = RuntimeConfig {
        dir: directory.path().join("raft"),
        name: "released".to_owned(),
        tick: Duration::from_millis(10),
        inbox: 1_024,
    };
    let runtime = start(config, Arc::new(Alone)).unwrap();
    let handle = runtime.handle().clone();
    assert!(runtime.groups_on_disk().is_empty() && runtime.is_log_empty(GROUP).unwrap());
    let members = Start::Bootstrap(ConfState { voters: vec![1], ..ConfState::default() });
    let group = GroupConfig {
        id: 1,
        election_tick: 10,
        heartbeat_tick: 1,
        max_size_per_msg: 1 << 20,
        max_inflight_msgs: 256,
        log_keep: 1_000,
        lease: true,
    };
    handle.create(GROUP, group, members, Box::new(Sum::default())).await.unwrap();
    handle.campaign(GROUP);
    let status = leads(&handle).await;
    let GroupStatus {
        id,
        role,
        term: leader_term,
        leader,
        committed,
        applied,
        applied_term,
        last,
        first,
        conf_state,
        lost_entries,
        progress,
    } = status;
    assert_eq!((id, role, leader, conf_state.voters), (1, Role::Leader, 1, vec![1]));
    assert!(first <= last + 1 && applied <= committed && applied_term <= leader_term && !lost_entries);
    let other = Progress {
        id: 2,
        matched: 0,
        heard_ms: 0,
        answered: raft_core::BootTime(0),
        snapshot: false,
        stuck_ms: 0,
        listens: false,
        lost_entries: false,
    };
    assert!(!progress.contains(&other));

    let Applied { index, term, output } = handle.propose(GROUP, None, "four".into()).await.unwrap();
    assert_eq!((output, term), (Bytes::from_static(b"4"), leader_term));
    assert!(index > BOOTSTRAP_INDEX);
    handle.read_index(GROUP).await.unwrap();
    let stale = handle.propose(GROUP, Some(term + 1), Bytes::new()).await;
    assert!(matches!(stale, Err(ProposeError::StaleTerm { .. })), "{stale:?}");
    let unknown = handle.propose(GROUP + 1, None, Bytes::new()).await.unwrap_err();
    assert!(unknown == ProposeError::NoGroup && !is_temporary(&unknown));
    handle.propose_conf_change(GROUP, None, ConfChangeV2::default()).await.ok();

    let lease: Arc<Lease> = handle.lease(GROUP).unwrap();
    assert!(lease.check(BootTime(u64::MAX)).is_none() && lease.lapses() < u64::MAX);
    let _ages: Option<(Duration, Duration)> = lease.age(BootTime::now() + Duration::from_secs(1));
    let counters: &Arc<Counters> = handle.counters();
    let Counters {
        log_syncs,
        log_sync_ns,
        log_sync,
        entries_appended,
        snapshots_received,
        snapshots_made,
        messages_dropped,
    } = &**counters;
    assert!(log_syncs.load(Relaxed) > 0 && log_sync_ns.load(Relaxed) > 0 && log_sync.tally().count > 0);
    assert!(entries_appended.load(Relaxed) > 0 && messages_dropped.load(Relaxed) == 0);
    assert_eq!((snapshots_received.load(Relaxed), snapshots_made.load(Relaxed)), (0, 0));

    handle.create_soon(GROUP + 1, GroupConfig::region(1), Start::Empty, Box::new(Sum::default()));
    let again = handle.create(GROUP + 1, GroupConfig::region(1), Start::Restart, Box::new(Sum::default()));
    assert_eq!(subject(again.await.unwrap_err()), (GROUP + 1).to_string());
    handle.step(Envelope { group_id: GROUP, ..Envelope::default() });
    handle.step_snapshot(Envelope::default(), handle.snapshot_dir().join("none"));
    handle.report_unreachable(GROUP, 2);
    handle.report_snapshot(GROUP, 2, false);
    handle.set_removed(GROUP, vec![9]);
    assert!(handle.transfer_leader(GROUP, 9).await.is_err());
    assert!(handle.snapshot_dir().starts_with(directory.path()) && handle.inbox_depth().1 == 1_024);
    assert!(handle.leader_heard(GROUP).is_none_or(|heard| heard <= BootTime::now()));
    handle.destroy(GROUP).await.unwrap();
    assert!(matches!(handle.destroy(GROUP).await, Err(Error::NoGroup(GROUP))));
    runtime.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_network_serves_a_program_of_the_first_release() {
    let directory = tempfile::tempdir().unwrap();
    let peers = Peers::new(Arc::new(Alone), Arc::new(Alone), tokio::runtime::Handle::current());
    let runtime = start(RuntimeConfig::pd(directory.path().join("raft")), peers.clone()).unwrap();
    peers.attach(runtime.handle().clone());
    assert_eq!(peers.longest_queue().0, 0);

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let incoming = tonic::transport::server::TcpIncoming::from(listener);
    let raft = service(Arc::new(runtime.handle().clone()), Arc::new(Alone));
    tokio::spawn(tonic::transport::Server::builder().add_service(raft).serve_with_incoming(incoming));
    let within = Duration::from_secs(60);
    assert_eq!(greet(&address, "hello".into(), within).await, Ok("hello".into()));
    let refused = greet(&address, "who".into(), within).await.unwrap_err();
    match refused {
        GreetError::Refused { address: by, reason, notice } => {
            assert_eq!((by, reason.as_str(), notice), (address, "a stranger", Bytes::new()));
        }
        GreetError::Unreachable { address, reason } => panic!("{address}: {reason}"),
    }
    let _service = service(Arc::new(Alone), Arc::new(Alone));
    runtime.stop();
}

#[test]
fn a_store_of_the_first_release_ticks_slower_than_pd() {
    let store = RuntimeConfig::store(PathBuf::from("store"), "1".to_owned());
    assert!(store.tick > RuntimeConfig::pd(PathBuf::from("pd")).tick);
}

#[test]
fn sizes_and_times_are_counted_for_a_program_of_the_first_release() {
    let (sizes, times) = (Sizes::default(), Durations::default());
    sizes.record(3, 2);
    times.record_time(Duration::from_millis(1), 1);
    let Tally { up_to, count, sum } = sizes.tally();
    assert!(!up_to.is_empty() && (count, sum) == (2, 6));
    assert_eq!(times.tally().count, Doubling::<62_500>::default().tally().count + 1);
}
