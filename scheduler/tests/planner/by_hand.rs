//! Operators that users request.

use crate::simulated::SimCluster;
use scheduler::{
    Action, Cause, CheckerName, Config, Effect, EndReason, Input, OperatorChange, OperatorKind,
    OperatorRequest, PeerRole, Refusal, RegionId, SplitPolicy, Step, StepBlock, StoreId, TargetRole,
};

const REGION: RegionId = RegionId(1);

fn cluster_of(stores: u64, replicas: &[u64]) -> SimCluster {
    let mut cluster = SimCluster::new(Config::default(), 1, stores);
    cluster.add_regions(&[(replicas.to_vec(), 10)]);
    cluster.run(2_000);
    cluster
}

fn ended(cluster: &SimCluster) -> Vec<EndReason> {
    let reason = |change: &OperatorChange| match change {
        OperatorChange::Ended(reason) => Some(reason.clone()),
        OperatorChange::Created(_) | OperatorChange::StepDone { .. } | OperatorChange::Finished => None,
    };
    cluster.operator_log().filter_map(|e| reason(&e.what)).collect()
}

#[test]
fn all_replicas_move_to_the_stores_named_in_one_operator() {
    let mut cluster = cluster_of(6, &[1, 2, 3]);
    let targets = vec![
        (StoreId(3), TargetRole::Voter),
        (StoreId(4), TargetRole::Leader),
        (StoreId(5), TargetRole::Follower),
    ];
    cluster
        .planner
        .add_operator(cluster.now, OperatorRequest::TransferRegion { region: REGION, targets })
        .unwrap();
    let view = cluster.planner.operators().next().unwrap();
    assert_eq!((view.kind, view.cause), (OperatorKind::Admin, Cause::AdminMoveRegion));
    assert!(
        matches!(
            &view.steps[..],
            [
                Step::AddLearner(_),
                Step::AddLearner(_),
                Step::EnterJoint { promote, demote },
                Step::TransferLeader { .. },
                Step::LeaveJoint { .. },
                Step::RemovePeer(_),
                Step::RemovePeer(_)
            ] if promote.len() == 2 && demote.len() == 2
        ),
        "{view:?}"
    );
    cluster.run_until(30_000, "the operator is done", |c| c.planner.operators().next().is_none());
    let report = cluster.region(1);
    let mut stores: Vec<u64> = report.meta.peers.iter().map(|p| p.store.0).collect();
    stores.sort_unstable();
    assert_eq!((stores, report.leader.store), (vec![3, 4, 5], StoreId(4)));
    assert!(report.meta.peers.iter().all(|p| p.role == PeerRole::Voter));
    assert!(ended(&cluster).is_empty());
}

#[test]
fn a_placement_that_makes_no_sense_is_refused() {
    let mut cluster = cluster_of(4, &[1, 2, 3]);
    let now = cluster.now;
    let mut ask = |targets: &[(u64, TargetRole)]| {
        let targets = targets.iter().map(|(store, role)| (StoreId(*store), *role)).collect();
        cluster
            .planner
            .add_operator(now, OperatorRequest::TransferRegion { region: REGION, targets })
            .unwrap_err()
    };
    use TargetRole::{Follower, Leader, Learner, Voter};
    assert!(matches!(ask(&[]), Refusal::BadRequest(_)));
    assert!(
        matches!(ask(&[(1, Follower), (2, Follower), (3, Follower)]), Refusal::BadRequest(_)),
        "nobody leads"
    );
    assert!(matches!(ask(&[(1, Leader), (2, Leader), (3, Voter)]), Refusal::BadRequest(_)));
    let too_few = ask(&[(1, Leader), (2, Voter), (3, Learner)]);
    assert_eq!(too_few.to_string(), "2 stores are to have a vote, max-replicas is 3");
    let too_many = ask(&[(1, Leader), (2, Voter), (3, Voter), (4, Follower)]);
    assert_eq!(too_many.to_string(), "4 stores are to have a vote, max-replicas is 3");
    assert!(matches!(ask(&[(1, Voter), (1, Voter), (2, Voter)]), Refusal::BadRequest(_)));
    assert_eq!(ask(&[(1, Voter), (2, Voter), (9, Voter)]), Refusal::UnknownStore(StoreId(9)));
    assert_eq!(ask(&[(1, Leader), (2, Voter), (3, Voter)]), Refusal::NothingToDo(REGION));
    assert_eq!(cluster.operators_created(), 0);
}

