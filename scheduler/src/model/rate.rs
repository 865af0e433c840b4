//! Store limits and store weights. They are stored as integers, so that all processes compute exactly the
//! same values.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Rates from this value on are unlimited, as in tikv/pd.
const UNLIMITED_PER_MINUTE: f64 = 1e8;
const MILLI: f64 = 1000.0;

/// Replicas per minute, in thousandths. 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "f64", into = "f64")]
pub struct Rate(pub u64);

impl Rate {
    pub const UNLIMITED: Rate = Rate(0);

    /// Converts replicas per minute. Values that are not finite, not positive, or at least 100,000,000 mean
    /// no limit.
    #[must_use]
    pub fn per_minute(steps: f64) -> Rate {
        if steps.is_finite() && steps > 0.0 && steps < UNLIMITED_PER_MINUTE {
            // The product is below 1e11, where whole thousandths are exact. A very low rate becomes one
            // thousandth, because 0 would mean no limit.
            Rate(((steps * MILLI).round() as u64).max(1))
        } else {
            Rate::UNLIMITED
        }
    }

    #[must_use]
    pub const fn is_unlimited(self) -> bool {
        self.0 == 0
    }
}

impl From<f64> for Rate {
    fn from(per_minute: f64) -> Rate {
        Rate::per_minute(per_minute)
    }
}

/// Replicas per minute.
impl From<Rate> for f64 {
    fn from(rate: Rate) -> f64 {
        rate.0 as f64 / MILLI
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_unlimited() { f.write_str("unlimited") } else { write!(f, "{}", f64::from(*self)) }
    }
}

/// The two kinds of store limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LimitKind {
    /// Replicas that are added to the store.
    AddPeer,
    /// Replicas that are removed from the store.
    RemovePeer,
}

impl LimitKind {
    pub const ALL: [LimitKind; 2] = [LimitKind::AddPeer, LimitKind::RemovePeer];

    /// Name in the configuration and in commands.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            LimitKind::AddPeer => "add-peer",
            LimitKind::RemovePeer => "remove-peer",
        }
    }

    #[must_use]
    pub fn of_name(name: &str) -> Option<LimitKind> {
        input::find(name, &LimitKind::ALL, LimitKind::name)
    }
}

impl fmt::Display for LimitKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreLimit {
    /// Replicas per minute that may be added.
    pub add_peer: Rate,
    /// Replicas per minute that may be removed.
    pub remove_peer: Rate,
}

impl StoreLimit {
    #[must_use]
    pub const fn of(&self, kind: LimitKind) -> Rate {
        match kind {
            LimitKind::AddPeer => self.add_peer,
            LimitKind::RemovePeer => self.remove_peer,
        }
    }
}

impl Default for StoreLimit {
    /// 15 replicas per minute in both directions.
    fn default() -> Self {
        StoreLimit { add_peer: Rate(15_000), remove_peer: Rate(15_000) }
    }
}

/// A store's share relative to other stores, in thousandths. 1000 is the normal share. With 0 the store gets
/// nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Weight(pub u64);

impl Weight {
    /// Converts a weight as users write it: 1 is the normal share. Negative values and NaN become 0. The
    /// maximum is 1,000,000.
    #[must_use]
    pub fn from_f64(weight: f64) -> Weight {
        // `clamp` keeps NaN, and the conversion to an integer turns it into 0.
        Weight((weight.clamp(0.0, 1e6) * MILLI).round() as u64)
    }

    /// The weight as users write it.
    #[must_use]
    pub fn as_f64(self) -> f64 {
        self.0 as f64 / MILLI
    }

    /// The load divided by the weight. Half the weight doubles the load, and weight 0 gives the maximum.
    #[must_use]
    pub(crate) const fn scale(self, load: u64) -> u64 {
        match load.saturating_mul(1000).checked_div(self.0) {
            Some(scaled) => scaled,
            None => u64::MAX,
        }
    }
}

impl Default for Weight {
    fn default() -> Self {
        Weight(1000)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreWeights {
    /// Weight for the number of leaders.
    pub leader: Weight,
    /// Weight for the size of the replicas.
    pub region: Weight,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_that_limit_nothing_are_unlimited() {
        for steps in [0.0, -3.0, f64::NAN, f64::INFINITY, 1e8] {
            assert!(Rate::per_minute(steps).is_unlimited(), "{steps}");
        }
        assert_eq!(Rate::per_minute(15.0), StoreLimit::default().add_peer);
        assert_eq!(Rate::per_minute(0.000_1), Rate(1), "a very low limit does not become none");
        assert_eq!(Rate::per_minute(0.5).to_string(), "0.5");
    }

    #[test]
    fn a_weight_scales_what_a_store_holds() {
        assert_eq!(Weight::default().scale(7), 7);
        assert_eq!(Weight::from_f64(2.0).scale(8), 4);
        assert_eq!(Weight::from_f64(0.5).scale(8), 16);
        assert_eq!(Weight::from_f64(0.0).scale(0), u64::MAX);
        assert_eq!(Weight::from_f64(f64::NAN), Weight(0));
    }
}
