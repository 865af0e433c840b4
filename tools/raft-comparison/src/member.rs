//! The part of a member process that is the same for both libraries: the state, the clients, and the requests
//! that arrive on its standard input.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, stdin, stdout};
use tokio::net::TcpListener;
use tonic::transport::server::TcpIncoming;

use crate::{with_openraft, with_raft_core};

/// Makes the program run as a member.
pub const FLAG: &str = "--member";
pub const HEARTBEAT_MS: u64 = 50;
/// The shortest election timeout. The longest is twice as long.
pub const ELECTION_MS: u64 = 300;
pub const WRITE_BYTES: usize = 100;
/// Limit for the writes in one append message.
pub const APPEND_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Library {
    RaftCore,
    Openraft,
    OpenraftShortTimeouts,
}

impl Library {
    pub fn name(self) -> &'static str {
        match self {
            Self::RaftCore => "raft-core",
            Self::Openraft => "openraft",
            Self::OpenraftShortTimeouts => "openraft, short timeouts",
        }
    }
}

/// The first message to a member, after it has reported its address.
#[derive(Serialize, Deserialize)]
pub struct Setup {
    pub library: Library,
    pub id: u64,
    pub addresses: BTreeMap<u64, String>,
    pub directory: PathBuf,
}

#[derive(Serialize, Deserialize)]
pub enum Request {
    /// Returns the ID of the write, or `None` if it failed.
    Write,
    /// Returns a [`Load`].
    Load { clients: usize, length: Duration },
    /// Returns the IDs of all applied writes.
    Applied,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Load {
    pub acknowledged: Vec<u64>,
    pub latencies: Vec<Duration>,
    pub failed: u64,
    pub syncs: u64,
    pub elapsed: Duration,
}

impl Load {
    /// Acknowledged writes per second.
    pub fn rate(&self) -> f64 {
        self.acknowledged.len() as f64 / self.elapsed.as_secs_f64()
    }
}

/// The replicated state: the IDs of the applied writes.
#[derive(Clone, Default)]
pub struct State(Arc<Mutex<Vec<u64>>>);

impl State {
    /// Ignores the empty entries that a leader appends for itself.
    pub fn apply(&self, data: &[u8]) {
        if let Some(id) = data.first_chunk::<8>() {
            self.0.lock().push(u64::from_le_bytes(*id));
        }
    }
}

/// A running member of either library.
pub trait Member: Send + Sync + 'static {
    /// Returns true once the write is committed and applied here, and false if it failed.
    fn write(&self, data: Bytes) -> impl Future<Output = bool> + Send;

    /// How often this member has synced its log.
    fn syncs(&self) -> u64;
}

pub async fn run() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    send(&mut stdout(), &listener.local_addr()?.to_string()).await?;
    let setup: Setup = receive(&mut stdin()).await?.context("the member received no setup")?;

    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    match setup.library {
        Library::RaftCore => with_raft_core::run(setup, incoming).await,
        Library::Openraft | Library::OpenraftShortTimeouts => with_openraft::run(setup, incoming).await,
    }
}

/// Handles requests until the standard input is closed.
pub async fn serve<M: Member>(id: u64, member: M, state: State) -> Result<()> {
    // Each member has its own range of write IDs.
    let writer = Arc::new(Writer { member, next_id: AtomicU64::new(id << 48) });
    let mut output = stdout();
    while let Some(request) = receive::<Request>(&mut stdin()).await? {
        match request {
            Request::Write => send(&mut output, &writer.write().await).await?,
            Request::Load { clients, length } => {
                send(&mut output, &run_clients(&writer, clients, length).await?).await?;
            }
            Request::Applied => {
                let applied = state.0.lock().clone();
                send(&mut output, &applied).await?;
            }
        }
    }
    Ok(())
}

struct Writer<M> {
    member: M,
    next_id: AtomicU64,
}

impl<M: Member> Writer<M> {
    /// Returns the ID of the write if it was acknowledged.
    async fn write(&self) -> Option<u64> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let mut data = vec![b'x'; WRITE_BYTES];
        data[..8].copy_from_slice(&id.to_le_bytes());
        self.member.write(Bytes::from(data)).await.then_some(id)
    }

    async fn write_until(self: Arc<Self>, end: Instant) -> Load {
        let mut load = Load::default();
        while Instant::now() < end {
            let began = Instant::now();
            if let Some(id) = self.write().await {
                load.latencies.push(began.elapsed());
                load.acknowledged.push(id);
            } else {
                load.failed += 1;
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        load
    }
}

async fn run_clients<M: Member>(writer: &Arc<Writer<M>>, clients: usize, length: Duration) -> Result<Load> {
    let syncs_before = writer.member.syncs();
    let began = Instant::now();
    let tasks = (0..clients).map(|_| tokio::spawn(Arc::clone(writer).write_until(began + length)));
    let loads = futures::future::try_join_all(tasks).await?;

    let mut total =
        Load { elapsed: began.elapsed(), syncs: writer.member.syncs() - syncs_before, ..Load::default() };
    for load in loads {
        total.acknowledged.extend(load.acknowledged);
        total.latencies.extend(load.latencies);
        total.failed += load.failed;
    }
    Ok(total)
}

pub fn encode(message: &impl Serialize) -> Vec<u8> {
    postcard::to_allocvec(message).expect("every message has a postcard encoding")
}

pub async fn send(pipe: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> Result<()> {
    let data = encode(message);
    pipe.write_u64(data.len() as u64).await?;
    pipe.write_all(&data).await?;
    Ok(pipe.flush().await?)
}

/// Returns `None` if the other process has closed the pipe.
pub async fn receive<T: DeserializeOwned>(pipe: &mut (dyn AsyncRead + Unpin)) -> Result<Option<T>> {
    let length = match pipe.read_u64().await {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        length => length?,
    };
    let mut data = vec![0_u8; usize::try_from(length)?];
    pipe.read_exact(&mut data).await?;
    Ok(Some(postcard::from_bytes(&data)?))
}
