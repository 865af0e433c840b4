//! etcd's JSON gateway. It translates a request into the gRPC call that it stands for, and the result back into JSON. In
//! between, the server treats it as that call, so roles, limits, forwarding and the audit log have no rules of their own
//! for the gateway.

mod request;
mod response;

use std::sync::LazyLock;

use axum::body::Body;
use bytes::Bytes;
use http::header::{ALLOW, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use pd_kv::state::compute_in_place;
use pd_limits::BODIES;
use pd_records::author::{CALLER, FORWARDED_FOR};
use prost_reflect::{DescriptorPool, MethodDescriptor};
use tokio::sync::Mutex;
use tonic::Status;

use crate::routing::refusal::refusal;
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
/// Largest input that [`translate`] handles on an async thread.
const INLINE_BYTES_MAX: usize = 4 << 10;

static DESCRIPTORS: LazyLock<Option<DescriptorPool>> =
    LazyLock::new(|| DescriptorPool::decode(proto::DESCRIPTORS).ok());

/// Whether a path belongs to the gateway, even if it is not served.
pub fn has_path(uri: &Uri) -> bool {
    PREFIXES.iter().any(|prefix| uri.path().starts_with(prefix))
}

/// The path of the gRPC call that a path of the gateway stands for.
pub fn call_path(uri: &Uri) -> Option<&'static str> {
    let rest = PREFIXES.iter().find_map(|prefix| uri.path().strip_prefix(prefix))?;
    CALLS.iter().find(|(path, _)| *path == rest).map(|(_, call)| *call)
}

fn method_of(call_path: &str) -> Option<MethodDescriptor> {
    let (service, name) = call_path.strip_prefix('/')?.split_once('/')?;
    let service = DESCRIPTORS.as_ref()?.get_service_by_name(service)?;
    service.methods().find(|method| method.name() == name)
}

/// Runs the translation of an input of this size. Large ones leave the async threads, which also serve timestamps, and run
/// one at a time, because their trees of values take many times the memory of the input.
async fn translate<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    static TURN: Mutex<()> = Mutex::const_new(());
    if bytes <= INLINE_BYTES_MAX {
        return work();
    }
    let _turn = TURN.lock().await;
    compute_in_place(work)
}

/// A gRPC call that a client has sent as JSON.
pub struct GatewayCall(MethodDescriptor);

impl GatewayCall {
    /// Gives a request the path and the headers of its call. The body stays unread until the call is admitted.
    ///
    /// # Errors
    /// The response for a request from a web page, or for a path or method that is not served.
    pub fn begin<B>(request: &mut Request<B>) -> Result<Self, Box<Response<Body>>> {
        if let Some(refused) = other_sites::refuse_writes(request) {
            return Err(Box::new(refused));
        }
        let Some((path, method)) = call_path(request.uri()).and_then(|path| Some((path, method_of(path)?)))
        else {
            return Err(Box::new(response::of_status(&not_served())));
        };
        if request.method() != Method::POST {
            let mut refused = refusal(request.uri(), StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
            refused.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
            return Err(Box::new(refused));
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
        Ok(Self(method))
    }

    /// Reads the JSON body, whatever its content type, and replaces it with the message of the call.
    ///
    /// # Errors
    /// The response for a body that is invalid or exceeds a limit.
    pub async fn read_body(&self, json: Request<Incoming>) -> Result<Request<Full<Bytes>>, Response<Body>> {
        let (head, json) = body_limit::read_body(json.map(Body::new)).await?.into_parts();
        if self.0.name() == "Authenticate" && json.len() > LOGIN_BYTES_MAX {
            let text = format!("request body exceeds the limit of {} KiB", LOGIN_BYTES_MAX >> 10);
            return Err(refusal(&head.uri, StatusCode::PAYLOAD_TOO_LARGE, &text));
        }
        // The body still counts while it waits for its turn.
        let Ok(_held) = BODIES.try_take(json.len()) else {
            let text = "too many request bodies are waiting, so nothing was done; try again";
            return Err(Status::resource_exhausted(text).into_http());
        };
        match translate(json.len(), || request::encode(&self.0.input(), &json)).await {
            Ok(message) => Ok(Request::from_parts(head, Full::new(message))),
            Err(reason) => Err(Status::invalid_argument(reason).into_http()),
        }
    }

    /// Translates the result of the call.
    pub fn respond(&self, result: Response<Body>) -> Response<Body> {
        // The limits for HTTP bodies respond in HTTP's own terms.
        if result.status() != StatusCode::OK {
            return result;
        }
        match Status::from_header_map(result.headers()) {
            Some(status) => response::of_status(&status),
            None => response::of_message(self.0.output(), result.into_body()),
        }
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
    fn each_path_stands_for_a_served_unary_call() {
        for (_, call) in CALLS {
            let method = method_of(call).unwrap();
            assert!(pd_records::access::is_served(call), "{call}");
            assert!(!method.is_client_streaming() && !method.is_server_streaming(), "{call}");
        }
    }
}
