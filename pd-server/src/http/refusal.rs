//! Answers to requests that reach no handler. They are plain text, as from tikv/pd's redirector. Under `/pd/api/v2`
//! they have the form of that API.

use std::error::Error;

use api::ApiError;
use axum::body::Body;
use dashboard::answer;
use http::{HeaderValue, Response, StatusCode, Uri, header};

use super::json;
use crate::access::AccessError;

/// When a client should try again if there is no leader or too much to do, in ms.
const RETRY_MS: u64 = 1_000;

/// True for paths of the v2 API.
pub fn is_v2(uri: &Uri) -> bool {
    uri.path().starts_with("/pd/api/v2/")
}

/// Refuses a caller without the role that it needs.
pub fn refuse(uri: &Uri, error: &AccessError) -> Response<Body> {
    let text = error.to_string();
    match error {
        AccessError::Denied { .. } => refusal(uri, StatusCode::FORBIDDEN, &text),
        AccessError::InvalidToken | AccessError::WrongPassword => {
            let mut response = refusal(uri, StatusCode::UNAUTHORIZED, &text);
            // Browsers then ask for a password.
            let scheme = HeaderValue::from_static("Basic realm=\"pd\", charset=\"UTF-8\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, scheme);
            response
        }
    }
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
