//! Lists all repairs of a Region, the most urgent first.

use smallvec::SmallVec;

use super::PlacementFix;
use crate::config::Config;
use crate::model::{Peer, PeerId, PeerRole};
use crate::operator::{Cause, TargetRole};
use crate::placement::{PeerFit, Place, RegionFit, Surplus};

/// While `enable-remove-extra-replica` is off, surplus learners stay. A Region with more of them than this
/// waits for one to catch up, because each new learner costs a snapshot.
const LEFTOVERS_MAX: usize = 1;

type Fixes = SmallVec<[PlacementFix; 4]>;

/// All repairs, the most urgent first.
///
/// Surplus peers go first, for two reasons: one of them may be on the only store that could take the new
/// replica, and a learner that does not work would keep the Region waiting forever. Peers that are down go
/// before peers whose store is offline.
///
/// A Region that other rules cut is split before anything else, except that lost replicas are replaced. Its
/// other repairs would be for the rules of its first key only.
pub(super) fn fixes(fit: &RegionFit, config: &Config) -> Fixes {
    let mut fixes = Fixes::new();
    if fit.is_joint() {
        fixes.push(PlacementFix::LeaveJoint);
        return fixes;
    }
    if fit.is_led_by_witness() {
        // It could send no snapshot for another repair.
        fixes.push(PlacementFix::TransferLeader);
        // After an unsafe recovery, only a learner may have the data.
        let learners = rules_for(fit, true).filter_map(|rule| Some((ready(fit, rule)?, rule)));
        let learners = learners.filter(|(learner, _)| !learner.is_witness);
        fixes.extend(learners.map(|(learner, rule)| PlacementFix::Promote { learner, rule }));
        return fixes;
    }
    if fit.crosses {
        await_learners(fit, true, config, &mut fixes);
        replace(fit, PeerRole::Voter, Cause::ReplaceDownPeer, &mut fixes);
        if fit.voters().count < fit.wanted.min(config.max_replicas) {
            fill(fit, true, &mut fixes);
        }
        fixes.push(PlacementFix::Split);
        return fixes;
    }
    remove_surplus(fit, &mut fixes);
    await_learners(fit, true, config, &mut fixes);
    for cause in [Cause::ReplaceDownPeer, Cause::ReplaceOfflinePeer] {
        replace(fit, PeerRole::Voter, cause, &mut fixes);
    }
    fill(fit, true, &mut fixes);
    switch(fit, false, &mut fixes);
    await_learners(fit, false, config, &mut fixes);
    for cause in [Cause::ReplaceDownPeer, Cause::ReplaceOfflinePeer] {
        replace(fit, PeerRole::Learner, cause, &mut fixes);
    }
    if !fit.leader_fits {
        fixes.push(PlacementFix::TransferLeader);
    }
    replace(fit, PeerRole::Voter, Cause::ReplaceMisplacedPeer, &mut fixes);
    fill(fit, false, &mut fixes);
    if fit.missing == 0 {
        let demoted = fit.peers().iter().find(|p| p.place == Place::Demoting);
        fixes.extend(demoted.map(|p| PlacementFix::Demote(p.peer)));
    }
    switch(fit, true, &mut fixes);
    fixes
}

/// Turns peers into witnesses, or witnesses into full replicas.
fn switch(fit: &RegionFit, to_witness: bool, fixes: &mut Fixes) {
    for p in fit.peers().iter().filter(|p| p.peer.is_witness != to_witness) {
        fixes.extend(p.switch.map(|cause| PlacementFix::SwitchWitness { old: p.peer, cause }));
    }
}

fn remove_surplus(fit: &RegionFit, fixes: &mut Fixes) {
    let surplus = |role| {
        let of_role = fit.peers().iter().filter(move |p| p.peer.role == role);
        of_role.filter(|p| matches!(p.place, Place::Surplus(_)))
    };
    let remove = |p: &PeerFit| {
        let cause = p.must_go.unwrap_or(Cause::RemoveExtraPeer);
        PlacementFix::Remove { old: p.peer, cause }
    };
    fixes.extend(surplus(PeerRole::Voter).max_by_key(|p| p.dispensable()).map(remove));
    fixes.extend(surplus(PeerRole::Learner).map(remove));
}

