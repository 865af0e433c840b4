//! The replication mode in responses to stores, and what stores and Regions report about it.

use pd_cluster::{Cluster, LeaderSession};
use proto::pdpb::RegionHeartbeatRequest;
use proto::replication_modepb::{DrAutoSync, DrAutoSyncState, ReplicationMode, ReplicationStatus};
use scheduler::DrState;

/// The current mode with its state. While a leader does not know the state yet, it is left out, and stores
/// keep the one that they have.
pub fn replication_status(cluster: &Cluster) -> Option<ReplicationStatus> {
    let Some(status) = cluster.dr_status() else {
        return (!cluster.is_dr_auto_sync()).then(ReplicationStatus::default);
    };
    let state = match status.state {
        DrState::Sync => DrAutoSyncState::Sync,
        DrState::AsyncWait => DrAutoSyncState::AsyncWait,
        DrState::Async => DrAutoSyncState::Async,
        DrState::SyncRecover => DrAutoSyncState::SyncRecover,
    };
    Some(ReplicationStatus {
        mode: ReplicationMode::DrAutoSync.into(),
        dr_auto_sync: Some(DrAutoSync {
            label_key: status.label_key.clone(),
            state: state.into(),
            state_id: status.state_id,
            available_stores: status.available_stores.clone(),
            pause_region_split: status.pauses_splits,
            ..DrAutoSync::default()
        }),
    })
}

/// Notes what the heartbeat of a Region says about its data in the two data centres.
pub fn note_recovered(session: &LeaderSession, message: &RegionHeartbeatRequest) {
    let Some(status) = &message.replication_status else { return };
    if let Some(region) = &message.region
        && let Ok(cluster) = session.cluster()
    {
        let version = region.region_epoch.as_ref().map_or(0, |epoch| epoch.version);
        cluster.note_dr_region(region.id, message.term, version, status);
    }
}
