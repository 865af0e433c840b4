//! Reads the section `security`: certificates, roles and tokens. Checks that the URLs of the member fit.

use std::path::Path;
use std::sync::Arc;

use pd_kv::redaction::Redaction;
use serde_json::Value;
use tls::{Settings, Tls, TlsFile};

use super::member_config::{Roles, Security};
use super::{ConfigError, ServerUrl, wrong};
use crate::access::{CallerRole, Rules, TokenFile};

/// Reads the files of the section. Without them, there is no TLS.
pub(super) fn tls(given: &Security) -> Result<Tls, ConfigError> {
    let settings = Settings {
        ca: given.cacert_path.clone().into(),
        cert: given.cert_path.clone().into(),
        key: given.key_path.clone().into(),
        allowed_names: given.cert_allowed_cn.clone().unwrap_or_default(),
        allow_plain_text: given.allow_plain_text,
    };
    Tls::server(settings).map_err(|error| {
        let key = match error.file() {
            TlsFile::Ca => "security.cacert-path",
            TlsFile::Cert => "security.cert-path",
            TlsFile::Key => "security.key-path",
        };
        wrong(key, error)
    })
}

/// The roles that the section gives. `None` if it gives none, so that access is open.
pub(super) fn rules(given: &Roles, tls: &Tls) -> Result<Option<Arc<Rules>>, ConfigError> {
    let certificates = [
        (CallerRole::Read, &given.read),
        (CallerRole::Operate, &given.operate),
        (CallerRole::Admin, &given.admin),
        (CallerRole::Store, &given.store),
        (CallerRole::Member, &given.member),
    ];
    if given.token_path.is_empty() && certificates.iter().all(|(_, names)| names.is_none()) {
        return Ok(None);
    }
    if !tls.is_on() {
        let reason = "roles need TLS, because stores and members identify themselves with certificates: set --cacert, --cert and --key";
        return Err(wrong("security.roles", reason));
    }
    let mut rules = Rules::default();
    for (role, names) in certificates {
        rules.add_certificates(role, names.as_deref().unwrap_or_default());
    }
    if !given.token_path.is_empty() {
        let tokens = TokenFile::open(Path::new(&given.token_path));
        rules.set_tokens(tokens.map_err(|reason| wrong("security.roles.token-path", reason))?);
    }
    let own = tls.own_name();
    if !rules.is_member(own.as_deref()) {
        let own = own.unwrap_or_default();
        let reason = format!(
            "the list needs the common names of all members' certificates, and this member's {own:?} is missing"
        );
        return Err(wrong("security.roles.member", reason));
    }
    tls.keep_own_name_within("security.roles.member", given.member.as_deref().unwrap_or_default());
    Ok(Some(Arc::new(rules)))
}

/// Parses `redact-info-log`. As in tikv/pd, it is a boolean or a word.
pub(super) fn redaction(given: &Value) -> Result<Redaction, ConfigError> {
    const WORDS: [(&str, Redaction); 3] =
        [("false", Redaction::Off), ("true", Redaction::Hidden), ("marker", Redaction::Marked)];
    let word = given.as_str().map_or_else(|| given.to_string(), str::to_owned);
    input::choose(&word, &WORDS).ok_or_else(|| {
        wrong("security.redact-info-log", format!("{given} is none of true, false and \"MARKER\""))
    })
}

/// Rejects `https` without certificates. The member would run without the protection that the URL suggests.
pub(super) fn check_https<'a>(
    tls: &Tls,
    key: &str,
    urls: impl IntoIterator<Item = &'a ServerUrl>,
) -> Result<(), ConfigError> {
    match urls.into_iter().find(|url| url.is_https() && !tls.is_on()) {
        Some(url) => Err(wrong(key, format!("{url} needs TLS: set --cacert, --cert and --key"))),
        None => Ok(()),
    }
}

/// Rejects `http` for a port that serves TLS only.
pub(super) fn check_own<'a>(
    tls: &Tls,
    key: &str,
    urls: impl IntoIterator<Item = &'a ServerUrl>,
) -> Result<(), ConfigError> {
    match urls.into_iter().find(|url| !url.is_https() && tls.is_on() && !tls.allows_plain_text()) {
        Some(url) => Err(wrong(
            key,
            format!("{url} is plain text, but this member has certificates; write https instead"),
        )),
        None => Ok(()),
    }
}

/// Rejects a certificate that lists the host of none of the advertised client URLs, because no client could
/// connect. Otherwise it returns a warning for each URL whose host is missing, because that URL may be
/// unused.
pub(super) fn check_hosts(
    tls: &Tls,
    client_urls: &[ServerUrl],
    peer_urls: &[ServerUrl],
) -> Result<Vec<String>, ConfigError> {
    // Others fall back to plain text if they reject the certificate.
    if tls.allows_plain_text() {
        return Ok(Vec::new());
    }
    let missing = |url: &ServerUrl| {
        let error = tls.check_own_address(&url.address()).err()?;
        Some(format!("{error}, or advertise a URL other than {url}"))
    };
    let mut warnings: Vec<String> = client_urls.iter().filter_map(missing).collect();
    if let Some(first) = warnings.first().filter(|_| warnings.len() == client_urls.len()) {
        return Err(wrong("security.cert-path", first));
    }
    warnings.extend(peer_urls.iter().filter_map(missing));
    Ok(warnings)
}
