//! A shadow rejects changes, and marks each response with the source and age of its data.

use api::{SHADOW_HEADER, ShadowState};
use axum::body::Body;
use http::{HeaderValue, Request, Response, StatusCode};
use input::number_text::duration;
use pd_front::{Need, Policy};
use pd_kv::wall_clock::now_ms;
use pd_member::migration::shadow::Shadow;

use super::rejection::rejection;

/// Dry runs pass, because they need only the role of a reader.
pub fn reject_change<B>(shadow: &Shadow, request: &Request<B>, policy: Policy) -> Option<Response<Body>> {
    (!request.method().is_safe() && policy.need != Need::Read).then(|| {
        let text = format!("a shadow changes nothing; send this to the real PD at {}", shadow.state().of);
        rejection(request.uri().path(), StatusCode::FORBIDDEN, &text)
    })
}

pub fn mark(shadow: &Shadow, response: &mut Response<Body>) {
    let ShadowState { of, read_ms, error } = shadow.state();
    // Whole seconds are exact enough.
    let age = duration(now_ms().saturating_sub(read_ms).next_multiple_of(1_000));
    let trouble = if error.is_some() { ", and it cannot be read now" } else { "" };
    if let Ok(text) = HeaderValue::try_from(format!("a shadow of {of}; the data is up to {age} old{trouble}"))
    {
        response.headers_mut().insert(SHADOW_HEADER, text);
    }
}
