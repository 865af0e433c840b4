//! Finds another rule under which to add a replica, when no store is available for the rule that lacks one.

use super::Cluster;
use crate::model::{RegionView, Time};
use crate::placement::Place;

/// The rules that can give a peer to `rule` and get the new replica instead, directly or over other rules.
///
/// Example: one rule allows all stores, and another only store 3, which has a replica for the first rule.
/// Then the second rule can take this replica over, and the new one goes to any store.
pub(crate) fn substitutes(cluster: &Cluster, region: &RegionView, rule: usize, now: Time) -> Vec<usize> {
    let list = cluster.rules_of(region);
    if list.rules.len() < 2 {
        return Vec::new();
    }
    let fit = cluster.fit(region, &[], now);
    let mut reached = vec![rule];
    let mut next = 0;
    while let Some(taker) = reached.get(next).and_then(|nth| list.rules.get(*nth)) {
        for peer in fit.peers().iter().filter(|p| p.place == Place::Kept) {
            let Some(giver) = peer.rule.filter(|giver| !reached.contains(giver)) else { continue };
            let is_same_kind = list.rules[giver].votes() == taker.votes();
            if is_same_kind && list.keeps(taker, cluster.index.slot_of(peer.peer.store)) {
                reached.push(giver);
            }
        }
        next += 1;
    }
    reached.split_off(1)
}
