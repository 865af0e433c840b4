//! Starts, advances and ends operators. Heartbeats and time advance them.

use std::collections::VecDeque;

use super::id_pool::IdPool;
use super::outcome::{check_outcome, outcome};
use super::running::Operator;
use super::table::{OperatorTable, Running};
use super::{Cause, EndReason, Gain, OperatorKind, OperatorView, Step, guard, merge};
use crate::checker::{self, PlacementFix};
use crate::cluster::Cluster;
use crate::effect::{Effect, OperatorChange, OperatorEvent};
use crate::explain::{Account, Notes, Subject};
use crate::heat::places;
use crate::index::{Index, Slot, flag};
use crate::model::{OperatorId, RegionId, RegionView, StoreHealth, StoreId, Time};
use crate::placement::{PeerFit, Place};
use crate::refusal::{Lasting, Refusal};

/// An operator ends when its Region is missing from the index for this long, in ms. During a split, the new
/// Regions report one after another, so the Region may be missing only for a moment.
const VANISHED_MS: u64 = 10_000;
/// The planner looks for a missing Region this often, in ms.
const LOOK_FOR_MS: u64 = 2_000;

/// The cluster, and the operators that change it. Checkers and schedulers read the cluster here and start
/// operators. They also note here why they start none.
#[derive(Debug)]
pub(crate) struct OperatorController {
    pub cluster: Cluster,
    pub notes: Notes,
    pub account: Account,
    pub ids: IdPool,
    /// Another PD schedules this cluster, so no operator starts.
    pub is_shadow: bool,
    running: OperatorTable,
    last_id: u64,
    /// True when an operator has ended, so that others can start.
    has_ended: bool,
    effects: VecDeque<Effect>,
}

/// An operator to start. New peers in its steps have ID 0.
#[derive(Debug)]
pub(crate) struct OperatorPlan {
    pub cause: Cause,
    pub steps: Vec<Step>,
    /// What the balance expects from the operator.
    pub gain: Option<Gain>,
}

impl OperatorPlan {
    pub fn new(cause: Cause, steps: Vec<Step>) -> OperatorPlan {
        OperatorPlan { cause, steps, gain: None }
    }
}

impl OperatorController {
    pub fn new(cluster: Cluster) -> OperatorController {
        OperatorController {
            cluster,
            notes: Notes::default(),
            account: Account::default(),
            ids: IdPool::default(),
            is_shadow: false,
            running: OperatorTable::default(),
            last_id: 0,
            has_ended: false,
            effects: VecDeque::new(),
        }
    }

    /// Drops all operators without ending them, and returns the index.
    pub fn into_index(self) -> Index {
        let Cluster { index, heat, .. } = self.cluster;
        for region in self.running.regions() {
            if let Some(slot) = index.find(region) {
                index.counters(slot).set(flag::OPERATOR, false);
            }
        }
        heat.clear_flags(&index);
        index
    }

    pub fn send(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Requests more IDs if few are left.
    pub fn request_ids(&mut self, now: Time) {
        self.effects.extend(self.ids.ask(now).map(Effect::NeedIds));
    }

    /// All running operators, ordered by Region ID.
    pub fn operators(&self) -> impl Iterator<Item = OperatorView> + '_ {
        self.running.views()
    }

    pub fn operator(&self, region: RegionId) -> Option<OperatorView> {
        self.running.get(region).map(Operator::view)
    }

    /// The kind of the Region's operator.
    pub fn kind(&self, region: RegionId) -> Option<OperatorKind> {
        self.running.get(region).map(Operator::kind)
    }

    /// True if the Region has an operator that only evens out the stores.
    pub fn is_balancing(&self, region: RegionId) -> bool {
        self.running.get(region).is_some_and(|operator| operator.cause.is_balance())
    }

    /// Number of running operators of this kind.
    pub fn count(&self, kind: OperatorKind) -> usize {
        self.running.count(kind)
    }

