//! Disks and tables.

use scheduler::{ConstraintOp, LabelConstraint, PlacementRule, RegionId, TargetRole, Time};

use super::layout::{FIRST_TABLE, Layout, add_stores, table_key};
use super::{check, set_rules, zone_rule};
use crate::simulated::SimGrowth;

#[test]
fn small_disks_do_not_fill_while_the_data_grows() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores(6);
        for store in &stores {
            layout.cluster.store(*store).capacity_bytes = if store % 3 == 0 { 100 << 30 } else { 200 << 30 };
        }
        let all = layout.tables(10, 115);
        layout.deal(&stores);
        let mut run = layout.boot();
        let growth = SimGrowth { bytes_per_s: (256 << 20) / 5 / 480, until: Time(u64::MAX), at_end: false };
        run.cluster.growth = all.map(|at| (RegionId(at as u64 + 1), growth)).collect();
        run.finish(480)
    };
    check(scenario, |it, scale| it.disk_peak <= 0.82 && it.wasted <= 10 * scale);
}

/// All stores have the same size, but one has many small tables that do not compress, and is 91 % full.
#[test]
fn a_disk_is_relieved_if_its_data_compresses_badly() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores(6);
        stores.iter().for_each(|store| layout.cluster.store(*store).capacity_bytes = 100 << 30);
        let (scale, others) = (layout.scale, stores.len() as u64 - 1);
        layout.scale = 1;
        for at in layout.tables(85, 4) {
            let nth = at as u64;
            layout.regions[at].on =
                vec![1, 2 + nth % others, 2 + (nth + 1 + nth / others % (others - 1)) % others];
            layout.regions[at].on.rotate_left(at % 3);
            layout.cluster.incompressible.insert(RegionId(nth + 1));
        }
        layout.tables(200 * scale - 85, 4);
        layout.deal(&stores);
        layout.boot().finish(420)
    };
    check(scenario, |it, _| it.disk_peak > 0.9 && it.disk_end <= 0.82 && it.replicas <= 105);
}

/// A rule fills three stores with one table, so the other one cannot be spread over them without making the
/// sizes uneven.
#[test]
fn a_table_that_cannot_be_spread_stays_where_it_is() {
    let scenario = |mut layout: Layout| {
        let (kept, others) = (layout.stores(3), layout.stores(3));
        kept.iter().for_each(|store| layout.cluster.label(*store, &[("disk", "ssd")]));
        let (bound, free) = (layout.tables(1, 300), layout.tables(1, 300));
        layout.deal_with(bound, &kept, &kept, false);
        layout.deal_with(free, &others, &others, false);
        let voters = |id| PlacementRule::new("pd", id, TargetRole::Voter, 3);
        let border = table_key(FIRST_TABLE + 1, None);
        let label_constraints = vec![LabelConstraint::is("disk", "ssd")];
        let on_ssd = PlacementRule { end_key: border.clone(), label_constraints, ..voters("ssd") };
        let rules = [on_ssd, PlacementRule { start_key: border, ..voters("default") }];
        set_rules(&mut layout.cluster, &rules);
        let mut run = layout.boot();
        run.until(60);
        run.begin();
        run.finish(600)
    };
    check(scenario, |it, _| it.replicas == 0 && it.transfers == 0);
}

/// The first store follows almost only Regions of one table, so it can lead its share of all Regions only if
/// it leads too many of that table.
#[test]
fn leaders_that_cannot_be_spread_come_to_rest() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores(6);
        let others = stores.len() as u64 - 1;
        layout.scale = 1;
        for at in layout.tables(1, 380) {
            let nth = at as u64;
            layout.regions[at].on =
                vec![1, 2 + nth % others, 2 + (nth + 1 + nth / others % (others - 1)) % others];
            layout.regions[at].on.rotate_left(at % 3);
        }
        layout.tables(1, stores.len() * 400 / 3 - 380);
        layout.deal(&stores);
        let mut run = layout.boot();
        run.configure(|config| config.region_schedule_limit = 0);
        run.until(300);
        run.begin();
        run.finish(300)
    };
    check(scenario, |it, _| it.transfers == 0);
}

/// The first zone leads one table, so it has no room for its part of the leaders of the other.
#[test]
fn leaders_that_a_rule_binds_are_not_exchanged() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(3);
        layout.tables(1, 150);
        layout.tables(1, 300);
        layout.deal(&stores);
        let border = table_key(FIRST_TABLE + 1, None);
        let bound = |id, role, count, op| PlacementRule {
            end_key: border.clone(),
            ..zone_rule(id, role, count, op, "z0")
        };
        let free = PlacementRule {
            start_key: border.clone(),
            ..zone_rule("default", TargetRole::Voter, 3, ConstraintOp::NotIn, "none")
        };
        let rules = [
            bound("leader", TargetRole::Leader, 1, ConstraintOp::In),
            bound("others", TargetRole::Follower, 2, ConstraintOp::NotIn),
            free,
        ];
        set_rules(&mut layout.cluster, &rules);
        let mut run = layout.boot();
        run.until(200);
        run.begin();
        run.finish(200)
    };
    check(scenario, |it, _| it.transfers == 0);
}

