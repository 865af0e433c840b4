//! Unsafe recovery: reports the state of this store's peers to PD, and carries out PD's plans for Regions
//! that have lost the majority of their voters permanently.
//!
//! A plan can be repeated. Whatever could not be done appears in the next report, and PD plans again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use proto::eraftpb::{ConfChangeType, HardState};
use proto::metapb::{self, PeerRole, Region};
use proto::pdpb::{DemoteFailedVoters, ForceLeader, PeerReport, RecoveryPlan, StoreReport};
use proto::raft_serverpb::{PeerState, RaftLocalState, RegionLocalState};
use raft_core::{Handle, SurvivorState};
use tokio::task::JoinSet;
use tracing::{info, warn};

use crate::region::{OneChange, Peer, Stage, epoch_of, is_joint, peer_of};
use crate::{KeyRange, PeerId, RegionId, StoreCore, lifecycle, operator};

/// Interval at which a task looks whether something has happened.
const LOOK: Duration = Duration::from_millis(50);
/// Longest wait until peers lead without the lost voters. Other peers that are left may still follow a lost
/// leader for an election timeout, and refuse to vote meanwhile.
const LEAD_WITHIN: Duration = Duration::from_secs(20);
/// Longest time to demote the lost voters of one Region.
const DEMOTE_WITHIN: Duration = Duration::from_secs(20);
/// Longest wait until a peer and its data are removed.
const REMOVE_WITHIN: Duration = Duration::from_secs(60);
/// Longest wait for the groups of peers that a split has just created. A peer without a group has a damaged
/// log after that.
const START_WITHIN: Duration = Duration::from_secs(10);
/// Most Regions whose voters are demoted at the same time.
const DEMOTE_WIDTH: usize = 32;

/// Carries out one plan after the other. Nothing remains of them when this is dropped.
#[derive(Default)]
pub struct RecoveryTask {
    running: JoinSet<()>,
}

impl RecoveryTask {
    /// Begins a plan, unless an earlier one is still being carried out. PD then sends the new one again.
    pub fn begin(&mut self, core: &Arc<StoreCore>, pd: &pd_client::Client, plan: RecoveryPlan) {
        while self.running.try_join_next().is_some() {}
        if self.running.is_empty() {
            self.running.spawn(run(core.clone(), pd.clone(), plan));
        }
    }
}

/// Carries out a plan, and those with which PD responds to the reports.
async fn run(core: Arc<StoreCore>, pd: pd_client::Client, mut plan: RecoveryPlan) {
    loop {
        let step = plan.step;
        info!(store = %core.id, step, "PD is recovering regions that have lost their majority");
        carry_out(&core, plan).await;
        let peer_reports = report(&core).await;
        match pd.report_peers(core.id.0, StoreReport { peer_reports, step }).await {
            Ok(response) => match response.recovery_plan {
                Some(next) => plan = next,
                None => return,
            },
            Err(error) => {
                warn!(store = %core.id, %error, "cannot report this store's peers to PD, which will ask again");
                return;
            }
        }
    }
}

/// A plan either makes peers lead without the lost voters, or uses that. Afterwards, all voters count again.
async fn carry_out(core: &Arc<StoreCore>, plan: RecoveryPlan) {
    if let Some(force) = &plan.force_leader {
        force_leaders(core, force).await;
        return;
    }
    for region in plan.tombstones {
        remove(core, RegionId(region)).await;
    }
    for region in plan.creates {
        create(core, region).await;
    }
    let demotes = plan.demotes.into_iter().map(|demote| demote_lost(core, demote));
    futures::stream::iter(demotes).buffer_unordered(DEMOTE_WIDTH).collect::<Vec<()>>().await;
    if let Some(handle) = core.handle() {
        core.regions.all().iter().for_each(|peer| handle.lead_without(peer.region_id().0, Vec::new()));
    }
}