    /// Notes whether snapshots of repairs are slow. Only then is it worth moving a leader to a store that can
    /// send one.
    pub fn note_slow_snapshots(&mut self, now: Time) {
        const SLOW_SNAPSHOT_MS: u64 = 1_000;
        self.cluster.has_slow_snapshots = self.count(OperatorKind::Replica) > 0
            && (self.cluster.has_slow_snapshots || self.running.has_awaited_snapshot(now, SLOW_SNAPSHOT_MS));
    }

    /// When an operator must be checked next, even without a heartbeat.
    pub fn next_check(&self) -> Option<Time> {
        self.running.next_check()
    }

    /// Returns true when an operator has ended since the last call.
    pub fn take_ended(&mut self) -> bool {
        std::mem::take(&mut self.has_ended)
    }

    /// Checks whether one more operator of this kind may start. The error is `Halted` or `OperatorLimit`.
    pub fn may_start(&self, kind: OperatorKind) -> Result<(), Refusal> {
        let config = &self.cluster.config;
        let (item, limit) = match kind {
            OperatorKind::Admin => return Ok(()),
            OperatorKind::Replica => ("replica-schedule-limit", config.replica_schedule_limit),
            OperatorKind::Region => ("region-schedule-limit", config.region_schedule_limit),
            OperatorKind::Leader => ("leader-schedule-limit", config.leader_schedule_limit),
            OperatorKind::Merge => ("merge-schedule-limit", config.merge_schedule_limit),
            OperatorKind::HotRegion => ("hot-region-schedule-limit", config.hot_region_schedule_limit),
            OperatorKind::Affinity => ("affinity-schedule-limit", config.affinity_schedule_limit),
            OperatorKind::Witness => ("witness-schedule-limit", config.witness_schedule_limit),
            OperatorKind::Split => ("split-limit", config.scheduler_settings.split_bucket_limit),
        };
        if config.halt_scheduling {
            return Err(Refusal::Halted);
        }
        let running = self.count(kind);
        if running >= limit { Err(Refusal::OperatorLimit { item, running, limit }) } else { Ok(()) }
    }

    /// Starts an operator and sends its first command. It replaces a running one of the Region. The caller
    /// has checked [`OperatorController::may_start`].
    ///
    /// # Errors
    /// `BreaksRules`, `LabelForbids`, `StoreLimit`, `MovesInFlight`, `Shadow`, `IdsLacking`, or why a step
    /// could not succeed. Then nothing has changed. For operators that users request, no rule and no store
    /// limit applies.
    pub fn start(
        &mut self,
        now: Time,
        slot: Slot,
        view: &RegionView,
        plan: OperatorPlan,
    ) -> Result<OperatorId, Refusal> {
        let OperatorPlan { cause, steps, gain } = plan;
        check_outcome(cause, &steps, view, &self.cluster, now)?;
        guard::check_start(&steps, view, &self.cluster, now)?;
        if cause.kind() != OperatorKind::Admin {
            self.cluster.check_majority(view, now)?;
        }
        if cause.is_balance() {
            self.cluster.check_balance(slot)?;
        }
        let weight_kib = self.cluster.weight_kib(slot);
        // A store with damaged data fails unless all affected replicas are gone within an hour.
        if cause.kind() != OperatorKind::Admin && !cause.discards_replica() {
            self.cluster.check_limits(view, &steps, weight_kib, now)?;
        }
        if self.is_shadow {
            return Err(Refusal::Shadow(cause));
        }
        let steps = self.ids.name_new_peers(steps)?;
        if let Some(replaced) = self.running.remove(view.meta.id) {
            self.end(now, replaced, vec![OperatorChange::Ended(EndReason::Replaced)]);
        }
        self.last_id += 1;
        let id = OperatorId(self.last_id);
        self.cluster.take_limits(&steps, weight_kib, now);
        if !self.cluster.tables.is_empty() {
            let (peers, leader) = outcome(view, &steps);
            self.cluster.count_move(slot, &places(&peers, leader));
        }
        let operator = Operator::new(id, cause, steps, gain, view, weight_kib, now);
        let created = OperatorChange::Created(operator.view());
        self.log(now, &operator, created);
        self.cluster.index.counters(slot).set(flag::OPERATOR, true);
        let rules_version = self.cluster.rules_version;
        let running =
            Running { operator, influence: Vec::new(), next_check: now, missing_since: None, rules_version };
        self.running.insert(running);
        self.advance_with(now, view);
        Ok(id)
    }

