//! Forwards a request to the leader: connects, sends the request, and returns the answer.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header};
use http_body_util::Full;
use hyper_util::rt::TokioIo;
use pd_member::leadership::{Leadership, LeadershipState};
use pd_member::{Member, MemberId};
use pd_records::access::{ClientCertificate, forward_certificate};
use pd_records::author::{Author, FORWARDED_FOR};
use tls::{Protocol, Stream, Tls};
use tokio::time::{sleep, timeout};
use tracing::debug;

/// Longest time for one attempt to connect to the leader.
const CONNECT_MAX: Duration = Duration::from_secs(1);
/// Longest time until the leader starts to answer.
const ANSWER_MAX: Duration = Duration::from_secs(60);
/// Marks a forwarded request. The value is the name of the member that forwarded it.
pub const REDIRECTOR: HeaderName = HeaderName::from_static("pd-redirector");
/// Marks the refusal of a member that does not lead. The member has done nothing, so the caller (another member or
/// `pd-ctl`) can repeat the request elsewhere without doing it twice.
pub const NOT_LEADER: HeaderName = HeaderName::from_static("pd-not-leader");

/// Marks a refusal of this member: the request has had no effect.
pub fn nothing_done(mut refusal: Response<Body>) -> Response<Body> {
    refusal.headers_mut().insert(NOT_LEADER, HeaderValue::from_static("true"));
    refusal
}

/// Headers that belong to one connection. They are not forwarded, and neither are headers that `Connection` names.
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

/// A connection to the leader.
pub struct LeaderConnection {
    leader: MemberId,
    stream: Stream,
    authority: String,
}

/// Why the leader gave no answer.
pub enum ForwardError {
    /// The request had no effect.
    Nothing(String),
    /// The request may or may not have had an effect.
    Unknown(String),
}

/// Connects to a member, using the first of its client URLs that accepts.
pub async fn reach(tls: &Tls, member: &Member) -> Option<LeaderConnection> {
    for url in &member.client_urls {
        let authority = tls::without_scheme(url).to_owned();
        match timeout(CONNECT_MAX, tls.connect(&authority, Protocol::Http1)).await {
            Ok(Ok(stream)) => return Some(LeaderConnection { leader: member.id, stream, authority }),
            Ok(Err(error)) => debug!(url, %error, "the leader cannot be reached"),
            Err(_) => debug!(url, "the leader did not answer in time"),
        }
    }
    None
}

/// Sends the request to the leader and streams the answer back. If another member becomes leader, the old leader still
/// has `late_answer_within` to answer.
pub async fn send(
    leadership: &Leadership,
    own_name: &str,
    reached: LeaderConnection,
    request: &Request<Bytes>,
    late_answer_within: Duration,
) -> Result<Response<Body>, ForwardError> {
    let LeaderConnection { leader, stream, authority } = reached;
    let Some(outgoing) = outgoing(request, &authority, own_name) else {
        return Err(ForwardError::Nothing("the path cannot be passed on".to_owned()));
    };
    let (mut sender, connection) = match hyper::client::conn::http1::handshake(TokioIo::new(stream)).await {
        Ok(made) => made,
        Err(error) => return Err(ForwardError::Nothing(error.to_string())),
    };
    // Ends when the answer is read or dropped, or when the leader closes the connection.
    tokio::spawn(async move {
        if let Err(error) = connection.await {
            debug!(%error, "connection to the leader ended");
        }
    });
    let mut leadership = leadership.subscribe();
    let leads_no_more = |state: &LeadershipState| state.leader.as_ref().map(|known| known.id) != Some(leader);
    let given_up = async {
        // A leader that hangs does not answer, but its successor can.
        let _ = leadership.wait_for(leads_no_more).await;
        sleep(late_answer_within).await;
    };
    let answered = tokio::select! {
        answered = timeout(ANSWER_MAX, sender.send_request(outgoing)) => answered,
        () = given_up => return Err(ForwardError::Unknown("the leader changed before it answered".to_owned())),
    };
    match answered {
        Ok(Ok(answer)) if answer.headers().contains_key(NOT_LEADER) => {
            Err(ForwardError::Nothing("the leader changed before it was reached".to_owned()))
        }
        Ok(Ok(answer)) => {
            let (parts, body) = answer.into_parts();
            let mut response = Response::new(Body::new(body));
            *response.status_mut() = parts.status;
            *response.headers_mut() = passed_on(parts.headers);
            Ok(response)
        }
        Ok(Err(error)) => Err(ForwardError::Unknown(error.to_string())),
        Err(_) => Err(ForwardError::Unknown(format!(
            "the leader does not answer within {} s",
            ANSWER_MAX.as_secs()
        ))),
    }
}

/// The request in the form for the leader. `None` if its path cannot be sent.
fn outgoing(request: &Request<Bytes>, authority: &str, own_name: &str) -> Option<Request<Full<Bytes>>> {
    let target = request.uri().path_and_query().map_or("/", |path| path.as_str());
    let mut outgoing = Request::new(Full::new(request.body().clone()));
    *outgoing.method_mut() = request.method().clone();
    *outgoing.uri_mut() = target.parse().ok()?;
    *outgoing.headers_mut() = passed_on(request.headers().clone());
    // A member name can be invalid as a header value, but the mark is still needed.
    let mark = HeaderValue::from_str(own_name).unwrap_or(HeaderValue::from_static("pd"));
    outgoing.headers_mut().insert(REDIRECTOR, mark);
    let certificate = request.extensions().get::<ClientCertificate>().map(|certificate| &*certificate.0);
    forward_certificate(certificate, outgoing.headers_mut());
    let client = Author::of(request.headers(), request.extensions()).address;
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
    use bytes::Bytes;
    use http::Request;

    use super::{REDIRECTOR, outgoing};

    #[test]
    fn headers_of_the_connection_are_not_forwarded() {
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
        let outgoing = outgoing(&request, "leader:2", "pd-1").unwrap();
        assert_eq!(outgoing.uri(), "/pd//x?y=%ff");
        let headers = outgoing.headers();
        let names: Vec<&str> = headers.keys().map(http::HeaderName::as_str).collect();
        // The fourth header says that the client has no certificate.
        assert_eq!(headers.len(), 4, "{names:?}");
        assert_eq!(
            (&headers["host"], &headers[REDIRECTOR], &headers["x-caller-id"]),
            (&"leader:2".parse().unwrap(), &"pd-1".parse().unwrap(), &"me".parse().unwrap())
        );
    }
}
