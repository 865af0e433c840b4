//! Location labels: replicas in different locations stay in different locations, whatever moves them.

use crate::simulated::SimCluster;
use scheduler::{
    Config, ConstraintOp, Input, KeyRange, LabelConstraint, NodeState, Peer, PeerId, PlacementRule,
    PlacementRules, Rate, Refusal, RefusalKind, RegionId, StoreId, StoreLimit, TargetRole,
};

fn with_zones() -> Config {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    Config { default_store_limit, location_labels: vec!["zone".to_owned()], ..Config::default() }
}

/// Stores 1, 4, 7 and so on are in zone z1. Stores 2, 5, 8 are in z2, and stores 3, 6, 9 in z3.
fn zone(store: u64) -> u64 {
    (store - 1) % 3 + 1
}

fn add_to_zone(cluster: &mut SimCluster, store: u64) {
    if !cluster.stores.contains_key(&StoreId(store)) {
        cluster.add_store(store);
    }
    cluster.label(store, &[("zone", &format!("z{}", zone(store)))]);
}

/// A cluster where each Region has one replica in each zone.
fn in_three_zones(config: Config, regions: u64) -> SimCluster {
    let mut cluster = SimCluster::new(config, 7, 6);
    (1..=6).for_each(|store| add_to_zone(&mut cluster, store));
    let placement = |n: u64| {
        let mut stores: Vec<u64> = (0..3).map(|nth| nth + 1 + 3 * (n >> nth & 1)).collect();
        stores.rotate_left((n % 3) as usize);
        stores
    };
    cluster.add_regions(&(0..regions).map(|n| (placement(n), 20)).collect::<Vec<_>>());
    cluster.run(5_000);
    cluster
}

fn sharing(cluster: &SimCluster) -> usize {
    let shares = |report: &scheduler::RegionReport| {
        let mut zones: Vec<u64> = report.meta.peers.iter().map(|peer| zone(peer.store.0)).collect();
        zones.sort_unstable();
        zones.windows(2).any(|pair| pair[0] == pair[1])
    };
    cluster.regions.values().filter(|region| shares(&region.report)).count()
}

/// Runs the cluster and checks the locations every second. Regions with an operator are skipped, because they
/// may have an old and a new replica in one zone.
fn run_apart(cluster: &mut SimCluster, ms: u64) {
    for _ in 0..ms / 1_000 {
        cluster.run(1_000);
        let settled = |id: &RegionId| cluster.planner.operator(*id).is_none();
        assert!(!cluster.regions.keys().all(settled) || sharing(cluster) == 0);
    }
}

#[test]
fn a_store_that_joins_a_zone_gets_replicas_of_that_zone_only() {
    let mut cluster = in_three_zones(with_zones(), 240);
    let transfers = cluster.transfers;
    add_to_zone(&mut cluster, 7);
    run_apart(&mut cluster, 120_000);
    assert_eq!(sharing(&cluster), 0);
    // The two other stores of the zone share no Region with store 7, so a third of its leaders needs two
    // transfers.
    let (transfers, least) = (cluster.transfers - transfers, 240 / 7 + 240 / 7 / 3);
    assert!(transfers <= least + 2, "{transfers} leaders were transferred, {least} are enough");
    let sizes = cluster.sizes_mib();
    for store in [1, 4, 7] {
        let size = sizes[&StoreId(store)];
        assert!(size.abs_diff(80 * 20) <= 3 * 20, "store {store} has a third of zone z1: {sizes:?}");
    }
    assert!(cluster.moved_bytes <= 82 * (20 << 20), "{} bytes moved", cluster.moved_bytes);
    let before = cluster.operators_created();
    cluster.run(90_000);
    assert_eq!(cluster.operators_created(), before, "zones of different sizes stay quiet");
}

#[test]
fn a_drain_stays_in_its_zone_or_names_what_it_waits_for() {
    let mut cluster = in_three_zones(with_zones(), 60);
    cluster.set_state(1, NodeState::Removing);
    cluster.run_until(60_000, "store 1 is a tombstone", |c| c.tombstones.contains(&StoreId(1)));
    assert_eq!(sharing(&cluster), 0);
    // No other store is left in zone z1.
    cluster.set_state(4, NodeState::Removing);
    cluster.run(60_000);
    assert_eq!(sharing(&cluster), 0);
    assert!(cluster.tombstones.len() == 1 && cluster.all_hold(4));
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    let Some(Refusal::NoTarget { because, .. }) = why.now.last() else { panic!("{why:?}") };
    assert!(because.contains(&(RefusalKind::SharesLocation, 2)), "{because:?}");
    add_to_zone(&mut cluster, 7);
    cluster.run_until(60_000, "store 4 is a tombstone", |c| c.tombstones.contains(&StoreId(4)));
    assert_eq!(sharing(&cluster), 0);
}

