//! The size of the large cluster, and its keys. Regions end where tables and keyspaces do, so that no rule
//! asks for a split.

use std::fmt;

use anyhow::{Result, ensure};
use bytes::Bytes;
use proto::metapb::Region;

use crate::bench::regions::ClusterSize;
use crate::bench::rules::FIRST_TABLE;

const TABLES: u64 = 1_000_000;
const REGIONS_PER_STORE: u64 = 10_000;
/// The number of stores is a multiple of this, so that each Region has one replica in each zone.
pub const ZONES: u64 = 3;
/// TiKV's default interval between the heartbeats of a Region.
const REGION_HEARTBEAT_S: f64 = 60.0;

/// The options of the large cluster besides `--regions`.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
#[command(next_help_heading = "The large cluster", about = None, long_about = None)]
pub struct Dimensions {
    /// Number of tables. The default is 1 million, or a hundredth of --regions.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..1 << 32))]
    tables: Option<u64>,
    /// How many of the tables have a placement policy and an attribute. The default is all.
    #[arg(long, value_name = "N")]
    with_rules: Option<u64>,
    /// Number of keyspaces, each with its resource group `default`. The default is a tenth of the tables.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(..0xff_ffff))]
    keyspaces: Option<u32>,
    /// How many of the keyspaces keep requesting tokens. The default is a twentieth.
    #[arg(long, value_name = "N")]
    busy: Option<u32>,
}

#[derive(Clone, Copy, Debug)]
pub struct Layout {
    pub size: ClusterSize,
    pub tables: u64,
    /// The first this many tables have rules.
    pub with_rules: u64,
    /// Their IDs start at 1.
    pub keyspaces: u32,
    pub busy: u32,
}

impl Layout {
    /// Without a number of Regions, each table has one, and each keyspace one for each kind of keys.
    pub fn new(regions: Option<u64>, wanted: Dimensions) -> Result<Layout> {
        let tables = wanted.tables.unwrap_or(regions.map_or(TABLES, |regions| regions.div_ceil(100)));
        let with_rules = wanted.with_rules.unwrap_or(tables);
        let keyspaces = wanted.keyspaces.unwrap_or(u32::try_from(tables / 10)?);
        let busy = wanted.busy.unwrap_or(keyspaces / 20);
        ensure!(with_rules <= tables, "--with-rules {with_rules} exceeds the {tables} tables");
        ensure!(busy <= keyspaces, "--busy {busy} exceeds the {keyspaces} keyspaces");
        // One Region precedes all these keys, and one begins at the end of the last table.
        let least = tables + 2 * bounds(keyspaces) + 2;
        let regions = regions.unwrap_or(least);
        ensure!(regions >= least, "{tables} tables and {keyspaces} keyspaces need --regions {least} or more");
        let stores = (regions / REGIONS_PER_STORE).max(1).next_multiple_of(ZONES);
        Ok(Layout {
            size: ClusterSize { regions, stores, empty_stores: 0 },
            tables,
            with_rules,
            keyspaces,
            busy,
        })
    }

    /// TiKV's rate of Region heartbeats, for all stores together.
    pub fn heartbeats_per_s(&self) -> f64 {
        self.size.regions as f64 / REGION_HEARTBEAT_S
    }

    pub fn region(&self, i: u64) -> Region {
        Region { start_key: self.key(i), end_key: self.key(i + 1), ..self.size.region_without_keys(i, 0) }
    }

