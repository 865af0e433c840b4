//! Checks before an operator starts that it does not leave the Region further from its placement rules. Only
//! an operator that a user requested may do that.

use super::{Cause, OperatorKind, Step};
use crate::cluster::Cluster;
use crate::index::{REGION_PEERS_MAX, StoreSlot};
use crate::model::{Peer, PeerId, PeerRole, RegionView, StoreId, Time};
use crate::placement::{Place, RegionFit, Reported};
use crate::refusal::Refusal;
use crate::rules::ResolvedRule;

/// Location labels that are counted, and the bits of each counter. A Region has at most 2,016 pairs of
/// replicas.
const LEVELS_MAX: usize = 10;
const PAIR_BITS: usize = 12;

/// How a Region violates its rules. Lower values are better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RuleViolations {
    /// Places without a peer that may stay there.
    empty: usize,
    /// Voters with data that are missing or lost. 0 without `enable-witness`.
    lacking_copies: usize,
    /// Pairs of replicas that share a location at the isolation level.
    too_near: usize,
    /// Peers that have to lose or gain the leadership or their vote, or their data.
    wrong_roles: usize,
    /// Pairs of replicas that share a location. Those that share the widest label count most.
    shared: u128,
}

/// Checks what the operator would change. Repairs may bring replicas closer together, up to the isolation
/// level, and may leave a wrong leader to the next repair: a replica in the same location is better than
/// none. Without placement rules, `choose_store` alone decides about the locations of repairs. The error is
/// `BreaksRules`.
pub(crate) fn check_outcome(
    cause: Cause,
    steps: &[Step],
    region: &RegionView,
    cluster: &Cluster,
    now: Time,
) -> Result<(), Refusal> {
    if exceeds_peers_max(steps, region) {
        let what = "have more than 64 replicas";
        return Err(Refusal::BreaksRules { region: region.meta.id, what });
    }
    let is_repair = cause.kind() == OperatorKind::Replica;
    if is_repair && cluster.rules_of(region).is_configured {
        return Ok(());
    }
    let moves_peers = |step: &Step| !matches!(step, Step::SplitRegion { .. } | Step::MergeRegion { .. });
    // A lost learner fills its place in name only, and its replacement may need the same store.
    let drops_lost_learner = cause == Cause::ReplaceDownPeer
        && matches!(steps, [Step::RemovePeer(old)] if old.role == PeerRole::Learner);
    if cause.is_by_hand()
        || cause.discards_replica()
        || drops_lost_learner
        || region.meta.is_joint()
        || !steps.iter().any(moves_peers)
    {
        return Ok(());
    }
    let (peers, leader) = outcome(region, steps);
    let violations = |peers: &[Peer], leader| {
        let region = Reported { leader, ..region.into() };
        RuleViolations::of(&cluster.fit_peers(peers, &region, &[], now), cluster, region.start_key)
    };
    let (before, after) = (violations(&region.meta.peers, region.leader.id), violations(&peers, leader));
    let breaks = [
        (after.empty > before.empty, "lose a replica that its placement rules need"),
        (after.lacking_copies > before.lacking_copies, "have a witness in place of a replica with data"),
        (after.too_near > before.too_near, "have replicas that share a location at the isolation level"),
        (
            after.wrong_roles > before.wrong_roles && !is_repair && !cause.evicts(),
            "have a leader or voter that its placement rules do not want",
        ),
        (after.shared > before.shared && !is_repair, "have more replicas that share a location"),
    ];
    match breaks.into_iter().find(|(is_so, _)| *is_so) {
        Some((_, what)) => Err(Refusal::BreaksRules { region: region.meta.id, what }),
        None => Ok(()),
    }
}

/// True when the Region would have too many peers after one of the steps. The planner would then refuse its
/// heartbeats.
fn exceeds_peers_max(steps: &[Step], region: &RegionView) -> bool {
    let mut count = region.meta.peers.len();
    steps.iter().any(|step| {
        match step {
            Step::AddLearner(_) => count += 1,
            Step::RemovePeer(_) => count = count.saturating_sub(1),
            _ => {}
        }
        count > REGION_PEERS_MAX
    })
}

