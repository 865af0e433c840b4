//! Calls with which clients split and scatter the Regions of a table, and wait for their operators.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use pd_cluster::operators::kinds;
use pd_cluster::{Cluster, LeaderSession, OperatorStatus, Scattered, percentage};
use pd_front::Policy;
use proto::methods::pd as method;
use proto::pdpb as wire;
use scheduler::{Cause, EndReason, Refusal, RegionId};
use tonic::Status;
use tracing::info;

use crate::dispatch::header::{PdError, PdResult};
use crate::dispatch::rpcs::Rpcs;
use crate::dispatch::words::{Always, NamedLeader, Never, Normal, Operate, Read};

/// The words of tikv/pd for an operator that cannot start now.
const NOT_QUEUED: &str = "operator canceled because cannot add an operator to the execute queue";

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.on_leader(method::ScatterRegion, Policy::new(Operate, NamedLeader, Always, Normal), scatter_region);
    rpcs.on_leader(method::GetOperator, Policy::new(Read, NamedLeader, Never, Normal), get_operator);
    rpcs.on_leader(method::SplitRegions, Policy::new(Operate, NamedLeader, Always, Normal), split_regions);
    rpcs.on_leader(method::SplitAndScatterRegions, Policy::new(Operate, NamedLeader, Always, Normal), split_and_scatter_regions);
}

/// Starts operators that spread Regions over the stores. The request names one Region, or several of a group.
async fn scatter_region(
    session: Arc<LeaderSession>,
    request: wire::ScatterRegionRequest,
) -> PdResult<wire::ScatterRegionResponse> {
    let cluster = session.cluster()?;
    let is_single = request.regions_id.is_empty();
    let regions = if is_single { vec![request.region_id] } else { request.regions_id };
    let retries = if is_single { 0 } else { request.retry_limit };
    let scattered = scatter(&cluster, regions, &request.group, retries, request.skip_store_limit).await?;
    // As in tikv/pd, an error about the only Region fails the call, but only if the caller can do something
    // about it. TiDB repeats the call for a Region that is not known yet.
    if let (1, [(region, refusal)]) = (scattered.requested, scattered.failed.as_slice()) {
        match (is_single, refusal) {
            (true, Refusal::UnknownRegion(_)) => {
                let text = "region not found".to_owned();
                return Err(PdError::Header(wire::ErrorType::RegionNotFound, text));
            }
            (true, Refusal::OperatorRuns(_)) => {
                return Err(PdError::unknown(NOT_QUEUED));
            }
            // BR and Lightning decide by the message of the status whether they retry.
            (true, Refusal::StoreLimit { .. } | Refusal::MovesInFlight { .. }) => {
                return Err(Status::unknown(format!("{NOT_QUEUED}: {refusal}")).into());
            }
            (true, Refusal::Joint(_)) => {
                return Err(
                    Status::unknown(format!("region {region} is not fully replicated: {refusal}")).into()
                );
            }
            (true, refusal) => return Err(Status::unknown(refusal.to_string()).into()),
            (false, Refusal::UnknownRegion(_)) => {
                let text = format!("[PD:region:ErrRegionNotFound]region {region} not found");
                return Err(Status::unknown(text).into());
            }
            (false, _) => {}
        }
    }
    Ok(wire::ScatterRegionResponse {
        header: None,
        finished_percentage: scattered.finished_percentage(),
        failed_regions_id: scattered.failed.iter().map(|(region, _)| region.0).collect(),
    })
}

async fn scatter(
    cluster: &Cluster,
    regions: Vec<u64>,
    group: &str,
    retries: u64,
    skips_limits: bool,
) -> PdResult<Scattered> {
    let regions = regions.into_iter().map(RegionId).collect();
    let scattered = cluster.scatter(regions, group, retries, skips_limits).await?;
    if let Some((region, refusal)) = scattered.failed.first() {
        let (failed, requested) = (scattered.failed.len(), scattered.requested);
        info!(group, failed, requested, first = region.0, reason = %refusal, "regions not scattered");
    }
    Ok(scattered)
}

