//! Reads. The Raft group first confirms each with a round of messages (ReadIndex), then the engine is read.

use bytes::Bytes;
use tracing::error;

use super::request::Admitted;
use crate::region::Peer;
use crate::region_error::{self, RegionError};
use crate::{StoreCore, keys};

/// Returns once this peer has applied every write that was acknowledged before the call.
pub async fn confirm(core: &StoreCore, peer: &Peer) -> Result<(), RegionError> {
    let handle = core.handle().ok_or_else(|| region_error::region_not_found(peer.region_id()))?;
    peer.wake();
    let confirmed = handle.read_index(peer.region_id().0).await;
    confirmed.map_err(|refusal| region_error::of_refusal(&peer.region(), refusal))
}

/// The index up to which this peer has applied the log, after [`confirm`].
pub async fn applied_index(core: &StoreCore, peer: &Peer) -> Result<u64, RegionError> {
    confirm(core, peer).await?;
    let applied = core.handle().and_then(|handle| peer.with_status(handle, |status| status.applied));
    applied.ok_or_else(|| region_error::region_not_found(peer.region_id()))
}

/// Most bytes of keys and values in one response. A larger response is an error, because a shortened one
/// would mean that keys are missing.
pub const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// Returns the values in the order of `keys`.
pub async fn get(
    core: &StoreCore,
    request: &Admitted,
    keys: &[Bytes],
) -> Result<Vec<Option<Bytes>>, RegionError> {
    for key in keys {
        request.check_key(key)?;
    }
    confirm(core, &request.peer).await?;
    let mut values = Vec::with_capacity(keys.len());
    let mut bytes = 0;
    for key in keys {
        let value = core.engine.get(&keys::data_key(key)).map_err(|failed| engine_failed(core, &failed))?;
        bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        if bytes > MAX_RESPONSE_BYTES && keys.len() > 1 {
            return Err(response_too_large("fewer keys"));
        }
        values.push(value);
    }
    request.check_after(core)?;
    count(core, &request.peer, keys.len(), bytes);
    if let Some(buckets) = request.peer.buckets.load_full() {
        for (key, value) in keys.iter().zip(&values) {
            buckets.flow(key).read(1, (key.len() + value.as_ref().map_or(0, Bytes::len)) as u64);
        }
    }
    Ok(values)
}

/// Counts a read for the next heartbeats of the Region and the store.
pub fn count(core: &StoreCore, peer: &Peer, keys: usize, bytes: usize) {
    for flow in [&peer.flow, &peer.recent_reads, &core.flow] {
        flow.read(keys as u64, bytes as u64);
    }
}

/// The error for a response above [`MAX_RESPONSE_BYTES`].
pub fn response_too_large(instead: &str) -> RegionError {
    region_error::other(format!("the response would exceed {MAX_RESPONSE_BYTES} bytes; ask for {instead}"))
}

/// The error for an engine that cannot be read. The client may retry on another store.
pub fn engine_failed(core: &StoreCore, failed: &std::io::Error) -> RegionError {
    error!(store = %core.id, %failed, "the engine cannot be read");
    region_error::other(format!("the engine cannot be read: {failed}"))
}
