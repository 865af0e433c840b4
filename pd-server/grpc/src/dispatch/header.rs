//! The header of PD's responses, and the errors of its calls. PD reports its own errors in the header, with
//! the gRPC status OK.

use pd_cluster::{BootstrapError, CallError, NotBootstrapped, StoreRefusal, WrongCluster};
use pd_front::{RequestContext, log_rejection};
use pd_kv::state::KvError;
use pd_member::leadership::{Confirmed, NotLeader};
use pd_records::ids::IdError;
use proto::ResponseWithHeader;
use proto::apipb::KeyspaceIdentity;
use proto::pdpb::{self, ErrorType};
use raft_core::ProposeError;
use tonic::{Response, Status};

use super::rpcs::RpcResult;

#[derive(Debug)]
pub enum PdError {
    /// An error in the header of a response whose gRPC status is OK. Clients take it as a decision of PD.
    Header(ErrorType, String),
    /// An error as gRPC status.
    Status(Status),
}

pub type PdResult<T> = Result<T, PdError>;

impl PdError {
    /// An error in the header that has no type of its own.
    pub fn unknown(message: impl Into<String>) -> Self {
        Self::Header(ErrorType::Unknown, message.into())
    }

    /// No store has bootstrapped the cluster yet.
    pub fn not_bootstrapped() -> Self {
        Self::Header(ErrorType::NotBootstrapped, NotBootstrapped.to_string())
    }

    /// This member is not the leader, or no longer.
    pub fn not_leader() -> Self {
        Self::Status(not_leader())
    }
}

impl From<Status> for PdError {
    fn from(status: Status) -> Self {
        Self::Status(status)
    }
}

/// For services whose responses have no header.
impl From<PdError> for Status {
    fn from(refusal: PdError) -> Self {
        match refusal {
            PdError::Header(_, message) => Self::unknown(message),
            PdError::Status(status) => status,
        }
    }
}

impl From<NotLeader> for PdError {
    fn from(_: NotLeader) -> Self {
        Self::not_leader()
    }
}

impl From<NotBootstrapped> for PdError {
    fn from(_: NotBootstrapped) -> Self {
        Self::not_bootstrapped()
    }
}

impl From<BootstrapError> for PdError {
    fn from(error: BootstrapError) -> Self {
        match error {
            BootstrapError::Already => Self::Header(ErrorType::AlreadyBootstrapped, error.to_string()),
            BootstrapError::Bad(error) => Self::unknown(error.to_string()),
            BootstrapError::Call(error) => error.into(),
        }
    }
}

impl From<CallError> for PdError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Store(StoreRefusal::Tombstone(_)) => {
                Self::Header(ErrorType::StoreTombstone, error.to_string())
            }
            CallError::Store(refusal) => Self::unknown(refusal.to_string()),
            CallError::Planner(scheduler::Refusal::Halted) => Self::unknown(HALTED),
            CallError::Planner(refusal) => Self::unknown(refusal.to_string()),
            CallError::Write(error) => error.into(),
            CallError::Ids(error) => error.into(),
            CallError::Busy(_) => Self::Status(Status::resource_exhausted(error.to_string())),
            CallError::Over => Self::not_leader(),
        }
    }
}

impl From<KvError> for PdError {
    fn from(error: KvError) -> Self {
        match &error {
            // Leadership was lost or is about to move. The next leader knows whether a write was applied.
            KvError::Fenced { .. } | KvError::Behind => Self::not_leader(),
            KvError::Propose(ProposeError::Busy(_)) => Self::Status(Status::unavailable(error.to_string())),
            KvError::Propose(_) => Self::not_leader(),
            KvError::QuotaExceeded => Self::Status(crate::etcd::errors::of_state(error)),
            KvError::Compacted { .. }
            | KvError::Future { .. }
            | KvError::TooManyOperations { .. }
            | KvError::TooManyBytes { .. }
            | KvError::EmptyKey
            | KvError::DuplicateKey { .. }
            | KvError::Storage(_) => Self::unknown(error.to_string()),
        }
    }
}

