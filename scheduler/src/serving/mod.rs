//! Answers "what works if these stores are gone?"
//!
//! `needs` says what a Region needs of its replicas, and [`Serving`] adds what is known about each of them.
//! The questions differ only in the evidence that they require: `stops` makes a promise, so it counts every
//! doubtful replica as absent, whereas `sites` gives up a guarantee, so it waits for proof.

mod loss;
mod needs;
mod partition;
mod sites;
mod stops;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use smallvec::SmallVec;

pub use loss::StoreLoss;
pub use needs::Purpose;
pub(crate) use needs::{Needs, PeerSet, has_majority};
pub use partition::{BrokenLink, Partition};
pub use sites::{NamedRegions, SiteCensus, Sites};
pub use stops::{EndangeredRegion, StopVerdict};

use crate::cluster::{Cluster, REGIONS_REPORT_MS, Store};
use crate::index::{RegionReader, RegionRef, StoreSlot};
use crate::model::{Peer, PeerId, PeerRole, RegionId, StoreHealth, StoreId, Time};
use crate::operator::Step;
use crate::placement::StoreStatus;
use crate::rules::{ResolvedList, ResolvedRules};

/// At most this many Regions are listed.
const NAMED_MAX: usize = 20;

/// The planner's state at one moment. The Regions are read later, on any thread.
#[derive(Debug)]
pub struct Serving {
    now: Time,
    began: Time,
    reader: RegionReader,
    rules: Arc<ResolvedRules>,
    stores: BTreeMap<StoreId, ServingStore>,
    /// For how long all reports of their Regions have called these peers down, in ms.
    missed: BTreeMap<PeerId, u64>,
    /// The step of each operator that may have been sent already. Later steps are checked against the holds.
    steps: BTreeMap<RegionId, Step>,
    sites: Option<Sites>,
}

#[derive(Debug)]
struct ServingStore {
    status: StoreStatus,
    awaited_ms: u64,
    /// Why it may not do its part even if it sends heartbeats.
    doubt: Option<Absence>,
    /// The stores that it cannot reach, each with the time in ms for which it has reported that.
    broken_links: BTreeMap<StoreId, u64>,
}

/// Why a replica cannot be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    /// Its store is on hold.
    Held,
    /// All leaders are evicted from its store, which is how tiup and tidb-operator announce a stop.
    Evicted,
    /// Its store is not connected.
    Silent,
    /// Its store is stopping, busy or damaged.
    Unfit,
    /// Its store reports a disk that may hang.
    Slow,
    /// Its store's disk is full.
    Full,
    /// Nothing proves that other stores can connect to its store.
    Unreached,
    /// Its store and that of another replica cannot reach each other.
    Partitioned,
    /// DR Auto-Sync forbids the other stores to send to its store.
    Unlisted,
    /// Its leader reports it as down or far behind.
    Lagging,
}

/// A Region with all that is known about its replicas.
struct Replicas<'a> {
    id: RegionId,
    rules: &'a ResolvedList,
    all: SmallVec<[Replica<'a>; 6]>,
}

struct Replica<'a> {
    peer: Peer,
    slot: StoreSlot,
    /// `None` if the store has never registered.
    store: Option<&'a ServingStore>,
    is_down: bool,
    is_pending: bool,
    is_unlisted: bool,
    /// For how long its store and the leader's have not reached each other, in ms.
    partitioned_ms: Option<u64>,
}

impl Serving {
    pub(crate) fn new(
        cluster: &Cluster,
        reader: RegionReader,
        steps: BTreeMap<RegionId, Step>,
        now: Time,
    ) -> Serving {
        let stores = cluster.stores.iter().map(|it| (it.meta.id, ServingStore::of(it, cluster, now)));
        Serving {
            now,
            began: cluster.began,
            reader,
            rules: Arc::clone(&cluster.rules),
            stores: stores.collect(),
            missed: cluster.missed.durations().collect(),
            steps,
            sites: None,
        }
    }

    #[must_use]
    pub fn with_sites(self, sites: Option<Sites>) -> Serving {
        Serving { sites, ..self }
    }

    /// Counts these stores as missing. A Region's leader reports a peer that it cannot reach only after 10
    /// min.
    #[must_use]
    pub fn with_unreached(mut self, stores: impl IntoIterator<Item = StoreId>) -> Serving {
        for id in stores {
            self.stores.entry(id).and_modify(|store| store.doubt = Some(Absence::Unreached));
        }
        self
    }

