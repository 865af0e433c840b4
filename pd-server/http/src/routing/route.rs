//! A route: a method and a path, with their policy and their handler. Modules list their routes one per line,
//! so some of these lists are exempt from rustfmt.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::handler::Handler;
use futures::future::BoxFuture;
use http::{Method, Request, Response, Uri};
use pd_app::AppState;
use pd_front::{Audit, Cost, Need, Policy, Responder};
use pd_limits::{QUICK_REQUEST_MAX, SLOW_REQUEST_MAX};
use utoipa::openapi::OpenApi;

use super::counts::RouteCounts;
use super::rejection::is_v2;

/// Marks a dry run if it is the first parameter of the query. Handlers read the first parameter of a name, so
/// a real change cannot pass for a dry run.
const DRY_RUN: &str = "dry-run=1";

/// Erases the type of a handler, so that all code around handlers is compiled only once.
type BoxedHandler = Arc<dyn Fn(Request<Body>, AppState) -> BoxFuture<'static, Response<Body>> + Send + Sync>;

#[derive(Clone)]
pub struct Route {
    pub(super) method: Method,
    /// The path with its parameters in braces. One that ends in `/{*path}` also matches without this part.
    pub(super) path: Arc<str>,
    pub(super) policy: Policy,
    pub(super) handler: BoxedHandler,
    pub(super) lane: Lane,
    /// The name under which `service-middleware` limits the route, such as `GET /pd/api/v1/stores`.
    pub(super) name: Option<String>,
    pub(super) label: Option<&'static str>,
    pub(super) has_dry_run: bool,
    pub(super) has_large_body: bool,
    pub(super) moves_leadership: bool,
    pub(super) counts: Arc<RouteCounts>,
    /// Applies only while the handler runs on the dashboard's thread.
    pub timeout: Duration,
    pub document: Option<fn() -> OpenApi>,
}

/// Where the handler of a route runs, and which limit its long responses count against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// In the task of the connection.
    V1,
    /// On the dashboard's thread. This is the default under `/pd/api/v2`.
    V2,
    /// On the dashboard's thread, with permits of its own, so that slow requests to the API do not block the
    /// web page.
    Page,
    /// Like `V1`, but without a limit, because monitoring matters most while readers are slow.
    Metrics,
}

macro_rules! constructors {
    ($($name:ident = $method:ident),*) => {$(
        pub fn $name<T>(path: &str, need: Need, responder: Responder, handler: impl Handler<T, AppState>) -> Self {
            Self::new(Method::$method, path, need, responder, handler)
        }
    )*};
}

impl Route {
    constructors!(get = GET, post = POST, put = PUT, patch = PATCH, delete = DELETE);

    /// A route that requires `need` from its caller. It is audited unless its method only reads.
    pub fn new<T>(
        method: Method,
        path: &str,
        need: Need,
        responder: Responder,
        handler: impl Handler<T, AppState>,
    ) -> Self {
        let handler = Arc::new(move |request, app| Box::pin(handler.clone().call(request, app)) as _);
        Self::boxed(method, path, need, responder, handler)
    }

    fn boxed(method: Method, path: &str, need: Need, responder: Responder, handler: BoxedHandler) -> Self {
        let audit = if method.is_safe() { Audit::Never } else { Audit::Always };
        Self {
            policy: Policy::new(need, responder, audit, Cost::Normal),
            lane: if is_v2(path) { Lane::V2 } else { Lane::V1 },
            name: Some(format!("{method} {path}")),
            timeout: if method.is_safe() { QUICK_REQUEST_MAX } else { SLOW_REQUEST_MAX },
            path: path.into(),
            method,
            handler,
            label: None,
            has_dry_run: false,
            has_large_body: false,
            moves_leadership: false,
            counts: Arc::default(),
            document: None,
        }
    }

    /// The route returns a long list or scans many Regions, so it runs at low priority.
    pub fn bulk(mut self) -> Self {
        self.policy.cost = Cost::Bulk;
        self
    }

    /// The route only reads, but may take as long as a write.
    pub fn slow(self) -> Self {
        Self { timeout: SLOW_REQUEST_MAX, ..self }
    }

    /// With `?dry-run=1` the handler changes nothing, so the role `read` is enough.
    pub fn dry_run(self) -> Self {
        Self { has_dry_run: true, ..self }
    }

    /// Raises the limit of the body, for routes to which TiDB sends an entry for each table and partition.
    pub fn large_body(self) -> Self {
        Self { has_large_body: true, ..self }
    }

    /// The handler can end this member's leadership, so its success is reported even after that.
    pub fn moves_leadership(self) -> Self {
        Self { moves_leadership: true, ..self }
    }

    /// Exempts the route from the settings of `service-middleware`, so that a wrong rate limit can always be
    /// removed, and the audit log shows where a gap ends.
    pub fn exempt(mut self) -> Self {
        if self.policy.audit == Audit::Always {
            self.policy.audit = Audit::EvenIfOff;
        }
        Self { name: None, ..self }
    }

    /// The service label of tikv/pd, by which its manual sets rate limits. A route that stands for several of
    /// tikv/pd's has none, because a limit would apply to all of them.
    pub fn label(self, label: &'static str) -> Self {
        Self { label: Some(label), ..self }
    }

    pub fn lane(self, lane: Lane) -> Self {
        Self { lane, ..self }
    }

    /// Adds the route to the OpenAPI document of our own API.
    pub fn documented(self, document: fn() -> OpenApi) -> Self {
        Self { document: Some(document), ..self }
    }

    pub(super) fn policy_of(&self, uri: &Uri) -> Policy {
        if self.has_dry_run && uri.query().and_then(|query| query.split('&').next()) == Some(DRY_RUN) {
            return Policy { need: Need::Read, audit: Audit::Never, ..self.policy };
        }
        self.policy
    }
}
