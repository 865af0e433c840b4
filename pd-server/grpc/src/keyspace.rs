//! `keyspacepb.Keyspace`. Only the leader serves these calls, and as in tikv/pd, followers never forward
//! them.

use std::future::ready;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use pd_cluster::LeaderSession;
use pd_front::Policy;
use pd_kv::state::{EventKind, KeyRange, KvError, Revision, WatchBatch};
use pd_records::keyspaces::{self, KEYSPACES_MAX, KeyspaceError, KeyspaceRef};
use prost::Message;
use proto::methods::keyspace as method;
use proto::pdpb::ErrorType;
use proto::{RequestWithHeader, keyspacepb as wire};
use tonic::Request;
use tonic::codegen::BoxStream;
use tracing::warn;

use crate::dispatch::call::Call;
use crate::dispatch::header::{self, PdError, PdResult};
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{Bulk, Changes, Local, Never, Normal, Operate, Read};
use crate::pd::encoded::Encoded;
use crate::ranges::bulk_read;
use crate::watches::{self, WatchMessage};

pub fn register(rpcs: &mut Rpcs) {
    rpcs.on_leader(method::LoadKeyspace, Policy::new(Read, Local, Never, Normal), load);
    rpcs.on_leader(method::LoadKeyspaceByID, Policy::new(Read, Local, Never, Normal), load_by_id);
    rpcs.on_leader(method::GetAllKeyspaces, Policy::new(Read, Local, Never, Bulk), get_all);
    rpcs.on_leader(method::UpdateKeyspaceState, Policy::new(Operate, Local, Changes, Normal), update_state);
    rpcs.server_stream(
        Encoded::stream_method(&method::WatchKeyspaces),
        Policy::new(Read, Local, Never, Normal),
        watch,
    );
}

/// The first message has all keyspaces, and later ones those that have changed.
async fn watch(
    call: Call,
    request: Request<wire::WatchKeyspacesRequest>,
) -> RpcResult<BoxStream<Encoded<wire::WatchKeyspacesResponse>>> {
    let session = call.leader().open_stream().await?;
    session.check_cluster_id(request.get_ref().cluster_id()).map_err(header::wrong_cluster)?;
    // The list can be newer than this revision. The watch then repeats changes that the list already has.
    let seen = session.kv().revision();
    let first = session.confirm(all_encoded(&call, &session).await).await?.into_inner()?;
    let range = KeyRange::prefix(session.keys.keyspace_metas());
    let changes =
        watches::open::<wire::WatchKeyspacesResponse>(call, range, Some(Revision(seen.0 + 1)), false)?;
    Ok(changes.map(|changes| -> BoxStream<_> {
        Box::pin(stream::once(ready(Ok(first))).chain(changes.map_ok(Encoded::from)))
    }))
}

/// Decoded keyspaces take many times the memory of encoded ones, and all watchers return together after a
/// failover.
async fn all_encoded(
    call: &Call,
    session: &LeaderSession,
) -> PdResult<Encoded<wire::WatchKeyspacesResponse>> {
    let (keys, header) = (session.keys.clone(), Some(header::header(session.cluster_id)));
    let read = bulk_read(call, move |kv| {
        Ok(keyspaces::list(kv, &keys, 0, KEYSPACES_MAX).map(|found| {
            let keyspaces = found.into_iter().map(wire::KeyspaceMeta::from).collect();
            Encoded::from(wire::WatchKeyspacesResponse { header, keyspaces })
        }))
    });
    Ok(read.await??)
}

async fn load(
    session: Arc<LeaderSession>,
    request: wire::LoadKeyspaceRequest,
) -> PdResult<wire::LoadKeyspaceResponse> {
    let found = session.keyspaces().find(KeyspaceRef::Name(request.name)).await?;
    Ok(wire::LoadKeyspaceResponse { header: None, keyspace: Some(found.into()) })
}

async fn load_by_id(
    session: Arc<LeaderSession>,
    request: wire::LoadKeyspaceByIdRequest,
) -> PdResult<wire::LoadKeyspaceResponse> {
    use wire::load_keyspace_by_id_request::Keyspace::{Id, KeyspaceIdentity};
    let id = match request.keyspace {
        Some(Id(id)) => id,
        Some(KeyspaceIdentity(identity)) => return Err(header::unknown_identity(identity)),
        None => 0,
    };
    let found = session.keyspaces().find(KeyspaceRef::Id(id)).await?;
    Ok(wire::LoadKeyspaceResponse { header: None, keyspace: Some(found.into()) })
}

async fn get_all(
    session: Arc<LeaderSession>,
    request: wire::GetAllKeyspacesRequest,
) -> PdResult<wire::GetAllKeyspacesResponse> {
    use wire::get_all_keyspaces_request::StartKeyspace::{StartId, StartKeyspaceIdentity};
    let start = match request.start_keyspace {
        Some(StartId(id)) => id,
        Some(StartKeyspaceIdentity(identity)) => return Err(header::unknown_identity(identity)),
        None => 0,
    };
    let limit = if request.limit == 0 { KEYSPACES_MAX } else { KEYSPACES_MAX.min(request.limit as usize) };
    let found = session.keyspaces().list(start, limit).await?;
    let keyspaces = found.into_iter().map(wire::KeyspaceMeta::from).collect();
    Ok(wire::GetAllKeyspacesResponse { header: None, keyspaces })
}

async fn update_state(
    session: Arc<LeaderSession>,
    request: wire::UpdateKeyspaceStateRequest,
) -> PdResult<wire::UpdateKeyspaceStateResponse> {
    use wire::update_keyspace_state_request::Keyspace::{Id, KeyspaceIdentity};
    let id = match request.keyspace {
        Some(Id(id)) => id,
        Some(KeyspaceIdentity(identity)) => return Err(header::unknown_identity(identity)),
        None => 0,
    };
    let to = wire::KeyspaceState::try_from(request.state)
        .map_err(|_| PdError::unknown(format!("state: {} is not a keyspace state", request.state)))?;
    let moved = session.move_keyspace(KeyspaceRef::Id(id), to.into()).await?;
    Ok(wire::UpdateKeyspaceStateResponse { header: None, keyspace: Some(moved.into()) })
}

impl WatchMessage for wire::WatchKeyspacesResponse {
    fn events(cluster_id: u64, batch: WatchBatch) -> Option<Self> {
        let put = batch.events.into_iter().filter(|event| matches!(event.kind, EventKind::Put));
        let decode = |record: bytes::Bytes| {
            let decoded = wire::KeyspaceMeta::decode(record);
            decoded.inspect_err(|error| warn!(%error, "the record of a keyspace is broken")).ok()
        };
        let keyspaces: Vec<_> = put.filter_map(|event| decode(event.kv.value)).collect();
        let header = Some(header::header(cluster_id));
        (!keyspaces.is_empty()).then_some(Self { header, keyspaces })
    }

    fn compacted(cluster_id: u64, error: &KvError, _: Revision) -> Self {
        let header = header::with_error(cluster_id, ErrorType::DataCompacted, error.to_string());
        Self { header: Some(header), ..Self::default() }
    }
}

impl From<KeyspaceError> for PdError {
    fn from(error: KeyspaceError) -> Self {
        match error {
            KeyspaceError::NotFound => Self::Header(ErrorType::EntryNotFound, error.to_string()),
            KeyspaceError::Kv(error) => error.into(),
            error => Self::unknown(error.to_string()),
        }
    }
}
