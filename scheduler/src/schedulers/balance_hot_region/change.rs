//! A change to one hot Region: a leader transfer, the move of a replica, or a split.

use crate::cluster::{Cluster, check_move, may_give_leader, may_lead_hot, may_take_hot};
use crate::effect::SplitPolicy;
use crate::index::{Slot, flag};
use crate::model::{LoadKind, Peer, PeerId, PeerRole, RegionId, RegionView, StoreId, Time};
use crate::operator::build::{self, IncomingPeer};
use crate::operator::{Cause, Step, check_outcome};
use crate::refusal::Refusal;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HotChange {
    pub region: RegionId,
    /// The kind of load of which `from` has too much.
    pub kind: LoadKind,
    pub from: StoreId,
    /// The same store for a split, because both parts stay there.
    pub to: StoreId,
    pub action: HotAction,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HotAction {
    TransferLeader,
    /// Moves the replica, and the leadership with it.
    MoveReplica,
    Split,
}

impl HotChange {
    pub fn cause(&self) -> Cause {
        match (self.kind, self.action) {
            (LoadKind::Read, HotAction::TransferLeader) => Cause::TransferHotReadLeader,
            (LoadKind::Read, HotAction::MoveReplica) => Cause::MoveHotReadRegion,
            (LoadKind::Read, HotAction::Split) => Cause::SplitHotReadRegion,
            (LoadKind::Write, HotAction::TransferLeader) => Cause::TransferHotWriteLeader,
            (LoadKind::Write, HotAction::MoveReplica) => Cause::MoveHotWriteRegion,
            (LoadKind::Write, HotAction::Split) => Cause::SplitHotWriteRegion,
        }
    }

    /// The Region and the steps that change it. A new peer still has ID 0. The error says why the change is not
    /// possible now. The checks for which it only has to wait come last.
    pub fn steps(&self, cluster: &Cluster, now: Time) -> Result<(Slot, RegionView, Vec<Step>), Refusal> {
        let slot = cluster.index.find(self.region).ok_or(Refusal::UnknownRegion(self.region))?;
        if cluster.index.line(slot).has(flag::OPERATOR) {
            return Err(Refusal::OperatorRuns(self.region));
        }
        let view = cluster.index.view(slot);
        if view.meta.is_joint() {
            return Err(Refusal::Joint(self.region));
        }
        if let Some(unhealthy) = view.meta.peers.iter().find(|peer| view.is_unhealthy(peer.id)) {
            return Err(Refusal::PeerUnhealthy(unhealthy.id));
        }
        let old = *view.meta.peer_on(self.from).ok_or(Refusal::HoldsNoReplica(self.from))?;
        if view.leader.store == self.from {
            let store = cluster.stores.get(self.from).ok_or(Refusal::UnknownStore(self.from))?;
            may_give_leader(cluster, store)?;
        }
        let steps = match self.action {
            HotAction::TransferLeader => vec![self.transfer(cluster, now, &view)?],
            HotAction::MoveReplica => self.replacement(cluster, now, &view, old)?,
            HotAction::Split => vec![self.split(cluster, &view)?],
        };
        check_outcome(self.cause(), &steps, &view, cluster, now)?;
        if self.action == HotAction::MoveReplica {
            let store = cluster.stores.get(self.to).ok_or(Refusal::UnknownStore(self.to))?;
            may_take_hot(cluster, store, cluster.weight_kib(slot), now)?;
        }
        Ok((slot, view, steps))
    }

    fn transfer(&self, cluster: &Cluster, now: Time, view: &RegionView) -> Result<Step, Refusal> {
        if view.leader.store != self.from {
            return Err(Refusal::NoLeader(self.region));
        }
        let to = *view.meta.peer_on(self.to).ok_or(Refusal::HoldsNoReplica(self.to))?;
        if to.role != PeerRole::Voter || to.is_witness {
            return Err(Refusal::NotVoter(to.id));
        }
        let store = cluster.stores.get(self.to).ok_or(Refusal::UnknownStore(self.to))?;
        may_lead_hot(cluster, store, now)?;
        Ok(Step::TransferLeader { from: self.from, to })
    }

    fn split(&self, cluster: &Cluster, view: &RegionView) -> Result<Step, Refusal> {
        // The store would ask for the IDs of the new Region, and get none.
        if !cluster.config.enable_tikv_split_region {
            return Err(Refusal::SwitchedOff("enable-tikv-split-region"));
        }
        let key = cluster.heat.split_key(self.region).filter(|key| view.meta.can_split_at(key));
        let key = key.ok_or(Refusal::BadRequest("no boundary of its buckets halves the load".into()))?;
        let (start_key, end_key) = (view.meta.start_key.clone(), view.meta.end_key.clone());
        Ok(Step::SplitRegion { policy: SplitPolicy::UseKey, keys: vec![key.clone()], start_key, end_key })
    }

    fn replacement(
        &self,
        cluster: &Cluster,
        now: Time,
        view: &RegionView,
        old: Peer,
    ) -> Result<Vec<Step>, Refusal> {
        if view.meta.peer_on(self.to).is_some() {
            return Err(Refusal::HoldsReplica(self.to));
        }
        check_move(cluster, view, self.from, self.to, now)?;
        // The plan counts on the whole load of the replica, so no other replica may take over the leadership.
        if view.leader.id == old.id {
            let store = cluster.stores.get(self.to).ok_or(Refusal::UnknownStore(self.to))?;
            may_lead_hot(cluster, store, now)?;
        }
        let new = IncomingPeer::New(Peer::learner(PeerId(0), self.to));
        Ok(build::replace(view, old, new, None))
    }
}

/// True when a change is possible as soon as other operators have ended or time has passed.
pub(super) fn has_to_wait(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::MovesInFlight { .. } | Refusal::StoreLimit { .. } | Refusal::IdsLacking { .. })
}
