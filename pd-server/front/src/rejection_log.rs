//! Logs the requests that this member rejects, for example because they exceed a limit. Stores and tools
//! often drop the reason or retry silently, so this log can be the only place where an operator finds it.

use std::net::IpAddr;
use std::sync::LazyLock;

use bytes::Bytes;
use http::{HeaderMap, Response, Uri};
use hyper::body::Frame;
use pd_limits::cut;
use tracing::warn;

/// HTTP statuses that are logged. Denied access has a message of its own, and 404 is a normal result of a
/// lookup.
const STATUSES: [u16; 7] = [400, 408, 409, 413, 429, 500, 503];
/// The same for gRPC: `UNKNOWN`, `INVALID_ARGUMENT`, `DEADLINE_EXCEEDED`, `RESOURCE_EXHAUSTED` and
/// `OUT_OF_RANGE`.
const CODES: [&str; 5] = ["2", "3", "4", "8", "11"];
/// A stream ends with one of these messages when its client closes it or dies, which is no rejection.
const STREAM_ENDS: [&str; 2] = ["EOF", "h2 protocol error"];
/// Number of bytes at the start of a reason that are looked at. A reason can quote a large request.
const REASON_BYTES: usize = 2 << 10;
/// Reasons that begin with the same number of letters are repetitions of each other.
const COMPARED_LETTERS: usize = 32;

static THROTTLE: LazyLock<tls::LogThrottle> = LazyLock::new(tls::LogThrottle::default);

/// Logs a rejected request, unless the same request was rejected for a similar reason within the last minute.
pub fn log_rejection(request: &str, client: Option<IpAddr>, reason: &str) {
    let letters = |text: &str| text.chars().filter(char::is_ascii_alphabetic).collect::<String>();
    let mut similar = letters(reason);
    similar.truncate(COMPARED_LETTERS);
    if THROTTLE.is_due("request rejected", &format!("{} {similar}", letters(request))) {
        let client = client.map(tracing::field::display);
        warn!(request = cut(request), client, reason = cut(reason), "request rejected");
    }
}

/// Watches one response, and logs it if it is a rejection.
pub struct RejectionLog {
    uri: Uri,
    client: IpAddr,
    /// The first part of the body has the reason.
    is_http_error: bool,
}

impl RejectionLog {
    pub fn new(uri: Uri, client: IpAddr) -> Self {
        Self { uri, client, is_http_error: false }
    }

    pub fn inspect_head<B>(&mut self, response: &Response<B>) {
        // A member that is not ready tells probes so with 503.
        let is_probe = || ["/ready", "/readyz", "/health"].iter().any(|end| self.uri.path().ends_with(end));
        self.is_http_error = STATUSES.contains(&response.status().as_u16()) && !is_probe();
        self.check_grpc_status(response.headers());
    }

    pub fn inspect(&mut self, frame: &Frame<Bytes>) {
        if let Some(trailers) = frame.trailers_ref() {
            self.check_grpc_status(trailers);
        } else if std::mem::take(&mut self.is_http_error)
            && let Some(body) = frame.data_ref()
        {
            self.log(body);
        }
    }

    fn check_grpc_status(&self, headers: &HeaderMap) {
        if let Some(reason) = grpc_rejection(headers) {
            self.log(reason.as_bytes());
        }
    }

    fn log(&self, reason: &[u8]) {
        // The rest of such a path is a key of a user.
        let path = self.uri.path();
        let path = path.find("/key/").map_or(path, |at| &path[..at + "/key".len()]);
        let reason = String::from_utf8_lossy(&reason[..reason.len().min(REASON_BYTES)]);
        log_rejection(path, Some(self.client), reason.trim());
    }
}

/// Returns the message of a gRPC status that is a rejection.
fn grpc_rejection(headers: &HeaderMap) -> Option<String> {
    headers.get("grpc-status").filter(|code| CODES.iter().any(|logged| code == logged))?;
    let message = headers.get("grpc-message").map_or(&[][..], |message| message.as_bytes());
    // The message is percent-encoded. This parser would also treat `&`, `=` and `+` specially.
    let message =
        String::from_utf8_lossy(message).replace('&', "%26").replace('=', "%3D").replace('+', "%2B");
    let decoded = url::form_urlencoded::parse(message.as_bytes()).next().unwrap_or_default().0;
    (!STREAM_ENDS.iter().any(|end| decoded.starts_with(end))).then(|| decoded.into_owned())
}

#[cfg(test)]
mod tests {
    use tonic::Status;

    use super::*;

    #[test]
    fn the_end_of_a_stream_is_no_rejection() {
        let rejection = |status: Status| grpc_rejection(status.into_http::<()>().headers());
        assert_eq!(rejection(Status::unknown("a + b = c & d")).as_deref(), Some("a + b = c & d"));
        assert_eq!(rejection(Status::unknown("EOF")), None);
        assert_eq!(
            rejection(Status::unknown("h2 protocol error: error reading a body from connection")),
            None
        );
    }
}
