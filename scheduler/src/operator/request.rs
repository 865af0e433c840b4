//! Operators that users request.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::build::{self, IncomingPeer};
use super::outcome::outcome;
use super::scatter::{Scatter, check_scatter_limits, scatter_steps};
use super::{Cause, OperatorController, OperatorKind, OperatorPlan, Step, guard, start_merge};
use crate::cluster::{Cluster, Store, choose_next_leader, leaders_after_one_more};
use crate::effect::SplitPolicy;
use crate::index::REGION_PEERS_MAX;
use crate::model::{
    OperatorId, Peer, PeerId, PeerRole, RegionId, RegionView, StoreId, Time, is_compute_label,
};
use crate::refusal::Refusal;

/// Maximum number of split keys per request. A store may split at only some of them per command. The time
/// limit starts again after each split.
const SPLIT_KEYS_MAX: u64 = 1_024;
/// Maximum number of bytes in the name of a group that is scattered. TiDB uses the table's ID.
const GROUP_BYTES_MAX: usize = 1_024;

/// The role that a user requests for a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TargetRole {
    /// It votes and may become leader.
    Voter,
    /// It becomes leader.
    Leader,
    /// It votes and does not become leader.
    Follower,
    /// It does not vote.
    Learner,
}

impl TargetRole {
    pub const ALL: [TargetRole; 4] =
        [TargetRole::Voter, TargetRole::Leader, TargetRole::Follower, TargetRole::Learner];

    /// Name in commands.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            TargetRole::Voter => "voter",
            TargetRole::Leader => "leader",
            TargetRole::Follower => "follower",
            TargetRole::Learner => "learner",
        }
    }

    #[must_use]
    pub fn of_name(name: &str) -> Option<TargetRole> {
        input::find(name, &TargetRole::ALL, TargetRole::name)
    }
}

/// An operator that a user requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperatorRequest {
    /// Adds a voter.
    AddPeer { region: RegionId, store: StoreId },
    /// Adds a learner.
    AddLearner { region: RegionId, store: StoreId },
    /// Removes a replica.
    RemovePeer { region: RegionId, store: StoreId },
    /// Removes a replica as long as a healthy majority remains, even if the rules require more replicas.
    ForceRemovePeer { region: RegionId, store: StoreId },
    /// Moves a replica.
    TransferPeer { region: RegionId, from: StoreId, to: StoreId },
    /// Moves the replicas of a Region to exactly these stores.
    TransferRegion {
        region: RegionId,
        /// The stores with the requested roles. Each store occurs at most once. At most one is the leader,
        /// and at least one must be a voter.
        targets: Vec<(StoreId, TargetRole)>,
    },
    /// Transfers the leadership.
    TransferLeader {
        region: RegionId,
        /// The store of the new leader.
        to: StoreId,
    },
    /// Splits the Region.
    Split {
        region: RegionId,
        /// How the store finds the split keys.
        policy: SplitPolicy,
        /// The split keys in ascending order, all inside the range. Only with `SplitPolicy::UseKey`.
        keys: Vec<Bytes>,
    },
    /// Merges the Region into its neighbour.
    Merge {
        region: RegionId,
        /// The neighbour, which gets the keys.
        target: RegionId,
    },
    /// Spreads the replicas and leaders of a group of Regions evenly over the stores. Each Region is
    /// requested on its own. A Region that is in the right place already is refused with `NothingToDo`, and
    /// counts for its group, too. So is a Region that its affinity group keeps on its stores, but it does not
    /// count. A Region that the balance is moving is scattered afterwards, and refused with `ScatterQueued`.
    Scatter {
        region: RegionId,
        /// Any name that the Regions have in common, such as the ID of their table.
        group: String,
        /// Without this, a Region that has data may have to wait for the store limits, and is refused with
        /// `ScatterQueued`.
        skips_limits: bool,
    },
}