/// Makes the peers of these Regions lead without the lost stores.
async fn force_leaders(core: &StoreCore, force: &ForceLeader) {
    let Some(handle) = core.handle() else { return };
    let named = force.enter_force_leaders.iter().map(|region| RegionId(*region));
    let peers: Vec<Arc<Peer>> = named.filter_map(|region| core.regions.get(region)).collect();
    for peer in &peers {
        let region = peer.region();
        // If the list names only this store, all voters count. The peer here has lost entries, and leads
        // again.
        let lost = region.peers.iter().filter(|other| force.failed_stores.contains(&other.store_id));
        handle.lead_without(region.id, lost.map(|other| other.id).collect());
    }
    let deadline = Instant::now() + LEAD_WITHIN;
    while Instant::now() < deadline && !peers.iter().all(|peer| peer.leads(handle)) {
        tokio::time::sleep(LOOK).await;
    }
    for peer in peers.iter().filter(|peer| !peer.leads(handle)) {
        warn!(store = %core.id, region = %peer.region_id(), "this store's peer is not elected without the lost stores");
        handle.lead_without(peer.region_id().0, Vec::new());
    }
}

async fn demote_lost(core: &StoreCore, plan: DemoteFailedVoters) {
    let region = RegionId(plan.region_id);
    let Some(peer) = core.regions.get(region) else { return };
    let demoted = tokio::time::timeout(DEMOTE_WITHIN, async {
        while let Some(changes) = next_change(&peer.region(), peer.id(), &plan.failed_voters) {
            let changed = match peer.admin_turn() {
                Some(_turn) => operator::change(core, &peer, changes).await,
                None => Err("another command is running".to_owned()),
            };
            if let Err(why) = changed {
                info!(store = %core.id, %region, why, "lost voters are not demoted yet");
                tokio::time::sleep(LOOK).await;
            }
        }
    });
    if demoted.await.is_err() {
        warn!(store = %core.id, %region, "lost voters were not demoted in time");
    }
}

/// The next change on the way to a Region without lost voters. `None` if it has none.
fn next_change(region: &Region, own: PeerId, lost: &[metapb::Peer]) -> Option<Vec<OneChange>> {
    if is_joint(region) {
        return Some(Vec::new());
    }
    let is_lost = |peer: &&metapb::Peer| {
        peer.role() == PeerRole::Voter && lost.iter().any(|lost| lost.id == peer.id) && peer.id != own.0
    };
    let lost = region.peers.iter().find(is_lost)?;
    let learner = peer_of(region, own).filter(|own| own.role() == PeerRole::Learner);
    // A learner can be all that is left. It becomes a voter first, because a Region needs one.
    let (kind, peer) = match learner {
        Some(learner) => (ConfChangeType::AddNode, learner),
        None => (ConfChangeType::AddLearnerNode, lost),
    };
    Some(vec![OneChange { kind: kind.into(), peer: Some(*peer) }])
}

