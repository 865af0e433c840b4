//! The balance of load. Stores with too many reads or writes are relieved, and everything else stays where it
//! is.

use std::collections::BTreeSet;

use crate::simulated::{SimCluster, SimLoad, key};
use scheduler::{
    Cause, Config, HotBalance, Input, KeyRange, LabelConstraint, LabelRule, LoadKind, LoadMeasure,
    LoadVerdict, Measure, OperatorChange, OperatorKind, PlacementRule, PlacementRules, Rate, Refusal,
    RegionId, RegionLabel, RegionLabels, SchedulerName, SchedulerSettings, StoreId, StoreLimit, StoreTraffic,
    TargetRole, Traffic,
};

const MIB: u64 = 1 << 20;
const STORES: u64 = 6;

/// Regions of 20 MiB, spread evenly over six stores: each store leads a sixth of them and has half of the
/// replicas.
fn cluster(config: Config, regions: u64) -> SimCluster {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    let mut cluster = SimCluster::new(Config { default_store_limit, ..config }, 7, STORES);
    let store = |n: u64| n % STORES + 1;
    let placement =
        |n: u64| (vec![store(n), store(n + 1 + n / STORES % 2), store(n + 3 + n / STORES % 3)], 20);
    cluster.add_regions(&(0..regions).map(placement).collect::<Vec<_>>());
    cluster
}

/// The highest load of a store compared with the mean, in percent.
fn highest_percent(cluster: &SimCluster, kind: LoadKind) -> u64 {
    let loads = cluster.store_loads(kind);
    loads.iter().max().unwrap() * 100 * loads.len() as u64 / loads.iter().sum::<u64>()
}

fn hot_operators(cluster: &SimCluster) -> usize {
    let created = cluster.operator_log().filter(|event| matches!(event.what, OperatorChange::Created(_)));
    created.filter(|event| event.kind == OperatorKind::HotRegion).count()
}

/// Runs until the load is even, and checks that nothing moves for its sake afterwards.
fn relieved(cluster: &mut SimCluster, kind: LoadKind) {
    assert!(highest_percent(cluster, kind) > 150, "{:?}", cluster.store_loads(kind));
    cluster.run_until(1_200_000, "the load is even", |c| {
        highest_percent(c, kind) <= 110 && c.planner.operators().next().is_none()
    });
    // The planner goes on to 105 %, but the last percents take long to pay for a copy.
    cluster.run(if kind == LoadKind::Read { 480_000 } else { 900_000 });
    let before = hot_operators(cluster);
    cluster.run(300_000);
    assert!(highest_percent(cluster, kind) <= 110, "{:?}", cluster.store_loads(kind));
    assert_eq!(hot_operators(cluster), before, "{:?}", cluster.store_loads(kind));
    assert!(cluster.all_replicated());
}

#[test]
fn a_store_is_left_alone_only_if_it_is_idle_in_all_measures() {
    let after_five_minutes = |query_cpu_us| {
        let mut cluster = with_hot_reads();
        let mut config = cluster.planner.config().clone();
        config.scheduler_settings.hot_balance.read_priorities = vec![LoadMeasure::Bytes];
        cluster.send(Input::Config(config));
        cluster.loads.values_mut().for_each(|load| *load = SimLoad { query_cpu_us, ..SimLoad::reads(4_000) });
        cluster.run(300_000);
        let verdict = cluster.planner.explain_store(cluster.now, StoreId(1)).unwrap().verdict;
        (verdict == LoadVerdict::Idle, hot_operators(&cluster) == 0)
    };
    assert_eq!([10, 20_000].map(after_five_minutes), [(true, true), (false, false)]);
}

