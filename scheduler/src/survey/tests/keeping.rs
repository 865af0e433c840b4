//! An incremental refresh gives the same result and the same start times as a complete one.

use proptest::prelude::*;

use super::map::request;
use super::*;
use crate::model::DownPeer;
use crate::operator::TargetRole;
use crate::rules::{PlacementRule, PlacementRules};

#[test]
fn unchanged_pages_are_not_read_again() {
    let mut scene = Scene::new(3, 5000);
    scene.health();
    let kept = |survey: &Survey| survey.pages.iter().map(|s| s.leaders.as_ptr() as usize).collect::<Vec<_>>();
    let before = kept(&scene.survey);
    scene.health();
    assert_eq!(before, kept(&scene.survey));
    scene.reports[0].leader = scene.reports[0].meta.peers[1];
    scene.beat_regions();
    scene.health();
    let changed = before.iter().zip(kept(&scene.survey)).filter(|(a, b)| **a != *b).count();
    assert_eq!(changed, 1, "the page of the first region only");
}

/// The default rule, and one more voter for the Regions in each of these ranges of their numbers.
fn set_rules(scene: &mut Scene, tables: &[(u64, u64)]) {
    let key = |n: u64| Bytes::from(format!("k{n:06}"));
    let table = |(start, width): &(u64, u64)| PlacementRule {
        start_key: key(*start),
        end_key: key(start + width),
        ..PlacementRule::new("table", &format!("{start}+{width}"), TargetRole::Voter, 1)
    };
    let default = PlacementRule::new("pd", "default", TargetRole::Voter, 3);
    let rules = tables.iter().map(table).chain([default]).collect();
    scene.planner.handle_rules(scene.now, PlacementRules::new(rules, Vec::new()).unwrap());
}

#[test]
fn a_new_rule_has_only_its_own_pages_read_again() {
    let mut scene = Scene::new(4, 5000);
    let kept = |survey: &Survey| survey.pages.iter().map(|s| s.leaders.as_ptr() as usize).collect::<Vec<_>>();
    set_rules(&mut scene, &[(10, 1)]);
    assert_eq!(scene.only().count, 1);
    let before = kept(&scene.survey);
    set_rules(&mut scene, &[(10, 1), (3000, 1)]);
    assert_eq!(scene.only().count, 2);
    let between = kept(&scene.survey);
    assert_eq!(before.iter().zip(&between).filter(|(a, b)| a != b).count(), 1);
    // The list of the tables has its name from the first one.
    set_rules(&mut scene, &[(3000, 1)]);
    assert_eq!(scene.only().count, 1);
    assert_eq!(between.iter().zip(kept(&scene.survey)).filter(|(a, b)| **a != *b).count(), 1);
}

/// Start time of the finding of this kind.
fn since(scene: &mut Scene, kind: FindingKind) -> Option<Time> {
    scene.health().findings.iter().find(|found| found.kind == kind).and_then(|found| found.since)
}

#[test]
fn a_region_with_a_problem_keeps_its_time_when_its_page_is_cut_or_merged() {
    let mut scene = Scene::new(3, 100);
    scene.health();
    let peer = scene.reports[90].meta.peers[1].id;
    scene.reports[90].down = vec![DownPeer { peer, seconds: 40 }];
    scene.pass(10);
    scene.beat_regions();
    let kind = FindingKind::Region(RegionProblem::Short);
    let began = since(&mut scene, kind);
    assert_eq!(began, Some(scene.now));
    let pages = |scene: &Scene| scene.survey.pages.len();
    assert_eq!(pages(&scene), 1);
    // Add a hundred Regions beside it, so that it moves to another page.
    scene.pass(10);
    for n in 0..100 {
        let (start, end) = (format!("k000020{n:03}"), format!("k000020{:03}", n + 1));
        let split = report(1_000 + n, &start, &end, (6, 5), &[1, 2, 3]);
        scene.planner.handle_region_heartbeat(scene.now, &split).unwrap();
    }
    assert_eq!(since(&mut scene, kind), began);
    assert!(pages(&scene) > 1);
    // Merge its neighbours until one page has all Regions.
    scene.pass(10);
    let merged = report(1_000, "", "k000089", (9, 5), &[1, 2, 3]);
    scene.planner.handle_region_heartbeat(scene.now, &merged).unwrap();
    assert_eq!(since(&mut scene, kind), began);
    assert_eq!(pages(&scene), 1);
    // Another problem has its own start time. So has the same problem if it was over in between.
    scene.reports[90].down.clear();
    scene.pass(10);
    scene.planner.handle_region_heartbeat(scene.now, &scene.reports[90]).unwrap();
    assert_eq!(since(&mut scene, kind), None);
    scene.reports[90].down = vec![DownPeer { peer, seconds: 1 }];
    scene.planner.handle_region_heartbeat(scene.now, &scene.reports[90]).unwrap();
    assert_eq!(since(&mut scene, kind), Some(scene.now));
}

