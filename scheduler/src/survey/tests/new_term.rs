//! Findings before and after a change of the PD leader. The new leader reports the same problems as soon as
//! it knows them, and no false ones.

use super::*;
use crate::model::{DownPeer, Peer, PeerId, StoreHealth};
use crate::refusal::RefusalKind;

/// A time long before the old term began. The clock of a new planner continues from the recorded time.
const ERA: Time = Time(1_000_000_000);

fn old_term(stores: u64, regions: u64) -> Scene {
    Scene::begun(ERA, stores, regions, Config::default())
}

/// A new planner for the same cluster. `on_record` has the recorded time of the last heartbeat for each
/// store.
fn new_term(scene: &Scene, on_record: &[(u64, Time)]) -> Scene {
    let mut planner = Planner::new(Config::default(), 7, scene.now);
    for (id, heard) in on_record {
        put_store(&mut planner, *id, NodeState::Serving, scene.now);
        planner.handle_recorded_heartbeat(scene.now, StoreId(*id), *heard).unwrap();
    }
    let survey = Survey::new(planner.reader());
    Scene {
        planner,
        survey,
        now: scene.now,
        stores: scene.stores.clone(),
        reports: scene.reports.clone(),
        said: scene.said,
        restarts: scene.restarts,
    }
}

fn miss(reports: &mut [RegionReport], store: u64, seconds: u64) {
    for report in reports {
        let on = report.meta.peers.iter().find(|peer| peer.store == StoreId(store));
        report.down.extend(on.map(|peer| DownPeer { peer: peer.id, seconds }));
    }
}

/// Kind, cause and count of all findings.
fn reported(scene: &mut Scene) -> Vec<(FindingKind, Option<RegionCause>, u64)> {
    scene.health().findings.into_iter().map(|f| (f.kind, f.cause, f.count)).collect()
}

fn short(store: u64, problem: StoreProblem, count: u64) -> (FindingKind, Option<RegionCause>, u64) {
    let cause = RegionCause::Store(StoreId(store), problem);
    (FindingKind::Region(RegionProblem::Short), Some(cause), count)
}

#[test]
fn a_dead_store_is_the_same_one_cause_before_and_after() {
    let mut scene = old_term(4, 60);
    scene.health();
    scene.stores.retain(|s| *s != 2);
    scene.pass(90);
    assert_eq!(reported(&mut scene), [short(2, StoreProblem::Disconnected, 60)]);
    miss(&mut scene.reports, 2, 80);

    let mut fresh = new_term(&scene, &[(1, scene.now), (2, ERA), (3, scene.now), (4, scene.now)]);
    assert_eq!(reported(&mut fresh), [], "no heartbeat has arrived yet");
    // First half of the Regions report, then all. From the start, the cause is the dead store and not an
    // unreachable peer.
    fresh.planner.handle_region_heartbeats(fresh.now, &scene.reports[..30]);
    assert_eq!(reported(&mut fresh), [short(2, StoreProblem::Disconnected, 30)]);
    for _ in 0..9 {
        fresh.pass(10);
        fresh.beat_regions();
        let health = fresh.health();
        assert_eq!(health.findings[0].since, Some(ERA), "its last heartbeat, not the begin of the term");
        assert_eq!(reported(&mut fresh), [short(2, StoreProblem::Disconnected, 60)]);
    }
    let health = fresh.health();
    assert!(!health.learning, "the dead one is not waited for for ever");
    assert_eq!(health.heard, ReportProgress { regions_permille: 1000, stores: 3, stores_expected: 4 });
}

#[test]
fn a_lost_store_is_not_awaited() {
    let mut scene = old_term(4, 60);
    scene.health();
    scene.stores.retain(|s| *s != 2);
    scene.pass(90);
    miss(&mut scene.reports, 2, 80);
    let mut fresh = new_term(&scene, &[(1, scene.now), (2, ERA), (3, scene.now), (4, scene.now)]);
    put_store(&mut fresh.planner, 2, NodeState::Removing, fresh.now);
    fresh.beat_stores();
    fresh.beat_regions();
    let health = fresh.health();
    assert!(!health.learning);
    assert_eq!(health.heard, ReportProgress { regions_permille: 1000, stores: 3, stores_expected: 3 });
}

