//! Placement rules with witnesses. The simulated stores check each command: no witness gets the leadership or
//! sends a snapshot, and enough voters keep their data.

use crate::simulated::SimCluster;
use scheduler::{
    Cause, CheckerName, ClusterChange, Config, Input, LabelConstraint, NodeState, OperatorChange,
    OperatorRequest, Peer, PeerRole, PlacementRule, PlacementRules, Rate, Refusal, RegionId, StoreId,
    StoreLimit, TargetRole,
};

const REGION_MIB: u64 = 60;
const INTERVAL_MS: u64 = 300_000;

fn config() -> Config {
    Config {
        default_store_limit: StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED },
        max_store_down_time_ms: 120_000,
        enable_witness: true,
        switch_witness_interval_ms: INTERVAL_MS,
        ..Config::default()
    }
}

fn voters(count: i64) -> PlacementRule {
    PlacementRule::new("pd", "default", TargetRole::Voter, count)
}

fn witness() -> PlacementRule {
    PlacementRule { is_witness: true, ..PlacementRule::new("pd", "witness", TargetRole::Voter, 1) }
}

fn set(cluster: &mut SimCluster, rules: Vec<PlacementRule>) {
    cluster.send(Input::Rules(PlacementRules::new(rules, Vec::new()).unwrap()));
}

fn pause_repairs(cluster: &mut SimCluster, for_ms: u64) {
    cluster.send(Input::PauseChecker { checker: CheckerName::Rule, for_ms });
}

/// Regions with this many full replicas, spread over all stores.
fn cluster_of(config: Config, stores: u64, regions: u64, replicas: u64) -> SimCluster {
    let mut cluster = SimCluster::new(Config { max_replicas: replicas as usize, ..config }, 7, stores);
    let placement = |n: u64| (0..replicas).map(|nth| (n + nth) % stores + 1).collect();
    cluster.add_regions(&(0..regions).map(|n| (placement(n), REGION_MIB)).collect::<Vec<_>>());
    cluster.run(5_000);
    cluster
}

/// Each Region has two full replicas and a witness.
fn settled(stores: u64, regions: u64) -> SimCluster {
    let mut cluster = cluster_of(config(), stores, regions, 3);
    set(&mut cluster, vec![voters(2), witness()]);
    cluster.run_until(60_000, "each Region has a witness", |c| all_have(c, 2, 1));
    cluster
}

/// True when no operator runs, and each Region has these voters on stores in service, and no other peers.
fn all_have(cluster: &SimCluster, full: usize, witnesses: usize) -> bool {
    let is_ready =
        |peer: &Peer| peer.role == PeerRole::Voter && cluster.up_stores().any(|up| up == peer.store);
    cluster.planner.operators().next().is_none()
        && cluster.regions.values().all(|region| {
            let peers = &region.report.meta.peers;
            peers.len() == full + witnesses
                && peers.iter().all(is_ready)
                && peers.iter().filter(|peer| peer.is_witness).count() == witnesses
                && !region.report.leader.is_witness
        })
}

/// The store of the witness of Region 1, or of its full follower.
fn follower(cluster: &SimCluster, is_witness: bool) -> u64 {
    let region = cluster.region(1);
    let is_meant = |peer: &&Peer| peer.is_witness == is_witness && peer.id != region.leader.id;
    region.meta.peers.iter().find(is_meant).unwrap().store.0
}

fn started(cluster: &SimCluster, cause: Cause) -> usize {
    let is_meant =
        |change: &OperatorChange| matches!(change, OperatorChange::Created(view) if view.cause == cause);
    cluster.operator_log().filter(|event| is_meant(&event.what)).count()
}

fn why(cluster: &SimCluster) -> Vec<Refusal> {
    cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap().now
}

fn planned_mib(cluster: &SimCluster) -> u64 {
    let summary = |store: &StoreId| cluster.planner.store_summary(cluster.now, *store).unwrap();
    cluster.stores.keys().map(|store| summary(store).region_size_bytes >> 20).sum()
}

