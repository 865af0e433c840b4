//! Tests a member whose log has an entry that only a newer version understands.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use pd_kv::PD_GROUP;
use proto::eraftpb::ConfState;
use proto::pdpb::GetMembersRequest;
use proto::raftcore::Envelope;
use raft_core::{
    Committed, GroupConfig, Mark, Outcome, Role, Runtime, RuntimeConfig, SnapshotWriter, Start, StateMachine,
    Transport,
};

use crate::server::{Server, TIMEOUT};

/// Plays the newer version of the only member, which has this ID. It accepts every entry and stores nothing.
struct NewerVersion(u64);

impl StateMachine for NewerVersion {
    fn mark(&self) -> Mark {
        Mark { index: 1, term: 1, conf_state: ConfState { voters: vec![self.0], ..ConfState::default() } }
    }

    fn bootstrap(&mut self, _: Mark) -> io::Result<()> {
        Ok(())
    }

    fn apply(&mut self, entries: Vec<Committed>) -> io::Result<Vec<Outcome>> {
        Ok(vec![Outcome::default(); entries.len()])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn snapshot(&mut self) -> io::Result<SnapshotWriter> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn install(&mut self, _: Mark, _: &mut dyn io::Read) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl Transport for NewerVersion {
    fn send(&self, _: Envelope) {}

    fn send_snapshot(&self, _: Envelope, _: PathBuf) {}
}

/// Commits a command in field 15 to the log of a stopped member. Returns the index of its entry.
async fn commit_unknown_command(server: &Server, id: u64) -> u64 {
    let config = RuntimeConfig::pd(server.data_dir().join("raft"));
    let runtime = Runtime::start(config, Arc::new(NewerVersion(id)), Box::new(|_| {})).unwrap();
    let raft = runtime.handle();
    raft.create(PD_GROUP, GroupConfig::pd(id), Start::Restart, Box::new(NewerVersion(id))).await.unwrap();
    let mut status = raft.status(PD_GROUP).unwrap();
    let elected = status.wait_for(|status| status.role == Role::Leader);
    drop(tokio::time::timeout(TIMEOUT, elected).await.unwrap().unwrap());
    raft.propose(PD_GROUP, None, b"\x78\x01"[..].into()).await.unwrap().index
}

#[tokio::test]
async fn a_member_stops_at_an_unknown_entry_at_every_start() {
    let mut server = Server::with_log_file();
    let members = server.connect().await.client.get_members(GetMembersRequest::default()).await.unwrap();
    let id = members.into_inner().members[0].member_id;
    server.terminate();
    server.wait_for_end();
    let message = format!("cannot decode committed entry {}", commit_unknown_command(&server, id).await);
    for starts in 1..=2 {
        server.restart();
        assert_eq!(server.wait_for_end(), Some(1));
        let log = std::fs::read_to_string(server.data_dir().with_file_name("pd.log")).unwrap();
        assert_eq!(log.matches(&message).count(), starts, "{log}");
        assert!(log.contains("newer version") && !log.contains("the disk failed"), "{log}");
    }
}
