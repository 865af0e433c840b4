//! Repairs and drains when the usual stores cannot take a replica or a leader.

use crate::simulated::SimCluster;
use scheduler::{Config, KeyRange, NodeState, Rate, RegionId, StoreId};

/// Five stores, of which these have their leaders evicted. Store 5 has the most data, and store 1 is being removed.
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
