//! A change to one Region for its load: a leader transfer, the move of a replica, or a split.

use crate::balance::Targets;
use crate::cluster::{Cluster, check_move, may_give_leader, may_lead_hot, may_take_hot};
use crate::effect::SplitPolicy;
use crate::heat::WorkKind;
use crate::index::{Slot, flag};
use crate::model::{LoadKind, Peer, PeerId, PeerRole, RegionId, RegionView, StoreId, Time};
use crate::operator::build::{self, IncomingPeer};
use crate::operator::{
    Cause, Gain, Measure, OperatorController, OperatorKind, OperatorPlan, Step, check_outcome,
};
use crate::refusal::Refusal;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HotChange {
    pub region: RegionId,
    /// The kind of load that the change evens out.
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
    /// The other store of the change.
    pub fn other_than(&self, store: StoreId) -> StoreId {
        if self.from == store { self.to } else { self.from }
    }

    pub fn moves_replica(&self) -> bool {
        self.action == HotAction::MoveReplica
    }

    /// Starts the operator. The error says why the change is not possible now. Limits, for which it only has
    /// to wait, are checked last.
    pub fn start(
        &self,
        control: &mut OperatorController,
        targets: &Targets,
        now: Time,
    ) -> Result<(), Refusal> {
        let (slot, view, steps) = self.steps(&control.cluster, now)?;
        if self.moves_replica() {
            self.check_copy(control, targets, slot, view.size_mib(), now)?;
        }

        let plan = OperatorPlan { cause: self.cause(), steps, gain: self.gain(&control.cluster, slot) };
        control.start(now, slot, &view, plan)?;

        match self.action {
            HotAction::Split => control.cluster.heat.set_split_tried(self.region),
            HotAction::MoveReplica => {
                control.cluster.departures.note(self.region, self.from, self.cause(), now);
            }
            HotAction::TransferLeader => {}
        }
        Ok(())
    }

    /// The conditions that only apply to copying a replica.
    fn check_copy(
        &self,
        control: &OperatorController,
        targets: &Targets,
        slot: Slot,
        size_mib: u64,
        now: Time,
    ) -> Result<(), Refusal> {
        let cluster = &control.cluster;
        let limit_mib = cluster.config.max_movable_hot_peer_mib;
        if size_mib > limit_mib {
            return Err(Refusal::TooLargeToMove { region: self.region, size_mib, limit_mib });
        }
        // Reads that a store cannot serve cost more than a copy that undoes an earlier one.
        if !cluster.is_saturated(self.from) {
            cluster.departures.check(self.region, self.to, self.cause(), now)?;
        }

        let store = cluster.stores.get(self.to).ok_or(Refusal::UnknownStore(self.to))?;
        let weight_kib = cluster.weight_kib(slot);
        store.check_space(&cluster.config)?;
        // Stricter than the balance of sizes, which would otherwise take a replica away again.
        if !cluster.has_room(store, weight_kib) || targets.is_overfilled(cluster, self.to, 0) {
            return Err(Refusal::AboveTarget(self.to));
        }
        if targets.is_underfilled(cluster, self.from) {
            return Err(Refusal::BelowTarget(self.from));
        }
        may_take_hot(cluster, store, weight_kib, now)?;

        // Snapshots can take minutes, so one place stays free for leader transfers.
        let limit = cluster.config.hot_region_schedule_limit;
        let running = control.count(OperatorKind::HotRegion);
        if running >= limit.saturating_sub(1).max(1) {
            let (item, limit) =
                ("hot-region-schedule-limit, less one for leaders", limit.saturating_sub(1).max(1));
            return Err(Refusal::OperatorLimit { item, running, limit });
        }
        Ok(())
    }

    /// The levels of both stores before and after the change, in the kind of work that it helps most.
    fn gain(&self, cluster: &Cluster, slot: Slot) -> Option<Gain> {
        let footprint = cluster.heat.footprint(slot, &cluster.index)?;
        let moved = match self.action {
            HotAction::TransferLeader => cluster.transfer_of(&footprint, self.to)?,
            HotAction::MoveReplica => cluster.copy_of(&footprint, slot, self.from, self.to),
            HotAction::Split => return None,
        };

        let (givers, takers) = (cluster.standing(self.from), cluster.standing(self.to));
        let percent = |level: f64| (level * 100.0).round() as u64;
        let in_kind = |kind: WorkKind| {
            let (giver, taker, work) = (givers[kind as usize]?, takers[kind as usize]?, moved.work[kind]);
            let gain = Gain {
                measure: Measure::Load,
                from: self.from,
                from_score: (percent(giver.now), percent(giver.with(-work).now)),
                to: self.to,
                to_score: (percent(taker.now), percent(taker.with(work).now)),
            };
            Some((giver.part(work) * (giver.now - taker.now), gain))
        };
        let kinds = WorkKind::ALL.into_iter().filter(|kind| kind.load_kind() == self.kind);
        kinds.filter_map(in_kind).max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, gain)| gain)
    }

    fn cause(&self) -> Cause {
        match (self.kind, self.action) {
            (LoadKind::Read, HotAction::TransferLeader) => Cause::TransferHotReadLeader,
            (LoadKind::Read, HotAction::MoveReplica) => Cause::MoveHotReadRegion,
            (LoadKind::Read, HotAction::Split) => Cause::SplitHotReadRegion,
            (LoadKind::Write, HotAction::TransferLeader) => Cause::TransferHotWriteLeader,
            (LoadKind::Write, HotAction::MoveReplica) => Cause::MoveHotWriteRegion,
            (LoadKind::Write, HotAction::Split) => Cause::SplitHotWriteRegion,
        }
    }

    /// The Region and the steps that change it. A new peer still has ID 0.
    fn steps(&self, cluster: &Cluster, now: Time) -> Result<(Slot, RegionView, Vec<Step>), Refusal> {
        let slot = cluster.index.find(self.region).ok_or(Refusal::UnknownRegion(self.region))?;
        if cluster.index.counters(slot).has(flag::OPERATOR) {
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
        cluster.check_balance(slot)?;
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
        // The change counts on the whole load of the replica, so no other replica may take over the
        // leadership.
        if view.leader.id == old.id {
            let store = cluster.stores.get(self.to).ok_or(Refusal::UnknownStore(self.to))?;
            may_lead_hot(cluster, store, now)?;
        }
        let new = IncomingPeer::New(Peer::learner(PeerId(0), self.to));
        Ok(build::replace(view, old, new, None))
    }
}
