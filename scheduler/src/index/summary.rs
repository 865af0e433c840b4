//! What the Regions of a key range have in common, and the test that rules out a range by it.

use std::sync::Arc;

use super::columns::{Counters, flag};
use super::cursor::RegionCursor;
use super::page::Page;
use super::placement::StoreSlot;
use super::reader::RegionReader;
use crate::model::StoreId;
use crate::rules::{ResolvedList, ResolvedRules};

/// Words in a set of stores. Stores whose numbers differ by a multiple of 1,024 share a bit.
const STORE_WORDS: usize = 16;
/// Leading bits of a size or key count that a summary keeps.
const COARSE_BITS: u32 = 4;

/// Bits for the things that occur in a range.
mod occurs {
    pub const HOLE: u8 = 1;
    pub const UNHEALTHY_PEER: u8 = 2;
    pub const LEARNER: u8 = 4;
    pub const TOO_FEW_PEERS: u8 = 8;
    pub const TOO_MANY_PEERS: u8 = 16;
}

/// Rounds down by less than an eighth. Summaries keep counters in this form, so that most heartbeats do not
/// outdate them.
fn coarse(value: u64) -> u64 {
    let dropped = (u64::BITS - value.leading_zeros()).saturating_sub(COARSE_BITS);
    value >> dropped << dropped
}

/// The size in MiB and the number of keys, as a summary keeps them.
pub(super) fn coarse_counters(counters: &Counters) -> (u64, u64) {
    (coarse(u64::from(counters.size_kib()).div_ceil(1 << 10).max(1)), coarse(counters.keys()))
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct StoreBits([u64; STORE_WORDS]);

impl StoreBits {
    fn insert(&mut self, store: StoreSlot) {
        self.0[usize::from(store.0 / 64) % STORE_WORDS] |= 1 << (store.0 % 64);
    }

    fn may_contain(&self, store: StoreSlot) -> bool {
        self.0[usize::from(store.0 / 64) % STORE_WORDS] & 1 << (store.0 % 64) != 0
    }
}

/// Describes the Regions and holes that start in a key range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Summary {
    pub regions: u64,
    occurs: u8,
    smallest_mib: u64,
    largest_mib: u64,
    most_keys: u64,
    stores: StoreBits,
}

impl Default for Summary {
    fn default() -> Summary {
        let stores = StoreBits::default();
        Summary { regions: 0, occurs: 0, smallest_mib: u64::MAX, largest_mib: 0, most_keys: 0, stores }
    }
}

impl Summary {
    /// Reads the range from the index. An empty `end` means the end of the key space.
    pub fn of(reader: &RegionReader, rules: &ResolvedRules, start: &[u8], end: &[u8]) -> Summary {
        let mut summary = Summary::default();
        for batch in RegionCursor::new(start, end).without_overlaps(start).batches(reader) {
            let (page, table) = (&*batch.page, reader.counter_table());
            for (at, list) in batch.entries.clone().zip(batch.rule_lists(rules)) {
                match table.get(page.entries()[at].slot) {
                    Some(counters) => summary.add_region(page, at, counters, rules.list(list)),
                    None => summary.occurs |= occurs::HOLE,
                }
            }
        }
        summary
    }

    fn add_region(&mut self, page: &Page, at: usize, counters: &Counters, list: &ResolvedList) {
        let (stores, learners) = (page.stores(at), page.learners(at));
        // Under the configured rule, a learner does not count if a label reserves its store.
        let counted_at_least = stores.len() - if list.is_configured { learners } else { 0 };
        let bit = |is_so: bool, bit: u8| if is_so { bit } else { 0 };
        self.occurs |= bit(counters.has(flag::UNHEALTHY_PEERS), occurs::UNHEALTHY_PEER)
            | bit(learners > 0, occurs::LEARNER)
            | bit(counted_at_least < list.replicas, occurs::TOO_FEW_PEERS)
            | bit(stores.len() > list.replicas, occurs::TOO_MANY_PEERS);
        let (mib, keys) = coarse_counters(counters);
        self.regions += 1;
        self.smallest_mib = self.smallest_mib.min(mib);
        self.largest_mib = self.largest_mib.max(mib);
        self.most_keys = self.most_keys.max(keys);
        stores.iter().for_each(|store| self.stores.insert(*store));
    }