async fn remove(core: &StoreCore, region: RegionId) {
    let Some(peer) = core.regions.get(region) else { return };
    core.mark_for_removal(&peer);
    let deadline = Instant::now() + REMOVE_WITHIN;
    while core.regions.get(region).is_some() || core.regions.held(region).is_some() {
        if Instant::now() >= deadline {
            warn!(store = %core.id, %region, "this store's peer is not removed yet");
            return;
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Creates a Region without data, for keys that no store has any more.
async fn create(core: &Arc<StoreCore>, region: Region) {
    let range = KeyRange::of(&region);
    // Removes peers that wait for their first snapshot. They have no data, and no peer is left that could
    // send it.
    let is_empty = |peer: &Arc<Peer>| peer.stage_now() == Stage::Empty && peer.range().overlaps(&range);
    for peer in core.regions.all().into_iter().filter(is_empty) {
        remove(core, peer.region_id()).await;
    }
    let id = region.id;
    match lifecycle::create_region(core, region).await {
        Ok(()) => info!(store = %core.id, region = id, "region created for keys whose data is lost"),
        Err(error) => warn!(store = %core.id, region = id, %error, "the region is not created"),
    }
}

/// Reports all peers that have data. PD creates an empty Region for keys that no report has, so the reports
/// must belong to one moment.
async fn report(core: &Arc<StoreCore>) -> Vec<PeerReport> {
    let Some(handle) = core.handle() else { return Vec::new() };
    let deadline = Instant::now() + START_WITHIN;
    let mut is_late = false;
    loop {
        if !is_late && Instant::now() >= deadline {
            is_late = true;
            start_damaged(core, handle).await;
        }
        let peers = core.regions.all();
        let before = versions(&peers);
        let reports = peers.into_iter().map(|peer| report_of(handle, peer, is_late));
        let reports: Vec<PeerReport> =
            futures::future::join_all(reports).await.into_iter().flatten().collect();
        if versions(&core.regions.all()) == before && reports.len() == before.len() {
            return reports;
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Starts the groups of peers that have data and did not start, because their Raft log is damaged. Each of
/// them may be needed: as the only one left of its Region, or for its vote.
async fn start_damaged(core: &Arc<StoreCore>, handle: &Handle) {
    for peer in core.regions.all() {
        let region = peer.region_id();
        let has_data = matches!(peer.stage_now(), Stage::Normal | Stage::Merging);
        if !has_data || peer.is_marked_for_removal() || handle.status(region.0).is_some() {
            continue;
        }
        if let Err(error) = lifecycle::start_again(core, peer).await {
            warn!(store = %core.id, %region, %error, "cannot start this store's peer");
        }
    }
}

/// The peers that have data or are installing it, with their stages and the versions of their Regions. Each
/// split and merge changes them.
fn versions(peers: &[Arc<Peer>]) -> HashMap<RegionId, (Stage, u64)> {
    let known = peers.iter().map(|peer| (peer, peer.stage_now()));
    let with_data = known.filter(|(_, stage)| !matches!(stage, Stage::Empty | Stage::Dying));
    with_data.map(|(peer, stage)| (peer.region_id(), (stage, epoch_of(&peer.region()).version))).collect()
}

/// The report of a peer that has data. `None` while it installs a snapshot, which may be all that is left of
/// its Region. Also `None` while its group does not run, unless it `is_late`.
async fn report_of(handle: &Handle, peer: Arc<Peer>, is_late: bool) -> Option<PeerReport> {
    let state = match peer.stage_now() {
        Stage::Normal => PeerState::Normal,
        Stage::Merging => PeerState::Merging,
        Stage::Applying => PeerState::Applying,
        Stage::Empty | Stage::Dying => return None,
    };
    let log = match handle.survivor_state(peer.region_id().0).await {
        Some(_) if state == PeerState::Applying => return None,
        Some(log) => log,
        // Without this report, PD would replace the Region by an empty one, and the data here would be
        // removed. With an empty log, every other replica is preferred. A peer that cannot end its
        // installation never leads.
        None if is_late => SurvivorState::default(),
        None => return None,
    };
    // A commit beyond the end of the log says that the peer has lost entries. No other peer reports this.
    let committed = if log.lost_entries { log.last_index + 1 } else { log.committed };
    // PD compares the terms to find the newest log. The term of the last entry says that. The current term
    // does not, because a peer learns it before it receives the entries.
    let hard_state = HardState { term: log.last_term, vote: 0, commit: committed };
    let region = Some(peer.region().as_ref().clone());
    Some(PeerReport {
        raft_state: Some(RaftLocalState { hard_state: Some(hard_state), last_index: log.last_index }),
        region_state: Some(RegionLocalState { state: state.into(), region, ..RegionLocalState::default() }),
        is_force_leader: log.leads_without_majority,
        // A merge ends only after all peers of both Regions have applied everything, so no peer has to catch
        // up.
        has_commit_merge: false,
        applied_index: peer.with_status(handle, |status| status.applied).unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use raft_core::{Runtime, RuntimeConfig};

    use super::*;
    use crate::engine::MapEngine;
    use crate::fake_pd::Mute;
    use crate::region::{RegionState, apply_changes};
    use crate::{StoreId, Tuning};

    fn region(roles: &[PeerRole]) -> Region {
        crate::region::example(9, ["", ""], (1, 1), (1..).zip(roles).map(|(id, &role)| (id, id, role)))
    }

    /// The roles after all changes, if peer 1 leads and `lost` are lost.
    fn recovered(mut region: Region, lost: &[usize]) -> Vec<PeerRole> {
        let lost: Vec<metapb::Peer> = lost.iter().map(|at| region.peers[*at]).collect();
        while let Some(changes) = next_change(&region, PeerId(1), &lost) {
            region = apply_changes(&region, &changes).unwrap();
        }
        region.peers.iter().map(metapb::Peer::role).collect()
    }

    #[tokio::test]
    async fn a_peer_whose_log_is_damaged_is_reported_with_its_region() {
        let dir = tempfile::tempdir().unwrap();
        let config = RuntimeConfig::store(dir.path().join("raft"), "t".to_owned());
        let runtime = Runtime::start(config, Arc::new(Mute), Box::new(|_| {})).unwrap();
        // The group of such a peer does not start.
        let shared = region(&[PeerRole::Voter; 3]);
        let peer = Peer::new(PeerId(1), shared.clone(), Stage::Normal);
        let early = report_of(runtime.handle(), peer.clone(), false).await;
        assert_eq!(early, None, "a split may have just created the peer");
        let report = report_of(runtime.handle(), peer, true).await.unwrap();
        assert_eq!(report.region_state.unwrap().region, Some(shared.clone()));
        let log = RaftLocalState { hard_state: Some(HardState::default()), last_index: 0 };
        assert_eq!(report.raft_state, Some(log), "all other replicas have a newer log");
        let installing = Peer::new(PeerId(1), shared, Stage::Applying);
        let report = report_of(runtime.handle(), installing, true).await.unwrap();
        assert_eq!(report.region_state.unwrap().state(), PeerState::Applying, "its snapshot may be damaged");
        tokio::task::spawn_blocking(move || drop(runtime)).await.unwrap();
    }

    /// The log that is reported of a peer without a group, whose Raft log is empty and whose record has this
    /// index and term.
    async fn started_log(index: u64, term: u64) -> RaftLocalState {
        let dir = tempfile::tempdir().unwrap();
        let engine = Arc::new(MapEngine::open(dir.path()).unwrap());
        let core = StoreCore::new(7, StoreId(1), engine, Tuning::default());
        let config = RuntimeConfig::store(dir.path().join("raft"), "t".to_owned());
        let runtime = Runtime::start(config, Arc::new(Mute), Box::new(|_| {})).unwrap();
        core.attach(runtime.handle().clone(), runtime.groups_on_disk());
        let shared = region(&[PeerRole::Voter; 3]);
        let peer = Peer::new(PeerId(1), shared.clone(), Stage::Normal);
        let record = RegionState { region: Some(shared), peer_id: 1, index, term, ..RegionState::default() };
        core.states.put_synced(&record).unwrap();
        core.regions.insert(peer.clone()).unwrap();
        start_damaged(&core, runtime.handle()).await;
        let report = report_of(runtime.handle(), peer, false).await.unwrap();
        tokio::task::spawn_blocking(move || drop(runtime)).await.unwrap();
        report.raft_state.unwrap()
    }

    #[tokio::test]
    async fn a_peer_whose_log_is_damaged_goes_on_from_its_data() {
        let hard_state = HardState { term: 2, vote: 0, commit: 10 };
        let log = RaftLocalState { hard_state: Some(hard_state), last_index: 9 };
        assert_eq!(started_log(9, 2).await, log, "the commit says that entries are lost");
    }

    #[tokio::test]
    async fn a_peer_that_a_split_has_just_created_has_lost_nothing() {
        let hard_state = HardState { term: 1, vote: 0, commit: 1 };
        let log = RaftLocalState { hard_state: Some(hard_state), last_index: 1 };
        assert_eq!(started_log(raft_core::BOOTSTRAP_INDEX, 1).await, log);
    }

    #[test]
    fn lost_voters_are_demoted_one_by_one() {
        use PeerRole::{Learner, Voter};
        assert_eq!(recovered(region(&[Voter, Voter, Voter]), &[1, 2]), [Voter, Learner, Learner]);
        assert_eq!(recovered(region(&[Voter, Voter, Learner]), &[2]), [Voter, Voter, Learner]);
        let alone = recovered(region(&[Learner, Voter, Voter]), &[1, 2]);
        assert_eq!(alone, [Voter, Learner, Learner], "a learner that is left becomes a voter");
        let joint = region(&[Voter, PeerRole::DemotingVoter]);
        assert_eq!(next_change(&joint, PeerId(1), &[]), Some(Vec::new()), "a joint membership is left first");
    }
}
