//! Copies the planner and applies the proposed change to the copy.

use std::collections::BTreeMap;
use std::sync::Arc;

use smallvec::SmallVec;

use super::{ClusterChange, ForecastInput};
use crate::cluster::{SchedulerName, Store, Stores};
use crate::config::{Config, SchedulerSettings};
use crate::index::{RegionReader, RegionRef};
use crate::model::{
    NodeState, Peer, PeerRole, Rate, RegionReport, RegionView, StoreId, StoreLimit, StoreMeta, StoreState,
    Time,
};
use crate::operator::IdRange;
use crate::planner::Planner;
use crate::refusal::Refusal;
use crate::region_index::{RegionIndex, RegionLoader};

/// Maximum number of concurrent operators of each kind. Each store may send and receive this many replicas,
/// so no operator waits for another one.
const OPERATORS_MAX: usize = 4;

/// A planner with the same stores, settings and Regions, and with the change. It has no operators. The lost
/// stores are still there, but lead no Region that has a majority without them.
pub(super) fn planner_after(
    input: &ForecastInput,
    change: &ClusterChange,
    should_copy: impl FnMut() -> bool,
) -> Result<Planner, Refusal> {
    let config = unhindered(change.config.as_ref().unwrap_or(&input.config));
    let stores = stores_after(input, change)?;
    let (regions, last_id) = regions_without(&input.regions, &change.lost, should_copy);
    let mut planner = Planner::with_regions(config, 0, Time(0), regions);
    let ids = IdRange { first: last_id.saturating_add(1), count: u64::MAX - last_id };
    planner.handle_ids(Time(0), ids);
    planner.control.notes.skips_ends = true;
    planner.schedulers.keep_moves();
    let cluster = &mut planner.control.cluster;
    for store in stores.iter() {
        cluster.index.store_slot(store.meta.id)?;
    }
    cluster.stores = stores;
    cluster.stores.set_location_labels(&cluster.config.location_labels);
    cluster.labels = Arc::clone(&input.labels);
    cluster.slow = input.slow.clone();
    cluster.heat = input.heat.clone();
    cluster.heat.is_forecast = true;
    cluster.heat.set_flags(&cluster.index);
    for store in cluster.stores.iter().filter(|store| input.stores.get(store.meta.id).is_none()) {
        cluster.heat.store_is_empty(store.meta.id, input.now);
    }
    cluster.resolve_rules(Arc::clone(change.rules.as_ref().unwrap_or(&input.rules)));
    Ok(planner)
}

/// The configuration without limits that only delay operators.
///
/// Merges and schedulers that never end are left out, because they would hide the effect of the change. So
/// are splits of hot Regions, because the load of their parts is not known.
fn unhindered(config: &Config) -> Config {
    let survives_out = |scheduler: &SchedulerName| {
        SchedulerName::ENDLESS.contains(scheduler) || *scheduler == SchedulerName::SplitBucket
    };
    let settings = SchedulerSettings { split_hot_per_mille: u64::MAX, ..*config.scheduler_settings.clone() };
    Config {
        scheduler_settings: Box::new(settings),
        schedulers: config.schedulers.iter().copied().filter(|scheduler| !survives_out(scheduler)).collect(),
        hot_region_schedule_limit: config.hot_region_schedule_limit.min(OPERATORS_MAX),
        leader_schedule_limit: config.leader_schedule_limit.min(OPERATORS_MAX),
        region_schedule_limit: config.region_schedule_limit.min(OPERATORS_MAX),
        replica_schedule_limit: config.replica_schedule_limit.min(OPERATORS_MAX),
        affinity_schedule_limit: config.affinity_schedule_limit.min(OPERATORS_MAX),
        witness_schedule_limit: config.witness_schedule_limit.min(OPERATORS_MAX),
        switch_witness_interval_ms: 0,
        max_merge_region_kib: 0,
        max_affinity_merge_region_kib: 0,
        default_store_limit: StoreLimit { add_peer: Rate::UNLIMITED, remove_peer: Rate::UNLIMITED },
        store_limits: BTreeMap::new(),
        ..config.clone()
    }
}

