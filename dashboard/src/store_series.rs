//! The last hour of each store's load, disk and Regions, with one value every 30 s. Every member keeps it in
//! memory, which takes about 4 MB for 1,000 stores.

use std::collections::VecDeque;

use api::{Figure, Liveness, StoreRow, StoreState};

/// Time between two samples, in milliseconds.
pub const STEP_MS: u64 = 30_000;
/// Number of samples, which is one hour. The oldest is dropped first.
const KEPT: usize = 120;
/// Most stores in a sample. Those with higher IDs have no charts.
const STORES_MAX: usize = 4_096;

/// Name, label and unit of each figure, in the order of [`values`].
const FIGURES: [(&str, &str, &str); 6] = [
    ("written", "Writes", "bytes/s"),
    ("read", "Reads", "bytes/s"),
    ("queries", "Queries", "/s"),
    ("used", "Disk used", "bytes"),
    ("regions", "Regions", ""),
    ("leaders", "Leaders", ""),
];

/// NaN means unknown, because an `Option` would double the size.
type Values = [f32; FIGURES.len()];

#[derive(Debug, Default)]
pub struct StoreSeries {
    samples: VecDeque<Sample>,
}

#[derive(Debug)]
struct Sample {
    at_ms: u64,
    /// Sorted by ID.
    stores: Vec<(u64, Values)>,
}

impl StoreSeries {
    /// Adds a sample. A store that is not connected is left out, because its row repeats its last report.
    pub fn sample(&mut self, at_ms: u64, rows: &[StoreRow]) {
        let reports =
            |row: &&StoreRow| row.liveness == Liveness::Connected && row.state != StoreState::Tombstone;
        let mut stores: Vec<_> = rows.iter().filter(reports).map(|row| (row.id, values(row))).collect();
        stores.sort_unstable_by_key(|(id, _)| *id);
        stores.truncate(STORES_MAX);
        stores.shrink_to_fit();
        if self.samples.len() == KEPT {
            self.samples.pop_front();
        }
        self.samples.push_back(Sample { at_ms, stores });
    }

    /// The time of the newest sample, and the figures of a store, whose series end at that time.
    pub fn of(&self, store: u64) -> (u64, Vec<Figure>) {
        let last_ms = self.samples.back().map_or(0, |sample| sample.at_ms);
        let mut steps = [[f32::NAN; FIGURES.len()]; KEPT];
        for sample in &self.samples {
            // The time decides the position, so that missed samples leave a gap.
            let back = (last_ms.saturating_sub(sample.at_ms) + STEP_MS / 2) / STEP_MS;
            let step = usize::try_from(back).ok().and_then(|back| (KEPT - 1).checked_sub(back));
            let found = sample.stores.binary_search_by_key(&store, |(id, _)| *id);
            if let (Some(step), Ok(found)) = (step, found) {
                steps[step] = sample.stores[found].1;
            }
        }
        let figure = |(at, (name, label, unit)): (usize, (&str, &str, &str))| {
            let known = |values: &Values| Some(f64::from(values[at])).filter(|value| !value.is_nan());
            Figure {
                name: name.to_owned(),
                label: label.to_owned(),
                unit: unit.to_owned(),
                value: known(&steps[KEPT - 1]),
                note: None,
                series: Some(steps.iter().map(known).collect()),
                step_ms: STEP_MS,
            }
        };
        (last_ms, FIGURES.into_iter().enumerate().map(figure).collect())
    }
}

fn values(row: &StoreRow) -> Values {
    let used = row.capacity_bytes.zip(row.available_bytes).map(|(all, free)| all.saturating_sub(free));
    let load = |read: fn(api::WhyLoad) -> u64| row.load.map(read);
    [
        load(|load| load.written_bytes),
        load(|load| load.read_bytes),
        load(|load| load.queries),
        used,
        row.regions,
        row.leaders,
    ]
    .map(|value| value.map_or(f32::NAN, |value| value as f32))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(regions: u64, liveness: Liveness) -> StoreRow {
        StoreRow { id: 4, regions: Some(regions), liveness, ..StoreRow::default() }
    }

    fn series(all: &StoreSeries, store: u64, name: &str) -> Vec<Option<f64>> {
        all.of(store).1.into_iter().find(|figure| figure.name == name).unwrap().series.unwrap()
    }

    #[test]
    fn missed_samples_and_silent_stores_leave_gaps() {
        let mut all = StoreSeries::default();
        all.sample(0, &[store(1, Liveness::Connected)]);
        all.sample(STEP_MS + 900, &[store(1, Liveness::Disconnected)]);
        all.sample(3 * STEP_MS, &[store(2, Liveness::Connected)]);
        assert_eq!(series(&all, 4, "regions")[KEPT - 5..], [None, Some(1.0), None, None, Some(2.0)]);
        assert_eq!(series(&all, 4, "written"), [None; KEPT]);
        assert_eq!(series(&all, 5, "regions"), [None; KEPT]);
    }

    #[test]
    fn an_hour_is_kept() {
        let mut all = StoreSeries::default();
        for step in 0..200 {
            all.sample(step * STEP_MS, &[store(step, Liveness::Connected)]);
        }
        assert_eq!(all.samples.len(), KEPT);
        assert_eq!(series(&all, 4, "regions")[0], Some(80.0));
    }
}
