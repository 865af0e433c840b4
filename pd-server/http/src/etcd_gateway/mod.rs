//! etcd's JSON gateway. It translates a request into the gRPC call that it stands for, and the result back
//! into JSON. In between, the server treats it as that call, so roles, limits, forwarding and the audit log
//! have no rules of their own for the gateway.

mod request;
mod response;

use std::sync::{Arc, LazyLock};

use axum::body::Body;
use futures::future::BoxFuture;
use http::header::{ALLOW, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri};
use pd_front::{Api, Endpoint, Policy, Rejection, RequestContext};
use pd_kv::state::compute_in_place;
use pd_limits::Limits;
use pd_records::author::{CALLER, FORWARDED_FOR};
use prost_reflect::{DescriptorPool, MethodDescriptor};
use tokio::sync::{Mutex, Semaphore};
use tonic::Status;

use crate::routing::rejection::rejection;
use crate::routing::{body_limit, other_sites};

const PREFIXES: [&str; 2] = ["/v3/", "/v3beta/"];

/// The paths below each prefix, with their gRPC calls.
const CALLS: [(&str, &str); 6] = [
    ("kv/range", "/etcdserverpb.KV/Range"),
    ("kv/put", "/etcdserverpb.KV/Put"),
    ("kv/deleterange", "/etcdserverpb.KV/DeleteRange"),
    ("kv/txn", "/etcdserverpb.KV/Txn"),
    ("kv/compaction", "/etcdserverpb.KV/Compact"),
    ("auth/authenticate", "/etcdserverpb.Auth/Authenticate"),
];

/// The headers that become metadata of the call. The others describe the JSON body or the HTTP/1 connection.
const METADATA: [HeaderName; 3] = [AUTHORIZATION, CALLER, FORWARDED_FOR];

/// Largest body of a login, which anyone can send without credentials.
const LOGIN_BYTES_MAX: usize = 16 << 10;
/// Largest input that [`Translator::run`] handles on an async thread.
const INLINE_BYTES_MAX: usize = 4 << 10;

static DESCRIPTORS: LazyLock<Option<DescriptorPool>> =
    LazyLock::new(|| DescriptorPool::decode(proto::DESCRIPTORS).ok());

/// Whether a path belongs to the gateway, even if it is not served.
pub fn has_path(uri: &Uri) -> bool {
    PREFIXES.iter().any(|prefix| uri.path().starts_with(prefix))
}

/// The path of the gRPC call that a path of the gateway stands for.
fn call_path(uri: &Uri) -> Option<&'static str> {
    let rest = PREFIXES.iter().find_map(|prefix| uri.path().strip_prefix(prefix))?;
    CALLS.iter().find(|(path, _)| *path == rest).map(|(_, call)| *call)
}

fn method_of(call_path: &str) -> Option<MethodDescriptor> {
    let (service, name) = call_path.strip_prefix('/')?.split_once('/')?;
    let service = DESCRIPTORS.as_ref()?.get_service_by_name(service)?;
    service.methods().find(|method| method.name() == name)
}

pub struct Gateway {
    grpc: Arc<dyn Api>,
    translator: Arc<Translator>,
}

impl Gateway {
    pub fn new(grpc: Arc<dyn Api>) -> Self {
        Self { grpc, translator: Arc::default() }
    }

