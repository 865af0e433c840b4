//! The external timestamp: a tool stores it, and TiDB clients read snapshots of that time.

use pd_kv::keys::{self, Keys};
use pd_kv::state::{Compare, Kv, KvError, Op, Txn, Writer};

/// Number of attempts to write while other clients change the timestamp.
const TRIES_MAX: usize = 16;

/// Why the external timestamp was not read or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExternalTimestampError {
    #[error(transparent)]
    Kv(#[from] KvError),
    /// The stored value cannot be read.
    #[error("external_timestamp: {0}")]
    Broken(#[from] keys::DecodeError),
    #[error("the external timestamp should not be larger than global ts")]
    Ahead,
    #[error("the external timestamp should be larger than current external timestamp")]
    Back,
    #[error("the external timestamp was changed concurrently, try again")]
    Contended,
}

/// Returns 0 if none is stored.
pub async fn external(kv: &Kv, keys: &Keys) -> Result<u64, ExternalTimestampError> {
    let key = keys.external_timestamp();
    let found = kv.off_thread(move |kv| kv.get(&key)).await?;
    Ok(found.map_or(Ok(0), |found| keys::decode_hex(&found.value))?)
}

/// Moves the external timestamp forward. It must not exceed `newest`, a timestamp that was just allocated.
pub async fn set_external(
    writer: &Writer,
    keys: &Keys,
    ts: u64,
    newest: u64,
) -> Result<(), ExternalTimestampError> {
    if ts > newest {
        return Err(ExternalTimestampError::Ahead);
    }
    for _ in 0..TRIES_MAX {
        let present = external(writer, keys).await?;
        if ts <= present {
            return Err(ExternalTimestampError::Back);
        }
        let key = keys.external_timestamp();
        let before = (present > 0).then(|| keys::encode_hex(present));
        let txn = Txn::of(vec![Op::put(key.clone(), keys::encode_hex(ts))]);
        if writer.txn(txn.when(Compare::unchanged(key, before))).await?.succeeded {
            return Ok(());
        }
    }
    Err(ExternalTimestampError::Contended)
}
