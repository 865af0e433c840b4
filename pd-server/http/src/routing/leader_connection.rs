//! Forwards a request to the leader: connects, sends the request, and returns the response.

use std::fmt::Display;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header};
use http_body_util::Full;
use hyper_util::rt::TokioIo;
use pd_front::RequestContext;
use pd_member::leadership::LeadershipState;
use pd_member::pd::Pd;
use pd_member::{Member, MemberId};
use pd_records::access::forward_certificate;
use pd_records::author::FORWARDED_FOR;
use tls::{Protocol, Stream, Tls};
use tokio::time::{sleep, timeout};
use tracing::debug;

/// The longest time for one attempt to connect to the leader.
const CONNECT_MAX: Duration = Duration::from_secs(1);
/// The longest time until the leader starts to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Marks a forwarded request. The value is the name of the member that forwarded it.
pub const REDIRECTOR: HeaderName = HeaderName::from_static("pd-redirector");
/// Marks the error of a member that does not lead. That member has done nothing, so the caller (another
/// member or `pd-ctl`) can repeat the request elsewhere without carrying it out twice.
const NOT_LEADER: HeaderName = HeaderName::from_static("pd-not-leader");

/// Tells the client that its request has had no effect.
pub fn mark_nothing_done(mut error: Response<Body>) -> Response<Body> {
    error.headers_mut().insert(NOT_LEADER, HeaderValue::from_static("true"));
    error
}

/// Headers that belong to one connection. They are not forwarded, and neither are headers that `Connection`
/// names.
const HOP_BY_HOP: [HeaderName; 9] = [
    header::CONNECTION,
    HeaderName::from_static("keep-alive"),
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    HeaderName::from_static("proxy-connection"),
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];

pub struct LeaderConnection {
    leader: MemberId,
    stream: Stream,
    authority: String,
}

/// Why the leader gave no response.
pub enum Failure {
    /// The request had no effect.
    NothingDone(String),
    /// The request may or may not have had an effect.
    Unknown(String),
}

impl LeaderConnection {
    /// Connects to a member, using the first of its client URLs that accepts.
    pub async fn open(tls: &Tls, member: &Member) -> Option<Self> {
        for url in &member.client_urls {
            let authority = tls::without_scheme(url).to_owned();
            match timeout(CONNECT_MAX, tls.connect(&authority, Protocol::Http1)).await {
                Ok(Ok(stream)) => return Some(Self { leader: member.id, stream, authority }),
                Ok(Err(error)) => debug!(url, %error, "the leader cannot be reached"),
                Err(_) => debug!(url, "the leader did not respond in time"),
            }
        }
        None
    }

    /// Sends the request to the leader and streams the response back. If another member becomes leader, the
    /// old leader still has `late_response_within` to respond.
    pub async fn send(
        self,
        pd: &Pd,
        request: &Request<Bytes>,
        context: &RequestContext,
        late_response_within: Duration,
    ) -> Result<Response<Body>, Failure> {
        let Self { leader, stream, authority } = self;
        let Some(outgoing) = outgoing(request, context, &authority, &pd.members.own().name) else {
            return Err(Failure::NothingDone(failed("the path cannot be forwarded")));
        };
        let (mut sender, connection) = match hyper::client::conn::http1::handshake(TokioIo::new(stream)).await
        {
            Ok(made) => made,
            Err(error) => return Err(Failure::NothingDone(failed(error))),
        };
        // Ends when the response is read or dropped, or when the leader closes the connection.
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                debug!(%error, "connection to the leader ended");
            }
        });
        let mut leadership = pd.leadership.subscribe();
        let leads_no_more =
            |state: &LeadershipState| state.leader.as_ref().map(|known| known.id) != Some(leader);
        let given_up = async {
            // A leader that hangs does not respond, but its successor can.
            let _ = leadership.wait_for(leads_no_more).await;
            sleep(late_response_within).await;
        };
        let received = tokio::select! {
            received = timeout(RESPONSE_TIMEOUT, sender.send_request(outgoing)) => received,
            () = given_up => return Err(Failure::Unknown(failed("the leader changed before it responded"))),
        };
        match received {
            Ok(Ok(response)) if response.headers().contains_key(NOT_LEADER) => {
                Err(Failure::NothingDone(failed("the leader changed before it was reached")))
            }
            Ok(Ok(response)) => {
                let (parts, body) = response.into_parts();
                let mut response = Response::new(Body::new(body));
                *response.status_mut() = parts.status;
                *response.headers_mut() = passed_on(parts.headers);
                Ok(response)
            }
            Ok(Err(error)) => Err(Failure::Unknown(failed(error))),
            Err(_) => Err(Failure::Unknown(failed(format!(
                "the leader did not respond within {} s",
                RESPONSE_TIMEOUT.as_secs()
            )))),
        }
    }
}

