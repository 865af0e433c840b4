//! Estimates when disks will be full, from their growth in the last hour without the replicas that PD has
//! moved.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use pd_kv::keys::Keys;
use pd_kv::state::{Kv, KvError};
use scheduler::{StoreId, StoreState, Time};
use serde::{Deserialize, Serialize};

use crate::operators::tally::Moved;
use crate::{LeaderSession, StoreRecord};

/// The name of the record with the rates, so that a new leader has them immediately.
const RECORD: &str = "growth";
const INTERVAL: Duration = Duration::from_secs(60);
/// Samples per store: at least 5 min for an estimate, and at most one hour.
const SAMPLES: std::ops::RangeInclusive<usize> = 6..=61;
/// A disk that lasts longer than a year counts as not filling up.
const FULL_S_MAX: f64 = 365.0 * 86_400.0;
/// How much more than expected moved replicas can take on disk, because Regions compress differently and
/// their sizes are estimates.
const MOVED_TOLERANCE: f64 = 0.25;
/// The same for the sum of the sizes of a store's Regions, which only changes by rounding.
const ROUNDING_TOLERANCE: f64 = 0.05;

#[derive(Debug, Default)]
pub(crate) struct Growth {
    samples: BTreeMap<u64, VecDeque<Sample>>,
    /// The stores that grow.
    rates: BTreeMap<u64, Rate>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Rate {
    bytes_per_s: f64,
    /// Number of estimates in a row that have found growth.
    minutes: u64,
}

/// Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    at: Time,
    /// The used part of the disk.
    disk: f64,
    /// The files of the store.
    files: f64,
    /// The store's Regions, before compression.
    regions: f64,
    moved: Moved,
}

impl Growth {
    pub fn load(kv: &Kv, keys: &Keys) -> Result<Self, KvError> {
        let rates = kv.get(&keys.health(RECORD))?.and_then(|found| serde_json::from_slice(&found.value).ok());
        Ok(Self { samples: BTreeMap::new(), rates: rates.unwrap_or_default() })
    }

    /// Seconds until the store's disk is full, and the number of minutes for which there has been such an
    /// estimate.
    pub fn full_in_s(&self, store: &StoreRecord) -> Option<(u64, u64)> {
        let rate = self.rates.get(&store.meta.id)?;
        let seconds = store.stats.as_ref()?.available as f64 / rate.bytes_per_s;
        (seconds <= FULL_S_MAX).then_some((seconds as u64, rate.minutes))
    }

    fn add(&mut self, store: u64, sample: Sample) {
        let samples = self.samples.entry(store).or_default();
        if samples.len() == *SAMPLES.end() {
            samples.pop_front();
        }
        samples.push_back(sample);
        if samples.len() < *SAMPLES.start() {
            return;
        }
        let (first, middle) = (&samples[0], &samples[samples.len() / 2]);
        let seconds = sample.at.ms_since(first.at) as f64 / 1_000.0;
        let bytes_per_s = grown(first, &sample) / seconds.max(1.0);
        // A single jump, such as a backup or a compaction, is no trend.
        if bytes_per_s > 0.0 && grown(first, middle).min(grown(middle, &sample)) > bytes_per_s * seconds / 5.0
        {
            let minutes = self.rates.get(&store).map_or(0, |rate| rate.minutes) + 1;
            self.rates.insert(store, Rate { bytes_per_s, minutes });
        } else {
            self.rates.remove(&store);
        }
    }
}

/// By how many bytes a disk has grown, apart from moved replicas.
fn grown(from: &Sample, to: &Sample) -> f64 {
    let (added, removed) =
        ((to.moved.added - from.moved.added).max(0.0), to.moved.removed - from.moved.removed);
    let (disk, files) = (to.disk - from.disk, to.files - from.files);
    if added + removed == 0.0 {
        return disk;
    }
    // Bytes on disk for each byte of a Region. A store that was nearly empty only shows that afterwards.
    let typical = if from.regions > added { from } else { to };
    let density = typical.files / typical.regions.max(1.0);
    let beyond = |rest: f64, tolerance: f64, moved: f64| if rest > tolerance * moved { rest } else { 0.0 };
    // The space of removed replicas is only freed later, so the files can show too little growth but not too
    // much. The sizes of Regions miss whatever else the store writes.
    let of_files = beyond(files - added * density, MOVED_TOLERANCE, added * density);
    let of_regions =
        beyond(to.regions - from.regions - added + removed, ROUNDING_TOLERANCE, added + removed) * density;
    let of_other_programs = beyond(disk - files, MOVED_TOLERANCE, added * density);
    of_files.max(of_regions) + of_other_programs
}

