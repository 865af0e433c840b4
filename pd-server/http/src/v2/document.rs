//! The OpenAPI document and a page to browse it. Both are part of the program, so they need no internet
//! access.

use std::sync::Arc;

use api::ApiError;
use axum::body::Body;
use axum::extract::RawQuery;
use axum::response::{IntoResponse, Redirect};
use dashboard::response;
use http::header::{CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use http::{Response, StatusCode, Uri};
use pd_front::Need::Read;
use pd_front::Responder::Local;
use utoipa::openapi::{Info, OpenApi, Paths};
use utoipa_swagger_ui::Config;

use super::annotation;
use super::error_response::V2Result;
use super::parameters::Parameters;
use crate::routing::Route;

/// The content security policy of the page, which needs inline styles. Only this program's scripts run there,
/// and the page shows no user data.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; \
                      font-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'";

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v2/openapi.json", Read, Local, openapi).documented(annotation!(openapi)),
        Route::get("/pd/api/v2/docs/{*path}", Read, Local, async |uri: Uri| {
            ([(CONTENT_SECURITY_POLICY, POLICY)], page(uri.path()))
        }),
    ]
}

pub fn document() -> OpenApi {
    let mut info = Info::new("pd-rs", pd_records::OWN_VERSION);
    info.description = Some(
        "This server's own routes. The routes under /pd/api/v1 respond as they do in tikv/pd. Times are in milliseconds \
         since 1970, and unknown values are null."
            .to_owned(),
    );
    let parts = crate::routes().into_iter().filter_map(|route| route.document);
    parts.fold(OpenApi::new(info, Paths::new()), |all, part| all.merge_from(part()))
}

/// This document.
#[utoipa::path(
    get,
    path = "/pd/api/v2/openapi.json",
    tag = "document",
    responses(
        (status = 200, description = "The OpenAPI document", body = serde_json::Value),
        (status = 400, description = "A parameter is unknown", body = ApiError),
    )
)]
async fn openapi(RawQuery(query): RawQuery) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    Ok(response::json(&document()))
}

/// Serves Swagger UI, which may only read. All its links are relative, so that it works behind a prefix or a
/// tunnel.
fn page(path: &str) -> Response<Body> {
    let Some((_, name)) = path.split_once("/docs/") else { return Redirect::to("docs/").into_response() };
    let config = Config::from("../openapi.json").supported_submit_methods(["get"]);
    match utoipa_swagger_ui::serve(name, Arc::new(config)) {
        Ok(Some(file)) => {
            let encoding = file.gzpipped.then_some([(CONTENT_ENCODING, "gzip")]);
            ([(CONTENT_TYPE, file.content_type)], encoding, file.bytes).into_response()
        }
        Ok(None) => StatusCode::NOT_FOUND.into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
