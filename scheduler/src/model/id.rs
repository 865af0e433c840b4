//! Basic types: IDs, time and epochs.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl From<u64> for $name {
            fn from(id: u64) -> Self {
                Self(id)
            }
        }
    };
}

id! {
    /// ID of a Region. 0 is not valid.
    RegionId
}
id! {
    /// ID of a store. 0 is not valid.
    StoreId
}
id! {
    /// ID of a peer, which is one replica of one Region. It is never reused. 0 is not valid.
    PeerId
}
id! {
    /// ID of an operator. The planner counts from 1, so it is unique only within the lifetime of one planner.
    OperatorId
}

/// Milliseconds of a monotonic clock. The caller reads the clock, the planner never does. Only differences
/// have a meaning, so the type has no text format. If a value is lower than an earlier one, no time has
/// passed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(pub u64);

impl Time {
    #[must_use]
    pub const fn after_ms(self, ms: u64) -> Time {
        Time(self.0.saturating_add(ms))
    }

    /// Milliseconds since `earlier`. 0 when `earlier` is later.
    #[must_use]
    pub const fn ms_since(self, earlier: Time) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// The version of a Region. It shows which of two reports is newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RegionEpoch {
    /// Rises with each change of peers.
    pub conf_ver: u64,
    /// Rises with each change of the key range.
    pub version: u64,
}

impl RegionEpoch {
    /// True when at least one of the two numbers is lower than in `other`.
    #[must_use]
    pub const fn is_older_than(self, other: RegionEpoch) -> bool {
        self.version < other.version || self.conf_ver < other.conf_ver
    }
}

impl fmt::Display for RegionEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "conf_ver:{} version:{}", self.conf_ver, self.version)
    }
}
