//! A replicated key-value service that needs no dependency but raft-core. Each member is a process with its
//! own directory. Build it with `cargo build -p raft-core --example replicated_kv`, and start three:
//!
//! ```sh
//! kv=target/debug/examples/replicated_kv
//! for n in 1 2 3; do
//!   $kv $n data/$n 127.0.0.1:700$n 127.0.0.1:800$n init 1=127.0.0.1:7001 2=127.0.0.1:7002 3=127.0.0.1:7003 &
//! done
//! ```
//!
//! A client sends one line per connection. Only the leader serves it, and the others respond with its ID:
//!
//! ```sh
//! echo put color teal | nc 127.0.0.1 8001
//! echo get color | nc 127.0.0.1 8001
//! ```
//!
//! To restart a member, pass only its first four arguments. To replace one, start a new member with `join`,
//! send the requests `add 4 127.0.0.1:7004`, `promote 4` and `remove 1`, and stop the old member:
//!
//! ```sh
//! $kv 4 data/4 127.0.0.1:7004 127.0.0.1:8004 join &
//! ```
//!
//! Neither port authenticates its callers, so keep both on a network that you trust.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use raft_core::net::{self, Handshake, Peers};
use raft_core::tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use raft_core::tokio::net::{TcpListener, TcpStream};
use raft_core::tonic::transport::{Server, server::TcpIncoming};
use raft_core::{
    Bytes, Committed, ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Destination, GroupConfig,
    Handle, Mark, Outcome, Router, Runtime, RuntimeConfig, RuntimeOptions, SnapshotWriter, Start,
    StateMachine, UnknownEntry, tokio,
};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const USAGE: &str =
    "usage: replicated_kv ID DIR PEER_ADDRESS CLIENT_ADDRESS [init ID=PEER_ADDRESS... | join]";
/// A runtime can host thousands of Raft groups. This service needs only one.
const GROUP: u64 = 1;
/// Keeps the members of different clusters apart.
const CLUSTER: &str = "replicated-kv";
const MAX_REQUEST_BYTES: u64 = 64 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A learner may become a voter once it lacks at most this many entries.
const MAX_LAG: u64 = 100;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [id, dir, peer_address, client_address, mode @ ..] = &arguments[..] else { return Err(USAGE.into()) };
    let id: u64 = id.parse()?;
    let dir = Path::new(dir);

    let peer_port = TcpIncoming::from(TcpListener::bind(peer_address).await?).with_nodelay(Some(true));
    let client_port = TcpListener::bind(client_address).await?;
    let store = Store::open(dir)?;
    let greeting = format!("{CLUSTER} {id} {peer_address}").into();
    let network = Arc::new(Network { greeting, store: store.clone(), callers: Mutex::default() });

    // `Peers` sends Raft messages, and `net::service` receives them.
    let peers = Peers::new(network.clone(), network.clone(), tokio::runtime::Handle::current());
    let (report, failed) = tokio::sync::oneshot::channel();
    let options = RuntimeOptions::default().on_fatal(move |error| drop(report.send(error)));
    let runtime = Runtime::start_with(RuntimeConfig::new(dir.join("raft")), peers.clone(), options)?;
    let raft = runtime.handle().clone();
    peers.attach(raft.clone());
    let service = net::service(Arc::new(raft.clone()), network);

    let start = match mode {
        // This fails if the log is gone, because a member must not forget its votes.
        [] => Start::Restart,
        [word] if word == "join" => Start::Empty,
        [word, founders @ ..] if word == "init" => Start::Bootstrap(store.init(founders)?),
        _ => return Err(USAGE.into()),
    };
    raft.create(GROUP, GroupConfig::new(id), start, Box::new(store.clone())).await?;

    tokio::select! {
        result = Server::builder().serve_with_incoming(service, peer_port) => Ok(result?),
        result = serve_clients(client_port, raft, store) => result,
        error = failed => Err(error?.into()),
    }
}

async fn serve_clients(port: TcpListener, raft: Handle, store: Store) -> Result<()> {
    loop {
        let (client, _) = port.accept().await?;
        tokio::spawn(tokio::time::timeout(
            REQUEST_TIMEOUT,
            serve_client(client, raft.clone(), store.clone()),
        ));
    }
}

