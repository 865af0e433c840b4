//! A forecast shows what the planner does after a change. Here, the simulated cluster then gets the same
//! change.

use std::sync::Arc;

use crate::simulated::{SimCluster, SimLoad};
use scheduler::{
    Cause, ClusterChange, Config, DurationBasis, Forecast, ForecastDuration, Input, NodeState, PlacementRule,
    PlacementRules, Rate, Refusal, RegionId, RuleGroup, SchedulerName, StoreId, StoreLimit, TargetRole,
};

const REGION_MIB: u64 = 10;

fn unlimited() -> Config {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    Config { default_store_limit, max_store_down_time_ms: 60_000, ..Config::default() }
}

/// Regions with three replicas each, spread evenly over the stores.
fn cluster_of(config: Config, stores: u64, regions: u64) -> SimCluster {
    let mut cluster = SimCluster::new(config, 7, stores);
    let placement = |n: u64| (0..3).map(|nth| (n + nth) % stores + 1).collect();
    cluster.add_regions(&(0..regions).map(|n| (placement(n), REGION_MIB)).collect::<Vec<_>>());
    cluster.run(10_000);
    assert_eq!(cluster.moved_bytes, 0);
    cluster
}

fn forecast(cluster: &SimCluster, change: &ClusterChange) -> Forecast {
    let forecast = cluster.planner.forecast_input(cluster.now).forecast(change, || true).unwrap();
    assert!(forecast.is_complete);
    forecast
}

/// The replicas of each store in the end.
fn replicas(forecast: &Forecast) -> Vec<(u64, u64)> {
    forecast.stores.iter().map(|store| (store.store.0, store.after.replicas)).collect()
}

#[test]
fn a_drain_moves_what_its_forecast_says() {
    let mut cluster = cluster_of(unlimited(), 4, 60);
    let drain = ClusterChange { drained: vec![StoreId(4)], ..ClusterChange::default() };
    let forecast = forecast(&cluster, &drain);
    assert_eq!((forecast.moves, forecast.unplaced, forecast.duration), (45, 0, None));
    assert_eq!(replicas(&forecast), [(1, 60), (2, 60), (3, 60), (4, 0)]);
    assert_eq!(forecast.stores[3].before.replicas, 45);
    assert_eq!(cluster.planner.operators().count(), 0, "the planner itself has not changed");

    cluster.set_state(4, NodeState::Removing);
    cluster.run_until(600_000, "store 4 is a tombstone", |c| c.tombstones.contains(&StoreId(4)));
    cluster.run(10_000);
    assert_eq!(cluster.moved_bytes, forecast.moved_bytes);
}

#[test]
fn a_shadow_forecasts_a_drain_with_its_cause_but_neither_moves_nor_removes_anything() {
    let mut cluster = cluster_of(unlimited(), 4, 60);
    cluster.planner.become_shadow();
    cluster.add_store(5);
    cluster.set_state(4, NodeState::Removing);
    cluster.set_state(5, NodeState::Removing);
    cluster.run(120_000);
    assert_eq!(
        (cluster.moved_bytes, cluster.planner.operators().count(), cluster.tombstones.len()),
        (0, 0, 0)
    );

    let forecast = forecast(&cluster, &ClusterChange::default());
    let drain = forecast.causes[&Cause::ReplaceOfflinePeer];
    assert_eq!((drain.operators, drain.moves, drain.removed, forecast.moves), (45, 45, 0, 45));
}

#[test]
fn a_store_that_joins_gets_what_the_forecast_says() {
    let mut cluster = cluster_of(unlimited(), 3, 60);
    let join = ClusterChange { joined: vec![Vec::new()], ..ClusterChange::default() };
    let forecast = forecast(&cluster, &join);
    let joined = forecast.stores.last().unwrap();
    assert_eq!(
        (joined.store, joined.before.replicas, joined.after.replicas),
        (StoreId(4), 0, forecast.moves)
    );
    // A store that lacks one Region is close enough to its share.
    assert!((44..=45).contains(&forecast.moves), "{forecast:?}");

    cluster.add_store(4);
    cluster.run_until(600_000, "even sizes", SimCluster::sizes_even);
    cluster.run(30_000);
    assert!(cluster.moved_bytes.abs_diff(forecast.moved_bytes) <= REGION_MIB << 20, "{forecast:?}");
}

#[test]
fn a_change_that_takes_several_plans_ends_close_to_the_targets() {
    // The new store gets 2,090 replicas. A plan has at most 512 moves, so 42 are left after the fourth.
    let cluster = cluster_of(unlimited(), 3, 2_787);
    let join = ClusterChange { joined: vec![Vec::new()], ..ClusterChange::default() };
    let replicas = forecast(&cluster, &join).stores.last().unwrap().after.replicas;
    assert!((2_070..=2_111).contains(&replicas), "{replicas} replicas");
}

