//! Placement rules: Regions follow them, and rules that the stores cannot satisfy are reported.

use std::collections::BTreeSet;

use crate::simulated::SimCluster;
use bytes::Bytes;
use scheduler::{
    Config, ConstraintOp, Input, KeyRange, LabelConstraint, LabelRule, NodeState, OperatorChange, PeerRole,
    PlacementRule, PlacementRules, Rate, Refusal, RegionId, RegionLabel, RegionLabels, RegionReport,
    RuleError, RuleGroup, Step, StoreId, StoreLimit, TargetRole,
};

fn unlimited() -> Config {
    let default_store_limit = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    Config { default_store_limit, max_store_down_time_ms: 60_000, ..Config::default() }
}

/// The rule that tikv/pd creates: three voters of all Regions.
fn default_rule() -> PlacementRule {
    PlacementRule::new("pd", "default", TargetRole::Voter, 3)
}

/// A rule in a group that comes after the default one.
fn rule(id: &str, role: TargetRole, count: i64, label: (&str, &str)) -> PlacementRule {
    let label_constraints = vec![LabelConstraint::is(label.0, label.1)];
    PlacementRule { label_constraints, ..PlacementRule::new("table", id, role, count) }
}

fn tiflash(count: i64) -> PlacementRule {
    rule("tiflash", TargetRole::Learner, count, ("engine", "tiflash"))
}

/// The rules of the group `table` override the default rule where they apply.
fn overriding(rules: Vec<PlacementRule>) -> PlacementRules {
    let group = RuleGroup { id: "table".to_owned(), index: 1, is_override: true };
    PlacementRules::new(rules, vec![group]).unwrap()
}

fn with_default(rules: Vec<PlacementRule>) -> PlacementRules {
    PlacementRules::new([vec![default_rule()], rules].concat(), Vec::new()).unwrap()
}

/// Regions of 10 MiB, spread over the first `stores` stores.
fn cluster_of(stores: u64, regions: u64) -> SimCluster {
    let mut cluster = SimCluster::new(unlimited(), 7, stores);
    cluster.splits = true;
    let placement = |n: u64| (0..3).map(|nth| (n + nth) % stores + 1).collect();
    cluster.add_regions(&(0..regions).map(|n| (placement(n), 10)).collect::<Vec<_>>());
    cluster.run(5_000);
    cluster
}

fn set(cluster: &mut SimCluster, rules: PlacementRules) {
    cluster.send(Input::Rules(rules));
}

/// True when every Region satisfies its rules and no operator runs.
fn is_satisfied(cluster: &SimCluster) -> bool {
    let explained = |id: &RegionId| cluster.planner.explain_region(cluster.now, *id);
    cluster.planner.operators().next().is_none()
        && cluster.regions.keys().all(|id| explained(id).is_some_and(|why| why.is_healthy))
}

fn settle(cluster: &mut SimCluster, ms: u64) {
    cluster.run(1_000);
    cluster.run_until(ms, "all rules are satisfied", is_satisfied);
}

/// Runs until the balance is done, and checks that nothing happens afterwards.
fn stays_quiet(cluster: &mut SimCluster) {
    let mut before = cluster.operators_created();
    for _ in 0..20 {
        cluster.run(30_000);
        if cluster.operators_created() == before {
            return;
        }
        before = cluster.operators_created();
    }
    panic!("the cluster is never quiet: {:?}", cluster.operator_log().last());
}

fn stores_of(report: &RegionReport, role: PeerRole) -> BTreeSet<u64> {
    report.meta.peers.iter().filter(|p| p.role == role).map(|p| p.store.0).collect()
}

#[test]
fn a_rule_moves_half_of_the_keys_to_four_of_six_stores() {
    let mut cluster = cluster_of(6, 120);
    for store in 1..=4 {
        cluster.label(store, &[("disk", "ssd")]);
    }
    cluster.run(30_000);
    let before = cluster.moved_bytes;
    let ssd = PlacementRule {
        end_key: Bytes::from_static(b"k000060"),
        ..rule("ssd", TargetRole::Voter, 3, ("disk", "ssd"))
    };
    let outside = |cluster: &SimCluster| {
        let in_range = cluster.regions.values().filter(|r| r.report.meta.start_key < b"k000060"[..]);
        in_range.flat_map(|r| &r.report.meta.peers).filter(|p| p.store.0 > 4).count() as u64
    };
    let least = outside(&cluster);
    assert!(least > 40);
    set(&mut cluster, overriding(vec![default_rule(), ssd]));
    settle(&mut cluster, 120_000);
    assert_eq!(outside(&cluster), 0);
    stays_quiet(&mut cluster);
    assert_eq!(outside(&cluster), 0);
    assert!(is_satisfied(&cluster) && cluster.all_replicated() && cluster.leaders_best());
    assert!(cluster.sizes_even(), "{:?}", cluster.sizes_mib());
    let moved = (cluster.moved_bytes - before) / (10 << 20);
    // Each replica that leaves makes room for one of the other keys.
    assert!(moved <= 2 * least + 12, "{moved} replicas were created, {least} had to leave");
}

