//! The endpoint of all paths that no route serves.

use std::sync::Arc;

use axum::body::Body;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Request, Response};
use pd_front::{Audit, Cost, Endpoint, Need, Policy, Rejection, RequestContext, Responder};

use super::rejection;

/// Browsers, scanners and profilers ask for paths outside these, and do without them.
const APIS: [&str; 2] = ["/pd/api/", "/resource-manager/api/"];
/// The beginnings of the routes that are left out on purpose, and that healthy clients try.
const PROBED: [&str; 8] = [
    "/pd/api/v1/debug/",
    // TiCDC checks every few seconds that each member responds, and ignores that tikv/pd returns 404 too.
    "/pd/api/v1/health/",
    "/pd/api/v1/metric/",
    "/pd/api/v2/livez/",
    "/pd/api/v2/meta-service-groups",
    "/pd/api/v2/ms/",
    "/pd/api/v2/readyz/",
    "/pd/api/v2/tso/",
];
/// Later segments of a path can be keys of users.
const SEGMENTS_MAX: usize = 5;

/// Responds with status 404 to a caller that has the needed role.
pub struct UnknownPath {
    need: Need,
    missing: Option<String>,
}

impl UnknownPath {
    pub fn of(request: &Request<Body>) -> Arc<dyn Endpoint> {
        let (method, path) = (request.method(), request.uri().path());
        let is_below = |starts: &[&str]| starts.iter().any(|start| path.starts_with(start));
        Arc::new(Self {
            need: if method.is_safe() { Need::Read } else { Need::Admin },
            missing: (is_below(&APIS) && !is_below(&PROBED)).then(|| format!("{method} {}", route_of(path))),
        })
    }
}

/// Leaves out the parameters, so that all calls of one route count together.
fn route_of(path: &str) -> String {
    let segments = path.split('/').take(1 + SEGMENTS_MAX);
    let is_id = |segment: &str| segment.starts_with(|c: char| c.is_ascii_digit());
    Vec::from_iter(segments.map(|segment| if is_id(segment) { "{id}" } else { segment })).join("/")
}

impl Endpoint for UnknownPath {
    fn policy(&self) -> Policy {
        Policy::new(self.need, Responder::Local, Audit::Never, Cost::Normal)
    }

    fn name(&self) -> Option<&str> {
        None
    }

    fn missing(&self) -> Option<&str> {
        self.missing.as_deref()
    }

    fn reject(&self, request: &Request<Body>, rejection: &Rejection) -> Response<Body> {
        rejection::not_admitted(request, rejection)
    }

    fn call(
        self: Arc<Self>,
        request: Request<Body>,
        _: RequestContext,
    ) -> BoxFuture<'static, Response<Body>> {
        std::future::ready(rejection::unknown_path(request.uri().path())).boxed()
    }
}
