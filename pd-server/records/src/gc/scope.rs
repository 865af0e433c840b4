//! The records of garbage collection. Keyspaces that do not collect their own garbage share one set of
//! records.

use bytes::Bytes;
use pd_kv::keys::{self, Keys};
use pd_kv::restore::Recovery;
use pd_kv::state::{KeyRange, Kv, Op};
use serde::Deserialize;

use super::barrier::{BarrierScope, GcBarrier};
use super::blocker::Blocker;
use super::{GC_WORKER, GcError};
use crate::keyspaces::{self, KEYSPACE_ID_MAX, NO_KEYSPACE_ID};
use crate::tso::LOGICAL_BITS;

/// TiDB keeps old versions for at least this time.
const GC_LIFE_TIME_MS: u64 = 600_000;

/// Data whose garbage is collected together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GcScope {
    /// The data of clients without a keyspace, and of all keyspaces that do not collect their own garbage.
    Unified,
    /// A keyspace that collects its own garbage.
    Keyspace(u32),
}

/// The kind of client that looks up the scope of a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GcCaller {
    /// A service or reader. For a keyspace without garbage collection of its own, it gets the unified one.
    Service,
    /// A garbage collector. It may only work for a keyspace that collects its own garbage.
    Collector,
}

/// All records that determine the garbage collection of a scope.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GcState {
    /// Stores may drop versions that only older snapshots need.
    pub gc_safe_point: u64,
    /// Clients refuse to read older snapshots. Never below the GC safe point.
    pub txn_safe_point: u64,
    /// The barriers of this scope by name, including expired ones.
    pub barriers: Vec<GcBarrier>,
    /// The barriers of all scopes by name, including expired ones.
    pub global_barriers: Vec<GcBarrier>,
    /// TiDB servers with the start timestamps of their oldest transactions.
    pub min_start_ts: Vec<(String, u64)>,
    /// The timestamp up to which a lost group may have collected garbage, or 0 if the GC safe point is known.
    /// The transaction safe point is never below it.
    pub recovery_floor: u64,
    /// The record of the transaction safe point. Other programs write it, too.
    pub(super) txn_record: Option<Bytes>,
}

/// The record of a keyspace's GC safe point, in the format of tikv/pd.
#[derive(Deserialize)]
struct KeyspaceSafePoint {
    safe_point: u64,
}

impl GcScope {
    /// The scope of a keyspace. IDs above the highest one mean no keyspace.
    pub fn of(kv: &Kv, keys: &Keys, keyspace_id: u32, caller: GcCaller) -> Result<Self, GcError> {
        if keyspace_id > KEYSPACE_ID_MAX {
            return Ok(Self::Unified);
        }
        let keyspace = keyspaces::by_id(kv, keys, keyspace_id)?;
        match caller {
            _ if keyspace.collects_own_garbage() => Ok(Self::Keyspace(keyspace_id)),
            GcCaller::Service => Ok(Self::Unified),
            GcCaller::Collector => Err(GcError::NotByItself { name: keyspace.name, id: keyspace_id }),
        }
    }

    /// The ID that clients use for the scope.
    pub fn keyspace_id(self) -> u32 {
        match self {
            Self::Unified => NO_KEYSPACE_ID,
            Self::Keyspace(id) => id,
        }
    }

    pub(super) fn txn_key(self) -> Bytes {
        match self {
            Self::Unified => Bytes::from_static(keys::TXN_SAFE_POINT),
            Self::Keyspace(id) => keys::keyspace_txn_safe_point(id),
        }
    }

    pub(super) fn put_txn(self, keys: &Keys, txn_safe_point: u64) -> Vec<Op> {
        let mut ops = vec![Op::put(self.txn_key(), keys::encode_decimal(txn_safe_point))];
        // Members of earlier versions read the transaction safe point from the service safe point of the
        // garbage collector.
        let worker = GcBarrier { id: GC_WORKER.to_owned(), ts: txn_safe_point, expires_at_s: None };
        let scope = BarrierScope::One(self);
        if self == Self::Unified {
            ops.push(Op::put(scope.key(keys, GC_WORKER), scope.encode(&worker)));
        }
        ops
    }

