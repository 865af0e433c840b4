//! GC safe points: the timestamp up to which stores may drop old versions, and the barriers that hold it
//! back.
//!
//! | record | meaning |
//! |---|---|
//! | transaction safe point | Clients refuse to read older snapshots. |
//! | GC safe point | Stores may drop versions that only older snapshots need. It is never above the transaction safe point. |
//! | barrier | A service, such as a backup, needs all snapshots from here on, until the barrier expires. |
//!
//! The garbage collector moves the transaction safe point first, but not beyond a barrier or the oldest
//! transaction. Then it moves the GC safe point. Neither goes back, so neither may lie in the future. A
//! barrier may, because it then holds nothing back, and TiCDC and BR remove theirs with the largest
//! timestamp.
//!
//! Clients up to v8.5 know barriers as service safe points, and the transaction safe point as the one of the
//! service `GC_WORKER`.
//!
//! A group that began with outdated records does not know how far the lost group had collected. Until its GC
//! safe point advances, its transaction safe point is therefore at least [`GcState::recovery_floor`]. The GC
//! safe point is not raised, because stores would drop versions before the collector has resolved their locks.

mod barrier;
mod blocker;
mod scope;

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use barrier::NEVER;
pub use barrier::{BarrierScope, GcBarrier, ServiceSafePoint};
pub use blocker::{Blocker, OldestNeed};
use pd_kv::etcd::Etcd;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, KeyRange, Kv, KvError, Op, Phase, TXN_OPERATIONS_MAX, Txn, run_to_completion};
pub use scope::{GcCaller, GcScope, GcState};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tracing::info;

use crate::keyspaces::{self, KeyspaceError, KeyspaceState};
use crate::tso::{CapError, TsoHandle};

/// The garbage collector of TiDB, as a service.
pub(crate) const GC_WORKER: &str = "gc_worker";
/// A backup service whose safe point counts for all keyspaces.
const NATIVE_BR: &str = "native_br";

/// Limit for the number of barriers of a scope. A cluster has one for each running backup and each
/// changefeed.
const BARRIERS_MAX: usize = 10_000;
const BARRIER_ID_BYTES_MAX: usize = 1_024;
/// Most expired barriers that one change removes. The next change removes more.
const REMOVED_MAX: usize = TXN_OPERATIONS_MAX / 2;
/// Number of attempts to write while other clients change the transaction safe point through MetaStorage or
/// etcd's API.
const TRIES_MAX: usize = 16;
/// A list of all keyspaces lets other calls go first after this many, which take about a millisecond.
const KEYSPACES_PER_LOCK: usize = 64;

/// Reads and changes all safe points. It is cheap to clone.
#[derive(Clone)]
pub struct SafePoints {
    kv: Kv,
    /// Locked from the read to the write of a change, because no other record may change in between.
    changing: Arc<Mutex<()>>,
}

/// The leader that changes a safe point.
#[derive(Clone, Copy)]
pub struct GcLeader<'a> {
    /// Clients also write the transaction safe point.
    pub etcd: &'a Etcd,
    pub keys: &'a Keys,
    pub tso: &'a TsoHandle,
    /// The time that decides whether a barrier has expired, in seconds since 1970.
    pub now_s: i64,
    /// The time from which TTLs in requests and responses count. It is later than `now_s` if the leader's
    /// clock may be behind, because the next leader would otherwise find a new barrier expired.
    pub ttl_start_s: i64,
}

#[derive(Clone, Debug)]
pub struct BarrierRequest {
    /// The name of the service.
    pub id: String,
    /// The first timestamp that the service needs.
    pub ts: u64,
    /// Time until the barrier expires, in seconds. `i64::MAX` means never.
    pub ttl_s: i64,
}

/// How far the transaction safe point was moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnAdvance {
    pub old: u64,
    pub new: u64,
    /// The barrier or transaction that kept the safe point below the target.
    pub blocker: Option<Blocker>,
}