/// Three quarters of the data must be on four of six stores. So the others cannot hold as much as these.
#[test]
fn stores_with_the_label_of_a_large_rule_hold_more_than_others() {
    let mut cluster = cluster_of(6, 120);
    for store in 1..=4 {
        cluster.label(store, &[("disk", "ssd")]);
    }
    cluster.run(30_000);
    let before = cluster.moved_bytes;
    let ssd = PlacementRule {
        end_key: Bytes::from_static(b"k000090"),
        ..rule("ssd", TargetRole::Voter, 3, ("disk", "ssd"))
    };
    set(&mut cluster, overriding(vec![default_rule(), ssd]));
    settle(&mut cluster, 120_000);
    stays_quiet(&mut cluster);
    // Stores 5 and 6 hold all Regions without the rule, which are 30.
    let sizes = cluster.sizes_mib();
    let target = |store| if store <= 4 { 750 } else { 300 };
    for store in 1..=6 {
        let why = cluster.planner.explain_store(cluster.now, StoreId(store)).unwrap();
        assert_eq!(why.target_size_bytes.unwrap() >> 20, target(store), "store {store}");
        assert!(sizes[&StoreId(store)].abs_diff(target(store)) <= 20, "{sizes:?}");
    }
    // 90 replicas had to leave stores 5 and 6, and 30 others had to come.
    let moved = (cluster.moved_bytes - before) / (10 << 20);
    assert!(moved <= 122, "{moved} replicas were created, 120 are enough");
}

#[test]
fn a_tiflash_learner_appears_and_goes_away() {
    let mut cluster = cluster_of(3, 30);
    cluster.add_store(9);
    cluster.label(9, &[("engine", "tiflash")]);
    cluster.run(10_000);
    assert!(!cluster.holds_any(9));
    let table = PlacementRule {
        start_key: Bytes::from_static(b"k000010"),
        end_key: Bytes::from_static(b"k000020"),
        ..tiflash(1)
    };
    set(&mut cluster, with_default(vec![table.clone()]));
    settle(&mut cluster, 60_000);
    for region in cluster.regions.values() {
        let (voters, learners) = (PeerRole::Voter, PeerRole::Learner);
        let is_in = table.covers(&region.report.meta.start_key);
        let expected = if is_in { BTreeSet::from([9]) } else { BTreeSet::new() };
        assert_eq!(stores_of(&region.report, learners), expected, "{:?}", region.report);
        assert_eq!(stores_of(&region.report, voters), BTreeSet::from([1, 2, 3]));
    }
    stays_quiet(&mut cluster);
    set(&mut cluster, with_default(Vec::new()));
    settle(&mut cluster, 60_000);
    assert!(!cluster.holds_any(9));
    stays_quiet(&mut cluster);
}

#[test]
fn a_learner_moves_off_a_tiflash_store_that_is_removed() {
    let mut cluster = cluster_of(3, 10);
    for store in [8, 9] {
        cluster.add_store(store);
        cluster.label(store, &[("engine", "tiflash")]);
    }
    set(&mut cluster, with_default(vec![tiflash(1)]));
    settle(&mut cluster, 60_000);
    let on_9 = cluster.regions.values().filter(|r| r.report.meta.peer_on(StoreId(9)).is_some()).count();
    assert!((3..=7).contains(&on_9), "{on_9} of 10");
    cluster.set_state(9, NodeState::Removing);
    cluster.run_until(60_000, "store 9 is a tombstone", |c| c.tombstones.contains(&StoreId(9)));
    assert!(cluster.all_hold(8));
    cluster.kill(8);
    cluster.add_store(7);
    cluster.label(7, &[("engine", "tiflash")]);
    cluster.run_until(200_000, "store 7 has all learners", |c| c.all_hold(7) && !c.holds_any(8));
}

