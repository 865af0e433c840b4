//! Stops and DR Auto-Sync, as far as the fault simulation does not reach them.

use std::collections::BTreeSet;

use super::*;
use crate::model::{DownPeer, PeerRole};
use crate::{Absence, DrOrder, DrState, DrView, KeyRange, PlacementRule, PlacementRules, Sites, TargetRole};

fn ids(stores: &[u64]) -> BTreeSet<StoreId> {
    stores.iter().copied().map(StoreId).collect()
}

impl Scene {
    fn against_stop(&self, store: u64) -> Option<(StoreId, Absence)> {
        self.planner
            .serving(self.now)
            .check_stop(&ids(&[store]), 0, || true)
            .named
            .pop()
            .map(|it| it.absent[0])
    }

    fn with_dr(&self, order: &DrOrder, dr: &[u64]) -> crate::Serving {
        let of_stores = (1..=4).map(|id| (StoreId(id), usize::from(dr.contains(&id)))).collect();
        let sites = Sites { of_stores, dr: ids(dr), available: order.available.clone(), ..Sites::default() };
        self.planner.serving(self.now).with_sites(Some(sites))
    }

    /// The order that follows if these stores are DR, and all stores have confirmed.
    fn after(&self, order: &DrOrder, dr: &[u64]) -> DrOrder {
        let census = self.with_dr(order, dr).census(60_000);
        order.next(&DrView { census, confirmed: ids(&self.stores), may_recover: true, is_recovered: true })
    }
}

#[test]
fn an_evicted_store_counts_as_absent_but_may_stop_itself() {
    let evict_leaders = [(StoreId(2), vec![KeyRange::default()])].into();
    let scene = Scene::with(3, 1, Config { evict_leaders, ..Config::default() });
    assert_eq!((scene.against_stop(1), scene.against_stop(2)), (Some((StoreId(2), Absence::Evicted)), None));
    let loss = scene.planner.serving(scene.now).loss_of(&ids(&[1]), || true);
    assert_eq!((loss.without_majority, loss.on_stopping_stores), (0, 1));
}

#[test]
fn a_store_must_not_stop_while_the_other_two_cannot_reach_each_other() {
    for (stopping, from, to) in [(1, 2, 3), (2, 1, 3), (2, 3, 1)] {
        let mut scene = Scene::new(3, 1);
        scene.planner.handle_network_scores(scene.now, StoreId(from), &[(StoreId(to), 100)]).unwrap();
        assert_eq!(scene.against_stop(stopping).map(|it| it.1), Some(Absence::Partitioned));
        assert_eq!(scene.against_stop(3), None);
        scene.planner.handle_network_scores(scene.now, StoreId(from), &[]).unwrap();
        assert_eq!(scene.against_stop(stopping), None);
    }
}

#[test]
fn broken_links_cost_the_quorum_only_if_no_replica_reaches_a_majority() {
    let after = |seconds, links: &[(u64, u64)]| {
        let mut scene = Scene::new(3, 2);
        for &(from, to) in links {
            scene.planner.handle_network_scores(scene.now, StoreId(from), &[(StoreId(to), 100)]).unwrap();
        }
        scene.pass(seconds);
        let partition = scene.planner.serving(scene.now).partition();
        (partition.links.len(), partition.without_quorum)
    };
    assert_eq!(after(20, &[(2, 1), (3, 1)]), (2, 0), "stores 2 and 3 elect a leader");
    assert_eq!(after(20, &[(2, 1), (3, 2), (1, 3)]), (3, 2));
    assert_eq!(after(0, &[(2, 1), (3, 2), (1, 3)]), (0, 0), "one report proves nothing");
}

#[test]
fn a_store_that_hangs_is_no_broken_link() {
    let mut scene = Scene::new(3, 1);
    scene.planner.handle_network_scores(scene.now, StoreId(1), &[(StoreId(3), 100)]).unwrap();
    scene.stores = vec![1, 2];
    scene.pass(10);
    assert_eq!(scene.planner.serving(scene.now).partition().links, []);
}

