//! The load of a store or Region, what the planner does about it, and whether moving or splitting a Region
//! would help.

use api::{Reason, Why, WhyLoad};
use input::key_text::{Table, is_row};
use input::number_text::{bytes, grouped};
use scheduler::{Load, LoadLevel, LoadVerdict, Planner, RegionRef, RegionView, StoreId, Time, WorkKind};

use super::RegionFacts;
use crate::health::reason::reason;

/// A Region is compared with this many on each side.
const NEIGHBOURS: usize = 8;
/// A Region is hot from this many times the median of its neighbours,
const HOT_RATIO: f32 = 10.0;
/// or from this part of a store's share in percent,
const HOT_PERCENT: u64 = 50;
/// but only from these written bytes, read bytes or queries per second.
const HOT_RATES_MIN: [f32; 3] = [65_536.0, 65_536.0, 100.0];
/// Below this ratio, the neighbours are about as busy.
const BUSY_RATIO: f32 = 2.0;
/// From this ratio, the exact one says nothing more.
const IDLE_RATIO: f32 = 1_000.0;

/// Each array has the written bytes, read bytes and queries per second.
#[derive(Debug, Default)]
pub struct LoadFacts {
    region: [f32; 3],
    neighbours: [f32; 3],
    /// Whether the Region alone has much of its store's share.
    is_heavy: [bool; 3],
    is_worth_moving: bool,
}

fn rates(read: Load, written: Load) -> [f32; 3] {
    [written.bytes, read.bytes, read.queries + written.queries].map(|rate| rate as f32)
}

fn to_api([written, read, queries]: [f32; 3]) -> WhyLoad {
    WhyLoad { written_bytes: written as u64, read_bytes: read as u64, queries: queries as u64 }
}

pub(super) fn of_store(planner: &Planner, store: StoreId) -> Option<WhyLoad> {
    store_loads(planner).find(|(id, _)| *id == store.0).map(|(_, load)| load)
}

/// The mean load of each store that has reported any.
pub fn store_loads(planner: &Planner) -> impl Iterator<Item = (u64, WhyLoad)> + '_ {
    planner.store_loads().map(|(store, read, written)| (store.0, to_api(rates(read, written))))
}

pub(super) const fn work_text(kind: WorkKind) -> &'static str {
    match kind {
        WorkKind::Reads => "reads",
        WorkKind::WriteQueries => "write queries",
        WorkKind::Writes => "writes",
    }
}

/// For example `42 % of its share of the reads`.
pub fn level_text(level: &LoadLevel, whose: &str) -> String {
    format!("{} % of {whose} share of the {}", level.percent, work_text(level.kind))
}

fn levels_text(levels: &[LoadLevel], whose: &str) -> String {
    levels.iter().map(|level| level_text(level, whose)).collect::<Vec<_>>().join(" and ")
}

/// Compares a store's load with its share, and says what the planner does about it. None without load.
pub(super) fn store_line(levels: &[LoadLevel], verdict: &LoadVerdict) -> Option<Reason> {
    let (store, own) = (levels.first()?.store, Reason::default());
    let (action, line) = match verdict {
        LoadVerdict::Even => ("that is even, given the noise of its reports".to_owned(), own),
        LoadVerdict::Idle => ("PD leaves that alone, because the stores are nearly idle".to_owned(), own),
        LoadVerdict::Watching => {
            ("that is not yet clear and lasting enough to pay for a further move".to_owned(), own)
        }
        LoadVerdict::Confirming(store) => {
            (format!("PD waits until store {store} reports the reads that it has just got"), own)
        }
        LoadVerdict::Moving => ("PD is moving leaders or replicas to even that out".to_owned(), own),
        LoadVerdict::NothingHelps => {
            ("no region that PD may move would make two stores more even".to_owned(), own)
        }
        LoadVerdict::Waiting(why) => (format!("the next change for that is waiting: {why}"), reason(why)),
        LoadVerdict::Blocked(why) => (format!("PD cannot even that out: {why}"), reason(why)),
    };
    let mut text = format!("store {store} has {}; {action}", levels_text(levels, "its"));
    if levels.iter().any(|level| level.is_limited) {
        text += "; its share of the reads is lowered, because it did not serve more when it got more";
    }
    Some(Reason { text, ..line })
}

/// Says how much a hot Region weighs on the store of its leader.
pub(super) fn region_line(levels: &[LoadLevel]) -> Option<Reason> {
    let levels = levels_text(levels, &format!("store {}'s", levels.first()?.store));
    let text = format!("the region has {levels}, so it is placed by its load, not by size or leader count");
    Some(Reason { text, ..Reason::default() })
}

