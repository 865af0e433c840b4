//! Fuzz target for the handshake between members.

use super::identity::MemberIdentity;

/// A handshake message that can be decoded must survive encoding and decoding.
pub fn handshake(data: &[u8]) {
    if let Ok(identity) = MemberIdentity::parse(data) {
        assert_eq!(MemberIdentity::parse(&identity.to_bytes()), Ok(identity.clone()));
        let _ = (identity.member(), identity.agreed_member());
    }
}