/// Why a safe point was not read or changed. tikv/pd's errors have its texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GcError {
    /// The replicated state cannot be read or written.
    #[error(transparent)]
    State(#[from] KvError),
    /// A safe point lies in the future, or the current timestamp is not known.
    #[error(transparent)]
    Cap(#[from] CapError),
    /// The keyspace does not exist, or its record is broken.
    #[error("{0}")]
    Keyspace(KeyspaceError),
    /// The value of a record does not have the format of its key.
    #[error("{key}: {error}")]
    Broken { key: String, error: String },
    /// Other clients change the transaction safe point all the time.
    #[error("the transaction safe point was changed concurrently, try again")]
    Contended,
    #[error(
        "[PD:gc:ErrDecreasingTxnSafePoint]trying to update txn safe point to a smaller value, current value: {current}, given: {given}"
    )]
    TxnBack { current: u64, given: u64 },
    #[error(
        "[PD:gc:ErrDecreasingGCSafePoint]trying to update GC safe point to a smaller value, current value: {current}, given: {given}"
    )]
    GcBack { current: u64, given: u64 },
    #[error(
        "[PD:gc:ErrGCSafePointExceedsTxnSafePoint]trying to update GC safe point to a too large value that exceeds the txn safe point, current value: {current}, given: {given}, current txn safe point: {txn}"
    )]
    GcAheadOfTxn { current: u64, given: u64, txn: u64 },
    #[error(
        "[PD:gc:ErrGCBarrierTSBehindTxnSafePoint]trying to set a GC barrier on ts {ts} which is already behind the txn safe point {txn}"
    )]
    BarrierTooOld { ts: u64, txn: u64 },
    #[error(
        "[PD:gc:ErrGlobalGCBarrierTSBehindTxnSafePoint]trying to set a global GC barrier on ts {ts} which is already behind the txn safe point {txn} of keyspace {keyspace}"
    )]
    GlobalBarrierTooOld { ts: u64, txn: u64, keyspace: String },
    #[error(
        "[PD:gc:ErrReservedGCBarrierID]trying to set a GC barrier with a barrier ID that is reserved: {GC_WORKER}"
    )]
    ReservedId,
    #[error(
        "[PD:gc:ErrGCOnInvalidKeyspace]trying to manage GC in keyspace {name} (id: {id}) where keyspace level GC is not enabled"
    )]
    NotByItself { name: String, id: u32 },
    /// The request of a service is not allowed.
    #[error("{0}")]
    Refused(String),
}

impl SafePoints {
    pub fn new(kv: Kv) -> Self {
        Self { kv, changing: Arc::default() }
    }

