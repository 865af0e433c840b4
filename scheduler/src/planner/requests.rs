//! Requests of stores and users: IDs for splits, operators, and pauses.

use super::Planner;
use crate::cluster::{CheckerName, SchedulerName};
use crate::config::KeyRange;
use crate::model::{OperatorId, PeerId, RegionEpoch, RegionId, Time};
use crate::operator::{OperatorController, OperatorRequest, start_or_queue};
use crate::refusal::Refusal;

/// Maximum number of new Regions per split request. TiKV asks for one per key of its client, and BR sends up
/// to 10,240 keys.
const SPLIT_COUNT_MAX: u64 = 65_536;

/// A Region on the stores of its affinity group may split only at this multiple of the size up to which such
/// Regions merge. Otherwise, splits would undo the merges.
const GROUP_SPLIT_FACTOR: u64 = 4;
/// A margin in KiB that is added to the merge size before it is multiplied by [`GROUP_SPLIT_FACTOR`].
const GROUP_SPLIT_KIB: u64 = 10 << 10;

/// The IDs for a split.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SplitGrant {
    /// One entry for each new Region.
    pub pieces: Vec<SplitIds>,
}

/// The IDs for one new Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SplitIds {
    pub region: RegionId,
    /// One peer for each peer of the Region that is split, in the same order.
    pub peers: Vec<PeerId>,
}

impl Planner {
    /// Allocates the IDs for `count` new Regions when a leader wants to split its Region.
    ///
    /// The split is refused when scheduling is halted, splits are off, the Region is unknown, its epoch is
    /// stale, or `count` is too large. On `IdsLacking`, reserve more IDs, pass them to `handle_ids` and try
    /// again.
    pub fn handle_split_request(
        &mut self,
        now: Time,
        region: RegionId,
        epoch: RegionEpoch,
        count: u64,
    ) -> Result<SplitGrant, Refusal> {
        let grant = grant_split(&mut self.control, region, epoch, count);
        if let Err(refusal) = &grant {
            self.control.notes.count(refusal, now);
        }
        self.control.request_ids(now);
        grant
    }

    /// Checks whether a store may split the Region because of its size or load. The error is `LabelForbids`
    /// if its affinity group merges such Regions.
    pub fn check_own_split(&self, region: RegionId) -> Result<(), Refusal> {
        let cluster = &self.control.cluster;
        let merge_kib = cluster.config.max_affinity_merge_region_kib;
        let Some(slot) = cluster.index.find(region).filter(|_| merge_kib > 0) else { return Ok(()) };
        let split_kib = merge_kib.saturating_add(GROUP_SPLIT_KIB).saturating_mul(GROUP_SPLIT_FACTOR);
        if cluster.weight_kib(slot) >= split_kib {
            return Ok(());
        }
        cluster.check_affinity(region, &cluster.index.range(slot))
    }

    /// Starts an operator that a user requests. It starts at once or is refused. If it is refused, nothing
    /// has changed, except that `Refusal::ScatterQueued` promises to start it later.
    pub fn add_operator(&mut self, now: Time, request: OperatorRequest) -> Result<OperatorId, Refusal> {
        let started = start_or_queue(&mut self.control, now, &request);
        if let Err(refusal) = &started {
            self.control.notes.count(refusal, now);
        }
        started
    }

    /// Cancels the Region's operator or queued scatter. Completed steps are not undone, and the checkers
    /// examine the Region again. The error is `Refusal::NoOperator`.
    pub fn cancel_operator(&mut self, now: Time, region: RegionId) -> Result<(), Refusal> {
        // A scatter returns to the queue when its operator ends.
        let cancelled = self.control.cancel(now, region);
        let was_queued = self.control.cluster.scattered.queue.remove(region, now);
        cancelled.or_else(|refusal| if was_queued { Ok(()) } else { Err(refusal) })
    }

    /// True while a client should wait for a scatter of the Region that has no operator.
    #[must_use]
    pub fn is_scatter_awaited(&self, now: Time, region: RegionId) -> bool {
        self.control.cluster.scattered.queue.is_awaited(region, now)
    }

    /// Cancels all operators and queued scatters. Returns the number of operators.
    pub fn cancel_all_operators(&mut self, now: Time) -> usize {
        let cancelled = self.control.cancel_all(now);
        self.control.cluster.scattered.queue.clear();
        cancelled
    }

    /// Checks the Regions of these ranges before all others.
    pub fn check_soon(&mut self, now: Time, ranges: Vec<KeyRange>) {
        self.sweep.check_first(ranges);
        self.periodic_work_at = now;
    }

    /// Pauses a scheduler for `for_ms`. 0 ends the pause. Running operators continue. The pause ends with
    /// this planner, so a new leader does not know it.
    pub fn pause_scheduler(&mut self, now: Time, scheduler: SchedulerName, for_ms: u64) {
        self.control.cluster.pauses.pause_scheduler(scheduler, now, for_ms);
        self.replan(now);
    }

    /// Like [`Planner::pause_scheduler`], for one range of `scatter-range-scheduler`.
    pub fn pause_scatter_range(&mut self, now: Time, range: &str, for_ms: u64) {
        self.control.cluster.pauses.pause_range(range, now, for_ms);
        self.periodic_work_at = now;
    }

    /// Pauses a checker for `for_ms`. 0 ends the pause. Running operators continue. The pause ends with this
    /// planner.
    pub fn pause_checker(&mut self, now: Time, checker: CheckerName, for_ms: u64) {
        self.control.cluster.pauses.pause_checker(checker, now, for_ms);
        self.periodic_work_at = now;
    }
}

fn grant_split(
    control: &mut OperatorController,
    region: RegionId,
    epoch: RegionEpoch,
    count: u64,
) -> Result<SplitGrant, Refusal> {
    let OperatorController { cluster, ids, .. } = control;
    if cluster.config.halt_scheduling {
        return Err(Refusal::Halted);
    }
    if !cluster.config.enable_tikv_split_region {
        return Err(Refusal::SwitchedOff("enable-tikv-split-region"));
    }
    let slot = cluster.index.find(region).ok_or(Refusal::UnknownRegion(region))?;
    let view = cluster.index.view(slot);
    let known = view.meta.epoch;
    if epoch.is_older_than(known) {
        return Err(Refusal::StaleEpoch { region, given: epoch, known_region: region, known });
    }
    if count > SPLIT_COUNT_MAX {
        return Err(Refusal::TooManySplits { count, limit: SPLIT_COUNT_MAX });
    }
    let peers = view.meta.peers.len() as u64;
    let (needed, available) = (count * (1 + peers), ids.available());
    ids.check(needed)?;
    let mut draw = || ids.take().ok_or(Refusal::IdsLacking { needed, available });
    let piece = |_| {
        let region = RegionId(draw()?);
        let peers = (0..peers).map(|_| draw().map(PeerId)).collect::<Result<_, _>>()?;
        Ok(SplitIds { region, peers })
    };
    let pieces = (0..count).map(piece).collect::<Result<_, Refusal>>()?;
    Ok(SplitGrant { pieces })
}
