//! Carries out commands like the Raft group of a store. Assertions check the conditions of a real group and
//! the rules of the planner.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use scheduler::{
    Action, Cause, Command, Peer, PeerChange, PeerChangeKind, PeerId, PeerRole, PlacementRule, RegionId,
    RegionMeta, RegionReport, SplitIds, StoreId, TargetRole, Time,
};

use super::regions::data_bytes;
use super::{SimCluster, SimGrowth, SimLoad, SimRegion, UNSURE_MS};

/// Time that a snapshot takes per MiB, in ms.
const SNAPSHOT_MS_PER_MIB: u64 = 5;

impl SimCluster {
    pub(super) fn carry_out(&mut self, command: &Command) {
        let now = self.now;
        let (wanted, copies_wanted) = self.voters_wanted(command.region);
        let uses_witnesses = self.planner.config().enable_witness;
        let dead: BTreeSet<StoreId> =
            self.stores.iter().filter(|(_, s)| !s.alive).map(|(id, _)| *id).collect();
        // A bad replica goes without a replacement.
        let cause = self.planner.operator(command.region).map(|operator| operator.cause);
        let discards = matches!(cause, Some(Cause::RemoveDamagedPeer | Cause::AdminForceRemovePeer));
        let (wanted, copies_wanted) = if discards { (1, 1) } else { (wanted, copies_wanted) };
        let region = self.regions.get_mut(&command.region).expect("commands are for regions that exist");
        let report = &mut region.report;
        assert_eq!(command.target.store, command.store, "a command goes to the leader's stream");
        // The heartbeat with the new state may not have arrived yet. A store drops such a command.
        if command.epoch != report.meta.epoch || command.target.id != report.leader.id {
            return;
        }
        let lives = |p: &&Peer| !dead.contains(&p.store);
        let votes = |old: PeerRole| {
            let voters = report.meta.peers.iter().filter(move |p| p.role == PeerRole::Voter || p.role == old);
            (voters.clone().filter(lives).count(), voters.count())
        };
        let (new, old) = (votes(PeerRole::IncomingVoter), votes(PeerRole::DemotingVoter));
        if new.0 * 2 <= new.1 || old.0 * 2 <= old.1 {
            // Without a majority, nothing can be committed.
            return;
        }
        let healthy = |report: &RegionReport, catching_up: &BTreeMap<PeerId, Time>| {
            let counts = |p: &&Peer| {
                matches!(p.role, PeerRole::Voter | PeerRole::IncomingVoter)
                    && !dead.contains(&p.store)
                    && !catching_up.contains_key(&p.id)
            };
            let voters = report.meta.peers.iter().filter(counts);
            (voters.clone().count(), voters.filter(|p| !p.is_witness).count())
        };
        let (before, copies_before) = healthy(report, &region.catching_up);
        let mut receivers = Vec::new();
        match &command.action {
            Action::ChangePeers(changes) => {
                let known: Vec<PeerId> = report.meta.peers.iter().map(|p| p.id).collect();
                change_peers(report, changes, &dead);
                for change in changes.iter().filter(|change| !known.contains(&change.peer.id)) {
                    let is_new = change.kind == PeerChangeKind::AddLearnerNode
                        && change.peer.role == PeerRole::Learner
                        && report.meta.peer(change.peer.id).is_some_and(|p| p.role == PeerRole::Learner)
                        && changes.len() == 1;
                    receivers.extend(is_new.then_some(change.peer));
                }
                region.catching_up.retain(|id, _| report.meta.peer(*id).is_some());
            }
            Action::SwitchWitness(new) => {
                assert!(!report.meta.is_joint() && new.id != report.leader.id, "{command:?}");
                let peer =
                    report.meta.peers.iter_mut().find(|p| p.id == new.id).expect("a peer of the region");
                assert_ne!(peer.is_witness, new.is_witness, "a store refuses a switch that changes nothing");
                peer.is_witness = new.is_witness;
                report.meta.epoch.conf_ver += 1;
                receivers.extend((!new.is_witness).then_some(*new));
            }
            Action::TransferLeader { to, any_of } => {
                // TiKV draws one of the peers, and does not try another one if that one refuses.
                let drawn = any_of.get((now.0 / 100 + command.region.0) as usize % any_of.len().max(1));
                let peer =
                    *report.meta.peer(drawn.unwrap_or(to).id).expect("the target of a transfer is a peer");
                assert!(matches!(peer.role, PeerRole::Voter | PeerRole::IncomingVoter));
                assert!(!uses_witnesses || !peer.is_witness, "a witness is never chosen to lead");
                let target = &self.stores[&peer.store];
                let refuses =
                    target.refuses_leaders || target.is_full && !self.stores[&command.store].is_full;
                if refuses || dead.contains(&peer.store) || region.catching_up.contains_key(&peer.id) {
                    return;
                }
                self.transfers += 1;
                if let Some(load) = self.loads.get(&command.region) {
                    let cold_until = now.after_ms(target.cpu.cold_ms);
                    self.reads.unserved_s += self.meters.transfer(command.region, *load, cold_until);
                }
                report.leader = peer;
                report.term += 1;
                region.sure_at = Some(now.after_ms(UNSURE_MS));
            }
            Action::Split { keys, .. } if self.splits => {
                let keys = keys.clone();
                let ids = self.new_ids(command.region, keys.len());
                self.split(command.region, &keys, &ids);
                return;
            }
            Action::Split { .. } => return,
            Action::Merge(target) => {
                let target = target.clone();
                self.merge(command.region, &target);
                return;
            }
        }
        // A witness that waits for data still votes, so it is counted before it falls behind.
        let (after, copies) = healthy(report, &region.catching_up);
        let keeps_copies = !uses_witnesses || copies >= copies_before.min(copies_wanted);
        assert!(keeps_copies, "{copies_before} healthy voters with data, then {copies}: {command:?}");
        for peer in receivers {
            assert!(!uses_witnesses || !report.leader.is_witness, "a witness sends no snapshot");
            let bytes = data_bytes(report, &peer);
            self.moved_bytes += bytes;
            self.copies += 1;
            self.meters.copy([command.store, peer.store], bytes);
            let zone = |store| self.stores[&store].labels.iter().find(|label| label.key == "zone");
            self.cross_zone_bytes += if zone(command.store) == zone(peer.store) { 0 } else { bytes };
            let arrived = match self.bandwidth_mib {
                Some(per_s) => {
                    let queue = |until: &mut Time, slowness: u64| {
                        *until = now.max(*until).after_ms((bytes >> 20) * slowness * 1_000 / per_s);
                        *until
                    };
                    let sent = queue(&mut self.stores.get_mut(&command.store).unwrap().sends_until, 1);
                    let receiver = self.stores.get_mut(&peer.store).unwrap();
                    sent.max(queue(&mut receiver.receives_until, receiver.slowness))
                }
                None => now.after_ms((bytes >> 20) * SNAPSHOT_MS_PER_MIB),
            };
            region.catching_up.insert(peer.id, arrived.after_ms(100));
        }
        assert!(after >= before.min(wanted), "{before} healthy voters, then {after}: {command:?}");
        let stores: BTreeSet<StoreId> = report.meta.peers.iter().map(|p| p.store).collect();
        assert_eq!(stores.len(), report.meta.peers.len(), "never two replicas on a store");
        region.heartbeat_at = now;
    }
}