    /// Excludes other changes.
    async fn alone(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.changing).lock_owned().await
    }

    /// The scope of a keyspace. IDs above the highest one mean no keyspace.
    pub async fn scope(&self, keys: &Keys, keyspace_id: u32, caller: GcCaller) -> Result<GcScope, GcError> {
        self.read(keys, move |kv, keys| GcScope::of(kv, keys, keyspace_id, caller)).await
    }

    /// The GC safe point. 0 if it was never set.
    pub async fn gc_safe_point(&self, keys: &Keys, scope: GcScope) -> Result<u64, GcError> {
        self.read(keys, move |kv, keys| scope.read_gc(kv, keys)).await
    }

    pub async fn state(&self, keys: &Keys, scope: GcScope) -> Result<GcState, GcError> {
        let _unchanged = self.changing.lock().await;
        self.read(keys, move |kv, keys| scope.read(kv, keys)).await
    }

    /// The states of all enabled keyspaces that collect their own garbage, by ID. `None` for other enabled
    /// keyspaces.
    pub async fn keyspace_states(&self, keys: &Keys) -> Result<Vec<(u32, Option<GcState>)>, GcError> {
        let (mut states, mut next) = (Vec::new(), Some(0));
        while let Some(start) = next {
            let _unchanged = self.changing.lock().await;
            let read_page = move |kv: &Kv, keys: &Keys| {
                let page = keyspaces::list(kv, keys, start, KEYSPACES_PER_LOCK)?;
                for keyspace in page.iter().filter(|keyspace| keyspace.state == KeyspaceState::Enabled) {
                    let scope = keyspace.collects_own_garbage().then_some(GcScope::Keyspace(keyspace.id));
                    states.push((keyspace.id, scope.map(|scope| scope.read(kv, keys)).transpose()?));
                }
                // A damaged record must not send the loop back.
                let last = page.get(KEYSPACES_PER_LOCK - 1).map(|last| last.id.max(start));
                Ok((states, last.and_then(|id| id.checked_add(1))))
            };
            (states, next) = self.read(keys, read_page).await?;
        }
        Ok(states)
    }

    /// Moves the transaction safe point towards `target`, as far as barriers and transactions allow.
    pub async fn advance_txn(
        &self,
        leader: GcLeader<'_>,
        scope: GcScope,
        target: u64,
    ) -> Result<TxnAdvance, GcError> {
        self.raise_txn(leader, scope, leader.tso.cap_at_now(target).await?).await
    }

    async fn raise_txn(
        &self,
        leader: GcLeader<'_>,
        scope: GcScope,
        target: u64,
    ) -> Result<TxnAdvance, GcError> {
        let alone = self.alone().await;
        let advance = self.change(alone, leader, scope, |state| {
            let current = state.txn_safe_point;
            if target < current {
                return Err(GcError::TxnBack { current, given: target });
            }
            let advance = state.advance(self.reachable(state, target), leader.now_s);
            let mut ops = state.remove_expired(leader, scope);
            if advance.new > current {
                ops.extend(scope.put_txn(leader.keys, advance.new));
            }
            Ok((ops, advance))
        });
        let advance = advance.await?;
        if let Some(blocker) = &advance.blocker {
            info!(keyspace = scope.keyspace_id(), target, reached = advance.new, %blocker, "garbage collection is held back");
        }
        Ok(advance)
    }

    /// While the etcd of a tikv/pd owns the keys of other programs, this group does not see TiDB's running
    /// transactions. The transaction safe point then stays where it is.
    fn reachable(&self, state: &GcState, target: u64) -> u64 {
        if self.kv.phase() == Phase::OldEtcdServes { state.txn_safe_point } else { target }
    }

    /// Moves the GC safe point forward to `target`, but not past a barrier. Returns the old and the new one.
    pub async fn advance_gc(
        &self,
        leader: GcLeader<'_>,
        scope: GcScope,
        target: u64,
    ) -> Result<(u64, u64), GcError> {
        // Clients write the transaction safe point directly, so it is no limit that can be trusted.
        let target = leader.tso.cap_at_now(target).await?;
        let alone = self.alone().await;
        self.change(alone, leader, scope, |state| {
            let (current, txn) = (state.gc_safe_point, state.txn_safe_point);
            if target < current {
                return Err(GcError::GcBack { current, given: target });
            }
            if target > txn {
                return Err(GcError::GcAheadOfTxn { current, given: target, txn });
            }
            let reached = state.reached(target, leader.now_s);
            let ops = if reached > current { vec![scope.put_gc(leader.keys, reached)] } else { Vec::new() };
            Ok((ops, (current, reached)))
        })
        .await
    }

    /// Moves the GC safe point towards `target`, and the transaction safe point with it if that is behind.
    /// Returns the new GC safe point. This is for clients that collect garbage themselves and know no
    /// transaction safe point.
    pub async fn collect(&self, leader: GcLeader<'_>, scope: GcScope, target: u64) -> Result<u64, GcError> {
        let target = leader.tso.cap_at_now(target).await?;
        let alone = self.alone().await;
        self.change(alone, leader, scope, |state| {
            let (gc, txn) = (state.gc_safe_point, state.txn_safe_point);
            let readable_from = state.advance(self.reachable(state, target.max(txn)), leader.now_s).new;
            let reached = state.reached(target.min(readable_from), leader.now_s);
            if reached <= gc {
                // BR sends the target 0 to learn what may be gone, and merely logs a rejected barrier.
                return Ok((Vec::new(), gc.max(state.recovery_floor)));
            }
            let mut ops = vec![scope.put_gc(leader.keys, reached)];
            if readable_from > txn {
                ops.extend(scope.put_txn(leader.keys, readable_from));
            }
            Ok((ops, reached))
        })
        .await
    }

    /// Sets a barrier, or replaces the one of the same name.
    pub async fn set_barrier(
        &self,
        leader: GcLeader<'_>,
        scope: BarrierScope,
        request: &BarrierRequest,
    ) -> Result<GcBarrier, GcError> {
        let barrier = request.check(leader.ttl_start_s)?;
        let alone = self.alone().await;
        let checked = match scope {
            BarrierScope::One(scope) => scope,
            BarrierScope::All => {
                self.check_keyspaces(leader, barrier.ts).await?;
                GcScope::Unified
            }
        };
        self.change(alone, leader, checked, |state| {
            let (ts, txn) = (barrier.ts, state.txn_safe_point);
            let barriers = match scope {
                _ if ts >= txn => state.barriers_of(scope),
                BarrierScope::One(_) => return Err(GcError::BarrierTooOld { ts, txn }),
                BarrierScope::All => {
                    return Err(GcError::GlobalBarrierTooOld { ts, txn, keyspace: "(none)".to_owned() });
                }
            };
            if barriers.iter().filter(|other| other.id != barrier.id).count() >= BARRIERS_MAX {
                let text =
                    format!("{BARRIERS_MAX} services have a safe point already, which is the limit; remove some of them first");
                return Err(GcError::Refused(text));
            }
            let put = Op::put(scope.key(leader.keys, &barrier.id), scope.encode(&barrier));
            Ok((vec![put], barrier.clone()))
        })
        .await
    }

    /// Removes a barrier and returns it.
    pub async fn delete_barrier(
        &self,
        leader: GcLeader<'_>,
        scope: BarrierScope,
        barrier_id: &str,
    ) -> Result<Option<GcBarrier>, GcError> {
        if barrier_id == GC_WORKER {
            return Err(GcError::ReservedId);
        }
        let alone = self.alone().await;
        let read = match scope {
            BarrierScope::One(scope) => scope,
            BarrierScope::All => GcScope::Unified,
        };
        self.change(alone, leader, read, |state| {
            let found = state.barriers_of(scope).iter().find(|barrier| barrier.id == barrier_id);
            let delete = found.map(|_| Op::delete(scope.key(leader.keys, barrier_id)));
            Ok((delete.into_iter().collect(), found.cloned()))
        })
        .await
    }

    /// The first scope that has a barrier of this name.
    pub async fn find_barrier(&self, keys: &Keys, barrier_id: &str) -> Result<Option<BarrierScope>, GcError> {
        let barrier_id = barrier_id.to_owned();
        self.read(keys, move |kv, keys| {
            let all = keyspaces::list(kv, keys, 0, usize::MAX)?;
            let own = all.iter().filter(|it| it.collects_own_garbage()).map(|it| GcScope::Keyspace(it.id));
            let scopes = [GcScope::Unified].into_iter().chain(own).map(BarrierScope::One);
            for scope in scopes.chain([BarrierScope::All]) {
                if kv.get(&scope.key(keys, &barrier_id))?.is_some() {
                    return Ok(Some(scope));
                }
            }
            Ok(None)
        })
        .await
    }

    /// Handles the request of a client up to v8.5 to set or remove its safe point. A TTL of 0 or less removes
    /// it. Returns the service with the smallest safe point. A requested safe point below that one is not
    /// stored.
    pub async fn update_service(
        &self,
        leader: GcLeader<'_>,
        scope: GcScope,
        request: &BarrierRequest,
    ) -> Result<ServiceSafePoint, GcError> {
        if request.id == GC_WORKER {
            return self.update_worker(leader, scope, request).await;
        }
        let all = request.id == NATIVE_BR && scope == GcScope::Unified;
        let barriers = if all { BarrierScope::All } else { BarrierScope::One(scope) };
        let done = match request.ttl_s {
            ..=0 => self.delete_barrier(leader, barriers, &request.id).await.map(drop),
            _ => self.set_barrier(leader, barriers, request).await.map(drop),
        };
        // These clients learn of a rejection only from a safe point above their own.
        let lowest = match done {
            Ok(()) => 0,
            Err(GcError::BarrierTooOld { txn, .. } | GcError::GlobalBarrierTooOld { txn, .. }) => txn,
            Err(error) => return Err(error),
        };
        let _unchanged = self.changing.lock().await;
        let state = self.read(leader.keys, move |kv, keys| scope.read_safe_points(kv, keys)).await?;
        Ok(ServiceSafePoint::of(&GcBarrier { ts: lowest.max(state.txn_safe_point), ..state.worker() }, scope))
    }

    /// The garbage collector asks how far it may go.
    async fn update_worker(
        &self,
        leader: GcLeader<'_>,
        scope: GcScope,
        request: &BarrierRequest,
    ) -> Result<ServiceSafePoint, GcError> {
        let refused = |text: &str| Err(GcError::Refused(text.to_owned()));
        if request.ttl_s <= 0 {
            return refused("cannot remove service safe point of gc_worker");
        }
        if leader.ttl_start_s.saturating_add(request.ttl_s) != NEVER {
            return refused("TTL of gc_worker's service safe point must be infinity");
        }
        let target = leader.tso.cap_at_now(request.ts).await?;
        let present = self.state(leader.keys, scope).await?.txn_safe_point;
        let advance = match self.raise_txn(leader, scope, target.max(present)).await {
            // Another request was faster.
            Err(GcError::TxnBack { current, .. }) => self.raise_txn(leader, scope, current).await?,
            advance => advance?,
        };
        let (id, expires_at_s) = match &advance.blocker {
            Some(Blocker::Barrier { barrier, .. }) => (barrier.id.clone(), barrier.expires_at_s),
            Some(transaction @ Blocker::Transaction { .. }) => (transaction.service_id(), None),
            None => (GC_WORKER.to_owned(), None),
        };
        Ok(ServiceSafePoint::of(&GcBarrier { id, ts: advance.new, expires_at_s }, scope))
    }

    /// Rejects a barrier of all keyspaces if one of them has already moved its transaction safe point beyond
    /// it.
    async fn check_keyspaces(&self, leader: GcLeader<'_>, ts: u64) -> Result<(), GcError> {
        self.read(leader.keys, move |kv, keys| {
            let all = keyspaces::list(kv, keys, 0, usize::MAX)?;
            for keyspace in all.into_iter().filter(keyspaces::Keyspace::collects_own_garbage) {
                let txn = GcScope::Keyspace(keyspace.id).read_safe_points(kv, keys)?.txn_safe_point;
                if ts < txn {
                    return Err(GcError::GlobalBarrierTooOld { ts, txn, keyspace: keyspace.name });
                }
            }
            Ok(())
        })
        .await
    }

    /// Reads the records of a scope, and writes what `decide` returns. `decide` may run more than once.
    async fn change<T: Send>(
        &self,
        mut alone: OwnedMutexGuard<()>,
        leader: GcLeader<'_>,
        scope: GcScope,
        decide: impl Fn(&GcState) -> Result<(Vec<Op>, T), GcError> + Send,
    ) -> Result<T, GcError> {
        for _ in 0..TRIES_MAX {
            let state = self.read(leader.keys, move |kv, keys| scope.read(kv, keys)).await?;
            let (ops, response) = decide(&state)?;
            if ops.is_empty() {
                return Ok(response);
            }
            let unchanged = Compare::unchanged(scope.txn_key(), state.txn_record);
            let (etcd, txn) = (leader.etcd.clone(), Txn::of(ops).when(unchanged));
            let write = run_to_completion(async move { (etcd.plain_txn(txn).await, alone) });
            let (done, still_alone) = write.await?;
            if done?.succeeded {
                return Ok(response);
            }
            alone = still_alone;
        }
        Err(GcError::Contended)
    }

    async fn read<T: Send + 'static>(
        &self,
        keys: &Keys,
        read: impl FnOnce(&Kv, &Keys) -> Result<T, GcError> + Send + 'static,
    ) -> Result<T, GcError> {
        let keys = keys.clone();
        self.kv.off_thread(move |kv| Ok(read(kv, &keys))).await?
    }
}

