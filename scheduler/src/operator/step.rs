//! A step of an operator: when it is done, what blocks it, its command, and its time limit.

use std::{fmt, slice};

use bytes::Bytes;

use super::StepBlock;
use crate::effect::{Action, PeerChange, PeerChangeKind, SplitPolicy};
use crate::model::{Peer, PeerId, PeerRole, RegionId, RegionMeta, RegionView, StoreId};

/// A step. Its peers have the roles that they will have after the step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Adds a learner and waits until it has caught up.
    AddLearner(Peer),
    /// Promotes a learner to a voter.
    PromoteLearner(Peer),
    /// Removes a peer.
    RemovePeer(Peer),
    /// Turns a peer into a witness. Or turns a witness into a full replica, and waits until it has the data.
    SwitchWitness(Peer),
    /// Transfers the leadership.
    TransferLeader {
        /// Store of the leader when the operator was created.
        from: StoreId,
        /// The new leader.
        to: Peer,
    },
    /// Changes the roles of peers. Several changes go through a joint state.
    EnterJoint {
        /// Peers that become voters.
        promote: Vec<Peer>,
        /// Peers that become learners.
        demote: Vec<Peer>,
    },
    /// Leaves the joint state.
    LeaveJoint {
        /// Peers that became voters.
        promote: Vec<Peer>,
        /// Peers that became learners.
        demote: Vec<Peer>,
    },
    /// Splits the Region.
    SplitRegion {
        /// How the store finds the split keys.
        policy: SplitPolicy,
        /// The split keys, only with `UseKey`.
        keys: Vec<Bytes>,
        /// First key of the range before the split.
        start_key: Bytes,
        /// End of the range before the split.
        end_key: Bytes,
    },
    /// Merges a Region into its neighbour. Both Regions have an operator with this step, and the one of the
    /// target only waits.
    MergeRegion {
        /// The Region that ends.
        source: RegionId,
        /// The Region that gets its keys.
        target: RegionId,
        /// First key of the source.
        source_key: Bytes,
        /// Time for the earlier steps of the other operator, in ms.
        wait_ms: u64,
    },
}

/// Time limit of a step that moves no data, in ms: the minimum, and the time per MiB.
const FAST_MS: u64 = 60_000;
const FAST_MS_PER_MIB: u64 = 600;
/// A store takes a merge back when a replica does not respond, and tries again at most this often.
const MERGE_ATTEMPTS_MAX: u64 = 8;
/// A merge may take this many times as long as other steps that move no data.
const MERGE_FACTOR: u64 = 10;
/// Time limit of a step that sends a snapshot, in ms: the minimum, and the time per MiB.
const SLOW_MS: u64 = 600_000;
const SLOW_MS_PER_MIB: u64 = 6_000;

impl Step {
    /// True when the Region shows the effect of the step.
    #[must_use]
    pub fn is_done(&self, region: &RegionView) -> bool {
        let meta = &region.meta;
        match self {
            Step::AddLearner(peer) => {
                has_peer(meta, peer) && !region.pending.contains(&peer.id) && !is_down(region, peer.id)
            }
            Step::PromoteLearner(peer) => role_of(meta, peer) == Some(PeerRole::Voter),
            Step::RemovePeer(peer) => !has_peer(meta, peer),
            Step::SwitchWitness(peer) => {
                is_switched(meta, peer) && (peer.is_witness || !region.is_unhealthy(peer.id))
            }
            Step::TransferLeader { to, .. } => region.leader.store == to.store,
            Step::EnterJoint { promote, demote } => {
                promote.iter().all(|p| is_incoming_or_in(meta, p))
                    && demote.iter().all(|p| is_outgoing_or_out(meta, p))
            }
            Step::LeaveJoint { promote, demote } => {
                !meta.is_joint()
                    && promote.iter().all(|p| role_of(meta, p) == Some(PeerRole::Voter))
                    && demote.iter().all(|p| matches!(role_of(meta, p), Some(PeerRole::Learner) | None))
            }
            // A store may split at only some of the keys. The command is repeated until no key is left inside
            // the range.
            Step::SplitRegion { policy: SplitPolicy::UseKey, .. } => self.keys_left(meta) == 0,
            Step::SplitRegion {
                policy: SplitPolicy::Scan | SplitPolicy::Approximate,
                start_key,
                end_key,
                ..
            } => meta.start_key != *start_key || meta.end_key != *end_key,
            // The source is gone then.
            Step::MergeRegion { target, source_key, .. } => meta.id == *target && meta.contains(source_key),
        }
    }

