//! Explains why a store gets no replica of a Region. The reasons come from the planner's filters.

use api::{Reason, Step, Subject, Why};
use input::number_text::bytes;
use scheduler::{Refusal, RegionView, StoreFit};

use super::super::reason::{reason, remedies};
use super::with_steps;

/// The response about one store. It replaces the response about the state of the Region.
pub fn explain(region: Why, view: &RegionView, fit: &StoreFit) -> Why {
    let of = format!("region {}", view.meta.id);
    let mut lines: Vec<Reason> = fit.refuses.iter().chain(&fit.waits).map(reason).collect();
    lines.extend(preference(fit));
    let mut next = remedies(&fit.refuses);
    next.extend(remedies(&fit.waits));
    next.push(Step::why_store(fit.store));
    next.push(Step::why_region(view.meta.id));
    let why = Why {
        summary: summary(&of, fit),
        may_take: Some(fit.refuses.is_empty()),
        lines,
        kept: Vec::new(),
        ..region
    };
    with_steps(why, next)
}

fn summary(of: &str, fit: &StoreFit) -> String {
    let store = fit.store;
    match (&fit.refuses[..], &fit.waits[..]) {
        ([Refusal::HoldsReplica(_), ..], _) => format!("store {store} holds a replica of {of} already"),
        ([_, ..], _) => format!("store {store} gets no replica of {of}"),
        ([], [_, ..]) => format!("store {store} can accept a replica of {of}, but none can be added now"),
        ([], []) if fit.chosen.is_some_and(|chosen| chosen.store == store) => {
            format!("store {store} is where the next replica of {of} goes")
        }
        ([], []) if fit.needs_replica && fit.chosen.is_none() => {
            format!("store {store} can accept a replica of {of}, but no store has been chosen yet")
        }
        ([], []) if fit.needs_replica => {
            format!("store {store} can accept a replica of {of}, but another store is chosen first")
        }
        ([], []) => format!("store {store} can accept a replica of {of}, but the rule requires no new one"),
    }
}

/// The deciding preference if no filter excludes the store: which store is chosen first, and whether
/// balancing would move replicas to this one.
fn preference(fit: &StoreFit) -> Option<Reason> {
    let store = fit.store;
    let line = |text, limit| {
        let number = Some(fit.holds_bytes);
        Some(Reason { text, number, limit, subject: Some(Subject::Store(store.0)), ..Reason::default() })
    };
    if let Some(chosen) = fit.chosen {
        if chosen.store == store {
            return None;
        }
        let (its, own) = (bytes(chosen.holds_bytes), bytes(fit.holds_bytes));
        let because = if !fit.refuses.is_empty() {
            String::new()
        } else if chosen.holds_bytes <= fit.holds_bytes {
            format!(", because it holds less for its weight ({its}, not {own})")
        } else {
            format!(
                " although it holds more ({its}, not {own}): its location, free disk space, affinity group or weight is better"
            )
        };
        let text = format!("store {} is chosen first{because}", chosen.store);
        return line(text, Some(chosen.holds_bytes));
    }
    let target = fit.target_bytes.filter(|_| !fit.needs_replica)?;
    let of = format!("it holds {} of its target size of {}", bytes(fit.holds_bytes), bytes(target));
    let text = if fit.holds_bytes < target {
        format!("balancing may move replicas of this or other regions to it: {of}")
    } else {
        format!("balancing moves no replicas to it: {of}")
    };
    line(text, Some(target))
}
