//! Runs a copy of the planner until it has nothing left to do.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::copy::report_of;
use super::duration::StoreWork;
use super::{CauseWork, UnplacedRegion};
use crate::balance::Move;
use crate::cluster::{Cluster, Density};
use crate::config::Config;
use crate::effect::{Effect, OperatorChange, OperatorEvent};
use crate::explain::{LoadLevel, store_levels};
use crate::heat::places;
use crate::index::{PeerEdits, Slot};
use crate::model::{Peer, PeerId, PeerRole, RegionId, RegionReport, RegionView, StoreId, Time};
use crate::operator::{Cause, OperatorKind, OperatorView, Step, outcome};
use crate::planner::Planner;
use crate::refusal::Refusal;
use crate::schedulers::{MoveOutcome, move_outcome};
use crate::store_map::StoreMap;

/// Age of the copy at its start in ms. A planner of this age waits for nothing that an earlier one may have
/// begun.
const AGE_MS: u64 = 60 * 60 * 1_000;

/// A planner whose operators are carried out at once.
pub(super) struct Trial {
    planner: Planner,
    now: Time,
    /// Space on disk that the Regions took before the change.
    density: Density,
    /// Operators that were started and are not carried out yet.
    started: VecDeque<OperatorView>,
    /// Regions whose next removal only completes a move.
    pub moving: BTreeSet<RegionId>,
    /// If false, the learners that are removed from ordinary stores are left over from cancelled moves.
    pub counts_learners: bool,
    pub causes: BTreeMap<Cause, CauseWork>,
    pub work: StoreMap<StoreWork>,
    /// The part of the work that balances load, and therefore comes first.
    pub work_for_load: StoreMap<StoreWork>,
    /// The loads of the stores after that work. Empty without any.
    pub levels_for_load: Vec<LoadLevel>,
}

impl Trial {
    /// `now` is the time of the planner that was copied. The `lost` stores are down from the start.
    pub fn new(mut planner: Planner, now: Time, config: &Config, lost: &[StoreId]) -> Trial {
        planner.control.cluster.measure_disks(now);
        let density = planner.control.cluster.density;
        let mut trial = Trial {
            planner,
            now,
            density,
            started: VecDeque::new(),
            moving: BTreeSet::new(),
            counts_learners: false,
            causes: BTreeMap::new(),
            work: StoreMap::default(),
            work_for_load: StoreMap::default(),
            levels_for_load: Vec::new(),
        };
        trial.pass(AGE_MS.max(config.max_store_down_time_ms));
        for id in lost {
            if let Some(store) = trial.planner.control.cluster.stores.get_mut(*id) {
                // So long ago that the store counts as down.
                store.last_heartbeat = Some(Time(0));
            }
        }
        trial
    }

    pub fn cluster(&self) -> &Cluster {
        &self.planner.control.cluster
    }

    pub fn sum(&self, part: impl Fn(&CauseWork) -> u64) -> u64 {
        self.causes.values().map(part).sum()
    }

    pub fn restore_config(&mut self, config: &Config) {
        self.planner.control.cluster.configure(config.clone());
    }

    /// Plans until no operator starts any more. Returns false if `should_continue` has ended it before.
    pub fn run(&mut self, should_continue: &mut impl FnMut() -> bool) -> bool {
        // A live planner has checked all Regions long before their replicas have moved.
        while self.planner.is_checking_regions() {
            if !should_continue() {
                return false;
            }
            self.planner.sweep.advance(&mut self.planner.control.cluster, self.now);
        }
        self.planner.schedulers.count_tables(&mut self.planner.control, self.now);
        let mut quiet_ticks = 0;
        while !self.planner.has_tried_all(quiet_ticks, self.now) {
            if !should_continue() {
                return false;
            }
            self.pass(self.planner.next_wakeup().ms_since(self.now));
            self.planner.tick(self.now);
            let moves = self.sum(|work| work.moves);
            if !self.carry_out_plan(should_continue) {
                return false;
            }
            quiet_ticks = if self.sum(|work| work.moves) > moves { 0 } else { quiet_ticks + 1 };
            let mut has_moved_load = false;
            while let Some(operator) = self.next_started() {
                if !should_continue() {
                    return false;
                }
                if self.carry_out(&operator) {
                    quiet_ticks = 0;
                    has_moved_load |= operator.cause.kind() == OperatorKind::HotRegion;
                }
            }
            if has_moved_load {
                let cluster = self.cluster();
                self.levels_for_load =
                    cluster.shares.iter().flat_map(|(id, _)| store_levels(cluster, id)).collect();
            }
        }
        true
    }

    /// Some of the Regions that do not satisfy their rules, with the reason.
    pub fn unplaced(&self, limit: usize) -> Vec<UnplacedRegion> {
        let regions = self.cluster().unhealthy.turn().take(limit);
        regions.map(|region| UnplacedRegion { region, why: self.why_unplaced(region) }).collect()
    }

