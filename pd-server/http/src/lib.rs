//! The HTTP API. Each resource is a module whose function `routes` names its handlers and their policies. Any
//! member responds, because requests that need the leader are forwarded before a handler sees them, so a
//! handler only decodes, calls the owner of the data, and encodes.

mod codec;
mod control;
mod dashboard_source;
mod etcd_gateway;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod member;
mod metrics;
mod placement;
mod region;
mod routing;
mod scheduling;
mod store;
mod tenant;
mod v2;

use std::io;
use std::sync::Arc;

use axum::body::Body;
use http::Response;
use pd_app::AppState;
use pd_front::Api;
use pd_member::Waiting;
use tokio_util::sync::CancellationToken;

use self::routing::{CountsByRoute, HttpApi, Route, RouteTable};

/// Starts the HTTP API and the web page, which runs until `stop` is cancelled. Requests to etcd's JSON
/// gateway continue in `grpc`.
pub fn api(app: &AppState, grpc: Arc<dyn Api>, stop: &CancellationToken) -> io::Result<Arc<dyn Api>> {
    metrics::register(&app.metrics, Arc::clone(&app.pd));
    let dashboard = dashboard_source::start(app, stop)?;
    let table = RouteTable::new(routes(), &dashboard.prefixes()).map_err(io::Error::other)?;
    Ok(Arc::new(HttpApi::new(app, table, dashboard, grpc)))
}

/// The HTTP API of a member that has not joined its group yet. It serves only probes.
pub fn api_before_start(waiting: Waiting) -> Arc<dyn Api> {
    Arc::new(member::readiness::BeforeStart(waiting))
}

fn routes() -> Vec<Route> {
    let groups = [
        control::routes(),
        dashboard_source::routes(),
        member::routes(),
        placement::routes(),
        region::routes(),
        routing::published::routes(),
        scheduling::routes(),
        store::routes(),
        tenant::routes(),
        v2::routes(),
    ];
    let mut routes = groups.concat();
    routes.push(metrics::route(CountsByRoute::of(&routes)));
    routes
}

/// The result of a handler. The error is a response too, so that handlers can return it with `?`.
type HttpResult = Result<Response<Body>, Response<Body>>;
