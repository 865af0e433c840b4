//! Drains, joins and repairs that are in progress: how far they are, how long they will take, and what limits
//! them.

use std::collections::VecDeque;

use api::Work;
use input::number_text::{bytes, count, duration};
use pd_cluster::{prepared_bytes, store_names};
use scheduler::{NodeState, Planner, Refusal, StoreProgress, StoreState, SurveyInput, Time};

/// The speed of repairs is measured over this time in ms, like that of drains.
const WINDOW_MS: u64 = 10 * 60 * 1_000;

/// What the planner knows beyond the input of a survey.
pub struct WorkFacts {
    progress: Vec<StoreProgress>,
    /// Why the first store that joins cannot take a replica right now.
    join_waits: Option<Refusal>,
}

/// The number of Regions that needed a repair at recent surveys. It starts again whenever there are none.
#[derive(Clone, Default)]
pub struct Repairs {
    most: u64,
    samples: VecDeque<(Time, u64)>,
}

/// In bytes or in Regions.
struct Amounts {
    left: u64,
    whole: u64,
    /// The amount that was done recently, per ms.
    speed: f64,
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

    pub fn work(&self, input: &SurveyInput, repairs: &mut Repairs) -> Vec<Work> {
        let up = input.stores.iter().filter(|store| store.node_state.store_state() == StoreState::Up);
        let needed = prepared_bytes(up.map(|store| store.bytes));
        let drain_waits = input.drains.iter().find_map(|drain| Some(&drain.waits.as_ref()?.1));
        let drains =
            self.of_stores(NodeState::Removing, "drain", drain_waits, |it| (it.bytes, it.began_bytes));
        let joins = self.of_stores(NodeState::Preparing, "join", self.join_waits.as_ref(), |it| {
            (needed.saturating_sub(it.bytes), needed)
        });
        let repairs = repairs.add(input.at, input.repairs_left).map(|amounts| {
            let left = count(amounts.left, "region");
            amounts.work("repair", "repairs", &left, input.repairs_wait.as_ref())
        });
        [repairs, drains, joins].into_iter().flatten().collect()
    }

    /// `amounts` returns the bytes that a store has left, and those that it had at first.
    fn of_stores(
        &self,
        state: NodeState,
        kind: &str,
        waits: Option<&Refusal>,
        amounts: impl Fn(&StoreProgress) -> (u64, u64),
    ) -> Option<Work> {
        let stores: Vec<&StoreProgress> =
            self.progress.iter().filter(|it| it.node_state == state && amounts(it).0 > 0).collect();
        let sum = Amounts {
            left: stores.iter().map(|it| amounts(it).0).sum(),
            whole: stores.iter().map(|it| amounts(it).1).sum(),
            speed: stores.iter().map(|it| it.moved_bytes as f64 / it.within_ms.max(1) as f64).sum(),
        };
        let stores: Vec<u64> = stores.iter().map(|it| it.store.0).collect();
        let work = sum.work(kind, &format!("{kind} of {}", store_names(&stores)), &bytes(sum.left), waits);
        (!stores.is_empty()).then_some(Work { stores, ..work })
    }
}

impl Repairs {
    fn add(&mut self, now: Time, left: u64) -> Option<Amounts> {
        // While the planner still finds Regions, their number says nothing about the speed.
        if left == 0 || left > self.most {
            *self = Repairs { most: left, samples: VecDeque::new() };
        }
        self.samples.retain(|(at, _)| now.ms_since(*at) <= WINDOW_MS);
        self.samples.push_back((now, left));
        let (since, before) = self.samples[0];
        let speed = before.saturating_sub(left) as f64 / now.ms_since(since).max(1) as f64;
        (left > 0).then_some(Amounts { left, whole: self.most, speed })
    }
}

impl Amounts {
    fn work(&self, kind: &str, what: &str, left: &str, waits: Option<&Refusal>) -> Work {
        let done_permille =
            (1_000.0 * (1.0 - self.left as f64 / self.whole.max(self.left).max(1) as f64)) as u16;
        let left_ms = (self.speed > 0.0).then(|| (self.left as f64 / self.speed).min(1e15) as u64);
        let limit = waits.map(ToString::to_string);
        let mut summary = format!("{what}: {} % done, {left} left", done_permille / 10);
        summary.extend(left_ms.map(|ms| format!(", about {}", duration(ms.next_multiple_of(1_000)))));
        summary.extend(limit.iter().map(|limit| format!("; waiting because {limit}")));
        Work { kind: kind.to_owned(), summary, stores: Vec::new(), done_permille, left_ms, limit }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_speed_since_the_last_rise() {
        let mut repairs = Repairs::default();
        let mut summary = |at_s: u64, left| {
            repairs
                .add(Time(at_s * 1_000), left)
                .map(|it| it.work("repair", "repairs", "some", Some(&Refusal::Halted)).summary)
        };
        assert_eq!(
            summary(0, 100).unwrap(),
            "repairs: 0 % done, some left; waiting because scheduling is halted"
        );
        summary(10, 400);
        assert!(summary(70, 300).unwrap().starts_with("repairs: 25 % done, some left, about 3 m;"));
        assert_eq!(summary(80, 0), None);
    }
}
