//! The expected benefit of a balancing operator: the scores of its two stores before and after.

use crate::model::StoreId;

/// The quantity that is balanced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Measure {
    /// Size of the store's replicas in bytes.
    Bytes,
    /// Number of Regions that the store leads.
    Leaders,
    /// Load of the store in percent of its share, in the kind of work that the operator evens out.
    Load,
}

/// The scores of the two stores, before and after the operator. Both include the effect of operators that
/// were running or planned before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gain {
    pub measure: Measure,
    /// The store with too much.
    pub from: StoreId,
    /// Its score before and after.
    pub from_score: (u64, u64),
    /// The store with too little.
    pub to: StoreId,
    /// Its score before and after.
    pub to_score: (u64, u64),
}

impl Gain {
    /// The gain of moving `amount` between two stores. Each store comes with its score before.
    pub(crate) fn of(measure: Measure, from: (StoreId, u64), to: (StoreId, u64), amount: u64) -> Gain {
        Gain {
            measure,
            from: from.0,
            from_score: (from.1, from.1.saturating_sub(amount)),
            to: to.0,
            to_score: (to.1, to.1.saturating_add(amount)),
        }
    }
}
