//! Puts the account of balancing into words.

use api::{BalanceAccount, BalanceCost, BalanceEffect, BalancePeriod};
use input::number_text::{duration, grouped};
use scheduler::{LoadEffect, Planner, Time};

/// Reads the planner. Runs on the owner's thread.
pub fn account(planner: &Planner, now: Time, as_of_ms: u64) -> BalanceAccount {
    let [hour, day] = planner.balance_account(now);
    let mut periods = vec![period(&hour, "hour", as_of_ms)];
    periods.extend((day.counted_ms > hour.counted_ms).then(|| period(&day, "day", as_of_ms)));
    let sizes = planner.furthest_from_target_size(now).map(|(store, percent)| match percent {
        99..=101 => "all stores are at their target sizes".to_owned(),
        _ => format!("store {store} is furthest from its target size, with {} % of it", grouped(percent)),
    });
    BalanceAccount { as_of_ms, periods, sizes }
}

fn period(period: &scheduler::BalancePeriod, name: &str, as_of_ms: u64) -> BalancePeriod {
    let title = if period.counted_ms < period.period_ms {
        format!("since this PD leader took over {} ago", duration(period.counted_ms))
    } else {
        format!("in the last {name}")
    };
    let causes = period.costs.map(|(cause, scheduler::BalanceCost { replicas, bytes, transfers })| {
        BalanceCost { cause: cause.name().to_owned(), replicas, bytes, transfers }
    });
    BalancePeriod {
        period_ms: period.period_ms,
        since_ms: as_of_ms.saturating_sub(period.counted_ms),
        title,
        causes: causes.into(),
        load: period.load.map(effect),
    }
}

fn effect(LoadEffect { kind, percent, percent_without, only_newest }: LoadEffect) -> BalanceEffect {
    let changes = only_newest.map_or("the".to_owned(), |count| format!("the last {}", grouped(count as u64)));
    let would = match percent_without.cmp(&percent) {
        std::cmp::Ordering::Greater => format!("and would have {} %", grouped(percent_without)),
        std::cmp::Ordering::Equal => "and would have the same".to_owned(),
        std::cmp::Ordering::Less => format!("but would have only {} %", grouped(percent_without)),
    };
    let text = format!(
        "the busiest store has {} % of its share of the {}, {would} without {changes} changes for load",
        grouped(percent),
        super::load::work_text(kind)
    );
    BalanceEffect { percent, percent_without, text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_that_did_not_help_are_not_praised() {
        let text = |percent_without, only_newest| {
            effect(LoadEffect {
                kind: scheduler::WorkKind::Reads,
                percent: 106,
                percent_without,
                only_newest,
            })
            .text
        };
        assert_eq!(
            text(163, None),
            "the busiest store has 106 % of its share of the reads, and would have 163 % without the changes for load"
        );
        assert!(text(106, None).contains("and would have the same without"));
        assert!(
            text(101, Some(4_096))
                .ends_with("but would have only 101 % without the last 4,096 changes for load")
        );
    }
}
