//! `GET /metrics`: the counters of this process and the state of its owners, in the text format of Prometheus.
//!
//! Each scrape reads the current state. It asks the planner two short questions: one for the health status, and one for
//! numbers that only the planner has. Only the leader exports stores and Regions.

mod cluster;
mod hot_regions;
mod member;
mod planned;
mod region_kinds;
mod resource_groups;
mod stores;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use http::{HeaderValue, Response, StatusCode};
use pd_cluster::health::HealthMonitor;
use pd_cluster::metrics::{Families, Metrics};
use pd_cluster::{LeaderSession, LeaderSessions, PlannerQueries};
use pd_front::Need::Read;
use pd_front::RequestContext;
use pd_front::Responder::Local;
use pd_limits::Limits;
use pd_member::leadership::{Confirmed, NotLeader};
use pd_member::pd::Pd;

use self::region_kinds::RegionKinds;
use crate::codec::json;
use crate::routing::{Lane, Route};

pub use self::member::register;

/// The content type of the text format.
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");

/// Data that all scrapes share.
#[derive(Default)]
struct ScrapeState {
    /// Scrapes ask the planner one after the other.
    asking: PlannerQueries,
    region_kinds: RegionKinds,
}

pub fn routes() -> Vec<Route> {
    let shared = Arc::new(ScrapeState::default());
    let handler = move |metrics, pd, sessions, monitor, context| {
        scrape(metrics, pd, sessions, monitor, context, shared)
    };
    vec![Route::get("/metrics", Read, Local, handler).lane(Lane::Metrics)]
}

async fn scrape(
    State(metrics): State<Arc<Metrics>>,
    State(pd): State<Arc<Pd>>,
    State(sessions): State<LeaderSessions>,
    State(monitor): State<Arc<HealthMonitor>>,
    context: RequestContext,
    shared: Arc<ScrapeState>,
) -> Response<Body> {
    let mut out = metrics.gather();
    member::write(&mut out, &pd, &sessions).await;
    cluster::write_health(&mut out, &monitor).await;
    if let Some(session) = sessions.current()
        && let Ok(confirmed) = of_leader(&session, &metrics, &shared, context.limits()).await
    {
        out.append(confirmed.into_inner());
    }
    json::with_type(StatusCode::OK, TEXT, Body::from(out.into_text()))
}

/// The metrics that only the leader exports. A member that loses leadership while it collects them exports none.
async fn of_leader(
    session: &Arc<LeaderSession>,
    metrics: &Metrics,
    shared: &ScrapeState,
    limits: &Limits,
) -> Result<Confirmed<Families>, NotLeader> {
    // Checks the lease first, because the result would be dropped without one.
    session.confirm_now(())?;
    let (mut out, replicated_config) = (Families::default(), session.replicated_config());
    resource_groups::write(&mut out, &session.resource_groups.all());
    if let Ok(cluster) = session.cluster() {
        let planned = planned::ask(&shared.asking, &cluster).await;
        cluster::write(&mut out, replicated_config, &cluster, planned.as_ref());
        stores::write_counts(&mut out, &metrics.stores, &cluster.stores().table);
        let placement = planned.as_ref().map(|planned| &planned.placement);
        shared.region_kinds.write(&mut out, session, &cluster, placement, &limits.region_passes).await;
        if let Some(planned) = planned {
            stores::write(&mut out, &cluster, &planned.stores);
            stores::write_progress(&mut out, &cluster.stores().table, &planned);
            planned.hot_regions.write(&mut out, &cluster.stores().table);
            planned.write(&mut out, replicated_config, cluster.is_recovering());
        }
    }
    session.confirm_now(out)
}