/// Takes a sample of all stores once a minute, and stores the rates.
pub async fn record_growth(session: &LeaderSession) {
    // The first sample waits until the stores have reported to this leader.
    let mut pause = INTERVAL / 4;
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, INTERVAL)).await;
        let Ok(cluster) = session.cluster() else { continue };
        let (stores, tally) = (cluster.stores(), std::sync::Arc::clone(&cluster.tally));
        let samples = cluster.plan(move |planner, at| {
            let tally = tally.lock();
            let sample = |(id, record): (&u64, &std::sync::Arc<StoreRecord>)| {
                let (stats, known) = (record.stats.as_ref()?, planner.store_summary(at, StoreId(*id))?);
                let sample = Sample {
                    at,
                    disk: stats.capacity.saturating_sub(stats.available) as f64,
                    files: stats.used_size as f64,
                    regions: known.region_size_bytes as f64,
                    moved: tally.moved.get(&known.store).copied().unwrap_or_default(),
                };
                (known.node_state.store_state() == StoreState::Up && known.health.sends_heartbeats())
                    .then_some((*id, sample))
            };
            stores.table.iter().filter_map(sample).collect::<BTreeMap<u64, Sample>>()
        });
        let Ok(samples) = samples.await else { return };
        let changed = {
            let mut growth = cluster.growth.lock();
            let before = growth.rates.clone();
            growth.samples.retain(|store, _| samples.contains_key(store));
            growth.rates.retain(|store, _| samples.contains_key(store));
            samples.into_iter().for_each(|(store, sample)| growth.add(store, sample));
            serde_json::to_vec(&growth.rates).ok().filter(|_| growth.rates != before)
        };
        if let Some(value) = changed {
            // After a failure, the next sample writes the rates.
            let _ = session.writer.put(session.keys.health(RECORD), value).await;
        }
    }
}

impl crate::Cluster {
    /// Seconds until the store's disk is full. `None` if it does not grow steadily.
    pub fn full_in_s(&self, store: &StoreRecord) -> Option<u64> {
        self.growth.lock().full_in_s(store).map(|(seconds, _)| seconds)
    }

    /// Like [`Self::full_in_s`], but only once the estimates have found growth for more than `minutes` in a
    /// row.
    pub fn full_in_s_after(&self, store: &StoreRecord, minutes: u64) -> Option<u64> {
        let (seconds, grown_minutes) = self.growth.lock().full_in_s(store)?;
        (grown_minutes > minutes).then_some(seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: f64 = 1_048_576.0;

    /// The estimate in MiB per minute for a store with 100 GiB of Regions that compress to a third. `written`
    /// and `moved` are MiB of Regions per minute. Moved Regions take `bulk` times the usual space, and
    /// removed ones are not freed.
    fn estimate(written: f64, moved: f64, bulk: f64) -> Option<f64> {
        let mut growth = Growth::default();
        for minute in 0..10 {
            let [written, added, removed] =
                [written, moved.max(0.0), (-moved).max(0.0)].map(|mib| mib * MIB * minute as f64);
            let (regions, moved) = (102_400.0 * MIB + written, Moved { added, removed });
            let files = (regions + added * bulk) / 3.0;
            let regions = regions + added - removed;
            growth.add(
                1,
                Sample { at: Time(minute * 60_000), disk: files + 5_000.0 * MIB, files, regions, moved },
            );
        }
        growth.rates.get(&1).map(|rate| rate.bytes_per_s * 60.0 / MIB)
    }

    #[test]
    fn moved_replicas_are_not_growth() {
        for (moved, bulk) in [(1_500.0, 1.0), (1_500.0, 1.2), (1_500.0, 0.7), (-1_500.0, 1.0), (0.0, 1.0)] {
            assert_eq!(estimate(0.0, moved, bulk), None, "{moved}, {bulk}");
        }
    }

    #[test]
    fn steady_writes_are_found_among_moves() {
        for (moved, bulk) in [(0.0, 1.0), (1_500.0, 1.0), (1_500.0, 0.7), (300.0, 1.1), (-1_500.0, 1.0)] {
            let found = estimate(300.0, moved, bulk).unwrap();
            assert!((80.0..120.0).contains(&found), "{found} with {moved}, {bulk}");
        }
    }

    #[test]
    fn a_single_jump_is_no_trend() {
        let mut growth = Growth::default();
        for minute in 0..10 {
            let disk = MIB * (minute + if minute < 2 { 0 } else { 900 }) as f64;
            growth.add(1, Sample { at: Time(minute * 60_000), disk, ..Sample::default() });
        }
        assert!(growth.rates.is_empty());
    }
}
