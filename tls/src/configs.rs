//! Reads certificates and keys from their files, and builds the configurations of `rustls` for servers and clients.

use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustls::client::Resumption;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS12;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    ServerConfig, SignatureScheme,
};

use crate::common_name::common_name;
use crate::settings::{Settings, SettingsError, TlsFile};

/// Most bytes of a file. One with all authorities of a Linux system has 250 KiB.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// A certificate is reported this long before it expires.
const EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 86_400);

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
    clients: Arc<AllowedClients>,
    /// The program's own certificate with its chain, and its key.
    identity: Option<Arc<CertifiedKey>>,
}

/// What a server uses, depending on the key exchanges that a client offers.
#[derive(Clone)]
pub struct ServerConfigs {
    /// Without P-384. `rustls` prefers it to all others, but it costs three times as much as the rest of a handshake, and
    /// most clients need a second round trip for it.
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
    /// Reads the files. A server must accept its own certificate, because members and stores are clients of each other.
    pub fn read(settings: &Settings, is_server: bool) -> Result<Self, SettingsError> {
        settings.check(is_server)?;
        let provider = Arc::new(provider());
        let roots = Arc::new(roots(settings)?);
        let identity = identity(settings, &provider)?;
        let unusable = |error: &dyn Display| settings.unusable(TlsFile::Ca, error.to_string());
        let authorities =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let clients = Arc::new(AllowedClients {
            authorities: authorities.map_err(|error| unusable(&error))?,
            names: settings.allowed_names.clone(),
        });

        let client = ClientConfig::builder_with_provider(provider.clone());
        let client = match settings.allow_plain_text {
            // With TLS 1.3, a server refuses a certificate only after the handshake, too late to go on in plain text.
            true => client.with_protocol_versions(&[&TLS12]),
            false => client.with_safe_default_protocol_versions(),
        };
        let client = client.map_err(|error| unusable(&error))?.with_root_certificates(roots);
        let client = match &identity {
            Some(identity) => {
                client.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity.clone())))
            }
            None => client.with_no_client_auth(),
        };
        let server = identity.as_ref().map(|identity| servers(&provider, &clients, identity));
        let server = server.transpose().map_err(|error| unusable(&error))?;
        let configs = Self {
            server,
            grpc: Arc::new(for_protocol(client.clone(), b"h2")),
            http1: Arc::new(for_protocol(client, b"http/1.1")),
            clients,
            identity,
        };
        if is_server {
            let accepted = configs.check_own(UnixTime::now());
            accepted.map_err(|error| settings.unusable(TlsFile::Cert, refusal(settings, &error)))?;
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
        self.clients.verify_client_cert(own, others, at).is_ok()
    }

    /// The common name of the program's own certificate.
    pub fn own_name(&self) -> Option<String> {
        common_name(self.identity.as_ref()?.cert.first()?)
    }

    /// Says when the program's own certificate expires, if that is soon.
    pub fn expiry(&self, settings: &Settings) -> Option<String> {
        let now = Duration::from_secs(UnixTime::now().as_secs());
        let checked = self.check_own(UnixTime::since_unix_epoch(now + EXPIRY_NOTICE));
        let Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) = checked
        else {
            return None;
        };
        let path = settings.cert.display();
        Some(match not_after.as_secs().checked_sub(now.as_secs()) {
            Some(left) => format!("{path}: the certificate expires within {} d", left.div_ceil(86_400)),
            None => format!("{path}: the certificate has expired"),
        })
    }

    /// Whether a server with the same settings accepts this program's certificate at that time.
    fn check_own(&self, at: UnixTime) -> Result<(), Error> {
        match self.identity.as_ref().and_then(|identity| identity.cert.split_first()) {
            Some((own, chain)) => self.clients.verify_client_cert(own, chain, at).map(drop),
            None => Ok(()),
        }
    }
}

/// The cryptography of all connections. Both sides get it explicitly, because a default for the process could be missing.
#[expect(deprecated, reason = "the provider with post-quantum algorithms needs a large C library")]
fn provider() -> CryptoProvider {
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
    clients: &Arc<AllowedClients>,
    identity: &Arc<CertifiedKey>,
) -> Result<ServerConfigs, Error> {
    let with = |provider| server(Arc::new(provider), Arc::clone(clients), Arc::clone(identity)).map(Arc::new);
    let usual = CryptoProvider { kx_groups: vec![kx_group::X25519, kx_group::SECP256R1], ..provider.clone() };
    Ok(ServerConfigs { usual: with(usual)?, with_p384: with(provider.clone())? })
}

