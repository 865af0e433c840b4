//! Operators as rows of the page: running ones, and ended ones from the operator log.

use std::collections::BTreeMap;

use api::{OperatorGain, OperatorRate, OperatorRow, OperatorState};
use pd_cluster::OperatorCounts;
use scheduler::{EndReason, Gain, Measure, OperatorChange, OperatorKind, OperatorView, Step, StoreId, Time};

use super::view::PlannerView;

/// Most running operators in the list. Their total number is shown in any case.
pub const RUNNING_MAX: usize = 1_000;
/// Most ended operators in the list.
const ENDED_MAX: usize = 200;

/// The rows at `now_ms` (ms since 1970): running operators by Region, then ended ones, newest first.
pub fn rows(planned: &PlannerView, now_ms: u64) -> Vec<OperatorRow> {
    // The planner's clock is not wall time, so only differences count.
    let at = |time: Time| now_ms.saturating_sub(planned.now.ms_since(time));
    let deadline = |time: Time| now_ms.saturating_add(time.ms_since(planned.now));
    let running = planned.running.iter().map(|view| OperatorRow {
        started_ms: Some(at(view.created)),
        limit_ms: Some(deadline(view.step_deadline)),
        waiting_for: view.waits_for.as_ref().map(ToString::to_string),
        state: if view.waits_for.is_some() { OperatorState::Waiting } else { OperatorState::Running },
        ..row(view, at(view.created))
    });
    let mut rows: Vec<_> = running.collect();
    let mut begun: BTreeMap<_, &OperatorView> = BTreeMap::new();
    let mut steps_done: BTreeMap<_, usize> = BTreeMap::new();
    let mut ended = Vec::new();
    for event in &planned.log {
        match &event.what {
            OperatorChange::Created(view) => {
                begun.insert(event.operator, view);
            }
            OperatorChange::StepDone { index, .. } => {
                steps_done.insert(event.operator, index + 1);
            }
            OperatorChange::Finished | OperatorChange::Ended(_) => {
                // The log has dropped the first line of this operator, so too little is known about it.
                let Some(view) = begun.get(&event.operator) else { continue };
                let (state, reason) = end(&event.what);
                ended.push(OperatorRow {
                    gain: view.gain.map(|it| gain(it, Some(state == OperatorState::Finished))),
                    state,
                    reason,
                    finished_ms: Some(at(event.at)),
                    step: steps_done.get(&event.operator).copied().unwrap_or(0),
                    ..row(view, at(view.created))
                });
            }
        }
    }
    rows.extend(ended.into_iter().rev().take(ENDED_MAX));
    rows
}

fn row(view: &OperatorView, created_ms: u64) -> OperatorRow {
    let mut stores: Vec<u64> = view.steps.iter().flat_map(stores_of).map(|store| store.0).collect();
    stores.sort_unstable();
    stores.dedup();
    OperatorRow {
        id: view.id.0,
        region: view.region.0,
        kind: kind(view.kind).to_owned(),
        desc: view.cause.to_string(),
        state: OperatorState::Running,
        created_ms,
        started_ms: None,
        finished_ms: None,
        limit_ms: None,
        steps: view.steps.iter().map(ToString::to_string).collect(),
        step: view.current,
        reason: None,
        waiting_for: None,
        stores,
        bytes: view.carried_bytes(),
        gain: view.gain.map(|it| gain(it, None)),
    }
}

/// Operators of the last hour, by kind.
pub fn rates(rates: &[OperatorCounts]) -> Vec<OperatorRate> {
    let row = |rate: &OperatorCounts| OperatorRate {
        kind: kind(rate.kind).to_owned(),
        begun: rate.begun,
        finished: rate.finished,
        broken_off: rate.broken_off,
    };
    rates.iter().map(row).collect()
}

fn gain(gain: Gain, reached: Option<bool>) -> OperatorGain {
    let unit = match gain.measure {
        Measure::Bytes => "bytes",
        Measure::Leaders => "leaders",
        Measure::Load => "percent",
    };
    OperatorGain {
        unit: unit.to_owned(),
        from: gain.from.0,
        from_before: gain.from_score.0,
        from_after: gain.from_score.1,
        to: gain.to.0,
        to_before: gain.to_score.0,
        to_after: gain.to_score.1,
        reached,
    }
}