#[test]
fn replicas_become_witnesses_only_with_the_setting_and_weigh_as_empty_regions() {
    let mut cluster = cluster_of(Config { enable_witness: false, ..config() }, 3, 30, 3);
    set(&mut cluster, vec![voters(2), witness()]);
    cluster.run(60_000);
    assert_eq!(cluster.operators_created(), 0);
    cluster.send(Input::Config(config()));
    cluster.run_until(60_000, "each Region has a witness", |c| all_have(c, 2, 1));
    cluster.run(60_000);
    assert_eq!((cluster.operators_created(), cluster.moved_bytes), (30, 0));
    assert!(cluster.sizes_even(), "{:?}", cluster.sizes_mib());
    assert_eq!(planned_mib(&cluster), 30 * (2 * REGION_MIB + 1));

    pause_repairs(&mut cluster, 120_000);
    cluster.send(Input::Config(Config { enable_witness: false, ..config() }));
    cluster.run(60_000);
    assert_eq!((cluster.operators_created(), planned_mib(&cluster)), (30, 30 * 3 * REGION_MIB));
    cluster.send(Input::Config(config()));
    assert_eq!(planned_mib(&cluster), 30 * (2 * REGION_MIB + 1));
}

#[test]
fn witnesses_become_full_replicas_when_the_setting_is_switched_off() {
    let mut cluster = settled(3, 6);
    cluster.send(Input::Config(Config { enable_witness: false, ..config() }));
    cluster.run_until(120_000, "no witness is left", |c| all_have(c, 3, 0));
    assert_eq!(started(&cluster, Cause::FixNonWitness), 6);
}

#[test]
fn without_the_setting_a_leading_witness_transfers_the_leadership_and_gets_the_data() {
    let mut cluster = SimCluster::new(Config { enable_witness: false, ..config() }, 7, 3);
    cluster.add_regions(&[(vec![1, 2, 3], REGION_MIB)]);
    change_peer(&mut cluster, 1, 1, PeerRole::Voter, true);
    cluster.regions.get_mut(&RegionId(1)).unwrap().report.leader.is_witness = true;
    cluster.run_until(120_000, "no witness is left", |c| all_have(c, 3, 0));
    assert_eq!(started(&cluster, Cause::FixLeaderRole), 1);
}

#[test]
fn the_last_full_replica_stays_also_without_the_setting() {
    let mut cluster = settled(3, 6);
    pause_repairs(&mut cluster, 70_000);
    cluster.send(Input::Config(Config { enable_witness: false, leader_schedule_limit: 0, ..config() }));
    for region in cluster.regions.values_mut() {
        region.report.leader = *region.report.meta.peers.iter().find(|peer| peer.is_witness).unwrap();
        region.report.term += 1;
    }
    cluster.run(70_000);
    set(&mut cluster, vec![voters(1)]);
    cluster.run(300_000);
    for region in cluster.regions.values() {
        let peers = &region.report.meta.peers;
        assert!(peers.len() < 3 && peers.iter().any(|peer| !peer.is_witness), "{peers:?}");
    }
}

#[test]
fn a_missing_witness_costs_no_data_and_no_store_limit() {
    let limit = StoreLimit { add_peer: Rate::per_minute(0.001), remove_peer: Rate::per_minute(0.001) };
    let mut cluster = cluster_of(Config { default_store_limit: limit, ..config() }, 4, 20, 2);
    set(&mut cluster, vec![voters(2), witness()]);
    cluster.run_until(60_000, "each Region has a witness", |c| all_have(c, 2, 1));
    assert_eq!((started(&cluster, Cause::AddMissingPeer), started(&cluster, Cause::FixWitness)), (20, 0));
    assert_eq!(cluster.moved_bytes, 0);
}

