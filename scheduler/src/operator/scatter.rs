//! Scatters a Region: moves its replicas and its leader to the stores that have the fewest of its group. Each
//! store then has the floor or the ceiling of the mean, as far as the placement rules and the disks allow it.

use super::{Step, build};
use crate::checker;
use crate::cluster::{Cluster, GroupShare, Store, check_move, may_lead};
use crate::model::{LimitKind, Peer, PeerId, PeerRole, RegionView, StoreId, Time};
use crate::refusal::Refusal;

/// What is spread, and where the group is now.
pub(crate) struct Scatter<'a> {
    /// The group's replicas and leaders on a store, without this Region.
    pub share: &'a dyn Fn(StoreId) -> GroupShare,
    /// Whether a replica may move to a store with fewer replicas.
    pub moves: &'a dyn Fn(&Peer) -> bool,
    /// Whether the leadership may move to a store with fewer leaders.
    pub moves_leader: bool,
}

/// The steps that scatter the Region. Empty if it is in the right place already.
///
/// The error is `BadRequest`, or `NoLeaderTarget` if no store may take the leader.
pub(crate) fn scatter_steps(
    cluster: &Cluster,
    view: &RegionView,
    scatter: &Scatter<'_>,
    now: Time,
) -> Result<Vec<Step>, Refusal> {
    let region = view.meta.id;
    if checker::next_fix(view, cluster, now).is_some() {
        // BR and Lightning retry only if the message contains "is not fully replicated".
        let text = format!("region {region} is not fully replicated, so it is repaired first");
        return Err(Refusal::BadRequest(text.into()));
    }
    let mut plan = Plan { cluster, view, planned: view.clone(), scatter, now };
    for old in view.meta.peers.iter().filter(|old| (scatter.moves)(old)) {
        if let Some(to) = plan.emptier_store(old.store) {
            plan.put(old.id, to);
        }
    }
    let present = plan.planned.meta.peer_on(view.leader.store);
    let leader_stays = present.is_some_and(|peer| peer.role == PeerRole::Voter);
    if leader_stays && !scatter.moves_leader {
        let targets: Vec<Peer> = plan.planned.meta.peers.iter().map(|peer| plan.target(peer)).collect();
        return Ok(build::rearrange(view, &targets, None));
    }
    let mut leader = plan.leader().ok_or(Refusal::NoLeaderTarget(region))?;
    if scatter.moves_leader
        && let Some((peer, to)) = plan.store_that_lacks_leaders(plan.share(leader.store).leaders)
    {
        plan.put(peer, to);
        leader = plan.planned.meta.peer(peer).copied().unwrap_or(leader);
    }
    let targets: Vec<Peer> = plan.planned.meta.peers.iter().map(|peer| plan.target(peer)).collect();
    Ok(build::rearrange(view, &targets, Some(plan.target(&leader))))
}

/// Checks the steps of a scatter against the limits of the stores. An empty Region always passes, because it
/// copies no data, and the client that has just created it waits. The error is `StoreLimit` or
/// `MovesInFlight`.
pub(super) fn check_scatter_limits(
    cluster: &Cluster,
    view: &RegionView,
    steps: &[Step],
    now: Time,
) -> Result<(), Refusal> {
    if has_data(view) { cluster.check_limits(view, steps, view.size_bytes >> 10, now) } else { Ok(()) }
}

fn has_data(view: &RegionView) -> bool {
    view.size_mib() > 1
}

/// The new places of a Region while they are chosen.
struct Plan<'a> {
    cluster: &'a Cluster,
    view: &'a RegionView,
    /// The Region with its peers on their new stores. They keep their IDs here, so that the check of each
    /// move takes the earlier ones into account.
    planned: RegionView,
    scatter: &'a Scatter<'a>,
    now: Time,
}

