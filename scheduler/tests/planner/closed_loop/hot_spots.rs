//! Uneven load on stores that stay the same.

use scheduler::{LoadMeasure, RegionId, StoreId, StoreWeights, Time, Weight};

use super::check;
use super::layout::Layout;
use super::run::{EVEN, Outcome, Run};
use crate::simulated::load::QUERY_BYTES;
use crate::simulated::{SimCluster, SimGrowth};

fn set_reads(run: &mut Run, regions: &[RegionId], queries: u64) {
    regions.iter().for_each(|id| run.cluster.loads.get_mut(id).unwrap().read = queries * QUERY_BYTES);
}

#[test]
fn zipfian_reads_and_writes_become_even() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(12);
        layout.tables(10, 120);
        layout.zipf(400_000, 7_000, |region| &mut region.reads);
        layout.zipf(40_000, 2_500, |region| &mut region.writes);
        layout.deal(&stores);
        layout.boot().finish(780)
    };
    check(scenario, |it, scale| it.read.peak <= EVEN && it.written.peak <= EVEN && it.wasted <= 10 * scale);
}

#[test]
fn a_warm_table_on_a_third_of_the_stores_is_spread() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(9);
        let warm = layout.tables(1, 150);
        layout.tables(5, 150);
        layout.warm(warm.clone(), 1_000, 100);
        layout.crowd(warm);
        layout.deal(&stores);
        layout.boot().finish(900)
    };
    check(scenario, |it, _| it.read.peak <= EVEN && it.written.peak <= 1.3);
}

/// The ends of twelve tables get all writes, and start on the same stores.
fn appending(mut layout: Layout, kib_per_s: u64) -> Outcome {
    let stores = layout.stores_in_zones(9);
    let ends: Vec<usize> = layout.tables(12, 50).skip(49).step_by(50).collect();
    for (nth, at) in ends.iter().enumerate() {
        (layout.regions[*at].writes, layout.regions[*at].size_mib) =
            (kib_per_s, 128 + 20 * (nth as u64 % 12));
        let growth = SimGrowth { bytes_per_s: kib_per_s << 10, until: Time(u64::MAX), at_end: true };
        layout.cluster.growth.insert(RegionId(*at as u64 + 1), growth);
    }
    layout.crowd(ends);
    layout.deal(&stores);
    layout.boot().finish(900)
}

#[test]
fn writes_to_regions_that_split_every_minute_are_spread() {
    check(|layout| appending(layout, 3 << 10), |it, _| it.written.peak <= EVEN);
}

#[test]
fn writes_to_regions_that_seldom_split_are_spread() {
    check(|layout| appending(layout, 512), |it, _| it.written.peak <= EVEN);
}

#[test]
fn a_hot_spot_that_shifts_is_followed_by_leaders_alone() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(12);
        let all = layout.tables(10, 120);
        layout.warm(all, 150, 0);
        layout.deal_by_load(&stores);
        let mut run = layout.boot();
        run.until(60);
        run.begin();
        let mut hot = Vec::new();
        for (end_s, pair) in [(420, [1, 2]), (840, [5, 6])] {
            set_reads(&mut run, &hot, 150);
            let led = run.led_by(&pair).into_iter().filter(|region| !hot.contains(region));
            hot = run.chance.draw(led, 40);
            set_reads(&mut run, &hot, 1_500);
            run.event();
            run.until(end_s);
        }
        run.finish(840)
    };
    check(scenario, |it, _| it.read.peak <= EVEN && it.read_settled_s <= 90 && it.replicas <= 10);
}

/// Queries and bytes are even, and no Region needs a tenth of a core.
#[test]
fn cpu_load_in_many_small_parts_is_spread() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(9);
        let all = layout.tables(10, 90);
        layout.warm(all.clone(), 100, 0);
        layout.deal_by_load(&stores);
        let led = all.filter(|at| layout.regions[*at].on[0] <= 2 * layout.scale as u64);
        for at in layout.chance.draw(led, 90 * layout.scale) {
            (layout.regions[at].reads, layout.regions[at].query_cpu_us) = (100, 800);
        }
        layout.cluster.wander = 0.05;
        layout.boot().finish(600)
    };
    check(scenario, |it, _| it.read.peak <= EVEN);
}

#[test]
fn follower_reads_are_spread_by_moving_replicas() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(9);
        let hot = layout.tables(1, 36);
        layout.tables(6, 144);
        layout.warm(hot.clone(), 4_000, 0);
        layout.crowd(hot);
        layout.has_follower_reads = true;
        layout.deal(&stores);
        layout.boot().finish(780)
    };
    check(scenario, |it, scale| it.read.peak <= EVEN && it.transfers <= 60 * scale);
}

