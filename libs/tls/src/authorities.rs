//! Verifies a certificate against the trusted CAs.
//!
//! A certificate is accepted if webpki, the verifier of `rustls`, or OpenSSL accepts it, because each of them
//! rejects some that Go, and so tikv/pd, accepts. webpki is asked first, because it is much faster. It
//! rejects X.509 version 1, a CA's certificate used by a server, and P-521, among others. The CAs of the
//! system are never loaded.
//!
//! webpki ignores the `keyUsage` of every CA, and whether a trusted certificate is a CA at all, so it
//! receives only the certificates that may issue others.

use std::sync::Arc;

use openssl::error::ErrorStack;
use openssl::stack::{Stack, StackRef};
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::{X509CheckFlags, X509VerifyFlags, X509VerifyParam, X509VerifyParamRef};
use openssl::x509::{X509, X509ExtendedKeyUsage, X509Ref, X509StoreContext, X509VerifyResult};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DistinguishedName, RootCertStore};

use crate::certificate;
use crate::explanation::{self, fault};
use crate::issuer::{CLIENT_AUTH, SERVER_AUTH, may_issue};
use crate::signatures::public_key;

/// How many certificates after the first one OpenSSL reads. Anyone who connects can send hundreds, and
/// parsing them is slow.
const INTERMEDIATES_MAX: usize = 16;
/// OpenSSL's level 2 requires 112 bits of security, which rules out signatures with MD5 and SHA-1.
const SECURITY_LEVEL: i32 = 2;

/// The results of a verification that have a message of their own. The names are OpenSSL's, without
/// `X509_V_ERR_`.
const UNABLE_TO_GET_ISSUER_CERT: i32 = 2;
const CERT_SIGNATURE_FAILURE: i32 = 7;
const CERT_NOT_YET_VALID: i32 = 9;
const CERT_HAS_EXPIRED: i32 = 10;
const DEPTH_ZERO_SELF_SIGNED_CERT: i32 = 18;
const SELF_SIGNED_CERT_IN_CHAIN: i32 = 19;
const UNABLE_TO_GET_ISSUER_CERT_LOCALLY: i32 = 20;
const HOSTNAME_MISMATCH: i32 = 62;
const IP_ADDRESS_MISMATCH: i32 = 64;
const CA_KEY_TOO_SMALL: i32 = 67;
const CA_MD_TOO_WEAK: i32 = 68;

/// What a certificate is used for.
#[derive(Clone, Copy)]
pub enum Usage<'a> {
    Client,
    /// The certificate must also list this host in `subjectAltName`.
    Server(&'a ServerName<'a>),
}

impl Usage<'_> {
    fn purpose(self) -> &'static [u8] {
        match self {
            Self::Client => CLIENT_AUTH,
            Self::Server(_) => SERVER_AUTH,
        }
    }
}

/// The certificates at which webpki may end a chain.
#[derive(Debug)]
struct Anchors {
    roots: Arc<RootCertStore>,
    /// webpki's verifier for clients, which needs at least one CA in `roots`.
    clients: Option<Arc<dyn ClientCertVerifier>>,
}

impl Anchors {
    fn new(roots: RootCertStore, provider: &Arc<CryptoProvider>) -> Self {
        let roots = Arc::new(roots);
        let clients =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build().ok();
        Self { roots, clients }
    }
}

/// The trusted CAs. As in Go, each of them is trusted on its own, even if it is not self-signed.
#[derive(Debug)]
pub struct Authorities {
    file: Vec<CertificateDer<'static>>,
    /// All certificates that webpki can read. As in Go, each is valid for itself, even if it may not issue
    /// others.
    all: Anchors,
    client_issuers: Anchors,
    server_issuers: Anchors,
    /// The kinds of signatures that webpki verifies.
    pub algorithms: WebPkiSupportedAlgorithms,
    /// The CAs that OpenSSL can read.
    certificates: Vec<X509>,
    subjects: Vec<DistinguishedName>,
}