    pub fn add(&mut self, other: &Summary) {
        self.regions += other.regions;
        self.occurs |= other.occurs;
        self.smallest_mib = self.smallest_mib.min(other.smallest_mib);
        self.largest_mib = self.largest_mib.max(other.largest_mib);
        self.most_keys = self.most_keys.max(other.most_keys);
        self.stores.0.iter_mut().zip(other.stores.0).for_each(|(word, other)| *word |= other);
    }
}

/// The rules from which the number of replicas of each Region follows.
#[derive(Clone, Debug)]
pub struct ReplicaRules(pub(crate) Arc<ResolvedRules>);

/// What a search looks for. A filter passes every key range that contains it, and some that do not, so the
/// caller still checks each Region.
#[derive(Clone, Debug)]
pub struct RangeFilter(Wanted);

#[derive(Clone, Debug)]
enum Wanted {
    Occurs(u8),
    AgainstRules(u8, ReplicaRules),
    OnStores(Vec<StoreSlot>),
    AtMost { mib: u64 },
    AtLeast { mib: u64, keys: u64 },
}

impl RangeFilter {
    /// Keys without a Region.
    pub const HOLES: RangeFilter = RangeFilter(Wanted::Occurs(occurs::HOLE));
    /// Regions with a peer that is reported as down or pending.
    pub const UNHEALTHY_PEERS: RangeFilter = RangeFilter(Wanted::Occurs(occurs::UNHEALTHY_PEER));
    /// Regions with a learner.
    pub const LEARNERS: RangeFilter = RangeFilter(Wanted::Occurs(occurs::LEARNER));

    /// Regions with fewer peers than their rules require.
    #[must_use]
    pub fn too_few_peers(rules: ReplicaRules) -> RangeFilter {
        RangeFilter(Wanted::AgainstRules(occurs::TOO_FEW_PEERS, rules))
    }

    /// Regions with more peers than their rules require.
    #[must_use]
    pub fn too_many_peers(rules: ReplicaRules) -> RangeFilter {
        RangeFilter(Wanted::AgainstRules(occurs::TOO_MANY_PEERS, rules))
    }

    /// Regions with a peer on one of these stores.
    #[must_use]
    pub fn on_stores(reader: &RegionReader, stores: impl IntoIterator<Item = StoreId>) -> RangeFilter {
        let store_ids = reader.store_ids();
        let slot_of = |store| store_ids.iter().zip(0..).find_map(|(id, slot)| (*id == store).then_some(slot));
        RangeFilter(Wanted::OnStores(stores.into_iter().filter_map(slot_of).map(StoreSlot).collect()))
    }

    /// Regions of at most this size.
    #[must_use]
    pub fn at_most(mib: u64) -> RangeFilter {
        RangeFilter(Wanted::AtMost { mib })
    }

    /// Regions that reach this size or this number of keys.
    #[must_use]
    pub fn at_least(mib: u64, keys: u64) -> RangeFilter {
        RangeFilter(Wanted::AtLeast { mib: coarse(mib), keys: coarse(keys) })
    }

    pub(super) fn passes(&self, summary: &Summary) -> bool {
        match &self.0 {
            Wanted::Occurs(bit) | Wanted::AgainstRules(bit, _) => summary.occurs & bit != 0,
            Wanted::OnStores(stores) => stores.iter().any(|store| summary.stores.may_contain(*store)),
            Wanted::AtMost { mib } => summary.smallest_mib <= *mib,
            Wanted::AtLeast { mib, keys } => summary.largest_mib >= *mib || summary.most_keys >= *keys,
        }
    }

    pub(super) fn rules(&self) -> Option<&Arc<ResolvedRules>> {
        if let Wanted::AgainstRules(_, rules) = &self.0 { Some(&rules.0) } else { None }
    }

    /// The store on which every wanted Region has a peer.
    pub(super) fn only_store(&self) -> Option<StoreSlot> {
        let Wanted::OnStores(stores) = &self.0 else { return None };
        stores.first().copied().filter(|_| stores.len() == 1)
    }
}
