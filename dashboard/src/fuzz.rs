//! Fuzz targets for the parsers of page requests.

use http::{HeaderMap, HeaderValue};

use crate::lists;
use crate::query::Query;
use crate::stream::StreamRequest;

/// Query parameters, list cursors, and the position from which a stream continues.
fn page_request(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Ok(query) = Query::read(Some(&text), &["limit", "cursor"]) {
        let _ = (query.number::<u64>("limit"), query.text("cursor"));
    }
    if let Some(place) = lists::decode(&text) {
        assert_eq!(lists::decode(&lists::encode(place)), Some(place), "{text:?}");
    }
    let mut headers = HeaderMap::new();
    if let Ok(value) = HeaderValue::from_bytes(data) {
        headers.insert("last-event-id", value);
    }
    let _ = (StreamRequest::read(Some(&text), &headers), StreamRequest::read(None, &headers));
}

/// The path prefix of the page.
fn page_prefix(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if crate::check_prefix(&text).is_ok() {
        assert!(text.starts_with('/') && !text.contains([' ', '"', '<', '\\']), "{text:?}");
    }
}

type Parser = (&'static str, fn(&[u8]), &'static [&'static str]);

/// Each parser with its name and some valid inputs.
pub const PARSERS: &[Parser] = &[
    (
        "page_request",
        page_request,
        &["limit=10&cursor=1f.0.a2", "topics=stores,health&last_event_id=a-1", "1f.0.a2"],
    ),
    ("page_prefix", page_prefix, &["/dashboard", "/a/b-c"]),
];
