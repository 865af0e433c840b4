//! tikv/pd's `service-middleware`: limits for single calls and routes, and the switch of the audit log.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Request, Response};
use pd_front::Api;
use pd_front::Need::{Admin, Operate, Read};
use pd_front::Responder::Leader;
use pd_limits::CallLimit;
use pd_records::config::Flag;
use pd_records::service_middleware::{LimitTarget, MiddlewareConfig, MiddlewareError, ServiceMiddleware};
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use crate::HttpResult;
use crate::codec::{json, json_body, query};
use crate::routing::{Route, RouteEndpoint, Session, not_written};

#[rustfmt::skip]
pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v1/service-middleware/config", Read, Leader, show).exempt(),
        Route::post("/pd/api/v1/service-middleware/config", Admin, Leader, switch).exempt(),
        Route::post("/pd/api/v1/service-middleware/config/rate-limit", Operate, Leader, limit_route).exempt(),
        Route::post("/pd/api/v1/service-middleware/config/grpc-rate-limit", Operate, Leader, limit_call).exempt(),
    ]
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
async fn switch(State(middleware): State<ServiceMiddleware>, session: Session, body: Bytes) -> HttpResult {
    let asked: Map<String, Value> =
        json_body::parse(&body).map_err(|malformed| json::bad_request(malformed.text))?;
    let mut switches = Vec::new();
    for (name, value) in asked {
        if input::plain(&name).ends_with("limiter-config") {
            let instead = "send each limit to config/rate-limit or config/grpc-rate-limit, which check its route or call";
            return Err(json::bad_request(format!("{name} is not changed here: {instead}")));
        }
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
    change(&middleware, &session, edit, "The service-middleware config is updated.").await
}

async fn limit_route(
    Extension(endpoint): Extension<Arc<RouteEndpoint>>,
    State(middleware): State<ServiceMiddleware>,
    session: Session,
    body: Bytes,
) -> HttpResult {
    let asked = read(&body).map_err(json::bad_request)?;
    let table = &endpoint.api.table;
    let (method, path) = match &*input::plain(&asked.r#type) {
        "path" if asked.path.is_empty() => return Err(json::bad_request("path: it is missing")),
        "path" if asked.method.is_empty() => {
            return Err(json::bad_request(format!("path: {} needs a method, such as GET", asked.path)));
        }
        "path" => (&*asked.method, &*asked.path),
        "label" => {
            table.name_of_label(&asked.label).unwrap_or(&asked.label).split_once(' ').ok_or_else(|| {
                let text = format!(
                    "label: {:?} is not a route; give its method and path, such as \"GET /pd/api/v1/regions\"",
                    asked.label
                );
                json::bad_request(text)
            })?
        }
        other => return Err(json::bad_request(format!("type: {other:?} is none of path and label"))),
    };
    let target = table.limit_name(method, path).map(LimitTarget::Route).ok_or_else(|| {
        json::bad_request(format!("path: {method} {path} is not a route that can be limited"))
    })?;
    limit(&middleware, &session, target, &asked, "Rate limiter is updated.").await
}

async fn limit_call(
    Extension(endpoint): Extension<Arc<RouteEndpoint>>,
    State(middleware): State<ServiceMiddleware>,
    session: Session,
    body: Bytes,
) -> HttpResult {
    let asked = read(&body).map_err(json::bad_request)?;
    let target = call_name(&*endpoint.api.grpc, &asked.label)
        .map(LimitTarget::Call)
        .ok_or_else(|| json::bad_request(format!("label: there is no gRPC call {:?}", asked.label)))?;
    limit(&middleware, &session, target, &asked, "gRPC limiter is updated.").await
}

/// The name under which a gRPC call is limited, or `None` if it is not served. As in tikv/pd, the calls of
/// the service `pdpb.PD` can be given without it.
fn call_name(grpc: &dyn Api, label: &str) -> Option<String> {
    let path = if label.starts_with('/') { label.to_owned() } else { format!("/pdpb.PD/{label}") };
    let mut probe = Request::post(path).header(CONTENT_TYPE, "application/grpc").body(Body::empty()).ok()?;
    grpc.route(&mut probe).ok()?.name().map(str::to_owned)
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
    session: &Session,
    target: LimitTarget,
    asked: &LimitChange,
    done: &'static str,
) -> HttpResult {
    let (qps, concurrency) = (asked.qps, asked.concurrency);
    let edit = move |config: &mut MiddlewareConfig| {
        config.set_limit(&target, |limit: &mut CallLimit| {
            if let Some(qps) = qps {
                // As in tikv/pd, the requests of one second may arrive in one burst.
                let burst = if qps > 0.0 { (qps as u64).max(1) } else { 0 };
                (limit.qps, limit.burst) = (qps, burst);
            }
            limit.concurrency = concurrency.unwrap_or(limit.concurrency);
        });
    };
    change(middleware, session, edit, done).await
}

async fn change(
    middleware: &ServiceMiddleware,
    session: &Session,
    edit: impl Fn(&mut MiddlewareConfig),
    done: &'static str,
) -> HttpResult {
    match middleware.change(&session.writer, edit).await {
        Ok(()) => Ok(json::text(done)),
        Err(error @ MiddlewareError::Contended) => Err(json::failed(error)),
        Err(MiddlewareError::Write(error)) => Err(not_written(&error, &error.to_string())),
    }
}
