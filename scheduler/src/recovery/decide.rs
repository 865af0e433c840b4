//! Decides the next step of a recovery from the reports of the surviving stores.

use std::collections::{BTreeMap, BTreeSet};

use super::newest::Newest;
use super::{Demotion, ForceLeaders, Recovery, RecoveryError, RecoveryStage, ReplicaReport, StorePlan};
use crate::model::{Peer, PeerId, PeerRole, RegionEpoch, RegionId, RegionMeta, StoreId};

type Plans = BTreeMap<StoreId, StorePlan>;

pub(super) enum Decision {
    Plan(RecoveryStage, Plans),
    /// Decide again once this many IDs are reserved.
    NeedIds(u64),
    ExitForceLeader,
    Finish,
}

impl Recovery {
    /// Leaders that were just forced demote the lost voters first, because the next plan ends their
    /// leadership.
    pub(super) fn decide(&self) -> Result<Decision, RecoveryError> {
        let newest = Newest::of(&self.reports).without(|region| self.has_only_witnesses(region));
        let demotes = self.demote(&newest);
        if !demotes.is_empty() {
            return Ok(Decision::Plan(RecoveryStage::DemoteFailedVoter, demotes));
        }
        let stopped: Vec<&RegionMeta> =
            newest.regions().filter(|region| self.has_lost_majority(region, &newest)).collect();
        if !stopped.is_empty() {
            return Ok(self.force_leaders(&newest, &stopped));
        }
        let damaged = self.force_damaged(&newest);
        if !damaged.is_empty() {
            return Ok(Decision::Plan(RecoveryStage::ForceLeader, damaged));
        }
        if let Some(decision) = self.fill_holes(&newest)? {
            return Ok(decision);
        }
        Ok(if newest.is_any_forced() { Decision::ExitForceLeader } else { Decision::Finish })
    }

    fn survives(&self, store: StoreId) -> bool {
        self.request.stores.contains_key(&store)
    }

    fn can_lead(&self, store: StoreId) -> bool {
        self.request.stores.get(&store).is_some_and(|can_lead| *can_lead)
    }

    /// Whether only witnesses survive to lead the Region. They could never serve it or send its data, so its
    /// keys are lost.
    fn has_only_witnesses(&self, region: &RegionMeta) -> bool {
        let mut survivors = region.peers.iter().filter(|peer| self.can_lead(peer.store)).peekable();
        survivors.peek().is_some() && survivors.all(|peer| peer.is_witness)
    }

    /// The voters on stores that are lost.
    fn lost_voters<'a>(&'a self, region: &'a RegionMeta) -> impl Iterator<Item = &'a Peer> {
        let voters = region.peers.iter().filter(|peer| peer.role != PeerRole::Learner);
        voters.filter(move |peer| !self.survives(peer.store))
    }

    /// Whether the surviving voters cannot elect a leader because others are lost.
    fn has_lost_majority(&self, region: &RegionMeta, newest: &Newest<'_>) -> bool {
        let votes =
            |peer: &Peer| self.survives(peer.store) && !newest.has_lost_entries(region.id, peer.store);
        self.lost_voters(region).next().is_some() && !region.has_majority(votes)
    }

    /// Whether the Region cannot elect a leader although it has lost no store: too many voters have lost
    /// entries.
    fn is_damaged(&self, region: &RegionMeta, newest: &Newest<'_>) -> bool {
        let votes = |peer: &Peer| !newest.has_lost_entries(region.id, peer.store);
        self.lost_voters(region).next().is_none() && !region.has_majority(votes)
    }

    fn demote(&self, newest: &Newest<'_>) -> Plans {
        let mut plans = Plans::new();
        for region in newest.regions() {
            let Some(store) = newest.led_without_majority(region.id) else { continue };
            let mut lost = self.ignored_voters(region, store, newest);
            if !lost.is_empty() {
                lost.extend(self.destroyed_learners(region, newest));
                let demotion = Demotion { region: region.clone(), lost };
                plans.entry(store).or_default().demotes.push(demotion);
            }
        }
        plans
    }

    /// The learners whose stores survive but no longer have the replica, such as a TiFlash learner that had
    /// the newest log. A store never creates a destroyed peer again, so the Region has to remove it before it
    /// can get a new one there.
    fn destroyed_learners(&self, region: &RegionMeta, newest: &Newest<'_>) -> Vec<Peer> {
        let learners = region.peers.iter().filter(|peer| peer.role == PeerRole::Learner);
        let is_gone = |peer: &&Peer| self.survives(peer.store) && !newest.has_replica(region.id, peer.store);
        learners.filter(is_gone).copied().collect()
    }

    /// The voters without which the replica on `leader` leads. All of them must be demoted, because they may
    /// lack what the others have committed without them.
    fn ignored_voters(&self, region: &RegionMeta, leader: StoreId, newest: &Newest<'_>) -> Vec<Peer> {
        let plan = self.records.last().and_then(|record| record.plans.get(&leader));
        let is_ignored = |store: StoreId| match plan.and_then(|plan| plan.force.as_ref()) {
            // The leader may have learned of this voter from its own log, after the plan was made.
            _ if !self.survives(store) => true,
            Some(force) => force.lost_stores.contains(&store),
            // An earlier recovery has forced this leader.
            None => newest.has_lost_entries(region.id, store),
        };
        let others =
            region.peers.iter().filter(|peer| peer.role != PeerRole::Learner && peer.store != leader);
        others.filter(|peer| is_ignored(peer.store)).copied().collect()
    }

