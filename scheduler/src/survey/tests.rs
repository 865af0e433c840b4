//! Creates each kind of problem on purpose, and checks the findings and the map. Each submodule has one
//! topic.

mod domains;
mod heat;
mod keeping;
mod loss;
mod map;
mod new_term;
mod regions;
mod rules;
mod serving;
mod silent;
mod stops;
mod stores;

use super::*;
use crate::index::report;
use crate::model::{NodeState, RegionReport, StoreId, StoreMeta, StoreProblem, StoreStats, Time};
use crate::{Config, KeyRange, Planner};

/// A planner with its survey. Time passes only when a test says so.
struct Scene {
    planner: Planner,
    survey: Survey,
    now: Time,
    stores: Vec<u64>,
    reports: Vec<RegionReport>,
    /// Store heartbeats contain these values. With none, each store is half full.
    said: Option<StoreStats>,
    /// How often the stores were restarted.
    restarts: u64,
}

impl Scene {
    /// Creates this many adjacent Regions, each on the first three stores.
    fn new(stores: u64, regions: u64) -> Scene {
        Scene::with(stores, regions, Config { halt_scheduling: false, ..Config::default() })
    }

    fn with(stores: u64, regions: u64, config: Config) -> Scene {
        Scene::begun(Time(0), stores, regions, config)
    }

    fn begun(began: Time, stores: u64, regions: u64, config: Config) -> Scene {
        let mut planner = Planner::new(config, 7, began);
        let survey = Survey::new(planner.reader());
        for id in 1..=stores {
            put_store(&mut planner, id, NodeState::Serving, began);
        }
        let key = |n: u64| if n == 0 || n == regions { String::new() } else { format!("k{n:06}") };
        let reports = (0..regions).map(|n| report(n + 1, &key(n), &key(n + 1), (5, 5), &[1, 2, 3])).collect();
        let stores = (1..=stores).collect();
        let mut scene = Scene { planner, survey, now: began, stores, reports, said: None, restarts: 0 };
        scene.beat_stores();
        scene.beat_regions();
        scene
    }

    fn beat_stores(&mut self) {
        for store in self.stores.clone() {
            let known = self.planner.store_summary(self.now, StoreId(store)).map_or(0, |s| s.region_count);
            let half_full =
                StoreStats { capacity_bytes: 1 << 40, available_bytes: 1 << 39, ..StoreStats::default() };
            let stats = self.said.unwrap_or(half_full);
            let stats = StoreStats {
                store: StoreId(store),
                region_count: known,
                started_s: 1 + self.restarts,
                ..stats
            };
            self.planner.handle_store_heartbeat(self.now, stats).unwrap();
        }
    }

    fn beat_regions(&mut self) {
        self.planner.handle_region_heartbeats(self.now, &self.reports);
        while self.planner.poll_effect().is_some() {}
    }

    /// Lets time pass. Those in `stores` send a heartbeat every 10 s.
    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds.div_ceil(10) {
            self.now = self.now.after_ms(10_000);
            self.beat_stores();
        }
    }

    fn health(&mut self) -> ClusterHealth {
        let input = self.planner.survey_input(self.now);
        self.survey.refresh(input);
        let health = self.survey.health();
        assert!(health.findings.iter().all(|f| f.count > 0), "what counts 0 is no problem: {health:#?}");
        health
    }

    fn unmet_rules(&self) -> UnmetRules {
        self.survey.unmet_rules(&[KeyRange::default()], usize::MAX, |_, _| true, || true)
    }

    fn only(&mut self) -> Finding {
        let mut findings = self.health().findings;
        assert_eq!(findings.len(), 1, "{findings:#?}");
        findings.remove(0)
    }
}

fn put_store(planner: &mut Planner, id: u64, node_state: NodeState, now: Time) {
    planner
        .handle_store_meta(now, StoreMeta { id: StoreId(id), node_state, ..StoreMeta::default() })
        .unwrap();
}

#[test]
fn nothing_is_wrong_with_a_whole_cluster() {
    let mut scene = Scene::new(3, 500);
    let health = scene.health();
    assert_eq!((health.findings, health.learning), (Vec::new(), false));
    assert_eq!(health.heard, ReportProgress { regions_permille: 1000, stores: 3, stores_expected: 3 });
    assert_eq!(scene.survey.regions(), 500);
}

#[test]
fn a_new_leader_learns_before_it_reports_holes() {
    let mut planner = Planner::new(Config::default(), 7, Time(0));
    let survey = Survey::new(planner.reader());
    for id in 1..=3 {
        put_store(&mut planner, id, NodeState::Serving, Time(0));
    }
    let mut scene = Scene {
        planner,
        survey,
        now: Time(1),
        stores: vec![1, 2],
        reports: Vec::new(),
        said: None,
        restarts: 0,
    };
    let health = scene.health();
    assert!(health.learning && health.findings.is_empty(), "{health:?}");
    assert_eq!(health.heard.regions_permille, 0);
    for store in [1, 2] {
        let stats = StoreStats { store: StoreId(store), region_count: 2, ..StoreStats::default() };
        scene.planner.handle_store_heartbeat(scene.now, stats).unwrap();
    }
    scene.reports = vec![report(1, "", "m", (5, 5), &[1, 2, 3])];
    scene.beat_regions();
    let health = scene.health();
    assert!(health.learning && health.findings.is_empty(), "{health:?}");
    assert_eq!(health.heard, ReportProgress { regions_permille: 500, stores: 2, stores_expected: 3 });
    scene.now = Time(REGIONS_REPORT_MS);
    let health = scene.health();
    assert!(!health.learning);
    let holes = health.findings.iter().find(|f| f.kind == FindingKind::Holes).unwrap();
    assert_eq!(holes.subjects, [FindingSubject::Range(Bytes::from_static(b"m"), Bytes::new())]);
}

#[test]
fn the_hole_between_the_reports_of_a_split_is_reported_only_if_it_stays() {
    let mut scene = Scene::new(3, 1);
    scene.health();
    for (version, before, start) in [(6, "", "b"), (7, "b", "d"), (8, "d", "f")] {
        let left = report(version, before, start, (5, version), &[1, 2, 3]);
        scene.reports = vec![report(1, start, "", (5, version), &[1, 2, 3])];
        scene.beat_regions();
        assert_eq!(scene.health().findings, Vec::new());
        scene.reports = vec![left];
        scene.beat_regions();
        scene.pass(10);
    }
    scene.reports = vec![report(1, "h", "", (5, 9), &[1, 2, 3])];
    scene.beat_regions();
    scene.health();
    scene.pass(10);
    assert_eq!(scene.only().kind, FindingKind::Holes);
}
