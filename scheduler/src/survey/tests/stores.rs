//! Stores that are silent, too few or too full.

use super::*;
use crate::config::KeyRange;
use crate::model::StoreLabel;
use crate::refusal::Refusal;

#[test]
fn a_silent_store_is_one_finding_with_its_count_and_time() {
    let mut scene = Scene::new(4, 500);
    scene.health();
    scene.stores.retain(|s| *s != 2);
    scene.pass(30);
    let found = scene.only();
    assert_eq!(found.kind, FindingKind::Region(RegionProblem::Short));
    assert_eq!(found.cause, Some(RegionCause::Store(StoreId(2), StoreProblem::Disconnected)));
    assert_eq!((found.count, found.bytes), (500, Some(500 * (10 << 20))));
    assert_eq!(found.since, Some(Time(0)), "its last heartbeat");
    assert_eq!(found.subjects.len(), 50);
    // The store comes back.
    scene.stores.push(2);
    scene.pass(10);
    assert_eq!(scene.health().findings, Vec::new());
}

#[test]
fn evicted_leaders_are_reported_when_no_store_survives_for_them() {
    let evicting = |stores: &[u64]| {
        let all_keys = |store: &u64| (StoreId(*store), vec![KeyRange::default()]);
        let evict_leaders = stores.iter().map(all_keys).collect();
        Scene::with(4, 5, Config { evict_leaders, ..Config::default() })
    };
    let mut scene = evicting(&[1, 2, 3, 4]);
    let found = scene.only();
    assert_eq!((found.kind, found.count), (FindingKind::LeadersEvicted, 4));
    assert_eq!(found.reason, Some(Refusal::LeadersEvicted(StoreId(1))));
    assert_eq!(found.since, Some(Time(0)));
    // One store can take the leaders, until it is silent.
    let mut scene = evicting(&[1, 2, 3]);
    assert_eq!(scene.health().findings, Vec::new());
    scene.stores.retain(|s| *s != 4);
    scene.pass(30);
    let found = scene.health().findings;
    let evicted = found.iter().find(|f| f.kind == FindingKind::LeadersEvicted);
    assert_eq!(evicted.map(|f| f.count), Some(3), "{found:?}");
}

#[test]
fn an_eviction_that_outlasts_a_restart_is_reported_unless_the_store_is_on_hold() {
    let evict_leaders = [2, 3].map(|store| (StoreId(store), vec![KeyRange::default()])).into();
    let mut scene = Scene::with(4, 5, Config { evict_leaders, ..Config::default() });
    scene.planner.handle_holds(scene.now, &[(StoreId(3), Time(7_200_000))].into());
    scene.health();
    scene.pass(3_590);
    assert_eq!(scene.health().findings, Vec::new());
    scene.pass(10);
    let found = scene.only();
    assert_eq!(
        (found.kind, found.subjects),
        (FindingKind::LongEvicted, vec![FindingSubject::Store(StoreId(2))])
    );
}

#[test]
fn stores_with_a_long_heartbeat_interval_get_two_of_them_but_a_single_stall_changes_nothing() {
    let silent_for = |intervals_s: &[u64], seconds: u64| {
        let mut scene = Scene::new(3, 5);
        for interval_s in intervals_s {
            scene.said = Some(StoreStats { interval_ms: interval_s * 1_000, ..StoreStats::default() });
            scene.beat_stores();
        }
        scene.now = scene.now.after_ms(seconds * 1_000);
        scene.health().findings.len()
    };
    assert_eq!([silent_for(&[60], 119), silent_for(&[60, 60], 119), silent_for(&[60, 60], 121)], [0, 0, 1]);
    assert_eq!([silent_for(&[10, 60], 21), silent_for(&[11, 11], 21), silent_for(&[900], 21)], [1, 1, 1]);
}

#[test]
fn a_small_disk_is_full_once_only_the_reserve_of_tikv_survives() {
    let is_full = |capacity_gib: u64, available_gib: u64| {
        let mut scene = Scene::new(3, 5);
        let (capacity_bytes, available_bytes) = (capacity_gib << 30, available_gib << 30);
        scene.said = Some(StoreStats { capacity_bytes, available_bytes, ..StoreStats::default() });
        scene.beat_stores();
        scene.health().findings.iter().any(|it| matches!(it.kind, FindingKind::Full { .. }))
    };
    assert_eq!([is_full(20, 5), is_full(20, 6), is_full(4, 2)], [true, false, false]);
}

