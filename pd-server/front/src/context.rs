//! What a handler knows about its request and the connection on which it arrived.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};

use axum::extract::FromRequestParts;
use bytes::Bytes;
use http::request::Parts;
use http::{Extensions, HeaderMap, StatusCode};
use parking_lot::Mutex;
use pd_kv::audit_record::AuditRecord;
use pd_limits::{ClientConnection, ClientLimited, Limits, Permit, READ_WITHIN};
use pd_records::access::{Caller, Need};
use pd_records::author::Author;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::send_timeouts::{SendTimeout, SendTimeouts};
use crate::tasks::CallTask;
use crate::{Audit, Cost, Policy, Responder, ResponseGuards};

/// An admitted request. Cheap to clone.
#[derive(Clone)]
pub struct RequestContext(Arc<Admitted>);

pub(crate) struct Admitted {
    pub policy: Policy,
    pub connection: Arc<Connection>,
    /// Only a call over HTTP/2 has a task of its own.
    pub task: Option<CallTask>,
    pub caller: Option<Caller>,
    /// Set if the limits of readers apply. The response body keeps the context, and with it this permit.
    pub reader_permit: Option<Permit>,
    pub audit: AuditRecord,
    /// The request body for the audit log, which is read only after admission.
    pub audit_body: Option<Arc<OnceLock<Bytes>>>,
}

/// A client's connection.
pub struct Connection {
    pub remote: SocketAddr,
    /// The common name of the client's certificate.
    pub certificate: Option<Arc<str>>,
    pub client: ClientConnection,
    /// The runtime of normal priority. A bulk call must use it for tasks that outlive the call.
    pub runtime: Handle,
    send_timeouts: SendTimeouts,
    state: Mutex<Extensions>,
}

impl RequestContext {
    pub fn policy(&self) -> Policy {
        self.0.policy
    }

    /// `None` if the request is open to everybody and will stay so.
    pub fn caller(&self) -> Option<&Caller> {
        self.0.caller.as_ref()
    }

    pub fn connection(&self) -> &Connection {
        &self.0.connection
    }

    /// The member's limits as they apply to this caller.
    pub fn limits(&self) -> &Limits {
        let limits = self.0.connection.client.limits();
        if self.0.reader_permit.is_some() { limits.of_readers() } else { limits }
    }

    /// Waits until the client may send `requests` more requests on a stream that is already open.
    pub async fn throttle(&self, requests: usize) -> Result<(), ClientLimited> {
        self.0.connection.client.throttle(requests).await?;
        self.limits().throttle(requests).await
    }

    /// Resets the stream of a gRPC call and drops its response if the client stops reading it. `None` over
    /// HTTP/1, where the whole connection is closed in that case.
    pub(crate) fn send_timeout(&self, guards: &ResponseGuards) -> Option<SendTimeout> {
        let Connection { send_timeouts, runtime, .. } = self.connection();
        self.0.task.as_ref().map(|task| send_timeouts.start(runtime, guards, task))
    }

    /// Collects the request's changes, unless the policy or the operator has switched auditing off.
    pub fn audit(&self) -> &AuditRecord {
        &self.0.audit
    }

    pub fn author(&self, headers: &HeaderMap) -> Author {
        Author::new(headers, self.0.connection.remote, self.0.audit.clone())
    }

    pub fn set_audit_body(&self, body: &Bytes) {
        if let Some(slot) = &self.0.audit_body {
            slot.get_or_init(|| body.clone());
        }
    }

    /// Writes the line of the audit log. Call it only if the handler ran on this member, because the leader
    /// logs a forwarded request itself.
    pub fn end_audit(&self, succeeded: bool) {
        self.0.audit.end(succeeded && matches!(self.0.policy.audit, Audit::Always | Audit::EvenIfOff));
    }

    /// An unchecked request on a new connection, for unit tests of handlers.
    pub fn for_test(limits: &Arc<Limits>) -> Self {
        let remote = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let client = ClientConnection::open(limits, remote.ip(), &CancellationToken::new());
        let connection = Connection::new(remote, None, client.expect("a test opens few connections"));
        let policy = Policy::new(Need::Nothing, Responder::Local, Audit::Never, Cost::Normal);
        Admitted::new(policy, connection, None).into()
    }
}

impl<S: Sync> FromRequestParts<S> for RequestContext {
    type Rejection = (StatusCode, &'static str);

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        parts
            .extensions
            .get()
            .cloned()
            .ok_or((StatusCode::INTERNAL_SERVER_ERROR, "the request was not admitted"))
    }
}

impl Admitted {
    pub fn new(policy: Policy, connection: Arc<Connection>, task: Option<CallTask>) -> Self {
        let audit = AuditRecord::default();
        Self { policy, connection, task, caller: None, reader_permit: None, audit, audit_body: None }
    }
}

impl From<Admitted> for RequestContext {
    fn from(admitted: Admitted) -> Self {
        Self(Arc::new(admitted))
    }
}

impl Connection {
    pub(crate) fn new(
        remote: SocketAddr,
        certificate: Option<Arc<str>>,
        client: ClientConnection,
    ) -> Arc<Self> {
        let (runtime, send_timeouts) = (Handle::current(), SendTimeouts::new(READ_WITHIN));
        Arc::new(Self { remote, certificate, client, runtime, send_timeouts, state: Mutex::default() })
    }

    /// State that an API keeps for each connection. It is created on first use.
    pub fn state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        Arc::clone(self.state.lock().get_or_insert_default::<Arc<T>>())
    }
}