impl SimCluster {
    /// Number of voters that the rules of the Region ask for, and how many of them are no witnesses.
    fn voters_wanted(&self, region: RegionId) -> (usize, usize) {
        let meta = &self.regions[&region].report.meta;
        let first = [&meta.start_key[..], &[0]].concat();
        let rules = self.planner.rules().applied_to(&meta.start_key, &first).unwrap_or_default();
        let voters = rules.iter().filter(|rule| rule.role != TargetRole::Learner);
        let count = |rule: &PlacementRule| usize::try_from(rule.count).unwrap();
        let copies = voters.clone().filter(|rule| !rule.is_witness).map(count).sum();
        match voters.map(count).sum() {
            0 => (self.planner.config().max_replicas, self.planner.config().max_replicas),
            voters => (voters, copies),
        }
    }

    /// Merges a Region into its neighbour, unless the neighbour has changed.
    fn merge(&mut self, source: RegionId, target: &RegionMeta) {
        if self.regions.get(&target.id).is_none_or(|region| region.report.meta.epoch != target.epoch) {
            return;
        }
        let ended = self.regions.remove(&source).expect("the region was there a moment ago");
        let region = self.regions.get_mut(&target.id).expect("checked above");
        assert!(ended.catching_up.is_empty() && region.catching_up.is_empty(), "both regions are whole");
        let (from, into) = (ended.report, &mut region.report);
        let stores = |report: &RegionReport| {
            report.meta.peers.iter().map(|p| (p.store, p.role, p.is_witness)).collect::<BTreeSet<_>>()
        };
        assert_eq!(stores(&from), stores(into), "a store merges only what it has");
        if from.meta.end_key == into.meta.start_key && !from.meta.end_key.is_empty() {
            into.meta.start_key = from.meta.start_key;
        } else {
            assert_eq!(from.meta.start_key, into.meta.end_key, "only neighbours merge");
            into.meta.end_key = from.meta.end_key;
        }
        into.meta.epoch.version = into.meta.epoch.version.max(from.meta.epoch.version) + 1;
        let until = self.now.after_ms(super::STALE_SIZE_MS);
        let stale = super::StaleSize { size_bytes: into.size_bytes, keys: into.keys, until };
        self.stale_sizes.entry(target.id).or_insert(stale).until = until;
        into.size_bytes += from.size_bytes;
        into.keys += from.keys;
        region.heartbeat_at = self.now;
    }

