//! Combines columns, each with its own bands, into one grid.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use api::{HeatLane, HeatMap, HotRegion};
use bytes::Bytes;
use pd_kv::keys::Keys;
use pd_kv::state::{KeyRange, Kv, KvError};
use scheduler::{HeatBand, HeatMeasure, RegionId, StoreId};

use super::{MINUTE_MS, column, key};
use crate::tables::{TableNames, next_tables};

pub const MEASURES: [(&str, HeatMeasure); 3] = [
    ("write", HeatMeasure::WrittenBytes),
    ("read", HeatMeasure::ReadBytes),
    ("queries", HeatMeasure::Queries),
];
/// Most rows, apart from those of the hottest Regions.
const ROWS: usize = 100;
const COLUMNS_MAX: u64 = 288;
const HOTTEST: usize = 10;
/// Most keys from which the borders of the rows are chosen. The newest columns supply them.
const CANDIDATES_MAX: usize = 2_000;

#[derive(Clone, Debug)]
pub struct HeatQuery {
    pub measure: HeatMeasure,
    pub since_ms: u64,
    pub until_ms: u64,
    pub start: Bytes,
    /// Empty at the end of the key space.
    pub end: Bytes,
}

/// A Region at its highest load.
struct Peak {
    region: (RegionId, StoreId),
    keys: [Bytes; 2],
    rate: f32,
    at_ms: u64,
}

struct Grid {
    /// The first key of each row.
    starts: Vec<Bytes>,
    cells: Vec<f32>,
    hottest: Vec<Peak>,
}

/// Reads the columns that this member has.
pub async fn map(kv: &Kv, keys: &Keys, tables: &TableNames, query: HeatQuery) -> Result<HeatMap, KvError> {
    let range = KeyRange::between(key(keys, query.since_ms), key(keys, query.until_ms + MINUTE_MS));
    let asked = query.clone();
    let read = move |kv: &Kv| {
        let mut values = Vec::new();
        kv.visit(&range, kv.revision(), |found| {
            values.push(found.value);
            ControlFlow::Continue(())
        })?;
        Ok(asked.grid(&values))
    };
    let Grid { starts, cells, hottest } = kv.off_thread(read).await?;

    let mut named: Vec<Bytes> = Vec::new();
    for Peak { keys: [start, end], .. } in &hottest {
        named.extend([start.clone(), end.clone()]);
        named.extend(next_tables(start, end).into_iter().map(Bytes::from));
    }
    named.extend_from_slice(&starts);
    let names = tables.of_keys(named).await;

    let ends = starts.iter().skip(1).chain([&query.end]);
    let hot = |Peak { region: (region, store), keys: [start, end], rate, at_ms }| HotRegion {
        region: region.0,
        store: store.0,
        start_hex: hex::encode_upper(&start),
        keys_text: names.text(|style| style.range(&start, &end)),
        table: names.of_region(&start, &end),
        rate: f64::from(rate),
        at_ms,
    };
    let (start_ms, step_ms, columns) = query.time_axis();
    let unit = if query.measure == HeatMeasure::Queries { "queries/s" } else { "bytes/s" };
    Ok(HeatMap {
        as_of_ms: query.until_ms,
        measure: MEASURES[query.measure as usize].0.to_owned(),
        start_ms,
        step_ms,
        columns,
        keys: starts.iter().chain([&query.end]).map(hex::encode_upper).collect(),
        key_texts: names.text(|style| {
            starts.iter().map(|key| style.key(key)).chain([style.end_key(&query.end)]).collect()
        }),
        tables: starts.iter().map(|key| names.table(key)).collect(),
        indexes: starts.iter().zip(ends).map(|(start, end)| names.index(start, end)).collect(),
        cells: HeatLane::of(unit, cells.into_iter().map(f64::from)),
        hottest: hottest.into_iter().map(hot).collect(),
    })
}

impl HeatQuery {
    /// The start of the first column, the duration of each, and their number.
    fn time_axis(&self) -> (u64, u64, usize) {
        let step_ms =
            self.until_ms.saturating_sub(self.since_ms).div_ceil(COLUMNS_MAX * MINUTE_MS).max(1) * MINUTE_MS;
        let start_ms = self.since_ms / step_ms * step_ms;
        (start_ms, step_ms, (self.until_ms.saturating_sub(start_ms) / step_ms + 1) as usize)
    }

    fn is_before_end(&self, key: &Bytes) -> bool {
        self.end.is_empty() || *key < self.end
    }

