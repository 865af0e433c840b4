//! Errors of v2 routes, with a status and the name of what is wrong.

use api::{ApiError, Code};
use axum::body::Body;
use axum::response::IntoResponse;
use dashboard::response;
use http::{Response, StatusCode};

use crate::routing::nothing_done;

/// When a client should try again after status 503, in ms.
const RETRY_MS: u64 = 1_000;

/// The response of a v2 route.
pub type V2Result = Result<Response<Body>, ErrorResponse>;

#[derive(Debug)]
pub enum ErrorResponse {
    /// This member has lost leadership, and the request has had no effect.
    NotLeader,
    Other(StatusCode, Box<ApiError>),
}

impl ErrorResponse {
    /// Status 400: a parameter is wrong. Names it.
    pub fn parameter(field: &str, text: String) -> Self {
        let error = ApiError { field: Some(field.to_owned()), ..ApiError::new("BAD_PARAMETER", text) };
        Self::of(StatusCode::BAD_REQUEST, error)
    }

    /// Status 404: the ID is unknown. Names the command that lists the existing ones.
    pub fn not_found(what: &str, id: u64, next: &str) -> Self {
        let error = ApiError::new("NOT_FOUND", format!("{what} {id} is not known"));
        let error = ApiError { field: Some("id".to_owned()), next: Some(next.to_owned()), ..error };
        Self::of(StatusCode::NOT_FOUND, error)
    }

    /// Status 404: the subject of a mute is unknown.
    pub fn unknown_subject(what: &str, next: &str) -> Self {
        let error = ApiError::new("NOT_FOUND", format!("{what} is not known"));
        let error = ApiError { field: Some("subject".to_owned()), next: Some(next.to_owned()), ..error };
        Self::of(StatusCode::NOT_FOUND, error)
    }

    /// Status 404 for the parameter `field`.
    pub fn missing(field: &str, text: String) -> Self {
        Self::of(StatusCode::NOT_FOUND, ApiError::new("NOT_FOUND", text).of_field(field))
    }

    pub fn not_surveyed() -> Self {
        Self::busy("the new leader has not checked the Regions yet; try again".to_owned())
    }

    pub fn not_muted(code: Code) -> Self {
        let error = ApiError::new("NOT_FOUND", format!("{code} is not muted in this way"));
        let next = Some("pd-ctl status".to_owned());
        Self::of(StatusCode::NOT_FOUND, ApiError { field: Some("code".to_owned()), next, ..error })
    }

    pub fn no_shadow() -> Self {
        let text = "this server is not a shadow; start one with `pd-server --shadow URL`, and ask that";
        Self::of(StatusCode::NOT_FOUND, ApiError::new("NOT_FOUND", text.to_owned()))
    }

    /// Status 409: the state of the group does not allow the request.
    pub fn not_possible(text: String) -> Self {
        Self::of(StatusCode::CONFLICT, ApiError::new("NOT_POSSIBLE", text))
    }

    pub fn full(text: String) -> Self {
        Self::of(StatusCode::CONFLICT, ApiError::new("FULL", text))
    }

    pub fn internal(text: String) -> Self {
        Self::of(StatusCode::INTERNAL_SERVER_ERROR, ApiError::new("INTERNAL", text))
    }

    pub fn pass_failed() -> Self {
        Self::internal("reading the regions or rules has failed; the leader's log has the details".to_owned())
    }

    pub fn busy(text: String) -> Self {
        Self::unavailable("BUSY", text)
    }

    pub fn not_bootstrapped() -> Self {
        let text = "no store has ever started here: start one with this member's client URL";
        Self::unavailable("NOT_BOOTSTRAPPED", text.to_owned())
    }

    fn unavailable(code: &str, text: String) -> Self {
        let error = ApiError { retry_after_ms: Some(RETRY_MS), ..ApiError::new(code, text) };
        Self::of(StatusCode::SERVICE_UNAVAILABLE, error)
    }

    fn of(status: StatusCode, error: ApiError) -> Self {
        Self::Other(status, Box::new(error))
    }
}

impl IntoResponse for ErrorResponse {
    fn into_response(self) -> Response<Body> {
        match self {
            Self::NotLeader => nothing_done(),
            Self::Other(status, error) => response::error(status, &error),
        }
    }
}