#[test]
fn a_lost_replica_is_made_up_in_its_zone_while_there_is_one() {
    let config = Config { max_store_down_time_ms: 60_000, ..with_zones() };
    let mut cluster = in_three_zones(config, 60);
    cluster.kill(1);
    cluster.run_until(200_000, "store 1 has nothing", |c| !c.holds_any(1));
    assert_eq!(sharing(&cluster), 0);
    // The whole zone is lost. Three replicas are better than two, even if two of them share a zone.
    cluster.kill(4);
    cluster.run_until(200_000, "three voters", SimCluster::all_replicated);
    assert_eq!(sharing(&cluster), 60);
}

#[test]
fn the_isolation_level_keeps_repairs_apart_as_well() {
    let config = Config { max_store_down_time_ms: 60_000, isolation_levels: 1, ..with_zones() };
    let mut cluster = in_three_zones(config, 20);
    cluster.kill(1);
    cluster.kill(4);
    cluster.run(200_000);
    assert_eq!(sharing(&cluster), 0);
    add_to_zone(&mut cluster, 7);
    cluster.run_until(60_000, "three voters", SimCluster::all_replicated);
    assert_eq!(sharing(&cluster), 0);
}

#[test]
fn a_new_replica_waits_for_a_busy_store_in_a_free_zone() {
    let mut cluster = SimCluster::new(with_zones(), 7, 4);
    for (store, zone) in [(1, "z1"), (2, "z2"), (3, "z2"), (4, "z3")] {
        cluster.label(store, &[("zone", zone)]);
    }
    // The planner waits for the store's first heartbeat.
    cluster.stores.get_mut(&StoreId(4)).unwrap().alive = false;
    cluster.add_regions(&[(vec![1, 2], 10)]);
    cluster.run(15_000);
    assert_eq!(cluster.region(1).meta.peers.len(), 2);
    cluster.revive(4);
    cluster.run_until(30_000, "three voters", SimCluster::all_replicated);
    assert!(cluster.region(1).meta.peer_on(StoreId(4)).is_some());
}

#[test]
fn replicas_of_one_zone_move_apart_while_another_zone_is_free() {
    let config = Config { enable_location_replacement: false, ..with_zones() };
    let mut cluster = SimCluster::new(config, 7, 0);
    (1..=6).for_each(|store| add_to_zone(&mut cluster, store));
    // Each choice of three stores occurs three times, so the sizes are even. Most choices have two stores of
    // one zone.
    let three = |stores: u64| (1..=6).filter(|store| stores >> store & 1 == 1).collect::<Vec<_>>();
    let choices = (0..1 << 7).map(three).filter(|stores| stores.len() == 3);
    let placements: Vec<_> = choices.flat_map(|stores| vec![(stores, 20); 3]).collect();
    cluster.add_regions(&placements);
    cluster.run(120_000);
    let shared = sharing(&cluster);
    assert!(shared > 30, "{shared} Regions: it is switched off");
    let why = |cluster: &SimCluster, region| cluster.planner.explain_region(cluster.now, region).unwrap();
    let explained = |cluster: &SimCluster| {
        cluster.regions.keys().filter(|region| !why(cluster, **region).now.is_empty()).count()
    };
    assert_eq!(explained(&cluster), 0);
    cluster.planner.handle_config(cluster.now, with_zones());
    assert_eq!(explained(&cluster), shared, "each of them says what it shares");
    cluster.run_until(300_000, "all replicas are apart", |c| sharing(c) == 0);
    run_apart(&mut cluster, 60_000);
    assert_eq!((sharing(&cluster), explained(&cluster)), (0, 0));
    let before = cluster.operators_created();
    cluster.run(120_000);
    assert_eq!(cluster.operators_created(), before, "then it is quiet");
}

/// The stores 1 and 4 share a zone, and each keeps half of the replicas there.
#[test]
fn no_replica_returns_after_replicas_moved_apart() {
    let mut cluster = SimCluster::new(with_zones(), 7, 0);
    (1..=6).for_each(|store| add_to_zone(&mut cluster, store));
    cluster.add_regions(&vec![(vec![1, 2, 4], 20); 60]);
    let is_done =
        |c: &SimCluster| sharing(c) == 0 && c.sizes_even() && c.planner.operators().next().is_none();
    cluster.run_until(300_000, "all replicas are apart, and sizes are even", is_done);
    cluster.run(60_000);
    // Each of the stores 3, 5 and 6 gets 30 replicas.
    assert!(cluster.moved_bytes <= 92 * (20 << 20), "{} bytes moved", cluster.moved_bytes);
}