    /// Returns the start key of Region number `i`. The keyspaces' raw keys come first, then the tables, and
    /// then the keyspaces' transactional keys.
    fn key(&self, i: u64) -> Bytes {
        let bounds = bounds(self.keyspaces);
        let (first_table, first_txn) = (1 + bounds, self.size.regions - bounds);
        let keyspace = |mode: u8, id: u64| encoded(&[&[mode], &id.to_be_bytes()[5..]].concat());
        let number = |value: u64| (value | 1 << 63).to_be_bytes();
        if i == 0 || i == self.size.regions {
            Bytes::new()
        } else if i < first_table {
            keyspace(b'r', i - 1)
        } else if i >= first_txn {
            keyspace(b'x', i - first_txn)
        } else {
            // The tables share these Regions evenly.
            let (at, regions) = (i - first_table, first_txn - first_table - 1);
            let table = at * self.tables / regions;
            let row = at - (table * regions).div_ceil(self.tables);
            let key =
                [b"t".as_slice(), &number(FIRST_TABLE + table), b"_r", &number(row * 1_000_000)].concat();
            encoded(if row == 0 { &key[..9] } else { &key })
        }
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Layout { size: ClusterSize { regions, stores, .. }, tables, with_rules, keyspaces, busy } = self;
        write!(f, "{regions} Regions on {stores} stores, {tables} tables ({with_rules} with rules), ")?;
        write!(f, "{keyspaces} keyspaces ({busy} busy)")
    }
}

/// This includes the start of the default keyspace and the end of the last one.
fn bounds(keyspaces: u32) -> u64 {
    u64::from(keyspaces) + 2
}

/// TiKV's memcomparable format: groups of 8 bytes, each followed by 0xff minus its padding.
fn encoded(key: &[u8]) -> Bytes {
    let mut encoded = Vec::with_capacity((key.len() / 8 + 1) * 9);
    for start in (0..=key.len()).step_by(8) {
        let group = &key[start..key.len().min(start + 8)];
        encoded.extend(group);
        encoded.extend(&[0; 8][group.len()..]);
        encoded.push(0xf7 + group.len() as u8);
    }
    encoded.into()
}

/// Visits the numbers below `count` again and again, each once per round, and far from the previous one.
pub fn scattered(count: u64) -> impl Iterator<Item = u64> {
    let is_coprime = |&step: &u64| {
        let (mut left, mut right) = (step, count);
        while right != 0 {
            (left, right) = (right, left % right);
        }
        left == 1
    };
    // Steps of the golden ratio spread most evenly.
    let step = (count * 618 / 1_000..count).find(is_coprime).unwrap_or(1);
    std::iter::successors(Some(0), move |at| Some((at + step) % count))
}

#[cfg(test)]
mod tests {
    use input::key_text::Table;

    use super::*;

    #[test]
    fn keys_ascend_and_each_table_begins_and_ends_a_region() {
        for (regions, tables) in
            [(None, Some(1)), (None, Some(333)), (Some(2_000), None), (Some(999), Some(700))]
        {
            let layout = Layout::new(regions, Dimensions { tables, ..Dimensions::default() }).unwrap();
            let keys: Vec<Bytes> = (0..layout.size.regions).map(|i| layout.key(i)).collect();
            assert!(keys.is_sorted_by(|left, right| left < right), "{layout}");
            for id in FIRST_TABLE..=FIRST_TABLE + layout.tables {
                let start = Table { keyspace: None, id: id.cast_signed() }.start_key();
                assert!(keys.binary_search(&start.into()).is_ok(), "table {id} of {layout}");
            }
        }
    }

    #[test]
    fn dimensions_that_contradict_each_other_are_rejected() {
        let small = Dimensions { tables: Some(100), ..Dimensions::default() };
        assert!(Layout::new(Some(126), small).is_ok() && Layout::new(Some(125), small).is_err());
        assert!(Layout::new(None, Dimensions { busy: Some(11), ..small }).is_err());
        assert!(Layout::new(None, Dimensions { with_rules: Some(101), ..small }).is_err());
    }

    #[test]
    fn a_scattered_round_visits_each_number_once_and_no_neighbours_in_a_row() {
        for count in 1..300 {
            let mut round: Vec<u64> = scattered(count).take(count as usize).collect();
            assert!(count < 20 || round.windows(2).all(|pair| pair[0].abs_diff(pair[1]) > 1), "{count}");
            round.sort_unstable();
            assert!(round.into_iter().eq(0..count), "{count}");
        }
    }
}
