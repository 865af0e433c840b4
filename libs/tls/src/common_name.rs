//! Reads the common name of a certificate. `rustls` does not provide it, and OpenSSL 3.0 takes about as long
//! to parse a certificate as a whole handshake takes.

use crate::der::{VERSION, first};

/// Tags of the elements that are looked for.
const OBJECT_ID: u8 = 0x06;
const TEXTS: [u8; 4] = [0x0c, 0x13, 0x14, 0x16];
/// The object ID 2.5.4.3 of the common name.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

/// The common name of the certificate's subject. If there are several, the last one counts, as in Go. `None`
/// if there is none or the certificate cannot be read.
pub fn common_name(certificate: &[u8]) -> Option<String> {
    let signed = first(certificate)?.content;
    let mut fields = first(signed)?.content;
    // The version is optional.
    let version = first(fields)?;
    if version.tag == VERSION {
        fields = version.rest;
    }
    // Serial number, algorithm, issuer and validity come before the subject.
    for _ in 0..4 {
        fields = first(fields)?.rest;
    }
    let mut names = first(fields)?.content;
    let mut found = None;
    while !names.is_empty() {
        let set = first(names)?;
        names = set.rest;
        let mut attributes = set.content;
        while !attributes.is_empty() {
            let attribute = first(attributes)?;
            attributes = attribute.rest;
            let kind = first(attribute.content)?;
            let value = first(kind.rest)?;
            if kind.tag == OBJECT_ID && kind.content == COMMON_NAME && TEXTS.contains(&value.tag) {
                found = Some(std::str::from_utf8(value.content).ok()?.to_owned());
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
        let content = parts.concat();
        let mut bytes = vec![tag];
        match u8::try_from(content.len()) {
            Ok(length) if length < 0x80 => bytes.push(length),
            _ => {
                bytes.push(0x82);
                bytes.extend(u16::try_from(content.len()).unwrap().to_be_bytes());
            }
        }
        bytes.extend(content);
        bytes
    }

    fn attribute(id: &[u8], tag: u8, value: &str) -> Vec<u8> {
        let pair = element(0x30, &[&element(OBJECT_ID, &[id]), &element(tag, &[value.as_bytes()])]);
        element(0x31, &[&pair])
    }

    fn certificate(subject: &[&[u8]]) -> Vec<u8> {
        let version = element(VERSION, &[&element(0x02, &[&[2]])]);
        let issuer = element(0x30, &[&attribute(COMMON_NAME, 0x0c, "the issuer")]);
        let other = element(0x30, &[]);
        let serial = element(0x02, &[&[7; 20]]);
        let subject = element(0x30, subject);
        let fields: [&[u8]; 7] = [&version, &serial, &other, &issuer, &other, &subject, &[0x30, 0]];
        element(0x30, &[&element(0x30, &fields), &[0x03, 1, 0]])
    }

    #[test]
    fn the_subject_is_read_and_not_the_issuer() {
        let organisation = attribute(&[0x55, 0x04, 0x0a], 0x0c, &"long ".repeat(60));
        let name = attribute(COMMON_NAME, 0x13, "pd-1");
        assert_eq!(common_name(&certificate(&[&organisation, &name])).as_deref(), Some("pd-1"));
        let second = attribute(COMMON_NAME, 0x0c, "TiDB");
        assert_eq!(common_name(&certificate(&[&name, &second])).as_deref(), Some("TiDB"));
        assert_eq!(common_name(&certificate(&[&organisation])), None);
    }

    #[test]
    fn a_cut_certificate_has_no_name() {
        let whole = certificate(&[&attribute(COMMON_NAME, 0x0c, "pd-1")]);
        for end in 0..whole.len() {
            assert_eq!(common_name(&whole[..end]), None, "{end}");
        }
        for at in 0..whole.len() {
            for byte in [0, 0x7f, 0x80, 0x84, 0xff] {
                let mut changed = whole.clone();
                changed[at] = byte;
                // It only must not panic.
                let _ = common_name(&changed);
            }
        }
    }
}
