//! Keeps data away from a proxy that publishes `/dashboard` and relies on the login of TiDB Dashboard.
//!
//! Such a proxy may add no header, and may even send the member's own address as `Host`, so only the path can
//! tell it from a direct visitor. While the prefix is closed, it serves nothing but a notice. That loads a
//! script from outside the prefix, which leads on to the page at [`DIRECT_PREFIX`]. A visitor at the proxy
//! cannot reach the script, and keeps seeing the notice.

use std::sync::Arc;
use std::time::Duration;

use api::ApiError;
use axum::body::Body;
use dashboard::{DIRECT_PREFIX, PREFIX, response};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use pd_front::{Audit, Cost, Endpoint, Need, Policy, Rejection, RequestContext, Responder};
use pd_records::config::ReplicatedConfig;

use super::Route;
use crate::codec::query;

const NOTICE: &str = include_str!("published.html");
const NOTICE_POLICY: &str =
    "default-src 'none'; script-src 'self'; style-src 'unsafe-inline'; img-src data:; frame-ancestors 'none'";
/// How long a request waits for the configuration, which a new group writes just after its first election.
const CONFIG_WAIT: Duration = Duration::from_secs(3);

/// The script needs no role, so that a browser gets to the page, which can ask for a password.
pub fn routes() -> Vec<Route> {
    let script = async || {
        let text = format!("location.replace(\"{DIRECT_PREFIX}/\" + location.hash);\n");
        let mut response = response::with_type(StatusCode::OK, "text/javascript; charset=utf-8", text);
        response::secure(response.headers_mut());
        response
    };
    vec![Route::get(&format!("{DIRECT_PREFIX}/redirect.js"), Need::Nothing, Responder::Local, script)]
}

/// Why the prefix shows no data.
#[derive(Clone, Copy)]
enum Reason {
    NotPublished,
    /// This member may not know yet that the cluster came from tikv/pd, but could already ask the leader.
    NoConfig,
}

impl Reason {
    fn response(self, method: &Method, is_page: bool) -> Response<Body> {
        let (status, code, text) = match self {
            Self::NotPublished => (
                StatusCode::FORBIDDEN,
                "NOT_PUBLISHED",
                "PD shows no data at this address until an operator allows it, because its web page has no login \
                 of its own",
            ),
            Self::NoConfig => (
                StatusCode::SERVICE_UNAVAILABLE,
                "NO_LEADER",
                "This member shows no data at this address until it has received the cluster's configuration",
            ),
        };
        let mut response = if is_page && method.is_safe() {
            // With an error status, a proxy that checks this path would replace the notice with its own error.
            let html = NOTICE.replace("{{reason}}", text).replace("{{direct}}", DIRECT_PREFIX);
            let mut response = response::with_type(StatusCode::OK, "text/html; charset=utf-8", html);
            response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(NOTICE_POLICY));
            response
        } else {
            let text = format!(
                "{text}. Use {DIRECT_PREFIX}/ or /pd/api/ at a member, or see the setting publish-web-page"
            );
            response::error(status, &ApiError::new(code, text))
        };
        response::secure(response.headers_mut());
        response
    }
}

/// Stands before every route below a prefix that a proxy may publish.
pub(super) struct Guard {
    route: Arc<dyn Endpoint>,
    config: ReplicatedConfig,
    /// Read once, so that a request that was admitted without a role never reaches the route. `None` until
    /// this member has the group's configuration.
    is_open: Option<bool>,
    is_page: bool,
}

impl Guard {
    pub fn new(route: Arc<dyn Endpoint>, config: &ReplicatedConfig, is_page: bool) -> Self {
        Self { route, config: config.clone(), is_open: config.now().is_page_published(), is_page }
    }

    async fn wait_for_config(&self) -> Option<bool> {
        let mut changes = self.config.changes();
        if self.config.now().is_page_published().is_none() {
            let _ = tokio::time::timeout(CONFIG_WAIT, changes.changed()).await;
        }
        self.config.now().is_page_published()
    }
}

impl Endpoint for Guard {
    /// The notice needs no role, because it reveals nothing about the cluster.
    fn policy(&self) -> Policy {
        match self.is_open {
            Some(false) => Policy::new(Need::Nothing, Responder::Local, Audit::Never, Cost::Normal),
            Some(true) | None => self.route.policy(),
        }
    }

    fn name(&self) -> Option<&str> {
        self.route.name().filter(|_| self.is_open != Some(false))
    }

    fn reject(&self, request: &Request<Body>, rejection: &Rejection) -> Response<Body> {
        self.route.reject(request, rejection)
    }

    fn call(
        self: Arc<Self>,
        request: Request<Body>,
        context: RequestContext,
    ) -> BoxFuture<'static, Response<Body>> {
        async move {
            let is_open = if self.is_open.is_some() { self.is_open } else { self.wait_for_config().await };
            match is_open {
                Some(true) => {
                    let response = Arc::clone(&self.route).call(request, context).await;
                    end_when_closed(&self.config, response)
                }
                Some(false) => Reason::NotPublished.response(request.method(), self.is_page),
                None => Reason::NoConfig.response(request.method(), self.is_page),
            }
        }
        .boxed()
    }
}

/// Whether this is the path of the page itself, as opposed to its files and its API.
pub(super) fn is_page(path: &str, prefixes: &[String]) -> bool {
    prefixes.iter().any(|prefix| prefix == path.trim_end_matches('/'))
}

/// Ends a stream of events when an operator closes the prefix, because it would otherwise last for ever.
fn end_when_closed(config: &ReplicatedConfig, response: Response<Body>) -> Response<Body> {
    let kind = response.headers().get(CONTENT_TYPE);
    if !kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream")) {
        return response;
    }
    let (config, mut changes) = (config.clone(), config.changes());
    let closed = async move {
        while config.now().is_page_published() == Some(true) && changes.changed().await.is_ok() {}
    };
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(closed)))
}

/// Whether a proxy could take this path for one below the page, although it begins elsewhere. NGINX chooses
/// its rule by the decoded path without dot segments, but can forward the original, in which a route would
/// accept `..%2F..%2Fdashboard%2F` as a parameter. Proxies resolve such paths differently, so the number of
/// dot segments does not matter here.
pub(super) fn climbs_into(path: &str, prefixes: &[String]) -> bool {
    if !path.contains(['.', '%']) {
        return false;
    }
    let decoded = query::decode(path).unwrap_or_else(|_| path.into());
    // The proxy outlasts `--dashboard=off`, with which there are no prefixes.
    let names = prefixes.iter().map(String::as_str).chain([PREFIX]).filter_map(|it| it.rsplit('/').next());
    let mut after_dots = decoded.split(|byte| *byte == b'/').skip_while(|segment| *segment != b"..");
    after_dots.any(|segment| names.clone().any(|name| name.as_bytes() == segment))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dot_segments_that_lead_to_the_page_are_rejected() {
        for (path, expected) in [
            ("/pd/api/v1/region/key/..%2F..%2F..%2F..%2F..%2Fdashboard%2F", true),
            ("/pd/api/v1/region/key/%2e%2E%2f%64ashboard", true),
            ("/pd/ui/../../ops/web/", true),
            ("/pd/api/v1/region/key/..%2Fa", false),
            ("/pd/api/v1/region/key/dashboard%2F..", false),
            ("/dashboard/assets/0/main.js", false),
            ("/%", false),
        ] {
            assert_eq!(climbs_into(path, &["/ops/web".to_owned()]), expected, "{path}");
        }
    }
}
