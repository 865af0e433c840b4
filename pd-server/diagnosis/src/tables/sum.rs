//! What the list of tables and the explanation of one have in common, so that both show the same figures.

use api::{TableRow, TableTotals, WhyLoad};
use bytes::Bytes;
use input::key_text::{Style, Table};
use scheduler::{RegionReader, RegionRef, Time};

use super::{Names, TableInfo, next_tables};

/// The size and load of some Regions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sum {
    pub regions: u64,
    pub bytes: u64,
    keys: u64,
    /// Written bytes, read bytes and queries per second.
    pub rates: [f64; 3],
}

impl Sum {
    pub fn of(region: &RegionRef<'_>, now: Time) -> Sum {
        let (_, kib, keys) = region.term_size_keys();
        Sum { regions: 1, bytes: kib << 10, keys, rates: region.rates(now).map(f64::from) }
    }

    pub fn add(&mut self, other: &Sum) {
        self.regions += other.regions;
        // Stores report these numbers, so they can have any value.
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.keys = self.keys.saturating_add(other.keys);
        self.rates.iter_mut().zip(other.rates).for_each(|(sum, rate)| *sum += rate);
    }

    pub fn load(&self) -> WhyLoad {
        let [written_bytes, read_bytes, queries] = self.rates.map(|rate| rate as u64);
        WhyLoad { written_bytes, read_bytes, queries }
    }

    pub fn totals(&self) -> TableTotals {
        TableTotals { regions: self.regions, bytes: self.bytes, keys: self.keys, load: self.load() }
    }
}

/// A table with the sum over the Regions that start in it.
pub(super) struct Summed {
    row: TableRow,
    /// The keys of its last Region, if that reaches beyond it.
    beyond: Option<(Bytes, Bytes)>,
}

impl Summed {
    pub fn new(info: &TableInfo, sum: &Sum, reader: &RegionReader) -> Summed {
        let [_, last] = info.ends();
        let after = reader.region_ref(&last.end_key(), |region| (region.start_key(), region.end_key()));
        let row = TableRow {
            name: Style { name: &|_| info.name.clone(), ..Style::default() }.table(info.table),
            id: info.table.id,
            keyspace: info.table.keyspace,
            partitions: info.partitions.len() as u64,
            shared: false,
            totals: sum.totals(),
        };
        Summed { row, beyond: after.filter(|(start, _)| Table::of(start) == Some(last)) }
    }

    /// The keys whose names [`Self::row`] needs.
    pub fn keys_to_name(&self) -> Vec<Vec<u8>> {
        self.beyond.as_ref().map(|(start, end)| next_tables(start, end)).unwrap_or_default()
    }

    pub fn row(&self, names: &Names) -> TableRow {
        let shared = self.beyond.as_ref().is_some_and(|(start, end)| names.has_later_tables(start, end));
        TableRow { shared, ..self.row.clone() }
    }
}
