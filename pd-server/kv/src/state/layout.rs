//! The layout of the state machine in its map, which has four kinds of keys.
//!
//! ```text
//! m <name>                       -> data without versions: the mark, the revision, the start of the history
//! m/derived/ <name>              -> what a start could otherwise learn only by reading all versions
//! d <key, escaped> <rev> <sub>   -> one version of a key: counters and value, or a deletion
//! r <rev> <sub>                  -> the key that this write changed: the history in order, for watches and compaction
//! ```
//! `rev` has 8 bytes and `sub` has 4, both big-endian. `sub` numbers the writes of one revision. Keys are
//! escaped so that their encoded bytes sort like the keys themselves: a zero byte becomes `00 ff`, and
//! `00 01` ends the key.

use bytes::Bytes;
use prost::Message;
use raft_core::Mark;

use super::model::{KeyValue, Revision};

pub(super) const MARK: &[u8] = b"m/mark";
/// The newest revision, as 8 bytes big-endian.
pub(super) const REVISION: &[u8] = b"m/revision";
/// The first revision that is still readable, as 8 bytes big-endian.
pub(super) const COMPACTED: &[u8] = b"m/compacted";

/// The prefix of the following keys. They count only if [`MarkRecord::has_derived`] says so.
pub(super) const DERIVED: &[u8] = b"m/derived/";
/// The bytes in use, as a [`UsageRecord`].
pub(super) const USAGE: &[u8] = b"m/derived/usage";
/// Followed by a prefix of keys: the bytes that these use, as 8 bytes big-endian.
pub(super) const PREFIX_USAGE: &[u8] = b"m/derived/prefix/";
/// Followed by a key that is attached to a lease: that lease, as 8 bytes big-endian.
pub(super) const LEASE_OF: &[u8] = b"m/derived/lease/";

const DATA: u8 = b'd';
const HISTORY: u8 = b'r';
const TERMINATOR: [u8; 2] = [0, 1];
/// Sorts after all versions of a key.
const AFTER_TERMINATOR: [u8; 2] = [0, 2];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub revision: Revision,
    pub sub: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct KeyVersion {
    #[prost(uint64, tag = "1")]
    pub create_revision: u64,
    /// 0 if the key was deleted.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    #[prost(uint64, tag = "3")]
    pub lease: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub value: Bytes,
}

/// The part of a [`KeyVersion`] without its value, which may be large. Decoding it skips the value.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Presence {
    /// 0 if the key was deleted.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The lease that the key is attached to, or 0.
    #[prost(uint64, tag = "3")]
    pub lease: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct MarkRecord {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(message, optional, tag = "3")]
    pub conf_state: Option<proto::eraftpb::ConfState>,
    /// The keys below [`DERIVED`] are up to date. Versions up to 1.1 do not maintain them, and drop this field
    /// with their first write.
    #[prost(bool, tag = "4")]
    pub has_derived: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct UsageRecord {
    #[prost(uint64, tag = "1")]
    pub total: u64,
    #[prost(uint64, tag = "2")]
    pub of_server_ids: u64,
}

impl MarkRecord {
    pub(super) fn of(mark: &Mark) -> Self {
        Self {
            index: mark.index,
            term: mark.term,
            conf_state: Some(mark.conf_state.clone()),
            has_derived: true,
        }
    }
}

impl KeyVersion {
    pub(super) fn of(kv: &KeyValue) -> Self {
        Self {
            create_revision: kv.create_revision.0,
            version: kv.version,
            lease: kv.lease,
            value: kv.value.clone(),
        }
    }

    pub(super) fn is_deletion(&self) -> bool {
        self.version == 0
    }

    pub(super) fn into_key_value(self, key: Bytes, mod_revision: Revision) -> KeyValue {
        KeyValue {
            key,
            value: self.value,
            create_revision: Revision(self.create_revision),
            mod_revision,
            version: self.version,
            lease: self.lease,
        }
    }

    pub(super) fn encoded(&self) -> Vec<u8> {
        self.encode_to_vec()
    }
}

/// The start of all versions of a key, and the end (exclusive) of all smaller keys.
pub(super) fn data_start(key: &[u8]) -> Vec<u8> {
    escaped(key, TERMINATOR, 0)
}

/// The end (exclusive) of all versions of a key.
pub(super) fn data_end(key: &[u8]) -> Vec<u8> {
    escaped(key, AFTER_TERMINATOR, 0)
}

