//! Headers of requests and answers. Every answer has one. PD's own errors are in the header, with the gRPC status OK.

use pd_cluster::{BootstrapError, CallError, NotBootstrapped, StoreRefusal, WrongCluster};
use pd_kv::state::KvError;
use pd_limits::connection::log_rejection;
use pd_member::leadership::{Confirmed, NotLeader};
use pd_records::ids::IdError;
use proto::apipb::KeyspaceIdentity;
use proto::keyspacepb;
use proto::pdpb::{self, ErrorType};
use raft_core::ProposeError;
use tonic::{Response, Status};

use super::call::Call;

/// Why a call failed.
#[derive(Debug)]
pub enum CallRefusal {
    /// An error in the header of an answer whose gRPC status is OK. Clients treat it as an answer from PD itself.
    Header(ErrorType, String),
    /// An error as gRPC status.
    Status(Status),
}

pub type CallResult<T> = Result<T, CallRefusal>;

impl CallRefusal {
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

impl From<Status> for CallRefusal {
    fn from(status: Status) -> Self {
        Self::Status(status)
    }
}

/// For services whose answers have no header.
impl From<CallRefusal> for Status {
    fn from(refusal: CallRefusal) -> Self {
        match refusal {
            CallRefusal::Header(_, message) => Self::unknown(message),
            CallRefusal::Status(status) => status,
        }
    }
}

impl From<NotLeader> for CallRefusal {
    fn from(_: NotLeader) -> Self {
        Self::not_leader()
    }
}

impl From<NotBootstrapped> for CallRefusal {
    fn from(_: NotBootstrapped) -> Self {
        Self::not_bootstrapped()
    }
}

impl From<BootstrapError> for CallRefusal {
    fn from(error: BootstrapError) -> Self {
        match error {
            BootstrapError::Already => Self::Header(ErrorType::AlreadyBootstrapped, error.to_string()),
            BootstrapError::Bad(error) => Self::unknown(error.to_string()),
            BootstrapError::Call(error) => error.into(),
        }
    }
}

impl From<CallError> for CallRefusal {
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

impl From<KvError> for CallRefusal {
    fn from(error: KvError) -> Self {
        match &error {
            // Leadership was lost during the write. Whether the write was applied can be uncertain, and the next leader
            // knows.
            KvError::Fenced { .. } => Self::not_leader(),
            KvError::Propose(ProposeError::Busy(_)) => Self::Status(Status::unavailable(error.to_string())),
            KvError::Propose(_) => Self::not_leader(),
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

impl From<IdError> for CallRefusal {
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

/// The refusal of a request that names a keyspace of a namespace.
pub fn unknown_identity(identity: KeyspaceIdentity) -> CallRefusal {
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

impl From<WrongCluster> for Status {
    fn from(error: WrongCluster) -> Self {
        Self::failed_precondition(error.to_string())
    }
}

pub fn header(cluster_id: u64) -> pdpb::ResponseHeader {
    pdpb::ResponseHeader { cluster_id, error: None }
}

pub fn refused(cluster_id: u64, kind: ErrorType, message: String) -> pdpb::ResponseHeader {
    pdpb::ResponseHeader { cluster_id, error: Some(pdpb::Error { r#type: kind.into(), message }) }
}

/// A request that names its cluster.
pub trait RequestWithHeader: Send + 'static {
    /// The cluster ID in the header, or 0 without a header.
    fn cluster_id(&self) -> u64;
}

pub trait ResponseWithHeader: Default {
    fn header_mut(&mut self) -> &mut Option<pdpb::ResponseHeader>;
}

/// Adds the header to an answer of the leader. An error of PD becomes an answer that has only a header.
pub fn answer<A: ResponseWithHeader>(
    cluster_id: u64,
    result: Confirmed<Result<A, CallRefusal>>,
) -> Result<Response<A>, Status> {
    answer_of_any(cluster_id, result.into_inner())
}

/// As [`answer`], for an answer that any member may give.
pub fn answer_of_any<A: ResponseWithHeader>(
    cluster_id: u64,
    result: Result<A, CallRefusal>,
) -> Result<Response<A>, Status> {
    let answer = match result {
        Ok(mut answer) => {
            *answer.header_mut() = Some(header(cluster_id));
            answer
        }
        Err(CallRefusal::Header(kind, message)) => {
            // The other types are states that clients expect, such as a cluster that is not bootstrapped.
            if kind == ErrorType::Unknown {
                let name = std::any::type_name::<A>().rsplit("::").next().unwrap_or_default();
                let client = Call::current().remote().map(|remote| remote.ip());
                log_rejection(name.trim_end_matches("Response"), client, &message);
            }
            let mut answer = A::default();
            *answer.header_mut() = Some(refused(cluster_id, kind, message));
            answer
        }
        Err(CallRefusal::Status(status)) => return Err(status),
    };
    Ok(Response::new(answer))
}

macro_rules! requests {
    ($api:ident: $($request:ident)*) => {
        $(impl RequestWithHeader for $api::$request {
            fn cluster_id(&self) -> u64 {
                self.header.as_ref().map_or(0, |header| header.cluster_id)
            }
        })*
    };
}

macro_rules! answers {
    ($api:ident: $($response:ident)*) => {
        $(impl ResponseWithHeader for $api::$response {
            fn header_mut(&mut self) -> &mut Option<pdpb::ResponseHeader> {
                &mut self.header
            }
        })*
    };
}

requests! { pdpb:
    AdvanceGcSafePointRequest AdvanceTxnSafePointRequest AllocIdRequest AskBatchSplitRequest AskSplitRequest
    BatchScanRegionsRequest BootstrapRequest DeleteGcBarrierRequest DeleteGlobalGcBarrierRequest
    GetAllGcSafePointV2Request GetAllKeyspacesGcStatesRequest GetAllStoresRequest GetClusterConfigRequest
    GetExternalTimestampRequest
    GetGcSafePointRequest GetGcSafePointV2Request GetGcStateRequest GetMinTsRequest GetOperatorRequest
    GetRegionByIdRequest GetRegionRequest GetStoreRequest IsBootstrappedRequest PutClusterConfigRequest
    PutStoreRequest
    QueryRegionRequest RegionHeartbeatRequest ReportBatchSplitRequest ReportBucketsRequest
    ReportMinResolvedTsRequest ScanRegionsRequest ScatterRegionRequest SetExternalTimestampRequest
    SetGcBarrierRequest SetGlobalGcBarrierRequest SplitAndScatterRegionsRequest SplitRegionsRequest
    StoreHeartbeatRequest TsoRequest UpdateGcSafePointRequest UpdateGcSafePointV2Request
    UpdateServiceGcSafePointRequest UpdateServiceSafePointV2Request
}

answers! { pdpb:
    AdvanceGcSafePointResponse AdvanceTxnSafePointResponse AllocIdResponse AskBatchSplitResponse
    AskSplitResponse BatchScanRegionsResponse BootstrapResponse DeleteGcBarrierResponse
    DeleteGlobalGcBarrierResponse GetAllGcSafePointV2Response GetAllKeyspacesGcStatesResponse
    GetAllStoresResponse GetClusterConfigResponse GetClusterInfoResponse GetExternalTimestampResponse GetGcSafePointResponse
    GetGcSafePointV2Response GetGcStateResponse GetMembersResponse GetMinTsResponse GetOperatorResponse
    GetRegionResponse GetStoreResponse IsBootstrappedResponse IsSnapshotRecoveringResponse PutClusterConfigResponse PutStoreResponse
    QueryRegionResponse RegionHeartbeatResponse ReportBatchSplitResponse ReportBucketsResponse
    ReportMinResolvedTsResponse ScanRegionsResponse ScatterRegionResponse SetExternalTimestampResponse
    SetGcBarrierResponse SetGlobalGcBarrierResponse SplitAndScatterRegionsResponse SplitRegionsResponse
    StoreHeartbeatResponse UpdateGcSafePointResponse UpdateGcSafePointV2Response
    UpdateServiceGcSafePointResponse UpdateServiceSafePointV2Response
}

requests! { keyspacepb:
    GetAllKeyspacesRequest LoadKeyspaceByIdRequest LoadKeyspaceRequest UpdateKeyspaceStateRequest
    WatchKeyspacesRequest
}

answers! { keyspacepb: GetAllKeyspacesResponse LoadKeyspaceResponse UpdateKeyspaceStateResponse }

#[cfg(test)]
mod tests {
    use proto::pdpb::{AllocIdResponse, ErrorType};
    use tonic::Status;

    use super::{CallRefusal, answer_of_any};

    #[test]
    fn every_answer_carries_the_cluster_id() {
        let good =
            answer_of_any::<AllocIdResponse>(7, Ok(AllocIdResponse { id: 3, ..Default::default() })).unwrap();
        let header = good.into_inner().header.unwrap();
        assert_eq!((header.cluster_id, header.error), (7, None));

        let refused =
            answer_of_any::<AllocIdResponse>(7, Err(CallRefusal::not_bootstrapped())).unwrap().into_inner();
        assert_eq!(refused.id, 0);
        let header = refused.header.unwrap();
        assert_eq!(header.cluster_id, 7);
        assert_eq!(header.error.unwrap().r#type(), ErrorType::NotBootstrapped);

        let status = answer_of_any::<AllocIdResponse>(7, Err(CallRefusal::Status(Status::unknown("EOF"))))
            .unwrap_err();
        assert_eq!((status.code(), status.message()), (tonic::Code::Unknown, "EOF"));
    }
}