#[test]
fn a_tiflash_store_that_joins_gets_its_share_of_the_learners() {
    let mut cluster = cluster_of(3, 60);
    for store in [8, 9] {
        cluster.add_store(store);
        cluster.label(store, &[("engine", "tiflash")]);
    }
    set(&mut cluster, with_default(vec![tiflash(1)]));
    settle(&mut cluster, 120_000);
    cluster.add_store(7);
    cluster.label(7, &[("engine", "tiflash")]);
    let learners = |c: &SimCluster, store| {
        c.regions.values().filter(|r| r.report.meta.peer_on(StoreId(store)).is_some()).count()
    };
    cluster.run_until(120_000, "20 learners each", |c| (7..=9).all(|s| learners(c, s).abs_diff(20) <= 1));
    stays_quiet(&mut cluster);
    assert!(is_satisfied(&cluster) && cluster.leaders().values().take(3).all(|leaders| *leaders == 20));
}

#[test]
fn a_rule_that_too_few_stores_match_is_reported_and_stops_no_other_repair() {
    let mut cluster = cluster_of(4, 20);
    cluster.add_store(9);
    cluster.label(9, &[("engine", "tiflash")]);
    cluster.run(5_000);
    assert_eq!(cluster.planner.check_rule(&tiflash(2)), Ok(()), "tikv/pd accepts it");
    set(&mut cluster, with_default(vec![tiflash(2)]));
    cluster.run(60_000);
    assert!(cluster.all_hold(9), "one learner is better than none");
    let short: Vec<String> =
        cluster.planner.short_rules(cluster.now).iter().map(ToString::to_string).collect();
    let reported = "placement rule table/tiflash needs 2 stores, but has only 1 in service; a new store needs engine=tiflash";
    assert_eq!(short, [reported]);
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    assert!(matches!(why.now.last(), Some(Refusal::NoTarget { .. })), "{why:?}");
    assert!(!why.is_healthy);
    let before = cluster.operators_created();
    cluster.run(120_000);
    assert_eq!(cluster.operators_created(), before, "nothing is tried in vain");
    // The balance goes on.
    cluster.add_store(5);
    cluster.run_until(120_000, "sizes and leaders are even", |c| {
        let sizes = c.sizes_mib();
        let leaders = c.leaders();
        let is_even = |store| sizes[&store].abs_diff(20 * 3 * 10 / 5) <= 10 && leaders[&store] == 4;
        (1..=5).map(StoreId).all(is_even)
    });
    cluster.kill(1);
    cluster.run_until(200_000, "store 1 has nothing", |c| !c.holds_any(1));
    let voters = |report: &RegionReport| stores_of(report, PeerRole::Voter);
    assert!(cluster.regions.values().all(|r| voters(&r.report).len() == 3));
    let unmatched = rule("none", TargetRole::Voter, 1, ("disk", "ssd"));
    assert_eq!(cluster.planner.check_rule(&unmatched), Err(RuleError::NoStore(unmatched.name())));
}

#[test]
fn a_region_that_other_rules_cut_is_split_there() {
    let mut cluster = SimCluster::new(unlimited(), 7, 4);
    cluster.splits = true;
    cluster.add_store(9);
    cluster.label(9, &[("engine", "tiflash")]);
    cluster.add_regions(&[(vec![1, 2, 3], 10)]);
    cluster.run(5_000);
    let table = |id: &str, start_key, end_key| PlacementRule {
        id: id.to_owned(),
        start_key: Bytes::from_static(start_key),
        end_key: Bytes::from_static(end_key),
        ..tiflash(1)
    };
    set(&mut cluster, with_default(vec![table("1", b"b", b"c"), table("2", b"e", b"g")]));
    settle(&mut cluster, 60_000);
    let with_learner = |report: &RegionReport| !stores_of(report, PeerRole::Learner).is_empty();
    let mut regions: Vec<_> = cluster.regions.values().map(|r| &r.report).collect();
    regions.sort_by_key(|report| report.meta.start_key.clone());
    let regions: Vec<_> = regions.iter().map(|r| (&r.meta.start_key[..], with_learner(r))).collect();
    let expected: [(&[u8], bool); 5] =
        [(b"", false), (b"b", true), (b"c", false), (b"e", true), (b"g", false)];
    assert_eq!(regions, expected);
    stays_quiet(&mut cluster);
}

/// Gives the Regions of a key range one label.
fn labelled(key: &str, value: &str, range: KeyRange) -> RegionLabels {
    let labels = vec![RegionLabel { key: key.to_owned(), value: value.to_owned() }];
    let rule =
        LabelRule { id: "br".to_owned(), labels, ranges: vec![range], splits: true, ..LabelRule::default() };
    RegionLabels::new(vec![rule]).unwrap()
}

