//! Replicas that their store reports as damaged, or that a user knows to be bad.

use scheduler::{Config, NodeState, OperatorRequest, Refusal, RegionId, StoreId};

use crate::simulated::SimCluster;

/// Store 1 leads 100 Regions on the first three stores, and the leaders stay there.
fn cluster_of(stores: u64) -> SimCluster {
    let config = Config { leader_schedule_limit: 0, region_schedule_limit: 0, ..Config::default() };
    let mut cluster = SimCluster::new(config, 1, stores);
    cluster.add_regions(&vec![(vec![1, 2, 3], 100); 100]);
    cluster.run(2_000);
    cluster
}

fn is_on(cluster: &SimCluster, store: u64, region: u64) -> bool {
    cluster.region(region).meta.peer_on(StoreId(store)).is_some()
}

#[test]
fn a_damaged_replica_is_removed_and_added_again_on_three_stores() {
    for store in [1, 2] {
        let mut cluster = cluster_of(3);
        cluster.damage(store, 7);
        cluster.run_until(10_000, "the replica is removed", |c| !is_on(c, store, 7));
        cluster.run_until(10_000, "the store names no Region", |c| !c.has_damage());
        cluster.run(19_000);
        assert!(!is_on(&cluster, store, 7), "the store needs time to delete the file");
        let why = cluster.planner.explain_store(cluster.now, StoreId(store)).unwrap();
        assert_eq!(why.refuses_peers, [Refusal::StoreDamaged(StoreId(store))]);
        cluster.run_until(10_000, "the replica is back", SimCluster::all_replicated);
        assert_eq!(cluster.moved_bytes, 100 << 20);
    }
}

#[test]
fn no_limit_delays_the_removal_of_damaged_replicas() {
    let mut cluster = cluster_of(4);
    let config = Config { replica_schedule_limit: 0, ..cluster.planner.config().clone() };
    cluster.send(scheduler::Input::Config(config));
    (1..=100).for_each(|region| cluster.damage(2, region));
    cluster.run_until(30_000, "all are removed", |c| !c.holds_any(2));
}

#[test]
fn a_damaged_replica_stays_while_its_vote_is_needed() {
    let mut cluster = cluster_of(3);
    cluster.kill(3);
    cluster.damage(2, 7);
    cluster.run(60_000);
    assert!(is_on(&cluster, 2, 7));
    let why = cluster.planner.explain_region(cluster.now, RegionId(7)).unwrap();
    assert_eq!(why.now, [Refusal::TooFewHealthy { region: RegionId(7), healthy: 1, needed: 2 }]);
    cluster.revive(3);
    cluster.run_until(30_000, "the replica is removed", |c| !is_on(c, 2, 7));
}

#[test]
fn no_replica_is_removed_if_all_are_damaged() {
    let mut cluster = cluster_of(3);
    // PD learns of all three before it acts.
    cluster.send(scheduler::Input::PauseChecker { checker: scheduler::CheckerName::Rule, for_ms: 10_000 });
    (1..=3).for_each(|store| cluster.damage(store, 7));
    cluster.run(60_000);
    assert_eq!((cluster.region(7).meta.peers.len(), cluster.operators_created()), (3, 0));
}

#[test]
fn a_running_operator_makes_way_for_the_removal() {
    let mut cluster = cluster_of(4);
    cluster.bandwidth_mib = Some(1);
    let request = OperatorRequest::TransferPeer { region: RegionId(7), from: StoreId(3), to: StoreId(4) };
    cluster.planner.add_operator(cluster.now, request).unwrap();
    cluster.run(1_000);
    // TiKV also names a new replica that has failed to apply its snapshot.
    cluster.damage(4, 7);
    cluster.run_until(10_000, "the learner is removed", |c| !is_on(c, 4, 7));
}

#[test]
fn a_forced_removal_goes_below_max_replicas_but_keeps_a_majority() {
    let mut cluster = cluster_of(3);
    let remove =
        |region, store| OperatorRequest::ForceRemovePeer { region: RegionId(region), store: StoreId(store) };
    cluster.planner.add_operator(cluster.now, remove(7, 1)).unwrap();
    cluster.run_until(10_000, "the replica is removed", |c| !is_on(c, 1, 7));
    cluster.run_until(30_000, "a new one is added", SimCluster::all_replicated);
    cluster.kill(3);
    let refused = cluster.planner.add_operator(cluster.now, remove(8, 2));
    assert_eq!(refused, Err(Refusal::TooFewHealthy { region: RegionId(8), healthy: 1, needed: 2 }));
}

#[test]
fn a_store_for_special_use_keeps_its_replicas_and_gets_no_more() {
    let mut cluster = SimCluster::new(Config::default(), 1, 5);
    cluster.label(3, &[("specialUse", "hotRegion")]);
    cluster.label(4, &[("specialUse", "reserved")]);
    cluster.add_regions(&vec![(vec![1, 2, 3], 1); 30]);
    cluster.run(60_000);
    cluster.set_state(2, NodeState::Removing);
    cluster.run_until(120_000, "store 2 is drained", |c| !c.holds_any(2));
    cluster.run(60_000);
    assert!(cluster.all_hold(3) && cluster.all_hold(5) && !cluster.holds_any(4));
    assert_eq!(cluster.leaders()[&StoreId(3)], 0);
}
