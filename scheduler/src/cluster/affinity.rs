//! Affinity groups: Regions whose voters belong on the same stores. The balance leaves these Regions alone
//! while the stores of their group work, and `schedulers/gather_groups.rs` moves them there.

use std::collections::BTreeMap;

use super::{Cluster, Store, may_lead};
use crate::config::KeyRange;
use crate::index::{ListRole, Slot};
use crate::model::{RegionId, StoreId, StoreState, Time};
use crate::refusal::Refusal;
use crate::rules::{AffinityGroup, CompactLabelRule};

/// A group waits this long for a store that does not work, in ms. Then the balance may move its Regions, and
/// the group gets other stores.
const WAIT_MS: u64 = 600_000;

/// Whether stores can have the Regions of a group. A higher value is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Availability {
    Available,
    /// One of the stores does not work at the moment. The Regions stay where they are.
    Degraded,
    /// One of the stores does not work for long, is down or leaves. Or there are no stores yet.
    Expired,
}

/// Whether a store can have its part of a group.
#[derive(Clone, Copy, Debug)]
struct Part {
    availability: Availability,
    /// Since when it cannot.
    since: Time,
}

/// Which stores can hold the voters of affinity groups, and which can lead their Regions.
#[derive(Clone, Debug, Default)]
pub struct GroupStores {
    /// The parts of a voter and of the leader.
    stores: BTreeMap<StoreId, (Part, Part)>,
}

impl GroupStores {
    /// True if all these stores can have their part of a group. The first one has the leaders.
    #[must_use]
    pub fn are_available(&self, stores: &[StoreId]) -> bool {
        self.availability(stores) == Availability::Available
    }

    fn availability(&self, stores: &[StoreId]) -> Availability {
        let parts = |store: &StoreId| {
            let known = self.stores.get(store);
            known.map_or((Availability::Expired, Availability::Expired), |(voter, leader)| {
                (voter.availability, leader.availability)
            })
        };
        let leader = stores.first().map_or(Availability::Expired, |store| parts(store).1);
        stores.iter().map(|store| parts(store).0).fold(leader, Availability::max)
    }

    /// Finds out again which stores work.
    fn update(&mut self, cluster: &Cluster, now: Time) {
        let part = |store: &Store, works: bool, before: Option<&Part>| {
            if works {
                return Part { availability: Availability::Available, since: now };
            }
            let lasting = before.filter(|part| part.availability != Availability::Available);
            let since = lasting.map_or(now, |part| part.since);
            // The replicas of a store that is down are replaced, so that the group needs another store at
            // once.
            let is_lost = store.state() != StoreState::Up || store.health(now, &cluster.config).is_dead();
            let is_final = is_lost || now.ms_since(since) >= WAIT_MS;
            let availability = if is_final { Availability::Expired } else { Availability::Degraded };
            Part { availability, since }
        };
        let parts = |store: &Store| {
            let id = store.meta.id;
            let has_room = store.check_connected(now, &cluster.config).is_ok()
                && store.check_space(&cluster.config).is_ok();
            let leads = may_lead(cluster, store, now).is_ok();
            let before = self.stores.get(&id);
            let voter = part(store, has_room, before.map(|(voter, _)| voter));
            (id, (voter, part(store, leads, before.map(|(_, leader)| leader))))
        };
        self.stores = cluster.stores.iter().map(parts).collect();
    }
}

impl Cluster {
    /// True when there are affinity groups and they have an effect.
    pub fn uses_groups(&self) -> bool {
        self.config.affinity_schedule_limit > 0 && self.labels.have_groups()
    }

    /// Finds out again which stores can have their part of affinity groups.
    pub fn check_group_stores(&mut self, now: Time) {
        let mut stores = std::mem::take(&mut self.group_stores);
        if self.uses_groups() {
            stores.update(self, now);
            self.group_stores = stores;
        }
    }

    pub fn availability(&self, stores: &[StoreId]) -> Availability {
        self.group_stores.availability(stores)
    }

    /// The affinity group of a Region with this key range.
    pub fn affinity_group(&self, range: &KeyRange) -> Option<&AffinityGroup> {
        self.group_rule(range)?.affinity.as_deref()
    }

    fn group_rule(&self, range: &KeyRange) -> Option<&CompactLabelRule> {
        if self.uses_groups() { self.labels.group_rule(range) } else { None }
    }

