//! tikv/pd's tools, such as `pd-recover`, write PD's own records directly to etcd. Clients may not write
//! these keys here, so this module recognizes the tools' transactions and carries out what they mean.

mod lost_group;
mod own_numbers;

use pd_kv::etcd::{Transaction, TransactionError, TransactionResult};
use pd_kv::state::KvError;

use self::lost_group::LostGroup;
use self::own_numbers::Raise;
use crate::LeaderSession;

/// Why the transaction of a client failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientTxnError {
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The tool has written something else than a number.
    #[error("{0}")]
    Malformed(String),
    /// What the tool wants would harm the cluster.
    #[error("{0}")]
    Rejected(String),
    #[error("the records of this group are being changed; try again")]
    Contended,
    #[error("not leader")]
    NotLeader,
}

impl From<KvError> for ClientTxnError {
    fn from(error: KvError) -> Self {
        Self::Transaction(error.into())
    }
}

impl LeaderSession {
    /// Executes a transaction of etcd's API. The caller must check afterwards that this member still leads.
    pub async fn client_txn(&self, txn: Transaction) -> Result<TransactionResult, ClientTxnError> {
        if let Some(raise) = Raise::of(&txn, &self.keys) {
            raise.execute(self).await
        } else if let Some(lost) = LostGroup::of(&txn) {
            lost.take_id(self).await
        } else {
            Ok(self.etcd.txn(txn).await?)
        }
    }
}
