//! Finds the next repair of a Region from its fit.

mod fixes;
mod repair;
mod sender;
mod sweep;

pub(crate) use repair::{check_region, repair_next, replace_steps, replacement, steps_of};
pub(crate) use sweep::{CHANGED_MAX, SWEEP_STEP_MS, Sweep};

use smallvec::SmallVec;

use crate::cluster::{CheckerName, Cluster, Opening, Urgency, Vacancy, leaves_nearer};
use crate::config::Config;
use crate::model::{Peer, PeerId, PeerRole, RegionView, StoreId, Time};
use crate::operator::Cause;
use crate::placement::{Place, RegionFit};
use crate::refusal::Refusal;
use fixes::fixes;

/// What a checker wants to change. `rule` is the index of a rule in the Region's rule list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlacementFix {
    /// Leave a joint state that belongs to no operator.
    LeaveJoint,
    /// Split the Region where other placement rules or labels begin.
    Split,
    /// Replace a peer that is down, whose store is offline or not allowed, or whose location is crowded.
    Replace {
        old: Peer,
        cause: Cause,
        /// A learner that can take the place of `old` at once.
        learner: Option<Peer>,
        rule: usize,
    },
    /// Remove a peer without a replacement.
    Remove { old: Peer, cause: Cause },
    /// Remove a replica that its store reports as damaged. The next repair adds a new one.
    RemoveDamaged(Peer),
    /// Add a new voter, or a learner if the rule asks for learners.
    Add { rule: usize, votes: bool },
    /// Promote a learner that is ready.
    Promote { learner: Peer, rule: usize },
    /// Wait for a learner that is still catching up.
    WaitFor { learner: PeerId, rule: usize },
    /// Transfer the leadership to a peer that the rules want to lead.
    TransferLeader,
    /// Take the vote of a peer whose rule asks for a learner.
    Demote(Peer),
    /// Turn a peer into a witness, or a witness into a full replica.
    SwitchWitness { old: Peer, cause: Cause },
}

impl PlacementFix {
    /// The place for which the fix needs a new replica. None for a fix that adds no replica.
    pub fn opening(&self) -> Option<Opening> {
        let (rule, vacancy) = match *self {
            PlacementFix::Add { rule, .. } => (rule, Vacancy::Missing),
            PlacementFix::Replace { learner: None, old, cause, rule } => (
                rule,
                match cause {
                    // A replica on a store that its rule does not allow says nothing about where the new one
                    // belongs.
                    Cause::ReplaceDownPeer | Cause::ReplaceMisplacedPeer => Vacancy::Lost(old.store),
                    Cause::ImproveLocation => Vacancy::Crowded(old.store),
                    _ => Vacancy::Leaving(old.store),
                },
            ),
            PlacementFix::Replace { learner: Some(_), .. }
            | PlacementFix::LeaveJoint
            | PlacementFix::Split
            | PlacementFix::Remove { .. }
            | PlacementFix::RemoveDamaged(_)
            | PlacementFix::Promote { .. }
            | PlacementFix::WaitFor { .. }
            | PlacementFix::TransferLeader
            | PlacementFix::SwitchWitness { .. }
            | PlacementFix::Demote(_) => return None,
        };
        Some(Opening { vacancy, rule })
    }

    /// Checks whether the planner may create an operator for this fix now. The error is `CheckerPaused` or
    /// `SwitchedOff`.
    pub fn check_allowed(&self, cluster: &Cluster, now: Time) -> Result<(), Refusal> {
        let checkers: &[CheckerName] = match self {
            PlacementFix::LeaveJoint => &[CheckerName::JointState],
            PlacementFix::Split => &[CheckerName::Split],
            PlacementFix::Promote { .. } => &[CheckerName::Rule, CheckerName::Learner],
            PlacementFix::Add { .. }
            | PlacementFix::Replace { .. }
            | PlacementFix::Remove { .. }
            | PlacementFix::RemoveDamaged(_) => &[CheckerName::Rule, CheckerName::Replica],
            PlacementFix::WaitFor { .. }
            | PlacementFix::TransferLeader
            | PlacementFix::SwitchWitness { .. }
            | PlacementFix::Demote(_) => &[CheckerName::Rule],
        };
        checkers.iter().try_for_each(|checker| cluster.check_checker(*checker, now))?;
        self.switched_off(&cluster.config).map_or(Ok(()), |item| Err(Refusal::SwitchedOff(item)))
    }

    /// The rule that the fix is for. While the fix of one rule has to wait, those of others may start.
    const fn rule(&self) -> Option<usize> {
        match *self {
            PlacementFix::Replace { rule, .. }
            | PlacementFix::Add { rule, .. }
            | PlacementFix::Promote { rule, .. }
            | PlacementFix::WaitFor { rule, .. } => Some(rule),
            PlacementFix::LeaveJoint
            | PlacementFix::Split
            | PlacementFix::Remove { .. }
            | PlacementFix::RemoveDamaged(_)
            | PlacementFix::TransferLeader
            | PlacementFix::SwitchWitness { .. }
            | PlacementFix::Demote(_) => None,
        }
    }

    /// Whether the fix moves a replica off a draining store. One drain that is blocked must not hold up
    /// another.
    const fn drains(&self) -> bool {
        matches!(self, PlacementFix::Replace { cause: Cause::ReplaceOfflinePeer, .. })
    }

