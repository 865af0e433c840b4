//! The operator log. The log of the process gets one line when an operator ends, and its start and steps only
//! at the level `debug`. The newest lines of all kinds are kept in memory, and so is the last operator of
//! each Region for a while after its end. The log also counts the operators of the last hour.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use scheduler::{LastHour, OperatorChange, OperatorEvent, OperatorKind, OperatorView, RegionId, Step, Time};
use tracing::{debug, info};

use crate::operators::tally::OperatorTally;
use crate::operators::{ClockOrigin, OperatorRecord, OperatorStatus};

/// Most lines in memory. An operator has about 8 lines, so this covers some hundred operators.
const LINES_MAX: usize = 1_024;
/// Time for which an operator is kept after its end.
const RECORD_MS: u64 = 10 * 60 * 1_000;
/// Most ended operators in memory. The oldest one is dropped for a new one. A busy cluster ends some
/// thousands of operators in ten minutes.
const RECORDS_MAX: usize = 16_384;
/// Most bytes of keys in all of these operators. A split that a person requested can name many keys.
const RECORDS_BYTES_MAX: usize = 8 << 20;

/// The newest lines, and the operators that ended recently.
#[derive(Debug)]
pub struct OperatorLog {
    origin: ClockOrigin,
    kept: VecDeque<OperatorEvent>,
    running: BTreeMap<RegionId, OperatorView>,
    records: BTreeMap<RegionId, OperatorRecord>,
    /// Ordered by end. An entry is skipped if its Region has a newer record.
    ends: VecDeque<(Time, RegionId)>,
    /// Bytes of the keys in `records`.
    bytes: usize,
    /// Operators in the last hour: started, finished, and ended early.
    hour: BTreeMap<OperatorKind, [LastHour; 3]>,
    tally: Arc<Mutex<OperatorTally>>,
}

#[derive(Debug)]
pub struct OperatorLogView {
    /// Oldest first.
    pub lines: Vec<OperatorEvent>,
    /// Operators of the last hour by kind. Kinds without operators are missing.
    pub rates: Vec<OperatorCounts>,
}

/// Number of operators of one kind in the last hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperatorCounts {
    pub kind: OperatorKind,
    pub begun: u64,
    pub finished: u64,
    /// Operators that ended before their last step.
    pub broken_off: u64,
}

impl OperatorLog {
    /// `origin` relates times of the planner to wall time.
    pub fn new(origin: ClockOrigin, tally: Arc<Mutex<OperatorTally>>) -> Self {
        Self {
            tally,
            origin,
            kept: VecDeque::new(),
            running: BTreeMap::new(),
            records: BTreeMap::new(),
            ends: VecDeque::new(),
            bytes: 0,
            hour: BTreeMap::new(),
        }
    }

    /// Relates times of the planner to wall time.
    pub fn origin(&self) -> ClockOrigin {
        self.origin
    }

    /// Writes a line to the log and keeps it. The oldest line is dropped if there are too many.
    pub fn write(&mut self, event: OperatorEvent) {
        let (region, operator, kind) = (event.region.0, event.operator.0, event.kind);
        self.count(&event);
        self.tally.lock().add(&event.what, self.running.get(&event.region));
        match &event.what {
            OperatorChange::Created(view) => {
                debug!(region, operator, ?kind, reason = %view.cause, steps = %Steps(view), "operator created");
                self.running.insert(event.region, view.clone());
            }
            OperatorChange::StepDone { index, step } => {
                debug!(region, operator, ?kind, index, %step, "operator step done");
                if let Some(view) = self.running.get_mut(&event.region) {
                    view.current = index + 1;
                }
            }
            OperatorChange::Finished => {
                self.end(event.region, OperatorStatus::Success, event.at);
            }
            OperatorChange::Ended(reason) => {
                self.end(event.region, OperatorStatus::Ended(reason.clone()), event.at);
            }
        }
        if self.kept.len() == LINES_MAX {
            self.kept.pop_front();
        }
        self.kept.push_back(event);
    }