#[test]
fn a_move_for_load_states_the_load_of_both_stores_before_and_after() {
    let first_relief = |cluster: &SimCluster| {
        let mut gains = cluster.operator_log().filter_map(|event| match &event.what {
            OperatorChange::Created(view) => view.gain,
            _ => None,
        });
        gains.find(|gain| gain.measure == Measure::Load && gain.from == StoreId(1))
    };
    let mut cluster = with_hot_reads();
    cluster.run_until(1_200_000, "a move for load", |c| first_relief(c).is_some());
    let gain = first_relief(&cluster).unwrap();
    let ((from, from_after), (to, to_after)) = (gain.from_score, gain.to_score);
    assert!(from > 150 && from > from_after && to < to_after && to_after < from_after, "{gain:?}");
}

/// All Regions with reads are led by the first store. None has more than 0.2 times the mean load of a store.
fn with_hot_reads() -> SimCluster {
    let mut cluster = cluster(Config::default(), 300);
    let led: Vec<u64> = (1..=300).filter(|id| cluster.region(*id).leader.store == StoreId(1)).collect();
    for (nth, id) in led.into_iter().enumerate() {
        let read = (1 + nth as u64 % 3) * MIB;
        cluster.loads.insert(RegionId(id), SimLoad::reads(read));
    }
    cluster
}

#[test]
fn a_store_with_hot_reads_gives_leaders_away() {
    let mut cluster = with_hot_reads();
    relieved(&mut cluster, LoadKind::Read);
    assert!(cluster.leaders_within_one(), "{:?}", cluster.leaders());
}

#[test]
fn stores_with_hot_writes_give_replicas_away() {
    let mut cluster = cluster(Config::default(), 300);
    let held: Vec<u64> =
        (1..=300).filter(|id| cluster.region(*id).meta.peer_on(StoreId(1)).is_some()).collect();
    for id in held.into_iter().take(60) {
        cluster.loads.insert(RegionId(id), SimLoad::writes(2 * MIB));
    }
    relieved(&mut cluster, LoadKind::Write);
    assert!(cluster.sizes_even(), "{:?}", cluster.sizes_mib());
}

#[test]
fn a_store_for_hot_regions_gets_only_their_replicas() {
    let mut cluster = cluster(Config { max_merge_region_kib: 0, ..Config::default() }, 60);
    for (store, special_use) in [(7, "hotRegion"), (8, "reserved")] {
        cluster.add_store(store);
        cluster.label(store, &[("specialUse", special_use)]);
    }
    let on = |c: &SimCluster, store: u64| -> Vec<u64> {
        (1..=60).filter(|id| c.region(*id).meta.peer_on(StoreId(store)).is_some()).collect()
    };
    let hot: Vec<u64> = on(&cluster, 1).into_iter().take(12).collect();
    cluster.loads.extend(hot.iter().map(|id| (RegionId(*id), SimLoad::writes(2 * MIB))));
    cluster.run_until(600_000, "store 7 has a replica", |c| c.holds_any(7));
    cluster.run(120_000);
    assert!(on(&cluster, 7).iter().all(|id| hot.contains(id)) && !cluster.holds_any(8));
}

#[test]
fn a_store_for_hot_regions_gets_only_their_leaders() {
    let mut cluster = SimCluster::new(Config { max_merge_region_kib: 0, ..Config::default() }, 7, 3);
    cluster.label(3, &[("specialUse", "hotRegion")]);
    cluster.add_regions(&vec![(vec![1, 2, 3], 20); 60]);
    cluster.loads.extend((1..=12).map(|id| (RegionId(id), SimLoad::reads(MIB))));
    let is_led = |c: &SimCluster, id: u64| c.region(id).leader.store == StoreId(3);
    cluster.run_until(600_000, "store 3 leads a hot Region", |c| (1..=12).any(|id| is_led(c, id)));
    cluster.run(60_000);
    assert!(!(13..=60).any(|id| is_led(&cluster, id)));
}

