//! Creation of peers by messages, of new Regions for lost keys, and removal of peers (rule 14).
//!
//! A removal first writes a tombstone with the peer's ID to disk. Then it removes the data, and then the log.
//! A message can create a peer only if the peer's ID is above the tombstone's, and only over a range that no
//! peer here holds. A peer that is being removed holds its range until its data is gone.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::metapb::Region;
use proto::raftcore::Envelope;
use raft_core::{BootTime, Start};
use tokio::sync::mpsc;
use tracing::{debug, error, info, warn};

use crate::engine::clear;
use crate::region::{
    Peer, RegionMachine, RegionState, Stage, StateStage, epoch_of, new_region_state, peer_of, region_id,
};
use crate::{KeyRange, PeerId, RegionId, StoreCore, StoreId, keys, merger};

/// Most peers that can wait to be created. When full, messages that would create more are dropped. Leaders
/// send again.
pub const MAX_CREATIONS: usize = 1_024;
/// Interval between two checks for peers without a leader.
const STALE_LOOK: Duration = Duration::from_secs(1);
/// Pause between two rounds of requests to PD.
const ASK_PAUSE: Duration = Duration::from_millis(200);
/// A leader sends each peer a message at least once a second.
const LEADER_SILENCE: Duration = Duration::from_secs(3);

/// Most peers that one round asks PD about, so that the round stays short. The others wait for the next one.
const MAX_ASKED: usize = 64;
/// Longest wait for PD's response about one peer.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);

/// A peer that does not exist here, but has received a message.
#[derive(Clone, Debug)]
pub struct Creation {
    /// The Region as the sender knows it.
    pub region: Region,
    pub peer: PeerId,
    /// The message, without entries, because the new peer could not append them. The peer receives it once it
    /// exists. Otherwise its leader would learn only with the next heartbeat that it needs a snapshot.
    pub message: Box<Envelope>,
}

/// Why a peer is not created.
#[derive(Debug, PartialEq, Eq)]
enum Refusal {
    /// This peer, or a newer one, was removed here.
    Tombstone(PeerId),
    /// Another Region holds a part of the range, or this Region already has a peer here.
    Held(RegionId),
    NoKey,
}

/// Creates and removes peers until dropped.
pub async fn run(core: Arc<StoreCore>, pd: pd_client::Client, creations: mpsc::Receiver<Creation>) {
    // Both loops run concurrently, because creations and removals must not wait for a PD that does not
    // respond.
    tokio::join!(create_and_remove_peers(&core, creations), check_doubtful_peers(&core, &pd));
}

async fn create_and_remove_peers(core: &Arc<StoreCore>, mut creations: mpsc::Receiver<Creation>) {
    loop {
        tokio::select! {
            creation = creations.recv() => {
                let Some(creation) = creation else { return };
                if let Err(error) = create(core, creation).await {
                    error!(store = %core.id, %error, "cannot create a peer");
                }
            }
            () = core.signals.to_remove.wait_for_added() => remove_marked(core).await,
        }
    }
}

/// Removes the peers that are marked for removal. A newer peer that has replaced a marked one stays.
async fn remove_marked(core: &Arc<StoreCore>) {
    for region in core.signals.to_remove.take() {
        if !core.regions.get(region).is_some_and(|peer| peer.is_marked_for_removal()) {
            continue;
        }
        if let Err(error) = destroy(core, region).await {
            error!(store = %core.id, %region, %error, "the removal of a peer failed; the next start completes it");
        }
    }
}

async fn check_doubtful_peers(core: &StoreCore, pd: &pd_client::Client) {
    let mut leaderless = HashMap::new();
    loop {
        // Signals that arrive in the pause are handled after it, so that many messages cause only one request
        // to PD.
        tokio::time::sleep(ASK_PAUSE).await;
        let mut regions = match tokio::time::timeout(STALE_LOOK, core.signals.doubtful.wait_for_added()).await
        {
            Ok(()) => core.signals.doubtful.take(),
            Err(_) => Vec::new(),
        };
        regions.extend(find_leaderless(core, &mut leaderless));
        ask_pd(core, pd, regions).await;
    }
}

