//! Stores that fail together, and what the Regions survive.

use super::*;
use crate::model::StoreLabel;

/// 18 stores: three zones with three racks of two stores each. Store 1 is in the first zone, store 2 in the
/// second, and so on.
fn labelled(location_labels: &[&str], stores_of_region: impl Fn(u64) -> [u64; 3]) -> Scene {
    let location_labels = location_labels.iter().map(|label| (*label).to_owned()).collect();
    let mut scene = Scene::with(18, 6, Config { location_labels, ..Config::default() });
    for id in 1..=18 {
        let label = |key: &str, value| StoreLabel { key: key.into(), value };
        let labels = vec![
            label("zone", format!("z{}", (id - 1) % 3 + 1)),
            label("rack", format!("r{}", (id - 1) / 6 + 1)),
        ];
        let meta = StoreMeta { id: StoreId(id), node_state: NodeState::Serving, labels };
        scene.planner.handle_store_meta(scene.now, meta).unwrap();
    }
    for (nth, region) in (0..).zip(&mut scene.reports) {
        let key = |key: &Bytes| String::from_utf8_lossy(key).into_owned();
        *region = report(
            nth + 1,
            &key(&region.meta.start_key),
            &key(&region.meta.end_key),
            (9, 9),
            &stores_of_region(nth),
        );
    }
    scene.beat_regions();
    scene
}

fn across_zones(nth: u64) -> [u64; 3] {
    [1, 2, 3].map(|zone| 3 * nth + zone)
}

#[test]
fn failed_stores_are_named_by_the_widest_domain_that_they_fill() {
    let causes = |failed: &[u64]| {
        let mut scene = labelled(&["zone", "rack"], across_zones);
        scene.stores.retain(|store| !failed.contains(store));
        scene.pass(30);
        let cause = |finding: &Finding| match (&finding.outage, finding.cause.unwrap()) {
            (Some(outage), _) => outage.words(),
            (None, cause) => {
                let stores = cause.store().into_iter().chain(finding.also.clone());
                stores.map(|store| format!("store {store}")).collect::<Vec<_>>().join(" and ")
            }
        };
        scene.health().findings.iter().map(cause).collect::<Vec<_>>()
    };
    assert_eq!(causes(&[1]), ["store 1"]);
    assert_eq!(causes(&[1, 4, 7]), ["all 2 stores in zone z1, rack r1 are disconnected", "store 7"]);
    assert_eq!(causes(&[1, 4, 7, 10, 13, 16]), ["all 6 stores in zone z1 are disconnected"]);
    assert_eq!(
        causes(&[1, 4, 7, 10, 13, 16, 2]),
        ["store 2 and store 1", "all 6 stores in zone z1 are disconnected"]
    );
}

#[test]
fn many_failed_stores_without_labels_are_one_finding() {
    let mut scene = Scene::new(9, 5);
    scene.stores.retain(|store| ![1, 5, 6, 7].contains(store));
    scene.pass(30);
    let found = scene.only();
    assert_eq!((found.kind, found.count), (FindingKind::Region(RegionProblem::Short), 5));
    assert_eq!(found.outage.unwrap().words(), "4 stores are disconnected");
}

#[test]
fn the_weakest_region_decides_what_the_cluster_survives() {
    let survives = |stores| {
        labelled(&["zone", "rack"], |nth| if nth == 3 { stores } else { across_zones(nth) }).health().survives
    };
    assert_eq!(survives([1, 2, 3]), Survives::Domain("zone".into()));
    assert_eq!(survives([1, 7, 3]), Survives::Domain("rack".into()));
    assert_eq!(survives([1, 4, 3]), Survives::Store);
}

#[test]
fn zones_that_the_planner_ignores_are_reported_once_a_region_depends_on_one() {
    assert_eq!(labelled(&[], across_zones).health().findings, []);
    let finding = labelled(&[], |nth| if nth == 3 { [1, 4, 3] } else { across_zones(nth) }).only();
    assert_eq!((finding.kind, finding.count), (FindingKind::ZonesIgnored, 1));
}
