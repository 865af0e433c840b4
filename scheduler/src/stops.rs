//! Finds out whether stores may stop: every Region must keep a majority of voters that work and are not on
//! hold.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use crate::cluster::REGIONS_REPORT_MS;
use crate::index::{RegionReader, RegionRef};
use crate::model::{Peer, PeerId, PeerRole, RegionId, StoreHealth, StoreId, Time};
use crate::operator::Step;
use crate::placement::StoreStatus;

/// At most this many Regions are listed.
const NAMED_MAX: usize = 20;

/// The planner's state at one moment. The Regions are read later, on any thread.
#[derive(Debug)]
pub struct StopInput {
    pub(crate) now: Time,
    pub(crate) began: Time,
    pub(crate) reader: RegionReader,
    pub(crate) stores: BTreeMap<StoreId, StoreStatus>,
    /// Stores that may not do their part even if they send heartbeats.
    pub(crate) unfit: BTreeMap<StoreId, Absence>,
    /// The step of each operator that may have been sent already. Later steps are checked against the holds.
    pub(crate) steps: BTreeMap<RegionId, Step>,
}

/// What would happen if some stores stopped now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StopVerdict {
    /// Regions with a voter on these stores.
    pub regions: u64,
    /// Regions among them that would lose their majority, or their last replica with data.
    pub endangered: u64,
    /// Some of the endangered Regions, with their other voters that do not count.
    pub named: Vec<(RegionId, Vec<(StoreId, Absence)>)>,
    /// Regions and key ranges that have not been reported to this planner, and whose replicas may be lagging.
    pub unknown: u64,
    /// The stores among them that can stop together.
    pub batch: Vec<StoreId>,
}

/// Why a voter does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    /// Its store is on hold.
    Held,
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
    /// Its leader reports it as down or far behind.
    Lagging,
}

/// Of these stores, at most this many may stop. The number is negative if the Region lacks voters already.
type Limit = (SmallVec<[StoreId; 3]>, isize);

impl StopVerdict {
    #[must_use]
    pub const fn is_safe(&self) -> bool {
        self.endangered == 0 && self.unknown == 0
    }
}

impl StopInput {
    /// The stores that send heartbeats and are not on hold.
    pub fn working_stores(&self) -> impl Iterator<Item = StoreId> + '_ {
        let works = |store: &StoreStatus| store.health == StoreHealth::Connected && !store.is_held;
        self.stores.iter().filter(move |(_, store)| works(store)).map(|(id, _)| *id)
    }

    /// Counts these stores as missing. A Region's leader reports a peer that it cannot reach only after 10
    /// min.
    #[must_use]
    pub fn with_unreached(mut self, stores: impl IntoIterator<Item = StoreId>) -> StopInput {
        self.unfit.extend(stores.into_iter().map(|store| (store, Absence::Unreached)));
        self
    }

    /// Checks the stop of `stores`, and proposes a batch of at most `batch_max` of them.
    #[must_use]
    pub fn check(&self, stores: &BTreeSet<StoreId>, batch_max: usize) -> StopVerdict {
        let mut lagging: BTreeSet<PeerId> = BTreeSet::new();
        self.reader.each_unhealthy(|peers| {
            lagging.extend(peers.down.iter().map(|down| down.peer).chain(peers.pending.iter().copied()));
        });
        let absence = |peer: &Peer| match self.stores.get(&peer.store) {
            Some(store) if store.is_held => Some(Absence::Held),
            Some(store) if store.health == StoreHealth::Connected => {
                let lags = lagging.contains(&peer.id).then_some(Absence::Lagging);
                self.unfit.get(&peer.store).copied().or(lags)
            }
            Some(_) | None => Some(Absence::Silent),
        };
        let (mut verdict, mut all_limits) = (StopVerdict::default(), BTreeSet::new());
        for batch in self.reader.batches() {
            for entry in batch.entries() {
                verdict.unknown += u64::from(entry.is_none_or(|region| self.is_unheard(&region)));
                let Some(region) = entry.filter(|region| region.stores().any(|id| stores.contains(&id)))
                else {
                    continue;
                };
                let mut peers: Vec<Peer> = region.peers().collect();
                let mut of_region = limits(&peers, stores, absence);
                if let Some(step) = self.steps.get(&region.id()) {
                    step.change_roles(&mut peers);
                    of_region.extend(limits(&peers, stores, absence));
                }
                verdict.regions += u64::from(!of_region.is_empty());
                of_region.retain(|(stores, spare)| stores.len().cast_signed() > *spare);
                verdict.endangered += u64::from(!of_region.is_empty());
                if !of_region.is_empty() && verdict.named.len() < NAMED_MAX {
                    let others =
                        peers.iter().filter(|p| p.role != PeerRole::Learner && !stores.contains(&p.store));
                    verdict
                        .named
                        .push((region.id(), others.filter_map(|p| Some((p.store, absence(p)?))).collect()));
                }
                all_limits.extend(of_region.into_iter().filter(|_| batch_max > 0));
            }
        }
        if verdict.unknown == 0 {
            let is_free = |id: &&StoreId| self.stores.get(id).is_some_and(|store| !store.is_held);
            verdict.batch = batch(stores.iter().filter(is_free), &all_limits, batch_max);
        }
        verdict
    }

    /// A Region that stays silent for longer than all others need to report is idle, so none of its replicas
    /// is catching up.
    fn is_unheard(&self, region: &RegionRef<'_>) -> bool {
        self.now.ms_since(self.began) < REGIONS_REPORT_MS && region.was_heard_before(self.began)
    }
}

