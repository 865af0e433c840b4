//! Answers to requests that reach no handler. They are plain text, as from tikv/pd's redirector. Under `/pd/api/v2`
//! they have the form of that API.

use std::error::Error;

use api::ApiError;
use axum::body::Body;
use dashboard::answer;
use http::{HeaderValue, Request, Response, StatusCode, Uri, header};
use pd_records::access::AccessError;

use crate::codec::json;

/// When a client should try again if there is no leader or too much to do, in ms.
const RETRY_MS: u64 = 1_000;

/// True for paths of the v2 API.
pub fn is_v2(uri: &Uri) -> bool {
    uri.path().starts_with("/pd/api/v2/")
}

/// Refuses a caller without the role that it needs. With `has_users`, a person in a browser is asked for a password.
pub fn refuse<B>(request: &Request<B>, error: &AccessError, has_users: bool) -> Response<Body> {
    let (uri, headers, text) = (request.uri(), request.headers(), error.to_string());
    let is_browser =
        headers.get(header::ACCEPT).is_some_and(|types| types.as_bytes().starts_with(b"text/html"));
    let may_log_in = has_users && is_browser && !headers.contains_key(header::AUTHORIZATION);
    if matches!(error, AccessError::Denied { .. }) && !may_log_in {
        return refusal(uri, StatusCode::FORBIDDEN, &text);
    }
    let mut response = refusal(uri, StatusCode::UNAUTHORIZED, &text);
    // Browsers then ask for a password.
    let scheme = HeaderValue::from_static("Basic realm=\"pd\", charset=\"UTF-8\"");
    response.headers_mut().insert(header::WWW_AUTHENTICATE, scheme);
    response
}

/// Refuses a request of a client that sends too many.
pub fn too_many_requests(uri: &Uri, refused: &impl Error) -> Response<Body> {
    refusal(uri, StatusCode::TOO_MANY_REQUESTS, &refused.to_string())
}

/// The answer to a request that reaches no handler.
pub fn refusal(uri: &Uri, status: StatusCode, text: &str) -> Response<Body> {
    if !is_v2(uri) {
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
    answer::error(status, &error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_browser_without_a_role_is_asked_for_a_password_if_there_are_users() {
        let denied = AccessError::Denied { needed: "a".into(), caller: "b".into(), found: "c".into() };
        let answer = |headers: &[(&str, &str)], has_users| {
            let request = headers
                .iter()
                .fold(Request::get("/dashboard/"), |it, (name, value)| it.header(*name, *value));
            let answer = refuse(&request.body(()).unwrap(), &denied, has_users);
            (answer.status().as_u16(), answer.headers().contains_key(header::WWW_AUTHENTICATE))
        };
        let page = ("accept", "text/html,*/*");
        assert_eq!(answer(&[page], true), (401, true));
        assert_eq!(answer(&[page], false), (403, false));
        assert_eq!(answer(&[("accept", "*/*")], true), (403, false));
        assert_eq!(answer(&[page, ("authorization", "Basic YTpi")], true), (403, false));
    }
}
