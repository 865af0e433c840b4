//! The sender of a request, and its permissions.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use pd_kv::keys::{Keys, own_in};
use pd_kv::state::KeyRange;

use super::admission::Admission;
use super::{AccessError, CallerRole, Need};

/// Header with the token of a user, as etcd's clients send it.
const TOKEN: HeaderName = HeaderName::from_static("token");
/// Header with the common name of a client's certificate, in hexadecimal. Only members may send it, with the
/// requests that they forward. It is empty if the client has no certificate.
const FORWARDED_CERTIFICATE: HeaderName = HeaderName::from_static("pd-client-certificate");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAccess {
    Read,
    Write,
}

/// The roles and key permissions of a caller.
#[derive(Clone, Debug, Default)]
pub struct Grants {
    pub roles: Vec<CallerRole>,
    /// The keys that the caller may read and write besides those of its roles.
    pub readable: Vec<KeyRange>,
    pub writable: Vec<KeyRange>,
}

/// How a caller identifies itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    Nobody,
    /// The common name of a certificate.
    Certificate(String),
    /// The name of a token.
    Token(String),
    User(String),
}

/// The sender of a request.
pub struct Caller {
    pub identity: Identity,
    pub grants: Grants,
    pub cluster_id: u64,
    pub(super) admission: Admission,
}

/// The token or password with which a request identifies its sender, in addition to the certificate.
#[derive(PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub enum Credentials {
    Token(String),
    Password { user: String, password: String },
}

impl Caller {
    /// Checks that the caller may send a request.
    pub fn check(&self, need: Need) -> Result<(), AccessError> {
        let Grants { roles, readable, writable } = &self.grants;
        let role =
            |needed| if self.has(needed) { Ok(()) } else { Err(self.denied(format!("the role {needed}"))) };
        match need {
            Need::Nothing | Need::OpenKeys => Ok(()),
            Need::Read => role(CallerRole::Read),
            Need::Operate => role(CallerRole::Operate),
            Need::Admin => role(CallerRole::Admin),
            Need::Store => role(CallerRole::Store),
            Need::Member => role(CallerRole::Member),
            Need::Keys if roles.is_empty() && readable.is_empty() && writable.is_empty() => {
                Err(self.denied("a role or a permission for keys".to_owned()))
            }
            Need::Keys => Ok(()),
            Need::Writes if self.has(CallerRole::Operate) || !writable.is_empty() => Ok(()),
            Need::Writes => Err(self.denied("the role operate or a permission to write keys".to_owned())),
        }
    }

    /// Checks that the caller may read or write a range of keys.
    pub fn check_keys(&self, range: &KeyRange, access: KeyAccess) -> Result<(), AccessError> {
        if self.has(CallerRole::Admin) {
            return Ok(());
        }
        let needed = role_for_keys(&Keys::new(self.cluster_id), range, access);
        let permitted = match access {
            KeyAccess::Read => &self.grants.readable,
            KeyAccess::Write => &self.grants.writable,
        };
        if self.has(needed) || needed != CallerRole::Admin && covers(permitted, range) {
            return Ok(());
        }
        Err(self.denied(format!("the role {needed} or a permission for these keys")))
    }

    /// Whether the caller may only read. Such callers have lower limits, so that they leave room for all
    /// others.
    pub fn is_reader(&self) -> bool {
        !self.has(CallerRole::Operate) && self.grants.writable.is_empty()
    }

    /// Whether the permissions of the caller have changed since it was admitted. This never waits, so it can
    /// miss a change of users that this member has applied a moment ago.
    pub fn is_outdated(&self) -> bool {
        !self.admission.holds()
    }

    /// Waits until [`Self::is_outdated`] knows each change of users that this member has applied.
    pub async fn catch_up(&self) {
        self.admission.catch_up().await;
    }

    fn has(&self, needed: CallerRole) -> bool {
        self.grants.roles.iter().any(|role| role.includes(needed))
    }

    fn denied(&self, needed: String) -> AccessError {
        let roles: Vec<&str> = self.grants.roles.iter().map(|role| role.name()).collect();
        let found = match roles[..] {
            [] => "no role".to_owned(),
            _ => format!("the role {}", roles.join(", ")),
        };
        let certificate =
            if let Identity::Certificate(name) = &self.identity { Some(name.clone()) } else { None };
        AccessError::Denied { needed, caller: self.identity.to_string(), found, certificate }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Quotes and escapes, because names come from clients.
        match self {
            Self::Nobody => f.write_str("a caller without a certificate"),
            Self::Certificate(name) => write!(f, "certificate {name:?}"),
            Self::Token(name) => write!(f, "token {name:?}"),
            Self::User(name) => write!(f, "user {name:?}"),
        }
    }
}

