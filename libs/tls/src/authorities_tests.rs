//! Every expectation here is also the verdict of Go's `crypto/x509`.

use std::sync::Arc;

use openssl::asn1::Asn1Time;
use openssl::ec::{EcGroup, EcKey};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::x509::{X509, X509Extension, X509Name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use crate::authorities::{Authorities, Usage};

/// The name and value of an extension, as in OpenSSL's configuration files.
type Extension = (&'static str, &'static str);

const CA: Extension = ("basicConstraints", "critical,CA:TRUE");
const NO_CA: Extension = ("basicConstraints", "critical,CA:FALSE");
const CERT_SIGN: Extension = ("keyUsage", "critical,keyCertSign");
const NO_CERT_SIGN: Extension = ("keyUsage", "critical,digitalSignature");
const HOST: Extension = ("subjectAltName", "DNS:pd.example");

/// webpki cannot verify P-521, so a test with both curves reaches both verifiers.
const CURVES: [Nid; 2] = [Nid::X9_62_PRIME256V1, Nid::SECP521R1];

struct Holder {
    certificate: X509,
    key: PKey<Private>,
}

impl Holder {
    fn new(curve: Nid, name: &str, issuer: Option<&Self>, extensions: &[Extension]) -> Self {
        let key = EcKey::generate(&EcGroup::from_curve_name(curve).unwrap()).unwrap();
        Self::with_key(PKey::from_ec_key(key).unwrap(), name, issuer, extensions).unwrap()
    }

    /// A certificate without extensions gets version 1.
    fn with_key(
        key: PKey<Private>,
        name: &str,
        issuer: Option<&Self>,
        extensions: &[Extension],
    ) -> Result<Self, ErrorStack> {
        let mut subject = X509Name::builder()?;
        subject.append_entry_by_text("CN", name)?;
        let subject = subject.build();
        let mut builder = X509::builder()?;
        builder.set_version(if extensions.is_empty() { 0 } else { 2 })?;
        builder.set_subject_name(&subject)?;
        builder.set_issuer_name(issuer.map_or(&subject, |issuer| issuer.certificate.subject_name()))?;
        builder.set_not_before(&*Asn1Time::from_unix(0)?)?;
        builder.set_not_after(&*Asn1Time::days_from_now(1)?)?;
        builder.set_pubkey(&key)?;
        for (name, value) in extensions {
            #[expect(deprecated, reason = "the typed builders would need a case for each extension")]
            builder.append_extension(X509Extension::new(None, None, name, value)?)?;
        }
        builder.sign(issuer.map_or(&key, |issuer| &issuer.key), MessageDigest::sha256())?;
        Ok(Self { certificate: builder.build(), key })
    }
}

/// Whether the chain is accepted from a client, and from a server at `host`.
fn accepted_at(host: &str, trusted: &[&Holder], chain: &[&Holder]) -> [bool; 2] {
    let [trusted, chain]: [Vec<CertificateDer<'_>>; 2] = [trusted, chain]
        .map(|holders| holders.iter().map(|holder| holder.certificate.to_der().unwrap().into()).collect());
    let authorities = Authorities::parse(&trusted, &Arc::new(crate::configs::provider())).unwrap();
    let host = ServerName::try_from(host).unwrap();
    [Usage::Client, Usage::Server(&host)]
        .map(|usage| authorities.verify(&chain[0], &chain[1..], usage, UnixTime::now()).is_ok())
}

fn accepted(trusted: &[&Holder], chain: &[&Holder]) -> [bool; 2] {
    accepted_at("pd.example", trusted, chain)
}

/// Checks a certificate from a trusted issuer with these extensions.
fn assert_issued(extensions: &[Extension], expected: [bool; 2]) {
    for curve in CURVES {
        let other = Holder::new(curve, "other", None, &[CA]);
        let issuer = Holder::new(curve, "issuer", None, extensions);
        let leaf = Holder::new(curve, "ops", Some(&issuer), &[HOST]);
        assert_eq!(accepted(&[&other, &issuer], &[&leaf]), expected, "{extensions:?}, {curve:?}");
        assert_eq!(accepted(&[&issuer], &[&leaf, &issuer]), expected, "{extensions:?}, {curve:?}");
    }
}

#[test]
fn a_trusted_certificate_that_is_no_ca_cannot_issue() {
    for extensions in [&[NO_CA][..], &[NO_CA, CERT_SIGN], &[HOST], &[CERT_SIGN], &[CA, NO_CERT_SIGN]] {
        assert_issued(extensions, [false, false]);
    }
}

#[test]
fn a_trusted_ca_or_version_1_root_can_issue() {
    let no_key_usage_bits = ("keyUsage", "DER:03:01:00");
    for extensions in [&[][..], &[CA], &[CA, CERT_SIGN], &[("basicConstraints", "CA:TRUE,pathlen:0")]] {
        assert_issued(extensions, [true, true]);
    }
    let ca = Holder::new(CURVES[0], "ca", None, &[CA, no_key_usage_bits]);
    assert_eq!(accepted(&[&ca], &[&Holder::new(CURVES[0], "ops", Some(&ca), &[HOST])]), [true, true]);
}

#[test]
fn a_trusted_ca_issues_only_for_its_extended_key_usage() {
    for (listed, expected) in [
        ("serverAuth", [false, true]),
        ("clientAuth", [true, false]),
        ("codeSigning,1.2.3.4", [false, false]),
        ("clientAuth,serverAuth", [true, true]),
        ("codeSigning,anyExtendedKeyUsage", [true, true]),
    ] {
        assert_issued(&[CA, ("extendedKeyUsage", listed)], expected);
    }
}

#[test]
fn an_intermediate_ca_without_key_cert_sign_cannot_issue() {
    for curve in CURVES {
        let root = Holder::new(curve, "root", None, &[CA]);
        let bad = Holder::new(curve, "intermediate", Some(&root), &[CA, NO_CERT_SIGN]);
        let good = Holder::with_key(bad.key.clone(), "intermediate", Some(&root), &[CA, CERT_SIGN]).unwrap();
        let leaf = Holder::new(curve, "ops", Some(&bad), &[HOST]);
        assert_eq!(accepted(&[&root], &[&leaf, &bad]), [false, false], "{curve:?}");
        // It does no harm if the chain does not depend on it.
        assert_eq!(accepted(&[&root], &[&leaf, &good, &bad]), [true, true], "{curve:?}");
    }
}

#[test]
fn a_trusted_certificate_that_is_no_ca_is_valid_only_for_itself() {
    for curve in CURVES {
        let own = Holder::new(curve, "prometheus", None, &[NO_CA, NO_CERT_SIGN, HOST]);
        assert_eq!(accepted(&[&own], &[&own]), [true, true], "{curve:?}");
        assert_eq!(accepted_at("other.example", &[&own], &[&own]), [true, false], "{curve:?}");
        let namesake = Holder::with_key(own.key.clone(), "prometheus", None, &[NO_CA, HOST]).unwrap();
        assert_eq!(accepted(&[&own], &[&namesake]), [false, false], "{curve:?}");
    }
    // OpenSSL does not match a wildcard in a name with an underscore.
    let own = Holder::new(CURVES[0], "pd", None, &[NO_CA, ("subjectAltName", "DNS:*.my_pd.example")]);
    assert_eq!(accepted_at("a.my_pd.example", &[&own], &[&own]), [true, true]);
}