/// One Region of store 1 has all reads, and its leader reports buckets.
fn with_one_hot_region(splits: bool, ms: u64) -> SimCluster {
    let mut cluster = cluster(Config::default(), 60);
    cluster.splits = splits;
    cluster.loads.insert(RegionId(7), SimLoad::reads(60 * MIB));
    for _ in 0..ms / 10_000 {
        cluster.run(10_000);
        let hot: Vec<RegionId> = cluster.loads.keys().copied().collect();
        for region in hot {
            let key = cluster.middle_key(region);
            cluster.send(Input::SplitKey { region, key });
        }
    }
    cluster
}

#[test]
fn a_region_with_too_much_load_is_split_and_its_parts_are_spread() {
    let mut cluster = with_one_hot_region(true, 1_200_000);
    assert!(highest_percent(&cluster, LoadKind::Read) <= 115, "{:?}", cluster.store_loads(LoadKind::Read));
    // A part with less than 0.2 times the mean load of a store stays whole.
    assert!((6..=32).contains(&cluster.loads.len()), "{:?}", cluster.loads);
    let before = hot_operators(&cluster);
    cluster.run(300_000);
    assert_eq!(hot_operators(&cluster), before, "{:?}", cluster.store_loads(LoadKind::Read));
    assert!(cluster.all_replicated());
}

#[test]
fn a_split_that_the_store_refuses_is_tried_once() {
    let cluster = with_one_hot_region(false, 600_000);
    assert_eq!(hot_operators(&cluster), 1, "{:?}", cluster.operator_log().last());
}

#[test]
fn a_region_with_all_the_load_stays_while_that_load_wavers() {
    for load in [SimLoad::reads, SimLoad::writes] {
        let mut cluster = cluster(Config::default(), 60);
        for mib in [60, 75, 50, 70, 65, 45, 40, 35, 55, 70, 80].repeat(6) {
            cluster.loads.insert(RegionId(7), load(mib * MIB));
            cluster.run(10_000);
        }
        assert_eq!(hot_operators(&cluster), 0, "{:?}", load(1));
    }
}

#[test]
fn noise_moves_nothing() {
    let mut cluster = cluster(Config::default(), 300);
    for id in 1..=300 {
        cluster.loads.insert(RegionId(id), SimLoad { written: MIB, ..SimLoad::reads(MIB) });
    }
    cluster.noise_percent = 1;
    cluster.run(600_000);
    assert_eq!(cluster.operators_created(), 0, "{:?}", cluster.operator_log().last());
}

#[test]
fn two_runs_are_identical() {
    let run = || {
        let mut cluster = with_hot_reads();
        cluster.noise_percent = 3;
        cluster.run(200_000);
        assert!(hot_operators(&cluster) > 0);
        cluster.effects
    };
    assert!(run() == run(), "the same events must have the same effects");
}

#[test]
fn the_limit_and_the_switches_apply() {
    let mut cluster = with_hot_reads();
    let scheduler = SchedulerName::BalanceHotRegion;
    cluster.send(Input::PauseScheduler { scheduler, for_ms: 100_000 });
    cluster.run(90_000);
    assert_eq!(hot_operators(&cluster), 0, "it is paused");
    cluster.send(Input::Config(Config { hot_region_schedule_limit: 0, ..cluster.planner.config().clone() }));
    cluster.run(60_000);
    assert_eq!(hot_operators(&cluster), 0, "the limit is 0");
    let mut config = Config { hot_region_schedule_limit: 2, ..cluster.planner.config().clone() };
    cluster.send(Input::Config(config.clone()));
    cluster
        .run_until(100_000, "two operators run", |c| c.planner.operator_count(OperatorKind::HotRegion) == 2);
    config.schedulers.remove(&scheduler);
    cluster.send(Input::Config(config));
    cluster.run(5_000);
    let before = hot_operators(&cluster);
    cluster.run(100_000);
    assert_eq!(hot_operators(&cluster), before, "it is removed");
}