/// The key and the value with which tikv/pd up to v8.5 stores the transaction safe point of a scope.
pub fn worker_record(kv: &Kv, keys: &Keys, scope: GcScope) -> Result<(bytes::Bytes, bytes::Bytes), GcError> {
    let (worker, scope) = (scope.read_safe_points(kv, keys)?.worker(), BarrierScope::One(scope));
    Ok((scope.key(keys, GC_WORKER), scope.encode(&worker).into()))
}

/// The barrier or transaction that needs the oldest snapshots, over all keyspaces. `now_s` is in seconds
/// since 1970.
pub fn oldest_need(kv: &Kv, keys: &Keys, now_s: i64) -> Result<Option<OldestNeed>, GcError> {
    let mut oldest = GcScope::Unified.read(kv, keys)?.blocker(now_s).map(OldestNeed::from);
    for keyspace_id in keyspaces_with_needs(kv, keys)? {
        let keyspace = match keyspaces::by_id(kv, keys, keyspace_id) {
            Err(KeyspaceError::NotFound) => continue,
            found => found?,
        };
        if keyspace.collects_own_garbage() {
            let other = GcScope::Keyspace(keyspace.id).read(kv, keys)?.blocker(now_s);
            let other =
                other.map(|blocker| OldestNeed { blocker, keyspace: Some((keyspace.id, keyspace.name)) });
            // The first of equal ones stays, so a global barrier gets no keyspace.
            oldest = oldest.into_iter().chain(other).min_by_key(|need| need.blocker.ts());
        }
    }
    Ok(oldest)
}