#[test]
fn a_persons_operator_replaces_the_planners() {
    let mut cluster = SimCluster::new(Config { max_store_down_time_ms: 60_000, ..Config::default() }, 1, 4);
    cluster.add_regions(&[(vec![1, 2], 10)]);
    cluster.deaf = true;
    cluster.run(2_000);
    let before = cluster.planner.operators().next().unwrap();
    assert_eq!(before.cause, Cause::AddMissingPeer);
    let request = OperatorRequest::TransferLeader { region: REGION, to: StoreId(2) };
    cluster.planner.add_operator(cluster.now, request.clone()).unwrap();
    cluster.step();
    assert_eq!(ended(&cluster), [EndReason::Replaced]);
    assert_eq!(cluster.planner.operators().next().unwrap().cause, Cause::AdminTransferLeader);
    assert_eq!(cluster.planner.add_operator(cluster.now, request), Err(Refusal::OperatorRuns(REGION)));
}

/// A user request cannot reduce the number of healthy replicas below `max-replicas`. The operator waits and
/// reports the reason.
#[test]
fn a_peer_is_not_removed_below_the_number_wanted() {
    let mut cluster = cluster_of(3, &[1, 2, 3]);
    let request = OperatorRequest::RemovePeer { region: REGION, store: StoreId(2) };
    cluster.planner.add_operator(cluster.now, request).unwrap();
    cluster.run(5_000);
    let view = cluster.planner.operators().next().unwrap();
    assert_eq!(view.waits_for, Some(Refusal::TooFewHealthy { region: REGION, healthy: 2, needed: 3 }));
    cluster.run(60_000);
    assert_eq!(cluster.region(1).meta.peers.len(), 3);
    assert!(matches!(&ended(&cluster)[..], [EndReason::StepTimedOut { waits_for: Some(_), .. }]));
}

/// Missing information does not count as a loss. Here, a new planner still waits for the first heartbeats of
/// the stores.
#[test]
fn a_replica_is_not_given_up_because_its_store_had_no_time_to_speak() {
    let mut cluster = cluster_of(3, &[1, 2, 3]);
    cluster.fail_over(1);
    cluster.stores.values_mut().for_each(|store| store.heartbeat_at = cluster.now.after_ms(8_000));
    cluster.run(1_000);
    let request = OperatorRequest::RemovePeer { region: REGION, store: StoreId(2) };
    cluster.send(scheduler::Input::AddOperator(request));
    cluster.run(6_000);
    let view = cluster.planner.operators().next().unwrap();
    assert_eq!(view.waits_for, Some(Refusal::TooFewHealthy { region: REGION, healthy: 0, needed: 3 }));
    assert_eq!(cluster.region(1).meta.peers.len(), 3);
}

/// Here, the peer has not responded to the new leader of the Region yet.
#[test]
fn a_replica_is_not_given_up_because_a_new_leader_takes_it_to_be_behind() {
    let mut cluster = cluster_of(3, &[1, 2, 3]);
    let to = StoreId(3);
    cluster
        .planner
        .add_operator(cluster.now, OperatorRequest::TransferLeader { region: REGION, to })
        .unwrap();
    let is_behind = |c: &SimCluster| {
        let view = c.planner.reader().get_by_id(REGION).unwrap();
        c.region(1).leader.store == to && view.pending.len() == 2
    };
    cluster.run_until(1_000, "the new leader takes both others to be behind", is_behind);
    let request = OperatorRequest::RemovePeer { region: REGION, store: StoreId(2) };
    cluster.planner.add_operator(cluster.now, request).unwrap();
    cluster.run(10_000);
    assert_eq!(cluster.region(1).meta.peers.len(), 3);
}

/// The peer may be alive and take part in its own removal. A single dead store could then stop the Region
/// forever.
#[test]
fn a_peer_that_does_not_work_goes_only_if_a_majority_is_left() {
    for is_behind in [true, false] {
        let mut cluster = cluster_of(3, &[1, 2, 3]);
        if is_behind {
            cluster.delay(2, 600_000);
        } else {
            // The Region's leader reaches the peer, but PD gets no heartbeats from its store.
            cluster.stores.get_mut(&StoreId(2)).unwrap().heartbeat_at = cluster.now.after_ms(600_000);
        }
        cluster.run(2_000);
        cluster.kill(3);
        cluster.run(25_000);
        let request = OperatorRequest::RemovePeer { region: REGION, store: StoreId(2) };
        cluster.planner.add_operator(cluster.now, request).unwrap();
        cluster.run(15_000);
        assert_eq!(cluster.region(1).meta.peers.len(), 3, "behind: {is_behind}");
        let view = cluster.planner.operators().next().unwrap();
        assert_eq!(view.waits_for, Some(Refusal::TooFewHealthy { region: REGION, healthy: 1, needed: 2 }));
    }
}

