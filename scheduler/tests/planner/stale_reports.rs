//! Numbers in heartbeats that TiKV reports although they are no longer true.

use scheduler::{
    Config, DownPeer, Input, NodeState, OperatorRequest, Peer, PeerId, PlacementRule, PlacementRules,
    RegionId, StoreId, TargetRole,
};

use crate::simulated::SimCluster;

const DOWN_MS: u64 = 60_000;

fn cluster_of(stores: u64) -> SimCluster {
    let config = Config { max_store_down_time_ms: DOWN_MS, region_schedule_limit: 0, ..Config::default() };
    let mut cluster = SimCluster::new(config, 1, stores);
    cluster.add_regions(&[(vec![1, 2, 3], 10)]);
    cluster.run(2_000);
    cluster
}

/// For this time, the only heartbeats of the Region say that the peer on the store has been down for hours.
fn miss(cluster: &mut SimCluster, store: u64, ms: u64) {
    let Some(peer) = cluster.region(1).meta.peer_on(StoreId(store)).map(|peer| peer.id) else { return };
    for _ in 0..ms / 1_000 {
        let mut report = cluster.region(1).clone();
        report.down.extend(report.meta.peer(peer).map(|_| DownPeer { peer, seconds: 7_200 }));
        cluster.regions.get_mut(&RegionId(1)).unwrap().heartbeat_at = cluster.now.after_ms(2_000);
        cluster.send(Input::RegionHeartbeat(report));
        cluster.run(1_000);
    }
}

#[test]
fn a_healthy_replica_is_not_replaced_after_a_leader_transfer() {
    let mut cluster = cluster_of(4);
    cluster.reports_stale_down_times = true;
    let request = OperatorRequest::TransferLeader { region: RegionId(1), to: StoreId(2) };
    cluster.planner.add_operator(cluster.now, request).unwrap();
    cluster.run(2 * DOWN_MS);
    assert_eq!((cluster.transfers, cluster.operators_created()), (1, 1));
}

#[test]
fn a_replica_on_a_live_store_is_replaced_once_pd_has_seen_it_down_for_long() {
    let mut cluster = cluster_of(4);
    miss(&mut cluster, 3, DOWN_MS - 2_000);
    // One report without the peer restarts the count.
    cluster.run(3_000);
    miss(&mut cluster, 3, DOWN_MS - 2_000);
    assert_eq!(cluster.operators_created(), 0);
    miss(&mut cluster, 3, 10_000);
    assert!(cluster.holds_any(4) && !cluster.holds_any(3));
}

#[test]
fn a_replica_on_a_killed_store_is_not_replaced_early() {
    let mut cluster = cluster_of(4);
    cluster.kill(3);
    miss(&mut cluster, 3, DOWN_MS - 10_000);
    assert_eq!(cluster.operators_created(), 0);
    cluster.run_until(30_000, "it is replaced", |c| !c.holds_any(3));
}

/// An unsafe recovery can leave such a learner on a TiFlash.
#[test]
fn a_lost_learner_is_created_again_on_the_only_store_for_it() {
    let mut cluster = cluster_of(4);
    let lost = Peer::learner(PeerId(99), StoreId(4));
    let rules = vec![
        PlacementRule::new("pd", "default", TargetRole::Voter, 3),
        PlacementRule::new("tiflash", "table", TargetRole::Learner, 1),
    ];
    let report = &mut cluster.regions.get_mut(&RegionId(1)).unwrap().report;
    report.meta.peers.push(lost);
    report.meta.epoch.conf_ver += 1;
    cluster.send(Input::Rules(PlacementRules::new(rules, Vec::new()).unwrap()));
    miss(&mut cluster, 4, DOWN_MS + 10_000);
    let learner = cluster.region(1).meta.peer_on(StoreId(4));
    assert!(learner.is_some_and(|peer| peer.id != lost.id), "{:?}", cluster.region(1));
}

#[test]
fn a_drained_store_that_counts_a_removed_replica_becomes_a_tombstone() {
    let mut cluster = cluster_of(4);
    cluster.store(3).stale_replicas = 1;
    cluster.set_state(3, NodeState::Removing);
    cluster.run(60_000);
    assert!(
        !cluster.holds_any(3) && cluster.tombstones.is_empty(),
        "a new planner may have outdated Regions"
    );
    assert_eq!(
        cluster.planner.survey_input(cluster.now).drains[0].unconfirmed,
        Some(scheduler::Unconfirmed::Counts(1))
    );
    cluster.run_until(40_000, "a tombstone", |c| c.tombstones.contains(&StoreId(3)));
}
