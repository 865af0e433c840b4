//! Repairs and drains when the usual stores cannot take a replica or a leader.

use crate::simulated::SimCluster;
use scheduler::{Config, Input, KeyRange, NodeState, Rate, Refusal, RegionId, StoreId};

/// Five stores, of which these have their leaders evicted. Store 5 has the most data, and store 1 is being
/// removed.
fn drain_beside_evictions(evicted: &[u64]) -> SimCluster {
    let evict_leaders = evicted.iter().map(|store| (StoreId(*store), vec![KeyRange::default()])).collect();
    let mut cluster =
        SimCluster::new(Config { evict_leaders, schedulers: [].into(), ..Config::default() }, 7, 5);
    cluster.limit(Rate::UNLIMITED);
    cluster.add_regions(&[(vec![1, 2, 3], 10), (vec![5, 2, 3], 100)]);
    cluster.run(5_000);
    cluster.set_state(1, NodeState::Removing);
    cluster.run(30_000);
    cluster
}

#[test]
fn a_drain_chooses_the_only_store_that_may_lead() {
    let cluster = drain_beside_evictions(&[2, 3, 4]);
    assert!(!cluster.holds_any(1));
    assert_eq!(cluster.region(1).leader.store, StoreId(5));
}

#[test]
fn a_drain_without_a_store_that_may_lead_names_the_evictions() {
    let cluster = drain_beside_evictions(&[2, 3, 4, 5]);
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap().now;
    let last = why.last().unwrap().to_string();
    assert!(last.contains("2 would have to lead it, but their leaders are evicted"), "{last}");
}

/// Stores with disks of 100 GiB, each filled to this percentage by other programs and 10 GiB of Regions.
fn filled(percent: &[u64], regions: &[Vec<u64>]) -> SimCluster {
    let mut cluster = SimCluster::new(Config::default(), 7, percent.len() as u64);
    for (id, percent) in (1..).zip(percent) {
        let store = cluster.store(id);
        (store.capacity_bytes, store.other_bytes) = (100 << 30, (percent - 10) << 30);
    }
    let mut placements: Vec<_> = regions.iter().map(|stores| (stores.clone(), 96)).collect();
    // A store with little data never counts as too full.
    placements.extend([(vec![1, 2, 3], 10 << 10)]);
    if percent.len() > 3 {
        placements.push((vec![4, 5, 6], 10 << 10));
    }
    cluster.add_regions(&placements);
    cluster
}

#[test]
fn a_region_with_one_replica_is_rescued_above_low_space_ratio() {
    let mut cluster = filled(&[82; 3], &[vec![1], vec![2]]);
    cluster.send(Input::Config(Config { halt_scheduling: true, ..Config::default() }));
    cluster.run(1_000);
    let view = cluster.planner.reader().get(b"").unwrap();
    let fit = cluster.planner.why_not_store(cluster.now, &view, StoreId(2)).unwrap().unwrap();
    assert_eq!(fit.refuses, []);
    cluster.send(Input::Config(Config::default()));
    cluster.run_until(60_000, "all Regions have three voters", SimCluster::all_replicated);
}

#[test]
fn a_rescue_leaves_a_reserve_on_the_disk() {
    let mut cluster = filled(&[82, 82, 90], &[vec![1]]);
    cluster.run(60_000);
    assert_eq!(cluster.region(1).meta.peers.len(), 2);
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap().now;
    assert!(why.iter().any(|r| matches!(r, Refusal::DiskReserve { store: StoreId(3), .. })), "{why:?}");
}

#[test]
fn a_rescue_waits_for_the_limit_of_a_store_with_room() {
    let mut cluster = filled(&[82, 82, 82, 82, 82, 50], &vec![vec![1, 2]; 5]);
    cluster.send(Input::Config(Config { schedulers: [].into(), ..Config::default() }));
    cluster.run_until(60_000, "all Regions have three voters", SimCluster::all_replicated);
    assert!((1..=5).all(|region| cluster.region(region).meta.peer_on(StoreId(6)).is_some()));
}

#[test]
fn a_drain_keeps_to_low_space_ratio() {
    let mut cluster = filled(&[82; 6], &[vec![1, 2, 3]]);
    cluster.set_state(1, NodeState::Removing);
    cluster.run(60_000);
    assert_eq!(cluster.moved_bytes, 0);
}

/// Store 4 is slow and empty.
fn beside_a_slow_store(stores: u64) -> SimCluster {
    let mut cluster = SimCluster::new(Config::default(), 7, stores);
    cluster.store(4).slow_score = 100;
    cluster.run(1_000);
    cluster.add_regions(&vec![(vec![1, 2, 3], 96); 12]);
    cluster.run(120_000);
    cluster
}

#[test]
fn a_slow_store_gets_replicas_only_if_a_repair_has_no_other_store() {
    for (stores, is_needed) in [(5, false), (4, true)] {
        let mut cluster = beside_a_slow_store(stores);
        assert!(!cluster.holds_any(4), "the balance leaves it out");
        cluster.set_state(1, NodeState::Removing);
        cluster.run_until(300_000, "store 1 is empty", |c| !c.holds_any(1));
        assert_eq!(cluster.holds_any(4), is_needed);
    }
}