#[test]
fn a_store_with_twice_the_leader_weight_gets_twice_the_reads() {
    let scenario = |mut layout: Layout| {
        let (large, usual) = (layout.stores_in_zones(3), layout.stores_in_zones(6));
        layout.tables(10, 90);
        layout.zipf(400_000, 7_000, |region| &mut region.reads);
        layout.deal(&[&large[..], &usual].concat());
        let (weights, now) =
            (StoreWeights { leader: Weight(2_000), region: Weight(1_000) }, layout.cluster.now);
        for store in &large {
            layout.cluster.planner.handle_store_weights(now, StoreId(*store), weights).unwrap();
        }
        let mut run = layout.boot();
        run.cores = large.iter().map(|store| (*store, 2.0)).collect();
        run.finish(720)
    };
    check(scenario, |it, _| it.read.peak <= EVEN);
}

/// Replicas with many writes move to stores that need 5 min for a snapshot. Meanwhile, reads pile up on
/// another store.
#[test]
fn a_slow_snapshot_does_not_delay_the_balance_of_reads() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores_in_zones(9);
        let all = layout.tables(10, 90);
        layout.warm(all, 150, 0);
        for (nth, region) in (0..12).zip(&mut layout.regions) {
            (region.writes, region.on) = (1_000, vec![1, 2 + 3 * (nth % 3), 3 + 3 * (nth % 3)]);
        }
        stores.iter().step_by(3).skip(1).for_each(|store| layout.cluster.store(*store).slowness = 240);
        layout.deal_by_load(&stores);
        let mut run = layout.boot();
        run.wait(480, |cluster| (1..=12).any(|region| cluster.region(region).meta.peers.len() > 3));
        run.begin();
        let led = run.led_by(&[2]).into_iter().filter(|region| region.0 > 12);
        let hot = run.chance.draw(led, 20);
        set_reads(&mut run, &hot, 1_000);
        run.finish(420)
    };
    check(scenario, |it, _| it.read.peak <= EVEN && it.read_settled_s <= 90);
}

/// No Region stands out, and stores list only a part of their Regions.
#[test]
fn many_lukewarm_regions_count_like_a_few_hot_ones() {
    let scenario = |mut layout: Layout| {
        let stores = layout.stores(6);
        let all = layout.tables(1, 7_200);
        layout.deal(&stores);
        let led: Vec<usize> = all.filter(|at| layout.regions[*at].on[0] % 2 == 1).collect();
        layout.warm(led, 7, 0);
        layout.boot().finish(240)
    };
    check(scenario, |it, _| it.read.peak <= EVEN && it.replicas == 0);
}

/// Nine stores under skewed reads. The fifth can serve only 70 % of its share from the second minute on. Also
/// returns that share in cores.
fn throttled(seed: u64) -> (Run, f64) {
    let mut layout = Layout::new(seed, 1);
    let stores = layout.stores_in_zones(9);
    layout.tables(9, 90);
    layout.zipf(400_000, 5_000, |region| &mut region.reads);
    layout.deal_by_load(&stores);
    let mut run = layout.boot();
    run.until(60);
    let cores = run.cluster.read_cores()[4];
    run.cluster.store(5).cpu.cores = 0.7 * cores;
    (run, cores)
}

/// Without balancing, 3.3 % of the reads would fail.
#[test]
fn a_limit_is_found_again_after_it_expires_or_the_priorities_change() {
    let (mut run, _) = throttled(1);
    run.until(3_000);
    run.configure(|config| config.scheduler_settings.hot_balance.read_priorities = vec![LoadMeasure::Bytes]);
    run.until(3_900);

    let SimCluster { reads, planner, now, .. } = &run.cluster;
    assert!(reads.unserved_s < reads.wanted_s * 0.015, "{reads:?}");
    assert!(planner.explain_store(*now, StoreId(5)).unwrap().levels[0].is_limited);
}

#[test]
fn a_store_that_cannot_keep_up_is_relieved_and_named() {
    for seed in 1..=3 {
        let (mut run, cores) = throttled(seed);
        let mut highest = 0.0_f64;
        for second in (70..=660).step_by(10) {
            run.until(second);
            highest = highest.max(run.cluster.read_cores()[4] / cores);
        }
        let last = run.cluster.read_cores()[4] / cores;
        assert!(highest < 1.3 && (0.45..0.7).contains(&last), "seed {seed}: {highest}, then {last}");
        let input = run.cluster.planner.survey_input(run.cluster.now);
        let named: Vec<StoreId> =
            input.stores.iter().filter(|it| it.is_saturated).map(|it| it.store).collect();
        assert_eq!(named, [StoreId(5)], "seed {seed}");
    }
}
