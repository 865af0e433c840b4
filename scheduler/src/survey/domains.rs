//! Failure domains, such as zones, racks and hosts: which of them have failed, and which losses the Regions
//! would survive.

use std::collections::{BTreeMap, BTreeSet};

use input::number_text::grouped;
use smallvec::SmallVec;

use super::location_labels::{LocationLabels, ZONE, value};
use crate::cluster::Cluster;
use crate::index::{RegionReader, RegionRef, StoreSlot};
use crate::model::{Peer, StoreId, StoreLabel, StoreProblem, StoreState};
use crate::serving::{Needs, PeerSet, Purpose};

/// The domain of a store that lacks the label. It may be any of the others.
const UNKNOWN: usize = usize::MAX;
/// More separate failures than this within the widest domain are reported as one.
const SEPARATE_MAX: usize = 3;

/// The locations of all stores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Domains {
    /// The keys of the labels, the widest first.
    levels: Vec<String>,
    /// The level at which Regions should survive: that of the zones if the planner ignores them, else the widest.
    judged_level: usize,
    pub(super) labels: LocationLabels,
    /// Each store with its value at each level, by the store numbers of the index. A missing label is empty.
    stores: Vec<(StoreId, Vec<String>)>,
}

/// Several stores that have failed together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The labels that they share, the widest first. Empty if they share none.
    pub location: Vec<StoreLabel>,
    pub stores: Vec<StoreId>,
    /// Number of all stores at this location.
    pub of: usize,
    /// The problem of the store that has been silent for the shortest time.
    pub problem: StoreProblem,
}

/// The largest single loss after which every Region still has its majority.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Survives {
    /// Any one value of this label.
    Domain(String),
    Store,
    #[default]
    Nothing,
}

/// For each level and then for the stores themselves, the number of each store's domain.
pub(super) struct DomainNumbers {
    levels: Vec<Vec<usize>>,
    judged_level: usize,
}

impl Domains {
    pub(crate) fn of(cluster: &Cluster) -> Domains {
        // Stores that a label reserves, such as those of TiFlash, often have no location.
        let ordinary =
            cluster.stores.iter().filter(|it| it.state() == StoreState::Up && it.exclusive_label().is_none());
        let ordinary = Vec::from_iter(ordinary.map(|store| (store.meta.id, &store.meta.labels[..])));
        let configured = &cluster.config.location_labels;
        let labels = LocationLabels::of(configured, &ordinary);

        // The loss of a zone is judged alike, whether `location-labels` is empty, mistyped or out of order.
        let levels = if configured.is_empty() || labels.ignores_zones {
            labels.fitting.clone()
        } else {
            configured.clone()
        };
        let judged_level = levels.iter().position(|key| labels.ignores_zones && key == ZONE).unwrap_or(0);
        let path = |id: &StoreId| {
            let own = cluster.stores.get(*id).map_or(&[][..], |store| &store.meta.labels);
            (*id, levels.iter().map(|key| value(own, key).unwrap_or_default().to_owned()).collect())
        };
        Domains { stores: cluster.index.store_ids().iter().map(path).collect(), levels, judged_level, labels }
    }

    pub(super) fn numbers(&self) -> DomainNumbers {
        let of_level = |level: usize| {
            let mut known = BTreeMap::new();
            let number = |(_, path): &(StoreId, Vec<String>)| {
                if path[level].is_empty() {
                    return UNKNOWN;
                }
                let next = known.len();
                *known.entry(path[..=level].join("\0").to_lowercase()).or_insert(next)
            };
            self.stores.iter().map(number).collect()
        };
        let levels = (0..self.levels.len()).map(of_level).chain([(0..self.stores.len()).collect()]).collect();
        DomainNumbers { levels, judged_level: self.judged_level }
    }

    /// The meaning of a result of [`DomainNumbers::widest_survived`].
    pub(super) fn survives(&self, level: usize) -> Survives {
        match self.levels.get(level) {
            Some(label) => Survives::Domain(label.clone()),
            None if level == self.levels.len() => Survives::Store,
            None => Survives::Nothing,
        }
    }

    /// The widest label, and the number of Regions that one such domain can cost their majority. `None` if
    /// there are none.
    pub(crate) fn fragile_regions(&self, reader: &RegionReader) -> Option<(String, u64)> {
        let (label, numbers, mut count) = (self.levels.get(self.judged_level)?, self.numbers(), 0);
        reader.for_each_region(|region| {
            count += u64::from(numbers.is_fragile(numbers.widest_survived(&region)));
        });
        (count > 0).then(|| (label.clone(), count))
    }

    /// True if these stores span enough zones for a majority to survive one, but the planner ignores zones.
    pub(super) fn ignores_zones(&self, stores: &BTreeSet<StoreId>) -> bool {
        let paths = self.stores.iter().filter(|(id, _)| stores.contains(id));
        let zones = || {
            paths
                .map(|(_, path)| &path[self.judged_level])
                .filter(|zone| !zone.is_empty())
                .collect::<BTreeSet<_>>()
        };
        self.labels.ignores_zones && zones().len() >= 3
    }