impl Plan<'_> {
    fn put(&mut self, peer: PeerId, store: StoreId) {
        for moved in self.planned.meta.peers.iter_mut().filter(|moved| moved.id == peer) {
            moved.store = store;
        }
    }

    /// The group's replicas and leaders on the store, without this Region.
    fn share(&self, store: StoreId) -> GroupShare {
        (self.scatter.share)(store)
    }

    /// The peer for the steps of the operator. A new peer has the ID 0. A store that has a replica already
    /// keeps it, even if another one was planned to take its place.
    fn target(&self, peer: &Peer) -> Peer {
        let present = self.view.meta.peer_on(peer.store);
        present.map_or(Peer { id: PeerId(0), ..*peer }, |present| Peer { role: peer.role, ..*present })
    }

    /// The stores without a replica of the Region that one of its rules allows.
    fn free_stores(&self) -> impl Iterator<Item = &Store> {
        let (index, list) = (&self.cluster.index, self.cluster.rules_of(self.view));
        self.cluster.stores.iter().filter(move |store| {
            let id = store.meta.id;
            let slot = index.slot_of(id).filter(|_| self.planned.meta.peer_on(id).is_none());
            slot.is_some_and(|slot| list.rules.iter().any(|rule| rule.allows(slot)))
        })
    }

    /// The store with the fewest replicas of the group, if it has fewer than `from` and may take this
    /// replica. Among equal ones, the store that leads the fewest of them comes first, then an idle one for a
    /// hot Region, and then the one with the least data.
    fn emptier_store(&self, from: StoreId) -> Option<StoreId> {
        let most = self.share(from).replicas;
        let new_load = self.cluster.new_replica_load(self.view.meta.id, Some(from));
        let load = |store: &Store| {
            let id = store.meta.id;
            let weight = store.weights.region.scale(self.cluster.virtual_weight_kib(id));
            let share = self.share(id);
            (
                share.replicas,
                share.leaders,
                self.cluster.load_rank(id, new_load),
                weight,
                self.cluster.virtual_count(id),
                id,
            )
        };
        let mut emptier: Vec<_> = self.free_stores().map(load).filter(|load| load.0 < most).collect();
        emptier.sort_unstable();
        emptier.into_iter().map(|(.., id)| id).find(|to| self.may_move(from, *to))
    }

    fn may_move(&self, from: StoreId, to: StoreId) -> bool {
        let (cluster, now) = (self.cluster, self.now);
        let Some(store) = cluster.stores.get(to) else { return false };
        // A store keeps the peer that it has, so that peer must be of the same kind as the one whose place it
        // takes.
        let is_witness =
            |region: &RegionView, on| region.meta.peer_on(on).map(|p| cluster.config.is_witness(p));
        is_witness(self.view, to).is_none_or(|kind| Some(kind) == is_witness(&self.planned, from))
            && store.check_serves(now, &cluster.config).is_ok()
            && store.check_space(&cluster.config).is_ok()
            && cluster.slow.check(to).is_ok()
            && !(has_data(self.view)
                && (cluster.is_throttled(to, LimitKind::AddPeer)
                    || cluster.is_throttled(from, LimitKind::RemovePeer)))
            && cluster.has_room(store, self.view.size_bytes >> 10)
            && check_move(cluster, &self.planned, from, to, now).is_ok()
    }

    /// The peer whose store leads the fewest Regions of the group. Among equal ones, the present leader
    /// stays, and then replicas that exist already come first, because they need no snapshot. If no store may
    /// lead, the leader stays.
    fn leader(&self) -> Option<Peer> {
        let order = |peer: &&Peer| {
            let is_new = self.view.meta.peer_on(peer.store).is_none();
            (self.share(peer.store).leaders, peer.store != self.view.leader.store, is_new, peer.store)
        };
        let peers = self.planned.meta.peers.iter();
        let present = self.planned.meta.peer_on(self.view.leader.store);
        let stays = || present.filter(|peer| peer.role == PeerRole::Voter);
        peers.filter(|peer| self.can_lead(peer, peer.store)).min_by_key(order).or_else(stays).copied()
    }

    /// Whether the peer can lead on this store. A transfer waits for a replica that is behind, as all are for
    /// a moment after a split.
    fn can_lead(&self, peer: &Peer, on: StoreId) -> bool {
        let store = self.cluster.stores.get(on);
        let target = self.target(&Peer { store: on, ..*peer });
        target.role == PeerRole::Voter
            && !target.is_witness
            && !self.view.down.iter().any(|down| down.peer == target.id)
            && store.is_some_and(|store| may_lead(self.cluster, store, self.now).is_ok())
            && self.cluster.leader_fits(&self.planned, peer.id, self.now)
    }

    /// A store without a replica that leads fewer than `least` Regions of the group, and the peer that can
    /// move there without making the numbers of replicas less even. Otherwise, the leaders would differ by
    /// more than one.
    fn store_that_lacks_leaders(&self, least: u64) -> Option<(PeerId, StoreId)> {
        let load = |store: &Store| (self.share(store.meta.id), store.meta.id);
        let mut lacking: Vec<_> =
            self.free_stores().map(load).filter(|(share, _)| share.leaders < least).collect();
        lacking.sort_unstable_by_key(|(share, id)| (share.leaders, share.replicas, *id));
        let mut peers: Vec<&Peer> = self.planned.meta.peers.iter().collect();
        // A replica that moves anyway costs no further snapshot.
        peers.sort_by_key(|peer| self.view.meta.peer_on(peer.store).is_some());
        lacking.into_iter().find_map(|(share, to)| {
            let fits = |peer: &&&Peer| {
                share.replicas <= self.share(peer.store).replicas
                    && self.can_lead(peer, to)
                    && self.may_move(peer.store, to)
            };
            peers.iter().find(fits).map(|peer| (peer.id, to))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::test_cluster;
    use crate::index::report;
    use crate::model::RegionId;

    /// The replica on store 1 would move to store 4, and the one on store 2 to store 1.
    #[test]
    fn a_replica_does_not_leave_a_store_that_another_one_would_take() {
        let regions = [report(1, "", "", (5, 5), &[1, 2, 3])];
        let mut cluster = test_cluster(&[1, 2, 3, 4], &regions);
        for (region, stores) in [(11, [1, 2]), (12, [1, 2]), (13, [2, 4])] {
            let stores = stores.map(StoreId).to_vec();
            cluster.scattered.put("table", RegionId(region), stores, StoreId(2), Time(0));
        }
        let view = cluster.index.view(cluster.index.find(RegionId(1)).unwrap());
        let share = |store| cluster.scattered.share("table", store);
        let scatter = Scatter { share: &share, moves: &|_| true, moves_leader: true };
        let steps = scatter_steps(&cluster, &view, &scatter, Time(0)).unwrap();
        let added = steps.iter().filter_map(|step| match step {
            Step::AddLearner(peer) => Some(peer.store),
            _ => None,
        });
        assert_eq!(added.collect::<Vec<_>>(), [StoreId(4)]);
        assert!(matches!(steps.last(), Some(Step::RemovePeer(old)) if old.store == StoreId(2)), "{steps:?}");
    }
}
