//! HTTP requests to the members. The endpoints are tried in order until one responds.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::uri::{Authority, PathAndQuery};
use http::{Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use pd_client::Credentials;
use serde_json::Value;
use tls::{Protocol, Tls};
use tokio::time::timeout;

use crate::failure::{Failure, FailureKind};

/// Longest wait for a connection. A member on the same continent needs a tenth of this.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);

/// Longest wait for the head of a response, and for each further piece of its body. A follower itself waits
/// up to 3 s for a leader. A list of a million Regions takes longer in total, but never pauses this long.
const SILENCE: Duration = Duration::from_secs(10);

/// Most bytes of a response. A million Regions with all fields need about half of this. For a larger
/// response, the command fails and names the commands that read in pieces.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// Header that makes a member respond itself instead of forwarding the request to the leader.
pub const OWN_RESPONSE: &str = "PD-Allow-follower-handle";
/// Header with the name of the calling program, for the member's log.
const CALLER: &str = "X-Caller-ID";

/// Header of a member that refuses a request because it is not the leader. It has changed nothing.
const NOT_LEADER: &str = "PD-Not-Leader";

/// Advice after a write whose result is unknown.
pub const LOOK_FIRST: &str = "the request may or may not have taken effect, so check before you repeat it";

/// Content types in the responses of a placement driver, ours and tikv/pd's. Every response has one of them,
/// unless it is empty. This detects other servers: a gRPC server, such as a store, responds to every request
/// with 200, and a proxy has its own error pages.
const KINDS: [&str; 3] = ["application/json", "application/octet-stream", "text/plain"];

/// The members that can be asked.
#[derive(Clone, Debug)]
pub struct Http {
    endpoints: Vec<String>,
    /// Longest wait for the head of a response.
    head_timeout: Duration,
    tls: Tls,
    credentials: Credentials,
    /// How the first response of a shadow described it.
    shadow: Arc<OnceLock<String>>,
}

#[derive(Debug, Clone)]
pub struct Reply {
    pub status: StatusCode,
    pub body: String,
    /// Whether the response says that nothing was changed.
    pub is_undone: bool,
    /// Whether the server does not know the path. If only the requested object does not exist, the API
    /// responds in JSON.
    pub is_unknown_path: bool,
}

/// Parses a list of members such as `127.0.0.1:2379,pd://pd-2:2379`. An error names the part that is not a
/// valid address.
pub fn endpoints(list: &str) -> Result<Vec<String>, Failure> {
    let parts = list.split(',').map(str::trim).filter(|part| !part.is_empty());
    let endpoints = parts.map(endpoint).collect::<Result<Vec<_>, _>>()?;
    if endpoints.is_empty() {
        return Err(
            Failure::typed("no PD address was given\n").advise("pass one with -u URL, or set PD_ADDR")
        );
    }
    Ok(endpoints)
}

fn endpoint(part: &str) -> Result<String, Failure> {
    let (typed, authority) = part.split_once("://").unwrap_or(("http", part));
    let scheme = match typed.to_ascii_lowercase().as_str() {
        "http" | "pd" | "tikv" => "http",
        "https" => "https",
        scheme => {
            return Err(Failure::typed(format!("{part}: unknown scheme {scheme}\n")).advise(
                "write an address as HOST:PORT, optionally prefixed with http://, https://, pd:// or tikv://",
            ));
        }
    };
    // An empty host means this machine, as it does in Go.
    let default_host = if authority.starts_with(':') { "127.0.0.1" } else { "" };
    let authority = format!("{default_host}{}", authority.trim_end_matches('/'));
    let parsed = url::Url::parse(&format!("http://{authority}"));
    match parsed {
        Ok(url) if url.host_str().is_some_and(|host| !host.is_empty()) && url.query().is_none() => {
            Ok(format!("{scheme}://{authority}"))
        }
        _ => Err(Failure::typed(format!("{part:?} is not a valid address\n"))
            .advise("write an address as HOST:PORT")),
    }
}

/// The error if no member responded, with the reason for each.
pub fn nobody(reasons: &[String]) -> Failure {
    let words = format!("no member responded: {}\n", reasons.join("; "));
    Failure { kind: FailureKind::NoEndpoint, ..Failure::local(words) }
}

impl Http {
    /// Takes addresses as the function [`endpoints`] returns them.
    pub fn new(endpoints: Vec<String>) -> Http {
        let (tls, credentials, shadow) = Default::default();
        Http { endpoints, head_timeout: SILENCE, tls, credentials, shadow }
    }

    /// The same members, asked as a user or with a token.
    pub fn with_credentials(self, credentials: Credentials) -> Http {
        Http { credentials, ..self }
    }

    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// The same members, over TLS if it is on. Then the scheme of their addresses does not matter. Without
    /// it, `https` is an error.
    pub fn over(self, tls: Tls) -> Result<Http, Failure> {
        if let Some(endpoint) = self.endpoints.iter().find(|it| it.starts_with("https://") && !tls.is_on()) {
            return Err(Failure::typed(format!("{endpoint}: https needs --cacert\n"))
                .advise("pass the certificates with --cacert FILE --cert FILE --key FILE"));
        }
        let endpoints = self.endpoints.iter();
        let endpoints =
            endpoints.map(|it| format!("{}://{}", tls.scheme(), tls::without_scheme(it))).collect();
        Ok(Http { endpoints, tls, ..self })
    }

    /// How connections to members and stores are protected.
    pub fn tls(&self) -> &Tls {
        &self.tls
    }

    /// The same members, for a request that takes longer than others.
    pub fn with_timeout(&self, head_timeout: Duration) -> Http {
        Http { head_timeout, ..self.clone() }
    }

    /// The source and age of the data, if a response came from a shadow.
    pub fn shadow(&self) -> Option<&String> {
        self.shadow.get()
    }

    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// Tries the endpoints in order until one responds. The next one is tried after a 503, because the member
    /// cannot serve now, and after an unknown path, because the address is wrong.
    ///
    /// A write that may already have been executed is not repeated. The call then fails.
    pub async fn send(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        own: bool,
    ) -> Result<Reply, Failure> {
        let mut refused: Option<Reply> = None;
        let mut unreached = Vec::new();
        for endpoint in &self.endpoints {
            match self.one(endpoint, method, path, body, own).await {
                Ok(reply) if reply.may_be_done(method) => return Ok(reply),
                // The reason why a member cannot serve is more useful than the report of a wrong address.
                Ok(reply) if reply.status == StatusCode::SERVICE_UNAVAILABLE => refused = Some(reply),
                Ok(reply) if reply.is_unknown_path => refused = refused.or(Some(reply)),
                Ok(reply) => return Ok(reply),
                Err(silent) if silent.may_be_done && !method.is_safe() => {
                    return Err(Failure {
                        kind: FailureKind::NoEndpoint,
                        ..Failure::local(format!("{method} {endpoint}{path}: {}\n", silent.why))
                            .advise(LOOK_FIRST)
                    });
                }
                Err(silent) => unreached.push(format!("{endpoint}: {}", silent.why)),
            }
        }
        refused.ok_or_else(|| nobody(&unreached))
    }

    /// Sends a request to this endpoint only.
    pub async fn ask(
        &self,
        endpoint: &str,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        own: bool,
    ) -> Result<Reply, Failure> {
        let asked = self.one(endpoint, method, path, body, own).await;
        asked.map_err(|silent| Failure {
            kind: FailureKind::NoEndpoint,
            ..Failure::local(format!("{endpoint}: {}\n", silent.why))
        })
    }

    /// Opens a streaming response.
    pub async fn open(
        &self,
        endpoint: &str,
        path: &str,
    ) -> Result<http::Response<hyper::body::Incoming>, Failure> {
        let opened = self.head(endpoint, &Method::GET, path, None, false).await;
        opened.map_err(|silent| Failure {
            kind: FailureKind::NoEndpoint,
            ..Failure::local(format!("{endpoint}: {}\n", silent.why))
        })
    }

    async fn one(
        &self,
        endpoint: &str,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        own: bool,
    ) -> Result<Reply, Silent> {
        let response = self.head(endpoint, method, path, body, own).await?;
        let status = response.status();
        let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
        let kind = header(header::CONTENT_TYPE.as_str()).unwrap_or("no content type");
        let kind = kind.split(';').next().unwrap_or_default().trim().to_owned();
        if let Some(text) = header(api::SHADOW_HEADER) {
            self.shadow.get_or_init(|| text.to_owned());
        }
        let is_undone = header(NOT_LEADER).is_some();
        let is_empty = header(header::CONTENT_LENGTH.as_str()) == Some("0")
            && response.headers().get(header::CONTENT_TYPE).is_none();
        if !is_empty && !KINDS.contains(&kind.as_str()) {
            let why = format!("the server there is not PD ({}, {kind})", status.as_u16());
            // This may be a proxy that gave up waiting for a PD behind it.
            return Err(Silent { why, may_be_done: status.is_server_error() });
        }
        let is_unknown_path = status == StatusCode::NOT_FOUND && kind == "text/plain";
        let mut incoming = response.into_body();
        let mut bytes = Vec::new();
        loop {
            let piece = timeout(SILENCE, incoming.frame()).await;
            match piece.map_err(|_| Silent::after(format!("the response stalled for {SILENCE:?}")))? {
                None => break,
                Some(Err(error)) => return Err(Silent::after(format!("the response was cut off: {error}"))),
                Some(Ok(frame)) => bytes.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data)),
            }
            if bytes.len() > RESPONSE_BYTES_MAX {
                return Err(Silent::after(format!(
                    "the response exceeds {RESPONSE_BYTES_MAX} bytes; use `region scan` or `region keys` to fetch it in pages"
                )));
            }
        }
        Ok(Reply { status, body: text(bytes), is_undone, is_unknown_path })
    }

    async fn head(
        &self,
        endpoint: &str,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        own: bool,
    ) -> Result<http::Response<hyper::body::Incoming>, Silent> {
        let uri =
            format!("{endpoint}{path}").parse::<Uri>().map_err(|error| Silent::before(error.to_string()))?;
        let authority = uri.authority().map_or("", Authority::as_str);
        let mut request = Request::builder().method(method).header(header::HOST, authority);
        request = request.header(CALLER, "pd-ctl");
        request = request.uri(uri.path_and_query().map_or("/", PathAndQuery::as_str));
        if body.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        if own {
            request = request.header(OWN_RESPONSE, "true");
        }
        if let Some(credentials) = self.credentials.header() {
            request = request.header(header::AUTHORIZATION, credentials);
        }
        let bytes = body.map(|body| Bytes::from(body.to_string())).unwrap_or_default();
        let request = request.body(Full::new(bytes)).map_err(|error| Silent::before(error.to_string()))?;
        let mut sender =
            connect(&self.tls, &uri).await.map_err(|error| Silent::before(innermost(&*error)))?;
        match timeout(self.head_timeout, sender.try_send_request(request)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(mut failed)) => {
                // If hyper returns the request, it was not sent. If the response is not HTTP/1, the server
                // did not understand the request.
                let is_unprocessed = failed.take_message().is_some() || failed.error().is_parse();
                let why = innermost(failed.error());
                match is_unprocessed {
                    true => Err(Silent::before(format!("{why}; is it a member's client URL?"))),
                    false => Err(Silent::after(why)),
                }
            }
            Err(_) => Err(Silent::after(format!("no response within {:?}", self.head_timeout))),
        }
    }
}

