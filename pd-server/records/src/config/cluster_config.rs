//! The items that the group shares. Each is defined only here. [`sections!`] describes the format.

use std::collections::BTreeMap;
use std::time::Duration;

use scheduler::{Rate, SchedulerName, StoreId};
use semver::Version;
use serde_json::Value;

use super::item::{Item, ItemEffect, sections};
use super::own::{self, LabelProperties, SchedulerEntry};
use super::schedulers::{self, LeaderStores};
use super::setting::SettingError;
use super::value::{ClusterVersion, Flag, ReadableDuration, StringList, hours, millis, minutes, seconds};

/// Most bytes of JSON for the limits of single stores, enough for about 3,000 stores.
const STORE_LIMIT_BYTES_MAX: usize = 128 << 10;
/// Most bytes of JSON for the schedulers, enough for a job of `balance-range-scheduler` with a range for each of 8,192 partitions.
const SCHEDULERS_BYTES_MAX: usize = 1 << 20;

sections! {
    /// The configuration of the PD group. It is replicated, and can change at run time.
    ClusterConfig {
        schedule: Schedule = Schedule::default(), Section, "how replicas and leaders are moved";
        replication: Replication = Replication::default(), Section, "how many replicas there are, and where";
        pd_server: PdServer = PdServer::default(), Section, "the members themselves";
        cluster_version: ClusterVersion = ClusterVersion(Version::new(0, 0, 0)), AtOnce,
            "lowest version of all stores; older stores are refused", form: own::cluster_version;
        reported_version: String = String::new(), AtOnce,
            "version that PD reports to clients as its own; empty: the cluster version",
            possible: "a version such as 8.5.3, or empty", form: own::reported_version;
        label_property: Option<LabelProperties> = None, AtOnce,
            "special meanings of store labels; with reject-leader, a store gets no leaders", form: own::label_properties,
            changed_by: Some("use POST /pd/api/v1/config/label-property");
        replication_mode: ReplicationMode = ReplicationMode::default(), Section, "replication between two data centres";
        keyspace: Keyspace = Keyspace::default(), Section, "keyspaces";
        micro_service: MicroService = MicroService::default(), Section, "services that tikv/pd can run as separate processes";
    }

    /// How replicas and leaders are moved.
    Schedule {
        max_snapshot_count: u64 = 64, AtOnce, "a store that sends or receives more snapshots than this gets no new replicas", temporary: true;
        max_pending_peer_count: u64 = 64, AtOnce, "a store with more pending peers than this gets no new replicas; 0: no limit", temporary: true;
        max_merge_region_size: u64 = 54, AtOnce,
            "Regions up to this size in MiB merge with a neighbour; together they have at most twice this size; 0: none", temporary: true;
        max_merge_region_keys: u64 = 0, AtOnce,
            "the same for the number of keys; 0: 10,000 per MiB of the size", temporary: true;
        split_merge_interval: ReadableDuration = hours(1), AtOnce,
            "time after a split before the new Regions may be merged; a new leader waits for the same time";
        switch_witness_interval: ReadableDuration = hours(1), AtOnce, "time after a witness became a full replica in which its Region gets no witness by a switch";
        enable_one_way_merge: Flag = Flag(false), AtOnce, "merge Regions only into the next one";
        enable_cross_table_merge: Flag = Flag(true), AtOnce,
            "merge Regions with keys of different tables; only key-type table has tables";
        patrol_region_interval: ReadableDuration = millis(10), Unneeded,
            "interval at which the checkers run", range: "1ms..";
        max_store_down_time: ReadableDuration = minutes(30), AtOnce,
            "a store without a heartbeat for this long is down, and its replicas are replaced on other stores; at least 20 s", range: "1ms..";
        max_store_preparing_time: ReadableDuration = hours(48), AtOnce, "longest time for which a new store is in the state Preparing";
        leader_schedule_limit: u64 = 4, AtOnce, "most operators that move leaders at the same time", temporary: true;
        leader_schedule_policy: String = "count".into(), NotYet, "quantity that the leader balance compares", range: "count|size";
        region_schedule_limit: u64 = 2048, AtOnce, "most operators that balance sizes at the same time", temporary: true;
        witness_schedule_limit: u64 = 4, AtOnce, "most operators that move witnesses at the same time", temporary: true;
        replica_schedule_limit: u64 = 64, AtOnce, "most operators that repair Regions at the same time", temporary: true;
        merge_schedule_limit: u64 = 8, AtOnce,
            "most operators that merge Regions at the same time; each merge has two", temporary: true;
        hot_region_schedule_limit: u64 = 4, AtOnce, "most operators for hot Regions at the same time", temporary: true;
        affinity_schedule_limit: u64 = 0, AtOnce,
            "most operators that move Regions to the stores of their affinity group at the same time; 0: the groups have no effect", temporary: true;
        split_scatter_schedule_limit: u64 = 4, NotYet, "most operators that scatter Regions after a split at the same time", temporary: true;
        hot_region_cache_hits_threshold: u64 = 3, AtOnce, "number of reports after which a hot Region is listed";
        default_store_limit: StoreLimit = StoreLimit::default(), Section, "the limit of stores that have none of their own";
        store_limit: BTreeMap<u64, StoreLimit> = BTreeMap::new(), AtOnce,
            "limits of single stores",
            possible: "an object with add-peer and remove-peer per store ID, each at least 0.001",
            form: own::store_limits, bytes_max: STORE_LIMIT_BYTES_MAX,
            changed_by: Some("use POST /pd/api/v1/store/{id}/limit or /pd/api/v1/stores/limit");
        tolerant_size_ratio: f64 = 0.0, NotYet, "size difference between stores that the balance ignores; 0: automatic", range: "0..";
        low_space_ratio: f64 = 0.8, AtOnce, "a store gets no new replicas when more than this part of its disk is used", range: "0..1";
        high_space_ratio: f64 = 0.7, NotYet, "up to this used part of the disk, only sizes count", range: "0..1";
        region_score_formula_version: String = "v2".into(), NotYet, "how a store's size score is computed", range: "v1|v2";
        scheduler_max_waiting_operator: u64 = 5, Unneeded, "most waiting operators per scheduler", temporary: true;
        enable_remove_down_replica: Flag = Flag(true), AtOnce, "remove replicas on stores that are down";
        enable_replace_offline_replica: Flag = Flag(true), AtOnce, "move replicas off stores that are being removed";
        enable_make_up_replica: Flag = Flag(true), AtOnce, "add missing replicas";
        enable_remove_extra_replica: Flag = Flag(true), AtOnce, "remove surplus replicas";
        enable_location_replacement: Flag = Flag(true), AtOnce,
            "move replicas that share a location while a less crowded one is free", temporary: true;
        enable_debug_metrics: Flag = Flag(false), Unneeded, "show more metrics";
        enable_joint_consensus: Flag = Flag(true), NotYet, "use joint membership to change several peers at once";
        enable_tikv_split_region: Flag = Flag(true), AtOnce, "allow stores to split Regions", temporary: true;
        enable_heartbeat_breakdown_metrics: Flag = Flag(true), Unneeded, "export how long each part of a heartbeat takes";
        enable_heartbeat_concurrent_runner: Flag = Flag(true), Unneeded, "handle parts of heartbeats at the same time";
        schedulers_v2: Vec<SchedulerEntry> = own::default_schedulers(), AtOnce,
            "the schedulers that run", path: "schedulers".into(), form: own::schedulers, bytes_max: SCHEDULERS_BYTES_MAX,
            changed_by: Some("use POST and DELETE /pd/api/v1/schedulers");
        hot_regions_write_interval: ReadableDuration = minutes(10), AtOnce, "interval at which hot Regions are recorded; at least 1 s";
        hot_regions_reserved_days: u64 = 7, AtOnce, "days for which records of hot Regions are shown; 0: none are made";
        max_movable_hot_peer_size: i64 = 512, AtOnce, "largest hot peer that is moved, in MiB";
        enable_diagnostic: Flag = Flag(true), Unneeded, "explain why schedulers create no operators";
        enable_witness: Flag = Flag(false), AtOnce, "placement rules with `is_witness` get witnesses instead of full replicas";
        slow_store_evicting_affected_store_ratio_threshold: f64 = 0.3, AtOnce,
            "part of the stores that may lose their leaders because they are slow, at least one; by trend, this part must be affected", range: "0..1";
        store_limit_version: String = "v1".into(), AtOnce,
            "version of the store limits; with v2, limits cannot be set, and nothing else changes", range: "v1|v2";
        halt_scheduling: Flag = Flag(false), AtOnce, "create no operators and refuse splits";
        patrol_region_worker_count: i64 = 1, Unneeded, "number of checker threads", range: "1..8";
        max_affinity_merge_region_size: u64 = 256, AtOnce,
            "Regions on the stores of their affinity group merge up to this size together, in MiB; 0: like other Regions";
    }

    /// How many peers a minute a store may get and lose.
    #[derive(Copy)]
    StoreLimit {
        add_peer: f64 = 15.0, AtOnce, "replicas that may be added to a store per minute, unless it has its own limit; with the default, a new TiFlash store gets 30", range: "0.001..";
        remove_peer: f64 = 15.0, AtOnce,
            "replicas that may be removed from a store per minute, unless it has its own limit", range: "0.001..";
    }

    /// How many replicas there are, and where.
    Replication {
        max_replicas: u64 = 3, AtOnce, "number of voters of each Region under the default rule", range: "1..64";
        location_labels: StringList = StringList(Vec::new()), AtOnce,
            "store labels that name the location, from the widest to the narrowest; replicas of a Region are spread over locations",
            possible: "label keys, each at most once", form: own::label_keys;
        strictly_match_label: Flag = Flag(false), AtOnce, "refuse stores that lack one of the location labels or have other labels";
        enable_placement_rules: Flag = Flag(true), AtOnce,
            "use placement rules; false: the rule that follows from max-replicas applies to all keys";
        enable_placement_rules_cache: Flag = Flag(false), Unneeded, "cache how Regions fit the rules";
        isolation_level: String = String::new(), AtOnce, "location label whose value two replicas of a Region never share";
    }

    /// The members themselves.
    PdServer {
        use_region_storage: Flag = Flag(true), Unneeded, "store routes outside the replicated state";
        max_gap_reset_ts: ReadableDuration = hours(24), AtOnce, "longest time by which a request may move timestamps ahead";
        key_type: String = "table".into(), AtOnce, "format of the keys; new keyspaces get Regions for it, and merges keep to it", range: "table|raw|txn";
        runtime_services: StringList = StringList(Vec::new()), Unneeded, "other services that run beside PD";
        metric_storage: String = String::new(), Unneeded, "address of the Prometheus that has the metrics";
        dashboard_address: String = "auto".into(), NotYet, "which member serves the dashboard", range: "auto|none|URL";
        flow_round_by_digit: i64 = 3, Unneeded, "number of digits that are rounded in the traffic of a Region", range: "0..";
        min_resolved_ts_persistence_interval: ReadableDuration = seconds(1), Unneeded,
            "interval at which the lowest resolved timestamp is stored; 0: off";
        server_memory_limit: f64 = 0.0, Unneeded, "part of the memory that the process may use; 0: no limit", range: "0..0.99";
        server_memory_limit_gc_trigger: f64 = 0.7, Unneeded,
            "part of this limit at which garbage collection starts", range: "0.5..0.99";
        enable_gogc_tuner: Flag = Flag(true), Unneeded, "tune garbage collection";
        gc_tuner_threshold: f64 = 0.6, Unneeded, "part of the memory at which the tuning starts", range: "0..0.9";
        block_safe_point_v1: Flag = Flag(false), NotYet, "refuse GC safe points of the first API version";
    }

    /// How two data centres are kept in step.
    ReplicationMode {
        replication_mode: String = "majority".into(), AtOnce,
            "how data is replicated between data centres", range: "majority|dr-auto-sync";
        dr_auto_sync: DrAutoSync = DrAutoSync::default(), Section, "two data centres, of which one can be lost";
    }

    /// Two data centres, of which one can be lost.
    DrAutoSync {
        label_key: String = String::new(), AtOnce, "label that names the data centre of a store";
        primary: String = String::new(), AtOnce, "label value of the first data centre";
        dr: String = String::new(), AtOnce, "label value of the second data centre";
        primary_replicas: i64 = 0, AtOnce, "replicas in the first data centre; 0: derived from the placement rules", range: "0..";
        dr_replicas: i64 = 0, AtOnce, "replicas in the second data centre; 0: derived from the placement rules", range: "0..";
        wait_store_timeout: ReadableDuration = minutes(1), AtOnce,
            "a store without a heartbeat for this long is lost; without the second data centre, replication becomes asynchronous", range: "1s..";
        wait_recover_timeout: ReadableDuration = seconds(0), AtOnce,
            "shortest time for which replication stays asynchronous";
        pause_region_split: Flag = Flag(false), AtOnce, "refuse splits unless the data centres are in sync";
    }

    /// Keyspaces.
    Keyspace {
        pre_alloc: Option<Vec<String>> = None, AtOnce, "keyspaces that are created with the cluster";
        wait_region_split: bool = true, AtOnce, "wait until a new keyspace has its own Regions";
        wait_region_split_timeout: ReadableDuration = seconds(30), AtOnce, "longest time to wait for these Regions";
        check_region_split_interval: ReadableDuration = millis(50), AtOnce, "interval at which this is checked", range: "1ms..100ms";
        meta_service_groups: Value = Value::Null, NotYet,
            "groups that keep metadata of keyspaces", changed_by: Some("there is no way");
    }

    /// Services that tikv/pd can run apart.
    MicroService {
        enable_scheduling_fallback: Flag = Flag(true), Unneeded, "schedule in PD when no scheduling service runs";
        enable_tso_dynamic_switching: Flag = Flag(false), Unneeded, "switch between PD and a timestamp service online";
        enable_resource_manager_fallback: Flag = Flag(true), Unneeded, "manage resources in PD when no service runs";
    }
}