#[test]
fn a_region_is_split_where_labels_begin_and_end() {
    let mut cluster = SimCluster::new(unlimited(), 7, 3);
    cluster.splits = true;
    cluster.add_regions(&[(vec![1, 2, 3], 10)]);
    cluster.run(5_000);
    let range = KeyRange { start_key: Bytes::from_static(b"b"), end_key: Bytes::from_static(b"c") };
    cluster.send(Input::Labels(labelled("merge_option", "deny", range)));
    settle(&mut cluster, 60_000);
    let starts = cluster.regions.values().map(|r| r.report.meta.start_key.clone());
    assert_eq!(starts.collect::<BTreeSet<Bytes>>(), BTreeSet::from(["", "b", "c"].map(Bytes::from)));
    stays_quiet(&mut cluster);
}

#[test]
fn a_label_stops_the_balance_and_no_repair() {
    let mut cluster = cluster_of(3, 30);
    cluster.send(Input::Labels(labelled("schedule", "deny", KeyRange::default())));
    cluster.add_store(4);
    cluster.run(60_000);
    assert!(!cluster.holds_any(4));
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    assert!(why.is_healthy && matches!(why.now[..], [Refusal::LabelForbids { .. }]), "{why:?}");
    cluster.kill(3);
    cluster.run_until(200_000, "lost replicas are replaced", |cluster| !cluster.holds_any(3));
    assert!(cluster.holds_any(4));
    // Each store has all Regions. Only the leaders can move.
    let unequal = cluster.leaders();
    cluster.send(Input::Labels(RegionLabels::default()));
    cluster.run(60_000);
    assert!(cluster.leaders_best(), "{unequal:?} became {:?}", cluster.leaders());
}

#[test]
fn leaders_stay_where_the_rules_want_them() {
    let mut cluster = cluster_of(6, 60);
    for store in 1..=6 {
        cluster.label(store, &[("dc", if store <= 3 { "near" } else { "far" })]);
    }
    let near = rule("near", TargetRole::Voter, 2, ("dc", "near"));
    let far = rule("far", TargetRole::Follower, 1, ("dc", "far"));
    set(&mut cluster, overriding(vec![default_rule(), near, far]));
    settle(&mut cluster, 120_000);
    let is_near = |cluster: &SimCluster| cluster.regions.values().all(|r| r.report.leader.store.0 <= 3);
    for _ in 0..60 {
        cluster.run(2_000);
        assert!(is_near(&cluster), "{:?}", cluster.leaders());
    }
    stays_quiet(&mut cluster);
    let leaders = cluster.leaders();
    assert!((1..=3).all(|store| leaders[&StoreId(store)].abs_diff(20) <= 1), "{leaders:?}");
    let far = |r: &RegionReport| r.meta.peers.iter().filter(|p| p.store.0 > 3).count();
    assert!(cluster.regions.values().all(|r| far(&r.report) == 1));
}

#[test]
fn a_leader_rule_names_the_leader() {
    let mut cluster = cluster_of(4, 20);
    cluster.label(2, &[("main", "yes")]);
    let leader = rule("leader", TargetRole::Leader, 1, ("main", "yes"));
    let others = PlacementRule {
        label_constraints: vec![LabelConstraint {
            key: "main".into(),
            op: ConstraintOp::NotExists,
            values: vec![],
        }],
        ..rule("voters", TargetRole::Voter, 2, ("", ""))
    };
    set(&mut cluster, overriding(vec![default_rule(), leader, others]));
    settle(&mut cluster, 60_000);
    assert!(cluster.regions.values().all(|r| r.report.leader.store == StoreId(2)));
    stays_quiet(&mut cluster);
    assert!(cluster.regions.values().all(|r| r.report.leader.store == StoreId(2)));
    // Without the store, another voter leads, and the Region is complete except for this place.
    cluster.kill(2);
    cluster.run(20_000);
    assert!(cluster.regions.values().all(|r| r.report.leader.store != StoreId(2)));
    cluster.revive(2);
    settle(&mut cluster, 60_000);
    assert!(cluster.regions.values().all(|r| r.report.leader.store == StoreId(2)));
}