impl Credentials {
    /// Reads the headers of a request. A header that cannot be read counts as a wrong token.
    pub fn of(headers: &HeaderMap) -> Result<Option<Self>, AccessError> {
        let text = |name: HeaderName| match headers.get(name).map(HeaderValue::to_str) {
            None => Ok(None),
            Some(Ok(text)) => Ok(Some(text)),
            Some(Err(_)) => Err(AccessError::InvalidToken),
        };
        if let Some(token) = text(TOKEN)? {
            return Ok(Some(Self::Token(token.to_owned())));
        }
        let Some(given) = text(header::AUTHORIZATION)? else { return Ok(None) };
        let (scheme, rest) = given.split_once(' ').unwrap_or(("", given));
        if !scheme.eq_ignore_ascii_case("basic") {
            return Ok(Some(Self::Token(rest.trim().to_owned())));
        }
        let decoded = STANDARD.decode(rest.trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let Some((user, password)) = decoded.as_deref().and_then(|text| text.split_once(':')) else {
            return Err(AccessError::WrongPassword);
        };
        Ok(Some(Self::Password { user: user.to_owned(), password: password.to_owned() }))
    }
}

/// Writes the client's certificate name into the headers of a forwarded request. This replaces any such
/// header that the client has sent itself.
pub fn forward_certificate(certificate: Option<&str>, headers: &mut HeaderMap) {
    let name = HeaderValue::from_str(&hex::encode(certificate.unwrap_or_default()));
    // Hexadecimal digits are always valid.
    headers.insert(FORWARDED_CERTIFICATE, name.unwrap_or(HeaderValue::from_static("")));
}

/// The certificate of the client whose request a member forwards. `None` if the request is the member's own.
/// The inner value is `None` if the client has no certificate.
pub fn forwarded_certificate(headers: &HeaderMap) -> Option<Option<String>> {
    let name = headers.get(FORWARDED_CERTIFICATE)?;
    let name = hex::decode(name.as_bytes()).ok().and_then(|name| String::from_utf8(name).ok());
    Some(name.filter(|name| !name.is_empty()))
}

/// The name of a request's sender, for the audit log. While access is open, names of forwarded certificates
/// cannot be checked.
pub fn sender(caller: Option<&Caller>, certificate: Option<&str>, headers: &HeaderMap) -> String {
    let unchecked = || match forwarded_certificate(headers).unwrap_or_else(|| certificate.map(str::to_owned))
    {
        Some(name) => Identity::Certificate(name),
        None => Identity::Nobody,
    };
    let checked = caller.filter(|caller| !matches!(caller.admission, Admission::OpenAccess(_)));
    checked.map_or_else(unchecked, |caller| caller.identity.clone()).to_string()
}

/// The role that a range of keys needs. A user's own permissions count for all keys that do not need `admin`.
fn role_for_keys(keys: &Keys, range: &KeyRange, access: KeyAccess) -> CallerRole {
    match access {
        // This key holds the password hashes.
        _ if range.contains(&keys.users()) => CallerRole::Admin,
        KeyAccess::Read => CallerRole::Read,
        KeyAccess::Write if own_in(&range.start, range.end.as_deref()).is_some() => CallerRole::Admin,
        KeyAccess::Write => CallerRole::Operate,
    }
}

/// Whether permissions together cover a range, as in etcd.
fn covers(permitted: &[KeyRange], range: &KeyRange) -> bool {
    let mut from = range.start.clone();
    loop {
        let here = permitted.iter().filter(|permitted| permitted.contains(&from));
        // A range without an end reaches furthest.
        let Some(farthest) = here.max_by_key(|permitted| (permitted.end.is_none(), permitted.end.clone()))
        else {
            return false;
        };
        match (&farthest.end, &range.end) {
            (None, _) => return true,
            (Some(reached), Some(end)) if reached >= end => return true,
            (Some(reached), _) => from = reached.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(roles: &[CallerRole], readable: Vec<KeyRange>) -> Caller {
        let grants = Grants { roles: roles.to_vec(), readable, writable: Vec::new() };
        let identity = Identity::Certificate("tidb".into());
        Caller { identity, grants, cluster_id: 7, admission: Admission::Lasting }
    }

    #[test]
    fn only_callers_without_a_higher_role_count_as_readers() {
        let readers = CallerRole::ALL.into_iter().filter(|role| caller(&[*role], Vec::new()).is_reader());
        assert_eq!(readers.collect::<Vec<_>>(), [CallerRole::Read]);
        assert!(!caller(&[CallerRole::Read, CallerRole::Admin], Vec::new()).is_reader());
        let mut app = caller(&[], vec![KeyRange::single("x")]);
        assert!(app.is_reader());
        app.grants.writable.push(KeyRange::single("x"));
        assert!(!app.is_reader());
    }

    #[test]
    fn a_refusal_names_the_role_that_is_needed_and_the_one_that_is_there() {
        let need = Need::Operate;
        assert_eq!(caller(&[CallerRole::Operate], Vec::new()).check(need), Ok(()));
        let rejected = caller(&[CallerRole::Read], Vec::new()).check(need).unwrap_err().to_string();
        assert_eq!(
            rejected,
            r#"permission denied: this needs the role operate, but certificate "tidb" has the role read"#
        );
        assert!(caller(&[CallerRole::Read], Vec::new()).check(Need::Writes).is_err());
        let rejected = caller(&[], Vec::new()).check(Need::Keys).unwrap_err().to_string();
        assert!(rejected.ends_with("has no role"), "{rejected}");
    }

    #[test]
    fn keys_of_users_and_of_the_placement_driver_need_more() {
        let keys = Keys::new(7);
        for (range, read, write) in [
            (KeyRange::single("/tidb/x"), CallerRole::Read, CallerRole::Operate),
            (KeyRange::single(keys.config()), CallerRole::Read, CallerRole::Admin),
            (KeyRange::single(keys.users()), CallerRole::Admin, CallerRole::Admin),
            (KeyRange::prefix(""), CallerRole::Admin, CallerRole::Admin),
        ] {
            let needed =
                [KeyAccess::Read, KeyAccess::Write].map(|access| role_for_keys(&keys, &range, access));
            assert_eq!(needed, [read, write], "{range:?}");
        }
    }

    #[test]
    fn permissions_count_for_the_keys_that_they_cover_together() {
        let parts = vec![KeyRange::between("c", "e"), KeyRange::between("a", "c"), KeyRange::single("x")];
        let caller = caller(&[], parts);
        let may_read = |range: KeyRange| caller.check_keys(&range, KeyAccess::Read).is_ok();
        assert!(may_read(KeyRange::between("a", "e")) && may_read(KeyRange::single("x")));
        assert!(!may_read(KeyRange::between("a", "f")) && !may_read(KeyRange::between("b", "y")));
        assert!(!may_read(KeyRange { start: "a".into(), end: None }));
        assert!(caller.check_keys(&KeyRange::single("x"), KeyAccess::Write).is_err());
    }

    #[test]
    fn a_permission_for_all_keys_does_not_show_passwords() {
        let all = KeyRange { start: "\0".into(), end: None };
        let caller = caller(&[], vec![all.clone()]);
        assert!(caller.check_keys(&KeyRange::prefix("/a"), KeyAccess::Read).is_ok());
        for range in [all, KeyRange::single(Keys::new(7).users())] {
            assert!(caller.check_keys(&range, KeyAccess::Read).is_err(), "{range:?}");
        }
    }

    #[test]
    fn credentials_are_read_as_tools_send_them() {
        let of = |name: &'static str, value: &'static str| {
            let headers = [(HeaderName::from_static(name), HeaderValue::from_static(value))];
            Credentials::of(&headers.into_iter().collect())
        };
        let token = || Ok(Some(Credentials::Token("abc".to_owned())));
        assert_eq!(of("token", "abc"), token());
        assert_eq!(of("authorization", "Bearer abc"), token());
        assert_eq!(of("authorization", "abc"), token());
        let (user, password) = ("ops".to_owned(), "a:b".to_owned());
        assert_eq!(
            of("authorization", "Basic b3BzOmE6Yg=="),
            Ok(Some(Credentials::Password { user, password }))
        );
        assert_eq!(of("authorization", "Basic ???"), Err(AccessError::WrongPassword));
        assert_eq!(of("x-other", "abc"), Ok(None));
    }

    #[test]
    fn a_forwarded_certificate_is_never_the_one_that_the_client_names() {
        let mut headers = HeaderMap::new();
        assert_eq!(forwarded_certificate(&headers), None);
        for name in [Some("line\nbreak"), Some("tidb"), None] {
            forward_certificate(name, &mut headers);
            assert_eq!(forwarded_certificate(&headers), Some(name.map(str::to_owned)));
        }
    }
}
