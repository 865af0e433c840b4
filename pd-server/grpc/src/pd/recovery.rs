//! Converts the reports and plans of an unsafe recovery.

use pd_cluster::records::region_meta;
use proto::pdpb;
use proto::raft_serverpb::PeerState;
use scheduler::{Demotion, LogPosition, ReplicaReport, StorePlan};

use super::conversions::{meta_to_wire, peer_to_wire};

/// The replicas in a report that have data.
pub fn replicas(report: pdpb::StoreReport) -> Vec<ReplicaReport> {
    report.peer_reports.into_iter().filter_map(replica).collect()
}

fn replica(report: pdpb::PeerReport) -> Option<ReplicaReport> {
    let state = report.region_state?;
    let stage = state.state();
    match stage {
        PeerState::Normal | PeerState::Applying | PeerState::Merging => {}
        PeerState::Tombstone | PeerState::Unavailable => return None,
    }
    // A replica that waits for its first snapshot does not know its Region's peers.
    let region = state.region.filter(|region| !region.peers.is_empty())?;
    let raft = report.raft_state.unwrap_or_default();
    let hard_state = raft.hard_state.unwrap_or_default();
    let (last, commit) = (raft.last_index, hard_state.commit);
    Some(ReplicaReport {
        region: region_meta(region),
        log: LogPosition {
            term: hard_state.term,
            reach: last.max(report.applied_index),
            last,
            committed: commit.min(last),
        },
        leads_without_majority: report.is_force_leader,
        has_commit_merge: report.has_commit_merge,
        // The message has no fields for these two flags, so our `store` encodes them in the log indexes.
        lost_entries: last == 0 || commit > last,
        is_incomplete: last == 0 && stage == PeerState::Applying,
    })
}

pub fn plan_to_wire(step: u64, plan: &StorePlan) -> pdpb::RecoveryPlan {
    pdpb::RecoveryPlan {
        step,
        creates: plan.creates.iter().map(meta_to_wire).collect(),
        tombstones: plan.tombstones.iter().map(|region| region.0).collect(),
        demotes: plan.demotes.iter().map(demotion_to_wire).collect(),
        force_leader: plan.force.as_ref().map(|force| pdpb::ForceLeader {
            failed_stores: force.lost_stores.iter().map(|store| store.0).collect(),
            enter_force_leaders: force.regions.iter().map(|region| region.0).collect(),
        }),
        ..pdpb::RecoveryPlan::default()
    }
}

fn demotion_to_wire(demotion: &Demotion) -> pdpb::DemoteFailedVoters {
    let failed_voters = demotion.lost.iter().map(peer_to_wire).collect();
    pdpb::DemoteFailedVoters { region_id: demotion.region.id.0, failed_voters }
}

#[cfg(test)]
mod tests {
    use proto::eraftpb::HardState;
    use proto::metapb;
    use proto::raft_serverpb::{RaftLocalState, RegionLocalState};

    use super::*;

    #[test]
    fn only_replicas_with_data_count() {
        let report = |state: PeerState, peers: usize| {
            let peers = vec![metapb::Peer { id: 3, store_id: 1, ..metapb::Peer::default() }; peers];
            let region = metapb::Region { id: 2, peers, ..metapb::Region::default() };
            let region_state =
                RegionLocalState { state: state.into(), region: Some(region), ..RegionLocalState::default() };
            let raft_state = RaftLocalState { last_index: 7, ..RaftLocalState::default() };
            pdpb::PeerReport {
                region_state: Some(region_state),
                raft_state: Some(raft_state),
                applied_index: 9,
                ..pdpb::PeerReport::default()
            }
        };
        let peer_reports = vec![
            report(PeerState::Normal, 1),
            report(PeerState::Normal, 0),
            report(PeerState::Tombstone, 1),
            pdpb::PeerReport::default(),
        ];
        let found = replicas(pdpb::StoreReport { peer_reports, step: 1 });
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!((found[0].log.last, found[0].log.reach), (7, 9), "a snapshot can be ahead of the log");
        assert!(!found[0].lost_entries);
        let mut lost = report(PeerState::Normal, 1);
        let hard_state = HardState { commit: 8, ..HardState::default() };
        lost.raft_state = Some(RaftLocalState { hard_state: Some(hard_state), last_index: 7 });
        assert!(replica(lost).unwrap().lost_entries, "its log ends before the commit");
        let mut installing = report(PeerState::Applying, 1);
        assert!(!replica(installing.clone()).unwrap().is_incomplete, "TiKV is about to end the installation");
        installing.raft_state = None;
        assert!(replica(installing).unwrap().is_incomplete);
    }
}
