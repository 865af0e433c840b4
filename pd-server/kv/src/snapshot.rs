//! Encodes the newest version of each key as a snapshot file, from which [`restore`](crate::restore) starts a new group.
//! `api::SnapshotEncoder` describes the format.

use std::io;

use api::{ClusterKeys, SnapshotEncoder, SnapshotHead};

use crate::keys::Keys;
use crate::state::{KeyRange, Kv, KvError, PageLimit, Phase, Revision};

/// Limit for one part.
const PAGE: PageLimit = PageLimit { keys: 10_000, bytes: 1 << 20 };

/// A snapshot that is being read, part by part.
pub struct Snapshot {
    keys: Keys,
    revision: Revision,
    /// The keys that are still to be read.
    rest: KeyRange,
    encoder: SnapshotEncoder,
}

impl Snapshot {
    /// # Errors
    /// The record of a hand-back cannot be encoded.
    pub fn begin(kv: &Kv, cluster_id: u64) -> Result<Self, KvError> {
        let (phase, revision) = (kv.phase(), kv.revision());
        let mut encoder = SnapshotEncoder::new(SnapshotHead { cluster_id, revision: revision.0 });
        if let Phase::HandedBack(record) = phase {
            serde_json::to_vec(&*record)
                .map_err(io::Error::other)
                .and_then(|record| encoder.add(ClusterKeys::new(cluster_id).stopped().as_bytes(), &record))
                .map_err(|error| KvError::Storage(error.to_string()))?;
        }
        let rest = KeyRange { start: bytes::Bytes::new(), end: None };
        Ok(Self { keys: Keys::new(cluster_id), revision, rest, encoder })
    }

    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// Reads the next part from the disk, and returns it with the rest of the snapshot, if there is any.
    ///
    /// # Errors
    /// The disk fails, or the revision has been compacted meanwhile.
    pub fn next_part(mut self, kv: &Kv) -> Result<(Vec<u8>, Option<Self>), KvError> {
        let kvs = kv.first(&self.rest, PAGE, self.revision)?;
        let Some(last) = kvs.last() else { return Ok((self.encoder.finish(), None)) };
        // Leases end with their group, and the new group has its own members.
        for kv in kvs.iter().filter(|kv| kv.lease == 0 && !self.keys.is_of_this_group(&kv.key)) {
            self.encoder.add(&kv.key, &kv.value).map_err(|error| KvError::Storage(error.to_string()))?;
        }
        self.rest.start = KeyRange::single(last.key.clone()).end.unwrap_or_default();
        Ok((self.encoder.take(), Some(self)))
    }
}
