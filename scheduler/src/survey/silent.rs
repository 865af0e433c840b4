//! Finds Regions without a leader although a majority of their stores is alive.
//!
//! Missing heartbeats alone are no sign of this: TiKV lets idle Regions hibernate, and their leaders send no
//! heartbeat for hours. But a new leader reports at once. So a Region has no leader if the store of its last
//! leader restarted or disappeared, and no heartbeat has arrived since.

use super::classify::RegionProblem;
use super::unhealthy_regions::UnhealthyRegions;
use crate::cluster::Cluster;
use crate::index::RegionBatch;
use crate::model::{PeerRole, RegionId, RegionView, StoreId, StoreProblem, Time};
use crate::placement::{Placement, StoreStatus};
use crate::refusal::Refusal;

/// A Region is reported when it has had no leader for this long, in ms. Hibernated replicas check their
/// leader every 5 min (`peer-stale-state-check-interval`), and may miss its loss twice.
pub const REGION_SILENT_MS: u64 = 15 * 60 * 1000;

/// A busy Region has a new leader well within this time, in ms.
const ELECTION_MS_MAX: u64 = 60_000;

/// Before it is reported, the Region must also have been silent for this long while a majority of its stores
/// was alive, in ms. After an outage, leaders report within a minute.
const SEEN_MS: u64 = 2 * 60 * 1000;

/// The Regions of one page that have no leader.
#[derive(Clone, Debug, Default)]
pub(super) struct Silent {
    /// In key order.
    pub regions: Vec<RegionId>,
    pub kib: u64,
    /// The oldest last heartbeat among these Regions.
    pub since: Time,
    /// Since when the page has such Regions.
    seen: Time,
}

/// For how long a Region has had no leader, in ms. None when it has one. `leader` is the store of its last
/// leader.
#[must_use]
pub fn leaderless_ms(last_heartbeat: Time, leader: &StoreStatus, now: Time) -> Option<u64> {
    let lost = leader.leader_lost_at(last_heartbeat)?;
    (now.ms_since(lost) >= REGION_SILENT_MS).then(|| now.ms_since(last_heartbeat))
}

/// Commands go through a Region's leader. If that has been gone for longer than an election takes, an operator
/// would only use up the store limits that other repairs need.
pub(crate) fn check_leader(cluster: &Cluster, region: &RegionView, now: Time) -> Result<(), Refusal> {
    let leader = cluster.store_status(region.leader.store, now);
    let lost = leader.leader_lost_at(region.last_heartbeat).filter(|_| leader.health.problem().is_some());
    match lost.is_some_and(|lost| now.ms_since(lost.max(cluster.began)) >= ELECTION_MS_MAX) {
        true => Err(leader_lost(region, |store| Some(cluster.store_status(store, now)), now)),
        false => Ok(()),
    }
}

/// Says that no leader has reported the Region since its last one was lost.
pub(super) fn leader_lost(
    region: &RegionView,
    status: impl Fn(StoreId) -> Option<StoreStatus>,
    now: Time,
) -> Refusal {
    let (store, peers) = (region.leader.store, region.meta.peers.iter());
    let others = peers.filter(|peer| peer.store != store && peer.role == PeerRole::Voter);
    let others = Vec::from_iter(others.filter_map(|peer| Some((peer.store, status(peer.store)?))));
    let is_restarting = others.iter().any(|(_, it)| {
        it.health.problem() == Some(StoreProblem::Disconnected)
            || it.restarted_at.is_some_and(|at| now.ms_since(at) < ELECTION_MS_MAX)
    });
    let connected = others.iter().filter(|(_, it)| !is_restarting && it.health.problem().is_none());
    Refusal::LeaderLost {
        region: region.meta.id,
        store,
        for_ms: status(store)
            .and_then(|it| it.leader_lost_at(region.last_heartbeat))
            .map_or(0, |lost| now.ms_since(lost)),
        candidate: connected.min_by_key(|(_, it)| it.restarted_at).map(|(store, _)| *store),
    }
}

impl Silent {
    /// Checks each Region of the page. A Region that lost its majority is left out, because the reason for
    /// its silence is known.
    pub fn of(
        batch: &RegionBatch<'_>,
        problems: &UnhealthyRegions,
        placement: &Placement,
        before: &Silent,
        now: Time,
    ) -> Silent {
        let seen = if before.regions.is_empty() { now } else { before.seen };
        let mut silent = Silent { since: now, seen, ..Silent::default() };
        for region in batch.regions() {
            let Some((last_heartbeat, kib)) =
                region.counters(|it| Some((it.last_heartbeat(), it.weight_kib())))
            else {
                continue;
            };
            let has_majority = || {
                let problem = problems.at(region.position()).and_then(|(_, problem)| problem.worst);
                problem != Some(RegionProblem::NoQuorum)
            };
            let silent_ms = region
                .leader_slot()
                .and_then(|leader| leaderless_ms(last_heartbeat, &placement.store(leader), now));
            if silent_ms.is_some() && has_majority() {
                silent.regions.push(region.id());
                silent.kib += u64::from(kib);
                silent.since = silent.since.min(last_heartbeat);
            }
        }
        silent
    }

    /// True when it is time to report these Regions.
    pub fn is_reported(&self, now: Time) -> bool {
        !self.regions.is_empty() && now.ms_since(self.seen) >= SEEN_MS
    }
}
