//! Checks the place of each peer in the rule, and what a user sees of it.

use super::*;
use crate::model::{
    NodeState, Peer, PeerId, RegionEpoch, RegionId, RegionMeta, RegionView, StoreId, StoreLabel, StoreMeta,
    StoreStats, Time,
};
use crate::operator::Cause;
use crate::refusal::{Refusal, RefusalKind};
use crate::{Config, Planner, RegionReport};

const NOW: Time = Time(3_600_000);

/// Creates Region 1 with one peer per word, each on its own store. `v` is a voter and `l` a learner. The next
/// character shows a store that is disconnected (`?`), down (`!`) or offline (`-`). Without it, the store is
/// connected.
fn planner(peers: &str, halt_scheduling: bool) -> (Planner, RegionView) {
    let mut planner = Planner::new(Config { halt_scheduling, ..Config::default() }, 7, Time(0));
    let mut placed = Vec::new();
    for (id, peer) in (1..).zip(peers.split(' ')) {
        let store = StoreId(id);
        let node_state = if peer.ends_with('-') { NodeState::Removing } else { NodeState::Serving };
        planner
            .handle_store_meta(Time(0), StoreMeta { id: store, node_state, ..StoreMeta::default() })
            .unwrap();
        let heard = match peer.chars().nth(1) {
            Some('?') => Time(NOW.0 - 60_000),
            Some('!') => Time(0),
            _ => NOW,
        };
        planner.handle_store_heartbeat(heard, StoreStats { store, ..StoreStats::default() }).unwrap();
        let new = if peer.starts_with('v') { Peer::voter } else { Peer::learner };
        placed.push(new(PeerId(10 + id), store));
    }
    let epoch = RegionEpoch { conf_ver: 3, version: 1 };
    let meta = RegionMeta { id: RegionId(1), epoch, peers: placed, ..RegionMeta::default() };
    let report = RegionReport { leader: meta.peers[0], meta, term: 5, ..RegionReport::default() };
    planner.handle_region_heartbeat(NOW, &report).unwrap();
    let view = planner.reader().get_by_id(RegionId(1)).unwrap();
    (planner, view)
}

fn fit_of(peers: &str) -> RegionFit {
    let (planner, view) = planner(peers, true);
    planner.region_fit(NOW, &view)
}

#[test]
fn each_peer_has_a_place_or_a_reason() {
    let last = |peers| fit_of(peers).peers().last().unwrap().place;
    assert_eq!(last("v v v"), Place::Kept);
    assert_eq!(last("v v v?"), Place::Kept, "it may come back");
    assert_eq!(last("v v v!"), Place::ToReplace(Cause::ReplaceDownPeer));
    assert_eq!(last("v v v-"), Place::ToReplace(Cause::ReplaceOfflinePeer));
    assert_eq!(last("v v v v!"), Place::Surplus(Surplus::Down));
    assert_eq!(last("v v v v-"), Place::Surplus(Surplus::StoreLeaves));
    assert_eq!(last("v v v v"), Place::Surplus(Surplus::ExtraVoter));
    assert_eq!(last("v v v l"), Place::Surplus(Surplus::NoPlace));
    assert_eq!(last("v v l?"), Place::Surplus(Surplus::Silent));
    assert_eq!(last("v v v! l"), Place::Joining, "it replaces the peer that is down");
}

#[test]
fn a_place_is_missing_until_a_learner_is_on_its_way() {
    assert_eq!(fit_of("v v").missing, 1);
    assert_eq!(fit_of("v v l").missing, 0);
    assert_eq!(fit_of("v v l?").missing, 1);
}

#[test]
fn region_checks_count_all_peers_as_tikv_pd_does() {
    let kinds = |peers| {
        let kinds = fit_of(peers).kinds();
        let is = |kind| kinds.has(kind);
        (is(ProblemKinds::MISSING), is(ProblemKinds::MISS_PEER), is(ProblemKinds::EXTRA_PEER))
    };
    assert_eq!(kinds("v v v!"), (false, false, false));
    assert_eq!(kinds("v v"), (true, true, false));
    assert_eq!(kinds("v v l"), (true, false, false), "a learner is a peer, too");
    assert_eq!(kinds("v v v l"), (false, false, true));
}