impl LoadFacts {
    /// Reads the planner. Runs on the owner's thread.
    pub fn ask(planner: &Planner, now: Time, region: &RegionView, facts: Option<&RegionFacts>) -> LoadFacts {
        let (reader, mut around) = (planner.reader(), Vec::new());
        let visit = |it: &RegionRef<'_>| (it.start_key(), it.end_key(), it.rates(now));
        let (mut start, mut end) = (region.meta.start_key.clone(), region.meta.end_key.clone());
        for _ in 0..NEIGHBOURS {
            if let Some((key, _, rates)) = reader.region_ref_before(&start, visit) {
                start = key;
                around.push(rates);
            }
            if let Some((_, key, rates)) = reader.region_ref(&end, visit).filter(|_| !end.is_empty()) {
                end = key;
                around.push(rates);
            }
        }
        let median = |measure: usize| {
            around.sort_by(|a, b| a[measure].total_cmp(&b[measure]));
            around.get(around.len() / 2).map_or(0.0, |rates| rates[measure])
        };
        let hot = facts.map(|it| &it.explanation).filter(|it| it.is_hot);
        let levels = hot.map_or(&[][..], |it| it.levels.as_slice());
        let has_much = |kind: WorkKind| levels.iter().any(|it| it.kind == kind && it.percent >= HOT_PERCENT);
        let [writes, reads, write_queries] =
            [WorkKind::Writes, WorkKind::Reads, WorkKind::WriteQueries].map(has_much);
        LoadFacts {
            is_heavy: [writes, reads, reads || write_queries],
            region: reader.region_ref_by_id(region.meta.id, |it| it.rates(now)).unwrap_or_default(),
            neighbours: [0, 1, 2].map(median),
            is_worth_moving: facts.is_some_and(|it| it.explanation.is_worth_moving),
        }
    }

    /// Adds the load to an explanation, with advice if the Region is hot. `has_buckets` says whether PD could
    /// split it by load.
    pub fn add_to(&self, why: &mut Why, view: &RegionView, has_buckets: bool) {
        if let Some(region) = &mut why.region {
            region.load = Some(to_api(self.region));
        }
        let is_hot = |&at: &usize| {
            let stands_out = self.region[at] >= HOT_RATIO * self.neighbours[at];
            self.region[at] >= HOT_RATES_MIN[at] && (stands_out || self.is_heavy[at])
        };
        let Some(measure) = (0..3).find(is_hot) else { return };
        let (id, rate) = (view.meta.id, self.region[measure]);
        let mut load = match measure {
            0 => format!("it writes {}/s", bytes(rate as u64)),
            1 => format!("it reads {}/s", bytes(rate as u64)),
            _ => format!("it serves {} queries/s", grouped(rate as u64)),
        };
        load += &match self.neighbours[measure] {
            0.0 => ", while its neighbours are idle".to_owned(),
            usual if rate / usual >= IDLE_RATIO => ", while its neighbours are almost idle".to_owned(),
            usual if rate / usual < BUSY_RATIO => ", and its neighbours are busy too".to_owned(),
            usual => format!(", {} times as much as its neighbours", grouped((rate / usual) as u64)),
        };
        let moving = if self.is_worth_moving {
            "moving it would help, because the load of the stores would then be more even"
        } else {
            "moving it would not help, because its stores are nearly idle or any other would become as busy"
        };
        let (start, end) = (&view.meta.start_key, &view.meta.end_key);
        let is_last_of_table = is_row(start) && Table::of(start) != Table::of(end);
        let splitting = if measure == 0 && is_last_of_table {
            "it holds the end of its table, so splitting would not help if the row IDs rise; see AUTO_RANDOM and SHARD_ROW_ID_BITS"
        } else if has_buckets {
            "splitting would help unless one key has all the load, and PD can split it between its buckets"
        } else {
            let split = format!("pd-ctl operator add split-region {id} --policy=approximate");
            why.steps.insert(0, api::Step::command(split, "spread its load"));
            why.next = api::Step::actions(&why.steps);
            "splitting would help unless one key has all the load, but PD does not split it, because its store reports no buckets"
        };
        if let Some(placed) = why.summary.strip_suffix(", nothing to do") {
            why.summary = format!("{placed}, but it is hot");
        }
        // Nobody expects a hot Region to merge.
        why.lines.retain(|line| !line.text.starts_with(super::DOES_NOT_MERGE));
        why.lines.extend(
            [load, moving.to_owned(), splitting.to_owned()].map(|text| Reason { text, ..Reason::default() }),
        );
    }
}
