//! A drain ends without help, whatever other problems the Regions on its store have.

use std::collections::BTreeMap;

use crate::simulated::SimCluster;
use scheduler::{
    Config, Input, KeyRange, NodeState, Peer, PeerId, PeerRole, Rate, RegionId, SchedulerName, StoreId,
    StoreLimit, Time,
};

/// How long a new planner waits for learners that the previous one may have added, in ms.
const BROUGHT_BEFORE_MS: u64 = 600_000;

/// A cluster whose planner no longer waits for learners of an earlier one.
fn settled(config: Config, stores: u64) -> SimCluster {
    let mut cluster = SimCluster::new(config, 1, stores);
    cluster.run(BROUGHT_BEFORE_MS);
    cluster
}

/// Store 2 of `stores` is being removed. Region 1 has voters on `voters`.
fn draining(stores: u64, voters: &[u64]) -> SimCluster {
    let mut cluster = settled(Config::default(), stores);
    cluster.set_state(2, NodeState::Removing);
    cluster.add_regions(&[(voters.to_vec(), 10)]);
    cluster
}

/// The Region's peer on this store never catches up, although the store is connected and can take other
/// replicas.
fn leave_behind(cluster: &mut SimCluster, store: u64) {
    let region = cluster.regions.get_mut(&RegionId(1)).unwrap();
    let peer = region.report.meta.peer_on(StoreId(store)).unwrap().id;
    region.catching_up.insert(peer, Time(u64::MAX));
}

fn add_learner(cluster: &mut SimCluster, store: u64) {
    let peers = &mut cluster.regions.get_mut(&RegionId(1)).unwrap().report.meta.peers;
    peers.push(Peer::learner(PeerId(77), StoreId(store)));
}

fn ends(mut cluster: SimCluster) {
    cluster.run_until(60_000, "store 2 is a tombstone", |c| c.tombstones.contains(&StoreId(2)));
    cluster.run_until(60_000, "three voters", SimCluster::all_replicated);
}

/// Store 1 is removed. Store 2 leads all its 120 Regions, and store 3 follows. Six empty stores receive the
/// replicas, and each snapshot takes 4 s. Returns the seconds until store 1 is empty.
fn seconds_of_drain_with_one_leader(config: Config) -> u64 {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    let mut config = Config { default_store_limit, ..config };
    config.schedulers.retain(|scheduler| *scheduler != SchedulerName::BalanceRegion);
    let mut cluster = SimCluster::new(config, 1, 9);
    cluster.bandwidth_mib = Some(24);
    cluster.set_state(1, NodeState::Removing);
    cluster.add_regions(&vec![(vec![2, 1, 3], 96); 120]);
    let began = cluster.now;
    cluster.run_until(600_000, "store 1 is empty", |c| !c.holds_any(1));
    cluster.now.ms_since(began) / 1_000
}

#[test]
fn an_idle_follower_and_the_leaving_store_each_send_a_third_of_the_snapshots_of_a_drain() {
    let seconds = seconds_of_drain_with_one_leader(Config::default());
    assert!((160..=168).contains(&seconds), "{seconds} s");
}

#[test]
fn no_leader_moves_for_a_snapshot_that_takes_less_than_a_second() {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    let mut config = Config { default_store_limit, ..Config::default() };
    config.schedulers.retain(|scheduler| *scheduler != SchedulerName::BalanceRegion);
    let mut cluster = SimCluster::new(config, 1, 9);
    cluster.bandwidth_mib = Some(1_000);
    cluster.set_state(1, NodeState::Removing);
    cluster.add_regions(&vec![(vec![2, 1, 3], 96); 40]);
    cluster.run_until(600_000, "store 1 is empty", |cluster| {
        let mut leaders = cluster.regions.values().map(|region| region.report.leader.store);
        assert!(leaders.all(|leader| leader != StoreId(1)));
        !cluster.holds_any(1)
    });
}

#[test]
fn a_store_that_is_evicted_during_a_snapshot_does_not_get_the_leader_afterwards() {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    let config = Config { default_store_limit, ..Config::default() };
    let mut cluster = SimCluster::new(config.clone(), 1, 9);
    cluster.bandwidth_mib = Some(24);
    cluster.set_state(1, NodeState::Removing);
    cluster.add_regions(&vec![(vec![1, 2, 3], 96); 40]);
    cluster.run(3_000);
    let is_sent_by_1 =
        |region: &&scheduler::RegionReport| region.leader.store == StoreId(1) && region.meta.peers.len() == 4;
    let sent: Vec<u64> = cluster
        .regions
        .values()
        .map(|region| &region.report)
        .filter(is_sent_by_1)
        .map(|region| region.meta.id.0)
        .collect();
    assert!(!sent.is_empty(), "the leaving store sends snapshots");
    let evict_leaders = [2, 3].map(|store| (StoreId(store), vec![KeyRange::default()])).into();
    cluster.send(Input::Config(Config { evict_leaders, ..config }));
    cluster.run_until(600_000, "store 1 has given these Regions away", |cluster| {
        let leaders: Vec<u64> = sent.iter().map(|id| cluster.region(*id).leader.store.0).collect();
        assert!(!leaders.contains(&2) && !leaders.contains(&3), "{leaders:?}");
        !leaders.contains(&1)
    });
}

