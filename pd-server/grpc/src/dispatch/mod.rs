//! The way from a request to its handler. The path is looked up once. After admission, the call is counted,
//! and is then either forwarded to the leader or served by this member.

pub mod access;
pub mod call;
pub mod confirmed_sessions;
mod counts;
mod forward;
pub mod header;
pub mod long_response;
pub mod poll_on_wake;
mod request_body;
pub mod response_memory;
pub mod rpcs;
mod small_writes;
mod switching;
mod unserved;

/// The words of a [`Policy`], so that each registration fits on one line.
pub mod words {
    pub use pd_front::Audit::*;
    pub use pd_front::Cost::*;
    pub use pd_front::Need::*;
    pub use pd_front::Responder::*;
}

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use futures::future::BoxFuture;
use http::{Request, Response};
use pd_app::AppState;
use pd_front::{Api, Endpoint, Policy, Rejection, RequestContext, Responder};
use pd_kv::state::Phase;
use pd_limits::{LIST_MESSAGE_BYTES_MAX, MESSAGE_BYTES_MAX};
use tonic::Status;

use self::call::{Call, Services};
use self::counts::{CallTimer, MethodCounts};
use self::request_body::RequestBody;
use self::rpcs::{Rpc, Special};
use self::unserved::UnknownRpc;
pub use self::unserved::api_before_start;

/// The gRPC services of a running member.
pub fn api(app: &AppState) -> Arc<dyn Api> {
    if app.pd.shadow.is_some() {
        return Arc::new(unserved::ShadowApi);
    }
    let services = Arc::new(Services::start(app));
    let endpoint = |(path, rpc): (_, Rpc)| {
        let counts = Arc::new(MethodCounts::new(&rpc));
        (path, Arc::new(ServedRpc { rpc, counts, services: Arc::clone(&services) }))
    };
    let served: BTreeMap<_, _> = crate::rpcs().0.into_iter().map(endpoint).collect();
    let counts: Vec<_> = served.values().map(|served| Arc::clone(&served.counts)).collect();
    app.metrics.register(move |out| counts::export(&counts, out));
    Arc::new(GrpcApi(served))
}

struct GrpcApi(BTreeMap<&'static str, Arc<ServedRpc>>);

impl Api for GrpcApi {
    fn route(&self, request: &mut Request<Body>) -> Result<Arc<dyn Endpoint>, Box<Response<Body>>> {
        unserved::require_grpc(request)?;
        let path = request.uri().path();
        Ok(match self.0.get(path) {
            Some(served) => Arc::clone(served) as _,
            None => Arc::new(UnknownRpc::new(path, self.0.values().map(|served| &served.rpc))),
        })
    }
}

struct ServedRpc {
    rpc: Rpc,
    counts: Arc<MethodCounts>,
    services: Arc<Services>,
}

impl Endpoint for ServedRpc {
    fn policy(&self) -> Policy {
        self.rpc.policy
    }

    /// As in tikv/pd, the calls of `pdpb.PD` are known by their method alone.
    fn name(&self) -> Option<&str> {
        Some(self.rpc.path.strip_prefix("/pdpb.PD/").unwrap_or(self.rpc.path))
    }

    fn reject(&self, _: &Request<Body>, rejection: &Rejection) -> Response<Body> {
        reject(rejection)
    }

    fn call(
        self: Arc<Self>,
        request: Request<Body>,
        context: RequestContext,
    ) -> BoxFuture<'static, Response<Body>> {
        // If the client disconnects before there is a response, the timer is dropped with the future.
        let timer = CallTimer::start(Arc::clone(&self.counts));
        let call = Call::new(Arc::clone(&self.services), context);
        // Clients of etcd's API need no leader, so they say nothing about who reaches it.
        if let Some(method) = request.uri().path().strip_prefix("/pdpb.PD/") {
            let (host, now) = (call.host(), raft_core::BootTime::now());
            host.calls(now);
            if matches!(method, "GetMembers" | "Tso") {
                host.seeks_leader(now);
            }
        }
        Box::pin(async move {
            let response = dispatch(&self, &call, request).await;
            timer.until_end_of(response.unwrap_or_else(Status::into_http))
        })
    }
}

fn reject(rejection: &Rejection) -> Response<Body> {
    match rejection {
        Rejection::Access { error, .. } => access::status(error).into_http(),
        Rejection::Limit(reason) => Status::resource_exhausted(reason).into_http(),
    }
}

/// The rare steps are boxed, so that other calls need no memory for them.
async fn dispatch(
    ServedRpc { rpc, counts, .. }: &ServedRpc,
    call: &Call,
    mut request: Request<Body>,
) -> Result<Response<tonic::body::Body>, Status> {
    if call.pd().kv.phase() != Phase::Serving
        && let Some(url) = Box::pin(switching::target(call, rpc, request.headers())).await?
    {
        return Box::pin(switching::forward(call, rpc, request, &url)).await;
    }
    let Services { follower_reads, forwarder, .. } = call.services();
    if rpc.policy.responder == Responder::LeaderOrLocal
        && let Some(revision) = follower_reads.revision_for(call).await
    {
        request.extensions_mut().insert(revision);
    } else if let Some(leader) = forwarder.target(rpc.policy.responder, request.headers()).await? {
        return Box::pin(forwarder.forward(rpc, call, request, leader)).await;
    }
    let bytes_max = match rpc.special {
        Some(Special::RangeLookup) => LIST_MESSAGE_BYTES_MAX,
        Some(Special::RecoveryReport) if call.leader().is_recovering() => LIST_MESSAGE_BYTES_MAX,
        _ => MESSAGE_BYTES_MAX,
    };
    let received = Arc::clone(&counts.received);
    let request =
        request.map(|body| RequestBody::new(body, RequestContext::clone(call), bytes_max, received));
    let response = (rpc.handler)(call.clone(), request).await;
    // The write that enables users is readable a moment before calls are checked against it, and it contains
    // the key that signs tokens.
    let confirmed = if call.reads_users() { Box::pin(access::confirm_caller(call)).await } else { Ok(()) };
    let succeeded = response.headers().get("grpc-status").is_none_or(|status| status == "0");
    call.end_audit(succeeded && confirmed.is_ok());
    confirmed.map(|()| long_response::substitute(response))
}
