//! The gRPC calls of tikv/pd that stores and clients use.

use proto::eraftpb::ConfChangeType;
use proto::metapb::{self, PeerRole};
use proto::pdpb::pd_server::Pd;
use proto::pdpb::{self, ErrorType};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::Shared;

/// Replicas of each Region.
const REPLICAS: usize = 3;
/// Responses of a stream that wait for the client.
const WAITING_MAX: usize = 64;

type GrpcResult<T> = Result<Response<T>, Status>;

fn not_leader() -> Status {
    Status::unavailable("not leader")
}

impl Shared {
    fn header(&self) -> Option<pdpb::ResponseHeader> {
        Some(pdpb::ResponseHeader { cluster_id: self.cluster_id, error: None })
    }

    fn refused(&self, kind: ErrorType, message: &str) -> Option<pdpb::ResponseHeader> {
        let error = pdpb::Error { r#type: kind.into(), message: message.to_owned() };
        Some(pdpb::ResponseHeader { cluster_id: self.cluster_id, error: Some(error) })
    }

    fn lead(&self) -> Result<(), Status> {
        if self.state().leads { Ok(()) } else { Err(not_leader()) }
    }

    fn is_bootstrapped(&self) -> bool {
        self.state().etcd.get(&self.key("raft")).is_some()
    }

    /// The first Region that `wanted` accepts, in the order of the keys.
    fn find(&self, wanted: impl Fn(&metapb::Region) -> bool) -> GrpcResult<pdpb::GetRegionResponse> {
        self.lead()?;
        let state = self.state();
        let found = state.regions.values().find(|known| known.region.as_ref().is_some_and(&wanted)).cloned();
        let found = found.unwrap_or_default();
        Ok(Response::new(pdpb::GetRegionResponse {
            header: self.header(),
            region: found.region,
            leader: found.leader,
            pending_peers: found.pending_peers,
            ..Default::default()
        }))
    }

    /// The next step towards enough replicas of a Region.
    fn next_step(&self, heartbeat: &pdpb::RegionHeartbeatRequest) -> Option<pdpb::RegionHeartbeatResponse> {
        let region = heartbeat.region.as_ref()?;
        let learner = region.peers.iter().find(|peer| peer.role() == PeerRole::Learner).copied();
        let (peer, kind) = match learner {
            Some(learner) if heartbeat.pending_peers.iter().any(|pending| pending.id == learner.id) => {
                return None;
            }
            Some(learner) => {
                (metapb::Peer { role: PeerRole::Voter.into(), ..learner }, ConfChangeType::AddNode)
            }
            None if region.peers.len() >= REPLICAS => return None,
            None => {
                let has_peer =
                    |store: &metapb::Store| region.peers.iter().any(|peer| peer.store_id == store.id);
                let free: Vec<_> = self.stores().into_iter().filter(|store| !has_peer(store)).collect();
                // Each Region begins at another store, so that all stores get replicas.
                let store = free.get(region.id as usize % free.len().max(1))?;
                let role = PeerRole::Learner.into();
                let peer = metapb::Peer { id: self.ids(1)?, store_id: store.id, role, ..Default::default() };
                (peer, ConfChangeType::AddLearnerNode)
            }
        };
        Some(pdpb::RegionHeartbeatResponse {
            header: self.header(),
            region_id: region.id,
            region_epoch: region.region_epoch,
            target_peer: heartbeat.leader,
            change_peer: Some(pdpb::ChangePeer { peer: Some(peer), change_type: kind.into() }),
            ..Default::default()
        })
    }
}

#[tonic::async_trait]
impl Pd for Shared {
    async fn get_members(&self, _: Request<pdpb::GetMembersRequest>) -> GrpcResult<pdpb::GetMembersResponse> {
        let (state, mut own) = (self.state(), self.own.clone());
        if !state.advertised_urls.is_empty() {
            own.client_urls.clone_from(&state.advertised_urls);
        }
        let leader = state.leads.then(|| own.clone());
        Ok(Response::new(pdpb::GetMembersResponse {
            header: self.header(),
            members: [own].into_iter().chain(self.others.clone()).collect(),
            leader,
            etcd_leader: Some(self.own.clone()),
            ..Default::default()
        }))
    }

