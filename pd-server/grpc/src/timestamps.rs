//! Single timestamps, and the external timestamp.

use std::sync::Arc;

use pd_cluster::LeaderSession;
use pd_records::tso::{self, ExternalTimestampError};
use proto::pdpb::{self as wire, ErrorType};

use super::header::{CallRefusal, CallResult};
use super::tso::{failure, wire_timestamp};

/// A new timestamp. All keyspaces have the same timestamps, so it is also the smallest of the newest ones.
pub async fn get_min_ts(
    session: Arc<LeaderSession>,
    _: wire::GetMinTsRequest,
) -> CallResult<wire::GetMinTsResponse> {
    let reply = session.tso().request(1).await.map_err(|error| failure(&error))?;
    Ok(wire::GetMinTsResponse { header: None, timestamp: Some(wire_timestamp(&reply)) })
}

pub async fn get_external_timestamp(
    session: Arc<LeaderSession>,
    _: wire::GetExternalTimestampRequest,
) -> CallResult<wire::GetExternalTimestampResponse> {
    let timestamp = tso::external(session.kv(), &session.keys).await?;
    Ok(wire::GetExternalTimestampResponse { header: None, timestamp })
}

pub async fn set_external_timestamp(
    session: Arc<LeaderSession>,
    request: wire::SetExternalTimestampRequest,
) -> CallResult<wire::SetExternalTimestampResponse> {
    session.cluster().map_err(|error| CallRefusal::Header(ErrorType::InvalidValue, error.to_string()))?;
    let newest = session.tso().request(1).await.map_err(|error| failure(&error))?.timestamp.composed();
    tso::set_external(session.kv(), &session.keys, session.term, request.timestamp, newest).await?;
    Ok(wire::SetExternalTimestampResponse::default())
}

impl From<ExternalTimestampError> for CallRefusal {
    fn from(error: ExternalTimestampError) -> Self {
        match error {
            ExternalTimestampError::Kv(error) => error.into(),
            ExternalTimestampError::Broken(_) => Self::unknown(error.to_string()),
            ExternalTimestampError::Ahead
            | ExternalTimestampError::Back
            | ExternalTimestampError::Contended => Self::Header(ErrorType::InvalidValue, error.to_string()),
        }
    }
}
