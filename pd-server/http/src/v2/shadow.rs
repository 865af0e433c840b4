//! `GET /pd/api/v2/shadow`: what a switch from the watched tikv/pd to this server would do.

use std::sync::Arc;

use api::{ApiError, Code, ShadowReport};
use axum::extract::{RawQuery, State};
use dashboard::response;
use pd_diagnosis::health::HealthMonitor;
use pd_diagnosis::health::forecast::to_api;
use pd_front::Need::Read;
use pd_front::Responder::Leader;
use pd_member::pd::Pd;
use scheduler::ClusterChange;

use super::admission::admitted_pass;
use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::forecast::{FORECAST_TIMEOUT, plan};
use super::parameters::Parameters;
use crate::routing::{Route, Session};

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/shadow", Read, Leader, shadow).slow().documented(annotation!(shadow))]
}

/// On a server that was started with `--shadow`: what would prevent a switch from tikv/pd, which settings
/// would have no effect, and what pd-rs would move.
#[utoipa::path(
    get,
    path = "/pd/api/v2/shadow",
    tag = "why",
    responses(
        (status = 200, description = "What a switch would do", body = ShadowReport),
        (status = 400, description = "A parameter is unknown", body = ApiError),
        (status = 404, description = "This server is not a shadow", body = ApiError),
        (status = 503, description = "Another forecast is being made", body = ApiError),
    )
)]
async fn shadow(
    session: Session,
    State(pd): State<Arc<Pd>>,
    State(monitor): State<Arc<HealthMonitor>>,
    RawQuery(query): RawQuery,
) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    let shadow = pd.shadow.as_ref().ok_or_else(ErrorResponse::no_shadow)?;
    let unchanged =
        async |cluster: Arc<_>, passes| plan(&session, &cluster, passes, ClusterChange::default()).await;
    let mut forecast = admitted_pass(&session, FORECAST_TIMEOUT, unchanged).await?;
    forecast.unplaced = forecast.unplaced.saturating_sub(std::mem::take(&mut forecast.without_majority));
    let checks = monitor.health().await.checks;
    let without_quorum = checks.iter().filter(|it| it.code == Code::RegionNoQuorum).map(|it| it.count).sum();

    // Only tikv/pd can tell the settings of its members, which are not among the records.
    let (unapplied, mut checklist) = (pd.replicated_config.now().unapplied(), shadow.checklist());
    let of_cluster = unapplied.iter().map(|one| format!("{} = {}", one.name, one.value));
    checklist.settings_without_effect.retain(|line| unapplied.iter().all(|one| !line.starts_with(one.name)));
    Ok(response::json(&ShadowReport {
        shadow: shadow.state(),
        obstacles: shadow.obstacles(),
        settings_without_effect: of_cluster.chain(checklist.settings_without_effect).collect(),
        checklist: checklist.tasks,
        without_quorum,
        forecast: to_api(
            &forecast,
            &session.cluster().map(|it| std::sync::Arc::clone(&it.stores().table)).unwrap_or_default(),
        ),
    }))
}
