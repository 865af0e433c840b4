//! Store limit v2, which paces moves by the snapshot times that stores report.

use crate::simulated::SimCluster;
use scheduler::{ClusterChange, Config, NodeState, Refusal, RegionId, SnapshotTime, StoreId};

const QUICK: SnapshotTime = SnapshotTime { work_s: 1, total_s: 3 };
const QUEUED: SnapshotTime = SnapshotTime { work_s: 8, total_s: 30 };

/// Store 1 has to send a snapshot for each Region, and none of them ever finishes.
fn repairing(paces_by_snapshots: bool, reports: &[&[SnapshotTime]]) -> SimCluster {
    let mut cluster = SimCluster::new(Config { paces_by_snapshots, ..Config::default() }, 7, 12);
    cluster.deaf = true;
    for times in reports {
        cluster.planner.handle_snapshot_times(cluster.now, StoreId(1), times);
    }
    cluster.add_regions(&vec![(vec![1, 2], 96); 40]);
    cluster.run(2_000);
    cluster
}

#[test]
fn a_store_sends_more_snapshots_while_it_keeps_up_and_fewer_when_it_does_not() {
    let sending = |reports: &[&[SnapshotTime]]| repairing(true, reports).planner.operators().count();
    let (quick, queued): (&[_], &[_]) = (&[QUICK; 20], &[QUEUED; 2]);
    assert_eq!(sending(&[]), 2);
    assert_eq!(sending(&[quick; 4]), 6);
    assert_eq!(sending(&[quick; 50]), 16);
    assert_eq!(sending(&[quick, quick, quick, quick, queued]), 3);
    assert_eq!(sending(&[queued; 5]), 1);
    assert_eq!(sending(&[&[QUICK][..]; 5]), 2, "light use proves nothing");
    assert_eq!(sending(&[&[SnapshotTime { work_s: 0, total_s: u64::MAX }; 2]]), 1);
}

#[test]
fn version_1_ignores_snapshot_times() {
    assert_eq!(repairing(false, &[&[QUEUED]]).planner.operators().count(), 4);
}

#[test]
fn a_region_that_waits_names_the_present_limit_of_its_sender() {
    let cluster = repairing(true, &[&[QUEUED]]);
    let why = cluster.planner.explain_region(cluster.now, RegionId(40)).unwrap().now;
    assert!(matches!(why[..], [Refusal::MovesInFlight { store: StoreId(1), limit: 1, .. }]), "{why:?}");
}

#[test]
fn version_2_ignores_the_fixed_limits_in_drains_and_in_their_forecasts() {
    let mut cluster = SimCluster::new(Config { paces_by_snapshots: true, ..Config::default() }, 7, 4);
    let placement = |n: u64| (0..3).map(|nth| (n + nth) % 4 + 1).collect();
    cluster.add_regions(&(0..120).map(|n| (placement(n), 96)).collect::<Vec<_>>());
    cluster.run(5_000);
    let change = ClusterChange { drained: vec![StoreId(1)], ..ClusterChange::default() };
    let forecast = cluster.planner.forecast_input(cluster.now).forecast(&change, || true).unwrap();
    assert_eq!((forecast.moves, forecast.duration), (90, None));
    cluster.set_state(1, NodeState::Removing);
    cluster.run_until(60_000, "the drain is over in half the time of version 1", |c| !c.holds_any(1));
}