#[test]
fn a_page_with_other_regions_is_counted_at_once() {
    let mut scene = Scene::new(3, 5000);
    scene.health();
    let bytes = |scene: &Scene| scene.survey.pages.iter().map(|page| page.totals.kib << 10).sum::<u64>();
    assert_eq!(bytes(&scene), 5000 * (10 << 20));
    // Change the last page. Without the change, its totals would be computed last.
    let mut merged = scene.reports[4998].clone();
    merged.meta.end_key = Bytes::new();
    merged.meta.epoch.version += 1;
    merged.size_bytes = 30 << 20;
    scene.planner.handle_region_heartbeat(scene.now, &merged).unwrap();
    scene.health();
    assert_eq!(bytes(&scene), 4998 * (10 << 20) + (30 << 20));
}

#[test]
fn a_cluster_that_lost_everything_is_kept_in_a_few_bytes_a_region() {
    let mut scene = Scene::new(3, 5000);
    scene.health();
    scene.stores.clear();
    scene.pass(30);
    assert_eq!(scene.health().findings[0].count, 5000);
    let bytes: usize = scene.survey.pages.iter().map(|page| page.problems.heap_bytes()).sum();
    assert!(bytes < 5000 * 20, "{bytes} bytes");
}

/// A random event: a Region appears with a new range, perhaps with peers that are down or pending, or a store
/// stops or starts to send heartbeats.
fn event() -> impl Strategy<Value = (u64, u64, u64, Vec<u64>, u8, u8)> {
    let stores = proptest::sample::subsequence(vec![1, 2, 3, 4, 5_u64], 1..=4);
    (1_u64..400, 0_u64..999, 1_u64..30, stores, 0_u8..8, 0_u8..12)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 24,
        rng_seed: proptest::test_runner::RngSeed::Fixed(20_261_124),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_survey_that_followed_rule_changes_is_equal_to_a_new_one(
        changes in proptest::collection::vec((2_u64..990, 1_u64..200), 1..20),
    ) {
        let mut scene = Scene::with(4, 1000, Config { halt_scheduling: true, ..Config::default() });
        let counts = |health: ClusterHealth| health.findings.iter().map(|f| (f.kind, f.count)).collect::<Vec<_>>();
        let mut tables: Vec<(u64, u64)> = Vec::new();
        for table in changes {
            tables.retain(|other| other.0 % 3 != table.0 % 3);
            tables.push(table);
            set_rules(&mut scene, &tables);
            let mut fresh = Survey::new(scene.planner.reader());
            fresh.refresh(scene.planner.survey_input(scene.now));
            prop_assert_eq!(counts(scene.health()), counts(fresh.health()));
        }
    }

    /// An incremental survey finds the same as a new one.
    #[test]
    fn a_kept_survey_is_equal_to_a_new_one(events in proptest::collection::vec(event(), 1..300)) {
        let mut scene = Scene::with(5, 300, Config { halt_scheduling: true, ..Config::default() });
        for (n, (id, start, width, stores, unhealthy, store)) in events.into_iter().enumerate() {
            let version = 6 + n as u64;
            let (start, end) = (format!("k{start:06}"), format!("k{:06}", start + width));
            let mut report = report(id, &start, &end, (version, version), &stores);
            if unhealthy == 0 {
                report.down = vec![DownPeer { peer: report.meta.peers[0].id, seconds: 1 }];
            }
            if unhealthy < 2 {
                report.pending = vec![report.meta.peers[0].id];
            }
            // A refused heartbeat changes nothing, so the survey must not show it either.
            let _ = scene.planner.handle_region_heartbeat(scene.now, &report);
            if store < 5 {
                scene.stores.retain(|s| *s != u64::from(store) + 1);
            } else if store == 5 {
                scene.stores = (1..=5).collect();
            }
            if n % 7 == 0 {
                scene.pass(10);
            }
            if n % 3 == 0 {
                scene.health();
            }
        }
        let kept = scene.health();
        let mut fresh = Survey::new(scene.planner.reader());
        fresh.refresh(scene.planner.survey_input(scene.now));
        fresh.learned = scene.survey.learned;
        let timeless = |health: ClusterHealth| {
            let strip = |f: Finding| (f.kind, f.cause, f.count, f.bytes, f.subjects);
            // These are found only after some time, which the new survey has not had.
            let stays = |f: &Finding| {
                let late = [RegionProblem::Pending, RegionProblem::Leftover].map(FindingKind::Region);
                late.contains(&f.kind) || matches!(f.kind, FindingKind::RegionSilent | FindingKind::Holes)
            };
            health.findings.into_iter().filter(|f| !stays(f)).map(strip).collect::<Vec<_>>()
        };
        prop_assert_eq!(timeless(kept), timeless(fresh.health()));
        prop_assert_eq!((scene.survey.hole_count, &scene.survey.holes), (fresh.hole_count, &fresh.holes));
        prop_assert_eq!(scene.survey.regions(), scene.planner.reader().len() as u64);
        for cells in [1, 10, 1000] {
            let map = scene.survey.key_map(&request(cells));
            prop_assert!(map.cells.len() <= cells);
            prop_assert_eq!(map.cells.iter().map(|c| c.regions).sum::<u64>(), scene.survey.regions());
            let new = fresh.key_map(&request(cells));
            prop_assert_eq!(
                map.cells.iter().map(|c| (c.start.clone(), c.trouble)).collect::<Vec<_>>(),
                new.cells.iter().map(|c| (c.start.clone(), c.trouble)).collect::<Vec<_>>()
            );
        }
    }
}
