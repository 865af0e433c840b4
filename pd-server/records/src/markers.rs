//! Markers that tools such as BR set on the cluster while they restore it. Only the presence of a marker's
//! key counts.

use bytes::Bytes;
use pd_kv::keys::Keys;
use pd_kv::state::{Kv, KvError, Op, Txn, Writer};

#[derive(Clone, Copy, Debug)]
pub enum Marker {
    /// A tool restores the cluster from snapshots of its disks.
    SnapshotRecovering,
    /// A point-in-time recovery is running.
    PitrRestoreMode,
}

impl Marker {
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "snapshot-recovering" => Some(Self::SnapshotRecovering),
            "pitr-restore-mode" => Some(Self::PitrRestoreMode),
            _ => None,
        }
    }

    pub async fn is_set(self, kv: &Kv, keys: &Keys) -> Result<bool, KvError> {
        let key = self.key(keys);
        kv.off_thread(move |kv| Ok(kv.get(&key)?.is_some())).await
    }

    pub async fn set(self, writer: &Writer, keys: &Keys, is_set: bool) -> Result<(), KvError> {
        let key = self.key(keys);
        let op = if is_set { Op::put(key, Bytes::from_static(b"on")) } else { Op::delete(key) };
        writer.txn(Txn::of(vec![op])).await.map(drop)
    }

    pub fn key(self, keys: &Keys) -> Bytes {
        match self {
            Self::SnapshotRecovering => keys.snapshot_recovering(),
            Self::PitrRestoreMode => keys.pitr_restore_mode(),
        }
    }
}