/// Only store 1 may lead, and store 4 is in its zone.
#[test]
fn replicas_move_apart_although_their_leader_cannot_move() {
    let evict_leaders = (2..=4).map(|store| (StoreId(store), vec![KeyRange::default()])).collect();
    let mut cluster = SimCluster::new(Config { evict_leaders, ..with_zones() }, 7, 0);
    (1..=4).for_each(|store| add_to_zone(&mut cluster, store));
    cluster.add_regions(&vec![(vec![1, 2, 4], 20); 20]);
    cluster.run_until(300_000, "all replicas are apart", |c| sharing(c) == 0);
}

/// A new planner does not know that its predecessor added the learner, and still sends no second snapshot.
#[test]
fn the_isolation_level_keeps_a_learner_that_replaces_a_voter_of_its_zone() {
    let mut cluster = SimCluster::new(Config { isolation_levels: 1, ..with_zones() }, 7, 0);
    (1..=4).for_each(|store| add_to_zone(&mut cluster, store));
    cluster.add_regions(&[(vec![2, 1, 3], 20_000)]);
    cluster.run(5_000);
    cluster.set_state(1, NodeState::Removing);
    let added = |c: &SimCluster| c.region(1).meta.peer_on(StoreId(4)).map(|p| p.id);
    cluster.run_until(30_000, "store 4 gets a learner", |c| added(c).is_some());
    let first = added(&cluster);
    cluster.fail_over(2);
    cluster.run_until(300_000, "store 1 has nothing", |c| !c.holds_any(1));
    assert_eq!(added(&cluster), first, "another learner was added");
}

#[test]
fn the_isolation_level_keeps_a_leftover_learner_from_replacing_a_voter_of_another_zone() {
    let mut cluster = SimCluster::new(Config { isolation_levels: 1, ..with_zones() }, 7, 0);
    (1..=4).for_each(|store| add_to_zone(&mut cluster, store));
    cluster.add_regions(&[(vec![3, 1, 2], 20_000)]);
    cluster.run(5_000);
    cluster.set_state(1, NodeState::Removing);
    cluster.run_until(30_000, "store 4 gets a learner", |c| c.region(1).meta.peer_on(StoreId(4)).is_some());
    cluster.set_state(1, NodeState::Serving);
    cluster.set_state(2, NodeState::Removing);
    cluster.fail_over(2);
    cluster.run(300_000);
    assert!(cluster.holds_any(2), "zone z2 has no other store");
    add_to_zone(&mut cluster, 5);
    cluster.run_until(300_000, "store 2 has nothing", |c| !c.holds_any(2));
    assert_eq!(sharing(&cluster), 0);
}

#[test]
fn a_drain_ends_although_that_of_another_zone_is_blocked() {
    let mut cluster = SimCluster::new(Config { isolation_levels: 1, ..with_zones() }, 7, 0);
    [1, 2, 3, 5, 6].into_iter().for_each(|store| add_to_zone(&mut cluster, store));
    cluster.add_regions(&vec![(vec![2, 1, 6], 1); 5]);
    cluster.set_state(1, NodeState::Removing);
    cluster.set_state(6, NodeState::Removing);
    cluster.run_until(300_000, "store 6 has nothing", |c| !c.holds_any(6));
}

#[test]
fn the_isolation_level_lets_a_replica_of_a_removed_store_stay_in_its_zone() {
    let mut cluster = SimCluster::new(Config { isolation_levels: 1, ..with_zones() }, 7, 0);
    [1, 2, 5, 8].into_iter().for_each(|store| add_to_zone(&mut cluster, store));
    cluster.add_regions(&[(vec![1, 2, 5], 10)]);
    cluster.run(5_000);
    cluster.set_state(5, NodeState::Removed);
    cluster.run_until(60_000, "three voters", SimCluster::all_replicated);
    assert!(cluster.all_hold(8));
}

/// One rule for all keys without location labels, as TiDB writes it for a placement policy.
fn set_policy(cluster: &mut SimCluster, label_constraints: Vec<LabelConstraint>) {
    let rule =
        PlacementRule { label_constraints, ..PlacementRule::new("pd", "policy", TargetRole::Voter, 3) };
    cluster.send(Input::Rules(PlacementRules::new(vec![rule], Vec::new()).unwrap()));
}

