//! The one place that decides whether a request may reach its handler.

use std::error::Error;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, Uri};
use pd_kv::audit_record::AuditRecord;
use pd_kv::redaction::user_data;
use pd_limits::{CallPermit, ClientLimited, READ_REQUESTS_PER_HTTP, cut};
use pd_records::access::{self, AccessControl, AccessError, Caller, Need};
use pd_records::audit::{AuditLog, AuditedRequest};
use pd_records::author::Author;
use pd_records::failed_calls::{CallFailure, FailedCall, FailedCalls};
use pd_records::service_middleware::ServiceMiddleware;

use crate::context::{Admitted, Connection, RequestContext};
use crate::tasks::CallTask;
use crate::{Audit, Cost, Endpoint, Front, Policy, log_rejection};

/// The parts of admission that depend on the replicated state.
pub struct Gate {
    pub access: AccessControl,
    pub middleware: ServiceMiddleware,
    pub audit: AuditLog,
    pub failed_calls: FailedCalls,
}

/// Why a request was not admitted.
pub enum Rejection {
    /// With `has_users`, a browser can ask for a password.
    Access {
        error: AccessError,
        has_users: bool,
    },
    Limit(String),
}

fn over_limit(error: impl Error) -> Rejection {
    Rejection::Limit(error.to_string())
}

impl Front {
    /// Checks the caller and the limits. The second result is the request's permit from `service-middleware`,
    /// which counts only until the handler returns.
    pub(crate) async fn admit(
        &self,
        endpoint: &dyn Endpoint,
        head: &Parts,
        connection: Arc<Connection>,
        task: Option<CallTask>,
    ) -> Result<(RequestContext, CallPermit), Rejection> {
        connection.client.throttle(1).await.map_err(over_limit)?;
        let mut admitted = Admitted::new(endpoint.policy(), connection, task);
        let Some(gate) = &self.gate else { return Ok((admitted.into(), None)) };

        admitted.caller = gate.identify(endpoint, head, &admitted.connection).await?;
        if admitted.caller.as_ref().is_some_and(Caller::is_reader) && admitted.policy.cost != Cost::Timestamp
        {
            let limits = self.limits.of_readers();
            let permit = limits.read_requests.try_take(1);
            admitted.reader_permit =
                Some(permit.map_err(|over| over_limit(ClientLimited::ReadRequests(over.max)))?);
            let requests = if admitted.task.is_some() { 1 } else { READ_REQUESTS_PER_HTTP };
            limits.throttle(requests).await.map_err(over_limit)?;
        }
        let permit =
            endpoint.name().map_or(Ok(None), |name| gate.middleware.admit(name)).map_err(over_limit)?;
        if let Some(name) = endpoint.missing() {
            log_rejection(name, Some(admitted.connection.client.address()), "this version does not serve it");
            gate.note_failure(name, &admitted.connection, CallFailure::Unserved);
        }
        gate.begin_audit(endpoint, head, &mut admitted);
        Ok((admitted.into(), permit))
    }
}

impl Gate {
    /// Returns the caller, or `None` if the request is open to everybody and will stay so.
    async fn identify(
        &self,
        endpoint: &dyn Endpoint,
        head: &Parts,
        connection: &Connection,
    ) -> Result<Option<Caller>, Rejection> {
        let policy = endpoint.policy();
        let need = self.access.need(policy.need, policy.need_without_roles);
        if need == Need::Nothing {
            return Ok((policy.need_without_roles != Need::Nothing).then(|| self.access.admit_while_open()));
        }
        let Connection { certificate, client, .. } = connection;
        // Boxed, so that requests need no memory for it while access is open.
        let caller = Box::pin(self.access.admit(certificate.as_deref(), need, &head.headers, client)).await;
        let caller = caller.map_err(|error| {
            access::log_refusal(Some(client.address()), &cut(head.uri.path()), &error);
            if let (AccessError::Denied { certificate: Some(certificate), .. }, Some(name)) =
                (&error, endpoint.name())
                && self.access.has_roles()
            {
                let failure = CallFailure::LacksRole { certificate: certificate.clone(), role: need.role() };
                self.note_failure(name, connection, failure);
            }
            Rejection::Access { error, has_users: self.access.users().enabled }
        })?;
        client.identify(caller.is_reader()).map_err(over_limit)?;
        Ok(Some(caller))
    }

    fn note_failure(&self, name: &str, connection: &Connection, failure: CallFailure) {
        let call = FailedCall { name: name.to_owned(), host: connection.remote.ip().to_canonical(), failure };
        self.failed_calls.note(call, Instant::now());
    }

    fn begin_audit(&self, endpoint: &dyn Endpoint, head: &Parts, admitted: &mut Admitted) {
        let Admitted { policy: Policy { audit, .. }, caller, connection, .. } = admitted;
        if *audit == Audit::Never || *audit != Audit::EvenIfOff && !self.audit.is_on() {
            return;
        }
        // A call keeps its name even if it came through etcd's JSON gateway. Only a route's name has a
        // method.
        let is_call = endpoint.name().is_some_and(|name| !name.contains(' '));
        let request = AuditedRequest {
            author: Author::new(&head.headers, connection.remote, AuditRecord::default()),
            by: access::sender(caller.as_ref(), connection.certificate.as_deref(), &head.headers),
            request: if is_call { head.uri.path().to_owned() } else { request_line(&head.method, &head.uri) },
            is_frequent: *audit == Audit::KeyChanges,
        };
        let (log, body) = (self.audit.clone(), Arc::new(OnceLock::<Bytes>::new()));
        admitted.audit_body = Some(Arc::clone(&body));
        admitted.audit = AuditRecord::begin(move |changes| {
            let body = body.get().map(|body| String::from_utf8_lossy(body)).unwrap_or_default();
            log.write(&request, &body, changes);
        });
    }
}

/// An HTTP request as the audit log shows it. Like the body, the query can contain keys.
fn request_line(method: &Method, uri: &Uri) -> String {
    let query = uri.query().map(|query| format!("?{}", user_data(query))).unwrap_or_default();
    format!("{method} {}{query}", uri.path())
}

#[cfg(test)]
mod tests {
    use pd_kv::redaction::in_test::hidden;

    use super::*;

    #[test]
    fn the_query_of_a_request_is_user_data() {
        let of = |uri: &str| request_line(&Method::DELETE, &uri.parse().unwrap());
        let mute = "/pd/api/v2/health/mute?code=KEYS_UNROUTABLE&subject=range+61..62";
        assert_eq!(of(mute), format!("DELETE {mute}"));
        assert_eq!(hidden(|| of(mute)), "DELETE /pd/api/v2/health/mute??");
        assert_eq!(hidden(|| of("/pd/api/v1/store/4")), "DELETE /pd/api/v1/store/4");
    }
}
