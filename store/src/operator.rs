//! Executes the operators in PD's responses to Region heartbeats.
//!
//! A command is for one Region with one epoch and one leader. If one of them has changed, the command is
//! dropped without an error. PD sees the current state in the next heartbeat and decides again. A Region
//! executes one command at a time.

use std::sync::Arc;

use prost::Message;
use proto::eraftpb::ConfChangeType;
use proto::metapb;
use proto::pdpb::{ChangePeer, CheckPolicy, RegionHeartbeatResponse, TransferLeader};
use tracing::{debug, info, warn};

use crate::leadership::transfer_leadership;
use crate::region::{OneChange, Peer, PeerChange, epoch_of, leader_may_propose, to_raft};
use crate::splitter::{self, At};
use crate::{RegionId, StoreCore, merger};

/// The one action of a response that is executed.
#[derive(Debug, PartialEq)]
enum Step {
    Change(Vec<OneChange>),
    Transfer(TransferLeader),
    Split(At),
    /// Merges the Region into this one.
    Merge(metapb::Region),
    /// An action that raw key-value Regions do not support, such as a change of witnesses.
    Unknown(&'static str),
}

/// Starts to execute a response, if the Region still has the epoch and the leader that PD knew.
pub fn carry_out(core: &Arc<StoreCore>, pd: &pd_client::Client, response: RegionHeartbeatResponse) {
    let region = RegionId(response.region_id);
    if let Some(error) = response.header.as_ref().and_then(|header| header.error.as_ref()) {
        warn!(store = %core.id, %region, error = error.message, "PD rejected a region heartbeat");
        return;
    }
    let Some(step) = step_of(&response) else { return };
    let Some(peer) = core.regions.get(region) else { return };
    if let Err(why) = meant_for(&peer, &response) {
        debug!(store = %core.id, %region, why, "command dropped");
        return;
    }
    peer.wake();
    let Some(turn) = peer.admin_turn() else {
        debug!(store = %core.id, %region, "command dropped: another one is running");
        return;
    };
    let (core, pd) = (core.clone(), pd.clone());
    tokio::spawn(async move {
        let _turn = turn;
        let text = format!("{step:?}");
        let done = match step {
            Step::Change(changes) => change(&core, &peer, changes).await,
            Step::Transfer(transfer) => transfer_leadership(&core, &peer, targets(&transfer)).await,
            Step::Split(at) => splitter::split(&core, &pd, &peer, at).await,
            Step::Merge(target) => merger::merge(&core, &peer, &target).await,
            Step::Unknown(what) => Err(format!("{what} is not supported by this store")),
        };
        match done {
            Ok(()) => debug!(store = %core.id, %region, step = text, "command executed"),
            Err(why) => info!(store = %core.id, %region, step = text, why, "command not executed"),
        }
    });
}

/// The first action in the response, in TiKV's order.
fn step_of(response: &RegionHeartbeatResponse) -> Option<Step> {
    if let Some(one) = &response.change_peer {
        return Some(Step::Change(vec![change_of(one)]));
    }
    if let Some(several) = &response.change_peer_v2 {
        return Some(Step::Change(several.changes.iter().map(change_of).collect()));
    }
    if let Some(transfer) = &response.transfer_leader {
        return Some(Step::Transfer(transfer.clone()));
    }
    if let Some(split) = &response.split_region {
        return Some(Step::Split(match split.policy() {
            CheckPolicy::Usekey => At::Keys(split.keys.clone()),
            CheckPolicy::Scan | CheckPolicy::Approximate => At::Half,
        }));
    }
    if let Some(merge) = &response.merge {
        return Some(Step::Merge(merge.target.clone().unwrap_or_default()));
    }
    response.switch_witnesses.is_some().then_some(Step::Unknown("a change of witnesses"))
}

fn change_of(change: &ChangePeer) -> OneChange {
    // Each peer here stores the data. With the flag, PD would count on a witness where there is none.
    let peer = change.peer.map(|peer| metapb::Peer { is_witness: false, ..peer });
    OneChange { kind: change.change_type, peer }
}

fn meant_for(peer: &Peer, response: &RegionHeartbeatResponse) -> Result<(), &'static str> {
    let (region, target) = (peer.region(), response.target_peer.unwrap_or_default());
    if target.id != peer.id().0 {
        return Err("it is for another peer");
    }
    if response.region_epoch.unwrap_or_default() != epoch_of(&region) {
        return Err("the region's epoch does not match");
    }
    Ok(())
}

