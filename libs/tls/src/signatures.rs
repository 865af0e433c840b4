//! The accepted kinds of keys, and the signatures with which each side of a handshake proves that it has its
//! key.

use std::sync::Arc;

use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{HasPublic, Id, PKey, PKeyRef, Private, Public};
use openssl::rsa::Padding;
use openssl::sign::{self, RsaPssSaltlen};
use openssl::x509::X509Ref;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{Signer, SigningKey};
use rustls::{CertificateError, Error, ProtocolVersion, SignatureAlgorithm, SignatureScheme};

use crate::explanation::{ACCEPTED_KEYS, fault};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyKind {
    Rsa,
    Ecdsa(Nid),
    Ed25519,
}

/// The accepted signature schemes in the order of preference, each with its kind of key.
const SCHEMES: [(SignatureScheme, KeyKind); 10] = [
    (SignatureScheme::ECDSA_NISTP256_SHA256, KeyKind::Ecdsa(Nid::X9_62_PRIME256V1)),
    (SignatureScheme::ECDSA_NISTP384_SHA384, KeyKind::Ecdsa(Nid::SECP384R1)),
    (SignatureScheme::ECDSA_NISTP521_SHA512, KeyKind::Ecdsa(Nid::SECP521R1)),
    (SignatureScheme::ED25519, KeyKind::Ed25519),
    (SignatureScheme::RSA_PSS_SHA512, KeyKind::Rsa),
    (SignatureScheme::RSA_PSS_SHA384, KeyKind::Rsa),
    (SignatureScheme::RSA_PSS_SHA256, KeyKind::Rsa),
    (SignatureScheme::RSA_PKCS1_SHA512, KeyKind::Rsa),
    (SignatureScheme::RSA_PKCS1_SHA384, KeyKind::Rsa),
    (SignatureScheme::RSA_PKCS1_SHA256, KeyKind::Rsa),
];

impl KeyKind {
    /// Returns `None` for a key that is not accepted.
    fn of<T: HasPublic>(key: &PKeyRef<T>) -> Option<Self> {
        let kind = match key.id() {
            Id::RSA if (2048 / 8..=8192 / 8).contains(&key.size()) => Self::Rsa,
            Id::EC => Self::Ecdsa(key.ec_key().ok()?.group().curve_name()?),
            Id::ED25519 => Self::Ed25519,
            _ => return None,
        };
        SCHEMES.iter().any(|(_, accepted)| *accepted == kind).then_some(kind)
    }

    /// Whether a key of this kind may sign with the scheme. TLS 1.3 ties each scheme of ECDSA to one curve,
    /// and allows RSA only with PSS.
    fn may_use(self, scheme: SignatureScheme, version: ProtocolVersion) -> bool {
        let Some((_, needed)) = SCHEMES.into_iter().find(|(accepted, _)| *accepted == scheme) else {
            return false;
        };
        let is_tls12 = version == ProtocolVersion::TLSv1_2;
        match (self, needed) {
            (Self::Rsa, Self::Rsa) => is_tls12 || is_pss(scheme),
            (Self::Ecdsa(_), Self::Ecdsa(_)) if is_tls12 => true,
            _ => self == needed,
        }
    }
}

pub fn schemes() -> Vec<SignatureScheme> {
    SCHEMES.iter().map(|(scheme, _)| *scheme).collect()
}

/// Returns `None` for Ed25519, which hashes the message itself.
fn digest(scheme: SignatureScheme) -> Option<MessageDigest> {
    use SignatureScheme as S;
    match scheme {
        S::ECDSA_NISTP256_SHA256 | S::RSA_PSS_SHA256 | S::RSA_PKCS1_SHA256 => Some(MessageDigest::sha256()),
        S::ECDSA_NISTP384_SHA384 | S::RSA_PSS_SHA384 | S::RSA_PKCS1_SHA384 => Some(MessageDigest::sha384()),
        S::ECDSA_NISTP521_SHA512 | S::RSA_PSS_SHA512 | S::RSA_PKCS1_SHA512 => Some(MessageDigest::sha512()),
        _ => None,
    }
}

fn is_pss(scheme: SignatureScheme) -> bool {
    use SignatureScheme as S;
    matches!(scheme, S::RSA_PSS_SHA256 | S::RSA_PSS_SHA384 | S::RSA_PSS_SHA512)
}

/// The key of a certificate, if it is of an accepted kind.
pub fn public_key(certificate: &X509Ref) -> Result<PKey<Public>, CertificateError> {
    certificate.public_key().ok().filter(|key| KeyKind::of(key).is_some()).ok_or_else(|| {
        fault(format!(
            "the certificate's key is too weak or of an unsupported kind; reissue the certificate with {ACCEPTED_KEYS}"
        ))
    })
}

