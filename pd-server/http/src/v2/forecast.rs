//! `GET /pd/api/v2/forecast`: what the planner would do after a change, such as the removal of a store.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use api::{ApiError, Forecast};
use axum::extract::RawQuery;
use dashboard::response;
use pd_cluster::{Cluster, ForecastError, LeaderSession};
use pd_diagnosis::health::forecast::to_api;
use pd_front::Need::Read;
use pd_front::Responder::Leader;
use pd_limits::Passes;
use pd_records::config::Draft;
use scheduler::{ClusterChange, Rate, StoreId, StoreLabel, StoreLimit};
use serde_json::Value;

use super::admission::admitted_pass;
use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use crate::routing::{Route, Session};

/// The longest time for a response. The planning ends earlier, but the copy of many Regions takes time, too.
/// A route that waits this long must be marked as slow.
pub(super) const FORECAST_TIMEOUT: Duration = Duration::from_secs(30);
/// Most stores that can join.
const JOINED_MAX: usize = 1_000;
/// Highest store limit, in replicas per minute.
const LIMIT_MAX: usize = 1_000_000;

pub fn routes() -> Vec<Route> {
    vec![Route::get("/pd/api/v2/forecast", Read, Leader, forecast).slow().documented(annotation!(forecast))]
}

/// Forecasts the moves that a change would cause, their duration, and the replicas that no store could
/// accept. Without parameters, it forecasts the cluster as it is.
#[utoipa::path(
    get,
    path = "/pd/api/v2/forecast",
    tag = "why",
    params(
        ("drain" = Option<String>, Query, description = "Stores that are removed: `4,7` or `zone=z1`"),
        ("lose" = Option<String>, Query, description = "Stores that are lost for good"),
        ("join" = Option<u64>, Query, minimum = 1, maximum = 1000, description = "Number of empty stores that join"),
        ("labels" = Option<String>, Query, description = "Labels of these stores, which take turns at the values of a repeated key: `zone=z1,zone=z2`"),
        ("limit" = Option<u64>, Query, minimum = 1, maximum = 1000000, description = "Store limit, replicas per minute"),
        ("set" = Option<String>, Query, description = "A setting to change: `max-replicas=5`"),
    ),
    responses(
        (status = 200, description = "The moves, and each store before and after them", body = Forecast),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 503, description = "No leader, or another forecast is being made", body = ApiError),
    )
)]
async fn forecast(session: Session, RawQuery(query): RawQuery) -> V2Result {
    let parameters =
        Parameters::parse(query.as_deref(), &["drain", "lose", "join", "labels", "limit", "set"])?;
    let forecast = admitted_pass(&session, FORECAST_TIMEOUT, async |cluster, passes| {
        let change = change(&parameters, &session, &cluster).await?;
        Ok(to_api(&plan(&session, &cluster, passes, change).await?, &cluster.stores().table))
    });
    Ok(response::json(&forecast.await?))
}

pub(super) async fn plan(
    session: &Session,
    cluster: &Cluster,
    passes: Passes,
    change: ClusterChange,
) -> Result<scheduler::Forecast, ErrorResponse> {
    match cluster.forecast(change, &session.limits().forecasts, passes).await {
        Ok(planned) => Ok(planned),
        Err(ForecastError::Call(_)) => Err(ErrorResponse::NotLeader),
        Err(error @ (ForecastError::Busy | ForecastError::Refused(_) | ForecastError::Failed)) => {
            Err(ErrorResponse::busy(error.to_string()))
        }
    }
}