    /// IDs for the new Regions of a split.
    fn new_ids(&mut self, region: RegionId, count: usize) -> Vec<SplitIds> {
        let peers = self.regions[&region].report.meta.peers.len();
        let mut next_id = || {
            self.next_id += 1;
            self.next_id
        };
        let mut ids = Vec::new();
        for _ in 0..count {
            let region = RegionId(next_id());
            ids.push(SplitIds { region, peers: (0..peers).map(|_| PeerId(next_id())).collect() });
        }
        ids
    }

    /// Splits a Region at these keys, with one entry of `ids` for each new Region. The last part keeps the
    /// ID, as in TiKV. All parts have the same load, unless the Region grows at its end.
    pub(super) fn split(&mut self, id: RegionId, keys: &[Bytes], ids: &[SplitIds]) {
        let mut start = self.regions[&id].report.meta.start_key.clone();
        let version = self.regions[&id].report.meta.epoch.version + keys.len() as u64;
        let parts = keys.len() as u64 + 1;
        let is_appended = self.growth.get(&id).is_some_and(|growth| growth.at_end);
        let load = self.loads.get(&id).copied().filter(|_| !is_appended);
        let load =
            load.map(|load| SimLoad { read: load.read / parts, written: load.written / parts, ..load });
        self.loads.extend(load.map(|load| (id, load)));
        let growth = self.growth.get(&id).copied().filter(|growth| !growth.at_end);
        let growth = growth.map(|growth| SimGrowth { bytes_per_s: growth.bytes_per_s / parts, ..growth });
        self.growth.extend(growth.map(|growth| (id, growth)));
        for (key, ids) in keys.iter().zip(ids) {
            let old = &self.regions[&id];
            let mut report = old.report.clone();
            let mut catching_up = BTreeMap::new();
            report.meta.id = ids.region;
            for (peer, new_id) in report.meta.peers.iter_mut().zip(&ids.peers) {
                if let Some(until) = old.catching_up.get(&peer.id) {
                    catching_up.insert(*new_id, *until);
                }
                peer.id = *new_id;
            }
            report.leader = *report.meta.peer_on(report.leader.store).unwrap();
            (report.meta.start_key, report.meta.end_key) = (start, key.clone());
            report.meta.epoch.version = version;
            start = key.clone();
            self.loads.extend(load.map(|load| (report.meta.id, load)));
            self.growth.extend(growth.map(|growth| (report.meta.id, growth)));
            let region = SimRegion { report, catching_up, sure_at: None, heartbeat_at: self.now };
            self.regions.insert(region.report.meta.id, region);
        }
        let rest = self.regions.get_mut(&id).unwrap();
        rest.report.meta.start_key = start;
        rest.report.meta.epoch.version = version;
        rest.heartbeat_at = self.now;
    }
}

