//! Reads certificates and keys from their files, and builds the configurations of `rustls` for servers and
//! clients.

use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ClientHello, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS12;
use rustls::{CertificateError, ClientConfig, Error, ServerConfig};

use crate::authorities::{Authorities, Usage};
use crate::common_name::common_name;
use crate::explanation::{self, ACCEPTED_KEYS};
use crate::settings::{Settings, SettingsError, TlsFile};
use crate::verifier::Verifier;
use crate::{certificate, signatures};

/// Most bytes of a file. One with all authorities of a Linux system has 250 KiB.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// A certificate is reported this many days before it expires.
const EXPIRY_NOTICE_DAYS: u64 = 14;

/// The protocol on a connection that is opened. A server may serve several on one port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Grpc,
    Http1,
}

/// What new connections use.
pub struct Configs {
    /// `None` if this program has no certificate.
    pub server: Option<ServerConfigs>,
    grpc: Arc<ClientConfig>,
    http1: Arc<ClientConfig>,
    verifier: Arc<Verifier>,
    /// The program's own certificate with its chain, and its key.
    identity: Option<Arc<CertifiedKey>>,
}

/// What a server uses, depending on the key exchanges that a client offers.
#[derive(Clone)]
pub struct ServerConfigs {
    /// Without P-384. `rustls` prefers it to all others, but it costs three times as much as the rest of a
    /// handshake, and most clients need a second round trip for it.
    usual: Arc<ServerConfig>,
    with_p384: Arc<ServerConfig>,
}

impl ServerConfigs {
    pub fn for_client(&self, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
        let offered = hello.named_groups().unwrap_or_default();
        let is_usual = self.usual.crypto_provider().kx_groups.iter().any(|own| offered.contains(&own.name()));
        Arc::clone(if is_usual { &self.usual } else { &self.with_p384 })
    }
}