#[test]
fn a_lost_store_does_not_inherit_the_start_of_an_earlier_problem() {
    let mut scene = Scene::with(4, 5, Config { max_replicas: 4, ..Config::default() });
    assert_eq!(scene.only().kind, FindingKind::Region(RegionProblem::Short));
    scene.pass(100);
    scene.stores.retain(|s| *s != 2);
    scene.pass(30);
    let found = scene.health().findings.remove(0);
    assert_eq!(
        (found.cause.and_then(RegionCause::store), found.since),
        (Some(StoreId(2)), Some(Time(100_000)))
    );
}

#[test]
fn a_closed_stream_is_reported_once_a_heartbeat_is_missed() {
    let mut scene = Scene::new(3, 5);
    scene.health();
    scene.planner.handle_stream_closed(scene.now, StoreId(3));
    scene.stores.retain(|s| *s != 3);
    scene.pass(10);
    assert_eq!(scene.health().findings, Vec::new(), "TiKV closes its stream whenever it reconnects");
    scene.now = scene.now.after_ms(6_000);
    let found = scene.only();
    assert_eq!(found.cause, Some(RegionCause::Store(StoreId(3), StoreProblem::Disconnected)));
}

#[test]
fn a_silent_store_without_regions_is_reported_by_itself() {
    let mut scene = Scene::new(4, 5);
    scene.health();
    scene.stores.retain(|s| *s != 4);
    scene.pass(30);
    assert_eq!(scene.only().kind, FindingKind::StoreSilent(StoreProblem::Disconnected));
    scene.pass(30 * 60);
    assert_eq!(scene.only().kind, FindingKind::StoreSilent(StoreProblem::Down));
}

#[test]
fn many_stores_with_one_problem_are_one_finding() {
    let mut scene = Scene::new(70, 5);
    scene.health();
    scene.stores.truncate(63);
    for id in 4..=63 {
        let stats = StoreStats {
            store: StoreId(id),
            capacity_bytes: 1 << 40,
            available_bytes: 1 << 37,
            used_bytes: 1 << 39,
            ..StoreStats::default()
        };
        scene.planner.handle_store_heartbeat(scene.now, stats).unwrap();
    }
    let full = scene.only();
    assert!(matches!(full.kind, FindingKind::LowSpace { .. }));
    assert_eq!((full.count, full.subjects.len()), (60, 60));
    scene.pass(30);
    let silent = scene.only();
    assert_eq!(silent.kind, FindingKind::StoreSilent(StoreProblem::Disconnected));
    assert_eq!((silent.count, silent.since), (7, Some(Time(0))));
}

#[test]
fn too_few_stores_are_reported_when_no_region_suffers_yet() {
    let mut scene = Scene::with(3, 5, Config { max_replicas: 3, ..Config::default() });
    scene.health();
    put_store(&mut scene.planner, 3, NodeState::Removing, scene.now);
    let found = scene.health().findings;
    assert!(
        found.iter().any(|f| f.kind == FindingKind::TooFewStores { in_service: 2, needed: 3 }),
        "{found:?}"
    );
}

#[test]
fn halted_scheduling_and_a_full_disk_are_reported() {
    // A higher `low-space-ratio` does not make TiKV accept writes.
    let mut scene =
        Scene::with(3, 5, Config { halt_scheduling: true, low_space_per_mille: 1_000, ..Config::default() });
    assert_eq!(scene.only().kind, FindingKind::Halted);
    let stats = StoreStats {
        store: StoreId(2),
        capacity_bytes: 1 << 40,
        available_bytes: 1 << 30,
        region_count: 5,
        ..StoreStats::default()
    };
    scene.planner.handle_store_heartbeat(scene.now, stats).unwrap();
    let found = scene.health().findings;
    let kinds: Vec<_> = found.iter().map(|finding| finding.kind).collect();
    assert_eq!(kinds, [FindingKind::Full { used_per_mille: 1_000 }, FindingKind::Halted]);
    assert_eq!(found[0].subjects, [FindingSubject::Store(StoreId(2))]);
}

#[test]
fn a_store_that_fails_three_times_flaps_unless_its_stops_were_planned() {
    let mut scene = Scene::new(3, 5);
    scene.planner.handle_holds(scene.now, &[(StoreId(3), Time(600_000))].into());
    for _ in 0..3 {
        assert_eq!(scene.health().findings, Vec::new());
        scene.stores = vec![1];
        scene.pass(30);
        scene.stores = vec![1, 2, 3];
        scene.pass(10);
    }
    let found = scene.only();
    assert_eq!(found.kind, FindingKind::Flapping { failures: 3 });
    assert_eq!(found.subjects, [FindingSubject::Store(StoreId(2))]);
    scene.pass(600);
    scene.beat_regions();
    assert_eq!(scene.health().findings, Vec::new());
}

