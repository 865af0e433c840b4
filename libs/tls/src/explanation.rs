//! Says in plain words why a certificate or a connection is rejected, and what to do about it. The texts of
//! `rustls` are often only the names of its values.

use std::io;
use std::sync::Arc;

use rustls::{AlertDescription, CertificateError, Error, OtherError, PeerIncompatible};

pub const ACCEPTED_KEYS: &str = "a key of type RSA (2,048 to 8,192 bits), P-256, P-384, P-521 or Ed25519";

const NOTHING_IN_COMMON: &str =
    "both sides need TLS 1.2 or 1.3, a key exchange with X25519, P-256 or P-384, and AES-GCM or ChaCha20";

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Fault(String);

/// A fault of a certificate for which `rustls` has no value of its own.
pub fn fault(text: impl Into<String>) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(Fault(text.into()))))
}

pub fn of_certificate(error: &CertificateError) -> String {
    let text = match error {
        CertificateError::Other(OtherError(fault)) => return fault.to_string(),
        CertificateError::NotValidForNameContext { expected, presented } => {
            let listed = match presented.is_empty() {
                true => "it lists no host in subjectAltName".to_owned(),
                false => format!("its subjectAltName lists only {}", presented.join(", ")),
            };
            let host = expected.to_str();
            return format!(
                "the certificate is not valid for {host}, because {listed}; reissue it with {host} in subjectAltName"
            );
        }
        CertificateError::Expired => "the certificate has expired; renew it",
        CertificateError::NotValidYet => "the certificate is not valid yet; is this machine's clock right?",
        CertificateError::UnknownIssuer => {
            "the certificate is not signed by a trusted CA; reissue it from one, add its CA to the CA file, or append the \
             intermediate CAs to the certificate"
        }
        CertificateError::InvalidPurpose => {
            "the extendedKeyUsage of the certificate or of one of its CAs does not allow this use; reissue it with \
             clientAuth, and for a member or store also with serverAuth"
        }
        CertificateError::ApplicationVerificationFailure => {
            "the certificate's common name is not in cert-allowed-cn; add it there, or reissue the certificate"
        }
        CertificateError::BadSignature => {
            "the handshake is not correctly signed with the certificate's key; check that the key file belongs to it"
        }
        _ => "the certificate is damaged; reissue it",
    };
    text.to_owned()
}

pub fn of_error(error: &Error) -> String {
    let text = match error {
        Error::InvalidCertificate(error) => {
            return format!("the other side is not trusted: {}", of_certificate(error));
        }
        Error::AlertReceived(alert) => return of_alert(*alert),
        Error::General(text) => text.as_str(),
        Error::NoCertificatesPresented => {
            "the other side has sent no certificate; give it one from a trusted CA"
        }
        Error::PeerIncompatible(
            PeerIncompatible::NoSignatureSchemesInCommon
            | PeerIncompatible::NoCertificateRequestSignatureSchemesInCommon,
        ) => {
            "the other side does not support this program's kind of key; reissue the certificate with RSA or P-256"
        }
        Error::PeerIncompatible(_) => {
            return format!("the other side is not compatible: {NOTHING_IN_COMMON}");
        }
        Error::NoApplicationProtocol => "the other side offers neither HTTP/1.1 nor HTTP/2",
        Error::DecryptError => "a message cannot be decrypted, so it was probably modified in transit",
        Error::FailedToGetCurrentTime => "this machine's clock cannot be read",
        Error::FailedToGetRandomBytes => "this machine provides no random numbers",
        _ => "the other side has sent a message that violates the TLS protocol",
    };
    text.to_owned()
}

/// `pd-ctl` recognizes the texts for `AccessDenied` and `CertificateRequired`, and adds advice.
fn of_alert(alert: AlertDescription) -> String {
    let reason = match alert {
        AlertDescription::CertificateRequired => {
            return "the server requires a client certificate".to_owned();
        }
        AlertDescription::HandshakeFailure
        | AlertDescription::InsufficientSecurity
        | AlertDescription::ProtocolVersion => {
            return format!(
                "the other side rejects the handshake, and its log says why: {NOTHING_IN_COMMON}"
            );
        }
        AlertDescription::AccessDenied => "its common name is not allowed",
        AlertDescription::CertificateExpired => {
            "it has expired or is not valid yet; renew it, or check the clocks"
        }
        AlertDescription::UnknownCA => {
            "it is not signed by a CA that is trusted there; reissue it from such a CA"
        }
        AlertDescription::UnsupportedCertificate => {
            "it is not meant for this use; reissue it with clientAuth in extendedKeyUsage, and for a member or store also \
             with serverAuth"
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateRevoked
        | AlertDescription::CertificateUnknown
        | AlertDescription::DecryptError => "the log of the other side says why",
        other => {
            return format!("the other side has closed the connection with TLS alert {}", u8::from(other));
        }
    };
    format!("the other side rejects this program's certificate: {reason}")
}

/// Replaces the text of an error that comes from `rustls`. Other errors stay as they are.
pub fn reworded(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|cause| cause.downcast_ref::<Error>()) {
        Some(cause) => io::Error::new(error.kind(), of_error(cause)),
        None => error,
    }
}
