//! Encodes the newest version of each key as a snapshot file, from which [`restore`](crate::restore) starts a
//! new group. `formats::SnapshotEncoder` describes the format.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use disk::Cipher;
use formats::{ClusterKeys, SnapshotEncoder, SnapshotHead};
use prost::Message;
use proto::mvccpb;

use crate::data_dir::DataDir;
use crate::keys::Keys;
use crate::state::{KeyRange, KvError, PageLimit, Phase, Revision, StateView};

/// Limit for one part.
const PAGE: PageLimit = PageLimit { keys: 10_000, bytes: 1 << 20 };

/// A snapshot that is being read, part by part.
pub struct Snapshot {
    keys: Keys,
    revision: Revision,
    /// The keys that are still to be read.
    rest: KeyRange,
    encoder: SnapshotEncoder,
    cipher: Cipher,
    keeps_leases: bool,
}

impl Snapshot {
    /// If `kept_by` is an encrypted directory, the values are encrypted like its files, and the snapshot
    /// needs its master key.
    ///
    /// # Errors
    /// One of the first records cannot be encoded.
    pub fn begin(kv: &StateView, cluster_id: u64, kept_by: Option<&DataDir>) -> Result<Self, KvError> {
        let (phase, revision) = (kv.phase(), kv.revision());
        let head = SnapshotHead { cluster_id, revision: revision.0 };
        let secrets = kept_by.and_then(|dir| dir.record().encryption);
        let mut snapshot = Self {
            keys: Keys::new(cluster_id),
            revision,
            rest: KeyRange { start: bytes::Bytes::new(), end: None },
            encoder: if secrets.is_some() {
                SnapshotEncoder::encrypted(head)
            } else {
                SnapshotEncoder::new(head)
            },
            cipher: kept_by.map(|dir| dir.space().cipher().clone()).unwrap_or_default(),
            keeps_leases: false,
        };
        if let Some(secrets) = secrets {
            snapshot
                .encoder
                .add(b"secrets", &serde_json::to_vec(&secrets).map_err(failed)?)
                .map_err(failed)?;
        }
        if let Phase::HandedBack(record) = phase {
            snapshot.add(
                ClusterKeys::new(cluster_id).stopped().as_bytes(),
                &serde_json::to_vec(&*record).map_err(failed)?,
            )?;
        }
        Ok(snapshot)
    }

    fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), KvError> {
        self.encoder.add(key, &self.cipher.encrypt(key, value)).map_err(failed)
    }

    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// Marks this as the newest state that is left of the group, so that its settings are trusted. It keeps the
    /// leases, because their holders still rely on them. `log_end` is the record of [`Keys::provisional`].
    pub fn of_survivor(mut self, log_end: &[u8]) -> Result<Self, KvError> {
        self.add(&self.keys.recovery(), b"")?;
        self.add(&self.keys.provisional(), log_end)?;
        Ok(Self { keeps_leases: true, ..self })
    }

    /// Writes and syncs a file that only its owner can read, because the state can contain clients' secrets.
    pub fn save(self, kv: &StateView, path: &Path) -> io::Result<()> {
        let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        let mut rest = Some(self);
        while let Some(snapshot) = rest {
            let part;
            (part, rest) = snapshot.next_part(kv).map_err(io::Error::other)?;
            file.write_all(&part)?;
        }
        file.sync_all()
    }

    /// Reads the next part from the disk, and returns it with the rest of the snapshot, if there is any.
    ///
    /// # Errors
    /// The disk fails, or the revision has been compacted meanwhile.
    pub fn next_part(mut self, kv: &StateView) -> Result<(Vec<u8>, Option<Self>), KvError> {
        let kvs = kv.first(&self.rest, PAGE, self.revision)?;
        let Some(last) = kvs.last() else { return Ok((self.encoder.finish(), None)) };
        // The leases in a backup have long expired, and a new group needs the members only to shut them out.
        let is_for_tikv_pd = matches!(kv.phase(), Phase::HandedBack(_));
        let leases = self.keeps_leases.then(|| self.keys.leases());
        for kv in &kvs {
            let is_kept_lease = leases.as_ref().is_some_and(|leases| kv.key.starts_with(leases));
            if kv.lease == 0 && !self.keys.is_of_this_group(&kv.key) || is_kept_lease {
                self.add(&kv.key, &kv.value)?;
            } else if kv.lease != 0 && self.keeps_leases {
                // Locks and elections are decided by the revisions at which their keys were created.
                let record = mvccpb::KeyValue::from(kv.clone()).encode_to_vec();
                self.add(&[self.keys.leased_keys(), kv.key.clone()].concat(), &record)?;
            } else if let Some(key) = self.keys.as_former_member(&kv.key).filter(|_| !is_for_tikv_pd) {
                self.add(&key, &kv.value)?;
            }
        }
        self.rest.start = KeyRange::single(last.key.clone()).end.unwrap_or_default();
        Ok((self.encoder.take(), Some(self)))
    }
}

fn failed(error: impl Into<io::Error>) -> KvError {
    KvError::Storage(error.into().to_string())
}
