//! The planner's interface: events go in, effects come out, and queries change nothing. The work is done
//! elsewhere: `cluster/` knows the cluster, `operator/` runs operators, and `checker/` and `schedulers/`
//! create them.

mod drain_progress;
mod heartbeats;
mod monitoring;
mod queries;
mod requests;
mod rules;
mod stores;

pub use drain_progress::StoreProgress;
pub use monitoring::{Isolation, StoreRefusals};
pub use requests::{SplitGrant, SplitIds};

use crate::checker::{Sweep, repair_next};
use crate::cluster::Cluster;
use crate::config::Config;
use crate::effect::Effect;
use crate::index::RegionReader;
use crate::model::{RegionId, Time};
use crate::operator::{IdRange, OperatorController, scatter_next};
use crate::region_index::RegionIndex;
use crate::schedulers::Schedulers;
use drain_progress::DrainProgress;

/// Interval of the periodic work in ms. A slow sweep over all Regions takes 10 min.
const PERIOD_MS: u64 = crate::checker::SWEEP_STEP_MS;
/// Unhealthy Regions that are tried each time, and after an operator has ended.
const REPAIRS_PER_PERIOD: usize = 256;
const REPAIRS_PER_END: usize = 16;
/// The same for queued scatters, each of which reads all stores.
const SCATTERS_PER_PERIOD: usize = 32;
const SCATTERS_PER_END: usize = 4;
/// After this many calls of `tick` without a new operator, each scheduler has made a new plan: 6 s.
const QUIET_TICKS_MIN: usize = 12;

/// The planner. It is deterministic: the same calls with the same seed give the same effects, byte for byte.
#[derive(Debug)]
pub struct Planner {
    // Only `forecast/` uses these three from outside. It carries out the plans of a copy of the planner in
    // place.
    pub(crate) control: OperatorController,
    pub(crate) sweep: Sweep,
    pub(crate) schedulers: Schedulers,
    drains: DrainProgress,
    /// When the periodic work is due.
    periodic_work_at: Time,
    /// When empty stores are reported again.
    tombstone_at: Time,
    /// Accepted heartbeats that changed more than counters.
    region_changes: u64,
}

impl Planner {
    /// Creates a planner without Regions. `now` is the time when its member became leader. `seed` only
    /// changes the order in which equal candidates are tried.
    #[must_use]
    pub fn new(config: Config, seed: u64, now: Time) -> Planner {
        Planner::with_regions(config, seed, now, RegionIndex::default())
    }

    /// Creates a planner with the Regions that its member already knows. It relies on them, because an idle
    /// Region may send no heartbeat for hours.
    #[must_use]
    pub fn with_regions(config: Config, seed: u64, now: Time, regions: RegionIndex) -> Planner {
        let mut sweep = Sweep::default();
        if regions.0.len() > 0 {
            // Check each of these Regions once, to find those that need a repair.
            sweep.restart_fast();
        }
        Planner {
            control: OperatorController::new(Cluster::new(config, (seed % 0xFFFF) as usize, now, regions.0)),
            sweep,
            schedulers: Schedulers::new(now),
            drains: DrainProgress::default(),
            periodic_work_at: now,
            tombstone_at: now,
            region_changes: 0,
        }
    }

    /// Makes this planner watch a cluster that another PD schedules. It explains and forecasts as usual, but
    /// starts no operator and removes no store.
    pub fn become_shadow(&mut self) {
        self.control.is_shadow = true;
    }

    #[must_use]
    pub fn is_shadow(&self) -> bool {
        self.control.is_shadow
    }

    /// Ends the planner and returns its Regions for the next one.
    #[must_use]
    pub fn into_regions(self) -> RegionIndex {
        let mut index = self.control.into_index();
        index.forget_unhealthy_peers();
        RegionIndex(index)
    }

    /// A handle that can look up Regions from any thread.
    #[must_use]
    pub fn reader(&self) -> RegionReader {
        self.control.cluster.index.reader()
    }

