//! Repairs in a small simulated cluster that carries out the commands.

use crate::simulated::SimCluster;
use scheduler::{
    Action, Cause, Config, Effect, NodeState, OperatorChange, OperatorRequest, Refusal, RegionId, Step,
    StoreId, StoreState,
};

fn on_each(stores: &[u64], regions: usize) -> Vec<(Vec<u64>, u64)> {
    (0..regions)
        .map(|n| {
            let mut placement = stores.to_vec();
            placement.rotate_left(n % stores.len());
            (placement, 10)
        })
        .collect()
}

fn quick_config() -> Config {
    Config { max_store_down_time_ms: 60_000, ..Config::default() }
}

#[test]
fn missing_replicas_are_added_as_learners_and_promoted() {
    let mut cluster = SimCluster::new(Config::default(), 1, 1);
    cluster.add_regions(&[(vec![1], 1), (vec![1], 1), (vec![1], 1)]);
    cluster.run(5_000);
    assert_eq!(cluster.operators_created(), 0, "one store cannot hold a second replica");
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    assert!(!why.is_healthy);
    assert!(matches!(why.now.last(), Some(Refusal::NoTarget { stores: 1, up: 1, .. })), "{why:?}");
    assert!(why.now.contains(&Refusal::HoldsReplica(StoreId(1))));
    cluster.add_store(2);
    cluster.add_store(3);
    cluster.run_until(20_000, "three voters each", SimCluster::all_replicated);
    let created = cluster.operator_log().find_map(|e| match &e.what {
        OperatorChange::Created(view) => Some(view.clone()),
        _ => None,
    });
    let created = created.unwrap();
    assert_eq!(created.cause, Cause::AddMissingPeer);
    assert!(matches!(created.steps[..], [Step::AddLearner(_), Step::PromoteLearner(_)]), "{created:?}");
}

#[test]
fn a_removing_store_is_drained_and_becomes_a_tombstone() {
    let mut cluster = SimCluster::new(Config::default(), 1, 4);
    cluster.add_regions(&on_each(&[1, 2, 3], 30));
    cluster.run(3_000);
    cluster.set_state(2, NodeState::Removing);
    cluster.run_until(60_000, "store 2 is a tombstone", |c| c.tombstones.contains(&StoreId(2)));
    assert!(cluster.all_replicated());
    assert_eq!(NodeState::Removed.store_state(), StoreState::Tombstone);
    // A leader transfers its leadership before the snapshot is sent. All replicas leave through a joint
    // change.
    for event in cluster.operator_log() {
        if let OperatorChange::Created(view) = &event.what
            && view.cause == Cause::ReplaceOfflinePeer
        {
            let steps = match &view.steps[..] {
                [Step::TransferLeader { .. }, rest @ ..] => rest,
                rest => rest,
            };
            assert!(
                matches!(
                    steps,
                    [
                        Step::AddLearner(_),
                        Step::EnterJoint { .. },
                        Step::LeaveJoint { .. },
                        Step::RemovePeer(_)
                    ]
                ),
                "{view:?}"
            );
        }
    }
}

#[test]
fn a_drain_without_a_place_names_its_blocker() {
    let mut cluster = SimCluster::new(Config::default(), 1, 3);
    cluster.add_regions(&on_each(&[1, 2, 3], 3));
    cluster.run(3_000);
    cluster.set_state(2, NodeState::Removing);
    cluster.run(30_000);
    assert!(cluster.regions.values().all(|r| r.report.meta.peer_on(StoreId(2)).is_some()));
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    assert!(matches!(why.now.last(), Some(Refusal::NoTarget { stores: 3, up: 2, .. })), "{why:?}");
    let reported = "no store can take a replica of region 1: 2 of 3 stores are in service; 3 hold a replica of it; start another store";
    assert_eq!(why.now.last().unwrap().to_string(), reported);
    assert!(matches!(why.kept.last().unwrap().refusal, Refusal::NoTarget { .. }));
    assert!(cluster.tombstones.is_empty());
    assert!(
        cluster.planner.refusal_counts().any(|(kind, n)| kind == scheduler::RefusalKind::NoTarget && n >= 3)
    );
}