/// The first store has too many reads, and the settings of the scheduler differ from the defaults.
fn with_hot_balance(change: impl Fn(&mut HotBalance)) -> SimCluster {
    let mut cluster = with_hot_reads();
    let mut config = cluster.planner.config().clone();
    change(&mut config.scheduler_settings.hot_balance);
    cluster.send(Input::Config(config));
    cluster
}

#[test]
fn a_changed_region_rests_for_as_many_reports_as_the_settings_say() {
    let mut cluster = with_hot_balance(|hot| hot.reports_after_change = 1_000);
    cluster.run(120_000);
    let on_second: Vec<RegionId> =
        cluster.loads.keys().copied().filter(|id| cluster.region(id.0).leader.store == StoreId(2)).collect();
    assert!(!on_second.is_empty());
    on_second.iter().for_each(|id| cluster.loads.get_mut(id).unwrap().read *= 3);
    cluster.run(120_000);
    let transfers = cluster.operator_log().filter(|event| {
        on_second.contains(&event.region)
            && matches!(&event.what, OperatorChange::Created(it) if it.cause == Cause::TransferHotReadLeader)
    });
    assert!(transfers.count() <= on_second.len());
}

#[test]
fn load_does_not_hold_up_the_balance_of_leaders_without_its_scheduler() {
    let mut config = Config::default();
    config.schedulers.remove(&SchedulerName::BalanceHotRegion);
    let mut cluster = SimCluster::new(Config { leader_schedule_limit: 0, ..config.clone() }, 7, 3);
    let leader = |n: u64| if n < 34 { 0 } else { 1 + n % 2 };
    cluster.add_regions(
        &(0..120).map(|n| ((0..3).map(|nth| (leader(n) + nth) % 3 + 1).collect(), 20)).collect::<Vec<_>>(),
    );
    cluster
        .loads
        .extend((0..120).map(|n| (RegionId(n + 1), SimLoad::reads(if n < 34 { 4 * MIB } else { 2 * MIB }))));
    cluster.run(90_000);
    cluster.send(Input::Config(config));
    cluster.run_until(60_000, "the leaders are even", SimCluster::leaders_within_one);
}

type SettingsChange = fn(&mut HotBalance);

#[test]
fn loads_that_the_settings_leave_out_move_nothing() {
    let settings: [(&str, SettingsChange); 5] = [
        ("reads are left out", |hot| hot.left_out = Some(LoadKind::Read)),
        ("only CPU time counts", |hot| hot.read_priorities = vec![LoadMeasure::Cpu]),
        ("no Region is considered", |hot| hot.regions_max = 0),
        ("seven times the mean is tolerated", |hot| hot.source_tolerance_per_mille = 7_000),
        ("each store counts as hot", |hot| hot.target_tolerance_per_mille = 1_000_000),
    ];
    for (what, change) in settings {
        let mut cluster = with_hot_balance(change);
        cluster.run(90_000);
        assert_eq!(hot_operators(&cluster), 0, "{what}");
        cluster.send(Input::Config(config_with_defaults(&cluster)));
        cluster.run_until(100_000, "the defaults relieve the store", |c| hot_operators(c) > 0);
    }
}

fn config_with_defaults(cluster: &SimCluster) -> Config {
    let mut config = cluster.planner.config().clone();
    config.scheduler_settings.hot_balance = HotBalance::default();
    config
}

#[test]
fn a_store_is_relieved_down_to_the_tolerance() {
    let mut cluster = with_hot_balance(|hot| hot.source_tolerance_per_mille = 1_500);
    cluster.run_until(600_000, "the store is relieved", |c| {
        highest_percent(c, LoadKind::Read) <= 160 && c.planner.operators().next().is_none()
    });
    cluster.run(300_000);
    let highest = highest_percent(&cluster, LoadKind::Read);
    assert!((115..=160).contains(&highest), "{highest} %: {:?}", cluster.store_loads(LoadKind::Read));
}

