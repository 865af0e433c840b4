//! The settings that the group shares, in the format that [`sections!`] describes. A setting that the planner
//! uses is also a field of [`scheduler::Config`], which has its default, and
//! [`ClusterConfig::planner_config`] fills that field.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use scheduler::{Rate, SchedulerName, StoreId};
use semver::Version;
use serde_json::Value;

use super::error::SettingError;
use super::own::{self, LabelProperties, SchedulerEntry};
use super::schedulers::{self, LeaderStores};
use super::setting::{Setting, SettingEffect, sections};
use super::value::{ClusterVersion, Flag, ReadableDuration, StringList, hours, millis, minutes, seconds};

/// Maximum JSON size of the limits of single stores, enough for about 3,000 stores.
const STORE_LIMIT_BYTES_MAX: usize = 128 << 10;
/// Maximum JSON size of the schedulers, enough for a job of `balance-range-scheduler` with a range for each
/// of 8,192 partitions.
const SCHEDULERS_BYTES_MAX: usize = 1 << 20;

/// The source of the defaults of all settings that the planner uses.
static PLANNER: LazyLock<scheduler::Config> = LazyLock::new(scheduler::Config::default);

sections! {
    /// The configuration of the PD group. It is replicated, and can change at run time.
    ClusterConfig {
        schedule: Schedule = Schedule::default(), Section, "how replicas and leaders are moved";
        replication: Replication = Replication::default(), Section, "how many replicas there are, and where";
        pd_server: PdServer = PdServer::default(), Section, "the members themselves";
        cluster_version: ClusterVersion = ClusterVersion(Version::new(0, 0, 0)), AtOnce,
            "lowest version of any store; older stores are rejected", form: own::cluster_version;
        reported_version: String = String::new(), AtOnce, "version that PD reports to clients; if empty, the cluster version",
            possible: "a version such as 8.5.3, or empty", form: own::reported_version;
        publish_web_page: String = "auto".into(), AtOnce,
            "whether /dashboard shows data; auto means on, unless the cluster came from tikv/pd", range: "auto|on|off";
        tidb_dashboard_url: String = String::new(), AtOnce, "address of a standalone TiDB Dashboard, to which the web page links and forwards old bookmarks",
            possible: "a URL such as http://10.0.1.11:12333/dashboard/, or empty", form: own::tidb_dashboard_url;
        label_property: Option<LabelProperties> = None, AtOnce,
            "store labels with a special meaning; a store that matches a reject-leader label gets no leaders", form: own::label_properties,
            changed_by: Some("use POST /pd/api/v1/config/label-property");
        replication_mode: ReplicationMode = ReplicationMode::default(), Section, "replication between two data centres";
        keyspace: Keyspace = Keyspace::default(), Section, "keyspaces";
        micro_service: MicroService = MicroService::default(), Section, "services that tikv/pd can run as separate processes";
    }

    /// How replicas and leaders are moved.
    Schedule {
        max_snapshot_count: u64 = PLANNER.max_snapshot_count, AtOnce,
            "a store gets no new replicas while it is sending or receiving more snapshots than this", temporary: true;
        max_pending_peer_count: u64 = PLANNER.max_pending_peer_count, AtOnce,
            "a store gets no new replicas while it has more pending peers than this; 0 means no limit", temporary: true;
        max_merge_region_size: u64 = PLANNER.max_merge_region_kib >> 10, AtOnce,
            "a Region of up to this many MiB is merged with a neighbour, if the result is at most twice this size and stores would not split it; 0 disables merges", temporary: true;
        max_merge_region_keys: u64 = 0, AtOnce,
            "a Region is merged only if it has at most this many keys; 0 means 10,000 keys per MiB of max-merge-region-size", temporary: true;
        split_merge_interval: ReadableDuration = millis(PLANNER.split_merge_interval_ms), AtOnce,
            "how long Regions are not merged after a split, or after PD has elected a new leader";
        switch_witness_interval: ReadableDuration = millis(PLANNER.switch_witness_interval_ms), AtOnce,
            "after a witness becomes a full replica, how long no replica of its Region is turned into a witness";
        enable_one_way_merge: Flag = Flag(!PLANNER.enable_two_way_merge), AtOnce,
            "merge a Region only into the next Region, never into the previous one";
        enable_cross_table_merge: Flag = Flag(PLANNER.enable_cross_table_merge), AtOnce,
            "allow merging Regions of different tables; only applies if key-type is table";
        patrol_region_interval: ReadableDuration = millis(10), Unneeded,
            "interval at which the checkers run", range: "1ms..";
        max_store_down_time: ReadableDuration = millis(PLANNER.max_store_down_time_ms), AtOnce,
            "how long a store can go without a heartbeat before its replicas are recreated elsewhere; values below 20 s count as 20 s", range: "1ms..";
        max_store_preparing_time: ReadableDuration = hours(48), AtOnce, "maximum time that a new store stays in the Preparing state";
        leader_schedule_limit: u64 = PLANNER.leader_schedule_limit as u64, AtOnce,
            "maximum number of concurrent operators that transfer leaders", temporary: true;
        leader_schedule_policy: String = "count".into(), NotYet, "whether leaders are balanced by count or by size", range: "count|size";
        region_schedule_limit: u64 = PLANNER.region_schedule_limit as u64, AtOnce,
            "maximum number of concurrent operators that balance data between stores", temporary: true;
        witness_schedule_limit: u64 = PLANNER.witness_schedule_limit as u64, AtOnce,
            "maximum number of concurrent operators that move witnesses", temporary: true;
        replica_schedule_limit: u64 = PLANNER.replica_schedule_limit as u64, AtOnce,
            "maximum number of concurrent operators that repair Regions", temporary: true;
        merge_schedule_limit: u64 = PLANNER.merge_schedule_limit as u64, AtOnce,
            "maximum number of concurrent merge operators; each merge uses two", temporary: true;
        hot_region_schedule_limit: u64 = PLANNER.hot_region_schedule_limit as u64, AtOnce,
            "maximum number of concurrent operators for hot Regions", temporary: true;
        affinity_schedule_limit: u64 = PLANNER.affinity_schedule_limit as u64, AtOnce,
            "maximum number of concurrent operators that move Regions to the stores of their affinity group; 0 disables affinity groups", temporary: true;
        split_scatter_schedule_limit: u64 = 4, NotYet,
            "maximum number of concurrent operators that scatter Regions after a split", temporary: true;
        hot_region_cache_hits_threshold: u64 = 3, AtOnce, "number of reports in which a Region must be hot before it is listed";
        default_store_limit: StoreLimit = StoreLimit::default(), Section, "the limit of stores that have none of their own";
        store_limit: BTreeMap<u64, StoreLimit> = BTreeMap::new(), AtOnce, "per-store overrides of default-store-limit",
            possible: "an object with add-peer and remove-peer per store ID, each at least 0.001",
            form: own::store_limits, bytes_max: STORE_LIMIT_BYTES_MAX,
            changed_by: Some("use POST /pd/api/v1/store/{id}/limit or /pd/api/v1/stores/limit");
        tolerant_size_ratio: f64 = 0.0, NotYet, "size difference between stores that balancing tolerates; 0 means automatic", range: "0..";
        low_space_ratio: f64 = PLANNER.low_space_per_mille as f64 / 1_000.0, AtOnce,
            "a store gets no new replicas while more than this fraction of its disk is used; if no other store has room, lost voters are still replaced up to 0.9", range: "0..1";
        high_space_ratio: f64 = 0.7, NotYet, "disk usage below which balancing ignores free space", range: "0..1";
        region_score_formula_version: String = "v2".into(), NotYet, "version of the formula for a store's Region score", range: "v1|v2";
        scheduler_max_waiting_operator: u64 = 5, Unneeded, "maximum number of waiting operators per scheduler", temporary: true;
        enable_remove_down_replica: Flag = Flag(PLANNER.enable_remove_down_replica), AtOnce, "replace replicas that are down";
        enable_replace_offline_replica: Flag = Flag(PLANNER.enable_replace_offline_replica), AtOnce, "move replicas off stores that are being removed";
        enable_make_up_replica: Flag = Flag(PLANNER.enable_make_up_replica), AtOnce, "add missing replicas";
        enable_remove_extra_replica: Flag = Flag(PLANNER.enable_remove_extra_replica), AtOnce, "remove surplus replicas";
        enable_location_replacement: Flag = Flag(PLANNER.enable_location_replacement), AtOnce,
            "move a replica that shares its location with another one, if a less crowded location is available", temporary: true;
        enable_debug_metrics: Flag = Flag(false), Unneeded, "export additional metrics for debugging";
        enable_joint_consensus: Flag = Flag(true), NotYet, "use joint consensus to change several peers in one step";
        enable_tikv_split_region: Flag = Flag(PLANNER.enable_tikv_split_region), AtOnce, "allow stores to split Regions", temporary: true;
        enable_heartbeat_breakdown_metrics: Flag = Flag(true), Unneeded, "export the duration of each stage of heartbeat processing";
        enable_heartbeat_concurrent_runner: Flag = Flag(true), Unneeded, "run the stages of heartbeat processing concurrently";
        schedulers_v2: Vec<SchedulerEntry> = own::default_schedulers(), AtOnce,
            "the list of schedulers and their settings", path: "schedulers".into(), form: own::schedulers, bytes_max: SCHEDULERS_BYTES_MAX,
            changed_by: Some("use POST and DELETE /pd/api/v1/schedulers");
        hot_regions_write_interval: ReadableDuration = minutes(10), AtOnce,
            "interval at which the history of hot Regions is recorded; values below 1 s count as 1 s";
        hot_regions_reserved_days: u64 = 7, AtOnce, "number of days that the history of hot Regions covers; 0 disables it";
        max_movable_hot_peer_size: i64 = PLANNER.max_movable_hot_peer_mib as i64, AtOnce,
            "a hot replica is moved only if it has at most this many MiB";
        enable_diagnostic: Flag = Flag(true), Unneeded, "explain why schedulers create no operators";
        enable_witness: Flag = Flag(PLANNER.enable_witness), AtOnce,
            "create witnesses instead of full replicas for placement rules with `is_witness`";
        slow_store_evicting_affected_store_ratio_threshold: f64 = PLANNER.scheduler_settings.slow_stores_per_mille as f64 / 1_000.0, AtOnce,
            "maximum fraction of stores (but at least one store) whose leaders are evicted for slowness; evict-slow-trend also requires this fraction to be affected", range: "0..1";
        store_limit_version: String = "v1".into(), AtOnce,
            "v1 paces moves by the store limits; v2 ignores them and follows the snapshot times that stores report", range: "v1|v2";
        halt_scheduling: Flag = Flag(PLANNER.halt_scheduling), AtOnce, "stop creating operators, and reject splits";
        patrol_region_worker_count: i64 = 1, Unneeded, "number of checker threads", range: "1..8";
        max_affinity_merge_region_size: u64 = PLANNER.max_affinity_merge_region_kib >> 10, AtOnce,
            "Regions on the stores of their affinity group are merged up to this combined size in MiB; with 0, the usual limits apply";
    }

    /// How many peers a minute a store may get and lose.
    #[derive(Copy)]
    StoreLimit {
        add_peer: f64 = PLANNER.default_store_limit.add_peer.into(), AtOnce,
            "replicas added per minute to a store without its own limit; while this has its default, new TiFlash stores get 30", range: "0.001..";
        remove_peer: f64 = PLANNER.default_store_limit.remove_peer.into(), AtOnce,
            "replicas removed per minute from a store without its own limit", range: "0.001..";
    }

    /// How many replicas there are, and where.
    Replication {
        max_replicas: u64 = PLANNER.max_replicas as u64, AtOnce,
            "number of voters per Region under the default placement rule", range: "1..64";
        location_labels: StringList = StringList(Vec::new()), AtOnce,
            "store labels that describe the topology, widest first (such as zone,host); a Region's replicas are spread across these locations",
            possible: "label keys, each at most once", form: own::label_keys;
        strictly_match_label: Flag = Flag(false), AtOnce, "reject stores whose labels are not exactly the location labels";
        enable_placement_rules: Flag = Flag(true), AtOnce, "use placement rules; if false, max-replicas applies to all keys";
        enable_placement_rules_cache: Flag = Flag(false), Unneeded, "cache the result of matching Regions against rules";
        isolation_level: String = String::new(), AtOnce, "location label in which the replicas of a Region must always differ";
    }

    /// The members themselves.
    PdServer {
        use_region_storage: Flag = Flag(true), Unneeded, "keep Region metadata outside the replicated state";
        max_gap_reset_ts: ReadableDuration = hours(24), AtOnce, "maximum time by which a request may advance the timestamp";
        key_type: String = "table".into(), AtOnce,
            "key format, which determines the Regions of new keyspaces and which Regions may be merged", range: "table|raw|txn";
        runtime_services: StringList = StringList(Vec::new()), Unneeded, "additional services that run inside PD";
        metric_storage: String = String::new(), Unneeded, "address of Prometheus, which PD only stores for TiDB Dashboard";
        dashboard_address: String = "auto".into(), AtOnce, "the member whose web page tiup links to; auto or an unknown URL means the leader", range: "auto|none|URL";
        flow_round_by_digit: i64 = 3, Unneeded, "number of trailing digits that are rounded off in Region traffic", range: "0..";
        min_resolved_ts_persistence_interval: ReadableDuration = seconds(1), Unneeded,
            "interval at which the minimum resolved timestamp is persisted; 0 disables it";
        server_memory_limit: f64 = 0.0, Unneeded,
            "fraction of the machine's memory that the process may use; 0 means no limit", range: "0..0.99";
        server_memory_limit_gc_trigger: f64 = 0.7, Unneeded,
            "fraction of server-memory-limit that triggers Go's garbage collector", range: "0.5..0.99";
        enable_gogc_tuner: Flag = Flag(true), Unneeded, "tune Go's garbage collector automatically";
        gc_tuner_threshold: f64 = 0.6, Unneeded, "fraction of memory at which the tuning of Go's garbage collector starts", range: "0..0.9";
        block_safe_point_v1: Flag = Flag(false), NotYet, "reject GC safe points that are set through API v1";
    }

    /// How two data centres are kept in step.
    ReplicationMode {
        replication_mode: String = "majority".into(), AtOnce,
            "how data is replicated between data centres", range: "majority|dr-auto-sync";
        dr_auto_sync: DrAutoSync = DrAutoSync::default(), Section, "two data centres, of which one can be lost";
    }

    /// Two data centres, of which one can be lost.
    DrAutoSync {
        label_key: String = String::new(), AtOnce, "store label that identifies the data centre";
        primary: String = String::new(), AtOnce, "label value of the primary data centre";
        dr: String = String::new(), AtOnce, "label value of the disaster recovery (DR) data centre";
        primary_replicas: i64 = 0, Unneeded,
            "number of replicas in the primary data centre; PD counts those of each Region", range: "0..";
        dr_replicas: i64 = 0, Unneeded, "number of replicas in the DR data centre; PD counts those of each Region", range: "0..";
        wait_store_timeout: ReadableDuration = minutes(1), AtOnce,
            "how long a store can go without a heartbeat before it counts as lost; losing the DR data centre makes replication asynchronous", range: "1s..";
        wait_recover_timeout: ReadableDuration = seconds(0), AtOnce, "minimum time that replication stays asynchronous";
        pause_region_split: Flag = Flag(false), AtOnce, "reject splits while the data centres are not in sync";
    }

    /// Keyspaces.
    Keyspace {
        pre_alloc: Option<Vec<String>> = None, AtOnce, "keyspaces that are created with the cluster";
        wait_region_split: bool = true, AtOnce, "when creating a keyspace, wait until it has its own Regions";
        wait_region_split_timeout: ReadableDuration = seconds(30), AtOnce, "maximum time to wait for the Regions of a new keyspace";
        check_region_split_interval: ReadableDuration = millis(50), AtOnce,
            "interval at which PD checks whether a new keyspace has its Regions", range: "1ms..100ms";
        meta_service_groups: Value = Value::Null, NotYet, "groups that store keyspace metadata", changed_by: Some("pd-rs does not support it");
    }

    /// Services that tikv/pd can run apart.
    MicroService {
        enable_scheduling_fallback: Flag = Flag(true), Unneeded, "schedule in PD when no scheduling service runs";
        enable_tso_dynamic_switching: Flag = Flag(false), Unneeded, "switch between PD and a separate TSO service at runtime";
        enable_resource_manager_fallback: Flag = Flag(true), Unneeded, "manage resource groups in PD when no resource manager service runs";
    }
}

