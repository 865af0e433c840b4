//! The parts of etcd's API that only the leader provides: client leases, and transactions that must be
//! resolved before they are proposed. Every write to a key that clients may write goes through this module.
//!
//! Only plain transactions get into the log, so that members of all versions apply it alike. An operation
//! that must read before it writes, such as the end of a lease, excludes the other writes to these keys while
//! it runs.

mod expiry_clock;
mod leases;
mod queue;
mod queue_calls;
mod transaction;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
pub use leases::RemainingTime;
use pd_limits::Budget;
pub use queue::{Queue, QueueEntry, QueueError, QueueObserver, QueueWaiter};
use tokio::sync::RwLock;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};
pub use transaction::{
    BranchResult, Condition, Operation, OperationResult, Put, RangeRead, Transaction, TransactionError,
    TransactionResult,
};

use self::expiry_clock::ExpiryClock;
use self::leases::{ENDED_TTL_S, Leases};
use self::queue_calls::QueueCalls;
use self::transaction::TransactionStep;
use crate::audit_record::AuditRecord;
use crate::keys::{self, Keys};
use crate::redaction::user_data;
use crate::state::{self, Compare, KeyRange, Kv, KvError, Op, Revision, Txn, TxnResult, Writer};

/// Shortest lease. This is etcd's limit with its default election timeout.
const TTL_S_MIN: i64 = 2;
/// Longest lease. This is etcd's limit.
const TTL_S_MAX: i64 = 9_000_000_000;
/// Most leases. A thousand TiDB servers have about 10,000.
const LEASES_MAX: usize = 100_000;
/// Most bytes of keys per lease. Its end deletes all of them, while other writes of clients wait.
const ATTACHED_BYTES_MAX: usize = 1 << 20;
/// Most keys and bytes of keys that one log entry deletes when leases end. A larger entry would delay
/// heartbeats.
const ENDED_KEYS_MAX: usize = 4_096;
const ENDED_BYTES_MAX: usize = 256 << 10;
/// Interval at which the leader looks for leases that nobody has kept alive.
const EXPIRY_PAUSE: Duration = Duration::from_millis(500);
/// Most expired leases that one log line names, and the most bytes of the key that stands for each.
const LOGGED_LEASES_MAX: usize = 5;
const LOGGED_KEY_BYTES_MAX: usize = 128;
/// The time to live that TiDB requests for the lease of its server ID.
const SERVER_ID_TTL_S: i64 = 12 * 60 * 60;

/// Writes and leases of clients in one leader term. Cheap to clone.
#[derive(Clone)]
pub struct Etcd {
    writer: Writer,
    keys: Keys,
    /// Limits the bytes of transactions that are waiting to be applied.
    memory: Budget,
    leases: Arc<Leases>,
    queue_calls: Arc<QueueCalls>,
    /// Shared by plain writes until they are applied. Exclusive for operations that read before they write.
    writing: Arc<RwLock<()>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrantedLease {
    pub id: i64,
    pub ttl_s: i64,
}

/// Why a lease was not granted or revoked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaseError {
    #[error("too large lease TTL")]
    TooLong,
    #[error("lease already exists")]
    Exists,
    #[error("requested lease not found")]
    NotFound,
    #[error("there are {LEASES_MAX} leases already, which is the limit; revoke some of them")]
    TooMany,
    #[error(transparent)]
    State(#[from] KvError),
}

impl Etcd {
    /// Loads the leases. Each of them starts again with its full time to live, because its client may have
    /// found no leader for a while. A lease that the former leader has deleted in part expires immediately.
    /// Reads the disk.
    pub fn begin(writer: Writer, keys: Keys, memory: Budget) -> Result<Self, KvError> {
        let etcd = Self {
            writer,
            keys,
            memory,
            leases: Arc::default(),
            queue_calls: Arc::default(),
            writing: Arc::default(),
        };
        etcd.load_leases()?;
        Ok(etcd)
    }