#[test]
fn a_voter_becomes_a_learner_in_place() {
    let mut cluster = cluster_of(3, 12);
    cluster.label(3, &[("role", "backup")]);
    cluster.run(5_000);
    let before = cluster.moved_bytes;
    let front = PlacementRule {
        label_constraints: vec![LabelConstraint {
            key: "role".into(),
            op: ConstraintOp::NotExists,
            values: vec![],
        }],
        ..rule("front", TargetRole::Voter, 2, ("", ""))
    };
    let backup = rule("backup", TargetRole::Learner, 1, ("role", "backup"));
    set(&mut cluster, overriding(vec![default_rule(), front, backup]));
    settle(&mut cluster, 60_000);
    for region in cluster.regions.values() {
        assert_eq!(stores_of(&region.report, PeerRole::Learner), BTreeSet::from([3]));
        assert_eq!(stores_of(&region.report, PeerRole::Voter), BTreeSet::from([1, 2]));
    }
    assert_eq!(cluster.moved_bytes, before, "no data moves");
    set(&mut cluster, with_default(Vec::new()));
    settle(&mut cluster, 60_000);
    assert!(cluster.all_replicated());
    assert_eq!(cluster.moved_bytes, before, "no data moves");
}

#[test]
fn a_replica_counts_for_another_rule_if_no_other_store_is_left_for_it() {
    let mut cluster = cluster_of(4, 12);
    cluster.label(3, &[("disk", "ssd")]);
    let one = rule("one", TargetRole::Voter, 1, ("disk", "ssd"));
    set(&mut cluster, with_default(vec![one]));
    settle(&mut cluster, 60_000);
    assert!((1..=4).all(|store| cluster.all_hold(store)));
    stays_quiet(&mut cluster);
}

#[test]
fn replicas_follow_the_labels_of_their_stores() {
    let mut cluster = cluster_of(6, 30);
    (1..=3).for_each(|store| cluster.label(store, &[("zone", "a")]));
    (4..=6).for_each(|store| cluster.label(store, &[("zone", "b")]));
    set(&mut cluster, overriding(vec![default_rule(), rule("a", TargetRole::Voter, 3, ("zone", "a"))]));
    settle(&mut cluster, 120_000);
    assert!((1..=3).all(|store| cluster.all_hold(store)));
    cluster.label(3, &[("zone", "b")]);
    cluster.label(4, &[("zone", "a")]);
    settle(&mut cluster, 120_000);
    assert!([1, 2, 4].into_iter().all(|store| cluster.all_hold(store)));
    stays_quiet(&mut cluster);
}

/// A copy for TiFlash takes minutes, and the Region can have no other operator meanwhile.
#[test]
fn a_learner_waits_while_a_lost_voter_waits_for_a_store() {
    let mut cluster = SimCluster::new(unlimited(), 7, 4);
    for store in [8, 9] {
        cluster.add_store(store);
        cluster.label(store, &[("engine", "tiflash")]);
    }
    cluster.add_regions(&[(vec![1, 2, 3], 10)]);
    cluster.run(5_000);
    set(&mut cluster, with_default(vec![tiflash(1)]));
    settle(&mut cluster, 60_000);
    let (lost, other) = if cluster.holds_any(8) { (8, 9) } else { (9, 8) };
    let voters = stores_of(cluster.region(1), PeerRole::Voter);
    let spare = (1..=4).find(|store| !voters.contains(store)).unwrap();
    let lost_voter = *voters.iter().find(|store| **store != cluster.region(1).leader.store.0).unwrap();
    cluster.kill(lost_voter);
    cluster.kill(lost);
    cluster.run(40_000);
    // The only store for the new voter is disconnected, and may come back.
    cluster.kill(spare);
    cluster.run(40_000);
    assert!(cluster.region(1).meta.peer_on(StoreId(lost_voter)).is_some());
    assert!(!cluster.holds_any(other), "the learner must wait");
    cluster.revive(spare);
    cluster.run_until(30_000, "the voter is replaced, then the learner", |c| {
        c.all_hold(spare) && c.all_hold(other)
    });
}