impl ReplicationMode {
    /// Whether DR Auto-Sync is in force, which requires that both data centres are described.
    pub fn is_dr_auto_sync(&self) -> bool {
        self.replication_mode == "dr-auto-sync" && self.missing_setting().is_none()
    }

    /// The first setting that the selected mode still needs.
    pub fn missing_setting(&self) -> Option<&'static str> {
        if self.replication_mode != "dr-auto-sync" {
            return None;
        }
        let DrAutoSync { label_key, primary, dr, .. } = &self.dr_auto_sync;
        let missing = [("label-key", label_key), ("primary", primary), ("dr", dr)];
        missing.into_iter().find(|(_, value)| value.is_empty()).map(|(name, _)| name)
    }

    /// Whether TiKV tells the data centres apart in the same way. Which one is the primary does not matter to
    /// it.
    pub(super) fn has_same_centres(&self, other: &Self) -> bool {
        self.is_dr_auto_sync() == other.is_dr_auto_sync()
            && self.dr_auto_sync.label_key == other.dr_auto_sync.label_key
    }

    /// Checks the settings of DR Auto-Sync. The mode may be selected before the data centres are described,
    /// as in PingCAP's manual. But once it is in force, clearing a setting must not switch it off unnoticed.
    fn validate(&self, before: &Self) -> Result<(), SettingError> {
        if let Some(name) = self.missing_setting().filter(|_| before.is_dr_auto_sync()) {
            let text = format!(
                "replication-mode dr-auto-sync needs {name}: to switch it off, set replication-mode to majority"
            );
            return Err(text.into());
        }
        let DrAutoSync { primary, dr, .. } = &self.dr_auto_sync;
        // When they swap their roles, both have the same name between two commands.
        if self.is_dr_auto_sync() && !before.is_dr_auto_sync() && primary == dr {
            return Err(format!("dr should be another data centre than primary, not {dr:?}, too").into());
        }
        Ok(())
    }
}

