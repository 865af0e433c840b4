//! A fake placement driver and transport for tests of cases that are rare with real ones, such as a request
//! that is accepted but whose response is lost. The fake PD knows only one member, IDs, one store and the
//! first Region.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use pd_client::Client;
use proto::metapb::{self, Region};
use proto::pdpb::pd_server::{Pd, PdServer};
use proto::pdpb::{self, ErrorType, Member, ResponseHeader};
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tonic::codegen::BoxStream;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

use crate::RegionId;

use crate::{Node, NodeConfig, StoreConfig, Tuning};

const CLUSTER: u64 = 7;

/// Serves until dropped.
pub struct FakePd {
    address: String,
    known: Arc<Mutex<Known>>,
    server: JoinHandle<()>,
    heartbeats: mpsc::UnboundedReceiver<pdpb::RegionHeartbeatRequest>,
    buckets: mpsc::UnboundedReceiver<pdpb::ReportBucketsRequest>,
    close: Arc<Notify>,
}

#[derive(Default)]
struct Known {
    ids: u64,
    first: Option<Region>,
    store: Option<metapb::Store>,
    asked: Vec<RegionId>,
    refuses: bool,
    away: Duration,
    first_calls: BTreeMap<&'static str, Instant>,
}

impl Known {
    fn is_there_for(&mut self, call: &'static str) -> Result<(), Status> {
        let first = self.first_calls.entry(call).or_insert_with(Instant::now);
        if first.elapsed() < self.away { Err(Status::unavailable("no leader")) } else { Ok(()) }
    }
}

struct Service {
    address: String,
    known: Arc<Mutex<Known>>,
    heartbeats: mpsc::UnboundedSender<pdpb::RegionHeartbeatRequest>,
    buckets: mpsc::UnboundedSender<pdpb::ReportBucketsRequest>,
    close: Arc<Notify>,
}

impl FakePd {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let known = Arc::new(Mutex::new(Known::default()));
        let (taken, heartbeats) = mpsc::unbounded_channel();
        let (taken_buckets, buckets) = mpsc::unbounded_channel();
        let close = Arc::new(Notify::new());
        let service = Service {
            address: address.clone(),
            known: known.clone(),
            heartbeats: taken,
            buckets: taken_buckets,
            close: close.clone(),
        };
        let server = tokio::spawn(async move {
            let serve = Server::builder().add_service(PdServer::new(service));
            serve.serve_with_incoming(TcpIncoming::from(listener)).await.unwrap();
        });
        Self { address, known, server, heartbeats, buckets, close }
    }

    pub async fn client(&self) -> Client {
        Client::connect([&self.address]).await.unwrap()
    }

    /// Starts a node with one store, which connects to this PD.
    pub async fn start_node(&self, directory: &Path, tuning: Tuning) -> Node {
        let stores = vec![store_config(directory)];
        let pd_endpoints = vec![self.address().into()];
        Node::start(NodeConfig { pd_endpoints, stores, tuning, tls: tls::Tls::default() }).await.unwrap()
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    pub async fn region_heartbeat(&mut self) -> pdpb::RegionHeartbeatRequest {
        self.heartbeats.recv().await.unwrap()
    }

    pub async fn bucket_report(&mut self) -> pdpb::ReportBucketsRequest {
        self.buckets.recv().await.unwrap()
    }

    pub fn close_region_heartbeats(&self) {
        self.close.notify_waiters();
    }

    /// IDs of the Regions that were requested by ID since the last call, in order.
    pub fn take_asked(&self) -> Vec<RegionId> {
        std::mem::take(&mut self.known.lock().asked)
    }

    /// Each call of a store's startup fails for this long after it is first made.
    pub fn be_away_at_each_first_call(&self, away: Duration) {
        self.known.lock().away = away;
    }

    /// Sets whether requests for a Region by ID fail.
    pub fn refuse(&self, refuses: bool) {
        self.known.lock().refuses = refuses;
    }
}

impl Drop for FakePd {
    fn drop(&mut self) {
        self.server.abort();
    }
}

pub fn store_config(directory: &Path) -> StoreConfig {
    let (addr, data_dir) = ("127.0.0.1:0".to_owned(), directory.join("store"));
    StoreConfig { advertise_addr: addr.clone(), addr, data_dir, ..StoreConfig::default() }
}