    /// Number of keys at which the Region still has to be split. 0 when the step has no keys.
    #[must_use]
    pub fn keys_left(&self, meta: &RegionMeta) -> usize {
        match self {
            Step::SplitRegion { keys, .. } => keys.iter().filter(|key| meta.can_split_at(key)).count(),
            Step::AddLearner(_)
            | Step::PromoteLearner(_)
            | Step::RemovePeer(_)
            | Step::TransferLeader { .. }
            | Step::EnterJoint { .. }
            | Step::LeaveJoint { .. }
            | Step::SwitchWitness(_)
            | Step::MergeRegion { .. } => 0,
        }
    }

    /// How many changes of `conf_ver` come from this step, according to the Region's current peers.
    #[must_use]
    pub fn explained_conf_changes(&self, meta: &RegionMeta) -> u64 {
        match self {
            Step::AddLearner(peer) => u64::from(has_peer(meta, peer)),
            Step::PromoteLearner(peer) => u64::from(role_of(meta, peer) == Some(PeerRole::Voter)),
            Step::RemovePeer(peer) => u64::from(!has_peer(meta, peer)),
            Step::SwitchWitness(peer) => u64::from(is_switched(meta, peer)),
            Step::TransferLeader { .. } | Step::SplitRegion { .. } => 0,
            // A store raises the number each time it begins the merge.
            Step::MergeRegion { source, .. } if meta.id == *source => MERGE_ATTEMPTS_MAX,
            Step::MergeRegion { .. } => 0,
            Step::EnterJoint { promote, demote } => {
                let shown = promote.iter().all(|p| is_incoming_or_in(meta, p))
                    && demote.iter().all(|p| is_outgoing_or_out(meta, p));
                if shown { (promote.len() + demote.len()) as u64 } else { 0 }
            }
            Step::LeaveJoint { promote, demote } => {
                let shown = !meta.is_joint()
                    && promote.iter().all(|p| role_of(meta, p) == Some(PeerRole::Voter))
                    && demote.iter().all(|p| matches!(role_of(meta, p), Some(PeerRole::Learner) | None));
                if shown { (promote.len() + demote.len()) as u64 } else { 0 }
            }
        }
    }

    /// Checks whether the Region's current state makes the step impossible. An error ends the operator, and
    /// the checkers examine the Region again.
    pub fn check(&self, region: &RegionView) -> Result<(), StepBlock> {
        let meta = &region.meta;
        match self {
            Step::AddLearner(peer) => match meta.peer_on(peer.store) {
                Some(other) if other.id != peer.id => Err(StepBlock::StoreTaken(peer.store)),
                Some(_) | None => Ok(()),
            },
            Step::SwitchWitness(peer) if region.leader.id == peer.id => {
                Err(StepBlock::WouldHitLeader(peer.id))
            }
            Step::PromoteLearner(peer) | Step::SwitchWitness(peer) => must_have(meta, peer),
            // TiKV demotes a leader only through a joint state.
            Step::EnterJoint { promote, demote }
                if promote.is_empty() && matches!(demote[..], [old] if old.id == region.leader.id) =>
            {
                Err(StepBlock::WouldHitLeader(region.leader.id))
            }
            Step::RemovePeer(peer) => {
                if region.leader.id == peer.id {
                    Err(StepBlock::WouldHitLeader(peer.id))
                } else {
                    Ok(())
                }
            }
            Step::TransferLeader { to, .. } => match role_of(meta, to) {
                Some(PeerRole::Voter | PeerRole::IncomingVoter) if !is_down(region, to.id) => Ok(()),
                Some(_) => Err(StepBlock::CannotLead(to.id)),
                None => Err(StepBlock::PeerMissing(to.id)),
            },
            Step::EnterJoint { promote, demote } | Step::LeaveJoint { promote, demote } => {
                promote.iter().chain(demote).try_for_each(|p| must_have(meta, p))?;
                let own = |p: &Peer| promote.iter().chain(demote).any(|own| own.id == p.id);
                if meta.peers.iter().any(|p| p.role.is_joint() && !own(p)) {
                    return Err(StepBlock::ForeignJoint);
                }
                let leaves = matches!(self, Step::LeaveJoint { .. });
                match meta.peer(region.leader.id) {
                    Some(leader) if leaves && leader.role == PeerRole::DemotingVoter => {
                        Err(StepBlock::WouldHitLeader(leader.id))
                    }
                    Some(_) | None => Ok(()),
                }
            }
            Step::SplitRegion { .. } | Step::MergeRegion { .. } => Ok(()),
        }
    }

