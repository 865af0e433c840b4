//! Merges of small Regions.

use crate::simulated::SimCluster;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use scheduler::{
    Action, CheckerName, Config, Effect, Input, MergeObstacle, OperatorChange, OperatorKind, OperatorRequest,
    PlacementRule, PlacementRules, Refusal, RegionId, SchedulerName, Step, StoreId, TargetRole,
};

/// `count` Regions of this size, spread over four stores.
fn cluster_of(config: Config, count: usize, size_mib: u64) -> SimCluster {
    let mut cluster = SimCluster::new(config, 1, 4);
    let stores = |n: usize| (0..3).map(|nth| (n as u64 + nth) % 4 + 1).collect();
    let regions: Vec<(Vec<u64>, u64)> = (0..count).map(|n| (stores(n), size_mib)).collect();
    cluster.add_regions(&regions);
    cluster
}

fn soon() -> Config {
    Config { split_merge_interval_ms: 5_000, merge_schedule_limit: 64, ..Config::default() }
}

/// Only users create operators.
fn by_hand() -> Config {
    Config { halt_scheduling: true, ..Config::default() }
}

#[test]
fn small_neighbours_merge_until_none_is_left() {
    let mut cluster = cluster_of(soon(), 33, 1);
    cluster.run_until(300_000, "one region", |c| c.regions.len() == 1);
    cluster.run(10_000);
    assert_eq!(cluster.planner.operator_count(OperatorKind::Merge), 0);
    let finished = cluster
        .operator_log()
        .filter(|event| event.kind == OperatorKind::Merge && matches!(event.what, OperatorChange::Finished));
    assert_eq!(finished.count(), 2 * 32, "each merge has two operators");
}

fn sizes_mib(cluster: &SimCluster) -> Vec<u64> {
    cluster.regions.values().map(|region| region.report.size_bytes >> 20).collect()
}

