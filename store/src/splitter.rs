//! Splits Regions that are too large, or that PD wants to split.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::pdpb::SplitReason;
use tracing::{debug, info, warn};

use crate::engine::Order;
use crate::region::{
    Body, BucketBounds, Buckets, MAX_PARTS, Peer, Split, SplitPart, SplitPoints, Thresholds,
};
use crate::{KeyRange, StoreCore, keys};

/// Longest wait for IDs from PD. The next check tries the split again.
const ASK_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum At {
    /// At these keys, except for those outside the Region.
    Keys(Vec<Bytes>),
    /// At the key that divides the data into two halves of the same size.
    Half,
}

/// Scans Regions that are too large, or whose size or buckets are not known exactly, and splits those that
/// are too large. Runs until dropped.
pub async fn run(core: Arc<StoreCore>, pd: pd_client::Client) {
    let mut looks = tokio::time::interval(core.tuning.split_check);
    looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        let Some(handle) = core.handle() else { continue };
        let t = core.tuning.thresholds;
        let large = |peer: &Arc<Peer>| peer.size.bytes() >= t.max_bytes || peer.size.keys() >= t.max_keys;
        let unknown = |peer: &Arc<Peer>| !peer.size.is_counted() || lacks_buckets(&core, peer);
        let due = |peer: &Arc<Peer>| (large(peer) || unknown(peer)) && peer.leads(handle);
        let due = core.regions.all().into_iter().filter(due);
        for peer in due.collect::<Vec<_>>() {
            let Some(turn) = peer.admin_turn() else { continue };
            let cut = async {
                let points = points(&core, &peer).await?;
                if points.is_empty() {
                    return Ok(());
                }
                split(&core, &pd, &peer, At::Keys(points)).await
            };
            if let Err(why) = cut.await {
                debug!(store = %core.id, region = %peer.region_id(), why, "region not split");
            }
            drop(turn);
        }
    }
}

/// Whether the configuration asks for buckets, and those of the Region are missing or outdated.
fn lacks_buckets(core: &StoreCore, peer: &Peer) -> bool {
    let Some(bucket_bytes) = core.tuning.bucket_bytes else { return false };
    let known = peer.buckets.load_full();
    known.is_none_or(|known| !known.are_current(&peer.range(), peer.size.bytes(), bucket_bytes))
}

/// Scans a Region, and corrects its size and its buckets. Returns the keys to split at if it is too large.
async fn points(core: &Arc<StoreCore>, peer: &Arc<Peer>) -> Result<Vec<Bytes>, String> {
    let before = (peer.size.bytes(), peer.size.keys());
    let range = peer.range();
    let (scanned, buckets) = scan(core, range.clone(), core.tuning.thresholds).await?;
    let (bytes, keys) = scanned.totals();
    peer.size.count(before, bytes, keys);
    if (bytes, keys) != before {
        // Otherwise, PD would learn only after minutes that an idle Region is empty and can merge.
        peer.wake();
    }
    if core.tuning.bucket_bytes.is_some() {
        let former = peer.buckets.load_full();
        peer.buckets.store(Some(Arc::new(Buckets::new(range, bytes, buckets, former.as_deref()))));
    }
    Ok(scanned.finish())
}

/// Returns the key with half of the bytes before it, if the Region can be split there.
async fn half(core: &Arc<StoreCore>, peer: &Arc<Peer>) -> Result<Vec<Bytes>, String> {
    let whole =
        Thresholds { split_bytes: u64::MAX, max_bytes: u64::MAX, split_keys: u64::MAX, max_keys: u64::MAX };
    let (bytes, _) = scan(core, peer.range(), whole).await?.0.totals();
    let halves = Thresholds { split_bytes: bytes.div_ceil(2).max(1), max_bytes: 0, ..whole };
    let mut points = scan(core, peer.range(), halves).await?.0.finish();
    points.truncate(1);
    Ok(points)
}

/// Visits all keys of a range. Without buckets in the configuration, the whole range is one.
async fn scan(
    core: &StoreCore,
    range: KeyRange,
    thresholds: Thresholds,
) -> Result<(SplitPoints, BucketBounds), String> {
    let (engine, bucket_bytes) = (core.engine.clone(), core.tuning.bucket_bytes.unwrap_or(u64::MAX));
    let scan = tokio::task::spawn_blocking(move || {
        let (mut points, mut buckets) = (SplitPoints::new(thresholds), BucketBounds::new(bucket_bytes));
        let (start, end) = keys::data_bounds(&range);
        engine.scan(&start, &end, Order::Ascending, &mut |key, value| {
            let key = keys::user_key(key);
            let bytes = (key.len() + value.len()) as u64;
            points.visit(key, bytes);
            buckets.visit(key, bytes);
            ControlFlow::Continue(())
        })?;
        Ok::<_, std::io::Error>((points, buckets))
    });
    scan.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

/// Splits a Region at these keys: gets IDs from PD, proposes the splits to the Region's log, and reports them
/// to PD. The caller must hold the Region's `AdminTurn`.
pub async fn split(
    core: &Arc<StoreCore>,
    pd: &pd_client::Client,
    peer: &Arc<Peer>,
    at: At,
) -> Result<(), String> {
    let wanted = match at {
        At::Keys(keys) => keys,
        At::Half => half(core, peer).await?,
    };
    let region = peer.region();
    let points = usable(&KeyRange::of(&region), wanted);
    if points.is_empty() {
        return Err("no split key lies inside the region".into());
    }
    let count = u32::try_from(points.len()).unwrap_or(u32::MAX);
    let pd = pd.with_deadline(ASK_TIMEOUT);
    // PD may not know the Region for a moment after a split, so it is asked only once.
    let ids = pd.ask_batch_split(region.as_ref().clone(), count, SplitReason::Size).await;
    let ids = ids.map_err(|error| error.to_string())?;
    let parts: Vec<SplitPart> = points
        .into_iter()
        .zip(ids)
        .map(|(key, id)| SplitPart { key, region_id: id.new_region_id, peer_ids: id.new_peer_ids })
        .collect();
    // The Region keeps what is right of each split, so the further keys are still inside.
    for parts in parts.chunks(MAX_PARTS) {
        let split = Split { epoch: peer.region().region_epoch, parts: parts.to_vec() };
        core.propose(peer.region_id(), Body::Split(split)).await?;
    }
    let made = core.regions.overlapping(&KeyRange::of(&region));
    info!(store = %core.id, region = region.id, into = ?made.iter().map(|region| region.id).collect::<Vec<_>>(), "region split");
    let made = made.iter().map(|region| region.as_ref().clone()).collect();
    if let Err(error) = pd.report_batch_split(made).await {
        // PD only logs the report. It learns of the Regions from their heartbeats.
        warn!(store = %core.id, region = region.id, %error, "cannot report a split to PD");
    }
    Ok(())
}

/// Returns the keys at which a Region can be split, sorted and without duplicates.
fn usable(range: &KeyRange, mut keys: Vec<Bytes>) -> Vec<Bytes> {
    keys.retain(|key| range.can_split_at(key));
    keys.sort();
    keys.dedup();
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_outside_or_twice_are_left_out() {
        let keys = ["m", "b", "z", "c", "m", "a"].map(|key| Bytes::from_static(key.as_bytes()));
        assert_eq!(usable(&KeyRange::new("b", "x"), keys.to_vec()), ["c", "m"]);
    }
}