/// Starts the Raft groups that were here before, and finishes removals that a crash interrupted. A Region
/// that cannot start does not keep others from starting.
pub async fn restart(core: &Arc<StoreCore>) -> io::Result<()> {
    let (on_engine, logged) = (core.clone(), core.logged());
    let mut states = blocking(move || on_engine.states.all()).await?;
    // Normally, no two records claim the same key. Earlier versions could write such records after a split.
    // The keys then belong to the later Region, which has the higher version.
    states.sort_by_key(|state| {
        let version = state.region.as_ref().map_or(0, |region| epoch_of(region).version);
        (claims(state.stage()), Reverse(version))
    });
    // Hold all ranges before the first group runs, because it may apply a split or install a snapshot at
    // once.
    let mut peers = Vec::new();
    for state in &states {
        match state.stage() {
            StateStage::Normal | StateStage::Merging | StateStage::Applying | StateStage::Empty => {
                peers.extend(take_in(core, state).await?.map(|peer| (peer, state.clone())));
            }
            StateStage::Dying => hold(core, state),
            StateStage::Tombstone => {}
        }
    }
    for (peer, state) in peers {
        start(core, peer, state).await?;
    }
    for state in states {
        let region = region_id(&state);
        let ended = match state.stage() {
            StateStage::Dying => finish_removal(core, state, true).await,
            StateStage::Tombstone if logged.contains(&region) => remove_log(core, region).await,
            StateStage::Tombstone
            | StateStage::Normal
            | StateStage::Merging
            | StateStage::Empty
            | StateStage::Applying => Ok(()),
        };
        if let Err(error) = ended {
            error!(store = %core.id, %region, %error, "data or log of a removed peer stay on disk; the next start removes them");
        }
    }
    Ok(())
}

/// The order in which records claim their ranges. Complete data comes first.
fn claims(stage: StateStage) -> u8 {
    match stage {
        StateStage::Normal | StateStage::Merging => 0,
        StateStage::Applying => 1,
        StateStage::Dying => 2,
        StateStage::Empty | StateStage::Tombstone => 3,
    }
}

/// Registers a peer with the range of its record.
async fn take_in(core: &Arc<StoreCore>, state: &RegionState) -> io::Result<Option<Arc<Peer>>> {
    let region = state.region.clone().unwrap_or_default();
    let stage = match state.stage() {
        StateStage::Normal => Stage::Normal,
        StateStage::Merging => Stage::Merging,
        StateStage::Applying => Stage::Applying,
        StateStage::Empty | StateStage::Dying | StateStage::Tombstone => Stage::Empty,
    };
    let peer = Peer::new(state.peer(), region.clone(), stage);
    let Err(other) = core.regions.insert(peer.clone()) else { return Ok(Some(peer)) };
    let (id, peer) = (peer.region_id(), peer.id());
    if stage == Stage::Empty {
        // The peer has no data to lose. The next message for it checks again whether its range is free.
        warn!(store = %core.id, region = %id, %peer, %other, "cannot start a peer without data");
        return Ok(None);
    }
    // The other Region has written and removed keys of this one. So this peer's data is incomplete, even once
    // the other Region is gone.
    error!(store = %core.id, region = %id, %peer, %other, "cannot start a peer, because another region overlaps it. PD will replace it once it is reported as \
        down");
    let broken = RegionState { stage: StateStage::Applying.into(), ..state.clone() };
    let on_engine = core.clone();
    blocking(move || on_engine.states.put_synced(&broken)).await?;
    core.regions.insert_without_range(Peer::new(peer, region, Stage::Applying));
    Ok(None)
}

/// Starts the Raft group of a peer. A peer with a damaged log or state does not start. It keeps its range and
/// data until PD has replaced it.
async fn start(core: &Arc<StoreCore>, peer: Arc<Peer>, state: RegionState) -> io::Result<()> {
    if state.stage() == StateStage::Normal && peer_of(&peer.region(), peer.id()).is_none() {
        // The peer has applied its own removal.
        core.mark_for_removal(&peer);
        return Ok(());
    }
    let (region, id, start) = (peer.region_id(), peer.id(), core.start_of(&state));
    match create_group(core, peer, state, start).await {
        Ok(()) => Ok(()),
        Err(error @ (raft_core::Error::Inconsistent { .. } | raft_core::Error::GroupExists(_))) => {
            error!(store = %core.id, %region, peer = %id, %error, "cannot start a peer. Other regions are not affected, and PD will replace it once it is \
                reported as down");
            Ok(())
        }
        Err(error) => Err(io::Error::other(error)),
    }
}