    /// Gives a request the path and the headers of its call. The body stays unread until the call is
    /// admitted.
    ///
    /// # Errors
    /// The response for a request from a web page, or for a path or method that is not served.
    pub fn route(&self, request: &mut Request<Body>) -> Result<Arc<dyn Endpoint>, Box<Response<Body>>> {
        if let Some(rejected) = other_sites::reject_writes(request) {
            return Err(Box::new(rejected));
        }
        let Some((path, method)) = call_path(request.uri()).and_then(|path| Some((path, method_of(path)?)))
        else {
            return Err(Box::new(response::of_status(&not_served())));
        };
        if request.method() != Method::POST {
            let mut rejected =
                rejection(request.uri().path(), StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
            rejected.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
            return Err(Box::new(rejected));
        }
        let mut metadata = HeaderMap::new();
        metadata.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        for name in METADATA {
            if let Some(value) = request.headers_mut().remove(&name) {
                metadata.insert(name, value);
            }
        }
        *request.headers_mut() = metadata;
        *request.uri_mut() = Uri::from_static(path);
        let call = self.grpc.route(request)?;
        Ok(Arc::new(GatewayCall { method, call, translator: Arc::clone(&self.translator) }))
    }
}

/// Bounds the memory of all translations on this member.
struct Translator {
    turn: Mutex<()>,
    large_fields: Arc<Semaphore>,
}

impl Default for Translator {
    fn default() -> Self {
        Self {
            turn: Mutex::default(),
            large_fields: Arc::new(Semaphore::new(response::LARGE_FIELDS_BYTES_MAX)),
        }
    }
}

impl Translator {
    /// Runs the translation of an input of this size. Large ones leave the async threads, which also serve
    /// timestamps, and run one at a time, because their trees of values take many times the memory of the
    /// input.
    async fn run<T>(&self, bytes: usize, work: impl FnOnce() -> T) -> T {
        if bytes <= INLINE_BYTES_MAX {
            return work();
        }
        let _turn = self.turn.lock().await;
        compute_in_place(work)
    }
}

/// A gRPC call that a client has sent as JSON.
struct GatewayCall {
    method: MethodDescriptor,
    call: Arc<dyn Endpoint>,
    translator: Arc<Translator>,
}

impl Endpoint for GatewayCall {
    fn policy(&self) -> Policy {
        self.call.policy()
    }

    fn name(&self) -> Option<&str> {
        self.call.name()
    }

    fn reject(&self, request: &Request<Body>, rejection: &Rejection) -> Response<Body> {
        self.respond(self.call.reject(request, rejection))
    }

    fn call(
        self: Arc<Self>,
        json: Request<Body>,
        context: RequestContext,
    ) -> BoxFuture<'static, Response<Body>> {
        Box::pin(async move {
            self.respond(match self.read_body(json, context.limits()).await {
                Ok(request) => context.clone().guard(Arc::clone(&self.call).call(request, context).await),
                Err(rejected) => rejected,
            })
        })
    }
}

impl GatewayCall {
    /// Reads the JSON body, whatever its content type, and replaces it with the message of the call.
    ///
    /// # Errors
    /// The response for a body that is invalid or exceeds a limit.
    async fn read_body(&self, json: Request<Body>, limits: &Limits) -> Result<Request<Body>, Response<Body>> {
        let (head, json) = body_limit::read_body(json, limits, false).await?.into_parts();
        if self.method.name() == "Authenticate" && json.len() > LOGIN_BYTES_MAX {
            let text = format!("request body exceeds the limit of {} KiB", LOGIN_BYTES_MAX >> 10);
            return Err(rejection(head.uri.path(), StatusCode::PAYLOAD_TOO_LARGE, &text));
        }
        // The body still counts while it waits for its turn.
        let Ok(_held) = limits.bodies.try_take(json.len()) else {
            let text = "too many request bodies are waiting, so nothing was done; try again";
            return Err(Status::resource_exhausted(text).into_http());
        };
        match self.translator.run(json.len(), || request::encode(&self.method.input(), &json)).await {
            Ok(message) => Ok(Request::from_parts(head, Body::from(message))),
            Err(reason) => Err(Status::invalid_argument(reason).into_http()),
        }
    }

    /// Translates the result of the call.
    fn respond(&self, result: Response<Body>) -> Response<Body> {
        // The limits for HTTP bodies respond in HTTP's own terms.
        if result.status() != StatusCode::OK {
            return result;
        }
        let (head, body) = result.into_parts();
        let mut response = match Status::from_header_map(&head.headers) {
            Some(status) => response::of_status(&status),
            None => response::of_message(Arc::clone(&self.translator), self.method.output(), body),
        };
        *response.extensions_mut() = head.extensions;
        response
    }
}

fn not_served() -> Status {
    let paths = CALLS.map(|(path, _)| format!("/v3/{path}")).join(", ");
    Status::not_found(format!(
        "there is no route at this path, because the JSON gateway serves only {paths}. For the rest of etcd's API, use \
         etcdctl or another gRPC client"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_path_stands_for_a_unary_call() {
        for (_, call) in CALLS {
            let method = method_of(call).unwrap();
            assert!(!method.is_client_streaming() && !method.is_server_streaming(), "{call}");
        }
    }
}