#[test]
fn a_rule_without_location_labels_keeps_its_zones_through_a_scale_out_a_drain_and_a_repair() {
    let mut cluster = in_three_zones(Config { max_store_down_time_ms: 60_000, ..with_zones() }, 120);
    set_policy(&mut cluster, Vec::new());
    (7..=9).for_each(|store| add_to_zone(&mut cluster, store));
    run_apart(&mut cluster, 60_000);
    assert!(cluster.sizes_even(), "{:?}", cluster.sizes_mib());
    cluster.set_state(1, NodeState::Removing);
    cluster.kill(2);
    run_apart(&mut cluster, 180_000);
    assert!(cluster.all_replicated() && sharing(&cluster) == 0);
}

/// Six stores in these zones have equal sizes, although many Regions have two voters in one zone.
fn crowded_under_a_policy(zones: [&str; 6]) -> SimCluster {
    let mut cluster = SimCluster::new(with_zones(), 7, 6);
    (1..).zip(zones).for_each(|(store, zone)| cluster.label(store, &[("zone", zone)]));
    set_policy(&mut cluster, Vec::new());
    let placement = |n: u64| ([0, 1, 2].map(|nth| (n + nth) % 6 + 1).to_vec(), 20);
    cluster.add_regions(&(0..120).map(placement).collect::<Vec<_>>());
    cluster
}

#[test]
fn a_rule_without_location_labels_moves_nothing_only_to_spread_it() {
    for zones in
        [["a", "a", "b", "b", "c", "c"], ["a", "a", "a", "b", "b", "c"], ["a", "a", "a", "b", "c", "d"]]
    {
        let mut cluster = crowded_under_a_policy(zones);
        cluster.run(180_000);
        assert_eq!(cluster.copies, 0, "{zones:?}");
        let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
        assert!(matches!(why.now[..], [Refusal::SharesLocation { .. }]), "{why:?}");
    }
}

#[test]
fn a_rule_without_location_labels_fills_a_new_zone() {
    let mut cluster = crowded_under_a_policy(["a", "a", "a", "b", "b", "b"]);
    cluster.run(20_000);
    for store in 7..=9 {
        cluster.add_store(store);
        cluster.label(store, &[("zone", "c")]);
    }
    cluster.run_until(300_000, "the sizes are even", SimCluster::sizes_even);
}

#[test]
fn a_rule_without_location_labels_returns_to_a_zone_that_was_lost() {
    let mut cluster = in_three_zones(Config { max_store_down_time_ms: 60_000, ..with_zones() }, 120);
    set_policy(&mut cluster, Vec::new());
    [3, 6].into_iter().for_each(|store| cluster.kill(store));
    cluster.run_until(300_000, "three voters in two zones", SimCluster::all_replicated);
    cluster.revive_all();
    cluster.run_until(300_000, "the sizes are even", |c| c.sizes_even() && c.all_replicated());
    // Sizes count as even within a band, so the zone does not get quite all replicas back.
    assert!(sharing(&cluster) <= 120 / 20, "{} Regions share a zone", sharing(&cluster));
}

/// Stores with these zones hold Regions on the stores that `on` returns. The rules have no location
/// labels, and each asks for voters in some zones.
fn under_policy(
    zones: &str,
    rules: &[(i64, &str)],
    regions: u64,
    on: impl Fn(u64) -> Vec<u64>,
) -> SimCluster {
    let mut cluster = SimCluster::new(with_zones(), 7, zones.len() as u64);
    (1..).zip(zones.chars()).for_each(|(store, zone)| cluster.label(store, &[("zone", &zone.to_string())]));
    let rule = |(count, zones): &(i64, &str)| {
        let values = zones.chars().map(String::from).collect();
        let label_constraints = vec![LabelConstraint { values, ..LabelConstraint::is("zone", "") }];
        PlacementRule { label_constraints, ..PlacementRule::new("pd", zones, TargetRole::Voter, *count) }
    };
    cluster.send(Input::Rules(PlacementRules::new(rules.iter().map(rule).collect(), Vec::new()).unwrap()));
    cluster.add_regions(&(0..regions).map(|nth| (on(nth), 20)).collect::<Vec<_>>());
    cluster.run(20_000);
    cluster
}