/// The forecast makes one plan with all moves, and the live planner several small ones.
#[test]
fn a_large_join_ends_as_its_forecast_says() {
    const STORES: u64 = 20;
    let mut cluster = SimCluster::new(unlimited(), 7, STORES);
    let stores =
        |n: u64| [n, n + 1 + n / STORES % 9, n + 10 + n / STORES % 7].map(|at| at % STORES + 1).to_vec();
    cluster.add_regions(&(0..6_000).map(|n| (stores(n), 64 + n * 31 % 65)).collect::<Vec<_>>());
    cluster.run(10_000);
    let join = ClusterChange { joined: vec![Vec::new(); 2], ..ClusterChange::default() };
    let forecast = forecast(&cluster, &join);
    assert!(forecast.moves > 2 * 512, "{forecast:?}");

    (1..=2).for_each(|nth| cluster.add_store(STORES + nth));
    cluster.run(300_000);
    let is_close = |expected: u64, real: u64, percent: u64| expected.abs_diff(real) * 100 <= real * percent;
    assert!(is_close(forecast.moved_bytes, cluster.moved_bytes, 1), "{}: {forecast:?}", cluster.moved_bytes);
    assert!(
        is_close(forecast.leader_transfers, cluster.transfers, 10),
        "{}: {forecast:?}",
        cluster.transfers
    );
    let leaders = cluster.leaders();
    for store in &forecast.stores {
        assert!(is_close(store.after.bytes, cluster.regions.held(store.store).bytes, 1), "{store:?}");
        assert!(store.after.leaders.abs_diff(leaders[&store.store]) <= 1, "{store:?}");
    }
}

#[test]
fn a_join_moves_the_replicas_of_all_rules_unless_the_limit_is_zero() {
    let mut cluster = cluster_of(unlimited(), 4, 60);
    let rule = |id, role, count| PlacementRule::new("pd", id, role, count);
    let rules = vec![rule("default", TargetRole::Voter, 3), rule("learner", TargetRole::Learner, 1)];
    cluster.send(Input::Rules(PlacementRules::new(rules, Vec::new()).unwrap()));
    cluster.run(60_000);
    let join = ClusterChange { joined: vec![Vec::new()], ..ClusterChange::default() };
    assert_eq!(replicas(&forecast(&cluster, &join)), [1, 2, 3, 4, 5].map(|store| (store, 48)));
    let config = Some(Config { region_schedule_limit: 0, ..unlimited() });
    assert_eq!(forecast(&cluster, &ClusterChange { config, ..join }).moves, 0);
}

#[test]
fn a_join_says_when_the_new_store_carries_its_share_of_the_load() {
    let mut cluster = cluster_of(Config::default(), 3, 600);
    for region in 1..=30 {
        cluster.loads.insert(RegionId(region), SimLoad::reads(1 << 20));
    }
    cluster.run(90_000);
    let join = ClusterChange { joined: vec![Vec::new()], ..ClusterChange::default() };
    let joined = forecast(&cluster, &join);
    let level = joined.joined_load.unwrap();
    assert!((90..=110).contains(&level.percent), "{level:?}");
    // A quarter of the reads needs 7 or 8 of the 450 replicas that the store gets.
    let all_ms = joined.duration.unwrap().ms;
    assert!(joined.load_ms.is_some_and(|ms| ms < all_ms / 10), "{:?} of {all_ms} ms", joined.load_ms);

    let mut config = cluster.planner.config().clone();
    config.schedulers.retain(|scheduler| *scheduler != SchedulerName::BalanceHotRegion);
    cluster.send(Input::Config(config));
    assert_eq!(forecast(&cluster, &join).joined_load, None, "nothing moves busy Regions first");
}

#[test]
fn schedulers_that_never_end_are_left_out() {
    let cluster = cluster_of(unlimited(), 4, 60);
    let mut config = unlimited();
    config.schedulers.extend(SchedulerName::ALL);
    let forecast = forecast(&cluster, &ClusterChange { config: Some(config), ..ClusterChange::default() });
    assert_eq!((forecast.moves, forecast.leader_transfers), (0, 0));
}

#[test]
fn lost_replicas_are_replaced_as_the_forecast_says() {
    let mut cluster = cluster_of(unlimited(), 4, 60);
    let loss = ClusterChange { lost: vec![StoreId(4)], ..ClusterChange::default() };
    let forecast = forecast(&cluster, &loss);
    assert_eq!((forecast.moves, forecast.unplaced), (45, 0));
    assert!(forecast.stores.iter().all(|store| store.before.leaders == 15), "{forecast:?}");
    cluster.kill(4);
    cluster.run_until(600_000, "three replicas", SimCluster::all_replicated);
    assert_eq!(cluster.moved_bytes, forecast.moved_bytes);
}

