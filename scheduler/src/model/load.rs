//! The load of stores and Regions, separately for reads and writes.

use serde::{Deserialize, Serialize};

use super::{RegionId, StoreId};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum LoadKind {
    Read,
    Write,
}

/// What a load is measured in. The order is that of the fields of [`Load`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum LoadMeasure {
    Bytes,
    Keys,
    Queries,
    Cpu,
}

impl LoadMeasure {
    pub const ALL: [LoadMeasure; 4] =
        [LoadMeasure::Bytes, LoadMeasure::Keys, LoadMeasure::Queries, LoadMeasure::Cpu];

    /// Name in the settings of schedulers.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            LoadMeasure::Bytes => "byte",
            LoadMeasure::Keys => "key",
            LoadMeasure::Queries => "query",
            LoadMeasure::Cpu => "cpu",
        }
    }

    #[must_use]
    pub fn of_name(name: &str) -> Option<LoadMeasure> {
        LoadMeasure::ALL.into_iter().find(|measure| measure.name() == name)
    }
}

/// Counters of one kind of load during an interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    pub bytes: u64,
    pub keys: u64,
    pub queries: u64,
    /// CPU use during the interval, in percent of one core.
    pub cpu_percent: u64,
}

/// The traffic that a store reports together with its heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreTraffic {
    pub store: StoreId,
    /// Length of the interval that all counters cover. 0 when the store does not report it.
    pub interval_s: u64,
    pub read: Traffic,
    pub written: Traffic,
    /// The reads of the Regions that are read most on this store.
    pub regions: Vec<(RegionId, Traffic)>,
}

/// One kind of load per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Load {
    pub bytes: f64,
    pub keys: f64,
    pub queries: f64,
    /// In percent of one core.
    pub cpu_percent: f64,
}

impl Load {
    /// The load per second during an interval of at least 1 s.
    pub(crate) fn of(traffic: Traffic, interval_s: u64) -> Load {
        let per_second = |count: u64| count as f64 / interval_s.max(1) as f64;
        Load {
            bytes: per_second(traffic.bytes),
            keys: per_second(traffic.keys),
            queries: per_second(traffic.queries),
            cpu_percent: traffic.cpu_percent as f64,
        }
    }

    /// Combines each measure of two loads.
    pub(crate) fn with(self, other: Load, combine: impl Fn(f64, f64) -> f64) -> Load {
        Load {
            bytes: combine(self.bytes, other.bytes),
            keys: combine(self.keys, other.keys),
            queries: combine(self.queries, other.queries),
            cpu_percent: combine(self.cpu_percent, other.cpu_percent),
        }
    }

    /// True when at least one measure reaches its limit per second.
    pub(crate) fn reaches(self, least: Traffic) -> bool {
        let reaches = |value: f64, least: u64| value >= least as f64;
        reaches(self.bytes, least.bytes)
            || reaches(self.keys, least.keys)
            || reaches(self.queries, least.queries)
            || reaches(self.cpu_percent, least.cpu_percent)
    }
}
