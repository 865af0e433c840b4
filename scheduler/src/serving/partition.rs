//! Finds what broken links between running stores cost. A Region that has lost its leader to them reports
//! nothing, so the survey sees no problem.

use std::collections::BTreeSet;

use super::needs::is_copy;
use super::{Purpose, Replica, Serving};
use crate::model::StoreId;

/// A link counts once its store has reported it for this time in ms, which takes two heartbeats.
const BROKEN_MS_MIN: u64 = 10_000;

/// A running store cannot reach another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokenLink {
    pub from: StoreId,
    pub to: StoreId,
    pub lasted_ms: u64,
}

/// The broken links, and their effect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    pub links: Vec<BrokenLink>,
    /// Regions of which a majority runs, but no replica reaches one.
    pub without_quorum: u64,
}

impl Serving {
    /// A link counts only up to the last heartbeat of its target, which may have hung since.
    pub fn broken_links(&self) -> impl Iterator<Item = BrokenLink> + '_ {
        let links = self.stores.iter().flat_map(move |(&from, store)| {
            store.broken_links.iter().filter_map(move |(&to, reported_ms)| {
                let unheard_ms =
                    store.status.silent_since.ms_since(self.stores.get(&to)?.status.silent_since);
                Some(BrokenLink { from, to, lasted_ms: reported_ms.saturating_sub(unheard_ms) })
            })
        });
        links.filter(|link| link.lasted_ms >= BROKEN_MS_MIN)
    }

    /// Reads the Regions only if a link is broken.
    #[must_use]
    pub fn partition(&self) -> Partition {
        let mut partition = Partition { links: self.broken_links().collect(), without_quorum: 0 };
        if partition.links.is_empty() {
            return partition;
        }

        let stores: BTreeSet<StoreId> = partition.links.iter().map(|link| link.from).collect();
        let broken: BTreeSet<(StoreId, StoreId)> =
            partition.links.iter().flat_map(|link| [(link.from, link.to), (link.to, link.from)]).collect();
        let runs = |replica: &Replica<'_>| replica.health().problem().is_none();
        self.visit(
            Some(&stores),
            || true,
            |region| {
                let (needs, running) = (self.needs(&region), region.that(runs));
                let can_lead = |candidate: &Replica<'_>| {
                    let reached = region.that(|it| !broken.contains(&(candidate.peer.store, it.peer.store)));
                    runs(candidate)
                        && is_copy(candidate.peer)
                        && needs.are_met(Purpose::Quorum, running & reached)
                };
                let is_split = needs.are_met(Purpose::Quorum, running) && !region.all.iter().any(can_lead);
                partition.without_quorum += u64::from(is_split);
            },
        );
        partition
    }
}
