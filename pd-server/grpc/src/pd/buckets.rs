//! Bucket reports. Buckets are parts of Regions, and PD keeps them for clients that ask for a Region with its
//! buckets. The planner splits hot Regions between them.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures::StreamExt;
use pd_cluster::{BucketReportResult, LeaderSession};
use pd_front::Policy;
use proto::methods::pd as method;
use proto::{RequestWithHeader, pdpb as wire};
use scheduler::{Planner, RegionId};
use tonic::{Request, Status, Streaming};
use tracing::debug;

use crate::dispatch::call::Call;
use crate::dispatch::header::{self, PdError};
use crate::dispatch::rpcs::{RpcResult, Rpcs};
use crate::dispatch::words::{NamedLeader, Never, Normal, Store};

pub fn register(rpcs: &mut Rpcs) {
    rpcs.client_stream(method::ReportBuckets, Policy::new(Store, NamedLeader, Never, Normal), serve);
}

/// Reads reports until the store closes its side. The call then ends with the status "EOF", which stores
/// expect.
async fn serve(
    call: Call,
    request: Request<Streaming<wire::ReportBucketsRequest>>,
) -> RpcResult<wire::ReportBucketsResponse> {
    call.leader().respond(|session| read(&call, session, request.into_inner())).await
}

async fn read(
    call: &Call,
    session: Arc<LeaderSession>,
    mut reports: Streaming<wire::ReportBucketsRequest>,
) -> RpcResult<wire::ReportBucketsResponse> {
    loop {
        let report = tokio::select! {
            report = reports.next() => report,
            () = session.ended() => return Err(header::not_leader()),
        };
        let Some(report) = report else { return Err(Status::unknown("EOF")) };
        let report = report?;
        session.check_cluster_id(report.cluster_id()).map_err(header::wrong_cluster)?;
        let Ok(cluster) = session.cluster() else {
            return header::respond_unconfirmed(call, session.cluster_id, Err(PdError::not_bootstrapped()));
        };
        if let Some(buckets) = report.buckets {
            let region = buckets.region_id;
            let leader = cluster.regions().get_by_id(RegionId(region)).map_or(0, |view| view.leader.store.0);
            let counts = call.services().metrics.stores.of(leader);
            counts.bucket_intervals.record(buckets.period_in_ms / 1_000, 1);
            match session.buckets.report(cluster.regions(), buckets) {
                BucketReportResult::Kept | BucketReportResult::Stale => {
                    counts.buckets_taken.fetch_add(1, Relaxed);
                    let region = RegionId(region);
                    if cluster.regions().reported().is_hot(region) {
                        let (key, hottest) =
                            (session.buckets.split_key(region), session.buckets.hottest(region));
                        let report = move |planner: &mut Planner, now| {
                            if let Some(key) = key {
                                planner.handle_split_key(now, region, key);
                            }
                            planner.handle_hot_bucket(now, region, hottest);
                        };
                        // This fails only at the end of the leader term, which ends the stream, too.
                        let _ = cluster.plan(report).await;
                    }
                }
                reported @ (BucketReportResult::UnknownRegion | BucketReportResult::Full) => {
                    counts.buckets_refused.fetch_add(1, Relaxed);
                    debug!(region, ?reported, "buckets were not stored");
                }
            }
        }
    }
}