/// Opens a connection for one request. It ends with the response.
async fn connect(
    tls: &Tls,
    to: &Uri,
) -> Result<SendRequest<Full<Bytes>>, Box<dyn std::error::Error + Send + Sync>> {
    let port = to.port_u16().unwrap_or(if to.scheme_str() == Some("https") { 443 } else { 80 });
    let address = format!("{}:{port}", to.host().unwrap_or_default());
    let connecting = timeout(CONNECT_WITHIN, tls.connect(&address, Protocol::Http1)).await;
    let stream = connecting.map_err(|_| format!("no connection within {CONNECT_WITHIN:?}"))??;
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // An error of the connection reaches the task that waits for the response.
    tokio::spawn(connection);
    Ok(sender)
}

impl Reply {
    /// Whether this refuses a write that may still have been executed.
    pub fn may_be_done(&self, method: &Method) -> bool {
        self.status == StatusCode::SERVICE_UNAVAILABLE && !method.is_safe() && !self.is_undone
    }
}

/// Converts the body to text. Invalid UTF-8 is replaced by markers.
fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
}

struct Silent {
    why: String,
    /// Whether the request may have reached the endpoint.
    may_be_done: bool,
}

impl Silent {
    fn before(why: String) -> Silent {
        Silent { why, may_be_done: false }
    }

