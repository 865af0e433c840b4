//! The planner's settings and their defaults. They can change at runtime, and each change passes a complete
//! new value.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::cluster::SchedulerName;
use crate::heat::HOT_RATES_MIN;
use crate::model::{LoadKind, LoadMeasure, Peer, RegionMeta, StoreId, StoreLabel, StoreLimit, Traffic};
use crate::operator::TargetRole;

/// The planner's configuration, with the names of tikv/pd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Number of voters per Region, 1 to 64.
    pub max_replicas: usize,
    /// A store without a heartbeat for this long is down, and its replicas are replaced on other stores. In
    /// ms.
    pub max_store_down_time_ms: u64,
    /// Stops the planner from creating operators and granting splits. Running operators continue, and users
    /// can still request new ones.
    pub halt_scheduling: bool,
    /// At most this many operators that only move leaders run at a time. The batch of an eviction can be
    /// higher.
    pub leader_schedule_limit: usize,
    /// At most this many operators that balance sizes run at a time.
    pub region_schedule_limit: usize,
    /// At most this many repair operators run at a time.
    pub replica_schedule_limit: usize,
    /// At most this many operators that merge Regions run at a time. Each merge has two.
    pub merge_schedule_limit: usize,
    /// Regions up to this size merge with a neighbour. Together they have at most twice this size. 0: none.
    pub max_merge_region_kib: u64,
    /// The same for the number of keys.
    pub max_merge_region_keys: u64,
    /// The size at which stores split a Region by default. The result of a merge stays below it.
    pub region_max_mib: u64,
    /// Two neighbours that both are on the stores of their affinity group merge while they have at most this
    /// size together.
    pub max_affinity_merge_region_kib: u64,
    /// A Region does not merge for this time after a split, in ms.
    pub split_merge_interval_ms: u64,
    /// At most this many operators move Regions to the stores of their affinity group at a time. 0: affinity
    /// groups have no effect.
    pub affinity_schedule_limit: usize,
    /// At most this many operators that move witnesses run at a time.
    pub witness_schedule_limit: usize,
    /// Whether the planner follows `is_witness` in placement rules. If not, it turns witnesses into full
    /// replicas. Until that is done, they count as full replicas but never become leader.
    pub enable_witness: bool,
    /// After a witness became a full replica, no replica of its Region becomes a witness for this time, in
    /// ms.
    pub switch_witness_interval_ms: u64,
    /// At most this many operators for hot Regions run at a time.
    pub hot_region_schedule_limit: usize,
    /// The replicas of a larger hot Region do not move, and `split-bucket-scheduler` splits it. In MiB.
    pub max_movable_hot_peer_mib: u64,
    /// A store with more snapshots than this gets no new replicas. Counts the snapshots that it sends, or
    /// those that it receives and applies.
    pub max_snapshot_count: u64,
    /// A store with more pending peers than this gets no new replicas. 0: no limit.
    pub max_pending_peer_count: u64,
    /// A store gets no new replicas when more than this fraction of its disk is used, in per mille.
    pub low_space_per_mille: u64,
    /// The limits of stores that have no limits of their own.
    pub default_store_limit: StoreLimit,
    /// Limits of single stores. The `remove-peer` limit does not apply to a store that is being removed.
    pub store_limits: BTreeMap<StoreId, StoreLimit>,
    /// Store limit v2: the snapshot times that stores report pace the moves, and the limits above do not
    /// apply.
    pub paces_by_snapshots: bool,
    /// The schedulers that are present. All others create no operators.
    pub schedulers: BTreeSet<SchedulerName>,
    /// Store labels that separate failure domains, from the widest to the narrowest.
    pub location_labels: Vec<String>,
    /// A lost or missing replica is never replaced on a store that shares this many of the first
    /// `location_labels` with another replica. 0: if no other location is left, it may share the location of
    /// another replica.
    pub isolation_levels: usize,
    /// Stores that get no leaders, with the key ranges whose leaders are moved off them.
    pub evict_leaders: BTreeMap<StoreId, Vec<KeyRange>>,
    pub scheduler_settings: Box<SchedulerSettings>,
    /// Whether stores may split Regions.
    pub enable_tikv_split_region: bool,
    /// Whether replicas that are down are replaced.
    pub enable_remove_down_replica: bool,
    /// Whether replicas on stores that are being removed are replaced.
    pub enable_replace_offline_replica: bool,
    /// Whether missing replicas are added.
    pub enable_make_up_replica: bool,
    /// Whether surplus replicas are removed.
    pub enable_remove_extra_replica: bool,
    /// Whether a replica that shares its location moves to a less crowded one.
    pub enable_location_replacement: bool,
    /// Whether Regions of different TiDB tables may merge.
    pub enable_cross_table_merge: bool,
    /// Whether a Region may also merge into the previous one, and not only into the next.
    pub enable_two_way_merge: bool,
}

