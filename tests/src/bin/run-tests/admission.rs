//! How many tests run concurrently. Some use a whole core and others mostly wait, so no fixed number suits all.

use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use anyhow::Result;

/// At most one extra test starts in this time, so that its load shows before the next one.
const INTERVAL: Duration = Duration::from_millis(1_500);
/// An extra test starts if this part of a core was idle.
const IDLE_CORES_MIN: f64 = 0.6;
/// The unit of `/proc/stat`.
const TICK: Duration = Duration::from_millis(10);

pub struct Admission {
    least: usize,
    most: usize,
    sampled: Instant,
    idle_ticks: Option<u64>,
}

impl Admission {
    pub fn new(jobs: Option<NonZeroUsize>) -> Result<Self> {
        let cores = std::thread::available_parallelism()?.get();
        let (least, most) = jobs.map_or((cores + 1, 2 * cores + 1), |jobs| (jobs.get(), jobs.get()));
        Ok(Self { least, most, sampled: Instant::now(), idle_ticks: idle_ticks() })
    }

    /// How many tests may start now.
    pub fn vacancies(&mut self, running: usize) -> usize {
        let extra = self.was_idle() && running < self.most;
        self.least.saturating_sub(running).max(usize::from(extra))
    }

    fn was_idle(&mut self) -> bool {
        let elapsed = self.sampled.elapsed();
        if elapsed < INTERVAL {
            return false;
        }
        self.sampled = Instant::now();
        let before = std::mem::replace(&mut self.idle_ticks, idle_ticks());
        let ticks = self.idle_ticks.zip(before).map_or(0, |(now, before)| now.saturating_sub(before));
        ticks as f64 >= IDLE_CORES_MIN * elapsed.div_duration_f64(TICK)
    }
}

/// The time in which the cores were idle or ran at a low priority. Only Linux reports it.
fn idle_ticks() -> Option<u64> {
    let stat = std::fs::read_to_string("/proc/stat").ok()?;
    let column = |at| stat.split_whitespace().nth(at)?.parse::<u64>().ok();
    let (nice, idle) = (column(2)?, column(4)?);
    Some(nice + idle)
}
