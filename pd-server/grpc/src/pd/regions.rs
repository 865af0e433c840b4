//! Lookups of Regions. They read the published index directly, without a lock and without asking the cluster
//! owner.

use std::future::ready;
use std::sync::Arc;

use pd_cluster::{Cluster, LeaderSession, Routes, WrongCluster};
use pd_front::{Policy, ResponseGuards};
use pd_limits::Permit;
use prost::Message;
use proto::methods::pd as method;
use proto::{RequestWithHeader, ResponseWithHeader, metapb, pdpb as wire};
use scheduler::{RegionId, RegionView};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use super::conversions::region_to_wire;
use super::encoded::{Encoded, RegionEncoder};
use super::{members, region_queries};
use crate::dispatch::call::Call;
use crate::dispatch::header::{self, PdError, PdResult};
use crate::dispatch::response_memory::holding;
use crate::dispatch::rpcs::{RpcResult, Rpcs, Special};
use crate::dispatch::words::{NamedLeader, Never, Normal, Read};

/// A scan of more Regions, which take about 20 MiB, needs the permit for huge responses.
const USUAL_SCAN_MAX: usize = 100_000;
/// Estimated size in bytes of a Region in a response, with keys of usual length and three peers.
pub const REGION_BYTES: usize = 200;
/// Metadata of a lookup that a follower may serve.
const FOLLOWER_ALLOWED: &str = "pd-allow-follower-handle";
/// Regions that are encoded before other calls of the thread get a turn.
pub const REGIONS_PER_TURN: usize = 1_024;

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.unary(method::GetRegion, Policy::new(Read, NamedLeader, Never, Normal), get_region).with(Special::RegionLookup);
    rpcs.unary(method::GetPrevRegion, Policy::new(Read, NamedLeader, Never, Normal), get_prev_region).with(Special::RegionLookup);
    rpcs.unary(method::GetRegionByID, Policy::new(Read, NamedLeader, Never, Normal), get_region_by_id).with(Special::RegionLookup);
    // Clients route their requests with scans, so those must not starve at low priority on a busy machine.
    rpcs.unary(Encoded::method(&method::ScanRegions), Policy::new(Read, NamedLeader, Never, Normal), scan_regions).with(Special::RegionLookup);
}

/// The data from which a lookup is served.
pub enum RegionSource {
    /// This member is the leader.
    Leader(Arc<LeaderSession>, Arc<Cluster>),
    /// This member is a follower with a recent copy of what the leader knows.
    Follower(Box<Routes>),
}

impl RegionSource {
    fn of(session: Arc<LeaderSession>) -> PdResult<Self> {
        let cluster = session.cluster()?;
        Ok(Self::Leader(session, cluster))
    }

    pub fn routes(&self) -> &Routes {
        match self {
            Self::Leader(_, cluster) => cluster.regions(),
            Self::Follower(routes) => routes,
        }
    }

    /// The buckets that the Region's leader last reported, if the caller wants them. Only PD's leader has
    /// them.
    pub fn buckets(&self, region: RegionId, wanted: bool) -> Option<metapb::Buckets> {
        match self {
            Self::Leader(session, _) => region_queries::buckets(session, region, wanted),
            Self::Follower(_) => None,
        }
    }

    /// Creates the response. If there is no Region, the leader responds without one. A follower returns an
    /// error, so that the client asks the leader.
    fn found(&self, view: Option<RegionView>, need_buckets: bool) -> PdResult<wire::GetRegionResponse> {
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
                Err(PdError::Header(wire::ErrorType::RegionNotFound, text))
            }
        }
    }
}

/// Runs a lookup whose response has about `bytes` bytes. If the client allows it, a follower serves it too,
/// as long as its Regions are up to date.
pub async fn look_up<Q, A, F>(
    call: &Call,
    bytes: usize,
    request: Request<Q>,
    work: impl FnOnce(RegionSource, Q) -> F + Send,
) -> RpcResult<A>
where
    Q: RequestWithHeader,
    A: ResponseWithHeader + Message,
    F: Future<Output = PdResult<A>> + Send,
{
    let pd = call.pd();
    if !request.metadata().contains_key(FOLLOWER_ALLOWED) || pd.leadership.state().leading {
        let work = async |session, request| work(RegionSource::of(session)?, request).await;
        return if bytes <= pd_limits::UNCOUNTED_RESPONSE_BYTES {
            call.leader().lead(request, work).await
        } else {
            call.leader().lead_large(bytes, request, work).await
        };
    }
    let memory = call.memory().reserve(bytes).await?;
    if !pd.regions.is_current() {
        return Err(header::not_leader());
    }
    let (cluster_id, request) = (members::cluster_id(pd)?, request.into_inner());
    WrongCluster::check(cluster_id, request.cluster_id()).map_err(header::wrong_cluster)?;
    let known = RegionSource::Follower(Box::new(Routes::of_follower(pd.regions.known().reader.clone())));
    Ok(holding(header::respond_unconfirmed(call, cluster_id, work(known, request).await)?, memory))
}