/// The simulated stores report the old size of the target for 70 s after a merge, as TiKV does.
#[test]
fn a_stale_size_after_a_merge_causes_no_further_merge() {
    let mut cluster = SimCluster::new(soon(), 1, 3);
    cluster.add_regions(&vec![(vec![1, 2, 3], 50); 32]);
    cluster.run(300_000);
    assert_eq!(sizes_mib(&cluster), [100; 16]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_merge_exceeds_twice_the_size_of_a_small_region(sizes in prop::collection::vec(2..70_u64, 2..24)) {
        let mut cluster = SimCluster::new(soon(), 1, 3);
        cluster.add_regions(&sizes.into_iter().map(|size| (vec![1, 2, 3], size)).collect::<Vec<_>>());
        cluster.run(120_000);
        assert!(sizes_mib(&cluster).iter().all(|size| *size <= 108), "{:?}", sizes_mib(&cluster));
    }
}

/// Dropped tables have left empty Regions between large ones, and on other stores than these.
#[test]
fn a_nearly_empty_region_merges_into_a_large_neighbour() {
    for (enable_two_way_merge, regions_left) in [(true, 2), (false, 3)] {
        let mut cluster =
            SimCluster::new(Config { enable_two_way_merge, schedulers: [].into(), ..soon() }, 1, 4);
        let (large, empty) = ((vec![1, 2, 3], 250), (vec![2, 3, 4], 0));
        cluster.add_regions(&[large.clone(), empty.clone(), large, empty]);
        for id in [2, 4] {
            // TiKV reports 1 byte for an empty Region, and 0 for one that it has not measured.
            cluster.regions.get_mut(&RegionId(id)).unwrap().report.size_bytes = 1;
        }
        cluster.run(120_000);
        assert_eq!(cluster.regions.len(), regions_left, "{:?}", sizes_mib(&cluster));
        assert!(cluster.moved_bytes < 1 << 20, "no large Region has moved");
    }
}

#[test]
fn a_region_of_unknown_size_does_not_count_as_empty() {
    let mut cluster = SimCluster::new(soon(), 1, 3);
    cluster.add_regions(&[(vec![1, 2, 3], 0), (vec![1, 2, 3], 250)]);
    // TiKV reports neither a size nor keys for it.
    cluster.regions.get_mut(&RegionId(1)).unwrap().report.keys = 0;
    cluster.run(60_000);
    assert_eq!(cluster.regions.len(), 2);
    assert_eq!(
        cluster.planner.merge_obstacles(cluster.now, RegionId(1)),
        [MergeObstacle::Unmeasured(RegionId(1))]
    );
}

/// Regions of these sizes in MiB, on the same three stores.
fn side_by_side(config: Config, sizes_mib: &[u64]) -> SimCluster {
    let mut cluster = SimCluster::new(Config { schedulers: [].into(), ..config }, 1, 3);
    cluster.add_regions(&sizes_mib.iter().map(|size| (vec![1, 2, 3], *size)).collect::<Vec<_>>());
    cluster
}

#[test]
fn a_region_of_1_mib_merges_between_large_neighbours() {
    let mut cluster = side_by_side(soon(), &[120, 1, 120]);
    cluster.run_until(60_000, "two regions", |c| c.regions.len() == 2);
}

#[test]
fn a_small_region_that_does_not_merge_has_a_reason() {
    let obstacles = |config: Config, sizes_mib: &[u64]| {
        let mut cluster = side_by_side(config, sizes_mib);
        cluster.run(30_000);
        assert_eq!(cluster.regions.len(), sizes_mib.len());
        let obstacles = cluster.planner.merge_obstacles(cluster.now, RegionId(2));
        obstacles.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let too_large = obstacles(soon(), &[120, 10, 130]);
    assert_eq!(too_large.len(), 2, "{too_large:?}");
    assert!(too_large[0].starts_with("regions 1 and 2 have 130 MiB"), "{too_large:?}");
    assert!(too_large[1].contains("the limit is 108 MiB"), "{too_large:?}");
    assert!(obstacles(soon(), &[120, 120]).is_empty(), "it is not small");
    for (config, cause) in [
        (Config { enable_two_way_merge: false, ..soon() }, "enable-one-way-merge"),
        (Config { max_merge_region_kib: 0, ..soon() }, "max-merge-region-size is 0"),
        (Config { merge_schedule_limit: 0, ..soon() }, "merge-schedule-limit"),
        (Config { split_merge_interval_ms: 60_000, ..soon() }, "split-merge-interval"),
        (Config { halt_scheduling: true, ..soon() }, "halted"),
    ] {
        let reported = obstacles(config, &[120, 1]);
        assert!(reported.len() == 1 && reported[0].contains(cause), "{cause}: {reported:?}");
    }
}

#[test]
fn regions_that_are_large_or_new_stay_as_they_are() {
    let merges = |cluster: &SimCluster| cluster.operator_log().any(|event| event.kind == OperatorKind::Merge);
    let mut large = cluster_of(soon(), 8, 60);
    large.run(60_000);
    assert!(!merges(&large));
    // A new leader does not know which Regions were split before.
    let mut young = cluster_of(Config { split_merge_interval_ms: 60_000, ..soon() }, 8, 1);
    young.run(59_000);
    assert!(!merges(&young));
    young.run(30_000);
    assert!(merges(&young));
}

#[test]
fn a_paused_checker_and_a_limit_of_0_stop_merges() {
    let mut cluster = cluster_of(soon(), 8, 1);
    cluster.send(Input::PauseChecker { checker: CheckerName::Merge, for_ms: 30_000 });
    cluster.run(29_000);
    assert_eq!(cluster.regions.len(), 8);
    cluster.run_until(60_000, "merges again", |c| c.regions.len() < 8);
    let mut off = cluster_of(Config { merge_schedule_limit: 0, ..soon() }, 8, 1);
    off.run(30_000);
    assert_eq!(off.regions.len(), 8);
}

#[test]
fn no_region_crosses_a_boundary_of_placement_rules() {
    let mut cluster = cluster_of(soon(), 8, 1);
    cluster.run(1_000);
    let all = PlacementRule::new("pd", "default", TargetRole::Voter, 3);
    let half =
        PlacementRule { start_key: "k000004".into(), ..PlacementRule::new("a", "1", TargetRole::Learner, 1) };
    cluster.send(Input::Rules(PlacementRules::new(vec![all, half], Vec::new()).unwrap()));
    cluster.run_until(300_000, "two regions", |c| c.regions.len() == 2);
    cluster.run(30_000);
    let starts: Vec<&[u8]> = cluster
        .regions
        .values()
        .map(|region| &region.report.meta.start_key[..])
        .filter(|key| !key.is_empty())
        .collect();
    assert_eq!(starts, [b"k000004"]);
}

#[test]
fn a_scheduler_for_tests_merges_regions_of_any_size() {
    let schedulers = [SchedulerName::RandomMerge].into();
    let mut cluster = cluster_of(Config { schedulers, ..Config::default() }, 8, 60);
    cluster.run_until(600_000, "half of the regions", |c| c.regions.len() <= 4);
    cluster.send(Input::Config(Config { schedulers: [].into(), ..Config::default() }));
    cluster.run_until(60_000, "all is done", |c| c.planner.operators().next().is_none());
    assert!(cluster.all_replicated());
}

#[test]
fn a_user_merges_two_neighbours_on_different_stores() {
    let mut cluster = cluster_of(by_hand(), 3, 100);
    cluster.run(2_000);
    let merge =
        |region, target| OperatorRequest::Merge { region: RegionId(region), target: RegionId(target) };
    let now = cluster.now;
    let refused = cluster.planner.add_operator(now, merge(1, 3)).unwrap_err();
    assert!(matches!(refused, Refusal::BadRequest(_)), "{refused}");
    assert_eq!(cluster.planner.add_operator(now, merge(1, 9)), Err(Refusal::UnknownRegion(RegionId(9))));
    assert_eq!(cluster.planner.operators().count(), 0);
    cluster.planner.add_operator(now, merge(1, 2)).unwrap();
    let operators: Vec<_> = cluster.planner.operators().collect();
    assert!(
        matches!(operators[0].steps.last(), Some(Step::MergeRegion { .. })) && operators[0].steps.len() > 1
    );
    assert!(matches!(operators[1].steps[..], [Step::MergeRegion { .. }]));
    assert_eq!(operators[0].limit_ms, operators[1].limit_ms);
    cluster.run_until(60_000, "it is merged", |c| c.regions.len() == 2);
    cluster.run(1_000);
    assert_eq!(cluster.planner.operators().count(), 0);
    assert!(cluster.region(2).meta.start_key.is_empty());
    let commands = cluster.effects.iter().filter(|effect| match effect {
        Effect::Command(command) => matches!(command.action, Action::Merge(_)),
        Effect::NeedIds(_)
        | Effect::Operator(_)
        | Effect::Store(_)
        | Effect::RangeJob { .. }
        | Effect::AffinityStores { .. } => false,
    });
    assert_eq!(commands.count(), 1);
}

#[test]
fn a_merge_ends_when_a_rule_begins_between_its_regions() {
    let mut cluster = SimCluster::new(by_hand(), 1, 3);
    cluster.add_regions(&[(vec![1, 2, 3], 10), (vec![1, 2, 3], 10)]);
    cluster.deaf = true;
    cluster.run(2_000);
    let request = OperatorRequest::Merge { region: RegionId(1), target: RegionId(2) };
    cluster.planner.add_operator(cluster.now, request.clone()).unwrap();
    cluster.run(5_000);
    assert_eq!(cluster.planner.operators().count(), 2);
    let all = PlacementRule::new("pd", "default", TargetRole::Voter, 3);
    let start_key = cluster.region(2).meta.start_key.clone();
    let right = PlacementRule { start_key, ..PlacementRule::new("a", "1", TargetRole::Learner, 1) };
    cluster.send(Input::Rules(PlacementRules::new(vec![all, right], Vec::new()).unwrap()));
    cluster.run(10_000);
    assert_eq!(cluster.planner.operators().count(), 0);
    let refused = cluster.planner.add_operator(cluster.now, request).unwrap_err();
    assert!(matches!(refused, Refusal::BreaksRules { .. }), "{refused}");
}

#[test]
fn regions_do_not_merge_while_one_of_their_stores_is_on_hold() {
    let mut cluster = SimCluster::new(by_hand(), 1, 3);
    cluster.add_regions(&[(vec![1, 2, 3], 10), (vec![1, 2, 3], 10)]);
    cluster.deaf = true;
    cluster.run(2_000);
    let request = OperatorRequest::Merge { region: RegionId(1), target: RegionId(2) };
    cluster.planner.add_operator(cluster.now, request.clone()).unwrap();
    cluster.planner.handle_holds(cluster.now, &[(StoreId(3), cluster.now.after_ms(60_000))].into());
    cluster.run(10_000);
    assert_eq!(cluster.planner.operators().count(), 0);
    assert_eq!(
        cluster.planner.add_operator(cluster.now, request.clone()),
        Err(Refusal::StoreHeld(StoreId(3)))
    );
    cluster.run(60_000);
    cluster.planner.add_operator(cluster.now, request).unwrap();
}

#[test]
fn both_operators_of_a_merge_end_together() {
    let mut cluster = cluster_of(by_hand(), 2, 10);
    cluster.deaf = true;
    cluster.run(2_000);
    let request = OperatorRequest::Merge { region: RegionId(1), target: RegionId(2) };
    for cancelled in [1, 2] {
        cluster.planner.add_operator(cluster.now, request.clone()).unwrap();
        let repeated = cluster.planner.add_operator(cluster.now, request.clone());
        assert_eq!(repeated, Err(Refusal::OperatorRuns(RegionId(1))));
        cluster.send(Input::CancelOperator(RegionId(cancelled)));
        assert_eq!(cluster.planner.operators().count(), 0);
        assert_eq!(cluster.planner.operator_count(OperatorKind::Admin), 0);
    }
    assert!(cluster.region(1).meta.peer_on(StoreId(1)).is_some());
}

fn raised_limit(merge_mib: u64, sizes_mib: &[u64]) -> SimCluster {
    let config = Config { max_merge_region_kib: merge_mib << 10, region_max_mib: 144, ..soon() };
    let mut cluster = SimCluster::new(config, 1, 3);
    cluster.add_regions(&sizes_mib.iter().map(|size| (vec![1, 2, 3], *size)).collect::<Vec<_>>());
    cluster.run(60_000);
    cluster
}

#[test]
fn regions_that_the_stores_would_split_again_do_not_merge() {
    let cluster = raised_limit(100, &[96, 60]);
    assert_eq!(sizes_mib(&cluster), [96, 60]);
    let why = cluster.planner.merge_obstacles(cluster.now, RegionId(2));
    assert!(matches!(why[..], [MergeObstacle::WouldSplit { limit_mib: 144, .. }]), "{why:?}");
    assert_eq!(sizes_mib(&raised_limit(100, &[80, 60])), [140]);
}

#[test]
fn stores_that_keep_large_regions_allow_large_merges() {
    assert_eq!(sizes_mib(&raised_limit(200, &[1_000, 150, 150, 1_000])), [1_000, 300, 1_000]);
}

/// The leader of an idle Region reports late that a peer is down.
#[test]
fn no_merge_starts_that_would_need_a_disconnected_store() {
    let mut cluster = SimCluster::new(Config { split_merge_interval_ms: 90_000, ..soon() }, 1, 4);
    cluster.region_interval_ms = 600_000;
    cluster.add_regions(&[(vec![1, 2, 3], 1), (vec![1, 2, 4], 100)]);
    cluster.run(5_000);
    cluster.kill(4);
    cluster.run(150_000);
    assert!(cluster.operator_log().all(|event| event.kind != OperatorKind::Merge));
    cluster.revive(4);
    cluster.run_until(120_000, "one region", |c| c.regions.len() == 1);
}
