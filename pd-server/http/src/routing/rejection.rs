//! Responses to requests that reach no handler. They are plain text, as from tikv/pd's redirector, except
//! under `/pd/api/v2`, where they have the JSON form of that API.

use api::ApiError;
use axum::body::Body;
use dashboard::response;
use http::{HeaderValue, Request, Response, StatusCode, header};
use pd_front::Rejection;
use pd_records::access::AccessError;

use crate::codec::json;

/// When a client should try again if there is no leader or too much load, in ms.
const RETRY_MS: u64 = 1_000;

pub fn is_v2(path: &str) -> bool {
    path.starts_with("/pd/api/v2/")
}

/// The response for a request that the client port has rejected. If there are users, a browser is asked for a
/// password.
pub fn not_admitted<B>(request: &Request<B>, reason: &Rejection) -> Response<Body> {
    let (path, headers) = (request.uri().path(), request.headers());
    let (error, has_users) = match reason {
        Rejection::Access { error, has_users } => (error, *has_users),
        Rejection::Limit(text) => return rejection(path, StatusCode::TOO_MANY_REQUESTS, text),
    };
    let is_browser =
        headers.get(header::ACCEPT).is_some_and(|types| types.as_bytes().starts_with(b"text/html"));
    let may_log_in = has_users && is_browser && !headers.contains_key(header::AUTHORIZATION);
    if matches!(error, AccessError::Denied { .. }) && !may_log_in {
        return rejection(path, StatusCode::FORBIDDEN, &error.to_string());
    }
    let mut response = rejection(path, StatusCode::UNAUTHORIZED, &error.to_string());
    let scheme = HeaderValue::from_static("Basic realm=\"pd\", charset=\"UTF-8\"");
    response.headers_mut().insert(header::WWW_AUTHENTICATE, scheme);
    response
}

pub fn unknown_path(path: &str) -> Response<Body> {
    // TiDB asks for the microservices of tikv/pd, and gets the response of a tikv/pd that runs without them.
    if path.starts_with("/pd/api/v2/ms/") {
        return json::v2_style(StatusCode::NOT_FOUND, &"not support microservice");
    }
    if !is_v2(path) {
        return not_found();
    }
    let text = format!("there is no route {path}; /pd/api/v2/docs lists all routes");
    let mut response = response::error(StatusCode::NOT_FOUND, &ApiError::new("NOT_FOUND", text));
    response::secure(response.headers_mut());
    response
}

/// The response of tikv/pd's router for an unknown path.
pub fn not_found() -> Response<Body> {
    rejection("", StatusCode::NOT_FOUND, "404 page not found")
}

pub fn rejection(path: &str, status: StatusCode, text: &str) -> Response<Body> {
    if !is_v2(path) {
        let kind = HeaderValue::from_static("text/plain; charset=utf-8");
        return json::with_type(status, kind, Body::from(format!("{text}\n")));
    }
    let error = match status {
        StatusCode::FORBIDDEN => ApiError::new("FORBIDDEN", text),
        StatusCode::UNAUTHORIZED => ApiError::new("UNAUTHORIZED", text),
        StatusCode::PAYLOAD_TOO_LARGE => ApiError::new("TOO_LARGE", text),
        StatusCode::TOO_MANY_REQUESTS => {
            ApiError { retry_after_ms: Some(RETRY_MS), ..ApiError::new("BUSY", text) }
        }
        status if status.is_client_error() => ApiError::new("BAD_BODY", text),
        _ => ApiError { retry_after_ms: Some(RETRY_MS), ..ApiError::new("NO_LEADER", text) },
    };
    response::error(status, &error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_browser_without_a_role_is_asked_for_a_password_if_there_are_users() {
        let denied = AccessError::Denied {
            needed: "a".into(),
            caller: "b".into(),
            found: "c".into(),
            certificate: None,
        };
        let respond = |headers: &[(&str, &str)], has_users| {
            let request = headers
                .iter()
                .fold(Request::get("/dashboard/"), |it, (name, value)| it.header(*name, *value));
            let response = not_admitted(
                &request.body(()).unwrap(),
                &Rejection::Access { error: denied.clone(), has_users },
            );
            (response.status().as_u16(), response.headers().contains_key(header::WWW_AUTHENTICATE))
        };
        let page = ("accept", "text/html,*/*");
        assert_eq!(respond(&[page], true), (401, true));
        assert_eq!(respond(&[page], false), (403, false));
        assert_eq!(respond(&[("accept", "*/*")], true), (403, false));
        assert_eq!(respond(&[page, ("authorization", "Basic YTpi")], true), (403, false));
    }
}
