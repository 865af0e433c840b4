//! Reports the stop of stores on hold as maintenance, until another store fails or the hold nears its end.

use std::collections::BTreeSet;

use api::{Check, Code, Hold, Severity, Step};
use input::number_text::duration;
use pd_cluster::store_names;

use super::constructors::{is_plain, of_stores};

/// A hold is expiring for this time in ms, or for its last quarter if that is shorter.
const EXPIRING_MS: u64 = 15 * 60_000;

/// The holds in force, with the group's time.
#[derive(Clone, Debug, Default)]
pub struct HoldsInForce {
    pub all: Vec<Hold>,
    pub now_ms: u64,
}

impl HoldsInForce {
    /// The store's hold that ends last.
    fn of(&self, store: u64) -> Option<&Hold> {
        self.all.iter().filter(|hold| hold.stores.contains(&store)).max_by_key(|hold| hold.until_ms)
    }

    fn left_ms(&self, hold: &Hold) -> u64 {
        hold.until_ms.saturating_sub(self.now_ms)
    }

    /// A hold of a store that had already failed delays its repair, but does not make the failure harmless.
    pub fn is_planned(&self, check: &Check) -> bool {
        let had_failed = |store: &u64| self.of(*store).is_some_and(|hold| hold.failed.contains(store));
        self.covers(check) && !check.stores.iter().any(had_failed)
    }

    fn covers(&self, check: &Check) -> bool {
        // A learner on a silent store counts as leftover.
        matches!(check.code, Code::RegionShort | Code::RegionLeftover | Code::StoreDisconnected)
            && !check.stores.is_empty()
            && check.stores.iter().all(|store| self.of(*store).is_some())
    }
}

/// Replaces the checks that planned stops have caused.
pub fn apply(checks: &mut Vec<Check>, holds: &HoldsInForce, as_of_ms: u64) {
    for check in checks.iter_mut().filter(|check| holds.covers(check) && !holds.is_planned(check)) {
        let left_ms = check.stores.iter().filter_map(|store| Some(holds.left_ms(holds.of(*store)?))).max();
        let left = duration(left_ms.unwrap_or(0));
        check.outlook = Some(format!("a hold delays the repair for {left}; stop no other store meanwhile"));
    }

    let planned = || checks.iter().filter(|check| holds.is_planned(check));
    let stopped = Vec::from_iter(planned().flat_map(|check| check.stores.clone()).collect::<BTreeSet<u64>>());
    let since_ms = planned().filter_map(|check| check.since_ms).min().unwrap_or(as_of_ms);
    let of_stopped = || stopped.iter().filter_map(|store| holds.of(*store));
    let Some(first) = of_stopped().min_by_key(|hold| hold.until_ms) else { return };
    let is_expiring = |hold: &&Hold| {
        holds.left_ms(hold) <= EXPIRING_MS.min(hold.until_ms.saturating_sub(hold.since_ms) / 4)
    };
    let are_stopped = |stores: &[u64]| {
        format!("{} {} stopped", store_names(stores), if stores.len() == 1 { "is" } else { "are" })
    };

    let outlook = Some(format!(
        "PD keeps the replicas until the hold ends in {}; stop no other store meanwhile",
        duration(holds.left_ms(first))
    ));

    let is_failure = |check: &Check| check.severity <= Severity::Degraded && !check.stores.is_empty();
    if checks.iter().any(|check| is_failure(check) && !holds.is_planned(check)) {
        for check in checks.iter_mut().filter(|check| holds.is_planned(check)) {
            check.outlook.clone_from(&outlook);
            Code::StoreMaintenance.headline().clone_into(&mut check.headline);
            check.steps.retain(|step| step.purpose.is_some());
        }
    } else {
        checks.retain(|check| !holds.is_planned(check));
        if !of_stopped().any(|hold| is_expiring(&hold)) {
            let summary = format!(
                "{} for maintenance, with {} of the hold left",
                are_stopped(&stopped),
                duration(holds.left_ms(first))
            );
            let steps = vec![Step::why_store(&first.selector)];
            checks.push(Check {
                steps,
                outlook,
                ..of_stores(Code::StoreMaintenance, summary, &stopped, since_ms, as_of_ms)
            });
        }
    }
    if let Some(hold) = of_stopped().filter(is_expiring).min_by_key(|hold| hold.until_ms) {
        let stores: Vec<u64> =
            stopped.iter().copied().filter(|store| holds.of(*store) == Some(hold)).collect();
        let summary =
            format!("{}, and the hold expires in {}", are_stopped(&stores), duration(holds.left_ms(hold)));
        let by = if is_plain(&hold.by) {
            hold.by.clone()
        } else {
            format!("'{}'", hold.by.replace('\'', "'\\''"))
        };
        let steps = vec![
            Step::words(format!("start {}", store_names(&stores))),
            Step::hold(format!("{} --for 1h --by {by}", hold.selector)),
        ];
        let outlook = Some("once the hold has expired, PD treats the stop as a failure".to_owned());
        checks.push(Check {
            steps,
            outlook,
            ..of_stores(Code::HoldExpiring, summary, &stores, since_ms, as_of_ms)
        });
    }
}