/// Many leaders of the first store are hot. The balance of leaders moves only others when a store joins.
#[test]
fn the_other_schedulers_leave_hot_regions_alone() {
    let mut cluster = with_hot_reads();
    cluster.send(Input::Config(Config { hot_region_schedule_limit: 0, ..cluster.planner.config().clone() }));
    cluster.run(60_000);
    cluster.add_store(7);
    cluster.run_until(600_000, "the new store has its share", |c| {
        c.sizes_even() && c.planner.operators().next().is_none()
    });
    let moved = cluster.operator_log().filter(|event| matches!(event.what, OperatorChange::Created(_)));
    let moved: Vec<RegionId> = moved.map(|event| event.region).collect();
    assert!(moved.len() > 50, "only {} Regions moved", moved.len());
    assert!(moved.iter().all(|region| !cluster.loads.contains_key(region)), "a hot Region moved");
}

#[test]
fn hot_regions_go_to_the_stores_that_a_user_names() {
    let mut cluster = with_hot_reads();
    let named = [4, 5, 6].map(StoreId);
    let schedulers = [SchedulerName::GrantHotRegion].into();
    let mut config = Config { schedulers, hot_region_schedule_limit: 64, ..cluster.planner.config().clone() };
    config.scheduler_settings.hot_region_stores = named.into();
    cluster.send(Input::Config(config));
    cluster.run_until(600_000, "all are there", |c| {
        c.loads.keys().all(|id| {
            let region = c.region(id.0);
            region.leader.store == named[0] && named.iter().all(|store| region.meta.peer_on(*store).is_some())
        })
    });
    cluster.run_until(60_000, "all is done", |c| c.planner.operators().next().is_none());
    let before = hot_operators(&cluster);
    cluster.run(60_000);
    assert_eq!(hot_operators(&cluster), before);
    assert!(cluster.all_replicated());
}

#[test]
fn the_balance_of_leaders_leaves_granted_hot_regions_alone() {
    let mut cluster = with_hot_reads();
    let mut config = cluster.planner.config().clone();
    config.schedulers.insert(SchedulerName::GrantHotRegion);
    config.scheduler_settings.hot_region_stores = [4, 5, 6].map(StoreId).into();
    cluster.send(Input::Config(config));
    cluster.run(600_000);
    let mut of_leaders = cluster.operator_log().filter(|event| event.kind == OperatorKind::Leader);
    assert_eq!(of_leaders.find(|event| cluster.loads.contains_key(&event.region)), None);
}

#[test]
fn a_full_store_does_not_keep_hot_regions_from_the_others() {
    let mut cluster = with_hot_reads();
    cluster.set_full(4, true);
    cluster.run(30_000);
    let schedulers = [SchedulerName::GrantHotRegion].into();
    let mut config = Config { schedulers, hot_region_schedule_limit: 64, ..cluster.planner.config().clone() };
    config.scheduler_settings.hot_region_stores = [4, 5, 6].map(StoreId).into();
    cluster.send(Input::Config(config));
    cluster.run_until(600_000, "all are on the other two", |c| {
        let is_there =
            |id: &RegionId| [5, 6].iter().all(|s| c.region(id.0).meta.peer_on(StoreId(*s)).is_some());
        c.loads.keys().all(is_there)
    });
}

#[test]
fn a_shuffle_keeps_only_hot_regions_in_motion() {
    let mut cluster = with_hot_reads();
    let schedulers = [SchedulerName::ShuffleHotRegion].into();
    cluster.send(Input::Config(Config { schedulers, ..cluster.planner.config().clone() }));
    cluster.run(180_000);
    assert!(hot_operators(&cluster) > 5, "{}", hot_operators(&cluster));
    assert!(cluster.operator_log().all(|event| cluster.loads.contains_key(&event.region)));
    assert!(cluster.planner.operator_count(OperatorKind::HotRegion) <= 1, "the default limit is 1");
}

