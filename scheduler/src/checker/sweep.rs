//! Checks all Regions in turn, like tikv/pd's patrol. Heartbeats and lost stores put Regions into the repair
//! queue immediately, so the sweep only has to find the rest, for example after a change of placement rules
//! or a failover.

use std::collections::VecDeque;

use bytes::Bytes;

use super::recheck;
use crate::cluster::Cluster;
use crate::config::KeyRange;
use crate::index::{Slot, StoreSlot, flag};
use crate::model::{StoreId, Time};
use crate::placement::all_voters_stay;
use crate::rules::ListNo;

/// A slow sweep over all Regions takes this many calls.
const SWEEP_CALLS: usize = 1_200;
/// Mean time between two of these calls, in ms. Each change of a rule causes a tick, and must not change the
/// pace.
pub(crate) const SWEEP_STEP_MS: u64 = 500;
/// Neighbours with a border among them are halved until they are this few, and then looked up one by one.
const HALVED_MIN: usize = 8;
/// Regions per call: the minimum, and the number for a fast sweep.
const SWEEP_MIN: usize = 64;
const SWEEP_FAST: usize = 8_192;
/// Maximum number of ranges that are checked before the rest.
pub(crate) const CHANGED_MAX: usize = 1_024;

/// The position of the sweep.
#[derive(Debug, Default)]
pub(crate) struct Sweep {
    next_key: Bytes,
    is_fast: bool,
    /// Ranges that are checked first, because their rules have changed or somebody waits for them.
    changed: VecDeque<KeyRange>,
    began: Time,
    /// When a slow sweep continues.
    due: Time,
    /// How long the last complete sweep took.
    pub last_ms: u64,
}

impl Sweep {
    /// True until the Regions that a change affects are checked.
    pub fn has_urgent_work(&self) -> bool {
        self.is_fast || !self.changed.is_empty()
    }

    /// Starts a fast sweep, because a change affects all Regions.
    pub fn restart_fast(&mut self) {
        *self = Sweep { is_fast: true, last_ms: self.last_ms, ..Sweep::default() };
    }

    /// Checks these ranges first. With too many of them, it starts a fast sweep over all Regions.
    pub fn check_first(&mut self, ranges: Vec<KeyRange>) {
        if self.changed.len() + ranges.len() > CHANGED_MAX {
            self.restart_fast();
        } else {
            self.changed.extend(ranges);
        }
    }

    /// Checks the next part of the Regions.
    pub fn advance(&mut self, cluster: &mut Cluster, now: Time) {
        let keeps_voters = |id: &StoreId| cluster.keeps_voters(*id, now);
        let keeps_voters: Vec<bool> = cluster.index.store_ids().iter().map(keeps_voters).collect();
        self.check_changed(cluster, &keeps_voters, now);
        if now >= self.due {
            self.due = self.due.after_ms(SWEEP_STEP_MS).max(now);
        } else if !self.is_fast {
            return;
        }
        let slow = (cluster.index.len() / SWEEP_CALLS).max(SWEEP_MIN);
        let part = if self.is_fast { SWEEP_FAST } else { slow };
        if self.next_key.is_empty() {
            self.began = now;
        }
        let mut checked = 0;
        while checked < part {
            let (slots, next) = cluster.index.page_from(&self.next_key);
            checked += slots.len().max(1);
            recheck_all(&slots, cluster, &keeps_voters, now, !self.is_fast);
            let Some(next) = next else {
                (self.next_key, self.is_fast) = (Bytes::new(), false);
                self.last_ms = now.ms_since(self.began);
                return;
            };
            self.next_key = next;
        }
    }

    fn check_changed(&mut self, cluster: &mut Cluster, keeps_voters: &[bool], now: Time) {
        let mut checked = 0;
        while let Some(range) = self.changed.front_mut().filter(|_| checked < SWEEP_FAST) {
            let (slots, next) = cluster.index.page_from(&range.start_key);
            checked += slots.len().max(1);
            recheck_all(&slots, cluster, keeps_voters, now, false);
            match next.filter(|next| range.end_key.is_empty() || *next < range.end_key) {
                Some(next) => range.start_key = next,
                None => drop(self.changed.pop_front()),
            }
        }
    }
}

