//! `GET /metrics`: the counters of this process and the state of its owners, in the text format of
//! Prometheus.
//!
//! Each scrape reads the current state. It asks the planner two short questions: one for the health status,
//! and one for numbers that only the planner has. Only the leader exports stores and Regions. Whatever
//! grows with the cluster is written at low priority.

mod census;
mod cluster;
mod heartbeats;
mod hot_regions;
mod member;
mod planned;
mod resource_groups;
mod stores;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::IntoResponse;
use http::{HeaderValue, Response, StatusCode};
use pd_cluster::metrics::{Families, Metrics};
use pd_cluster::{LeaderSession, LeaderSessions, PlannerQueries};
use pd_diagnosis::health::HealthMonitor;
use pd_front::Need::Read;
use pd_front::RequestContext;
use pd_front::Responder::Local;
use pd_limits::Limits;
use pd_member::leadership::{Confirmed, NotLeader};
use pd_member::pd::Pd;
use pd_records::resource_control::{GroupId, GroupView};
use tokio_util::task::AbortOnDropHandle;

use self::census::Census;
use crate::codec::json;
use crate::routing::{CountsByRoute, Lane, Route};

pub use self::member::register;

/// The content type of the text format.
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");

/// Data that all scrapes share.
struct ScrapeState {
    /// Scrapes ask the planner one after the other.
    asking: PlannerQueries,
    census: Census,
    routes: CountsByRoute,
}

pub fn route(routes: CountsByRoute) -> Route {
    let shared =
        Arc::new(ScrapeState { asking: PlannerQueries::default(), census: Census::default(), routes });
    let handler = move |metrics, pd, sessions, monitor, context| {
        scrape(metrics, pd, sessions, monitor, context, shared)
    };
    Route::get("/metrics", Read, Local, handler).lane(Lane::Metrics)
}

async fn scrape(
    State(metrics): State<Arc<Metrics>>,
    State(pd): State<Arc<Pd>>,
    State(sessions): State<LeaderSessions>,
    State(monitor): State<Arc<HealthMonitor>>,
    context: RequestContext,
    shared: Arc<ScrapeState>,
) -> Response<Body> {
    // These stay at normal priority, because they share locks and results with requests that have it.
    let mut of_member = Families::default();
    member::write(&mut of_member, &pd, &sessions).await;
    cluster::write_health(&mut of_member, &monitor).await;
    let leading = match sessions.current() {
        Some(session) => Some((session.resource_groups.in_use().await, session)),
        None => None,
    };

    let low_priority = context.limits().low_priority();
    let text = low_priority.spawn(async move {
        let mut out = metrics.gather();
        shared.routes.write(&mut out);
        out.append(of_member);
        if let Some((groups, session)) = leading
            && let Ok(confirmed) = of_leader(&session, groups, &metrics, &shared, context.limits()).await
        {
            out.append(confirmed.into_inner());
        }
        out.into_text()
    });
    match AbortOnDropHandle::new(text).await {
        Ok(text) => json::with_type(StatusCode::OK, TEXT, Body::from(text)),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

/// The metrics that only the leader exports. A member that loses leadership while it collects them exports
/// none.
async fn of_leader(
    session: &Arc<LeaderSession>,
    groups: Vec<(GroupId, GroupView)>,
    metrics: &Metrics,
    shared: &ScrapeState,
    limits: &Limits,
) -> Result<Confirmed<Families>, NotLeader> {
    // Checks the lease first, because the result would be dropped without one.
    session.confirm_now(())?;
    let (mut out, replicated_config) = (Families::default(), session.replicated_config());
    resource_groups::write(&mut out, &groups).await;
    drop(groups);
    if let Ok(cluster) = session.cluster() {
        let planned = planned::ask(&shared.asking, &cluster).await;
        cluster::write(&mut out, replicated_config, &cluster, planned.as_ref());
        stores::write_counts(&mut out, metrics, &cluster.stores().table);
        let counts = shared.census.counts(session, &cluster, planned.as_ref(), limits).await;
        shared.census.write(&mut out, counts.as_deref());
        if let Some(planned) = planned {
            stores::write(&mut out, &cluster, &planned.stores, counts.as_deref());
            stores::write_progress(&mut out, &cluster.stores().table, &planned);
            planned.hot_regions.write(&mut out, &cluster.stores().table);
            planned.write(&mut out, metrics, replicated_config, cluster.is_recovering());
        }
    }
    session.confirm_now(out)
}
