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

/// Three stores lead a hot row each, and therefore few other Regions.
#[test]
fn a_new_pd_leader_does_not_undo_the_balance_of_load() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(9);
        let all = layout.tables(9, 90);
        layout.warm(all, 400, 30);
        layout.deal_by_load(&stores);
        for store in 1..=3 {
            layout.regions.iter_mut().find(|region| region.on[0] == store).unwrap().reads = 27_000;
        }
        let mut run = layout.boot();
        run.until(900);
        run.begin();
        run.cluster.fail_over_to_follower(1);
        run.finish(240)
    };
    check(scenario, |it, scale| it.read_peak_mean <= 1.2 && it.transfers <= 40 * scale);
}

/// Two thirds of the clients are in one zone, and no move can change that.
#[test]
fn reads_from_the_nearest_replica_move_no_leaders() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(9);
        let all = layout.tables(9, 90);
        layout.warm(all, 600, 0);
        layout.deal_by_load(&stores);
        (layout.has_follower_reads, layout.first_zone_clients) = (true, 4.0);
        layout.boot().finish(600)
    };
    check(scenario, |it, scale| it.transfers <= 20 * scale && it.replicas <= 5 * scale);
}
