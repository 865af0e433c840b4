//! Our own API, under `/pd/api/v2`. Each route is in the OpenAPI document, which is generated from the code.

mod admission;
mod audit;
mod config;
mod document;
mod error_response;
mod forecast;
mod health;
mod loss;
mod map;
mod mute;
pub(super) mod parameters;
mod planner;
#[cfg(test)]
mod tests;
mod why;

use api::ApiError;
use axum::body::Body;
use dashboard::answer;
use http::{Response, StatusCode, Uri};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::AppRoutes;
use crate::member::readiness;

pub fn routes() -> AppRoutes {
    described().0.merge(document::routes()).method_not_allowed_fallback(not_allowed)
}

/// The answer to a method that a route does not have.
async fn not_allowed(uri: Uri) -> Response<Body> {
    if uri.path() != mute::PATH {
        return answer::only_get().await;
    }
    let text = format!("{} takes GET, POST and DELETE", mute::PATH);
    answer::error(StatusCode::METHOD_NOT_ALLOWED, &ApiError::new("METHOD_NOT_ALLOWED", text))
}

/// The routes with their document. The document also has the routes of the dashboard and the probes, which are served
/// elsewhere.
fn described() -> (AppRoutes, utoipa::openapi::OpenApi) {
    let (router, mut paths) = OpenApiRouter::with_openapi(document::head())
        .routes(routes!(forecast::forecast))
        .routes(routes!(health::health))
        .routes(routes!(loss::store))
        .routes(routes!(mute::list, mute::mute, mute::unmute))
        .routes(routes!(map::map))
        .routes(routes!(planner::planner))
        .routes(routes!(why::region))
        .routes(routes!(why::store))
        .routes(routes!(document::openapi))
        .routes(routes!(config::config))
        .routes(routes!(audit::audit))
        .split_for_parts();
    paths.merge(dashboard::openapi());
    paths.merge(readiness::openapi());
    (router, paths)
}
