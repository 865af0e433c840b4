//! Limits the questions that cost the planner time, in number and duration.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use pd_cluster::{Cluster, LeaderSession, LeaderSessions};
use pd_limits::QUESTIONS;
use tokio::time::timeout;

use super::error_response::ErrorResponse;

/// Longest time for one question.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Runs `work` on the leader's cluster, within the limits. Leadership is checked again before the answer is sent.
pub async fn admitted<F, T>(
    sessions: &LeaderSessions,
    work: impl FnOnce(Arc<LeaderSession>, Arc<Cluster>) -> F,
) -> Result<T, ErrorResponse>
where
    F: Future<Output = Result<T, ErrorResponse>>,
{
    admitted_for(ANSWER_MAX, sessions, work).await
}

/// Like [`admitted`], with another time limit.
pub async fn admitted_for<F, T>(
    answer_max: Duration,
    sessions: &LeaderSessions,
    work: impl FnOnce(Arc<LeaderSession>, Arc<Cluster>) -> F,
) -> Result<T, ErrorResponse>
where
    F: Future<Output = Result<T, ErrorResponse>>,
{
    let _place = QUESTIONS.try_take(1).map_err(|over| {
        ErrorResponse::busy(format!("{} questions{} are being answered already", over.max, over.whose()))
    })?;
    let session = sessions.serve().await.map_err(|_| ErrorResponse::no_leader(sessions))?;
    let cluster = session.cluster().map_err(|_| ErrorResponse::not_bootstrapped())?;
    let answered = timeout(answer_max, work(Arc::clone(&session), cluster)).await;
    let answered =
        answered.map_err(|_| ErrorResponse::busy(format!("no answer within {} s", answer_max.as_secs())))?;
    session.confirm(answered).await.map_err(|_| ErrorResponse::no_leader(sessions))?.into_inner()
}
