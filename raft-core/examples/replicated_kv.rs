//! A replicated key-value store. Three members run in this process and talk to each other over gRPC on
//! loopback. We write a key and read it, stop the leader, and read the key again from the new leader.
//!
//! Run it with `cargo run -p raft-core --example replicated_kv`.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use proto::eraftpb::ConfState;
use raft_core::net::{self, Handshake, Peers};
use raft_core::{
    Committed, Destination, GroupConfig, Handle, Mark, Outcome, ProposeError, Router, Runtime, RuntimeConfig,
    SnapshotWriter, Start, StateMachine,
};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::transport::{Server, server::TcpIncoming};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// A runtime can host thousands of Raft groups. We need only one.
const GROUP: u64 = 1;

#[tokio::main]
async fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (mut addresses, mut listeners) = (BTreeMap::new(), Vec::new());
    for id in 1..=3 {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        addresses.insert(id, listener.local_addr()?);
        listeners.push((id, listener));
    }
    let network = Arc::new(Network { addresses });
    let mut members = Vec::new();
    for (id, listener) in listeners {
        members.push(Member::start(id, directory.path().join(id.to_string()), listener, &network).await?);
    }

    let leader = put(&members, "color", "teal").await?;
    println!("member {leader} wrote color = teal");
    let (leader, color) = get(&members, "color").await?;
    println!("member {leader} read color = {color}");

    members.retain(|member| member.id != leader);
    println!("member {leader} stopped");

    let (leader, color) = get(&members, "color").await?;
    println!("member {leader} took over and read color = {color}");
    Ok(())
}

/// Returns the ID of the leader once a majority has stored the write and the leader has applied it.
async fn put(members: &[Member], key: &str, value: &str) -> Result<u64> {
    let entry = Bytes::from(format!("{key}={value}"));
    let leader = on_leader(members, async |raft| raft.propose(GROUP, None, entry.clone()).await).await?;
    Ok(leader.id)
}

/// A linearizable read: after `read_index`, the leader's local state contains every acknowledged write.
async fn get(members: &[Member], key: &str) -> Result<(u64, String)> {
    let leader = on_leader(members, async |raft| raft.read_index(GROUP).await).await?;
    let value = leader.store.0.lock().pairs.get(key).cloned().ok_or("no such key")?;
    Ok((leader.id, value))
}

/// Tries the members in turn until one of them is the leader and serves the request.
async fn on_leader<T>(
    members: &[Member],
    request: impl AsyncFn(&Handle) -> std::result::Result<T, ProposeError>,
) -> Result<&Member> {
    for member in members.iter().cycle().take(1_000) {
        match request(member.runtime.handle()).await {
            Ok(_) => return Ok(member),
            // After `Unknown`, the write may still be applied. Repeating it is safe because ours are
            // idempotent.
            Err(ProposeError::NotLeader { .. } | ProposeError::Busy(_) | ProposeError::Unknown) => {}
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Err("the group has no leader".into())
}

/// One member of the group. Dropping it stops it.
struct Member {
    id: u64,
    store: Store,
    runtime: Runtime,
    server: JoinHandle<std::result::Result<(), tonic::transport::Error>>,
}

impl Member {
    async fn start(
        id: u64,
        directory: PathBuf,
        listener: TcpListener,
        network: &Arc<Network>,
    ) -> Result<Self> {
        // `Peers` sends Raft messages. The callback receives those for unknown groups, which we ignore.
        let peers = Peers::new(network.clone(), network.clone(), tokio::runtime::Handle::current());
        let runtime = Runtime::start(RuntimeConfig::pd(directory), peers.clone(), Box::new(drop))?;
        peers.attach(runtime.handle().clone());

        // Messages arrive through a tonic service, which can share a port with your own services.
        let service = net::service(Arc::new(runtime.handle().clone()), network.clone());
        let server =
            tokio::spawn(Server::builder().serve_with_incoming(service, TcpIncoming::from(listener)));

        // All founding members bootstrap with the same voters. The `pd` presets suit one group with fast
        // failover.
        let voters = network.addresses.keys().copied().collect();
        let start = Start::Bootstrap(ConfState { voters, ..ConfState::default() });
        let store = Store::default();
        runtime.handle().create(GROUP, GroupConfig::pd(id), start, Box::new(store.clone())).await?;
        Ok(Member { id, store, runtime, server })
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.server.abort();
    }
}

/// The state machine. Each log entry, and each line of a snapshot, is the text `key=value`.
#[derive(Clone, Default)]
struct Store(Arc<Mutex<State>>);

#[derive(Clone, Default)]
struct State {
    pairs: BTreeMap<String, String>,
    /// The last log entry that `pairs` reflects. The two must always change together.
    mark: Mark,
}

fn parse(text: &str) -> Option<(String, String)> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()))
}

impl StateMachine for Store {
    fn mark(&self) -> Mark {
        self.0.lock().mark.clone()
    }

    fn bootstrap(&mut self, mark: Mark) -> io::Result<()> {
        self.0.lock().mark = mark;
        Ok(())
    }

    fn apply(&mut self, entries: Vec<Committed>) -> io::Result<Vec<Outcome>> {
        let outcomes = vec![Outcome::default(); entries.len()];
        let mut state = self.0.lock();
        for entry in entries {
            match entry {
                Committed::Normal { index, term, data } => {
                    // The leader's own entries are empty, so they only advance the mark.
                    state.pairs.extend(parse(&String::from_utf8_lossy(&data)));
                    (state.mark.index, state.mark.term) = (index, term);
                }
                Committed::ConfChange { index, term, next, .. } => {
                    state.mark = Mark { index, term, conf_state: next };
                }
            }
        }
        Ok(outcomes)
    }

    /// Our members never restart. If yours do, sync the state to disk here, because the log is compacted
    /// next.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn snapshot(&mut self) -> io::Result<SnapshotWriter> {
        let State { pairs, mark } = self.0.lock().clone();
        Ok(Box::new(move |file: &mut dyn Write| {
            pairs.iter().try_for_each(|(key, value)| writeln!(file, "{key}={value}"))?;
            Ok(mark)
        }))
    }

    fn install(&mut self, mark: Mark, file: &mut dyn Read) -> io::Result<()> {
        let pairs = io::read_to_string(file)?.lines().filter_map(parse).collect();
        *self.0.lock() = State { pairs, mark };
        self.flush()
    }
}

/// Tells the transport where the members are, and who may connect.
struct Network {
    addresses: BTreeMap<u64, SocketAddr>,
}

impl Router for Network {
    fn route(&self, _group: u64, to: u64) -> Option<Destination> {
        Some(Destination { address: self.addresses.get(&to)?.to_string(), context: Bytes::new() })
    }
}

impl Handshake for Network {
    fn greeting(&self) -> Bytes {
        "replicated-kv".into()
    }

    fn admit(&self, theirs: &[u8]) -> std::result::Result<(), String> {
        if self.greeting() == theirs { Ok(()) } else { Err("it belongs to another cluster".into()) }
    }
}
