//! Counts gRPC calls by method and outcome. The outcome is in the trailers, so each response body is watched until they
//! pass.

use std::collections::BTreeMap;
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
use pd_cluster::metrics::Families;
use raft_core::Durations;
use tonic::Status;

use super::SERVED;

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

/// Streaming methods with their kind. All others are unary.
const STREAMS: &[(&str, &str)] = &[
    ("/diagnosticspb.Diagnostics/search_log", "server_stream"),
    ("/etcdserverpb.Lease/LeaseKeepAlive", "bidi_stream"),
    ("/etcdserverpb.Maintenance/Snapshot", "server_stream"),
    ("/etcdserverpb.Watch/Watch", "bidi_stream"),
    ("/grpc.health.v1.Health/Watch", "server_stream"),
    ("/keyspacepb.Keyspace/WatchKeyspaces", "server_stream"),
    ("/meta_storagepb.MetaStorage/Watch", "server_stream"),
    ("/pdpb.PD/QueryRegion", "bidi_stream"),
    ("/pdpb.PD/RegionHeartbeat", "bidi_stream"),
    ("/pdpb.PD/ReportBuckets", "client_stream"),
    ("/pdpb.PD/Tso", "bidi_stream"),
    ("/pdpb.PD/WatchGlobalConfig", "server_stream"),
    ("/resource_manager.ResourceManager/AcquireTokenBuckets", "bidi_stream"),
    ("/tsopb.TSO/Tso", "bidi_stream"),
    ("/v3electionpb.Election/Observe", "server_stream"),
];
/// Methods that look up Regions. Grafana dashboards read them from a second metric.
const REGION_QUERIES: &[&str] =
    &["BatchScanRegions", "GetPrevRegion", "GetRegion", "GetRegionByID", "QueryRegion", "ScanRegions"];

pub struct CallCounts {
    by_path: BTreeMap<&'static str, Arc<Method>>,
}

struct Method {
    service: &'static str,
    name: &'static str,
    kind: &'static str,
    handled: [AtomicU64; CODES.len()],
    /// Duration of unary calls. A stream lasts as long as its client wants.
    took: Durations,
}

impl Default for CallCounts {
    /// Has an entry for every served method, so that each is exported from the start.
    fn default() -> Self {
        let by_path = SERVED.iter().map(|path| (*path, Arc::new(Method::of(path)))).collect();
        Self { by_path }
    }
}

impl CallCounts {
    /// Starts to watch a call. `None` if the path is not served.
    pub fn begin(&self, path: &str) -> Option<CallTimer> {
        let method = Arc::clone(self.by_path.get(path)?);
        Some(CallTimer { method, began: Instant::now(), counted: false })
    }

    /// Exports all counts.
    pub fn write(&self, out: &mut Families) {
        let methods = || self.by_path.values();
        let labels = |method: &Method| {
            [("grpc_type", method.kind), ("grpc_service", method.service), ("grpc_method", method.name)]
        };
        let help = "Finished calls by method and status.";
        let mut handled = out.counters("grpc_server_handled_total", help);
        for method in methods() {
            let [kind, service, name] = labels(method);
            for (code, count) in method.handled.iter().enumerate() {
                let count = count.load(Relaxed);
                if count > 0 || code == OK {
                    handled.put(&[kind, service, name, ("grpc_code", CODES[code])], count as f64);
                }
            }
        }
        let help = "Time from the request to the end of the answer, without streams.";
        let mut took = out.histograms("grpc_server_handling_seconds", help);
        for method in methods().filter(|method| method.kind == "unary") {
            took.tally(&labels(method), &method.took.tally(), 1e-9);
        }
        let mut queries = out.counters("pd_server_region_request_cnt", "Calls that look up Regions.");
        for method in methods().filter(|method| REGION_QUERIES.contains(&method.name)) {
            let all: u64 = method.handled.iter().map(|count| count.load(Relaxed)).sum();
            let good = method.handled[OK].load(Relaxed);
            queries.put(&[("request", method.name), ("event", "success")], good as f64);
            queries.put(&[("request", method.name), ("event", "failed")], (all - good.min(all)) as f64);
        }
    }
}

