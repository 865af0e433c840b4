//! Chooses operations. There are few keys, leases and values, so that operations often affect each other.

use anyhow::{Context, Result};
use bytes::Bytes;
use proto::etcdserverpb::compare::TargetUnion;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    WatchCreateRequest, request_op,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::Operation;

/// All keys have this prefix, which sorts after all records of PD.
pub const PREFIX: &str = "t/";
const KEYS: [&[u8]; 9] = [b"t/a", b"t/a\0", b"t/b", b"t/c", b"t/c/1", b"t/c/2", b"t/d", b"t/e", b"t/\xff"];
const LEASES: std::ops::Range<i64> = 1..6;
/// Long enough that no lease ends during a test.
const TTL_S: i64 = 10_000;

/// The seed of a test: the variable `SEED`, or `default`.
pub fn seed(default: u64) -> Result<u64> {
    let seed = match std::env::var("SEED") {
        Ok(seed) => seed.parse().context("SEED is a number")?,
        Err(_) => default,
    };
    println!("SEED={seed}");
    Ok(seed)
}

/// Requests for all leases that operations use.
pub fn leases() -> impl Iterator<Item = LeaseGrantRequest> {
    LEASES.map(|id| LeaseGrantRequest { id, ttl: TTL_S })
}

pub struct Random {
    rng: StdRng,
    /// The newest revision of etcd, and the start of its history.
    pub newest: i64,
    pub compacted: i64,
}

impl Random {
    pub fn of(seed: u64) -> Self {
        Self { rng: StdRng::seed_from_u64(seed), newest: 1, compacted: 0 }
    }

    pub fn chance(&mut self, percent: u32) -> bool {
        self.rng.random_ratio(percent, 100)
    }

    pub fn operation(&mut self) -> Operation {
        match self.rng.random_range(0..100) {
            0..25 => Operation::Put(self.put()),
            25..45 => Operation::Range(self.range()),
            45..55 => Operation::Delete(self.delete()),
            55..83 => Operation::Txn(self.txn(0)),
            83..85 => Operation::Compact(self.compaction()),
            85..90 => Operation::Grant(self.grant()),
            90..93 => Operation::Revoke(LeaseRevokeRequest { id: self.lease() }),
            93..95 => Operation::KeepAlive(LeaseKeepAliveRequest { id: self.lease() }),
            95..98 => {
                Operation::TimeToLive(LeaseTimeToLiveRequest { id: self.lease(), keys: self.chance(70) })
            }
            _ => Operation::Leases,
        }
    }

    /// An operation that reads or writes keys.
    pub fn key_operation(&mut self) -> Operation {
        loop {
            let operation = self.operation();
            if matches!(
                operation,
                Operation::Range(_) | Operation::Put(_) | Operation::Delete(_) | Operation::Txn(_)
            ) {
                return operation;
            }
        }
    }

    pub fn watch(&mut self) -> WatchCreateRequest {
        let (key, range_end) = self.keys();
        let filters = [FilterType::Noput, FilterType::Nodelete].map(i32::from);
        WatchCreateRequest {
            key,
            range_end,
            start_revision: if self.chance(50) { 0 } else { self.revision() },
            filters: filters.into_iter().filter(|_| self.chance(15)).collect(),
            prev_kv: self.chance(50),
            watch_id: if self.chance(80) { 0 } else { self.rng.random_range(1..10) },
            ..Default::default()
        }
    }

    fn key(&mut self) -> Bytes {
        match self.rng.random_range(0..100) {
            0 => Bytes::new(),
            _ => Bytes::from_static(KEYS[self.rng.random_range(0..KEYS.len())]),
        }
    }

    /// A single key, a prefix, all keys from one on, or all between two keys, which can be in the wrong
    /// order.
    fn keys(&mut self) -> (Bytes, Bytes) {
        match self.rng.random_range(0..10) {
            0..4 => (self.key(), Bytes::new()),
            4..6 => (PREFIX.into(), "t0".into()),
            6 => (self.key(), Bytes::from_static(b"\0")),
            _ => (self.key(), self.key()),
        }
    }

    fn value(&mut self) -> Bytes {
        self.rng.random_range(0..5).to_string().into()
    }

    fn lease(&mut self) -> i64 {
        self.rng.random_range(LEASES)
    }

    /// A revision that exists, was compacted or is in the future.
    fn revision(&mut self) -> i64 {
        match self.rng.random_range(0..20) {
            0 => self.newest + self.rng.random_range(1..5),
            1 => self.rng.random_range(0..=self.newest),
            _ => self
                .rng
                .random_range((self.newest - 20).max(self.compacted + 1).min(self.newest)..=self.newest),
        }
    }