impl OperatorRequest {
    #[must_use]
    pub const fn region(&self) -> RegionId {
        match self {
            OperatorRequest::AddPeer { region, .. }
            | OperatorRequest::AddLearner { region, .. }
            | OperatorRequest::RemovePeer { region, .. }
            | OperatorRequest::ForceRemovePeer { region, .. }
            | OperatorRequest::TransferPeer { region, .. }
            | OperatorRequest::TransferRegion { region, .. }
            | OperatorRequest::TransferLeader { region, .. }
            | OperatorRequest::Split { region, .. }
            | OperatorRequest::Merge { region, .. }
            | OperatorRequest::Scatter { region, .. } => *region,
        }
    }

    /// Checks the part of the request that does not depend on the cluster, so that nobody repeats it in vain.
    /// The error is `BadRequest`.
    pub fn check(&self) -> Result<(), Refusal> {
        if let OperatorRequest::Scatter { group, .. } = self
            && group.len() > GROUP_BYTES_MAX
        {
            let text =
                format!("group: the name has {} bytes, at most {GROUP_BYTES_MAX} are allowed", group.len());
            return Err(Refusal::BadRequest(text.into()));
        }
        Ok(())
    }

    /// The cause of the operator that this request creates.
    #[must_use]
    pub const fn cause(&self) -> Cause {
        match self {
            OperatorRequest::AddPeer { .. } => Cause::AdminAddPeer,
            OperatorRequest::AddLearner { .. } => Cause::AdminAddLearner,
            OperatorRequest::RemovePeer { .. } => Cause::AdminRemovePeer,
            OperatorRequest::ForceRemovePeer { .. } => Cause::AdminForceRemovePeer,
            OperatorRequest::TransferPeer { .. } => Cause::AdminMovePeer,
            OperatorRequest::TransferRegion { .. } => Cause::AdminMoveRegion,
            OperatorRequest::TransferLeader { .. } => Cause::AdminTransferLeader,
            OperatorRequest::Split { .. } => Cause::AdminSplitRegion,
            OperatorRequest::Merge { .. } => Cause::AdminMergeRegion,
            OperatorRequest::Scatter { .. } => Cause::ScatterRegion,
        }
    }
}

/// Starts the operator of a request at once, or refuses it. If it is refused, nothing has changed.
pub(crate) fn start_requested(
    control: &mut OperatorController,
    now: Time,
    request: &OperatorRequest,
) -> Result<OperatorId, Refusal> {
    request.check()?;
    let region = request.region();
    let slot = control.cluster.index.find(region).ok_or(Refusal::UnknownRegion(region))?;
    let running = control.kind(region);
    if running == Some(OperatorKind::Admin) {
        // A client repeats a request to scatter when it received no response.
        let is_repeated = control.operator(region).is_some_and(|running| {
            running.cause == Cause::ScatterRegion && request.cause() == Cause::ScatterRegion
        });
        return Err(if is_repeated { Refusal::NothingToDo(region) } else { Refusal::OperatorRuns(region) });
    }
    if request.cause() == Cause::ScatterRegion && control.is_balancing(region) {
        return Err(Refusal::OperatorRuns(region));
    }
    if let OperatorRequest::Merge { region, target } = request {
        if control.kind(*target) == Some(OperatorKind::Admin) {
            return Err(Refusal::OperatorRuns(*target));
        }
        return start_merge(control, now, request.cause(), *region, *target);
    }
    let view = control.cluster.index.view(slot);
    if view.meta.is_joint() {
        return Err(Refusal::Joint(region));
    }
    if matches!(request, OperatorRequest::Scatter { .. }) {
        control.cluster.scattered.forget(region, now);
        if control.cluster.check_affinity(region, &control.cluster.index.range(slot)).is_err() {
            // It would move back to the stores of its affinity group.
            return Err(Refusal::NothingToDo(region));
        }
    }
    let is_repaired = running == Some(OperatorKind::Replica);
    let steps = Requested { cluster: &control.cluster, view: &view, now }.steps(request, is_repaired)?;
    let (peers, leader) = outcome(&view, &steps);
    let started = if steps.is_empty() {
        if request.cause() == Cause::ScatterRegion
            && running.is_some_and(|kind| kind != OperatorKind::Replica)
        {
            // The operator would move the Region away.
            control.cancel(now, region)?;
        }
        Err(Refusal::NothingToDo(region))
    } else {
        control.start(now, slot, &view, OperatorPlan::new(request.cause(), steps))
    };
    if let OperatorRequest::Scatter { group, .. } = request
        && matches!(started, Ok(_) | Err(Refusal::NothingToDo(_)))
    {
        let leader = peers.iter().find(|peer| peer.id == leader).map_or(view.leader.store, |peer| peer.store);
        let stores = peers.iter().map(|peer| peer.store).collect();
        control.cluster.scattered.put(group, region, stores, leader, now);
    }
    started
}