    /// Cancels the Region's operator. Completed steps are not undone, and the checkers examine the Region
    /// again. The error is `NoOperator`.
    pub fn cancel(&mut self, now: Time, region: RegionId) -> Result<(), Refusal> {
        let gone = self.running.remove(region).ok_or(Refusal::NoOperator(region))?;
        let ended = OperatorChange::Ended(EndReason::Cancelled("on request"));
        self.end(now, gone, vec![ended]);
        Ok(())
    }

    /// Ends the operator of a Region whose replica on this store has turned out to be damaged. It was planned
    /// with a healthy replica, and could wait for minutes for a snapshot from or to the damaged one.
    pub fn make_way_for_damage(&mut self, now: Time, region: RegionId, store: StoreId) {
        let index = &self.cluster.index;
        let has_replica = index.find(region).is_some_and(|slot| index.role_on(slot, store).is_some());
        let is_in_the_way =
            self.running.get(region).is_some_and(|operator| !operator.cause.discards_replica());
        if has_replica
            && is_in_the_way
            && let Some(running) = self.running.remove(region)
        {
            let reason = EndReason::Cancelled("a replica is damaged and its removal goes first");
            self.end(now, running, vec![OperatorChange::Ended(reason)]);
        }
    }

    /// Cancels all operators. Returns their number.
    pub fn cancel_all(&mut self, now: Time) -> usize {
        let regions: Vec<RegionId> = self.running.regions().collect();
        regions.iter().filter(|region| self.cancel(now, **region).is_ok()).count()
    }

    /// Advances the operator of a Region after a heartbeat.
    pub fn advance(&mut self, now: Time, slot: Slot) {
        let view = self.cluster.index.view(slot);
        self.advance_with(now, &view);
    }

    /// Advances the operators that are due for a repetition or a deadline.
    pub fn advance_due(&mut self, now: Time) {
        for region in self.running.due(now) {
            match self.cluster.index.find(region) {
                Some(slot) => self.advance(now, slot),
                None => self.wait_for_missing(now, region),
            }
        }
    }

    /// Ends the operator of a Region that is missing from the index for too long.
    fn wait_for_missing(&mut self, now: Time, region: RegionId) {
        let Some(mut running) = self.running.remove(region) else { return };
        let since = *running.missing_since.get_or_insert(now);
        if now.ms_since(since) >= VANISHED_MS {
            self.end(now, running, vec![OperatorChange::Ended(EndReason::RegionVanished)]);
            return;
        }
        running.next_check = now.after_ms(LOOK_FOR_MS);
        self.running.insert(running);
    }

    fn advance_with(&mut self, now: Time, view: &RegionView) {
        let Some(mut running) = self.running.remove(view.meta.id) else { return };
        running.missing_since = None;
        let progress = running.operator.advance(view, &self.cluster, now);
        if progress.over {
            self.end(now, running, progress.changes);
            return;
        }

        // The heartbeat that completes a transfer comes from a new leader, which may at first report a
        // healthy peer as down.
        let has_advanced =
            progress.changes.iter().any(|change| matches!(change, OperatorChange::StepDone { .. }));
        for change in progress.changes {
            self.log(now, &running.operator, change);
        }
        if let Some(reason) = self.reason_to_cancel(now, &running, view, has_advanced) {
            self.end(now, running, vec![OperatorChange::Ended(EndReason::Cancelled(reason))]);
            return;
        }

        self.effects.extend(progress.command.map(Effect::Command));
        if let Some(why) = running.operator.waits_for() {
            self.notes.refused(Subject::Region(view.meta.id), why.clone(), now);
        }

        running.next_check = running.operator.next_check().max(now.after_ms(1));
        let influence = running.operator.influence(view, &self.cluster);
        self.cluster.change_influence(&running.influence, &influence);
        running.influence = influence;
        self.running.insert(running);
    }

