//! Merges a Region, the source, into its neighbour, the target.
//!
//! The store that leads both Regions carries out the merge, in three steps:
//!
//! 1. `PrepareMerge` in the log of the source ends its reads and writes.
//! 2. The store waits until all peers of both Regions have applied everything. So every store has all data of
//!    the source.
//! 3. `CommitMerge` in the log of the target gives it the keys. Each peer of the target then ends the
//!    source's peer on its store.
//!
//! If a peer does not respond in time, `RefuseMerge` raises the version of the target, so that a
//! `CommitMerge` that is still under way has no effect. Once the target has changed without the source,
//! `RollbackMerge` lets the source serve again. Everything needed is in the records of the Regions, so the
//! next leader of the source can finish the merge.
//!
//! No key is lost, and no two Regions serve it:
//!
//! - `CommitMerge` names the target's epoch at the beginning. It takes effect only if nothing has changed the
//!   target's range or peers since. `RollbackMerge` is proposed only after such a change. So one of the two
//!   has an effect, never both.
//! - Before `CommitMerge`, each peer of the source has durably applied `PrepareMerge`, after which no entry
//!   changes its data or peers. So no peer serves the keys any more, and each store has them all, also after
//!   a power failure.
//! - A peer of the source keeps its data until the target's peer on its store has applied `CommitMerge`, or
//!   installs a snapshot from after it. Both write the records of the two peers in one batch.
//! - The next merge into the target waits until all its peers have applied this one. So a snapshot has to
//!   name only the last Region that was merged (`RegionState::absorbed`).

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::metapb::{Region, RegionEpoch};
use raft_core::Handle;
use tracing::debug;

use crate::leadership::{other_voters, transfer_leadership};
use crate::region::{
    Body, CommitMerge, Peer, PrepareMerge, RefuseMerge, RollbackMerge, Stage, epoch_of, peer_on,
    prepare_merge,
};
use crate::{PeerId, RegionId, StoreCore};

/// Interval between two checks for merges that an earlier leader has begun.
const LOOK: Duration = Duration::from_secs(1);
/// Pause after each round of messages to the peers.
const PAUSE: Duration = Duration::from_millis(20);
/// Longest time in which a leader learns what all peers have applied, before it begins a merge.
const LEARN_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest time for which the source waits for peers that have not applied everything. It serves nothing
/// meanwhile.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// The next step of a merge that has begun.
enum Next {
    /// Wait until all peers have applied everything. The target is led here.
    Wait(Arc<Peer>),
    /// Give the keys to the target, which has this epoch.
    Commit(Option<RegionEpoch>),
    /// Raise the version of the target, which has this epoch.
    Refuse(Option<RegionEpoch>),
    /// Let the source serve again.
    RollBack,
    /// Another store leads the target, so it has to lead the source, too.
    FollowLeader(Arc<Peer>),
    /// No peer of the target on this store knows the outcome of the merge. A peer on another store may know
    /// it. If the source has merged, PD no longer knows the source.
    AskOthers,
}

/// Finishes the merges that earlier leaders have begun. Runs until dropped.
pub async fn run(core: Arc<StoreCore>) {
    let mut looks = tokio::time::interval(LOOK);
    looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        let Some(handle) = core.handle() else { continue };
        let is_left = |peer: &Arc<Peer>| peer.stage_now() == Stage::Merging && peer.leads(handle);
        for source in core.regions.all().into_iter().filter(is_left) {
            // Another task has the turn while it merges the Region.
            let Some(turn) = source.admin_turn() else { continue };
            let core = core.clone();
            tokio::spawn(async move {
                let _turn = turn;
                if let Err(why) = finish(&core, &source).await {
                    debug!(store = %core.id, region = %source.region_id(), why, "merge not finished yet");
                }
            });
        }
    }
}

/// Merges `source` into `target`, as PD knows it. The caller must hold the source's `AdminTurn`.
pub async fn merge(core: &Arc<StoreCore>, source: &Arc<Peer>, target: &Region) -> Result<(), String> {
    let handle = core.handle().ok_or("not started")?;
    let into = core.regions.get(RegionId(target.id)).ok_or("the target has no peer here")?;
    // Nothing else may change the target until the merge is over.
    let _turn = into.admin_turn().ok_or("another command changes the target")?;
    if source.stage_now() != Stage::Merging {
        if !into.leads(handle) {
            return follow_leader(core, handle, source, &into).await;
        }
        // Reads the epoch before the stage. So the epoch cannot be that of a target that is itself being
        // merged.
        let now = into.region();
        if into.stage_now() != Stage::Normal || epoch_of(&now) != epoch_of(target) {
            return Err("the target has changed".into());
        }
        let region = source.region();
        prepare_merge(&region, &now).map_err(|refused| refused.to_string())?;
        // A leader that was just elected knows nothing of the others yet.
        let began = Instant::now();
        while !(source.is_applied_everywhere() && into.is_applied_everywhere()) {
            if began.elapsed() >= LEARN_TIMEOUT {
                return Err("a peer is behind, or its store has a version that cannot merge".into());
            }
            ask_all(handle, source, &into).await;
        }
        let prepare = PrepareMerge { epoch: region.region_epoch, target: Some(now.as_ref().clone()) };
        core.propose(source.region_id(), Body::PrepareMerge(prepare)).await?;
    }
    finish(core, source).await?;
    match source.stage_now() {
        Stage::Normal => Err("the target has changed, or a peer did not respond in time".into()),
        Stage::Empty | Stage::Applying | Stage::Merging | Stage::Dying => Ok(()),
    }
}