#[test]
fn a_store_that_is_down_stays_down() {
    let mut scene = old_term(4, 5);
    scene.health();
    scene.stores.retain(|s| *s != 2);
    scene.pass(31 * 60);
    assert_eq!(reported(&mut scene)[0], short(2, StoreProblem::Down, 5));
    miss(&mut scene.reports, 2, 1_800);
    let mut fresh = new_term(&scene, &[(1, scene.now), (2, ERA), (3, scene.now), (4, scene.now)]);
    for _ in 0..7 {
        fresh.beat_stores();
        fresh.beat_regions();
        assert_eq!(reported(&mut fresh), [short(2, StoreProblem::Down, 5)]);
        fresh.pass(10);
    }
    // Its replicas are replaced as soon as the store has had time to send a heartbeat, not after another 30
    // min.
    let health =
        |scene: &Scene| scene.planner.store_summary(scene.now, StoreId(2)).map(|summary| summary.health);
    assert_eq!(health(&fresh), Some(StoreHealth::DownOnRecord));
    fresh.pass(crate::RECORD_MS_MAX / 1_000);
    assert_eq!(health(&fresh), Some(StoreHealth::Down));
}

#[test]
fn a_missed_peer_on_a_store_with_heartbeats_is_reported_as_such() {
    let scene = old_term(3, 5);
    let mut fresh = new_term(&scene, &[(1, ERA), (2, ERA), (3, ERA)]);
    miss(&mut fresh.reports[..1], 2, 80);
    fresh.beat_regions();
    assert_eq!(reported(&mut fresh), [short(2, StoreProblem::Disconnected, 1)], "the store is silent, too");
    fresh.beat_stores();
    let peer = RegionCause::PeerDown(StoreId(2));
    assert_eq!(reported(&mut fresh), [(FindingKind::Region(RegionProblem::Short), Some(peer), 1)]);
}

#[test]
fn a_lost_majority_names_both_stores_in_one_line() {
    // The peers are in another order, first in half of the Regions and then in all.
    for step in [2, 1] {
        let mut scene = old_term(3, 40);
        for report in scene.reports.iter_mut().step_by(step) {
            report.meta.peers.reverse();
            report.leader = report.meta.peers[2];
        }
        is_one_line(scene);
    }
}

fn is_one_line(mut scene: Scene) {
    scene.stores = vec![2];
    let mut fresh = new_term(&scene, &[(1, ERA), (2, ERA), (3, ERA)]);
    fresh.beat_stores();
    fresh.beat_regions();
    fresh.pass(70);
    fresh.beat_regions();
    let health = fresh.health();
    let lost = &health.findings[0];
    assert_eq!((lost.kind, lost.count), (FindingKind::Region(RegionProblem::NoQuorum), 40));
    assert_eq!(lost.cause.and_then(RegionCause::store), Some(StoreId(3)));
    assert_eq!(lost.also, [StoreId(1)], "{health:#?}");
    assert_eq!(health.findings.len(), 1, "{health:#?}");
}