#[test]
fn a_failure_right_after_the_end_of_a_hold_counts() {
    let mut scene = Scene::new(3, 5);
    scene.planner.handle_holds(scene.now, &[(StoreId(3), Time(600_000))].into());
    scene.pass(10);
    scene.planner.handle_holds(scene.now, &[].into());
    for _ in 0..3 {
        scene.stores = vec![1, 2];
        scene.pass(30);
        scene.stores = vec![1, 2, 3];
        scene.pass(10);
    }
    let found = scene.only();
    assert_eq!(found.kind, FindingKind::Flapping { failures: 3 });
    assert_eq!(found.subjects, [FindingSubject::Store(StoreId(3))]);
}

#[test]
fn a_rule_is_not_met_while_its_regions_lack_a_voter() {
    let mut scene = Scene::new(4, 5);
    scene.health();
    assert_eq!(scene.unmet_rules(), UnmetRules::default());
    scene.stores.retain(|store| *store != 2);
    scene.pass(30);
    scene.health();
    let unmet: Vec<_> = scene.unmet_rules().first.into_iter().map(|(_, it)| it.short + it.regions).collect();
    assert_eq!(unmet, [5]);
}

#[test]
fn no_store_may_stop_while_another_hangs_is_full_or_is_not_reached() {
    use crate::Absence;

    let absent = |change: fn(&mut StoreStats), unreached: Option<StoreId>| {
        let mut scene = Scene::new(3, 1);
        let (capacity_bytes, available_bytes) = (1 << 40, 1 << 39);
        let mut stats =
            StoreStats { store: StoreId(2), capacity_bytes, available_bytes, ..StoreStats::default() };
        change(&mut stats);
        scene.planner.handle_store_heartbeat(scene.now, stats).unwrap();
        let input = scene.planner.serving(scene.now).with_unreached(unreached);
        assert!(
            input.check_stop(&[StoreId(2)].into(), 0, || true).is_safe(),
            "the sick store itself may stop"
        );
        input.check_stop(&[StoreId(1)].into(), 0, || true).named.pop().map(|region| region.absent[0].1)
    };
    assert_eq!(absent(|_| (), None), None);
    assert_eq!(absent(|stats| stats.slow_score = 100, None), Some(Absence::Slow));
    assert_eq!(absent(|stats| stats.available_bytes = 0, None), Some(Absence::Full));
    assert_eq!(absent(|_| (), Some(StoreId(2))), Some(Absence::Unreached));
}

#[test]
fn when_all_stores_are_silent_that_is_the_one_cause() {
    let mut scene = Scene::new(4, 60);
    // Use different stores, so that not all Regions lose their majority with the same two.
    for report in scene.reports.iter_mut().step_by(2) {
        report.meta.peers[0].store = StoreId(4);
        report.leader = report.meta.peers[0];
        report.meta.epoch.conf_ver += 1;
    }
    scene.beat_regions();
    scene.health();
    scene.stores = vec![4];
    scene.pass(30);
    let one_left = scene.health().findings;
    let reported_alone = |f: &Finding| matches!(f.cause, Some(RegionCause::AllStores(_)));
    assert!(!one_left.iter().any(reported_alone), "{one_left:?}");
    scene.stores.clear();
    scene.pass(30);
    let found = scene.only();
    assert_eq!(found.kind, FindingKind::Region(RegionProblem::NoQuorum));
    assert_eq!((found.cause, found.count), (Some(RegionCause::AllStores(4)), 60));
    assert_eq!(found.also, [], "none is named");
}

#[test]
fn regions_with_two_replicas_in_one_zone_are_reported_while_another_zone_has_room() {
    let location_labels = vec!["zone".to_owned()];
    let config = Config { location_labels, enable_location_replacement: false, ..Config::default() };
    let mut scene = Scene::with(4, 5, config);
    let put = |scene: &mut Scene, id, zone: &str| {
        let labels = vec![StoreLabel { key: "zone".to_owned(), value: zone.to_owned() }];
        let meta = StoreMeta { id: StoreId(id), node_state: NodeState::Serving, labels };
        scene.planner.handle_store_meta(scene.now, meta).unwrap();
    };
    for (id, zone) in [(1, "a"), (2, "a"), (3, "b"), (4, "c")] {
        put(&mut scene, id, zone);
    }
    assert_eq!(scene.health().findings, Vec::new(), "the scheduler may move them");
    scene.pass(10 * 60);
    let found = scene.only();
    assert_eq!((found.kind, found.count, found.subjects.len()), (FindingKind::Crowded, 5, 5));
    assert_eq!(found.reason, Some(Refusal::SwitchedOff("enable-location-replacement")));
    put(&mut scene, 4, "b");
    assert_eq!(scene.health().findings, Vec::new(), "there is no third zone");
}