#[test]
fn a_label_keeps_hot_regions_in_place() {
    let mut cluster = with_hot_reads();
    let labels = vec![RegionLabel { key: "schedule".to_owned(), value: "deny".to_owned() }];
    let ranges = vec![KeyRange::default()];
    let rule = LabelRule { id: "br".to_owned(), labels, ranges, splits: true, ..LabelRule::default() };
    cluster.send(Input::Labels(RegionLabels::new(vec![rule]).unwrap()));
    cluster.run(90_000);
    assert_eq!(hot_operators(&cluster), 0);
    cluster.send(Input::Labels(RegionLabels::default()));
    relieved(&mut cluster, LoadKind::Read);
}

#[test]
fn hot_regions_do_not_merge() {
    let config = Config { split_merge_interval_ms: 180_000, merge_schedule_limit: 64, ..Config::default() };
    let mut cluster = cluster(config, 24);
    let hot = [5, 12];
    for id in hot {
        cluster.loads.insert(RegionId(id), SimLoad::writes(2 * MIB));
    }
    let start_keys = |cluster: &SimCluster| hot.map(|id| cluster.region(id).meta.start_key.clone());
    let end_keys = |cluster: &SimCluster| hot.map(|id| cluster.region(id).meta.end_key.clone());
    let before = (start_keys(&cluster), end_keys(&cluster));
    cluster.run_until(400_000, "the others merge", |c| c.regions.len() <= 14);
    cluster.run(60_000);
    assert_eq!((start_keys(&cluster), end_keys(&cluster)), before);
}

/// Each store leads ten Regions with reads, and two stores lead twenty. In the end, these two have only
/// Regions that are too heavy for a store at the mean. They must still not keep so much load that they are
/// just not hot. The balance of leaders must not pass on a Region that has moved for its load.
#[test]
fn stores_that_take_load_end_near_the_mean() {
    let stores = 100;
    let mut cluster = SimCluster::new(Config::default(), 0, stores);
    let placement = |n: u64| {
        let round = n / stores;
        ([n, n + 1 + round, n + 50 + round].map(|place| place % stores + 1).to_vec(), 64)
    };
    cluster.add_regions(&(0..30 * stores).map(placement).collect::<Vec<_>>());
    let is_read = |n: &u64| n / stores < if n.is_multiple_of(50) { 20 } else { 10 };
    let load = |n: u64| (RegionId(n + 1), SimLoad::reads((1 + n / stores % 3) * MIB));
    cluster.loads = (0..30 * stores).filter(is_read).map(load).collect();
    cluster.run(300_000);
    let moved = |kind| -> BTreeSet<RegionId> {
        cluster.operator_log().filter(|event| event.kind == kind).map(|event| event.region).collect()
    };
    assert_eq!(moved(OperatorKind::Leader).intersection(&moved(OperatorKind::HotRegion)).next(), None);
    assert!(highest_percent(&cluster, LoadKind::Read) < 110, "{:?}", cluster.store_loads(LoadKind::Read));
}

/// A rule keeps Regions 1 to 150 on stores 1 to 3. The other Regions are on stores 4 to 6, and with
/// `is_apart` they have to be.
fn with_two_store_sets(is_apart: bool) -> SimCluster {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    let mut cluster = SimCluster::new(Config { default_store_limit, ..Config::default() }, 7, STORES);
    for store in 1..=STORES {
        cluster.label(store, &[("class", if store <= 3 { "a" } else { "b" })]);
    }
    let placement = |n: u64| ((0..3).map(|nth| n / 150 * 3 + (n + nth) % 3 + 1).collect(), 20);
    cluster.add_regions(&(0..300).map(placement).collect::<Vec<_>>());
    let rule = |class: &str| PlacementRule {
        label_constraints: vec![LabelConstraint::is("class", class)],
        ..PlacementRule::new("table", class, TargetRole::Voter, 3)
    };
    let mut rest = PlacementRule { start_key: key(150, 300), ..rule("b") };
    rest.label_constraints.retain(|_| is_apart);
    let rules = vec![PlacementRule { end_key: key(150, 300), ..rule("a") }, rest];
    cluster.send(Input::Rules(PlacementRules::new(rules, Vec::new()).unwrap()));
    cluster
}