async fn serve_client(mut client: TcpStream, raft: Handle, store: Store) -> io::Result<()> {
    let mut request = String::new();
    BufReader::new((&mut client).take(MAX_REQUEST_BYTES)).read_line(&mut request).await?;

    let response = respond(&request, &raft, &store).await.unwrap_or_else(|error| format!("error: {error}"));
    client.write_all(format!("{response}\n").as_bytes()).await
}

async fn respond(request: &str, raft: &Handle, store: &Store) -> Result<String> {
    let request = request.strip_suffix('\n').ok_or("the request is incomplete or too long")?;
    let words: Vec<&str> = request.split_whitespace().collect();
    match words[..] {
        ["get", key] => {
            // After this, the local state contains every acknowledged write, so the read is linearizable.
            raft.read_index(GROUP).await?;
            return Ok(store.state().pairs.get(key).ok_or("no such key")?.clone());
        }
        ["put", key, value] => {
            raft.propose(GROUP, None, format!("put {key} {value}").into()).await?;
        }
        // A new member does not vote yet, so the group stays available while it receives its snapshot.
        ["add", id, address] => change(raft, ConfChangeType::AddLearnerNode, id.parse()?, address).await?,
        ["promote", id] => promote(raft, id.parse()?).await?,
        ["remove", id] => change(raft, ConfChangeType::RemoveNode, id.parse()?, "").await?,
        _ => return Err("expected get KEY, put KEY VALUE, add ID ADDRESS, promote ID or remove ID".into()),
    }
    Ok("ok".into())
}

async fn promote(raft: &Handle, id: u64) -> Result<()> {
    // Only the leader knows the progress of the others, and this call fails on all other members.
    raft.read_index(GROUP).await?;
    let status = raft.status(GROUP).ok_or("the group has stopped")?.borrow().clone();
    let matched = status.progress.iter().find(|member| member.id == id).map_or(0, |member| member.matched);
    if matched == 0 || matched + MAX_LAG < status.committed {
        return Err(format!("member {id} has not caught up yet").into());
    }
    change(raft, ConfChangeType::AddNode, id, "").await
}

/// The address of a new member travels in the same entry as the change.
async fn change(raft: &Handle, kind: ConfChangeType, id: u64, address: &str) -> Result<()> {
    if id == 0 {
        return Err("a member's ID must not be 0".into());
    }
    let changes = vec![ConfChangeSingle { change_type: kind.into(), node_id: id }];
    let change = ConfChangeV2 { changes, context: address.to_owned().into(), ..ConfChangeV2::default() };
    raft.propose_conf_change(GROUP, None, change).await?;
    Ok(())
}

/// The replicated state. Its file and its snapshots have the same format: the mark, then lines of text.
#[derive(Clone, Default)]
struct State {
    /// The last log entry that the other fields reflect.
    mark: Mark,
    pairs: BTreeMap<String, String>,
    /// Removed members stay here, so that their IDs are never used again.
    addresses: BTreeMap<u64, String>,
}

impl State {
    fn read(file: &mut dyn Read) -> io::Result<Self> {
        let mut state = Self { mark: Mark::read_from(file)?, ..Self::default() };
        for line in io::read_to_string(file)?.lines() {
            state.execute(line).map_err(io::Error::other)?;
        }
        Ok(state)
    }

    fn write(&self, file: &mut dyn Write) -> io::Result<()> {
        self.mark.write_to(file)?;
        self.addresses.iter().try_for_each(|(id, address)| writeln!(file, "member {id} {address}"))?;
        self.pairs.iter().try_for_each(|(key, value)| writeln!(file, "put {key} {value}"))
    }

    fn execute(&mut self, line: &str) -> Result<()> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            // A leader appends empty entries of its own.
            [] => None,
            ["put", key, value] => self.pairs.insert(key.into(), value.into()),
            ["member", id, address] => self.addresses.insert(id.parse()?, address.into()),
            _ => return Err(format!("unknown command: {line}").into()),
        };
        Ok(())
    }

    fn apply(&mut self, entry: Committed) -> io::Result<Outcome> {
        match entry {
            Committed::Normal { index, term, data } => {
                let line = String::from_utf8_lossy(&data);
                self.execute(&line).map_err(|error| UnknownEntry::error(index, error))?;
                self.mark = Mark { index, term, conf_state: self.mark.conf_state.clone() };
            }
            Committed::ConfChange { index, term, change, next } => {
                self.mark = Mark { index, term, conf_state: self.mark.conf_state.clone() };
                if let [added] = &change.changes[..]
                    && added.change_type() == ConfChangeType::AddLearnerNode
                {
                    if self.addresses.contains_key(&added.node_id) {
                        return Ok(Outcome { output: "this ID is already taken".into(), refused: true });
                    }
                    self.addresses.insert(added.node_id, String::from_utf8_lossy(&change.context).into());
                }
                self.mark.conf_state = next;
            }
        }
        Ok(Outcome::default())
    }
}

