//! The state of affinity groups for display: how many of their Regions are on the stores of the group.

use std::collections::BTreeSet;

use pd_limits::Budget;
use pd_records::region_labels::AffinityGroupRecord;
use scheduler::{AffinityGroup, KeyRange, PeerRole, RegionRef, StoreId};

use crate::{CallError, Cluster, RegionScan};

/// Groups that are counted before other tasks get a turn.
const GROUPS_PER_TURN: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupPhase {
    /// The group has no key ranges or no stores, or one of its stores is not available.
    Pending,
    /// Some Regions are not on the stores of the group yet.
    Preparing,
    /// All Regions are on the stores of the group.
    Stable,
}

#[derive(Clone, Debug)]
pub struct GroupState {
    pub group: AffinityGroupRecord,
    pub phase: GroupPhase,
    pub ranges: usize,
    pub regions: u64,
    /// Regions with their voters on the stores of the group, and their leader on its first store.
    pub gathered: u64,
}

impl Cluster {
    /// The states of the affinity groups with these IDs, or of all.
    pub async fn affinity_groups(
        &self,
        ids: Option<&BTreeSet<String>>,
        passes: &Budget,
    ) -> Result<Vec<GroupState>, CallError> {
        let working = self.plan(|planner, _| planner.group_stores()).await?;
        let present = self.region_labels();
        let groups: Vec<&AffinityGroupRecord> = match ids {
            Some(ids) => ids.iter().filter_map(|id| present.set.group(id)).collect(),
            None => present.set.groups().collect(),
        };
        let mut states = Vec::with_capacity(groups.len());
        for (nth, group) in groups.into_iter().enumerate() {
            if nth > 0 && nth.is_multiple_of(GROUPS_PER_TURN) {
                tokio::task::yield_now().await;
            }
            let (stores, ranges) = (group.stores(), present.compiled.group_ranges(&group.id));
            let (regions, gathered) = self.count_gathered(&ranges, &stores, passes).await;
            let phase = if ranges.is_empty() || !working.are_available(&stores) {
                GroupPhase::Pending
            } else if regions > 0 && regions == gathered {
                GroupPhase::Stable
            } else {
                GroupPhase::Preparing
            };
            states.push(GroupState { group: group.clone(), phase, ranges: ranges.len(), regions, gathered });
        }
        Ok(states)
    }

    /// The number of Regions in these ranges, and how many of them are on these stores.
    async fn count_gathered(&self, ranges: &[KeyRange], stores: &[StoreId], passes: &Budget) -> (u64, u64) {
        let (mut regions, mut gathered) = (0, 0);
        for range in ranges {
            let mut pass = RegionScan::new(&range.start_key, &range.end_key);
            pass.visit_remaining(self.regions().reported(), passes, |region| {
                if range.contains(&region.start_key(), &region.end_key()) {
                    regions += 1;
                    gathered += u64::from(is_gathered(region, stores));
                }
                true
            })
            .await;
        }
        (regions, gathered)
    }
}

fn is_gathered(region: &RegionRef<'_>, stores: &[StoreId]) -> bool {
    let voters = region.peers().filter(|peer| peer.role != PeerRole::Learner);
    AffinityGroup::is_gathered(stores, voters.map(|peer| (peer.store, peer.id == region.leader().id)))
}