#[test]
fn a_drain_whose_operators_time_out_again_and_again_names_them() {
    // Switch off the balance, so that leaders stay where they are.
    let config = Config { leader_schedule_limit: 0, region_schedule_limit: 0, ..Config::default() };
    let mut cluster = SimCluster::new(config, 1, 4);
    cluster.add_regions(&[(vec![1, 2, 3], 10), (vec![3, 2, 1], 100)]);
    cluster.run(3_000);
    cluster.deaf = true;
    cluster.set_state(2, NodeState::Removing);
    let drain = |c: &SimCluster| c.planner.drain_of(c.now, StoreId(2)).unwrap();
    let limit_ms = 600_000;
    cluster.run(limit_ms + 10_000);
    assert_eq!(drain(&cluster).stopped, None, "one of them may be bad luck");
    cluster.run(limit_ms + 10_000);
    let stop = drain(&cluster).stopped.expect("both have timed out twice");
    let Refusal::TimesOut { times: 4, last, .. } = &stop.refusal else { panic!("{stop:?}") };
    assert!(last.starts_with("add-learner peer"), "{last}");
    assert!(last.ends_with("on store 4 showed no effect within 10 m"), "{last}");
    assert_eq!((stop.regions.len(), stop.looked), (2, 2));
    cluster.run(5_000);
    assert!(cluster.planner.operators().next().is_some(), "it is tried again");
    assert!(drain(&cluster).stopped.is_some(), "which makes it no better");

    cluster.deaf = false;
    cluster.run_until(60_000, "a repair is finished", |c| drain(c).left == 1);
    let still = drain(&cluster).stopped.unwrap().regions;
    let left = |id: &RegionId| cluster.region(id.0).meta.peer_on(StoreId(2)).is_some();
    assert!(still.len() == 1 && still.iter().all(left), "the other one has shown nothing yet: {still:?}");
    cluster.run_until(60_000, "store 2 is a tombstone", |c| c.tombstones.contains(&StoreId(2)));
}

/// Lets no Region obey after `fault`. `stop` must report the timeouts from their second round on, without a
/// gap, and only until a repair finishes.
fn check_timeouts_are_reported(fault: fn(&mut SimCluster), stop: fn(&SimCluster) -> Option<Refusal>) {
    // The planner tries a few Regions again and again, or each of many in turn.
    for regions in [24, 600] {
        let config = Config { leader_schedule_limit: 0, region_schedule_limit: 0, ..quick_config() };
        let mut cluster = SimCluster::new(config, 1, 4);
        cluster.add_regions(&vec![(vec![1, 2, 3], 96); regions]);
        cluster.run(3_000);
        cluster.deaf = true;
        fault(&mut cluster);
        cluster.run(15 * 60_000);
        assert_eq!(stop(&cluster), None, "one round of timeouts may be bad luck");

        cluster.run(8 * 60_000);
        for _ in 0..20 {
            assert!(matches!(stop(&cluster), Some(Refusal::TimesOut { .. })), "{:?}", stop(&cluster));
            cluster.run(3_500);
        }

        cluster.deaf = false;
        cluster.run_until(60_000, "the report ends", |c| stop(c).is_none());
    }
}

#[test]
fn a_drain_is_stuck_if_its_regions_wait_behind_operators_that_time_out() {
    check_timeouts_are_reported(
        |c| c.set_state(2, NodeState::Removing),
        |c| Some(c.planner.drain_of(c.now, StoreId(2))?.stopped?.refusal),
    );
}