/// Changes peers. An empty list leaves a joint membership, one change is simple, and several enter a joint
/// membership.
pub async fn change(core: &StoreCore, peer: &Peer, changes: Vec<OneChange>) -> Result<(), String> {
    let handle = core.handle().ok_or("not started")?;
    let region = peer.region();
    leader_may_propose(&region, &changes, peer.id().0).map_err(|refused| refused.to_string())?;
    let context = PeerChange { epoch: region.region_epoch, changes: changes.clone() };
    let in_raft = to_raft(&changes, context.encode_to_vec().into());
    let term = peer.with_status(handle, |status| status.term);
    handle
        .propose_conf_change(peer.region_id().0, term, in_raft)
        .await
        .map_err(|refused| refused.to_string())?;
    let text: Vec<String> = changes.iter().map(describe).collect();
    info!(store = %core.id, region = region.id, changes = text.join(", "), "membership changed");
    Ok(())
}

fn describe(change: &OneChange) -> String {
    let kind = ConfChangeType::try_from(change.kind).map_or("unknown", |kind| match kind {
        ConfChangeType::AddNode => "voter",
        ConfChangeType::AddLearnerNode => "learner",
        ConfChangeType::RemoveNode => "removed",
    });
    let peer = change.peer.unwrap_or_default();
    format!("peer {} on store {}: {kind}", peer.id, peer.store_id)
}

/// The peers that PD accepts as the next leader. Which one is best depends on their logs.
fn targets(transfer: &TransferLeader) -> Vec<metapb::Peer> {
    if transfer.peers.is_empty() { transfer.peer.into_iter().collect() } else { transfer.peers.clone() }
}

#[cfg(test)]
mod tests {
    use proto::metapb::{Region, RegionEpoch};
    use proto::pdpb::{ChangePeerV2, SplitRegion};

    use super::*;
    use crate::PeerId;
    use crate::region::Stage;

    #[test]
    fn one_action_is_done_the_first_that_is_present() {
        let empty = RegionHeartbeatResponse::default();
        assert_eq!(step_of(&empty), None, "a keepalive");
        let split = SplitRegion { policy: CheckPolicy::Usekey.into(), keys: vec!["k".into()] };
        let with_split = RegionHeartbeatResponse { split_region: Some(split), ..empty.clone() };
        assert_eq!(step_of(&with_split), Some(Step::Split(At::Keys(vec!["k".into()]))));
        let both = RegionHeartbeatResponse { change_peer_v2: Some(ChangePeerV2::default()), ..with_split };
        assert_eq!(step_of(&both), Some(Step::Change(vec![])), "leaving a joint change comes first");
    }

    #[test]
    fn a_command_for_another_time_or_peer_is_dropped() {
        let epoch = RegionEpoch { conf_ver: 5, version: 3 };
        let region = Region { id: 2, region_epoch: Some(epoch), ..Region::default() };
        let peer = Peer::new(PeerId(3), region, Stage::Normal);
        let response = |id, conf_ver| RegionHeartbeatResponse {
            target_peer: Some(metapb::Peer { id, ..metapb::Peer::default() }),
            region_epoch: Some(RegionEpoch { conf_ver, version: 3 }),
            ..RegionHeartbeatResponse::default()
        };
        assert!(meant_for(&peer, &response(3, 5)).is_ok());
        assert!(meant_for(&peer, &response(4, 5)).is_err());
        assert!(meant_for(&peer, &response(3, 4)).is_err());
    }
}
