//! Explains what the planner does with a Region, and why.

use super::load::{is_worth_moving, region_levels};
use super::{RegionExplanation, Subject};
use crate::checker::{self, PlacementFix};
use crate::cluster::{Cluster, FreeLocations};
use crate::index::Slot;
use crate::model::{RegionId, RegionView, Time};
use crate::operator::{OperatorController, OperatorKind, check_outcome, guard};
use crate::refusal::{Refusal, RefusalKind};

/// Explains the state of a Region. None when nothing is known about it.
pub(crate) fn explain_region(
    control: &OperatorController,
    now: Time,
    region: RegionId,
) -> Option<RegionExplanation> {
    let cluster = &control.cluster;
    let notes = control.notes.about(Subject::Region(region));
    let slot = cluster.index.find(region);
    if slot.is_none() && notes.is_none() {
        return None;
    }

    let mut explanation = RegionExplanation {
        region,
        operator: control.operator(region),
        ended: notes.map_or_else(Vec::new, |n| n.ended.iter().cloned().collect()),
        kept: notes.map_or_else(Vec::new, |n| n.refusals.iter().cloned().collect()),
        ..RegionExplanation::default()
    };
    let Some(slot) = slot else {
        explanation.now.push(Refusal::UnknownRegion(region));
        return Some(explanation);
    };

    let view = cluster.index.view(slot);
    explanation.levels = region_levels(cluster, slot, view.leader.store);
    explanation.is_worth_moving = is_worth_moving(cluster, slot, now);
    explanation.is_hot = cluster.is_placed_by_load(slot);

    match (checker::next_fix(&view, cluster, now), &explanation.operator) {
        (None, _) => explain_healthy(&mut explanation, cluster, now, slot, &view),
        (Some(_), Some(operator)) => explanation.now.extend(operator.waits_for.clone()),
        (Some(fix), None) => explain_repair(&mut explanation, control, now, slot, &view, fix),
    }
    Some(explanation)
}

/// Adds why a Region that satisfies its rules is not balanced, merged or moved to a less crowded location.
fn explain_healthy(
    explanation: &mut RegionExplanation,
    cluster: &Cluster,
    now: Time,
    slot: Slot,
    view: &RegionView,
) {
    explanation.is_healthy = true;

    let balance = cluster.check_balance(slot);
    let merge = cluster.check_merge(slot);
    explanation.now.extend(balance.err().or_else(|| merge.err()));
    if !cluster.is_placed_by_load(slot) {
        explanation.now.extend(cluster.scattered.check_balance(explanation.region, now).err());
    }

    if explanation.operator.is_none() && cluster.config.enable_location_replacement {
        let crowded = FreeLocations::new(now).crowded_peer(cluster, view);
        explanation.now.extend(crowded.map(|(.., refusal)| refusal));
    }
}

/// Adds everything that keeps the operator for `fix` from starting.
fn explain_repair(
    explanation: &mut RegionExplanation,
    control: &OperatorController,
    now: Time,
    slot: Slot,
    view: &RegionView,
    fix: PlacementFix,
) {
    let cluster = &control.cluster;
    explanation.now.extend(control.may_start(OperatorKind::Replica).err());
    explanation.now.extend(fix.check_allowed(cluster, now).err());
    explanation.now.extend(crate::survey::check_leader(cluster, view, now).err());

    let mut stores = Vec::new();
    let planned = checker::steps_of(fix, cluster, now, slot, view, &mut stores);
    let weight = cluster.weight_kib(slot);
    match planned {
        Ok((cause, steps)) => {
            explanation.now.extend(check_outcome(cause, &steps, view, cluster, now).err());
            explanation.now.extend(guard::check_start(&steps, view, cluster, now).err());
            explanation.now.extend(cluster.check_limits(view, &steps, weight, now).err());
            explanation.now.extend(control.ids.check(1).err());
        }
        Err(refusal) => {
            explanation.now.extend(stores);
            if refusal.kind() == RefusalKind::NoTarget && cluster.rules.are_written() {
                explanation.now.extend(cluster.placement(now).short_rule_at(&view.meta.start_key));
            }
            explanation.now.push(refusal);
        }
    }
}