/// Settings of single schedulers. They only count while their scheduler is present.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SchedulerSettings {
    /// The balance of leaders starts this many transfers at a time, or a few more if the last ones depend on
    /// each other. It starts the next ones when a transfer has ended, or after half a second.
    pub leader_batch: usize,
    /// `evict-leader-scheduler` moves this many leaders at a time, even if `leader_schedule_limit` is lower
    /// but not 0.
    pub evict_leader_batch: usize,
    /// The same for `evict-slow-store-scheduler`.
    pub evict_slow_store_batch: usize,
    /// The same for `evict-stopping-store-scheduler`.
    pub evict_stopping_store_batch: usize,
    /// Stores that get the leaders of these key ranges, and keep all leaders that they have.
    pub grant_leaders: BTreeMap<StoreId, Vec<KeyRange>>,
    /// A store with one of these labels gets no leaders, also without a scheduler.
    pub reject_leaders: Vec<StoreLabel>,
    /// At most this fraction of the stores loses its leaders because they are slow, in per mille. One store
    /// always may.
    pub slow_stores_per_mille: u64,
    /// A store must have a low slow score for this long before it gets leaders again, in ms.
    pub slow_store_recovery_ms: u64,
    /// Whether `evict-slow-store-scheduler` also keeps leaders off a store whose network is slow.
    pub enable_network_slow_store: bool,
    /// A store that is slow by its trend gets no leaders for at least this long, in ms.
    pub slow_trend_recovery_ms: u64,
    /// The replicas that `shuffle-region-scheduler` moves: leaders, followers or learners.
    pub shuffled_roles: BTreeSet<TargetRole>,
    /// The key ranges that `scatter-range-scheduler` keeps spread, by name.
    pub scatter_ranges: BTreeMap<String, KeyRange>,
    /// The jobs of `balance-range-scheduler` that are not over, in their order.
    pub range_jobs: Vec<RangeJob>,
    /// A Region is hot when it reaches at least one of these loads per second, and has clearly more load than
    /// the others. This also counts without a scheduler.
    pub hot_rates_min: Traffic,
    /// A hot Region on a store with too much load is split when it has more than this fraction of a store's
    /// mean load, in per mille.
    pub split_hot_per_mille: u64,
    /// Which loads `balance-hot-region-scheduler` balances, and how evenly.
    pub hot_balance: HotBalance,
    /// The stores to which `grant-hot-region-scheduler` moves hot Regions. The first one gets the leaders.
    pub hot_region_stores: Vec<StoreId>,
    /// `shuffle-hot-region-scheduler` moves a hot Region while fewer than this many are moving.
    pub shuffled_hot_regions: usize,
    /// `split-bucket-scheduler` splits off buckets with at least this hot degree.
    pub split_bucket_degree: u64,
    /// At most this many of its operators run at a time.
    pub split_bucket_limit: usize,
}

impl Default for SchedulerSettings {
    fn default() -> Self {
        SchedulerSettings {
            leader_batch: 4,
            evict_leader_batch: 3,
            evict_slow_store_batch: 3,
            evict_stopping_store_batch: 3,
            grant_leaders: BTreeMap::new(),
            reject_leaders: Vec::new(),
            slow_stores_per_mille: 300,
            slow_store_recovery_ms: 30 * 60 * 1000,
            enable_network_slow_store: false,
            slow_trend_recovery_ms: 30 * 60 * 1000,
            shuffled_roles: [TargetRole::Leader, TargetRole::Follower, TargetRole::Learner].into(),
            scatter_ranges: BTreeMap::new(),
            range_jobs: Vec::new(),
            hot_rates_min: HOT_RATES_MIN,
            split_hot_per_mille: 200,
            hot_balance: HotBalance::default(),
            hot_region_stores: Vec::new(),
            shuffled_hot_regions: 1,
            split_bucket_degree: 3,
            split_bucket_limit: 10,
        }
    }
}

/// Which loads `balance-hot-region-scheduler` balances, and how evenly.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HotBalance {
    /// A store with too much load is relieved until it is down to this ratio to the mean, in per mille. At
    /// least 1000.
    pub source_tolerance_per_mille: u64,
    /// The higher this is, the less load a store takes from others. In per mille, at least 1050.
    pub target_tolerance_per_mille: u64,
    /// After a change to a Region, its leader stays for the time of this many reports.
    pub reports_after_change: u64,
    /// At most this many hot Regions of a store are considered for each measure.
    pub regions_max: usize,
    /// Whether the load of TiFlash stores is balanced.
    pub includes_tiflash: bool,
    /// This kind of load is not balanced.
    pub left_out: Option<LoadKind>,
    /// The measures of reads that count, the most important one first. Empty: all count alike.
    pub read_priorities: Vec<LoadMeasure>,
    /// The same for writes to all replicas, which have bytes and keys.
    pub write_peer_priorities: Vec<LoadMeasure>,
    /// The same for writes that only the leader executes, which have queries and CPU time.
    pub write_leader_priorities: Vec<LoadMeasure>,
}

