//! Lost replicas are replaced before anything else moves, and other work uses what is left.

use scheduler::{
    Config, Input, NodeState, PlacementRule, PlacementRules, Rate, StoreId, StoreLimit, TargetRole,
};

use crate::simulated::SimCluster;

const DOWN_MS: u64 = 60_000;

fn cluster_of(stores: u64, config: Config) -> SimCluster {
    let mut config = Config { max_store_down_time_ms: DOWN_MS, ..config };
    config.schedulers.clear();
    SimCluster::new(config, 1, stores)
}

fn held_by(cluster: &mut SimCluster, store: u64) -> u64 {
    cluster.regions.held(StoreId(store)).replicas
}

/// Only store 5 can take the replicas of stores 1 and 2, and a small one needs a fifth of its limit.
#[test]
fn a_drain_of_small_regions_does_not_use_up_the_limit_that_a_lost_replica_needs() {
    let mut cluster = cluster_of(5, Config::default());
    cluster.add_regions(&[vec![(vec![3, 4, 1], 10); 400], vec![(vec![3, 4, 2], 256); 15]].concat());
    cluster.run(10_000);
    cluster.set_state(1, NodeState::Removing);
    cluster.kill(2);
    cluster.run(DOWN_MS);
    cluster.run_until(70_000, "15 repairs within the limit of 15 per minute", |c| !c.holds_any(2));
    assert!(held_by(&mut cluster, 1) > 300);
    cluster.run_until(300_000, "the drain has ended", |c| !c.holds_any(1));
}

#[test]
fn a_lost_replica_goes_before_those_that_a_new_setting_asks_for() {
    let mut cluster = cluster_of(7, Config::default());
    cluster.add_regions(&[vec![(vec![1, 2, 3], 256); 200], vec![(vec![1, 2, 4], 256); 20]].concat());
    cluster.run(10_000);
    cluster.kill(4);
    cluster.run(DOWN_MS);
    let config = Config { max_replicas: 5, ..cluster.planner.config().clone() };
    cluster.send(Input::Config(config));
    cluster.run_until(40_000, "20 repairs on four stores", |c| !c.holds_any(4));
}

/// The only other store of zone a may get next to nothing.
#[test]
fn repairs_that_have_to_wait_delay_no_drain_elsewhere() {
    let slow = StoreLimit { add_peer: Rate::per_minute(0.1), ..Config::default().default_store_limit };
    let (location_labels, store_limits) = (vec!["zone".to_owned()], [(StoreId(2), slow)].into());
    let mut cluster =
        cluster_of(6, Config { location_labels, isolation_levels: 1, store_limits, ..Config::default() });
    for (store, zone) in (1..).zip(["a", "a", "b", "b", "c", "b"]) {
        cluster.label(store, &[("zone", zone)]);
    }
    cluster.add_regions(&[vec![(vec![5, 3, 1], 256); 1_000], vec![(vec![5, 4, 2], 256); 30]].concat());
    cluster.run(10_000);
    cluster.kill(1);
    cluster.run(DOWN_MS + 10_000);
    cluster.set_state(4, NodeState::Removing);
    cluster.run_until(70_000, "30 moves to two stores", |c| !c.holds_any(4));
    assert!(held_by(&mut cluster, 1) > 990);
}

/// With a written rule, a Region that has found no store waits apart from the others.
#[test]
fn a_lost_replica_goes_before_a_drain_as_soon_as_it_has_a_store() {
    let mut cluster = cluster_of(
        7,
        Config { replica_schedule_limit: 1, location_labels: vec!["zone".to_owned()], ..Config::default() },
    );
    for (store, zone) in (1..).zip(["a", "b", "b", "b", "c", "c", "c"]) {
        cluster.label(store, &[("zone", zone)]);
    }
    let rule = PlacementRule {
        location_labels: vec!["zone".to_owned()],
        isolation_level: "zone".to_owned(),
        ..PlacementRule::new("pd", "default", TargetRole::Voter, 3)
    };
    cluster.send(Input::Rules(PlacementRules::new(vec![rule], Vec::new()).unwrap()));
    cluster.add_store(8);
    cluster.label(8, &[("zone", "a")]);
    cluster.set_full(8, true);
    cluster.add_regions(&[vec![(vec![5, 8, 2], 1); 1_000], vec![(vec![5, 3, 1], 1); 6]].concat());
    cluster.kill(1);
    cluster.run(DOWN_MS + 10_000);
    cluster.set_state(2, NodeState::Removing);
    cluster.run(5_000);
    assert_eq!(held_by(&mut cluster, 1), 6);
    cluster.set_full(8, false);
    cluster.run_until(30_000, "six repairs", |c| !c.holds_any(1));
    assert!(held_by(&mut cluster, 2) > 500);
}
