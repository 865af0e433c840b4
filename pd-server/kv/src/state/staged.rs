//! Writes that are too large for one log entry, but must still be applied completely or not at all.
//!
//! The leader first stores the writes in parts below a prefix of their own, where they have no effect. One
//! small transaction then commits them. After that, each part is applied and deleted in one transaction. A
//! new leader finishes this work before it reads the records: it applies the remaining parts if they are
//! committed, and discards them otherwise.
//!
//! The log contains only plain transactions, so members of all versions keep the same state.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use raft_core::ProposeError;
use tracing::error;

use super::wire::WireTxn;
use super::{
    Compare, KeyRange, KeyValue, KvError, Op, PageLimit, Revision, TXN_BYTES_MAX, Txn, TxnResult, Writer,
};

/// Size of a part in bytes of keys and values. The leader proposes one part at a time, so Raft heartbeats and
/// the bound of timestamps never wait for more than this.
const PART_BYTES: usize = 256 << 10;
/// Pause before a proposal is repeated because Raft was busy.
const BUSY_PAUSE: Duration = Duration::from_millis(20);

/// The staged writes below one prefix, for the leader of one term. Only one task at a time may use a prefix.
#[derive(Clone)]
pub struct StagedWrites {
    writer: Writer,
    prefix: Bytes,
}

impl StagedWrites {
    pub fn new(writer: Writer, prefix: Bytes) -> Self {
        Self { writer, prefix }
    }

    /// Stores puts and deletions of single keys without applying them. Call [`Self::finish`] first, so that
    /// no parts of an earlier change are left.
    pub async fn stage(&self, ops: Vec<Op>) -> Result<(), KvError> {
        for (number, part) in parts(ops)?.into_iter().enumerate() {
            let value = WireTxn::from(&Txn::of(part)).encode_to_vec();
            self.write(&Txn::of(vec![Op::put(self.key(&format!("part/{number:08}")), value)])).await?;
        }
        Ok(())
    }

    /// Commits the staged writes together with `txn`, if its conditions hold. Call [`Self::finish`]
    /// afterwards in either case.
    pub async fn commit(&self, txn: Txn) -> Result<TxnResult, KvError> {
        self.write(&txn.then(Op::put(self.commit_key(), ""))).await
    }

    /// Applies the staged writes if they are committed, and discards them otherwise. Returns the number of
    /// parts that it has applied.
    pub async fn finish(&self) -> Result<usize, KvError> {
        let key = self.commit_key();
        let committed = self.writer.off_thread(move |kv| kv.get(&key)).await?.map(|found| found.mod_revision);
        let mut applied = 0;
        loop {
            let staged = self.clone();
            let Some(txn) = self.writer.off_thread(move |_| staged.next_part(committed)).await? else {
                break;
            };
            self.write(&txn).await?;
            applied += usize::from(committed.is_some());
        }
        if committed.is_some() {
            self.write(&Txn::of(vec![Op::delete(self.commit_key())])).await?;
        }
        Ok(applied)
    }

    /// The transaction that deletes the first remaining part, and applies it if it is committed. Blocks on
    /// the disk.
    fn next_part(&self, committed: Option<Revision>) -> Result<Option<Txn>, KvError> {
        let (parts, one) = (KeyRange::prefix(self.key("part/")), PageLimit { keys: 1, ..PageLimit::WHOLE });
        let Some(part) = self.writer.first(&parts, one, self.writer.revision())?.pop() else {
            return Ok(None);
        };
        let mut txn = Txn::of(vec![Op::delete(part.key.clone())]);
        let Some(committed) = committed else { return Ok(Some(txn)) };
        for op in decode(&part) {
            // A leader of a version without staged writes may have written the record since the commit.
            if self.writer.get(op.key())?.is_none_or(|found| found.mod_revision <= committed) {
                txn.then.push(op);
            }
        }
        Ok(Some(txn))
    }

    /// Proposes a transaction until Raft accepts it, so that only the end of the leader term interrupts a
    /// change.
    async fn write(&self, txn: &Txn) -> Result<TxnResult, KvError> {
        loop {
            match self.writer.transact(txn.clone()).await {
                Err(KvError::Propose(ProposeError::Busy(_))) => tokio::time::sleep(BUSY_PAUSE).await,
                result => return result,
            }
        }
    }

    /// The condition that no committed change still waits to be applied.
    pub fn is_not_half_applied(&self) -> Compare {
        Compare::absent(self.commit_key())
    }

    fn commit_key(&self) -> Bytes {
        self.key("committed")
    }

    fn key(&self, name: &str) -> Bytes {
        [&self.prefix[..], name.as_bytes()].concat().into()
    }
}

/// Divides operations into parts. It fails if a single operation does not fit into a log entry.
fn parts(ops: Vec<Op>) -> Result<Vec<Vec<Op>>, KvError> {
    let (mut parts, mut bytes) = (Vec::<Vec<Op>>::new(), 0);
    for op in ops {
        let size = op.bytes();
        if size > TXN_BYTES_MAX {
            return Err(KvError::TooManyBytes { found: size });
        }
        bytes += size;
        match parts.last_mut() {
            Some(part) if bytes <= PART_BYTES => part.push(op),
            Some(_) | None => {
                parts.push(vec![op]);
                bytes = size;
            }
        }
    }
    Ok(parts)
}

/// The writes in a part. A damaged part counts as empty, because it must not keep every member from leading.
fn decode(part: &KeyValue) -> Vec<Op> {
    let decoded = WireTxn::decode(&part.value[..]).map_err(|error| error.to_string()).and_then(Txn::try_from);
    decoded.map(|txn| txn.then).unwrap_or_else(|error| {
        error!(key = %String::from_utf8_lossy(&part.key), error, "a part of a large change is damaged and skipped");
        Vec::new()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_small_unless_a_single_record_is_large() {
        let put = |bytes: usize| Op::put("k", vec![0; bytes - 1]);
        let half = PART_BYTES / 2;
        let found = parts(vec![put(half), put(half), put(1), put(TXN_BYTES_MAX), put(1)]).unwrap();
        assert_eq!(found.iter().map(Vec::len).collect::<Vec<_>>(), [2, 1, 1, 1]);
        let found = TXN_BYTES_MAX + 1;
        assert_eq!(parts(vec![put(found)]).err(), Some(KvError::TooManyBytes { found }));
    }
}