    fn after(why: String) -> Silent {
        Silent { why, may_be_done: true }
    }
}

/// Returns the innermost error, because it says what people can act on, such as "connection refused".
fn innermost(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::{Failure, Http, Method, Tls, endpoints};

    /// A member that reads a request, and then responds or closes the connection. Also returns the number of
    /// requests received.
    async fn member(response: Option<&'static str>) -> (String, Arc<AtomicUsize>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let asked = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&asked);
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 1024];
                if stream.read(&mut request).await.is_ok_and(|length| length > 0) {
                    count.fetch_add(1, Ordering::SeqCst);
                    let _ = stream.write_all(response.unwrap_or_default().as_bytes()).await;
                }
            }
        });
        (endpoint, asked)
    }

    const DONE: &str = "HTTP/1.1 200 OK\r\ncontent-type: application/json; charset=UTF-8\r\n\
        content-length: 4\r\nconnection: close\r\n\r\ndone";
    const NO_LEADER: &str = "HTTP/1.1 503 No\r\ncontent-type: text/plain; charset=utf-8\r\npd-not-leader: true\r\n\
        content-length: 2\r\nconnection: close\r\n\r\nno";
    const UNKNOWN: &str = "HTTP/1.1 503 No\r\ncontent-type: text/plain; charset=utf-8\r\n\
        content-length: 5\r\nconnection: close\r\n\r\nmaybe";
    const NO_ROUTE: &str = "HTTP/1.1 404 No\r\ncontent-type: text/plain; charset=utf-8\r\n\
        content-length: 4\r\nconnection: close\r\n\r\n404.";
    const EMPTY: &str = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
    const GRPC: &str = "HTTP/1.1 200 OK\r\ncontent-type: application/grpc\r\ngrpc-status: 12\r\n\
        content-length: 0\r\nconnection: close\r\n\r\n";
    /// The settings frame that a server for HTTP/2 only sends first. A peer URL leads to such a server.
    const HTTP_2: &str = "\0\0\0\u{4}\0\0\0\0\0";
    const GATEWAY: &str = "HTTP/1.1 504 No\r\ncontent-type: text/html\r\n\
        content-length: 4\r\nconnection: close\r\n\r\n504.";

    async fn asked(http: &Http, method: Method) -> Result<String, Failure> {
        http.send(&method, "/a", None, false)
            .await
            .map(|reply| format!("{} {}", reply.status.as_u16(), reply.body))
    }

    #[tokio::test]
    async fn a_question_goes_on_to_the_next_and_a_write_that_was_sent_does_not() {
        let (hangs_up, first) = member(None).await;
        let (responses, second) = member(Some(DONE)).await;
        let http = Http::new(vec!["http://127.0.0.1:1".to_owned(), hangs_up, responses]);
        assert_eq!(asked(&http, Method::GET).await.unwrap(), "200 done");
        assert_eq!((first.load(Ordering::SeqCst), second.load(Ordering::SeqCst)), (1, 1));
        let failure = asked(&http, Method::POST).await.unwrap_err();
        assert!(failure.advice.unwrap().contains("may or may not have taken effect"), "{}", failure.words);
        assert_eq!((first.load(Ordering::SeqCst), second.load(Ordering::SeqCst)), (2, 1));
    }

    #[tokio::test]
    async fn a_member_without_a_leader_is_asked_last() {
        let (without, _) = member(Some(NO_LEADER)).await;
        let (responses, _) = member(Some(DONE)).await;
        let both = Http::new(vec![without.clone(), responses]);
        assert_eq!(asked(&both, Method::POST).await.unwrap(), "200 done", "nothing was done there");
        let alone = Http::new(vec![without, "http://127.0.0.1:1".to_owned()]);
        assert_eq!(asked(&alone, Method::GET).await.unwrap(), "503 no", "better than nobody");
    }

    #[tokio::test]
    async fn a_write_that_a_refusal_may_have_carried_out_is_not_repeated() {
        for response in [UNKNOWN, GATEWAY] {
            let (unsure, _) = member(Some(response)).await;
            let (responses, count) = member(Some(DONE)).await;
            let http = Http::new(vec![unsure, responses]);
            let written = asked(&http, Method::DELETE).await;
            assert!(written.as_ref().map_or(true, |reply| reply == "503 maybe"), "{written:?}");
            assert_eq!(count.load(Ordering::SeqCst), 0, "{response}");
            assert_eq!(asked(&http, Method::GET).await.unwrap(), "200 done", "a question does no harm");
        }
    }

    #[tokio::test]
    async fn an_empty_response_says_of_nothing_what_it_is() {
        let (pinged, _) = member(Some(EMPTY)).await;
        assert_eq!(asked(&Http::new(vec![pinged]), Method::GET).await.unwrap(), "200 ");
    }

    #[tokio::test]
    async fn a_wrong_address_hides_no_member_and_is_none() {
        for wrong in [NO_ROUTE, GRPC, HTTP_2] {
            let (wrong, _) = member(Some(wrong)).await;
            let (responses, _) = member(Some(DONE)).await;
            let both = Http::new(vec![wrong, responses]);
            assert_eq!(asked(&both, Method::GET).await.unwrap(), "200 done");
            assert_eq!(asked(&both, Method::POST).await.unwrap(), "200 done");
        }
        let (grpc, _) = member(Some(GRPC)).await;
        let failure = asked(&Http::new(vec![grpc]), Method::DELETE).await.unwrap_err();
        assert!(failure.words.contains("not PD (200, application/grpc)"), "{}", failure.words);
        let (astray, _) = member(Some(NO_ROUTE)).await;
        let (without, _) = member(Some(NO_LEADER)).await;
        let neither = Http::new(vec![without, astray.clone()]);
        assert_eq!(asked(&neither, Method::GET).await.unwrap(), "503 no", "it says more");
        assert_eq!(
            asked(&Http::new(vec![astray]), Method::GET).await.unwrap(),
            "404 404.",
            "better than nobody"
        );
    }

    #[test]
    fn schemes_that_mean_plain_http() {
        let list = "127.0.0.1:2379, pd://a:1/,tikv://b:2,HTTP://[::1]:3";
        let parsed = endpoints(list).unwrap();
        assert_eq!(parsed, ["http://127.0.0.1:2379", "http://a:1", "http://b:2", "http://[::1]:3"]);
    }

    #[test]
    fn unsupported_urls_are_refused() {
        let secure = Http::new(endpoints("https://a:1").unwrap()).over(Tls::default());
        assert!(secure.unwrap_err().words.contains("https needs --cacert"));
        assert!(endpoints("ftp://a:1").unwrap_err().words.contains("ftp"));
        assert!(endpoints("").is_err());
        assert!(endpoints("http://").is_err());
        assert!(endpoints("a b:1").is_err());
    }
}