    /// The setting that switches the repair off, if there is one. A surplus peer can be removed because it
    /// is surplus, or because it is down or its store is offline.
    fn switched_off(&self, config: &Config) -> Option<&'static str> {
        let of_cause = |cause| match cause {
            Cause::ReplaceDownPeer => (config.enable_remove_down_replica, "enable-remove-down-replica"),
            Cause::ImproveLocation => (config.enable_location_replacement, "enable-location-replacement"),
            Cause::ReplaceMisplacedPeer => (true, ""),
            _ => (config.enable_replace_offline_replica, "enable-replace-offline-replica"),
        };
        let (is_on, item) = match *self {
            PlacementFix::Replace { cause, .. } => of_cause(cause),
            PlacementFix::Remove { cause, .. } => {
                let for_cause = cause != Cause::RemoveExtraPeer && of_cause(cause).0;
                (config.enable_remove_extra_replica || for_cause, "enable-remove-extra-replica")
            }
            PlacementFix::Add { .. } | PlacementFix::Promote { .. } => {
                (config.enable_make_up_replica, "enable-make-up-replica")
            }
            PlacementFix::LeaveJoint
            | PlacementFix::Split
            | PlacementFix::RemoveDamaged(_)
            | PlacementFix::WaitFor { .. }
            | PlacementFix::TransferLeader
            | PlacementFix::SwitchWitness { .. }
            | PlacementFix::Demote(_) => return None,
        };
        (!is_on).then_some(item)
    }
}

/// The most urgent repair that is not switched off. None when the Region satisfies its rules. If all are
/// switched off, the most urgent one is returned, so that the reason can be reported.
pub(crate) fn next_fix(region: &RegionView, cluster: &Cluster, now: Time) -> Option<PlacementFix> {
    next_fixes(region, cluster, now).first().copied()
}

/// The repair of `next_fix`, and behind it the most urgent one of each other rule, further drains, and all
/// repairs that belong to no rule. They may start if the first one has to wait, so a rule that too few stores
/// match stops no other. The removal of damaged replicas comes first, and the split at labels last.
pub(crate) fn next_fixes(region: &RegionView, cluster: &Cluster, now: Time) -> SmallVec<[PlacementFix; 2]> {
    fixes_of(region, &cluster.fit(region, &[], now), cluster)
}

fn fixes_of(region: &RegionView, fit: &RegionFit, cluster: &Cluster) -> SmallVec<[PlacementFix; 2]> {
    let mut next = if fit.is_satisfied() { SmallVec::new() } else { repairs(region, fit, cluster) };
    if !fit.is_joint() {
        next.insert_many(0, cluster.damage.peers(&region.meta).map(PlacementFix::RemoveDamaged));
    }
    // Labels do not say where replicas belong, so repairs need not wait for this split.
    let crosses_labels = cluster.labels.crosses(&region.meta.start_key, &region.meta.end_key);
    if crosses_labels && !fit.crosses && !fit.is_joint() {
        next.push(PlacementFix::Split);
    }
    next
}

fn repairs(region: &RegionView, fit: &RegionFit, cluster: &Cluster) -> SmallVec<[PlacementFix; 2]> {
    let mut all = fixes(fit, &cluster.config);
    for fix in &mut all {
        // A learner that another move has left behind may be in the wrong location for a drain.
        if let PlacementFix::Replace { old, cause: Cause::ReplaceOfflinePeer, learner, rule } = fix {
            let ready = fit.peers().iter().filter(|p| p.place == Place::Joining && p.rule == Some(*rule));
            let is_apart = |new: &Peer| !crowds_voters(region, fit, cluster, *rule, [old.store, new.store]);
            *learner = learner.and(ready.map(|p| p.peer).find(is_apart));
        }
    }
    let is_on = |fix: &&PlacementFix| fix.switched_off(&cluster.config).is_none();
    let mut next: SmallVec<[PlacementFix; 2]> = SmallVec::new();
    for fix in all.iter().filter(is_on) {
        let is_of_same_rule = |earlier: &PlacementFix| match fix.rule() {
            Some(rule) => earlier.rule() == Some(rule) && !(earlier.drains() && fix.drains()),
            None => earlier == fix,
        };
        if !next.iter().any(is_of_same_rule) {
            next.push(*fix);
        }
    }
    if next.is_empty() {
        next.extend(all.first().copied());
    }
    // The first repair may wait for a witness to get its data.
    let switches = fit.peers().iter().any(|p| p.switch.is_some());
    if cluster.rules_of(region).is_configured && !fit.crosses && !switches {
        next.truncate(next.iter().take_while(|fix| fix.drains()).count().max(1));
    }
    next
}

/// True if the voters get more crowded when one of the nth rule moves between these stores.
fn crowds_voters(
    region: &RegionView,
    fit: &RegionFit,
    cluster: &Cluster,
    nth: usize,
    ends: [StoreId; 2],
) -> bool {
    let (index, rule) = (&cluster.index, cluster.rules_of(region).rules.get(nth));
    let voters = region.meta.peers.iter().filter(|peer| peer.role == PeerRole::Voter);
    let voters = voters.filter_map(|peer| index.slot_of(peer.store));
    let ends = index.slot_of(ends[0]).zip(index.slot_of(ends[1]));
    rule.zip(ends).is_some_and(|(rule, ends)| leaves_nearer(cluster, fit, rule, voters, ends).is_some())
}

/// Like `next_fixes`, and adds the Region to the queue of unhealthy Regions or removes it from there.
pub(crate) fn recheck(region: &RegionView, cluster: &mut Cluster, now: Time) -> SmallVec<[PlacementFix; 2]> {
    let fit = cluster.fit(region, &[], now);
    let fixes = fixes_of(region, &fit, cluster);
    if fixes.is_empty() {
        cluster.unhealthy.remove(region.meta.id);
    } else {
        cluster.unhealthy.insert(region.meta.id, Urgency::of(&fit));
    }
    fixes
}