#[test]
fn replicas_without_a_place_come_with_the_reason() {
    let cluster = cluster_of(unlimited(), 3, 60);
    let lose = |stores: &[u64]| {
        let lost = stores.iter().copied().map(StoreId).collect();
        forecast(&cluster, &ClusterChange { lost, ..ClusterChange::default() })
    };
    let one = lose(&[3]);
    assert_eq!((one.moves, one.unplaced, one.named.len()), (0, 60, 20));
    assert_eq!(one.without_majority, 0);
    assert!(matches!(one.named[0].why, Some(Refusal::NoTarget { .. })), "{:?}", one.named[0]);
    let two = lose(&[2, 3]);
    assert_eq!(two.without_majority, 60);
    assert!(matches!(two.named[0].why, Some(Refusal::TooFewHealthy { .. })), "{:?}", two.named[0]);

    let cluster = cluster_of(unlimited(), 4, 60);
    let config = Config { halt_scheduling: true, ..unlimited() };
    let halted =
        ClusterChange { drained: vec![StoreId(4)], config: Some(config), ..ClusterChange::default() };
    let halted = forecast(&cluster, &halted);
    assert_eq!((halted.moves, halted.named[0].why.clone()), (0, Some(Refusal::Halted)));
}

#[test]
fn a_region_is_split_where_a_new_rule_begins() {
    let mut cluster = cluster_of(unlimited(), 4, 1);
    cluster.splits = true;
    let more =
        PlacementRule { start_key: "m".into(), ..PlacementRule::new("table", "more", TargetRole::Voter, 4) };
    let group = RuleGroup { id: "table".to_owned(), index: 1, is_override: true };
    let rules = vec![PlacementRule::new("pd", "default", TargetRole::Voter, 3), more];
    let rules = PlacementRules::new(rules, vec![group]).unwrap();
    let change = ClusterChange { rules: Some(Arc::new(rules.clone())), ..ClusterChange::default() };
    let forecast = forecast(&cluster, &change);
    assert_eq!((forecast.moves, forecast.moved_bytes, forecast.unplaced), (1, (REGION_MIB / 2) << 20, 0));
    assert_eq!(replicas(&forecast), [(1, 2), (2, 2), (3, 2), (4, 1)]);

    cluster.send(Input::Rules(rules));
    cluster.run_until(600_000, "seven replicas", |c| {
        c.regions.values().map(|region| region.report.meta.peers.len()).sum::<usize>() == 7
    });
}

#[test]
fn more_replicas_are_limited_by_the_store_limits() {
    let cluster = cluster_of(Config::default(), 4, 60);
    let config = Config { max_replicas: 4, ..Config::default() };
    let forecast = forecast(&cluster, &ClusterChange { config: Some(config), ..ClusterChange::default() });
    assert_eq!((forecast.moves, forecast.unplaced), (60, 0));
    // Each store gets 15 replicas. They cost a fifth of a large one, and the limit is 15 large ones per
    // minute.
    let duration = ForecastDuration { ms: 12_000, basis: DurationBasis::StoreLimits };
    assert_eq!(forecast.duration, Some(duration));
}

#[test]
fn fewer_replicas_are_counted_as_removed() {
    let cluster = cluster_of(unlimited(), 3, 60);
    let config = Config { max_replicas: 1, ..unlimited() };
    let fewer = forecast(&cluster, &ClusterChange { config: Some(config), ..ClusterChange::default() });
    assert_eq!((fewer.removed, fewer.without_majority), (120, 0));
    let drain =
        ClusterChange { drained: vec![StoreId(3)], joined: vec![Vec::new()], ..ClusterChange::default() };
    assert_eq!(forecast(&cluster, &drain).removed, 0, "each of them is replaced");
}

/// A new leader does not know which moves its predecessor has begun.
#[test]
fn a_drain_loses_no_replica_wherever_a_failover_interrupts_it() {
    for drained_ms in (100..=4_000).step_by(100) {
        let mut cluster = cluster_of(unlimited(), 4, 20);
        cluster.set_state(4, NodeState::Removing);
        cluster.run(drained_ms);
        cluster.fail_over_to_follower(drained_ms);
        for _ in 0..30 {
            let forecast = forecast(&cluster, &ClusterChange::default());
            assert_eq!(forecast.removed, 0, "interrupted after {drained_ms} ms: {:?}", forecast.causes);
            cluster.run(500);
        }
    }
}

#[test]
fn a_wrong_store_is_refused_and_a_planning_can_be_ended() {
    let cluster = cluster_of(unlimited(), 4, 60);
    let input = cluster.planner.forecast_input(cluster.now);
    let drain = |store| ClusterChange { drained: vec![StoreId(store)], ..ClusterChange::default() };
    assert_eq!(input.forecast(&drain(9), || true), Err(Refusal::UnknownStore(StoreId(9))));
    let mut left = 10;
    let ended = input.forecast(&drain(4), || {
        left -= 1;
        left > 0
    });
    let ended = ended.unwrap();
    assert!(!ended.is_complete && ended.moves < 10 && ended.unplaced > 0, "{ended:?}");
}