#[test]
fn repairs_that_keep_timing_out_are_blocked_until_one_finishes() {
    check_timeouts_are_reported(
        |c| c.kill(2),
        |c| Some(c.planner.survey_input(c.now).repairs.pop()?.refusal),
    );
}

#[test]
fn the_timeouts_of_one_region_are_not_blamed_for_another_drain() {
    let config = Config { leader_schedule_limit: 0, region_schedule_limit: 0, ..Config::default() };
    let mut cluster = SimCluster::new(config, 1, 5);
    cluster.add_regions(&[(vec![1, 2, 3], 10), (vec![1, 4, 3], 10)]);
    cluster.run(3_000);
    cluster.deaf = true;
    cluster.set_state(2, NodeState::Removing);
    cluster.run(21 * 60_000);
    cluster.set_state(4, NodeState::Removing);
    let is_stuck = |store| cluster.planner.drain_of(cluster.now, StoreId(store)).unwrap().stopped.is_some();
    assert_eq!([is_stuck(2), is_stuck(4)], [true, false]);
}

#[test]
fn replicas_of_a_dead_store_are_made_up_elsewhere() {
    let mut cluster = SimCluster::new(quick_config(), 1, 4);
    cluster.add_regions(&on_each(&[1, 2, 3], 20));
    cluster.run(5_000);
    cluster.kill(3);
    cluster.run(50_000);
    let moved = |c: &SimCluster| c.regions.values().all(|r| r.report.meta.peer_on(StoreId(3)).is_none());
    assert!(
        cluster.regions.values().any(|r| r.report.meta.peer_on(StoreId(3)).is_some()),
        "not before the limit"
    );
    cluster.run_until(120_000, "all replicas moved off store 3", moved);
    cluster.run_until(60_000, "all replicated", SimCluster::all_replicated);
}

#[test]
fn a_store_back_in_time_keeps_its_replicas() {
    let mut cluster = SimCluster::new(quick_config(), 1, 4);
    cluster.add_regions(
        &on_each(&[1, 2, 3, 4], 12)
            .into_iter()
            .map(|(mut s, z)| (s.drain(..3).collect(), z))
            .collect::<Vec<_>>(),
    );
    cluster.run(5_000);
    cluster.kill(3);
    cluster.run(40_000);
    cluster.revive(3);
    cluster.run(60_000);
    assert_eq!(cluster.operator_log().filter(|e| e.kind == scheduler::OperatorKind::Replica).count(), 0);
}

#[test]
fn an_extra_replica_goes_and_an_extra_learner_too() {
    let mut cluster = SimCluster::new(Config::default(), 1, 5);
    cluster.add_regions(&[(vec![1, 2, 3, 4], 10), (vec![2, 3, 4], 10)]);
    let region = cluster.regions.get_mut(&RegionId(2)).unwrap();
    let learner = scheduler::Peer::learner(scheduler::PeerId(77), StoreId(5));
    region.report.meta.peers.push(learner);
    cluster.run_until(10_000, "three voters each", SimCluster::all_replicated);
    assert!(cluster.region(1).meta.peers.len() == 3);
    assert_eq!(cluster.region(2).meta.peer_on(StoreId(5)), None);
}

#[test]
fn a_learner_left_behind_takes_the_empty_place() {
    let mut cluster = SimCluster::new(Config::default(), 1, 4);
    cluster.add_regions(&[(vec![1, 2], 10)]);
    let learner = scheduler::Peer::learner(scheduler::PeerId(77), StoreId(3));
    cluster.regions.get_mut(&RegionId(1)).unwrap().report.meta.peers.push(learner);
    cluster.run_until(10_000, "three voters", SimCluster::all_replicated);
    assert_eq!(cluster.moved_bytes, 0, "the learner that was there was promoted");
}