/// Turns a request into the steps of an operator.
struct Requested<'a> {
    cluster: &'a Cluster,
    view: &'a RegionView,
    now: Time,
}

impl Requested<'_> {
    /// The steps of the request. New peers have ID 0, and get theirs when the operator starts. `is_repaired`
    /// is true while a repair of the Region runs.
    fn steps(&self, request: &OperatorRequest, is_repaired: bool) -> Result<Vec<Step>, Refusal> {
        let view = self.view;
        match request {
            OperatorRequest::AddPeer { store, .. } => Ok(build::add(self.incoming_peer(*store)?)),
            OperatorRequest::AddLearner { store, .. } => {
                let IncomingPeer::New(peer) = self.incoming_peer(*store)? else {
                    return Err(Refusal::HoldsReplica(*store));
                };
                Ok(vec![Step::AddLearner(peer)])
            }

            OperatorRequest::RemovePeer { store, .. } => {
                // Like for every operator, the number of healthy voters is checked before the command is
                // sent.
                let old = self.peer_on(*store)?;
                // Keep a running repair if the requested operator could only wait.
                if is_repaired {
                    guard::check_removable(&old, view, self.cluster, self.now)?;
                }
                let next = self.next_leader(old)?;
                Ok(build::remove(view, old, next))
            }
            OperatorRequest::ForceRemovePeer { store, .. } => {
                let old = self.peer_on(*store)?;
                guard::check_discardable(&old, view, self.cluster, self.now)?;
                Ok(build::remove(view, old, self.next_leader(old)?))
            }

            OperatorRequest::TransferPeer { from, to, .. } => self.transfer_peer(*from, *to),
            OperatorRequest::TransferRegion { targets, .. } => self.rearrange(targets),
            OperatorRequest::TransferLeader { to, .. } => {
                let to = self.peer_on(*to)?;
                self.check_can_lead(&to)?;
                Ok(vec![Step::TransferLeader { from: view.leader.store, to }])
            }

            OperatorRequest::Split { policy, keys, .. } => {
                check_split_keys(view, *policy, keys)?;
                let start_key = view.meta.start_key.clone();
                let end_key = view.meta.end_key.clone();
                Ok(vec![Step::SplitRegion { policy: *policy, keys: keys.clone(), start_key, end_key }])
            }
            // A merge has two operators, which `start_merge` creates.
            OperatorRequest::Merge { .. } => Ok(Vec::new()),

            OperatorRequest::Scatter { group, skips_limits, .. } => {
                let share = |store| self.cluster.scattered.share(group, store);
                let scatter = Scatter { share: &share, moves: &|_| true, moves_leader: true };
                let steps = scatter_steps(self.cluster, view, &scatter, self.now)?;
                if !skips_limits {
                    check_scatter_limits(self.cluster, view, &steps, self.now)?;
                }
                Ok(steps)
            }
        }
    }

    /// The steps that move a replica between two stores. A witness stays a witness unless it leads.
    fn transfer_peer(&self, from: StoreId, to: StoreId) -> Result<Vec<Step>, Refusal> {
        let old = self.peer_on(from)?;
        let next = self.next_leader(old).unwrap_or_default();

        let config = &self.cluster.config;
        let is_witness = config.is_witness(&old) && self.view.leader.id != old.id;
        let new = match self.incoming_peer(to)? {
            IncomingPeer::New(peer) => IncomingPeer::New(Peer { is_witness, ..peer }),
            IncomingPeer::Present(peer) if config.is_witness(&peer) && !is_witness => {
                return Err(Refusal::HoldsReplica(to));
            }
            present @ IncomingPeer::Present(_) => present,
        };

        Ok(build::replace(self.view, old, new, next))
    }

    fn peer_on(&self, store: StoreId) -> Result<Peer, Refusal> {
        self.view.meta.peer_on(store).copied().ok_or(Refusal::HoldsNoReplica(store))
    }

    fn next_leader(&self, leaving: Peer) -> Result<Option<Peer>, Refusal> {
        choose_next_leader(self.cluster, self.view, leaving.id, self.now)
    }

    /// The steps after which exactly these stores have replicas, with the requested roles.
    fn rearrange(&self, targets: &[(StoreId, TargetRole)]) -> Result<Vec<Step>, Refusal> {
        let (cluster, view) = (self.cluster, self.view);
        check_targets(targets)?;
        let placed = |(store, role): &(StoreId, TargetRole)| {
            let known = cluster.stores.get(*store).ok_or(Refusal::UnknownStore(*store))?;
            let peer = match view.meta.peer_on(*store) {
                Some(peer) => *peer,
                None => {
                    self.check_target(known)?;
                    Peer::learner(PeerId(0), *store)
                }
            };
            match role {
                TargetRole::Voter | TargetRole::Leader | TargetRole::Follower => Ok(build::as_voter(peer)),
                TargetRole::Learner => Ok(build::as_learner(peer)),
            }
        };
        let peers = targets.iter().map(placed).collect::<Result<Vec<Peer>, Refusal>>()?;
        let fit = cluster.fit_peers(&peers, &view.into(), &[], self.now);
        let (given, wanted) = (fit.voters().count, fit.wanted);
        if given != wanted {
            let text = format!("{given} stores are to have a vote, max-replicas is {wanted}");
            return Err(Refusal::BadRequest(text.into()));
        }
        let role_on = |store| targets.iter().find(|(s, _)| *s == store).map(|(_, role)| *role);
        let may_lead = |role| matches!(role, Some(TargetRole::Voter | TargetRole::Leader));
        let chosen = targets.iter().find(|(_, role)| *role == TargetRole::Leader).map(|(store, _)| *store);
        let next = match chosen {
            Some(store) => Some(store),
            None if may_lead(role_on(view.leader.store)) => None,
            // Prefer a store that already has a voter, because it can take over at once. Among these, choose
            // the one with the fewest leaders for its weight.
            None => {
                let candidates = peers
                    .iter()
                    .filter(|p| role_on(p.store) == Some(TargetRole::Voter) && !cluster.config.is_witness(p));
                let best = candidates.min_by_key(|p| {
                    let is_new = view.meta.peer(p.id).is_none_or(|p| p.role != PeerRole::Voter);
                    (is_new, leaders_after_one_more(cluster, p.store), p.store)
                });
                Some(best.ok_or(Refusal::NoLeaderTarget(view.meta.id))?.store)
            }
        };
        let next = next.and_then(|store| peers.iter().find(|p| p.store == store)).copied();
        if let Some(next) = next.filter(|p| view.is_unhealthy(p.id)) {
            return Err(Refusal::PeerUnhealthy(next.id));
        }
        if let Some(next) = next.filter(|p| cluster.config.is_witness(p)) {
            return Err(Refusal::NotVoter(next.id));
        }
        Ok(build::rearrange(view, &peers, next))
    }

    /// The peer for a store that a user chose. A healthy learner there can be promoted. Otherwise, the store
    /// must be connected. Store limits do not apply to user requests.
    fn incoming_peer(&self, store: StoreId) -> Result<IncomingPeer, Refusal> {
        let known = self.cluster.stores.get(store).ok_or(Refusal::UnknownStore(store))?;
        match self.view.meta.peer_on(store) {
            Some(peer) if peer.role != PeerRole::Learner => Err(Refusal::HoldsReplica(store)),
            Some(peer) if self.view.is_unhealthy(peer.id) => Err(Refusal::PeerUnhealthy(peer.id)),
            Some(peer) => Ok(IncomingPeer::Present(*peer)),
            None => {
                self.check_target(known)?;
                Ok(IncomingPeer::New(Peer::learner(PeerId(0), store)))
            }
        }
    }

    /// Users may override placement rules, but not send a replica to a store that cannot hold it.
    fn check_target(&self, store: &Store) -> Result<(), Refusal> {
        if store.exclusive_label().is_some_and(|label| is_compute_label(&label.key, &label.value)) {
            self.cluster.check_rules(store, &TargetRole::ALL)?;
        }
        store.check_connected(self.now, &self.cluster.config)
    }

    fn check_can_lead(&self, to: &Peer) -> Result<(), Refusal> {
        let view = self.view;
        if to.role != PeerRole::Voter || to.is_witness {
            return Err(Refusal::NotVoter(to.id));
        }
        if view.is_unhealthy(to.id) {
            return Err(Refusal::PeerUnhealthy(to.id));
        }
        if view.leader.id == to.id {
            return Err(Refusal::NothingToDo(view.meta.id));
        }
        let store = self.cluster.stores.get(to.store).ok_or(Refusal::UnknownStore(to.store))?;
        store.check_serves(self.now, &self.cluster.config)
    }
}

