//! Counts the Regions of each large table on each store, a part of the key space at a time.

use bytes::Bytes;

use crate::cluster::{Table, TableCounts};
use crate::heat::places;
use crate::index::{Slot, flag};
use crate::model::Time;
use crate::operator::{OperatorController, outcome};

/// Regions per run.
const REGIONS_PER_RUN: usize = 8_192;
/// Pause after a pass over all Regions in ms, and the number of Regions that add 1 ms to it.
const PAUSE_MS: u64 = 10_000;
const REGIONS_PER_PAUSE_MS: u64 = 4;
/// A table is large from this many Regions on. In a very large cluster it needs more, so that the number of
/// tables times that of the stores stays below the second number.
const LARGE_REGIONS_MIN: usize = 16;
const COUNTS_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Census {
    next_key: Bytes,
    /// The table of the last Region, with its counts and its number of Regions so far.
    table: Option<Table>,
    counts: TableCounts,
    regions: usize,
    run_at: Time,
}

impl Census {
    /// Counts the next Regions. Returns false in the middle of a pass.
    pub fn run(&mut self, control: &mut OperatorController, now: Time) -> bool {
        let (mut looked_at, mut key) = (0, Vec::new());
        while now >= self.run_at {
            if looked_at >= REGIONS_PER_RUN {
                return false;
            }
            let (regions, work, next_key) =
                control.cluster.index.grouped_page_from(&self.next_key, &mut key, Table::of);
            (looked_at, self.next_key) = (looked_at + work, next_key);
            for (table, slot) in regions {
                if Some(table) != self.table {
                    self.turn_to(control, Some(table));
                }
                self.count(control, slot);
            }
            if self.next_key.is_empty() {
                self.turn_to(control, None);
                self.run_at =
                    now.after_ms(PAUSE_MS + control.cluster.index.len() as u64 / REGIONS_PER_PAUSE_MS);
            }
        }
        true
    }

    fn count(&mut self, control: &OperatorController, slot: Slot) {
        let index = &control.cluster.index;
        self.regions += 1;
        let counters = index.counters(slot);
        match counters.has(flag::OPERATOR).then(|| control.operator(counters.id())).flatten() {
            Some(operator) => {
                let (peers, leader) = outcome(&index.view(slot), &operator.steps[operator.current..]);
                for (store, role) in places(&peers, leader) {
                    index.slot_of(store).into_iter().for_each(|store| self.counts.add(store, role, 1));
                }
            }
            None => {
                index.replicas(slot).into_iter().for_each(|(store, role)| self.counts.add(store, role, 1));
            }
        }
    }

    /// Publishes the counts of the table that has ended, and forgets the tables between it and the next one.
    fn turn_to(&mut self, control: &mut OperatorController, next: Option<Table>) {
        let (index, tables) = (&control.cluster.index, &mut control.cluster.tables);
        let (ended, counts) = (std::mem::replace(&mut self.table, next), std::mem::take(&mut self.counts));
        let known =
            ended.map_or_else(|| tables.range(..), |ended| tables.range(ended..)).map(|(table, _)| *table);
        let passed: Vec<Table> = known.take_while(|table| next.is_none_or(|next| *table < next)).collect();
        passed.iter().for_each(|table| drop(tables.remove(table)));
        let large = LARGE_REGIONS_MIN.max(index.len() * index.store_ids().len() / COUNTS_MAX);
        if std::mem::take(&mut self.regions) >= large {
            tables.extend(ended.map(|table| (table, counts)));
        }
    }
}
