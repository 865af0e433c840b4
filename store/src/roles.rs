//! The roles of a store's clients, from the section `security.roles`. Without it, each client that can
//! connect may do all that the store serves.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde::Deserialize;
use tonic::Status;

const RAFT: &str = "/raftcore.Raft/";

/// Common names of certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Roles {
    /// Clients that may read stored data at the status address.
    pub read: Vec<String>,
    /// All stores of the cluster. No others may send Raft messages.
    pub store: Vec<String>,
}

/// The common name of the client's certificate, in the extensions of a request.
#[derive(Clone, Debug)]
pub struct ClientCertificate(pub Arc<str>);

impl Roles {
    pub fn is_given(&self) -> bool {
        *self != Self::default()
    }

    /// Whether the sender of a request may read stored data.
    pub fn may_read(&self, request: &Request) -> bool {
        !self.is_given() || is_named(&self.read, request)
    }
}

/// Refuses Raft messages of clients that are no stores.
pub async fn check_store(State(roles): State<Arc<Roles>>, request: Request, next: Next) -> Response {
    if request.uri().path().starts_with(RAFT) && !is_named(&roles.store, &request) {
        let text =
            "this needs the role store: security.roles.store of this store does not name the certificate";
        return Status::permission_denied(text).into_http();
    }
    next.run(request).await
}

/// Refuses clients that may not read stored data.
pub async fn check_reader(State(roles): State<Arc<Roles>>, request: Request, next: Next) -> Response {
    if !roles.may_read(&request) {
        let text =
            "this needs the role read: security.roles.read of this store does not name the certificate\n";
        return (StatusCode::FORBIDDEN, text).into_response();
    }
    next.run(request).await
}

fn is_named(names: &[String], request: &Request) -> bool {
    let client = request.extensions().get::<ClientCertificate>();
    client.is_some_and(|client| names.iter().any(|name| name.as_str() == &*client.0))
}
