//! The calls of a connection. Each call is a task, so that the server can end it from outside. That is necessary while
//! its client reads nothing, because the task is not polled then and cannot end itself. All calls of a connection share
//! its limits for memory, and its own connection to the leader.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::FutureExt;
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::rt::Executor;
use pd_limits::ClientConnection;
use pd_limits::connection::Priority;
use pd_records::access::Caller;
use tls::Tls;
use tokio::sync::{Semaphore, watch};
use tokio::task::AbortHandle;
use tokio::task::futures::TaskLocalFuture;
use tonic::Status;

use super::forward::{self, ForwardChannel};

tokio::task_local! {
    static CALL: Call;
}

/// The messages of a call, either from an HTTP/2 stream or from etcd's JSON gateway.
pub type CallBody = Either<Incoming, Full<Bytes>>;

/// Starts the calls of one connection.
#[derive(Clone)]
pub struct Calls(Arc<Connection>);

/// One call. Cheap to clone.
#[derive(Clone)]
pub struct Call(Arc<CallState>);

struct CallState {
    task: OnceLock<AbortHandle>,
    /// The caller, unless the call is open to everybody and stays so.
    caller: OnceLock<Arc<Caller>>,
    /// Whether the response may contain the record of users.
    reads_users: AtomicBool,
    connection: Arc<Connection>,
}

struct Connection {
    /// The address of the client.
    remote: Option<SocketAddr>,
    /// The common name of the client's certificate.
    certificate: Option<Arc<str>>,
    /// The limits of the client's address.
    client: Option<Arc<ClientConnection>>,
    priority: Option<Priority>,
    /// Bytes of answers that the client may still leave unread.
    unread: Arc<Semaphore>,
    /// Bytes of incomplete messages that the client may still send.
    incomplete: Arc<Semaphore>,
    /// The connection to the leader, created with the first call that is forwarded.
    leader_channel: OnceLock<ForwardChannel>,
    store: watch::Sender<ConnectedStore>,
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

impl Default for Calls {
    fn default() -> Self {
        Self::of(None, None, None, None)
    }
}

impl Calls {
    /// For a connection from a client with this address, and with this common name in its certificate.
    pub fn of(
        remote: Option<SocketAddr>,
        certificate: Option<Arc<str>>,
        client: Option<Arc<ClientConnection>>,
        priority: Option<Priority>,
    ) -> Self {
        let semaphore = |bytes| Arc::new(Semaphore::new(bytes));
        Self(Arc::new(Connection {
            remote,
            certificate,
            client,
            priority,
            unread: semaphore(pd_limits::UNREAD_BYTES_MAX),
            incomplete: semaphore(pd_limits::INCOMPLETE_BYTES_MAX),
            leader_channel: OnceLock::new(),
            store: watch::Sender::default(),
        }))
    }
}

impl<F> Executor<F> for Calls
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, work: F) {
        let call = self.call();
        let work = CALL.scope(call.clone(), work).map(drop);
        let task = match &self.0.priority {
            Some(priority) => priority.spawn_call(work),
            None => tokio::spawn(work),
        };
        call.0.task.get_or_init(|| task.abort_handle());
    }
}

impl Calls {
    /// Runs a call that arrived over HTTP/1 in the task of its connection. [`Call::end`] has no effect on it, because
    /// such a connection is closed as a whole if its client stops reading.
    pub fn scope<F: Future>(&self, work: F) -> TaskLocalFuture<Call, F> {
        CALL.scope(self.call(), work)
    }

    fn call(&self) -> Call {
        let connection = Arc::clone(&self.0);
        Call(Arc::new(CallState {
            task: OnceLock::new(),
            caller: OnceLock::new(),
            reads_users: AtomicBool::new(false),
            connection,
        }))
    }
}

impl Call {
    /// The call that is being served. Work outside of any call counts as a connection of its own.
    pub fn current() -> Self {
        CALL.try_with(Self::clone).unwrap_or_else(|_| Calls::default().call())
    }

    /// Ends the call. The client sees a reset stream, and everything that was prepared for it is dropped.
    pub fn end(&self) {
        if let Some(task) = self.0.task.get() {
            task.abort();
        }
    }

    /// The address of the client.
    pub(super) fn remote(&self) -> Option<SocketAddr> {
        self.0.connection.remote
    }

    /// The common name of the client's certificate.
    pub(super) fn certificate(&self) -> Option<&str> {
        self.0.connection.certificate.as_deref()
    }

    /// The limits of the client's address. `None` if the call did not come from a client.
    pub(super) fn client(&self) -> Option<&ClientConnection> {
        self.0.connection.client.as_deref()
    }

    /// Waits until the client's address may ask for more on a stream that is already open.
    ///
    /// # Errors
    /// `RESOURCE_EXHAUSTED` if it has asked for too much.
    pub(super) async fn turn(&self, requests: usize) -> Result<(), Status> {
        let Some(client) = self.client() else { return Ok(()) };
        client.turn(requests).await.map_err(|refused| Status::resource_exhausted(refused.to_string()))
    }

    pub(super) fn set_caller(&self, caller: Arc<Caller>) {
        // A call is checked once, so this cannot fail.
        let _ = self.0.caller.set(caller);
    }

    /// The sender of the call, if its keys must be checked.
    pub(super) fn caller(&self) -> Option<&Caller> {
        self.0.caller.get().map(|caller| &**caller)
    }

    pub(super) fn set_reads_users(&self) {
        self.0.reads_users.store(true, Relaxed);
    }

    pub(super) fn reads_users(&self) -> bool {
        self.0.reads_users.load(Relaxed)
    }

    /// Notes that a store has sent a store heartbeat on this connection.
    pub(super) fn set_store(&self, id: u64) {
        self.0.connection.store.send_if_modified(|store| {
            let now = match *store {
                ConnectedStore::Unknown => ConnectedStore::One(id),
                ConnectedStore::One(known) if known == id => return false,
                ConnectedStore::One(_) | ConnectedStore::Several => ConnectedStore::Several,
            };
            std::mem::replace(store, now) != now
        });
    }

    /// Waits until the store at the other end of this connection is known. If there are several, it waits for ever.
    pub(super) async fn store(&self) -> u64 {
        let mut store = self.0.connection.store.subscribe();
        if let Ok(known) = store.wait_for(|store| matches!(store, ConnectedStore::One(_))).await
            && let ConnectedStore::One(id) = *known
        {
            return id;
        }
        std::future::pending().await
    }

    pub(super) fn unread(&self) -> &Arc<Semaphore> {
        &self.0.connection.unread
    }

    pub(super) fn incomplete(&self) -> &Arc<Semaphore> {
        &self.0.connection.incomplete
    }

    /// The connection to the leader that belongs to the client's connection.
    pub(super) fn leader_channel(&self, tls: &Tls) -> &ForwardChannel {
        self.0.connection.leader_channel.get_or_init(|| forward::leader_channel(tls))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::Calls;

    #[test]
    fn a_connection_belongs_to_one_store_or_to_none() {
        let connection = Calls::default();
        let (heartbeats, stream) = (connection.call(), connection.call());
        assert_eq!(stream.store().now_or_never(), None);
        heartbeats.set_store(4);
        heartbeats.set_store(4);
        assert_eq!(stream.store().now_or_never(), Some(4));
        assert_eq!(Calls::default().call().store().now_or_never(), None);
        heartbeats.set_store(5);
        heartbeats.set_store(4);
        assert_eq!(stream.store().now_or_never(), None);
    }
}