#[test]
fn the_peer_that_an_operator_removes_is_the_surplus_one() {
    let (planner, view) = planner("v v v v", false);
    let operator = planner.operator(view.meta.id).unwrap();
    let fit = planner.region_fit(NOW, &view);
    let surplus: Vec<&PeerFit> = fit.peers().iter().filter(|p| p.place != Place::Kept).collect();
    let [PeerFit { peer, place: Place::Surplus(Surplus::ExtraVoter), .. }] = surplus[..] else {
        panic!("{fit:?}")
    };
    assert!(operator.steps.iter().any(|step| step.removes(peer.id)), "{operator:?}");
}

#[test]
fn all_that_stands_against_a_store_is_reported() {
    let (mut planner, view) = planner("v v v!", true);
    let store = StoreId(4);
    assert_eq!(planner.why_not_store(NOW, &view, store), Ok(None));
    let meta = StoreMeta { id: store, node_state: NodeState::Serving, ..StoreMeta::default() };
    planner.handle_store_meta(NOW, meta).unwrap();
    let stats = |available: u64, is_busy| StoreStats {
        store,
        capacity_bytes: 1 << 40,
        available_bytes: available << 30,
        region_count: 500,
        is_busy,
        ..StoreStats::default()
    };
    planner.handle_store_heartbeat(NOW, stats(10, true)).unwrap();
    let reported = planner.why_not_store(NOW, &view, store).unwrap().unwrap();
    let is = |refusal: &Refusal, kind| refusal.kind() == kind;
    assert!(is(&reported.refuses[0], RefusalKind::StoreBusy), "{reported:?}");
    assert!(
        is(&reported.refuses[1], RefusalKind::DiskReserve) && reported.refuses.len() == 2,
        "{reported:?}"
    );
    assert!(reported.needs_replica && reported.waits == [Refusal::Halted] && reported.chosen.is_none());
    planner.handle_store_heartbeat(NOW, stats(900, false)).unwrap();
    let reported = planner.why_not_store(NOW, &view, store).unwrap().unwrap();
    assert_eq!((reported.refuses.len(), reported.chosen.map(|c| c.store)), (0, Some(store)));
    let reported = planner.why_not_store(NOW, &view, StoreId(3)).unwrap().unwrap();
    assert_eq!(reported.refuses[0], Refusal::HoldsReplica(StoreId(3)));
    assert!(is(&reported.refuses[1], RefusalKind::StoreSilent), "{reported:?}");
}

#[test]
fn a_store_can_be_removed_if_the_others_can_hold_all_voters() {
    let too_few = |planner: &Planner| {
        planner.too_few_stores_without(NOW, StoreId(1)).map(|shortage| (shortage.stores, shortage.needed))
    };
    let without_the_first = |peers| too_few(&planner(peers, true).0);
    assert_eq!(without_the_first("v v v v"), None);
    assert_eq!(without_the_first("v v v v?"), None, "it may come back");
    assert_eq!(without_the_first("v v v v!"), Some((2, 3)));
    assert_eq!(without_the_first("v v v v-"), Some((2, 3)));
    assert_eq!(without_the_first("v! v v v!"), None, "no working store leaves");
    let (mut planner, _) = planner("v v v l", true);
    let label = StoreLabel { key: "engine".to_owned(), value: "tiflash".to_owned() };
    let reserved = StoreMeta { id: StoreId(4), labels: vec![label], ..StoreMeta::default() };
    planner.handle_store_meta(NOW, reserved).unwrap();
    assert_eq!(too_few(&planner), Some((2, 3)));
    planner
        .handle_store_meta(
            NOW,
            StoreMeta { id: StoreId(3), node_state: NodeState::Removing, ..StoreMeta::default() },
        )
        .unwrap();
    assert_eq!(planner.too_few_stores_without(NOW, StoreId(4)), None, "it holds no voters");
}
