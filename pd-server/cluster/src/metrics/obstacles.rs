//! What holds operators back. The planner asks about limits and stores far too often to count each response,
//! so the cluster's owner looks once per second.

use prometheus::{IntCounterVec, Registry};
use scheduler::{OperatorKind, Planner, RefusalKind, Time};

use super::counters;

/// All kinds of operators, with their values as a label.
pub const OPERATOR_KINDS: [(OperatorKind, &str); 9] = [
    (OperatorKind::Admin, "admin"),
    (OperatorKind::Replica, "replica"),
    (OperatorKind::Region, "region"),
    (OperatorKind::Leader, "leader"),
    (OperatorKind::Merge, "merge"),
    (OperatorKind::HotRegion, "hot-region"),
    (OperatorKind::Affinity, "affinity"),
    (OperatorKind::Witness, "witness"),
    (OperatorKind::Split, "split"),
];

pub(crate) struct Obstacles {
    limits: IntCounterVec,
    sources: IntCounterVec,
    targets: IntCounterVec,
}

impl Obstacles {
    pub(super) fn new(registry: &Registry) -> Self {
        Self {
            limits: counters(
                registry,
                "pd_schedule_operator_limit",
                "Seconds in which as many operators of a kind ran as their limit allows.",
                &["type", "name"],
            ),
            sources: counters(
                registry,
                "pd_schedule_source_filter",
                "Seconds in which a store could not give up leaders or replicas, by reason.",
                &["action", "scope", "type", "source"],
            ),
            targets: counters(
                registry,
                "pd_schedule_target_filter",
                "Seconds in which a store could not receive leaders or replicas, by reason.",
                &["action", "scope", "type", "target"],
            ),
        }
    }

    /// Drops all series, so that former leaders do not keep those of every store.
    pub(super) fn reset(&self) {
        for family in [&self.limits, &self.sources, &self.targets] {
            family.reset();
        }
    }

    /// Counts one second for each present obstacle.
    pub(crate) fn count_second(&self, planner: &Planner, now: Time) {
        for (kind, name) in OPERATOR_KINDS {
            self.limits.with_label_values(&["schedule-limit", name]).inc_by(planner.is_at_limit(kind).into());
        }
        for refusals in planner.store_refusals(now) {
            for (family, action, scope, refusal) in [
                (&self.sources, "filter-source", "leaders", refusals.gives_leaders),
                (&self.sources, "filter-source", "replicas", refusals.gives_replicas),
                (&self.targets, "filter-target", "leaders", refusals.receives_leaders),
                (&self.targets, "filter-target", "replicas", refusals.receives_replicas),
            ] {
                if let Some(kind) = refusal {
                    family
                        .with_label_values(&[action, scope, &reason(kind), &refusals.store.0.to_string()])
                        .inc();
                }
            }
        }
    }
}

/// A reason as a label: words with dashes.
pub fn reason(kind: RefusalKind) -> String {
    let mut words = String::new();
    for c in kind.to_string().chars() {
        if c.is_ascii_uppercase() && !words.is_empty() {
            words.push('-');
        }
        words.push(c.to_ascii_lowercase());
    }
    words
}

#[cfg(test)]
mod tests {
    use scheduler::{Config, NodeState, StoreId, StoreMeta, StoreStats};

    use super::*;
    use crate::metrics::Families;

    #[test]
    fn reasons_are_words() {
        assert_eq!(reason(RefusalKind::HoldsNoReplica), "holds-no-replica");
        assert_eq!(reason(RefusalKind::Full), "full");
        assert_eq!(reason(RefusalKind::PeerUnhealthy), "ailing");
    }

    #[test]
    fn only_the_seconds_in_which_a_store_is_no_target_are_counted() {
        let registry = Registry::new();
        let obstacles = Obstacles::new(&registry);
        let mut planner = Planner::new(Config::default(), 1, Time(0));
        let meta = |node_state| StoreMeta { id: StoreId(4), node_state, labels: Vec::new() };
        planner.handle_store_meta(Time(0), meta(NodeState::Serving)).unwrap();
        let stats = StoreStats { store: StoreId(4), ..StoreStats::default() };
        planner.handle_store_heartbeat(Time(0), stats).unwrap();
        for state in [NodeState::Serving, NodeState::Removing, NodeState::Removing, NodeState::Removed] {
            planner.handle_store_meta(Time(0), meta(state)).unwrap();
            obstacles.count_second(&planner, Time(0));
        }
        let text = Families::of(&registry).into_text();
        let line = r#"{action="filter-target",scope="replicas",target="4",type="store-leaves"} 2"#;
        assert!(text.contains(line), "{text}");
    }
}
