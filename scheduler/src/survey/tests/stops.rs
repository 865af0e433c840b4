//! Drains and repairs that cannot continue.

use super::*;
use crate::OperatorRequest;
use crate::cluster::CheckerName;
use crate::model::{Peer, PeerId, Rate, StoreLabel, StoreLimit};
use crate::refusal::RefusalKind;

#[test]
fn a_drain_that_a_limit_stops_for_good_is_blocked() {
    let stopped = |config: Config| {
        let mut scene = Scene::with(4, 5, config);
        scene.health();
        put_store(&mut scene.planner, 3, NodeState::Removing, scene.now);
        let input = scene.planner.survey_input(scene.now);
        input.drains[0].stopped.as_ref().map(|stop| (stop.refusal.kind(), stop.regions.len()))
    };
    assert_eq!(stopped(Config::default()), None, "it begins with the next tick");
    let none = Config { replica_schedule_limit: 0, ..Config::default() };
    assert_eq!(stopped(none.clone()), Some((RefusalKind::OperatorLimit, 5)));
    // A later refusal does not hide the limit.
    let drop_by_drop = |rate| StoreLimit { add_peer: Rate::per_minute(rate), remove_peer: Rate::UNLIMITED };
    let both = Config { default_store_limit: drop_by_drop(15.0), ..none };
    assert_eq!(stopped(both), Some((RefusalKind::OperatorLimit, 5)));
}

#[test]
fn repairs_that_are_switched_off_are_reported_before_one_is_needed() {
    let none = Config { replica_schedule_limit: 0, ..Config::default() };
    let off = Config { enable_make_up_replica: false, ..Config::default() };
    for (config, reason) in [(none, RefusalKind::OperatorLimit), (off, RefusalKind::SwitchedOff)] {
        let found = Scene::with(4, 5, config).only();
        assert_eq!(found.kind, FindingKind::RepairsOff);
        assert_eq!(found.reason.as_ref().map(crate::Refusal::kind), Some(reason));
    }
}

#[test]
fn a_drain_that_goes_by_drops_is_blocked_by_its_limit() {
    for (rate, blocked) in [(0.01, true), (0.05, false)] {
        let limit = StoreLimit { add_peer: Rate::per_minute(rate), remove_peer: Rate::UNLIMITED };
        let mut scene = Scene::with(4, 5, Config { default_store_limit: limit, ..Config::default() });
        scene.health();
        // User requests use up the store limit.
        scene.planner.handle_ids(scene.now, crate::IdRange { first: 1_000, count: 100 });
        for region in 1..=5 {
            let learner = OperatorRequest::AddLearner { region: RegionId(region), store: StoreId(4) };
            scene.planner.add_operator(scene.now, learner).unwrap();
            scene.planner.cancel_operator(scene.now, RegionId(region)).unwrap();
        }
        put_store(&mut scene.planner, 3, NodeState::Removing, scene.now);
        let drain = scene.planner.survey_input(scene.now).drains.remove(0);
        let kind = |refusal: &crate::Refusal| refusal.kind();
        assert_eq!(drain.waits.as_ref().map(|(_, r)| kind(r)), Some(RefusalKind::StoreLimit), "{rate}");
        let found = scene.health().findings;
        let found = found.iter().find(|f| f.kind == FindingKind::DrainBlocked);
        let reason = found.and_then(|f| f.reason.as_ref()).map(kind);
        assert_eq!(reason, blocked.then_some(RefusalKind::StoreLimit), "{rate}");
    }
}

#[test]
fn a_drain_without_a_place_is_blocked_by_the_planner_s_own_reason() {
    let mut scene = Scene::new(3, 5);
    scene.health();
    put_store(&mut scene.planner, 3, NodeState::Removing, scene.now);
    scene.planner.tick(scene.now);
    let found = scene.health().findings;
    let drain = found.iter().find(|f| f.kind == FindingKind::DrainBlocked).unwrap();
    assert_eq!(drain.count, 5);
    assert_eq!(drain.reason.as_ref().map(crate::Refusal::kind), Some(RefusalKind::NoTarget));
    assert_eq!(drain.subjects[0], FindingSubject::Store(StoreId(3)));
    assert!(!found.iter().any(|f| f.kind == FindingKind::RepairBlocked), "reported once: {found:?}");
    // One Region makes progress.
    let leads = OperatorRequest::TransferLeader { region: RegionId(1), to: StoreId(2) };
    scene.planner.add_operator(scene.now, leads).unwrap();
    let found = scene.health().findings;
    assert!(!found.iter().any(|f| f.kind == FindingKind::DrainBlocked), "{found:?}");
    scene.planner.cancel_operator(scene.now, RegionId(1)).unwrap();
    assert!(scene.health().findings.iter().any(|f| f.kind == FindingKind::DrainBlocked));
    // Add a store that can take the replicas.
    put_store(&mut scene.planner, 4, NodeState::Serving, scene.now);
    scene.stores.push(4);
    scene.beat_stores();
    let found = scene.health().findings;
    assert!(!found.iter().any(|f| f.kind == FindingKind::DrainBlocked), "{found:?}");
}