fn server(
    provider: Arc<CryptoProvider>,
    clients: Arc<AllowedClients>,
    identity: Arc<CertifiedKey>,
) -> Result<ServerConfig, Error> {
    let server = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let server = server.with_client_cert_verifier(clients);
    let mut server = server.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    // Clients of gRPC offer only `h2`. All others get HTTP/1.1, also if they prefer HTTP/2.
    server.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    Ok(server)
}

tokio::task_local! {
    /// Receives the common name of a client that is refused because of this name. The error of `rustls` cannot contain it.
    pub static REFUSED_NAME: Arc<OnceLock<String>>;
}

/// Accepts clients whose certificate comes from a trusted authority and has an allowed name.
#[derive(Debug)]
struct AllowedClients {
    authorities: Arc<dyn ClientCertVerifier>,
    names: Vec<String>,
}

impl ClientCertVerifier for AllowedClients {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.authorities.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.authorities.verify_client_cert(end_entity, intermediates, now)?;
        let is_allowed =
            self.names.is_empty() || common_name(end_entity).is_some_and(|name| self.names.contains(&name));
        match is_allowed {
            true => Ok(verified),
            false => {
                let name = common_name(end_entity).unwrap_or_default();
                // This fails if the certificate is checked outside of a handshake. Then nobody needs the name.
                let _ = REFUSED_NAME.try_with(|refused| refused.set(name));
                Err(CertificateError::ApplicationVerificationFailure.into())
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}

/// Why a server would not accept its own certificate.
fn refusal(settings: &Settings, error: &Error) -> String {
    let Error::InvalidCertificate(reason) = error else { return error.to_string() };
    match reason {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "the certificate has expired".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the certificate is not valid yet; is this machine's clock right?".to_owned()
        }
        CertificateError::UnknownIssuer => {
            format!("the certificate does not come from an authority in {}", settings.ca.display())
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "the certificate is not for clients, but this program is a client, too".to_owned()
        }
        CertificateError::ApplicationVerificationFailure => {
            format!("the certificate's common name is none of {}", settings.allowed_names.join(", "))
        }
        other => format!("the certificate is not valid: {other}"),
    }
}

fn roots(settings: &Settings) -> Result<RootCertStore, SettingsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(settings, TlsFile::Ca)? {
        roots
            .add(certificate)
            .map_err(|_| settings.unusable(TlsFile::Ca, "a certificate in it is damaged"))?;
    }
    Ok(roots)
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
    let identity = CertifiedKey::from_der(chain, key, provider).map_err(|error| match error {
        Error::InvalidCertificate(_) => settings.unusable(TlsFile::Cert, refusal(settings, &error)),
        Error::InconsistentKeys(_) => {
            let reason = format!("it is not the key of the certificate in {}", settings.cert.display());
            settings.unusable(TlsFile::Key, reason)
        }
        // The error itself says less.
        _ => settings.unusable(
            TlsFile::Key,
            "this kind of key cannot be used; RSA with 2,048 to 4,096 bits, P-256, P-384 and Ed25519 can",
        ),
    })?;
    Ok(Some(Arc::new(identity)))
}

/// The certificates in a file, at least one.
fn certificates(settings: &Settings, file: TlsFile) -> Result<Vec<CertificateDer<'static>>, SettingsError> {
    let text = content(settings, file)?;
    let found: Result<Vec<_>, pem::Error> = CertificateDer::pem_slice_iter(&text).collect();
    // The error itself could have a part of a key in the same file.
    let found = found.map_err(|_| settings.unusable(file, "it is damaged"))?;
    if found.is_empty() {
        return Err(settings.unusable(file, "it has no certificate in the form PEM"));
    }
    Ok(found)
}

/// The first key in the file, which may have the certificate, too.
fn private_key(settings: &Settings) -> Result<PrivateKeyDer<'static>, SettingsError> {
    PrivateKeyDer::from_pem_slice(&content(settings, TlsFile::Key)?).map_err(|error| {
        let reason = match error {
            pem::Error::NoItemsFound => "it has no key in the form PEM; a key with a password cannot be used",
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
        return Err(wrong(&"it is too large for a file with certificates"));
    }
    Ok(text)
}
