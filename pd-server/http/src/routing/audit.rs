//! Writes the changes of HTTP requests to the audit log, on the member that makes them.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use http::{Method, Request, Response, Uri};
use pd_kv::audit_record::Trail;
use pd_kv::redaction::user_data;
use pd_records::access::{self, Caller, ClientCertificate};
use pd_records::author::Author;
use pd_records::logging::AuditLog;
use pd_records::service_middleware::OWN_ROUTES;

/// Waits for the answer to a request. If it has changed something, or was accepted, it gets a line in the log.
pub async fn follow(
    log: &AuditLog,
    request: &Request<Bytes>,
    answer: impl Future<Output = Response<Body>>,
) -> Response<Body> {
    // The request that switches the log on again shows where the gap ends.
    let is_logged = || log.is_on() || request.uri().path().starts_with(OWN_ROUTES);
    if access::only_reads(request.method(), request.uri()) || !is_logged() {
        return answer.await;
    }
    let trail = begin(log, request);
    let answer = trail.clone().follow(answer).await;
    trail.end(answer.status().is_success());
    answer
}

fn begin(log: &AuditLog, request: &Request<Bytes>) -> Trail {
    let (headers, extensions) = (request.headers(), request.extensions());
    let caller = extensions.get::<Arc<Caller>>().map(|caller| &**caller);
    let certificate = extensions.get::<ClientCertificate>().map(|certificate| &*certificate.0);
    let by = access::sender(caller, certificate, headers);
    let author = Author::of(headers, extensions);
    let asked = asked(request.method(), request.uri());
    let (log, body) = (log.clone(), request.body().clone());
    Trail::begin(move |changes| {
        log.write(&author, &by, &asked, &String::from_utf8_lossy(&body), changes);
    })
}

/// The request in the form for the log. Like the body, the query can have keys.
fn asked(method: &Method, uri: &Uri) -> String {
    let query = uri.query().map(|query| format!("?{}", user_data(query))).unwrap_or_default();
    format!("{method} {}{query}", uri.path())
}

#[cfg(test)]
mod tests {
    use http::Method;
    use pd_kv::redaction::in_test::hidden;

    use super::asked;

    #[test]
    fn the_query_of_a_request_is_user_data() {
        let of = |uri: &str| asked(&Method::DELETE, &uri.parse().unwrap());
        let mute = "/pd/api/v2/health/mute?code=KEYS_UNROUTABLE&subject=range+61..62";
        assert_eq!(of(mute), format!("DELETE {mute}"));
        assert_eq!(hidden(|| of(mute)), "DELETE /pd/api/v2/health/mute??");
        assert_eq!(hidden(|| of("/pd/api/v1/store/4")), "DELETE /pd/api/v1/store/4");
    }
}