#[test]
fn a_store_is_compared_with_the_stores_that_the_rules_allow() {
    let mut cluster = with_two_store_sets(true);
    // Store 4 has the mean load of all stores, and the whole load of its rule.
    let loaded = (1..=45).chain((151..178).step_by(3));
    cluster.loads.extend(loaded.map(|id| (RegionId(id), SimLoad::reads(2 * MIB))));
    cluster.run(600_000);
    let mib: Vec<u64> = cluster.store_loads(LoadKind::Read).iter().map(|load| load / MIB).collect();
    assert_eq!((mib, hot_operators(&cluster)), (vec![30, 30, 30, 6, 6, 6], 6));
}

#[test]
fn even_load_that_a_rule_keeps_on_some_stores_moves_nothing() {
    let mut cluster = with_two_store_sets(false);
    cluster.noise_percent = 3;
    cluster.loads.extend((1..=150).map(|id| (RegionId(id), SimLoad::reads(MIB))));
    cluster.run(900_000);
    assert_eq!(hot_operators(&cluster), 0, "{:?}", cluster.store_loads(LoadKind::Read));
}

/// Only `split-bucket-scheduler` runs, and the Regions of 20 MiB are too large to move.
fn splitting_buckets(settings: SchedulerSettings) -> Config {
    Config {
        schedulers: [SchedulerName::SplitBucket].into(),
        scheduler_settings: Box::new(settings),
        max_movable_hot_peer_mib: 19,
        max_merge_region_kib: 0,
        ..Config::default()
    }
}

/// These Regions have been hot for two reports.
fn with_hot_regions(config: Config, hot: &[u64]) -> SimCluster {
    let mut cluster = cluster(config, 60);
    cluster.splits = true;
    cluster.run(20_000);
    cluster.loads.extend(hot.iter().map(|id| (RegionId(*id), SimLoad::reads(MIB))));
    cluster.run(10_000);
    cluster
}

/// Reports a bucket with the hot degree that is enough by default.
fn report_hot_bucket(cluster: &mut SimCluster, region: u64, start_key: &str, end_key: &str) {
    report_bucket(cluster, region, start_key, end_key, 3);
}

fn report_bucket(cluster: &mut SimCluster, region: u64, start_key: &str, end_key: &str, degree: u64) {
    let bucket = KeyRange { start_key: start_key.to_owned().into(), end_key: end_key.to_owned().into() };
    cluster.send(Input::HotBucket { region: RegionId(region), bucket: Some((bucket, degree)) });
}

fn has_range(cluster: &SimCluster, start_key: &str, end_key: &str) -> bool {
    let mut all = cluster.regions.values().map(|region| &region.report.meta);
    all.any(|meta| meta.start_key == start_key && meta.end_key == end_key)
}

#[test]
fn the_hottest_bucket_is_split_off_after_enough_reports() {
    let settings = SchedulerSettings { split_bucket_degree: 8, ..SchedulerSettings::default() };
    let mut cluster = with_hot_regions(splitting_buckets(settings), &[1, 7, 60]);
    let buckets = [(1, "", "a"), (7, "k000006a", "k000006b"), (60, "x", "")];
    buckets.iter().for_each(|(region, start, end)| report_bucket(&mut cluster, *region, start, end, 7));
    cluster.run(120_000);
    assert_eq!(cluster.operators_created(), 0, "it does not count how long the Regions have been hot");
    buckets.iter().for_each(|(region, start, end)| report_bucket(&mut cluster, *region, start, end, 8));
    cluster.run(120_000);
    assert!(buckets.iter().all(|(_, start, end)| has_range(&cluster, start, end)));
    assert_eq!((cluster.regions.len(), cluster.operators_created()), (64, 3));
}

