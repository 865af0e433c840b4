//! The headers of requests and responses. The header of every response is checked.

use proto::keyspacepb::LoadKeyspaceResponse;
use proto::pdpb::{
    AllocIdResponse, AskBatchSplitResponse, BootstrapResponse, ErrorType, GetAllKeyspacesGcStatesResponse,
    GetAllStoresResponse, GetGcSafePointResponse, GetGcStateResponse, GetRegionResponse, GetStoreResponse,
    IsBootstrappedResponse, PutStoreResponse, ReportBatchSplitResponse, ReportBucketsResponse, RequestHeader,
    ResponseHeader, ScanRegionsResponse, StoreHeartbeatResponse, UpdateGcSafePointResponse,
    UpdateServiceGcSafePointResponse,
};

use crate::Error;
use crate::retry::{AttemptFailure, says_not_leader};

/// The name of this client in every request, so that a server can distinguish callers in its log and
/// counters.
const COMPONENT: &str = "pd-client-rs";

pub(crate) fn request_header(cluster_id: u64) -> Option<RequestHeader> {
    Some(RequestHeader { cluster_id, caller_component: COMPONENT.to_string(), ..RequestHeader::default() })
}

/// Refuses a response without a header, with an error in it, or from another cluster.
pub(crate) fn check(
    call: &'static str,
    cluster_id: u64,
    header: Option<&ResponseHeader>,
) -> Result<(), AttemptFailure> {
    let Some(header) = header else {
        let what = "it has no header".to_string();
        return Err(AttemptFailure::Final(Error::Malformed { call, what }));
    };
    if let Some(error) = &header.error
        && error.r#type != ErrorType::Ok as i32
    {
        // `error.r#type()` would read an error type of a newer PD as `Ok`.
        let kind = ErrorType::try_from(error.r#type).unwrap_or(ErrorType::Unknown);
        // A leader that loses leadership during a call may report it here instead of in a gRPC status.
        if kind == ErrorType::Unknown && says_not_leader(&error.message) {
            return Err(AttemptFailure::NotLeader(error.message.clone()));
        }
        let message = error.message.clone();
        return Err(AttemptFailure::Final(Error::Header { call, kind, message }));
    }
    if header.cluster_id != cluster_id {
        let (got, ours) = (header.cluster_id, cluster_id);
        return Err(AttemptFailure::Final(Error::WrongCluster { call, got, ours }));
    }
    Ok(())
}

pub(crate) trait ResponseWithHeader {
    fn header(&self) -> Option<&ResponseHeader>;
}

macro_rules! responses {
    ($($message:ty),+ $(,)?) => {
        $(impl ResponseWithHeader for $message {
            fn header(&self) -> Option<&ResponseHeader> {
                self.header.as_ref()
            }
        })+
    };
}

responses!(
    AllocIdResponse,
    AskBatchSplitResponse,
    BootstrapResponse,
    GetAllKeyspacesGcStatesResponse,
    GetAllStoresResponse,
    GetGcSafePointResponse,
    GetGcStateResponse,
    GetRegionResponse,
    GetStoreResponse,
    IsBootstrappedResponse,
    LoadKeyspaceResponse,
    PutStoreResponse,
    ReportBatchSplitResponse,
    ReportBucketsResponse,
    ScanRegionsResponse,
    StoreHeartbeatResponse,
    UpdateGcSafePointResponse,
    UpdateServiceGcSafePointResponse,
);

#[cfg(test)]
mod tests {
    use proto::pdpb;

    use super::*;

    fn header(cluster_id: u64, error: Option<(i32, &str)>) -> ResponseHeader {
        let error = error.map(|(kind, text)| pdpb::Error { r#type: kind, message: text.to_string() });
        ResponseHeader { cluster_id, error }
    }

    #[test]
    fn a_healthy_header_passes() {
        assert!(check("Call", 7, Some(&header(7, None))).is_ok());
        assert!(check("Call", 7, Some(&header(7, Some((ErrorType::Ok as i32, ""))))).is_ok());
    }

    #[test]
    fn kind_and_text_of_an_error_are_kept_even_without_cluster_id() {
        let refused = header(0, Some((ErrorType::NotBootstrapped as i32, "no cluster")));
        let Err(AttemptFailure::Final(Error::Header { call: "Call", kind, message })) =
            check("Call", 7, Some(&refused))
        else {
            panic!("accepted");
        };
        assert_eq!((kind, message.as_str()), (ErrorType::NotBootstrapped, "no cluster"));
    }

    #[test]
    fn a_kind_of_a_later_pd_is_an_error_too() {
        let refused = header(7, Some((999, "new trouble")));
        assert!(matches!(
            check("Call", 7, Some(&refused)),
            Err(AttemptFailure::Final(Error::Header { kind: ErrorType::Unknown, .. }))
        ));
    }

    #[test]
    fn missing_header_other_cluster_and_lost_leadership_are_told_apart() {
        assert!(matches!(check("Call", 7, None), Err(AttemptFailure::Final(Error::Malformed { .. }))));
        assert!(matches!(
            check("Call", 7, Some(&header(8, None))),
            Err(AttemptFailure::Final(Error::WrongCluster { got: 8, ours: 7, .. }))
        ));
        let fallen = header(7, Some((ErrorType::Unknown as i32, "alloc failed: not leader")));
        assert!(matches!(check("Call", 7, Some(&fallen)), Err(AttemptFailure::NotLeader(_))));
    }
}
