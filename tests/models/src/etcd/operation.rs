//! Operations and their responses.

use anyhow::{Context, Result};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{
    self as wire, CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, TxnRequest,
};
use tokio_stream::StreamExt;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

/// An operation on keys or leases. Its revisions are those of etcd.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    Range(RangeRequest),
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
    Grant(LeaseGrantRequest),
    Revoke(LeaseRevokeRequest),
    KeepAlive(LeaseKeepAliveRequest),
    TimeToLive(LeaseTimeToLiveRequest),
    Leases,
}

/// The response to an operation.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Range(wire::RangeResponse),
    Put(wire::PutResponse),
    Delete(wire::DeleteRangeResponse),
    Txn(wire::TxnResponse),
    Compact(wire::CompactionResponse),
    Grant(wire::LeaseGrantResponse),
    Revoke(wire::LeaseRevokeResponse),
    KeepAlive(wire::LeaseKeepAliveResponse),
    TimeToLive(wire::LeaseTimeToLiveResponse),
    Leases(wire::LeaseLeasesResponse),
    Refused(Code, String),
}

impl Reply {
    pub fn header_mut(&mut self) -> Option<&mut wire::ResponseHeader> {
        let header = match self {
            Reply::Range(response) => &mut response.header,
            Reply::Put(response) => &mut response.header,
            Reply::Delete(response) => &mut response.header,
            Reply::Txn(response) => &mut response.header,
            Reply::Compact(response) => &mut response.header,
            Reply::Grant(response) => &mut response.header,
            Reply::Revoke(response) => &mut response.header,
            Reply::KeepAlive(response) => &mut response.header,
            Reply::TimeToLive(response) => &mut response.header,
            Reply::Leases(response) => &mut response.header,
            Reply::Refused(..) => return None,
        };
        header.as_mut()
    }
}

/// A client of a server that speaks etcd's API.
#[derive(Clone)]
pub struct EtcdClient {
    pub channel: Channel,
}

impl EtcdClient {
    pub async fn connect(url: &str) -> Result<Self> {
        Ok(Self { channel: Endpoint::from_shared(url.to_owned())?.connect().await? })
    }

    pub fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone())
    }

    pub fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone())
    }

    /// The newest revision.
    pub async fn revision(&self) -> Result<i64> {
        let asked = RangeRequest { key: "none".into(), ..Default::default() };
        let response = self.kv().range(asked).await?.into_inner();
        Ok(response.header.context("a header")?.revision)
    }

    /// Writes a key and returns the revision.
    pub async fn put(&self, key: &str, value: &str) -> Result<i64> {
        let asked =
            PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..Default::default() };
        Ok(self.kv().put(asked).await?.into_inner().header.context("a header")?.revision)
    }

    /// Executes an operation. The response can be a rejection, but not an error of the network.
    pub async fn execute(&self, operation: Operation) -> Reply {
        let (mut kv, mut lease) = (self.kv(), self.lease());
        match operation {
            Operation::Range(asked) => respond(kv.range(asked).await, Reply::Range),
            Operation::Put(asked) => respond(kv.put(asked).await, Reply::Put),
            Operation::Delete(asked) => respond(kv.delete_range(asked).await, Reply::Delete),
            Operation::Txn(asked) => respond(kv.txn(asked).await, Reply::Txn),
            Operation::Compact(asked) => respond(kv.compact(asked).await, Reply::Compact),
            Operation::Grant(asked) => respond(lease.lease_grant(asked).await, Reply::Grant),
            Operation::Revoke(asked) => respond(lease.lease_revoke(asked).await, Reply::Revoke),
            Operation::KeepAlive(asked) => {
                respond(keep_alive(&mut lease, asked).await.map(Response::new), Reply::KeepAlive)
            }
            Operation::TimeToLive(asked) => respond(lease.lease_time_to_live(asked).await, Reply::TimeToLive),
            Operation::Leases => respond(lease.lease_leases(LeaseLeasesRequest {}).await, Reply::Leases),
        }
    }
}

fn respond<T>(responded: Result<Response<T>, Status>, of: impl Fn(T) -> Reply) -> Reply {
    match responded {
        Ok(response) => of(response.into_inner()),
        // tonic gives a broken connection one of several codes. A status from the server has no source.
        Err(status) if std::error::Error::source(&status).is_some() => {
            Reply::Refused(Code::Unavailable, status.message().to_owned())
        }
        Err(status) => Reply::Refused(status.code(), status.message().to_owned()),
    }
}

async fn keep_alive(
    lease: &mut LeaseClient<Channel>,
    asked: LeaseKeepAliveRequest,
) -> Result<wire::LeaseKeepAliveResponse, Status> {
    let mut responses = lease.lease_keep_alive(tokio_stream::iter([asked])).await?.into_inner();
    responses.next().await.unwrap_or_else(|| Err(Status::unknown("the stream has no response")))
}