/// The store that was chosen for a new replica dies. The Region does not wait for it.
#[test]
fn a_target_that_dies_is_given_up_and_its_learner_too() {
    let mut cluster = SimCluster::new(Config::default(), 1, 4);
    cluster.add_regions(&[
        (vec![1, 2], 100_000),
        (vec![1, 2, 3], 10),
        (vec![2, 3, 1], 10),
        (vec![3, 1, 2], 10),
    ]);
    let learner_on = |c: &SimCluster| {
        c.region(1).meta.peers.iter().find(|p| p.role == scheduler::PeerRole::Learner).map(|p| p.store)
    };
    cluster.run_until(5_000, "a learner comes", |c| learner_on(c).is_some());
    let target = learner_on(&cluster).unwrap();
    assert_eq!(target, StoreId(4), "the store that holds least");
    cluster.kill(4);
    cluster.run_until(120_000, "another learner comes", |c| learner_on(c) == Some(StoreId(3)));
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    assert!(why.ended[0].1.contains("store 4 is disconnected or being removed"), "{why:?}");
}

/// The store of a new replica dies after the replica has caught up and before it becomes a voter. The Region
/// keeps its voters.
#[test]
fn a_newcomer_that_dies_before_its_vote_costs_nobody_his() {
    let mut cluster = SimCluster::new(Config::default(), 1, 4);
    cluster.add_regions(&[(vec![1, 2, 3], 10)]);
    cluster.run(2_000);
    let request = OperatorRequest::TransferPeer { region: RegionId(1), from: StoreId(3), to: StoreId(4) };
    cluster.planner.add_operator(cluster.now, request).unwrap();
    cluster.run_until(2_000, "a learner on store 4", |c| c.region(1).meta.peer_on(StoreId(4)).is_some());
    // The next command is lost.
    cluster.deaf = true;
    cluster.run_until(2_000, "it has caught up", |c| c.regions[&RegionId(1)].catching_up.is_empty());
    cluster.run(200);
    let current = cluster.planner.operators().next().unwrap();
    assert!(matches!(current.steps[current.current], Step::EnterJoint { .. }), "{current:?}");
    cluster.kill(4);
    cluster.deaf = false;
    cluster.run(30_000);
    let voters = |c: &SimCluster| {
        let peers = &c.region(1).meta.peers;
        peers.iter().filter(|p| p.role == scheduler::PeerRole::Voter).map(|p| p.store.0).collect::<Vec<_>>()
    };
    assert_eq!(voters(&cluster), [1, 2, 3]);
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    let waits_for = why.operator.as_ref().unwrap().waits_for.clone();
    let newcomer = cluster.region(1).meta.peer_on(StoreId(4)).unwrap().id;
    assert_eq!(waits_for, Some(Refusal::PeerUnhealthy(newcomer)), "{why:?}");
    assert_eq!(why.now, [Refusal::PeerUnhealthy(newcomer)], "{why:?}");
    cluster.run_until(60_000, "the learner is given up", |c| c.region(1).meta.peers.len() == 3);
    assert_eq!(voters(&cluster), [1, 2, 3]);
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    assert!(why.ended[0].1.contains("store 4 is disconnected or being removed"), "{why:?}");
    assert!(why.kept.iter().any(|n| matches!(n.refusal, Refusal::StoreSilent { .. })), "{why:?}");
}

/// The store of a new replica dies after the replica became a voter, while the old replica still exists. The
/// Region waits neither for this store nor for the timeout of the step, which is 20 min.
#[test]
fn a_newcomer_that_dies_after_its_vote_holds_up_no_repair() {
    let mut cluster = SimCluster::new(quick_config(), 1, 5);
    cluster.add_regions(&[(vec![1, 2, 3], 2_000)]);
    cluster.run(2_000);
    let request = OperatorRequest::TransferPeer { region: RegionId(1), from: StoreId(3), to: StoreId(4) };
    cluster.planner.add_operator(cluster.now, request).unwrap();
    let votes = |c: &SimCluster, store: u64| {
        let peer = c.region(1).meta.peer_on(StoreId(store));
        peer.is_some_and(|p| p.role == scheduler::PeerRole::Voter)
    };
    cluster.run_until(600_000, "store 4 votes", |c| votes(c, 4));
    cluster.deaf = true;
    cluster.kill(4);
    cluster.run(1_000);
    let current = cluster.planner.operators().next().unwrap();
    assert!(matches!(current.steps[current.current], Step::RemovePeer(_)), "{current:?}");
    cluster.deaf = false;
    let living = |c: &SimCluster| [1, 2, 3, 5].into_iter().filter(|store| votes(c, *store)).count();
    cluster.run_until(120_000, "three voters that live", |c| living(c) == 3);
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    assert!(
        why.ended.iter().any(|(_, end)| end.contains("store 4 is disconnected or being removed")),
        "{why:?}"
    );
}

