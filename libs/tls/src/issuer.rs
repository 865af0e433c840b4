//! Decides whether a certificate may issue others, by the rules of Go's `crypto/x509`. It reads the DER
//! itself, because neither `rustls` nor the `openssl` crate provides `basicConstraints`.

use crate::der::{VERSION, elements, first};

/// Tags of the elements that are looked for.
const BOOLEAN: u8 = 0x01;
const EXTENSIONS: u8 = 0xa3;
/// The content of the version field in X.509 v3.
const VERSION_3: &[u8] = &[0x02, 1, 2];
/// The bit in the first byte of `keyUsage`.
const KEY_CERT_SIGN: u8 = 0x04;

/// The object IDs of extensions.
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x0f];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x25];

/// The object IDs of purposes in `extendedKeyUsage`.
pub const SERVER_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];
pub const CLIENT_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 2];
const ANY_PURPOSE: &[u8] = &[0x55, 0x1d, 0x25, 0];

/// Whether the certificate may issue others for this purpose. One that cannot be read may not.
pub fn may_issue(certificate: &[u8], purpose: &[u8]) -> bool {
    read(certificate, purpose).unwrap_or(false)
}

fn read(certificate: &[u8], purpose: &[u8]) -> Option<bool> {
    let fields = first(first(certificate)?.content)?.content;
    let version = first(fields)?;
    if version.tag != VERSION || version.content != VERSION_3 {
        // Older versions have no extensions. Neither verifier accepts them as intermediate CAs.
        return Some(true);
    }
    let extensions = first(elements(fields).find(|field| field.tag == EXTENSIONS)?.content)?;
    let (mut is_ca, mut is_allowed) = (false, true);
    for extension in elements(extensions.content) {
        let id = first(extension.content)?;
        // The optional flag `critical` comes before the value.
        let value = || Some(first(elements(id.rest).last()?.content)?.content);
        match id.content {
            BASIC_CONSTRAINTS => {
                is_ca = first(value()?).is_some_and(|flag| flag.tag == BOOLEAN && flag.content != [0]);
            }
            // Go treats an empty `keyUsage` or `extendedKeyUsage` like a missing one.
            KEY_USAGE => {
                let (_unused_bits, bits) = value()?.split_first()?;
                is_allowed &= bits.iter().all(|byte| *byte == 0) || bits.first()? & KEY_CERT_SIGN != 0;
            }
            EXTENDED_KEY_USAGE => {
                let listed = value()?;
                is_allowed &= listed.is_empty()
                    || elements(listed).any(|id| id.content == purpose || id.content == ANY_PURPOSE);
            }
            _ => {}
        }
    }
    Some(is_ca && is_allowed)
}
