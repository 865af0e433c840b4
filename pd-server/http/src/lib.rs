//! The HTTP API. It uses the same owners of data as gRPC, with one module per resource. Any member answers: requests
//! that only the leader can handle are forwarded before a handler sees them (`proxy`). So handlers only decode, call an
//! owner, and encode.

mod codec;
mod control;
pub mod dashboard_source;
pub mod etcd_gateway;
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

use std::sync::Arc;

use api::ApiError;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::routing::get;
use dashboard::answer;
use http::{HeaderValue, Response, StatusCode, Uri};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use pd_cluster::app_state::AppState;
use pd_cluster::{Cluster, LeaderSession, LeaderSessions};
use pd_kv::state::KvError;
use pd_limits::Budget;
use pd_records::config::ReplicatedConfig;
use serde::Serialize;

pub use self::member::readiness::routes_before_start;
pub use self::refusal::{refuse, too_many_requests};
pub use self::routing::long_answers::bounded;
pub use self::routing::other_sites::admit_members;

/// All routes except those under `/pd/api/v2`, which the dashboard protects.
pub fn routes(app: &AppState) -> Router {
    let routes = Router::new()
        .route("/pd/api/v1/version", get(version))
        .route("/pd/api/v1/ping", get(ping))
        .route("/pd/ping", get(ping))
        .merge(region::accelerate::routes())
        .merge(control::admin::routes())
        .merge(scheduling::checkers::routes())
        .merge(control::cluster::routes())
        .merge(control::config::routes())
        .merge(tenant::gc::routes())
        .merge(region::hotspot::routes())
        .merge(store::labels::routes())
        .merge(member::leader::routes())
        .merge(scheduling::leader_stores::routes())
        .merge(control::markers::routes())
        .merge(member::members::routes())
        .merge(scheduling::operators::routes())
        .merge(store::progress::routes())
        .merge(scheduling::range_schedulers::routes())
        .merge(member::readiness::routes())
        .merge(store::recovery::routes())
        .merge(placement::region_labels::routes())
        .merge(region::regions::routes())
        .merge(tenant::resource_groups::routes())
        .merge(placement::rules::routes())
        .merge(region::scatter::routes())
        .merge(scheduling::scheduler_config::routes())
        .merge(scheduling::schedulers::routes())
        .merge(tenant::service_limits::routes())
        .merge(control::service_middleware::routes())
        .merge(region::split::routes())
        .merge(region::stats::routes())
        .merge(store::store_limits::routes())
        .merge(store::stores::routes());
    // The metrics have no limit for long answers, because monitoring is needed most while readers are slow.
    let metrics = metrics::routes(&app.metrics, &app.pd)
        .layer(from_fn_with_state(app.clone(), routing::proxy::forward));
    finished(app, routes, &pd_limits::V1_ANSWERS).merge(metrics.with_state(app.clone()))
}

/// The routes under `/pd/api/v2`, except those of the dashboard: our own, and tikv/pd's.
pub fn v2_routes(app: &AppState) -> Router {
    let routes = v2::routes()
        .merge(placement::affinity_groups::routes())
        .merge(tenant::gc::v2_routes())
        .merge(tenant::keyspaces::routes())
        .merge(control::maintenance::routes());
    finished(app, routes, &pd_limits::V2_ANSWERS)
}

/// Adds the proxy and the limit for long answers. They are one layer, because axum copies all layers for each request.
fn finished(app: &AppState, routes: Router<AppState>, places: &'static Budget) -> Router {
    let layer = move |leadership, members, config, log, request: Request, next: Next| {
        routing::long_answers::within(places, request, |request| {
            routing::proxy::forward(leadership, members, config, log, request, next)
        })
    };
    routes.layer(from_fn_with_state(app.clone(), layer)).with_state(app.clone())
}

/// Accepts paths with double slashes, which some tools produce when they join parts of an address. Other unknown paths
/// get a 404.
pub fn accept_double_slashes(router: Router) -> Router {
    let inner = TowerToHyperService::new(router.clone().fallback(unknown));
    router.fallback(move |mut request: Request| {
        let inner = inner.clone();
        async move {
            if let Some(uri) = single_slashes(request.uri()) {
                *request.uri_mut() = uri;
            }
            match inner.call(request).await {
                Ok(response) => response,
                Err(never) => match never {},
            }
        }
    })
}