    fn force_leaders(&self, newest: &Newest<'_>, stopped: &[&RegionMeta]) -> Decision {
        let best = stopped.iter().filter_map(|region| newest.best_of(region));
        let (mut leaders, learners): (Vec<_>, Vec<_>) = best.partition(|(store, _)| self.can_lead(*store));
        let mut plans = Plans::new();
        if !learners.is_empty() {
            for (store, replica) in learners {
                plans.entry(store).or_default().tombstones.push(replica.region.id);
            }
            return Decision::Plan(RecoveryStage::TombstoneTiFlashLearner, plans);
        }
        let merges = leaders.iter().any(|(_, replica)| replica.has_commit_merge);
        leaders.retain(|(_, replica)| replica.has_commit_merge == merges);
        let lost_stores = self.lost_stores(&leaders);
        for (store, replica) in leaders {
            let force = plans.entry(store).or_default().force.get_or_insert_with(|| ForceLeaders {
                lost_stores: lost_stores.clone(),
                regions: Vec::new(),
            });
            force.regions.push(replica.region.id);
        }
        let stage =
            if merges { RecoveryStage::ForceLeaderForCommitMerge } else { RecoveryStage::ForceLeader };
        Decision::Plan(stage, plans)
    }

    /// Makes the newest replicas of damaged Regions lead without voters that have lost entries.
    fn force_damaged(&self, newest: &Newest<'_>) -> Plans {
        let mut plans = Plans::new();
        if !self.request.recovers_damaged {
            return plans;
        }
        for region in newest.regions().filter(|region| self.is_damaged(region, newest)) {
            let Some((store, _)) = newest.best_of(region).filter(|(store, _)| self.can_lead(*store)) else {
                continue;
            };
            let lost_stores = without_damaged(region, store, newest);
            let force = plans.entry(store).or_default().force.get_or_insert_with(|| ForceLeaders {
                lost_stores: lost_stores.clone(),
                regions: Vec::new(),
            });
            // A plan has one list of stores for all its Regions. The others follow in the next steps.
            if force.lost_stores == lost_stores {
                force.regions.push(region.id);
            }
        }
        plans
    }

    /// The stores of these Regions that do not survive.
    fn lost_stores(&self, leaders: &[(StoreId, &ReplicaReport)]) -> Vec<StoreId> {
        let stores = leaders.iter().flat_map(|(_, replica)| &replica.region.peers).map(|peer| peer.store);
        let lost: BTreeSet<StoreId> = stores.filter(|store| !self.survives(*store)).collect();
        lost.into_iter().collect()
    }

    /// Plans a Region without data for each hole. `None` if there is no hole.
    fn fill_holes(&self, newest: &Newest<'_>) -> Result<Option<Decision>, RecoveryError> {
        let holes = newest.holes();
        if holes.is_empty() {
            return Ok(None);
        }
        let mut plans = Plans::new();
        let known: BTreeMap<RegionId, &RegionMeta> =
            newest.regions().map(|region| (region.id, region)).collect();
        for (store, replica) in newest.old_replicas(&holes) {
            let region = replica.region.id;
            let is_late = known.get(&region).is_some_and(|newer| replica.is_member_of(newer, store));
            if is_late && !replica.is_incomplete {
                return Err(RecoveryError::LateReplica { store, region });
            }
            let is_witness = replica.region.peer_on(store).is_some_and(|peer| peer.is_witness);
            if self.request.keeps_old_replicas && !is_witness {
                return Err(RecoveryError::OldReplica { store, region });
            }
            plans.entry(store).or_default().tombstones.push(region);
        }
        // One for the Region and one for its replica.
        let needed = 2 * holes.len() as u64;
        if self.ids.count < needed {
            return Ok(Some(Decision::NeedIds(needed)));
        }
        let stores = self.request.stores.keys().copied().filter(|store| self.can_lead(*store));
        let stores: Vec<StoreId> = stores.collect();
        if stores.is_empty() {
            return Err(RecoveryError::NoStore);
        }
        // Above all versions that clients and PD know of these keys, so that they accept the new Regions.
        let lost = self.request.lost.iter().map(|region| region.epoch.version);
        let version = lost.max().unwrap_or_default().max(newest.version()) + 1;
        let ids = (self.ids.first..).step_by(2);
        for ((hole, store), id) in holes.into_iter().zip(stores.into_iter().cycle()).zip(ids) {
            plans.entry(store).or_default().creates.push(RegionMeta {
                id: RegionId(id),
                start_key: hole.start_key,
                end_key: hole.end_key,
                epoch: RegionEpoch { conf_ver: 1, version },
                peers: vec![Peer::voter(PeerId(id + 1), store)],
            });
        }
        Ok(Some(Decision::Plan(RecoveryStage::CreateEmptyRegion, plans)))
    }
}

/// The stores whose voters do not count while the replica on `leader` leads a damaged Region. Voters that
/// have lost nothing count. If there is no other, one that has lost entries does, so that two stores have
/// each new write.
///
/// Without a list, a store forces no leader. So if all voters count, the list has the leader's own store.
fn without_damaged(region: &RegionMeta, leader: StoreId, newest: &Newest<'_>) -> Vec<StoreId> {
    let voters = region.peers.iter().filter(|peer| peer.role != PeerRole::Learner).map(|peer| peer.store);
    let mut lost: Vec<StoreId> = voters.filter(|store| *store != leader).collect();
    let others = lost.len();
    // A learner leads alone.
    if region.peer_on(leader).is_some_and(|peer| peer.role != PeerRole::Learner) {
        lost.retain(|store| newest.has_lost_entries(region.id, *store));
        if lost.len() == others && others > 1 {
            let second = newest.newest_among(region.id, &lost);
            lost.retain(|store| Some(*store) != second);
        }
    }
    if lost.is_empty() {
        lost.push(leader);
    }
    lost.sort_unstable();
    lost
}
