//! Store limits: how many replicas per minute may be added to a store or removed from it. Each store has one
//! token bucket per direction, and an operator pays when it starts. The costs are the same as in tikv/pd.

use std::collections::BTreeMap;

use crate::model::{LimitKind, Rate, StoreId, Time};

/// Price in units of moving a replica larger than [`SMALL_MIB`]. A bucket can hold at least this many units.
const FULL_PRICE: u64 = 1_000;
/// Price in units of moving a small replica.
const SMALL_PRICE: u64 = 200;
/// Replicas up to this size are small.
const SMALL_MIB: u64 = 20;
/// Replicas up to this size cost nothing.
const FREE_MIB: u64 = 1;
/// Buckets count in fractions of a unit. A rate in thousandths per minute then adds a whole number of parts
/// every ms.
const PARTS: u64 = 60_000;

/// Size in MiB, rounded up, as tikv/pd counts it for store limits.
pub(super) const fn mib(weight_kib: u64) -> u64 {
    weight_kib.div_ceil(1024)
}

/// Price of moving a replica of this size, in units.
pub(super) const fn price(size_mib: u64) -> u64 {
    if size_mib > SMALL_MIB {
        FULL_PRICE
    } else if size_mib > FREE_MIB {
        SMALL_PRICE
    } else {
        0
    }
}

/// Price of removing a replica from a store that is down. It is lower because no store sends data.
pub(super) fn price_off_dead(size_mib: u64) -> u64 {
    price(size_mib).min(SMALL_PRICE)
}

/// The current state of a store limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitState {
    pub kind: LimitKind,
    pub rate: Rate,
    /// Units left in the bucket. A large replica costs 1,000. None without a limit.
    pub available: Option<u64>,
    /// How often operators had to wait for this limit since the planner started.
    pub refused: u64,
    /// The same for the last hour. Counts only the time since the planner started.
    pub refused_1h: u64,
}

#[derive(Clone, Copy, Debug)]
struct LimitBucket {
    parts: u64,
    at: Time,
}

/// The buckets of all stores. A missing bucket is full.
#[derive(Debug, Default)]
pub(super) struct Limits {
    buckets: BTreeMap<(StoreId, LimitKind), LimitBucket>,
}

impl Limits {
    /// Units left in the bucket. None without a limit.
    pub fn available(&self, store: StoreId, kind: LimitKind, rate: Rate, now: Time) -> Option<u64> {
        (!rate.is_unlimited()).then(|| self.parts(store, kind, rate, now) / PARTS)
    }

    /// Charges an operator that starts. It may take more than the bucket holds, because operators that users
    /// request ignore the limit.
    pub fn take(&mut self, store: StoreId, kind: LimitKind, rate: Rate, units: u64, now: Time) {
        if rate.is_unlimited() || units == 0 {
            return;
        }
        let parts = self.parts(store, kind, rate, now).saturating_sub(units.saturating_mul(PARTS));
        self.buckets.insert((store, kind), LimitBucket { parts, at: now });
    }

    /// Drops the buckets of a store that was removed.
    pub fn forget(&mut self, store: StoreId) {
        for kind in LimitKind::ALL {
            self.buckets.remove(&(store, kind));
        }
    }

    fn parts(&self, store: StoreId, kind: LimitKind, rate: Rate, now: Time) -> u64 {
        // Room for one large replica, or for what flows in within 1 s if that is more.
        let capacity = (FULL_PRICE * PARTS).max(rate.0.saturating_mul(1_000));
        match self.buckets.get(&(store, kind)) {
            None => capacity,
            Some(bucket) => {
                let flowed = rate.0.saturating_mul(now.ms_since(bucket.at));
                bucket.parts.saturating_add(flowed).min(capacity)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORE: StoreId = StoreId(1);
    const RATE: Rate = Rate(15_000);

    #[test]
    fn a_bucket_of_fifteen_a_minute_refills_a_large_replica_in_four_seconds() {
        let mut limits = Limits::default();
        let available = |l: &Limits, at| l.available(STORE, LimitKind::AddPeer, RATE, Time(at));
        assert_eq!(available(&limits, 0), Some(FULL_PRICE));
        limits.take(STORE, LimitKind::AddPeer, RATE, price(21), Time(0));
        assert_eq!(available(&limits, 0), Some(0));
        assert_eq!(available(&limits, 3_999), Some(999));
        assert_eq!(available(&limits, 4_000), Some(1_000));
        assert_eq!(available(&limits, 60_000), Some(FULL_PRICE), "it never holds more than one");
        assert_eq!(limits.available(STORE, LimitKind::RemovePeer, RATE, Time(0)), Some(FULL_PRICE));
    }

    #[test]
    fn a_high_rate_holds_a_second_of_it() {
        let mut limits = Limits::default();
        let rate = Rate::per_minute(600.0);
        assert_eq!(limits.available(STORE, LimitKind::AddPeer, rate, Time(0)), Some(10_000));
        limits.take(STORE, LimitKind::AddPeer, rate, 10_000, Time(0));
        assert_eq!(limits.available(STORE, LimitKind::AddPeer, rate, Time(100)), Some(1_000));
    }

    #[test]
    fn no_limit_is_never_used_up_and_crumbs_are_free() {
        let mut limits = Limits::default();
        limits.take(STORE, LimitKind::AddPeer, Rate::UNLIMITED, 5_000, Time(0));
        assert_eq!(limits.available(STORE, LimitKind::AddPeer, Rate::UNLIMITED, Time(0)), None);
        assert_eq!(limits.available(STORE, LimitKind::AddPeer, RATE, Time(0)), Some(FULL_PRICE));
        assert_eq!([price(1), price(2), price(20), price(21)], [0, 200, 200, 1_000]);
        assert_eq!(price_off_dead(10_000), 200);
    }

    #[test]
    fn more_than_there_is_may_be_taken() {
        let mut limits = Limits::default();
        for _ in 0..3 {
            limits.take(STORE, LimitKind::AddPeer, RATE, FULL_PRICE, Time(0));
        }
        assert_eq!(limits.available(STORE, LimitKind::AddPeer, RATE, Time(4_000)), Some(FULL_PRICE));
    }
}