/// The numbers of the rules for voters, or of those for learners.
fn rules_for(fit: &RegionFit, votes: bool) -> impl Iterator<Item = usize> + '_ {
    let rules = fit.rules().iter().enumerate();
    rules.filter(move |(_, rule)| votes == (rule.role != TargetRole::Learner)).map(|(nth, _)| nth)
}

/// The learner that can fill a voter's place of this rule at once.
fn ready(fit: &RegionFit, rule: usize) -> Option<Peer> {
    fit.peers().iter().find(|p| p.place == Place::Joining && p.rule == Some(rule)).map(|p| p.peer)
}

/// Waits for learners before others are added: for those that become voters, or for those that stay learners.
fn await_learners(fit: &RegionFit, votes: bool, config: &Config, fixes: &mut Fixes) {
    for rule in rules_for(fit, votes).filter(|rule| ready(fit, *rule).is_none()) {
        fixes.extend(awaited(fit, rule, config).map(|learner| PlacementFix::WaitFor { learner, rule }));
    }
}

fn awaited(fit: &RegionFit, rule: usize, config: &Config) -> Option<PeerId> {
    let catches_up = fit.peers().iter().find(|p| p.place == Place::CatchingUp && p.rule == Some(rule));
    let is_behind = |p: &&PeerFit| {
        matches!(p.place, Place::Surplus(Surplus::Behind | Surplus::Silent)) && !p.health.is_silent()
    };
    let mut behind = fit.peers().iter().filter(is_behind);
    let is_full = !config.enable_remove_extra_replica && behind.clone().count() > LEFTOVERS_MAX;
    catches_up.or_else(|| behind.next().filter(|_| is_full)).map(|p| p.peer.id)
}

/// Replaces the peers of this role that have to leave for this cause.
fn replace(fit: &RegionFit, role: PeerRole, cause: Cause, fixes: &mut Fixes) {
    for p in fit.peers().iter().filter(|p| p.peer.role == role) {
        let learner = |rule| if role == PeerRole::Voter { ready(fit, rule) } else { None };
        match (p.place, p.rule) {
            // A lost learner protects nothing, and its store may be the only one that the rule allows, as
            // with one TiFlash.
            (Place::ToReplace(Cause::ReplaceDownPeer), _)
                if role == PeerRole::Learner
                    && cause == Cause::ReplaceDownPeer
                    && p.health.store.health.sends_heartbeats() =>
            {
                fixes.push(PlacementFix::Remove { old: p.peer, cause });
            }
            (Place::ToReplace(why), Some(rule)) if why == cause => {
                fixes.push(PlacementFix::Replace { old: p.peer, cause, learner: learner(rule), rule });
            }
            (Place::Surplus(_), _) if role == PeerRole::Voter && p.must_go == Some(cause) => {
                fixes.push(PlacementFix::Remove { old: p.peer, cause });
            }
            (_, _) => {}
        }
    }
}

/// Fills the places without a peer: those of voters, or those of learners. Witnesses come last, because they
/// could take the only store that is left for the data.
fn fill(fit: &RegionFit, votes: bool, fixes: &mut Fixes) {
    let rules =
        |is_witness| fit.rules().iter().enumerate().filter(move |(_, of)| of.is_witness == is_witness);
    for (rule, of_rule) in rules(false).chain(rules(true)) {
        if of_rule.empty > 0 && votes == (of_rule.role != TargetRole::Learner) {
            let learner = ready(fit, rule).filter(|_| votes);
            fixes.push(match learner {
                Some(learner) => PlacementFix::Promote { learner, rule },
                None => PlacementFix::Add { rule, votes },
            });
        }
    }
}