fn end(what: &OperatorChange) -> (OperatorState, Option<String>) {
    let OperatorChange::Ended(reason) = what else { return (OperatorState::Finished, None) };
    let state = match reason {
        EndReason::Cancelled(_) => OperatorState::Cancelled,
        EndReason::Replaced => OperatorState::Replaced,
        EndReason::StepTimedOut { .. } | EndReason::NotSplit { .. } => OperatorState::Timeout,
        EndReason::ForeignChange { .. } | EndReason::StepImpossible { .. } | EndReason::RegionVanished => {
            OperatorState::Failed
        }
    };
    (state, Some(reason.to_string()))
}

const fn kind(kind: OperatorKind) -> &'static str {
    match kind {
        OperatorKind::Admin => "admin",
        OperatorKind::Replica => "replica",
        OperatorKind::Region => "region",
        OperatorKind::Leader => "leader",
        OperatorKind::Merge => "merge",
        OperatorKind::HotRegion => "hot-region",
        OperatorKind::Affinity => "affinity",
        OperatorKind::Witness => "witness",
        OperatorKind::Split => "split",
    }
}

fn stores_of(step: &Step) -> Vec<StoreId> {
    match step {
        Step::AddLearner(peer)
        | Step::PromoteLearner(peer)
        | Step::RemovePeer(peer)
        | Step::SwitchWitness(peer) => vec![peer.store],
        Step::TransferLeader { from, to } => vec![*from, to.store],
        Step::EnterJoint { promote, demote } | Step::LeaveJoint { promote, demote } => {
            promote.iter().chain(demote).map(|peer| peer.store).collect()
        }
        Step::SplitRegion { .. } | Step::MergeRegion { .. } => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use scheduler::{Cause, OperatorEvent, OperatorId, Peer, PeerId, RegionEpoch, RegionId};

    use super::*;

    fn event(operator: u64, at: u64, what: OperatorChange) -> OperatorEvent {
        let (operator, region, kind) = (OperatorId(operator), RegionId(operator), OperatorKind::Region);
        OperatorEvent { at: Time(at), operator, region, kind, what }
    }

    fn view(id: u64) -> OperatorView {
        let learner = Peer::learner(PeerId(9), StoreId(5));
        OperatorView {
            id: OperatorId(id),
            region: RegionId(id),
            kind: OperatorKind::Region,
            cause: Cause::BalanceSize,
            epoch: RegionEpoch::default(),
            size_mib: 96,
            gain: Some(Gain {
                measure: Measure::Bytes,
                from: StoreId(1),
                from_score: (1_000, 900),
                to: StoreId(5),
                to_score: (100, 200),
            }),
            steps: vec![Step::AddLearner(learner), Step::PromoteLearner(learner)],
            limit_ms: 60_000,
            current: 0,
            created: Time(1_000),
            step_deadline: Time(61_000),
            waits_for: None,
        }
    }

    #[test]
    fn a_gain_is_reached_once_its_operator_has_finished() {
        let log = vec![
            event(1, 1_000, OperatorChange::Created(view(1))),
            event(2, 1_000, OperatorChange::Created(view(2))),
            event(1, 2_000, OperatorChange::Finished),
            event(2, 3_000, OperatorChange::Ended(EndReason::RegionVanished)),
        ];
        let planned = PlannerView {
            loads: BTreeMap::new(),
            now: Time(4_000),
            stores: BTreeMap::new(),
            running: vec![view(3)],
            running_count: 1,
            log,
            rates: Vec::new(),
        };
        let rows = rows(&planned, 10_000);
        let reached = |row: &OperatorRow| (row.id, row.bytes, row.gain.as_ref().unwrap().reached);
        let reached: Vec<_> = rows.iter().map(reached).collect();
        assert_eq!(reached, [(3, 96 << 20, None), (2, 96 << 20, Some(false)), (1, 96 << 20, Some(true))]);
        let gain = rows[0].gain.as_ref().unwrap();
        assert_eq!((gain.from_before, gain.to_after, gain.unit.as_str()), (1_000, 200, "bytes"));
    }
}