impl Authorities {
    /// Returns `None` if a certificate is so damaged that neither verifier can read it.
    pub fn parse(file: &[CertificateDer<'static>], provider: &Arc<CryptoProvider>) -> Option<Self> {
        let (mut roots, mut certificates, mut subjects) = (RootCertStore::empty(), Vec::new(), Vec::new());
        for der in file {
            let parsed = certificate::parse(der).ok();
            if roots.add(der.clone()).is_err() {
                subjects.push(DistinguishedName::from(parsed.as_ref()?.subject_name().to_der().ok()?));
            }
            certificates.extend(parsed);
        }
        subjects.extend(roots.subjects());
        let issuers = |purpose| {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(file.iter().filter(|der| may_issue(der, purpose)).cloned());
            Anchors::new(roots, provider)
        };
        Some(Self {
            file: file.to_vec(),
            all: Anchors::new(roots, provider),
            client_issuers: issuers(CLIENT_AUTH),
            server_issuers: issuers(SERVER_AUTH),
            algorithms: provider.signature_verification_algorithms,
            certificates,
            subjects,
        })
    }

    /// The names that a server sends, so that a client can choose among its certificates.
    pub fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    /// Whether a CA has a key that is not accepted, so that all its certificates are rejected.
    pub fn has_unusable_key(&self) -> bool {
        self.certificates.iter().any(|ca| public_key(ca).is_err())
    }

    /// Whether one of these CAs has signed the certificate, and every CA that has done so expires within
    /// `seconds`. webpki ignores the dates of a trusted CA, but programs in Go and with OpenSSL do not.
    pub fn issuer_expires_within(&self, issued: &CertificateDer<'_>, seconds: u64) -> bool {
        let Ok(issued) = certificate::parse(issued) else { return false };
        let has_signed = |ca: &&X509| ca.public_key().and_then(|key| issued.verify(&key)).unwrap_or(false);
        let issuers = self.certificates.iter().filter(has_signed);
        let longest = issuers.filter_map(|ca| certificate::seconds_left(ca)).max();
        longest.is_some_and(|left| u64::try_from(left).unwrap_or(0) < seconds)
    }

    /// Verifies a certificate at the given time. If both verifiers reject it, the reason is OpenSSL's.
    pub fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage<'_>,
        at: UnixTime,
    ) -> Result<(), CertificateError> {
        let anchors = match usage {
            _ if self.file.contains(end_entity) => &self.all,
            Usage::Client => &self.client_issuers,
            Usage::Server(_) => &self.server_issuers,
        };
        let issuers: Vec<_> =
            intermediates.iter().filter(|der| may_issue(der, usage.purpose())).cloned().collect();
        let is_accepted = match usage {
            Usage::Client => anchors
                .clients
                .as_ref()
                .is_some_and(|clients| clients.verify_client_cert(end_entity, &issuers, at).is_ok()),
            Usage::Server(host) => ParsedCertificate::try_from(end_entity).is_ok_and(|parsed| {
                let all = self.algorithms.all;
                verify_server_cert_signed_by_trust_anchor(&parsed, &anchors.roots, &issuers, at, all).is_ok()
                    && verify_server_name(&parsed, host).is_ok()
            }),
        };
        if is_accepted { Ok(()) } else { self.verify_with_openssl(end_entity, intermediates, usage, at) }
    }

    /// Verifies a server's certificate. A missing host is reported first, because OpenSSL may give a wrong
    /// reason for a certificate that only webpki accepts.
    pub fn check_host(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
    ) -> Result<(), CertificateError> {
        if ParsedCertificate::try_from(end_entity)
            .is_ok_and(|parsed| verify_server_name(&parsed, host).is_err())
        {
            let parsed = certificate::parse(end_entity)?;
            return Err(certificate::lacks_host(&parsed, host));
        }
        self.verify(end_entity, intermediates, Usage::Server(host), UnixTime::now())
    }

    fn verify_with_openssl(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage<'_>,
        at: UnixTime,
    ) -> Result<(), CertificateError> {
        let mut untrusted = Stack::new().map_err(failed)?;
        for der in intermediates.iter().take(INTERMEDIATES_MAX) {
            untrusted.push(certificate::parse(der)?).map_err(failed)?;
        }
        let end_entity = certificate::parse(end_entity)?;
        public_key(&end_entity)?;
        let parameters = parameters(usage, at).map_err(failed)?;
        let mut reason = CertificateError::UnknownIssuer;
        // OpenSSL tries only the first CA with the issuer's name. While a CA is being replaced, two may have
        // that name.
        for ca in &self.certificates {
            let verified = chain(ca, &end_entity, &untrusted, &parameters).map_err(failed)?;
            let verified = verified.map_err(|failure| failure.explain(&end_entity, usage));
            match verified.and_then(|chain| check_keys_and_usage(&chain, usage)) {
                Ok(()) => return Ok(()),
                Err(CertificateError::UnknownIssuer) => {}
                Err(other) => reason = other,
            }
        }
        Err(reason)
    }
}

fn parameters(usage: Usage<'_>, at: UnixTime) -> Result<X509VerifyParam, ErrorStack> {
    let mut parameters = X509VerifyParam::new()?;
    parameters.set_flags(X509VerifyFlags::PARTIAL_CHAIN | X509VerifyFlags::POLICY_CHECK)?;
    parameters.set_auth_level(SECURITY_LEVEL);
    parameters.set_time(at.as_secs().try_into().unwrap_or_default());
    parameters.set_hostflags(X509CheckFlags::NEVER_CHECK_SUBJECT | X509CheckFlags::NO_PARTIAL_WILDCARDS);
    match usage {
        Usage::Server(ServerName::IpAddress(address)) => parameters.set_ip((*address).into())?,
        Usage::Server(name) => parameters.set_host(name.to_str().trim_end_matches('.'))?,
        Usage::Client => {}
    }
    Ok(parameters)
}