impl ReplicationMode {
    /// Whether DR Auto-Sync is in force, which requires that both data centres are described.
    pub fn is_dr_auto_sync(&self) -> bool {
        self.replication_mode == "dr-auto-sync" && self.missing_setting().is_none()
    }

    /// The first setting that the selected mode still needs.
    pub(super) fn missing_setting(&self) -> Option<&'static str> {
        if self.replication_mode != "dr-auto-sync" {
            return None;
        }
        let DrAutoSync { label_key, primary, dr, .. } = &self.dr_auto_sync;
        let missing = [("label-key", label_key), ("primary", primary), ("dr", dr)];
        missing.into_iter().find(|(_, value)| value.is_empty()).map(|(name, _)| name)
    }

    /// Whether the data centres are the same ones. After a change, they are not known to be in sync.
    pub(super) fn has_same_centres(&self, other: &Self) -> bool {
        let centres = |mode: &Self| {
            let DrAutoSync { label_key, primary, dr, .. } = mode.dr_auto_sync.clone();
            (mode.is_dr_auto_sync(), label_key, primary, dr)
        };
        centres(self) == centres(other)
    }

    /// Checks the settings of DR Auto-Sync. The mode may be selected before the data centres are described, as in
    /// PingCAP's manual. But once it is in force, clearing a setting must not switch it off unnoticed.
    fn validate(&self, before: &Self) -> Result<(), SettingError> {
        if let Some(name) = self.missing_setting().filter(|_| before.is_dr_auto_sync()) {
            let text = format!(
                "replication-mode dr-auto-sync needs {name}: to switch it off, set replication-mode to majority"
            );
            return Err(text.into());
        }
        let DrAutoSync { primary, dr, .. } = &self.dr_auto_sync;
        if self.is_dr_auto_sync() && primary == dr {
            return Err(format!("dr should be another data centre than primary, not {dr:?}, too").into());
        }
        Ok(())
    }
}