#[test]
fn witnesses_get_their_data_back_when_no_rule_asks_for_them() {
    let mut cluster = settled(3, 6);
    cluster.send(Input::Rules(PlacementRules::default()));
    cluster.run_until(60_000, "all replicas are full", |c| all_have(c, 3, 0));
    assert_eq!((started(&cluster, Cause::FixNonWitness), cluster.moved_bytes >> 20), (6, 6 * REGION_MIB));
}

#[test]
fn a_surplus_witness_leaves_before_a_full_replica() {
    let mut cluster = settled(3, 6);
    set(&mut cluster, vec![voters(2)]);
    cluster.run_until(60_000, "the witnesses are gone", |c| all_have(c, 2, 0));
    assert_eq!(started(&cluster, Cause::FixNonWitness), 0);
}

#[test]
fn the_leader_moves_before_its_replica_becomes_a_witness() {
    let mut cluster = cluster_of(config(), 3, 6, 3);
    cluster.label(3, &[("disk", "small")]);
    let label_constraints = vec![LabelConstraint::is("disk", "small")];
    set(&mut cluster, vec![voters(2), PlacementRule { label_constraints, ..witness() }]);
    cluster.run_until(60_000, "each Region has a witness", |c| all_have(c, 2, 1));
    assert_eq!((cluster.sizes_mib()[&StoreId(3)], cluster.moved_bytes), (6, 0));
}

#[test]
fn a_witness_stands_in_for_a_replica_that_is_down_and_the_way_back_waits() {
    let mut cluster = settled(3, 1);
    let lost = follower(&cluster, false);
    cluster.kill(lost);
    cluster.run_until(60_000, "the witness has the data", |c| {
        started(c, Cause::PromoteWitnessForDown) == 1 && c.planner.operators().next().is_none()
    });
    cluster.run(30_000);
    assert!(cluster.region(1).meta.peers.iter().all(|peer| !peer.is_witness));
    cluster.revive(lost);
    cluster.run(30_000);
    assert!(all_have(&cluster, 3, 0));
    assert!(matches!(why(&cluster)[..], [Refusal::WitnessInterval { .. }]), "{:?}", why(&cluster));
    cluster.run_until(INTERVAL_MS, "the Region has a witness again", |c| all_have(c, 2, 1));
}

#[test]
fn a_stale_down_time_gives_no_data_to_a_witness() {
    let mut cluster = settled(3, 1);
    let mut report = cluster.region(1).clone();
    let healthy = report.meta.peer_on(StoreId(follower(&cluster, false))).unwrap().id;
    report.down = vec![scheduler::DownPeer { peer: healthy, seconds: 3_600 }];
    cluster.send(Input::RegionHeartbeat(report));
    cluster.run(30_000);
    assert_eq!(started(&cluster, Cause::PromoteWitnessForDown), 0);
}

#[test]
fn no_replica_drops_its_data_while_another_one_is_lost() {
    let mut cluster = cluster_of(config(), 3, 1, 3);
    cluster.label(3, &[("disk", "small")]);
    cluster.kill(2);
    let label_constraints = vec![LabelConstraint::is("disk", "small")];
    set(&mut cluster, vec![voters(2), PlacementRule { label_constraints, ..witness() }]);
    cluster.run(60_000);
    assert_eq!(started(&cluster, Cause::FixWitness), 0);
    assert!(
        matches!(why(&cluster)[..], [Refusal::TooFewHealthy { healthy: 1, needed: 2, .. }]),
        "{:?}",
        why(&cluster)
    );
    cluster.revive(2);
    cluster.run_until(60_000, "the Region has a witness", |c| all_have(c, 2, 1));
}

#[test]
fn a_witness_is_no_healthy_copy() {
    let cluster = settled(3, 1);
    let view = cluster.planner.reader().get_by_id(RegionId(1)).unwrap();
    let voters = cluster.planner.region_fit(cluster.now, &view).voters();
    assert_eq!((voters.living, voters.healthy), (3, 2));
}

