//! Regions without a leader although their stores are alive.

use std::collections::BTreeMap;

use super::*;
use crate::refusal::Refusal;

/// Lets one minute pass. All stores send heartbeats, and so do all Regions except `silent`. The survey is
/// refreshed as often as on the leader.
fn minute(scene: &mut Scene, silent: usize) -> Vec<Finding> {
    for _ in 0..6 {
        scene.pass(10);
        scene.health();
    }
    let muted = scene.reports.remove(silent);
    scene.beat_regions();
    scene.reports.insert(silent, muted);
    scene.health().findings
}

#[test]
fn an_idle_region_may_be_silent_for_hours() {
    let mut scene = Scene::new(3, 50);
    for _ in 0..8 * REGION_SILENT_MS / 60_000 {
        scene.pass(60);
        assert_eq!(scene.health().findings, []);
    }
}

#[test]
fn a_region_without_a_leader_after_a_restart_is_reported_until_it_has_one() {
    let mut scene = Scene::new(3, 5_000);
    assert_eq!(scene.health().findings, []);
    scene.restarts = 1;
    for _ in 0..REGION_SILENT_MS / 60_000 {
        assert_eq!(minute(&mut scene, 4_000), []);
    }
    // Each page has its turn within 32 refreshes. The Region must also have been silent for a while.
    let reported = (0..TURNS / 6 + 4).find_map(|_| minute(&mut scene, 4_000).pop()).unwrap();
    assert_eq!(
        (reported.kind, reported.count, reported.since),
        (FindingKind::RegionSilent, 1, Some(Time(0)))
    );
    assert_eq!(reported.subjects, [FindingSubject::Region(RegionId(4_001))]);
    assert_eq!(reported.bytes, Some(10 << 20));
    // Its page changes because of another Region. The finding stays.
    scene.reports[4_001].leader = scene.reports[4_001].meta.peers[1];
    let subjects =
        |findings: Vec<Finding>| Vec::from_iter(findings.into_iter().map(|it| (it.subjects, it.since)));
    let reported = subjects(vec![reported]);
    assert_eq!(subjects(minute(&mut scene, 4_000)), reported);
    // The finding also stays when the neighbour splits.
    let neighbour = &mut scene.reports[4_001];
    let end = std::mem::replace(&mut neighbour.meta.end_key, Bytes::from_static(b"k004001x"));
    neighbour.meta.epoch.version += 1;
    let end = String::from_utf8(end.to_vec()).unwrap();
    let mut other = report(9_001, "k004001x", &end, (6, 5), &[1, 2, 3]);
    other.meta.epoch = neighbour.meta.epoch;
    scene.reports.push(other);
    assert_eq!(subjects(minute(&mut scene, 4_000)), reported);
    scene.beat_regions();
    assert_eq!(scene.health().findings, [], "it is looked at each time");
}

#[test]
fn if_a_restart_has_not_helped_within_a_minute_the_next_candidate_is_another_store() {
    let mut scene = Scene::new(3, 1);
    scene.health();
    assert_eq!(scene.reports[0].leader.store, StoreId(1));
    let mut restarts = BTreeMap::from([(2, 0), (3, 0)]);
    let mut candidates = Vec::new();
    while candidates.len() < 4 {
        assert!(scene.now < Time(2 * REGION_SILENT_MS), "the only candidates were {candidates:?}");
        scene.now = scene.now.after_ms(10_000);
        for (store, count) in &restarts {
            (scene.stores, scene.restarts) = (vec![*store], *count);
            scene.beat_stores();
        }
        let silent = scene.health().findings.into_iter().find(|it| it.kind == FindingKind::RegionSilent);
        if let Some(Refusal::LeaderLost { candidate: Some(store), .. }) = silent.and_then(|it| it.reason) {
            restarts.entry(store.0).and_modify(|count| *count += 1);
            candidates.push((store.0, scene.now));
        }
    }
    assert_eq!(Vec::from_iter(candidates.iter().map(|it| it.0)), [2, 3, 2, 3]);
    assert!(candidates.is_sorted_by(|one, next| next.1.ms_since(one.1) >= 60_000), "{candidates:?}");
}

#[test]
fn no_store_is_a_candidate_while_another_one_may_be_restarting() {
    let mut scene = Scene::new(3, 1);
    let candidate = |scene: &Scene| {
        let status = |store| Some(scene.planner.control.cluster.store_status(store, scene.now));
        let region = scene.planner.control.cluster.index.reader().get_by_id(RegionId(1)).unwrap();
        let refusal = super::super::silent::leader_lost(&region, status, scene.now);
        let Refusal::LeaderLost { candidate, .. } = refusal else { panic!("{refusal}") };
        candidate
    };
    assert_eq!(candidate(&scene), Some(StoreId(2)));
    scene.stores = vec![1, 3];
    scene.pass(40);
    assert_eq!(candidate(&scene), None);
}

#[test]
fn after_an_outage_leaders_have_time_to_report() {
    let mut scene = Scene::new(3, 5);
    scene.health();
    scene.stores = vec![1];
    for _ in 0..20 {
        scene.pass(60);
        let kinds: Vec<FindingKind> = scene.health().findings.iter().map(|found| found.kind).collect();
        assert_eq!(kinds, [FindingKind::Region(RegionProblem::NoQuorum)], "it is plain why they are silent");
    }
    scene.stores = vec![1, 2, 3];
    // Each page has its turn within this minute.
    for _ in 0..TURNS {
        scene.now = scene.now.after_ms(60_000 / TURNS as u64);
        scene.beat_stores();
        assert_eq!(scene.health().findings, []);
    }
    scene.beat_regions();
    for _ in 0..2 * TURNS {
        scene.pass(10);
        assert_eq!(scene.health().findings, []);
    }
}
