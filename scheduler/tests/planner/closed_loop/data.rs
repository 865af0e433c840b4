//! Disks and tables.

use scheduler::{LabelConstraint, PlacementRule, RegionId, TargetRole, Time};

use super::layout::{FIRST_TABLE, Layout, add_stores, table_key};
use super::{check, set_rules};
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
        layout.tables(1, 800 * scale - 340);
        layout.deal(&stores);
        layout.boot().finish(420)
    };
    check(scenario, |it, _| it.disk_peak > 0.9 && it.disk_end <= 0.82 && it.replicas <= 105);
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