    /// Decodes one column at a time, and returns its time with the load and the end of each band in the
    /// requested range.
    fn bands<'a>(&'a self, value: &[u8]) -> impl Iterator<Item = (u64, f32, HeatBand, Bytes)> + use<'a> {
        let (at_ms, bands) = column::decode(value).unwrap_or_default();
        let ends: Vec<Bytes> =
            bands.iter().skip(1).map(|next| next.start.clone()).chain([Bytes::new()]).collect();
        let all = bands.into_iter().zip(ends);
        let within = all
            .filter(|(band, end)| self.is_before_end(&band.start) && (end.is_empty() || *end > self.start));
        within.map(move |(band, end)| (at_ms, band.rates[self.measure as usize], band, end))
    }

    fn grid(&self, values: &[Bytes]) -> Grid {
        let (mut candidates, mut peaks) = (BTreeSet::new(), BTreeMap::<RegionId, Peak>::new());
        for (at_ms, rate, band, end) in values.iter().rev().flat_map(|value| self.bands(value)) {
            if candidates.len() < CANDIDATES_MAX {
                candidates.insert(band.start.clone());
            }
            if let Some(region) = band.region
                && rate > peaks.get(&region.0).map_or(0.0, |peak| peak.rate)
            {
                peaks.insert(region.0, Peak { region, keys: [band.start, end], rate, at_ms });
            }
        }
        let mut hottest: Vec<Peak> = peaks.into_values().collect();
        hottest.sort_by(|a, b| b.rate.total_cmp(&a.rate));
        hottest.truncate(HOTTEST);
        let spread = candidates.iter().step_by(candidates.len().div_ceil(ROWS).max(1));
        let borders = spread.chain(hottest.iter().flat_map(|peak| &peak.keys));
        let inner = borders.filter(|key| **key > self.start && self.is_before_end(key));
        let starts: Vec<Bytes> =
            inner.chain([&self.start]).cloned().collect::<BTreeSet<_>>().into_iter().collect();
        let (start_ms, step_ms, columns) = self.time_axis();
        let mut cells = vec![0.0_f32; starts.len() * columns];
        for (at_ms, rate, band, end) in values.iter().flat_map(|value| self.bands(value)) {
            let column = ((at_ms.saturating_sub(start_ms) / step_ms) as usize).min(columns - 1);
            let first = starts.partition_point(|start| *start <= band.start).saturating_sub(1);
            let after =
                if end.is_empty() { starts.len() } else { starts.partition_point(|start| *start < end) };
            for row in first..after.max(first + 1) {
                cells[row * columns + column] = rate.max(cells[row * columns + column]);
            }
        }
        Grid { starts, cells, hottest }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn band(start: &'static str, written: f32, region: u64) -> HeatBand {
        let region = (region != 0).then_some((RegionId(region), StoreId(1)));
        HeatBand { start: start.into(), rates: [written, 0.0, 0.0], region }
    }

    #[test]
    fn a_region_that_was_hot_for_a_minute_keeps_its_row_for_a_day() {
        let minute = |minute: u64| {
            let hot = [band("", 1.0, 0), band("k5", 1_500.0, 7), band("k6", 1.0, 0), band("m", 2.0, 0)];
            let usual = [band("", 1.0, 0), band("m", 2.0, 0)];
            Bytes::from(column::encode(minute * MINUTE_MS, if minute == 12 { &hot } else { &usual }))
        };
        let values: Vec<Bytes> = (0..1_440).map(minute).collect();
        let (start, end) = (Bytes::new(), Bytes::new());
        let day = HeatQuery {
            measure: HeatMeasure::WrittenBytes,
            since_ms: 0,
            until_ms: 1_439 * MINUTE_MS,
            start,
            end,
        };
        let grid = day.grid(&values);
        assert_eq!(grid.starts, ["", "k5", "k6", "m"]);
        assert_eq!((grid.hottest[0].region.0, grid.hottest[0].at_ms), (RegionId(7), 12 * MINUTE_MS));
        let column = |column: usize| [0, 1, 2, 3].map(|row| grid.cells[row * 288 + column]);
        assert_eq!([column(2), column(3)], [[1.0, 1_500.0, 1.0, 2.0], [1.0, 1.0, 1.0, 2.0]]);
        let elsewhere = HeatQuery { start: "l".into(), end: "n".into(), ..day }.grid(&values);
        assert!(elsewhere.hottest.is_empty() && elsewhere.starts == ["l", "m"]);
    }
}
