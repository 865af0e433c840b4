//! What the proxy and a handler tell each other about leadership: the handler gets the leader's session, and
//! reports when that session has ended.

use std::ops::Deref;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::response::{Extension, IntoResponse};
use http::request::Parts;
use http::{Response, StatusCode};
use pd_app::AppState;
use pd_cluster::{Cluster, LeaderSession};
use pd_front::RequestContext;
use pd_kv::state::KvError;
use pd_kv::term::Term;
use pd_limits::Limits;

use crate::codec::json;

/// The leader's session in the term that the proxy has chosen. Its writes go into the request's audit record.
/// Only handlers that extract it wait while a new leader loads its Regions.
pub struct Session {
    session: Arc<LeaderSession>,
    context: RequestContext,
}

impl FromRequestParts<AppState> for Session {
    type Rejection = Response<Body>;

    async fn from_request_parts(parts: &mut Parts, app: &AppState) -> Result<Self, Self::Rejection> {
        let (Some(&term), Some(context)) =
            (parts.extensions.get::<Term>(), parts.extensions.get::<RequestContext>())
        else {
            return Err(json::failed("this handler needs the leader, but its route is not forwarded there"));
        };
        let session = app.sessions.serve().await.ok().filter(|session| session.term == term);
        Ok(Self {
            session: session.ok_or_else(nothing_done)?.audited(context.audit()),
            context: context.clone(),
        })
    }
}

impl Session {
    /// The cluster, or tikv/pd's response if no store has started yet.
    pub fn bootstrapped(&self) -> Result<Arc<Cluster>, Response<Body>> {
        let text = "[PD:cluster:ErrNotBootstrapped]TiKV cluster not bootstrapped, please start TiKV first";
        self.cluster().map_err(|_| json::failed(text))
    }

    pub fn limits(&self) -> &Limits {
        self.context.limits()
    }
}

impl Deref for Session {
    type Target = Arc<LeaderSession>;

    fn deref(&self) -> &Self::Target {
        &self.session
    }
}

/// A handler's report that this member no longer leads. The proxy turns it into a retry or an error message.
#[derive(Clone, Copy)]
pub(super) enum LeadershipLost {
    /// The request had no effect, so the next leader can handle it.
    BeforeAnyChange,
    /// The request may have had an effect.
    Midway,
}

impl IntoResponse for LeadershipLost {
    fn into_response(self) -> Response<Body> {
        (StatusCode::SERVICE_UNAVAILABLE, Extension(self)).into_response()
    }
}

/// Reports that leadership was lost during the request.
pub fn not_leader() -> Response<Body> {
    LeadershipLost::Midway.into_response()
}

/// Reports that leadership was lost before the request changed anything, so that it is repeated on the next
/// leader.
pub fn nothing_done() -> Response<Body> {
    LeadershipLost::BeforeAnyChange.into_response()
}

/// The response for a failed write. If leadership was lost before the write, the request is repeated instead.
pub fn not_written(error: &KvError, text: &str) -> Response<Body> {
    if error.is_leadership_lost() {
        nothing_done()
    } else {
        json::error(StatusCode::SERVICE_UNAVAILABLE, text)
    }
}