/// A surplus voter is removed only while enough other voters work. Otherwise, the operator ends with this
/// reason.
#[test]
fn a_surplus_voter_stays_while_another_voter_is_unhealthy() {
    let mut cluster = SimCluster::new(Config::default(), 1, 4);
    cluster.add_regions(&[(vec![1, 2, 3, 4], 10)]);
    cluster.deaf = true;
    cluster.run(2_000);
    let current = cluster.planner.operators().next().unwrap();
    let Step::RemovePeer(old) = current.steps[current.current] else { panic!("{current:?}") };
    let other = [2, 3, 4].into_iter().find(|s| StoreId(*s) != old.store).unwrap();
    cluster.kill(other);
    cluster.deaf = false;
    cluster.run(55_000);
    assert_eq!(cluster.region(1).meta.peers.len(), 4);
    cluster.run(10_000);
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    assert!(why.ended[0].1.contains("had to wait for 1 m"), "{why:?}");
    assert!(why.ended[0].1.contains("other healthy voters: 2 instead of 3"), "{why:?}");
    // The dead one is removed instead.
    cluster.run_until(10_000, "three voters", |c| c.region(1).meta.peers.len() == 3);
    assert_eq!(cluster.region(1).meta.peer_on(StoreId(other)), None);
}

/// Region 1 is in a joint state without an operator. It demotes its leader on store 1 and promotes a new
/// replica on store 4.
fn with_open_joint_state(stores: u64) -> SimCluster {
    let mut cluster = SimCluster::new(Config::default(), 1, stores);
    cluster.add_regions(&[(vec![1, 2, 3, 4], 10)]);
    let report = &mut cluster.regions.get_mut(&RegionId(1)).unwrap().report;
    report.meta.peers[0].role = scheduler::PeerRole::DemotingVoter;
    report.meta.peers[3].role = scheduler::PeerRole::IncomingVoter;
    report.leader = report.meta.peers[0];
    cluster
}

#[test]
fn a_joint_state_that_nobody_owns_is_left() {
    let mut cluster = with_open_joint_state(4);
    cluster.run_until(20_000, "three voters", SimCluster::all_replicated);
    let first = cluster.operator_log().find_map(|e| match &e.what {
        OperatorChange::Created(view) => Some(view.clone()),
        _ => None,
    });
    let first = first.unwrap();
    assert_eq!(first.cause, Cause::LeaveJoint);
    assert!(matches!(first.steps[..], [Step::TransferLeader { .. }, Step::LeaveJoint { .. }]), "{first:?}");
}

/// The leader's store is being removed. So are the stores of all others that could take over, except one that
/// is dead.
#[test]
fn a_joint_state_is_left_though_only_leaving_stores_can_lead() {
    let mut cluster = with_open_joint_state(5);
    [1, 2, 3].into_iter().for_each(|store| cluster.set_state(store, NodeState::Removing));
    cluster.kill(4);
    let is_joint = |c: &SimCluster| c.region(1).meta.peers.iter().any(|p| p.role.is_joint());
    cluster.run_until(60_000, "it is left", |c| !is_joint(c));
}