    /// The stores that send heartbeats and are not on hold.
    pub fn working_stores(&self) -> impl Iterator<Item = StoreId> + '_ {
        let works = |status: &StoreStatus| status.health == StoreHealth::Connected && !status.is_held;
        self.stores.iter().filter(move |(_, store)| works(&store.status)).map(|(id, _)| *id)
    }

    /// Whether a running store is about to stop or cannot be reached, which the survey does not show.
    #[must_use]
    pub fn has_hidden_absence(&self) -> bool {
        let mut running = self.stores.values().filter(|store| store.status.health.sends_heartbeats());
        running.any(|store| {
            matches!(store.doubt, Some(Absence::Evicted | Absence::Unreached))
                || !store.broken_links.is_empty()
        })
    }

    /// Visits the Regions with a replica on one of these stores, or else all. Returns the number of Regions
    /// and key ranges that have not been reported to this planner. `should_continue` is called before each
    /// page. Once it returns false, the remaining keys count as one such range.
    fn visit(
        &self,
        on: Option<&BTreeSet<StoreId>>,
        mut should_continue: impl FnMut() -> bool,
        mut visit: impl FnMut(Replicas<'_>),
    ) -> u64 {
        let is_wanted = |it: &RegionRef<'_>| on.is_none_or(|on| it.stores().any(|id| on.contains(&id)));
        let mut unknown = 0;
        for batch in self.reader.batches() {
            if !should_continue() {
                return unknown + 1;
            }
            for entry in batch.entries() {
                unknown += u64::from(entry.is_none_or(|region| self.is_unheard(&region)));
                if let Some(region) = entry.filter(is_wanted) {
                    visit(self.replicas(&region, self.rules.list(self.rules.list_of(&region))));
                }
            }
        }
        unknown
    }

    /// A Region that stays silent for longer than all others need to report is idle, so none of its replicas
    /// is catching up.
    fn is_unheard(&self, region: &RegionRef<'_>) -> bool {
        self.now.ms_since(self.began) < REGIONS_REPORT_MS && region.was_heard_before(self.began)
    }

    fn replicas<'a>(&'a self, region: &RegionRef<'_>, rules: &'a ResolvedList) -> Replicas<'a> {
        let unhealthy = region.is_unhealthy().then(|| region.shared_unhealthy_peers()).flatten();
        let leader = region.leader().store;
        let replica = |(peer, slot): (Peer, &StoreSlot)| Replica {
            peer,
            slot: *slot,
            store: self.stores.get(&peer.store),
            is_down: unhealthy.iter().flat_map(|it| &it.down).any(|down| down.peer == peer.id),
            is_pending: unhealthy.iter().any(|it| it.pending.contains(&peer.id)),
            is_unlisted: self.sites.as_ref().is_some_and(|sites| !sites.is_listed(peer.store)),
            partitioned_ms: self.partitioned_ms(leader, peer.store),
        };
        Replicas {
            id: region.id(),
            rules,
            all: region.peers().zip(region.store_slots()).map(replica).collect(),
        }
    }

    fn partitioned_ms(&self, one: StoreId, other: StoreId) -> Option<u64> {
        let reported = |from, to| self.stores.get(&from)?.broken_links.get(&to).copied();
        reported(one, other).max(reported(other, one))
    }

    fn needs(&self, region: &Replicas<'_>) -> Needs {
        let mut needs = Needs::of(region.all.iter().map(|it| it.peer));
        if let Some(sites) = &self.sites {
            let site = |it: &Replica<'_>| sites.of_stores.get(&it.peer.store).copied();
            needs.across(&region.all.iter().map(site).collect::<SmallVec<[_; 6]>>());
        }
        for rule in region.rules.rules.iter().filter(|rule| !rule.votes()) {
            let learners = region.that(|it| it.peer.role == PeerRole::Learner && rule.allows(it.slot));
            needs.add_learners(learners, rule.count);
        }
        needs
    }

    fn writes_need_two_sites(&self) -> bool {
        self.sites.as_ref().is_some_and(|sites| !sites.is_async)
    }
}

impl ServingStore {
    fn of(store: &Store, cluster: &Cluster, now: Time) -> ServingStore {
        let (id, stats) = (store.meta.id, &store.stats);
        let doubts = [
            (store.is_unreached, Absence::Unreached),
            (cluster.hanging.has(id), Absence::Slow),
            (store.rejects_writes(), Absence::Full),
            (stats.is_stopping || stats.is_busy || cluster.damage.count(id) > 0, Absence::Unfit),
            (store.is_evicted(&cluster.config), Absence::Evicted),
        ];
        ServingStore {
            status: cluster.store_status(id, now),
            awaited_ms: store.awaited_ms(now),
            doubt: doubts.into_iter().find_map(|(applies, doubt)| applies.then_some(doubt)),
            broken_links: cluster.broken_links(store, now).collect(),
        }
    }
}

impl<'a> Replicas<'a> {
    fn that(&self, is_in: impl Fn(&Replica<'a>) -> bool) -> PeerSet {
        PeerSet::of(&self.all, is_in)
    }
}

impl Replica<'_> {
    fn health(&self) -> StoreHealth {
        self.store.map_or(StoreHealth::Removed, |store| store.status.health)
    }

    fn is_held(&self) -> bool {
        self.store.is_some_and(|store| store.status.is_held)
    }

    fn absence(&self) -> Option<Absence> {
        let reasons = [
            self.is_held().then_some(Absence::Held),
            (self.health() != StoreHealth::Connected).then_some(Absence::Silent),
            self.store.and_then(|store| store.doubt),
            self.is_unlisted.then_some(Absence::Unlisted),
            self.partitioned_ms.map(|_| Absence::Partitioned),
            (self.is_down || self.is_pending).then_some(Absence::Lagging),
        ];
        reasons.into_iter().flatten().next()
    }

    /// Whether it is known to be out of its leader's reach now.
    fn has_failed(&self) -> bool {
        self.health().problem().is_some() || self.is_down || self.partitioned_ms.is_some()
    }
}
