//! A member that runs raft-core, with its own log and transport.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use proto::eraftpb::ConfState;
use raft_core::net::{self, Handshake, Peers};
use raft_core::{
    Committed, Destination, GroupConfig, Handle, Mark, Outcome, Router, Runtime, RuntimeConfig,
    SnapshotWriter, Start, StateMachine,
};
use tonic::transport::{Server, server::TcpIncoming};

use crate::member::{self, APPEND_BYTES, ELECTION_MS, HEARTBEAT_MS, Member, Setup, State};

const GROUP: u64 = 1;
const TICK_MS: u64 = 10;

pub async fn run(setup: Setup, incoming: TcpIncoming) -> Result<()> {
    let voters = setup.addresses.keys().copied().collect();
    let network = Arc::new(Network(setup.addresses));
    let peers = Peers::new(network.clone(), network.clone(), tokio::runtime::Handle::current());
    let config = RuntimeConfig { tick: Duration::from_millis(TICK_MS), ..RuntimeConfig::pd(setup.directory) };
    let runtime = Runtime::start(config, peers.clone(), Box::new(drop))?;
    let handle = runtime.handle().clone();
    peers.attach(handle.clone());

    let service = net::service(Arc::new(handle.clone()), network);
    tokio::spawn(Server::builder().serve_with_incoming(service, incoming));

    let config = GroupConfig {
        election_tick: (ELECTION_MS / TICK_MS) as usize,
        heartbeat_tick: (HEARTBEAT_MS / TICK_MS) as usize,
        max_size_per_msg: APPEND_BYTES,
        // More entries than a measurement writes, so no follower needs a snapshot.
        log_keep: 1 << 40,
        ..GroupConfig::pd(setup.id)
    };
    let state = State::default();
    let machine = Machine { state: state.clone(), mark: Mark::default() };
    let start = Start::Bootstrap(ConfState { voters, ..ConfState::default() });
    handle.create(GROUP, config, start, Box::new(machine)).await?;

    member::serve(setup.id, handle, state).await
}

impl Member for Handle {
    async fn write(&self, data: Bytes) -> bool {
        self.propose(GROUP, None, data).await.is_ok()
    }

    fn syncs(&self) -> u64 {
        self.counters().log_syncs.load(Ordering::Relaxed)
    }
}

struct Machine {
    state: State,
    mark: Mark,
}

impl StateMachine for Machine {
    fn mark(&self) -> Mark {
        self.mark.clone()
    }

    fn bootstrap(&mut self, mark: Mark) -> io::Result<()> {
        self.mark = mark;
        Ok(())
    }

    fn apply(&mut self, entries: Vec<Committed>) -> io::Result<Vec<Outcome>> {
        let outcomes = vec![Outcome::default(); entries.len()];
        for entry in entries {
            match entry {
                Committed::Normal { index, term, data } => {
                    self.state.apply(&data);
                    self.mark.index = index;
                    self.mark.term = term;
                }
                Committed::ConfChange { index, term, next, .. } => {
                    self.mark = Mark { index, term, conf_state: next };
                }
            }
        }
        Ok(outcomes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn snapshot(&mut self) -> io::Result<SnapshotWriter> {
        Err(ErrorKind::Unsupported.into())
    }

    fn install(&mut self, _mark: Mark, _file: &mut dyn io::Read) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
}

struct Network(BTreeMap<u64, String>);

impl Router for Network {
    fn route(&self, _group: u64, to: u64) -> Option<Destination> {
        Some(Destination { address: self.0.get(&to)?.clone(), context: Bytes::new() })
    }
}

impl Handshake for Network {
    fn greeting(&self) -> Bytes {
        Bytes::from_static(b"raft-comparison")
    }

    fn admit(&self, _theirs: &[u8]) -> Result<(), String> {
        Ok(())
    }
}