    /// Number of Regions that have no majority.
    pub fn without_majority(&self) -> u64 {
        let cluster = self.cluster();
        let has_none = |region: &RegionId| {
            let slot = cluster.index.find(*region);
            slot.is_some_and(|slot| cluster.check_majority(&cluster.index.view(slot), self.now).is_err())
        };
        cluster.unhealthy.turn().filter(has_none).count() as u64
    }

    pub fn fragile(&self) -> Option<(String, u64)> {
        crate::survey::Domains::of(self.cluster()).fragile_regions(&self.planner.reader())
    }

    fn why_unplaced(&self, region: RegionId) -> Option<Refusal> {
        let index = &self.cluster().index;
        let view = index.view(index.find(region)?);
        if let Err(refusal) = self.cluster().check_majority(&view, self.now) {
            return Some(refusal);
        }
        let mut refusals = self.planner.explain_region(self.now, region)?.now;
        // The last refusal sums up those of the single stores. A rule with too few stores is the cause of
        // them.
        let short_rule =
            refusals.iter().find(|refusal| matches!(refusal, Refusal::TooFewStores { .. })).cloned();
        short_rule.or_else(|| refusals.pop())
    }

    /// Lets time pass. Each store stays as silent as it is.
    fn pass(&mut self, ms: u64) {
        self.now = self.now.after_ms(ms);
        for store in self.planner.control.cluster.stores.iter_mut() {
            store.shift_ms(ms);
        }
    }

    fn next_started(&mut self) -> Option<OperatorView> {
        while let Some(effect) = self.planner.poll_effect() {
            if let Effect::Operator(OperatorEvent { what: OperatorChange::Created(operator), .. }) = effect {
                self.started.push_back(operator);
            }
        }
        self.started.pop_front()
    }

    /// Carries out the moves that the balance of sizes has planned. Returns false if `should_continue` has
    /// ended it before.
    fn carry_out_plan(&mut self, should_continue: &mut impl FnMut() -> bool) -> bool {
        if self.planner.control.may_start(OperatorKind::Region).is_err() {
            return true;
        }
        let (cause, moves) = self.planner.schedulers.take_moves();
        let index = &self.cluster().index;
        let mut moves: Vec<(Slot, &Move)> =
            moves.iter().filter_map(|wanted| Some((index.find(wanted.region)?, wanted))).collect();
        // The copy has its slots in key order, so that each page changes only once.
        moves.sort_unstable_by_key(|(slot, _)| *slot);
        let mut edits = PeerEdits::default();
        let is_complete = moves.into_iter().all(|(slot, wanted)| {
            let is_allowed = should_continue();
            if is_allowed {
                self.carry_out_move(&mut edits, cause, slot, wanted);
            }
            is_allowed
        });
        self.planner.control.cluster.index.publish_edits(&mut edits);
        is_complete
    }

    /// Skips a move that is refused. The next plan takes this into account.
    fn carry_out_move(&mut self, edits: &mut PeerEdits, cause: Cause, slot: Slot, wanted: &Move) {
        let Ok(outcome) = move_outcome(self.cluster(), self.now, slot, wanted) else { return };
        let MoveOutcome { before, mut peers, leader } = outcome;
        let Some(old) = before.meta.peer_on(wanted.from) else { return };
        let Some(new) = peers.iter_mut().find(|peer| peer.store == wanted.to) else { return };
        let Some(id) = self.planner.control.ids.take() else { return };
        new.id = PeerId(id);
        self.count_units(cause, &[Step::AddLearner(*new), Step::RemovePeer(*old)], wanted.weight_kib);
        self.count(cause, &before, (&peers, leader), wanted.weight_kib);
        let leader = peers.iter().find(|peer| peer.store == leader).unwrap_or(&before.leader).id;
        let (cluster, places) = (&mut self.planner.control.cluster, places(&peers, leader));
        cluster.count_move(slot, &places);
        if let Some(before) = cluster.heat.footprint(slot, &cluster.index) {
            cluster.heat.region_moved(slot, &before, &places, &cluster.index, self.now);
        }
        if cause == Cause::BalanceTable {
            cluster.departures.note(wanted.region, wanted.from, cause, self.now);
        }
        cluster.index.replace_peers(edits, slot, &peers, leader);
    }

    /// Reports the Region as it is after all steps. This ends the operator, and the planner starts the next
    /// ones. Returns false if the operator has already ended.
    fn carry_out(&mut self, operator: &OperatorView) -> bool {
        let cluster = &self.planner.control.cluster;
        let is_running = self.planner.control.kind(operator.region).is_some();
        let Some(slot) = cluster.index.find(operator.region).filter(|_| is_running) else { return false };
        let (view, weight_kib) = (cluster.index.view(slot), cluster.weight_kib(slot));
        self.count_units(operator.cause, &operator.steps, weight_kib);
        if let Some(Step::SplitRegion { keys, .. }) = operator.steps.first() {
            self.causes.entry(operator.cause).or_default().operators += 1;
            self.split(view, keys);
            return true;
        }
        let (peers, leader) = outcome(&view, &operator.steps);
        let leader = peers.iter().find(|peer| peer.id == leader).copied().unwrap_or(view.leader);
        self.count(operator.cause, &view, (&peers, leader.store), weight_kib);
        let mut report = RegionReport { leader, ..report_of(view) };
        report.down.retain(|down| peers.iter().any(|peer| peer.id == down.peer));
        report.meta.peers = peers;
        self.report(&report);
        true
    }

