//! Look-ups of Regions. They read the published index directly, without a lock and without asking the cluster owner.

use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use pd_cluster::{Cluster, LeaderSession, Routes};
use pd_member::region_sync::Regions;
use proto::{metapb, pdpb as wire};
use scheduler::{RegionId, RegionView};
use tonic::{Request, Response, Status};

use super::confirmed_sessions::ConfirmedSessions;
use super::conversions::region_to_wire;
use super::header::CallRefusal;
use super::region_queries;

/// Most Regions in the answer to a scan, which is about 20 MiB.
pub const SCAN_MAX: usize = 100_000;
/// Estimated size in bytes of a Region in an answer, with keys of usual length and three peers.
pub const REGION_BYTES: usize = 200;
/// Regions that are read at a time.
const PAGE: usize = 1_024;

/// The data from which a look-up is answered.
pub enum RegionSource {
    /// This member is the leader.
    Leader(Arc<LeaderSession>, Arc<Cluster>),
    /// This member is a follower with a recent copy of what the leader knows.
    Follower(Box<Routes>),
}

impl RegionSource {
    pub fn of(session: Arc<LeaderSession>) -> Result<Self, CallRefusal> {
        let cluster = session.cluster()?;
        Ok(Self::Leader(session, cluster))
    }

    pub fn routes(&self) -> &Routes {
        match self {
            Self::Leader(_, cluster) => cluster.regions(),
            Self::Follower(routes) => routes,
        }
    }

    /// The buckets that the Region's leader last reported, if the caller wants them. Only PD's leader has them.
    pub fn buckets(&self, region: RegionId, wanted: bool) -> Option<metapb::Buckets> {
        match self {
            Self::Leader(session, _) => region_queries::buckets(session, region, wanted),
            Self::Follower(_) => None,
        }
    }

    /// Creates the answer. If there is no Region, the leader answers without one. A follower returns an error, so that
    /// the client asks the leader.
    fn found(
        &self,
        view: Option<RegionView>,
        need_buckets: bool,
    ) -> Result<wire::GetRegionResponse, CallRefusal> {
        match (view, self) {
            (Some(view), _) => {
                let region = region_to_wire(&view);
                Ok(wire::GetRegionResponse {
                    header: None,
                    region: region.region,
                    leader: region.leader,
                    down_peers: region.down_peers,
                    pending_peers: region.pending_peers,
                    buckets: self.buckets(view.meta.id, need_buckets),
                })
            }
            (None, Self::Leader(..)) => Ok(wire::GetRegionResponse::default()),
            (None, Self::Follower(_)) => {
                let text = "region not found on this follower".to_owned();
                Err(CallRefusal::Header(wire::ErrorType::RegionNotFound, text))
            }
        }
    }
}

/// The Region that contains a key.
pub async fn get_region(
    known: RegionSource,
    request: wire::GetRegionRequest,
) -> Result<wire::GetRegionResponse, CallRefusal> {
    known.found(known.routes().get(&request.region_key), request.need_buckets)
}

/// The Region that contains a key, from a leader that still reads its Regions after a start. None if its file does
/// not have it. Then the call has to wait.
pub async fn get_from_file(
    regions: &Regions,
    sessions: &ConfirmedSessions,
    request: &wire::GetRegionRequest,
) -> Result<Option<Response<wire::GetRegionResponse>>, Status> {
    let unread = regions.unread().await;
    let Some(view) = unread.and_then(|unread| unread.get(&request.region_key)) else { return Ok(None) };
    let wire::Region { region, leader, .. } = region_to_wire(&view);
    let found = wire::GetRegionResponse { region, leader, ..Default::default() };
    let request = Request::new(request.clone());
    sessions.without_cluster().lead(request, |_, _| ready(Ok(found))).await.map(Some)
}

/// The Region before the one that contains a key.
pub async fn get_prev_region(
    known: RegionSource,
    request: wire::GetRegionRequest,
) -> Result<wire::GetRegionResponse, CallRefusal> {
    known.found(known.routes().get_prev(&request.region_key), request.need_buckets)
}

pub async fn get_region_by_id(
    known: RegionSource,
    request: wire::GetRegionByIdRequest,
) -> Result<wire::GetRegionResponse, CallRefusal> {
    known.found(known.routes().get_by_id(RegionId(request.region_id)), request.need_buckets)
}

/// The Regions in key order, from the one that contains the start key. A reversed range has no Regions.
pub async fn scan_regions(
    known: RegionSource,
    request: wire::ScanRegionsRequest,
) -> Result<wire::ScanRegionsResponse, CallRefusal> {
    let limit = limit(request.limit);
    let reversed = !request.end_key.is_empty() && request.start_key >= request.end_key;
    let views = if reversed {
        Vec::new()
    } else {
        scan(known.routes(), request.start_key, &request.end_key, limit).await
    };
    check_length(views.len())?;
    let mut answer = wire::ScanRegionsResponse::default();
    for view in &views {
        let region = region_to_wire(view);
        answer.region_metas.extend(region.region.clone());
        answer.leaders.push(region.leader.unwrap_or_default());
        answer.regions.push(region);
    }
    Ok(answer)
}

/// Most Regions that a scan reads, for the limit in the request. It can be one more than a response holds, so that
/// [`check_length`] notices a range that is too large.
pub fn limit(asked: i32) -> usize {
    usize::try_from(asked).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX).min(SCAN_MAX + 1)
}

/// Rejects a scan that has found too many Regions. TiDB and BR scan without a limit and assume that the response is
/// complete, so they would silently miss the rest of a truncated one.
pub fn check_length(found: usize) -> Result<(), CallRefusal> {
    if found > SCAN_MAX {
        return Err(CallRefusal::unknown(format!(
            "the scan exceeds the limit of {SCAN_MAX} Regions per response: set a limit of at most {SCAN_MAX}, and \
             continue from the last end key"
        )));
    }
    Ok(())
}

/// Estimated size in bytes of the answer to a scan that finds as many Regions as requested.
pub fn answer_bytes(asked: i32) -> usize {
    limit(asked) * REGION_BYTES
}

/// Scans page by page, so that a long scan does not delay other calls of its thread.
pub async fn scan(regions: &Routes, mut from: Bytes, end: &[u8], limit: usize) -> Vec<RegionView> {
    let mut views: Vec<RegionView> = Vec::new();
    loop {
        let page = regions.scan(&from, end, PAGE.min(limit - views.len()));
        let Some(last) = page.last().map(|last| last.meta.end_key.clone()) else { return views };
        // Regions may have merged between two pages. Skip a Region that reaches back over those already listed.
        let fresh = |view: &RegionView| views.is_empty() || view.meta.start_key >= from;
        let fresh: Vec<_> = page.into_iter().filter(fresh).collect();
        views.extend(fresh);
        let over = last.is_empty() || (!end.is_empty() && last.as_ref() >= end);
        if over || views.len() >= limit {
            return views;
        }
        from = last;
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use super::{SCAN_MAX, check_length, limit};

    #[test]
    fn a_scan_is_rejected_instead_of_truncated_below_the_limit_of_the_client() {
        let is_served = |asked: i32, in_range: usize| check_length(in_range.min(limit(asked))).is_ok();
        for asked in [-1, 0, 100_001, i32::MAX] {
            assert!(is_served(asked, SCAN_MAX), "{asked}");
            assert!(!is_served(asked, SCAN_MAX + 1), "{asked}");
        }
        assert!(is_served(100_000, 2 * SCAN_MAX));
    }
}
