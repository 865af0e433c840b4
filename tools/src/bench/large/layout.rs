//! The size of the large cluster, and its keys. Regions end where tables and keyspaces do, so that no rule
//! asks for a split.

use bytes::Bytes;
use proto::metapb::Region;

use crate::bench::regions::ClusterSize;
use crate::bench::rules::FIRST_TABLE;

const REGIONS_PER_STORE: u64 = 10_000;
/// There is one keyspace, and one table with rules, for this many Regions.
const REGIONS_PER_TENANT: u64 = 100;
/// Every second table has rules, so these tables end before the Regions do.
const REGIONS_PER_TABLE: u64 = 48;

#[derive(Clone, Copy)]
pub struct Layout {
    pub size: ClusterSize,
    /// Number of keyspaces, and of tables with rules.
    pub tenants: u64,
}

impl Layout {
    pub fn new(regions: u64) -> Layout {
        let size = ClusterSize { regions, stores: (regions / REGIONS_PER_STORE).max(3), empty_stores: 0 };
        Layout { size, tenants: regions / REGIONS_PER_TENANT }
    }

    pub fn region(&self, i: u64) -> Region {
        Region { start_key: self.key(i), end_key: self.key(i + 1), ..self.size.region_without_keys(i, 0) }
    }

    /// Returns the start key of Region number `i`. The keyspaces' raw keys come first, then the tables, and
    /// then the keyspaces' transactional keys.
    pub fn key(&self, i: u64) -> Bytes {
        // This includes the start of the default keyspace and the end of the last one.
        let bounds = self.tenants + 2;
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
            let (table, row) = ((i - first_table) / REGIONS_PER_TABLE, (i - first_table) % REGIONS_PER_TABLE);
            let key =
                [b"t".as_slice(), &number(FIRST_TABLE + table), b"_r", &number(row * 1_000_000)].concat();
            encoded(if row == 0 { &key[..9] } else { &key })
        }
    }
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

#[cfg(test)]
mod tests {
    use input::key_text::Table;

    use super::*;

    #[test]
    fn keys_ascend_and_each_table_begins_a_region() {
        let layout = Layout::new(20_000);
        let keys: Vec<Bytes> = (0..layout.size.regions).map(|i| layout.key(i)).collect();
        assert!(keys.is_sorted_by(|left, right| left < right));
        for id in FIRST_TABLE..=FIRST_TABLE + 2 * layout.tenants {
            let start = Table { keyspace: None, id: id.cast_signed() }.start_key();
            assert!(keys.binary_search(&start.into()).is_ok(), "table {id}");
        }
    }
}