/// The keyspaces that have a barrier or the record of a TiDB server. Idle keyspaces have neither, and most
/// are idle.
fn keyspaces_with_needs(kv: &Kv, keys: &Keys) -> Result<BTreeSet<u32>, KvError> {
    use pd_kv::keys::{TIDB_KEYSPACES, keyspace_after, keyspace_of_min_start_ts};

    let (mut found, barriers) = (BTreeSet::new(), keys.service_safe_points_of_keyspaces());
    kv.visit(&KeyRange::prefix(TIDB_KEYSPACES), kv.revision(), |record| {
        found.extend(keyspace_of_min_start_ts(&record.key));
        ControlFlow::Continue(())
    })?;
    kv.visit(&KeyRange::prefix(barriers.clone()), kv.revision(), |record| {
        let barrier = keyspace_after(&barriers, &record.key).filter(|(_, id)| *id != GC_WORKER.as_bytes());
        found.extend(barrier.map(|(keyspace_id, _)| keyspace_id));
        ControlFlow::Continue(())
    })?;
    Ok(found)
}

/// The oldest barrier from before a recovery whose data may be gone, apart from those of single keyspaces.
pub fn unconfirmed_barrier(kv: &Kv, keys: &Keys, now_s: i64) -> Option<GcBarrier> {
    GcScope::Unified.read_safe_points(kv, keys).ok().filter(|state| state.recovery_floor > 0)?;
    GcScope::Unified.read(kv, keys).ok()?.unconfirmed_barrier(now_s).cloned()
}