    /// Checks that no affinity group keeps a Region with this key range on its stores. The error is
    /// `LabelForbids`.
    pub fn check_affinity(&self, region: RegionId, range: &KeyRange) -> Result<(), Refusal> {
        let keeps = |rule: &&CompactLabelRule| {
            let stores = rule.affinity.as_ref().map_or(&[][..], |group| &group.stores);
            self.availability(stores) != Availability::Expired
        };
        match self.group_rule(range).filter(keeps) {
            Some(rule) => {
                let effect = "affinity_group, so it stays on the stores of this group";
                Err(Refusal::LabelForbids { region, rule: (*rule.id).to_owned(), effect })
            }
            None => Ok(()),
        }
    }

    /// True if the Region is on these stores of its group. See [`AffinityGroup::is_gathered`].
    pub fn is_gathered(&self, slot: Slot, stores: &[StoreId]) -> bool {
        let voters = self.index.replicas(slot).into_iter().filter(|(_, role)| *role != ListRole::Learner);
        let voters = voters.map(|(store, role)| (self.index.store_id(store), role == ListRole::Leader));
        AffinityGroup::is_gathered(stores, voters)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::test_cluster;
    use crate::index::report;
    use crate::model::StoreMeta;
    use crate::rules::{LabelRule, RegionLabels};

    const STORES: [StoreId; 3] = [StoreId(1), StoreId(2), StoreId(3)];

    fn grouped() -> Cluster {
        let mut cluster = test_cluster(&[1, 2, 3, 4], &[report(1, "", "", (5, 5), &[1, 2, 3])]);
        let rule = LabelRule {
            id: "affinity_group/t".to_owned(),
            ranges: vec![KeyRange::default()],
            affinity: Some(AffinityGroup { id: "t".to_owned(), stores: STORES.to_vec() }),
            ..LabelRule::default()
        };
        cluster.labels = RegionLabels::new(vec![rule]).unwrap().into();
        cluster.config.affinity_schedule_limit = 4;
        cluster
    }

    #[test]
    fn a_group_keeps_its_regions_until_a_store_is_lost_for_long() {
        let mut cluster = grouped();
        let check_at = |at: u64, busy: &[u64], cluster: &mut Cluster| {
            for store in cluster.stores.iter_mut() {
                store.last_heartbeat = Some(Time(at));
                store.stats.is_busy = busy.contains(&store.meta.id.0);
            }
            cluster.check_group_stores(Time(at));
            let kept = cluster.check_affinity(RegionId(1), &KeyRange::default()).is_err();
            (cluster.availability(&STORES), kept)
        };
        assert_eq!(check_at(0, &[], &mut cluster), (Availability::Available, true));
        assert_eq!(
            check_at(1_000, &[2, 4], &mut cluster),
            (Availability::Available, true),
            "followers may be busy"
        );
        assert_eq!(check_at(2_000, &[1], &mut cluster), (Availability::Degraded, true));
        assert_eq!(check_at(2_000 + WAIT_MS, &[1], &mut cluster), (Availability::Expired, false));
        assert_eq!(check_at(3_000 + WAIT_MS, &[], &mut cluster), (Availability::Available, true));
        let leaving = StoreMeta {
            id: StoreId(3),
            node_state: crate::model::NodeState::Removing,
            ..StoreMeta::default()
        };
        cluster.stores.put(leaving, Time(0));
        assert_eq!(check_at(4_000 + WAIT_MS, &[], &mut cluster), (Availability::Expired, false));
        assert_eq!(cluster.availability(&[]), Availability::Expired);
        assert_eq!(
            cluster.availability(&[StoreId(1), StoreId(9)]),
            Availability::Expired,
            "an unknown store"
        );
    }

    #[test]
    fn without_a_limit_groups_have_no_effect() {
        let mut cluster = grouped();
        cluster.check_group_stores(Time(0));
        assert!(cluster.check_affinity(RegionId(1), &KeyRange::default()).is_err());
        cluster.config.affinity_schedule_limit = 0;
        assert_eq!(cluster.check_affinity(RegionId(1), &KeyRange::default()), Ok(()));
        assert!(cluster.affinity_group(&KeyRange::default()).is_none());
    }

    #[test]
    fn a_region_is_gathered_with_its_leader_on_the_first_store() {
        let cluster = grouped();
        let slot = cluster.index.find(RegionId(1)).unwrap();
        let is_gathered = |stores: &[u64]| {
            cluster.is_gathered(slot, &stores.iter().copied().map(StoreId).collect::<Vec<_>>())
        };
        assert!(is_gathered(&[1, 2, 3]) && is_gathered(&[1, 3, 2]));
        assert!(!is_gathered(&[2, 1, 3]) && !is_gathered(&[1, 2]) && !is_gathered(&[1, 2, 3, 4]));
        assert!(!is_gathered(&[1, 2, 4]) && !is_gathered(&[]));
    }
}