#[test]
fn the_only_replica_of_a_region_moves() {
    let config = Config { max_replicas: 1, ..Config::default() };
    let mut cluster = SimCluster::new(config, 1, 2);
    cluster.add_regions(&[(vec![1], 10)]);
    cluster.run(2_000);
    cluster.set_state(1, NodeState::Removing);
    cluster.run_until(20_000, "store 1 is a tombstone", |c| c.tombstones.contains(&StoreId(1)));
    assert_eq!(cluster.region(1).leader.store, StoreId(2));
}

#[test]
fn a_command_is_said_again_until_a_heartbeat_shows_its_effect() {
    let mut cluster = SimCluster::new(Config::default(), 1, 3);
    cluster.add_regions(&[(vec![1], 1)]);
    cluster.deaf = true;
    cluster.run(30_000);
    let commands: Vec<_> = cluster
        .effects
        .iter()
        .filter_map(|e| match e {
            Effect::Command(command) => Some(command.clone()),
            _ => None,
        })
        .collect();
    assert!((4..=15).contains(&commands.len()), "{} commands in 30 s", commands.len());
    assert!(commands.iter().all(|c| *c == commands[0]), "the same command each time");
    assert!(matches!(&commands[0].action, Action::ChangePeers(changes) if changes.len() == 1));
    cluster.deaf = false;
    cluster.run_until(20_000, "three voters", SimCluster::all_replicated);
    assert_eq!(cluster.operators_created(), 2);
}

#[test]
fn a_step_without_effect_times_out_with_its_reason() {
    let mut cluster = SimCluster::new(Config::default(), 1, 3);
    cluster.add_regions(&[(vec![1, 2, 3], 1)]);
    cluster.run(2_000);
    cluster.deaf = true;
    let request = OperatorRequest::TransferLeader { region: RegionId(1), to: StoreId(2) };
    cluster.planner.add_operator(cluster.now, request).unwrap();
    cluster.run(61_000);
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    assert_eq!(why.ended.len(), 1);
    assert!(why.ended[0].1.contains("timed out: step 0 showed no effect within 1 m"), "{why:?}");
    assert!(why.operator.is_none());
}

#[test]
fn a_foreign_change_of_peers_ends_the_operator() {
    let mut cluster = SimCluster::new(Config::default(), 1, 4);
    cluster.add_regions(&[(vec![1, 2, 3], 1)]);
    cluster.run(2_000);
    cluster.deaf = true;
    let request = OperatorRequest::TransferPeer { region: RegionId(1), from: StoreId(3), to: StoreId(4) };
    cluster.planner.add_operator(cluster.now, request).unwrap();
    cluster.run(200);
    let region = cluster.regions.get_mut(&RegionId(1)).unwrap();
    region.report.meta.epoch.conf_ver += 2;
    region.heartbeat_at = cluster.now;
    cluster.run(200);
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    assert!(why.ended[0].1.contains("2 changes of peers seen, 0 are its own"), "{why:?}");
}

#[test]
fn halted_scheduling_makes_no_operator_and_grants_no_split() {
    let config = Config { halt_scheduling: true, ..Config::default() };
    let mut cluster = SimCluster::new(config, 1, 4);
    cluster.add_regions(&[(vec![1], 1), (vec![1, 2, 3, 4], 10)]);
    cluster.run(40_000);
    assert_eq!(cluster.operators_created(), 0);
    let why = cluster.planner.explain_region(cluster.now, RegionId(1)).unwrap();
    assert!(why.now.contains(&Refusal::Halted), "{why:?}");
    let epoch = cluster.region(1).meta.epoch;
    assert_eq!(
        cluster.planner.handle_split_request(cluster.now, RegionId(1), epoch, 1),
        Err(Refusal::Halted)
    );
    cluster.planner.handle_config(cluster.now, Config::default());
    cluster.run_until(20_000, "three voters each", SimCluster::all_replicated);
}

