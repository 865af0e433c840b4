//! The map of the key space.

use super::*;
use crate::TargetRole;
use crate::model::DownPeer;
use crate::rules::{PlacementRule, PlacementRules, RuleGroup};

pub(super) fn request(cells: usize) -> MapRequest {
    MapRequest { start: Bytes::new(), end: Bytes::new(), cells, by: By::Regions }
}

#[test]
fn the_map_tiles_the_range_and_counts_all() {
    let mut scene = Scene::new(3, 5000);
    scene.health();
    for (cells, by) in
        [(1, By::Regions), (7, By::Bytes), (100, By::Keys), (1500, By::Regions), (9000, By::Regions)]
    {
        let map = scene.survey.key_map(&MapRequest { by, ..request(cells) });
        assert!(map.cells.len() <= cells, "{} of {cells}", map.cells.len());
        assert_eq!(map.cells.iter().map(|c| c.regions).sum::<u64>(), 5000);
        assert_eq!(map.cells.iter().map(|c| c.bytes).sum::<u64>(), 5000 * (10 << 20));
        assert!(map.cells.windows(2).all(|w| w[0].start < w[1].start));
        assert!(map.cells.iter().all(|c| c.leader == StoreId(1) && c.leader_permille == 1000));
        assert_eq!((map.cells[0].start.len(), map.end.len()), (0, 0));
    }
}

#[test]
fn each_region_with_a_problem_stands_in_a_column_of_its_own() {
    let mut scene = Scene::new(3, 5000);
    scene.health();
    for n in [17, 2500, 2501, 4999] {
        let peer = scene.reports[n].meta.peers[1].id;
        scene.reports[n].down = vec![DownPeer { peer, seconds: 1 }];
    }
    scene.beat_regions();
    scene.health();
    let map = scene.survey.key_map(&request(100));
    assert!(map.cells.len() <= 100);
    let alone = map.cells.iter().filter(|c| c.trouble.is_some());
    let found: Vec<(u64, Option<RegionId>)> =
        alone.map(|c| (c.regions, c.trouble.and_then(|t| t.example))).collect();
    let expected: Vec<_> = [18, 2501, 2502, 5000].map(|id| (1, Some(RegionId(id)))).into();
    assert_eq!(found, expected);
}

#[test]
fn problems_everywhere_keep_the_bound_and_lose_nothing() {
    let mut scene = Scene::new(3, 5000);
    scene.health();
    scene.stores.retain(|s| *s != 1);
    scene.pass(30);
    scene.health();
    for cells in [1, 2, 3, 100, 1500] {
        let map = scene.survey.key_map(&request(cells));
        assert!(map.cells.len() <= cells);
        let unhealthy: u64 = map.cells.iter().filter_map(|c| c.trouble).map(|t| t.down).sum();
        assert_eq!(unhealthy, 5000);
    }
}

#[test]
fn regions_without_a_majority_are_counted_apart_and_named_first() {
    let mut scene = Scene::new(3, 5000);
    scene.health();
    for (n, lost) in [(2500, 1), (2501, 2), (2502, 1)] {
        let peers = &scene.reports[n].meta.peers;
        let down = peers.iter().rev().take(lost).map(|peer| DownPeer { peer: peer.id, seconds: 1 }).collect();
        scene.reports[n].down = down;
    }
    scene.beat_regions();
    scene.health();
    for cells in [1, 100] {
        let map = scene.survey.key_map(&request(cells));
        let unhealthy: Vec<CellTrouble> = map.cells.iter().filter_map(|cell| cell.trouble).collect();
        assert_eq!(
            unhealthy.iter().map(|t| (t.unavailable, t.down)).fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1)),
            (1, 3)
        );
        let unavailable = unhealthy.iter().find(|t| t.unavailable > 0).and_then(|t| t.example);
        assert_eq!(unavailable, Some(RegionId(2502)), "{cells} cells");
    }
}

#[test]
fn a_part_of_the_key_space_is_seen_region_by_region() {
    let mut scene = Scene::new(3, 5000);
    scene.health();
    let (start, end) = (Bytes::from_static(b"k001000"), Bytes::from_static(b"k001010"));
    let map = scene.survey.key_map(&MapRequest { start: start.clone(), end: end.clone(), ..request(1500) });
    assert_eq!(map.cells.len(), 10);
    assert_eq!((&map.cells[0].start, &map.end), (&start, &end));
    assert!(map.cells.iter().all(|c| c.regions == 1));
}

#[test]
fn each_column_names_the_rules_of_its_keys() {
    let mut scene = Scene::new(3, 5000);
    scene.health();
    let part = MapRequest {
        start: Bytes::from_static(b"k000998"),
        end: Bytes::from_static(b"k001006"),
        ..request(1500)
    };
    let named = |scene: &Scene, request: &MapRequest| {
        let map = scene.survey.key_map(request);
        assert_eq!(map.rule.len(), map.cells.len());
        map.rule.iter().map(|rule| map.rules[*rule as usize].clone()).collect::<Vec<_>>()
    };
    assert_eq!(named(&scene, &part), ["pd/default"; 8], "without placement rules");
    let table = |id: &str, start_key, end_key| PlacementRule {
        start_key: Bytes::from_static(start_key),
        end_key: Bytes::from_static(end_key),
        ..PlacementRule::new("table", id, TargetRole::Voter, 3)
    };
    let rules = vec![
        PlacementRule::new("pd", "default", TargetRole::Voter, 3),
        table("1", b"k001000", b"k001002"),
        table("2", b"k001002", b"k001004"),
    ];
    let group = RuleGroup { id: "table".to_owned(), index: 1, is_override: true };
    scene.planner.handle_rules(scene.now, PlacementRules::new(rules, vec![group]).unwrap());
    scene.health();
    let expected = ["pd/default", "table/1", "table/2", "pd/default"].map(|name| [name; 2]).concat();
    assert_eq!(named(&scene, &part), expected);
    assert_eq!(named(&scene, &request(1)), ["pd/default, table/*"]);
}