impl From<IdError> for PdError {
    fn from(error: IdError) -> Self {
        match error {
            IdError::Reserve(error) => error.into(),
            IdError::Exhausted(_)
            | IdError::Broken(_)
            | IdError::Contended
            | IdError::NotAbove { .. }
            | IdError::TooHigh(_) => Self::unknown(error.to_string()),
        }
    }
}

/// The error text that stores and tools receive while scheduling is halted.
pub const HALTED: &str = "[PD:cluster:ErrSchedulingIsHalted]scheduling is halted";

/// The error for a request that names a keyspace of a namespace.
pub fn unknown_identity(identity: KeyspaceIdentity) -> PdError {
    let (namespace, keyspace) = (identity.namespace_id, identity.keyspace_id);
    let text = format!(
        "keyspace_identity: there are no namespaces, so keyspace {keyspace} of namespace {namespace} does not exist; \
         set keyspace_id"
    );
    Status::invalid_argument(text).into()
}

/// Clients look for this text, and then ask the members for the leader.
pub fn not_leader() -> Status {
    NotLeader.into()
}

pub fn wrong_cluster(error: WrongCluster) -> Status {
    Status::failed_precondition(error.to_string())
}

pub fn header(cluster_id: u64) -> pdpb::ResponseHeader {
    pdpb::ResponseHeader { cluster_id, error: None }
}

pub fn with_error(cluster_id: u64, kind: ErrorType, message: String) -> pdpb::ResponseHeader {
    pdpb::ResponseHeader { cluster_id, error: Some(pdpb::Error { r#type: kind.into(), message }) }
}

/// Adds the header to a response of the leader. An error of PD becomes a response that has only a header.
pub fn respond<A: ResponseWithHeader>(
    context: &RequestContext,
    cluster_id: u64,
    result: Confirmed<PdResult<A>>,
) -> RpcResult<A> {
    respond_unconfirmed(context, cluster_id, result.into_inner())
}

/// Like [`respond`], for a response that any member may send.
pub fn respond_unconfirmed<A: ResponseWithHeader>(
    context: &RequestContext,
    cluster_id: u64,
    result: PdResult<A>,
) -> RpcResult<A> {
    let response = match result {
        Ok(mut response) => {
            *response.header_mut() = Some(header(cluster_id));
            response
        }
        Err(PdError::Header(kind, message)) => {
            // The other types are states that clients expect, such as a cluster that is not bootstrapped.
            if kind == ErrorType::Unknown {
                let name = std::any::type_name::<A>().rsplit("::").next().unwrap_or_default();
                let client = Some(context.connection().remote.ip());
                log_rejection(name.trim_end_matches('>').trim_end_matches("Response"), client, &message);
            }
            let mut response = A::default();
            *response.header_mut() = Some(with_error(cluster_id, kind, message));
            response
        }
        Err(PdError::Status(status)) => return Err(status),
    };
    Ok(Response::new(response))
}

#[cfg(test)]
mod tests {
    use pd_limits::Limits;
    use proto::pdpb::AllocIdResponse;

    use super::*;

    #[tokio::test]
    async fn every_response_carries_the_cluster_id() {
        let context = RequestContext::for_test(&Limits::new());
        let respond =
            |result| respond_unconfirmed::<AllocIdResponse>(&context, 7, result).map(Response::into_inner);
        let good = respond(Ok(AllocIdResponse { id: 3, ..Default::default() })).unwrap();
        assert_eq!((good.id, good.header), (3, Some(header(7))));

        let header = respond(Err(PdError::not_bootstrapped())).unwrap().header.unwrap();
        assert_eq!((header.cluster_id, header.error.unwrap().r#type()), (7, ErrorType::NotBootstrapped));

        let status = respond(Err(Status::unknown("EOF").into())).unwrap_err();
        assert_eq!((status.code(), status.message()), (tonic::Code::Unknown, "EOF"));
    }
}
