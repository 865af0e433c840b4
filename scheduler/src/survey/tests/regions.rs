//! Regions with lost replicas, or with replicas that are far behind.

use super::*;
use crate::TargetRole;
use crate::model::{DownPeer, Peer, PeerId};
use crate::rules::{PlacementRule, PlacementRules, RuleGroup};

#[test]
fn two_silent_stores_of_three_end_the_quorum_by_the_last_of_them() {
    let mut scene = Scene::new(3, 5);
    scene.health();
    scene.stores.retain(|s| *s != 1);
    scene.pass(10);
    scene.stores.retain(|s| *s != 3);
    scene.pass(40);
    let found = scene.health().findings;
    assert_eq!(found[0].kind, FindingKind::Region(RegionProblem::NoQuorum));
    assert_eq!(found[0].cause.and_then(RegionCause::store), Some(StoreId(3)), "the last straw");
    assert_eq!(found[0].count, 5);
    // The other store is silent too. It would also help if that one came back.
    assert_eq!(found[0].also, [StoreId(1)]);
    assert_eq!(found.len(), 1);
    let view = scene.planner.reader().get_by_id(RegionId(4)).unwrap();
    let voters = scene.planner.region_fit(scene.now, &view).voters();
    assert_eq!((voters.has_majority, voters.living, voters.count), (false, 1, 3));
}

#[test]
fn one_replica_on_the_only_store_is_the_rule_s_fault() {
    let mut scene = Scene::new(1, 1);
    scene.reports = vec![report(1, "", "", (9, 5), &[1])];
    scene.beat_regions();
    scene.beat_stores();
    let found = scene.health().findings;
    assert_eq!(found[0].kind, FindingKind::Region(RegionProblem::LastReplica));
    assert_eq!(found[0].cause, Some(RegionCause::TooFewStores));
    scene.planner.tick(scene.now);
    assert_eq!(scene.only().cause, Some(RegionCause::TooFewStores), "reported once");
}

#[test]
fn too_few_stores_are_the_cause_only_for_regions_of_their_rule() {
    let mut scene = Scene::new(4, 5);
    let wide = PlacementRule {
        start_key: Bytes::from_static(b"k000002"),
        end_key: Bytes::from_static(b"k000003"),
        ..PlacementRule::new("table", "wide", TargetRole::Voter, 5)
    };
    let rules = vec![PlacementRule::new("pd", "default", TargetRole::Voter, 3), wide];
    let group = RuleGroup { id: "table".to_owned(), index: 1, is_override: true };
    scene.planner.handle_rules(scene.now, PlacementRules::new(rules, vec![group]).unwrap());
    // The default rule applies to this Region, and enough stores match it.
    scene.reports[4] = report(5, "k000004", "", (6, 5), &[1, 2]);
    scene.beat_regions();
    let mut found = scene.health().findings;
    found.retain(|f| f.kind == FindingKind::Region(RegionProblem::Short));
    let reported: Vec<_> = found.iter().map(|f| (f.cause, &f.subjects[..])).collect();
    let region = |id| [FindingSubject::Region(RegionId(id))];
    assert_eq!(reported, [(None, &region(5)[..]), (Some(RegionCause::TooFewStores), &region(3)[..])]);
    let reason = found[1].reason.as_ref().map(ToString::to_string);
    let expected = "placement rule table/wide needs 5 stores, but has only 4 in service";
    assert_eq!(reason.as_deref(), Some(expected));
}

#[test]
fn a_peer_that_its_leader_misses_is_reported_with_its_store() {
    let mut scene = Scene::new(3, 5);
    scene.health();
    let peer = scene.reports[2].meta.peers[1];
    scene.reports[2].down = vec![DownPeer { peer: peer.id, seconds: 40 }];
    scene.beat_regions();
    let found = scene.only();
    assert_eq!(found.kind, FindingKind::Region(RegionProblem::Short));
    assert_eq!(found.cause, Some(RegionCause::PeerDown(peer.store)));
    assert_eq!(found.subjects, [FindingSubject::Region(RegionId(3))]);
    // The reported duration grows, and the start time stays the same.
    scene.reports[2].down[0].seconds = 50;
    scene.pass(10);
    scene.beat_regions();
    assert_eq!(scene.only().since, found.since);
    // It also stays the same when the page changes because of another Region.
    scene.reports[3].leader = scene.reports[3].meta.peers[2];
    scene.pass(10);
    scene.beat_regions();
    assert_eq!(scene.only().since, found.since);
}