#[test]
fn a_drain_is_not_stuck_because_a_new_leader_has_no_heartbeats() {
    let drained = |scene: &mut Scene| {
        put_store(&mut scene.planner, 3, NodeState::Removing, scene.now);
        let kinds = scene.health().findings.into_iter().map(|f| f.kind);
        kinds.filter(|k| matches!(k, FindingKind::DrainBlocked | FindingKind::RepairBlocked)).count()
    };
    let scene = old_term(4, 5);
    let mut fresh = new_term(&scene, &[(1, ERA), (2, ERA), (3, ERA), (4, ERA)]);
    fresh.beat_regions();
    assert_eq!(drained(&mut fresh), 0, "no store has sent a heartbeat");
    let drain = fresh.planner.survey_input(fresh.now).drains.remove(0);
    assert_eq!((drain.left, drain.waits), (5, None));
    fresh.beat_stores();
    assert_eq!(drained(&mut fresh), 0, "all were");

    // No other store exists, so there is nothing to wait for.
    let scene = old_term(3, 5);
    let mut fresh = new_term(&scene, &[(1, ERA), (2, ERA), (3, ERA)]);
    fresh.beat_regions();
    assert_eq!(drained(&mut fresh), 0, "not known yet");
    fresh.beat_stores();
    assert_eq!(drained(&mut fresh), 1);
    // The planner does not wait forever for a store that never sends a heartbeat.
    let mut scene = old_term(4, 5);
    scene.stores = vec![1, 2, 3];
    let mut fresh = new_term(&scene, &[(1, ERA), (2, ERA), (3, ERA), (4, ERA)]);
    fresh.beat_regions();
    fresh.pass(50);
    assert_eq!(drained(&mut fresh), 0);
    fresh.pass(10);
    assert_eq!(drained(&mut fresh), 1);

    // A reason that stops all operators is reported even before any store has sent a heartbeat.
    let scene = old_term(4, 5);
    let mut fresh = new_term(&scene, &[(1, ERA), (2, ERA), (3, ERA), (4, ERA)]);
    fresh.planner.handle_config(fresh.now, Config { halt_scheduling: true, ..Config::default() });
    fresh.beat_regions();
    assert_eq!(drained(&mut fresh), 1);
}

#[test]
fn each_of_many_drains_is_looked_into() {
    let mut scene = Scene::with(30, 100, Config { replica_schedule_limit: 0, ..Config::default() });
    for (n, report) in scene.reports.iter_mut().enumerate() {
        let on = [1, 4, 7].map(|at| (n as u64 + at) % 20 + 1);
        report.meta.peers = on.map(|s| Peer::voter(PeerId(1_000 + n as u64 * 100 + s), StoreId(s))).into();
        report.leader = report.meta.peers[0];
        report.meta.epoch.conf_ver += 1;
    }
    scene.beat_regions();
    for store in 1..=20 {
        put_store(&mut scene.planner, store, NodeState::Removing, scene.now);
    }
    let health = scene.health();
    let drain = health.findings.iter().find(|f| f.kind == FindingKind::DrainBlocked).unwrap();
    assert_eq!(drain.reason.as_ref().map(crate::Refusal::kind), Some(RefusalKind::OperatorLimit));
    assert_eq!(drain.count, 300, "what is left on all of them");
    let stores = drain.subjects.iter().filter(|s| matches!(s, FindingSubject::Store(_))).count();
    assert_eq!(stores, 20);
}

#[test]
fn the_share_of_reported_regions_grows_to_all_and_never_falls() {
    let mut scene = old_term(4, 120);
    // Store 4 is new and empty. Store 3 is dead.
    scene.stores = vec![1, 2, 4];
    let mut fresh = new_term(&scene, &[(1, ERA), (2, ERA), (3, ERA), (4, ERA)]);
    let permille = |scene: &mut Scene| scene.health().heard.regions_permille;
    fresh.planner.handle_region_heartbeats(fresh.now, &scene.reports[..40]);
    assert_eq!(permille(&mut fresh), 0, "no Store has said how much there is");
    let says = |planner: &mut Planner, store, region_count| {
        let stats = StoreStats { store: StoreId(store), region_count, ..StoreStats::default() };
        planner.handle_store_heartbeat(ERA, stats).unwrap();
    };
    says(&mut fresh.planner, 4, 0);
    assert!(permille(&mut fresh) <= 250, "an empty Store stands for nobody");
    says(&mut fresh.planner, 1, 120);
    let before = permille(&mut fresh);
    says(&mut fresh.planner, 2, 120);
    // 40 of 120 Regions are known on three stores. The fourth store is assumed to have the average of the
    // others.
    assert_eq!(permille(&mut fresh), before.max(375));
    fresh.planner.handle_region_heartbeats(fresh.now, &scene.reports[..100]);
    let before = permille(&mut fresh);
    assert!(before > 375 && before < 1000, "{before}");
    says(&mut fresh.planner, 2, 100_000);
    assert_eq!(permille(&mut fresh), before, "the share never falls");
    fresh.planner.handle_region_heartbeats(fresh.now, &scene.reports);
    assert_eq!(permille(&mut fresh), 1000, "each key has its Region, whoever is silent");
}