#[test]
fn no_leader_moves_for_a_snapshot_while_leaders_are_not_balanced() {
    let seconds = seconds_of_drain_with_one_leader(Config { leader_schedule_limit: 0, ..Config::default() });
    assert!(seconds >= 480, "{seconds} s");
}

#[test]
fn a_surplus_voter_that_stays_behind_does_not_hold_up_a_drain() {
    for stores in [4, 5] {
        let mut cluster = draining(stores, &[1, 2, 3, 4]);
        leave_behind(&mut cluster, 4);
        ends(cluster);
    }
}

#[test]
fn a_leftover_learner_that_stays_behind_does_not_hold_up_a_drain() {
    for voters in [&[1, 2, 3][..], &[1, 2]] {
        let mut cluster = draining(4, voters);
        add_learner(&mut cluster, 4);
        leave_behind(&mut cluster, 4);
        ends(cluster);
    }
}

/// The planner does not wait forever for this learner, because other stores are available.
#[test]
fn a_leftover_learner_that_stays_behind_does_not_hold_up_a_repair() {
    let mut cluster = settled(Config::default(), 4);
    cluster.add_regions(&[(vec![1, 2], 10)]);
    add_learner(&mut cluster, 4);
    leave_behind(&mut cluster, 4);
    cluster.run_until(60_000, "three voters", SimCluster::all_replicated);
}

/// A surplus peer that may not be removed stays, and blocks no other repair.
#[test]
fn a_surplus_peer_that_must_stay_does_not_block_a_drain() {
    let config = Config { enable_remove_extra_replica: false, ..Config::default() };
    for voters in [&[1, 2, 3][..], &[1, 2, 3, 4]] {
        let mut cluster = settled(config.clone(), 5);
        cluster.add_regions(&[(voters.to_vec(), 10)]);
        if voters.len() == 3 {
            add_learner(&mut cluster, 4);
        }
        leave_behind(&mut cluster, 4);
        cluster.set_state(2, NodeState::Removing);
        cluster.run_until(60_000, "store 2 is a tombstone", |c| c.tombstones.contains(&StoreId(2)));
        assert!(cluster.region(1).meta.peer_on(StoreId(4)).is_some());
    }
}

#[test]
fn a_repair_that_is_switched_off_holds_up_no_drain() {
    let config = Config {
        enable_remove_down_replica: false,
        max_store_down_time_ms: 60_000,
        max_replicas: 5,
        ..Config::default()
    };
    let mut cluster = settled(config, 7);
    cluster.add_regions(&[(vec![1, 2, 3, 4, 5], 10)]);
    cluster.run(2_000);
    cluster.kill(3);
    cluster.run(70_000);
    cluster.set_state(2, NodeState::Removing);
    cluster.run_until(60_000, "store 2 is a tombstone", |c| c.tombstones.contains(&StoreId(2)));
    assert!(cluster.region(1).meta.peer_on(StoreId(3)).is_some());
}

/// One of the two settings is enough: the one for surplus replicas, or the one for replicas that are down.
#[test]
fn a_voter_too_many_that_is_down_goes_for_either_reason() {
    for (extra, down) in [(true, false), (false, true), (false, false)] {
        let config = Config {
            enable_remove_extra_replica: extra,
            enable_remove_down_replica: down,
            max_store_down_time_ms: 60_000,
            ..Config::default()
        };
        let mut cluster = settled(config, 4);
        cluster.kill(4);
        cluster.run(70_000);
        cluster.add_regions(&[(vec![1, 2, 3, 4], 10)]);
        cluster.run(60_000);
        assert_eq!(cluster.region(1).meta.peer_on(StoreId(4)).is_none(), extra || down);
    }
}

/// Learners that never catch up and may not be removed do not fill one store after another.
#[test]
fn learners_that_may_not_go_do_not_pile_up() {
    let config = Config { enable_remove_extra_replica: false, ..Config::default() };
    let mut cluster = settled(config, 7);
    cluster.add_regions(&[(vec![1, 2], 10)]);
    let end = cluster.now.after_ms(6 * BROUGHT_BEFORE_MS);
    while cluster.now < end {
        cluster.run(100);
        for store in 3..=7 {
            if cluster.region(1).meta.peer_on(StoreId(store)).is_some() {
                leave_behind(&mut cluster, store);
            }
        }
    }
    assert!(cluster.region(1).meta.peers.len() <= 4, "{:?}", cluster.region(1).meta.peers);
}