/// A new planner does not know that its predecessor added the learner, and still sends no second snapshot.
#[test]
fn a_learner_that_replaces_another_one_outlives_the_planner_that_added_it() {
    let mut cluster = SimCluster::new(unlimited(), 7, 3);
    cluster.add_store(8);
    cluster.label(8, &[("engine", "tiflash")]);
    cluster.add_regions(&[(vec![1, 2, 3], 10)]);
    cluster.run(5_000);
    set(&mut cluster, with_default(vec![tiflash(1)]));
    settle(&mut cluster, 60_000);
    cluster.regions.get_mut(&RegionId(1)).unwrap().report.size_bytes = 20_000 << 20;
    cluster.add_store(9);
    cluster.label(9, &[("engine", "tiflash")]);
    cluster.run(15_000);
    cluster.set_state(8, NodeState::Removing);
    let added = |c: &SimCluster| c.region(1).meta.peer_on(StoreId(9)).map(|p| p.id);
    cluster.run_until(30_000, "store 9 gets a learner", |c| added(c).is_some());
    let first = added(&cluster);
    cluster.fail_over(2);
    cluster.run_until(300_000, "store 8 has nothing", |c| !c.holds_any(8));
    assert_eq!(added(&cluster), first, "another learner was added");
}

#[test]
fn a_simulated_failover_keeps_the_label_rules() {
    let mut cluster = SimCluster::new(Config::default(), 1, 3);
    let labels = labelled("schedule", "deny", KeyRange::default());
    cluster.send(Input::Labels(labels.clone()));
    cluster.fail_over(2);
    assert_eq!(**cluster.planner.labels(), labels);
}

#[test]
fn a_running_move_ends_when_new_rules_forbid_its_target() {
    let mut cluster = SimCluster::new(Config::default(), 1, 3);
    (1..=3).for_each(|store| cluster.label(store, &[("disk", "ssd")]));
    cluster.bandwidth_mib = Some(4);
    cluster.add_regions(&vec![(vec![1, 2, 3], 96); 8]);
    cluster.add_store(4);
    cluster.run_until(60_000, "the balance adds a learner", |c| c.holds_any(4));
    let label_constraints = vec![LabelConstraint::is("disk", "ssd")];
    let rule = PlacementRule::new("pd", "default", TargetRole::Voter, 3);
    let rules = vec![PlacementRule { label_constraints, ..rule }];
    set(&mut cluster, PlacementRules::new(rules, Vec::new()).unwrap());
    cluster.run_until(300_000, "store 4 is empty again", |c| {
        assert!((1..=3).all(|store| c.all_hold(store)), "a Region has left a store that its rule needs");
        !c.holds_any(4)
    });
}

/// The voters on stores 4 and 5 are misplaced, and one of them is to become the learner. Store 5 has just
/// failed.
#[test]
fn a_replaced_voter_stays_as_the_learner_that_its_region_lacks() {
    for voters in [[1, 4, 5, 2], [1, 5, 4, 2]] {
        let mut cluster = SimCluster::new(Config::default(), 1, 5);
        (4..=5).for_each(|store| cluster.label(store, &[("engine", "tiflash")]));
        set(&mut cluster, with_default(vec![tiflash(1)]));
        cluster.run(1_000);
        cluster.kill(5);
        cluster.add_regions(&[(voters.to_vec(), 10)]);
        for _ in 0..1_200 {
            cluster.step();
            assert!(cluster.holds_any(4), "the only working TiFlash has lost the Region");
        }
    }
}

/// Gives the stores these zones, beginning with store 1.
fn in_zones(cluster: &mut SimCluster, zones: &[&str]) {
    for (store, zone) in (1..).zip(zones) {
        cluster.label(store, &[("zone", *zone)]);
    }
}

fn short_rules(cluster: &SimCluster) -> Vec<String> {
    cluster.planner.short_rules(cluster.now).iter().map(ToString::to_string).collect()
}

/// The refusal that sums up why the Region is not repaired.
fn last_refusal(cluster: &SimCluster, region: u64) -> String {
    cluster.planner.explain_region(cluster.now, RegionId(region)).unwrap().now.last().unwrap().to_string()
}

#[test]
fn rules_that_compete_for_a_store_are_named_and_leaders_follow_their_rule_meanwhile() {
    for role in [TargetRole::Leader, TargetRole::Voter] {
        let mut cluster = cluster_of(3, 6);
        in_zones(&mut cluster, &["a", "b", "c"]);
        let rules = vec![
            rule("lead", role, 1, ("zone", "a")),
            rule("follow-a", TargetRole::Follower, 1, ("zone", "a")),
            rule("follow-c", TargetRole::Follower, 1, ("zone", "c")),
        ];
        set(&mut cluster, overriding(rules));
        let reported = "placement rules table/follow-a and table/lead need 2 different stores together, but have only \
                        1 in service; a new store needs zone=a";
        assert_eq!(short_rules(&cluster), [reported]);
        let follows_rule = |c: &SimCluster| c.regions.values().all(|r| r.report.leader.store == StoreId(1));
        cluster.run_until(60_000, "all leaders are in zone a", follows_rule);
        stays_quiet(&mut cluster);
        assert!(follows_rule(&cluster));
        let why = last_refusal(&cluster, 1);
        assert!(why.ends_with("placement rule table/follow-a needs another store with zone=a"), "{why}");
        cluster.add_store(4);
        cluster.label(4, &[("zone", "a")]);
        settle(&mut cluster, 120_000);
        assert!(short_rules(&cluster).is_empty() && !cluster.holds_any(2));
    }
}