/// The running operator of a Region, or the last one that ended in the last ten minutes. Clients ask until
/// the operator that they wait for no longer runs.
async fn get_operator(
    session: Arc<LeaderSession>,
    request: wire::GetOperatorRequest,
) -> PdResult<wire::GetOperatorResponse> {
    let cluster = session.cluster()?;
    let region = RegionId(request.region_id);
    // A queued scatter has no operator yet, but its client must keep waiting.
    if cluster.plan(move |planner, now| planner.is_scatter_awaited(now, region)).await? {
        return Ok(wire::GetOperatorResponse {
            header: None,
            region_id: request.region_id,
            desc: Cause::ScatterRegion.to_string().into(),
            status: wire::OperatorStatus::Running.into(),
            kind: Bytes::from_static(b"admin,region"),
        });
    }
    let Some(record) = cluster.operator_of(region).await? else {
        return Err(PdError::Header(wire::ErrorType::RegionNotFound, "Not Found".to_owned()));
    };
    Ok(wire::GetOperatorResponse {
        header: None,
        region_id: request.region_id,
        desc: record.view.cause.to_string().into(),
        status: status(&record.status).into(),
        kind: kinds(&record.view).into(),
    })
}

fn status(status: &OperatorStatus) -> wire::OperatorStatus {
    match status {
        OperatorStatus::Running => wire::OperatorStatus::Running,
        OperatorStatus::Success => wire::OperatorStatus::Success,
        OperatorStatus::Ended(EndReason::StepTimedOut { .. } | EndReason::NotSplit { .. }) => {
            wire::OperatorStatus::Timeout
        }
        OperatorStatus::Ended(EndReason::Replaced) => wire::OperatorStatus::Replace,
        OperatorStatus::Ended(
            EndReason::Cancelled(_)
            | EndReason::ForeignChange { .. }
            | EndReason::StepImpossible { .. }
            | EndReason::RegionVanished,
        ) => wire::OperatorStatus::Cancel,
    }
}

/// Splits Regions at keys. Rejected splits are repeated for up to 1 min, whatever the retry limit of the
/// request is.
async fn split_regions(
    session: Arc<LeaderSession>,
    request: wire::SplitRegionsRequest,
) -> PdResult<wire::SplitRegionsResponse> {
    let cluster = session.cluster()?;
    let (finished_percentage, regions_id) = split(&cluster, request.split_keys).await?;
    Ok(wire::SplitRegionsResponse { header: None, finished_percentage, regions_id })
}

/// Splits Regions at keys, and scatters the Regions that start there.
async fn split_and_scatter_regions(
    session: Arc<LeaderSession>,
    request: wire::SplitAndScatterRegionsRequest,
) -> PdResult<wire::SplitAndScatterRegionsResponse> {
    let cluster = session.cluster()?;
    let (split_finished_percentage, regions_id) = split(&cluster, request.split_keys).await?;
    let scattered = scatter(&cluster, regions_id.clone(), &request.group, request.retry_limit, false).await?;
    let scatter_finished_percentage = if regions_id.is_empty() { 0 } else { scattered.finished_percentage() };
    Ok(wire::SplitAndScatterRegionsResponse {
        header: None,
        split_finished_percentage,
        scatter_finished_percentage,
        regions_id,
    })
}

/// Returns the percentage of the keys at which a Region starts now, and these Regions.
async fn split(cluster: &Cluster, keys: Vec<Bytes>) -> Result<(u64, Vec<u64>), PdError> {
    if keys.is_empty() {
        return Ok((0, Vec::new()));
    }
    let keys: BTreeSet<Bytes> = keys.into_iter().collect();
    let regions = cluster.split_at(&keys).await?;
    Ok((percentage(regions.len(), keys.len()), regions.into_iter().map(|region| region.0).collect()))
}
