//! The routes of the page and its files, and the API routes that are served from snapshots.

use std::sync::Arc;
use std::time::Duration;

use api::{ApiError, MemberList, MemberRow, OperatorList, Stats, StoreList, View};
use axum::Router;
use axum::body::Body;
use axum::extract::{Path, RawQuery, State};
use axum::routing::get;
use http::header::LOCATION;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use utoipa::OpenApi;

use crate::assets::Tree;
use crate::lists;
use crate::page;
use crate::query::{BadParameter, Query};
use crate::response;
use crate::snapshot_poller::SnapshotPoller;
use crate::source::{Depth, Source};
use crate::stream::{StreamRequest, Streams};

/// How long a list waits for new data.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the page waits for new data. It must appear quickly, and updates itself later.
const PAGE_TIMEOUT: Duration = Duration::from_millis(150);

pub struct Shared {
    pub poller: Arc<SnapshotPoller>,
    pub tree: Tree,
    pub streams: Streams,
    pub source: Arc<dyn Source>,
    pub version: &'static str,
}

#[derive(OpenApi)]
#[openapi(paths(stores, operators, members, stats, stream, view, member))]
struct Document;

/// The routes of this crate as an OpenAPI document. The server merges it into the document of all routes.
#[must_use]
pub fn openapi() -> utoipa::openapi::OpenApi {
    Document::openapi()
}

pub fn api() -> Router<Arc<Shared>> {
    Router::new()
        .route("/pd/api/v2/stores", get(stores))
        .route("/pd/api/v2/operators", get(operators))
        .route("/pd/api/v2/members", get(members))
        .route("/pd/api/v2/stats", get(stats))
        .route("/pd/api/v2/stream", get(stream))
        .route("/pd/api/v2/view", get(view))
        .route("/pd/api/v2/member", get(member))
}

/// The routes of the page below `prefix`, which starts with a slash and does not end with one.
pub fn page(prefix: &str) -> Router<Arc<Shared>> {
    let last = prefix.rsplit('/').next().unwrap_or_default();
    // The redirect is relative, so that it works behind a proxy that adds a path prefix.
    let with_slash = HeaderValue::from_str(&format!("{last}/")).ok();
    let to_directory = move || {
        let with_slash = with_slash.clone();
        async move {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::PERMANENT_REDIRECT;
            response.headers_mut().extend(with_slash.map(|to| (LOCATION, to)));
            response
        }
    };
    Router::new()
        .route(prefix, get(to_directory))
        .route(&format!("{prefix}/"), get(shell))
        .route(&format!("{prefix}/assets/{{hash}}/{{*path}}"), get(file))
        .route(&format!("{prefix}/{{*path}}"), get(nothing))
}

async fn shell(State(shared): State<Arc<Shared>>, headers: HeaderMap) -> Response<Body> {
    let snapshot = shared.poller.fresh(PAGE_TIMEOUT).await;
    let assets = shared.tree.reload();
    page::render(&assets, &snapshot, shared.version, response::takes_gzip(&headers))
}

async fn file(
    State(shared): State<Arc<Shared>>,
    Path((hash, path)): Path<(String, String)>,
    headers: HeaderMap,
) -> Response<Body> {
    shared.tree.current().get(&hash, &path, response::takes_gzip(&headers))
}

async fn nothing(Path(path): Path<String>) -> Response<Body> {
    let text = format!(
        "there is no page {path:?}. All parts of the web page have addresses with a #, such as #/stores"
    );
    response::error(StatusCode::NOT_FOUND, &ApiError::new("NOT_FOUND", text))
}