    /// The command for the leader. None when the step only has to wait. The command of a merge contains the
    /// target, which the operator adds.
    #[must_use]
    pub fn action(&self, region: &RegionView) -> Option<Action> {
        let meta = &region.meta;
        match self {
            Step::AddLearner(peer) if has_peer(meta, peer) => None,
            Step::AddLearner(peer) => Some(simple(PeerChangeKind::AddLearnerNode, *peer)),
            Step::PromoteLearner(peer) => Some(simple(PeerChangeKind::AddNode, *peer)),
            Step::RemovePeer(peer) => Some(simple(PeerChangeKind::RemoveNode, *peer)),
            Step::SwitchWitness(peer) => (!is_switched(meta, peer)).then_some(Action::SwitchWitness(*peer)),
            Step::TransferLeader { to, .. } => Some(Action::TransferLeader {
                to: meta.peer(to.id).copied().unwrap_or(*to),
                any_of: Vec::new(),
            }),
            Step::EnterJoint { promote, demote } => {
                let up = promote.iter().map(|p| PeerChange { kind: PeerChangeKind::AddNode, peer: *p });
                let down =
                    demote.iter().map(|p| PeerChange { kind: PeerChangeKind::AddLearnerNode, peer: *p });
                Some(Action::ChangePeers(up.chain(down).collect()))
            }
            Step::LeaveJoint { .. } => Some(Action::ChangePeers(Vec::new())),
            Step::SplitRegion { policy, keys, .. } => {
                let keys = keys.iter().filter(|key| region.meta.can_split_at(key)).cloned().collect();
                Some(Action::Split { policy: *policy, keys })
            }
            Step::MergeRegion { .. } => None,
        }
    }

    /// Time limit of the step for a Region of this size, in ms. In a split at many keys, the limit starts
    /// again after each partial split.
    #[must_use]
    pub fn limit_ms(&self, size_mib: u64) -> u64 {
        let fast = FAST_MS.max(FAST_MS_PER_MIB.saturating_mul(size_mib));
        match self {
            Step::AddLearner(_) | Step::SwitchWitness(Peer { is_witness: false, .. }) => {
                SLOW_MS.max(SLOW_MS_PER_MIB.saturating_mul(size_mib))
            }
            Step::TransferLeader { .. } => FAST_MS,
            Step::PromoteLearner(_)
            | Step::SwitchWitness(_)
            | Step::RemovePeer(_)
            | Step::SplitRegion { .. } => fast,
            Step::EnterJoint { promote, demote } | Step::LeaveJoint { promote, demote } => {
                fast.saturating_mul(1 + (promote.len() + demote.len()) as u64)
            }
            Step::MergeRegion { wait_ms, .. } => fast.saturating_mul(MERGE_FACTOR).saturating_add(*wait_ms),
        }
    }

    /// The peer to which the leader sends a snapshot in this step. The snapshot for a witness is empty.
    #[must_use]
    pub const fn receiver(&self) -> Option<&Peer> {
        match self {
            Step::AddLearner(peer) | Step::SwitchWitness(peer @ Peer { is_witness: false, .. }) => Some(peer),
            _ => None,
        }
    }

    pub(crate) fn removes(&self, peer: PeerId) -> bool {
        matches!(self, Step::RemovePeer(old) if old.id == peer)
    }

    pub(crate) fn promotes(&self, peer: PeerId) -> bool {
        match self {
            Step::PromoteLearner(new) => new.id == peer,
            Step::EnterJoint { promote, .. } => promote.iter().any(|new| new.id == peer),
            Step::AddLearner(_)
            | Step::SwitchWitness(_)
            | Step::RemovePeer(_)
            | Step::TransferLeader { .. }
            | Step::LeaveJoint { .. }
            | Step::SplitRegion { .. }
            | Step::MergeRegion { .. } => false,
        }
    }

    /// The peers that must work for the step to succeed: those that are added, promoted, switched or become
    /// leader.
    #[must_use]
    pub fn relies_on(&self) -> &[Peer] {
        match self {
            Step::AddLearner(peer) | Step::PromoteLearner(peer) | Step::SwitchWitness(peer) => {
                slice::from_ref(peer)
            }
            Step::TransferLeader { to, .. } => slice::from_ref(to),
            Step::EnterJoint { promote, .. } => promote,
            Step::RemovePeer(_)
            | Step::LeaveJoint { .. }
            | Step::SplitRegion { .. }
            | Step::MergeRegion { .. } => &[],
        }
    }

