//! Reports the reads and writes of Region buckets to PD, if `coprocessor.enable-region-bucket` is on.

use std::sync::Arc;
use std::time::Instant;

use proto::pdpb::ReportBucketsRequest;
use raft_core::{Handle, Role};
use tracing::warn;

use crate::StoreCore;
use crate::region::Peer;

/// Most Regions per call.
const REPORTS_MAX: usize = 1_024;

/// Runs until dropped.
pub async fn run(core: Arc<StoreCore>, pd: pd_client::Client) {
    let mut ticks = tokio::time::interval(core.tuning.bucket_report);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut since = Instant::now();
    loop {
        ticks.tick().await;
        let Some(handle) = core.handle() else { continue };
        let now = Instant::now();
        let period_ms = u64::try_from(now.duration_since(since).as_millis()).unwrap_or(u64::MAX);
        since = now;
        let peers = core.regions.all();
        let reports: Vec<ReportBucketsRequest> =
            peers.iter().filter_map(|peer| report(handle, peer, period_ms)).collect();
        for part in reports.chunks(REPORTS_MAX) {
            if let Err(error) = pd.report_buckets(part.to_vec()).await {
                warn!(store = %core.id, %error, "cannot report buckets to PD");
                break;
            }
        }
    }
}

fn report(handle: &Handle, peer: &Peer, period_ms: u64) -> Option<ReportBucketsRequest> {
    let buckets = peer.buckets.load_full()?;
    let term = peer.with_status(handle, |status| (status.role == Role::Leader).then_some(status.term));
    let Some(term) = term.flatten() else {
        buckets.forget();
        return None;
    };
    let region = peer.region();
    Some(ReportBucketsRequest {
        region_epoch: region.region_epoch,
        buckets: Some(buckets.report(&region, term, period_ms)?),
        ..ReportBucketsRequest::default()
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::Tuning;
    use crate::fake_pd::FakePd;

    const TIMEOUT: Duration = Duration::from_secs(60);

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_buckets_of_a_region_are_reported_if_the_configuration_asks_for_them() {
        let mut pd = FakePd::start().await;
        let directory = tempfile::tempdir().unwrap();
        let tuning = Tuning {
            bucket_bytes: Some(1 << 20),
            bucket_report: Duration::from_millis(100),
            ..Tuning::default()
        };
        let node = pd.start_node(directory.path(), tuning).await;
        let region = tokio::time::timeout(TIMEOUT, pd.region_heartbeat()).await.unwrap().region.unwrap();
        let report = tokio::time::timeout(TIMEOUT, pd.bucket_report()).await.unwrap();
        let buckets = report.buckets.unwrap();
        assert_eq!((buckets.region_id, report.region_epoch), (region.id, region.region_epoch));
        assert_eq!(buckets.keys, ["", ""], "an empty Region is one bucket");
        node.stop().await;
    }
}
