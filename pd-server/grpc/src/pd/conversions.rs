//! Converts messages about Regions to the planner's types and back.

use pd_cluster::StoreMessage;
use pd_cluster::records::{counter, peer, queries, region_meta};
use proto::{eraftpb, metapb, pdpb};
use scheduler::{
    Action, Command, DownPeer, Flow, Peer, PeerChangeKind, PeerId, PeerRole, RegionEpoch, RegionMeta,
    RegionReport, RegionView, SplitPolicy,
};

use crate::dispatch::header;

/// Converts a heartbeat without copying its keys.
pub fn report_from_wire(message: pdpb::RegionHeartbeatRequest) -> RegionReport {
    let interval = message.interval.unwrap_or_default();
    RegionReport {
        meta: region_meta(message.region.unwrap_or_default()),
        leader: message.leader.as_ref().map(peer).unwrap_or_default(),
        term: message.term,
        down: message.down_peers.iter().filter_map(down_peer).collect(),
        pending: message.pending_peers.iter().map(|peer| PeerId(peer.id)).collect(),
        flow: Flow {
            bytes_written: counter(message.bytes_written),
            keys_written: counter(message.keys_written),
            bytes_read: counter(message.bytes_read),
            keys_read: counter(message.keys_read),
        },
        queries: queries(message.query_stats.as_ref()),
        size_bytes: message.approximate_size,
        keys: message.approximate_keys,
        interval_s: interval.end_timestamp.saturating_sub(interval.start_timestamp),
        cpu_percent: message.cpu_usage,
    }
}

/// Converts a message for the heartbeat stream of a store.
pub fn message_to_wire(cluster_id: u64, message: StoreMessage) -> pdpb::RegionHeartbeatResponse {
    match message {
        StoreMessage::Command(command) => command_to_wire(cluster_id, command),
        StoreMessage::Refused { leader, reason } => pdpb::RegionHeartbeatResponse {
            header: Some(header::with_error(cluster_id, pdpb::ErrorType::Unknown, reason)),
            target_peer: Some(peer_to_wire(&leader)),
            ..Default::default()
        },
    }
}

fn command_to_wire(cluster_id: u64, command: Command) -> pdpb::RegionHeartbeatResponse {
    let mut message = pdpb::RegionHeartbeatResponse {
        header: Some(header::header(cluster_id)),
        region_id: command.region.0,
        region_epoch: Some(epoch_to_wire(command.epoch)),
        target_peer: Some(peer_to_wire(&command.target)),
        ..Default::default()
    };
    match command.action {
        Action::ChangePeers(changes) => {
            let changes = changes.iter().map(|change| pdpb::ChangePeer {
                peer: Some(peer_to_wire(&change.peer)),
                change_type: match change.kind {
                    PeerChangeKind::AddNode => eraftpb::ConfChangeType::AddNode,
                    PeerChangeKind::RemoveNode => eraftpb::ConfChangeType::RemoveNode,
                    PeerChangeKind::AddLearnerNode => eraftpb::ConfChangeType::AddLearnerNode,
                }
                .into(),
            });
            message.change_peer_v2 = Some(pdpb::ChangePeerV2 { changes: changes.collect() });
        }
        Action::TransferLeader { to, any_of } => {
            message.transfer_leader = Some(pdpb::TransferLeader {
                peer: Some(peer_to_wire(&to)),
                peers: any_of.iter().map(peer_to_wire).collect(),
            });
        }
        Action::SwitchWitness(peer) => {
            let switch = pdpb::SwitchWitness { peer_id: peer.id.0, is_witness: peer.is_witness };
            message.switch_witnesses = Some(pdpb::BatchSwitchWitness { switch_witnesses: vec![switch] });
        }
        Action::Split { policy, keys } => {
            let policy = match policy {
                SplitPolicy::Scan => pdpb::CheckPolicy::Scan,
                SplitPolicy::Approximate => pdpb::CheckPolicy::Approximate,
                SplitPolicy::UseKey => pdpb::CheckPolicy::Usekey,
            };
            message.split_region = Some(pdpb::SplitRegion { policy: policy.into(), keys });
        }
        Action::Merge(target) => {
            message.merge = Some(pdpb::Merge { target: Some(meta_to_wire(&target)) });
        }
    }
    message
}

