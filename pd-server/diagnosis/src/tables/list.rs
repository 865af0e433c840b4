//! Ranks the tables by size and load. Only TiDB knows which partitions form a table, and PD cannot ask it
//! about 100,000 IDs. It asks about a few that stand out, and learns all their sibling partitions with them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use api::TableList;
use input::key_text::Table;
use pd_kv::term::Term;
use pd_kv::wall_clock::now_ms;
use pd_limits::Passes;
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
pub(super) struct TableSums {
    reader: RegionReader,
    /// By ID. Those that count in `joined` have no Regions here.
    sums: Vec<(Table, Sum)>,
    /// The tables that TiDB has named, each with the sum over its partitions.
    joined: BTreeMap<Table, (Arc<TableInfo>, Sum)>,
}

fn weight(sum: &Sum, measure: usize) -> f64 {
    let [written, read, queries] = sum.rates;
    [sum.bytes.max(1) as f64, written, read, queries][measure]
}

impl TableNames {
    /// The largest and busiest tables of this leader term. `None` if a pass has failed.
    pub async fn list(
        &self,
        passes: &Passes,
        term: Term,
        reader: RegionReader,
        now: Time,
    ) -> Option<TableList> {
        self.0.lists.get(passes, term, |passes| list(self.clone(), passes, reader, now)).await
    }
}

async fn list(tables: TableNames, passes: Passes, reader: RegionReader, now: Time) -> Option<TableList> {
    let as_of_ms = now_ms();
    let read = passes.clone().run(move |pass| {
        let sums = TableSums::read(reader, now, || pass.should_continue());
        (sums.samples(), sums)
    });
    let (samples, mut sums) = read.await?;
    let mut asked = owners(samples, &tables.0.known.lock());
    for _ in 0..ROUNDS {
        let keys: Vec<Vec<u8>> = asked.into_iter().map(Table::start_key).collect();
        let names = tables.of_keys(keys).await;
        let join = passes.clone().run(move |_| {
            sums.join(&names);
            (sums.leading(), sums)
        });
        (asked, sums) = join.await?;
    }

    let (rows, count) = passes.run(move |_| (sums.rows(&asked), sums.all().count())).await?;
    let keys: Vec<Vec<u8>> = rows.iter().flat_map(Summed::keys_to_name).collect();
    let names = tables.of_keys(keys).await;
    let mut rows: Vec<_> = rows.iter().map(|summed| summed.row(&names)).collect();
    rows.sort_by_key(|row| Reverse(row.totals.bytes));
    Some(TableList { as_of_ms, omitted: (count - rows.len()) as u64, rows })
}

impl TableSums {
    /// Reads all Regions, until `should_continue` returns false.
    pub fn read(reader: RegionReader, now: Time, mut should_continue: impl FnMut() -> bool) -> TableSums {
        let mut sums: Vec<(Table, Sum)> = Vec::new();
        let (mut start, mut table_end) = (Vec::<u8>::new(), Vec::<u8>::new());
        let batches = RegionCursor::new(b"", b"").without_overlaps(b"").batches(&reader);
        for batch in batches.take_while(|_| should_continue()) {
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
        sums.sort_unstable_by_key(|(table, _)| *table);
        sums.dedup_by_key(|(table, _)| *table);
        TableSums { reader, sums, joined: BTreeMap::new() }
    }

    fn all(&self) -> impl Iterator<Item = (Table, &Sum)> {
        let single = self.sums.iter().filter(|(_, sum)| sum.regions > 0).map(|(table, sum)| (*table, sum));
        single.chain(self.joined.iter().map(|(table, (_, sum))| (*table, sum)))
    }

    /// The index of a table in `sums`.
    fn place(&self, table: Table) -> Option<usize> {
        self.sums.binary_search_by_key(&table, |(table, _)| *table).ok()
    }

    /// Tables at even steps of each measure's total. They find a large table whose partitions are all small.
    pub fn samples(&self) -> BTreeSet<Table> {
        let mut samples = BTreeSet::new();
        for measure in 0..MEASURES {
            let step = self.all().map(|(_, sum)| weight(sum, measure)).sum::<f64>() / SAMPLES;
            let mut passed = 0.0;
            for (table, sum) in self.all() {
                passed += weight(sum, measure);
                if passed > step {
                    passed %= step;
                    samples.insert(table);
                }
            }
        }
        samples
    }

    pub fn leading(&self) -> BTreeSet<Table> {
        // The bits of positive numbers sort like the numbers. The weakest table is on top of its heap.
        let mut heaps: [BinaryHeap<(Reverse<u64>, Table)>; MEASURES] = Default::default();
        for (table, sum) in self.all() {
            for (measure, heap) in heaps.iter_mut().enumerate().filter(|(it, _)| weight(sum, *it) > 0.0) {
                let ranked = (Reverse(weight(sum, measure).to_bits()), table);
                if heap.len() < LEADING {
                    heap.push(ranked);
                } else if let Some(mut weakest) = heap.peek_mut().filter(|weakest| ranked < **weakest) {
                    *weakest = ranked;
                }
            }
        }
        heaps.into_iter().flatten().map(|(_, table)| table).collect()
    }

    /// Moves the sums of partitions to their tables.
    pub fn join(&mut self, names: &Names) {
        for info in names.0.values().map(|named| &named.info) {
            // Names are cached, so another definition of the same table can have further partitions.
            if self.joined.get(&info.table).is_some_and(|(old, _)| Arc::ptr_eq(old, info)) {
                continue;
            }
            let mut whole = Sum::default();
            for table in info.ids() {
                whole.add(&self.joined.remove(&table).map(|(_, sum)| sum).unwrap_or_default());
                if let Some(place) = self.place(table) {
                    whole.add(&std::mem::take(&mut self.sums[place].1));
                }
            }
            self.joined.insert(info.table, (Arc::clone(info), whole));
        }
    }

    pub fn rows(&self, tables: &BTreeSet<Table>) -> Vec<Summed> {
        let summed = |table: &Table| match self.joined.get(table) {
            Some((info, sum)) => Some(Summed::new(info, sum, &self.reader)),
            None => Some(Summed::new(
                &TableInfo::unknown(*table),
                &self.sums[self.place(*table)?].1,
                &self.reader,
            )),
        };
        tables.iter().filter_map(summed).collect()
    }
}