    fn load_leases(&self) -> Result<(), KvError> {
        self.leases.clear();
        let now = Instant::now();
        for record in self.writer.range(&KeyRange::prefix(self.keys.leases()), 0, None)?.kvs {
            let ttl_s = keys::decode_decimal(&record.value).ok().and_then(|ttl_s| i64::try_from(ttl_s).ok());
            match self.keys.lease_id(&record.key).zip(ttl_s) {
                Some((id, ttl_s)) => self.leases.insert(id, ttl_s, now),
                None => warn!(key = %String::from_utf8_lossy(&record.key), "a lease's record cannot be read"),
            }
        }
        Ok(())
    }

    /// Writes the keys and the records of leases that `plan` returns, and then executes `last`. No lease ends
    /// in between, and by then all of them can be renewed.
    pub async fn import(
        &self,
        plan: impl FnOnce(&Kv) -> Result<Vec<Op>, KvError> + Send + 'static,
        last: Vec<Op>,
    ) -> Result<(), KvError> {
        let _alone = self.writing.write().await;
        for part in state::in_parts(self.writer.off_thread(plan).await?) {
            self.writer.run(part).await?;
        }
        let etcd = self.clone();
        self.writer.off_thread(move |_| etcd.load_leases()).await?;
        self.writer.run(last).await.map(drop)
    }

    /// A handle for the same leases that notes its changes in `audit`.
    #[must_use]
    pub fn audited(&self, audit: &AuditRecord) -> Self {
        Self { writer: self.writer.audited(audit), ..self.clone() }
    }

    /// Executes a transaction of a client. The caller must check afterwards that this member still leads.
    pub async fn txn(&self, txn: Transaction) -> Result<TransactionResult, TransactionError> {
        txn.check()?;
        let written = txn.written();
        if written.is_empty() {
            return self.resolve(txn).await;
        }
        if let Some(key) = written.iter().find_map(|range| keys::own_in(&range.start, range.end.as_deref())) {
            return Err(TransactionError::OwnRecord(key));
        }
        self.restore_server_id_lease(&txn).await;
        let memory = self.memory.take(txn.bytes()).await;
        if txn.puts(&|key| !self.writer.is_exempt_from_quota(key)) {
            self.writer.check_quota()?;
        }
        if let Some(plain) = txn.to_plain() {
            let shared = self.writing.clone().read_owned().await;
            match txn.attached().try_for_each(|(lease, key)| self.check_lease(lease, key)) {
                Ok(()) => {
                    let write = |etcd: Self| async move { Ok(etcd.writer.txn(plain).await?.into()) };
                    return self.run_to_completion((shared, memory), write).await;
                }
                // Without conditions it is certain that the operation is executed.
                Err(error) if txn.conditions.is_empty() => return Err(error),
                Err(_) => {}
            }
        }
        let alone = self.writing.clone().write_owned().await;
        self.run_to_completion((alone, memory), |etcd| async move { etcd.resolve(txn).await }).await
    }

    /// Grants the lease of a TiDB's server ID again if TiDB writes the ID with a lease that this group does
    /// not know.
    ///
    /// Leases do not survive a restore. TiDB replaces its other leases within a minute, but checks this one
    /// only every 4 hours. If it started less than 5 minutes before the loss, it would reject all connections
    /// until then.
    async fn restore_server_id_lease(&self, txn: &Transaction) {
        let server_id = txn.attached().find(|(lease, key)| *lease != 0 && keys::is_tidb_server_id(key));
        let lost = server_id.map(|(lease, _)| lease.cast_signed()).filter(|id| !self.leases.has(*id));
        // If the grant fails, the transaction reports the missing lease.
        if let Some(id) = lost
            && self.grant(id, SERVER_ID_TTL_S).await.is_ok()
        {
            info!(lease = id, "restored the lease with which a TiDB server holds its server ID");
        }
    }

    /// Executes a plain transaction that PD has put together. PD's writes to keys that clients may write go
    /// through it, too. Otherwise, a transaction could check its conditions before such a write, and execute
    /// its operations after it.
    pub async fn plain_txn(&self, txn: Txn) -> Result<TxnResult, KvError> {
        let shared = self.writing.clone().read_owned().await;
        self.run_to_completion(shared, |etcd| async move { etcd.writer.txn(txn).await }).await
    }