/// The Region that contains a key.
async fn get_region(
    call: Call,
    request: Request<wire::GetRegionRequest>,
) -> RpcResult<wire::GetRegionResponse> {
    // A leader that still reads its Regions after a start looks into their file. If the key is not there, the
    // call waits.
    let regions = &call.pd().regions;
    if regions.is_reading()
        && let Some(view) =
            regions.unread().await.and_then(|unread| unread.get(&request.get_ref().region_key))
    {
        let wire::Region { region, leader, .. } = region_to_wire(&view);
        let found = wire::GetRegionResponse { region, leader, ..Default::default() };
        return call.leader().without_cluster().lead(request, |_, _| ready(Ok(found))).await;
    }
    look_up(&call, REGION_BYTES, request, |known, request| {
        ready(known.found(known.routes().get(&request.region_key), request.need_buckets))
    })
    .await
}

/// The Region before the one that contains a key.
async fn get_prev_region(
    call: Call,
    request: Request<wire::GetRegionRequest>,
) -> RpcResult<wire::GetRegionResponse> {
    look_up(&call, REGION_BYTES, request, |known, request| {
        ready(known.found(known.routes().get_prev(&request.region_key), request.need_buckets))
    })
    .await
}

async fn get_region_by_id(
    call: Call,
    request: Request<wire::GetRegionByIdRequest>,
) -> RpcResult<wire::GetRegionResponse> {
    look_up(&call, REGION_BYTES, request, |known, request| {
        ready(known.found(known.routes().get_by_id(RegionId(request.region_id)), request.need_buckets))
    })
    .await
}

async fn scan_regions(
    call: Call,
    request: Request<wire::ScanRegionsRequest>,
) -> RpcResult<Encoded<wire::ScanRegionsResponse>> {
    let (bytes, mut permit) = (response_bytes(request.get_ref().limit), ScanPermit::new(&call));
    let response = look_up(&call, bytes, request, |known, request| scan_range(known, request, &mut permit));
    let response = response.await?;
    Ok(permit.attach_to(response))
}

/// The Regions in key order, from the one that contains the start key. A reversed range has no Regions.
async fn scan_range(
    known: RegionSource,
    request: wire::ScanRegionsRequest,
    permit: &mut ScanPermit<'_>,
) -> PdResult<Encoded<wire::ScanRegionsResponse>> {
    if !request.end_key.is_empty() && request.start_key >= request.end_key {
        return Ok(Encoded::default());
    }
    if let Some(first) = known.routes().unreported() {
        let region = region_to_wire(first);
        let (region_metas, leaders) =
            (Vec::from_iter(region.region.clone()), vec![region.leader.unwrap_or_default()]);
        return Ok(
            wire::ScanRegionsResponse { header: None, region_metas, leaders, regions: vec![region] }.into()
        );
    }
    let found =
        known.routes().reported().scan_refs(&request.start_key, &request.end_key, limit(request.limit));
    permit.take_for(found.len()).await?;
    let with_room = |bytes: usize| Vec::with_capacity(found.len() * bytes);
    let (mut region_metas, mut leaders, mut regions) =
        (with_room(REGION_BYTES), Vec::new(), with_room(REGION_BYTES));
    let (mut encoder, mut encoded) = (RegionEncoder::default(), 0);
    for region in found.iter() {
        encoder.read(&region);
        encoder.put_meta(&mut region_metas, 2);
        encoder.put_leader(&mut leaders, 3);
        encoder.put_region(&mut regions, 4, None);
        pause(&mut encoded, REGIONS_PER_TURN).await;
    }
    Ok(Encoded::of_parts([region_metas, leaders, regions]))
}

/// Counts a step of a long call, and lets timestamps and other tasks run after each `per_turn` steps.
pub async fn pause(steps: &mut usize, per_turn: usize) {
    *steps += 1;
    if steps.is_multiple_of(per_turn) {
        tokio::task::yield_now().await;
    }
}

/// Maximum number of Regions that a scan returns. TiDB and BR scan whole tables without a limit, and assume
/// that the response is complete.
pub fn limit(asked: i32) -> usize {
    usize::try_from(asked).ok().filter(|limit| *limit > 0).unwrap_or(i32::MAX as usize)
}

/// Estimated size in bytes of the response to a scan that finds as many Regions as requested.
pub fn response_bytes(asked: i32) -> usize {
    limit(asked).min(USUAL_SCAN_MAX) * REGION_BYTES
}

/// Makes scans with huge responses take turns, so that their memory does not add up.
pub struct ScanPermit<'a> {
    call: &'a Call,
    permit: Option<Permit>,
}

impl<'a> ScanPermit<'a> {
    pub fn new(call: &'a Call) -> Self {
        Self { call, permit: None }
    }

    /// Waits until the response may grow to this many Regions.
    pub async fn take_for(&mut self, regions: usize) -> PdResult<()> {
        if regions > USUAL_SCAN_MAX && self.permit.is_none() {
            let taken = timeout(pd_limits::MEMORY_WITHIN, self.call.limits().huge_responses.take(1)).await;
            self.permit = Some(taken.map_err(|_| {
                PdError::Status(Status::resource_exhausted(format!(
                    "another huge response is still being sent: try again, or set a limit of at most \
                     {USUAL_SCAN_MAX} Regions"
                )))
            })?);
        }
        Ok(())
    }

    /// A huge response keeps the permit until the client has read it, in place of the usual memory.
    pub fn attach_to<A>(self, mut response: Response<A>) -> Response<A> {
        if let Some(permit) = self.permit {
            response.extensions_mut().insert(ResponseGuards::from(permit));
        }
        response
    }
}
