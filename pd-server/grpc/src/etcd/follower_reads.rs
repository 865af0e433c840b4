//! Lets a follower serve linearizable reads from its own state. After a read has arrived, the follower asks
//! the leader for its newest revision, waits until it has applied it, and reads at exactly that revision. It
//! must not show a later one, because a leader of an older version may not have applied that yet, and would
//! serve the next read with older data.
//!
//! All reads that wait share one request to the leader. If anything fails, the read is forwarded like other
//! calls. This includes a leader of an older version, which does not know the request.

use std::sync::Arc;
use std::time::Duration;

use pd_kv::state::{Announced, Revision};
use pd_member::leadership::NotLeader;
use pd_member::pd::Pd;
use proto::memberpb::reads_client::ReadsClient;
use proto::memberpb::{ReadRevisionRequest, ReadRevisionResponse};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};
use tonic::Code;
use tonic::transport::Channel;
use tracing::debug;

use crate::dispatch::call::Call;

/// Maximum number of reads that wait for the next request to the leader. Further ones are forwarded.
const WAITING_MAX: usize = 16_384;
/// Longest wait for the leader's response. The group replaces a silent leader in about this time.
const RESPONSE_MAX: Duration = Duration::from_millis(500);
/// Longest time for connecting to the leader. Its addresses share this time, so that each of them is tried.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// Longest wait until this member has applied the leader's revision. A member that lags more forwards its
/// reads.
const APPLIED_WITHIN: Duration = Duration::from_millis(200);

/// The revision at which a follower serves a call. It is an extension of the request.
#[derive(Clone, Copy)]
pub struct ReadRevision(pub Revision);

#[derive(Clone)]
pub struct FollowerReads {
    pd: Arc<Pd>,
    waiting: mpsc::Sender<WaitingRead>,
}

/// The reply channel of a waiting read. It is dropped if the leader does not respond.
type WaitingRead = oneshot::Sender<LeaderResponse>;

#[derive(Clone, Copy)]
enum LeaderResponse {
    Revision(ReadRevisionResponse),
    /// The leader runs an older version.
    UnknownRequest,
}

impl FollowerReads {
    /// Starts the task that asks the leader. It ends with the last clone.
    pub fn start(pd: Arc<Pd>) -> Self {
        let (waiting, reads) = mpsc::channel(WAITING_MAX);
        tokio::spawn(ReadRevisionClient { pd: Arc::clone(&pd), connected: None }.serve(reads));
        Self { pd, waiting }
    }

    /// The revision at which this member serves a read as a follower, or `None` if the leader must serve it.
    pub async fn revision_for(&self, call: &Call) -> Option<ReadRevision> {
        let leadership = &self.pd.leadership;
        // A silent leader is not asked. The read then waits for the next leader, as other calls do.
        if leadership.is_leading() || !leadership.has_fresh_heartbeat() {
            return None;
        }
        // Boxed, so that other calls need no memory for it.
        let revision = Box::pin(self.ask()).await.ok()?;
        // The call was admitted before. If users have changed up to this revision, the leader must check it
        // again.
        let is_admitted = call.services().access.has_read_users()
            && call.caller().is_some_and(|caller| !caller.is_outdated());
        is_admitted.then_some(ReadRevision(revision))
    }

    /// Returns a revision that was the leader's newest one during this call, once this member has applied it.
    pub(super) async fn ask(&self) -> Result<Revision, NotLeader> {
        let Some(LeaderResponse::Revision(response)) = self.request().await else { return Err(NotLeader) };
        self.wait_until_applied(response).await
    }

    /// Whether the leader responds, and this member has its changes. An older leader only needs to respond.
    pub(super) async fn is_up_to_date(&self) -> bool {
        match self.request().await {
            Some(LeaderResponse::Revision(response)) => self.wait_until_applied(response).await.is_ok(),
            Some(LeaderResponse::UnknownRequest) => true,
            None => false,
        }
    }

    async fn wait_until_applied(&self, response: ReadRevisionResponse) -> Result<Revision, NotLeader> {
        let ReadRevisionResponse { revision, compacted } = response;
        let has_applied = |state: &Announced| state.revision.0 >= revision && state.compacted.0 >= compacted;
        let mut announced = self.pd.kv.announced();
        let is_applied = matches!(timeout(APPLIED_WITHIN, announced.wait_for(has_applied)).await, Ok(Ok(_)));
        is_applied.then_some(Revision(revision)).ok_or(NotLeader)
    }

    async fn request(&self) -> Option<LeaderResponse> {
        let (read, response) = oneshot::channel();
        self.waiting.try_send(read).ok()?;
        response.await.ok()
    }
}

struct ReadRevisionClient {
    pd: Arc<Pd>,
    connected: Option<LeaderConnection>,
}

struct LeaderConnection {
    /// The peer address of the last leader.
    address: String,
    client: ReadsClient<Channel>,
    opened_at: Instant,
}

impl ReadRevisionClient {
    /// A read that arrives during a request waits for the next one, because the response may be older than
    /// the read.
    async fn serve(mut self, mut waiting: mpsc::Receiver<WaitingRead>) {
        let mut reads = Vec::new();
        while waiting.recv_many(&mut reads, WAITING_MAX).await > 0 {
            let response = timeout(RESPONSE_MAX, self.ask()).await;
            if response.is_err() {
                // The connection may be broken without notice. A new one may still be in its handshakes.
                self.connected.take_if(|connection| connection.opened_at.elapsed() > CONNECT_MAX);
            }
            for read in reads.drain(..) {
                if let Ok(Some(response)) = response {
                    // The client may have given up.
                    let _ = read.send(response);
                }
            }
        }
    }

    async fn ask(&mut self) -> Option<LeaderResponse> {
        let (pd, directory) = (&self.pd, self.pd.members.directory());
        let address = directory.address(pd.leadership.state().leader?.id.0)?;
        if self.connected.as_ref().is_none_or(|connection| connection.address != address) {
            let endpoint =
                directory.tls().endpoint(&address).ok()?.connect_timeout(CONNECT_MAX).tcp_nodelay(true);
            let client = ReadsClient::new(directory.tls().lazy_channel(&endpoint));
            self.connected = Some(LeaderConnection { address, client, opened_at: Instant::now() });
        }
        let LeaderConnection { address, client, .. } = self.connected.as_mut()?;
        let request = ReadRevisionRequest {
            cluster_id: pd.kv.cluster_id().unwrap_or(0),
            member_id: pd.members.own().id.0,
            revision: pd.kv.revision().0,
        };
        match client.get_read_revision(request).await {
            Ok(response) => Some(LeaderResponse::Revision(response.into_inner())),
            Err(status) => {
                debug!(%address, %status, "the leader sent no read revision");
                (status.code() == Code::Unimplemented).then_some(LeaderResponse::UnknownRequest)
            }
        }
    }
}