    /// Why an operator must not continue, if so. `has_advanced` is true if it has just completed a step.
    fn reason_to_cancel(
        &self,
        now: Time,
        running: &Running,
        view: &RegionView,
        has_advanced: bool,
    ) -> Option<&'static str> {
        let operator = &running.operator;

        // Without a majority, no change of a Region ends. Its operator would keep others from starting until
        // it times out.
        let may_wait = has_advanced || operator.kind() == OperatorKind::Admin;
        if !may_wait && self.cluster.check_majority(view, now).is_err() {
            return Some("the majority of the replicas is lost");
        }

        let step = operator.steps.get(operator.current);
        if step.is_some_and(|step| !merge::is_possible(step, view, &self.cluster)) {
            return Some("the two regions are not to merge any more");
        }
        if step.and_then(Step::receiver).is_some() && view.leader.is_witness {
            return Some("a witness leads the region and has no data to send");
        }

        // The steps were planned for other rules or labels. A joint state can only be left, so it needs no
        // check.
        if running.rules_version != self.cluster.rules_version && !view.meta.is_joint() {
            let left = &operator.steps[operator.current..];
            if check_outcome(operator.cause, left, view, &self.cluster, now).is_err() {
                return Some("placement rules or store labels have changed and forbid it");
            }
        }
        if self.removes_needed_learner(now, operator, view) {
            return Some("a placement rule needs the demoted voter as a learner");
        }