    pub fn view(&self, now: Time) -> OperatorLogView {
        let rate = |(kind, [begun, finished, broken_off]): (&OperatorKind, &[LastHour; 3])| {
            let total = |hour: &LastHour| hour.total(now);
            let (begun, finished, broken_off) = (total(begun), total(finished), total(broken_off));
            OperatorCounts { kind: *kind, begun, finished, broken_off }
        };
        let rates =
            self.hour.iter().map(rate).filter(|rate| rate.begun + rate.finished + rate.broken_off > 0);
        OperatorLogView { lines: self.kept.iter().cloned().collect(), rates: rates.collect() }
    }

    fn count(&mut self, event: &OperatorEvent) {
        let [begun, finished, broken_off] = self.hour.entry(event.kind).or_default();
        match event.what {
            OperatorChange::Created(_) => begun.add(event.at),
            OperatorChange::Finished => finished.add(event.at),
            OperatorChange::Ended(_) => broken_off.add(event.at),
            OperatorChange::StepDone { .. } => {}
        }
    }

    /// The last operator of a Region, if it ended in the last ten minutes.
    pub fn record(&mut self, region: RegionId, now: Time) -> Option<OperatorRecord> {
        self.forget_old(now);
        self.records.get(&region).cloned()
    }

    /// The last operator of each Region, if it ended in the last ten minutes. Newest first.
    pub fn records(&mut self, now: Time) -> Vec<OperatorRecord> {
        self.forget_old(now);
        let mut all: Vec<OperatorRecord> = self.records.values().cloned().collect();
        all.sort_by_key(|record| std::cmp::Reverse((record.finished, record.view.id)));
        all
    }

    fn end(&mut self, region: RegionId, status: OperatorStatus, at: Time) {
        let Some(view) = self.running.remove(&region) else { return };
        let (operator, kind, reason, steps) = (view.id.0, view.kind, view.cause, Steps(&view));
        let took_ms = at.ms_since(view.created);
        if let OperatorStatus::Ended(why) = &status {
            info!(region = region.0, operator, ?kind, %reason, took_ms, %why, %steps, "operator ended");
        } else {
            info!(region = region.0, operator, ?kind, %reason, took_ms, %steps, "operator finished");
        }
        self.forget_old(at);
        let bytes = key_bytes(&view);
        while self.ends.len() >= RECORDS_MAX
            || (self.bytes + bytes > RECORDS_BYTES_MAX && !self.ends.is_empty())
        {
            self.forget_first();
        }
        self.ends.push_back((at, region));
        self.bytes += bytes;
        let record = OperatorRecord { view, status, finished: Some(at), origin: self.origin };
        self.bytes -= self.records.insert(region, record).map_or(0, |old| key_bytes(&old.view));
    }

    fn forget_old(&mut self, now: Time) {
        while self.ends.front().is_some_and(|(at, _)| now.ms_since(*at) >= RECORD_MS) {
            self.forget_first();
        }
    }

    fn forget_first(&mut self) {
        if let Some((at, region)) = self.ends.pop_front()
            && self.records.get(&region).is_some_and(|record| record.finished == Some(at))
        {
            self.bytes -= self.records.remove(&region).map_or(0, |old| key_bytes(&old.view));
        }
    }
}

fn key_bytes(view: &OperatorView) -> usize {
    let keys = view.steps.iter().map(|step| match step {
        Step::SplitRegion { keys, .. } => keys.iter().map(Bytes::len).sum(),
        Step::MergeRegion { source_key, .. } => source_key.len(),
        Step::AddLearner(_)
        | Step::PromoteLearner(_)
        | Step::RemovePeer(_)
        | Step::SwitchWitness(_)
        | Step::TransferLeader { .. }
        | Step::EnterJoint { .. }
        | Step::LeaveJoint { .. } => 0,
    });
    keys.sum()
}

struct Steps<'a>(&'a OperatorView);