#[test]
fn the_regions_of_a_dropped_table_merge() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(6);
        let tables = [300, 2_000, 300].map(|regions| layout.tables(1, regions));
        tables[1].clone().for_each(|at| layout.regions[at].size_mib = 0);
        tables.into_iter().for_each(|table| layout.deal_with(table, &stores, &stores, false));
        let mut run = layout.boot();
        run.configure(|config| config.split_merge_interval_ms = 1_000);
        let most = 620 * run.scale;
        run.wait(480 * run.scale as u64, |cluster| cluster.regions.len() <= most);
        assert!(run.cluster.regions.len() <= most, "{} Regions", run.cluster.regions.len());
        run.cluster.effects.clear();
        run.finish(run.seconds() + 10)
    };
    check(scenario, |_, _| true);
}

/// Three TiFlash stores become five, and every 30 s another table gets a replica there.
#[test]
fn each_table_is_spread_over_the_tiflash_stores() {
    let scenario = |mut layout: Layout| {
        let (stores, mut tiflash) = (layout.stores(3), layout.stores(3));
        for at in layout.tables(1, 450) {
            layout.regions[at].learner = Some(tiflash[at % tiflash.len()]);
        }
        layout.tables(7, 30);
        layout.deal(&stores);
        let rules = |tables: u64| {
            let learner = PlacementRule {
                end_key: table_key(FIRST_TABLE + tables, None),
                label_constraints: vec![LabelConstraint::is("engine", "tiflash")],
                ..PlacementRule::new("tiflash", "tables", TargetRole::Learner, 1)
            };
            [PlacementRule::new("pd", "default", TargetRole::Voter, 3), learner]
        };
        tiflash.iter().for_each(|store| layout.cluster.label(*store, &[("engine", "tiflash")]));
        set_rules(&mut layout.cluster, &rules(1));
        let mut run = layout.boot();
        tiflash.extend(add_stores(&mut run.cluster, 2 * run.scale));
        tiflash.iter().for_each(|store| run.cluster.label(*store, &[("engine", "tiflash")]));
        // The default limit of TiFlash.
        run.cluster.limit(scheduler::Rate::per_minute(30.0));
        for tables in 2..=7 {
            run.until(30 * (tables - 1));
            set_rules(&mut run.cluster, &rules(tables));
        }
        let outcome = run.finish(480);
        let skews: Vec<f64> = (0..7).map(|nth| run.table_skew(FIRST_TABLE + nth, &tiflash, false)).collect();
        assert!(skews.iter().all(|skew| *skew <= 1.25), "{skews:?}");
        outcome
    };
    // The new stores need 180 replicas of the first table, and the other tables have 180.
    check(scenario, |it, scale| it.replicas <= 390 * scale);
}

/// Sizes and leaders are even, and nothing is read or written.
#[test]
fn a_large_table_on_a_third_of_the_stores_is_spread() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(9);
        let crowded = layout.tables(1, 180);
        layout.tables(360, 2);
        layout.crowd(crowded);
        layout.deal(&stores);
        let mut run = layout.boot();
        let outcome = run.finish(1_500);
        let skews = [false, true].map(|of_leaders| run.table_skew(FIRST_TABLE, &stores, of_leaders));
        assert!(skews[0] <= 1.25 && skews[1] <= 1.5 && run.cluster.sizes_even(), "{skews:?}");
        run.begin();
        let later = run.finish(300);
        assert_eq!((later.replicas, later.transfers), (0, 0));
        outcome
    };
    // 360 replicas of the table have to move, and as many others in return.
    check(scenario, |it, scale| it.replicas <= 720 * scale && it.wasted == 0);
}

#[test]
fn a_new_store_gets_its_part_of_each_table_without_further_copies() {
    let scenario = |mut layout: Layout| {
        let mut stores = layout.stores(4);
        for _ in 0..6 {
            let table = layout.tables(1, 60);
            layout.deal_with(table, &stores, &stores, false);
        }
        let mut run = layout.boot();
        stores.extend(add_stores(&mut run.cluster, run.scale));
        let outcome = run.finish(1_000);
        let skews: Vec<f64> = (0..6).map(|nth| run.table_skew(FIRST_TABLE + nth, &stores, false)).collect();
        assert!(skews.iter().all(|skew| *skew <= 1.12), "{skews:?}");
        outcome
    };
    check(scenario, |it, scale| it.replicas <= 218 * scale);
}