#[test]
fn a_person_does_not_wait_for_a_limit_and_uses_it_up() {
    let mut cluster = SimCluster::new(Config { region_schedule_limit: 0, ..Config::default() }, 1, 4);
    cluster.add_regions(&vec![(vec![1, 2, 3], 100); 3]);
    cluster.run(2_000);
    for id in 1..=3 {
        let request = OperatorRequest::AddLearner { region: RegionId(id), store: StoreId(4) };
        cluster.planner.add_operator(cluster.now, request).unwrap();
    }
    let [add, remove] = cluster.planner.store_limits(cluster.now, StoreId(4));
    assert_eq!((add.available, remove.available), (Some(0), Some(1_000)));
}

#[test]
fn all_operators_are_cancelled_at_once() {
    let mut cluster = cluster_of(4, &[1, 2, 3]);
    let request = OperatorRequest::TransferPeer { region: REGION, from: StoreId(3), to: StoreId(4) };
    cluster.planner.add_operator(cluster.now, request).unwrap();
    assert_eq!(cluster.planner.cancel_all_operators(cluster.now), 1);
    assert_eq!(cluster.planner.cancel_all_operators(cluster.now), 0);
    cluster.step();
    assert_eq!(ended(&cluster), [EndReason::Cancelled("on request")]);
}

/// The change removes two votes and adds one. One of the four voters is dead, so only two of three voters
/// would be healthy.
#[test]
fn votes_do_not_go_for_a_dead_one_that_stays() {
    let mut cluster = SimCluster::new(Config::default(), 1, 5);
    cluster.send(Input::PauseChecker { checker: CheckerName::Rule, for_ms: 3_600_000 });
    cluster.add_regions(&[(vec![1, 2, 3, 4], 10)]);
    cluster.run(2_000);
    cluster.kill(2);
    cluster.run(25_000);
    let targets = [1, 2, 5].map(|store| (StoreId(store), TargetRole::Voter)).to_vec();
    cluster
        .planner
        .add_operator(cluster.now, OperatorRequest::TransferRegion { region: REGION, targets })
        .unwrap();
    let waits = |c: &SimCluster| {
        c.planner.operators().next().is_some_and(|o| o.current == 1 && o.waits_for.is_some())
    };
    cluster.run_until(30_000, "the exchange waits", waits);
    let view = cluster.planner.operators().next().unwrap();
    assert_eq!(view.waits_for, Some(Refusal::TooFewHealthy { region: REGION, healthy: 2, needed: 3 }));
    cluster.run(10_000);
    let voters = cluster.region(1).meta.peers.iter().filter(|p| p.role == PeerRole::Voter).count();
    assert_eq!(voters, 4);
}

/// Regression test: while such an operator waited for its timeout of one minute, the Region was not repaired.
#[test]
fn a_waiting_user_operator_gives_way_to_the_repair_of_a_lost_replica() {
    let mut cluster = SimCluster::new(Config { max_store_down_time_ms: 25_000, ..Config::default() }, 1, 4);
    cluster.add_regions(&[(vec![1, 2, 3], 10)]);
    cluster.run(2_000);
    cluster.kill(2);
    cluster.run(15_000);
    let request = OperatorRequest::RemovePeer { region: REGION, store: StoreId(3) };
    cluster.planner.add_operator(cluster.now, request.clone()).unwrap();
    cluster.run(3_000);
    assert!(cluster.planner.operators().next().unwrap().waits_for.is_some(), "nothing is lost for good yet");
    let repairs = |c: &SimCluster| c.planner.operators().any(|o| o.cause == Cause::ReplaceDownPeer);
    cluster.run_until(30_000, "the lost replica is made up", repairs);
    assert_eq!(ended(&cluster), [EndReason::Cancelled("a replica is lost and its repair goes first")]);
    // The repair continues when the user repeats the request.
    let refused = cluster.planner.add_operator(cluster.now, request);
    assert!(matches!(refused, Err(Refusal::TooFewHealthy { .. })), "{refused:?}");
    assert!(repairs(&cluster));
    cluster.run_until(60_000, "repaired", SimCluster::all_replicated);
}

#[test]
fn a_split_names_at_most_a_thousand_keys() {
    let mut cluster = cluster_of(3, &[1, 2, 3]);
    let mut ask = |count: u64| {
        let keys = (0..count).map(|n| format!("k{n:06}").into()).collect();
        let policy = SplitPolicy::UseKey;
        cluster.planner.add_operator(cluster.now, OperatorRequest::Split { region: REGION, policy, keys })
    };
    assert_eq!(ask(1_025), Err(Refusal::TooManySplits { count: 1_025, limit: 1_024 }));
    ask(1_024).unwrap();
}

