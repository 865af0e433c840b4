//! Builds the steps of operators in a safe order: new replicas are added before old ones are removed, and
//! leadership moves before its peer is removed.

use super::Step;
use crate::model::{Peer, PeerRole, RegionView};

/// The replica that takes a place.
#[derive(Clone, Copy, Debug)]
pub(crate) enum IncomingPeer {
    /// A healthy learner that already exists.
    Present(Peer),
    /// A new peer on a store without a replica.
    New(Peer),
}

/// Replaces `old` by `new` in one joint change. `next_leader` is needed when `old` is the leader and another
/// voter can take over.
pub(crate) fn replace(
    region: &RegionView,
    old: Peer,
    new: IncomingPeer,
    next_leader: Option<Peer>,
) -> Vec<Step> {
    if old.role == PeerRole::Learner {
        return replace_learner(old, new);
    }
    let leads = region.leader.id == old.id;
    let mut steps = Vec::with_capacity(6);
    // Transfer first, so that the snapshot comes from a store that stays. `checker/sender.rs` may change that
    // in a drain.
    if let (true, Some(to)) = (leads, next_leader) {
        steps.push(Step::TransferLeader { from: old.store, to });
    }
    let peer = match new {
        IncomingPeer::Present(peer) => peer,
        IncomingPeer::New(peer) => {
            steps.push(Step::AddLearner(as_learner(peer)));
            peer
        }
    };
    let promote = vec![as_voter(peer)];
    let demote = vec![as_learner(old)];
    steps.push(Step::EnterJoint { promote: promote.clone(), demote: demote.clone() });
    if leads && next_leader.is_none() {
        // Only the new replica can take over. It may become leader inside the joint state.
        steps.push(Step::TransferLeader { from: old.store, to: as_voter(peer) });
    }
    steps.push(Step::LeaveJoint { promote, demote });
    steps.push(Step::RemovePeer(as_learner(old)));
    steps
}

fn replace_learner(old: Peer, new: IncomingPeer) -> Vec<Step> {
    match new {
        IncomingPeer::Present(_) => vec![Step::RemovePeer(old)],
        IncomingPeer::New(peer) => vec![Step::AddLearner(as_learner(peer)), Step::RemovePeer(old)],
    }
}

/// Adds a voter.
pub(crate) fn add(new: IncomingPeer) -> Vec<Step> {
    match new {
        IncomingPeer::Present(peer) => vec![Step::PromoteLearner(as_voter(peer))],
        IncomingPeer::New(peer) => {
            vec![Step::AddLearner(as_learner(peer)), Step::PromoteLearner(as_voter(peer))]
        }
    }
}

/// Removes `old`. `next_leader` is needed when `old` is the leader.
pub(crate) fn remove(region: &RegionView, old: Peer, next_leader: Option<Peer>) -> Vec<Step> {
    let transfer = next_leader.filter(|_| region.leader.id == old.id);
    let transfer = transfer.map(|to| Step::TransferLeader { from: old.store, to });
    transfer.into_iter().chain([Step::RemovePeer(old)]).collect()
}

/// Turns the voter `old` into a learner. `next_leader` is needed when `old` is the leader.
pub(crate) fn demote(region: &RegionView, old: Peer, next_leader: Option<Peer>) -> Vec<Step> {
    let transfer = next_leader.filter(|_| region.leader.id == old.id);
    let transfer = transfer.map(|to| Step::TransferLeader { from: old.store, to });
    // A single change needs no joint state.
    let demote = Step::EnterJoint { promote: Vec::new(), demote: vec![as_learner(old)] };
    transfer.into_iter().chain([demote]).collect()
}