        self.gives_way(now, operator, view).then_some("a replica is lost and its repair goes first")
    }

    /// True when a repair is about to remove a misplaced voter that it has demoted, and that now fills the
    /// empty place of a learner. With an isolation level, the peer may be too near to others for that.
    fn removes_needed_learner(&self, now: Time, operator: &Operator, view: &RegionView) -> bool {
        let left = &operator.steps[operator.current..];
        let (Cause::ReplaceMisplacedPeer, [Step::RemovePeer(old)]) = (operator.cause, left) else {
            return false;
        };
        let (fit, rules) = (self.cluster.fit(view, left, now), &self.cluster.rules_of(view).rules);
        let is_connected = |p: &&PeerFit| p.health.store.health == StoreHealth::Connected;
        let rule = fit
            .peer(old.id)
            .filter(is_connected)
            .filter(|p| p.place == Place::Kept)
            .and_then(|p| rules.get(p.rule?));
        rule.is_some_and(|rule| !rule.votes() && rule.isolation_levels == 0)
    }

    /// True when a merge, or an operator that a user requested, must make way for a repair. It waits for
    /// healthy voters, but the Region has lost one, and the repair cannot start before this operator ends.
    fn gives_way(&self, now: Time, operator: &Operator, view: &RegionView) -> bool {
        let waits = matches!(operator.waits_for(), Some(Refusal::TooFewHealthy { .. }));
        let merges = matches!(operator.steps.get(operator.current), Some(Step::MergeRegion { .. }));
        if !merges && (operator.kind() != OperatorKind::Admin || !waits) {
            return false;
        }
        let lost = checker::next_fix(view, &self.cluster, now).filter(|fix| match fix {
            PlacementFix::Add { votes, .. } => *votes,
            PlacementFix::RemoveDamaged(_) => !operator.cause.discards_replica(),
            PlacementFix::Replace { cause, .. } | PlacementFix::Remove { cause, .. } => {
                *cause == Cause::ReplaceDownPeer
            }
            PlacementFix::LeaveJoint
            | PlacementFix::Split
            | PlacementFix::Promote { .. }
            | PlacementFix::WaitFor { .. }
            | PlacementFix::TransferLeader
            | PlacementFix::SwitchWitness { .. }
            | PlacementFix::Demote(_) => false,
        });
        lost.is_some_and(|fix| {
            fix.check_allowed(&self.cluster, now).is_ok() && self.may_start(OperatorKind::Replica).is_ok()
        })
    }

    /// Ends an operator. The caller has already removed it from the table.
    fn end(&mut self, now: Time, running: Running, changes: Vec<OperatorChange>) {
        self.cluster.change_influence(&running.influence, &[]);
        let operator = running.operator;
        let is_finished = changes.contains(&OperatorChange::Finished);
        self.account.add(&operator.view(), &operator.before, now);
        self.note_witness_switch(&operator, &changes, now);
        self.note_ignored_transfer(&operator, &changes, now);
        for change in changes {
            let how = match &change {
                OperatorChange::Finished => Some(format!("{}: finished", operator.cause)),
                OperatorChange::Ended(reason) => Some(format!("{}: {reason}", operator.cause)),
                OperatorChange::Created(_) | OperatorChange::StepDone { .. } => None,
            };
            if let Some(how) = how {
                self.notes.ended(operator.region, how, now);
            }
            if operator.kind() == OperatorKind::Replica {
                self.note_repair(&operator, &change, now);
            }
            self.log(now, &operator, change);
        }
        self.has_ended = true;
        if operator.cause == Cause::ScatterRegion && !is_finished {
            // The Region is not where its group expects it.
            self.cluster.scattered.forget(operator.region, now);
        }
        self.cluster.scattered.queue.operator_ended(operator.region, is_finished, now);
        self.end_partner(now, &operator, is_finished);
        let Some(slot) = self.cluster.index.find(operator.region) else { return };
        self.cluster.index.counters(slot).set(flag::OPERATOR, false);
        let view = self.cluster.index.view(slot);
        checker::recheck(&view, &mut self.cluster, now);
        if let Some(lane) = self.cluster.unhealthy.lane(operator.region) {
            // Repair this Region before others of its urgency.
            self.cluster.unhealthy.continue_with(lane, operator.region);
        }
    }

    /// Starts `switch-witness-interval` after a witness was to get data, and after a store has ignored the
    /// command to become a witness. Otherwise, the operators for such a store would keep all other repairs
    /// waiting.
    fn note_witness_switch(&mut self, operator: &Operator, changes: &[OperatorChange], now: Time) {
        let Some(Step::SwitchWitness(peer)) = operator.steps.last() else { return };
        if !peer.is_witness || changes.iter().any(is_timeout) {
            let interval_ms = self.cluster.config.switch_witness_interval_ms;
            self.cluster.witness_switches.note(operator.region, now, interval_ms);
        }
    }

    /// Makes the planner avoid a store to which a leader transfer has timed out. The target is not to blame
    /// if the leader's own store is slow or does not receive commands.
    fn note_ignored_transfer(&mut self, operator: &Operator, changes: &[OperatorChange], now: Time) {
        let Some(Step::TransferLeader { from, to }) = operator.steps.get(operator.current) else { return };
        let cluster = &mut self.cluster;
        let sender_works = cluster.slow.check(*from).is_ok()
            && cluster
                .stores
                .get(*from)
                .is_some_and(|s| s.health(now, &cluster.config) == StoreHealth::Connected);
        if sender_works
            && changes.iter().any(is_timeout)
            && let Some(target) = cluster.stores.get_mut(to.store)
        {
            target.ignored_transfer_at = Some(now);
        }
    }

    /// Ends the operator of the other Region of a merge. Both are finished once the target has the keys.
    fn end_partner(&mut self, now: Time, operator: &Operator, is_finished: bool) {
        let other = operator.partner().and_then(|region| self.running.get(region));
        let Some(other) = other.filter(|other| other.partner() == Some(operator.region)) else { return };
        let (region, index) = (other.region, other.current);
        let changes = match other.steps.get(index).filter(|_| is_finished) {
            Some(step) => {
                vec![OperatorChange::StepDone { index, step: step.clone() }, OperatorChange::Finished]
            }
            None => vec![OperatorChange::Ended(EndReason::Cancelled("the other region does not merge"))],
        };
        if let Some(other) = self.running.remove(region) {
            self.end(now, other, changes);
        }
    }

    /// Records repairs that time out. If this happens repeatedly, it is reported as a reason of its own.
    fn note_repair(&mut self, operator: &Operator, change: &OperatorChange, now: Time) {
        match change {
            OperatorChange::Finished => self.notes.went_well(operator.region),
            OperatorChange::Ended(EndReason::StepTimedOut { index, limit_ms, waits_for }) => {
                let step = operator.steps.get(*index).map_or_else(String::new, ToString::to_string);
                let what = match waits_for {
                    Some(why) => format!("{step} had to wait: {why}"),
                    None => format!("{step} showed no effect within {}", Lasting(*limit_ms)),
                };
                self.notes.timed_out(operator.region, &what, operator.view().limit_ms, now);
            }
            OperatorChange::Ended(_) | OperatorChange::Created(_) | OperatorChange::StepDone { .. } => {}
        }
    }

    fn log(&mut self, at: Time, operator: &Operator, what: OperatorChange) {
        let event =
            OperatorEvent { at, operator: operator.id, region: operator.region, kind: operator.kind(), what };
        self.effects.push_back(Effect::Operator(event));
    }
}