    /// Gives the peers the roles that they have after this step. A removed peer stays in the list as a
    /// learner, and a step that is already done changes nothing.
    pub(crate) fn change_roles(&self, peers: &mut Vec<Peer>) {
        let mut set = |changed: &[Peer], role: PeerRole| {
            for peer in changed {
                peers.retain(|known| known.id != peer.id);
                peers.push(Peer { role, ..*peer });
            }
        };
        match self {
            Step::PromoteLearner(peer) => set(slice::from_ref(peer), PeerRole::Voter),
            Step::RemovePeer(peer) => set(slice::from_ref(peer), PeerRole::Learner),
            Step::EnterJoint { promote, demote } => {
                set(promote, PeerRole::IncomingVoter);
                set(demote, PeerRole::DemotingVoter);
            }
            Step::LeaveJoint { promote, demote } => {
                set(promote, PeerRole::Voter);
                set(demote, PeerRole::Learner);
            }
            Step::SwitchWitness(peer) => {
                // A witness that becomes a full replica has no data yet.
                peers
                    .iter_mut()
                    .filter(|known| known.id == peer.id)
                    .for_each(|known| known.is_witness = true);
            }
            Step::AddLearner(_)
            | Step::TransferLeader { .. }
            | Step::SplitRegion { .. }
            | Step::MergeRegion { .. } => {}
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::AddLearner(p) => write!(f, "add-learner peer {} on store {}", p.id, p.store),
            Step::PromoteLearner(p) => write!(f, "promote-learner peer {} on store {}", p.id, p.store),
            Step::RemovePeer(p) => write!(f, "remove-peer peer {} on store {}", p.id, p.store),
            Step::SwitchWitness(p) => {
                let to = if p.is_witness { "witness" } else { "non-witness" };
                write!(f, "become-{to} peer {} on store {}", p.id, p.store)
            }
            Step::TransferLeader { from, to } => {
                write!(f, "transfer-leader from store {from} to store {}", to.store)
            }
            Step::EnterJoint { promote, demote } => {
                f.write_str("enter-joint")?;
                write_changes(f, promote, demote)
            }
            Step::LeaveJoint { promote, demote } => {
                f.write_str("leave-joint")?;
                write_changes(f, promote, demote)
            }
            Step::SplitRegion { policy, keys, .. } => {
                write!(f, "split-region {policy:?} {} keys", keys.len())
            }
            Step::MergeRegion { source, target, .. } => {
                write!(f, "merge-region {source} into region {target}")
            }
        }
    }
}

fn write_changes(f: &mut fmt::Formatter<'_>, promote: &[Peer], demote: &[Peer]) -> fmt::Result {
    for p in promote {
        write!(f, " promote peer {} on store {}", p.id, p.store)?;
    }
    for p in demote {
        write!(f, " demote peer {} on store {}", p.id, p.store)?;
    }
    Ok(())
}

fn simple(kind: PeerChangeKind, peer: Peer) -> Action {
    Action::ChangePeers(vec![PeerChange { kind, peer }])
}

fn role_of(meta: &RegionMeta, peer: &Peer) -> Option<PeerRole> {
    meta.peer(peer.id).map(|p| p.role)
}

fn has_peer(meta: &RegionMeta, peer: &Peer) -> bool {
    meta.peer(peer.id).is_some()
}

/// True when the Region shows the peer with the same witness flag.
fn is_switched(meta: &RegionMeta, peer: &Peer) -> bool {
    meta.peer(peer.id).is_some_and(|p| p.is_witness == peer.is_witness)
}

fn must_have(meta: &RegionMeta, peer: &Peer) -> Result<(), StepBlock> {
    if has_peer(meta, peer) { Ok(()) } else { Err(StepBlock::PeerMissing(peer.id)) }
}

fn is_down(region: &RegionView, peer: PeerId) -> bool {
    region.down.iter().any(|d| d.peer == peer)
}

fn is_incoming_or_in(meta: &RegionMeta, peer: &Peer) -> bool {
    matches!(role_of(meta, peer), Some(PeerRole::Voter | PeerRole::IncomingVoter))
}

/// A removed peer counts as demoted.
fn is_outgoing_or_out(meta: &RegionMeta, peer: &Peer) -> bool {
    matches!(role_of(meta, peer), Some(PeerRole::Learner | PeerRole::DemotingVoter) | None)
}
