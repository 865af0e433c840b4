//! The client port, which serves gRPC (HTTP/2 with prior knowledge) and HTTP/1 on one socket.
//!
//! Every request takes the same way (`Front::respond`): its [`Api`] finds the [`Endpoint`], the request is
//! admitted according to the endpoint's [`Policy`], and the handler runs with the resulting
//! [`RequestContext`]. This crate knows no paths and no handlers.

mod admission;
mod body;
mod context;
mod listen;
mod policy;
mod rejection_log;
mod send_timeouts;
mod tasks;

use std::sync::Arc;

use axum::body::Body;
use futures::future::BoxFuture;
use http::{Request, Response, Version};
use pd_limits::Limits;
pub use pd_records::access::Need;

pub use self::admission::{Gate, Rejection};
use self::body::ResponseBody;
pub use self::body::ResponseGuards;
pub use self::context::{Connection, RequestContext};
pub use self::policy::{Audit, Cost, Policy, Responder};
use self::rejection_log::RejectionLog;
pub use self::rejection_log::log_rejection;
use self::tasks::CallSpawner;

/// The gRPC services or the HTTP routes.
pub trait Api: Send + Sync {
    /// Finds the endpoint of a request, and may rewrite the request for it. An unknown path has an endpoint
    /// too, so that only admitted callers learn which paths exist. An error is sent without admission.
    fn route(&self, request: &mut Request<Body>) -> Result<Arc<dyn Endpoint>, Box<Response<Body>>>;
}

/// One gRPC call, or one method of an HTTP route.
pub trait Endpoint: Send + Sync {
    fn policy(&self) -> Policy;

    /// The name under which `service-middleware` limits it, such as `GetRegion` or
    /// `GET /pd/api/v1/store/{id}`. `None` for an unknown path.
    fn name(&self) -> Option<&str>;

    /// The name of an unknown method or route that a client probably needs, unlike one that it only probes.
    fn missing(&self) -> Option<&str> {
        None
    }

    /// Responds to a request that was not admitted.
    fn reject(&self, request: &Request<Body>, rejection: &Rejection) -> Response<Body>;

    fn call(
        self: Arc<Self>,
        request: Request<Body>,
        context: RequestContext,
    ) -> BoxFuture<'static, Response<Body>>;
}

/// Everything that the client port needs to serve requests.
pub struct Front {
    pub grpc: Arc<dyn Api>,
    pub http: Arc<dyn Api>,
    pub limits: Arc<Limits>,
    /// `None` until the member has joined its group, while its APIs only report what it waits for.
    pub gate: Option<Gate>,
}

impl Front {
    /// HTTP/2 serves only gRPC, because the limits on other responses work only with HTTP/1.
    fn respond(
        self: Arc<Self>,
        mut request: Request<Body>,
        connection: Arc<Connection>,
        spawner: &CallSpawner,
    ) -> BoxFuture<'static, Response<ResponseBody>> {
        let log = Some(RejectionLog::new(request.uri().clone(), connection.remote.ip()));
        let is_http2 = request.version() == Version::HTTP_2;
        let routed = if is_http2 { self.grpc.route(&mut request) } else { self.http.route(&mut request) };
        let is_bulk = routed.as_ref().is_ok_and(|endpoint| endpoint.policy().cost == Cost::Bulk);
        let low_priority = is_bulk.then(|| self.limits.low_priority());
        let task = is_http2.then(|| spawner.prepare(low_priority.clone()));
        Box::pin(async move {
            let endpoint = match routed {
                Ok(endpoint) => endpoint,
                Err(response) => return ResponseBody::wrap(*response, log, None),
            };
            let (head, body) = request.into_parts();
            let admitted = self.admit(&*endpoint, &head, connection, task).await;
            let request = Request::from_parts(head, body);
            let (context, _permit) = match admitted {
                Ok(admitted) => admitted,
                Err(rejection) => {
                    return ResponseBody::wrap(endpoint.reject(&request, &rejection), log, None);
                }
            };
            let mut handler = endpoint.call(request, context.clone());
            // A gRPC call already has a task on the right runtime, whereas HTTP/1 runs in the task of its
            // connection.
            if let Some(runtime) = low_priority.filter(|_| !is_http2) {
                handler = tasks::run_on(runtime, handler);
            }
            ResponseBody::wrap(handler.await, log, Some(context))
        })
    }
}
