//! Drains, joins and repairs that are in progress: how far they are, how long they will take, and what limits
//! them.

use std::collections::{BTreeMap, VecDeque};

use api::Work;
use input::number_text::{bytes, count, duration};
use pd_cluster::{prepared_bytes, store_names};
use scheduler::{NodeState, Planner, Refusal, StoreProgress, StoreState, SurveyInput, Time};

/// Speeds are measured over at most this time in ms,
const WINDOW_MS: u64 = 10 * 60 * 1_000;
/// and over at least this time.
const MEASURED_MS_MIN: u64 = 20_000;

/// What the planner knows beyond the input of a survey.
pub struct WorkFacts {
    progress: Vec<StoreProgress>,
    /// Why the first store that joins cannot take a replica right now.
    join_waits: Option<Refusal>,
}

/// For each kind of work in progress, what was left at recent surveys.
#[derive(Clone, Default)]
pub struct Speeds(BTreeMap<&'static str, Samples>);

#[derive(Clone, Default)]
struct Samples {
    most: u64,
    recent: VecDeque<(Time, u64)>,
}

/// One kind of work. The amounts are bytes or Regions.
struct Task<'a> {
    kind: &'static str,
    stores: Vec<u64>,
    left: u64,
    /// `None` for the most that was ever left.
    whole: Option<u64>,
    waits: Option<&'a Refusal>,
    /// True if some of it cannot go on without help, so that it has no end.
    is_stuck: bool,
}

impl WorkFacts {
    /// Runs on the owner's thread.
    pub fn ask(planner: &Planner, now: Time) -> WorkFacts {
        let progress: Vec<StoreProgress> = planner.store_progress(now).collect();
        let joining = progress.iter().find(|store| store.node_state == NodeState::Preparing);
        let explained = joining.and_then(|store| planner.explain_store(now, store.store));
        let join_waits =
            explained.and_then(|it| it.refuses_peers.into_iter().chain(it.refuses_balance).next());
        WorkFacts { progress, join_waits }
    }

    pub fn work(&self, input: &SurveyInput, speeds: &mut Speeds) -> Vec<Work> {
        let up = input.stores.iter().filter(|store| store.node_state.store_state() == StoreState::Up);
        let needed = prepared_bytes(up.map(|store| store.bytes));
        let repairs = Task {
            kind: "repair",
            stores: Vec::new(),
            left: input.repairs_left,
            whole: None,
            waits: input.repairs_wait.as_ref(),
            is_stuck: !input.repairs.is_empty(),
        };
        let drains = Task {
            waits: input.drains.iter().find_map(|drain| Some(&drain.waits.as_ref()?.1)),
            is_stuck: input.drains.iter().any(|drain| drain.stopped.is_some()),
            ..self.of_stores(NodeState::Removing, "drain", |it| (it.bytes, it.began_bytes))
        };
        let joins = Task {
            waits: self.join_waits.as_ref(),
            ..self.of_stores(NodeState::Preparing, "join", |it| (needed.saturating_sub(it.bytes), needed))
        };
        [repairs, drains, joins].into_iter().filter_map(|task| speeds.describe(input.at, task)).collect()
    }

    /// `amounts` returns the bytes that a store has left, and those that it had at first.
    fn of_stores(
        &self,
        state: NodeState,
        kind: &'static str,
        amounts: impl Fn(&StoreProgress) -> (u64, u64),
    ) -> Task<'_> {
        let stores = || self.progress.iter().filter(|it| it.node_state == state && amounts(it).0 > 0);
        Task {
            kind,
            stores: stores().map(|it| it.store.0).collect(),
            left: stores().map(|it| amounts(it).0).sum(),
            whole: Some(stores().map(|it| amounts(it).1).sum()),
            waits: None,
            is_stuck: false,
        }
    }
}

impl Speeds {
    /// `None` if nothing is left.
    fn describe(&mut self, now: Time, task: Task<'_>) -> Option<Work> {
        let Task { kind, stores, left, whole, waits, is_stuck } = task;
        if left == 0 {
            self.0.remove(kind);
            return None;
        }
        let samples = self.0.entry(kind).or_default();
        samples.add(now, left);
        let left_ms = samples.left_ms(now, left).filter(|_| !is_stuck);
        let whole = whole.unwrap_or(samples.most).max(left);
        let done_permille = (1_000.0 * (1.0 - left as f64 / whole as f64)) as u16;

        let (what, amount) = match stores.as_slice() {
            [] => ("repairs".to_owned(), count(left, "region")),
            stores => (format!("{kind} of {}", store_names(stores)), bytes(left)),
        };
        let limit = waits.map(ToString::to_string);
        let mut summary = format!("{what}: {} % done, {amount} left", done_permille / 10);
        summary.extend(left_ms.map(|ms| format!(", about {}", duration(ms.next_multiple_of(1_000)))));
        summary.extend(limit.iter().map(|limit| format!("; waiting because {limit}")));
        Some(Work { kind: kind.to_owned(), summary, stores, done_permille, left_ms, limit })
    }
}

impl Samples {
    fn add(&mut self, now: Time, left: u64) {
        // While more work turns up, its amount says nothing about the speed.
        if left > self.most {
            *self = Samples { most: left, recent: VecDeque::new() };
        }
        self.recent.retain(|(at, _)| now.ms_since(*at) <= WINDOW_MS);
        self.recent.push_back((now, left));
    }

    /// Work begins with a burst, because the store limits have been saved up. So the lower speed counts: that
    /// of the whole time, or that of its second half.
    fn left_ms(&self, now: Time, left: u64) -> Option<u64> {
        let whole_ms = Some(now.ms_since(self.recent.front()?.0)).filter(|ms| *ms >= MEASURED_MS_MIN)?;
        let within = |ms: u64| {
            let (at, before) = self.recent.iter().rfind(|(at, _)| now.ms_since(*at) >= ms)?;
            let done = Some(before.saturating_sub(left)).filter(|done| *done > 0)?;
            Some((left as f64 / done as f64 * now.ms_since(*at) as f64).min(1e15) as u64)
        };
        Some(within(whole_ms)?.max(within(whole_ms / 2)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_ignores_a_first_burst_and_needs_recent_progress() {
        let mut speeds = Speeds::default();
        let mut left_s = |at_s: u64, left, is_stuck| {
            let task = Task { kind: "repair", stores: Vec::new(), left, whole: None, waits: None, is_stuck };
            speeds.describe(Time(at_s * 1_000), task)?.left_ms.map(|ms| ms / 1_000)
        };
        assert_eq!([left_s(0, 400, false), left_s(5, 310, false), left_s(60, 310, false)], [None; 3]);
        assert_eq!(left_s(120, 300, false), Some(1_800));
        assert_eq!(left_s(125, 300, true), None);
    }
}