impl std::fmt::Display for Steps<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (place, step) in self.0.steps.iter().enumerate() {
            let comma = if place == 0 { "" } else { ", " };
            write!(f, "{comma}{step}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use scheduler::{Cause, EndReason, OperatorId, RegionEpoch, SplitPolicy};

    use super::*;

    fn event(region: u64, at: u64, what: OperatorChange) -> OperatorEvent {
        let (region, kind) = (RegionId(region), OperatorKind::Admin);
        OperatorEvent { at: Time(at), operator: OperatorId(at), region, kind, what }
    }

    fn created(region: u64, at: u64) -> OperatorEvent {
        let view = OperatorView {
            id: OperatorId(at),
            region: RegionId(region),
            kind: OperatorKind::Admin,
            cause: Cause::AdminRemovePeer,
            epoch: RegionEpoch::default(),
            size_mib: 1,
            gain: None,
            steps: Vec::new(),
            limit_ms: 60_000,
            current: 0,
            created: Time(at),
            step_deadline: Time(at + 60_000),
            waits_for: None,
        };
        event(region, at, OperatorChange::Created(view))
    }

    #[test]
    fn records_with_large_keys_make_room_for_each_other() {
        let mut log = OperatorLog::new(ClockOrigin { wall_ns: 5, began: Time(0) }, Arc::default());
        let mut end = |region: u64, at: u64, megabytes: usize| {
            let mut event = created(region, at);
            if let OperatorChange::Created(view) = &mut event.what {
                let keys = vec![Bytes::from(vec![7; 1 << 20]); megabytes];
                let (start_key, end_key) = (Bytes::new(), Bytes::new());
                view.steps =
                    vec![Step::SplitRegion { policy: SplitPolicy::UseKey, keys, start_key, end_key }];
            }
            log.write(event);
            log.write(self::event(region, at + 1, OperatorChange::Finished));
            log.records(Time(at + 1)).iter().map(|r| r.view.region.0).collect::<Vec<_>>()
        };
        assert_eq!(end(1, 10, 5), [1]);
        assert_eq!(end(2, 20, 3), [2, 1]);
        assert_eq!(end(2, 30, 1), [2], "its own old record counted when it came");
        assert_eq!(end(3, 40, 7), [3, 2], "7 + 1 fit");
        assert_eq!(end(4, 50, 1), [4, 3]);
        assert_eq!(end(5, 60, 9), [5], "alone it is kept whatever it weighs");
        assert_eq!(end(6, 70, 0), [6]);
    }

    #[test]
    fn the_last_operator_of_a_region_is_known_for_ten_minutes() {
        let mut log = OperatorLog::new(ClockOrigin { wall_ns: 5, began: Time(0) }, Arc::default());
        log.write(created(7, 1_000));
        assert!(log.record(RegionId(7), Time(1_000)).is_none(), "it runs still");
        let cancelled = EndReason::Cancelled("on request");
        log.write(event(7, 2_000, OperatorChange::Ended(cancelled.clone())));
        log.write(created(7, 3_000));
        log.write(event(7, 4_000, OperatorChange::Finished));
        log.write(created(8, 3_500));
        log.write(event(8, 5_000, OperatorChange::Ended(cancelled)));
        let known: Vec<(u64, bool)> = log
            .records(Time(6_000))
            .iter()
            .map(|r| (r.view.region.0, r.status == OperatorStatus::Success))
            .collect();
        assert_eq!(known, [(8, false), (7, true)]);
        let record = log.record(RegionId(7), Time(2_000 + RECORD_MS)).unwrap();
        assert_eq!(record.finished_ns(), Some(4_000_000_005));
        assert!(log.record(RegionId(7), Time(4_000 + RECORD_MS)).is_none());
        assert_eq!(log.records(Time(5_000 + RECORD_MS)).len(), 0);
    }

    #[test]
    fn an_hour_of_operators_is_counted_by_kind() {
        let mut log = OperatorLog::new(ClockOrigin { wall_ns: 5, began: Time(0) }, Arc::default());
        let ended = OperatorChange::Ended(EndReason::RegionVanished);
        log.write(created(1, 0));
        log.write(created(2, 60_000));
        log.write(event(1, 61_000, OperatorChange::Finished));
        log.write(event(2, 62_000, ended));
        let rate = |begun| OperatorCounts { kind: OperatorKind::Admin, begun, finished: 1, broken_off: 1 };
        assert_eq!(log.view(Time(62_000)).rates, [rate(2)]);
        assert_eq!(log.view(Time(3_600_000)).rates, [rate(1)], "the first minute is an hour ago");
        assert!(log.view(Time(3_700_000)).rates.is_empty());
        assert_eq!(log.view(Time(3_700_000)).lines.len(), 4);
    }
}
