//! Affinity groups: their Regions gather on the same stores and stay there.

use std::collections::BTreeSet;

use crate::simulated::SimCluster;
use scheduler::{
    AffinityGroup, Config, Effect, Input, KeyRange, LabelRule, OperatorKind, OperatorRequest, PeerRole, Rate,
    Refusal, RegionId, RegionLabels, RegionReport, StoreId, StoreLimit,
};

const REGIONS: usize = 20;

fn config() -> Config {
    let unlimited = StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED };
    Config { affinity_schedule_limit: 64, default_store_limit: unlimited, ..Config::default() }
}

/// A cluster of five stores, whose Regions are spread over them.
fn cluster_of(config: Config) -> SimCluster {
    let mut cluster = SimCluster::new(config, 7, 5);
    let stores = |n: usize| (0..3).map(|nth| (n as u64 + nth) % 5 + 1).collect();
    let regions: Vec<(Vec<u64>, u64)> = (0..REGIONS).map(|n| (stores(n), 10)).collect();
    cluster.add_regions(&regions);
    cluster
}

/// The keys of half of the Regions.
fn table() -> KeyRange {
    KeyRange { start_key: crate::simulated::key(5, REGIONS), end_key: crate::simulated::key(15, REGIONS) }
}

fn group(id: &str, range: KeyRange, stores: &[StoreId]) -> LabelRule {
    LabelRule {
        id: format!("affinity_group/{id}"),
        ranges: vec![range],
        splits: true,
        affinity: Some(AffinityGroup { id: id.to_owned(), stores: stores.to_vec() }),
        ..LabelRule::default()
    }
}

fn place_table(cluster: &mut SimCluster, stores: &[StoreId]) {
    cluster.send(Input::Labels(RegionLabels::new(vec![group("t", table(), stores)]).unwrap()));
}

/// The groups with the stores that the planner has chosen for them, in order.
fn choices(cluster: &SimCluster) -> Vec<(String, Vec<StoreId>)> {
    let chosen = cluster.effects.iter().filter_map(|effect| match effect {
        Effect::AffinityStores { group, new, .. } => Some((group.clone(), new.clone())),
        _ => None,
    });
    chosen.collect()
}

fn in_table(cluster: &SimCluster) -> Vec<&RegionReport> {
    cluster
        .regions
        .values()
        .map(|region| &region.report)
        .filter(|report| table().holds(&report.meta))
        .collect()
}

fn is_gathered(cluster: &SimCluster, stores: &[StoreId]) -> bool {
    let wanted: BTreeSet<StoreId> = stores.iter().copied().collect();
    in_table(cluster).iter().all(|report| {
        let peers = &report.meta.peers;
        let voters: BTreeSet<StoreId> =
            peers.iter().filter(|peer| peer.role == PeerRole::Voter).map(|peer| peer.store).collect();
        voters == wanted && peers.len() == wanted.len() && report.leader.store == stores[0]
    })
}

/// Records the last choice of the planner, and waits until the Regions are there.
fn gather(cluster: &mut SimCluster) -> Vec<StoreId> {
    let (_, stores) = choices(cluster).pop().unwrap();
    place_table(cluster, &stores);
    cluster.run_until(120_000, "the Regions are on the stores of their group", |c| is_gathered(c, &stores));
    stores
}

#[test]
fn the_regions_of_a_group_gather_and_the_balance_leaves_them_there() {
    let mut cluster = cluster_of(config());
    place_table(&mut cluster, &[]);
    cluster.run_until(30_000, "the planner chooses stores", |c| !choices(c).is_empty());
    let stores = gather(&mut cluster);
    assert_eq!(stores.len(), 3);
    let created = cluster.operators_created();
    cluster.add_store(6);
    cluster.run(120_000);
    assert!(cluster.operators_created() > created && cluster.holds_any(6), "the others move");
    assert!(is_gathered(&cluster, &stores));
    let region = in_table(&cluster)[0].meta.id;
    let why = cluster.planner.explain_region(cluster.now, region).unwrap();
    assert!(matches!(why.now[..], [Refusal::LabelForbids { .. }]), "{why:?}");
    let scatter = OperatorRequest::Scatter { region, group: "t".to_owned(), skips_limits: true };
    assert_eq!(cluster.planner.add_operator(cluster.now, scatter), Err(Refusal::NothingToDo(region)));
}

