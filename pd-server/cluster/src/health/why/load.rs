//! The load of a Region, and whether moving or splitting it would help.

use api::{Reason, Why, WhyLoad};
use input::key_text::{Table, is_row};
use input::number_text::{bytes, grouped};
use scheduler::{Load, Planner, RegionRef, RegionView, StoreId, Time};

/// A Region is compared with this many on each side.
const NEIGHBOURS: usize = 8;
/// A Region is hot from this many times the median of its neighbours,
const HOT_RATIO: f32 = 10.0;
/// but only from these written bytes, read bytes or queries per second.
const HOT_RATES_MIN: [f32; 3] = [65_536.0, 65_536.0, 100.0];
/// A move must lower the load of the busiest store by this part.
const GAIN_MIN: f32 = 0.05;

/// Each array has the written bytes, read bytes and queries per second.
#[derive(Debug, Default)]
pub struct LoadFacts {
    region: [f32; 3],
    neighbours: [f32; 3],
    /// The store of the Region's leader.
    store: [f32; 3],
    /// The lowest load of any other store.
    least: [f32; 3],
}

fn rates(read: Load, written: Load) -> [f32; 3] {
    [written.bytes, read.bytes, read.queries + written.queries].map(|rate| rate as f32)
}

fn to_api([written, read, queries]: [f32; 3]) -> WhyLoad {
    WhyLoad { written_bytes: written as u64, read_bytes: read as u64, queries: queries as u64 }
}

pub(super) fn of_store(planner: &Planner, store: StoreId) -> Option<WhyLoad> {
    planner.store_loads().find(|(id, ..)| *id == store).map(|(_, read, written)| to_api(rates(read, written)))
}

impl LoadFacts {
    /// Reads the planner. Runs on the owner's thread.
    pub fn ask(planner: &Planner, now: Time, region: &RegionView) -> LoadFacts {
        let (reader, mut around) = (planner.reader(), Vec::new());
        let look = |it: &RegionRef<'_>| (it.start_key(), it.end_key(), it.rates(now));
        let (mut start, mut end) = (region.meta.start_key.clone(), region.meta.end_key.clone());
        for _ in 0..NEIGHBOURS {
            if let Some((key, _, rates)) = reader.region_ref_before(&start, look) {
                start = key;
                around.push(rates);
            }
            if let Some((_, key, rates)) = reader.region_ref(&end, look).filter(|_| !end.is_empty()) {
                end = key;
                around.push(rates);
            }
        }
        let median = |measure: usize| {
            around.sort_by(|a, b| a[measure].total_cmp(&b[measure]));
            around.get(around.len() / 2).map_or(0.0, |rates| rates[measure])
        };
        let mut facts = LoadFacts {
            region: reader.region_ref_by_id(region.meta.id, |it| it.rates(now)).unwrap_or_default(),
            neighbours: [0, 1, 2].map(median),
            store: [0.0; 3],
            least: [f32::INFINITY; 3],
        };
        for (store, read, written) in planner.store_loads() {
            let load = rates(read, written);
            if store == region.leader.store {
                facts.store = load;
            } else {
                facts.least = [0, 1, 2].map(|measure| facts.least[measure].min(load[measure]));
            }
        }
        facts
    }

    /// Adds the load to an explanation, with advice if the Region is hot. `has_buckets` says whether PD could split it by load.
    pub fn add_to(&self, why: &mut Why, view: &RegionView, has_buckets: bool) {
        if let Some(region) = &mut why.region {
            region.load = Some(to_api(self.region));
        }
        let is_hot =
            |at: &usize| self.region[*at] >= HOT_RATES_MIN[*at].max(HOT_RATIO * self.neighbours[*at]);
        let Some(measure) = (0..3).find(is_hot) else { return };
        let (id, rate, store) = (view.meta.id, self.region[measure], view.leader.store);
        let mut load = match measure {
            0 => format!("it writes {}/s", bytes(rate as u64)),
            1 => format!("it reads {}/s", bytes(rate as u64)),
            _ => format!("it serves {} queries/s", grouped(rate as u64)),
        };
        load += &match self.neighbours[measure] {
            0.0 => ", while its neighbours are idle".to_owned(),
            usual => format!(", {} times as much as its neighbours", grouped((rate / usual) as u64)),
        };
        let moving = if self.least[measure] + rate < self.store[measure] * (1.0 - GAIN_MIN) {
            format!(
                "moving it would help, because store {store} has more load than another store would have with it"
            )
        } else {
            format!(
                "moving it would not help, because any other store would then be as busy as store {store}"
            )
        };
        let (start, end) = (&view.meta.start_key, &view.meta.end_key);
        let is_last_of_table = is_row(start) && Table::of(start) != Table::of(end);
        let splitting = if measure == 0 && is_last_of_table {
            "it holds the end of its table, so splitting would not help if the row IDs rise; see AUTO_RANDOM and SHARD_ROW_ID_BITS"
        } else if has_buckets {
            "splitting would help unless one key has all the load, and PD can split it between its buckets"
        } else {
            why.next.insert(0, format!("pd-ctl operator add split-region {id} --policy=approximate"));
            "splitting would help unless one key has all the load, but PD does not split it, because its store reports no buckets"
        };
        if let Some(placed) = why.summary.strip_suffix(", nothing to do") {
            why.summary = format!("{placed}, but it is hot");
        }
        why.lines
            .extend([load, moving, splitting.to_owned()].map(|text| Reason { text, ..Reason::default() }));
    }
}