    /// Applies a new configuration. With `halt_scheduling`, no new operators start, and running ones
    /// continue.
    pub fn handle_config(&mut self, now: Time, config: Config) {
        let cluster = &mut self.control.cluster;
        let rule_changed = config.max_replicas != cluster.config.max_replicas
            || config.enable_witness != cluster.config.enable_witness;
        cluster.configure(config);
        if rule_changed {
            self.sweep.restart_fast();
        }
        self.replan(now);
    }

    /// Handles the start of a job of `balance-range-scheduler` that an earlier planner began, so that its
    /// timeout counts from then. The configuration must already have the job.
    pub fn handle_recorded_job(&mut self, now: Time, job: u64, began: Time) {
        self.schedulers.resume_job(job, began.min(now));
    }

    /// Adds IDs to the pool. `Effect::NeedIds` requests them, and `Refusal::IdsLacking` shows that they are
    /// missing.
    pub fn handle_ids(&mut self, now: Time, ids: IdRange) {
        self.control.ids.add(ids);
        self.periodic_work_at = now;
    }

    /// Drops reserved IDs up to this one, because somebody else has used them.
    pub fn use_ids_above(&mut self, id: u64) {
        self.control.ids.use_above(id);
    }

    /// The highest ID that stores have reported, which must never be allocated again.
    #[must_use]
    pub fn highest_id(&self) -> u64 {
        self.control.cluster.index.highest_id()
    }

    /// Lets the next heartbeat for any keys of this Region replace it, even if that has an older epoch or
    /// term.
    pub fn doubt_region(&mut self, region: RegionId) {
        self.control.cluster.index.doubt(region);
    }

    /// The next effect. The caller must drain all effects after every call.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.control.poll_effect()
    }

    /// When `tick` must be called next.
    #[must_use]
    pub fn next_wakeup(&self) -> Time {
        self.control.next_check().map_or(self.periodic_work_at, |check| check.min(self.periodic_work_at))
    }

    /// Handles deadlines, repetitions, repairs and the balance. Call it at `next_wakeup` or later.
    pub fn tick(&mut self, now: Time) {
        self.control.advance_due(now);
        self.use_free_places(now);
        if now < self.periodic_work_at {
            return;
        }
        self.periodic_work_at = now.after_ms(PERIOD_MS);
        self.control.request_ids(now);
        self.watch_stores(now);
        self.control.cluster.measure_disks(now);
        self.drains.sample(&self.control.cluster, now);
        self.sweep.advance(&mut self.control.cluster, now);
        self.control.note_slow_snapshots(now);
        repair_next(&mut self.control, now, REPAIRS_PER_PERIOD);
        scatter_next(&mut self.control, now, SCATTERS_PER_PERIOD);
        self.schedulers.run(&mut self.control, now);
        self.report_slow_stores();
    }

    /// True if nothing can be repaired or balanced now. `quiet_ticks` is the number of calls of `tick` since
    /// the last operator has started.
    pub(crate) fn has_tried_all(&self, quiet_ticks: usize, now: Time) -> bool {
        quiet_ticks >= QUIET_TICKS_MIN
            && quiet_ticks * REPAIRS_PER_PERIOD >= self.control.cluster.unhealthy.len()
            && !self.is_checking_regions()
            && !self.schedulers.is_searching(&self.control, now)
    }

    /// Starts new operators if others have ended.
    fn use_free_places(&mut self, now: Time) {
        if self.control.take_ended() {
            repair_next(&mut self.control, now, REPAIRS_PER_END);
            scatter_next(&mut self.control, now, SCATTERS_PER_END);
            self.schedulers.use_free_places(&mut self.control, now);
        }
    }

    /// Drops all plans, because the cluster has changed, and makes new ones at the next `tick`.
    fn replan(&mut self, now: Time) {
        self.schedulers.drop_plans();
        self.periodic_work_at = now;
    }
}