impl Configs {
    /// Reads the files. A server must accept its own certificate, because members and stores are clients of
    /// each other.
    pub fn read(settings: &Settings, is_server: bool) -> Result<Self, SettingsError> {
        settings.check(is_server)?;
        let provider = Arc::new(provider());
        let authorities = Authorities::parse(&certificates(settings, TlsFile::Ca)?, &provider)
            .ok_or_else(|| settings.unusable(TlsFile::Ca, "a certificate in it is damaged"))?;
        let verifier = Arc::new(Verifier { authorities, allowed_names: settings.allowed_names.clone() });
        let identity = identity(settings, &provider)?;
        let unusable = |error: &dyn Display| settings.unusable(TlsFile::Ca, error.to_string());

        let client = ClientConfig::builder_with_provider(provider.clone());
        let client = match settings.allow_plain_text {
            // With TLS 1.3, a server refuses a certificate only after the handshake, too late to go on in
            // plain text.
            true => client.with_protocol_versions(&[&TLS12]),
            false => client.with_safe_default_protocol_versions(),
        };
        let client = client.map_err(|error| unusable(&error))?;
        let client = client.dangerous().with_custom_certificate_verifier(verifier.clone());
        let client = match &identity {
            Some(identity) => {
                client.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity.clone())))
            }
            None => client.with_no_client_auth(),
        };
        let server = identity.as_ref().map(|identity| servers(&provider, &verifier, identity));
        let server = server.transpose().map_err(|error| unusable(&error))?;
        let configs = Self {
            server,
            grpc: Arc::new(for_protocol(client.clone(), b"h2")),
            http1: Arc::new(for_protocol(client, b"http/1.1")),
            verifier,
            identity,
        };
        if is_server {
            configs.verify_own(settings, UnixTime::now())?;
        }
        Ok(configs)
    }

    pub fn client(&self, protocol: Protocol) -> Arc<ClientConfig> {
        Arc::clone(match protocol {
            Protocol::Grpc => &self.grpc,
            Protocol::Http1 => &self.http1,
        })
    }

    /// Whether a client with this certificate and chain could connect at that time.
    pub fn accepts(&self, chain: &[CertificateDer<'_>], at: UnixTime) -> bool {
        let Some((own, others)) = chain.split_first() else { return false };
        self.verifier.verify(own, others, Usage::Client, at).is_ok()
    }

    pub fn own_name(&self) -> Option<String> {
        common_name(self.own_chain().first()?)
    }

    /// Says when a server's own certificate expires, or a CA that it depends on, if that is soon.
    pub fn expiry(&self, settings: &Settings) -> Option<String> {
        let notice = EXPIRY_NOTICE_DAYS * 86_400;
        let later = Duration::from_secs(UnixTime::now().as_secs() + notice);
        let path = settings.cert.display();
        if self.verify_own(settings, UnixTime::since_unix_epoch(later)).is_ok() {
            let authorities = &self.verifier.authorities;
            let ca_expires =
                self.own_chain().iter().any(|link| authorities.issuer_expires_within(link, notice));
            return ca_expires.then(|| {
                format!("{path}: the certificate's CA has expired or expires within {EXPIRY_NOTICE_DAYS} d")
            });
        }
        let seconds_left = |der: &CertificateDer<'_>| {
            certificate::parse(der).ok().and_then(|parsed| certificate::seconds_left(&parsed))
        };
        let chain = self.own_chain().iter().enumerate();
        let (left, depth) = chain.filter_map(|(depth, link)| Some((seconds_left(link)?, depth))).min()?;
        let subject = if depth == 0 { "the certificate" } else { "the certificate's CA" };
        match u64::try_from(left).map(|left| left.div_ceil(86_400)) {
            Ok(days) if days > EXPIRY_NOTICE_DAYS => {
                Some(format!("{path}: the certificate's CA expires within {EXPIRY_NOTICE_DAYS} d"))
            }
            Ok(days) => Some(format!("{path}: {subject} expires within {days} d")),
            Err(_) => Some(format!("{path}: {subject} has expired")),
        }
    }

    /// Says which certificates a server with the same CA file would reject, as far as this program's files
    /// show.
    pub fn warnings(&self, settings: &Settings) -> Vec<String> {
        let of_ca = self.verifier.authorities.has_unusable_key().then(|| {
            let reason = format!(
                "the key of a CA in it is too weak or of an unsupported kind; reissue the certificates of that CA from one \
                 with {ACCEPTED_KEYS}"
            );
            settings.unusable(TlsFile::Ca, reason)
        });
        let own = self.verify_own(settings, UnixTime::now()).err();
        own.into_iter().chain(of_ca).map(|error| error.to_string()).collect()
    }

    /// Checks that a client which connects to the host accepts this program's certificate.
    pub fn check_own_host(&self, settings: &Settings, host: &ServerName<'_>) -> Result<(), SettingsError> {
        let Some((own, others)) = self.own_chain().split_first() else { return Ok(()) };
        self.verifier.authorities.check_host(own, others, host).map_err(|error| rejected(settings, &error))
    }

    /// Verifies this program's certificate as a server with the same settings would at that time.
    fn verify_own(&self, settings: &Settings, at: UnixTime) -> Result<(), SettingsError> {
        let Some((own, others)) = self.own_chain().split_first() else { return Ok(()) };
        self.verifier.verify(own, others, Usage::Client, at).map_err(|error| rejected(settings, &error))
    }

    fn own_chain(&self) -> &[CertificateDer<'static>] {
        self.identity.as_ref().map(|identity| identity.cert.as_slice()).unwrap_or_default()
    }
}

/// The cryptography of all connections. Both sides get it explicitly, because a default for the process could
/// be missing.
#[expect(deprecated, reason = "the provider with post-quantum algorithms needs a large C library")]
pub fn provider() -> CryptoProvider {
    // A client uses the first group. By default that is P-384, the most expensive of the three.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    CryptoProvider { kx_groups, ..ring::default_provider() }
}

/// A resumed session would skip the check of the certificate, which may have expired since.
fn for_protocol(mut client: ClientConfig, protocol: &[u8]) -> ClientConfig {
    client.resumption = Resumption::disabled();
    client.alpn_protocols = vec![protocol.to_vec()];
    client
}

