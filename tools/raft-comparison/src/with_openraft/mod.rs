//! A member that runs openraft, with the log and the transport of this module.

mod log;
mod net;

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{Config, EntryPayload, SnapshotPolicy, StoredMembership};
use serde::{Deserialize, Serialize};
use tonic::transport::{Server, server::TcpIncoming};

use crate::member::{
    self, APPEND_BYTES, ELECTION_MS, HEARTBEAT_MS, Library, Member, Setup, State, WRITE_BYTES,
};

openraft::declare_raft_types!(pub Types: D = Data, R = (), Node = openraft::EmptyNode);

type Raft = openraft::Raft<Types, Machine>;

/// A write. openraft requires `Display`, which `Bytes` lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Data(Bytes);

impl fmt::Display for Data {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} bytes", self.0.len())
    }
}

pub async fn run(setup: Setup, incoming: TcpIncoming) -> Result<()> {
    // The earliest campaign comes after the lease of twice this timeout, plus the timeout itself.
    let timeout_ms =
        if setup.library == Library::OpenraftShortTimeouts { ELECTION_MS / 3 } else { ELECTION_MS };
    let config = Config {
        heartbeat_interval: HEARTBEAT_MS,
        election_timeout_min: timeout_ms,
        election_timeout_max: 2 * timeout_ms,
        enable_pre_vote: Some(true),
        max_payload_entries: APPEND_BYTES / WRITE_BYTES as u64,
        snapshot_policy: SnapshotPolicy::Never,
        ..Config::default()
    };

    let syncs = Arc::new(AtomicU64::new(0));
    let log = log::Log::create(&setup.directory, syncs.clone())?;
    let network = net::Network::new(&setup.addresses)?;
    let state = State::default();
    let machine = Machine { state: state.clone(), applied: None, membership: StoredMembership::default() };
    let raft = Raft::new(setup.id, Arc::new(config.validate()?), network, log, machine).await?;
    tokio::spawn(Server::builder().serve_with_incoming(net::service(raft.clone()), incoming));

    // The other members learn the membership from the first one's log.
    if setup.id == 1 {
        raft.initialize(setup.addresses.keys().copied().collect::<BTreeSet<u64>>()).await?;
    }
    member::serve(setup.id, Running { raft, syncs }, state).await
}

struct Running {
    raft: Raft,
    syncs: Arc<AtomicU64>,
}

impl Member for Running {
    async fn write(&self, data: Bytes) -> bool {
        self.raft.client_write(Data(data)).await.is_ok()
    }

    fn syncs(&self) -> u64 {
        self.syncs.load(Ordering::Relaxed)
    }
}

pub struct Machine {
    state: State,
    applied: Option<LogIdOf<Types>>,
    membership: StoredMembershipOf<Types>,
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = ();
    type SnapshotBuilder = NoSnapshots;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + openraft::OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            self.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(Data(data)) => self.state.apply(&data),
                EntryPayload::Membership(next) => self.membership = StoredMembership::new(self.applied, next),
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> NoSnapshots {
        NoSnapshots
    }

    async fn install_snapshot(&mut self, _meta: &SnapshotMetaOf<Types>, _snapshot: ()) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, ()>>> {
        Ok(None)
    }
}

pub struct NoSnapshots;

impl RaftSnapshotBuilder<Types> for NoSnapshots {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, ()>> {
        Err(ErrorKind::Unsupported.into())
    }
}
