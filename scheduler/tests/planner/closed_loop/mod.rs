//! The planner with its default settings in a closed loop: the load follows its decisions, and is reported as
//! late and as coarsely as TiKV reports it. Each scenario runs with several seeds and sizes. Loads are
//! multiples of the mean.

mod calm;
mod changes;
mod data;
mod histories;
mod hot_spots;
mod layout;
mod run;

use scheduler::{ConstraintOp, Input, LabelConstraint, PlacementRule, PlacementRules, TargetRole};

use crate::simulated::SimCluster;
use layout::Layout;
use run::{Outcome, Run};

/// The seed of each run, and the factor for its numbers of stores and Regions.
const VARIANTS: [(u64, usize); 3] = [(1, 1), (2, 1), (3, 2)];

/// Plays a scenario in each variant. `holds` also gets the factor for the size.
fn check(scenario: impl Fn(Layout) -> Outcome, holds: impl Fn(&Outcome, u64) -> bool) {
    for (seed, scale) in VARIANTS {
        let outcome = scenario(Layout::new(seed, scale));
        assert!(holds(&outcome, scale as u64), "seed {seed}, {scale} times the size: {outcome:#?}");
    }
}

/// A balanced cluster in which `hot` of the Regions have nearly all load, and the planner knows them.
fn skewed(mut layout: Layout, stores: &[u64], regions: usize, hot: usize, writes: u64) -> Run {
    let all = layout.tables(10, regions / 10);
    layout.warm(all.clone(), 20, 0);
    let hot = layout.chance.draw(all, hot * layout.scale);
    layout.warm(hot, 2_000, writes);
    layout.deal_by_load(stores);
    let mut run = layout.boot();
    run.until(if writes > 0 { 200 } else { 50 });
    run.begin();
    run
}

fn set_rules(cluster: &mut SimCluster, rules: &[PlacementRule]) {
    cluster.send(Input::Rules(PlacementRules::new(rules.to_vec(), Vec::new()).unwrap()));
}

/// A rule for the stores that are, or are not, in a zone.
fn zone_rule(id: &str, role: TargetRole, count: i64, op: ConstraintOp, zone: &str) -> PlacementRule {
    PlacementRule {
        label_constraints: vec![LabelConstraint { op, ..LabelConstraint::is("zone", zone) }],
        location_labels: vec!["zone".into()],
        ..PlacementRule::new("pd", id, role, count)
    }
}
