//! Explains what the planner does with a Region, and why.

use super::load::{is_worth_moving, region_levels};
use super::{RegionExplanation, Subject};
use crate::checker;
use crate::cluster::FreeLocations;
use crate::model::{RegionId, Time};
use crate::operator::{OperatorController, OperatorKind, check_outcome};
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
    let Some(fix) = checker::next_fix(&view, cluster, now) else {
        explanation.is_healthy = true;
        let (balance, merge) = (cluster.check_balance(slot), cluster.check_merge(slot));
        explanation.now.extend(balance.err().or_else(|| merge.err()));
        if !cluster.is_placed_by_load(slot) {
            explanation.now.extend(cluster.scattered.check_balance(region, now).err());
        }
        if explanation.operator.is_none() && cluster.config.enable_location_replacement {
            let crowded = FreeLocations::new(now).crowded_peer(cluster, &view);
            explanation.now.extend(crowded.map(|(.., refusal)| refusal));
        }
        return Some(explanation);
    };
    if let Some(operator) = &explanation.operator {
        explanation.now.extend(operator.waits_for.clone());
        return Some(explanation);
    }
    explanation.now.extend(control.may_start(OperatorKind::Replica).err());
    explanation.now.extend(fix.check_allowed(cluster, now).err());
    let mut stores = Vec::new();
    let steps = checker::steps_of(fix, cluster, now, slot, &view, &mut stores);
    let weight = cluster.weight_kib(slot);
    let broken =
        steps.as_ref().ok().and_then(|(cause, s)| check_outcome(*cause, s, &view, cluster, now).err());
    explanation.now.extend(broken);
    let limited = steps.as_ref().ok().and_then(|(_, s)| cluster.check_limits(&view, s, weight, now).err());
    explanation.now.extend(limited);
    if let Err(refusal) = steps {
        explanation.now.extend(stores);
        if refusal.kind() == RefusalKind::NoTarget && cluster.rules.are_written() {
            explanation.now.extend(cluster.placement(now).short_rule_at(&view.meta.start_key));
        }
        explanation.now.push(refusal);
    } else {
        explanation.now.extend(control.ids.check(1).err());
    }
    Some(explanation)
}
