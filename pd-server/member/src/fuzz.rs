//! Fuzz target for the handshake between members.

use crate::directory::identity::MemberIdentity;

/// A handshake message that can be decoded must survive encoding and decoding.
fn handshake(data: &[u8]) {
    if let Ok(identity) = MemberIdentity::parse(data) {
        assert_eq!(MemberIdentity::parse(&identity.to_bytes()), Ok(identity.clone()));
        let _ = (identity.member(), identity.agreed_member());
    }
}

type Parser = (&'static str, fn(&[u8]), &'static [&'static str]);

/// Each parser with its name and some valid inputs.
pub const PARSERS: &[Parser] = &[("handshake", handshake, &["\n\u{3}pd1\u{10}\u{7}"])];
