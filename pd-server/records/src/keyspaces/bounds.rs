//! The key ranges of keyspaces, as Regions have them.

use std::ops::Range;

use bytes::Bytes;

use super::KEYSPACE_ID_MAX;

/// The first byte of all keys of a kind. It comes before the keyspace ID.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyMode {
    /// Keys that clients read and write without transactions.
    Raw,
    #[default]
    Txn,
}

impl KeyMode {
    /// The keys for which keyspaces get Regions with this `key-type` of the configuration.
    pub fn of_key_type(key_type: &str) -> Self {
        if key_type == "raw" { Self::Raw } else { Self::Txn }
    }
}

/// The keys of a keyspace: from its first key on, up to the first key of the next keyspace.
pub fn range(mode: KeyMode, keyspace_id: u32) -> Range<Bytes> {
    let prefix = match mode {
        KeyMode::Raw => b'r',
        KeyMode::Txn => b'x',
    };
    let end =
        if keyspace_id < KEYSPACE_ID_MAX { encode(prefix, keyspace_id + 1) } else { encode(prefix + 1, 0) };
    encode(prefix, keyspace_id)..end
}

/// TiKV stores keys in groups of 8 bytes, each followed by a marker for the number of padding bytes. These 4
/// bytes are one group.
fn encode(prefix: u8, keyspace_id: u32) -> Bytes {
    let [_, high, middle, low] = keyspace_id.to_be_bytes();
    Bytes::copy_from_slice(&[prefix, high, middle, low, 0, 0, 0, 0, 0xfb])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_follow_each_other() {
        let text = |mode, id| {
            let Range { start, end } = range(mode, id);
            (hex::encode(start), hex::encode(end))
        };
        assert_eq!(text(KeyMode::Txn, 0), ("7800000000000000fb".into(), "7800000100000000fb".into()));
        assert_eq!(text(KeyMode::Raw, 0x0102), ("7200010200000000fb".into(), "7200010300000000fb".into()));
        assert_eq!(text(KeyMode::Raw, KEYSPACE_ID_MAX).1, "7300000000000000fb");
        assert_eq!(range(KeyMode::Txn, 6).end, range(KeyMode::Txn, 7).start);
    }
}
