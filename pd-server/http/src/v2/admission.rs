//! Limits the number and the duration of queries that cost the planner time.

use std::sync::Arc;
use std::time::Duration;

use pd_cluster::Cluster;
use pd_kv::state::KvError;
use pd_member::pd::Pd;
use tokio::time::timeout;

use super::error_response::ErrorResponse;
use crate::routing::Session;

/// The timeout of most queries.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a read of this member's own copy of the state if a permit is free, and gives up if its disk hangs.
pub async fn read_locally<T>(
    pd: &Pd,
    work: impl Future<Output = Result<T, KvError>>,
) -> Result<T, ErrorResponse> {
    let read = async {
        let _permit = pd.limits.long_reads.take(1).await;
        work.await.map_err(|error| error.to_string())
    };
    let read =
        timeout(QUERY_TIMEOUT, read).await.unwrap_or_else(|_| Err("the disk did not respond".to_owned()));
    read.map_err(|reason| ErrorResponse::busy(format!("{reason}; try again")))
}

/// Runs `work` on the leader's cluster if a permit is free, and gives up after `limit`.
pub async fn admitted<T, F: Future<Output = Result<T, ErrorResponse>>>(
    session: &Session,
    limit: Duration,
    work: impl FnOnce(Arc<Cluster>) -> F,
) -> Result<T, ErrorResponse> {
    let _permit = session.limits().questions.try_take(1).map_err(|over| {
        ErrorResponse::busy(format!(
            "too many queries{} are running (the limit is {}); try again",
            over.whose(),
            over.max
        ))
    })?;
    let cluster = session.cluster().map_err(|_| ErrorResponse::not_bootstrapped())?;
    let too_slow =
        |_| ErrorResponse::busy(format!("the planner did not respond within {} s", limit.as_secs()));
    timeout(limit, work(cluster)).await.map_err(too_slow)?
}