    /// Counts what the steps cost of the store limits.
    fn count_units(&mut self, cause: Cause, steps: &[Step], weight_kib: u64) {
        let cluster = &self.planner.control.cluster;
        for (store, kind, units) in
            steps.iter().filter_map(|step| cluster.load_of(step, weight_kib, self.now))
        {
            self.work.get_or_insert_with(store, StoreWork::default).add_units(kind, units);
            if cause.kind() == OperatorKind::HotRegion {
                self.work_for_load.get_or_insert_with(store, StoreWork::default).add_units(kind, units);
            }
        }
    }

    /// Counts one operator: the replicas that come and go, the space that they take on the disks, and a
    /// change of the leader.
    fn count(
        &mut self,
        cause: Cause,
        before: &RegionView,
        (after, leader): (&[Peer], StoreId),
        weight_kib: u64,
    ) {
        let done = self.causes.entry(cause).or_default();
        done.operators += 1;
        done.leader_transfers += u64::from(leader != before.leader.store);
        let disk_bytes = self.density.disk_bytes(weight_kib);
        // A moved replica counts once before and once after.
        let removed = before.meta.peers.len().saturating_sub(after.len());
        let cluster = &self.planner.control.cluster;
        let is_spare = |peer: &&Peer| {
            let store = cluster.store_status(peer.store, self.now);
            let is_leftover = peer.role == PeerRole::Learner && !store.is_exclusive && !self.counts_learners;
            match after.iter().find(|kept| kept.id == peer.id) {
                // It takes the place of the voter that goes, which completes an interrupted move.
                Some(kept) => is_leftover && kept.role != PeerRole::Learner,
                None => is_leftover || store.health.is_dead(),
            }
        };
        let spare = before.meta.peers.iter().filter(is_spare).count();
        let completes_move = removed > 0 && self.moving.remove(&before.meta.id);
        done.removed += removed.saturating_sub(spare.max(completes_move.into())) as u64;
        let Cluster { stores, config, .. } = &mut self.planner.control.cluster;
        let has_data =
            |peers: &[Peer], store| peers.iter().any(|p| p.store == store && !config.is_witness(p));
        let is_only_in =
            |these: &[Peer], those: &[Peer], store| has_data(these, store) && !has_data(those, store);
        for peer in after.iter().filter(|peer| is_only_in(after, &before.meta.peers, peer.store)) {
            done.moves += 1;
            done.moved_bytes += weight_kib << 10;
            self.work.get_or_insert_with(peer.store, StoreWork::default).received_bytes += before.size_bytes;
            if let Some(store) = stores.get_mut(peer.store) {
                store.stats.used_bytes = store.stats.used_bytes.saturating_add(disk_bytes);
                store.stats.available_bytes = store.stats.available_bytes.saturating_sub(disk_bytes);
            }
        }
        let is_gone = |peer: &&Peer| is_only_in(&before.meta.peers, after, peer.store);
        for peer in before.meta.peers.iter().filter(is_gone) {
            let Some(store) = stores.get_mut(peer.store) else { continue };
            store.stats.used_bytes = store.stats.used_bytes.saturating_sub(disk_bytes);
            store.stats.available_bytes = store.stats.available_bytes.saturating_add(disk_bytes);
            // A lost store has no work.
            if !store.health(self.now, config).is_dead() {
                self.work.get_or_insert_with(peer.store, StoreWork::default).given_bytes += before.size_bytes;
            }
        }
    }

    /// Splits the Region into parts of equal size, because nobody knows where its data is. The last part
    /// keeps the ID.
    fn split(&mut self, view: RegionView, keys: &[Bytes]) {
        let mut last = report_of(view);
        let keys: Vec<&Bytes> = keys.iter().filter(|key| last.meta.can_split_at(key)).collect();
        let parts = keys.len() as u64 + 1;
        last.meta.epoch.version = last.meta.epoch.version.saturating_add(parts - 1);
        last.size_bytes = (last.size_bytes / parts).max(1);
        last.keys /= parts;
        let mut others = Vec::new();
        for key in keys {
            let Some(id) = self.planner.control.ids.take() else { return };
            let mut other = last.clone();
            other.meta.id = RegionId(id);
            other.meta.end_key = key.clone();
            last.meta.start_key = key.clone();
            others.push(other);
        }
        self.report(&last);
        others.iter().for_each(|other| self.report(other));
    }

    fn report(&mut self, report: &RegionReport) {
        // The planner refuses only Regions that a removed store leads. They stay as they are.
        let _ = self.planner.handle_region_heartbeat(self.now, report);
    }
}
