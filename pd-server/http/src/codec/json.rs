//! Responses in the form that tools for tikv/pd expect: JSON with an indent of two spaces and a newline at
//! the end. Errors are JSON strings.

use std::fmt;

use axum::body::Body;
use http::{HeaderValue, Response, StatusCode, header};
use serde::Serialize;
use serde_json::ser::{PrettyFormatter, Serializer};

use super::json_body::Malformed;

const JSON: HeaderValue = HeaderValue::from_static("application/json; charset=UTF-8");
const V2_STYLE_JSON: HeaderValue = HeaderValue::from_static("application/json; charset=utf-8");
/// The content type of plain text.
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=UTF-8");
/// The content type of Region lists, as in tikv/pd.
const STREAM: HeaderValue = HeaderValue::from_static("application/octet-stream");

/// Most responses fit into this many bytes.
const USUAL_RESPONSE_BYTES: usize = 1 << 10;

pub fn ok<T: Serialize>(value: &T) -> Response<Body> {
    with_status(StatusCode::OK, value)
}

/// An error: its text as a JSON string.
pub fn error(status: StatusCode, text: &str) -> Response<Body> {
    with_status(status, &text)
}

pub fn bad_request(text: impl AsRef<str>) -> Response<Body> {
    error(StatusCode::BAD_REQUEST, text.as_ref())
}

/// An error of this server, not of the caller.
pub fn failed(why: impl fmt::Display) -> Response<Body> {
    error(StatusCode::INTERNAL_SERVER_ERROR, &why.to_string())
}

/// An error of the caller as an object with a code. Some routes of tikv/pd use this form.
pub fn bad_input(text: impl AsRef<str>) -> Response<Body> {
    let data = InputData { offset: None };
    with_status(StatusCode::BAD_REQUEST, &InputError { code: "input", msg: text.as_ref(), data })
}

/// The same form for a body that is not JSON.
pub fn bad_body(malformed: Malformed) -> Response<Body> {
    let data = InputData { offset: malformed.offset };
    with_status(StatusCode::BAD_REQUEST, &InputError { code: "input", msg: &malformed.text, data })
}

/// Plain text with status 200.
pub fn text(words: impl Into<Body>) -> Response<Body> {
    with_type(StatusCode::OK, TEXT, words.into())
}

pub fn empty() -> Response<Body> {
    Response::new(Body::empty())
}

/// Compact JSON, complete or streamed.
pub fn stream(body: Body) -> Response<Body> {
    with_type(StatusCode::OK, STREAM, body)
}

pub fn with_status<T: Serialize>(status: StatusCode, value: &T) -> Response<Body> {
    let mut text = Vec::with_capacity(USUAL_RESPONSE_BYTES);
    match serde_json::to_writer_pretty(&mut text, value) {
        Ok(()) => {
            text.push(b'\n');
            with_type(status, JSON, Body::from(text))
        }
        Err(error) => not_encoded(&error),
    }
}

/// The form of tikv/pd's newer routes: an indent of four spaces, and no newline at the end.
pub fn v2_style<T: Serialize>(status: StatusCode, value: &T) -> Response<Body> {
    let mut text = Vec::new();
    let mut writer = Serializer::with_formatter(&mut text, PrettyFormatter::with_indent(b"    "));
    match value.serialize(&mut writer) {
        Ok(()) => with_type(status, V2_STYLE_JSON, Body::from(text)),
        Err(error) => not_encoded(&error),
    }
}

fn not_encoded(error: &serde_json::Error) -> Response<Body> {
    let text = format!("\"cannot encode the response: {error}\"\n");
    with_type(StatusCode::INTERNAL_SERVER_ERROR, JSON, Body::from(text))
}

pub fn with_type(status: StatusCode, kind: HeaderValue, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

#[derive(Serialize)]
struct InputError<'a> {
    code: &'static str,
    msg: &'a str,
    data: InputData,
}

#[derive(Serialize)]
struct InputData {
    #[serde(rename = "Offset", skip_serializing_if = "Option::is_none")]
    offset: Option<usize>,
}
