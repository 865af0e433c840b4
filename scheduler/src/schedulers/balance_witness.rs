//! Evens out the numbers of witnesses. They move to stores without a replica of their Region, and stay
//! witnesses.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::start::start_move;
use crate::balance::Move;
use crate::cluster::{Cluster, SchedulerName};
use crate::explain::Subject;
use crate::index::{Slot, flag};
use crate::model::{RegionView, StoreId, StoreState, Time};
use crate::operator::{Cause, OperatorController, OperatorKind};
use crate::refusal::Refusal;

/// Regions that are examined per run. With a million Regions, each has its turn within about a minute. A
/// store that is tried as the target of a witness counts like a Region.
const LOOKED_AT_MAX: usize = 8_192;
/// Stores that are tried as the target of a witness.
const TARGETS_MAX: usize = 64;
/// Pause after the witnesses were moved, or were found to be balanced, in ms.
const IDLE_MS: u64 = 30_000;

/// Witnesses are rare, so no heartbeat pays for them. The scheduler counts them in one pass over all Regions,
/// and moves them in the next one.
#[derive(Debug, Default)]
pub(super) struct BalanceWitness {
    /// Where the next run continues.
    next_key: Bytes,
    /// The number of witnesses on each store, after the moves that have started.
    counts: BTreeMap<StoreId, usize>,
    /// The stores in service with these numbers, the lowest first. Only the second pass needs them.
    targets: Vec<(usize, StoreId)>,
    /// True in the second pass.
    is_counted: bool,
    run_at: Time,
}

impl BalanceWitness {
    /// Examines the next Regions. `witness-schedule-limit` limits how many witnesses move at a time.
    pub fn run(&mut self, control: &mut OperatorController, now: Time) {
        if control.cluster.check_scheduler(SchedulerName::BalanceWitness, now).is_err() {
            *self = BalanceWitness::default();
            return;
        }
        // While witnesses move, their number is not clear.
        if now < self.run_at || !self.is_counted && control.count(OperatorKind::Witness) > 0 {
            return;
        }
        if self.is_counted {
            self.sort_targets(&control.cluster);
        }
        let mut looked_at = 0;
        while looked_at < LOOKED_AT_MAX {
            let (slots, next) = control.cluster.index.page_from(&self.next_key);
            looked_at += slots.len().max(1);
            for slot in slots {
                let view = control.cluster.index.view(slot);
                for witness in view.meta.peers.iter().filter(|peer| peer.is_witness) {
                    if !self.is_counted {
                        *self.counts.entry(witness.store).or_default() += 1;
                        continue;
                    }
                    let Ok(tried) = self.relieve(control, now, slot, &view, witness.store) else {
                        // The next run continues with this Region.
                        self.next_key = control.cluster.index.start_key(slot);
                        return;
                    };
                    looked_at += tried;
                }
            }
            let Some(next) = next else {
                self.end_pass(&control.cluster, now);
                return;
            };
            self.next_key = next;
        }
    }

    fn end_pass(&mut self, cluster: &Cluster, now: Time) {
        let stores = cluster.stores.iter().filter(|store| store.state() == StoreState::Up);
        let least = stores.map(|store| self.count(store.meta.id)).min().unwrap_or_default();
        let is_uneven = self.counts.values().any(|count| *count > least + 1);
        if self.is_counted || !is_uneven {
            *self = BalanceWitness { run_at: now.after_ms(IDLE_MS), ..BalanceWitness::default() };
        } else {
            self.next_key = Bytes::new();
            self.is_counted = true;
        }
    }

    fn sort_targets(&mut self, cluster: &Cluster) {
        let stores = cluster.stores.iter().filter(|store| store.state() == StoreState::Up);
        self.targets = stores.map(|store| (self.count(store.meta.id), store.meta.id)).collect();
        self.targets.sort_unstable();
    }

    fn count(&self, store: StoreId) -> usize {
        self.counts.get(&store).copied().unwrap_or_default()
    }

    /// Moves the witness of a Region off this store if another one has at least two fewer. Returns the number
    /// of stores that were tried. The error says that no operator can start now: `OperatorLimit` or
    /// `IdsLacking`.
    fn relieve(
        &mut self,
        control: &mut OperatorController,
        now: Time,
        slot: Slot,
        view: &RegionView,
        from: StoreId,
    ) -> Result<usize, Refusal> {
        // A witness that leads its Region first has to give the leadership away.
        let is_fixed = control.cluster.index.counters(slot).has(flag::OPERATOR | flag::UNHEALTHY_PEERS)
            || view.leader.store == from;
        let count = self.count(from);
        let has_fewer = |(has, _): &&(usize, StoreId)| has + 1 < count;
        let targets = self.targets.iter().take_while(has_fewer).take(TARGETS_MAX).copied();
        let targets: Vec<(usize, StoreId)> =
            targets.filter(|(_, store)| view.meta.peer_on(*store).is_none()).collect();
        if is_fixed || targets.is_empty() {
            return Ok(0);
        }
        control.may_start(OperatorKind::Witness)?;
        let tried = targets.len();
        let weight_kib = control.cluster.weight_kib(slot);
        let mut last = None;
        for (has, to) in targets {
            let wanted = Move::new(view.meta.id, from, to, weight_kib);
            match start_move(control, now, &wanted, Cause::BalanceWitness) {
                Ok(()) => {
                    self.counts.extend([(from, count - 1), (to, has + 1)]);
                    self.sort_targets(&control.cluster);
                    return Ok(tried);
                }
                Err(refusal @ Refusal::IdsLacking { .. }) => return Err(refusal),
                Err(refusal) => last = Some(refusal),
            }
        }
        if let Some(refusal) = last {
            control.notes.refused(Subject::Region(view.meta.id), refusal, now);
        }
        Ok(tried)
    }
}
