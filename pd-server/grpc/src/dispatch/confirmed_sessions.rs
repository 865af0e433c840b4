//! The leader's state, as handlers see it: only through [`ConfirmedSessions`], which lets a response pass
//! only if it is [`Confirmed`].

use std::sync::Arc;

use futures::stream;
use pd_cluster::{LeaderSession, LeaderSessions};
use pd_front::RequestContext;
use pd_member::leadership::{Confirmed, NotLeader};
use prost::Message;
use proto::{RequestWithHeader, ResponseWithHeader};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::header::{self, PdResult};
use super::response_memory::{ResponseMemory, holding};
use super::rpcs::RpcResult;
use crate::etcd::errors;

/// Runs a call that only the leader serves.
///
/// Every response comes from this member's state, even an error, and clients take "not found" as proof. So
/// the lease is checked again after each call, and a response is sent only if this member still led in the
/// same term after it had read the state.
#[derive(Clone, Copy)]
pub struct ConfirmedSessions<'a> {
    sessions: &'a LeaderSessions,
    context: &'a RequestContext,
    /// Whether calls wait until the leader has read its Regions after a start.
    needs_cluster: bool,
    /// The error if this member does not lead.
    no_leader: fn(NotLeader) -> Status,
    /// The error if it has lost leadership during the call.
    leader_changed: fn(NotLeader) -> Status,
}

impl<'a> ConfirmedSessions<'a> {
    pub fn new(sessions: &'a LeaderSessions, context: &'a RequestContext) -> Self {
        Self { sessions, context, needs_cluster: true, no_leader: Status::from, leader_changed: Status::from }
    }

    /// For the services of etcd, which have errors of their own.
    pub fn of_etcd(self) -> Self {
        Self {
            no_leader: errors::no_leader,
            leader_changed: errors::leader_changed,
            ..self.without_cluster()
        }
    }

    pub(crate) fn without_cluster(self) -> Self {
        Self { needs_cluster: false, ..self }
    }

    /// Whether this member runs an unsafe recovery. The result is not confirmed, so it must not be sent to a
    /// client.
    pub(crate) fn is_recovering(self) -> bool {
        let cluster = self.sessions.current().and_then(|session| session.cluster().ok());
        cluster.is_some_and(|cluster| cluster.is_recovering())
    }

    /// Runs `work` for a request whose header names the cluster.
    pub async fn lead<Q, A, F>(
        self,
        request: Request<Q>,
        work: impl FnOnce(Arc<LeaderSession>, Q) -> F + Send,
    ) -> RpcResult<A>
    where
        Q: RequestWithHeader,
        A: ResponseWithHeader + Send,
        F: Future<Output = PdResult<A>> + Send,
    {
        let session = self.enter().await?.audited(self.context.audit());
        let message = request.into_inner();
        session.check_cluster_id(message.cluster_id()).map_err(header::wrong_cluster)?;
        let result = work(Arc::clone(&session), message).await;
        header::respond(self.context, session.cluster_id, session.confirm(result).await?)
    }

    /// Like [`Self::lead`], for a response of about `bytes` bytes. Nothing is read before there is memory for
    /// it.
    pub(crate) async fn lead_large<Q, A, F>(
        self,
        bytes: usize,
        request: Request<Q>,
        work: impl FnOnce(Arc<LeaderSession>, Q) -> F + Send,
    ) -> RpcResult<A>
    where
        Q: RequestWithHeader,
        A: ResponseWithHeader + Message,
        F: Future<Output = PdResult<A>> + Send,
    {
        let memory = self.enter().await?.during(ResponseMemory::of(self.context).reserve(bytes)).await??;
        Ok(holding(self.lead(request, work).await?, memory))
    }

    /// Runs `work`, which creates the whole response.
    pub async fn respond<A, F>(self, work: impl FnOnce(Arc<LeaderSession>) -> F + Send) -> RpcResult<A>
    where
        A: Message,
        F: Future<Output = RpcResult<A>> + Send,
    {
        let session = self.enter().await?.audited(self.context.audit());
        let response = work(Arc::clone(&session)).await;
        session.confirm(response).await.map_err(self.leader_changed)?.into_inner()
    }

    /// Responds to each message of a stream until the client closes it, a response is an error, or the leader
    /// term ends.
    pub(crate) async fn respond_to_each<Q, A, F>(
        self,
        requests: Streaming<Q>,
        work: impl Fn(Arc<LeaderSession>, Q) -> F + Send + 'static,
    ) -> RpcResult<BoxStream<A>>
    where
        Q: Send + 'static,
        A: Message + 'static,
        F: Future<Output = Result<A, Status>> + Send + 'static,
    {
        let (session, leader_changed) = (self.enter().await?, self.leader_changed);
        let state = (requests, work, session.over(), session);
        let responses = stream::unfold(Some(state), move |state| async move {
            let (mut requests, work, over, session) = state?;
            let request = match over.run_until_cancelled(requests.message()).await {
                Some(request) => request.transpose()?,
                None => Err(leader_changed(NotLeader)),
            };
            let response = match request {
                Ok(request) => {
                    let working = work(Arc::clone(&session), request);
                    let confirmed = session.confirm(working.await).await;
                    confirmed.map_err(leader_changed).and_then(Confirmed::into_inner)
                }
                Err(status) => Err(status),
            };
            // The stream ends after an error.
            let state = response.is_ok().then_some((requests, work, over, session));
            Some((response, state))
        });
        Ok(Response::new(Box::pin(responses)))
    }

    /// The session for a stream, which must check each message with [`LeaderSession::check_cluster_id`] and
    /// end with the leader term. It may send only applied changes, timestamps, responses that it confirms one
    /// by one, and commands to stores. A command needs no confirmation, because the store checks the Region's
    /// epoch in it.
    pub(crate) async fn open_stream(self) -> Result<Arc<LeaderSession>, Status> {
        self.enter().await
    }

    /// Number of stores, from which the size of a response is estimated.
    pub(crate) fn store_count(self) -> usize {
        let cluster = self.sessions.current().and_then(|session| session.cluster().ok());
        cluster.map_or(0, |cluster| cluster.stores().table.len())
    }

    async fn enter(self) -> Result<Arc<LeaderSession>, Status> {
        let session = if self.needs_cluster {
            self.sessions.serve().await
        } else {
            self.sessions.serve_without_cluster().await
        };
        session.map_err(self.no_leader)
    }
}