#[test]
fn a_repair_without_a_place_is_blocked_too() {
    let mut scene = Scene::new(3, 5);
    scene.health();
    scene.stores.retain(|s| *s != 3);
    scene.pass(31 * 60);
    scene.planner.tick(scene.now);
    let found = scene.health().findings;
    assert_eq!(found[0].kind, FindingKind::Region(RegionProblem::Short));
    assert_eq!(found[0].cause, Some(RegionCause::Store(StoreId(3), StoreProblem::Down)));
    let repair = found.iter().find(|f| f.kind == FindingKind::RepairBlocked).unwrap();
    assert_eq!(repair.count, 5);
}

#[test]
fn a_repair_is_not_blocked_while_a_suitable_store_is_starting() {
    let is_blocked =
        |scene: &mut Scene| scene.health().findings.iter().any(|f| f.kind == FindingKind::RepairBlocked);
    let mut scene = Scene::new(3, 5);
    scene.health();
    scene.stores.retain(|s| *s != 3);
    scene.pass(31 * 60);
    scene.planner.tick(scene.now);
    assert!(is_blocked(&mut scene));
    let labels = vec![StoreLabel { key: "engine".into(), value: "tiflash".into() }];
    let tiflash = StoreMeta { id: StoreId(4), node_state: NodeState::Serving, labels };
    scene.planner.handle_store_meta(scene.now, tiflash).unwrap();
    assert!(is_blocked(&mut scene), "this store will not help");
    put_store(&mut scene.planner, 5, NodeState::Serving, scene.now);
    scene.pass(50);
    assert!(!is_blocked(&mut scene));
    scene.pass(10);
    assert!(is_blocked(&mut scene), "the store has not started after all");
}

#[test]
fn drains_that_are_halted_are_reported_once() {
    let mut scene = Scene::with(5, 5, Config { halt_scheduling: true, ..Config::default() });
    scene.health();
    for store in [2, 3] {
        put_store(&mut scene.planner, store, NodeState::Removing, scene.now);
    }
    let found = scene.only();
    assert_eq!((found.kind, found.cause), (FindingKind::DrainBlocked, Some(RegionCause::Halted)));
    assert_eq!((found.count, found.bytes), (10, Some(10 * (10 << 20))));
    let stores = [FindingSubject::Store(StoreId(2)), FindingSubject::Store(StoreId(3))];
    assert_eq!(found.subjects[..2], stores);
    assert_eq!(found.subjects[2], FindingSubject::Region(RegionId(1)));
}

#[test]
fn a_drain_does_not_hide_refused_repairs() {
    let mut scene = Scene::new(4, 21);
    let last = &mut scene.reports[20].meta;
    last.peers[2] = Peer::voter(PeerId(999), StoreId(4));
    last.epoch.conf_ver += 1;
    scene.beat_regions();
    scene.health();
    scene.stores.retain(|s| *s != 4);
    scene.pass(31 * 60);
    put_store(&mut scene.planner, 3, NodeState::Removing, scene.now);
    scene.planner.tick(scene.now);
    let found = scene.health().findings;
    let repair = found.iter().find(|f| f.kind == FindingKind::RepairBlocked);
    let repair = repair.map(|f| (f.count, f.subjects.clone()));
    assert_eq!(repair, Some((1, vec![FindingSubject::Region(RegionId(21))])), "{found:#?}");
}

#[test]
fn repairs_that_people_let_wait_are_reported_before_one_is_needed() {
    let mut scene = Scene::new(4, 5);
    scene.planner.pause_checker(scene.now, CheckerName::Rule, 60_000);
    let found = scene.only();
    assert_eq!(found.kind, FindingKind::RepairsPaused { left_ms: 60_000 });
    // The pause is also reported when a drain waits for repairs, because the finding about the drain may be
    // muted.
    put_store(&mut scene.planner, 3, NodeState::Removing, scene.now);
    let kinds: Vec<FindingKind> = scene.health().findings.iter().map(|found| found.kind).collect();
    assert!(matches!(kinds[..], [FindingKind::DrainBlocked, FindingKind::RepairsPaused { .. }]), "{kinds:?}");
    put_store(&mut scene.planner, 3, NodeState::Serving, scene.now);
    scene.pass(60);
    scene.planner.tick(scene.now);
    assert_eq!(scene.health().findings, []);
    scene.planner.pause_checker(scene.now, CheckerName::Replica, 60_000);
    assert!(matches!(scene.only().kind, FindingKind::RepairsPaused { .. }));
}
