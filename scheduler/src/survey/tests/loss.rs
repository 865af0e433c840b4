//! The consequences of losing a store.

use super::*;
use crate::model::{DownPeer, PeerRole, RegionId};

/// Returns the number of Regions on the store, and how many of them are lost, on one replica, or without a
/// majority.
fn counts(scene: &mut Scene, store: u64) -> (u64, u64, u64, u64) {
    scene.health();
    let loss = scene.planner.serving(scene.now).loss_of(&[StoreId(store)].into(), || true);
    (loss.regions, loss.lost, loss.on_one_replica, loss.without_majority)
}

#[test]
fn of_whole_regions_none_is_lost() {
    let mut scene = Scene::new(4, 300);
    assert_eq!(counts(&mut scene, 2), (300, 0, 0, 0));
    assert_eq!(counts(&mut scene, 4), (0, 0, 0, 0), "it holds nothing");
    assert_eq!(counts(&mut scene, 9), (0, 0, 0, 0), "no store with this ID is known");
    assert!(scene.planner.serving(scene.now).loss_of(&[StoreId(2)].into(), || true).named.is_empty());
}

#[test]
fn losing_the_last_but_one_replica_costs_the_majority() {
    let mut scene = Scene::new(4, 5);
    scene.health();
    scene.stores.retain(|s| *s != 1);
    scene.pass(40);
    assert_eq!(counts(&mut scene, 2), (5, 0, 5, 5));
    // Store 1 is already silent. If it never comes back, two replicas are left.
    assert_eq!(counts(&mut scene, 1), (5, 0, 0, 0));
    // The leader of Region 4 cannot reach another peer either. Store 2 then has its last replica.
    let peer = scene.reports[3].meta.peers[2];
    scene.reports[3].down = vec![DownPeer { peer: peer.id, seconds: 40 }];
    scene.beat_regions();
    assert_eq!(counts(&mut scene, 2), (5, 1, 4, 5));
    let named = scene.planner.serving(scene.now).loss_of(&[StoreId(2)].into(), || true).named;
    assert_eq!(named, [4, 1, 2, 3, 5].map(RegionId), "the lost one first");
}

#[test]
fn a_pending_peer_does_not_count_as_a_replica() {
    let mut scene = Scene::new(3, 5);
    let peers = scene.reports[2].meta.peers.clone();
    scene.reports[2].pending = vec![peers[1].id, peers[2].id];
    scene.beat_regions();
    // Only store 1 has the newest data of Region 3. The Region still has a majority of living voters.
    assert_eq!(counts(&mut scene, 1), (5, 1, 0, 0));
    assert_eq!(counts(&mut scene, 2), (5, 0, 1, 0));
}

#[test]
fn a_learner_is_no_replica_to_live_on_either() {
    let mut scene = Scene::new(3, 1);
    let mut alone = report(1, "", "", (9, 6), &[1, 2]);
    alone.meta.peers[1].role = PeerRole::Learner;
    scene.reports = vec![alone];
    scene.beat_regions();
    assert_eq!(counts(&mut scene, 1), (1, 1, 0, 1));
    assert_eq!(counts(&mut scene, 2), (1, 0, 1, 0), "it goes on as it was");
}

#[test]
fn both_halves_of_a_joint_change_need_a_majority() {
    let mut scene = Scene::new(4, 1);
    let mut joint = report(1, "", "", (9, 8), &[1, 2, 3, 4]);
    joint.meta.peers[2].role = PeerRole::DemotingVoter;
    joint.meta.peers[3].role = PeerRole::IncomingVoter;
    scene.reports = vec![joint];
    scene.beat_regions();
    scene.health();
    // Store 3 is silent. The old half has the stores 1, 2 and 3, so neither 1 nor 2 may be lost. Store 4 may
    // be lost.
    scene.stores.retain(|s| *s != 3);
    scene.pass(40);
    assert_eq!(counts(&mut scene, 1).3, 1);
    assert_eq!(counts(&mut scene, 4).3, 0);
}

#[test]
fn few_are_named_of_many() {
    let mut scene = Scene::new(3, 300);
    scene.stores.retain(|s| *s != 1);
    scene.pass(40);
    assert_eq!(counts(&mut scene, 2), (300, 0, 300, 300));
    assert_eq!(scene.planner.serving(scene.now).loss_of(&[StoreId(2)].into(), || true).named.len(), 20);
}