/// Leaves the joint state. A leader that is being demoted transfers its leadership first.
pub(crate) fn leave_joint(region: &RegionView, next_leader: Option<Peer>) -> Vec<Step> {
    let of_role = |role| region.meta.peers.iter().filter(move |p| p.role == role);
    let promote = of_role(PeerRole::IncomingVoter).copied().map(as_voter).collect();
    let demote = of_role(PeerRole::DemotingVoter).copied().map(as_learner).collect();
    let transfer = next_leader.map(|to| Step::TransferLeader { from: region.leader.store, to });
    transfer.into_iter().chain([Step::LeaveJoint { promote, demote }]).collect()
}

/// Moves the replicas to exactly the stores of `targets`. A peer with ID 0 in `targets` is new. `next_leader`
/// is the leader afterwards. With none, the current leader stays, and it must stay a voter. Witnesses get
/// their data first, and replicas drop theirs last.
pub(crate) fn rearrange(region: &RegionView, targets: &[Peer], next_leader: Option<Peer>) -> Vec<Step> {
    let is_voter = |peer: &Peer| region.meta.peer(peer.id).is_some_and(|p| p.role == PeerRole::Voter);
    let stays_voter =
        |peer: &Peer| targets.iter().any(|t| t.store == peer.store && t.role == PeerRole::Voter);
    let new = targets.iter().filter(|t| region.meta.peer(t.id).is_none());
    let mut steps: Vec<Step> = new.map(|t| Step::AddLearner(as_learner(*t))).collect();
    // TiKV refuses a change of role that names another witness flag than the peer has. Between the two kinds
    // of switches, a peer is a witness only if it is one both before and after the operator.
    let between_switches = |peer: &Peer| {
        let mut versions = region.meta.peers.iter().chain(targets).filter(|p| p.store == peer.store);
        Peer { is_witness: versions.all(|p| p.is_witness), ..*peer }
    };
    let promote: Vec<Peer> =
        targets.iter().filter(|t| t.role == PeerRole::Voter && !is_voter(t)).map(between_switches).collect();
    let demote = region.meta.peers.iter().filter(|p| is_voter(p) && !stays_voter(p));
    let demote: Vec<Peer> = demote.map(between_switches).map(as_learner).collect();
    let transfer = next_leader.filter(|to| to.store != region.leader.store);
    let transfer = transfer.map(|to| Step::TransferLeader { from: region.leader.store, to: as_voter(to) });
    let leads_from_now = next_leader.is_some_and(|to| is_voter(&to));
    let (before, inside) = if leads_from_now { (transfer, None) } else { (None, transfer) };
    // Transfer first. The snapshots then come from a store that stays.
    steps.splice(0..0, before);
    match (&promote[..], &demote[..]) {
        ([], []) => steps.extend(inside),
        ([one], []) => {
            steps.push(Step::PromoteLearner(*one));
            steps.extend(inside);
        }
        (_, _) => {
            let is_joint = promote.len() + demote.len() > 1;
            steps.push(Step::EnterJoint { promote: promote.clone(), demote: demote.clone() });
            // Only a leader that is demoted has to hand over inside the joint state.
            let (inside, after) = if stays_voter(&region.leader) { (None, inside) } else { (inside, None) };
            steps.extend(inside);
            if is_joint {
                steps.push(Step::LeaveJoint { promote, demote });
            }
            steps.extend(after);
        }
    }
    let goes = |p: &&Peer| !targets.iter().any(|t| t.store == p.store);
    steps.extend(region.meta.peers.iter().filter(goes).map(|p| Step::RemovePeer(as_learner(*p))));
    let switches = |is_witness: bool| {
        let differs = move |t: &&Peer| {
            t.is_witness == is_witness && region.meta.peer(t.id).is_some_and(|p| p.is_witness != is_witness)
        };
        targets.iter().filter(differs).map(|t| Step::SwitchWitness(*t))
    };
    switches(false).chain(steps).chain(switches(true)).collect()
}

pub(crate) const fn as_voter(peer: Peer) -> Peer {
    Peer { role: PeerRole::Voter, ..peer }
}

pub(crate) const fn as_learner(peer: Peer) -> Peer {
    Peer { role: PeerRole::Learner, ..peer }
}