    /// Decides which operations of a transaction are executed, and executes them. If one of them writes, the
    /// caller must exclude other writes.
    async fn resolve(&self, txn: Transaction) -> Result<TransactionResult, TransactionError> {
        self.writer.catch_up().await?;
        let (etcd, at) = (self.clone(), self.writer.revision());
        let resolve = move |kv: &Kv| {
            Ok(transaction::resolve(kv, at, &txn, &|lease, key: &Bytes| etcd.check_lease(lease, key)))
        };
        match self.writer.off_thread(resolve).await?? {
            TransactionStep::Done(result) => Ok(result),
            TransactionStep::Write { ops, response } => Ok(response.with(self.writer.run(ops).await?)),
        }
    }

    /// Checks that a key may be attached to a lease. 0 is no lease.
    fn check_lease(&self, lease: u64, key: &Bytes) -> Result<(), TransactionError> {
        if lease != 0 && !self.leases.has(lease.cast_signed()) {
            return Err(TransactionError::LeaseNotFound);
        }
        if lease != 0 && !self.writer.can_attach(lease, key, ATTACHED_BYTES_MAX) {
            return Err(TransactionError::LeaseIsFull);
        }
        Ok(())
    }

    /// Grants a lease with the requested ID, or with a new one if that is 0. Its time to live can be longer
    /// than requested.
    pub async fn grant(&self, asked_id: i64, ttl_s: i64) -> Result<GrantedLease, LeaseError> {
        if ttl_s > TTL_S_MAX {
            return Err(LeaseError::TooLong);
        }
        if self.leases.len() >= LEASES_MAX {
            return Err(LeaseError::TooMany);
        }
        self.writer.check_quota()?;
        let ttl_s = ttl_s.max(TTL_S_MIN);
        // The end of an earlier lease with this ID would otherwise end the new one, too.
        let shared = self.writing.clone().read_owned().await;
        self.run_to_completion(shared, |etcd| async move {
            loop {
                let id = if asked_id == 0 { rand::random_range(1..=i64::MAX) } else { asked_id };
                let record = etcd.keys.lease(id);
                let put = Txn::of(vec![Op::put(record.clone(), ttl_s.to_string())]);
                if etcd.writer.txn(put.when(Compare::absent(record))).await?.succeeded {
                    etcd.leases.insert(id, ttl_s, Instant::now());
                    return Ok(GrantedLease { id, ttl_s });
                }
                if asked_id != 0 {
                    return Err(LeaseError::Exists);
                }
            }
        })
        .await
    }

    /// Starts the time to live of a lease again, and returns it in seconds. `None` if the lease does not
    /// exist, or has ended. This only changes memory: a new leader grants the full time again.
    pub fn keep_alive(&self, id: i64) -> Option<i64> {
        self.leases.renew(id, Instant::now())
    }

    pub fn remaining(&self, id: i64) -> Option<RemainingTime> {
        self.leases.remaining(id, Instant::now())
    }

    /// The keys that are attached to a lease, in order.
    pub fn attached(&self, id: i64) -> Vec<Bytes> {
        self.writer.attached(id.cast_unsigned())
    }

    /// All leases. Those that end first come first.
    pub fn leases(&self) -> Vec<i64> {
        self.leases.ids()
    }

    /// Ends a lease and deletes its keys. Returns the revision that does so.
    pub async fn revoke(&self, id: i64) -> Result<Revision, LeaseError> {
        let alone = self.writing.clone().write_owned().await;
        self.run_to_completion(alone, |etcd| async move {
            if !etcd.leases.has(id) {
                return Err(LeaseError::NotFound);
            }
            Ok(etcd.end(&[id]).await?.0)
        })
        .await
    }