/// The peers and the leader of the Region after all steps.
pub(crate) fn outcome(region: &RegionView, steps: &[Step]) -> (Vec<Peer>, PeerId) {
    let mut peers = region.meta.peers.clone();
    let mut leader = region.leader.store;
    let set = |peers: &mut Vec<Peer>, changed: &[Peer], role| {
        for peer in peers.iter_mut().filter(|p| changed.iter().any(|new| new.store == p.store)) {
            peer.role = role;
        }
    };
    for step in steps {
        match step {
            // The learner of a running operator may exist already.
            Step::AddLearner(new) if region.meta.peer(new.id).is_some() => {}
            // Before the operator starts, new peers have no ID, so each gets one that no other peer has.
            Step::AddLearner(new) => {
                let id = if new.id == PeerId(0) { PeerId(u64::MAX - new.store.0) } else { new.id };
                peers.push(Peer { id, ..*new });
            }
            Step::PromoteLearner(new) => set(&mut peers, &[*new], PeerRole::Voter),
            Step::RemovePeer(old) => peers.retain(|p| p.store != old.store),
            Step::SwitchWitness(new) => {
                peers.iter_mut().filter(|p| p.store == new.store).for_each(|p| p.is_witness = new.is_witness);
            }
            Step::EnterJoint { promote, demote } => {
                set(&mut peers, promote, PeerRole::Voter);
                set(&mut peers, demote, PeerRole::Learner);
            }
            Step::TransferLeader { to, .. } => leader = to.store,
            Step::LeaveJoint { .. } | Step::SplitRegion { .. } | Step::MergeRegion { .. } => {}
        }
    }
    let leader = id_on(&peers, leader);
    (peers, leader)
}

fn id_on(peers: &[Peer], store: StoreId) -> PeerId {
    peers.iter().find(|p| p.store == store).map_or(PeerId(0), |p| p.id)
}

impl RuleViolations {
    fn of(fit: &RegionFit, cluster: &Cluster, start_key: &[u8]) -> RuleViolations {
        let list = cluster.rules.list_at(start_key);
        let places = fit.peers().iter().map(|p| p.place);
        let misplaced =
            places.clone().filter(|p| *p == Place::ToReplace(Cause::ReplaceMisplacedPeer)).count();
        let demoted = places.filter(|p| *p == Place::Demoting).count();
        let empty = fit.rules().iter().fold(misplaced, |sum, rule| sum.saturating_add(rule.empty));
        let switches = fit.peers().iter().filter(|p| p.switch.is_some()).count();
        let wrong_roles = demoted + switches + usize::from(!fit.leader_fits);
        let lacking_copies = fit.lacking_copies();
        let mut violations = RuleViolations { empty, lacking_copies, too_near: 0, wrong_roles, shared: 0 };
        let placed = fit.peers().iter().filter(|p| p.protects());
        let placed =
            placed.filter_map(|p| Some((cluster.index.slot_of(p.peer.store)?, list.rules.get(p.rule?)?)));
        let placed: Vec<(StoreSlot, &ResolvedRule)> = placed.collect();
        for (at, (one, rule)) in placed.iter().enumerate() {
            for (other, other_rule) in placed[at + 1..].iter().filter(|(_, other)| rule.is_apart_from(other))
            {
                let shared = rule.shared(*one, *other);
                let levels = [rule, other_rule].map(|rule| rule.isolation_levels);
                violations.too_near +=
                    usize::from(levels.iter().all(|levels| *levels > 0 && shared >= *levels));
                let count = |level: usize| 1_u128 << ((LEVELS_MAX - 1 - level) * PAIR_BITS);
                violations.shared += (0..shared.min(LEVELS_MAX)).map(count).sum::<u128>();
            }
        }
        violations
    }
}
