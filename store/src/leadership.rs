//! Transfers the leadership of Regions to other stores.

use std::time::Duration;

use proto::metapb::{self, PeerRole};
use raft_core::ProposeError;
use tracing::info;

use crate::StoreCore;
use crate::region::Peer;

/// Most attempts of one leadership transfer. The target must have responded a moment ago and have the whole
/// log. This is true in most of the short pauses between two writes.
const TRANSFER_TRIES: u32 = 10;
const TRANSFER_PAUSE: Duration = Duration::from_millis(50);

pub fn other_voters(peer: &Peer) -> Vec<metapb::Peer> {
    let region = peer.region();
    let others = region.peers.iter().filter(|other| other.id != peer.id().0);
    others.filter(|other| other.role() == PeerRole::Voter).copied().collect()
}

/// Transfers leadership to the peer of `targets` that has most of the log, preferring peers that are not
/// stalled.
pub async fn transfer_leadership(
    core: &StoreCore,
    peer: &Peer,
    targets: Vec<metapb::Peer>,
) -> Result<(), String> {
    let handle = core.handle().ok_or("not started")?;
    let group = peer.region_id().0;
    let mut last = "no other peer can become leader".to_owned();
    for _ in 0..TRANSFER_TRIES {
        let stalled = handle.stalled_members(group);
        let best = peer
            .with_status(handle, |status| {
                let candidates =
                    status.progress.iter().filter(|p| targets.iter().any(|target| target.id == p.id));
                candidates.max_by_key(|p| (!stalled.contains(&p.id), p.matched)).map(|p| p.id)
            })
            .flatten();
        let Some(best) = best else { return Err(last) };
        // This causes a round of heartbeats. Without it, the followers of a quiet Region do not respond often
        // enough.
        if let Err(refused) = handle.read_index(group).await {
            return Err(refused.to_string());
        }
        match handle.transfer_leader(group, best).await {
            Ok(()) => {
                info!(store = %core.id, region = group, to = best, "leadership transferred");
                return Ok(());
            }
            Err(refused @ (ProposeError::Busy(_) | ProposeError::Refused(_))) => last = refused.to_string(),
            Err(refused) => return Err(refused.to_string()),
        }
        tokio::time::sleep(TRANSFER_PAUSE).await;
    }
    Err(last)
}
