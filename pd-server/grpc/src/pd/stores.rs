//! Registration, lookup and heartbeats of stores.

use std::sync::Arc;

use pd_cluster::{CallError, LeaderSession, StoreRefusal};
use pd_front::Policy;
use proto::methods::pd as method;
use proto::pdpb as wire;
use tonic::{Request, Status};

use super::encoded::Encoded;
use super::replication_mode::replication_status;
use super::{recovery, text};
use crate::dispatch::call::{Call, ConnectionState};
use crate::dispatch::header::{PdError, PdResult};
use crate::dispatch::rpcs::{RpcResult, Rpcs, Special};
use crate::dispatch::words::{Changes, NamedLeader, Never, Normal, Read, Store};

/// Estimated size in bytes of a store in a response, with addresses and labels of usual length.
const STORE_BYTES: usize = 300;

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.on_leader(method::GetStore, Policy::new(Read, NamedLeader, Never, Normal), get_store);
    rpcs.unary(Encoded::method(&method::GetAllStores), Policy::new(Read, NamedLeader, Never, Normal), get_all_stores);
    rpcs.unary(method::PutStore, Policy::new(Store, NamedLeader, Changes, Normal), put_store);
    rpcs.unary(method::StoreHeartbeat, Policy::new(Store, NamedLeader, Never, Normal), store_heartbeat).with(Special::RecoveryReport);
}

/// Returns a store with its last heartbeat. The error for an unknown store contains "not found", which stores
/// look for.
async fn get_store(
    session: Arc<LeaderSession>,
    request: wire::GetStoreRequest,
) -> PdResult<wire::GetStoreResponse> {
    let stores = session.cluster()?.stores();
    let id = request.store_id;
    let found = stores.table.get(&id);
    let record = found.ok_or_else(|| PdError::unknown(format!("invalid store ID {id}, not found")))?;
    let store = Some(session.store_for_clients(record));
    Ok(wire::GetStoreResponse { header: None, store, stats: record.stats.clone() })
}

/// Returns all stores, sorted by ID.
async fn get_all_stores(
    call: Call,
    request: Request<wire::GetAllStoresRequest>,
) -> RpcResult<Encoded<wire::GetAllStoresResponse>> {
    let list = |session: Arc<LeaderSession>, request: wire::GetAllStoresRequest| async move {
        let stores = session.cluster()?.stores();
        Ok(Encoded::of_parts([session.encoded_stores(&stores, request.exclude_tombstone_stores)]))
    };
    call.leader().lead_large(call.leader().store_count() * STORE_BYTES, request, list).await
}

/// Registers a store or updates its registration.
async fn put_store(call: Call, request: Request<wire::PutStoreRequest>) -> RpcResult<wire::PutStoreResponse> {
    let author = call.author(request.metadata().as_ref());
    let put = |session: Arc<LeaderSession>, request: wire::PutStoreRequest| async move {
        let cluster = session.cluster()?;
        cluster.put_store(request.store.unwrap_or_default(), author).await?;
        cluster.wait_for_dr_status().await;
        Ok(wire::PutStoreResponse { header: None, replication_status: replication_status(&cluster) })
    };
    call.leader().lead(request, put).await
}

async fn store_heartbeat(
    call: Call,
    request: Request<wire::StoreHeartbeatRequest>,
) -> RpcResult<wire::StoreHeartbeatResponse> {
    let store = request.get_ref().stats.as_ref().map_or(0, |stats| stats.store_id);
    let response = call.leader().lead(request, process_heartbeat).await?;
    ConnectionState::of(&call).set_store(store);
    call.pd().other_groups.handle_store_report().await?;
    Ok(response)
}

async fn process_heartbeat(
    session: Arc<LeaderSession>,
    request: wire::StoreHeartbeatRequest,
) -> PdResult<wire::StoreHeartbeatResponse> {
    let Some(stats) = request.stats else {
        let printed = text::HeaderText(request.header.as_ref());
        return Err(Status::unknown(format!("invalid store heartbeat command, but {printed}")).into());
    };
    let (cluster, store) = (session.cluster()?, stats.store_id);
    if let Some(status) = request.dr_autosync_status.filter(|_| cluster.stores().has(store)) {
        cluster.confirm_dr_state(store, status.state_id);
    }
    let processed = match request.store_report {
        // In a message with a recovery report, the stats have only the store's ID.
        Some(report) => cluster.report_replicas(store, report.step, recovery::replicas(report)).await,
        None => cluster.store_heartbeat(stats).await,
    };
    let response = processed.map_err(|error| match error {
        CallError::Store(StoreRefusal::NotFound(id)) => PdError::unknown(format!("store {id} not found")),
        other => other.into(),
    })?;
    Ok(wire::StoreHeartbeatResponse {
        replication_status: replication_status(&cluster),
        cluster_version: response.cluster_version,
        state: response.state.into(),
        awaken_regions: (!response.hanging_stores.is_empty())
            .then_some(wire::AwakenRegions { abnormal_stores: response.hanging_stores }),
        recovery_plan: cluster.recovery_plan(store).map(|(step, plan)| recovery::plan_to_wire(step, &plan)),
        ..Default::default()
    })
}
