//! Limits the number and the duration of queries that cost the planner time.

use std::sync::Arc;
use std::time::Duration;

use pd_cluster::Cluster;
use pd_kv::state::KvError;
use pd_limits::Passes;
use pd_member::pd::Pd;
use tokio::time::timeout;

use super::error_response::ErrorResponse;
use crate::routing::Session;

/// The timeout of most queries.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of a query that reads every Region and every table or rule. Its route must be marked as slow.
/// The web page gives up after 25 s.
pub const LIST_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs a read of this member's own copy of the state if a permit is free, and gives up if its disk hangs.
pub async fn read_locally<T>(
    pd: &Pd,
    work: impl Future<Output = Result<T, KvError>>,
) -> Result<T, ErrorResponse> {
    let read = async {
        let _permit = pd.limits.long_reads.take(1).await;
        work.await.map_err(|error| error.to_string())
    };
    let seconds = QUERY_TIMEOUT.as_secs();
    let late = |_| {
        Err(format!("the read took longer than {seconds} s, so the member is overloaded or its disk hangs"))
    };
    let read = timeout(QUERY_TIMEOUT, read).await.unwrap_or_else(late);
    read.map_err(|reason| ErrorResponse::busy(format!("{reason}; try again")))
}

/// Runs `work` on the leader's cluster if a permit is free, and gives up after `limit`.
pub async fn admitted<T, F: Future<Output = Result<T, ErrorResponse>>>(
    session: &Session,
    limit: Duration,
    work: impl FnOnce(Arc<Cluster>) -> F,
) -> Result<T, ErrorResponse> {
    admitted_pass(session, limit, |cluster, _| work(cluster)).await
}

/// Like [`admitted`], for work that asks the planner and then runs passes. The timeout ends them.
pub async fn admitted_pass<T, F: Future<Output = Result<T, ErrorResponse>>>(
    session: &Session,
    limit: Duration,
    work: impl FnOnce(Arc<Cluster>, Passes) -> F,
) -> Result<T, ErrorResponse> {
    let _permit = session.limits().questions.try_take(1).map_err(|over| {
        ErrorResponse::busy(format!(
            "too many queries{} are running (the limit is {}); try again",
            over.whose(),
            over.max
        ))
    })?;
    let cluster = session.cluster().map_err(|_| ErrorResponse::not_bootstrapped())?;
    let passes = session.limits().passes();
    let result = timeout(limit, work(cluster, passes.clone())).await;
    result.map_err(|_| {
        let seconds = limit.as_secs();
        ErrorResponse::busy(match passes.have_begun() {
            true => format!("reading the regions or rules took longer than {seconds} s; try again when the leader is less busy"),
            false => format!("the planner did not respond within {seconds} s"),
        })
    })?
}
