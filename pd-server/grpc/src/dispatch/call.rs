//! What a handler knows about its call, its connection and its member.

use std::ops::Deref;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use pd_app::AppState;
use pd_cluster::LeaderSessions;
use pd_cluster::metrics::Metrics;
use pd_front::RequestContext;
use pd_member::availability::Caller;
use pd_member::pd::Pd;
use pd_records::access::AccessControl;
use tokio::sync::{Semaphore, watch};
use tonic::Status;

use super::confirmed_sessions::ConfirmedSessions;
use super::forward::{ForwardChannel, Forwarder};
use super::response_memory::ResponseMemory;
use crate::etcd::{FollowerReads, LeaderContact};

/// One call on this member. It derefs to the context that admission has created. Cheap to clone.
#[derive(Clone)]
pub struct Call(Arc<CallState>);

struct CallState {
    services: Arc<Services>,
    context: RequestContext,
    /// Whether the response may contain the record of users.
    reads_users: AtomicBool,
}

/// The parts of a member that all calls share.
pub struct Services {
    pub pd: Arc<Pd>,
    pub metrics: Arc<Metrics>,
    pub access: AccessControl,
    pub follower_reads: FollowerReads,
    pub leader_contact: LeaderContact,
    pub(super) forwarder: Forwarder,
    /// Private, so that handlers reach the leader's state only through [`ConfirmedSessions`].
    sessions: LeaderSessions,
}

impl Services {
    pub(super) fn start(app: &AppState) -> Self {
        let follower_reads = FollowerReads::start(Arc::clone(&app.pd));
        Self {
            pd: Arc::clone(&app.pd),
            metrics: Arc::clone(&app.metrics),
            access: app.access.clone(),
            leader_contact: LeaderContact::start(Arc::clone(&app.pd), follower_reads.clone()),
            follower_reads,
            forwarder: Forwarder::new(Arc::clone(&app.pd)),
            sessions: app.sessions.clone(),
        }
    }
}

impl Call {
    pub(super) fn new(services: Arc<Services>, context: RequestContext) -> Self {
        Self(Arc::new(CallState { services, context, reads_users: AtomicBool::new(false) }))
    }

    pub fn services(&self) -> &Services {
        &self.0.services
    }

    pub fn pd(&self) -> &Pd {
        &self.0.services.pd
    }

    pub fn leader(&self) -> ConfirmedSessions<'_> {
        ConfirmedSessions::new(&self.0.services.sessions, self)
    }

    pub fn etcd_leader(&self) -> ConfirmedSessions<'_> {
        self.leader().of_etcd()
    }

    /// The record of the client's host, which shows whether it reaches this member.
    pub fn host(&self) -> Arc<Caller> {
        let host = self.connection().remote.ip();
        Arc::clone(ConnectionState::of(self).host.get_or_init(|| self.pd().availability.caller(host)))
    }

    pub fn memory(&self) -> ResponseMemory<'_> {
        ResponseMemory::of(self)
    }

    /// Waits until the client may send further requests on a stream that is already open.
    ///
    /// # Errors
    /// `RESOURCE_EXHAUSTED` if it would have to wait too long.
    pub async fn throttle(&self, requests: usize) -> Result<(), Status> {
        let waited = self.0.context.throttle(requests).await;
        waited.map_err(|limited| Status::resource_exhausted(limited.to_string()))
    }

    pub(super) fn set_reads_users(&self) {
        self.0.reads_users.store(true, Relaxed);
    }

    pub(super) fn reads_users(&self) -> bool {
        self.0.reads_users.load(Relaxed)
    }
}

impl Deref for Call {
    type Target = RequestContext;

    fn deref(&self) -> &RequestContext {
        &self.0.context
    }
}

/// What all calls of one connection share.
pub struct ConnectionState {
    /// Bytes of responses that the client may still leave unread.
    pub(super) unread: Arc<Semaphore>,
    /// Bytes of incomplete messages that the client may still send.
    pub(super) incomplete: Arc<Semaphore>,
    /// The connection to the leader, which the first forwarded call creates.
    pub(super) leader_channel: OnceLock<ForwardChannel>,
    store: watch::Sender<ConnectedStore>,
    host: OnceLock<Arc<Caller>>,
}

/// The store that sends its store heartbeats on a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ConnectedStore {
    #[default]
    Unknown,
    One(u64),
    /// A proxy can put several stores on one connection.
    Several,
}

impl Default for ConnectionState {
    fn default() -> Self {
        Self {
            unread: Arc::new(Semaphore::new(pd_limits::UNREAD_BYTES_MAX)),
            incomplete: Arc::new(Semaphore::new(pd_limits::INCOMPLETE_BYTES_MAX)),
            leader_channel: OnceLock::new(),
            store: watch::Sender::default(),
            host: OnceLock::new(),
        }
    }
}

impl ConnectionState {
    pub fn of(context: &RequestContext) -> Arc<Self> {
        context.connection().state()
    }

    /// Notes that a store has sent a store heartbeat on this connection.
    pub fn set_store(&self, id: u64) {
        self.store.send_if_modified(|store| {
            let now = match *store {
                ConnectedStore::Unknown => ConnectedStore::One(id),
                ConnectedStore::One(known) if known == id => return false,
                ConnectedStore::One(_) | ConnectedStore::Several => ConnectedStore::Several,
            };
            std::mem::replace(store, now) != now
        });
    }

    /// Waits until the store at the other end of this connection is known, which is never if there are
    /// several.
    pub async fn store(&self) -> u64 {
        let mut store = self.store.subscribe();
        if let Ok(known) = store.wait_for(|store| matches!(store, ConnectedStore::One(_))).await
            && let ConnectedStore::One(id) = *known
        {
            return id;
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::ConnectionState;

    #[test]
    fn a_connection_belongs_to_one_store_or_to_none() {
        let connection = ConnectionState::default();
        assert_eq!(connection.store().now_or_never(), None);
        connection.set_store(4);
        connection.set_store(4);
        assert_eq!(connection.store().now_or_never(), Some(4));
        connection.set_store(5);
        connection.set_store(4);
        assert_eq!(connection.store().now_or_never(), None);
    }
}
