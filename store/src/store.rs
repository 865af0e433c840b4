//! One store, from its start to its end.

use std::sync::Arc;
use std::time::Duration;

use axum::middleware;
use bytes::Bytes;
use futures::StreamExt;
use pd_client::Client;
use prost::Message;
use proto::debugpb::debug_server::DebugServer;
use proto::metapb;
use proto::tikvpb::tikv_server::TikvServer;
use raft_core::net::{self, Handshake};
use raft_core::{Runtime, RuntimeConfig};
use tls::Tls;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::address::{Addresses, RegionRouter};
use crate::boot::{self, BootError, until_pd_responds};
use crate::debug::DebugService;
use crate::engine::{Engine, MapEngine};
use crate::heartbeat::{self, Disk, unix_seconds};
use crate::ident::{DataDir, DirectoryError};
use crate::inbound::InboundFilter;
use crate::raw::RawService;
use crate::readiness::{self, Readiness};
use crate::roles::check_store;
use crate::status::{self, Pages};
use crate::{
    STORE_VERSION, StoreConfig, StoreCore, StoreId, Tuning, leadership, lifecycle, merger, server, splitter,
};

/// Most bytes in a request. The Go client puts up to 128 commands into one message, each with a value of up
/// to 8 MiB. A somewhat larger value still arrives, so that the client receives `RaftEntryTooLarge` and not a
/// broken stream.
const MAX_REQUEST_BYTES: usize = 136 * (8 << 20);
/// Most bytes in a response. This is enough for the largest response of one command (`raw/read.rs`) and the
/// others in the same message.
const MAX_RESPONSE_BYTES: usize = 128 << 20;
/// Longest time for which a store that stops tries to transfer its leaders. A transfer takes milliseconds if
/// it is possible at all. If the other stores stop too, a longer wait does not help.
const TRANSFERS_WITHIN: Duration = Duration::from_secs(1);
/// Most leaders that are transferred at the same time.
const TRANSFERS_MAX: usize = 32;

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error(transparent)]
    Boot(#[from] BootError),
    #[error(transparent)]
    Raft(#[from] raft_core::Error),
    #[error("{0}")]
    Listen(std::io::Error),
    #[error("store data: {0}")]
    Engine(#[from] std::io::Error),
    #[error("a task ended early: {0}")]
    Task(#[from] tokio::task::JoinError),
}

/// A store that has its directory and its addresses, but is not connected to PD yet. So errors in these
/// settings are reported before any waiting.
pub struct Prepared {
    config: StoreConfig,
    dir: DataDir,
    listener: TcpListener,
    status: Option<TcpListener>,
    address: String,
    status_address: String,
}

pub struct Store {
    core: Arc<StoreCore>,
    runtime: Runtime,
    tasks: JoinSet<()>,
    stop: CancellationToken,
    removed: CancellationToken,
    address: String,
    status_address: String,
    // Dropped last, so that the directory is unlocked only when everything else has ended.
    dir: DataDir,
}

impl StoreError {
    /// Whether PD has removed the store permanently. It then does not start, but this is not a fault.
    pub fn is_removal(&self) -> bool {
        matches!(self, Self::Boot(BootError::Directory(DirectoryError::Removed { .. })))
    }
}

impl Prepared {
    /// Locks the directory and binds the addresses.
    pub async fn new(config: StoreConfig) -> Result<Self, StoreError> {
        let directory = config.data_dir.clone();
        let dir =
            tokio::task::spawn_blocking(move || DataDir::open(&directory)).await?.map_err(BootError::from)?;
        let (listener, bound) = server::bind("addr", &config.addr).await.map_err(StoreError::Listen)?;
        let status = match config.status_addr.as_str() {
            "" => None,
            address => Some(server::bind("status-addr", address).await.map_err(StoreError::Listen)?),
        };
        let address = with_port(&config.advertise_addr, bound.port());
        let status_address =
            status.as_ref().map_or(String::new(), |(_, at)| match address.rsplit_once(':') {
                // Others cannot connect to a wildcard, but it includes the advertised host.
                Some((host, _)) if tls::is_wildcard(&config.status_addr) => format!("{host}:{}", at.port()),
                _ => with_port(&config.status_addr, at.port()),
            });
        let status = status.map(|(listener, _)| listener);
        Ok(Self { config, dir, listener, status, address, status_address })
    }
}

impl Store {
    /// Starts a store. Returns once its Regions run and it serves requests.
    pub async fn start(prepared: Prepared, tuning: Tuning, pd: Client, tls: Tls) -> Result<Self, StoreError> {
        let Prepared { config, dir, listener, status, address, status_address } = prepared;
        let ident = until_pd_responds(|| boot::ident(&dir, &pd)).await?;
        let (path, on) = (dir.engine(), dir.space().clone());
        let engine = tokio::task::spawn_blocking(move || MapEngine::open_on(&path, &on)).await??;
        let engine: Arc<dyn Engine> = Arc::new(engine);
        let meta = meta(ident.store(), &config, &address, &status_address);
        until_pd_responds(|| boot::bootstrap(&engine, &pd, &meta)).await?;
        until_pd_responds(|| boot::announce(&dir, &pd, meta.clone())).await?;
        let addresses = Arc::new(Addresses::default());
        addresses.replace(until_pd_responds(|| pd.get_all_stores(false)).await?);

        let core = StoreCore::new(ident.cluster_id, ident.store(), engine, tuning);
        let handshake: Arc<dyn Handshake> = Arc::new(SameClusterCheck {
            cluster_id: ident.cluster_id,
            store: ident.store(),
            tls: tls.clone(),
        });
        let router = Arc::new(RegionRouter::new(core.clone(), addresses.clone()));
        let transport = net::Peers::new(router, handshake.clone(), tokio::runtime::Handle::current());
        let mut raft = RuntimeConfig::store(dir.raft(), format!("store-{}", ident.store_id));
        raft.tick = core.tuning.tick;
        let sender = transport.clone();
        let space = dir.space().clone();
        let started = move || Runtime::start_on(&space, raft, sender, Box::new(|_| {}));
        let runtime = tokio::task::spawn_blocking(started).await??;
        let handle = runtime.handle().clone();
        transport.attach(handle.clone());
        core.attach(handle.clone(), runtime.groups_on_disk());
        lifecycle::restart(&core).await?;

        let (creations, to_create) = mpsc::channel(lifecycle::MAX_CREATIONS);
        let inbound_filter = Arc::new(InboundFilter::new(core.clone(), handle, transport.clone(), creations));
        let readiness = Readiness::of(&core);
        let (stop, removed) = (CancellationToken::new(), CancellationToken::new());
        let mut tasks = JoinSet::new();
        tasks.spawn(server::serve(
            listener,
            tls.clone(),
            grpc(&core, inbound_filter, handshake),
            stop.clone(),
        ));
        if let Some(listener) = status {
            let data_dir = config.data_dir.display().to_string();
            let pages = Pages {
                core: core.clone(),
                readiness: readiness.clone(),
                address: address.clone(),
                data_dir,
            };
            tasks.spawn(server::serve(listener, tls.clone(), status::router(pages), stop.clone()));
        }
        let disk = Disk { directory: config.data_dir.clone(), capacity_bytes: config.capacity_bytes };
        tasks.spawn(readiness::follow(core.clone(), addresses.clone(), readiness, tls));
        tasks.spawn(addresses.clone().follow(pd.clone()));
        tasks.spawn(lifecycle::run(core.clone(), pd.clone(), to_create));
        tasks.spawn(splitter::run(core.clone(), pd.clone()));
        tasks.spawn(merger::run(core.clone()));
        tasks.spawn(heartbeat::run_regions(core.clone(), pd.clone()));
        if core.tuning.bucket_bytes.is_some() {
            tasks.spawn(heartbeat::run_buckets(core.clone(), pd.clone()));
        }
        let network_scores = move || addresses.network_scores(&transport);
        tasks.spawn(heartbeat::run_store(core.clone(), pd, disk, network_scores, removed.clone()));
        info!(store = %core.id, address, status = status_address, regions = core.regions.len(), "store serves");
        Ok(Self { core, runtime, tasks, stop, removed, address, status_address, dir })
    }

    pub fn id(&self) -> StoreId {
        self.core.id
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// HTTP address, or empty if the store does not serve HTTP.
    pub fn status_address(&self) -> &str {
        &self.status_address
    }

    pub fn core(&self) -> &Arc<StoreCore> {
        &self.core
    }

    /// Waits until PD has removed this store permanently.
    pub async fn removed(&self) {
        self.removed.cancelled().await;
    }

    /// Stops the store after its removal, and marks its directory so that no store uses it again.
    pub async fn retire(self) {
        let id = self.core.id;
        if let Err(error) = self.dir.mark_removed(id) {
            warn!(store = %id, %error, "the removal could not be recorded in the data directory, so do not use this directory again");
        }
        info!(store = %id, "this store was removed from the cluster; its data directory cannot be used again");
        self.stop().await;
    }

    /// Transfers leadership of its Regions, as far as this is possible within 1 s, and then stops everything.
    pub async fn stop(mut self) {
        if tokio::time::timeout(TRANSFERS_WITHIN, transfer_leaderships(&self.core)).await.is_err() {
            warn!(store = %self.core.id, "not all leaderships were transferred in time");
        }
        self.stop.cancel();
        // A write that waits for disk space would keep the threads from ending.
        self.dir.space().close();
        self.tasks.shutdown().await;
        let (core, runtime) = (self.core, self.runtime);
        let id = core.id;
        let ended = tokio::task::spawn_blocking(move || {
            runtime.stop();
            core.engine.sync()
        });
        match ended.await {
            Ok(Ok(())) => info!(store = %id, "store stopped"),
            Ok(Err(error)) => {
                warn!(store = %id, %error, "the engine could not be synced; the raft log still has all writes");
            }
            Err(error) => warn!(store = %id, %error, "the store did not stop cleanly"),
        }
    }
}

/// Transfers the leadership of each Region to another voter.
async fn transfer_leaderships(core: &Arc<StoreCore>) {
    let Some(handle) = core.handle() else { return };
    let led = core.regions.all().into_iter().filter(|peer| peer.leads(handle));
    let moves = led.map(|peer| async move {
        let others = leadership::other_voters(&peer);
        if others.is_empty() {
            return;
        }
        if let Err(why) = leadership::transfer_leadership(core, &peer, others).await {
            info!(store = %core.id, region = %peer.region_id(), why, "leadership was not transferred");
        }
    });
    futures::stream::iter(moves).buffer_unordered(TRANSFERS_MAX).collect::<Vec<()>>().await;
}

fn grpc(
    core: &Arc<StoreCore>,
    inbound_filter: Arc<InboundFilter>,
    handshake: Arc<dyn Handshake>,
) -> axum::Router {
    let raw = TikvServer::new(RawService::new(core.clone()))
        .max_decoding_message_size(MAX_REQUEST_BYTES)
        .max_encoding_message_size(MAX_RESPONSE_BYTES);
    let (_, health) = tonic_health::server::health_reporter();
    let routes = tonic::service::Routes::new(raw)
        .add_service(net::service(inbound_filter, handshake))
        .add_service(DebugServer::new(DebugService::new(core.clone())))
        .add_service(health);
    let (app, roles) = (server::grpc(routes), &core.tuning.roles);
    if !roles.is_given() {
        return app;
    }
    app.layer(middleware::from_fn_with_state(Arc::clone(roles), check_store))
}

fn meta(id: StoreId, config: &StoreConfig, address: &str, status_address: &str) -> metapb::Store {
    let program = std::env::current_exe().ok();
    let deploy_path =
        program.as_deref().and_then(std::path::Path::parent).map(|path| path.display().to_string());
    metapb::Store {
        id: id.0,
        address: address.to_owned(),
        peer_address: address.to_owned(),
        status_address: status_address.to_owned(),
        labels: config.labels.clone(),
        version: STORE_VERSION.to_owned(),
        git_hash: "Unknown git hash".to_owned(),
        start_timestamp: i64::try_from(unix_seconds()).unwrap_or_default(),
        deploy_path: deploy_path.unwrap_or_default(),
        ..metapb::Store::default()
    }
}

/// If the port is 0, replaces it by the one that the system chose.
fn with_port(address: &str, port: u16) -> String {
    match address.strip_suffix(":0") {
        Some(host) => format!("{host}:{port}"),
        None => address.to_owned(),
    }
}

/// How a store identifies itself to other stores.
#[derive(Clone, PartialEq, prost::Message)]
struct Identity {
    #[prost(uint64, tag = "1")]
    cluster_id: u64,
    #[prost(uint64, tag = "2")]
    store_id: u64,
}

/// Accepts Raft connections only from stores of the same cluster.
struct SameClusterCheck {
    cluster_id: u64,
    store: StoreId,
    tls: Tls,
}

impl Handshake for SameClusterCheck {
    fn greeting(&self) -> Bytes {
        Identity { cluster_id: self.cluster_id, store_id: self.store.0 }.encode_to_vec().into()
    }

    fn admit(&self, theirs: &[u8]) -> Result<(), String> {
        let theirs = Identity::decode(theirs).map_err(|error| format!("not a store's handshake: {error}"))?;
        if theirs.cluster_id != self.cluster_id {
            let (ours, theirs) = (self.cluster_id, theirs.cluster_id);
            return Err(format!("this store belongs to cluster {ours}, but the caller to cluster {theirs}"));
        }
        if theirs.store_id == 0 {
            return Err("0 is not a valid store ID".into());
        }
        Ok(())
    }

    fn tls(&self) -> Tls {
        self.tls.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_of_another_cluster_are_refused() {
        let check = |cluster_id| SameClusterCheck { cluster_id, store: StoreId(4), tls: Tls::default() };
        assert!(check(7).admit(&check(7).greeting()).is_ok());
        let text = check(7).admit(&check(8).greeting()).unwrap_err();
        assert!(text.contains("cluster 7") && text.contains("cluster 8"), "{text}");
        assert!(check(7).admit(b"\xff\xff").is_err());
    }

    #[test]
    fn a_free_port_is_reported_as_it_is() {
        assert_eq!(with_port("127.0.0.1:0", 4_711), "127.0.0.1:4711");
        assert_eq!(with_port("host:20160", 4_711), "host:20160");
    }
}
