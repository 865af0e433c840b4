//! The calls for timestamps, including the external timestamp.

use std::sync::Arc;

use pd_cluster::LeaderSession;
use pd_front::Policy;
use pd_records::tso::{self, ExternalTimestampError};
use proto::methods::pd as method;
use proto::pdpb as wire;
use proto::pdpb::ErrorType;

use super::tso::{PdMessages, failure, serve, wire_timestamp};
use crate::dispatch::header::{PdError, PdResult};
use crate::dispatch::rpcs::Rpcs;
use crate::dispatch::words::{Changes, NamedLeader, Never, Normal, Operate, Read, Timestamp};

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.bidi_stream(method::Tso, Policy::new(Read, NamedLeader, Never, Timestamp), serve::<PdMessages>);
    rpcs.on_leader(method::GetMinTS, Policy::new(Read, NamedLeader, Never, Timestamp), get_min_ts);
    rpcs.on_leader(method::GetExternalTimestamp, Policy::new(Read, NamedLeader, Never, Normal), get_external_timestamp);
    rpcs.on_leader(method::SetExternalTimestamp, Policy::new(Operate, NamedLeader, Changes, Normal), set_external_timestamp);
}

/// A new timestamp. All keyspaces have the same timestamps, so it is also the smallest of the newest ones.
async fn get_min_ts(
    session: Arc<LeaderSession>,
    _: wire::GetMinTsRequest,
) -> PdResult<wire::GetMinTsResponse> {
    let reply = session.tso().request(1).await.map_err(|error| failure(&error))?;
    Ok(wire::GetMinTsResponse { header: None, timestamp: Some(wire_timestamp(&reply)) })
}

async fn get_external_timestamp(
    session: Arc<LeaderSession>,
    _: wire::GetExternalTimestampRequest,
) -> PdResult<wire::GetExternalTimestampResponse> {
    let timestamp = tso::external(session.kv(), &session.keys).await?;
    Ok(wire::GetExternalTimestampResponse { header: None, timestamp })
}

async fn set_external_timestamp(
    session: Arc<LeaderSession>,
    request: wire::SetExternalTimestampRequest,
) -> PdResult<wire::SetExternalTimestampResponse> {
    session.cluster().map_err(|error| PdError::Header(ErrorType::InvalidValue, error.to_string()))?;
    let newest = session.tso().request(1).await.map_err(|error| failure(&error))?.timestamp.composed();
    tso::set_external(&session.writer, &session.keys, request.timestamp, newest).await?;
    Ok(wire::SetExternalTimestampResponse::default())
}

impl From<ExternalTimestampError> for PdError {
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