/// Starts the Raft group of a peer that has data and no group. If its log is damaged, an empty one replaces
/// it. The peer then keeps its data, and takes part only if its Region goes on without its majority.
pub(crate) async fn start_again(core: &Arc<StoreCore>, peer: Arc<Peer>) -> io::Result<()> {
    let (on_engine, region) = (core.clone(), peer.region_id());
    let state = blocking(move || on_engine.states.get(region)).await?;
    let has_data = |state: &RegionState| matches!(state.stage(), StateStage::Normal | StateStage::Merging);
    let Some(state) = state.filter(has_data) else { return Ok(()) };
    // A split may have created the peer a moment ago. Only a log that cannot be used may be replaced.
    let start = core.start_of(&state);
    match create_group(core, peer.clone(), state.clone(), start).await {
        Ok(()) | Err(raft_core::Error::GroupExists(_)) => return Ok(()),
        Err(error @ raft_core::Error::Inconsistent { .. }) => {
            warn!(store = %core.id, %region, %error, "the peer's Raft log is damaged, so it continues from its applied data");
        }
        Err(error) => return Err(io::Error::other(error)),
    }
    create_group(core, peer, state, Start::WithoutLog).await.map_err(io::Error::other)
}

async fn create_group(
    core: &Arc<StoreCore>,
    peer: Arc<Peer>,
    state: RegionState,
    start: Start,
) -> raft_core::Result<()> {
    let Some(handle) = core.handle() else { return Ok(()) };
    let (region, config) = (peer.region_id(), core.group_config(peer.id()));
    let machine = Box::new(RegionMachine::new(core.clone(), peer, state));
    handle.create(region.0, config, start, machine).await
}

/// Creates the peer that a message is for, if nothing prevents it.
pub(crate) async fn create(core: &Arc<StoreCore>, creation: Creation) -> io::Result<()> {
    let Creation { region, peer: id, message } = creation;
    let (on_engine, region_id) = (core.clone(), region.id);
    match blocking(move || reserve(&on_engine, region, id)).await? {
        Ok((peer, state)) => {
            info!(store = %core.id, region = region_id, peer = %id, "peer created by a message");
            create_group(core, peer, state, Start::Empty).await.map_err(io::Error::other)?;
            if let Some(handle) = core.handle() {
                handle.step(*message);
            }
        }
        Err(refusal) => {
            debug!(store = %core.id, region = region_id, peer = %id, ?refusal, "peer not created");
        }
    }
    Ok(())
}

/// Takes the range for the peer and writes the peer's record.
fn reserve(
    core: &StoreCore,
    region: Region,
    peer_id: PeerId,
) -> io::Result<Result<(Arc<Peer>, RegionState), Refusal>> {
    let id = RegionId(region.id);
    if !KeyRange::default().covers(&KeyRange::of(&region)) {
        return Ok(Err(Refusal::NoKey));
    }
    if let Some(state) = core.states.get(id)? {
        match state.stage() {
            StateStage::Dying | StateStage::Tombstone if state.peer() >= peer_id => {
                return Ok(Err(Refusal::Tombstone(state.peer())));
            }
            // Only a removal may replace the record of a peer with data.
            StateStage::Normal | StateStage::Merging | StateStage::Applying | StateStage::Dying => {
                return Ok(Err(Refusal::Held(id)));
            }
            // This is a late message for an earlier peer.
            StateStage::Empty if state.peer() > peer_id => return Ok(Err(Refusal::Held(id))),
            StateStage::Empty | StateStage::Tombstone => {}
        }
    }
    let peer = Peer::new(peer_id, region.clone(), Stage::Empty);
    // From now on, a snapshot can find the peer. This lock makes it wait for the record below, which would
    // otherwise overwrite the snapshot's record.
    let mut stage = peer.stage();
    if let Err(held) = core.regions.insert(peer.clone()) {
        return Ok(Err(Refusal::Held(held.0)));
    }
    let state = RegionState::empty(region, peer_id);
    // The record must be durable before the peer can vote. Otherwise a crash could make it forget a vote and
    // vote again.
    if let Err(error) = core.states.put_synced(&state) {
        // The record may be on disk despite the error, so its range stays held until the next start.
        peer.set_stage(&mut stage, Stage::Dying);
        core.regions.detach(id);
        return Err(error);
    }
    drop(stage);
    Ok(Ok((peer, state)))
}

