//! Condenses the load of all Regions at one moment into a few bands of keys. The hottest Regions each get
//! their own band, so that one of them can be found among millions.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use bytes::Bytes;

use crate::index::{Counters, RegionCursor, RegionReader, RegionRef};
use crate::model::{Queries, RegionId, StoreId, Time};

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
        self.counters(|counters| rates(counters, self.queries(), now))
    }
}

fn rates(counters: &Counters, queries: Queries, now: Time) -> [f32; 3] {
    if now.ms_since(counters.last_heartbeat()) >= IDLE_MS {
        return [0.0; 3];
    }
    let (flow, seconds) = (counters.flow(), counters.interval_s().max(1) as f32);
    [flow.bytes_written, flow.bytes_read, queries.read.saturating_add(queries.written)]
        .map(|sum| sum as f32 / seconds)
}

/// The load of several Regions together.
#[derive(Clone, Copy, Default)]
struct Load {
    regions: usize,
    rates: [f64; 3],
}

impl Load {
    fn of_region(rates: [f32; 3]) -> Load {
        Load { regions: 1, rates: rates.map(f64::from) }
    }

    fn add(&mut self, other: Load) {
        self.regions += other.regions;
        self.rates.iter_mut().zip(other.rates).for_each(|(sum, rate)| *sum += rate);
    }

    fn mean(self) -> [f32; 3] {
        self.rates.map(|sum| (sum / self.regions as f64) as f32)
    }
}

/// The bands of the whole key space in key order. Empty if no Region has any load.
#[must_use]
pub fn heat_bands(reader: &RegionReader, now: Time) -> Vec<HeatBand> {
    let (hottest, of_pages) = measure(reader, now);
    if hottest.is_empty() {
        return Vec::new();
    }
    let width = reader.len().div_ceil(SHARED_BANDS).max(1);
    let (mut bands, mut seen) = (Vec::<(HeatBand, Load)>::new(), 0_usize);
    for batch in RegionCursor::new(b"", b"").without_overlaps(b"").batches(reader) {
        // Most pages lie inside one band. Their sums apply unless they have gained or lost Regions meanwhile.
        if let Some(of_page) = of_pages.get(batch.page_no().0 as usize)
            && of_page.regions == batch.regions().count()
            && let Some((HeatBand { region: None, .. }, load)) = bands.last_mut()
            && seen + of_page.regions <= seen.next_multiple_of(width)
            && !batch.regions().any(|region| hottest.contains(&region.id()))
        {
            load.add(*of_page);
            seen += of_page.regions;
            continue;
        }
        for region in batch.regions() {
            let (own, load) = (hottest.contains(&region.id()), Load::of_region(region.rates(now)));
            match bands.last_mut() {
                Some((HeatBand { region: None, .. }, sum)) if !own && seen % width != 0 => sum.add(load),
                _ => {
                    let named = own.then(|| (region.id(), region.leader().store));
                    bands
                        .push((HeatBand { start: region.start_key(), rates: [0.0; 3], region: named }, load));
                }
            }
            seen += 1;
        }
    }
    bands.into_iter().map(|(band, load)| HeatBand { rates: load.mean(), ..band }).collect()
}

/// The hottest Regions, and the load of each page by its number.
fn measure(reader: &RegionReader, now: Time) -> (BTreeSet<RegionId>, Vec<Load>) {
    // The bits of positive numbers sort like the numbers.
    let mut heaps: [BinaryHeap<Reverse<(u32, RegionId)>>; 3] = Default::default();
    let mut of_pages = Vec::new();
    for (counters, queries) in reader.counter_table().all() {
        let (page, rates) = (counters.page().0 as usize, rates(counters, queries, now));
        if page >= of_pages.len() {
            of_pages.resize(page + 1, Load::default());
        }
        of_pages[page].add(Load::of_region(rates));
        for (heap, rate) in heaps.iter_mut().zip(rates.map(f32::to_bits)) {
            let least = heap.peek().filter(|_| heap.len() == HOTTEST).map_or(0, |coldest| coldest.0.0);
            if rate > least {
                if heap.len() == HOTTEST {
                    heap.pop();
                }
                heap.push(Reverse((rate, counters.id())));
            }
        }
    }
    (heaps.into_iter().flatten().map(|Reverse((_, region))| region).collect(), of_pages)
}