#[test]
fn a_full_disk_is_reported_of_a_store_that_is_busy_or_silent_as_well() {
    let mut scene = Scene::new(3, 5);
    scene.said = Some(StoreStats {
        capacity_bytes: 1 << 40,
        available_bytes: 1 << 30,
        is_busy: true,
        ..StoreStats::default()
    });
    scene.beat_stores();
    assert!(matches!(scene.only().kind, FindingKind::Full { .. }));
    scene.stores = vec![1, 2];
    scene.pass(30);
    let low = scene.health().findings.into_iter().find(|f| matches!(f.kind, FindingKind::Full { .. }));
    assert_eq!(low.map(|f| f.count), Some(3));
}

#[test]
fn a_group_that_begins_has_lost_nothing() {
    let mut scene = Scene::new(4, 1);
    let first = |conf_ver, stores: &[u64]| report(1, "", "", (conf_ver, 9), stores);
    let mut reported_of = |report| {
        scene.reports = vec![report];
        scene.planner = Planner::new(Config::default(), 7, scene.now);
        scene.survey = Survey::new(scene.planner.reader());
        for id in 1..=4 {
            put_store(&mut scene.planner, id, NodeState::Serving, scene.now);
        }
        scene.beat_stores();
        scene.beat_regions();
        reported(&mut scene)
    };
    let is = |problem, cause| [(FindingKind::Region(problem), cause, 1)];
    assert_eq!(reported_of(first(1, &[1])), is(RegionProblem::Short, Some(RegionCause::FirstReplicas)));
    assert_eq!(reported_of(first(2, &[1])), is(RegionProblem::Short, Some(RegionCause::FirstReplicas)));
    assert_eq!(reported_of(first(4, &[1])), is(RegionProblem::LastReplica, None), "it had more once");
}

#[test]
fn a_store_on_record_that_does_not_speak_is_reported_after_two_heartbeats() {
    let mut scene = old_term(4, 20);
    // Store 4 has no leaders, and no leader reports its peers as down. Only its missing heartbeats show the
    // problem.
    scene.stores = vec![1, 2, 3];
    let mut fresh = new_term(&scene, &[(1, ERA), (2, ERA), (3, ERA), (4, ERA)]);
    put_store(&mut fresh.planner, 5, NodeState::Serving, fresh.now);
    fresh.beat_stores();
    fresh.beat_regions();
    fresh.pass(10);
    assert_eq!(reported(&mut fresh), [], "it has its time");
    fresh.pass(10);
    let silent = |count| [(FindingKind::StoreSilent(StoreProblem::Disconnected), None, count)];
    assert_eq!(reported(&mut fresh), silent(1), "not the fifth, which never spoke to any leader");
    fresh.pass(40);
    assert_eq!(reported(&mut fresh), silent(2));
}

#[test]
fn a_second_store_lost_to_a_new_leader_is_a_lost_majority() {
    let mut scene = old_term(4, 20);
    scene.stores = vec![2, 3, 4];
    for report in &mut scene.reports {
        report.leader = report.meta.peers[1];
    }
    // Store 1 was already dead, and no leader reports it: all leaders were on the store that is lost next.
    let mut fresh = new_term(&scene, &[(1, ERA), (2, ERA), (3, ERA), (4, ERA)]);
    fresh.beat_stores();
    fresh.beat_regions();
    fresh.pass(20);
    fresh.planner.handle_stream_closed(fresh.now, StoreId(2));
    fresh.now = fresh.now.after_ms(16_000);
    let health = fresh.health();
    let lost = &health.findings[0];
    assert_eq!((lost.kind, lost.count), (FindingKind::Region(RegionProblem::NoQuorum), 20), "{health:#?}");
}
