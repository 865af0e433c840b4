//! Responses to requests that reach no handler. The errors name the call, because clients print their text.

use std::future::ready;
use std::sync::Arc;

use axum::body::Body;
use futures::future::BoxFuture;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response, StatusCode};
use pd_front::{Api, Endpoint, Policy, Rejection, RequestContext};
use pd_member::Waiting;
use tonic::Status;

use super::rpcs::Rpc;
use super::words::{Local, Never, Normal, Nothing, OpenKeys, Read};
use crate::etcd::errors;

/// Members call this service at their peer URLs, so a call on the client port is a mistake in the
/// configuration.
const RAFT_SERVICE: &str = "/raftcore.Raft/";
const WRONG_URL: &str = "this is a client URL, and members find each other at peer URLs";
/// The beginnings of the calls that are left out on purpose. Clients try them and do without.
const PROBED: [&str; 12] = [
    "grpc.",
    "raftcore.",
    "memberpb.",
    "tsopb.",
    "schedulingpb.",
    "routerpb.",
    "keyspacepb.Namespace/",
    "keyspacepb.Keyspace/LookupKeyspace",
    "pdpb.PD/SyncRegions",
    "pdpb.PD/SyncMaxTS",
    "pdpb.PD/GetDCLocationInfo",
    "pdpb.PD/WatchGCSafePointV2",
];

/// Rejects every call while this member is `waiting` for its group, as tikv/pd does while it starts.
pub fn api_before_start(waiting: Waiting) -> Arc<dyn Api> {
    Arc::new(NotStarted(waiting))
}

struct NotStarted(Waiting);

impl Api for NotStarted {
    fn route(&self, request: &mut Request<Body>) -> Result<Arc<dyn Endpoint>, Box<Response<Body>>> {
        require_grpc(request)?;
        let status = match request.uri().path() {
            // Another waiting member quotes this response in its own. If both contained the text, they would
            // grow without end.
            path if path.starts_with(RAFT_SERVICE) => Status::unimplemented(WRONG_URL),
            // After "no leader", etcd's client would end its watches instead of resuming them.
            path if errors::apply_to(path) => errors::stopped(),
            _ => Status::unavailable(format!("server not started: {}", self.0.text())),
        };
        Err(Box::new(status.into_http()))
    }
}

/// Rejects every call to a shadow, so that no store or client can take it for the PD of its cluster.
pub(super) struct ShadowApi;

impl Api for ShadowApi {
    fn route(&self, request: &mut Request<Body>) -> Result<Arc<dyn Endpoint>, Box<Response<Body>>> {
        require_grpc(request)?;
        let text =
            "this server is only a shadow, which serves no stores or clients; use the URL of the real PD";
        Err(Box::new(Status::failed_precondition(text).into_http()))
    }
}

/// As in tikv/pd, HTTP/2 serves only gRPC. The limits for all other requests work only with HTTP/1.
pub fn require_grpc(request: &Request<Body>) -> Result<(), Box<Response<Body>>> {
    if request
        .headers()
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
    {
        return Ok(());
    }
    let text = "this port serves only gRPC over HTTP/2: use HTTP/1.1 for other requests\n";
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    Err(Box::new(response))
}

/// A call that is not served. Only a caller that may read learns this.
pub struct UnknownRpc {
    policy: Policy,
    reason: String,
    missing: Option<String>,
}

impl UnknownRpc {
    pub fn new<'a>(path: &str, mut served: impl Iterator<Item = &'a Rpc>) -> Self {
        let path = path.trim_start_matches('/');
        let (service, method) = path.split_once('/').unwrap_or((path, ""));
        let prefix = format!("/{service}/");
        let sibling = served.find(|rpc| rpc.path.starts_with(&prefix));
        let reason = match sibling {
            Some(_) => format!("unknown method {method} for service {service}"),
            None if prefix == RAFT_SERVICE => WRONG_URL.to_owned(),
            None => format!("unknown service {service}"),
        };
        let policy = Policy::new(Read, Local, Never, Normal);
        // A service that checks users without roles does so for its unknown methods, too.
        let policy = match sibling.map(|rpc| rpc.policy.need_without_roles) {
            None | Some(Nothing) => policy,
            Some(OpenKeys) => policy.of_meta_storage(),
            Some(_) => policy.of_etcd(),
        };
        let is_probed = PROBED.iter().any(|start| path.starts_with(start));
        Self { policy, reason, missing: (!is_probed).then(|| path.to_owned()) }
    }
}

impl Endpoint for UnknownRpc {
    fn policy(&self) -> Policy {
        self.policy
    }

    fn name(&self) -> Option<&str> {
        None
    }

    fn missing(&self) -> Option<&str> {
        self.missing.as_deref()
    }

    fn reject(&self, _: &Request<Body>, rejection: &Rejection) -> Response<Body> {
        super::reject(rejection)
    }

    fn call(self: Arc<Self>, _: Request<Body>, _: RequestContext) -> BoxFuture<'static, Response<Body>> {
        Box::pin(ready(Status::unimplemented(&self.reason).into_http()))
    }
}