    async fn tso(
        &self,
        request: Request<Streaming<pdpb::TsoRequest>>,
    ) -> GrpcResult<BoxStream<pdpb::TsoResponse>> {
        let (shared, mut requests) = (self.clone(), request.into_inner());
        let (send, responses) = mpsc::channel(WAITING_MAX);
        tokio::spawn(async move {
            while let Ok(Some(request)) = requests.message().await {
                let timestamp = shared.timestamps(request.count.into());
                let response = timestamp.ok_or_else(not_leader).map(|timestamp| pdpb::TsoResponse {
                    header: shared.header(),
                    count: request.count,
                    timestamp: Some(timestamp),
                });
                let is_over = response.is_err();
                if send.send(response).await.is_err() || is_over {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(responses))))
    }

    async fn alloc_id(&self, request: Request<pdpb::AllocIdRequest>) -> GrpcResult<pdpb::AllocIdResponse> {
        self.lead()?;
        let count = request.into_inner().count.max(1);
        let (header, id) = match self.ids(count.into()) {
            Some(id) => (self.header(), id),
            None => (self.refused(ErrorType::Unknown, "generate id failed, we may not leader"), 0),
        };
        Ok(Response::new(pdpb::AllocIdResponse { header, id, count }))
    }

    async fn is_bootstrapped(
        &self,
        _: Request<pdpb::IsBootstrappedRequest>,
    ) -> GrpcResult<pdpb::IsBootstrappedResponse> {
        self.lead()?;
        let bootstrapped = self.is_bootstrapped();
        Ok(Response::new(pdpb::IsBootstrappedResponse { header: self.header(), bootstrapped }))
    }

    async fn bootstrap(
        &self,
        request: Request<pdpb::BootstrapRequest>,
    ) -> GrpcResult<pdpb::BootstrapResponse> {
        self.lead()?;
        if self.is_bootstrapped() {
            let header = self.refused(ErrorType::AlreadyBootstrapped, "cluster is already bootstrapped");
            return Ok(Response::new(pdpb::BootstrapResponse { header, ..Default::default() }));
        }
        let request = request.into_inner();
        self.put_record("raft", &metapb::Cluster { id: self.cluster_id, max_peer_count: 3 });
        self.put_store(&request.store.unwrap_or_default());
        let region = request.region.unwrap_or_default();
        self.put_record(&format!("raft/r/{:020}", region.id), &region);
        self.take_region(pdpb::RegionHeartbeatRequest {
            leader: region.peers.first().copied(),
            region: Some(region),
            ..Default::default()
        });
        Ok(Response::new(pdpb::BootstrapResponse { header: self.header(), ..Default::default() }))
    }

    async fn put_store(&self, request: Request<pdpb::PutStoreRequest>) -> GrpcResult<pdpb::PutStoreResponse> {
        self.lead()?;
        Shared::put_store(self, &request.into_inner().store.unwrap_or_default());
        Ok(Response::new(pdpb::PutStoreResponse { header: self.header(), ..Default::default() }))
    }

    async fn get_store(&self, request: Request<pdpb::GetStoreRequest>) -> GrpcResult<pdpb::GetStoreResponse> {
        self.lead()?;
        let id = request.into_inner().store_id;
        let store = self.stores().into_iter().find(|store| store.id == id);
        let header = match &store {
            Some(_) => self.header(),
            None => self.refused(ErrorType::Unknown, &format!("invalid store ID {id}, not found")),
        };
        let stats = self.state().stats.get(&id).cloned();
        Ok(Response::new(pdpb::GetStoreResponse { header, store, stats }))
    }

    async fn get_all_stores(
        &self,
        _: Request<pdpb::GetAllStoresRequest>,
    ) -> GrpcResult<pdpb::GetAllStoresResponse> {
        self.lead()?;
        Ok(Response::new(pdpb::GetAllStoresResponse { header: self.header(), stores: self.stores() }))
    }

    async fn store_heartbeat(
        &self,
        request: Request<pdpb::StoreHeartbeatRequest>,
    ) -> GrpcResult<pdpb::StoreHeartbeatResponse> {
        self.lead()?;
        let stats = request.into_inner().stats.unwrap_or_default();
        self.state().stats.insert(stats.store_id, stats);
        let cluster_version = "8.5.0".to_owned();
        Ok(Response::new(pdpb::StoreHeartbeatResponse {
            header: self.header(),
            cluster_version,
            ..Default::default()
        }))
    }

    async fn region_heartbeat(
        &self,
        request: Request<Streaming<pdpb::RegionHeartbeatRequest>>,
    ) -> GrpcResult<BoxStream<pdpb::RegionHeartbeatResponse>> {
        self.lead()?;
        let (shared, mut heartbeats) = (self.clone(), request.into_inner());
        let (send, responses) = mpsc::channel(WAITING_MAX);
        tokio::spawn(async move {
            while let Ok(Some(heartbeat)) = heartbeats.message().await {
                if shared.lead().is_err() {
                    let _ = send.send(Err(not_leader())).await;
                    return;
                }
                let step = shared.next_step(&heartbeat);
                shared.take_region(heartbeat);
                if let Some(step) = step
                    && send.send(Ok(step)).await.is_err()
                {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(responses))))
    }

    async fn get_region(
        &self,
        request: Request<pdpb::GetRegionRequest>,
    ) -> GrpcResult<pdpb::GetRegionResponse> {
        let key = request.into_inner().region_key;
        self.find(|region| region.start_key <= key && (region.end_key.is_empty() || key < region.end_key))
    }

    async fn get_region_by_id(
        &self,
        request: Request<pdpb::GetRegionByIdRequest>,
    ) -> GrpcResult<pdpb::GetRegionResponse> {
        let id = request.into_inner().region_id;
        self.find(|region| region.id == id)
    }

    async fn ask_batch_split(
        &self,
        request: Request<pdpb::AskBatchSplitRequest>,
    ) -> GrpcResult<pdpb::AskBatchSplitResponse> {
        self.lead()?;
        let request = request.into_inner();
        let peers = request.region.unwrap_or_default().peers.len();
        let split = |_| {
            let new_peer_ids = (0..peers).map(|_| self.ids(1)).collect::<Option<_>>()?;
            Some(pdpb::SplitId { new_region_id: self.ids(1)?, new_peer_ids })
        };
        let ids: Option<Vec<_>> = (0..request.split_count).map(split).collect();
        let ids = ids.ok_or_else(not_leader)?;
        Ok(Response::new(pdpb::AskBatchSplitResponse { header: self.header(), ids }))
    }

    async fn report_batch_split(
        &self,
        _: Request<pdpb::ReportBatchSplitRequest>,
    ) -> GrpcResult<pdpb::ReportBatchSplitResponse> {
        Ok(Response::new(pdpb::ReportBatchSplitResponse { header: self.header() }))
    }
}