/// The state machine. It saves the state only when the runtime asks, because the log replays the rest.
#[derive(Clone)]
struct Store {
    dir: PathBuf,
    state: Arc<Mutex<State>>,
}

impl Store {
    fn open(dir: &Path) -> io::Result<Self> {
        let state = match File::open(dir.join("state")) {
            Ok(mut file) => State::read(&mut file)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => State::default(),
            Err(error) => return Err(error),
        };
        Ok(Self { dir: dir.to_owned(), state: Arc::new(Mutex::new(state)) })
    }

    /// Saves the addresses of the first members, which no log entry contains, and returns their membership.
    fn init(&self, founders: &[String]) -> Result<ConfState> {
        let mut voters = Vec::new();
        for founder in founders {
            let (id, address) = founder.split_once('=').ok_or(USAGE)?;
            self.state().execute(&format!("member {id} {address}"))?;
            voters.push(id.parse()?);
        }
        self.save()?;
        Ok(ConfState { voters, ..ConfState::default() })
    }

    /// Replaces the file atomically, so a power cut leaves either the old state or the new one.
    fn save(&self) -> io::Result<()> {
        let mut content = Vec::new();
        self.state().write(&mut content)?;

        let draft = self.dir.join("state.draft");
        let mut file = File::create(&draft)?;
        file.write_all(&content)?;
        file.sync_all()?;
        fs::rename(draft, self.dir.join("state"))?;
        File::open(&self.dir)?.sync_all()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds the state")
    }
}

impl StateMachine for Store {
    fn mark(&self) -> Mark {
        self.state().mark.clone()
    }

    fn bootstrap(&mut self, mark: Mark) -> io::Result<()> {
        self.state().mark = mark;
        Ok(())
    }

    fn apply(&mut self, entries: Vec<Committed>) -> io::Result<Vec<Outcome>> {
        let mut state = self.state();
        entries.into_iter().map(|entry| state.apply(entry)).collect()
    }

    fn flush(&mut self) -> io::Result<()> {
        self.save()
    }

    fn snapshot(&mut self) -> io::Result<SnapshotWriter> {
        let state = self.state().clone();
        Ok(Box::new(move |file: &mut dyn Write| {
            state.write(file)?;
            Ok(state.mark)
        }))
    }

    fn install(&mut self, mark: Mark, file: &mut dyn Read) -> io::Result<()> {
        let state = State::read(file)?;
        *self.state() = state;
        self.save()?;
        println!("installed a snapshot at index {}", mark.index);
        Ok(())
    }
}

/// Tells the transport where the members are, and who may connect.
struct Network {
    greeting: Bytes,
    store: Store,
    /// Addresses from greetings. A new or lagging member must respond to a leader that its state lacks.
    callers: Mutex<BTreeMap<u64, String>>,
}

impl Network {
    fn callers(&self) -> MutexGuard<'_, BTreeMap<u64, String>> {
        self.callers.lock().expect("no thread panics while it holds the addresses")
    }
}

impl Router for Network {
    fn route(&self, _group: u64, to: u64) -> Option<Destination> {
        let greeted = self.callers().get(&to).cloned();
        let address = greeted.or_else(|| self.store.state().addresses.get(&to).cloned())?;
        Some(Destination { address, context: Bytes::new() })
    }
}

impl Handshake for Network {
    fn greeting(&self) -> Bytes {
        self.greeting.clone()
    }

    fn admit(&self, theirs: &[u8]) -> std::result::Result<(), String> {
        let greeting = String::from_utf8_lossy(theirs);
        let words: Vec<&str> = greeting.split(' ').collect();
        let [CLUSTER, id, address] = words[..] else { return Err("it belongs to another cluster".into()) };
        let id: u64 = id.parse().map_err(|_| "its ID is not a number")?;
        self.callers().insert(id, address.into());
        Ok(())
    }
}
