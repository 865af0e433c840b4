//! Stores that ignore leader transfers, and stores that cannot carry them out.

use scheduler::{
    Action, Config, Effect, Input, KeyRange, NodeState, OperatorChange, Refusal, SchedulerName, Step, StoreId,
};

use crate::simulated::SimCluster;

/// Store 1 leads 60 large Regions on the first three stores. The schedulers have not run yet.
fn cluster_of(stores: u64) -> SimCluster {
    let mut cluster = SimCluster::new(Config::default(), 1, stores);
    cluster.add_regions(&vec![(vec![1, 2, 3], 256); 60]);
    cluster
}

fn evict(cluster: &mut SimCluster, store: u64) {
    let mut config = cluster.planner.config().clone();
    config.schedulers.insert(SchedulerName::EvictLeader);
    config.evict_leaders.insert(StoreId(store), vec![KeyRange::default()]);
    cluster.send(Input::Config(config));
}

fn led_by(cluster: &SimCluster, store: u64) -> u64 {
    cluster.leaders().get(&StoreId(store)).copied().unwrap_or_default()
}

/// The stores that each command for a transfer offers.
fn offered(cluster: &SimCluster) -> Vec<Vec<u64>> {
    let stores = |effect: &Effect| match effect {
        Effect::Command(command) => match &command.action {
            Action::TransferLeader { any_of, .. } => Some(any_of.iter().map(|peer| peer.store.0).collect()),
            _ => None,
        },
        _ => None,
    };
    cluster.effects.iter().filter_map(stores).collect()
}

#[test]
fn an_eviction_offers_all_followers_and_ends_when_one_of_them_leads() {
    let mut cluster = cluster_of(3);
    evict(&mut cluster, 1);
    cluster.run_until(10_000, "store 1 leads nothing", |c| led_by(c, 1) == 0);
    cluster.run(200);
    assert_eq!(offered(&cluster).iter().filter(|stores| stores.len() == 2).count(), 60);
    assert!(!cluster.operator_log().any(|event| matches!(event.what, OperatorChange::Ended(_))));
}

#[test]
fn an_eviction_finishes_beside_a_store_that_refuses_leaders() {
    let mut cluster = cluster_of(3);
    cluster.store(3).refuses_leaders = true;
    evict(&mut cluster, 1);
    cluster.run_until(60_000, "store 1 leads nothing", |c| led_by(c, 1) == 0);
}

#[test]
fn an_almost_full_store_gets_leaders_only_if_no_other_can() {
    let mut cluster = cluster_of(3);
    cluster.set_full(3, true);
    evict(&mut cluster, 1);
    cluster.run_until(10_000, "store 2 leads all", |c| led_by(c, 2) == 60);
    assert!(offered(&cluster).iter().all(|stores| stores == &[2]));
    let why = cluster.planner.explain_store(cluster.now, StoreId(3)).unwrap();
    assert_eq!(why.refuses_leaders, [Refusal::AlmostFull(StoreId(3))]);
    // TiKV accepts a leadership from a store that is as full.
    cluster.set_full(2, true);
    evict(&mut cluster, 2);
    cluster.run_until(20_000, "store 3 leads all", |c| led_by(c, 3) == 60);
}

#[test]
fn an_eviction_prefers_a_store_that_has_refused_once_to_a_full_one() {
    let mut cluster = cluster_of(3);
    cluster.set_full(3, true);
    evict(&mut cluster, 1);
    cluster.run_until(10_000, "store 2 leads some", |c| led_by(c, 2) > 10);
    cluster.store(2).refuses_leaders = true;
    cluster.run(9_000);
    cluster.store(2).refuses_leaders = false;
    cluster.run_until(20_000, "store 2 leads all", |c| led_by(c, 2) == 60);
}

#[test]
fn the_balance_and_a_drain_go_around_a_store_that_refuses_leaders() {
    let mut cluster = cluster_of(3);
    cluster.store(3).refuses_leaders = true;
    cluster.run_until(40_000, "store 2 has half of the leaders", |c| led_by(c, 2) == 30);
    let why = cluster.planner.explain_store(cluster.now, StoreId(3)).unwrap();
    assert!(matches!(why.refuses_leaders[..], [Refusal::IgnoredTransfer { .. }]), "{why:?}");
    cluster.limit(scheduler::Rate::UNLIMITED);
    cluster.add_store(4);
    cluster.set_state(1, NodeState::Removing);
    cluster.run_until(120_000, "store 1 is drained", |c| !c.holds_any(1));
    cluster.store(3).refuses_leaders = false;
    cluster.run_until(120_000, "store 3 gets its share", SimCluster::leaders_within_one);
}

/// The simulator of tikv/pd ignores a joint change that demotes the leader.
#[test]
fn the_balance_moves_a_leadership_to_a_voter_that_stays() {
    let mut cluster = SimCluster::new(Config { leader_schedule_limit: 0, ..Config::default() }, 1, 4);
    cluster.add_regions(&vec![(vec![1, 2, 3], 10); 40]);
    cluster.run_until(300_000, "sizes are even", SimCluster::sizes_even);
    let created = cluster.operator_log().filter_map(|event| match &event.what {
        OperatorChange::Created(view) => Some(&view.steps),
        _ => None,
    });
    let places =
        created.filter_map(|steps| steps.iter().position(|s| matches!(s, Step::TransferLeader { .. })));
    let places: Vec<usize> = places.collect();
    assert!(!places.is_empty() && places.iter().all(|place| *place == 0), "{places:?}");
}

#[test]
fn the_other_stores_hear_of_a_hanging_store_every_ten_minutes() {
    let mut cluster = cluster_of(3);
    let told =
        |cluster: &mut SimCluster, store| cluster.planner.take_hanging_stores(cluster.now, StoreId(store));
    cluster.store(1).slow_score = 79;
    cluster.run(6_000);
    assert_eq!(told(&mut cluster, 2), []);
    cluster.store(1).slow_score = 80;
    cluster.run(6_000);
    assert_eq!([1, 2, 2, 3].map(|store| told(&mut cluster, store).len()), [0, 1, 0, 1]);
    cluster.run(600_000);
    assert_eq!(told(&mut cluster, 2), [StoreId(1)]);
    cluster.store(1).slow_score = 1;
    cluster.run(6_000);
    assert_eq!(told(&mut cluster, 3), []);
}
