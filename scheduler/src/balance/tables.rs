//! Spreads a large table that is clearly skewed. Lesser skew is left to the moves that happen anyway, which
//! prefer the Regions whose table they improve.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Targets;
use crate::cluster::{Cluster, Counted, Table, TableCounts};
use crate::index::Slot;
use crate::model::{StoreId, Time, is_tiflash_label};

/// A table is skewed if a store is off its share by this part, and by this many standard deviations of a
/// random placement.
const SKEWED_PART: f64 = 0.25;
const SKEWED_DEVIATIONS: f64 = 5.0;
/// A scan on TiFlash waits for the store with the most Regions, so there any store above its share by this
/// part is too full.
const TIFLASH_SKEWED_PART: f64 = 0.2;
/// A skewed table is spread until each store is this close to its share.
const EVEN_PART: f64 = 0.1;
/// Per plan: the counts that are checked, and the Regions and changes of one table.
const COUNTS_MAX: usize = 32_768;
const REGIONS_MAX: usize = 2_048;
const CHANGES_MAX: usize = 32;
/// For one change, each of this many of the fullest stores is tried with as many of the emptiest.
const STORES_TRIED: usize = 4;

/// Where the search for skewed tables is.
#[derive(Debug, Default)]
pub(crate) struct TableSpread {
    next: Option<Table>,
    /// The table that is being spread, and the key from which on its next Regions are looked at.
    skewed: Option<(Table, Bytes)>,
}

/// What a store has of a table, and what it should have.
struct Part {
    store: StoreId,
    count: f64,
    fair: f64,
}

impl TableSpread {
    /// Plans changes for the first skewed table for which any are possible. `plan` gets Regions of the table,
    /// the store that has too many of their replicas or leaders, and the one that has too few. It returns the
    /// Region that it has chosen.
    pub(super) fn plan(
        &mut self,
        cluster: &Cluster,
        targets: &Targets,
        counted: Counted,
        now: Time,
        mut plan: impl FnMut(&[Slot], StoreId, StoreId) -> Option<Slot>,
    ) {
        if cluster.tables.is_empty() {
            return;
        }
        let weights = targets.table_weights(cluster, counted, now);
        let mut unfinished = self.skewed.take();
        let first = unfinished.as_ref().map(|(table, _)| *table).or(self.next.take());
        let tables = first.map_or_else(|| cluster.tables.range(..), |first| cluster.tables.range(first..));
        let mut checked = 0;
        for (table, counts) in tables {
            if checked >= COUNTS_MAX {
                self.next = Some(*table);
                return;
            }
            checked += weights.len();
            let continued = unfinished.take().filter(|(known, _)| known == table).map(|(_, key)| key);
            let mut pools = parts(cluster, *table, counts, counted, &weights);
            pools.retain(|parts| {
                parts.iter().any(|part| continued.is_some() && part.is_off() || part.is_skewed(cluster))
            });
            if pools.is_empty() {
                continue;
            }
            let (mut slots, next) = regions_from(cluster, *table, continued);
            checked += slots.len() * STORES_TRIED;
            let changes: usize = pools.iter_mut().map(|parts| spread(parts, &mut slots, &mut plan)).sum();
            if changes > 0 || next.is_some() {
                self.skewed =
                    Some((*table, next.unwrap_or_else(|| Bytes::copy_from_slice(table.start_key()))));
                return;
            }
        }
    }
}

impl Part {
    fn excess(&self) -> f64 {
        self.count - self.fair
    }

    fn is_off(&self) -> bool {
        self.excess().abs() >= (self.fair * EVEN_PART).max(1.0)
    }

    fn is_skewed(&self, cluster: &Cluster) -> bool {
        let labels = cluster.stores.get(self.store).map_or(&[][..], |store| &store.meta.labels);
        self.excess().abs()
            > (self.fair * SKEWED_PART).max(self.fair.sqrt() * SKEWED_DEVIATIONS).max(SKEWED_DEVIATIONS)
            || self.excess() >= (self.fair * TIFLASH_SKEWED_PART).max(1.0)
                && labels.iter().any(|label| is_tiflash_label(&label.key, &label.value))
    }
}

/// The parts of the stores that the rules of the table allow, in one list for each pool.
fn parts(
    cluster: &Cluster,
    table: Table,
    counts: &TableCounts,
    counted: Counted,
    weights: &[(StoreId, usize, f64)],
) -> Vec<Vec<Part>> {
    // Rules for TiFlash begin with the rows, whose keys continue with `_r`.
    let list = cluster.rules.list_at(&[table.start_key(), b"_s"].concat());
    let mut pools: BTreeMap<usize, Vec<Part>> = BTreeMap::new();
    for (store, pool, weight) in weights {
        let is_allowed = |slot: &_| match counted {
            Counted::Replicas => list.rules.iter().any(|rule| !rule.is_witness && rule.allows(*slot)),
            Counted::Leaders => list.lets_lead(*slot),
        };
        if let Some(slot) = cluster.index.slot_of(*store).filter(is_allowed) {
            let count = f64::from(counts.get(slot, counted));
            pools.entry(*pool).or_default().push(Part { store: *store, count, fair: *weight });
        }
    }
    for parts in pools.values_mut() {
        let (count, weight) =
            parts.iter().fold((0.0, 0.0), |sum, part| (sum.0 + part.count, sum.1 + part.fair));
        parts.iter_mut().for_each(|part| part.fair *= count / f64::max(weight, f64::MIN_POSITIVE));
    }
    pools.into_values().collect()
}

/// Some Regions of the table from a key on, and the key at which the others continue.
fn regions_from(cluster: &Cluster, table: Table, key: Option<Bytes>) -> (Vec<Slot>, Option<Bytes>) {
    let index = &cluster.index;
    let (mut slots, mut next) = (Vec::new(), key.or_else(|| Some(Bytes::copy_from_slice(table.start_key()))));
    while let Some(key) = next.take_if(|_| slots.len() < REGIONS_MAX) {
        let (page, behind) = index.page_from(&key);
        slots.extend(page.into_iter().filter(|slot| Table::of(&index.start_key(*slot)) == Some(table)));
        next = behind.filter(|key| Table::of(key) == Some(table));
    }
    (slots, next)
}

/// Plans changes from the fullest to the emptiest stores with some of these Regions. Returns their number.
fn spread(
    parts: &mut [Part],
    slots: &mut Vec<Slot>,
    plan: &mut impl FnMut(&[Slot], StoreId, StoreId) -> Option<Slot>,
) -> usize {
    let mut failed = BTreeSet::new();
    for changes in 0..CHANGES_MAX {
        parts.sort_by(|a, b| b.excess().total_cmp(&a.excess()));
        let tried = STORES_TRIED.min(parts.len());
        let pairs = (0..tried).flat_map(|from| (1..=tried).map(move |to| (from, to)));
        let found = pairs.map(|(from, to)| (from, parts.len() - to)).find_map(|(from, to)| {
            let (giver, taker) = (&parts[from], &parts[to]);
            let helps = giver.excess() - taker.excess() >= 1.5 && (giver.is_off() || taker.is_off());
            let stores = (giver.store, taker.store);
            let slot = (helps && failed.insert(stores)).then(|| plan(slots, giver.store, taker.store))??;
            failed.remove(&stores);
            Some((from, to, slot))
        });
        let Some((from, to, chosen)) = found else { return changes };
        slots.retain(|slot| *slot != chosen);
        parts[from].count -= 1.0;
        parts[to].count += 1.0;
    }
    CHANGES_MAX
}