/// Lets OpenSSL build and verify the chain to one CA.
fn chain(
    ca: &X509Ref,
    end_entity: &X509Ref,
    untrusted: &StackRef<X509>,
    parameters: &X509VerifyParamRef,
) -> Result<Result<Vec<X509>, Failure>, ErrorStack> {
    let mut store = X509StoreBuilder::new()?;
    store.add_cert(ca.to_owned())?;
    store.set_param(parameters)?;
    let store = store.build();
    X509StoreContext::new()?.init(&store, end_entity, untrusted, |context| {
        let is_valid = context.verify_cert()?;
        Ok(match context.chain() {
            Some(chain) if is_valid => Ok(chain.iter().map(X509Ref::to_owned).collect()),
            _ => Err(Failure { result: context.error(), is_of_ca: context.error_depth() > 0 }),
        })
    })
}

/// Limits the keys of a verified chain to the accepted kinds, and checks its `extendedKeyUsage`. OpenSSL's
/// own check of the purpose would reject `anyExtendedKeyUsage`, which Go accepts.
fn check_keys_and_usage(chain: &[X509], usage: Usage<'_>) -> Result<(), CertificateError> {
    if chain.iter().skip(1).any(|ca| public_key(ca).is_err()) {
        return Err(unusable_ca_key());
    }
    let needed = match usage {
        Usage::Client => X509ExtendedKeyUsage::SSL_CLIENT,
        Usage::Server(_) => X509ExtendedKeyUsage::SSL_SERVER,
    };
    let allows = |certificate: &X509| {
        let listed = certificate.extended_key_usage();
        listed.is_none_or(|listed| listed.intersects(needed | X509ExtendedKeyUsage::ANYEKU))
    };
    if !chain.iter().all(allows) {
        return Err(CertificateError::InvalidPurpose);
    }
    // Unlike Go, OpenSSL lets a trusted certificate without `basicConstraints` issue others if it has
    // `keyCertSign`.
    if !chain.iter().skip(1).all(|ca| ca.to_der().is_ok_and(|der| may_issue(&der, usage.purpose()))) {
        return Err(fault(
            "the certificate's issuer is not a CA; reissue the issuer's certificate with CA:TRUE in basicConstraints",
        ));
    }
    Ok(())
}

/// Why OpenSSL rejects a chain.
struct Failure {
    result: X509VerifyResult,
    /// The fault is in the certificate of a CA, and not in the first one of the chain.
    is_of_ca: bool,
}

impl Failure {
    /// Uses the errors of `rustls` where they fit, because they choose the alert that the other side
    /// receives.
    fn explain(&self, end_entity: &X509Ref, usage: Usage<'_>) -> CertificateError {
        let culprit = if self.is_of_ca { "the certificate's CA" } else { "the certificate" };
        match (self.result.as_raw(), usage) {
            (CERT_HAS_EXPIRED, _) if !self.is_of_ca => CertificateError::Expired,
            (CERT_NOT_YET_VALID, _) if !self.is_of_ca => CertificateError::NotValidYet,
            (CERT_HAS_EXPIRED, _) => fault("the certificate's CA has expired; renew the CA's certificate"),
            (DEPTH_ZERO_SELF_SIGNED_CERT, _) if !is_signed_by_own_key(end_entity) => fault(
                "the certificate has the same subject as its CA, so it is mistaken for a self-signed one; reissue it with \
                 another common name",
            ),
            (
                UNABLE_TO_GET_ISSUER_CERT
                | UNABLE_TO_GET_ISSUER_CERT_LOCALLY
                | CERT_SIGNATURE_FAILURE
                | DEPTH_ZERO_SELF_SIGNED_CERT
                | SELF_SIGNED_CERT_IN_CHAIN,
                _,
            ) => CertificateError::UnknownIssuer,
            (HOSTNAME_MISMATCH | IP_ADDRESS_MISMATCH, Usage::Server(host)) => {
                certificate::lacks_host(end_entity, host)
            }
            (CA_KEY_TOO_SMALL, _) => unusable_ca_key(),
            (CA_MD_TOO_WEAK, _) => fault(format!(
                "{culprit} is signed with a weak hash such as SHA-1 or MD5; reissue it with SHA-256 (openssl x509 -sha256)"
            )),
            _ => fault(format!(
                "{culprit} fails verification ({}); reissue it as docs/security.md shows",
                self.result.error_string()
            )),
        }
    }
}

fn is_signed_by_own_key(certificate: &X509Ref) -> bool {
    certificate.public_key().and_then(|key| certificate.verify(&key)).unwrap_or(false)
}

fn unusable_ca_key() -> CertificateError {
    fault(format!(
        "the key of the certificate's CA is too weak or of an unsupported kind; reissue the certificate from a CA with {}",
        explanation::ACCEPTED_KEYS
    ))
}

/// OpenSSL itself has failed, for example because it is out of memory.
fn failed(_: ErrorStack) -> CertificateError {
    fault("OpenSSL could not verify the certificate; check it with `openssl verify`")
}
