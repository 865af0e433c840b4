//! Responds to the questions that `rustls` asks about the other side of a handshake.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, ProtocolVersion, SignatureScheme,
};

use crate::authorities::{Authorities, Usage};
use crate::common_name::common_name;
use crate::{certificate, signatures};

tokio::task_local! {
    /// Receives the common name of a client that is refused because of this name. The error of `rustls`
    /// cannot contain it.
    pub static REFUSED_NAME: Arc<OnceLock<String>>;
}

/// Accepts servers and clients whose certificate comes from a trusted CA. A client also needs an allowed
/// common name.
#[derive(Debug)]
pub struct Verifier {
    pub authorities: Authorities,
    /// Without any, all names are allowed.
    pub allowed_names: Vec<String>,
}

impl Verifier {
    /// Verifies a certificate at the given time.
    pub fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage<'_>,
        at: UnixTime,
    ) -> Result<(), CertificateError> {
        self.authorities.verify(end_entity, intermediates, usage, at)?;
        if matches!(usage, Usage::Server(_)) || self.allowed_names.is_empty() {
            return Ok(());
        }
        let name = common_name(end_entity);
        if name.as_ref().is_some_and(|name| self.allowed_names.contains(name)) {
            return Ok(());
        }
        // This fails if the certificate is checked outside of a handshake. Then nobody needs the name.
        let _ = REFUSED_NAME.try_with(|refused| refused.set(name.unwrap_or_default()));
        Err(CertificateError::ApplicationVerificationFailure)
    }

    /// As with certificates, OpenSSL is asked only if webpki does not accept the signature.
    fn verify_signature(
        &self,
        version: ProtocolVersion,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.authorities.algorithms;
        let by_webpki = if version == ProtocolVersion::TLSv1_2 {
            verify_tls12_signature(message, cert, signed, algorithms)
        } else {
            verify_tls13_signature(message, cert, signed, algorithms)
        };
        if by_webpki.is_ok() {
            return by_webpki;
        }
        let cert = certificate::parse(cert)?;
        let key = signatures::public_key(&cert)?;
        match signatures::is_valid(&key, version, signed.scheme, message, signed.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.authorities.subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(end_entity, intermediates, Usage::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(ProtocolVersion::TLSv1_2, message, cert, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(ProtocolVersion::TLSv1_3, message, cert, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signatures::schemes()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(end_entity, intermediates, Usage::Server(server_name), now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(ProtocolVersion::TLSv1_2, message, cert, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(ProtocolVersion::TLSv1_3, message, cert, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signatures::schemes()
    }
}
