//! Condenses the load of all Regions at one moment into a few bands of keys. The hottest Regions each get their own band, so
//! that one of them can be found among millions.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use bytes::Bytes;

use crate::index::{RegionReader, RegionRef};
use crate::model::{RegionId, StoreId, Time};

/// Number of bands that the other Regions share.
const SHARED_BANDS: usize = 96;
/// Number of Regions that get their own band, for each measure.
const HOTTEST: usize = 12;
/// An active Region reports once a minute. One that has been silent for this long, in ms, is idle.
const IDLE_MS: u64 = 130_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeatMeasure {
    WrittenBytes,
    ReadBytes,
    Queries,
}

/// Adjacent Regions. The band ends where the next one starts.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HeatBand {
    pub start: Bytes,
    /// The mean load of one Region per second, by [`HeatMeasure`].
    pub rates: [f32; 3],
    /// The Region and the store of its leader, if the band is one of the hottest Regions.
    pub region: Option<(RegionId, StoreId)>,
}

impl RegionRef<'_> {
    /// The load per second by [`HeatMeasure`], from the last heartbeat.
    #[must_use]
    pub fn rates(&self, now: Time) -> [f32; 3] {
        if now.ms_since(self.last_heartbeat()) >= IDLE_MS {
            return [0.0; 3];
        }
        let (flow, queries, seconds) = (self.flow(), self.queries(), self.interval_s().max(1) as f32);
        [flow.bytes_written, flow.bytes_read, queries.read.saturating_add(queries.written)]
            .map(|sum| sum as f32 / seconds)
    }
}

/// The bands of the whole key space in key order. Empty if no Region has any load.
#[must_use]
pub fn heat_bands(reader: &RegionReader, now: Time) -> Vec<HeatBand> {
    let hottest = hottest(reader, now);
    if hottest.is_empty() {
        return Vec::new();
    }
    let width = reader.len().div_ceil(SHARED_BANDS);
    let mut bands: Vec<HeatBand> = Vec::new();
    // Number of Regions in the last band, and in all bands.
    let (mut in_band, mut seen) = (0_u32, 0);
    each_region(reader, |region| {
        let (own, rates) = (hottest.contains(&region.id()), region.rates(now));
        if own || seen % width.max(1) == 0 || bands.last().is_none_or(|last| last.region.is_some()) {
            let start = region.start_key();
            // A Region that has merged meanwhile is read twice.
            if bands.last().is_some_and(|last| last.start >= start) {
                return;
            }
            bands.push(HeatBand {
                start,
                rates: [0.0; 3],
                region: own.then(|| (region.id(), region.leader().store)),
            });
            in_band = 0;
        }
        (in_band, seen) = (in_band + 1, seen + 1);
        for (mean, rate) in bands.last_mut().into_iter().flat_map(|band| &mut band.rates).zip(rates) {
            *mean += (rate - *mean) / in_band as f32;
        }
    });
    bands
}

fn hottest(reader: &RegionReader, now: Time) -> BTreeSet<RegionId> {
    // The bits of positive numbers sort like the numbers.
    let mut heaps: [BinaryHeap<Reverse<(u32, RegionId)>>; 3] = Default::default();
    each_region(reader, |region| {
        for (heap, rate) in heaps.iter_mut().zip(region.rates(now).map(f32::to_bits)) {
            let least = heap.peek().filter(|_| heap.len() == HOTTEST).map_or(0, |coldest| coldest.0.0);
            if rate > least {
                if heap.len() == HOTTEST {
                    heap.pop();
                }
                heap.push(Reverse((rate, region.id())));
            }
        }
    });
    heaps.into_iter().flatten().map(|Reverse((_, region))| region).collect()
}

fn each_region(reader: &RegionReader, mut look: impl FnMut(&RegionRef<'_>)) {
    let mut next = Some(Bytes::new());
    while let Some(key) = next {
        next = reader.region_refs_of_page(&key, b"", &mut look);
    }
}
