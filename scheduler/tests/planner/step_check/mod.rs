//! Judges each step that a simulated store carries out, without the planner's own fit.
//!
//! A rule with the count n has n *places*. An *assignment* gives peers places whose constraints they match. A
//! peer may be more than its place needs: a voter can fill the place of a learner, and a full replica that of
//! a witness. The check compares the best assignments before and after the step, under the rules and labels
//! that apply at that moment:
//!
//! | property | definition |
//! |---|---|
//! | healthy replicas | Peers that live and have caught up fill at least as many places as before. |
//! | rules | Peers that live fill at least as many places as before. The rules that one best assignment satisfied are still satisfied together. |
//! | leader | A healthy Region whose leader is in a place for leaders still has it in such a place. |
//! | isolation | No more pairs of voters share a zone than before. Without an isolation level, this holds only for a Region that had all its voters, because a replica in the same zone is better than none. |
//!
//! Intermediate states need no exception. A new learner or a surplus voter has no place, so it counts only
//! where it improves the assignment. A joint state counts as the configuration that it ends in, because a
//! Region cannot go back from it. Its other half is the configuration before, which was checked already.

use std::collections::BTreeSet;

use scheduler::{
    NodeState, Peer, PeerRole, PlacementRule, RegionId, RegionMeta, Step, StoreLabel, TargetRole,
};

use crate::simulated::{SimCluster, SimRegion};

/// The group of the rule that follows from the configuration. It keeps voters on any store.
const CONFIGURED: &str = "configured";

pub fn votes(role: TargetRole) -> bool {
    role != TargetRole::Learner
}

/// A peer with the labels of its store.
#[derive(Clone, Copy)]
struct Replica<'a> {
    peer: Peer,
    labels: &'a [StoreLabel],
    leads: bool,
    /// False for a voter on a store that is being removed, also while it passes through the role of a learner
    /// on its way out.
    may_be_learner: bool,
}

impl Replica<'_> {
    fn votes(&self) -> bool {
        matches!(self.peer.role, PeerRole::Voter | PeerRole::IncomingVoter)
    }

    /// Stores with different engines are not compared.
    fn zone(&self) -> [Option<&StoreLabel>; 2] {
        ["zone", "engine"].map(|key| self.labels.iter().find(|label| label.key == key))
    }
}

/// The assignments that fill the most places.
#[derive(Debug, Default)]
struct BestAssignments {
    filled: usize,
    /// For each assignment, one bit per rule that has all its places filled.
    satisfied: BTreeSet<u32>,
    /// Fewest pairs of voters that share a zone.
    pairs: usize,
    /// One of the assignments has the leader in a place for leaders.
    leader_fits: bool,
}

/// The rules of a Region. None if other rules apply to a part of it.
fn rules_of(cluster: &SimCluster, meta: &RegionMeta) -> Option<Vec<PlacementRule>> {
    let config = cluster.planner.config();
    let mut rules = cluster.planner.rules().applied_to(&meta.start_key, &meta.end_key)?;
    if rules.is_empty() {
        rules.push(PlacementRule {
            location_labels: config.location_labels.clone(),
            isolation_level: config.location_labels[..config.isolation_levels].concat(),
            ..PlacementRule::new(CONFIGURED, "default", TargetRole::Voter, config.max_replicas as i64)
        });
    }
    // Full replicas fill the place of a leader, and all places if no other voter would have the data.
    rules.iter_mut().for_each(|rule| rule.is_witness &= rule.role != TargetRole::Leader);
    let has_data = rules.iter().any(|rule| votes(rule.role) && !rule.is_witness);
    rules.iter_mut().for_each(|rule| rule.is_witness &= has_data);
    Some(rules)
}

fn places<'a>(rules: impl IntoIterator<Item = &'a PlacementRule>) -> usize {
    rules.into_iter().map(|rule| usize::try_from(rule.count).unwrap()).sum()
}

