//! Responses in the form that tools for tikv/pd expect: JSON with an indent of two spaces and a newline at
//! the end. Errors are JSON strings.

use std::fmt;

use axum::body::Body;
use futures::{StreamExt, stream};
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
/// A longer list is streamed, and so needs a permit for long responses.
const WHOLE_ITEMS_MAX: usize = 1_024;
/// The items in each further part of a streamed list.
const PART_ITEMS: usize = 128;

pub fn ok<T: Serialize>(value: &T) -> Response<Body> {
    with_status(StatusCode::OK, value)
}

/// The same text as [`ok`] gives for a list of these items. A long list is written while the client reads it.
pub fn list<T: Serialize>(mut items: impl Iterator<Item = T> + Send + 'static) -> Response<Body> {
    let first: Vec<T> = items.by_ref().take(WHOLE_ITEMS_MAX + 1).collect();
    if first.len() <= WHOLE_ITEMS_MAX {
        return ok(&first);
    }
    let first = list_part(b'[', &first);
    let later = std::iter::from_fn(move || {
        let part: Vec<T> = items.by_ref().take(PART_ITEMS).collect();
        (!part.is_empty()).then(|| list_part(b',', &part))
    });
    let parts = [first].into_iter().chain(later).chain([Ok(b"\n]\n".to_vec())]);
    // A client that reads fast never makes its connection wait, so other tasks would otherwise get no turn.
    let parts = stream::iter(parts).then(async |part| {
        tokio::task::yield_now().await;
        part
    });
    with_type(StatusCode::OK, JSON, Body::from_stream(parts))
}

/// Some items of a list, after the character that precedes them.
fn list_part<T: Serialize>(before: u8, items: &[T]) -> serde_json::Result<Vec<u8>> {
    let mut text = serde_json::to_vec_pretty(items)?;
    text[0] = before;
    text.truncate(text.len() - "\n]".len());
    Ok(text)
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

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn a_streamed_list_has_the_text_of_a_whole_one() {
        let text = async |response: Response<Body>| response.into_body().collect().await.unwrap().to_bytes();
        for count in [0, 1, WHOLE_ITEMS_MAX, WHOLE_ITEMS_MAX + 1, WHOLE_ITEMS_MAX + 1 + PART_ITEMS, 2_000] {
            let items: Vec<_> = (0..count).map(|n| json!({"id": n, "labels": [n]})).collect();
            assert_eq!(text(ok(&items)).await, text(list(items.into_iter())).await, "{count} items");
        }
    }
}
