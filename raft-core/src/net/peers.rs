//! The client side of the transport. Each address has one limited queue and one connection. Snapshots do not
//! use the queue.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use proto::raftcore::Envelope;
use tokio::sync::Semaphore;

use super::Handshake;
use super::connection::PeerConnection;
use super::queue::MAX_MESSAGES;
use super::snapshot;
use crate::{Handle, Router, Transport};

/// Number of snapshots that are sent at the same time. More would share the same disk and network, and all
/// would end later.
const SNAPSHOTS_AT_ONCE: usize = 4;
/// If a snapshot could not be sent, perhaps because the receiver's disk is full, it is sent again after this
/// time.
const SNAPSHOT_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The transport over gRPC.
pub struct Peers {
    router: Arc<dyn Router>,
    handshake: Arc<dyn Handshake>,
    tokio: tokio::runtime::Handle,
    connections: Mutex<HashMap<String, Arc<PeerConnection>>>,
    snapshots: Arc<Semaphore>,
    reports: OnceLock<Handle>,
    me: Weak<Self>,
}

impl Peers {
    /// Creates a transport whose connections run on the given tokio runtime.
    pub fn new(
        router: Arc<dyn Router>,
        handshake: Arc<dyn Handshake>,
        tokio: tokio::runtime::Handle,
    ) -> Arc<Self> {
        Arc::new_cyclic(|me| Self {
            router,
            handshake,
            tokio,
            connections: Mutex::default(),
            snapshots: Arc::new(Semaphore::new(SNAPSHOTS_AT_ONCE)),
            reports: OnceLock::new(),
            me: me.clone(),
        })
    }

    /// Sets the handle that gets reports about unreachable peers and finished snapshots. Before this call,
    /// there are no reports. A second call has no effect.
    pub fn attach(&self, handle: Handle) {
        let _ = self.reports.set(handle);
    }

    /// Length of the longest queue to one address, and the limit for it, in messages. Above the limit, the
    /// oldest messages are dropped.
    pub fn longest_queue(&self) -> (usize, usize) {
        let connections: Vec<Arc<PeerConnection>> = self.connections.lock().values().cloned().collect();
        (connections.iter().map(|connection| connection.queue.len()).max().unwrap_or(0), MAX_MESSAGES)
    }

    /// Whether the last attempt to send to this address has failed. After an idle minute, it is forgotten.
    pub fn is_unreachable(&self, address: &str) -> bool {
        let connections = self.connections.lock();
        connections.get(address).is_some_and(|it| it.is_broken.load(Ordering::Relaxed))
    }

    /// Finds the address, and fills in the context unless the envelope already has one.
    fn address(&self, envelope: &mut Envelope) -> Option<String> {
        let to = envelope.message.as_ref()?.to;
        let destination = self.router.route(envelope.group_id, to)?;
        if envelope.context.is_empty() {
            envelope.context = destination.context;
        }
        Some(destination.address)
    }

    /// Queues a message for an address, and returns how many messages were dropped. If there is no connection
    /// yet, a new one starts to serve at once.
    fn queue(&self, address: String, envelope: Envelope) -> u64 {
        let mut connections = self.connections.lock();
        if let Some(connection) = connections.get(&address) {
            return connection.queue.push(envelope);
        }
        let connection = Arc::new(PeerConnection::new(address.clone()));
        let dropped = connection.queue.push(envelope);
        connections.insert(address, connection.clone());
        drop(connections);
        let (me, handshake) = (self.me.clone(), self.handshake.clone());
        self.tokio.spawn(async move {
            let reports = || me.upgrade().and_then(|peers| peers.reports.get().cloned());
            loop {
                connection.serve(&*handshake, reports).await;
                // A message may have come after `serve` looked at the queue for the last time.
                let Some(peers) = me.upgrade() else { return };
                let mut connections = peers.connections.lock();
                if connection.queue.is_empty() {
                    connections.remove(&connection.address);
                    return;
                }
            }
        });
        dropped
    }
}

impl Transport for Peers {
    fn send(&self, mut envelope: Envelope) {
        let Some(address) = self.address(&mut envelope) else { return };
        let dropped = self.queue(address, envelope);
        if dropped > 0
            && let Some(handle) = self.reports.get()
        {
            handle.counters().messages_dropped.fetch_add(dropped, Ordering::Relaxed);
        }
    }

    fn renew(&self, group: u64, to: u64, started_ns: u64) {
        let Some(destination) = self.router.route(group, to) else { return };
        if let Some(connection) = self.connections.lock().get(&destination.address) {
            connection.renew(started_ns);
        }
    }

    fn send_snapshot(&self, mut envelope: Envelope, file: PathBuf) {
        let (group, to) = (envelope.group_id, envelope.message.as_ref().map_or(0, |m| m.to));
        let address = self.address(&mut envelope);
        // The file is opened now, because the runtime may remove its name at any time.
        let open = std::fs::File::open(&file);
        let (Some(address), Ok(open)) = (address, open) else {
            if let Some(handle) = self.reports.get() {
                handle.report_snapshot(group, to, false);
            }
            return;
        };
        let cipher = self.reports.get().map(Handle::cipher).unwrap_or_default();
        let (me, handshake, permits) = (self.me.clone(), self.handshake.clone(), self.snapshots.clone());
        self.tokio.spawn(async move {
            let Ok(permit) = permits.acquire_owned().await else { return };
            let sent = snapshot::send(&address, &*handshake, envelope, open, cipher).await;
            drop(permit);
            if let Err(error) = &sent {
                tracing::warn!(group, to, address, %error, "a snapshot could not be sent");
                tokio::time::sleep(SNAPSHOT_AGAIN_AFTER).await;
            }
            let peers = me.upgrade();
            if let Some(handle) = peers.as_ref().and_then(|p| p.reports.get()) {
                handle.report_snapshot(group, to, sent.is_ok());
            }
        });
    }
}
