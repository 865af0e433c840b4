//! Plans the moves that spread a skewed table. Each comes with a move of another table in return, unless the
//! sizes of the two stores become more even without one. The balance of sizes therefore has nothing to undo.

use std::collections::{BTreeMap, BTreeSet};

use super::bins::Bin;
use super::fill::{CANDIDATES_MAX, Fill, Move, leads, signed, unsigned};
use super::worth::beyond_band;
use super::{TableSpread, Targets};
use crate::cluster::{Cluster, Counted, Merit};
use crate::index::{ListRole, Slot};
use crate::model::{LimitKind, StoreId, Time};
use crate::operator::Cause;

pub(crate) fn plan_tables(
    cluster: &Cluster,
    targets: &Targets,
    spread: &mut TableSpread,
    now: Time,
) -> Vec<Move> {
    if cluster.tables.is_empty() {
        return Vec::new();
    }
    let pools = targets.by_pool(cluster, &BTreeSet::new(), now).into_iter().flatten();
    let bins = pools.map(|(store, kib)| (store, Bin::of(cluster, store, kib, 0))).collect();
    let mut exchange =
        Exchange { fill: Fill::new(cluster, targets, Cause::BalanceTable, now), bins, moves: Vec::new() };
    spread.plan(cluster, targets, Counted::Replicas, now, |slots, from, to| exchange.plan(slots, from, to));
    exchange.moves
}

struct Exchange<'a> {
    fill: Fill<'a>,
    bins: BTreeMap<StoreId, Bin>,
    moves: Vec<Move>,
}

impl Exchange<'_> {
    /// Plans the move of one of these Regions of a table, and returns it.
    fn plan(&mut self, slots: &[Slot], from: StoreId, to: StoreId) -> Option<Slot> {
        // One of the two moves would start without the other.
        if [from, to]
            .iter()
            .any(|store| LimitKind::ALL.iter().any(|kind| self.fill.cluster.is_throttled(*store, *kind)))
        {
            return None;
        }
        let possible = || slots.iter().filter_map(|slot| self.possible(*slot, from, to));
        // A leader that does not follow its replica costs two transfers.
        let is_cheap =
            |(_, wanted, _): &(Slot, Move, Merit)| wanted.with_leader || !leads(self.fill.cluster, wanted);
        let (slot, given, _) = possible().find(is_cheap).or_else(|| possible().next())?;
        let gap = self.bins.get(&from)?.excess() - self.bins.get(&to)?.excess();
        let back = if gap >= signed(given.weight_kib) { None } else { Some(self.in_return(slot, &given)?) };
        for (slot, planned) in [(slot, given)].into_iter().chain(back) {
            self.bins.entry(planned.from).and_modify(|bin| bin.load -= signed(planned.weight_kib));
            self.bins.entry(planned.to).and_modify(|bin| bin.load += signed(planned.weight_kib));
            self.fill.note_moved(slot, &planned);
            self.moves.push(planned);
        }
        Some(slot)
    }

    /// The opposite move of a Region that leaves the sizes even, and whose own table does not suffer.
    fn in_return(&self, slot: Slot, given: &Move) -> Option<(Slot, Move)> {
        let cluster = self.fill.cluster;
        let table_of = |slot| cluster.large_table(slot).map(|(table, _)| table);
        let (lists, table) = (cluster.index.store(given.to)?, table_of(slot));
        let stays_even = |other: &Slot| {
            let net = signed(given.weight_kib) - signed(cluster.weight_kib(*other));
            [(&self.bins[&given.from], -net), (&self.bins[&given.to], net)]
                .into_iter()
                .all(|(bin, by)| beyond_band(bin.load + by, bin.target) <= beyond_band(bin.load, bin.target))
        };
        let of_role = |role| {
            self.fill
                .unmoved(lists.role(role), 2 * signed(given.weight_kib), cluster.rotation)
                .take(CANDIDATES_MAX)
        };
        let mut roles = [ListRole::Follower, ListRole::Learner, ListRole::Leader];
        roles.rotate_right(usize::from(given.with_leader));
        roles
            .into_iter()
            .flat_map(of_role)
            .filter(|other| stays_even(other) && table_of(*other) != table)
            .filter_map(|other| self.possible(other, given.to, given.from))
            .find_map(|(other, back, of_table)| {
                let with_leader = given.with_leader && leads(cluster, &back);
                (of_table != Merit::Harms).then_some((other, Move { with_leader, ..back }))
            })
    }

    /// The move if it is allowed and does not harm the load, with its merit for the table.
    fn possible(&self, slot: Slot, from: StoreId, to: StoreId) -> Option<(Slot, Move, Merit)> {
        let (fill, cluster) = (&self.fill, self.fill.cluster);
        let (role, bin) = (cluster.index.role_on(slot, from)?, self.bins.get(&to)?);
        let mut wanted = Move::new(cluster.index.counters(slot).id(), from, to, cluster.weight_kib(slot));
        let is_allowed = role != ListRole::Witness
            && cluster.index.role_on(slot, to).is_none()
            && cluster.has_room(cluster.stores.get(to)?, unsigned(bin.load - bin.before) + wanted.weight_kib)
            && !fill.is_moved(slot)
            && fill.fits(slot, i64::MAX)
            && fill.keeps_apart(slot, fill.rules_of(slot), from, to);
        let (_, of_table) = is_allowed.then(|| fill.merits(slot, &wanted))??;
        let helps = |(_, counts)| {
            cluster.merit_for_table(counts, Counted::Leaders, (from, 0.0), (to, 0.0)) == Merit::Helps
        };
        wanted.with_leader = leads(cluster, &wanted) && cluster.large_table(slot).is_some_and(helps);
        Some((slot, wanted, of_table))
    }
}
