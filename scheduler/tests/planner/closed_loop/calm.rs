//! Balanced clusters with noisy load, in which nothing is worth a copy.

use scheduler::{ConstraintOp, TargetRole};

use super::layout::Layout;
use super::run::{EVEN, Outcome};
use super::{check, set_rules, zone_rule};

#[test]
fn load_that_varies_by_a_third_moves_no_replica() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(12);
        layout.tables(10, 120);
        layout.zipf(400_000, 7_000, |region| &mut region.reads);
        layout.cluster.wander = 0.3;
        layout.deal_by_load(&stores);
        layout.boot().finish(720)
    };
    check(scenario, |it, scale| it.transfers <= 30 * scale && it.replicas == 0);
}

fn with_leaders_in_one_zone(mut layout: Layout, stores: &[u64], seconds: u64) -> Outcome {
    let leaders: Vec<u64> = stores.iter().copied().step_by(3).collect();
    layout.deal_with(0..layout.regions.len(), stores, &leaders, true);
    let leader = zone_rule("default", TargetRole::Leader, 1, ConstraintOp::In, "z0");
    let others = zone_rule("others", TargetRole::Follower, 2, ConstraintOp::NotIn, "z0");
    set_rules(&mut layout.cluster, &[leader, others]);
    let mut run = layout.boot();
    run.cores = stores.iter().filter(|store| !leaders.contains(store)).map(|store| (*store, 0.0)).collect();
    run.finish(seconds)
}

#[test]
fn leaders_in_one_zone_are_compared_only_with_each_other() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(12);
        layout.tables(10, 120);
        layout.zipf(200_000, 7_000, |region| &mut region.reads);
        with_leaders_in_one_zone(layout, &stores, 720)
    };
    check(scenario, |it, scale| it.read.peak <= EVEN && it.transfers <= 30 * scale && it.replicas == 0);
}

#[test]
fn many_leaders_in_one_zone_stay_where_they_are() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(90);
        let all = layout.tables(10, 300);
        let warm = layout.chance.draw(all, 1_500 * layout.scale);
        layout.warm(warm, 800, 0);
        with_leaders_in_one_zone(layout, &stores, 240)
    };
    check(scenario, |it, _| it.read.peak <= EVEN && it.replicas == 0);
}

#[test]
fn a_store_without_leaders_does_not_make_the_others_look_busy() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores(6);
        layout.tables(10, 60);
        layout.zipf(200_000, 7_000, |region| &mut region.reads);
        layout.deal_by_load(&stores);
        let mut run = layout.boot();
        run.cores.insert(1, 0.0);
        run.evict(Some(1));
        run.until(60);
        run.begin();
        run.finish(660)
    };
    check(scenario, |it, scale| it.read.peak <= EVEN && it.transfers <= 60 * scale && it.replicas == 0);
}
