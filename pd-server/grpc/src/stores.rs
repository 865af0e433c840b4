//! Registration, look-up and heartbeats of stores.

use std::sync::Arc;

use pd_cluster::{CallError, LeaderSession, StoreRefusal};
use pd_records::author::Author;
use proto::metapb::NodeState;
use proto::pdpb as wire;
use tonic::Status;

use super::header::CallRefusal;
use super::replication_mode::replication_status;
use super::{recovery, text};

/// Estimated size in bytes of a store in an answer, with addresses and labels of usual length.
pub const STORE_BYTES: usize = 300;

/// Returns a store with its last heartbeat. The error for an unknown store contains "not found", which stores look for.
pub async fn get_store(
    session: Arc<LeaderSession>,
    request: wire::GetStoreRequest,
) -> Result<wire::GetStoreResponse, CallRefusal> {
    let stores = session.cluster()?.stores();
    let id = request.store_id;
    let found = stores.table.get(&id);
    let record = found.ok_or_else(|| CallRefusal::unknown(format!("invalid store ID {id}, not found")))?;
    let store = Some(session.store_for_clients(record));
    Ok(wire::GetStoreResponse { header: None, store, stats: record.stats.clone() })
}

/// Returns all stores, sorted by ID.
pub async fn get_all_stores(
    session: Arc<LeaderSession>,
    request: wire::GetAllStoresRequest,
) -> Result<wire::GetAllStoresResponse, CallRefusal> {
    let stores = session.cluster()?.stores();
    let shown = stores.table.values().map(|record| session.store_for_clients(record));
    let shown =
        shown.filter(|meta| !(request.exclude_tombstone_stores && meta.node_state() == NodeState::Removed));
    Ok(wire::GetAllStoresResponse { header: None, stores: shown.collect() })
}

/// Registers a store or updates its registration.
pub async fn put_store(
    session: Arc<LeaderSession>,
    request: wire::PutStoreRequest,
    author: Author,
) -> Result<wire::PutStoreResponse, CallRefusal> {
    let cluster = session.cluster()?;
    cluster.put_store(request.store.unwrap_or_default(), author).await?;
    Ok(wire::PutStoreResponse { header: None, replication_status: replication_status(&cluster) })
}

/// Processes a store heartbeat. One without stats is invalid.
pub async fn store_heartbeat(
    session: Arc<LeaderSession>,
    request: wire::StoreHeartbeatRequest,
) -> Result<wire::StoreHeartbeatResponse, CallRefusal> {
    let Some(stats) = request.stats else {
        let printed = text::HeaderText(request.header.as_ref());
        return Err(Status::unknown(format!("invalid store heartbeat command, but {printed}")).into());
    };
    let (cluster, store) = (session.cluster()?, stats.store_id);
    if let Some(status) = request.dr_autosync_status.filter(|_| cluster.stores().has(store)) {
        cluster.confirm_dr_state(store, status.state_id);
    }
    let answered = match request.store_report {
        // In a message with a recovery report, the stats have only the store's ID.
        Some(report) => cluster.report_replicas(store, report.step, recovery::replicas(report)).await,
        None => cluster.store_heartbeat(stats).await,
    };
    let answer = answered.map_err(|error| match error {
        CallError::Store(StoreRefusal::NotFound(id)) => CallRefusal::unknown(format!("store {id} not found")),
        other => other.into(),
    })?;
    Ok(wire::StoreHeartbeatResponse {
        replication_status: replication_status(&cluster),
        cluster_version: answer.cluster_version,
        state: answer.state.into(),
        awaken_regions: (!answer.hanging_stores.is_empty())
            .then_some(wire::AwakenRegions { abnormal_stores: answer.hanging_stores }),
        recovery_plan: cluster.recovery_plan(store).map(|(step, plan)| recovery::plan_to_wire(step, &plan)),
        ..Default::default()
    })
}
