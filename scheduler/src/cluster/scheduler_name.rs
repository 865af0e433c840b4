//! The table of schedulers. They balance stores, move leaders, or spread and shuffle Regions.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::operator::OperatorKind;

/// Defines [`SchedulerName`]. Each row has the name in routes and commands, the type in the replicated
/// configuration, the kind of the operators, and whether a new cluster has the scheduler.
macro_rules! schedulers {
    ($($(#[$doc:meta])* $scheduler:ident: $name:literal, $kind:literal, $operators:ident, $is_default:literal;)*) => {
        /// The schedulers that pd-rs implements.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum SchedulerName {
            $($(#[$doc])* $scheduler,)*
        }

        impl SchedulerName {
            pub const ALL: [SchedulerName; [$($name),*].len()] = [$(SchedulerName::$scheduler),*];

            /// Name in routes and commands.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(SchedulerName::$scheduler => $name,)*
                }
            }

            /// Type in the replicated configuration.
            #[must_use]
            pub const fn kind(self) -> &'static str {
                match self {
                    $(SchedulerName::$scheduler => $kind,)*
                }
            }

            /// The kind of the operators that the scheduler creates.
            #[must_use]
            pub const fn operators(self) -> OperatorKind {
                match self {
                    $(SchedulerName::$scheduler => OperatorKind::$operators,)*
                }
            }

            /// True when a new cluster has the scheduler. Such a scheduler is disabled when a user removes
            /// it. All others leave the configuration.
            #[must_use]
            pub const fn is_default(self) -> bool {
                match self {
                    $(SchedulerName::$scheduler => $is_default,)*
                }
            }
        }
    };
}

schedulers! {
    /// Balances the load of reads and writes.
    BalanceHotRegion: "balance-hot-region-scheduler", "hot-region", HotRegion, true;
    /// Balances the number of leaders.
    BalanceLeader: "balance-leader-scheduler", "balance-leader", Leader, true;
    /// Spreads the Regions of key ranges evenly over the stores, one job after another.
    BalanceRange: "balance-range-scheduler", "balance-range", Region, false;
    /// Balances sizes.
    BalanceRegion: "balance-region-scheduler", "balance-region", Region, true;
    /// Balances the number of witnesses.
    BalanceWitness: "balance-witness-scheduler", "balance-witness", Witness, false;
    /// Moves leaders off the stores that users name.
    EvictLeader: "evict-leader-scheduler", "evict-leader", Leader, false;
    /// Moves leaders off stores that report a high slow score.
    EvictSlowStore: "evict-slow-store-scheduler", "evict-slow-store", Leader, true;
    /// Moves leaders off stores whose latency rises while the throughput falls.
    EvictSlowTrend: "evict-slow-trend-scheduler", "evict-slow-trend", Leader, false;
    /// Moves leaders off stores that are about to stop.
    EvictStoppingStore: "evict-stopping-store-scheduler", "evict-stopping-store", Leader, true;
    /// Moves hot Regions to the stores that users name.
    GrantHotRegion: "grant-hot-region-scheduler", "grant-hot-region", HotRegion, false;
    /// Moves leaders to the stores that users name.
    GrantLeader: "grant-leader-scheduler", "grant-leader", Leader, false;
    /// Moves leaders off stores with a label that rejects leaders.
    Label: "label-scheduler", "label", Leader, false;
    /// Merges one pair of neighbours after another, for tests.
    RandomMerge: "random-merge-scheduler", "random-merge", Merge, false;
    /// Keeps the Regions of key ranges spread evenly over the stores.
    ScatterRange: "scatter-range-scheduler", "scatter-range", Region, false;
    /// Moves one hot Region after another, for tests.
    ShuffleHotRegion: "shuffle-hot-region-scheduler", "shuffle-hot-region", HotRegion, false;
    /// Moves one leader after another, for tests.
    ShuffleLeader: "shuffle-leader-scheduler", "shuffle-leader", Leader, false;
    /// Moves one replica after another, for tests.
    ShuffleRegion: "shuffle-region-scheduler", "shuffle-region", Region, false;
    /// Splits the hottest bucket off hot Regions that are too large to move.
    SplitBucket: "split-bucket-scheduler", "split-bucket", Split, false;
    /// Moves leaders from witnesses to full replicas.
    TransferWitnessLeader: "transfer-witness-leader-scheduler", "transfer-witness-leader", Leader, false;
}

impl SchedulerName {
    /// Schedulers that balance the numbers and sizes of Regions.
    pub const BALANCE: [SchedulerName; 2] = [SchedulerName::BalanceLeader, SchedulerName::BalanceRegion];

    /// Schedulers that always find something to change. They are meant for tests.
    pub(crate) const ENDLESS: [SchedulerName; 4] = [
        SchedulerName::RandomMerge,
        SchedulerName::ShuffleHotRegion,
        SchedulerName::ShuffleLeader,
        SchedulerName::ShuffleRegion,
    ];

    /// Schedulers of a new cluster.
    #[must_use]
    pub fn defaults() -> BTreeSet<SchedulerName> {
        SchedulerName::ALL.into_iter().filter(|scheduler| scheduler.is_default()).collect()
    }

    #[must_use]
    pub fn of_name(name: &str) -> Option<SchedulerName> {
        input::find(name, &SchedulerName::ALL, SchedulerName::name)
    }

    #[must_use]
    pub fn of_kind(kind: &str) -> Option<SchedulerName> {
        input::find(kind, &SchedulerName::ALL, SchedulerName::kind)
    }
}

impl fmt::Display for SchedulerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
