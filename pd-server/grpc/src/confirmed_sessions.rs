//! The state of the leader, for gRPC services. They see it only inside a call of [`ConfirmedSessions`], which sends their
//! answer only if it is [`Confirmed`]. Forwarding to the leader comes before that (`forward`).

use std::sync::Arc;

use futures::stream;
use pd_cluster::{LeaderSession, LeaderSessions};
use pd_member::leadership::{Confirmed, NotLeader};
use prost::Message;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::etcd::errors;
use super::header::{self, CallRefusal, RequestWithHeader, ResponseWithHeader};

/// Runs calls that only the leader answers. Cheap to clone.
///
/// The lease is checked again after each call (rule 1, item 10). Every answer comes from this member's state, even an
/// error, and clients take "not found" as proof. So an answer is sent only if this member was still the leader, in the
/// same term, after it had read the state.
#[derive(Clone)]
pub struct ConfirmedSessions {
    sessions: LeaderSessions,
    /// Whether calls wait until the leader has read its Regions after a start.
    needs_cluster: bool,
    /// The error if this member does not lead.
    no_leader: fn(NotLeader) -> Status,
    /// The error if it has lost leadership during the call.
    leader_changed: fn(NotLeader) -> Status,
}

impl ConfirmedSessions {
    pub fn new(sessions: LeaderSessions) -> Self {
        Self { sessions, needs_cluster: true, no_leader: Status::from, leader_changed: Status::from }
    }

    /// For the services of etcd, which have errors of their own.
    pub fn of_etcd(sessions: LeaderSessions) -> Self {
        let (no_leader, leader_changed) = (errors::no_leader, errors::leader_changed);
        Self { sessions, needs_cluster: false, no_leader, leader_changed }
    }

    /// For calls that do not need the cluster.
    pub fn without_cluster(&self) -> Self {
        Self { needs_cluster: false, ..self.clone() }
    }

    /// Whether this member runs an unsafe recovery. The result is not confirmed, so it must not be sent to a client.
    pub fn is_recovering(&self) -> bool {
        let cluster = self.sessions.current().and_then(|session| session.cluster().ok());
        cluster.is_some_and(|cluster| cluster.is_recovering())
    }

    /// Runs `work` for a request whose header names the cluster.
    pub async fn lead<Q, A, F>(
        &self,
        request: Request<Q>,
        work: impl FnOnce(Arc<LeaderSession>, Q) -> F + Send,
    ) -> Result<Response<A>, Status>
    where
        Q: RequestWithHeader,
        A: ResponseWithHeader + Send,
        F: Future<Output = Result<A, CallRefusal>> + Send,
    {
        let session = self.enter().await?;
        let message = request.into_inner();
        session.check_cluster_id(message.cluster_id())?;
        let result = work(Arc::clone(&session), message).await;
        header::answer(session.cluster_id, session.confirm(result).await?)
    }

    /// Runs `work`, which creates the whole answer.
    pub async fn answer<A, F>(
        &self,
        work: impl FnOnce(Arc<LeaderSession>) -> F + Send,
    ) -> Result<Response<A>, Status>
    where
        A: Message,
        F: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let session = self.enter().await?;
        let answer = work(Arc::clone(&session)).await;
        session.confirm(answer).await.map_err(self.leader_changed)?.into_inner()
    }

    /// Answers each message of a stream, until the client closes it, an answer is an error, or the leader term ends.
    pub async fn answer_each<Q, A, F>(
        &self,
        requests: Streaming<Q>,
        work: impl Fn(Arc<LeaderSession>, Q) -> F + Send + 'static,
    ) -> Result<Response<BoxStream<A>>, Status>
    where
        Q: Send + 'static,
        A: Message + 'static,
        F: Future<Output = Result<A, Status>> + Send + 'static,
    {
        let (session, leader_changed) = (self.enter().await?, self.leader_changed);
        let state = (requests, work, session.over(), session);
        let answers = stream::unfold(Some(state), move |state| async move {
            let (mut requests, work, over, session) = state?;
            let request = match over.run_until_cancelled(requests.message()).await {
                Some(request) => request.transpose()?,
                None => Err(leader_changed(NotLeader)),
            };
            let answer = match request {
                Ok(request) => {
                    let answering = work(Arc::clone(&session), request);
                    let confirmed = session.confirm(answering.await).await;
                    confirmed.map_err(leader_changed).and_then(Confirmed::into_inner)
                }
                Err(status) => Err(status),
            };
            // The stream ends after an error.
            let state = answer.is_ok().then_some((requests, work, over, session));
            Some((answer, state))
        });
        Ok(Response::new(Box::pin(answers)))
    }

    /// Opens a stream. It must check each message with [`LeaderSession::check_cluster_id`], and end with the leader term.
    /// It sends only changes that were applied, timestamps, and answers that are confirmed one by one.
    pub async fn open<A, F>(
        &self,
        open: impl FnOnce(Arc<LeaderSession>) -> F + Send,
    ) -> Result<Response<BoxStream<A>>, Status>
    where
        F: Future<Output = Result<Response<BoxStream<A>>, Status>> + Send,
    {
        open(self.enter().await?).await
    }

    /// Waits for `work`, but not longer than this member leads.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> Result<T, Status> {
        self.enter().await?.during(work).await.map_err(self.leader_changed)
    }

    /// Number of stores, from which the size of an answer is estimated.
    pub fn store_count(&self) -> usize {
        let cluster = self.sessions.current().and_then(|session| session.cluster().ok());
        cluster.map_or(0, |cluster| cluster.stores().table.len())
    }

    async fn enter(&self) -> Result<Arc<LeaderSession>, Status> {
        let session = if self.needs_cluster {
            self.sessions.serve().await
        } else {
            self.sessions.serve_without_cluster().await
        };
        session.map_err(self.no_leader)
    }
}
