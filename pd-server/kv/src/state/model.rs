//! The data model of etcd: each key has three counters, and the whole state has one revision.

use bytes::Bytes;

/// Version number of the whole state. It rises by one with each transaction that writes. The empty state has
/// revision 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(pub u64);

impl Revision {
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyValue {
    pub key: Bytes,
    pub value: Bytes,
    /// The revision that created the key. A key that was deleted and written again counts as new.
    pub create_revision: Revision,
    pub mod_revision: Revision,
    /// Number of writes since the key was created. The first write makes it 1.
    pub version: u64,
    /// The lease that the key is attached to, or 0.
    pub lease: u64,
}

/// A range of keys. The start is inclusive, the end exclusive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRange {
    pub start: Bytes,
    /// `None` for a range without an end.
    pub end: Option<Bytes>,
}

impl KeyValue {
    /// Size of key and value in bytes.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

impl From<proto::mvccpb::KeyValue> for KeyValue {
    fn from(record: proto::mvccpb::KeyValue) -> Self {
        Self {
            key: record.key,
            value: record.value,
            create_revision: Revision(record.create_revision.unsigned_abs()),
            mod_revision: Revision(record.mod_revision.unsigned_abs()),
            version: record.version.unsigned_abs(),
            lease: record.lease.cast_unsigned(),
        }
    }
}

impl From<KeyValue> for proto::mvccpb::KeyValue {
    fn from(record: KeyValue) -> Self {
        let signed = |number| i64::try_from(number).unwrap_or(i64::MAX);
        Self {
            key: record.key,
            value: record.value,
            create_revision: signed(record.create_revision.0),
            mod_revision: signed(record.mod_revision.0),
            version: signed(record.version),
            lease: record.lease.cast_signed(),
        }
    }
}

impl KeyRange {
    pub fn single(key: impl Into<Bytes>) -> Self {
        let start = key.into();
        let mut end = Vec::with_capacity(start.len() + 1);
        end.extend_from_slice(&start);
        end.push(0);
        Self { start, end: Some(end.into()) }
    }

    pub fn between(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self { start: start.into(), end: Some(end.into()) }
    }

    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let start = prefix.into();
        let mut end = start.to_vec();
        while let Some(last) = end.pop() {
            if last < u8::MAX {
                end.push(last + 1);
                return Self { start, end: Some(end.into()) };
            }
        }
        Self { start, end: None }
    }

    /// Converts etcd's encoding. An empty `range_end` means the single key, and one zero byte means all keys
    /// from `key` on.
    pub fn from_etcd(key: Bytes, range_end: Bytes) -> Self {
        match range_end.as_ref() {
            b"" => Self::single(key),
            b"\0" => Self { start: key, end: None },
            _ => Self { start: key, end: Some(range_end) },
        }
    }

    /// Whether the range has exactly one key.
    pub fn is_single(&self) -> bool {
        let end = self.end.as_ref().and_then(|end| end.strip_prefix(self.start.as_ref()));
        end == Some(b"\0")
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        key >= self.start.as_ref() && self.end.as_ref().is_none_or(|end| key < end.as_ref())
    }

    /// Whether both bounds of `other` are within this range.
    pub(super) fn covers(&self, other: &Self) -> bool {
        self.start <= other.start
            && self.end.as_ref().is_none_or(|end| other.end.as_ref().is_some_and(|it| it <= end))
    }
}

/// Limits of one read: it returns keys until one of the limits is reached, and at least one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageLimit {
    pub keys: usize,
    /// Most bytes of keys and values.
    pub bytes: usize,
}

impl PageLimit {
    /// No limits. Use it only for ranges that are known to be small.
    pub const WHOLE: Self = Self { keys: usize::MAX, bytes: usize::MAX };

    /// Whether a page with this many keys takes another one, with which it has `bytes` bytes.
    pub(super) fn has_room(self, keys: usize, bytes: usize) -> bool {
        keys == 0 || keys < self.keys && bytes <= self.bytes
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResult {
    /// The newest revision at the time of the read. It goes into the headers of responses.
    pub revision: Revision,
    /// The first keys of the range, in order and without gaps.
    pub kvs: Vec<KeyValue>,
    pub count: u64,
    /// The range has more keys than were returned.
    pub more: bool,
}

impl RangeResult {
    pub(super) fn of_key(revision: Revision, kv: Option<KeyValue>) -> Self {
        Self { revision, count: kv.is_some().into(), kvs: Vec::from_iter(kv), more: false }
    }
}

/// The change of one key by a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub kind: EventKind,
    /// The key after the write. After a delete, only `key` and `mod_revision` are set.
    pub kv: KeyValue,
    /// The key before the write. `None` if it was absent or if its old value was compacted.
    pub prev_kv: Option<KeyValue>,
}

impl Event {
    /// Size of keys and values in bytes.
    pub fn bytes(&self) -> usize {
        self.kv.bytes() + self.prev_kv.as_ref().map_or(0, KeyValue::bytes)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    Put,
    Delete,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_contain_what_etcd_says() {
        let single = KeyRange::single("a");
        assert!(single.is_single() && !KeyRange::prefix("a").is_single());
        assert!(
            single.contains(b"a")
                && !single.contains(b"a\0")
                && !single.contains(b"")
                && !single.contains(b"b")
        );
        let prefix = KeyRange::prefix("a/");
        assert!(prefix.contains(b"a/") && prefix.contains(b"a/\xff\xff") && !prefix.contains(b"a0"));
        let top = KeyRange::prefix(&b"a\xff"[..]);
        assert_eq!(top.end.as_deref(), Some(&b"b"[..]));
        assert_eq!(KeyRange::prefix(&b"\xff\xff"[..]).end, None);
        assert_eq!(KeyRange::from_etcd("k".into(), Bytes::new()), KeyRange::single("k"));
        assert!(KeyRange::from_etcd("k".into(), Bytes::from_static(b"\0")).contains(b"\xff\xff"));
        assert_eq!(KeyRange::from_etcd("k".into(), "m".into()), KeyRange::between("k", "m"));
    }
}