    /// Groups the `failed` stores by the widest domain in which all `expected` stores have failed.
    pub(super) fn outages(
        &self,
        expected: &BTreeSet<StoreId>,
        failed: &BTreeMap<StoreId, StoreProblem>,
    ) -> Vec<Outage> {
        let stores = self.stores.iter().filter(|(id, _)| expected.contains(id) || failed.contains_key(id));
        let stores: Vec<_> = stores.collect();
        let widest = self.levels.len().min(1);
        let of_widest = |domain: Vec<&(StoreId, Vec<String>)>| {
            let parts = self.failed_parts(&domain, widest, failed);
            if parts.len() > SEPARATE_MAX {
                self.outage(&domain, widest, failed).into_iter().collect()
            } else {
                parts
            }
        };
        let all = split(&stores, widest).into_iter().flat_map(of_widest);
        all.filter(|outage| outage.stores.len() > 1).collect()
    }

    /// The failures within a domain whose stores share `depth` labels. A single store is one, too.
    fn failed_parts(
        &self,
        domain: &[&(StoreId, Vec<String>)],
        depth: usize,
        failed: &BTreeMap<StoreId, StoreProblem>,
    ) -> Vec<Outage> {
        match self.outage(domain, depth, failed) {
            None => Vec::new(),
            Some(whole) if whole.stores.len() == whole.of && !whole.location.is_empty() => vec![whole],
            Some(_) if depth == self.levels.len() => {
                domain.iter().filter_map(|store| self.outage(&[store], depth, failed)).collect()
            }
            Some(_) => split(domain, depth + 1)
                .iter()
                .flat_map(|part| self.failed_parts(part, depth + 1, failed))
                .collect(),
        }
    }

    fn outage(
        &self,
        domain: &[&(StoreId, Vec<String>)],
        depth: usize,
        failed: &BTreeMap<StoreId, StoreProblem>,
    ) -> Option<Outage> {
        let mut stores: Vec<StoreId> =
            domain.iter().map(|(id, _)| *id).filter(|id| failed.contains_key(id)).collect();
        stores.sort_unstable();
        let problem = stores.iter().map(|id| failed[id]).min()?;
        let values = &domain[0].1[..depth];
        // Stores without a label do not share a location.
        let values = if values.last().is_some_and(String::is_empty) { &[] } else { values };
        let labels = self.levels.iter().zip(values).filter(|(_, value)| !value.is_empty());
        let location =
            labels.map(|(key, value)| StoreLabel { key: key.clone(), value: value.clone() }).collect();
        Some(Outage { location, stores, of: domain.len(), problem })
    }
}

/// Groups stores by their first `depth` labels.
fn split<'a>(stores: &[&'a (StoreId, Vec<String>)], depth: usize) -> Vec<Vec<&'a (StoreId, Vec<String>)>> {
    let mut parts: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for store in stores {
        parts.entry(store.1[..depth].join("\0").to_lowercase()).or_default().push(*store);
    }
    parts.into_values().collect()
}

impl DomainNumbers {
    /// The first level at which the Region survives the loss of any one domain. It is beyond all levels if
    /// there is none.
    pub fn widest_survived(&self, region: &RegionRef<'_>) -> usize {
        let (peers, slots): (SmallVec<[Peer; 6]>, _) = (region.peers().collect(), region.store_slots());
        let needs = Needs::of(peers.iter().copied());
        let survives = |numbers: &Vec<usize>| {
            let domain = |slot: &StoreSlot| numbers.get(usize::from(slot.0));
            let outside = |lost| {
                PeerSet::of(slots, |slot| domain(slot) != domain(lost) && domain(slot) != Some(&UNKNOWN))
            };
            slots.iter().all(|lost| needs.are_met(Purpose::Quorum, outside(lost)))
        };
        self.levels.iter().position(survives).unwrap_or(self.levels.len())
    }

    /// True for a level at which a Region survives the loss of a store, but not that of a judged domain.
    pub fn is_fragile(&self, level: usize) -> bool {
        (self.judged_level + 1..self.levels.len()).contains(&level)
    }
}

impl Outage {
    /// The location as commands accept it, such as `zone=z1,rack=r2`. `None` if the stores share none.
    #[must_use]
    pub fn selector(&self) -> Option<String> {
        let terms: Vec<String> =
            self.location.iter().map(|label| format!("{}={}", label.key, label.value)).collect();
        (!terms.is_empty()).then(|| terms.join(","))
    }

    /// Such as `all 100 stores in zone z1 are disconnected`.
    pub fn words(&self) -> String {
        let (failed, all) = (grouped(self.stores.len() as u64), grouped(self.of as u64));
        let stores = if self.stores.len() == self.of {
            format!("all {all}")
        } else {
            format!("{failed} of the {all}")
        };
        let labels: Vec<String> =
            self.location.iter().map(|label| format!("{} {}", label.key, label.value)).collect();
        let problem = if self.problem == StoreProblem::Down { "down" } else { "disconnected" };
        if labels.is_empty() {
            return format!("{failed} stores are {problem}");
        }
        format!("{stores} stores in {} are {problem}", labels.join(", "))
    }
}