/// Stores, sorted by ID.
#[utoipa::path(
    get,
    path = "/pd/api/v2/stores",
    tag = "cluster",
    params(
        ("limit" = Option<usize>, Query, minimum = 1, maximum = 1000, description = "Rows of a page, 1 to 1000; 100 by default"),
        ("cursor" = Option<String>, Query, description = "`next` of the previous page"),
        ("state" = Option<String>, Query, description = "Up, Offline or Tombstone"),
        ("liveness" = Option<String>, Query, description = "Connected, Disconnected, Down or Unknown"),
    ),
    responses(
        (status = 200, description = "A page of stores as the leader saw them at `as_of_ms`", body = StoreList),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "This member has no data from a leader yet, or too many requests", body = ApiError),
    )
)]
async fn stores(
    State(shared): State<Arc<Shared>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response<Body> {
    lists::stores(&*shared.poller.fresh(LIST_TIMEOUT).await, query.as_deref(), &headers)
}

/// Operators: running ones, waiting ones, then finished ones with the newest first.
#[utoipa::path(
    get,
    path = "/pd/api/v2/operators",
    tag = "cluster",
    params(
        ("limit" = Option<usize>, Query, minimum = 1, maximum = 1000, description = "Rows of a page, 1 to 1000; 100 by default"),
        ("cursor" = Option<String>, Query, description = "`next` of the previous page"),
        ("state" = Option<String>, Query, description = "running, waiting, finished, failed, cancelled, timeout or replaced"),
        ("kind" = Option<String>, Query, description = "admin, replica, region, leader, merge, hot-region, affinity, witness or split"),
        ("store" = Option<usize>, Query, description = "Only operators with this store in their steps"),
        ("region" = Option<usize>, Query, description = "Only operators of this Region"),
    ),
    responses(
        (status = 200, description = "A page of operators as the leader saw them at `as_of_ms`", body = OperatorList),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "This member has no data from a leader yet, or too many requests", body = ApiError),
    )
)]
async fn operators(
    State(shared): State<Arc<Shared>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response<Body> {
    lists::operators(&*shared.poller.fresh(LIST_TIMEOUT).await, query.as_deref(), &headers)
}

/// The members of PD, as the queried member sees them.
#[utoipa::path(
    get,
    path = "/pd/api/v2/members",
    tag = "members",
    responses(
        (status = 200, description = "All members, and the last leader changes", body = MemberList),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "This member has read no data yet, or too many requests", body = ApiError),
    )
)]
async fn members(
    State(shared): State<Arc<Shared>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response<Body> {
    if let Err(bad) = Query::read(query.as_deref(), &[]) {
        return bad.response();
    }
    let snapshot = shared.poller.fresh(LIST_TIMEOUT).await;
    match &snapshot.members {
        Some(members) => response::packed_json(members, &headers),
        None => no_view(),
    }
}

/// The figures of the cluster or of one store, with their values of the last hour.
#[utoipa::path(
    get,
    path = "/pd/api/v2/stats",
    tag = "cluster",
    params(
        ("series" = Option<String>, Query, description = "Names of the requested figures, separated by commas"),
        ("store" = Option<usize>, Query, description = "The figures of this store. Their values are null for the times when it was not connected."),
    ),
    responses(
        (status = 200, description = "The figures as the leader saw them at `as_of_ms`", body = Stats),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "This member has no data from a leader yet, or too many requests", body = ApiError),
    )
)]
async fn stats(
    State(shared): State<Arc<Shared>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response<Body> {
    let read = Query::read(query.as_deref(), &["series", "store"]);
    let (store, query) = match read.and_then(|query| Ok((query.number::<u64>("store")?, query))) {
        Ok(read) => read,
        Err(bad) => return bad.response(),
    };
    let snapshot = shared.poller.fresh(LIST_TIMEOUT).await;
    let Some(mut stats) = snapshot.stats.clone() else { return no_view() };
    if let Some(store) = store {
        (stats.as_of_ms, stats.figures) = shared.poller.of_store(store);
    }
    match chosen(stats, query.text("series")) {
        Ok(stats) => response::packed_json(&stats, &headers),
        Err(bad) => bad.response(),
    }
}

/// Server-sent events: first all data of each topic, then only changes, at most once per second.
#[utoipa::path(
    get,
    path = "/pd/api/v2/stream",
    tag = "cluster",
    params(
        ("topics" = Option<String>, Query, description = "health, stats, stores, operators, members; all by default"),
        ("last_event_id" = Option<String>, Query, description = "ID of the last event that the client has, as in the header Last-Event-ID. The stream continues after it."),
    ),
    responses(
        (status = 200, description = "Events named by topic. After `resync`, the client must drop the data that it has.", content_type = "text/event-stream", body = String),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "Too many streams, or too many requests", body = ApiError),
    )
)]
async fn stream(
    State(shared): State<Arc<Shared>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response<Body> {
    // Start with new data. A page that comes from a member that failed must not get older data than it had.
    shared.poller.fresh(LIST_TIMEOUT).await;
    let mut response = match StreamRequest::read(query.as_deref(), &headers) {
        Ok(wanted) => shared.streams.begin(&shared.poller, wanted),
        Err(bad) => bad.response(),
    };
    if let Ok(hash) = HeaderValue::from_str(&shared.tree.current().hash) {
        response.headers_mut().insert(response::HASH_HEADER, hash);
    }
    response
}

/// The leader's complete data about the cluster. Other members use this route.
#[utoipa::path(
    get,
    path = "/pd/api/v2/view",
    tag = "members",
    params(("rows" = Option<u8>, Query, minimum = 0, maximum = 1, description = "0 leaves stores and operators out")),
    responses(
        (status = 200, description = "The data of this member, which is the leader", body = View),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "This member does not lead, or too many requests", body = ApiError),
    )
)]
async fn view(
    State(shared): State<Arc<Shared>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response<Body> {
    let rows = Query::read(query.as_deref(), &["rows"]).and_then(|query| query.number::<u64>("rows"));
    let depth = match rows {
        Ok(Some(0)) => Depth::Figures,
        Ok(Some(1) | None) => Depth::Rows,
        Ok(Some(_)) => return BadParameter::new("rows", "rows must be 0 or 1").response(),
        Err(bad) => return bad.response(),
    };
    match shared.source.lead_view(depth).await {
        Some(view) => response::packed_json(&view, &headers),
        None => {
            let text = "this member does not lead, or its planner did not respond in time";
            response::error(StatusCode::SERVICE_UNAVAILABLE, &ApiError::new("NOT_LEADER", text))
        }
    }
}

/// What this member reports about itself. Other members use this route.
#[utoipa::path(
    get,
    path = "/pd/api/v2/member",
    tag = "members",
    responses(
        (status = 200, description = "This member", body = MemberRow),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "Too many requests", body = ApiError),
    )
)]
async fn member(State(shared): State<Arc<Shared>>, RawQuery(query): RawQuery) -> Response<Body> {
    match Query::read(query.as_deref(), &[]) {
        Ok(_) => response::json(&shared.source.own()),
        Err(bad) => bad.response(),
    }
}

/// Selects the requested figures.
fn chosen(mut stats: Stats, names: Option<&str>) -> Result<Stats, BadParameter> {
    if let Some(names) = names {
        let names: Vec<&str> = names.split(',').filter(|name| !name.is_empty()).collect();
        if let Some(unknown) = names.iter().find(|name| stats.figures.iter().all(|f| f.name != **name)) {
            let all: Vec<_> = stats.figures.iter().map(|figure| figure.name.as_str()).collect();
            let text = format!("there is no figure {unknown:?}; figures are {}", all.join(", "));
            return Err(BadParameter::new("series", text));
        }
        stats.figures.retain(|figure| names.contains(&figure.name.as_str()));
    }
    Ok(stats)
}

fn no_view() -> Response<Body> {
    let text = "this member does not have this data yet";
    let error = ApiError::new("NO_VIEW", text).retry_after_ms(1_000);
    response::error(StatusCode::SERVICE_UNAVAILABLE, &error)
}