fn header(error: Option<ErrorType>) -> Option<ResponseHeader> {
    let error = error.map(|kind| pdpb::Error { r#type: kind.into(), message: kind.as_str_name().to_owned() });
    Some(ResponseHeader { cluster_id: CLUSTER, error })
}

#[tonic::async_trait]
impl Pd for Service {
    async fn get_members(
        &self,
        _: Request<pdpb::GetMembersRequest>,
    ) -> Result<Response<pdpb::GetMembersResponse>, Status> {
        let member = Member {
            name: "pd".into(),
            member_id: 1,
            client_urls: vec![format!("http://{}", self.address)],
            ..Member::default()
        };
        Ok(Response::new(pdpb::GetMembersResponse {
            header: header(None),
            members: vec![member.clone()],
            leader: Some(member),
            ..pdpb::GetMembersResponse::default()
        }))
    }

    async fn alloc_id(
        &self,
        request: Request<pdpb::AllocIdRequest>,
    ) -> Result<Response<pdpb::AllocIdResponse>, Status> {
        let count = request.into_inner().count;
        let mut known = self.known.lock();
        known.is_there_for("AllocID")?;
        known.ids += u64::from(count.max(1));
        Ok(Response::new(pdpb::AllocIdResponse { header: header(None), id: known.ids, count }))
    }

    async fn is_bootstrapped(
        &self,
        _: Request<pdpb::IsBootstrappedRequest>,
    ) -> Result<Response<pdpb::IsBootstrappedResponse>, Status> {
        self.known.lock().is_there_for("IsBootstrapped")?;
        let bootstrapped = self.known.lock().first.is_some();
        Ok(Response::new(pdpb::IsBootstrappedResponse { header: header(None), bootstrapped }))
    }

    async fn bootstrap(
        &self,
        request: Request<pdpb::BootstrapRequest>,
    ) -> Result<Response<pdpb::BootstrapResponse>, Status> {
        let mut known = self.known.lock();
        let refusal = known.first.is_some().then_some(ErrorType::AlreadyBootstrapped);
        if refusal.is_none() {
            known.first = request.into_inner().region;
        }
        Ok(Response::new(pdpb::BootstrapResponse {
            header: header(refusal),
            ..pdpb::BootstrapResponse::default()
        }))
    }

    async fn get_region(
        &self,
        _: Request<pdpb::GetRegionRequest>,
    ) -> Result<Response<pdpb::GetRegionResponse>, Status> {
        let region = self.known.lock().first.clone();
        Ok(Response::new(pdpb::GetRegionResponse {
            header: header(None),
            region,
            ..pdpb::GetRegionResponse::default()
        }))
    }

    async fn get_region_by_id(
        &self,
        request: Request<pdpb::GetRegionByIdRequest>,
    ) -> Result<Response<pdpb::GetRegionResponse>, Status> {
        let mut known = self.known.lock();
        if known.refuses {
            return Err(Status::internal("a defect"));
        }
        known.asked.push(RegionId(request.into_inner().region_id));
        Ok(Response::new(pdpb::GetRegionResponse { header: header(None), ..Default::default() }))
    }

    async fn scan_regions(
        &self,
        _: Request<pdpb::ScanRegionsRequest>,
    ) -> Result<Response<pdpb::ScanRegionsResponse>, Status> {
        let region = self.known.lock().first.clone();
        let regions = region.map(|region| pdpb::Region { region: Some(region), ..pdpb::Region::default() });
        Ok(Response::new(pdpb::ScanRegionsResponse {
            header: header(None),
            regions: regions.into_iter().collect(),
            ..pdpb::ScanRegionsResponse::default()
        }))
    }

    async fn put_store(
        &self,
        request: Request<pdpb::PutStoreRequest>,
    ) -> Result<Response<pdpb::PutStoreResponse>, Status> {
        self.known.lock().is_there_for("PutStore")?;
        self.known.lock().store = request.into_inner().store;
        Ok(Response::new(pdpb::PutStoreResponse { header: header(None), ..Default::default() }))
    }

    async fn get_all_stores(
        &self,
        _: Request<pdpb::GetAllStoresRequest>,
    ) -> Result<Response<pdpb::GetAllStoresResponse>, Status> {
        self.known.lock().is_there_for("GetAllStores")?;
        let stores = self.known.lock().store.clone().into_iter().collect();
        Ok(Response::new(pdpb::GetAllStoresResponse { header: header(None), stores }))
    }

    async fn store_heartbeat(
        &self,
        _: Request<pdpb::StoreHeartbeatRequest>,
    ) -> Result<Response<pdpb::StoreHeartbeatResponse>, Status> {
        Ok(Response::new(pdpb::StoreHeartbeatResponse { header: header(None), ..Default::default() }))
    }

    async fn region_heartbeat(
        &self,
        request: Request<Streaming<pdpb::RegionHeartbeatRequest>>,
    ) -> Result<Response<BoxStream<pdpb::RegionHeartbeatResponse>>, Status> {
        let (mut stream, heartbeats) = (request.into_inner(), self.heartbeats.clone());
        let closed = self.close.clone();
        let responses = futures::stream::once(async move {
            let read = async {
                while let Ok(Some(heartbeat)) = stream.message().await {
                    let _ = heartbeats.send(heartbeat);
                }
            };
            tokio::select! {
                () = closed.notified() => {}
                () = read => {}
            }
            Err(Status::unavailable("the stream is over"))
        });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn report_buckets(
        &self,
        request: Request<Streaming<pdpb::ReportBucketsRequest>>,
    ) -> Result<Response<pdpb::ReportBucketsResponse>, Status> {
        let mut stream = request.into_inner();
        while let Some(report) = stream.message().await? {
            let _ = self.buckets.send(report);
        }
        Err(Status::unknown("EOF"))
    }
}

/// A transport that sends nothing.
pub struct Mute;

impl raft_core::Transport for Mute {
    fn send(&self, _: proto::raftcore::Envelope) {}

    fn send_snapshot(&self, _: proto::raftcore::Envelope, _: std::path::PathBuf) {}
}