#[test]
fn lost_stores_are_replaced_also_where_a_witness_wins_the_election() {
    let mut cluster = settled(5, 30);
    // The first peer that lives wins a simulated election.
    for region in cluster.regions.values_mut() {
        region.report.meta.peers.sort_by_key(|peer| !peer.is_witness);
    }
    cluster.kill(1);
    cluster.run_until(600_000, "all Regions are whole", |c| all_have(c, 2, 1));
    assert!(started(&cluster, Cause::FixLeaderRole) > 0, "a witness has led");
}

#[test]
fn a_drain_moves_witnesses_without_data_as_its_forecast_says() {
    let mut cluster = settled(6, 60);
    // Only the drain moves replicas.
    cluster.send(Input::Config(Config { region_schedule_limit: 0, ..config() }));
    cluster.run(60_000);
    let change = ClusterChange { drained: vec![StoreId(1)], ..ClusterChange::default() };
    let forecast = cluster.planner.forecast_input(cluster.now).forecast(&change, || true).unwrap();
    let (held, before) = (cluster.regions.held(StoreId(1)), cluster.moved_bytes);
    assert!(held.bytes >> 20 < held.replicas * REGION_MIB, "the store has witnesses");
    cluster.set_state(1, NodeState::Removing);
    cluster.run_until(300_000, "the store is empty", |c| all_have(c, 2, 1));
    assert_eq!((cluster.moved_bytes - before, forecast.moved_bytes), (held.bytes, held.bytes));
    assert_eq!(started(&cluster, Cause::FixWitness), 60);
}

#[test]
fn a_witness_that_a_user_moves_stays_one_and_does_not_lead() {
    let mut cluster = settled(4, 1);
    let (region, from) = (RegionId(1), StoreId(follower(&cluster, true)));
    let lead = OperatorRequest::TransferLeader { region, to: from };
    assert!(matches!(cluster.planner.add_operator(cluster.now, lead), Err(Refusal::NotVoter(_))));
    cluster.send(Input::AddOperator(OperatorRequest::TransferPeer { region, from, to: StoreId(4) }));
    cluster.run_until(60_000, "the witness has moved", |c| all_have(c, 2, 1));
    assert_eq!((follower(&cluster, true), cluster.moved_bytes), (4, 0));
}

#[test]
fn regions_merge_once_their_witnesses_are_on_the_same_store() {
    let mut cluster = settled(3, 6);
    let merges = Config { split_merge_interval_ms: 0, max_merge_region_kib: 1 << 20, ..config() };
    cluster.send(Input::Config(merges));
    cluster.run_until(600_000, "one Region is left", |c| c.regions.len() == 1 && all_have(c, 2, 1));
}

#[test]
fn stores_that_ignore_the_switch_are_not_asked_again_at_once() {
    let mut cluster = cluster_of(config(), 3, 1, 3);
    cluster.deaf = true;
    set(&mut cluster, vec![voters(2), witness()]);
    cluster.run(200_000);
    assert_eq!(cluster.operators_created(), 1);
    assert!(matches!(why(&cluster)[..], [Refusal::WitnessInterval { .. }]), "{:?}", why(&cluster));
}

#[test]
fn a_rule_list_with_only_witnesses_keeps_the_data() {
    let mut cluster = cluster_of(config(), 3, 3, 2);
    set(&mut cluster, vec![PlacementRule { count: 2, ..witness() }]);
    cluster.run(60_000);
    assert!(all_have(&cluster, 2, 0) && why(&cluster).is_empty());
}

/// Changes the peer of a Region on a store before the planner knows the Region.
fn change_peer(cluster: &mut SimCluster, region: u64, store: u64, role: PeerRole, is_witness: bool) {
    let peers = &mut cluster.regions.get_mut(&RegionId(region)).unwrap().report.meta.peers;
    let peer = peers.iter_mut().find(|peer| peer.store == StoreId(store)).unwrap();
    *peer = Peer { role, is_witness, ..*peer };
}