fn stores_after(input: &ForecastInput, change: &ClusterChange) -> Result<Stores, Refusal> {
    let mut stores = input.stores.clone();
    for store in stores.iter_mut() {
        // These conditions end within minutes, so the forecast ignores them.
        store.stats.is_busy = false;
        store.stats.is_stopping = false;
        store.held_until = None;
        store.disk_use = None;
        store.stats.sending_snapshots = 0;
        store.stats.receiving_snapshots = 0;
        store.stats.applying_snapshots = 0;
    }
    for id in &change.drained {
        present(&mut stores, *id)?.meta.node_state = NodeState::Removing;
    }
    for id in &change.lost {
        present(&mut stores, *id)?;
    }
    let capacity_bytes = usual_capacity(&stores);
    for labels in &change.joined {
        let last = stores.iter().last().map_or(0, |store| store.meta.id.0);
        let id = StoreId(last.checked_add(1).ok_or(Refusal::BadRequest("no store ID is left".into()))?);
        stores.put(StoreMeta { id, node_state: NodeState::Serving, labels: labels.clone() }, input.now);
        let store = present(&mut stores, id)?;
        store.last_heartbeat = Some(input.now);
        store.stats.capacity_bytes = capacity_bytes;
        store.stats.available_bytes = capacity_bytes;
    }
    Ok(stores)
}

/// The error is `UnknownStore`, or `StoreLeaves` for a store that was removed for good.
fn present(stores: &mut Stores, id: StoreId) -> Result<&mut Store, Refusal> {
    let store = stores.get_mut(id).ok_or(Refusal::UnknownStore(id))?;
    if store.state() == StoreState::Tombstone { Err(Refusal::StoreLeaves(id)) } else { Ok(store) }
}

/// The median size of the disks. A new store gets a disk of this size.
fn usual_capacity(stores: &Stores) -> u64 {
    let up = stores.iter().filter(|store| store.state() == StoreState::Up);
    let mut sizes: Vec<u64> = up.map(|store| store.stats.capacity_bytes).filter(|size| *size > 0).collect();
    sizes.sort_unstable();
    sizes.get(sizes.len() / 2).copied().unwrap_or(0)
}

/// A copy of the Regions, and the highest ID of a Region or peer. Like any reader, it does not disturb the
/// planner.
fn regions_without(
    reader: &RegionReader,
    lost: &[StoreId],
    mut should_copy: impl FnMut() -> bool,
) -> (RegionIndex, u64) {
    let mut loader = RegionLoader::new(Time(0), reader.len());
    let mut last_id = 0_u64;
    let mut copy = |region: RegionRef<'_>| {
        let report = RegionReport { queries: region.queries(), ..settled(region.view(), lost) };
        last_id =
            report.meta.peers.iter().map(|peer| peer.id.0).fold(last_id.max(report.meta.id.0), u64::max);
        // The planner has accepted the same Region, so this does not fail.
        let _ = loader.push(&report);
    };
    reader.batches().take_while(|_| should_copy()).for_each(|batch| batch.regions().for_each(&mut copy));
    (loader.finish(), last_id)
}

/// The Region after its present change of peers, and after the election of another leader if its store is
/// lost.
fn settled(view: RegionView, lost: &[StoreId]) -> RegionReport {
    let mut report = RegionReport { pending: Vec::new(), ..report_of(view) };
    for peer in &mut report.meta.peers {
        peer.role = match peer.role {
            PeerRole::Voter | PeerRole::IncomingVoter => PeerRole::Voter,
            PeerRole::Learner | PeerRole::DemotingVoter => PeerRole::Learner,
        };
    }
    let voters = report.meta.peers.iter().filter(|peer| peer.role == PeerRole::Voter);
    let voters: SmallVec<[Peer; 5]> = voters.copied().collect();
    let is_down = |peer: &Peer| report.down.iter().any(|down| down.peer == peer.id);
    let lives = |peer: &Peer| !lost.contains(&peer.store) && !is_down(peer);
    let has_majority = report.meta.has_majority(lives);
    let leader_stays = voters.iter().any(|peer| peer.id == report.leader.id && lives(peer));
    if has_majority && !leader_stays {
        // A witness that wins the election passes the leadership on to a full replica.
        let elected = voters.iter().filter(|peer| lives(peer)).min_by_key(|peer| peer.is_witness);
        report.leader = elected.copied().unwrap_or(report.leader);
    }
    report
}

/// The heartbeat that gives the index this view.
pub(super) fn report_of(view: RegionView) -> RegionReport {
    RegionReport {
        meta: view.meta,
        leader: view.leader,
        term: view.term,
        down: view.down,
        pending: view.pending,
        size_bytes: view.size_bytes,
        keys: view.keys,
        flow: view.flow,
        interval_s: view.interval_s,
        ..RegionReport::default()
    }
}