#[test]
fn a_policy_with_any_number_of_rules_and_voters_fills_a_new_zone() {
    let without =
        |count: u64| move |nth: u64| (1..=count).filter(|store| *store != nth % count + 1).collect();
    for mut cluster in [
        under_policy("aabbbb", &[(1, "a"), (2, "bn")], 120, |nth| {
            vec![1 + nth % 2, 3 + nth % 2, 5 + nth % 2]
        }),
        under_policy("abcabc", &[(5, "abcn")], 120, without(6)),
        under_policy("aabbb", &[(4, "abn")], 120, without(5)),
        under_policy("aaab", &[(3, "abn")], 120, |nth| vec![1 + nth % 3, 1 + (nth + 1) % 3, 4]),
    ] {
        let (new, mean) = (cluster.stores.len() as u64 + 1, cluster.sizes_mib()[&StoreId(3)]);
        cluster.add_store(new);
        cluster.label(new, &[("zone", "n")]);
        cluster.run(180_000);
        let sizes = cluster.sizes_mib();
        assert!(sizes[&StoreId(new)] * 3 > mean * 2, "{sizes:?}");
    }
}

#[test]
fn a_drain_may_change_which_zone_has_two_voters() {
    for mut cluster in [
        under_policy("abcabcc", &[(5, "abc")], 120, |nth| vec![1, 4, 2, 5, [3, 6, 7][nth as usize % 3]]),
        under_policy("aabbb", &[(3, "ab")], 120, |nth| vec![1, 2, 3 + nth % 3]),
    ] {
        cluster.set_state(1, NodeState::Removing);
        cluster.run_until(180_000, "store 1 has nothing", |c| !c.holds_any(1));
    }
}

#[test]
fn the_last_working_voter_of_a_zone_stays_beside_a_dead_voter_or_a_learner() {
    let mut with_dead = under_policy("aabbccc", &[(5, "abc")], 120, |_| vec![3, 1, 2, 4, 5]);
    with_dead.kill(2);
    with_dead.run(30_000);

    let mut with_learner = under_policy("abcb", &[(3, "abc")], 120, |_| vec![2, 1, 3]);
    with_learner.add_store(5);
    with_learner.label(5, &[("zone", "a"), ("use", "reports")]);
    let rule = |role, count: i64, op| PlacementRule {
        label_constraints: vec![LabelConstraint { op, ..LabelConstraint::is("use", "reports") }],
        location_labels: vec!["zone".to_owned()],
        ..PlacementRule::new("pd", &count.to_string(), role, count)
    };
    let rules =
        vec![rule(TargetRole::Voter, 3, ConstraintOp::NotIn), rule(TargetRole::Learner, 1, ConstraintOp::In)];
    with_learner.send(Input::Rules(PlacementRules::new(rules, Vec::new()).unwrap()));
    with_learner.run_until(120_000, "the learners are there", |c| c.all_hold(5));

    for mut cluster in [with_dead, with_learner] {
        cluster.set_state(1, NodeState::Removing);
        cluster.run(60_000);
        assert!(cluster.all_hold(1));
    }
}

/// The search for voters that share a zone finds none to move, however long it takes.
#[test]
fn a_new_zone_fills_in_a_large_cluster_where_only_lone_voters_can_move_there() {
    let zones = "a".repeat(80) + &"b".repeat(40);
    let on = |nth: u64| (0..3).map(|at| 1 + (nth + at) % 3 * 40 + nth % 40).collect();
    let mut cluster = under_policy(&zones, &[(2, "a"), (1, "bn")], 40_000, on);
    for store in 121..=160 {
        cluster.add_store(store);
        cluster.label(store, &[("zone", "n")]);
    }
    cluster.run_until(30_000, "a replica has moved", |c| c.copies > 0);
}

#[test]
fn a_rule_that_asks_for_one_zone_gets_it() {
    let mut cluster = in_three_zones(with_zones(), 60);
    [7, 10].into_iter().for_each(|store| add_to_zone(&mut cluster, store));
    set_policy(&mut cluster, vec![LabelConstraint::is("zone", "z1")]);
    cluster.run_until(120_000, "all is in z1", |c| ![2, 3, 5, 6].into_iter().any(|store| c.holds_any(store)));
    cluster.set_state(1, NodeState::Removing);
    cluster.run_until(60_000, "a drain within the zone", |c| !c.holds_any(1));
}

#[test]
fn a_drain_does_not_promote_a_learner_that_was_left_in_another_zone() {
    let mut cluster = SimCluster::new(with_zones(), 7, 6);
    (1..=6).for_each(|store| add_to_zone(&mut cluster, store));
    cluster.add_regions(&[(vec![2, 3, 1], 20)]);
    cluster
        .regions
        .get_mut(&RegionId(1))
        .unwrap()
        .report
        .meta
        .peers
        .push(Peer::learner(PeerId(99), StoreId(5)));
    cluster.set_state(1, NodeState::Removing);
    cluster.run_until(60_000, "three voters", SimCluster::all_replicated);
    assert_eq!((sharing(&cluster), cluster.copies), (0, 1));
}
