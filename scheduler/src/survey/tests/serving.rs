//! Stops and DR Auto-Sync, as far as the fault simulation does not reach them.

use std::collections::BTreeSet;

use super::*;
use crate::model::{DownPeer, PeerRole};
use crate::serving::{Needs, PeerSet};
use crate::{Absence, DrOrder, DrState, DrView, KeyRange, Purpose, Sites};

fn ids(stores: &[u64]) -> BTreeSet<StoreId> {
    stores.iter().copied().map(StoreId).collect()
}

impl Scene {
    fn against_stop(&self, store: u64) -> Option<(StoreId, Absence)> {
        self.planner.serving(self.now).check_stop(&ids(&[store]), 0).named.pop().map(|it| it.absent[0])
    }

    /// The order that follows if these stores are DR, and all stores have confirmed.
    fn after(&self, order: &DrOrder, dr: &[u64]) -> DrOrder {
        let of_stores = (1..=4).map(|id| (StoreId(id), usize::from(dr.contains(&id)))).collect();
        let sites = Sites { of_stores, dr: ids(dr), ..Sites::default() };
        let census = self.planner.serving(self.now).with_sites(Some(sites)).census(60_000);
        order.next(&DrView { census, confirmed: ids(&self.stores), may_recover: true, is_recovered: true })
    }
}

#[test]
fn an_evicted_store_counts_as_absent_but_may_stop_itself() {
    let evict_leaders = [(StoreId(2), vec![KeyRange::default()])].into();
    let scene = Scene::with(3, 1, Config { evict_leaders, ..Config::default() });
    assert_eq!((scene.against_stop(1), scene.against_stop(2)), (Some((StoreId(2), Absence::Evicted)), None));
    let loss = scene.planner.serving(scene.now).loss_of(&ids(&[1]));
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
fn one_of_several_learners_must_work() {
    let mut peers = report(1, "", "", (5, 5), &[1, 2, 3]).meta.peers;
    peers[1..].iter_mut().for_each(|peer| peer.role = PeerRole::Learner);
    let on = |stores: &[u64]| PeerSet::of(&peers, |peer| stores.contains(&peer.store.0));
    let mut needs = Needs::of(peers.iter().copied());
    needs.add_learners(on(&[2, 3]), 2);
    assert!(needs.are_met(Purpose::Learners, on(&[1, 3])) && !needs.are_met(Purpose::Learners, on(&[1])));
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
fn the_state_is_not_sync_while_a_region_has_no_voter_in_dr() {
    for state in [DrState::Sync, DrState::SyncRecover] {
        assert_eq!(Scene::new(4, 1).after(&DrOrder::open(state), &[4]).state, DrState::SyncRecover);
    }
}