    fn put(&mut self) -> PutRequest {
        let (ignore_value, ignore_lease) = (self.chance(8), self.chance(8));
        PutRequest {
            key: self.key(),
            value: if ignore_value && self.chance(80) { Bytes::new() } else { self.value() },
            lease: if self.chance(30) && !(ignore_lease && self.chance(80)) { self.lease() } else { 0 },
            prev_kv: self.chance(40),
            ignore_value,
            ignore_lease,
        }
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        // Mostly deletes single keys, so that enough keys remain for other operations.
        let (key, range_end) = if self.chance(70) { (self.key(), Bytes::new()) } else { self.keys() };
        DeleteRangeRequest { key, range_end, prev_kv: self.chance(50) }
    }

    fn range(&mut self) -> RangeRequest {
        let (key, range_end) = self.keys();
        let plain = RangeRequest {
            key,
            range_end,
            limit: if self.chance(30) { self.rng.random_range(-1..5) } else { 0 },
            revision: if self.chance(30) { self.revision() } else { 0 },
            keys_only: self.chance(10),
            count_only: self.chance(10),
            serializable: self.chance(10),
            ..Default::default()
        };
        if self.chance(60) {
            return plain;
        }
        let mut bound = || if self.chance(20) { self.revision() } else { 0 };
        let (min_mod_revision, max_mod_revision) = (bound(), bound());
        let (min_create_revision, max_create_revision) = (bound(), bound());
        RangeRequest {
            sort_order: self.rng.random_range(0..3),
            sort_target: self.rng.random_range(0..5),
            min_mod_revision,
            max_mod_revision,
            min_create_revision,
            max_create_revision,
            ..plain
        }
    }

    fn compare(&mut self) -> Compare {
        let target = self.rng.random_range(0..5);
        let union = match target {
            0 => TargetUnion::Version(self.rng.random_range(-1..4)),
            1 | 2 => {
                let revision = if self.chance(30) { 0 } else { self.revision() };
                if target == 1 {
                    TargetUnion::CreateRevision(revision)
                } else {
                    TargetUnion::ModRevision(revision)
                }
            }
            3 => TargetUnion::Value(self.value()),
            _ => TargetUnion::Lease(if self.chance(50) { 0 } else { self.lease() }),
        };
        let (key, range_end) = if self.chance(80) { (self.key(), Bytes::new()) } else { self.keys() };
        Compare { result: self.rng.random_range(0..4), target, key, range_end, target_union: Some(union) }
    }

    fn txn(&mut self, depth: u32) -> TxnRequest {
        let compares = self.rng.random_range(0..3);
        let (then, otherwise) = (self.rng.random_range(0..4), self.rng.random_range(0..4));
        TxnRequest {
            compare: (0..compares).map(|_| self.compare()).collect(),
            success: (0..then).map(|_| self.request(depth)).collect(),
            failure: (0..otherwise).map(|_| self.request(depth)).collect(),
        }
    }

    fn request(&mut self, depth: u32) -> RequestOp {
        let request = match self.rng.random_range(0..100) {
            0..12 if depth < 2 => request_op::Request::RequestTxn(self.txn(depth + 1)),
            0..50 => request_op::Request::RequestPut(self.put()),
            50..80 => {
                // Without an order, etcd sorts differently.
                let range = self.range();
                let sort_order = range.sort_order.max(i32::from(range.sort_target != 0));
                request_op::Request::RequestRange(RangeRequest { sort_order, ..range })
            }
            _ => {
                // etcd does not notice that such a range has keys that the transaction also puts, and can
                // crash then.
                let delete = self.delete();
                let has_no_end = delete.range_end.as_ref() == b"\0";
                let range_end = if has_no_end { Bytes::new() } else { delete.range_end };
                request_op::Request::RequestDeleteRange(DeleteRangeRequest { range_end, ..delete })
            }
        };
        RequestOp { request: Some(request) }
    }

    fn compaction(&mut self) -> CompactionRequest {
        let revision = match self.chance(70) {
            true => self.rng.random_range(self.compacted.max(self.newest - 40)..=self.newest),
            false => self.revision(),
        };
        CompactionRequest { revision, physical: self.chance(50) }
    }

    fn grant(&mut self) -> LeaseGrantRequest {
        let ttl = if self.chance(95) { TTL_S } else { i64::MAX };
        LeaseGrantRequest { id: self.lease(), ttl }
    }
}