/// With `keeps_stuck`, Regions for which no store was found still have their turn after the others. After a
/// change of the rules, a store may be found, so they are tried again soon.
fn recheck_all(slots: &[Slot], cluster: &mut Cluster, keeps_voters: &[bool], now: Time, keeps_stuck: bool) {
    let of_all = shared_list(cluster, slots);
    if of_all.is_none() && slots.len() > 1 {
        let size = if slots.len() > HALVED_MIN { slots.len().div_ceil(2) } else { 1 };
        for part in slots.chunks(size) {
            recheck_all(part, cluster, keeps_voters, now, keeps_stuck);
        }
        return;
    }
    for slot in slots {
        let counters = cluster.index.counters(*slot);
        let (id, has_operator) = (counters.id(), counters.has(flag::OPERATOR));
        if has_operator {
            continue;
        }
        if of_all.is_some_and(|list| is_healthy(cluster, *slot, list, keeps_voters))
            && !cluster.damage.names(id)
        {
            cluster.unhealthy.remove(id);
            continue;
        }
        let view = cluster.index.view(*slot);
        let was_stuck = cluster.unhealthy.is_stuck(id);
        let fixes = recheck(&view, cluster, now);
        if keeps_stuck && was_stuck && !fixes.is_empty() {
            cluster.unhealthy.set_stuck(id);
        }
    }
}

/// The rule list of these neighbours, if neither rules nor labels have a border among them or inside one of
/// them.
fn shared_list(cluster: &Cluster, slots: &[Slot]) -> Option<ListNo> {
    let start_key = cluster.index.start_key(*slots.first()?);
    let end_key = cluster.index.range(*slots.last()?).end_key;
    let crosses =
        cluster.rules.written().crosses(&start_key, &end_key) || cluster.labels.crosses(&start_key, &end_key);
    (!crosses).then(|| cluster.rules.list_no(&start_key))
}

/// A quick check that finds most healthy Regions without a copy of what is known about them. False does not
/// say that the Region needs a repair.
fn is_healthy(cluster: &Cluster, slot: Slot, list: ListNo, keeps_voters: &[bool]) -> bool {
    let index = &cluster.index;
    let Some(voters) = index.plain_voters(slot).filter(|_| !index.counters(slot).has(flag::UNHEALTHY_PEERS))
    else {
        return false;
    };
    let keeps_voters = |store: StoreSlot| keeps_voters.get(usize::from(store.0)) == Some(&true);
    all_voters_stay(voters, cluster.rules.list(list), keeps_voters)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Urgency, test_cluster};
    use crate::index::report;
    use crate::model::RegionId;

    #[test]
    fn a_sweep_finds_each_region_that_does_not_satisfy_its_rule() {
        let regions = [report(1, "", "m", (5, 5), &[1, 2, 3]), report(2, "m", "", (5, 5), &[1, 2])];
        let mut cluster = test_cluster(&[1, 2, 3], &regions);
        cluster.unhealthy.insert(RegionId(1), Urgency::Routine);
        let mut sweep = Sweep::default();
        sweep.restart_fast();
        sweep.advance(&mut cluster, Time(0));
        assert_eq!(cluster.unhealthy.turn().collect::<Vec<_>>(), [RegionId(2)]);
        assert!(!sweep.is_fast, "a fast sweep visits each Region once");
    }

    #[test]
    fn chosen_ranges_are_checked_before_the_rest() {
        let keys: Vec<String> = (0..300).map(|n| format!("{n:03}")).collect();
        let region = |n: usize| {
            let start = if n == 0 { "" } else { keys[n].as_str() };
            let end = keys.get(n + 1).map_or("", String::as_str);
            report(n as u64 + 1, start, end, (5, 5), if end.is_empty() { &[1, 2] } else { &[1, 2, 3] })
        };
        let regions: Vec<_> = (0..keys.len()).map(region).collect();
        let mut cluster = test_cluster(&[1, 2, 3], &regions);
        let mut sweep = Sweep::default();
        (0..20).for_each(|ms| sweep.advance(&mut cluster, Time(ms)));
        assert_eq!(cluster.unhealthy.len(), 0, "frequent ticks do not take it to the last Region");
        sweep.check_first(vec![KeyRange { start_key: "299".into(), end_key: Bytes::new() }]);
        sweep.advance(&mut cluster, Time(20));
        assert_eq!(cluster.unhealthy.turn().collect::<Vec<_>>(), [RegionId(300)]);
    }
}