#[test]
fn pending_and_leftover_peers_are_reported_when_they_stay() {
    let mut scene = Scene::with(4, 5, Config { halt_scheduling: true, ..Config::default() });
    scene.health();
    scene.reports[0].pending = vec![scene.reports[0].meta.peers[2].id];
    scene.reports[1].meta.peers.push(Peer::learner(PeerId(999), StoreId(4)));
    scene.reports[1].meta.epoch.conf_ver += 1;
    scene.beat_regions();
    let kinds = |scene: &mut Scene| {
        let found = scene.health().findings.into_iter().map(|f| f.kind);
        found.filter(|k| matches!(k, FindingKind::Region(_))).collect::<Vec<_>>()
    };
    assert_eq!(kinds(&mut scene), []);
    scene.pass(11 * 60);
    let stay = [FindingKind::Region(RegionProblem::Pending), FindingKind::Region(RegionProblem::Leftover)];
    assert_eq!(kinds(&mut scene), stay);
}

#[test]
fn followers_that_are_behind_for_a_moment_are_no_risk() {
    let mut scene = Scene::new(3, 5);
    scene.health();
    let peers = scene.reports[0].meta.peers.clone();
    scene.reports[0].pending = vec![peers[1].id, peers[2].id];
    scene.beat_regions();
    assert_eq!(scene.health().findings, Vec::new(), "a change of the leader");
    scene.pass(9 * 60);
    assert_eq!(scene.health().findings, Vec::new());
    scene.pass(60);
    assert_eq!(scene.only().kind, FindingKind::Region(RegionProblem::LastReplica), "they stay behind");
    scene.reports[0].pending = Vec::new();
    scene.beat_regions();
    assert_eq!(scene.health().findings, Vec::new());
}

#[test]
fn a_follower_behind_for_a_moment_beside_a_lost_one_is_no_risk() {
    let mut scene = Scene::new(4, 5);
    scene.health();
    scene.stores.retain(|s| *s != 3);
    scene.pass(15 * 60);
    assert_eq!(scene.only().kind, FindingKind::Region(RegionProblem::Short));
    scene.reports[0].pending = vec![scene.reports[0].meta.peers[1].id];
    scene.beat_regions();
    let found = scene.only();
    assert_eq!(
        (found.kind, found.count),
        (FindingKind::Region(RegionProblem::Short), 5),
        "not by its store's time"
    );
    scene.pass(10 * 60);
    let found = scene.health().findings;
    let kinds: Vec<_> = found.iter().map(|f| (f.kind, f.count)).collect();
    assert_eq!(
        kinds,
        [
            (FindingKind::Region(RegionProblem::LastReplica), 1),
            (FindingKind::Region(RegionProblem::Short), 4)
        ]
    );
}

#[test]
fn a_move_is_no_problem_for_the_rules_or_on_the_map_until_it_is_stuck() {
    use crate::model::PeerRole::{DemotingVoter, IncomingVoter, Learner, Voter};

    for (old, new) in [(Voter, Learner), (DemotingVoter, IncomingVoter), (Voter, Voter), (Learner, Voter)] {
        let mut scene = Scene::new(4, 1);
        scene.reports = vec![report(1, "", "", (6, 5), &[1, 2, 3, 4])];
        let peers = &mut scene.reports[0].meta.peers;
        (peers[2].role, peers[3].role) = (old, new);
        scene.beat_regions();
        for (seconds, problems) in [(0, 0), (600, 1)] {
            scene.pass(seconds);
            scene.beat_regions();
            let is_leftover = |it: &&Finding| it.kind == FindingKind::Region(RegionProblem::Leftover);
            let findings = scene.health().findings.iter().filter(is_leftover).count();
            let map = scene.survey.key_map(&super::map::request(4));
            let on_map = map.cells.iter().filter(|cell| cell.trouble.is_some()).count();
            let found = [findings, scene.unmet_rules().count, on_map];
            assert_eq!(found, [problems; 3], "{old:?} and {new:?} after {seconds} s");
        }
    }
}