#[test]
fn a_bucket_is_split_off_only_a_large_hot_region_that_contains_it() {
    let splits = |config: &Config, hot: u64, start_key: &str, end_key: &str| {
        let mut cluster = with_hot_regions(config.clone(), &[hot]);
        report_hot_bucket(&mut cluster, 7, start_key, end_key);
        cluster.run(20_000);
        cluster.operators_created() > 0
    };
    let config = splitting_buckets(SchedulerSettings::default());
    let (start, end) = ("k000006a", "k000006b");
    assert!(splits(&config, 7, start, end));
    assert!(!splits(&config, 8, start, end), "it is cold");
    assert!(!splits(&Config { max_movable_hot_peer_mib: 20, ..config.clone() }, 7, start, end));
    assert!(!splits(&Config { schedulers: [].into(), ..config.clone() }, 7, start, end));
    for (start, end) in [("k000006", "k000007"), ("k000005", end), (start, ""), (end, start), (start, start)]
    {
        assert!(!splits(&config, 7, start, end), "{start} to {end}");
    }
}

#[test]
fn splits_of_buckets_keep_their_limit_and_are_tried_once() {
    let settings = SchedulerSettings { split_bucket_limit: 2, ..SchedulerSettings::default() };
    let mut cluster = with_hot_regions(splitting_buckets(settings), &[2, 3, 4]);
    cluster.splits = false;
    for _ in 0..60 {
        for region in 2..=4 {
            let start = format!("k00000{}", region - 1);
            report_hot_bucket(&mut cluster, region, &start, &format!("{start}a"));
        }
        cluster.run(10_000);
        assert!(cluster.planner.operator_count(OperatorKind::Split) <= 2);
    }
    assert_eq!(cluster.operators_created(), 3);
}

#[test]
fn the_reason_against_the_split_of_a_bucket_is_kept() {
    let config =
        Config { enable_tikv_split_region: false, ..splitting_buckets(SchedulerSettings::default()) };
    let mut cluster = with_hot_regions(config, &[7]);
    report_hot_bucket(&mut cluster, 7, "k000006a", "k000006b");
    cluster.run(20_000);
    let why = cluster.planner.explain_region(cluster.now, RegionId(7)).unwrap();
    let kept: Vec<Refusal> = why.kept.into_iter().map(|noted| noted.refusal).collect();
    assert_eq!(kept, [Refusal::SwitchedOff("enable-tikv-split-region")]);
}

#[test]
fn the_write_load_of_tiflash_is_the_sum_of_its_regions() {
    let mut cluster = SimCluster::new(Config::default(), 7, 4);
    cluster.label(4, &[("engine", "tiflash")]);
    cluster.add_regions(&vec![(vec![1, 2, 3], 1); 4]);
    let label_constraints = vec![LabelConstraint::is("engine", "tiflash")];
    let learner =
        PlacementRule { label_constraints, ..PlacementRule::new("tiflash", "1", TargetRole::Learner, 1) };
    let rules = vec![PlacementRule::new("pd", "default", TargetRole::Voter, 3), learner];
    cluster.send(Input::Rules(PlacementRules::new(rules, Vec::new()).unwrap()));
    cluster.run_until(60_000, "TiFlash has all Regions", |c| c.all_hold(4));
    cluster.loads.extend((1..=4).map(|id| (RegionId(id), SimLoad::writes(MIB))));
    cluster.run(300_000);
    let written = Traffic { bytes: 5_000 * MIB, ..Traffic::default() };
    let traffic = StoreTraffic { store: StoreId(4), interval_s: 5, written, ..StoreTraffic::default() };
    cluster.send(Input::StoreTraffic(traffic));
    let (.., load) = cluster.planner.store_loads().find(|(store, ..)| *store == StoreId(4)).unwrap();
    assert!((3.9..4.1).contains(&(load.bytes / MIB as f64)), "{load:?}");
}
