//! The configuration with details of each setting: where its value comes from, which values are possible, and
//! what this member's file says.

use std::sync::Arc;

use api::{ApiError, ConfigView};
use axum::extract::{RawQuery, State};
use dashboard::response;
use pd_front::Need::Read;
use pd_front::Responder::Local;
use pd_kv::wall_clock;
use pd_records::config::{Config, ReplicatedConfig, config_items};

use super::annotation;
use super::error_response::V2Result;
use super::parameters::Parameters;
use crate::control::config::log_level;
use crate::routing::Route;

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/config", Read, Local, config).documented(annotation!(config))]
}

/// The configuration of the member that receives the request, setting by setting.
#[utoipa::path(
    get,
    path = "/pd/api/v2/config",
    tag = "config",
    params(("origin" = Option<u8>, Query, minimum = 0, maximum = 1, description = "1: also return origin, range and meaning of each setting")),
    responses(
        (status = 200, description = "All settings", body = ConfigView),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
    )
)]
async fn config(
    State(config): State<Arc<Config>>,
    State(replicated_config): State<ReplicatedConfig>,
    RawQuery(query): RawQuery,
) -> V2Result {
    let origin = Parameters::parse(query.as_deref(), &["origin"])?.integer("origin", 0, 1)?;
    let mut items = config_items(&config, log_level(&config), &replicated_config.now());
    if origin != Some(1) {
        items.iter_mut().for_each(|item| item.origin = None);
    }
    let member = config.name.clone();
    Ok(response::json(&ConfigView { member, as_of_ms: wall_clock::now_ms(), items }))
}
