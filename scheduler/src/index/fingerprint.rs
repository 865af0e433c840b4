//! A hash of everything in a heartbeat except counters. Equal hashes mean that the Region did not change.

use crate::model::{Peer, PeerRole, RegionReport};

/// Hash of range, epoch, peers and leader. It is never 0, because 0 marks an empty line.
pub(crate) fn fingerprint(report: &RegionReport) -> u64 {
    let meta = &report.meta;
    let mut hash = mix(meta.epoch.version, meta.epoch.conf_ver);
    hash = bytes(hash, &meta.start_key);
    hash = bytes(hash, &meta.end_key);
    for p in &meta.peers {
        hash = peer(hash, p);
    }
    hash = mix(mix(hash, report.leader.id.0), report.leader.store.0);
    hash | 1
}

fn peer(hash: u64, peer: &Peer) -> u64 {
    let role = match peer.role {
        PeerRole::Voter => 0,
        PeerRole::Learner => 1,
        PeerRole::IncomingVoter => 2,
        PeerRole::DemotingVoter => 3,
    };
    mix(mix(hash, peer.id.0), peer.store.0 << 3 | role << 1 | u64::from(peer.is_witness))
}

fn bytes(hash: u64, bytes: &[u8]) -> u64 {
    let mut hash = mix(hash, bytes.len() as u64);
    let (words, remainder) = bytes.as_chunks();
    for word in words {
        hash = mix(hash, u64::from_le_bytes(*word));
    }
    let mut rest = [0; 8];
    rest[..remainder.len()].copy_from_slice(remainder);
    mix(hash, u64::from_le_bytes(rest))
}

/// Combines both halves of a 128-bit product, so that each input bit affects the whole result.
fn mix(hash: u64, word: u64) -> u64 {
    let product = u128::from(hash ^ 0x9E37_79B9_7F4A_7C15) * u128::from(word ^ 0xD6E8_FEB8_6659_FD93);
    (product >> 64) as u64 ^ product as u64
}