#[test]
fn a_store_with_damaged_replicas_is_reported_until_they_are_gone() {
    let mut scene = Scene::new(3, 5);
    scene.planner.handle_damaged_regions(scene.now, StoreId(2), &[RegionId(1), RegionId(2)]).unwrap();
    let found = scene.only();
    assert_eq!(found.kind, FindingKind::Damaged { replicas: 2 });
    assert_eq!(found.subjects, [FindingSubject::Store(StoreId(2))]);
    scene.planner.handle_damaged_regions(scene.now, StoreId(2), &[]).unwrap();
    assert_eq!(scene.health().findings, Vec::new());
}

#[test]
fn the_full_cache_of_a_compute_node_is_no_problem() {
    for (engine, is_reported) in [("tiflash", true), ("tiflash_compute", false)] {
        for available_bytes in [1 << 37, 1 << 30] {
            let mut scene = Scene::new(4, 5);
            let labels = vec![StoreLabel { key: "engine".into(), value: engine.into() }];
            let meta = StoreMeta { id: StoreId(4), node_state: NodeState::Serving, labels };
            scene.planner.handle_store_meta(scene.now, meta).unwrap();
            let stats = StoreStats {
                store: StoreId(4),
                capacity_bytes: 1 << 40,
                available_bytes,
                used_bytes: 1 << 39,
                started_s: 1,
                ..StoreStats::default()
            };
            scene.planner.handle_store_heartbeat(scene.now, stats).unwrap();
            let findings = scene.health().findings;
            assert_eq!(findings.len(), usize::from(is_reported), "{engine}: {findings:?}");
        }
    }
}

#[test]
fn a_finding_and_its_store_agree_on_the_size_of_small_regions() {
    let mut scene = Scene::new(4, 5);
    scene.reports.iter_mut().for_each(|report| report.size_bytes = 80 << 10);
    scene.beat_regions();
    scene.stores.retain(|store| *store != 2);
    scene.pass(30);
    let stores = scene.planner.survey_input(scene.now).stores;
    assert_eq!((scene.only().bytes, stores[1].bytes), (Some(5 << 20), 5 << 20));
}

#[test]
fn a_region_in_a_joint_state_does_not_make_an_impossible_repair_look_possible() {
    use crate::model::PeerRole::{DemotingVoter, IncomingVoter};

    for joint in 0..3 {
        let mut scene = Scene::new(4, 3);
        let report = &mut scene.reports[joint];
        let mut incoming = report.meta.peers[1];
        (incoming.id.0, incoming.store, incoming.role) = (999, StoreId(4), IncomingVoter);
        report.meta.peers[1].role = DemotingVoter;
        report.meta.peers.push(incoming);
        report.meta.epoch.conf_ver += 3;
        scene.beat_regions();
        put_store(&mut scene.planner, 4, NodeState::Removing, scene.now);
        scene.stores.retain(|store| *store != 3);
        scene.pass(30);
        let outlooks = Vec::from_iter(scene.health().findings.into_iter().filter_map(|it| it.outlook));
        let has_no_target = |outlook: &Outlook| matches!(outlook, Outlook::NoTarget(_));
        assert!(!outlooks.is_empty() && outlooks.iter().all(has_no_target), "{outlooks:?}");
    }
}

#[test]
fn a_leftover_learner_does_not_make_an_impossible_repair_look_possible() {
    for moving in 0..3 {
        let mut scene = Scene::new(4, 3);
        let report = &mut scene.reports[moving];
        let mut learner = report.meta.peers[2];
        (learner.id.0, learner.role) = (999, crate::model::PeerRole::Learner);
        report.meta.peers[2].store = StoreId(4);
        report.meta.peers.push(learner);
        report.meta.epoch.conf_ver += 3;
        scene.beat_regions();
        scene.stores.retain(|store| *store < 3);
        scene.pass(30);
        let input = scene.planner.survey_input(scene.now);
        assert_eq!(Vec::from_iter(input.without_targets.iter().map(|it| it.0.0)), [3, 4]);
    }
}