#[test]
fn a_group_gets_other_stores_when_one_is_lost() {
    let mut cluster = cluster_of(Config { max_store_down_time_ms: 60_000, ..config() });
    place_table(&mut cluster, &[StoreId(1), StoreId(2), StoreId(3)]);
    cluster.run_until(120_000, "gathered", |c| is_gathered(c, &[StoreId(1), StoreId(2), StoreId(3)]));
    assert!(choices(&cluster).is_empty(), "the chosen stores satisfy the rules");
    cluster.kill(1);
    cluster.run_until(300_000, "the planner chooses others", |c| !choices(c).is_empty());
    let stores = gather(&mut cluster);
    assert!(stores.len() == 3 && !stores.contains(&StoreId(1)), "{stores:?}");
}

#[test]
fn stores_that_do_not_satisfy_the_rules_are_replaced() {
    let mut cluster = cluster_of(config());
    cluster.run(15_000);
    place_table(&mut cluster, &[StoreId(1), StoreId(2)]);
    for _ in 0..100 {
        cluster.run(300);
        assert!(cluster.regions.values().all(|region| region.report.meta.peers.len() >= 3));
    }
    assert_eq!(gather(&mut cluster).len(), 3);
}

#[test]
fn the_leaders_of_different_groups_are_on_different_stores() {
    let mut cluster = SimCluster::new(config(), 7, 3);
    cluster.add_regions(&(0..3).map(|_| (vec![1, 2, 3], 10)).collect::<Vec<_>>());
    let range = |nth| KeyRange {
        start_key: crate::simulated::key(nth, 3),
        end_key: crate::simulated::key(nth + 1, 3),
    };
    let groups = (0..3).map(|nth| group(&format!("t{nth}"), range(nth), &[])).collect();
    cluster.send(Input::Labels(RegionLabels::new(groups).unwrap()));
    cluster.run_until(30_000, "each group has stores", |c| choices(c).len() >= 3);
    let chosen = choices(&cluster);
    let (groups, leaders): (BTreeSet<&str>, BTreeSet<StoreId>) =
        chosen[..3].iter().map(|(group, stores)| (group.as_str(), stores[0])).unzip();
    assert_eq!((groups.len(), leaders.len()), (3, 3), "{chosen:?}");
}

#[test]
fn one_run_chooses_the_stores_of_many_small_groups() {
    const GROUPS: usize = 400;
    let mut cluster = SimCluster::new(Config { leader_schedule_limit: 0, ..config() }, 7, 3);
    cluster.add_regions(&vec![(vec![1, 2, 3], 10); GROUPS]);
    cluster.run(15_000);
    let range = |nth| KeyRange {
        start_key: crate::simulated::key(nth, GROUPS),
        end_key: crate::simulated::key(nth + 1, GROUPS),
    };
    let groups = (0..GROUPS).map(|nth| group(&format!("t{nth}"), range(nth), &[])).collect();
    cluster.send(Input::Labels(RegionLabels::new(groups).unwrap()));
    cluster.run_until(1_000, "each group has stores", |c| choices(c).len() == GROUPS);
}

#[test]
fn a_limit_of_0_switches_groups_off() {
    let mut cluster = cluster_of(Config { affinity_schedule_limit: 0, ..config() });
    place_table(&mut cluster, &[StoreId(1), StoreId(2), StoreId(3)]);
    cluster.run(60_000);
    assert!(!is_gathered(&cluster, &[StoreId(1), StoreId(2), StoreId(3)]));
    assert!(cluster.operator_log().all(|event| event.kind != OperatorKind::Affinity));
    assert!(!cluster.planner.group_stores().are_available(&[StoreId(1)]));
}

#[test]
fn gathered_regions_merge_up_to_a_limit_of_their_own() {
    let config = Config { split_merge_interval_ms: 5_000, max_merge_region_kib: 1 << 10, ..config() };
    let mut cluster = cluster_of(config);
    let stores = [StoreId(1), StoreId(2), StoreId(3)];
    place_table(&mut cluster, &stores);
    // Each has 10 MiB.
    cluster.run_until(300_000, "one Region has the keys of the table", |c| in_table(c).len() == 1);
    assert_eq!(cluster.regions.len(), REGIONS - 9, "the others do not merge");
    let region = in_table(&cluster)[0].meta.id;
    let refused = cluster.planner.check_own_split(region);
    assert!(matches!(refused, Err(Refusal::LabelForbids { .. })), "{refused:?}");
    let other =
        cluster.regions.values().map(|r| &r.report.meta).find(|meta| !table().holds(meta)).unwrap().id;
    assert_eq!(cluster.planner.check_own_split(other), Ok(()));
    assert_eq!(cluster.planner.check_own_split(RegionId(u64::MAX)), Ok(()));
}
