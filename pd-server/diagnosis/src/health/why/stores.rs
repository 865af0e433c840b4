//! Explains several stores together, such as those of a zone.

use std::collections::BTreeMap;

use api::{Health, Reason, Step, Subject, Why};
use input::number_text::{bytes, count, duration, grouped};
use scheduler::{NodeState, Planner, StoreId, StoreProblem, SurveyStore, Time};

use super::with_steps;

/// At most this many stores with a problem get their own command.
const NAMED_MAX: usize = 3;

/// The planner's data about the stores at one moment.
pub struct StoresFacts {
    stores: Vec<SurveyStore>,
    leaders: u64,
}

impl StoresFacts {
    /// Reads the planner. Runs on the owner's thread.
    pub fn ask(planner: &Planner, now: Time, ids: &[u64]) -> StoresFacts {
        let ids = || ids.iter().copied().map(StoreId);
        StoresFacts {
            stores: ids().filter_map(|id| planner.survey_store(now, id)).collect(),
            leaders: ids()
                .filter_map(|id| planner.store_summary(now, id))
                .map(|store| store.leader_count)
                .sum(),
        }
    }
}

/// `None` if the store has no problem.
fn problem(store: &SurveyStore) -> Option<&'static str> {
    Some(match store.status.health.problem() {
        Some(StoreProblem::Disconnected) => "disconnected",
        Some(_) => "down",
        None if store.status.health.is_awaited() => "not yet reported to this leader",
        None if store.node_state == NodeState::Removing => "being drained",
        None if store.slow.is_some() => "slow",
        None if store.low_space.is_some() => "low on space",
        None => return None,
    })
}

pub fn explain(selector: &str, facts: &StoresFacts, health: &Health) -> Why {
    let StoresFacts { stores, leaders } = facts;
    let mut states: BTreeMap<&str, u64> = BTreeMap::new();
    for store in stores {
        *states.entry(problem(store).unwrap_or("healthy")).or_default() += 1;
    }
    let states: Vec<String> =
        states.into_iter().map(|(state, number)| format!("{} {state}", grouped(number))).collect();
    let is_selected = |id: &u64| stores.iter().any(|store| store.store.0 == *id);
    let checks = || health.checks.iter().filter(|check| check.stores.iter().any(is_selected));
    let (replicas, size) =
        stores.iter().fold((0, 0), |(replicas, size), it| (replicas + it.known_replicas, size + it.bytes));
    let mut lines = vec![format!(
        "they hold {} ({}) and {}",
        count(replicas, "replica"),
        bytes(size),
        count(*leaders, "leader")
    )];
    lines.extend(checks().map(|check| check.summary.clone()));
    lines.extend(checks().find_map(|check| check.outlook.clone()));
    let holds = health.holds.iter().filter(|hold| hold.stores.iter().any(is_selected));
    lines.extend(holds.map(|hold| {
        format!(
            "{} is on hold for another {}",
            hold.selector,
            duration(hold.until_ms.saturating_sub(health.as_of_ms))
        )
    }));
    let troubled = || stores.iter().filter(|store| problem(store).is_some());
    let mut next: Vec<Step> = troubled().take(NAMED_MAX).map(|store| Step::why_store(store.store)).collect();
    let is_silent = troubled().any(|store| store.status.health.problem().is_some());
    next.push(match is_silent {
        true => Step::command(format!("pd-ctl plan lose {selector}"), "preview the repair of this loss"),
        false => Step::ok_to_stop(selector),
    });
    let why = Why {
        as_of_ms: health.as_of_ms,
        subject: Subject::Stores(selector.to_owned()),
        summary: format!("stores {selector}: {}", states.join(", ")),
        healthy: troubled().next().is_none() && checks().next().is_none(),
        may_take: None,
        lines: lines.into_iter().map(|text| Reason { text, ..Reason::default() }).collect(),
        kept: Vec::new(),
        events: Vec::new(),
        next: Vec::new(),
        steps: Vec::new(),
        region: None,
        store: None,
        operator: None,
    };
    with_steps(why, next)
}
