//! The OpenAPI document and a page to browse it. Both come from the program itself: no network is needed.

use api::ApiError;
use axum::body::Body;
use axum::extract::RawQuery;
use axum::middleware;
use dashboard::answer;
use http::header::{CONTENT_SECURITY_POLICY, Entry, LOCATION};
use http::{HeaderValue, Response};
use utoipa::OpenApi;
use utoipa::openapi::Info;
use utoipa_swagger_ui::{Config, SwaggerUi};

use super::error_response::Answer;
use super::parameters::Parameters;
use crate::AppRoutes;

/// Path of the page.
const PAGE: &str = "/pd/api/v2/docs";

/// Content security policy of the page. It can load from its own server, and set styles, which it needs. Only scripts
/// of this program run, and the page shows no user data.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; \
                      font-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'";

/// General information in the OpenAPI document.
#[derive(OpenApi)]
#[openapi()]
struct Head;

/// A document without routes.
pub fn head() -> utoipa::openapi::OpenApi {
    let mut head = Head::openapi();
    head.info = Info::new("Placement driver", pd_records::OWN_VERSION);
    head.info.description = Some(
        "The routes of our own. Those of tikv/pd, under /pd/api/v1, answer as tikv/pd does. Moments are milliseconds \
         since 1970; what is not known is null."
            .to_owned(),
    );
    head
}

/// This document.
#[utoipa::path(
    get,
    path = "/pd/api/v2/openapi.json",
    tag = "document",
    responses(
        (status = 200, description = "The OpenAPI document", body = serde_json::Value),
        (status = 400, description = "A parameter that does not exist", body = ApiError),
    )
)]
pub async fn openapi(RawQuery(query): RawQuery) -> Answer {
    Parameters::parse(query.as_deref(), &[])?;
    Ok(answer::json(&super::described().1))
}

/// The page can only read, as all pages here. It loads the document by a relative path, so that it works behind a
/// prefix or a tunnel.
pub fn routes() -> AppRoutes {
    let config = Config::from("../openapi.json").supported_submit_methods(["get"]);
    let routes: AppRoutes = SwaggerUi::new(PAGE).config(config).into();
    routes.layer(middleware::map_response(finish))
}

/// Sets the page's own policy. Makes its redirect relative, because the page may be behind a prefix.
async fn finish(mut response: Response<Body>) -> Response<Body> {
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    if let Entry::Occupied(mut to) = response.headers_mut().entry(LOCATION) {
        to.insert(HeaderValue::from_static("docs/"));
    }
    response
}
