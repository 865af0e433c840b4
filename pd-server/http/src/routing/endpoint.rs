//! Presents the routes to the client port, and takes an admitted request through the limits of its lane.

use std::sync::Arc;

use axum::body::Body;
use dashboard::Dashboard;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::ORIGIN;
use http::{Request, Response};
use pd_app::AppState;
use pd_front::{Api, Endpoint, Policy, Rejection, RequestContext};

use super::published::{self, Guard};
use super::table::{Match, with_path};
use super::unknown_path::UnknownPath;
use super::{Lane, Route, RouteTable, body_limit, long_responses, other_sites, proxy, rejection, shadow};
use crate::etcd_gateway::{self, Gateway};

pub struct HttpApi {
    shared: Arc<Shared>,
    /// `None` in a shadow, or if the configuration turns it off.
    gateway: Option<Gateway>,
    page_prefixes: Vec<String>,
}

/// What the endpoints of all routes share.
pub struct Shared {
    app: AppState,
    pub table: RouteTable,
    pub dashboard: Arc<Dashboard>,
    pub grpc: Arc<dyn Api>,
}

impl HttpApi {
    pub fn new(app: &AppState, table: RouteTable, dashboard: Arc<Dashboard>, grpc: Arc<dyn Api>) -> Self {
        let has_gateway = app.pd.config.has_etcd_gateway() && app.pd.shadow.is_none();
        let gateway = has_gateway.then(|| Gateway::new(Arc::clone(&grpc)));
        let page_prefixes = dashboard.prefixes();
        Self { shared: Arc::new(Shared { app: app.clone(), table, dashboard, grpc }), gateway, page_prefixes }
    }
}

impl Api for HttpApi {
    fn route(&self, request: &mut Request<Body>) -> Result<Arc<dyn Endpoint>, Box<Response<Body>>> {
        if published::climbs_into(request.uri().path(), &self.page_prefixes) {
            return Ok(UnknownPath::of(request));
        }
        if let Some(gateway) = self.gateway.as_ref().filter(|_| etcd_gateway::has_path(request.uri())) {
            return gateway.route(request);
        }
        let method = request.method().clone();
        let found = self.shared.table.find(&method, request.uri_mut());
        let Some(Match { route, prefix_bytes, is_published }) = found else {
            return Ok(UnknownPath::of(request));
        };
        let (api, policy) = (Arc::clone(&self.shared), route.policy_of(request.uri()));
        let endpoint = Arc::new(RouteEndpoint { api, route, policy, prefix_bytes });
        if !is_published {
            return Ok(endpoint);
        }
        let is_page = published::is_page(request.uri().path(), &self.page_prefixes);
        Ok(Arc::new(Guard::new(endpoint, &self.shared.app.pd.replicated_config, is_page)))
    }
}

/// The route of one request. Its handler finds it in the request's extensions.
pub struct RouteEndpoint {
    pub api: Arc<Shared>,
    route: Arc<Route>,
    policy: Policy,
    prefix_bytes: usize,
}

impl Endpoint for RouteEndpoint {
    fn policy(&self) -> Policy {
        self.policy
    }

    fn name(&self) -> Option<&str> {
        self.route.name.as_deref()
    }

    fn reject(&self, request: &Request<Body>, rejection: &Rejection) -> Response<Body> {
        rejection::not_admitted(request, rejection)
    }

    fn call(
        self: Arc<Self>,
        mut request: Request<Body>,
        context: RequestContext,
    ) -> BoxFuture<'static, Response<Body>> {
        let permits = match self.route.lane {
            Lane::V1 | Lane::Metrics if self.prefix_bytes == 0 => {
                return self.respond(request, context).boxed();
            }
            Lane::V1 | Lane::Metrics | Lane::V2 => context.limits().v2_requests.clone(),
            Lane::Page => context.limits().page_requests.clone(),
        };
        let path = request.uri().path().get(self.prefix_bytes..);
        if let Some(uri) = path.and_then(|path| with_path(request.uri(), path)) {
            *request.uri_mut() = uri;
        }
        async move {
            let origin = request.headers().get(ORIGIN).filter(|_| request.method().is_safe()).cloned();
            let work = |request| Arc::clone(&self).respond(request, context).boxed();
            let queue = self.api.dashboard.queue();
            let mut response =
                queue.run(self.path(), self.route.timeout, request, permits.take(1), work).await;
            if let Some(origin) = origin {
                other_sites::allow_members(&self.api.app.pd.members, origin, response.headers_mut());
            }
            response
        }
        .boxed()
    }
}

impl RouteEndpoint {
    /// The path of the route, with its parameters in braces.
    pub fn path(&self) -> &str {
        &self.route.path
    }

    async fn respond(self: Arc<Self>, request: Request<Body>, context: RequestContext) -> Response<Body> {
        let _timer = self.route.counts.start();
        if let Some(rejected) = other_sites::reject_writes(&request) {
            return rejected;
        }
        let shadow = self.api.app.pd.shadow.as_deref();
        if let Some(rejected) = shadow.and_then(|shadow| shadow::reject_change(shadow, &request, self.policy))
        {
            return rejected;
        }
        // The web page reads no body, and a stalled one would hold one of its few permits.
        let request = if self.route.lane == Lane::Page { request.map(|_| Body::empty()) } else { request };
        let limits = context.limits();
        let mut request = match body_limit::read_body(request, limits, self.route.has_large_body).await {
            Ok(request) => request,
            Err(rejected) => return rejected,
        };
        if !request.method().is_safe() {
            context.set_audit_body(request.body());
            let author = context.author(request.headers());
            request.extensions_mut().insert(author);
        }
        request.extensions_mut().insert(context.clone());
        request.extensions_mut().insert(Arc::clone(&self));
        let mut response = proxy::respond(&self.api.app, &self.route, &request, &context).await;
        if let Some(shadow) = shadow {
            shadow::mark(shadow, &mut response);
        }
        match self.route.lane {
            Lane::V1 => long_responses::admit(&limits.v1_responses, response),
            Lane::V2 => long_responses::admit(&limits.v2_responses, response),
            Lane::Page => long_responses::admit(&limits.page_responses, response),
            Lane::Metrics => response,
        }
    }
}
