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
pub enum Answer {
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

impl Answer {
    pub fn header_mut(&mut self) -> Option<&mut wire::ResponseHeader> {
        let header = match self {
            Answer::Range(answer) => &mut answer.header,
            Answer::Put(answer) => &mut answer.header,
            Answer::Delete(answer) => &mut answer.header,
            Answer::Txn(answer) => &mut answer.header,
            Answer::Compact(answer) => &mut answer.header,
            Answer::Grant(answer) => &mut answer.header,
            Answer::Revoke(answer) => &mut answer.header,
            Answer::KeepAlive(answer) => &mut answer.header,
            Answer::TimeToLive(answer) => &mut answer.header,
            Answer::Leases(answer) => &mut answer.header,
            Answer::Refused(..) => return None,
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
        let answer = self.kv().range(asked).await?.into_inner();
        Ok(answer.header.context("a header")?.revision)
    }

    /// Writes a key and returns the revision.
    pub async fn put(&self, key: &str, value: &str) -> Result<i64> {
        let asked =
            PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..Default::default() };
        Ok(self.kv().put(asked).await?.into_inner().header.context("a header")?.revision)
    }

    /// Executes an operation. The response can be a rejection, but not an error of the network.
    pub async fn execute(&self, operation: Operation) -> Answer {
        let (mut kv, mut lease) = (self.kv(), self.lease());
        match operation {
            Operation::Range(asked) => answer(kv.range(asked).await, Answer::Range),
            Operation::Put(asked) => answer(kv.put(asked).await, Answer::Put),
            Operation::Delete(asked) => answer(kv.delete_range(asked).await, Answer::Delete),
            Operation::Txn(asked) => answer(kv.txn(asked).await, Answer::Txn),
            Operation::Compact(asked) => answer(kv.compact(asked).await, Answer::Compact),
            Operation::Grant(asked) => answer(lease.lease_grant(asked).await, Answer::Grant),
            Operation::Revoke(asked) => answer(lease.lease_revoke(asked).await, Answer::Revoke),
            Operation::KeepAlive(asked) => {
                answer(keep_alive(&mut lease, asked).await.map(Response::new), Answer::KeepAlive)
            }
            Operation::TimeToLive(asked) => answer(lease.lease_time_to_live(asked).await, Answer::TimeToLive),
            Operation::Leases => answer(lease.lease_leases(LeaseLeasesRequest {}).await, Answer::Leases),
        }
    }
}

fn answer<T>(answered: Result<Response<T>, Status>, of: impl Fn(T) -> Answer) -> Answer {
    match answered {
        Ok(answer) => of(answer.into_inner()),
        Err(status) => Answer::Refused(status.code(), status.message().to_owned()),
    }
}

async fn keep_alive(
    lease: &mut LeaseClient<Channel>,
    asked: LeaseKeepAliveRequest,
) -> Result<wire::LeaseKeepAliveResponse, Status> {
    let mut answers = lease.lease_keep_alive(tokio_stream::iter([asked])).await?.into_inner();
    answers.next().await.unwrap_or_else(|| Err(Status::unknown("the stream has no answer")))
}