/// Stores 3 and 4 each have the learner of one Region and the witness of the other.
#[test]
fn a_merge_changes_both_the_role_and_the_witness_flag_of_a_peer() {
    let mut cluster = SimCluster::new(config(), 7, 4);
    set(
        &mut cluster,
        vec![voters(2), witness(), PlacementRule::new("pd", "learner", TargetRole::Learner, 1)],
    );
    cluster.add_regions(&vec![(vec![1, 2, 3, 4], REGION_MIB); 2]);
    for (region, learner, witness) in [(1, 3, 4), (2, 4, 3)] {
        change_peer(&mut cluster, region, learner, PeerRole::Learner, false);
        change_peer(&mut cluster, region, witness, PeerRole::Voter, true);
    }
    cluster.run(5_000);
    let merge = OperatorRequest::Merge { region: RegionId(1), target: RegionId(2) };
    cluster.planner.add_operator(cluster.now, merge).unwrap();
    cluster.run_until(30_000, "one Region is left", |c| c.regions.len() == 1);
}

/// The full replica of Region 3 leaves store 1 for the new store. Store 1 would then be the best store for
/// the witness, but it keeps the peer that it has.
#[test]
fn a_scatter_does_not_plan_a_witness_for_the_store_of_a_full_replica() {
    let mut cluster =
        SimCluster::new(Config { region_schedule_limit: 0, leader_schedule_limit: 0, ..config() }, 7, 4);
    set(&mut cluster, vec![voters(2), witness()]);
    cluster.add_regions(&[[1, 2, 3], [2, 3, 4], [1, 3, 4]].map(|stores| (stores.to_vec(), REGION_MIB)));
    (1..=3).for_each(|region| change_peer(&mut cluster, region, 3, PeerRole::Voter, true));
    for region in (1..=3).map(RegionId) {
        if region == RegionId(3) {
            cluster.add_store(5);
        }
        cluster.run(5_000);
        let scatter = OperatorRequest::Scatter { region, group: "table".to_owned(), skips_limits: true };
        let started = cluster.planner.add_operator(cluster.now, scatter);
        assert!(matches!(started, Ok(_) | Err(Refusal::NothingToDo(_))), "{started:?}");
    }
    cluster.run_until(30_000, "store 5 has a replica", |c| c.holds_any(5) && all_have(c, 2, 1));
    assert_eq!(started(&cluster, Cause::FixWitness), 0);
}

#[test]
fn a_forecast_elects_a_full_replica_when_the_leader_is_lost() {
    for enable_witness in [true, false] {
        let mut cluster =
            SimCluster::new(Config { enable_witness, leader_schedule_limit: 0, ..config() }, 7, 4);
        set(&mut cluster, vec![voters(2), witness()]);
        cluster.add_regions(&[(vec![1, 2, 3], REGION_MIB)]);
        change_peer(&mut cluster, 1, 2, PeerRole::Voter, true);
        pause_repairs(&mut cluster, 60_000);
        cluster.run(5_000);
        let change = ClusterChange { lost: vec![StoreId(1)], ..ClusterChange::default() };
        let forecast = cluster.planner.forecast_input(cluster.now).forecast(&change, || true).unwrap();
        let leaders: Vec<u64> = forecast.stores.iter().map(|store| store.after.leaders).collect();
        assert_eq!((leaders, forecast.leader_transfers), (vec![0, 0, 1, 0], 0));
    }
}

/// Unsafe recovery leaves this state if the witness has a newer log than the learner, and no other peer is
/// left.
#[test]
fn a_witness_that_is_the_only_voter_passes_the_leadership_to_a_learner() {
    let mut cluster = SimCluster::new(config(), 7, 3);
    set(&mut cluster, vec![voters(2), witness()]);
    cluster.add_regions(&[(vec![1, 2], REGION_MIB)]);
    change_peer(&mut cluster, 1, 1, PeerRole::Voter, true);
    change_peer(&mut cluster, 1, 2, PeerRole::Learner, false);
    cluster.regions.get_mut(&RegionId(1)).unwrap().report.leader.is_witness = true;
    cluster.run_until(60_000, "the Region is whole", |c| all_have(c, 2, 1));
}