/// The end (exclusive) of the versions of all keys.
pub(super) fn all_data_end() -> Vec<u8> {
    vec![DATA + 1]
}

pub(super) fn all_data_start() -> Vec<u8> {
    vec![DATA]
}

pub(super) fn data_key(key: &[u8], at: Position) -> Vec<u8> {
    let mut out = escaped(key, TERMINATOR, 12);
    push_position(&mut out, at);
    out
}

pub(super) fn parse_data_key(data_key: &[u8]) -> Option<(Bytes, Position)> {
    let (head, position) = data_key.split_at_checked(data_key.len().checked_sub(12)?)?;
    let body = head.strip_prefix(&[DATA])?.strip_suffix(&TERMINATOR)?;
    let mut key = Vec::with_capacity(body.len());
    let mut bytes = body.iter();
    while let Some(&byte) = bytes.next() {
        if byte == 0 && bytes.next() != Some(&0xff) {
            return None;
        }
        key.push(byte);
    }
    Some((key.into(), parse_position(position)?))
}

/// The position in the history of the write that made this version.
pub(super) fn data_position(data_key: &[u8]) -> Option<Position> {
    parse_position(data_key.split_at_checked(data_key.len().checked_sub(12)?)?.1)
}

/// The part of a data key that all versions of its key share, which is [`data_start`] of that key.
pub(super) fn data_prefix(data_key: &[u8]) -> &[u8] {
    &data_key[..data_key.len().saturating_sub(12)]
}

pub(super) fn history_key(at: Position) -> Vec<u8> {
    let mut out = Vec::with_capacity(13);
    out.push(HISTORY);
    push_position(&mut out, at);
    out
}

/// The history key of the first write of a revision.
pub(super) fn history_start(revision: Revision) -> Vec<u8> {
    history_key(Position { revision, sub: 0 })
}

pub(super) fn history_end() -> Vec<u8> {
    vec![HISTORY + 1]
}

pub(super) fn parse_history_key(key: &[u8]) -> Option<Position> {
    parse_position(key.strip_prefix(&[HISTORY])?)
}

fn escaped(key: &[u8], terminator: [u8; 2], spare: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + 3 + spare);
    out.push(DATA);
    for &byte in key {
        out.push(byte);
        if byte == 0 {
            out.push(0xff);
        }
    }
    out.extend_from_slice(&terminator);
    out
}

fn push_position(out: &mut Vec<u8>, at: Position) {
    out.extend_from_slice(&at.revision.0.to_be_bytes());
    out.extend_from_slice(&at.sub.to_be_bytes());
}

fn parse_position(bytes: &[u8]) -> Option<Position> {
    let (revision, sub) = bytes.split_at_checked(8)?;
    Some(Position {
        revision: Revision(u64::from_be_bytes(revision.try_into().ok()?)),
        sub: u32::from_be_bytes(sub.try_into().ok()?),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, proptest};

    use super::*;

    proptest! {
        #[test]
        fn keys_keep_their_order_and_come_back(
            a in prop::collection::vec(prop::sample::select(vec![0u8, 1, 2, 254, 255]), 0..5),
            b in prop::collection::vec(prop::sample::select(vec![0u8, 1, 2, 254, 255]), 0..5),
            revisions in (any::<u64>(), any::<u64>()),
            subs in (any::<u32>(), any::<u32>()),
        ) {
            let at = Position { revision: Revision(revisions.0), sub: subs.0 };
            let bt = Position { revision: Revision(revisions.1), sub: subs.1 };
            assert_eq!(data_key(&a, at).cmp(&data_key(&b, bt)), (&a, at).cmp(&(&b, bt)));
            assert_eq!(parse_data_key(&data_key(&a, at)), Some((Bytes::from(a.clone()), at)));
            assert_eq!(data_position(&data_key(&a, at)), Some(at));
            assert_eq!(data_prefix(&data_key(&a, at)), data_start(&a));
            assert!(data_start(&a) < data_key(&a, at) && data_key(&a, at) < data_end(&a));
            if a < b {
                assert!(data_end(&a) < data_start(&b));
            }
            assert_eq!(history_key(at).cmp(&history_key(bt)), at.cmp(&bt));
            assert_eq!(parse_history_key(&history_key(at)), Some(at));
        }
    }
}
