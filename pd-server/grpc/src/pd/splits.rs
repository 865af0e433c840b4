//! Region splits: new IDs for the parts, and reports of finished splits.

use std::sync::Arc;

use pd_cluster::{CallError, Cluster, LeaderSession, records};
use pd_front::Policy;
use pd_records::config::version;
use proto::methods::pd as method;
use proto::{metapb, pdpb as wire};
use scheduler::{PeerId, RegionId, SplitIds};
use tracing::info;

use super::text;
use crate::dispatch::header::{HALTED, PdError, PdResult};
use crate::dispatch::rpcs::Rpcs;
use crate::dispatch::words::{NamedLeader, Never, Normal, Store};

/// Maximum number of peers of a Region that may be split. Heartbeats have the same limit.
const PEERS_MAX: usize = 64;
/// Maximum number of Regions of a split that the log names.
const LOGGED_MAX: usize = 64;

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.on_leader(method::AskSplit, Policy::new(Store, NamedLeader, Never, Normal), ask_split);
    rpcs.on_leader(method::AskBatchSplit, Policy::new(Store, NamedLeader, Never, Normal), ask_batch_split);
    rpcs.on_leader(method::ReportBatchSplit, Policy::new(Store, NamedLeader, Never, Normal), report_batch_split);
}

/// Allocates the IDs for one new Region.
async fn ask_split(
    session: Arc<LeaderSession>,
    request: wire::AskSplitRequest,
) -> PdResult<wire::AskSplitResponse> {
    let cluster = session.cluster()?;
    let pieces = grant(&session, &cluster, request.region, 1).await?;
    let piece = pieces.into_iter().next().ok_or_else(|| PdError::unknown("no ids for the split"))?;
    Ok(wire::AskSplitResponse {
        header: None,
        new_region_id: piece.region.0,
        new_peer_ids: piece.peers.iter().map(|peer| peer.0).collect(),
    })
}

/// Allocates the IDs for several new Regions.
async fn ask_batch_split(
    session: Arc<LeaderSession>,
    request: wire::AskBatchSplitRequest,
) -> PdResult<wire::AskBatchSplitResponse> {
    let cluster = session.cluster()?;
    let version = cluster.stores().cluster_version.clone();
    if !version::knows_batch_split(&version) {
        let text =
            format!("incompatible version, the cluster version {version} knows no batch split (2.1.0 does)");
        return Err(PdError::Header(wire::ErrorType::IncompatibleVersion, text));
    }
    // Without affinity groups, which few clusters have, a split asks the planner only once.
    let has_groups = cluster.region_labels().set.groups().next().is_some();
    if has_groups
        && request.reason() != wire::SplitReason::Admin
        && let Some(region) = &request.region
    {
        let id = RegionId(region.id);
        cluster.plan(move |planner, _| planner.check_own_split(id)).await?.map_err(CallError::from)?;
    }
    let pieces = grant(&session, &cluster, request.region, request.split_count).await?;
    let ids = pieces.into_iter().map(|piece| wire::SplitId {
        new_region_id: piece.region.0,
        new_peer_ids: piece.peers.iter().map(|peer| peer.0).collect(),
    });
    Ok(wire::AskBatchSplitResponse { header: None, ids: ids.collect() })
}

/// Allocates one ID per new Region, and one for each of its peers. The number of peers is that of the Region
/// in the request. The Region's leader may have added a peer that PD does not know yet, and would reject
/// another number of IDs. For a request without peers, the number that PD knows is used.
async fn grant(
    session: &LeaderSession,
    cluster: &Cluster,
    region: Option<metapb::Region>,
    count: u32,
) -> Result<Vec<SplitIds>, PdError> {
    let region = region.ok_or_else(|| {
        PdError::Header(wire::ErrorType::RegionNotFound, "missing region for split".to_owned())
    })?;
    if cluster.halted() {
        return Err(PdError::unknown(HALTED));
    }
    if cluster.dr_status().is_some_and(|status| status.pauses_splits) {
        return Err(PdError::unknown(
            "no region is split until the data centres are in sync, because pause-region-split is on",
        ));
    }
    check_epoch(cluster, &region)?;
    if region.peers.len() > PEERS_MAX {
        let found = region.peers.len();
        return Err(PdError::unknown(format!(
            "region {} has {found} peers, at most {PEERS_MAX} are allowed",
            region.id
        )));
    }
    if count == 0 {
        return Ok(Vec::new());
    }
    let epoch = records::epoch(region.region_epoch.as_ref());
    let mut pieces = cluster.ask_split(RegionId(region.id), epoch, u64::from(count)).await?.pieces;
    if !region.peers.is_empty() {
        resize_peers(session, &mut pieces, region.peers.len()).await?;
    }
    Ok(pieces)
}

