//! The data source of the web page. It reads what the owners of the data publish.
//!
//! Everything here runs on the dashboard's own thread. The planner's owner gets one question at a time
//! ([`view`]). While that question waits, no other is sent, so the page never adds load to an owner that is
//! behind.

mod directory;
mod fetch;
mod members;
mod meter;
mod operators;
mod safe_points;
mod stores;
mod view;

use std::io;
use std::sync::Arc;

use api::{MemberRow, View};
use axum::Extension;
use axum::body::Body;
use axum::extract::Request;
use dashboard::{Dashboard, Depth, Options, Source, SourceView};
use directory::Directory;
use fetch::Fetch;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::Response;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use members::Others;
use meter::Meter;
use pd_app::AppState;
use pd_front::Need::Read;
use pd_front::Responder::Local;
use pd_kv::wall_clock::now_ms;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::warn;
use view::Viewer;

use crate::routing::{Lane, Route, RouteEndpoint};

/// A request panics if its query has `panic=<value of this variable>`. Tests use this to show that a panic
/// ends only that request. Release builds ignore the variable. A debug build that finds it logs a warning at
/// its start.
const PANIC_WORD: &str = "PD_TEST_DASHBOARD_PANIC";

/// The web page, and the API routes that the dashboard serves from its snapshots. All of them only read.
pub fn routes() -> Vec<Route> {
    let route = |path: &str| Route::get(path, Read, Local, serve).lane(Lane::Page);
    let api =
        dashboard::openapi().paths.paths.into_keys().map(|path| route(&path).documented(dashboard::openapi));
    api.chain([route("/dashboard/{*path}")]).collect()
}

async fn serve(Extension(endpoint): Extension<Arc<RouteEndpoint>>, request: Request) -> Response<Body> {
    let Ok(response) = TowerToHyperService::new(endpoint.api.dashboard.router()).call(request).await;
    response
}

/// Starts the dashboard's thread, and registers its metrics.
pub fn start(app: &AppState, stop: &CancellationToken) -> io::Result<Arc<Dashboard>> {
    let directory = Directory::new(app.pd.config.data_dir.clone());
    let source = Arc::new(PageSource {
        directory,
        app: app.clone(),
        meter: Arc::new(Meter::default()),
        fetch: Fetch::new(&app.pd.config.tls),
        others: Arc::default(),
        viewer: Arc::default(),
    });
    let panic_word = std::env::var(PANIC_WORD).ok().filter(|word| cfg!(debug_assertions) && !word.is_empty());
    if panic_word.is_some() {
        warn!(
            variable = PANIC_WORD,
            "this variable lets requests to the dashboard cause a panic; use it only in tests"
        );
    }
    let config = &app.pd.config.dashboard;
    let prefix = Some(config.public_path_prefix.clone());
    if let Some(Err(error)) = prefix.as_deref().map(dashboard::check_prefix) {
        warn!(%error, "the web page is served only at /dashboard");
    }
    let options = Options { version: pd_records::OWN_VERSION, page: config.enabled, prefix, panic_word };
    let dashboard = Arc::new(Dashboard::start(source, options, stop.clone())?);
    let counted = Arc::clone(&dashboard);
    app.metrics.register(move |out| {
        let counts = counted.counts();
        out.gauge("pd_dashboard_streams", "Open streams of the web page.", counts.streams as f64);
        let help = "Requests of the web page that panicked.";
        out.counter("pd_dashboard_panics_total", help, counts.panics as f64);
        let help = "Requests of the web page that were rejected because there were too many.";
        out.counter("pd_dashboard_shed_total", help, counts.shed as f64);
        let help = "Snapshots for the web page that failed.";
        out.counter("pd_dashboard_failed_looks_total", help, counts.failed_reads as f64);
    });
    Ok(dashboard)
}

struct PageSource {
    app: AppState,
    directory: Arc<Directory>,
    meter: Arc<Meter>,
    fetch: Fetch,
    others: Arc<Others>,
    viewer: Arc<Viewer>,
}

impl Source for PageSource {
    fn own(&self) -> MemberRow {
        members::own(&self.app, &self.meter, &self.directory)
    }

    fn lead_view(&self, depth: Depth) -> BoxFuture<'static, Option<View>> {
        let (app, viewer, meter) = (self.app.clone(), Arc::clone(&self.viewer), Arc::clone(&self.meter));
        async move {
            let view = viewer.view(&app, &meter, depth).await?;
            Some(View { leads_since_ms: app.leaders.since_ms(), ..view })
        }
        .boxed()
    }

    fn read(&self, depth: Depth) -> BoxFuture<'static, SourceView> {
        let own_view = self.lead_view(depth);
        let (app, meter, fetch) = (self.app.clone(), Arc::clone(&self.meter), self.fetch.clone());
        let (others, directory) = (Arc::clone(&self.others), Arc::clone(&self.directory));
        async move {
            let leader = app.pd.leadership.state().leader;
            let own = app.pd.members.own();
            let (view, rows, own_health, safe_points, tidb_servers) = tokio::join!(
                async {
                    match &leader {
                        Some(leader) if leader.id == own.id => own_view.await,
                        Some(leader) => fetch.view(leader, depth).await,
                        None => None,
                    }
                },
                others.rows(
                    &app,
                    members::RowSources { meter: &meter, directory: &directory, fetch: &fetch },
                    depth
                ),
                app.health_monitor.health(),
                safe_points::read(&app),
                pd_diagnosis::tidb_servers::rows(&app.pd.kv)
            );
            let as_of_ms = now_ms();
            let health = view.as_ref().map_or(&own_health, |view| &view.health);
            let kept = members::OnRecord { leaders: &app.leaders, safe_points, tidb_servers };
            let members = members::list(&app, rows, kept, health, view.as_ref(), as_of_ms);
            let cluster_id = Some(app.pd.cluster_id()).filter(|id| *id != 0).map(|id| id.to_string());
            SourceView { as_of_ms, member: own.name.clone(), cluster_id, own_health, view, members }
        }
        .boxed()
    }

    fn urgent_changes(&self) -> watch::Receiver<u64> {
        self.app.leaders.changed()
    }
}