/// A new planner does not know which planner added the learner, and still sends no second snapshot.
#[test]
fn a_learner_on_its_way_outlives_the_planner_that_brought_it() {
    let mut cluster = SimCluster::new(Config::default(), 1, 4);
    cluster.add_regions(&[(vec![1, 2], 100_000)]);
    let learner =
        |c: &SimCluster| c.region(1).meta.peers.iter().find(|p| p.role == PeerRole::Learner).map(|p| p.id);
    cluster.run_until(5_000, "a learner comes", |c| learner(c).is_some());
    let brought = learner(&cluster).unwrap();
    assert!(!cluster.regions[&RegionId(1)].catching_up.is_empty());
    cluster.fail_over(2);
    cluster.run_until(600_000, "three voters", SimCluster::all_replicated);
    assert!(cluster.region(1).meta.peer(brought).is_some(), "another one came");
}

/// The MiB per second that each store can send, and also receive.
const BANDWIDTH_MIB: u64 = 24;

/// The stores of each Region, the leader's first, and its size in MiB.
type Layout = Vec<(Vec<u64>, u64)>;

/// Each Region is on three neighbouring stores. So only five stores hold the Regions of store 1.
fn ring(stores: u64, regions: u64) -> Layout {
    (0..regions).map(|nth| ((0..3).map(|replica| (nth + replica) % stores + 1).collect(), 96)).collect()
}

/// Each Region is on three random stores, and has 48 to 144 MiB.
fn random(stores: u64, regions: u64, mut seed: u64) -> Layout {
    let mut below = move |end: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) % end
    };
    let region = |_| {
        let mut free: Vec<u64> = (1..=stores).collect();
        ((0..3).map(|_| free.remove(below(free.len() as u64) as usize)).collect(), 48 + below(97))
    };
    (0..regions).map(region).collect()
}

/// No planner can empty store 1 in less time, in ms.
///
/// Only the stores that hold a Region can send it, and only the others can receive it. So each set of stores
/// has to send the Regions that no other store holds, and to receive those that all other stores hold
/// already. The slowest set gives the bound. By the max-flow min-cut theorem, the stores could reach it if
/// snapshots could be divided at will.
fn least_drain_ms(cluster: &SimCluster) -> u64 {
    let all = (1_u64 << cluster.stores.len()) - 1;
    let mut mib_by_holders: BTreeMap<u64, u64> = BTreeMap::new();
    for report in cluster.regions.values().map(|region| &region.report) {
        let holders: u64 = report.meta.peers.iter().map(|peer| 1 << (peer.store.0 - 1)).sum();
        if holders & 1 == 1 {
            *mib_by_holders.entry(holders).or_default() += report.size_bytes >> 20;
        }
    }
    let ms_of_set = |set: u64| {
        let (mut sent, mut received) = (0, 0);
        for (holders, mib) in &mib_by_holders {
            sent += if holders & !set == 0 { *mib } else { 0 };
            received += if holders | set == all { *mib } else { 0 };
        }
        sent.max(received) * 1_000 / (BANDWIDTH_MIB * u64::from(set.count_ones()))
    };
    (1..=all).map(ms_of_set).max().unwrap()
}

/// Removes store 1 from a balanced cluster, with all default schedulers. The bound divides snapshots at will,
/// so a short drain may exceed it by two whole snapshots, even if that is more than 5 %.
fn drains_close_to_the_bound(stores: u64, layout: &Layout) {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    let mut cluster = SimCluster::new(Config { default_store_limit, ..Config::default() }, 1, stores);
    cluster.add_regions(layout);
    cluster.run(60_000);
    cluster.bandwidth_mib = Some(BANDWIDTH_MIB);
    let (began, least_ms) = (cluster.now, least_drain_ms(&cluster));
    cluster.set_state(1, NodeState::Removing);
    while cluster.regions.held(StoreId(1)).replicas > 0 && cluster.now.ms_since(began) < 2 * least_ms {
        cluster.step();
    }
    let ms = cluster.now.ms_since(began);
    let largest_mib = layout.iter().map(|(_, mib)| *mib).max().unwrap();
    let allowed_ms = (least_ms * 5 / 100).max(2 * largest_mib * 1_000 / BANDWIDTH_MIB);
    assert!(
        (least_ms..=least_ms + allowed_ms).contains(&ms),
        "{stores} stores: {ms} ms, at least {least_ms} ms"
    );
}

#[test]
fn a_drain_of_a_ring_takes_little_more_than_bandwidth_allows() {
    for stores in [5, 6, 9] {
        drains_close_to_the_bound(stores, &ring(stores, stores * 100));
    }
}

#[test]
fn a_drain_of_random_regions_takes_little_more_than_bandwidth_allows() {
    for stores in [5, 6, 9] {
        drains_close_to_the_bound(stores, &random(stores, stores * 100, stores));
    }
}