impl HotBalance {
    /// The default of both tolerances, per mille.
    pub(crate) const USUAL_TOLERANCE: u64 = 1_050;
}

impl Default for HotBalance {
    fn default() -> Self {
        HotBalance {
            source_tolerance_per_mille: Self::USUAL_TOLERANCE,
            target_tolerance_per_mille: Self::USUAL_TOLERANCE,
            reports_after_change: 3,
            regions_max: 1_000,
            includes_tiflash: true,
            left_out: None,
            read_priorities: Vec::new(),
            write_peer_priorities: Vec::new(),
            write_leader_priorities: Vec::new(),
        }
    }
}

/// A request to spread the Regions of key ranges evenly over the stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeJob {
    pub id: u64,
    pub ranges: Vec<KeyRange>,
    pub spread: Spread,
    /// The job ends after this time, even if the Regions are not spread evenly. In ms.
    pub timeout_ms: u64,
}

/// What is spread evenly over the stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Spread {
    /// Replicas and leaders.
    All,
    /// Leaders. Replicas move only where a store has too few to lead its share.
    Leaders,
    /// Replicas of all roles, on TiFlash stores or on all others.
    Replicas { on_tiflash: bool },
    /// Learners, on TiFlash stores or on all others.
    Learners { on_tiflash: bool },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    #[serde(with = "crate::dump::hex_key")]
    pub start_key: Bytes,
    /// The first key after the range. Empty: the range goes to the end of the key space.
    #[serde(with = "crate::dump::hex_key")]
    pub end_key: Bytes,
}

impl KeyRange {
    /// True when the whole Region lies in the range.
    #[must_use]
    pub fn holds(&self, region: &RegionMeta) -> bool {
        self.contains(&region.start_key, &region.end_key)
    }

    /// True when the range ends at its start key, and so has no keys.
    pub(crate) fn is_point(&self) -> bool {
        !self.end_key.is_empty() && self.start_key == self.end_key
    }

    /// True when all keys from `start_key` up to `end_key` lie in the range.
    #[must_use]
    pub fn contains(&self, start_key: &[u8], end_key: &[u8]) -> bool {
        let ends_inside = !end_key.is_empty() && end_key <= self.end_key.as_ref();
        self.start_key.as_ref() <= start_key && (self.end_key.is_empty() || ends_inside)
    }
}

impl Config {
    #[must_use]
    pub fn store_limit(&self, store: StoreId) -> StoreLimit {
        self.store_limits.get(&store).copied().unwrap_or(self.default_store_limit)
    }

    /// True when the planner treats the peer as a witness.
    #[must_use]
    pub const fn is_witness(&self, peer: &Peer) -> bool {
        self.enable_witness && peer.is_witness
    }
}

impl Default for Config {
    fn default() -> Self {
        Config {
            max_replicas: 3,
            max_store_down_time_ms: 30 * 60 * 1000,
            halt_scheduling: false,
            leader_schedule_limit: 4,
            region_schedule_limit: 2048,
            replica_schedule_limit: 64,
            merge_schedule_limit: 8,
            max_merge_region_kib: 54 << 10,
            max_merge_region_keys: 540_000,
            region_max_mib: 384,
            max_affinity_merge_region_kib: 256 << 10,
            split_merge_interval_ms: 60 * 60 * 1000,
            affinity_schedule_limit: 0,
            witness_schedule_limit: 4,
            enable_witness: false,
            switch_witness_interval_ms: 60 * 60 * 1000,
            hot_region_schedule_limit: 4,
            max_movable_hot_peer_mib: 512,
            max_snapshot_count: 64,
            max_pending_peer_count: 64,
            low_space_per_mille: 800,
            default_store_limit: StoreLimit::default(),
            store_limits: BTreeMap::new(),
            paces_by_snapshots: false,
            schedulers: SchedulerName::defaults(),
            location_labels: Vec::new(),
            isolation_levels: 0,
            evict_leaders: BTreeMap::new(),
            scheduler_settings: Box::default(),
            enable_tikv_split_region: true,
            enable_remove_down_replica: true,
            enable_replace_offline_replica: true,
            enable_make_up_replica: true,
            enable_remove_extra_replica: true,
            enable_location_replacement: true,
            enable_cross_table_merge: true,
            enable_two_way_merge: true,
        }
    }
}