/// Creates a new Region without data, whose only peer is here. Does nothing if the Region is here already.
pub(crate) async fn create_region(core: &Arc<StoreCore>, region: Region) -> io::Result<()> {
    let on_engine = core.clone();
    let Some((peer, state)) = blocking(move || prepare_region(&on_engine, region)).await? else {
        return Ok(());
    };
    let start = core.start_of(&state);
    create_group(core, peer, state, start).await.map_err(io::Error::other)
}

/// Takes the range for a new Region, clears it and writes the Region's record.
fn prepare_region(core: &StoreCore, region: Region) -> io::Result<Option<(Arc<Peer>, RegionState)>> {
    let id = RegionId(region.id);
    if core.regions.get(id).is_some() {
        return Ok(None);
    }
    let range = KeyRange::of(&region);
    let own = match region.peers.as_slice() {
        [own] if own.store_id == core.id.0 && KeyRange::default().covers(&range) => PeerId(own.id),
        _ => return Err(io::Error::other("it needs a range, and one peer, which is on this store")),
    };
    if core.states.get(id)?.is_some() {
        return Err(io::Error::other("a region with this ID was here before"));
    }
    let peer = Peer::new(own, region.clone(), Stage::Normal);
    // The lock keeps others from writing the range or the record until this is done.
    let mut stage = peer.stage();
    core.regions.insert(peer.clone()).map_err(io::Error::other)?;
    let state = new_region_state(region, own);
    let (start, end) = keys::data_bounds(&range);
    let written = clear(core.engine.as_ref(), &start, &end).and_then(|()| core.states.put_synced(&state));
    if let Err(error) = written {
        // The record may be on disk despite the error, so its range stays held until the next start.
        peer.set_stage(&mut stage, Stage::Dying);
        core.regions.detach(id);
        return Err(error);
    }
    drop(stage);
    Ok(Some((peer, state)))
}

async fn destroy(core: &Arc<StoreCore>, region: RegionId) -> io::Result<()> {
    let on_engine = core.clone();
    let Some((state, had_data)) = blocking(move || condemn(&on_engine, region)).await? else { return Ok(()) };
    finish_removal(core, state, had_data).await
}

/// Stops all writes of a peer and records durably that it is being removed.
fn condemn(core: &StoreCore, region: RegionId) -> io::Result<Option<(RegionState, bool)>> {
    let Some(peer) = core.regions.get(region) else { return Ok(None) };
    let mut stage = peer.stage();
    let had_data = *stage != Stage::Empty;
    peer.set_stage(&mut stage, Stage::Dying);
    core.regions.detach(region);
    let state = core.dying_state(&peer)?;
    core.states.put_synced(&state)?;
    info!(store = %core.id, %region, peer = %peer.id(), "peer removed");
    Ok(Some((state, had_data)))
}

/// Finishes a removal: it removes the data, then the log, and then frees the range. It removes only keys that
/// the Region holds, whatever its record says.
async fn finish_removal(core: &Arc<StoreCore>, mut state: RegionState, had_data: bool) -> io::Result<()> {
    let region = region_id(&state);
    if let Some(range) = core.regions.held(region).filter(|_| had_data) {
        let on_engine = core.clone();
        blocking(move || {
            let (start, end) = keys::data_bounds(&range);
            clear(on_engine.engine.as_ref(), &start, &end)
        })
        .await?;
    }
    remove_log(core, region).await?;
    state.set_stage(StateStage::Tombstone);
    if let Some(region) = &mut state.region {
        (region.start_key, region.end_key) = (bytes::Bytes::new(), bytes::Bytes::new());
    }
    let on_engine = core.clone();
    blocking(move || on_engine.states.put_synced(&state)).await?;
    core.regions.release(region);
    Ok(())
}

async fn remove_log(core: &StoreCore, region: RegionId) -> io::Result<()> {
    let Some(handle) = core.handle() else { return Ok(()) };
    match handle.destroy(region.0).await {
        Ok(()) | Err(raft_core::Error::NoGroup(_)) => {}
        Err(error) => return Err(io::Error::other(error)),
    }
    core.forget_log(region);
    Ok(())
}

