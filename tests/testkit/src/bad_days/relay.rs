//! A TCP relay in front of a port, which can delay or swallow what passes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// It ends with its connections when it is dropped.
pub struct Relay {
    pub url: String,
    is_cut: Arc<AtomicBool>,
    is_blocking: Arc<AtomicBool>,
    _task: JoinSet<()>,
}

impl Relay {
    /// The server at `url` sees each client's own address.
    pub async fn start(url: &str, round_trip: Duration) -> Result<Self> {
        let target: SocketAddr = tls::without_scheme(url).parse()?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (url, is_cut) = (format!("http://{}", listener.local_addr()?), Arc::<AtomicBool>::default());
        let is_blocking = Arc::<AtomicBool>::default();
        let (cut, blocks) = (Arc::clone(&is_cut), Arc::clone(&is_blocking));
        let accept = async move {
            let mut connections = JoinSet::new();
            while let Ok((client, from)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                if !blocks.load(Relaxed) {
                    connections.spawn(relay(client, from, target, round_trip / 2, Arc::clone(&cut)));
                }
            }
        };
        Ok(Self { url, is_cut, is_blocking, _task: JoinSet::from_iter([accept]) })
    }

    /// The open ones keep working, as after a change of a firewall.
    pub fn block_new_connections(&self) {
        self.is_blocking.store(true, Relaxed);
    }

    /// From now on, nothing passes, and nobody is told so.
    pub fn cut(&self) {
        self.is_cut.store(true, Relaxed);
    }
}

async fn relay(
    client: TcpStream,
    from: SocketAddr,
    target: SocketAddr,
    delay: Duration,
    is_cut: Arc<AtomicBool>,
) -> std::io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((from.ip(), 0).into())?;
    let server = socket.connect(target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.into_split(), server.into_split());
    tokio::join!(pass(from_client, to_server, delay, &is_cut), pass(from_server, to_client, delay, &is_cut));
    Ok(())
}

async fn pass(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, delay: Duration, is_cut: &AtomicBool) {
    let (sender, mut under_way) = mpsc::unbounded_channel();
    let read = async move {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            if !is_cut.load(Relaxed)
                && sender.send((Instant::now() + delay, buffer[..length].to_vec())).is_err()
            {
                return;
            }
        }
    };
    let write = async move {
        while let Some((due, bytes)) = under_way.recv().await {
            sleep_until(due).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(read, write);
}