#[test]
fn rules_that_can_share_out_their_stores_are_not_reported() {
    let mut cluster = cluster_of(4, 1);
    in_zones(&mut cluster, &["a", "b", "b", "b"]);
    set(&mut cluster, with_default(vec![rule("one", TargetRole::Voter, 1, ("zone", "a"))]));
    assert!(short_rules(&cluster).is_empty());
}

#[test]
fn an_isolation_level_that_the_stores_cannot_satisfy_is_named() {
    let mut cluster = SimCluster::new(unlimited(), 7, 3);
    in_zones(&mut cluster, &["a", "b", "b"]);
    let (location_labels, isolation_level) = (vec!["zone".to_owned()], "zone".to_owned());
    set(&mut cluster, overriding(vec![PlacementRule { location_labels, isolation_level, ..default_rule() }]));
    cluster.add_regions(&[(vec![1, 2], 10)]);
    cluster.run(15_000);
    let short = short_rules(&cluster);
    assert!(short[0].ends_with("have 2; a new store needs another value of zone"), "{short:?}");
    let why = last_refusal(&cluster, 1);
    assert!(why.ends_with("whose zone has no other replica of the region (isolation-level)"), "{why}");
    let view = cluster.planner.reader().get_by_id(RegionId(1)).unwrap();
    let fit = cluster.planner.why_not_store(cluster.now, &view, StoreId(3)).unwrap().unwrap();
    assert!(matches!(fit.refuses[..], [Refusal::SharesLocation { .. }]), "{fit:?}");
}

/// The tables have equal rules, which the planner stores only once.
#[test]
fn the_removal_of_the_last_tiflash_store_waits_for_the_rules_and_names_them() {
    let mut cluster = cluster_of(3, 3);
    cluster.add_store(9);
    cluster.label(9, &[("engine", "tiflash")]);
    let first = PlacementRule { id: "t1".to_owned(), end_key: "k000001".into(), ..tiflash(1) };
    let last = PlacementRule { id: "t3".to_owned(), start_key: "k000002".into(), ..tiflash(1) };
    set(&mut cluster, with_default(vec![first, last]));
    settle(&mut cluster, 60_000);
    assert_eq!(cluster.planner.too_few_stores_without(cluster.now, StoreId(9)), None);
    cluster.set_state(9, NodeState::Removing);
    cluster.run(30_000);
    assert!(cluster.holds_any(9));
    let why = last_refusal(&cluster, 3);
    assert!(
        why.contains("rule table/t3 needs another store with engine=tiflash, unless you remove"),
        "{why}"
    );
    set(&mut cluster, with_default(Vec::new()));
    cluster.run_until(60_000, "store 9 is a tombstone", |c| c.tombstones.contains(&StoreId(9)));
}

#[test]
fn many_large_regions_that_must_stay_do_not_hide_the_others_from_the_balance() {
    let mut cluster = cluster_of(3, 0);
    let held = KeyRange { start_key: Bytes::new(), end_key: Bytes::from_static(b"k001800") };
    cluster.send(Input::Labels(labelled("schedule", "deny", held)));
    let placement =
        |n: u64| (vec![n % 3 + 1, (n + 1) % 3 + 1, (n + 2) % 3 + 1], if n < 1_800 { 100 } else { 80 });
    cluster.add_regions(&(0..1_900).map(placement).collect::<Vec<_>>());
    cluster.add_store(4);
    cluster.run_until(60_000, "the new store has replicas", |cluster| cluster.holds_any(4));
}

