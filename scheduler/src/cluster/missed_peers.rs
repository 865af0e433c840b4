//! Measures how long Region leaders have been reporting a peer on a live store as down.
//!
//! The duration in the report itself cannot be trusted: a TiKV follower notes when it saw a peer being added,
//! and after winning an election it reports that peer as down since then, until the peer first responds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::model::{PeerId, RegionId, Time};

#[derive(Debug, Default)]
pub(crate) struct MissedPeers {
    since: BTreeMap<RegionId, Missed>,
    /// The peers that all reports have missed for `max-store-down-time`.
    confirmed: Arc<BTreeSet<PeerId>>,
}

#[derive(Debug)]
struct Missed {
    /// With the time at which the planner first heard of each.
    peers: Vec<(PeerId, Time)>,
    last_report: Time,
}

impl MissedPeers {
    /// The time in ms between the first and the last report that has missed each peer.
    pub fn durations(&self) -> impl Iterator<Item = (PeerId, u64)> {
        let regions = self.since.values();
        regions.flat_map(|it| it.peers.iter().map(|(peer, since)| (*peer, it.last_report.ms_since(*since))))
    }

    pub fn is_empty(&self) -> bool {
        self.since.is_empty()
    }

    pub fn confirmed(&self) -> &Arc<BTreeSet<PeerId>> {
        &self.confirmed
    }

    /// Records the peers that the newest report of a Region misses. Returns true if this confirms the loss of
    /// one.
    pub fn report(&mut self, region: RegionId, missed: &[PeerId], limit_ms: u64, now: Time) -> bool {
        let mut known = self.since.remove(&region).map(|it| it.peers).unwrap_or_default();
        for (back, _) in known.extract_if(.., |(peer, _)| !missed.contains(peer)) {
            if self.confirmed.contains(&back) {
                Arc::make_mut(&mut self.confirmed).remove(&back);
            }
        }
        let mut confirms = false;
        for peer in missed {
            match known.iter().find(|(known, _)| known == peer) {
                None => known.push((*peer, now)),
                Some((_, since)) if now.ms_since(*since) >= limit_ms && !self.confirmed.contains(peer) => {
                    Arc::make_mut(&mut self.confirmed).insert(*peer);
                    confirms = true;
                }
                Some(_) => {}
            }
        }
        if !known.is_empty() {
            self.since.insert(region, Missed { peers: known, last_report: now });
        }
        confirms
    }

    /// Drops what is known about a Region that no longer exists.
    pub fn forget(&mut self, region: RegionId, now: Time) {
        self.report(region, &[], 0, now);
    }
}
