//! Finds out whether stores may stop: the needs of every Region must be met by replicas that work, and whose
//! stores are not about to stop too.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use super::needs::Need;
use super::{Absence, NAMED_MAX, Purpose, Replica, Replicas, Serving};
use crate::model::{Peer, PeerRole, RegionId, StoreId};
use crate::operator::Step;

/// What would happen if some stores stopped now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StopVerdict {
    /// Regions with a need that would not be met, counted by the worst one.
    pub endangered: BTreeMap<Purpose, u64>,
    /// Some of those with the worst of all.
    pub named: Vec<EndangeredRegion>,
    /// Those of them that only need DR Auto-Sync to leave `sync`, which a hold of the stores makes it do.
    pub needing_async: u64,
    /// Regions whose only learner would stop. That forbids nothing, or its store could never restart.
    pub only_learners: u64,
    /// Regions and key ranges that have not been reported to this planner, and whose replicas may be lagging.
    pub unknown: u64,
    /// The stores among them that can stop together.
    pub batch: Vec<StoreId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndangeredRegion {
    pub id: RegionId,
    pub loses: Purpose,
    /// The other replicas that could meet the need, but do not count.
    pub absent: Vec<(StoreId, Absence)>,
}

/// Of these stores, at most this many may stop. The number is negative if the Region lacks voters already.
type Limit = (SmallVec<[StoreId; 3]>, isize);

impl StopVerdict {
    #[must_use]
    pub fn is_safe(&self) -> bool {
        self.endangered.is_empty() && self.unknown == 0
    }

    /// Whether the stop is safe, or will be once a hold has taken effect.
    #[must_use]
    pub fn may_hold(&self) -> bool {
        self.endangered.values().sum::<u64>() == self.needing_async && self.unknown == 0
    }

    fn add(&mut self, region: EndangeredRegion) {
        *self.endangered.entry(region.loses).or_default() += 1;
        self.named.retain(|named| named.loses <= region.loses);
        if self.named.len() < NAMED_MAX && self.named.iter().all(|named| named.loses == region.loses) {
            self.named.push(region);
        }
    }
}

impl Serving {
    /// Checks the stop of `stores`, and proposes a batch of at most `batch_max` of them. Once
    /// `should_continue` returns false, the check ends, and the stop is not safe.
    pub fn check_stop(
        &self,
        stores: &BTreeSet<StoreId>,
        batch_max: usize,
        should_continue: impl FnMut() -> bool,
    ) -> StopVerdict {
        let (mut verdict, mut limits) = (StopVerdict::default(), BTreeSet::new());
        verdict.unknown = self.visit(Some(stores), should_continue, |mut region| {
            let mut unmet = self.needs_during_step(&mut region);
            let absence = |replica: &Replica<'_>| self.absence_without(stores, replica, &region);
            let chosen = region.that(|it| stores.contains(&it.peer.store));
            let working = region.that(|it| absence(it).is_none());
            unmet.retain(|need| !(need.among & chosen).is_empty() && need.spare(working - chosen) < 0);
            verdict.only_learners += u64::from(unmet.iter().any(|it| it.purpose == Purpose::OnlyLearner));
            unmet.retain(|need| match need.purpose {
                Purpose::Quorum | Purpose::Learners => true,
                Purpose::TwoSites => self.writes_need_two_sites(),
                Purpose::OnlyLearner => false,
            });
            let Some(worst) = unmet.iter().min_by_key(|need| need.purpose) else { return };

            let others = (worst.among - chosen).pick(&region.all);
            let absent = others.filter_map(|it| Some((it.peer.store, absence(it)?))).collect();
            verdict.add(EndangeredRegion { id: region.id, loses: worst.purpose, absent });
            let staying = region.that(|it| !it.is_held()) - chosen;
            verdict.needing_async +=
                u64::from(worst.purpose == Purpose::TwoSites && worst.spare(staying) < 0);

            for need in unmet.iter().filter(|_| batch_max > 0) {
                let spare = need.spare(working);
                // A Region without a majority also needs the stores that it has lost, or it will not come
                // back.
                let counted = need.among & if spare < 0 { chosen } else { chosen & working };
                limits.insert((counted.pick(&region.all).map(|it| it.peer.store).collect(), spare as isize));
            }
        });

        if verdict.unknown == 0 {
            let is_free = |id: &&StoreId| self.stores.get(id).is_some_and(|store| !store.status.is_held);
            verdict.batch = batch(stores.iter().filter(is_free), &limits, batch_max);
        }
        verdict
    }

    /// The needs before and after the step that the Region's operator may have sent.
    fn needs_during_step(&self, region: &mut Replicas<'_>) -> Vec<Need> {
        let mut needs: Vec<Need> = self.needs(region).iter().copied().collect();
        let Some(step) = self.steps.get(&region.id) else { return needs };
        let mut after: Vec<Peer> = region.all.iter().map(|it| it.peer).collect();
        step.change_roles(&mut after);
        for replica in &mut region.all {
            replica.peer = *after.iter().find(|peer| peer.id == replica.peer.id).unwrap_or(&replica.peer);
            replica.is_pending |=
                replica.peer.role == PeerRole::Learner && *step == Step::RemovePeer(replica.peer);
        }
        needs.extend(self.needs(region).iter());
        needs
    }

    /// The leader may be among the stores that stop, so the remaining voters must also reach each other.
    fn absence_without(
        &self,
        stores: &BTreeSet<StoreId>,
        replica: &Replica<'_>,
        region: &Replicas<'_>,
    ) -> Option<Absence> {
        let is_apart = |other: &Replica<'_>| {
            self.partitioned_ms(replica.peer.store, other.peer.store).is_some()
                && other.peer.role != PeerRole::Learner
                && other.absence().is_none()
                && !stores.contains(&other.peer.store)
        };
        replica.absence().or_else(|| region.all.iter().any(is_apart).then_some(Absence::Partitioned))
    }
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