#[test]
fn the_limit_of_repairs_holds() {
    let config = Config { replica_schedule_limit: 3, ..Config::default() };
    let mut cluster = SimCluster::new(config, 1, 4);
    cluster.add_regions(&on_each(&[1, 2, 3], 40));
    cluster.run(3_000);
    cluster.set_state(1, NodeState::Removing);
    for _ in 0..600 {
        cluster.step();
        let replica =
            cluster.planner.operators().filter(|o| o.kind == scheduler::OperatorKind::Replica).count();
        assert!(replica <= 3);
        if cluster.tombstones.contains(&StoreId(1)) {
            return;
        }
    }
    panic!("not drained in a minute");
}

#[test]
fn an_operator_by_hand_is_refused_with_its_reason() {
    let mut cluster = SimCluster::new(Config::default(), 1, 4);
    cluster.add_regions(&[(vec![1, 2, 3], 10)]);
    cluster.run(2_000);
    let now = cluster.now;
    let region = RegionId(1);
    let mut ask = |request| cluster.planner.add_operator(now, request).unwrap_err();
    let (one, two, four, nine) = (StoreId(1), StoreId(2), StoreId(4), StoreId(9));
    assert_eq!(
        ask(OperatorRequest::AddPeer { region: RegionId(5), store: one }),
        Refusal::UnknownRegion(RegionId(5))
    );
    assert_eq!(ask(OperatorRequest::AddPeer { region, store: nine }), Refusal::UnknownStore(nine));
    assert_eq!(ask(OperatorRequest::AddPeer { region, store: one }), Refusal::HoldsReplica(one));
    assert_eq!(ask(OperatorRequest::RemovePeer { region, store: four }), Refusal::HoldsNoReplica(four));
    assert_eq!(ask(OperatorRequest::TransferLeader { region, to: four }), Refusal::HoldsNoReplica(four));
    assert_eq!(ask(OperatorRequest::TransferLeader { region, to: one }), Refusal::NothingToDo(region));
    let split = |keys: Vec<&'static str>| OperatorRequest::Split {
        region,
        policy: scheduler::SplitPolicy::UseKey,
        keys: keys.into_iter().map(bytes::Bytes::from).collect(),
    };
    assert!(matches!(ask(split(vec![])), Refusal::BadRequest(_)));
    assert!(matches!(ask(split(vec!["b", "a"])), Refusal::BadRequest(_)));
    assert_eq!(cluster.operators_created(), 0);
    cluster.planner.add_operator(now, OperatorRequest::TransferLeader { region, to: two }).unwrap();
    assert_eq!(
        cluster.planner.add_operator(now, OperatorRequest::TransferLeader { region, to: two }),
        Err(Refusal::OperatorRuns(region))
    );
    cluster.planner.cancel_operator(now, region).unwrap();
    assert_eq!(cluster.planner.cancel_operator(now, region), Err(Refusal::NoOperator(region)));
}

/// Their repairs would take all places of the limit and never end.
#[test]
fn regions_without_a_majority_do_not_keep_others_from_repair() {
    let config = Config { replica_schedule_limit: 4, region_schedule_limit: 0, ..quick_config() };
    let mut cluster = SimCluster::new(config, 1, 5);
    cluster.add_regions(&[on_each(&[1, 2, 3], 10), on_each(&[1, 4, 5], 10)].concat());
    cluster.run(3_000);
    cluster.kill(1);
    cluster.kill(2);
    cluster.run_until(300_000, "all others are repaired", |cluster| {
        (11..=20).all(|id| cluster.region(id).meta.peer_on(StoreId(1)).is_none())
    });
    let is_replica_of_the_lost = |event: &&scheduler::OperatorEvent| {
        event.region.0 <= 10 && event.kind == scheduler::OperatorKind::Replica
    };
    assert_eq!(cluster.operator_log().find(is_replica_of_the_lost), None);
}
