//! tikv/pd's `service-middleware`: limits for single calls and routes, and the switch of the audit log.

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::routing::{get, post};
use bytes::Bytes;
use http::Response;
use pd_cluster::LeaderSessions;
use pd_limits::CallLimit;
use pd_records::config::Flag;
use pd_records::service_middleware::{LimitTarget, MiddlewareConfig, MiddlewareError, ServiceMiddleware};
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use crate::codec::{json, json_body, query};
use crate::routing::route_labels;
use crate::{AppRoutes, HttpResult, leading, not_written};

pub fn routes() -> AppRoutes {
    Router::new()
        .route("/pd/api/v1/service-middleware/config", get(show).post(switch))
        .route("/pd/api/v1/service-middleware/config/rate-limit", post(limit_route))
        .route("/pd/api/v1/service-middleware/config/grpc-rate-limit", post(limit_call))
}

/// A change of a limit. A missing number stays as it is, and 0 removes it.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct LimitChange {
    /// `path` or `label`.
    r#type: String,
    /// The name of a call, the method and the path of a route, or tikv/pd's label for a route.
    label: String,
    method: String,
    path: String,
    qps: Option<f64>,
    #[serde(deserialize_with = "whole_number")]
    concurrency: Option<u64>,
}

fn whole_number<'de, D: Deserializer<'de>>(reader: D) -> Result<Option<u64>, D::Error> {
    let number = query::whole_number(&Value::deserialize(reader)?);
    number.map(Some).ok_or_else(|| D::Error::custom("a whole number of at least 0 is expected"))
}

async fn show(State(middleware): State<ServiceMiddleware>) -> Response<Body> {
    json::ok(&middleware.config())
}

/// Changes switches, either all or none.
async fn switch(
    State(middleware): State<ServiceMiddleware>,
    State(sessions): State<LeaderSessions>,
    body: Bytes,
) -> HttpResult {
    let asked: Map<String, Value> =
        json_body::parse(&body).map_err(|malformed| json::bad_request(malformed.text))?;
    let mut switches = Vec::new();
    for (name, value) in asked {
        if MiddlewareConfig::default().switch(&name).is_none() {
            return Err(json::bad_request(format!("config item {name} not found")));
        }
        if value.is_null() {
            continue;
        }
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let flag = Flag::try_from(text).map_err(|reason| json::bad_request(format!("{name}: {reason}")))?;
        switches.push((name, flag));
    }
    let edit = move |config: &mut MiddlewareConfig| {
        for (name, flag) in &switches {
            if let Some(switch) = config.switch(name) {
                switch.clone_from(flag);
            }
        }
    };
    change(&middleware, &sessions, edit, "The service-middleware config is updated.").await
}

async fn limit_route(
    State(middleware): State<ServiceMiddleware>,
    State(sessions): State<LeaderSessions>,
    body: Bytes,
) -> HttpResult {
    let asked = read(&body).map_err(json::bad_request)?;
    let labelled = route_labels::route(&asked.label);
    let (method, path) = match &*input::plain(&asked.r#type) {
        "path" if asked.path.is_empty() => return Err(json::bad_request("path: it is missing")),
        "path" if asked.method.is_empty() => {
            return Err(json::bad_request(format!("path: {} needs a method, such as GET", asked.path)));
        }
        "path" => (&*asked.method, &*asked.path),
        "label" => labelled.as_ref().unwrap_or(&asked.label).split_once(' ').ok_or_else(|| {
            let text = format!(
                "label: {:?} is no route; write method and path, such as \"GET /pd/api/v1/regions\"",
                asked.label
            );
            json::bad_request(text)
        })?,
        other => return Err(json::bad_request(format!("type: {other:?} is none of path and label"))),
    };
    let target = LimitTarget::route(method, path).ok_or_else(|| {
        json::bad_request(format!("path: {method} {path} is no route that can have a limit"))
    })?;
    limit(&middleware, &sessions, target, &asked, "Rate limiter is updated.").await
}

async fn limit_call(
    State(middleware): State<ServiceMiddleware>,
    State(sessions): State<LeaderSessions>,
    body: Bytes,
) -> HttpResult {
    let asked = read(&body).map_err(json::bad_request)?;
    let target = LimitTarget::call(&asked.label)
        .ok_or_else(|| json::bad_request(format!("label: there is no gRPC call {:?}", asked.label)))?;
    limit(&middleware, &sessions, target, &asked, "gRPC limiter is updated.").await
}

/// Reads a change of a limit, and checks its numbers.
fn read(body: &[u8]) -> Result<LimitChange, String> {
    let asked: LimitChange = json_body::parse(body).map_err(|malformed| malformed.text)?;
    match (asked.qps, asked.concurrency) {
        (None, None) => Err("qps and concurrency are missing: give at least one of them".to_owned()),
        (Some(qps), _) if qps < 0.0 => Err(format!("qps: {qps} is less than 0")),
        _ => Ok(asked),
    }
}

async fn limit(
    middleware: &ServiceMiddleware,
    sessions: &LeaderSessions,
    target: LimitTarget,
    asked: &LimitChange,
    done: &'static str,
) -> HttpResult {
    let (qps, concurrency) = (asked.qps, asked.concurrency);
    let edit = move |config: &mut MiddlewareConfig| {
        config.set_limit(&target, |limit: &mut CallLimit| {
            if let Some(qps) = qps {
                // As in tikv/pd, the requests of one second may come at once.
                let burst = if qps > 0.0 { (qps as u64).max(1) } else { 0 };
                (limit.qps, limit.burst) = (qps, burst);
            }
            limit.concurrency = concurrency.unwrap_or(limit.concurrency);
        });
    };
    change(middleware, sessions, edit, done).await
}

async fn change(
    middleware: &ServiceMiddleware,
    sessions: &LeaderSessions,
    edit: impl Fn(&mut MiddlewareConfig),
    done: &'static str,
) -> HttpResult {
    let session = leading(sessions).await?;
    match middleware.change(session.term, edit).await {
        Ok(()) => Ok(json::text(done)),
        Err(error @ MiddlewareError::Contended) => Err(json::failed(error)),
        Err(MiddlewareError::Write(error)) => Err(not_written(&error, &error.to_string())),
    }
}
