//! The author of a change, for the log.

use std::net::SocketAddr;

use axum::extract::FromRequestParts;
use http::request::Parts;
use http::{HeaderMap, HeaderName};
use pd_kv::audit_record::AuditRecord;

use crate::config::caller;

/// Header with the name of the caller.
pub const CALLER: HeaderName = HeaderName::from_static("x-caller-id");
/// Header with the clients for which a proxy or another member forwards a request.
pub const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// Most bytes of the list of addresses.
const ADDRESS_BYTES_MAX: usize = 128;

#[derive(Clone, Debug, Default)]
pub struct Author {
    /// Address and port of the client. Behind proxies, the list of all addresses, with the client first.
    pub address: String,
    /// The name from `X-Caller-ID`. It can be empty.
    pub caller: String,
    /// Collects the author's changes for the audit log.
    pub audit: AuditRecord,
}

impl Author {
    /// Uses the headers of a request and the address of its connection.
    pub fn new(headers: &HeaderMap, remote: SocketAddr, audit: AuditRecord) -> Self {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let remote = remote.to_string();
        let all = match text(FORWARDED_FOR) {
            "" => remote.clone(),
            clients => format!("{clients}, {remote}"),
        };
        let address = if all.len() > ADDRESS_BYTES_MAX { remote } else { all };
        Self { address, caller: caller(text(CALLER)), audit }
    }

    /// For changes that the leader makes itself.
    pub fn leader() -> Self {
        Self { caller: "pd-server".to_owned(), ..Self::default() }
    }
}

/// The HTTP API puts the author into the extensions of each request that can change something.
impl<S: Sync> FromRequestParts<S> for Author {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        Ok(parts.extensions.get().cloned().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::{AuditRecord, Author, HeaderMap};

    #[test]
    fn an_author_is_known_by_address_and_name() {
        let remote = "10.0.0.2:4000".parse().unwrap();
        let author = |forwarded: &str, caller: &str| {
            let headers = [("x-forwarded-for", forwarded), ("x-caller-id", caller)];
            let headers = headers.into_iter().filter(|(_, value)| !value.is_empty());
            let headers: HeaderMap =
                headers.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
            let Author { address, caller, .. } = Author::new(&headers, remote, AuditRecord::default());
            (address, caller)
        };
        assert_eq!(author("", ""), ("10.0.0.2:4000".to_owned(), String::new()));
        assert_eq!(
            author("10.0.0.1:3000", "ops"),
            ("10.0.0.1:3000, 10.0.0.2:4000".to_owned(), "ops".to_owned())
        );
        let (address, caller) = author(&"a".repeat(200), &"b".repeat(200));
        assert_eq!((address.as_str(), caller.len()), ("10.0.0.2:4000", 128), "both are bounded");
    }
}
