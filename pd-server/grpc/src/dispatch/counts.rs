//! Counts gRPC calls by method and outcome. The outcome is in the trailers, so each response body is watched
//! until they pass.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Instant;

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use http::{HeaderMap, Response};
use hyper::body::{Frame, SizeHint};
use pd_cluster::metrics::{CONCURRENCY, Families};
use raft_core::Durations;
use tonic::Status;

use super::rpcs::{Rpc, Special};

/// Names of the status codes by number, as Go's libraries spell them.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
const OK: usize = 0;
const CANCELED: usize = 1;
const UNKNOWN: usize = 2;

/// The calls of one method.
pub struct MethodCounts {
    /// The kind, service and name of the method.
    labels: [(&'static str, &'static str); 3],
    is_region_lookup: bool,
    started: AtomicU64,
    handled: [AtomicU64; CODES.len()],
    /// Messages from clients, without those that this member forwards.
    pub received: Arc<AtomicU64>,
    /// `None` for streams, which last as long as their client wants.
    durations: Option<Durations>,
}

impl MethodCounts {
    pub fn new(rpc: &Rpc) -> Self {
        let (service, name) = rpc.path.trim_start_matches('/').split_once('/').unwrap_or_default();
        Self {
            labels: [("grpc_type", rpc.kind), ("grpc_service", service), ("grpc_method", name)],
            is_region_lookup: matches!(rpc.special, Some(Special::RegionLookup | Special::RangeLookup)),
            started: AtomicU64::default(),
            handled: Default::default(),
            received: Arc::default(),
            durations: (rpc.kind == "unary").then(Durations::default),
        }
    }

    fn finished(&self) -> u64 {
        self.handled.iter().map(|count| count.load(Relaxed)).sum()
    }
}

/// Exports every method, including those that nobody has called yet.
pub fn export(methods: &[Arc<MethodCounts>], out: &mut Families) {
    let mut handled = out.counters("grpc_server_handled_total", "Finished calls by method and status.");
    for method in methods {
        let [kind, service, name] = method.labels;
        for (code, count) in method.handled.iter().enumerate() {
            let count = count.load(Relaxed);
            if count > 0 || code == OK {
                handled.put(&[kind, service, name, ("grpc_code", CODES[code])], count as f64);
            }
        }
    }
    let help = "Time from the request to the end of the response, without streams.";
    let mut seconds = out.histograms("grpc_server_handling_seconds", help);
    for method in methods {
        if let Some(durations) = &method.durations {
            seconds.tally(&method.labels, &durations.tally(), 1e-9);
        }
    }
    let mut lookups = out.counters("pd_server_region_request_cnt", "Calls that look up Regions.");
    for method in methods.iter().filter(|method| method.is_region_lookup) {
        let [.., (_, name)] = method.labels;
        let (all, good) = (method.finished(), method.handled[OK].load(Relaxed));
        lookups.put(&[("request", name), ("event", "success")], good as f64);
        lookups.put(&[("request", name), ("event", "failed")], all.saturating_sub(good) as f64);
    }
    let used = || methods.iter().filter(|method| method.started.load(Relaxed) > 0);
    let mut received = out.counters("grpc_server_msg_received_total", "Received messages by method.");
    for method in used() {
        received.put(&method.labels, method.received.load(Relaxed) as f64);
    }
    let mut running = out.gauges(CONCURRENCY.0, CONCURRENCY.1);
    for method in used() {
        let [.., (_, service), (_, name)] = method.labels;
        let api = if service == "pdpb.PD" { name.to_owned() } else { format!("{service}/{name}") };
        let count = method.started.load(Relaxed).saturating_sub(method.finished());
        running.put(&[("kind", "grpc"), ("api", &api)], count as f64);
    }
}

/// The status code in `grpc-status`, if the header is there.
fn outcome(headers: &HeaderMap) -> Option<usize> {
    let code = headers.get("grpc-status")?.to_str().ok()?.parse::<usize>().ok();
    Some(code.filter(|code| *code < CODES.len()).unwrap_or(UNKNOWN))
}

/// Counts its call once, when the call ends or is dropped.
pub struct CallTimer {
    method: Arc<MethodCounts>,
    began: Instant,
    counted: bool,
}

impl CallTimer {
    pub fn start(method: Arc<MethodCounts>) -> Self {
        method.started.fetch_add(1, Relaxed);
        Self { method, began: Instant::now(), counted: false }
    }

    pub fn until_end_of(mut self, response: Response<tonic::body::Body>) -> Response<Body> {
        match outcome(response.headers()) {
            Some(code) => {
                self.end(code);
                response.map(Body::new)
            }
            None => response.map(|body| Body::new(CountedBody { body, timer: self })),
        }
    }

    fn end(&mut self, code: usize) {
        if !std::mem::replace(&mut self.counted, true) {
            self.method.handled[code].fetch_add(1, Relaxed);
            if let Some(durations) = &self.method.durations {
                durations.record_time(self.began.elapsed(), 1);
            }
        }
    }
}

impl Drop for CallTimer {
    /// The client stopped reading.
    fn drop(&mut self) {
        self.end(CANCELED);
    }
}

struct CountedBody {
    body: tonic::body::Body,
    timer: CallTimer,
}

impl HttpBody for CountedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        match &polled {
            Poll::Ready(Some(Ok(frame))) => {
                if let Some(code) = frame.trailers_ref().and_then(outcome) {
                    self.timer.end(code);
                }
            }
            Poll::Ready(Some(Err(_)) | None) => self.timer.end(UNKNOWN),
            Poll::Pending => {}
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_that_nobody_reads_to_its_end_counts_as_cancelled() {
        let method = Arc::new(MethodCounts::new(&crate::rpcs().0["/pdpb.PD/Tso"]));
        drop(CallTimer::start(Arc::clone(&method)));
        CallTimer::start(Arc::clone(&method)).end(OK);
        let counts: Vec<u64> = method.handled.iter().map(|count| count.load(Relaxed)).collect();
        assert_eq!(counts[..3], [1, 1, 0]);
        let _running = CallTimer::start(Arc::clone(&method));
        let mut out = Families::default();
        export(&[method], &mut out);
        let text = out.into_text();
        let line = "grpc_server_handled_total{grpc_type=\"bidi_stream\",grpc_service=\"pdpb.PD\",grpc_method=\"Tso\",\
                    grpc_code=\"Canceled\"} 1";
        assert!(text.contains(line), "{text}");
        assert!(text.contains("pd_server_api_concurrency{kind=\"grpc\",api=\"Tso\"} 1"), "{text}");
    }
}