impl ClusterConfig {
    /// Checks rules between settings. Only settings that differ from `before` are checked, so that a change
    /// is not rejected because of something else.
    pub(super) fn validate(&self, before: &Self) -> Result<(), SettingError> {
        let places = |config: &Self| {
            let Replication { location_labels, isolation_level, .. } = config.replication.clone();
            (location_labels.0, isolation_level)
        };
        let (labels, isolation) = places(self);
        if !isolation.is_empty()
            && !labels.iter().any(|label| label.eq_ignore_ascii_case(&isolation))
            && places(before) != places(self)
        {
            return Err(match input::invisible(&isolation) {
                Some(found) => format!("isolation-level {isolation:?} has {found}; type it again").into(),
                None => SettingError::Isolation,
            });
        }
        let ratios = |config: &Self| (config.schedule.low_space_ratio, config.schedule.high_space_ratio);
        let (low, high) = ratios(self);
        if low <= high && ratios(before) != ratios(self) {
            return Err("low-space-ratio should be larger than high-space-ratio".to_owned().into());
        }
        if self.replication_mode != before.replication_mode {
            self.replication_mode.validate(&before.replication_mode)?;
        }
        Ok(())
    }

    /// Time without a heartbeat after which a store counts as down. It is never shorter than the time after
    /// which a store is disconnected. Otherwise each store could be down between two heartbeats.
    pub fn max_store_down_time(&self) -> Duration {
        self.schedule.max_store_down_time.0.max(Duration::from_millis(scheduler::DISCONNECTED_MS))
    }

