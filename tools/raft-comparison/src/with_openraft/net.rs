//! openraft's transport over gRPC. Appends travel on a stream, so the leader need not wait for a response
//! before it sends the next one.

use std::collections::BTreeMap;

use futures::future::{BoxFuture, ready};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, StreamAppendError, StreamAppendResult,
    VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{EmptyNode, OptionalSend};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status, Streaming};

use super::{Raft, Types};
use crate::member::encode;
use wire::Frame;
use wire::peer_client::PeerClient;
use wire::peer_server::{Peer, PeerServer};

mod wire {
    tonic::include_proto!("comparison");
}

type RpcResult<T> = Result<T, RPCError<Types>>;

pub struct Network(BTreeMap<u64, Channel>);

impl Network {
    pub fn new(addresses: &BTreeMap<u64, String>) -> anyhow::Result<Self> {
        let mut channels = BTreeMap::new();
        for (id, address) in addresses {
            let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
            channels.insert(*id, endpoint.tcp_nodelay(true).connect_lazy());
        }
        Ok(Self(channels))
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Client {
        Client(PeerClient::new(self.0[&target].clone()))
    }
}

/// Its calls need no timeouts, because the connections of a killed process are reset.
pub struct Client(PeerClient<Channel>);

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = ();

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            let responses = self.0.append(input.map(to_frame)).await.map_err(to_rpc_error)?;
            let results: BoxStream<'s, _> = Box::pin(responses.into_inner().map(to_append_result));
            Ok(results)
        })
    }

    async fn append_entries(
        &mut self,
        _request: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        Err(RPCError::Unreachable(Unreachable::from_string("appends are sent only as streams")))
    }

    async fn vote(&mut self, request: VoteRequest<Types>, _: RPCOption) -> RpcResult<VoteResponse<Types>> {
        let response = self.0.vote(to_frame(request)).await;
        response.map(Response::into_inner).and_then(from_frame).map_err(to_rpc_error)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<Types>> {
        let response = self.0.pre_vote(to_frame(request)).await;
        response.map(Response::into_inner).and_then(from_frame).map_err(to_rpc_error)
    }

    async fn full_snapshot(
        &mut self,
        _vote: VoteOf<Types>,
        _snapshot: SnapshotOf<Types, ()>,
        _cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Err(StreamingError::Unreachable(Unreachable::from_string("snapshots are not supported")))
    }
}

pub fn service(raft: Raft) -> PeerServer<Service> {
    PeerServer::new(Service(raft))
}

pub struct Service(Raft);

#[tonic::async_trait]
impl Peer for Service {
    type AppendStream = BoxStream<'static, Result<Frame, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let requests = request
            .into_inner()
            .filter_map(|frame| ready(frame.and_then(from_frame::<AppendEntriesRequest<Types>>).ok()));
        let responses = self.0.stream_append(requests).map(|result| match result {
            Ok(result) => Ok(to_frame(result.map_err(StreamAppendError::<Types>::from))),
            Err(fatal) => Err(to_status(fatal)),
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn vote(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        let response = self.0.vote(from_frame(request.into_inner())?).await.map_err(to_status)?;
        Ok(Response::new(to_frame(response)))
    }

    async fn pre_vote(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        let response = self.0.pre_vote(from_frame(request.into_inner())?).await.map_err(to_status)?;
        Ok(Response::new(to_frame(response)))
    }
}

fn to_frame<T: Serialize>(message: T) -> Frame {
    Frame { data: encode(&message).into() }
}

fn from_frame<T: DeserializeOwned>(frame: Frame) -> Result<T, Status> {
    postcard::from_bytes(&frame.data).map_err(to_status)
}

/// openraft's serializable form of the result lacks the hint that shortens the search after a conflict.
fn to_append_result(frame: Result<Frame, Status>) -> RpcResult<AppendResult<Types>> {
    let result: StreamAppendResult<Types> = frame.and_then(from_frame).map_err(to_rpc_error)?;
    Ok(result.map_err(AppendError::from))
}

fn to_status(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}

fn to_rpc_error(status: Status) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::new(&status))
}