/// The GC safe point, unless it has never been set or has advanced within the history that is still kept,
/// which is about an hour.
pub fn standing_safe_point(kv: &Kv, keys: &Keys) -> Result<Option<u64>, KvError> {
    let found = kv.get(&keys.gc_safe_point())?;
    let standing = found.filter(|found| found.version == 1 || found.mod_revision <= kv.compacted());
    Ok(standing.and_then(|found| pd_kv::keys::decode_hex(&found.value).ok()).filter(|ts| *ts > 0))
}

impl BarrierRequest {
    fn check(&self, ttl_start_s: i64) -> Result<GcBarrier, GcError> {
        let Self { id, ts, ttl_s } = self;
        if id == GC_WORKER {
            return Err(GcError::ReservedId);
        }
        let refused = |text: String| Err(GcError::Refused(text));
        if *ttl_s <= 0 {
            return refused(format!(
                "[PD:common:ErrInvalidArgument]invalid argument for ttl: {ttl_s} s, at least 1 s"
            ));
        }
        if id.is_empty() {
            return refused("service id of service safepoint cannot be empty".to_owned());
        }
        if id.len() > BARRIER_ID_BYTES_MAX {
            return refused(format!("service id has {} bytes, at most {BARRIER_ID_BYTES_MAX}", id.len()));
        }
        let expires_at_s = Some(ttl_start_s.saturating_add(*ttl_s)).filter(|at_s| *at_s != NEVER);
        Ok(GcBarrier { id: id.clone(), ts: *ts, expires_at_s })
    }
}

impl GcState {
    /// How far the transaction safe point may move towards `target`, which is not behind it.
    fn advance(&self, target: u64, now_s: i64) -> TxnAdvance {
        let old = self.txn_safe_point;
        let blocker = self.blocker(now_s).filter(|blocker| blocker.ts() < target);
        // A barrier from a TiDB server, an earlier version or a lost group may lie below the transaction safe
        // point. Such a barrier stops the safe point, but does not move it back.
        let new = blocker.as_ref().map_or(target, Blocker::ts).max(old);
        TxnAdvance { old, new, blocker: blocker.filter(|_| new < target) }
    }

    /// The GC safe point after a request for `target`. It stops at the oldest barrier even if the transaction
    /// safe point is ahead, because clients write that key without regard to barriers.
    fn reached(&self, target: u64, now_s: i64) -> u64 {
        match self.live_barriers(now_s).map(|barrier| barrier.ts).filter(|ts| *ts < target).min() {
            // A move to this barrier would end the floor, although the lost group may have gone further.
            Some(barrier) if barrier < self.recovery_floor => self.gc_safe_point,
            barrier => barrier.unwrap_or(target).max(self.gc_safe_point),
        }
    }