fn failed(reason: impl Display) -> String {
    format!("[PD:apiutil:ErrRedirect]redirect failed: {reason}")
}

/// The request in the form for the leader. `None` if its path cannot be sent.
fn outgoing(
    request: &Request<Bytes>,
    context: &RequestContext,
    authority: &str,
    own_name: &str,
) -> Option<Request<Full<Bytes>>> {
    let target = request.uri().path_and_query().map_or("/", |path| path.as_str());
    let mut outgoing = Request::new(Full::new(request.body().clone()));
    *outgoing.method_mut() = request.method().clone();
    *outgoing.uri_mut() = target.parse().ok()?;
    *outgoing.headers_mut() = passed_on(request.headers().clone());
    // A member name can be invalid as a header value, but the mark is still needed.
    let mark = HeaderValue::from_str(own_name).unwrap_or(HeaderValue::from_static("pd"));
    outgoing.headers_mut().insert(REDIRECTOR, mark);
    forward_certificate(context.connection().certificate.as_deref(), outgoing.headers_mut());
    let client = context.author(request.headers()).address;
    if let Some(client) = HeaderValue::from_str(&client).ok().filter(|client| !client.is_empty()) {
        outgoing.headers_mut().insert(FORWARDED_FOR, client);
    }
    outgoing.headers_mut().insert(header::HOST, HeaderValue::from_str(authority).ok()?);
    Some(outgoing)
}

fn passed_on(mut headers: HeaderMap) -> HeaderMap {
    let lists = headers.get_all(header::CONNECTION).iter().filter_map(|list| list.to_str().ok());
    let named = lists.flat_map(|list| list.split(',')).filter_map(|name| name.trim().parse().ok());
    let named: Vec<HeaderName> = named.collect();
    for name in named.iter().chain(&HOP_BY_HOP) {
        headers.remove(name);
    }
    headers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn headers_of_the_connection_are_not_forwarded() {
        let request = Request::post("http://old:1/pd//x?y=%ff")
            .header("connection", "keep-alive, X-Mine")
            .header("connection", "te")
            .header("keep-alive", "timeout=5")
            .header("proxy-connection", "keep-alive")
            .header("transfer-encoding", "chunked")
            .header("x-mine", "1")
            .header("x-caller-id", "me")
            .header("pd-redirector", "somebody")
            .body(Bytes::from_static(b"{}"))
            .unwrap();
        let context = RequestContext::for_test(&pd_limits::Limits::new());
        let outgoing = outgoing(&request, &context, "leader:2", "pd-1").unwrap();
        assert_eq!(outgoing.uri(), "/pd//x?y=%ff");
        let headers = outgoing.headers();
        let names: Vec<&str> = headers.keys().map(http::HeaderName::as_str).collect();
        // The other two headers describe the client's certificate and address.
        assert_eq!(headers.len(), 5, "{names:?}");
        assert_eq!(
            (&headers["host"], &headers[REDIRECTOR], &headers["x-caller-id"]),
            (&"leader:2".parse().unwrap(), &"pd-1".parse().unwrap(), &"me".parse().unwrap())
        );
    }
}