/// Changes peers like the Raft group of a store. Assertions check the conditions under which a real group
/// would refuse.
fn change_peers(report: &mut RegionReport, changes: &[PeerChange], dead: &BTreeSet<StoreId>) {
    let leader = report.leader.id;
    let peers = &mut report.meta.peers;
    let epoch = &mut report.meta.epoch;
    let is_joint = peers.iter().any(|p| p.role.is_joint());
    for change in changes.iter().filter(|change| change.kind != PeerChangeKind::RemoveNode) {
        let switches = |p: &Peer| p.id == change.peer.id && p.is_witness != change.peer.is_witness;
        assert!(!peers.iter().any(switches), "TiKV refuses a change of role with another witness flag");
    }
    match changes {
        [] => {
            assert!(is_joint, "only a joint state can be left");
            let leads = peers.iter().find(|p| p.id == leader).unwrap();
            assert_ne!(leads.role, PeerRole::DemotingVoter, "the leader cannot leave as it is demoted");
            epoch.conf_ver += peers.iter().filter(|p| p.role.is_joint()).count() as u64;
            for peer in peers.iter_mut() {
                peer.role = match peer.role {
                    PeerRole::Voter | PeerRole::IncomingVoter => PeerRole::Voter,
                    PeerRole::Learner | PeerRole::DemotingVoter => PeerRole::Learner,
                };
            }
        }
        [change] => {
            assert!(!is_joint, "no simple change inside a joint state");
            epoch.conf_ver += 1;
            let at = peers.iter().position(|p| p.id == change.peer.id);
            match (change.kind, at) {
                (PeerChangeKind::AddLearnerNode, None) => {
                    assert!(!dead.contains(&change.peer.store), "a dead store gets nothing");
                    assert!(peers.iter().all(|p| p.store != change.peer.store));
                    peers.push(change.peer);
                }
                (PeerChangeKind::AddNode, Some(at)) => {
                    assert_eq!(peers[at].role, PeerRole::Learner);
                    peers[at].role = PeerRole::Voter;
                }
                (PeerChangeKind::AddLearnerNode, Some(at)) => {
                    assert_ne!(change.peer.id, leader, "the leader is never demoted without a joint state");
                    assert_eq!(peers[at].role, PeerRole::Voter);
                    peers[at].role = PeerRole::Learner;
                }
                (PeerChangeKind::RemoveNode, Some(at)) => {
                    assert_ne!(change.peer.id, leader, "the leader is never removed");
                    peers.remove(at);
                }
                (kind, at) => panic!("{kind:?} of peer {:?}, which is at {at:?}", change.peer),
            }
        }
        several => {
            assert!(!is_joint, "no joint state inside another");
            epoch.conf_ver += several.len() as u64;
            for change in several {
                let peer = peers.iter_mut().find(|p| p.id == change.peer.id).expect("a peer of the region");
                peer.role = match (change.kind, peer.role) {
                    (PeerChangeKind::AddNode, PeerRole::Learner) => PeerRole::IncomingVoter,
                    (PeerChangeKind::AddLearnerNode, PeerRole::Voter) => PeerRole::DemotingVoter,
                    (kind, role) => panic!("{kind:?} of a {role:?}"),
                };
            }
        }
    }
    report.leader = *peers.iter().find(|p| p.id == leader).expect("the leader stays a peer");
}