impl ClusterConfig {
    /// Checks rules between items. Only items that differ from `before` are checked, so that a change is not refused
    /// because of something else.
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

    /// Time without a heartbeat after which a store counts as down. It is never shorter than the time after which a
    /// store is disconnected. Otherwise each store could be down between two heartbeats.
    pub fn max_store_down_time(&self) -> Duration {
        self.schedule.max_store_down_time.0.max(Duration::from_millis(scheduler::DISCONNECTED_MS))
    }

    /// Most keys of a Region that is merged. The default is 10,000 per MiB of the size limit.
    pub fn max_merge_region_keys(&self) -> u64 {
        const KEYS_PER_MIB: u64 = 10_000;
        match self.schedule.max_merge_region_keys {
            0 => self.schedule.max_merge_region_size.saturating_mul(KEYS_PER_MIB),
            keys => keys,
        }
    }

    /// The version that PD reports as its own. Lightning and TiCDC reject a PD that is much newer than they are, and they are
    /// upgraded together with the stores. So this is the cluster version, once a store has registered.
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
        let rates = |limit: &StoreLimit| scheduler::StoreLimit {
            add_peer: Rate::per_minute(limit.add_peer),
            remove_peer: Rate::per_minute(limit.remove_peer),
        };
        let runs = |entry: &SchedulerEntry| SchedulerName::of_kind(&entry.kind).filter(|_| !entry.disable);
        let location_labels = replication.location_labels.0.clone();
        let is_isolation = |label: &String| label.eq_ignore_ascii_case(&replication.isolation_level);
        scheduler::Config {
            max_replicas: limit(replication.max_replicas),
            max_store_down_time_ms: u64::try_from(self.max_store_down_time().as_millis()).unwrap_or(u64::MAX),
            halt_scheduling: schedule.halt_scheduling.0,
            leader_schedule_limit: limit(schedule.leader_schedule_limit),
            region_schedule_limit: limit(schedule.region_schedule_limit),
            replica_schedule_limit: limit(schedule.replica_schedule_limit),
            merge_schedule_limit: limit(schedule.merge_schedule_limit),
            max_merge_region_kib: schedule.max_merge_region_size.saturating_mul(1 << 10),
            max_merge_region_keys: self.max_merge_region_keys(),
            max_affinity_merge_region_kib: schedule.max_affinity_merge_region_size.saturating_mul(1 << 10),
            split_merge_interval_ms: u64::try_from(schedule.split_merge_interval.0.as_millis())
                .unwrap_or(u64::MAX),
            affinity_schedule_limit: limit(schedule.affinity_schedule_limit),
            witness_schedule_limit: limit(schedule.witness_schedule_limit),
            enable_witness: schedule.enable_witness.0,
            switch_witness_interval_ms: u64::try_from(schedule.switch_witness_interval.0.as_millis())
                .unwrap_or(u64::MAX),
            hot_region_schedule_limit: limit(schedule.hot_region_schedule_limit),
            max_movable_hot_peer_mib: u64::try_from(schedule.max_movable_hot_peer_size).unwrap_or(0),
            max_snapshot_count: schedule.max_snapshot_count,
            max_pending_peer_count: schedule.max_pending_peer_count,
            // The ratio is between 0 and 1, so the cast is safe.
            low_space_per_mille: (schedule.low_space_ratio * 1_000.0).round() as u64,
            default_store_limit: rates(&schedule.default_store_limit),
            store_limits: schedule
                .store_limit
                .iter()
                .map(|(store, limit)| (StoreId(*store), rates(limit)))
                .collect(),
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
