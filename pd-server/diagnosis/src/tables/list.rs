//! Ranks the tables by size and load. Only TiDB knows which partitions form a table, and PD cannot ask it
//! about 100,000 IDs. It asks about a few that stand out, and learns all their sibling partitions with them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::TableList;
use input::key_text::Table;
use pd_kv::state::compute_in_place;
use scheduler::{RegionCursor, RegionReader, Time};

use super::sum::{Sum, Summed};
use super::{Names, TableInfo, TableNames, owners};

/// The size, and the three kinds of load.
const MEASURES: usize = 4;
/// Tables in the list for each measure.
const LEADING: usize = 25;
/// Samples for each measure.
const SAMPLES: f64 = 32.0;
/// Partitions that are joined make room for other tables, so the leading ones are looked up again.
const ROUNDS: usize = 3;

/// The sums of all tables at one moment.
pub struct TableSums {
    reader: RegionReader,
    sums: BTreeMap<Table, Sum>,
    /// The tables whose partitions are joined in `sums`.
    joined: BTreeMap<Table, Arc<TableInfo>>,
}

fn weight(sum: &Sum, measure: usize) -> f64 {
    let [written, read, queries] = sum.rates;
    [sum.bytes.max(1) as f64, written, read, queries][measure]
}

impl TableSums {
    /// Reads all Regions, so it belongs on a low-priority thread.
    pub fn read(reader: RegionReader, now: Time) -> TableSums {
        let mut sums: Vec<(Table, Sum)> = Vec::new();
        let (mut start, mut table_end) = (Vec::<u8>::new(), Vec::<u8>::new());
        for batch in RegionCursor::new(b"", b"").without_overlaps(b"").batches(&reader) {
            for region in batch.regions() {
                region.copy_start_key(&mut start);
                // Decoding allocates, so only the first key of each table is decoded.
                if start >= table_end {
                    let Some(table) = Table::of(&start) else { continue };
                    table_end = table.end_key();
                    sums.push((table, Sum::default()));
                }
                if let Some((_, sum)) = sums.last_mut() {
                    sum.add(&Sum::of(&region, now));
                }
            }
        }
        TableSums { reader, sums: sums.into_iter().collect(), joined: BTreeMap::new() }
    }

    pub async fn list(mut self, tables: &TableNames, as_of_ms: u64) -> TableList {
        for round in 0..ROUNDS {
            let asked = compute_in_place(|| {
                if round > 0 {
                    return self.leading();
                }
                let samples = self.samples();
                owners(samples, &tables.0.known.lock())
            });
            let keys: Vec<Vec<u8>> = asked.into_iter().map(Table::start_key).collect();
            let names = tables.of_keys(keys).await;
            compute_in_place(|| self.join(&names));
        }

        let rows = compute_in_place(|| self.rows());
        let keys: Vec<Vec<u8>> = rows.iter().flat_map(Summed::keys_to_name).collect();
        let names = tables.of_keys(keys).await;
        let mut rows: Vec<_> = rows.iter().map(|summed| summed.row(&names)).collect();
        rows.sort_by_key(|row| Reverse(row.totals.bytes));
        TableList { as_of_ms, omitted: (self.sums.len() - rows.len()) as u64, rows }
    }

    /// Tables at even steps of each measure's total. They find a large table whose partitions are all small.
    pub(super) fn samples(&self) -> BTreeSet<Table> {
        let mut samples = BTreeSet::new();
        for measure in 0..MEASURES {
            let step = self.sums.values().map(|sum| weight(sum, measure)).sum::<f64>() / SAMPLES;
            let mut passed = 0.0;
            for (table, sum) in &self.sums {
                passed += weight(sum, measure);
                if passed > step {
                    passed %= step;
                    samples.insert(*table);
                }
            }
        }
        samples
    }

    fn leading(&self) -> BTreeSet<Table> {
        let mut leading = BTreeSet::new();
        for measure in 0..MEASURES {
            let all = self.sums.iter().map(|(table, sum)| (weight(sum, measure), *table));
            let mut ranked: Vec<(f64, Table)> = all.filter(|it| it.0 > 0.0).collect();
            if ranked.len() > LEADING {
                ranked.select_nth_unstable_by(LEADING, |a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
            }
            leading.extend(ranked.iter().take(LEADING).map(|it| it.1));
        }
        leading
    }

    /// Moves the sums of partitions to their tables.
    pub(super) fn join(&mut self, names: &Names) {
        for named in names.0.values() {
            let info = &named.info;
            // Names are cached, so another definition of the same table can have further partitions.
            if self.joined.insert(info.table, Arc::clone(info)).is_none_or(|old| !Arc::ptr_eq(&old, info)) {
                let mut whole = Sum::default();
                info.ids().filter_map(|table| self.sums.remove(&table)).for_each(|sum| whole.add(&sum));
                self.sums.insert(info.table, whole);
            }
        }
    }

    pub(super) fn rows(&self) -> Vec<Summed> {
        let summed = |table: Table| {
            let unknown = TableInfo::unknown(table);
            let info = self.joined.get(&table).map_or(&unknown, Arc::as_ref);
            Some(Summed::new(info, self.sums.get(&table)?, &self.reader))
        };
        self.leading().into_iter().filter_map(summed).collect()
    }
}