async fn change(
    parameters: &Parameters,
    session: &LeaderSession,
    cluster: &Cluster,
) -> Result<ClusterChange, ErrorResponse> {
    let mut change = ClusterChange {
        drained: stores(parameters, "drain", cluster)?,
        lost: stores(parameters, "lose", cluster)?,
        joined: joined(parameters)?,
        ..ClusterChange::default()
    };
    if let Some(set) = parameters.get("set") {
        let wrong = |error: &dyn std::fmt::Display| ErrorResponse::parameter("set", error.to_string());
        let Some((item, value)) = set.split_once('=') else {
            return Err(wrong(&format!("set is {set:?}, it must be like max-replicas=5")));
        };
        // The text is a number if it looks like one, as in `pd-ctl config set`.
        let number = Value::from_str(value).ok().filter(Value::is_number);
        let value = number.unwrap_or_else(|| Value::from(value));
        let edit = |draft: &mut Draft| draft.set(item, &value);
        let settings = session.try_configuration(edit).await.map_err(|error| wrong(&error))?;
        let rules = cluster.placement_rules_with(&settings).map_err(|error| wrong(&error))?;
        change.rules = Some(Arc::new(rules));
        change.config = Some(settings.planner_config());
    }
    if let Some(limit) = parameters.integer("limit", 1, LIMIT_MAX)? {
        let config = change.config.get_or_insert_with(|| session.replicated_config().now().planner_config());
        let rate = Rate::per_minute(limit as f64);
        config.default_store_limit = StoreLimit { add_peer: rate, remove_peer: rate };
        config.store_limits.clear();
    }
    Ok(change)
}

/// The stores that a parameter names. They must exist.
fn stores(parameters: &Parameters, name: &str, cluster: &Cluster) -> Result<Vec<StoreId>, ErrorResponse> {
    let Some(selector) = parameters.get(name) else { return Ok(Vec::new()) };
    Ok(super::parameters::stores(name, selector, cluster)?.into_iter().map(StoreId).collect())
}

/// The labels of each store that joins. The stores take turns at the values of a repeated key.
fn joined(parameters: &Parameters) -> Result<Vec<Vec<StoreLabel>>, ErrorResponse> {
    let wrong = |text: String| ErrorResponse::parameter("labels", text);
    let mut by_key = BTreeMap::<String, Vec<StoreLabel>>::new();
    for label in parameters.get("labels").into_iter().flat_map(|labels| labels.split(',')) {
        let Some((key, value)) = label.split_once('=').filter(|(key, _)| !key.trim().is_empty()) else {
            return Err(wrong(format!("labels: {label:?} is not a label, such as zone=z1")));
        };
        let label = StoreLabel { key: key.trim().to_owned(), value: value.trim().to_owned() };
        by_key.entry(label.key.to_ascii_lowercase()).or_default().push(label);
    }

    let count = parameters.integer("join", 1, JOINED_MAX)?.unwrap_or(0);
    if count == 0 && !by_key.is_empty() {
        return Err(wrong("labels are those of stores that join: join is missing".to_owned()));
    }
    if let Some((key, labels)) = by_key.iter().find(|(_, labels)| labels.len() > count) {
        let values = labels.len();
        return Err(wrong(format!(
            "labels: {key:?} has {values} values, so at least {values} stores must join"
        )));
    }
    let of_store = |nth: usize| -> Vec<StoreLabel> {
        by_key.values().map(|labels| labels[nth % labels.len()].clone()).collect()
    };
    Ok((0..count).map(of_store).collect())
}

#[cfg(test)]
mod tests {
    use super::super::{shadow, stops};
    use super::*;

    #[test]
    fn the_request_of_a_forecast_does_not_time_out_before_its_planning_ends() {
        for routes in [routes(), shadow::routes(), stops::routes()] {
            assert!(routes[0].timeout > FORECAST_TIMEOUT.max(pd_limits::FORECAST_PLANNING_MAX));
        }
    }

    #[test]
    fn joining_stores_are_spread_over_the_values_of_a_label() {
        let values = |query: &str| -> Option<Vec<String>> {
            let stores = joined(&Parameters::parse(Some(query), &["join", "labels"]).ok()?).ok()?;
            Some(stores.iter().map(|labels| labels.iter().map(|it| it.value.as_str()).collect()).collect())
        };
        assert_eq!(values("join=4&labels=zone=1,Zone=2,disk=a,zone=3").unwrap(), ["a1", "a2", "a3", "a1"]);
        assert_eq!(values("join=2").unwrap(), ["", ""]);
        for wrong in ["join=2&labels=zone=1,zone=2,zone=3", "labels=zone=1", "join=1&labels=zone"] {
            assert_eq!(values(wrong), None, "{wrong}");
        }
    }
}