/// The answer for an unknown path. Under `/pd/api/v2` it has the form of our own API, elsewhere that of tikv/pd.
async fn unknown(request: Request) -> Response<Body> {
    // TiDB asks for the separate services of tikv/pd. This is the answer of a tikv/pd that runs without them.
    if request.uri().path().starts_with("/pd/api/v2/ms/") {
        return codec::json::v2_style(StatusCode::NOT_FOUND, &"not support microservice");
    }
    if !request.uri().path().starts_with("/pd/api/v2/") {
        return not_found();
    }
    let text = format!("there is no route {}; /pd/api/v2/docs has all", request.uri().path());
    let mut response = answer::error(StatusCode::NOT_FOUND, &ApiError::new("NOT_FOUND", text));
    answer::secure(response.headers_mut());
    response
}

/// The same URI with single slashes. `None` if it has no double ones.
fn single_slashes(uri: &Uri) -> Option<Uri> {
    let path = uri.path();
    if !path.contains("//") {
        return None;
    }
    let mut single = String::with_capacity(path.len());
    for c in path.chars() {
        if c != '/' || !single.ends_with('/') {
            single.push(c);
        }
    }
    if let Some(query) = uri.query() {
        single.push('?');
        single.push_str(query);
    }
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = single.parse().ok();
    Uri::from_parts(parts).ok()
}

#[derive(Serialize)]
struct VersionView {
    version: String,
    build_time: &'static str,
    hash: &'static str,
    branch: &'static str,
}

async fn version(State(config): State<ReplicatedConfig>) -> Response<Body> {
    let version = config.now().version_for_clients();
    codec::json::ok(&VersionView { version, build_time: "", hash: "", branch: "" })
}

async fn ping() {}

/// The routes of a module. Each handler names the parts of [`AppState`] that it uses.
type AppRoutes = Router<AppState>;

/// The answer of a handler. The error is a refusal, which is sent unchanged.
type HttpResult = Result<Response<Body>, Response<Body>>;

/// The answer to a failed write, with `text`. If leadership was lost before the write, the request is repeated on the
/// new leader.
fn not_written(error: &KvError, text: &str) -> Response<Body> {
    let refused = codec::json::error(StatusCode::SERVICE_UNAVAILABLE, text);
    if error.is_leadership_lost() { routing::leader_connection::nothing_done(refused) } else { refused }
}

/// The leader term for a write. If this member has just lost it, the request is repeated on the new leader.
async fn leading(sessions: &LeaderSessions) -> Result<Arc<LeaderSession>, Response<Body>> {
    sessions.serve().await.map_err(|_| routing::leader_connection::nothing_done(not_leader(sessions)))
}

/// The leader term and its cluster, or the answer that says why there is none.
async fn bootstrapped(
    sessions: &LeaderSessions,
) -> Result<(Arc<LeaderSession>, Arc<Cluster>), Response<Body>> {
    let Ok(session) = sessions.serve().await else {
        return Err(routing::leader_connection::nothing_done(not_leader(sessions)));
    };
    match session.cluster() {
        Ok(cluster) => Ok((session, cluster)),
        Err(_) => {
            let text =
                "[PD:cluster:ErrNotBootstrapped]TiKV cluster not bootstrapped, please start TiKV first";
            Err(codec::json::error(StatusCode::INTERNAL_SERVER_ERROR, text))
        }
    }
}

/// The answer for an unknown path, with the text of tikv/pd's router.
fn not_found() -> Response<Body> {
    let kind = HeaderValue::from_static("text/plain; charset=utf-8");
    codec::json::with_type(StatusCode::NOT_FOUND, kind, Body::from("404 page not found\n"))
}

/// Leadership was lost between the proxy and the handler. The answer names the member to ask.
fn not_leader(sessions: &LeaderSessions) -> Response<Body> {
    let text = match sessions.other_leader() {
        Some(leader) => {
            format!("not leader: ask the leader {} at {}", leader.name, leader.client_urls.join(","))
        }
        None => "not leader: there is no leader at the moment, try again".to_owned(),
    };
    codec::json::error(StatusCode::SERVICE_UNAVAILABLE, &text)
}

#[cfg(test)]
mod tests {
    use http::Uri;

    use super::single_slashes;

    #[test]
    fn doubled_slashes_become_one_and_the_rest_stays() {
        let single = |text: &str| single_slashes(&text.parse::<Uri>().unwrap()).map(|uri| uri.to_string());
        assert_eq!(single("//pd///api/v1/stores?state=//").unwrap(), "/pd/api/v1/stores?state=//");
        assert_eq!(single("/pd//api%2F%2Fx").unwrap(), "/pd/api%2F%2Fx");
        assert_eq!(single("/pd/api/v1/stores"), None);
    }
}