#[cfg(test)]
mod tests {
    use scheduler::{ClusterHealth, Finding, FindingKind, RegionCause, RegionProblem, StoreId, StoreProblem};

    use super::super::constructors::bare;
    use super::super::parts::{ClusterPart, MemberPart};
    use super::super::status::health_status;
    use super::*;

    /// Stores 1 and 2 are on hold for two hours.
    fn reported(down: &[u64], minute: u64) -> Vec<String> {
        let hold =
            Hold { selector: "zone=z1".into(), stores: vec![1, 2], until_ms: 7_200_000, ..Hold::default() };
        let short =
            |store: &u64| Check { stores: vec![*store], ..bare(Code::RegionShort, store.to_string()) };
        let mut checks = down.iter().map(short).collect();
        apply(&mut checks, &HoldsInForce { all: vec![hold], now_ms: minute * 60_000 }, 0);
        checks.iter().map(|check| format!("{} {}", check.code, check.summary)).collect()
    }

    #[test]
    fn a_failure_during_maintenance_has_its_own_entry_before_the_planned_stop() {
        let hold = Hold {
            selector: "1".into(),
            stores: vec![1],
            until_ms: 100,
            by: "Al's team".into(),
            ..Hold::default()
        };
        let lost = |store| Finding {
            cause: Some(RegionCause::Store(StoreId(store), StoreProblem::Disconnected)),
            ..Finding::of(FindingKind::Region(RegionProblem::Short))
        };
        let part = ClusterPart {
            health: ClusterHealth { findings: vec![lost(1), lost(4)], ..ClusterHealth::default() },
            ..ClusterPart::default()
        };
        let holds = HoldsInForce { all: vec![hold], now_ms: 99 };
        let checks = health_status(
            Some(&part),
            &MemberPart { leader: Some("pd".into()), serves: true, holds, ..MemberPart::default() },
        )
        .checks;
        let headlines = [
            "Store 4 is disconnected",
            "The hold of store 1 expires soon",
            "Store 1 is stopped for maintenance",
        ];
        assert_eq!(Vec::from_iter(checks.iter().map(Check::title)), headlines);
        assert_eq!(checks[1].next[1], r"pd-ctl hold 1 --for 1h --by 'Al'\''s team'");
    }

    #[test]
    fn a_planned_stop_is_maintenance_until_another_store_fails_or_the_hold_nears_its_end() {
        assert_eq!(reported(&[], 110), [""; 0]);
        assert_eq!(
            reported(&[1, 2], 60),
            ["STORE_MAINTENANCE stores 1 and 2 are stopped for maintenance, with 1 h of the hold left"]
        );
        assert_eq!(reported(&[1, 3], 60), ["REGION_SHORT 1", "REGION_SHORT 3"]);
        let expiring = "HOLD_EXPIRING store 1 is stopped, and the hold expires in 10 m";
        assert_eq!(reported(&[1], 110), [expiring]);
        assert_eq!(reported(&[1, 3], 110), ["REGION_SHORT 1", "REGION_SHORT 3", expiring]);
    }
}