/// Whether the signature was made with this key, and with a scheme that this version of TLS allows for the
/// key.
pub fn is_valid<T: HasPublic>(
    key: &PKeyRef<T>,
    version: ProtocolVersion,
    scheme: SignatureScheme,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let verify = || -> Result<bool, ErrorStack> {
        let mut verifier = match digest(scheme) {
            Some(digest) => sign::Verifier::new(digest, key)?,
            None => sign::Verifier::new_without_digest(key)?,
        };
        if is_pss(scheme) {
            verifier.set_rsa_padding(Padding::PKCS1_PSS)?;
            verifier.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        verifier.verify_oneshot(signature, message)
    };
    KeyKind::of(key).is_some_and(|kind| kind.may_use(scheme, version)) && verify().unwrap_or(false)
}

/// Loads a private key, or returns `None` if it is damaged or not accepted. OpenSSL signs only with the keys
/// that `ring` lacks, such as P-521 and RSA with more than 4,096 bits.
pub fn signing_key(der: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    if let Ok(key) = any_supported_type(der) {
        return Some(key);
    }
    let key = PKey::private_key_from_der(der.secret_der()).ok()?;
    let kind = KeyKind::of(&key)?;
    Some(Arc::new(OpensslKey { key, kind }))
}

/// Whether the private key belongs to the public one.
pub fn is_pair(private: &dyn SigningKey, public: &PKeyRef<Public>) -> bool {
    const MESSAGE: &[u8] = b"a test of the key";
    let Some(signer) = private.choose_scheme(&schemes()) else { return false };
    let Ok(signature) = signer.sign(MESSAGE) else { return false };
    is_valid(public, ProtocolVersion::TLSv1_3, signer.scheme(), MESSAGE, &signature)
}

#[derive(Debug)]
struct OpensslKey {
    key: PKey<Private>,
    kind: KeyKind,
}

impl SigningKey for OpensslKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let (scheme, _) =
            SCHEMES.into_iter().find(|(scheme, kind)| *kind == self.kind && offered.contains(scheme))?;
        Some(Box::new(OpensslSigner { key: self.key.clone(), scheme }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.kind {
            KeyKind::Rsa => SignatureAlgorithm::RSA,
            KeyKind::Ecdsa(_) => SignatureAlgorithm::ECDSA,
            KeyKind::Ed25519 => SignatureAlgorithm::ED25519,
        }
    }
}

#[derive(Debug)]
struct OpensslSigner {
    key: PKey<Private>,
    scheme: SignatureScheme,
}

impl Signer for OpensslSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature = || -> Result<Vec<u8>, ErrorStack> {
            let mut signer = match digest(self.scheme) {
                Some(digest) => sign::Signer::new(digest, &self.key)?,
                None => sign::Signer::new_without_digest(&self.key)?,
            };
            if is_pss(self.scheme) {
                signer.set_rsa_padding(Padding::PKCS1_PSS)?;
                signer.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
            }
            signer.sign_oneshot_to_vec(message)
        };
        signature().map_err(|_| Error::General("OpenSSL could not sign with this program's key".to_owned()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

#[cfg(test)]
mod tests {
    use openssl::ec::{EcGroup, EcKey};
    use openssl::rsa::Rsa;
    use rustls::ProtocolVersion::{TLSv1_2, TLSv1_3};

    use super::*;

    const MESSAGE: &[u8] = b"handshake";

    fn ecdsa(curve: Nid) -> PKey<Private> {
        PKey::from_ec_key(EcKey::generate(&EcGroup::from_curve_name(curve).unwrap()).unwrap()).unwrap()
    }

    fn rsa(bits: u32) -> PKey<Private> {
        PKey::from_rsa(Rsa::generate(bits).unwrap()).unwrap()
    }

    fn signed(key: &PKey<Private>, scheme: SignatureScheme) -> Vec<u8> {
        OpensslSigner { key: key.clone(), scheme }.sign(MESSAGE).unwrap()
    }

    #[test]
    fn a_signature_counts_only_with_an_accepted_key_and_a_scheme_that_fits_it() {
        use SignatureScheme as S;
        let (large, small, p256) = (rsa(2048), rsa(1024), ecdsa(Nid::X9_62_PRIME256V1));
        for (key, scheme, expected) in [
            (&p256, S::ECDSA_NISTP256_SHA256, [true, true]),
            (&ecdsa(Nid::SECP521R1), S::ECDSA_NISTP521_SHA512, [true, true]),
            (&PKey::generate_ed25519().unwrap(), S::ED25519, [true, true]),
            (&large, S::RSA_PSS_SHA256, [true, true]),
            (&large, S::RSA_PKCS1_SHA256, [true, false]),
            (&p256, S::ECDSA_NISTP384_SHA384, [true, false]),
            (&p256, S::RSA_PKCS1_SHA256, [false, false]),
            (&large, S::RSA_PKCS1_SHA1, [false, false]),
            (&small, S::RSA_PSS_SHA256, [false, false]),
            (&ecdsa(Nid::SECP224R1), S::ECDSA_NISTP256_SHA256, [false, false]),
        ] {
            let signature = signed(key, scheme);
            let found = [TLSv1_2, TLSv1_3].map(|version| is_valid(key, version, scheme, MESSAGE, &signature));
            assert_eq!(found, expected, "{scheme:?} with a key of {} bits", key.bits());
        }
    }

    #[test]
    fn a_signature_of_another_key_or_message_is_rejected() {
        let scheme = SignatureScheme::ECDSA_NISTP256_SHA256;
        let (key, other) = (ecdsa(Nid::X9_62_PRIME256V1), ecdsa(Nid::X9_62_PRIME256V1));
        let signature = signed(&key, scheme);
        assert!(is_valid(&key, TLSv1_3, scheme, MESSAGE, &signature));
        assert!(!is_valid(&other, TLSv1_3, scheme, MESSAGE, &signature));
        assert!(!is_valid(&key, TLSv1_3, scheme, b"another handshake", &signature));
        assert!(!is_valid(&key, TLSv1_3, scheme, MESSAGE, b""));
    }
}