    /// Maximum number of keys of a Region that is merged. The default is 10,000 per MiB of the size limit.
    pub fn max_merge_region_keys(&self) -> u64 {
        const KEYS_PER_MIB: u64 = 10_000;
        match self.schedule.max_merge_region_keys {
            0 => self.schedule.max_merge_region_size.saturating_mul(KEYS_PER_MIB),
            keys => keys,
        }
    }

    /// The size at which stores of the cluster version split a Region by default (`region-max-size`), in MiB.
    pub fn region_max_mib(&self) -> u64 {
        // The version is 0.0.0 until a store has registered.
        let Version { major, minor, .. } = self.cluster_version.0;
        if ((1, 0)..(8, 4)).contains(&(major, minor)) { 144 } else { PLANNER.region_max_mib }
    }

    /// The version that PD reports as its own. Lightning and TiCDC reject a PD that is much newer than they
    /// are, and they are upgraded together with the stores. So this is the cluster version, once a store has
    /// registered.
    pub fn version_for_clients(&self) -> String {
        if !self.reported_version.is_empty() {
            format!("v{}", self.reported_version)
        } else if self.cluster_version.0 == Version::new(0, 0, 0) {
            crate::COMPATIBLE_VERSION.to_owned()
        } else {
            format!("v{}", self.cluster_version.0)
        }
    }

