//! Keyspaces: read, watch and change their state. Only the leader answers, and calls are not forwarded.

use std::future::ready;
use std::sync::Arc;

use futures::{StreamExt, stream};
use pd_cluster::LeaderSession;
use pd_kv::state::{EventKind, KeyRange, KvError, Revision, WatchBatch};
use pd_member::rpcs;
use pd_records::keyspaces::{KEYSPACES_MAX, KeyspaceError, KeyspaceRef};
use prost::Message;
use proto::keyspacepb::keyspace_server::Keyspace as KeyspaceRpcs;
use proto::keyspacepb::{self as wire};
use proto::pdpb::ErrorType;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};
use tracing::warn;

use super::confirmed_sessions::ConfirmedSessions;
use super::header::{self, CallRefusal, CallResult, RequestWithHeader};
use super::watches::{self, WatchAnswer};

pub struct KeyspaceService {
    pub sessions: ConfirmedSessions,
}

rpcs! { impl KeyspaceRpcs for KeyspaceService;
    async fn load_keyspace(
        &self,
        request: Request<wire::LoadKeyspaceRequest>,
    ) -> Result<Response<wire::LoadKeyspaceResponse>, Status> {
        self.sessions.lead(request, load).await
    }

    async fn load_keyspace_by_id(
        &self,
        request: Request<wire::LoadKeyspaceByIdRequest>,
    ) -> Result<Response<wire::LoadKeyspaceResponse>, Status> {
        self.sessions.lead(request, load_by_id).await
    }

    async fn get_all_keyspaces(
        &self,
        request: Request<wire::GetAllKeyspacesRequest>,
    ) -> Result<Response<wire::GetAllKeyspacesResponse>, Status> {
        self.sessions.lead(request, get_all).await
    }

    async fn update_keyspace_state(
        &self,
        request: Request<wire::UpdateKeyspaceStateRequest>,
    ) -> Result<Response<wire::UpdateKeyspaceStateResponse>, Status> {
        self.sessions.lead(request, update_state).await
    }

    async fn watch_keyspaces(
        &self,
        request: Request<wire::WatchKeyspacesRequest>,
    ) -> Result<Response<BoxStream<wire::WatchKeyspacesResponse>>, Status> {
        self.sessions.open(|session| watch(session, request.into_inner())).await
    }
}

/// The first message has all keyspaces, and later ones those that have changed.
async fn watch(
    session: Arc<LeaderSession>,
    request: wire::WatchKeyspacesRequest,
) -> Result<Response<BoxStream<wire::WatchKeyspacesResponse>>, Status> {
    session.check_cluster_id(request.cluster_id())?;
    // The list can be newer than this revision. The watch then repeats changes that the list already has.
    let seen = session.kv().revision();
    let found = session.keyspaces().list(0, KEYSPACES_MAX).await.map_err(CallRefusal::from);
    let found = session.confirm(found).await?.into_inner()?;
    let keyspaces = found.into_iter().map(wire::KeyspaceMeta::from).collect();
    let header = Some(header::header(session.cluster_id));
    let first = wire::WatchKeyspacesResponse { header, keyspaces };
    let range = KeyRange::prefix(session.keys.keyspace_metas());
    let changes = watches::open(session, range, Some(Revision(seen.0 + 1)), false)?;
    Ok(changes.map(|changes| -> BoxStream<_> { Box::pin(stream::once(ready(Ok(first))).chain(changes)) }))
}

async fn load(
    session: Arc<LeaderSession>,
    request: wire::LoadKeyspaceRequest,
) -> CallResult<wire::LoadKeyspaceResponse> {
    let found = session.keyspaces().find(KeyspaceRef::Name(request.name)).await?;
    Ok(wire::LoadKeyspaceResponse { header: None, keyspace: Some(found.into()) })
}

async fn load_by_id(
    session: Arc<LeaderSession>,
    request: wire::LoadKeyspaceByIdRequest,
) -> CallResult<wire::LoadKeyspaceResponse> {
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
) -> CallResult<wire::GetAllKeyspacesResponse> {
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
) -> CallResult<wire::UpdateKeyspaceStateResponse> {
    use wire::update_keyspace_state_request::Keyspace::{Id, KeyspaceIdentity};
    let id = match request.keyspace {
        Some(Id(id)) => id,
        Some(KeyspaceIdentity(identity)) => return Err(header::unknown_identity(identity)),
        None => 0,
    };
    let to = wire::KeyspaceState::try_from(request.state)
        .map_err(|_| CallRefusal::unknown(format!("state: {} is no state of a keyspace", request.state)))?;
    let moved = session.move_keyspace(KeyspaceRef::Id(id), to.into()).await?;
    Ok(wire::UpdateKeyspaceStateResponse { header: None, keyspace: Some(moved.into()) })
}

impl WatchAnswer for wire::WatchKeyspacesResponse {
    fn events(session: &LeaderSession, batch: WatchBatch) -> Option<Self> {
        let put = batch.events.into_iter().filter(|event| matches!(event.kind, EventKind::Put));
        let decode = |record: bytes::Bytes| {
            let decoded = wire::KeyspaceMeta::decode(record);
            decoded.inspect_err(|error| warn!(%error, "the record of a keyspace is broken")).ok()
        };
        let keyspaces: Vec<_> = put.filter_map(|event| decode(event.kv.value)).collect();
        let header = Some(header::header(session.cluster_id));
        (!keyspaces.is_empty()).then_some(Self { header, keyspaces })
    }

    fn compacted(session: &LeaderSession, error: &KvError, _: Revision) -> Self {
        let header = header::refused(session.cluster_id, ErrorType::DataCompacted, error.to_string());
        Self { header: Some(header), ..Self::default() }
    }
}

impl From<KeyspaceError> for CallRefusal {
    fn from(error: KeyspaceError) -> Self {
        match error {
            KeyspaceError::NotFound => Self::Header(ErrorType::EntryNotFound, error.to_string()),
            KeyspaceError::Kv(error) => error.into(),
            error => Self::unknown(error.to_string()),
        }
    }
}
