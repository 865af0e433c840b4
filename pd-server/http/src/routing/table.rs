//! Finds the route of a request. Policy and handler come from the same lookup, so they always belong
//! together.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::ApiError;
use axum::response::IntoResponse;
use dashboard::response;
use http::header::ALLOW;
use http::{Method, StatusCode, Uri};
use matchit::InsertError;
use pd_front::{Need, Policy, Responder};

use super::Route;

/// The methods that can have a rate limit.
static METHODS: [Method; 5] = [Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE];

pub struct RouteTable {
    paths: matchit::Router<Resource>,
    /// The name of the route for each service label of tikv/pd.
    labels: BTreeMap<&'static str, String>,
}

/// The routes of one path.
#[derive(Clone)]
struct Resource {
    routes: Vec<Arc<Route>>,
    /// Respond with status 405 to the remaining methods that only read, and to those that do not.
    other_reads: Arc<Route>,
    other_writes: Arc<Route>,
    /// The length of the web page's prefix, if the path is below it.
    prefix_bytes: usize,
    is_published: bool,
}

pub(super) struct Match {
    pub route: Arc<Route>,
    /// The length of the web page's prefix, which the handler and the leader must not see.
    pub prefix_bytes: usize,
    /// The path is below a prefix of the web page that a proxy may publish.
    pub is_published: bool,
}

impl RouteTable {
    /// The web page is served at each of `page_prefixes`. All `GET` routes are available below them too, so
    /// that a reverse proxy needs only one rule.
    pub fn new(routes: Vec<Route>, page_prefixes: &[String]) -> Result<Self, InsertError> {
        let labels = routes.iter().filter_map(|route| Some((route.label?, route.name.clone()?))).collect();
        let mut table = Self { paths: matchit::Router::new(), labels };
        let mut by_path = BTreeMap::<_, Vec<Route>>::new();
        for route in routes {
            by_path.entry(Arc::clone(&route.path)).or_default().push(route);
        }
        for (path, routes) in by_path {
            let Some(first) = routes.first() else { continue };
            if let Some(rest) = path.strip_prefix(dashboard::PREFIX) {
                for prefix in page_prefixes {
                    table.insert_below(prefix, rest, Resource::new(first, routes.clone(), 0))?;
                }
                continue;
            }
            for prefix in page_prefixes {
                let reads = routes.iter().filter(|route| route.method == Method::GET).map(below_page);
                table.insert_below(prefix, &path, Resource::new(first, reads.collect(), prefix.len()))?;
            }
            table.insert(&path, Resource::new(first, routes.clone(), 0))?;
        }
        Ok(table)
    }

    fn insert_below(&mut self, prefix: &str, path: &str, resource: Resource) -> Result<(), InsertError> {
        let is_published = prefix != dashboard::DIRECT_PREFIX;
        self.insert(&format!("{prefix}{path}"), Resource { is_published, ..resource })
    }

    fn insert(&mut self, path: &str, resource: Resource) -> Result<(), InsertError> {
        if let Some(directory) = path.strip_suffix("/{*path}") {
            self.paths.insert(directory, resource.clone())?;
            self.paths.insert(format!("{directory}/"), resource.clone())?;
        }
        self.paths.insert(path, resource)
    }

    /// Returns `None` for an unknown path. Double slashes, which some tools produce when they join the parts
    /// of a URL, are removed from `uri` unless it matches with them.
    pub(super) fn find(&self, method: &Method, uri: &mut Uri) -> Option<Match> {
        let resource = match self.paths.at(uri.path()) {
            Ok(found) => found.value,
            Err(_) => {
                *uri = single_slashes(uri)?;
                self.paths.at(uri.path()).ok()?.value
            }
        };
        let method = if method == Method::HEAD { &Method::GET } else { method };
        let other = if method.is_safe() { &resource.other_reads } else { &resource.other_writes };
        let route = resource.routes.iter().find(|route| route.method == method).unwrap_or(other);
        Some(Match {
            route: Arc::clone(route),
            prefix_bytes: resource.prefix_bytes,
            is_published: resource.is_published,
        })
    }

    /// The name under which requests with this method and path are rate-limited. `None` if they cannot be.
    pub fn limit_name(&self, method: &str, path: &str) -> Option<String> {
        let method = METHODS.iter().find(|known| known.as_str().eq_ignore_ascii_case(method))?;
        let path: String =
            path.split('/').filter(|part| !part.is_empty()).flat_map(|part| ["/", part]).collect();
        let route = self.paths.at(&path).ok()?.value.routes.first()?;
        route.name.as_ref().map(|_| format!("{method} {}", route.path))
    }

    /// The name of the route that has this service label in tikv/pd.
    pub fn name_of_label(&self, label: &str) -> Option<&str> {
        self.labels.get(label).map(String::as_str)
    }
}

impl Resource {
    /// `first` is any route of the path. It is a separate argument because `routes` can be empty below the
    /// web page.
    fn new(first: &Route, routes: Vec<Route>, prefix_bytes: usize) -> Self {
        let methods: Vec<&str> = routes.iter().map(|route| route.method.as_str()).collect();
        let allow = methods.join(",").replace("GET", "GET,HEAD");
        let text = match prefix_bytes {
            0 => format!("this route accepts only {}", methods.join(", ")),
            _ => "routes below the web page are read-only".to_owned(),
        };
        let is_json = first.document.is_some() || prefix_bytes > 0;
        let not_allowed = async move || {
            let (status, error) = (StatusCode::METHOD_NOT_ALLOWED, ApiError::new("METHOD_NOT_ALLOWED", text));
            ([(ALLOW, allow)], if is_json { response::error(status, &error) } else { status.into_response() })
        };
        let other =
            Route::get(&first.path, Need::Read, Responder::Local, not_allowed).lane(first.lane).exempt();
        let with_need = |need| Arc::new(Route { policy: Policy { need, ..other.policy }, ..other.clone() });
        let need_of = |is_safe| {
            let similar = routes.iter().find(|route| route.method.is_safe() == is_safe);
            similar.map_or(Need::Read, |route| route.policy.need)
        };
        Self {
            other_reads: with_need(need_of(true)),
            other_writes: with_need(need_of(false)),
            routes: routes.into_iter().map(Arc::new).collect(),
            prefix_bytes,
            is_published: false,
        }
    }
}

/// Below the web page, only the probes under `/pd/api` stay open to everybody.
fn below_page(route: &Route) -> Route {
    let mut route = route.clone();
    if route.policy.need == Need::Nothing && !route.path.starts_with("/pd/api/") {
        route.policy.need = Need::Read;
    }
    route
}

/// The same URI with single slashes in its path. `None` if it has no double ones.
fn single_slashes(uri: &Uri) -> Option<Uri> {
    if !uri.path().contains("//") {
        return None;
    }
    let mut path: Vec<char> = uri.path().chars().collect();
    path.dedup_by(|next, previous| (*previous, *next) == ('/', '/'));
    with_path(uri, &String::from_iter(path))
}

pub(super) fn with_path(uri: &Uri, path: &str) -> Option<Uri> {
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(format!("{path}{query}").parse().ok()?);
    Uri::from_parts(parts).ok()
}

#[cfg(test)]
#[path = "table_tests.rs"]
mod tests;