    /// The limit of a store: its own, or the default.
    pub fn store_limit(&self, store: u64) -> StoreLimit {
        self.schedule.store_limit.get(&store).copied().unwrap_or(self.schedule.default_store_limit)
    }

    /// The part of the configuration that the planner uses.
    pub fn planner_config(&self) -> scheduler::Config {
        let Self { schedule, replication, .. } = self;
        let limit = |limit: u64| usize::try_from(limit).unwrap_or(usize::MAX);
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let rates = |limit: &StoreLimit| scheduler::StoreLimit {
            add_peer: Rate::per_minute(limit.add_peer),
            remove_peer: Rate::per_minute(limit.remove_peer),
        };
        let runs = |entry: &SchedulerEntry| SchedulerName::of_kind(&entry.kind).filter(|_| !entry.disable);
        let location_labels = replication.location_labels.0.clone();
        let is_isolation = |label: &String| label.eq_ignore_ascii_case(&replication.isolation_level);
        scheduler::Config {
            max_replicas: limit(replication.max_replicas),
            max_store_down_time_ms: ms(self.max_store_down_time()),
            halt_scheduling: schedule.halt_scheduling.0,
            leader_schedule_limit: limit(schedule.leader_schedule_limit),
            region_schedule_limit: limit(schedule.region_schedule_limit),
            replica_schedule_limit: limit(schedule.replica_schedule_limit),
            merge_schedule_limit: limit(schedule.merge_schedule_limit),
            max_merge_region_kib: schedule.max_merge_region_size.saturating_mul(1 << 10),
            max_merge_region_keys: self.max_merge_region_keys(),
            region_max_mib: self.region_max_mib(),
            max_affinity_merge_region_kib: schedule.max_affinity_merge_region_size.saturating_mul(1 << 10),
            split_merge_interval_ms: ms(schedule.split_merge_interval.0),
            affinity_schedule_limit: limit(schedule.affinity_schedule_limit),
            witness_schedule_limit: limit(schedule.witness_schedule_limit),
            enable_witness: schedule.enable_witness.0,
            switch_witness_interval_ms: ms(schedule.switch_witness_interval.0),
            hot_region_schedule_limit: limit(schedule.hot_region_schedule_limit),
            max_movable_hot_peer_mib: u64::try_from(schedule.max_movable_hot_peer_size).unwrap_or(0),
            max_snapshot_count: schedule.max_snapshot_count,
            max_pending_peer_count: schedule.max_pending_peer_count,
            low_space_per_mille: (schedule.low_space_ratio * 1_000.0).round() as u64,
            default_store_limit: rates(&schedule.default_store_limit),
            store_limits: schedule
                .store_limit
                .iter()
                .map(|(store, limit)| (StoreId(*store), rates(limit)))
                .collect(),
            paces_by_snapshots: schedule.store_limit_version == "v2",
            schedulers: schedule.schedulers_v2.iter().filter_map(runs).collect(),
            isolation_levels: location_labels.iter().position(is_isolation).map_or(0, |place| place + 1),
            location_labels,
            evict_leaders: LeaderStores::of(&schedule.schedulers_v2, SchedulerName::EvictLeader).planned(),
            scheduler_settings: Box::new(schedulers::planned(
                &schedule.schedulers_v2,
                self.label_property.as_ref(),
                schedule.slow_store_evicting_affected_store_ratio_threshold,
            )),
            enable_tikv_split_region: schedule.enable_tikv_split_region.0,
            enable_remove_down_replica: schedule.enable_remove_down_replica.0,
            enable_replace_offline_replica: schedule.enable_replace_offline_replica.0,
            enable_make_up_replica: schedule.enable_make_up_replica.0,
            enable_remove_extra_replica: schedule.enable_remove_extra_replica.0,
            enable_location_replacement: schedule.enable_location_replacement.0,
            enable_cross_table_merge: schedule.enable_cross_table_merge.0
                || self.pd_server.key_type != "table",
            enable_two_way_merge: !schedule.enable_one_way_merge.0,
        }
    }
}
