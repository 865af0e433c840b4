//! Reads single facts from a certificate, without judging it.

use std::cell::RefCell;
use std::net::IpAddr;

use openssl::asn1::Asn1Time;
use openssl::nid::Nid;
use openssl::x509::{GeneralNameRef, X509, X509Ref};
use rustls::CertificateError;

thread_local! {
    /// The certificate that this thread parsed last, with its bytes. A new connection needs the same one three times, and
    /// OpenSSL 3.0 takes about as long to parse it as the rest of the handshake takes.
    static LAST_PARSED: RefCell<Option<(Vec<u8>, X509)>> = const { RefCell::new(None) };
}

pub fn parse(der: &[u8]) -> Result<X509, CertificateError> {
    LAST_PARSED.with_borrow_mut(|last| {
        if let Some((_, parsed)) = last.as_ref().filter(|(bytes, _)| bytes.as_slice() == der) {
            return Ok(parsed.clone());
        }
        let parsed = X509::from_der(der).map_err(|_| CertificateError::BadEncoding)?;
        *last = Some((der.to_vec(), parsed.clone()));
        Ok(parsed)
    })
}

/// The common name of the certificate's subject. If there are several, the last one counts, as in Go.
pub fn common_name(certificate: &X509Ref) -> Option<String> {
    certificate.subject_name().entries_by_nid(Nid::COMMONNAME).last()?.data().to_string().ok()
}

/// The host names and IP addresses in `subjectAltName`, for messages.
pub fn hosts(certificate: &X509Ref) -> Vec<String> {
    let Some(names) = certificate.subject_alt_names() else { return Vec::new() };
    names.iter().filter_map(host).collect()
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