/// Converts a Region from a lookup. The leader is missing if it is unknown.
pub fn region_to_wire(view: &RegionView) -> pdpb::Region {
    pdpb::Region {
        leader: (view.leader.id != PeerId(0)).then(|| peer_to_wire(&view.leader)),
        down_peers: view
            .down
            .iter()
            .filter_map(|down| {
                let peer = view.meta.peer(down.peer).map(peer_to_wire)?;
                Some(pdpb::PeerStats { peer: Some(peer), down_seconds: down.seconds })
            })
            .collect(),
        pending_peers: view.pending.iter().filter_map(|id| view.meta.peer(*id)).map(peer_to_wire).collect(),
        region: Some(meta_to_wire(&view.meta)),
        buckets: None,
    }
}

pub fn meta_to_wire(meta: &RegionMeta) -> metapb::Region {
    metapb::Region {
        id: meta.id.0,
        start_key: meta.start_key.clone(),
        end_key: meta.end_key.clone(),
        region_epoch: Some(epoch_to_wire(meta.epoch)),
        peers: meta.peers.iter().map(peer_to_wire).collect(),
        ..Default::default()
    }
}

pub fn epoch_to_wire(epoch: RegionEpoch) -> metapb::RegionEpoch {
    metapb::RegionEpoch { conf_ver: epoch.conf_ver, version: epoch.version }
}

pub fn peer_to_wire(peer: &Peer) -> metapb::Peer {
    metapb::Peer {
        id: peer.id.0,
        store_id: peer.store.0,
        role: match peer.role {
            PeerRole::Voter => metapb::PeerRole::Voter,
            PeerRole::Learner => metapb::PeerRole::Learner,
            PeerRole::IncomingVoter => metapb::PeerRole::IncomingVoter,
            PeerRole::DemotingVoter => metapb::PeerRole::DemotingVoter,
        }
        .into(),
        is_witness: peer.is_witness,
    }
}

fn down_peer(stats: &pdpb::PeerStats) -> Option<DownPeer> {
    stats.peer.as_ref().map(|peer| DownPeer { peer: PeerId(peer.id), seconds: stats.down_seconds })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proto::{metapb, pdpb};
    use scheduler::model::{Peer, PeerId, RegionEpoch, RegionId, RegionMeta, StoreId};
    use scheduler::{Action, Command, PeerChange, PeerChangeKind};

    use super::{command_to_wire, report_from_wire};

    #[test]
    fn a_report_keeps_what_the_planner_needs_and_drops_nonsense() {
        let peer = |id, store_id| metapb::Peer { id, store_id, ..Default::default() };
        let message = pdpb::RegionHeartbeatRequest {
            region: Some(metapb::Region {
                id: 7,
                peers: vec![peer(70, 1), peer(71, 2)],
                ..Default::default()
            }),
            leader: Some(peer(70, 1)),
            down_peers: vec![pdpb::PeerStats { peer: Some(peer(71, 2)), down_seconds: 120 }],
            bytes_written: u64::MAX,
            keys_read: 3,
            interval: Some(pdpb::TimeInterval { start_timestamp: 10, end_timestamp: 70 }),
            ..Default::default()
        };
        let report = report_from_wire(message);
        assert_eq!((report.meta.id, report.leader.store), (RegionId(7), StoreId(1)));
        assert_eq!((report.flow.bytes_written, report.flow.keys_read, report.interval_s), (0, 3, 60));
        assert_eq!((report.down[0].peer, report.down[0].seconds), (PeerId(71), 120));
    }

    #[test]
    fn leaving_a_joint_state_is_a_change_of_nothing() {
        let with = |action| {
            let order = Command {
                store: StoreId(1),
                region: RegionId(7),
                epoch: RegionEpoch { conf_ver: 4, version: 2 },
                target: Peer::voter(PeerId(70), StoreId(1)),
                action,
            };
            command_to_wire(7, order)
        };
        let leave = with(Action::ChangePeers(Vec::new()));
        assert_eq!(leave.change_peer_v2, Some(pdpb::ChangePeerV2::default()));
        assert_eq!((leave.region_id, leave.target_peer.unwrap().id), (7, 70));
        let promote = PeerChange { kind: PeerChangeKind::AddNode, peer: Peer::voter(PeerId(71), StoreId(2)) };
        let simple = with(Action::ChangePeers(vec![promote])).change_peer_v2.unwrap();
        assert_eq!(simple.changes[0].peer.as_ref().unwrap().store_id, 2);
        let target =
            RegionMeta { id: RegionId(8), end_key: Bytes::from_static(b"k"), ..RegionMeta::default() };
        let merge = with(Action::Merge(target)).merge.unwrap().target.unwrap();
        assert_eq!((merge.id, &merge.end_key[..], merge.region_epoch.is_some()), (8, &b"k"[..], true));
    }
}
