//! Protects against pages of other websites, which can send requests to this server through a user's browser.
//! No page may change anything here. Browsers mark each request that a page sends, and tools do not. Our own
//! page only reads, so it needs no exception. An exception would not be safe either, because a website can
//! point its own host name at this server.
//!
//! A browser shows a response to a page of another origin only if the server allows that. The pages of all
//! members may read the page's API, so that a page continues with another member when its own one is gone.

use axum::body::Body;
use http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, VARY};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Uri, header};
use pd_member::Members;

use super::rejection::rejection;

/// Browsers add this header.
const FETCHED_BY: &str = "sec-fetch-site";

/// Returns the rejection for a request with which a page would change something.
pub fn reject_writes<B>(request: &Request<B>) -> Option<Response<Body>> {
    let text = "web pages may only read here; use pd-ctl, or another tool that sends no Origin header";
    let is_rejected = !request.method().is_safe() && is_of_a_page(request.headers());
    is_rejected.then(|| rejection(request.uri().path(), StatusCode::FORBIDDEN, text))
}

fn is_of_a_page(headers: &HeaderMap) -> bool {
    headers.contains_key(header::ORIGIN) || headers.contains_key(FETCHED_BY)
}

/// Lets a page read the response if its `origin` is a member of this group.
pub fn allow_members(members: &Members, origin: HeaderValue, headers: &mut HeaderMap) {
    headers.append(VARY, HeaderValue::from_static("origin"));
    if is_among(&origin, members.list().iter().flat_map(|member| &member.client_urls)) {
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("x-request-id"));
    }
}

/// True if one of these URLs has this origin.
fn is_among<'a>(origin: &HeaderValue, mut urls: impl Iterator<Item = &'a String>) -> bool {
    let Some(origin) = origin.to_str().ok().and_then(origin_of) else { return false };
    urls.any(|url| origin_of(url).as_ref() == Some(&origin))
}

/// Scheme, host and port, which make an origin. `localhost` and `127.0.0.1` count as the same host.
fn origin_of(url: &str) -> Option<(String, String, u16)> {
    let uri: Uri = url.parse().ok()?;
    let scheme = uri.scheme_str()?.to_ascii_lowercase();
    let port = uri.port_u16().unwrap_or(if scheme == "https" { 443 } else { 80 });
    let host = uri.host()?.to_ascii_lowercase();
    let host = if host == "localhost" { "127.0.0.1".to_owned() } else { host };
    Some((scheme, host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_origins_of_members_are_among_them() {
        let urls = ["http://127.0.0.1:2379", "http://PD-2.example/", "https://pd-3:443"].map(str::to_owned);
        for (origin, is_member) in [
            ("http://127.0.0.1:2379", true),
            ("http://localhost:2379", true),
            ("http://pd-2.example", true),
            ("http://pd-2.example:80", true),
            ("https://pd-3", true),
            ("http://pd-3", false),
            ("https://127.0.0.1:2379", false),
            ("http://127.0.0.1", false),
            ("http://pd-2.example.org", false),
            ("null", false),
            ("", false),
        ] {
            assert_eq!(is_among(&HeaderValue::from_static(origin), urls.iter()), is_member, "{origin}");
        }
    }
}