/// The simulated stores split at only a few keys at a time, from left to right.
#[test]
fn a_split_is_asked_for_until_no_key_is_left_inside() {
    let mut cluster = cluster_of(3, &[1, 2, 3]);
    let keys = ["b", "d", "f"].map(bytes::Bytes::from).to_vec();
    let policy = SplitPolicy::UseKey;
    cluster
        .planner
        .add_operator(cluster.now, OperatorRequest::Split { region: REGION, policy, keys })
        .unwrap();
    let asked = |c: &SimCluster| match c.effects.iter().rev().find_map(|effect| match effect {
        Effect::Command(command) => Some(command.action.clone()),
        Effect::NeedIds(_)
        | Effect::Operator(_)
        | Effect::Store(_)
        | Effect::RangeJob { .. }
        | Effect::AffinityStores { .. } => None,
    }) {
        Some(Action::Split { keys, .. }) => keys,
        other => panic!("{other:?}"),
    };
    cluster.step();
    assert_eq!(asked(&cluster), ["b", "d", "f"]);
    let mut cut = |start: &'static str, version| {
        let region = cluster.regions.get_mut(&REGION).unwrap();
        region.report.meta.start_key = start.into();
        region.report.meta.epoch.version = version;
        region.heartbeat_at = cluster.now;
        cluster.step();
        cluster.planner.operators().next().map(|_| asked(&cluster))
    };
    assert_eq!(cut("d", 3), Some(vec!["f".into()]));
    assert_eq!(cut("f", 4), None);
    assert!(ended(&cluster).is_empty());
}

/// The time limit applies to each partial split, whatever the number of keys.
#[test]
fn a_split_times_out_only_when_no_more_is_cut() {
    let mut cluster = cluster_of(3, &[1, 2, 3]);
    let keys = (0..100_u64).map(|n| format!("k{n:06}").into()).collect();
    let policy = SplitPolicy::UseKey;
    cluster
        .planner
        .add_operator(cluster.now, OperatorRequest::Split { region: REGION, policy, keys })
        .unwrap();
    // Ten partial splits, each within its minute. Together they take much longer.
    for n in 1..10_u64 {
        cluster.run(50_000);
        let region = cluster.regions.get_mut(&REGION).unwrap();
        region.report.meta.start_key = format!("k{:06}", n * 10).into();
        region.report.meta.epoch.version += 10;
        region.heartbeat_at = cluster.now;
        cluster.step();
        assert!(cluster.planner.operators().next().is_some(), "after {n} cuts: {:?}", ended(&cluster));
    }
    cluster.run(61_000);
    assert!(matches!(ended(&cluster)[..], [EndReason::StepTimedOut { .. }]), "{:?}", ended(&cluster));
}

/// The store finds no key then, and reports nothing.
#[test]
fn a_region_without_keys_is_not_split_and_the_reason_is_known() {
    for policy in [SplitPolicy::Scan, SplitPolicy::Approximate] {
        let mut cluster = cluster_of(3, &[1, 2, 3]);
        cluster.regions.get_mut(&REGION).unwrap().report.keys = 0;
        cluster.run(10_000);
        let request = OperatorRequest::Split { region: REGION, policy, keys: Vec::new() };
        cluster.planner.add_operator(cluster.now, request).unwrap();
        cluster.run(61_000);
        assert_eq!(ended(&cluster), [EndReason::NotSplit { limit_ms: 60_000, keys: 0 }]);
        let why = cluster.planner.explain_region(cluster.now, REGION).unwrap();
        let reason =
            "admin-split-region: timed out: the region has no keys at which its store could split it";
        assert_eq!(why.ended.last().unwrap().1, reason);
    }
}

#[test]
fn a_demotion_ends_immediately_if_its_voter_is_elected() {
    let mut cluster = SimCluster::new(Config::default(), 1, 4);
    cluster.add_regions(&[(vec![1, 2, 3, 4], 10)]);
    cluster.deaf = true;
    cluster.run(2_000);
    let mut report = cluster.region(1).clone();
    let (old, leader) = (report.meta.peers[1], report.leader);
    assert_ne!(old, leader);
    let role = |store| if store == old.store { TargetRole::Learner } else { TargetRole::Voter };
    let targets = report.meta.peers.iter().map(|peer| (peer.store, role(peer.store))).collect();
    cluster
        .planner
        .add_operator(cluster.now, OperatorRequest::TransferRegion { region: REGION, targets })
        .unwrap();
    (report.leader, report.term) = (old, report.term + 1);
    cluster.planner.handle(cluster.now, Input::RegionHeartbeat(report)).unwrap();
    let ended =
        OperatorChange::Ended(EndReason::StepImpossible { index: 0, why: StepBlock::WouldHitLeader(old.id) });
    let mut effects = std::iter::from_fn(|| cluster.planner.poll_effect());
    assert!(effects.any(|effect| matches!(effect, Effect::Operator(event) if event.what == ended)));
}
