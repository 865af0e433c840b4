//! Writes changes of placement rules or label rules of any size, completely or not at all.

use bytes::Bytes;
use pd_kv::audit_record::AuditRecord;
use pd_kv::keys::Keys;
use pd_kv::state::{KvError, StagedWrites, TXN_BYTES_MAX, Txn, Writer};
use pd_member::Members;
use raft_core::ProposeError;
use tracing::{info, warn};

use crate::RuleChangeError;

/// Writes the records of one owner during one leader term. The owner makes one change at a time.
pub(crate) struct RuleWriter {
    writer: Writer,
    members: Members,
    /// Large changes are staged below this key prefix.
    prefix: Bytes,
}

/// Finishes the large changes that the previous leader has left. A new leader must do this before it reads
/// any rules.
pub(crate) async fn finish_changes(writer: &Writer, keys: &Keys) -> Result<(), KvError> {
    for prefix in [keys.staged_placement_rules(), keys.staged_region_labels()] {
        let parts = StagedWrites::new(writer.clone(), prefix).finish().await?;
        if parts > 0 {
            info!(parts, "completed a rule change that the previous leader had begun");
        }
    }
    Ok(())
}

impl RuleWriter {
    pub fn new(writer: Writer, members: Members, prefix: Bytes) -> Self {
        Self { writer, members, prefix }
    }

    /// Finishes a large change that was interrupted.
    pub async fn finish(&self) -> Result<(), KvError> {
        StagedWrites::new(self.writer.clone(), self.prefix.clone()).finish().await.map(drop)
    }

    /// Writes a change. Returns false if the records are no longer those that the owner has read. Unless it
    /// returns true, call [`Self::finish`] before the next change.
    ///
    /// `shared` lists the keys that others than the owner write, too. A large change checks only the
    /// conditions on these keys, and writes them when it commits.
    pub async fn write(
        &self,
        txn: Txn,
        shared: &[Bytes],
        audit: &AuditRecord,
    ) -> Result<bool, RuleChangeError> {
        let writer = self.writer.audited(audit);
        let bytes = txn.bytes();
        if bytes <= TXN_BYTES_MAX {
            return Ok(writer.long_txn(txn).await?.succeeded);
        }
        self.check_members(bytes)?;
        let compares = txn.compares.into_iter().filter(|compare| shared.contains(&compare.key)).collect();
        let (then, own) = txn.then.into_iter().partition(|op| shared.contains(op.key()));
        let commit = Txn { compares, then, otherwise: Vec::new() };
        let staged = StagedWrites::new(writer, self.prefix.clone());
        staged.stage(own).await?;
        // Staging can take seconds, in which a member may have been rolled back.
        self.check_members(bytes)?;
        if !staged.commit(commit).await?.succeeded {
            return Ok(false);
        }
        staged.finish().await.map_err(|error| {
            warn!(%error, "a large rule change was interrupted; the next leader will complete it");
            // The change is committed, so the client must not be told that nothing was written.
            if error.is_leadership_lost() { KvError::from(ProposeError::Unknown) } else { error }
        })?;
        Ok(true)
    }

    /// Rejects a large change while a member could become leader that would see only a part of it.
    fn check_members(&self, bytes: usize) -> Result<(), RuleChangeError> {
        let Some(name) = self.members.without_staged_writes() else { return Ok(()) };
        Err(RuleChangeError::TooLarge(format!(
            "a change of {bytes} bytes exceeds the limit of {TXN_BYTES_MAX} bytes that applies while member {name} runs an \
             older version; upgrade it and try again"
        )))
    }
}