/// Gives each new Region this number of peers. The missing IDs are allocated in one step.
async fn resize_peers(session: &LeaderSession, pieces: &mut [SplitIds], peers: usize) -> PdResult<()> {
    let missing: usize = pieces.iter().map(|piece| peers.saturating_sub(piece.peers.len())).sum();
    let missing = u32::try_from(missing).map_err(|_| PdError::unknown("the split needs too many IDs"))?;
    let last = if missing > 0 { session.ids().alloc(session.term, missing).await? } else { 0 };
    let mut id = last - u64::from(missing);
    for piece in pieces {
        piece.peers.resize_with(peers, || {
            id += 1;
            PeerId(id)
        });
    }
    Ok(())
}

/// Rejects a split if the request has an older epoch than the Region that PD knows at this start key.
fn check_epoch(cluster: &Cluster, region: &metapb::Region) -> PdResult<()> {
    let Some(known) = cluster.regions().reported().get(&region.start_key) else {
        return Err(PdError::unknown(format!(
            "region not found, request region: {}",
            text::RegionText(region)
        )));
    };
    let asked = records::epoch(region.region_epoch.as_ref());
    if asked.is_older_than(known.meta.epoch) {
        return Err(PdError::unknown(format!(
            "invalid region epoch, request: {asked}, current: {}",
            known.meta.epoch
        )));
    }
    Ok(())
}

/// Checks and logs a finished split. The new Regions must cover a range without gaps.
async fn report_batch_split(
    session: Arc<LeaderSession>,
    request: wire::ReportBatchSplitRequest,
) -> PdResult<wire::ReportBatchSplitResponse> {
    session.cluster()?;
    check_pieces(&request.regions).map_err(PdError::unknown)?;
    let ids: Vec<u64> = request.regions.iter().take(LOGGED_MAX).map(|region| region.id).collect();
    info!(regions = ?ids, count = request.regions.len(), "regions split");
    Ok(wire::ReportBatchSplitResponse::default())
}

/// Checks that there are at least two Regions and that each starts where the previous one ends. The Region
/// that kept its ID is the last one. So the first in the list may also be the left neighbor of all others.
fn check_pieces(regions: &[metapb::Region]) -> Result<(), &'static str> {
    if regions.len() <= 1 {
        return Err("invalid split region");
    }
    for pair in regions.windows(2) {
        let (left, right) = (&pair[0], &pair[1]);
        if left.end_key != right.start_key || left.end_key.is_empty() {
            return Err("invalid split region");
        }
        let reversed =
            |region: &metapb::Region| !region.end_key.is_empty() && region.start_key >= region.end_key;
        if reversed(left) || reversed(right) {
            return Err("invalid split region");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::metapb::Region;

    use super::check_pieces;

    #[test]
    fn pieces_must_tile() {
        let piece = |start: &'static str, end: &'static str| Region {
            start_key: start.into(),
            end_key: end.into(),
            ..Default::default()
        };
        assert!(check_pieces(&[piece("", "b"), piece("b", "d"), piece("d", "")]).is_ok());
        for bad in [
            vec![],
            vec![piece("a", "b")],
            vec![piece("a", "b"), piece("c", "d")],
            vec![piece("b", "a"), piece("a", "c")],
            vec![piece("a", ""), piece("", "c")],
        ] {
            assert_eq!(check_pieces(&bad), Err("invalid split region"), "{bad:?}");
        }
    }
}