/// Holds the range of a peer that is being removed, so that its data can be removed.
fn hold(core: &StoreCore, state: &RegionState) {
    let (region, range) = (region_id(state), KeyRange::of(&state.region.clone().unwrap_or_default()));
    if let Err(other) = core.regions.extend(region, &range) {
        warn!(store = %core.id, %region, %other, "a removed peer's data is not cleared, because another region overlaps it");
    }
}

/// Finds peers without a message from a leader for so long that PD must be asked about them. A peer without
/// data never starts an election, and so it still knows a leader that has removed it long ago.
fn find_leaderless(core: &StoreCore, since: &mut HashMap<RegionId, Instant>) -> Vec<RegionId> {
    let Some(handle) = core.handle() else { return Vec::new() };
    let now = Instant::now();
    let is_alone = |region: &RegionId| {
        handle.leader_heard(region.0).is_none_or(|heard| heard + LEADER_SILENCE < BootTime::now())
    };
    let alone: Vec<RegionId> =
        core.regions.all().iter().map(|peer| peer.region_id()).filter(is_alone).collect();
    since.retain(|region, _| alone.contains(region));
    let mut asked = Vec::new();
    for region in alone {
        let first = *since.entry(region).or_insert(now);
        if now.duration_since(first) >= core.tuning.stale_peer && asked.len() < MAX_ASKED {
            // PD is asked again after the same time.
            since.insert(region, now);
            asked.push(region);
        }
    }
    asked
}

/// Asks PD whether peers here still belong to their Regions. Those that do not are marked for removal. For
/// the others, PD's response says on which stores the Region's other peers are. If PD was not asked about a
/// peer in this round, or did not respond, the next round asks again.
async fn ask_pd(core: &StoreCore, pd: &pd_client::Client, regions: Vec<RegionId>) {
    let pd = pd.with_deadline(ASK_TIMEOUT);
    let mut waiting = regions.into_iter();
    for region in waiting.by_ref().take(MAX_ASKED) {
        let Some(peer) = core.regions.get(region) else { continue };
        match pd.get_region_by_id(region.0).await {
            Ok(Some(route)) => {
                if outlived(&peer.region(), peer.id(), &route.region) {
                    info!(store = %core.id, %region, peer = %peer.id(), "PD knows the region without this peer");
                    core.mark_for_removal(&peer);
                } else {
                    for fellow in &route.region.peers {
                        peer.learn(PeerId(fellow.id), StoreId(fellow.store_id));
                    }
                }
            }
            Ok(None) => {
                // If the record cannot be read, the target may still need the data.
                let is_needed = merger::awaits_target(core, &peer).unwrap_or(true);
                if !is_needed && is_merged(&pd, &peer.region()).await {
                    info!(store = %core.id, %region, peer = %peer.id(), "the region was merged into another one");
                    core.mark_for_removal(&peer);
                } else {
                    debug!(store = %core.id, %region, "PD does not know the region");
                }
            }
            Err(error) => {
                warn!(store = %core.id, %region, %error, "cannot look up a region in PD");
                core.signals.doubtful.add(region);
                break;
            }
        }
    }
    if waiting.len() > 0 {
        core.signals.doubtful.add_all(waiting);
    }
}

/// Whether later Regions have all keys of one that PD does not know by its ID.
async fn is_merged(pd: &pd_client::Client, known: &Region) -> bool {
    let Ok(routes) = pd.scan_regions(known.start_key.clone(), known.end_key.clone(), 0).await else {
        return false;
    };
    have_all_keys(known, routes.iter().map(|route| &route.region))
}

/// `now` has the Regions in the order of their keys.
fn have_all_keys<'a>(known: &Region, now: impl IntoIterator<Item = &'a Region>) -> bool {
    let mut covered = &known.start_key;
    for region in now {
        let is_later = region.id != known.id && epoch_of(region).version > epoch_of(known).version;
        if !is_later || region.start_key > *covered {
            return false;
        }
        covered = &region.end_key;
        if covered.is_empty() {
            return true;
        }
    }
    !known.end_key.is_empty() && *covered >= known.end_key
}

/// Whether the peer was removed after the state of the Region that it knows.
fn outlived(known: &Region, peer: PeerId, now: &Region) -> bool {
    epoch_of(now).conf_ver > epoch_of(known).conf_ver && peer_of(now, peer).is_none()
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests;