#[test]
fn one_of_several_learners_must_work() {
    let mut scene = Scene::new(3, 1);
    scene.reports[0] = report(1, "", "", (6, 6), &[1, 2, 3]);
    scene.reports[0].meta.peers[1..].iter_mut().for_each(|peer| peer.role = PeerRole::Learner);
    let rules = vec![
        PlacementRule::new("pd", "default", TargetRole::Voter, 1),
        PlacementRule::new("tiflash", "table", TargetRole::Learner, 2),
    ];
    scene.planner.handle_rules(scene.now, PlacementRules::new(rules, Vec::new()).unwrap());
    scene.beat_regions();
    let verdict = |stores| scene.planner.serving(scene.now).check_stop(&ids(stores), 10, || true);
    assert!(verdict(&[2]).is_safe() && !verdict(&[2, 3]).may_hold());
    assert_eq!(verdict(&[2, 3]).batch, [StoreId(2)]);
}

#[test]
fn a_frozen_dr_that_costs_a_quorum_is_counted_before_it_thaws() {
    let mut scene = Scene::new(3, 2);
    let frozen = DrOrder { state: DrState::Async, available: ids(&[1, 2]) };
    assert_eq!(scene.with_dr(&frozen, &[3]).census(60_000).frozen_out, 0);
    scene.stores = vec![1, 3];
    scene.pass(30);
    let census = scene.with_dr(&frozen, &[3]).census(60_000);
    assert_eq!((census.frozen_out, census.needing_dr, census.awaited), (2, 0, ids(&[2])));
}

#[test]
fn a_loss_counts_the_regions_that_only_dr_would_have() {
    let serving = Scene::new(3, 2).with_dr(&DrOrder::open(DrState::Async), &[3]);
    assert_eq!([&[1][..], &[1, 2]].map(|lost| serving.loss_of(&ids(lost), || true).only_in_dr), [0, 2]);
}

#[test]
fn dr_stays_frozen_until_a_repair_or_a_quorum_needs_it() {
    let delete: fn(&mut Scene) = |scene| put_store(&mut scene.planner, 3, NodeState::Removing, scene.now);
    for change in [delete, |scene| scene.stores = vec![4]] {
        let (mut scene, sync) = (Scene::new(4, 2), DrOrder::open(DrState::Sync));
        scene.stores.retain(|id| *id != 3);
        scene.pass(50);
        assert_eq!(scene.after(&sync, &[3, 4]), sync);
        scene.pass(10);
        assert_eq!(scene.after(&sync, &[2, 3]), sync, "DR has another voter");
        let waiting = scene.after(&sync, &[3, 4]);
        assert_eq!(waiting, DrOrder { state: DrState::AsyncWait, available: ids(&[1, 2]) });
        let frozen = scene.after(&waiting, &[3, 4]);
        assert_eq!(scene.after(&frozen, &[3, 4]), DrOrder { state: DrState::Async, ..waiting });

        change(&mut scene);
        scene.pass(60);
        assert_eq!(scene.after(&frozen, &[3, 4]), DrOrder::open(DrState::Async));
    }
}

#[test]
fn sync_ends_for_a_peer_that_stays_down_but_not_for_one_report() {
    let (mut scene, sync) = (Scene::new(3, 1), DrOrder::open(DrState::Sync));
    scene.reports[0].down = vec![DownPeer { peer: scene.reports[0].meta.peers[2].id, seconds: 9_000 }];
    scene.beat_regions();
    scene.pass(60);
    assert_eq!(scene.after(&sync, &[3]), sync);
    scene.beat_regions();
    assert_eq!(scene.after(&sync, &[3]), DrOrder::open(DrState::Async));
}

#[test]
fn regions_in_one_site_are_named_but_do_not_keep_the_stores_from_sync() {
    let (scene, sync) = (Scene::new(4, 1), DrOrder::open(DrState::Sync));
    for (dr, expected) in [(&[4][..], (1, 0, 0)), (&[1, 2, 3], (0, 1, 0)), (&[3], (0, 0, 1))] {
        let (serving, mut awaited) = (scene.with_dr(&sync, dr), 0);
        serving.visit_in_both_sites(|_| awaited += 1);
        let census = serving.census(60_000);
        assert_eq!((census.outside_dr.first.len(), census.only_in_dr.first.len(), awaited), expected);
        for state in [DrState::Sync, DrState::SyncRecover] {
            assert_eq!(scene.after(&DrOrder::open(state), dr), sync);
        }
    }
}
