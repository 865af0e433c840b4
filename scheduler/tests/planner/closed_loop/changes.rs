//! Stores join, leave and restart under load.

use scheduler::{ConstraintOp, PlacementRule, Rate, StoreId, StoreLimit, TargetRole};

use super::layout::{FIRST_TABLE, Layout, add_stores, table_key};
use super::run::{EVEN, Outcome, Run};
use super::{check, set_rules, skewed, zone_rule};
use crate::simulated::SimCluster;

/// Six stores become nine. Evening out their sizes takes 40 min.
fn scale_out(mut layout: Layout, writes: u64, seconds: u64) -> Outcome {
    let stores = layout.stores_in_zones(6);
    let mut run = skewed(layout, &stores, 1_800, 60, writes);
    add_stores(&mut run.cluster, 3 * run.scale);
    run.finish(seconds)
}

#[test]
fn new_stores_take_their_reads_first_and_from_their_own_zone() {
    check(
        |layout| scale_out(layout, 0, 780),
        |it, _| it.read.peak <= EVEN && it.read_settled_s <= 240 && it.cross_zone_percent <= 50,
    );
}

#[test]
fn new_stores_take_their_writes_first() {
    check(|layout| scale_out(layout, 500, 720), |it, _| it.read.peak <= EVEN && it.written.peak <= EVEN);
}

#[test]
fn one_new_store_gets_work_although_no_other_is_overloaded() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores(10);
        let mut run = skewed(layout, &stores, 330, 110, 0);
        add_stores(&mut run.cluster, 1);
        run.finish(780)
    };
    // The store needs about 90 replicas for its size.
    check(scenario, |it, _| it.read.low >= 0.8 && it.read.peak <= EVEN && it.replicas <= 110);
}

#[test]
fn a_drain_keeps_the_load_even_and_copies_within_zones() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(12);
        let mut run = skewed(layout, &stores, 600, 120, 0);
        let leaving = &stores[..3 * run.scale];
        run.remove(leaving);
        let outcome = run.finish(780);
        assert!(!leaving.iter().any(|store| run.cluster.holds_any(*store)));
        outcome
    };
    check(scenario, |it, scale| {
        it.read.peak <= EVEN && it.wasted <= 10 * scale && it.cross_zone_percent <= 50
    });
}

/// Adds an empty store that may take almost no replicas, and therefore stays the idlest.
fn add_throttled_store(run: &mut Run) {
    let store = StoreId(add_stores(&mut run.cluster, 1)[0]);
    let limit = StoreLimit { add_peer: Rate::per_minute(0.001), ..StoreLimit::default() };
    run.configure(|config| config.store_limits = [(store, limit)].into());
}

#[test]
fn a_drain_does_not_wait_for_a_throttled_store() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores(6);
        let mut run = skewed(layout, &stores, 200, 60, 500);
        add_throttled_store(&mut run);
        run.remove(&[1]);
        let outcome = run.finish(300);
        assert!(!run.cluster.holds_any(1));
        outcome
    };
    check(scenario, |it, _| it.wasted <= 10);
}

#[test]
fn a_join_does_not_wait_for_a_throttled_store() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores(6);
        let mut run = skewed(layout, &stores, 600, 60, 500);
        add_throttled_store(&mut run);
        add_stores(&mut run.cluster, 1);
        run.finish(600)
    };
    // The other new store takes 15 replicas a minute.
    check(scenario, |it, _| it.replicas >= 140);
}

#[test]
fn a_store_gets_its_reads_back_after_a_crash() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(12);
        let mut run = skewed(layout, &stores, 1_200, 240, 0);
        run.cluster.kill(1);
        run.until(30);
        run.cluster.revive(1);
        run.finish(600)
    };
    check(scenario, |it, _| it.read.low >= 0.8 && it.read.peak <= EVEN && it.replicas == 0);
}

/// Like tiup, it evicts the leaders of a store, restarts it, and waits until it has two thirds of them again.
#[test]
fn a_rolling_restart_copies_nothing() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(9);
        let mut run = skewed(layout, &stores, 900, 180, 0);
        for store in stores.iter().copied() {
            let leaders = |cluster: &SimCluster| cluster.leaders()[&StoreId(store)];
            let had = leaders(&run.cluster);
            run.evict(Some(store));
            run.wait(60, |cluster| leaders(cluster) == 0);
            run.cluster.kill(store);
            run.wait(10, |_| false);
            run.cluster.revive(store);
            run.evict(None);
            run.wait(60, |cluster| leaders(cluster) * 3 >= had * 2);
        }
        assert!(run.seconds() < 40 * stores.len() as u64, "the restarts took {} s", run.seconds());
        run.finish(run.seconds() + 420)
    };
    check(scenario, |it, _| {
        it.read.low >= 0.7 && it.read.peak <= EVEN && it.read_peak_mean <= 1.3 && it.replicas == 0
    });
}

/// The store leads 150 Regions.
#[test]
fn a_store_that_crashes_every_minute_loses_its_leaders_only_twice() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(6);
        let mut run = skewed(layout, &stores, 900, 120, 0);
        for minute in 0..7 {
            run.until(60 * minute);
            run.cluster.kill(1);
            run.until(60 * minute + 25);
            run.cluster.revive(1);
        }
        run.finish(420)
    };
    check(scenario, |it, _| it.elections <= 300 && it.replicas == 0);
}

/// A zone has one replica of each Region, so a leadership can reach a new store only together with its
/// replica.
#[test]
fn new_stores_get_leaders_that_rules_bind_to_their_zone() {
    let scenario = |mut layout: Layout| {
        let (stores, mut rules) = (layout.stores_in_zones(6), Vec::new());
        for nth in 0..3 {
            let (zone, table) = (format!("z{nth}"), FIRST_TABLE + nth as u64);
            let leaders: Vec<u64> = stores.iter().copied().skip(nth).step_by(3).collect();
            let regions = layout.tables(1, 60);
            layout.deal_with(regions, &stores, &leaders, false);
            let border =
                |nth: usize, table| if nth.is_multiple_of(3) { "".into() } else { table_key(table, None) };
            let of_table = |rule| PlacementRule {
                start_key: border(nth, table),
                end_key: border(nth + 1, table + 1),
                ..rule
            };
            rules.push(of_table(zone_rule(
                &format!("{zone}-leader"),
                TargetRole::Leader,
                1,
                ConstraintOp::In,
                &zone,
            )));
            rules.push(of_table(zone_rule(&zone, TargetRole::Voter, 2, ConstraintOp::NotIn, &zone)));
        }
        set_rules(&mut layout.cluster, &rules);
        let mut run = layout.boot();
        add_stores(&mut run.cluster, 3 * run.scale);
        let outcome = run.finish(420);
        let leaders = run.cluster.leaders();
        assert!(leaders.values().all(|count| (17..=23).contains(count)), "{leaders:?}");
        outcome
    };
    check(scenario, |it, scale| it.replicas <= 186 * scale);
}
