//! Bucket reports. Buckets are parts of Regions, and PD keeps them for clients that ask for a Region with its buckets. The
//! planner splits hot Regions between them.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures::StreamExt;
use pd_cluster::metrics::Metrics;
use pd_cluster::{BucketReportResult, LeaderSession};
use proto::pdpb as wire;
use scheduler::{Planner, RegionId};
use tonic::{Request, Response, Status, Streaming};
use tracing::debug;

use super::confirmed_sessions::ConfirmedSessions;
use super::header::{self, CallRefusal, RequestWithHeader};

/// Reads reports until the store closes its side. The call then ends with the status "EOF", which stores expect.
pub async fn serve(
    sessions: &ConfirmedSessions,
    metrics: &Metrics,
    request: Request<Streaming<wire::ReportBucketsRequest>>,
) -> Result<Response<wire::ReportBucketsResponse>, Status> {
    sessions.answer(|session| read(session, metrics, request.into_inner())).await
}

async fn read(
    session: Arc<LeaderSession>,
    metrics: &Metrics,
    mut reports: Streaming<wire::ReportBucketsRequest>,
) -> Result<Response<wire::ReportBucketsResponse>, Status> {
    loop {
        let report = tokio::select! {
            report = reports.next() => report,
            () = session.ended() => return Err(header::not_leader()),
        };
        let Some(report) = report else { return Err(Status::unknown("EOF")) };
        let report = report?;
        session.check_cluster_id(report.cluster_id())?;
        let Ok(cluster) = session.cluster() else {
            return header::answer_of_any(session.cluster_id, Err(CallRefusal::not_bootstrapped()));
        };
        if let Some(buckets) = report.buckets {
            let region = buckets.region_id;
            let leader = cluster.regions().get_by_id(RegionId(region)).map_or(0, |view| view.leader.store.0);
            let counts = metrics.stores.of(leader);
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