/// TiDB writes this constraint into the rules of a placement policy.
#[test]
fn a_compute_node_gets_no_replica_although_a_rule_names_its_label() {
    let mut cluster = cluster_of(3, 30);
    cluster.add_store(9);
    cluster.label(9, &[("engine", "tiflash_compute")]);
    let not_tiflash = LabelConstraint { op: ConstraintOp::NotIn, ..LabelConstraint::is("engine", "tiflash") };
    let policy = PlacementRule { label_constraints: vec![not_tiflash], ..default_rule() };
    set(&mut cluster, overriding(vec![policy]));
    cluster.run(60_000);
    assert!(!cluster.holds_any(9) && is_satisfied(&cluster));
    let by_hand = scheduler::OperatorRequest::AddLearner { region: RegionId(1), store: StoreId(9) };
    let refusal = cluster.planner.add_operator(cluster.now, by_hand).unwrap_err();
    assert!(refusal.to_string().ends_with("a compute node stores no data"), "{refusal}");
}

#[test]
fn learners_do_not_wait_for_the_drain_of_a_healthy_store() {
    let mut cluster = SimCluster::new(Config::default(), 7, 4);
    let placement = |n: u64| (0..3).map(|nth| (n + nth) % 4 + 1).collect();
    cluster.add_regions(&(0..120).map(|n| (placement(n), 96)).collect::<Vec<_>>());
    cluster.add_store(9);
    cluster.label(9, &[("engine", "tiflash")]);
    let store_limits = [(StoreId(9), unlimited().default_store_limit)].into();
    cluster.send(Input::Config(Config { store_limits, ..Config::default() }));
    cluster.run(5_000);
    cluster.set_state(1, NodeState::Removing);
    set(&mut cluster, with_default(vec![tiflash(1)]));
    cluster.run_until(60_000, "each Region has its learner", |c| c.all_hold(9));
    assert!(cluster.holds_any(1), "the drain takes longer");
}

/// Keeps the Regions with these numbers away from the zone `new`, each with a rule of its own.
fn away_from_new_zone(numbers: std::ops::Range<usize>, regions: usize) -> PlacementRules {
    let away = LabelConstraint { op: ConstraintOp::NotIn, ..LabelConstraint::is("zone", "new") };
    let table = |nth: usize| PlacementRule {
        start_key: crate::simulated::key(nth, regions),
        end_key: crate::simulated::key(nth + 1, regions),
        label_constraints: vec![away.clone()],
        ..PlacementRule::new("table", &nth.to_string(), TargetRole::Voter, 3)
    };
    overriding(numbers.map(table).chain([default_rule()]).collect())
}

#[test]
fn only_a_change_for_many_regions_makes_the_planner_start_over() {
    let labelled = |regions: usize| {
        let labels = vec![RegionLabel { key: "schedule".to_owned(), value: "deny".to_owned() }];
        let ranges = vec![KeyRange { start_key: Bytes::new(), end_key: crate::simulated::key(regions, 400) }];
        let rule = LabelRule { id: "t".to_owned(), labels, ranges, splits: true, ..LabelRule::default() };
        Input::Labels(RegionLabels::new(vec![rule]).unwrap())
    };
    let placed = |regions| Input::Rules(away_from_new_zone(0..regions, 400));
    for (change, starts_over) in
        [(placed(1), false), (labelled(1), false), (placed(9), true), (labelled(9), true)]
    {
        let mut cluster = cluster_of(3, 400);
        set(&mut cluster, away_from_new_zone(0..0, 400));
        cluster.planner.tick(cluster.now);
        assert!(cluster.planner.next_wakeup() > cluster.now);
        cluster.send(change);
        assert_eq!(cluster.planner.next_wakeup() <= cluster.now, starts_over);
    }
}

#[test]
fn a_plan_that_outlasts_many_small_changes_starts_no_move_against_the_new_rules() {
    let mut cluster = cluster_of(3, 400);
    set(&mut cluster, away_from_new_zone(0..0, 400));
    cluster.limit(Rate::per_minute(30.0));
    cluster.add_store(4);
    cluster.label(4, &[("zone", "new")]);
    cluster.run_until(120_000, "the new store gets replicas", |cluster| cluster.holds_any(4));

    (1..=400).for_each(|tables| set(&mut cluster, away_from_new_zone(0..tables, 400)));
    let earlier = cluster.operator_log().count();
    cluster.run_until(600_000, "the new store is empty again", |cluster| !cluster.holds_any(4));
    cluster.run(60_000);
    let started = cluster.operator_log().skip(earlier).filter_map(|event| match &event.what {
        OperatorChange::Created(operator) => Some(operator),
        _ => None,
    });
    let mut steps = started.flat_map(|operator| &operator.steps).peekable();
    assert!(steps.peek().is_some(), "the replicas were moved back");
    assert!(!steps.any(|step| matches!(step, Step::AddLearner(peer) if peer.store == StoreId(4))));
}
