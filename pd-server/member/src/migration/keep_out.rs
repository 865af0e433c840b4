//! Keeps a tikv/pd from starting beside this group, even on a directory that was emptied or restored and so
//! has no seal.
//!
//! A starting tikv/pd asks the peer URLs in its `initial-cluster` for `/members`. It exits if they belong to
//! another etcd.

use http::{Request, Response, StatusCode};
use pd_kv::state::{Phase, StateView};
use serde_json::{Value, json};

use crate::Members;

/// Responds to a request over HTTP/1 at a peer URL, which only tikv/pd sends.
pub(crate) fn respond<B>(request: &Request<B>, view: &StateView, members: &Members) -> Response<String> {
    let owns_keys = view.cluster_id().filter(|_| view.phase() == Phase::Serving);
    let Some(cluster_id) = owns_keys.filter(|_| request.uri().path() == "/members") else {
        let mut response = Response::new("this member is no tikv/pd\n".to_owned());
        *response.status_mut() = StatusCode::NOT_FOUND;
        return response;
    };
    let listed = members.list().into_iter().map(|member| {
        json!({"id": member.id.0, "name": member.name, "peerURLs": member.peer_urls, "clientURLs": member.client_urls})
    });
    let mut response = Response::new(listed.collect::<Value>().to_string());
    response.headers_mut().extend(format!("{cluster_id:x}").parse().ok().map(|id| (CLUSTER_ID, id)));
    response
}

const CLUSTER_ID: http::HeaderName = http::HeaderName::from_static("x-etcd-cluster-id");
