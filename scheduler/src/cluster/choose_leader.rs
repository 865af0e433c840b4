//! Chooses the next leader of a Region.

use super::disposition::may_lead_if_needed;
use super::{Cluster, Store, may_lead};
use crate::model::{Peer, PeerId, PeerRole, RegionView, StoreId, Time};
use crate::refusal::Refusal;

/// Chooses the next leader when `leaving` stops leading: a healthy voter that the rules want to lead, if
/// there is one. Among these, the idlest store comes first if the Region has load, and then the one that will
/// have the fewest leaders for its weight. A store that may reject the leadership is the last resort. The
/// error is `NoLeaderTarget`.
pub(crate) fn choose_leader(
    cluster: &Cluster,
    region: &RegionView,
    leaving: PeerId,
    now: Time,
) -> Result<Peer, Refusal> {
    leader_on(cluster, region, leaving, now, |store| may_lead(cluster, store, now).is_ok()).or_else(|_| {
        leader_on(cluster, region, leaving, now, |s| may_lead_if_needed(cluster, s, now).is_ok())
    })
}

/// True when a chosen leader is no last resort: the rules want it to lead, and its store is likely to accept.
pub(crate) fn is_good_leader(cluster: &Cluster, region: &RegionView, peer: &Peer, now: Time) -> bool {
    cluster.leader_fits(region, peer.id, now)
        && cluster.stores.get(peer.store).is_some_and(|store| may_lead(cluster, store, now).is_ok())
}

/// All peers that are as suitable to lead as `chosen`, apart from their numbers of leaders.
pub(crate) fn equal_leaders(cluster: &Cluster, region: &RegionView, chosen: Peer, now: Time) -> Vec<Peer> {
    let fits = |peer: &Peer| cluster.leader_fits(region, peer.id, now);
    let others = candidates(cluster, region, region.leader.id, |store| may_lead(cluster, store, now).is_ok());
    let rank = load_ranks(cluster, region);
    let others = others
        .filter(|peer| peer.id != chosen.id && (fits(peer) || !fits(&chosen)) && rank(peer) <= rank(&chosen));
    std::iter::once(chosen).chain(others).collect()
}

/// Like `choose_leader`, but only a peer that the rules want to lead. The error is `NoLeaderTarget`.
pub(crate) fn choose_fitting_leader(
    cluster: &Cluster,
    region: &RegionView,
    now: Time,
) -> Result<Peer, Refusal> {
    let chosen = choose_leader(cluster, region, region.leader.id, now)?;
    let fits = cluster.leader_fits(region, chosen.id, now);
    if fits { Ok(chosen) } else { Err(Refusal::NoLeaderTarget(region.meta.id)) }
}

/// Like `choose_leader`, but falls back to a store that only sends heartbeats, even if it is leaving or busy.
/// Such a leader for a while is better than a joint state that stays. The error is `NoLeaderTarget`.
pub(crate) fn choose_any_leader(
    cluster: &Cluster,
    region: &RegionView,
    leaving: PeerId,
    now: Time,
) -> Result<Peer, Refusal> {
    let sends_heartbeats = |store: &Store| store.health(now, &cluster.config).sends_heartbeats();
    choose_leader(cluster, region, leaving, now)
        .or_else(|_| leader_on(cluster, region, leaving, now, sends_heartbeats))
}

/// The next leader if `leaving` is the leader. None if it is not.
pub(crate) fn choose_next_leader(
    cluster: &Cluster,
    region: &RegionView,
    leaving: PeerId,
    now: Time,
) -> Result<Option<Peer>, Refusal> {
    if region.leader.id != leaving {
        return Ok(None);
    }
    choose_leader(cluster, region, leaving, now).map(Some)
}

/// Leaders for the store's weight after it gets one more.
pub(crate) fn leaders_after_one_more(cluster: &Cluster, store: StoreId) -> u64 {
    cluster.leader_weight(store).scale(cluster.virtual_leaders(store) + 1)
}

fn leader_on(
    cluster: &Cluster,
    region: &RegionView,
    leaving: PeerId,
    now: Time,
    may_lead: impl Fn(&Store) -> bool,
) -> Result<Peer, Refusal> {
    let rank = load_ranks(cluster, region);
    let least = candidates(cluster, region, leaving, may_lead).min_by_key(|p| {
        // Among stores that may reject it, those with free space come first, and they take turns.
        let doubt = |store: &Store| (store.is_almost_full(), store.avoided_until(now));
        let doubt = cluster.stores.get(p.store).map(doubt);
        (
            !cluster.leader_fits(region, p.id, now),
            doubt,
            rank(p),
            leaders_after_one_more(cluster, p.store),
            p.store,
        )
    });
    least.ok_or(Refusal::NoLeaderTarget(region.meta.id))
}

/// Ranks the peers of a Region by the load that their stores would have if they led it.
fn load_ranks(cluster: &Cluster, region: &RegionView) -> impl Fn(&Peer) -> u64 {
    let slot = cluster.index.find(region.meta.id);
    let footprint = slot.and_then(|slot| cluster.heat.footprint(slot, &cluster.index));
    move |peer| {
        let shift = footprint.iter().flat_map(|footprint| footprint.transfer(peer.store));
        shift.filter(|(store, _)| *store == peer.store).map(|(store, by)| cluster.load_rank(store, by)).sum()
    }
}

/// The healthy voters with data on stores that `may_lead` accepts.
fn candidates(
    cluster: &Cluster,
    region: &RegionView,
    leaving: PeerId,
    may_lead: impl Fn(&Store) -> bool,
) -> impl Iterator<Item = Peer> {
    region.meta.peers.iter().copied().filter(move |p| {
        p.id != leaving
            && matches!(p.role, PeerRole::Voter | PeerRole::IncomingVoter)
            && !p.is_witness
            && !region.is_unhealthy(p.id)
            && !cluster.damage.affects(region.meta.id, p.store)
            && cluster.stores.get(p.store).is_some_and(&may_lead)
    })
}
