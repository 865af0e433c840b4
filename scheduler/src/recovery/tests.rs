use super::RecoveryStage::{
    CollectReport, CreateEmptyRegion, DemoteFailedVoter, Failed, Finished, ForceLeader,
    TombstoneTiFlashLearner,
};
use super::*;
use crate::model::{Peer, PeerId, PeerRole, RegionEpoch};

/// The first ID that is reserved for new Regions.
const FRESH_ID: u64 = 1_000;

/// Stores that carry out plans at once.
#[derive(Default)]
struct Stores(BTreeMap<StoreId, Vec<ReplicaReport>>);

/// A Region with the given range and version, and a voter on each of these stores.
fn region(id: u64, range: [&'static str; 2], version: u64, stores: &[u64]) -> RegionMeta {
    RegionMeta {
        id: RegionId(id),
        start_key: range[0].into(),
        end_key: range[1].into(),
        epoch: RegionEpoch { conf_ver: 1, version },
        peers: stores.iter().map(|store| Peer::voter(PeerId(id * 10 + store), StoreId(*store))).collect(),
    }
}

impl Stores {
    /// Adds a replica whose last entry has this index.
    fn with(mut self, store: u64, region: &RegionMeta, last: u64) -> Stores {
        let log = LogPosition { term: 5, reach: last, last, committed: 1 };
        let replica = ReplicaReport { region: region.clone(), log, ..ReplicaReport::default() };
        self.0.entry(StoreId(store)).or_default().push(replica);
        self
    }

    fn request(&self) -> RecoveryRequest {
        RecoveryRequest {
            stores: self.0.keys().map(|store| (*store, true)).collect(),
            timeout_ms: 1_000,
            plan_timeout_ms: 100,
            keeps_old_replicas: true,
            recovers_damaged: false,
            lost: Vec::new(),
        }
    }

    /// Replicas without their last entries take part again if a forced leader asks for their vote.
    fn vote(&mut self, leader: StoreId, force: &ForceLeaders) {
        let is_asked = |store: &StoreId| *store == leader || !force.lost_stores.contains(store);
        for (_, replicas) in self.0.iter_mut().filter(|(store, _)| is_asked(store)) {
            let voters = replicas.iter_mut().filter(|replica| force.regions.contains(&replica.region.id));
            voters.for_each(|voter| voter.lost_entries = false);
        }
    }

    fn carry_out(&mut self, store: StoreId, plan: &StorePlan) {
        plan.force.iter().for_each(|force| self.vote(store, force));
        let replicas = self.0.get_mut(&store).unwrap();
        let forced = plan.force.as_ref().map_or(&[][..], |force| force.regions.as_slice());
        replicas.retain(|replica| !plan.tombstones.contains(&replica.region.id));
        for replica in replicas.iter_mut() {
            replica.leads_without_majority = forced.contains(&replica.region.id);
            let demotion = plan.demotes.iter().find(|demotion| demotion.region.id == replica.region.id);
            for lost in demotion.iter().flat_map(|demotion| &demotion.lost) {
                let peer = replica.region.peers.iter_mut().find(|peer| peer.id == lost.id).unwrap();
                peer.role = PeerRole::Learner;
                replica.region.epoch.conf_ver += 1;
            }
        }
        let created = plan.creates.iter().cloned();
        replicas.extend(created.map(|region| ReplicaReport { region, ..ReplicaReport::default() }));
    }

    /// Recovers until the end. Returns the stages.
    fn recover(&mut self, recovery: &mut Recovery) -> Vec<RecoveryStage> {
        for now in (0..1_000).map(Time) {
            for store in self.0.keys().copied().collect::<Vec<_>>() {
                if let Some((step, plan)) = recovery.plan_for(now, store) {
                    self.carry_out(store, &plan);
                    recovery.handle_report(now, store, step, self.0[&store].clone());
                }
            }
            if recovery.ids_needed() > 0 {
                let ids = IdRange { first: FRESH_ID, count: recovery.ids_needed() };
                recovery.handle_ids(now, ids);
            }
            if !recovery.is_running() {
                break;
            }
        }
        recovery.records().iter().map(|record| record.stage).collect()
    }
}

fn roles(replica: &ReplicaReport) -> Vec<PeerRole> {
    replica.region.peers.iter().map(|peer| peer.role).collect()
}

#[test]
fn the_newest_replica_leads_and_demotes_the_lost_voters() {
    let stopped = region(2, ["", "k"], 3, &[1, 2, 3, 4, 5]);
    let healthy = region(9, ["k", ""], 3, &[1, 2, 3]);
    let mut stores = Stores::default().with(1, &stopped, 7).with(2, &stopped, 8);
    stores = stores.with(1, &healthy, 4).with(2, &healthy, 4);
    let mut recovery = Recovery::start(Time(0), stores.request());
    assert_eq!(stores.recover(&mut recovery), [CollectReport, ForceLeader, DemoteFailedVoter, Finished]);
    let forced: Vec<_> = recovery.records()[1].plans.iter().collect();
    let [(StoreId(2), plan)] = forced[..] else { panic!("{forced:?}") };
    let force = ForceLeaders { lost_stores: [3, 4, 5].map(StoreId).into(), regions: vec![RegionId(2)] };
    assert_eq!(plan.force, Some(force));
    use PeerRole::{Learner, Voter};
    assert_eq!(roles(&stores.0[&StoreId(2)][0]), [Voter, Voter, Learner, Learner, Learner]);
    assert_eq!(roles(&stores.0[&StoreId(2)][1]), [Voter; 3], "it has a majority");
}

#[test]
fn a_replica_that_has_lost_entries_is_no_majority_together_with_another_one() {
    let (stopped, others) = (region(2, ["", "k"], 3, &[1, 2, 3]), region(9, ["k", ""], 3, &[1, 2]));
    let mut stores = Stores::default().with(1, &stopped, 7).with(2, &stopped, 7);
    stores = stores.with(1, &others, 4).with(2, &others, 4);
    for replica in stores.0.get_mut(&StoreId(2)).unwrap() {
        replica.lost_entries = true;
    }
    let mut recovery = Recovery::start(Time(0), stores.request());
    assert_eq!(stores.recover(&mut recovery), [CollectReport, ForceLeader, DemoteFailedVoter, Finished]);
    let forced: Vec<_> = recovery.records()[1].plans.iter().collect();
    let [(StoreId(1), plan)] = forced[..] else { panic!("{forced:?}") };
    let force = ForceLeaders { lost_stores: vec![StoreId(3)], regions: vec![RegionId(2)] };
    assert_eq!(plan.force, Some(force), "Region 9 has lost no store");
}

#[test]
fn a_lost_voter_that_only_the_log_of_the_forced_leader_has_is_demoted_too() {
    let stopped = region(2, ["", ""], 3, &[1, 2, 3]);
    let mut stores = Stores::default().with(1, &stopped, 7);
    let mut recovery = Recovery::start(Time(0), stores.request());
    let report = |recovery: &mut Recovery, stores: &Stores| {
        let (step, _) = recovery.plan_for(Time(1), StoreId(1)).unwrap();
        recovery.handle_report(Time(1), StoreId(1), step, stores.0[&StoreId(1)].clone());
    };
    report(&mut recovery, &stores);
    // The forced leader has applied the rest of its log, which adds a voter.
    let leader = &mut stores.0.get_mut(&StoreId(1)).unwrap()[0];
    leader.leads_without_majority = true;
    leader.region.peers.push(Peer::voter(PeerId(24), StoreId(4)));
    report(&mut recovery, &stores);
    let demotion = &recovery.records()[2].plans[&StoreId(1)].demotes[0];
    let lost: Vec<StoreId> = demotion.lost.iter().map(|peer| peer.store).collect();
    assert_eq!(lost, [2, 3, 4].map(StoreId));
}

/// Three stores with Region 2, whose logs are all damaged, and Region 9, of which one log is damaged.
fn damaged() -> Stores {
    let (damaged, healthy) = (region(2, ["", "k"], 3, &[1, 2, 3]), region(9, ["k", ""], 3, &[1, 2, 3]));
    let mut stores = Stores::default();
    for (store, last) in [(1, 7), (2, 9), (3, 8)] {
        stores = stores.with(store, &damaged, last).with(store, &healthy, 4);
        let replicas = stores.0.get_mut(&StoreId(store)).unwrap();
        (replicas[0].lost_entries, replicas[1].lost_entries) = (true, store == 2);
    }
    stores
}

#[test]
fn a_region_with_damaged_logs_is_recovered_on_request_although_no_store_is_lost() {
    let mut stores = damaged();
    let mut recovery = Recovery::start(Time(0), stores.request());
    assert_eq!(stores.recover(&mut recovery), [CollectReport, Finished], "nobody has requested it");

    let request = RecoveryRequest { recovers_damaged: true, ..stores.request() };
    let mut recovery = Recovery::start(Time(0), request);
    assert_eq!(stores.recover(&mut recovery), [CollectReport, ForceLeader, DemoteFailedVoter, Finished]);
    let forced: Vec<_> = recovery.records()[1].plans.iter().collect();
    let [(StoreId(2), plan)] = forced[..] else { panic!("{forced:?}") };
    let force = ForceLeaders { lost_stores: vec![StoreId(1)], regions: vec![RegionId(2)] };
    assert_eq!(plan.force, Some(force), "the newest log leads, and the second newest still counts");
    use PeerRole::{Learner, Voter};
    assert_eq!(roles(&stores.0[&StoreId(2)][0]), [Learner, Voter, Voter]);
    assert_eq!(roles(&stores.0[&StoreId(2)][1]), [Voter; 3], "Region 9 has a majority");
}

#[test]
fn voters_that_have_lost_nothing_count_for_the_leader_of_a_damaged_region() {
    let mut stores = damaged();
    stores.0.get_mut(&StoreId(1)).unwrap()[0].lost_entries = false;
    let request = RecoveryRequest { recovers_damaged: true, ..stores.request() };
    let mut recovery = Recovery::start(Time(0), request);
    assert_eq!(stores.recover(&mut recovery), [CollectReport, ForceLeader, DemoteFailedVoter, Finished]);
    let force = recovery.records()[1].plans[&StoreId(2)].force.as_ref().unwrap();
    assert_eq!(force.lost_stores, [StoreId(3)]);
}

#[test]
fn the_only_replica_of_a_region_goes_on_with_a_damaged_log() {
    let mut stores = Stores::default().with(1, &region(2, ["", ""], 3, &[1]), 7);
    stores.0.get_mut(&StoreId(1)).unwrap()[0].lost_entries = true;
    let request = RecoveryRequest { recovers_damaged: true, ..stores.request() };
    let mut recovery = Recovery::start(Time(0), request);
    let stages = stores.recover(&mut recovery);
    assert_eq!(stages, [CollectReport, ForceLeader, RecoveryStage::ExitForceLeader, Finished]);
    let force = recovery.records()[1].plans[&StoreId(1)].force.as_ref().unwrap();
    assert_eq!(force.lost_stores, [StoreId(1)], "an empty list would force no leader");
}

#[test]
fn keys_without_a_replica_get_an_empty_region() {
    let (left, right) = (region(2, ["", "b"], 3, &[1, 2]), region(9, ["m", ""], 4, &[1, 2]));
    let mut stores =
        Stores::default().with(1, &left, 7).with(2, &left, 7).with(1, &right, 7).with(2, &right, 7);
    let gone = vec![region(3, ["b", "f"], 9, &[3]), region(4, ["f", "m"], 2, &[3])];
    let mut recovery = Recovery::start(Time(0), RecoveryRequest { lost: gone, ..stores.request() });
    assert_eq!(stores.recover(&mut recovery), [CollectReport, CreateEmptyRegion, Finished]);
    let created = &stores.0[&StoreId(1)][2].region;
    assert_eq!((created.id, created.epoch.version), (RegionId(FRESH_ID), 10), "newer than all lost ones");
    assert_eq!((created.start_key.as_ref(), created.end_key.as_ref()), (&b"b"[..], &b"m"[..]));
    assert_eq!(created.peers, [Peer::voter(PeerId(FRESH_ID + 1), StoreId(1))]);
    let lost: Vec<RegionId> = recovery.lost_in(created).map(|region| region.id).collect();
    assert_eq!(lost, [RegionId(3), RegionId(4)]);
}

#[test]
fn an_old_replica_of_lost_keys_is_removed_only_on_request() {
    // Region 2 was split. Store 1 has its old state, and the right half is lost.
    let (old, left) = (region(2, ["", ""], 3, &[1, 2, 3]), region(9, ["", "k"], 4, &[1, 2, 3]));
    let new = || Stores::default().with(1, &old, 7).with(2, &left, 7);
    let mut stores = new();
    let mut recovery = Recovery::start(Time(0), stores.request());
    assert_eq!(stores.recover(&mut recovery), [CollectReport, Failed]);
    let error = RecoveryError::OldReplica { store: StoreId(1), region: RegionId(2) };
    assert_eq!(recovery.records()[1].error, Some(error));

    let mut stores = new();
    let request = RecoveryRequest { keeps_old_replicas: false, ..stores.request() };
    let mut recovery = Recovery::start(Time(0), request);
    assert_eq!(stores.recover(&mut recovery), [CollectReport, CreateEmptyRegion, Finished]);
    let kept = stores.0.values().flatten().map(|replica| replica.region.id).collect::<Vec<_>>();
    assert_eq!(kept, [RegionId(FRESH_ID), RegionId(9)]);
}

#[test]
fn a_replica_that_cannot_end_its_installation_is_removed_only_on_request() {
    let (stuck, others) = (region(2, ["", "k"], 3, &[1, 2, 3]), region(9, ["k", ""], 3, &[1]));
    for keeps_old_replicas in [true, false] {
        let mut stores = Stores::default().with(1, &stuck, 0).with(1, &others, 7);
        stores.0.get_mut(&StoreId(1)).unwrap()[0].is_incomplete = true;
        let request = RecoveryRequest { keeps_old_replicas, ..stores.request() };
        let mut recovery = Recovery::start(Time(0), request);
        let stages = stores.recover(&mut recovery);
        if keeps_old_replicas {
            assert_eq!(stages, [CollectReport, Failed]);
            let error = RecoveryError::OldReplica { store: StoreId(1), region: RegionId(2) };
            assert_eq!(recovery.records()[1].error, Some(error));
        } else {
            assert_eq!(stages, [CollectReport, CreateEmptyRegion, Finished]);
            let left = stores.0[&StoreId(1)].iter().map(|replica| replica.region.id);
            assert_eq!(left.collect::<Vec<_>>(), [RegionId(9), RegionId(FRESH_ID)]);
        }
    }
}

#[test]
fn a_late_replica_of_lost_keys_is_never_removed() {
    // Region 2 was split. Store 1 has not applied that yet, and nobody else has the left half.
    let (late, right) = (region(2, ["", ""], 3, &[1, 2, 3]), region(2, ["k", ""], 4, &[1, 2, 3]));
    let mut stores = Stores::default().with(1, &late, 7).with(2, &right, 7);
    let request = RecoveryRequest { keeps_old_replicas: false, ..stores.request() };
    let mut recovery = Recovery::start(Time(0), request);
    assert_eq!(stores.recover(&mut recovery), [CollectReport, Failed]);
    let error = RecoveryError::LateReplica { store: StoreId(1), region: RegionId(2) };
    assert_eq!(recovery.records()[1].error, Some(error));
}

#[test]
fn a_removed_replica_never_leads() {
    let before = region(2, ["", ""], 3, &[1, 2, 3, 4]);
    let mut stopped = region(2, ["", ""], 3, &[1, 2, 3]);
    stopped.epoch.conf_ver = 2;
    let mut stores = Stores::default().with(1, &stopped, 7).with(4, &before, 9);
    let mut recovery = Recovery::start(Time(0), stores.request());
    assert_eq!(stores.recover(&mut recovery), [CollectReport, ForceLeader, DemoteFailedVoter, Finished]);
    assert_eq!(recovery.records()[1].plans.keys().collect::<Vec<_>>(), [&StoreId(1)]);
}

#[test]
fn a_tiflash_with_the_newest_log_gives_way() {
    let mut stopped = region(2, ["", ""], 3, &[1, 2, 3]);
    stopped.peers.push(Peer::learner(PeerId(29), StoreId(4)));
    let mut stores = Stores::default().with(1, &stopped, 7).with(4, &stopped, 8);
    let mut request = stores.request();
    request.stores.insert(StoreId(4), false);
    let mut recovery = Recovery::start(Time(0), request);
    let stages = [CollectReport, TombstoneTiFlashLearner, ForceLeader, DemoteFailedVoter, Finished];
    assert_eq!(stores.recover(&mut recovery), stages);
    assert_eq!(demoted(&recovery), [22, 23, 29], "the destroyed learner is named with the lost voters");
}

#[test]
fn a_tiflash_that_is_not_ahead_keeps_its_replica() {
    let mut stopped = region(2, ["", ""], 3, &[1, 2, 3]);
    stopped.peers.push(Peer::learner(PeerId(29), StoreId(4)));
    let mut stores = Stores::default().with(1, &stopped, 7).with(4, &stopped, 7);
    let mut request = stores.request();
    request.stores.insert(StoreId(4), false);
    let mut recovery = Recovery::start(Time(0), request);
    assert_eq!(stores.recover(&mut recovery), [CollectReport, ForceLeader, DemoteFailedVoter, Finished]);
    assert_eq!(demoted(&recovery), [22, 23]);
}

/// The IDs of the peers in all demotions.
fn demoted(recovery: &Recovery) -> Vec<u64> {
    let plans = recovery.records().iter().flat_map(|record| record.plans.values());
    plans.flat_map(|plan| &plan.demotes).flat_map(|demotion| &demotion.lost).map(|peer| peer.id.0).collect()
}

#[test]
fn a_silent_store_ends_the_recovery_in_time() {
    let stopped = region(2, ["", ""], 3, &[1, 2, 3]);
    let stores = Stores::default().with(1, &stopped, 7).with(2, &stopped, 7);
    let mut recovery = Recovery::start(Time(0), stores.request());
    let (step, _) = recovery.plan_for(Time(1), StoreId(1)).unwrap();
    assert_eq!(recovery.plan_for(Time(50), StoreId(1)), None, "it is still at work");
    assert!(recovery.plan_for(Time(101), StoreId(1)).is_some(), "the plan may have been lost");
    recovery.handle_report(Time(102), StoreId(1), step + 1, Vec::new());
    recovery.handle_report(Time(102), StoreId(3), step, Vec::new());
    assert_eq!(recovery.missing_reports(), (vec![StoreId(1), StoreId(2)], 2), "neither report counts");
    recovery.handle_report(Time(102), StoreId(1), step, stores.0[&StoreId(1)].clone());
    recovery.tick(Time(999));
    assert!(recovery.is_running());
    recovery.tick(Time(1_000));
    let last = recovery.records().last().unwrap();
    assert_eq!((last.stage, &last.error), (Failed, &Some(RecoveryError::Timeout(vec![StoreId(2)]))));
}

#[test]
fn an_aborted_recovery_ends_forced_leadership_first() {
    let stopped = region(2, ["", ""], 3, &[1, 2, 3]);
    let mut stores = Stores::default().with(1, &stopped, 7);
    let mut recovery = Recovery::start(Time(0), stores.request());
    let (step, _) = recovery.plan_for(Time(1), StoreId(1)).unwrap();
    recovery.handle_report(Time(1), StoreId(1), step, stores.0[&StoreId(1)].clone());
    recovery.abort(Time(2));
    let stages = stores.recover(&mut recovery);
    assert_eq!(stages, [CollectReport, ForceLeader, RecoveryStage::ExitForceLeader, Failed]);
    assert_eq!(recovery.records()[3].error, Some(RecoveryError::Aborted));
}

/// The Region with a witness on this store.
fn with_witness(mut region: RegionMeta, store: u64) -> RegionMeta {
    region.peers.iter_mut().for_each(|peer| peer.is_witness = peer.store == StoreId(store));
    region
}

/// The witness would not vote for the older replica. Its log has the writes that the other one lacks.
#[test]
fn a_witness_leads_only_if_its_log_is_newer_than_that_of_the_full_replica() {
    let stopped = with_witness(region(2, ["", ""], 3, &[1, 2, 3, 4, 5]), 1);
    for (last, leader) in [(7, 2), (8, 1)] {
        let mut stores = Stores::default().with(1, &stopped, last).with(2, &stopped, 7);
        let mut recovery = Recovery::start(Time(0), stores.request());
        assert_eq!(stores.recover(&mut recovery), [CollectReport, ForceLeader, DemoteFailedVoter, Finished]);
        assert_eq!(recovery.records()[1].plans.keys().collect::<Vec<_>>(), [&StoreId(leader)]);
    }
}

#[test]
fn a_region_with_only_a_witness_left_is_replaced_by_an_empty_one() {
    let lost = with_witness(region(2, ["", ""], 3, &[1, 2, 3]), 1);
    let mut stores = Stores::default().with(1, &lost, 7);
    let mut recovery = Recovery::start(Time(0), stores.request());
    assert_eq!(stores.recover(&mut recovery), [CollectReport, CreateEmptyRegion, Finished]);
    let [new] = &stores.0[&StoreId(1)][..] else { panic!("{:?}", stores.0) };
    assert_eq!((new.region.id, new.region.epoch.version), (RegionId(FRESH_ID), 4));
    assert!(!new.region.peers[0].is_witness);
}

#[test]
fn the_data_of_a_tiflash_stops_the_recovery_of_a_region_with_only_a_witness_left() {
    let mut lost = with_witness(region(2, ["", ""], 3, &[1, 2, 3, 4]), 1);
    lost.peers[3].role = PeerRole::Learner;
    let mut stores = Stores::default().with(1, &lost, 7).with(4, &lost, 7);
    let mut request = stores.request();
    request.stores.insert(StoreId(4), false);
    let mut recovery = Recovery::start(Time(0), request);
    stores.recover(&mut recovery);
    let error = RecoveryError::OldReplica { store: StoreId(4), region: RegionId(2) };
    assert_eq!(recovery.records().last().unwrap().error, Some(error));
}