fn check_targets(targets: &[(StoreId, TargetRole)]) -> Result<(), Refusal> {
    let bad = |what: &'static str| Err(Refusal::BadRequest(what.into()));
    let count = |wanted| targets.iter().filter(|(_, role)| *role == wanted).count();
    let stores: BTreeSet<StoreId> = targets.iter().map(|(store, _)| *store).collect();
    if stores.len() != targets.len() {
        return bad("each store may be named only once");
    }
    if targets.len() > REGION_PEERS_MAX {
        return bad("a region has at most 64 peers");
    }
    match (count(TargetRole::Leader), count(TargetRole::Voter)) {
        (0, 0) => bad("at least one store must have the role leader or voter"),
        (0 | 1, _) => Ok(()),
        (_, _) => bad("at most one store may have the role leader"),
    }
}

fn check_split_keys(view: &RegionView, policy: SplitPolicy, keys: &[Bytes]) -> Result<(), Refusal> {
    let bad = |what: &'static str| Err(Refusal::BadRequest(what.into()));
    match policy {
        SplitPolicy::UseKey if keys.is_empty() => bad("the policy usekey needs split keys"),
        SplitPolicy::Scan | SplitPolicy::Approximate if !keys.is_empty() => {
            bad("only the policy usekey takes split keys")
        }
        SplitPolicy::UseKey if keys.len() as u64 > SPLIT_KEYS_MAX => {
            Err(Refusal::TooManySplits { count: keys.len() as u64, limit: SPLIT_KEYS_MAX })
        }
        SplitPolicy::UseKey | SplitPolicy::Scan | SplitPolicy::Approximate => {
            let distinct: BTreeSet<&Bytes> = keys.iter().collect();
            if distinct.len() != keys.len() || !keys.is_sorted() {
                return bad("split keys must be in ascending order, without repetition");
            }
            if keys.iter().all(|key| view.meta.can_split_at(key)) {
                Ok(())
            } else {
                bad("split keys must be inside the region, after its start key")
            }
        }
    }
}
