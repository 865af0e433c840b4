//! Reads single facts from a certificate, without judging it.

use std::net::IpAddr;

use openssl::asn1::Asn1Time;
use openssl::x509::{GeneralNameRef, X509, X509Ref};
use rustls::CertificateError;
use rustls::pki_types::ServerName;

pub fn parse(der: &[u8]) -> Result<X509, CertificateError> {
    X509::from_der(der).map_err(|_| CertificateError::BadEncoding)
}

/// The error for a certificate that lacks `expected`, with the hosts that it lists in `subjectAltName`.
pub fn lacks_host(certificate: &X509Ref, expected: &ServerName<'_>) -> CertificateError {
    let presented = certificate.subject_alt_names().map(|names| names.iter().filter_map(host).collect());
    CertificateError::NotValidForNameContext {
        expected: expected.to_owned(),
        presented: presented.unwrap_or_default(),
    }
}

fn host(name: &GeneralNameRef) -> Option<String> {
    if let Some(name) = name.dnsname() {
        // The name comes from the other side, and may contain control characters.
        return Some(name.escape_default().to_string());
    }
    let bytes = name.ipaddress()?;
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?;
    Some(address.to_string())
}

/// The time until the certificate expires, which is negative afterwards.
pub fn seconds_left(certificate: &X509Ref) -> Option<i64> {
    let left = Asn1Time::days_from_now(0).ok()?.diff(certificate.not_after()).ok()?;
    Some(i64::from(left.days) * 86_400 + i64::from(left.secs))
}
