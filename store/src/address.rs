//! Addresses of the other stores, as PD reports them, and the routes of Raft messages to these stores.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;
use prost::Message;
use raft_core::net::Peers;
use raft_core::{Destination, Router};
use tokio::sync::Notify;
use tracing::{debug, warn};

use crate::inbound::EnvelopeContext;
use crate::{PeerId, RegionId, StoreCore, StoreId};

/// Interval between two reads of PD's list of stores. Addresses change only when a store moves.
const REFRESH: Duration = Duration::from_secs(10);
/// Pause before the list is read again because a store was not in it.
const REFRESH_MISSING: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct Addresses {
    known: RwLock<HashMap<StoreId, String>>,
    missing: Notify,
}

impl Addresses {
    /// Returns the address of a store. If it is unknown, [`Addresses::follow`] reads PD's list again.
    pub fn get(&self, store: StoreId) -> Option<String> {
        let found = self.known.read().get(&store).cloned();
        if found.is_none() {
            self.missing.notify_one();
        }
        found
    }

    /// Gives the worst of TiKV's network scores to the stores that Raft messages do not reach. PD could not
    /// learn that from a Region that has no leader.
    pub fn network_scores(&self, transport: &Peers) -> Vec<(u64, u64)> {
        let known = self.known.read();
        let unreachable = known.iter().filter(|(_, address)| transport.is_unreachable(address));
        unreachable.map(|(store, _)| (store.0, 100)).collect()
    }

    /// Replaces all addresses by those of PD's list.
    pub fn replace(&self, stores: Vec<proto::metapb::Store>) {
        let list = stores.into_iter().map(|store| {
            let address = if store.peer_address.is_empty() { store.address } else { store.peer_address };
            (StoreId(store.id), address)
        });
        *self.known.write() = list.collect();
    }

    /// Keeps the list up to date until dropped.
    pub async fn follow(self: Arc<Self>, pd: pd_client::Client) {
        loop {
            tokio::select! {
                () = self.missing.notified() => tokio::time::sleep(REFRESH_MISSING).await,
                () = tokio::time::sleep(REFRESH) => {}
            }
            match pd.get_all_stores(false).await {
                Ok(stores) => self.replace(stores),
                Err(error) => warn!(%error, "PD sent no list of stores; using the last one"),
            }
        }
    }
}

/// Finds the address for a message of any Raft group of one store.
pub struct RegionRouter {
    core: Arc<StoreCore>,
    addresses: Arc<Addresses>,
}

impl RegionRouter {
    pub fn new(core: Arc<StoreCore>, addresses: Arc<Addresses>) -> Self {
        Self { core, addresses }
    }
}

impl Router for RegionRouter {
    fn route(&self, group: u64, to: u64) -> Option<Destination> {
        let peer = self.core.regions.get(RegionId(group))?;
        let Some(store) = peer.store_of(PeerId(to)) else {
            debug!(store = %self.core.id, region = group, to, "the address of a peer's store is unknown; asking PD");
            self.core.signals.doubtful.add(RegionId(group));
            return None;
        };
        Some(Destination {
            address: self.addresses.get(store)?,
            context: context(&self.core, &peer, store, false),
        })
    }
}

/// Data that every envelope carries besides its Raft message.
pub fn context(core: &StoreCore, peer: &crate::region::Peer, to: StoreId, removed: bool) -> Bytes {
    // A peer without data knows its Region only from another peer's message. Sending that on could spread an
    // outdated Region.
    let region = (peer.generation().is_some()).then(|| peer.region().as_ref().clone());
    let context = EnvelopeContext { from_store: core.id.0, to_store: to.0, region, removed, merges: true };
    context.encode_to_vec().into()
}