/// Carries on with a merge until the source is gone or serves again, or until another store leads it.
async fn finish(core: &Arc<StoreCore>, source: &Arc<Peer>) -> Result<(), String> {
    let handle = core.handle().ok_or("not started")?;
    let (began, id) = (Instant::now(), source.region_id());
    while source.stage_now() == Stage::Merging && source.leads(handle) {
        let Some(target) = target_of(core, source).map_err(|error| error.to_string())? else { break };
        let is_late = began.elapsed() >= APPLY_TIMEOUT;
        let next = next(core, handle, source, &target, is_late).map_err(|error| error.to_string())?;
        let target = RegionId(target.id);
        match next {
            Next::Wait(target) => ask_all(handle, source, &target).await,
            Next::Commit(epoch) => {
                let commit = CommitMerge { epoch, source: Some(source.region().as_ref().clone()) };
                core.propose(target, Body::CommitMerge(commit)).await?;
            }
            Next::Refuse(epoch) => {
                core.propose(target, Body::RefuseMerge(RefuseMerge { epoch })).await?;
            }
            Next::RollBack => {
                let epoch = source.region().region_epoch;
                core.propose(id, Body::RollbackMerge(RollbackMerge { epoch })).await?;
            }
            Next::FollowLeader(target) => return follow_leader(core, handle, source, &target).await,
            Next::AskOthers => {
                core.signals.doubtful.add(id);
                return transfer_leadership(core, source, other_voters(source)).await;
            }
        }
    }
    Ok(())
}

/// Causes a round of messages, in which the peers of both Regions say what they have applied. Then waits for
/// a moment.
async fn ask_all(handle: &Handle, source: &Peer, target: &Peer) {
    for peer in [source, target] {
        // A refusal lasts for a moment only, or the leadership is lost, which the caller notices.
        let _ = handle.read_index(peer.region_id().0).await;
    }
    tokio::time::sleep(PAUSE).await;
}

/// Whether the target's peer here may still need the data of this one. It does until it has changed since the
/// beginning of the merge.
pub fn awaits_target(core: &StoreCore, source: &Peer) -> io::Result<bool> {
    let Some(then) = target_of(core, source)? else { return Ok(false) };
    let here = core.regions.get(RegionId(then.id));
    let own = peer_on(&then, core.id);
    Ok(own.zip(here).is_some_and(|(own, here)| own.id == here.id().0 && !has_changed(&then, &here.region())))
}

/// Whether the target has a later epoch than at the beginning of the merge.
fn has_changed(then: &Region, now: &Region) -> bool {
    let (then, now) = (epoch_of(then), epoch_of(now));
    now.version > then.version || now.conf_ver > then.conf_ver
}

fn target_of(core: &StoreCore, source: &Peer) -> io::Result<Option<Region>> {
    Ok(core.states.get(source.region_id())?.and_then(|state| state.target))
}

/// Decides by the record of the target on this store. `then` is the target at the beginning of the merge.
///
/// The target can only take the source while it has the epoch of `then`. If the same peer has a later epoch
/// now, it has applied every change since, or a snapshot that includes them. In both cases, a merge would
/// have ended the source here. This holds for the record of a removed peer, too.
fn next(core: &StoreCore, handle: &Handle, source: &Peer, then: &Region, is_late: bool) -> io::Result<Next> {
    let id = RegionId(then.id);
    let own = peer_on(then, core.id).map(|peer| PeerId(peer.id));
    let Some(state) = core.states.get(id)?.filter(|state| Some(state.peer()) == own) else {
        return Ok(Next::AskOthers);
    };
    let now = state.region.unwrap_or_default();
    if has_changed(then, &now) {
        let is_merged = state.absorbed == source.region_id().0;
        return Ok(if is_merged { Next::AskOthers } else { Next::RollBack });
    }
    let Some(target) = core.regions.get(id).filter(|peer| peer.stage_now() != Stage::Dying) else {
        return Ok(Next::AskOthers);
    };
    if !target.leads(handle) {
        return Ok(Next::FollowLeader(target));
    }
    let has_all =
        epoch_of(&now) == epoch_of(then) && source.is_applied_everywhere() && target.is_applied_everywhere();
    Ok(match (has_all, is_late) {
        (true, _) => Next::Commit(then.region_epoch),
        (false, true) => Next::Refuse(then.region_epoch),
        (false, false) => Next::Wait(target),
    })
}

/// Transfers the leadership of the source to the store that leads the target. The merge goes on there.
async fn follow_leader(
    core: &StoreCore,
    handle: &Handle,
    source: &Peer,
    target: &Peer,
) -> Result<(), String> {
    let leader = target.with_status(handle, |status| PeerId(status.leader));
    let store = leader.and_then(|leader| target.store_of(leader)).ok_or("the target has no known leader")?;
    let region = source.region();
    let to = peer_on(&region, store).copied().ok_or("the regions have different stores")?;
    transfer_leadership(core, source, vec![to]).await
}