fn servers(
    provider: &CryptoProvider,
    verifier: &Arc<Verifier>,
    identity: &Arc<CertifiedKey>,
) -> Result<ServerConfigs, Error> {
    let with =
        |provider| server(Arc::new(provider), Arc::clone(verifier), Arc::clone(identity)).map(Arc::new);
    let usual = CryptoProvider { kx_groups: vec![kx_group::X25519, kx_group::SECP256R1], ..provider.clone() };
    Ok(ServerConfigs { usual: with(usual)?, with_p384: with(provider.clone())? })
}

fn server(
    provider: Arc<CryptoProvider>,
    verifier: Arc<Verifier>,
    identity: Arc<CertifiedKey>,
) -> Result<ServerConfig, Error> {
    let server = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let server = server.with_client_cert_verifier(verifier);
    let mut server = server.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    // Clients of gRPC offer only `h2`. All others get HTTP/1.1, also if they prefer HTTP/2.
    server.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    Ok(server)
}

/// Why others would reject this program's certificate.
fn rejected(settings: &Settings, error: &CertificateError) -> SettingsError {
    settings.unusable(TlsFile::Cert, explanation::of_certificate(error))
}

/// The program's own certificate and key, if it has them.
fn identity(
    settings: &Settings,
    provider: &CryptoProvider,
) -> Result<Option<Arc<CertifiedKey>>, SettingsError> {
    if settings.cert.as_os_str().is_empty() {
        return Ok(None);
    }
    let (chain, key) = (certificates(settings, TlsFile::Cert)?, private_key(settings)?);
    if let Ok(identity) = CertifiedKey::from_der(chain.clone(), key.clone_key(), provider) {
        return Ok(Some(Arc::new(identity)));
    }
    let own = chain.first().ok_or(CertificateError::BadEncoding).and_then(|own| certificate::parse(own));
    let public =
        own.and_then(|own| signatures::public_key(&own)).map_err(|error| rejected(settings, &error))?;
    let key = signatures::signing_key(&key).ok_or_else(|| {
        settings.unusable(TlsFile::Key, format!("it is damaged, or it is not {ACCEPTED_KEYS}"))
    })?;
    if !signatures::is_pair(key.as_ref(), &public) {
        let reason = format!("it is not the key of the certificate in {}", settings.cert.display());
        return Err(settings.unusable(TlsFile::Key, reason));
    }
    Ok(Some(Arc::new(CertifiedKey::new(chain, key))))
}

fn certificates(settings: &Settings, file: TlsFile) -> Result<Vec<CertificateDer<'static>>, SettingsError> {
    let text = content(settings, file)?;
    let found: Result<Vec<_>, pem::Error> = CertificateDer::pem_slice_iter(&text).collect();
    // The error itself could have a part of a key in the same file.
    let found = found.map_err(|_| settings.unusable(file, "it is damaged"))?;
    if found.is_empty() {
        return Err(settings.unusable(file, "it has no certificate in PEM format"));
    }
    Ok(found)
}

/// The first key in the file, which may have the certificate, too.
fn private_key(settings: &Settings) -> Result<PrivateKeyDer<'static>, SettingsError> {
    PrivateKeyDer::from_pem_slice(&content(settings, TlsFile::Key)?).map_err(|error| {
        let reason = match error {
            pem::Error::NoItemsFound => {
                "it has no key in PEM format; password-protected keys are not supported"
            }
            // The error itself could have a part of the key.
            _ => "it is damaged, or its key has a password",
        };
        settings.unusable(TlsFile::Key, reason)
    })
}

fn content(settings: &Settings, file: TlsFile) -> Result<Vec<u8>, SettingsError> {
    let wrong = |error: &dyn Display| settings.unusable(file, error.to_string());
    let opened = File::open(settings.path(file)).map_err(|error| wrong(&error))?;
    let mut text = Vec::new();
    opened.take(FILE_BYTES_MAX + 1).read_to_end(&mut text).map_err(|error| wrong(&error))?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(wrong(&"it is too large to be a certificate file"));
    }
    Ok(text)
}