/// The limits that one Region sets for the chosen stores: for each half of its membership, and for the voters
/// with data.
fn limits(
    peers: &[Peer],
    chosen: &BTreeSet<StoreId>,
    absence: impl Fn(&Peer) -> Option<Absence>,
) -> SmallVec<[Limit; 3]> {
    let limit = |is_member: &dyn Fn(&Peer) -> bool, needed: fn(usize) -> usize| {
        let members = || peers.iter().filter(|peer| is_member(peer));
        let needed = needed(members().count()).cast_signed();
        let working = || members().filter(|peer| absence(peer).is_none());
        let spare = working().count().cast_signed() - needed;
        // A Region without a majority also needs the stores that it has lost, or it will not come back.
        let counted =
            members().filter(|peer| chosen.contains(&peer.store) && (spare < 0 || absence(peer).is_none()));
        let is_affected = members().any(|peer| chosen.contains(&peer.store));
        is_affected.then(|| (counted.map(|peer| peer.store).collect(), spare))
    };
    let majority = |voters| voters / 2 + 1;
    let half = |role| move |peer: &Peer| peer.role == PeerRole::Voter || peer.role == role;
    let is_joint = peers.iter().any(|peer| peer.role.is_joint());
    let has_data = |peer: &Peer| peer.role != PeerRole::Learner && !peer.is_witness;
    let all = [
        limit(&half(PeerRole::IncomingVoter), majority),
        is_joint.then(|| limit(&half(PeerRole::DemotingVoter), majority)).flatten(),
        peers.iter().any(|peer| peer.is_witness).then(|| limit(&has_data, |_| 1)).flatten(),
    ];
    all.into_iter().flatten().collect()
}

/// Takes each store in turn that exceeds no limit together with those before it.
fn batch<'a>(
    stores: impl Iterator<Item = &'a StoreId>,
    limits: &BTreeSet<Limit>,
    most: usize,
) -> Vec<StoreId> {
    let mut of_store: BTreeMap<StoreId, Vec<&Limit>> = BTreeMap::new();
    for limit in limits {
        limit.0.iter().for_each(|store| of_store.entry(*store).or_default().push(limit));
    }
    let mut batch = BTreeSet::new();
    for store in stores {
        let has_room = |(stores, spare): &&Limit| {
            stores.iter().filter(|id| batch.contains(*id)).count().cast_signed() < *spare
        };
        if batch.len() < most && of_store.get(store).into_iter().flatten().all(has_room) {
            batch.insert(*store);
        }
    }
    batch.into_iter().collect()
}
