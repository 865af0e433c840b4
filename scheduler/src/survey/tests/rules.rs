//! Questions about rules read only their subject, and their results stay small.

use super::map::request;
use super::*;
use crate::operator::TargetRole;
use crate::rules::{PlacementRule, PlacementRules};

const TABLES: u64 = 2_000;

fn range(start: &str, end: &str) -> KeyRange {
    KeyRange { start_key: Bytes::from(start.to_owned()), end_key: Bytes::from(end.to_owned()) }
}

/// Each Region but the first and the last is a table whose rule asks for a fourth voter, which it lacks.
fn tables() -> Scene {
    let mut scene = Scene::new(4, TABLES + 2);
    let table = |n: u64| {
        let KeyRange { start_key, end_key } = range(&format!("k{n:06}"), &format!("k{:06}", n + 1));
        PlacementRule {
            start_key,
            end_key,
            ..PlacementRule::new(&format!("t{n}"), "r", TargetRole::Voter, 1)
        }
    };
    let rules = (1..=TABLES).map(table).chain([PlacementRule::new("pd", "default", TargetRole::Voter, 3)]);
    scene.planner.handle_rules(scene.now, PlacementRules::new(rules.collect(), Vec::new()).unwrap());
    scene.health();
    scene
}

fn counts(unmet: &UnmetRules) -> Vec<(&str, u64)> {
    unmet.first.iter().map(|(name, state)| (name.group_id.as_str(), state.regions)).collect()
}

#[test]
fn the_rules_of_one_table_cost_one_page() {
    let (scene, mut pages) = (tables(), 0);
    let count_page = || {
        pages += 1;
        true
    };
    let unmet = scene.survey.unmet_rules(&[range("k000700", "k000701")], 20, |_, _| true, count_page);
    assert_eq!((counts(&unmet), unmet.count, pages), (vec![("pd", 1), ("t700", 1)], 2, 1));
}

#[test]
fn a_region_with_two_partitions_counts_once() {
    let partitions = [range("k000700a", "k000700b"), range("k000700c", "k000701a")];
    let unmet = tables().survey.unmet_rules(&partitions, 20, |_, _| true, || true);
    assert_eq!(counts(&unmet), [("pd", 2), ("t700", 1), ("t701", 1)]);
}

#[test]
fn all_unmet_rules_are_counted_but_only_the_first_wanted_ones_are_listed() {
    let (scene, all) = (tables(), [KeyRange::default()]);
    let unmet = scene.survey.unmet_rules(&all, 3, |group, _| group != "t1", || true);
    assert_eq!(
        (counts(&unmet), unmet.count as u64),
        (vec![("pd", TABLES), ("t2", 1), ("t3", 1)], TABLES + 1)
    );
    assert_eq!(scene.survey.unmet_rules(&all, 3, |_, _| true, || false), UnmetRules::default());
}

#[test]
fn a_column_with_many_tables_reads_only_its_first_rules() {
    let map = tables().survey.key_map(&request(1));
    assert_eq!(map.rules, ["pd/default, t1/r, t10/r and at least 14 more"]);
}

#[test]
fn a_survey_stays_as_it_was_while_its_copy_is_refreshed() {
    let mut scene = Scene::new(4, 500);
    let (health, kept) = (scene.health(), scene.survey.clone());
    scene.stores.retain(|store| *store != 2);
    scene.pass(30);
    assert_eq!(scene.only().count, 500);
    assert_eq!(kept.health(), health);
}

#[test]
fn a_check_that_was_abandoned_allows_no_stop() {
    let mut scene = Scene::new(3, 5);
    scene.pass(10);
    scene.beat_regions();
    let verdict = |goes_on| scene.planner.serving(scene.now).check_stop(&[StoreId(1)].into(), 1, || goes_on);
    assert!(verdict(true).is_safe());
    assert!(!verdict(false).may_hold() && verdict(false).batch.is_empty());
}