const fn is_timeout(change: &OperatorChange) -> bool {
    matches!(change, OperatorChange::Ended(EndReason::StepTimedOut { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::test_cluster;
    use crate::index::report;
    use crate::model::{LimitKind, Peer, PeerId, StoreId};

    const REGION: RegionId = RegionId(1);

    fn control() -> OperatorController {
        OperatorController::new(test_cluster(&[1, 2, 3, 4], &[report(1, "", "", (5, 5), &[1, 2, 3])]))
    }

    fn start(control: &mut OperatorController, cause: Cause, step: Step) -> Result<OperatorId, Refusal> {
        let slot = control.cluster.index.find(REGION).unwrap();
        let view = control.cluster.index.view(slot);
        control.start(Time(0), slot, &view, OperatorPlan::new(cause, vec![step]))
    }

    fn transfer(control: &OperatorController, to: u64) -> Step {
        let slot = control.cluster.index.find(REGION).unwrap();
        let to = *control.cluster.index.view(slot).meta.peer_on(StoreId(to)).unwrap();
        Step::TransferLeader { from: StoreId(1), to }
    }

    #[test]
    fn a_region_has_one_operator_and_the_last_one_wins() {
        let mut control = control();
        for to in [2, 3] {
            let step = transfer(&control, to);
            start(&mut control, Cause::AdminTransferLeader, step).unwrap();
        }
        assert_eq!((control.count(OperatorKind::Admin), control.operators().count()), (1, 1));
        let leaders = |store| control.cluster.virtual_leaders(StoreId(store));
        assert_eq!([leaders(1), leaders(2), leaders(3)], [0, 0, 1]);
        let ended = std::iter::from_fn(|| control.poll_effect())
            .filter(|e| matches!(e, Effect::Operator(OperatorEvent { what: OperatorChange::Ended(_), .. })));
        assert_eq!(ended.count(), 1);
    }

    #[test]
    fn a_refused_operator_changes_nothing() {
        let mut control = control();
        let new = Step::AddLearner(Peer::learner(PeerId(0), StoreId(4)));
        let refused = start(&mut control, Cause::BalanceSize, new);
        assert_eq!(refused, Err(Refusal::IdsLacking { needed: 1, available: 0 }));
        assert_eq!((control.operators().count(), control.poll_effect()), (0, None));
        let full = control.cluster.limit(StoreId(4), LimitKind::AddPeer, Time(0));
        assert_eq!(full.1, Some(1_000));
        assert_eq!(control.cluster.influence_on(StoreId(4)), crate::cluster::Influence::default());
    }

    #[test]
    fn the_end_of_an_operator_makes_room_for_others() {
        let mut control = control();
        let step = transfer(&control, 2);
        start(&mut control, Cause::BalanceLeader, step).unwrap();
        control.cluster.config.leader_schedule_limit = 1;
        assert!(control.may_start(OperatorKind::Leader).is_err() && !control.take_ended());
        control.cancel(Time(0), REGION).unwrap();
        assert!(control.may_start(OperatorKind::Leader).is_ok() && control.take_ended());
        assert_eq!(control.cancel(Time(0), REGION), Err(Refusal::NoOperator(REGION)));
        assert!(!control.take_ended());
    }
}