    /// Ends the leases that nobody keeps alive. Runs until it is dropped, at the end of the leader term.
    pub async fn expire(self) {
        let mut clock = ExpiryClock::new(Instant::now());
        loop {
            let mut due = self.leases.take_due(clock.read(Instant::now(), self.writer.may_respond()));
            while !due.is_empty() {
                let alone = self.writing.write().await;
                // While this waited, a client may have revoked a lease, and may even have a new one with the
                // same ID.
                due.retain(|id| self.leases.has_ended(*id));
                if due.is_empty() {
                    break;
                }
                let first_keys = self.first_keys(&due);
                match self.end(&due).await {
                    Ok((_, ended)) => {
                        log_expiry(ended, &first_keys);
                        due.drain(..ended);
                    }
                    Err(error) => {
                        warn!(term = self.writer.term().0, %error, "expired leases could not be revoked; trying again");
                        drop(alone);
                        sleep(EXPIRY_PAUSE).await;
                    }
                }
            }
            sleep(EXPIRY_PAUSE).await;
        }
    }

    /// The first key of some of these leases, with the position of the lease. Keys usually contain the name
    /// of the client.
    fn first_keys(&self, ids: &[i64]) -> Vec<(usize, Bytes)> {
        let first_key =
            |(position, id): (usize, &i64)| Some((position, self.attached(*id).into_iter().next()?));
        ids.iter().enumerate().filter_map(first_key).take(LOGGED_LEASES_MAX).collect()
    }

    /// Deletes the first of these leases with its keys, and as many others as fit into the same log entry.
    /// Returns the last revision and the number of leases. The caller must exclude other writes, because a
    /// key could get another lease meanwhile.
    ///
    /// A lease that does not fit into one entry is marked as ended together with its first keys. Otherwise,
    /// its client could renew it without these keys after a failover or a failed write.
    async fn end(&self, ids: &[i64]) -> Result<(Revision, usize), KvError> {
        let (mut ops, mut bytes, mut ended) = (Vec::new(), 0, 0);
        let fits = |keys: usize, bytes: usize| keys <= ENDED_KEYS_MAX && bytes <= ENDED_BYTES_MAX;
        for id in ids {
            let (keys, record) = (self.attached(*id), self.keys.lease(*id));
            if ended > 0 && !fits(ops.len() + keys.len(), bytes + keys.iter().map(Bytes::len).sum::<usize>())
            {
                break;
            }
            for key in keys {
                if !ops.is_empty() && !fits(ops.len() + 1, bytes + key.len()) {
                    ops.push(Op::put(record.clone(), ENDED_TTL_S.to_string()));
                    self.writer.run(std::mem::take(&mut ops)).await?;
                    self.leases.mark_ended(*id, Instant::now());
                    bytes = 0;
                }
                bytes += key.len();
                ops.push(Op::delete(key));
            }
            ops.push(Op::delete(record));
            ended += 1;
        }
        let done = self.writer.run(ops).await?;
        ids[..ended].iter().for_each(|id| self.leases.remove(*id));
        Ok((done.revision, ended))
    }

    /// Keeps `held` until the write has ended, even if the caller goes away.
    async fn run_to_completion<T, E, F>(
        &self,
        held: impl Send + 'static,
        write: impl FnOnce(Self) -> F,
    ) -> Result<T, E>
    where
        T: Send + 'static,
        E: From<KvError> + Send + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let write = write(self.clone());
        state::run_to_completion(async move {
            let _held = held;
            write.await
        })
        .await?
    }
}

/// Logs that the first `leases` of the due leases have expired. A lease without keys changes nothing for
/// other clients.
fn log_expiry(leases: usize, first_keys: &[(usize, Bytes)]) {
    let text = |key: &Bytes| {
        user_data(&key[..key.len().min(LOGGED_KEY_BYTES_MAX)].escape_ascii().to_string()).into_owned()
    };
    let expired = first_keys.iter().filter(|(position, _)| *position < leases);
    let keys = expired.map(|(_, key)| text(key)).collect::<Vec<_>>().join(", ");
    if keys.is_empty() {
        debug!(leases, "leases without keys have expired");
    } else {
        info!(
            leases,
            keys, "leases have expired because their clients stopped renewing them; their keys were deleted"
        );
    }
}