    pub(super) fn put_gc(self, keys: &Keys, gc_safe_point: u64) -> Op {
        match self {
            Self::Unified => Op::put(keys.gc_safe_point(), keys::encode_hex(gc_safe_point)),
            Self::Keyspace(id) => {
                let record = format!(r#"{{"keyspace_id":{id},"safe_point":{gc_safe_point}}}"#);
                Op::put(keys.keyspace_gc_safe_point(id), record)
            }
        }
    }

    fn gc_key(self, keys: &Keys) -> Bytes {
        match self {
            Self::Unified => keys.gc_safe_point(),
            Self::Keyspace(id) => keys.keyspace_gc_safe_point(id),
        }
    }

    /// The GC safe point, or 0 if it was never set.
    pub(crate) fn read_gc(self, kv: &Kv, keys: &Keys) -> Result<u64, GcError> {
        let key = self.gc_key(keys);
        let Some(found) = kv.get(&key)? else { return Ok(0) };
        match self {
            Self::Unified => keys::decode_hex(&found.value).map_err(|error| GcError::broken(&key, &error)),
            Self::Keyspace(_) => serde_json::from_slice::<KeyspaceSafePoint>(&found.value)
                .map(|record| record.safe_point)
                .map_err(|error| GcError::broken(&key, &error)),
        }
    }

    /// Reads both safe points, but no barriers or transactions.
    pub(super) fn read_safe_points(self, kv: &Kv, keys: &Keys) -> Result<GcState, GcError> {
        let txn_key = self.txn_key();
        let txn_record = kv.get(&txn_key)?.map(|found| found.value);
        let txn_safe_point = match &txn_record {
            Some(record) => {
                keys::decode_decimal(record).map_err(|error| GcError::broken(&txn_key, &error))?
            }
            None => 0,
        };
        let gc_safe_point = self.read_gc(kv, keys)?;
        let recovery_floor = self.read_recovery_floor(kv, keys)?;
        // A client can lower the record, but the versions below the other two may already be gone.
        let txn_safe_point = txn_safe_point.max(gc_safe_point).max(recovery_floor);
        Ok(GcState { gc_safe_point, txn_safe_point, recovery_floor, txn_record, ..GcState::default() })
    }

    /// A collector never chooses a lower safe point than before, so the floor ends with its next one.
    fn read_recovery_floor(self, kv: &Kv, keys: &Keys) -> Result<u64, GcError> {
        let outdated = Recovery::read(kv, keys)?.filter(|(recovery, _)| !recovery.trusts_barriers);
        let Some((recovery, revision)) = outdated else { return Ok(0) };
        let has_advanced = kv.get(&self.gc_key(keys))?.is_some_and(|it| it.mod_revision > revision);
        Ok(if has_advanced { 0 } else { recovery.at_ms.saturating_sub(GC_LIFE_TIME_MS) << LOGICAL_BITS })
    }

    pub fn read(self, kv: &Kv, keys: &Keys) -> Result<GcState, GcError> {
        let safe_points = self.read_safe_points(kv, keys)?;
        let min_start_ts = match self {
            Self::Unified => Bytes::from_static(keys::MIN_START_TS),
            Self::Keyspace(id) => keys::keyspace_min_start_ts(id),
        };
        let mut barriers = read_barriers(kv, keys, BarrierScope::One(self))?;
        barriers.retain(|barrier| barrier.id != GC_WORKER);
        Ok(GcState {
            barriers,
            global_barriers: read_barriers(kv, keys, BarrierScope::All)?,
            min_start_ts: read_min_start_ts(kv, &min_start_ts)?,
            ..safe_points
        })
    }
}

impl GcState {
    /// The oldest barrier beyond which a lost group may have collected garbage.
    pub(super) fn unconfirmed_barrier(&self, now_s: i64) -> Option<&GcBarrier> {
        self.live_barriers(now_s).filter(|it| it.ts < self.recovery_floor).min_by_key(|it| it.ts)
    }

    pub(super) fn live_barriers(&self, now_s: i64) -> impl Iterator<Item = &GcBarrier> {
        self.barriers.iter().chain(&self.global_barriers).filter(move |it| !it.has_expired(now_s))
    }

    /// The barrier or transaction that needs the oldest snapshots.
    pub fn blocker(&self, now_s: i64) -> Option<Blocker> {
        let own = self.barriers.iter().map(|barrier| (barrier, false));
        let all = own.chain(self.global_barriers.iter().map(|barrier| (barrier, true)));
        let barriers = all
            .filter(|(barrier, _)| !barrier.has_expired(now_s))
            .map(|(barrier, is_global)| Blocker::Barrier { barrier: barrier.clone(), is_global });
        let transactions = self
            .min_start_ts
            .iter()
            // A TiDB server without transactions writes 0.
            .filter(|(_, start_ts)| *start_ts != 0)
            .map(|(server, start_ts)| Blocker::Transaction { server: server.clone(), start_ts: *start_ts });
        barriers.chain(transactions).min_by_key(Blocker::ts)
    }
}

fn read_barriers(kv: &Kv, keys: &Keys, scope: BarrierScope) -> Result<Vec<GcBarrier>, GcError> {
    let found = kv.range(&scope.keys(keys), 0, None)?.kvs;
    let barrier = |record: pd_kv::state::KeyValue| {
        scope.decode(&record.value).map_err(|error| GcError::broken(&record.key, &error))
    };
    found.into_iter().map(barrier).collect()
}

fn read_min_start_ts(kv: &Kv, prefix: &Bytes) -> Result<Vec<(String, u64)>, GcError> {
    let found = kv.range(&KeyRange::prefix(prefix.clone()), 0, None)?.kvs;
    let server = |record: pd_kv::state::KeyValue| {
        let start_ts =
            keys::decode_decimal(&record.value).map_err(|error| GcError::broken(&record.key, &error))?;
        Ok((String::from_utf8_lossy(&record.key[prefix.len()..]).into_owned(), start_ts))
    };
    found.into_iter().map(server).collect()
}
