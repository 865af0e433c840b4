//! Extracts parts of a path for handlers. Invalid UTF-8 becomes replacement characters, so that a route
//! rejects it with its own text, like any other unknown ID or name.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::FromRequestParts;
use http::request::Parts;
use http::{Response, StatusCode};

use super::{json, query};
use crate::routing::RouteEndpoint;

/// The parts of a path that the route names in braces.
#[derive(Debug)]
pub struct Path<T>(pub T);

/// One or several parts, in the order of the path.
pub trait PathParts: Sized {
    fn take(parts: &mut dyn Iterator<Item = String>) -> Option<Self>;
}

impl PathParts for String {
    fn take(parts: &mut dyn Iterator<Item = String>) -> Option<Self> {
        parts.next()
    }
}

impl PathParts for (String, String) {
    fn take(parts: &mut dyn Iterator<Item = String>) -> Option<Self> {
        Some((parts.next()?, parts.next()?))
    }
}

impl<T: PathParts, S: Sync> FromRequestParts<S> for Path<T> {
    type Rejection = Response<Body>;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        let route = parts.extensions.get::<Arc<RouteEndpoint>>().map_or("", |endpoint| endpoint.path());
        T::take(&mut parameters(route, parts.uri.path()).into_iter()).map(Self).ok_or_else(|| {
            let text = format!("the route {route} has fewer parameters than its handler expects");
            json::error(StatusCode::INTERNAL_SERVER_ERROR, &text)
        })
    }
}

/// Returns the segments of `path` for which `route` has a name in braces.
pub fn parameters(route: &str, path: &str) -> Vec<String> {
    let pairs = route.split('/').zip(path.split('/'));
    pairs.filter(|(name, _)| name.starts_with('{')).map(|(_, part)| text(part)).collect()
}

/// In a path, unlike in a query, a plus sign has no special meaning.
fn text(part: &str) -> String {
    let decoded = query::decode(&part.replace('+', "%2B"));
    decoded.map_or_else(|_| part.to_owned(), |bytes| String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::parameters;

    #[test]
    fn parameters_are_found_whatever_stands_there() {
        for (route, path, found) in [
            ("/store/{id}", "/store/7", vec!["7"]),
            ("/store/{id}/label", "/store/%ff%41+/label", vec!["\u{fffd}A+"]),
            ("/rule/{group}/{id}", "/rule/a%2Fb/", vec!["a/b", ""]),
            ("/rule/{group}/{id}", "/rule/%zz/%", vec!["%zz", "%"]),
            ("/stores", "/stores", vec![]),
        ] {
            assert_eq!(parameters(route, path), found, "{route} {path}");
        }
    }
}