impl Method {
    fn of(path: &'static str) -> Self {
        let (service, name) = path.trim_start_matches('/').split_once('/').unwrap_or((path, ""));
        let kind = STREAMS.iter().find(|(stream, _)| *stream == path).map_or("unary", |(_, kind)| *kind);
        Self { service, name, kind, handled: Default::default(), took: Durations::default() }
    }

    fn ended(&self, code: usize, began: Instant) {
        self.handled[code].fetch_add(1, Relaxed);
        if self.kind == "unary" {
            self.took.record_time(began.elapsed(), 1);
        }
    }
}

/// The status code in `grpc-status`, if the header is there.
fn outcome(headers: &HeaderMap) -> Option<usize> {
    let code = headers.get("grpc-status")?.to_str().ok()?.parse::<usize>().ok();
    Some(code.filter(|code| *code < CODES.len()).unwrap_or(UNKNOWN))
}

/// Counts its call once, when the call ends or is dropped.
pub struct CallTimer {
    method: Arc<Method>,
    began: Instant,
    counted: bool,
}

impl CallTimer {
    /// Watches a response until its end.
    pub fn over(mut self, response: Response<tonic::body::Body>) -> Response<Body> {
        match outcome(response.headers()) {
            Some(code) => {
                self.end(code);
                response.map(Body::new)
            }
            None => response.map(|body| Body::new(CountedBody { body, watch: self })),
        }
    }

    fn end(&mut self, code: usize) {
        if !std::mem::replace(&mut self.counted, true) {
            self.method.ended(code, self.began);
        }
    }
}

impl Drop for CallTimer {
    /// The client stopped reading.
    fn drop(&mut self) {
        self.end(CANCELED);
    }
}

/// The body of a response, watched until its end.
struct CountedBody {
    body: tonic::body::Body,
    watch: CallTimer,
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
                    self.watch.end(code);
                }
            }
            Poll::Ready(Some(Err(_)) | None) => self.watch.end(UNKNOWN),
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
    use prost_reflect::DescriptorPool;

    use super::*;

    #[test]
    fn streams_are_served_methods() {
        for (path, _) in STREAMS {
            assert!(SERVED.contains(path), "{path}");
        }
        for name in REGION_QUERIES {
            assert!(SERVED.contains(&format!("/pdpb.PD/{name}").as_str()), "{name}");
        }
    }

    #[test]
    fn each_served_method_has_the_kind_of_its_definition() {
        let pool = DescriptorPool::decode(proto::DESCRIPTORS).unwrap();
        // The health service comes with tonic, not from our `.proto` files.
        for path in SERVED.iter().filter(|path| !path.starts_with("/grpc.health.v1.")) {
            let counted = Method::of(path);
            let service = pool.get_service_by_name(counted.service).expect(path);
            let method = service.methods().find(|method| method.name() == counted.name).expect(path);
            let kind = match (method.is_client_streaming(), method.is_server_streaming()) {
                (true, true) => "bidi_stream",
                (true, false) => "client_stream",
                (false, true) => "server_stream",
                (false, false) => "unary",
            };
            assert_eq!(counted.kind, kind, "{path}: is it in STREAMS?");
        }
    }

    #[test]
    fn an_answer_nobody_reads_to_its_end_was_cancelled() {
        let calls = CallCounts::default();
        let method = &calls.by_path["/pdpb.PD/Tso"];
        drop(CallTimer { method: Arc::clone(method), began: Instant::now(), counted: false });
        let mut watch = CallTimer { method: Arc::clone(method), began: Instant::now(), counted: false };
        watch.end(OK);
        drop(watch);
        let counts: Vec<u64> = method.handled.iter().map(|count| count.load(Relaxed)).collect();
        assert_eq!(counts[..3], [1, 1, 0]);
        let mut out = Families::default();
        calls.write(&mut out);
        let text = out.into_text();
        let line = "grpc_server_handled_total{grpc_type=\"bidi_stream\",grpc_service=\"pdpb.PD\",grpc_method=\"Tso\",\
                    grpc_code=\"Canceled\"} 1";
        assert!(text.contains(line), "{text}");
    }
}