/// The best assignments of the peers for which `counts` is true.
fn assign(
    cluster: &SimCluster,
    region: &SimRegion,
    rules: &[PlacementRule],
    counts: impl Fn(&Peer) -> bool,
) -> BestAssignments {
    let steps =
        cluster.planner.operator(region.report.meta.id).map(|operator| operator.steps).unwrap_or_default();
    let was_voter = |peer: &Peer| {
        let demotes = |step: &Step| matches!(step, Step::LeaveJoint { demote, .. } if demote.contains(peer));
        peer.role != PeerRole::Learner || steps.iter().any(demotes)
    };
    let replica = |peer: &Peer| Replica {
        peer: *peer,
        labels: &cluster.stores[&peer.store].labels,
        leads: peer.id == region.report.leader.id,
        may_be_learner: cluster.stores[&peer.store].state == NodeState::Serving || !was_voter(peer),
    };
    let replicas: Vec<_> = region.report.meta.peers.iter().filter(|peer| counts(peer)).map(replica).collect();
    let mut best = BestAssignments { pairs: usize::MAX, ..BestAssignments::default() };
    search(&replicas, rules, &mut Vec::new(), &mut best);
    best
}

/// Tries all places for the `waiting` replicas. `placed` has the others, each with the index of its rule.
fn search<'a>(
    waiting: &[Replica<'a>],
    rules: &[PlacementRule],
    placed: &mut Vec<(Replica<'a>, usize)>,
    best: &mut BestAssignments,
) {
    if placed.len() + waiting.len() < best.filled {
        return;
    }
    let Some((replica, rest)) = waiting.split_first() else { return record(placed, rules, best) };
    for (nth, rule) in rules.iter().enumerate() {
        let has_data = rule.is_witness || !replica.peer.is_witness;
        let has_role = if votes(rule.role) { replica.votes() } else { replica.may_be_learner };
        let is_allowed = rule.group_id == CONFIGURED || rule.matches(replica.labels);
        let fits = has_role && has_data && is_allowed;
        if fits && !is_satisfied(placed, rules, nth) {
            placed.push((*replica, nth));
            search(rest, rules, placed, best);
            placed.pop();
        }
    }
    search(rest, rules, placed, best);
}

fn is_satisfied(placed: &[(Replica<'_>, usize)], rules: &[PlacementRule], nth: usize) -> bool {
    placed.iter().filter(|(_, rule)| *rule == nth).count() == places([&rules[nth]])
}

fn record(placed: &[(Replica<'_>, usize)], rules: &[PlacementRule], best: &mut BestAssignments) {
    if placed.len() > best.filled {
        *best = BestAssignments { filled: placed.len(), pairs: usize::MAX, ..BestAssignments::default() };
    }
    let satisfied = (0..rules.len()).filter(|nth| is_satisfied(placed, rules, *nth));
    best.satisfied.insert(satisfied.map(|nth| 1 << nth).sum());
    let zones: Vec<_> =
        placed.iter().filter(|(_, nth)| votes(rules[*nth].role)).map(|(one, _)| one.zone()).collect();
    let pairs = (0..zones.len()).map(|nth| zones[..nth].iter().filter(|zone| **zone == zones[nth]).count());
    best.pairs = best.pairs.min(pairs.sum());
    let has_leader_rule = rules.iter().any(|rule| rule.role == TargetRole::Leader);
    let role = if has_leader_rule { TargetRole::Leader } else { TargetRole::Voter };
    let is_for_leaders = |rule: &PlacementRule| rule.role == role && !rule.is_witness;
    best.leader_fits |= placed.iter().any(|(one, nth)| one.leads && is_for_leaders(&rules[*nth]));
}

/// True when each place has a peer, and no peer is left over.
pub fn fits_exactly(cluster: &SimCluster, id: RegionId) -> bool {
    let region = &cluster.regions[&id];
    rules_of(cluster, &region.report.meta).is_some_and(|rules| {
        let filled = assign(cluster, region, &rules, |_| true).filled;
        let peers = &region.report.meta.peers;
        let voters = peers.iter().filter(|peer| peer.role == PeerRole::Voter).count();
        filled == places(&rules)
            && filled == peers.len()
            && voters == places(rules.iter().filter(|rule| votes(rule.role)))
    })
}

/// Panics if the step from `before` to the present state of the Region has one of the properties above
/// broken.
pub fn check_step(cluster: &SimCluster, before: &SimRegion) {
    let (old, id) = (&before.report.meta, before.report.meta.id);
    // A split or merge moves no replica.
    let is_same_range = |after: &&SimRegion| after.report.meta.epoch.version == old.epoch.version;
    let Some(after) = cluster.regions.get(&id).filter(is_same_range) else { return };
    let Some(rules) = rules_of(cluster, old) else { return };
    // A damaged replica is removed before it is replaced, whatever the rules say.
    if old.peers.iter().any(|peer| cluster.stores[&peer.store].damaged.contains(&peer.id)) {
        return;
    }
    let check = |holds: bool, property: &str| {
        let describe = |region: &SimRegion| {
            let peers = region.report.meta.peers.iter().map(|peer| {
                let store = &cluster.stores[&peer.store];
                let labels: Vec<&str> = store.labels.iter().map(|label| &label.value[..]).collect();
                let is_behind = region.catching_up.contains_key(&peer.id);
                format!(
                    "\n  {peer:?} {labels:?} {:?}, alive: {}, behind: {is_behind}",
                    store.state, store.alive
                )
            });
            format!("led by store {}{}", region.report.leader.store, peers.collect::<String>())
        };
        assert!(
            holds,
            "a step {property} at {:?}\nbefore: {}\nafter: {}\n{:?}\n{rules:?}",
            cluster.now,
            describe(before),
            describe(after),
            cluster.planner.operator(id)
        );
    };
    let lives = |peer: &Peer| cluster.stores[&peer.store].alive;
    // A new peer is behind. A witness that begins to receive the data still votes.
    let is_healthy = |peer: &Peer| {
        lives(peer) && old.peer(peer.id).is_some() && !before.catching_up.contains_key(&peer.id)
    };
    let both = |counts: &dyn Fn(&Peer) -> bool| [before, after].map(|of| assign(cluster, of, &rules, counts));

    let [was_healthy, healthy] = both(&is_healthy);
    check(healthy.filled >= was_healthy.filled, "lowers the healthy replicas");

    let [was, is] = both(&lives);
    let still_holds = |held: &u32| is.satisfied.iter().any(|holds| held & holds == *held);
    check(is.filled >= was.filled && was.satisfied.iter().any(still_holds), "breaks a rule");

    let is_whole = was_healthy.filled == places(&rules) && old.peers.iter().all(is_healthy);
    let is_serving = |peer: &Peer| cluster.stores[&peer.store].state == NodeState::Serving;
    let stays = old.peers.iter().all(is_serving);
    // A leader that a joint state demotes passes the leadership on in the next step.
    let is_demoted = after.report.leader.role == PeerRole::DemotingVoter;
    check(!(is_whole && stays && was.leader_fits) || is.leader_fits || is_demoted, "misplaces the leader");

    let of_voters: Vec<&PlacementRule> = rules.iter().filter(|rule| votes(rule.role)).collect();
    let labels = &of_voters[0].location_labels;
    let by_zone = labels.first().is_some_and(|label| label == "zone")
        && of_voters.iter().all(|rule| rule.location_labels == *labels);
    let is_strict = of_voters.iter().all(|rule| rule.isolation_level == "zone");
    // A user has asked for the removal of a store. Its surplus replica goes even if it is the only one in its
    // zone.
    let leaves_store =
        old.peers.iter().any(|peer| !is_serving(peer) && after.report.meta.peer(peer.id).is_none());
    if by_zone && (is_strict || is_whole) && !leaves_store {
        check(is.pairs <= was.pairs, "lowers the isolation");
    }
}