    /// The transaction safe point, as clients up to v8.5 know it.
    pub fn worker(&self) -> GcBarrier {
        GcBarrier { id: GC_WORKER.to_owned(), ts: self.txn_safe_point, expires_at_s: None }
    }

    fn barriers_of(&self, scope: BarrierScope) -> &[GcBarrier] {
        match scope {
            BarrierScope::One(_) => &self.barriers,
            BarrierScope::All => &self.global_barriers,
        }
    }

    fn remove_expired(&self, leader: GcLeader<'_>, scope: GcScope) -> Vec<Op> {
        let scopes = [BarrierScope::One(scope), BarrierScope::All].into_iter();
        let all =
            scopes.flat_map(|scope| self.barriers_of(scope).iter().map(move |barrier| (scope, barrier)));
        all.filter(|(_, barrier)| barrier.has_expired(leader.now_s))
            .map(|(scope, barrier)| Op::delete(scope.key(leader.keys, &barrier.id)))
            .take(REMOVED_MAX)
            .collect()
    }
}

impl From<KeyspaceError> for GcError {
    fn from(error: KeyspaceError) -> Self {
        match error {
            KeyspaceError::Kv(error) => Self::State(error),
            error => Self::Keyspace(error),
        }
    }
}

impl GcError {
    fn broken(key: &[u8], error: &impl ToString) -> Self {
        Self::Broken { key: String::from_utf8_lossy(key).into_owned(), error: error.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_S: i64 = 1_000;

    fn barrier(id: &str, ts: u64, expires_at_s: i64) -> GcBarrier {
        GcBarrier { id: id.into(), ts, expires_at_s: Some(expires_at_s) }
    }

    fn state() -> GcState {
        GcState {
            txn_safe_point: 100,
            barriers: vec![barrier("br", 300, NOW_S), barrier("old", 101, NOW_S - 1)],
            global_barriers: vec![barrier("all", 400, NOW_S)],
            min_start_ts: vec![("idle".into(), 0), ("tidb".into(), 500)],
            ..GcState::default()
        }
    }

    #[test]
    fn the_oldest_need_stops_the_transaction_safe_point() {
        let mut state = state();
        let mut reached = |target, gone: fn(&mut GcState)| {
            gone(&mut state);
            let TxnAdvance { old, new, blocker } = state.advance(target, NOW_S);
            assert_eq!(old, 100);
            (new, blocker.map(|blocker| blocker.service_id()))
        };
        assert_eq!(reached(300, |_| {}), (300, None), "snapshots from the barrier on are kept");
        assert_eq!(reached(301, |_| {}), (300, Some("br".into())));
        assert_eq!(reached(900, |state| state.barriers.clear()), (400, Some("all".into())));
        let no_barriers = |state: &mut GcState| state.global_barriers.clear();
        assert_eq!(reached(900, no_barriers), (500, Some("tidb_min_start_ts_tidb".into())));
        assert_eq!(reached(900, |state| state.min_start_ts.clear()), (900, None));
    }

    #[test]
    fn a_need_behind_the_transaction_safe_point_does_not_move_it_back() {
        let state = GcState { barriers: vec![barrier("late", 50, NOW_S)], ..state() };
        let advance = state.advance(200, NOW_S);
        assert_eq!((advance.new, advance.blocker.map(|blocker| blocker.ts())), (100, Some(50)));
        assert_eq!(state.advance(100, NOW_S).blocker, None, "there is nothing to reach");
    }

    #[test]
    fn invalid_barriers_are_rejected_with_texts_that_tools_know() {
        let refusal = |id: &str, ttl_s| {
            BarrierRequest { id: id.into(), ts: 1, ttl_s }.check(NOW_S).unwrap_err().to_string()
        };
        assert!(refusal(GC_WORKER, 60).contains("ErrReservedGCBarrierID"));
        assert_eq!(refusal("", 60), "service id of service safepoint cannot be empty");
        assert!(refusal("br", 0).contains("invalid argument for ttl"));
        assert!(refusal(&"s".repeat(1_025), 60).contains("1025 bytes"));
        let forever = BarrierRequest { id: "br".into(), ts: 1, ttl_s: i64::MAX };
        assert_eq!(forever.check(NOW_S).unwrap().expires_at_s, None);
    }
}
