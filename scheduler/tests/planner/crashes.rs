//! Stores that restart again and again.

use crate::simulated::SimCluster;
use scheduler::{Config, Input, KeyRange, Refusal, StoreId, StoreStats};

const STORE: StoreId = StoreId(1);

fn cluster() -> SimCluster {
    let mut cluster = SimCluster::new(Config::default(), 7, 3);
    cluster.add_regions(&vec![(vec![1, 2, 3], 96); 30]);
    cluster.run_until(60_000, "the leaders are even", SimCluster::leaders_within_one);
    cluster
}

fn heartbeat(cluster: &mut SimCluster, started_s: u64, is_stopping: bool) {
    let stats = StoreStats { store: STORE, started_s, is_stopping, ..StoreStats::default() };
    cluster.send(Input::StoreHeartbeat(stats));
}

/// Store 1 is away for 25 s. `before_return` runs just before its first heartbeat.
fn restart(cluster: &mut SimCluster, is_announced: bool, before_return: impl Fn(&mut SimCluster)) {
    heartbeat(cluster, 1, is_announced);
    cluster.kill(1);
    cluster.run(25_000);
    before_return(cluster);
    cluster.revive(1);
    heartbeat(cluster, 2, false);
    // The simulated stores report no start time, so the next restart can use the same two.
    cluster.step();
}

fn crash(cluster: &mut SimCluster) {
    restart(cluster, false, |_| {});
}

fn wait_ms(cluster: &SimCluster) -> u64 {
    match cluster.planner.explain_store(cluster.now, STORE).unwrap().refuses_leaders[..] {
        [Refusal::KeepsCrashing { wait_ms, .. }] => wait_ms,
        _ => 0,
    }
}

fn evict(cluster: &mut SimCluster, stores: &[u64]) {
    let evict_leaders = stores.iter().map(|store| (StoreId(*store), vec![KeyRange::default()])).collect();
    let mut config = Config { evict_leaders, ..Config::default() };
    config.schedulers.insert(scheduler::SchedulerName::EvictLeader);
    cluster.send(Input::Config(config));
}

#[test]
fn a_store_gets_its_leaders_back_later_with_each_crash() {
    let mut cluster = cluster();
    for minutes in [0, 1, 2, 4, 8, 16, 16] {
        crash(&mut cluster);
        assert_eq!(wait_ms(&cluster), minutes * 60_000);
        cluster.run((minutes * 60_000).saturating_sub(1_000));
        assert_eq!(cluster.leaders()[&STORE], 0);
        cluster.run_until(30_000, "the store has its share", SimCluster::leaders_within_one);
    }
    cluster.run(600_000);
    crash(&mut cluster);
    assert_eq!(wait_ms(&cluster), 0, "earlier crashes are forgotten");
}

#[test]
fn planned_restarts_do_not_count() {
    let mut cluster = cluster();
    crash(&mut cluster);
    evict(&mut cluster, &[1]);
    restart(&mut cluster, false, |c| evict(c, &[]));
    assert_eq!(wait_ms(&cluster), 0, "after an eviction");
    cluster.planner.handle_holds(cluster.now, &[(STORE, cluster.now.after_ms(20_000))].into());
    crash(&mut cluster);
    assert_eq!(wait_ms(&cluster), 0, "after a hold");
    restart(&mut cluster, true, |_| {});
    assert_eq!(wait_ms(&cluster), 0, "after an announced stop");
    crash(&mut cluster);
    assert_eq!(wait_ms(&cluster), 60_000);
}

#[test]
fn a_store_that_keeps_crashing_takes_leaders_that_have_nowhere_else_to_go() {
    let mut cluster = cluster();
    (0..3).for_each(|_| crash(&mut cluster));
    evict(&mut cluster, &[2, 3]);
    cluster.run_until(60_000, "store 1 leads all Regions", |c| c.leaders()[&STORE] == 30);
    assert_eq!(wait_ms(&cluster), 120_000);
}
