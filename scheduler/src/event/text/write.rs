//! Formats an event as one line.

use std::fmt;

use super::labels::label_rule_text;
use super::rules::{group_text, rule_text};
use super::settings::{hot_balance_text, key_range_text, named_range_text, range_job_text, slow_trend_text};
use super::words::{
    epoch_text, evicted_text, hex, limit_text, node_state_name, off_names, peer_text, policy_name,
    traffic_text,
};
use crate::config::{Config, SchedulerSettings};
use crate::event::{Event, Input};
use crate::model::{PeerId, RegionReport, StoreId, StoreLabel, StoreStats, StoreTraffic, Time};
use crate::operator::{OperatorRequest, TargetRole};

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut line = LineWriter { f, at: self.at };
        match &self.input {
            Input::RegionHeartbeat(report) => line.region_heartbeat(report),
            Input::StoreMeta(meta) => {
                line.name("store-meta")?;
                line.number("store", meta.id.0)?;
                line.text("state", node_state_name(meta.node_state))?;
                line.list("labels", meta.labels.iter().map(label_text))
            }
            Input::StoreHeartbeat(stats) => line.store_heartbeat(stats),
            Input::StoreTraffic(traffic) => line.store_traffic(traffic),
            Input::StreamOpened(store) => line.of_id("stream-opened", "store", store.0),
            Input::StreamClosed(store) => line.of_id("stream-closed", "store", store.0),
            Input::Config(config) => line.config(config),
            Input::Rules(rules) => {
                line.name("rules")?;
                line.list("groups", rules.groups().iter().map(group_text))?;
                line.list("rules", rules.rules().iter().map(rule_text))
            }
            Input::Labels(labels) => {
                line.name("labels")?;
                line.list("rules", labels.rules().iter().map(label_rule_text))
            }
            Input::Ids(ids) => {
                line.name("ids")?;
                line.number("first", ids.first)?;
                line.number("count", ids.count)
            }
            Input::SplitRequest { region, epoch, count } => {
                line.of_id("split-request", "region", region.0)?;
                line.text("epoch", &epoch_text(*epoch))?;
                line.number("count", *count)
            }
            Input::AddOperator(request) => line.add_operator(request),
            Input::CancelOperator(region) => line.of_id("cancel-operator", "region", region.0),
            Input::CancelAllOperators => line.name("cancel-all-operators"),
            Input::StoreWeights { store, weights } => {
                line.of_id("store-weights", "store", store.0)?;
                line.number("leader", weights.leader.0)?;
                line.number("region", weights.region.0)
            }
            Input::RecordedJob { job, began } => {
                line.of_id("job-began-before", "job", *job)?;
                line.number("began", began.0)
            }
            Input::RecordedHeartbeat { store, heard } => {
                line.of_id("store-heard-before", "store", store.0)?;
                line.number("heard", heard.0)
            }
            Input::NetworkScores { store, scores } => {
                line.of_id("network-scores", "store", store.0)?;
                line.list("scores", scores.iter().map(|(other, score)| format!("{other}:{score}")))
            }
            Input::DamagedRegions { store, regions } => {
                line.of_id("damaged-regions", "store", store.0)?;
                line.list("regions", regions.iter().map(ToString::to_string))
            }
            Input::SplitKey { region, key } => {
                line.of_id("split-key", "region", region.0)?;
                line.text("key", &hex(key))
            }
            Input::HotBucket { region, bucket } => {
                line.of_id("hot-bucket", "region", region.0)?;
                line.list("bucket", bucket.iter().map(|(range, _)| key_range_text(range)))?;
                line.number("degree", bucket.as_ref().map_or(0, |(_, degree)| *degree))
            }
            Input::StoreReach { store, is_reached } => {
                line.of_id("store-reach", "store", store.0)?;
                line.number("reached", u64::from(*is_reached))
            }
            Input::PauseScheduler { scheduler, for_ms } => {
                line.name("pause-scheduler")?;
                line.text("scheduler", scheduler.name())?;
                line.number("for", *for_ms)
            }
            Input::PauseScatterRange { range, for_ms } => {
                line.name("pause-scatter-range")?;
                line.text("range", &hex(range.as_bytes()))?;
                line.number("for", *for_ms)
            }
            Input::PauseChecker { checker, for_ms } => {
                line.name("pause-checker")?;
                line.text("checker", checker.name())?;
                line.number("for", *for_ms)
            }
            Input::Tick => line.name("tick"),
        }
    }
}

struct LineWriter<'a, 'b> {
    f: &'a mut fmt::Formatter<'b>,
    at: Time,
}

impl LineWriter<'_, '_> {
    fn name(&mut self, name: &str) -> fmt::Result {
        write!(self.f, "{} {name}", self.at.0)
    }

    fn of_id(&mut self, name: &str, field: &str, id: u64) -> fmt::Result {
        self.name(name)?;
        self.number(field, id)
    }

    fn number(&mut self, field: &str, value: u64) -> fmt::Result {
        if value == 0 { Ok(()) } else { write!(self.f, " {field}={value}") }
    }

    fn text(&mut self, field: &str, value: &str) -> fmt::Result {
        if value.is_empty() { Ok(()) } else { write!(self.f, " {field}={value}") }
    }

    fn list(&mut self, field: &str, values: impl Iterator<Item = String>) -> fmt::Result {
        let joined: Vec<String> = values.collect();
        self.text(field, &joined.join(","))
    }

    fn region_heartbeat(&mut self, report: &RegionReport) -> fmt::Result {
        let meta = &report.meta;
        self.of_id("region-heartbeat", "region", meta.id.0)?;
        self.text("start", &hex(&meta.start_key))?;
        self.text("end", &hex(&meta.end_key))?;
        self.text("epoch", &epoch_text(meta.epoch))?;
        self.list("peers", meta.peers.iter().map(peer_text))?;
        self.text("leader", &peer_text(&report.leader))?;
        self.number("term", report.term)?;
        self.list("down", report.down.iter().map(|d| format!("{}:{}", d.peer, d.seconds)))?;
        self.list("pending", report.pending.iter().map(PeerId::to_string))?;
        self.number("bytes-written", report.flow.bytes_written)?;
        self.number("keys-written", report.flow.keys_written)?;
        self.number("bytes-read", report.flow.bytes_read)?;
        self.number("keys-read", report.flow.keys_read)?;
        self.number("queries-read", report.queries.read)?;
        self.number("queries-written", report.queries.written)?;
        self.number("size", report.size_bytes)?;
        self.number("keys", report.keys)?;
        self.number("interval", report.interval_s)?;
        self.number("cpu", report.cpu_percent)
    }

    fn store_heartbeat(&mut self, stats: &StoreStats) -> fmt::Result {
        self.of_id("store-heartbeat", "store", stats.store.0)?;
        self.number("capacity", stats.capacity_bytes)?;
        self.number("available", stats.available_bytes)?;
        self.number("used", stats.used_bytes)?;
        self.number("regions", stats.region_count)?;
        self.number("sending", stats.sending_snapshots)?;
        self.number("receiving", stats.receiving_snapshots)?;
        self.number("applying", stats.applying_snapshots)?;
        self.number("busy", u64::from(stats.is_busy))?;
        self.number("started", stats.started_s)?;
        self.number("stopping", u64::from(stats.is_stopping))?;
        self.number("slow-score", stats.slow_score)?;
        self.list("slow-trend", stats.slow_trend.iter().map(slow_trend_text))
    }

    fn store_traffic(&mut self, traffic: &StoreTraffic) -> fmt::Result {
        self.of_id("store-traffic", "store", traffic.store.0)?;
        self.number("interval", traffic.interval_s)?;
        self.text("read", &traffic_text(&traffic.read))?;
        self.text("written", &traffic_text(&traffic.written))?;
        let regions = traffic.regions.iter();
        self.list("regions", regions.map(|(region, reads)| format!("{region}:{}", traffic_text(reads))))
    }

    fn config(&mut self, config: &Config) -> fmt::Result {
        self.name("config")?;
        self.number("max-replicas", config.max_replicas as u64)?;
        self.number("max-store-down-time", config.max_store_down_time_ms)?;
        self.number("halt", u64::from(config.halt_scheduling))?;
        self.number("leader-limit", config.leader_schedule_limit as u64)?;
        self.number("region-limit", config.region_schedule_limit as u64)?;
        self.number("replica-limit", config.replica_schedule_limit as u64)?;
        self.number("merge-limit", config.merge_schedule_limit as u64)?;
        self.number("merge-kib", config.max_merge_region_kib)?;
        self.number("merge-keys", config.max_merge_region_keys)?;
        self.number("affinity-merge-kib", config.max_affinity_merge_region_kib)?;
        self.number("split-merge-interval", config.split_merge_interval_ms)?;
        self.number("affinity-limit", config.affinity_schedule_limit as u64)?;
        self.number("witness-limit", config.witness_schedule_limit as u64)?;
        self.number("witnesses", u64::from(config.enable_witness))?;
        self.number("switch-witness-interval", config.switch_witness_interval_ms)?;
        self.number("hot-region-limit", config.hot_region_schedule_limit as u64)?;
        self.number("max-hot-peer", config.max_movable_hot_peer_mib)?;
        self.number("max-snapshots", config.max_snapshot_count)?;
        self.number("max-pending", config.max_pending_peer_count)?;
        self.number("low-space", config.low_space_per_mille)?;
        self.text("store-limit", &limit_text(&config.default_store_limit))?;
        let own = config.store_limits.iter();
        self.list("store-limits", own.map(|(store, limit)| format!("{store}:{}", limit_text(limit))))?;
        self.list("schedulers", config.schedulers.iter().map(|s| s.name().to_owned()))?;
        self.list("location-labels", config.location_labels.iter().map(|label| hex(label.as_bytes())))?;
        self.number("isolation-levels", config.isolation_levels as u64)?;
        let evicted = config.evict_leaders.iter();
        let ranges =
            evicted.flat_map(|(store, ranges)| ranges.iter().map(|range| evicted_text(*store, range)));
        self.list("evict-leaders", ranges)?;
        self.scheduler_settings(&config.scheduler_settings)?;
        self.list("off", off_names(config).map(str::to_owned))
    }

    fn scheduler_settings(&mut self, settings: &SchedulerSettings) -> fmt::Result {
        self.number("leader-batch", settings.leader_batch as u64)?;
        self.number("evict-leader-batch", settings.evict_leader_batch as u64)?;
        self.number("evict-slow-store-batch", settings.evict_slow_store_batch as u64)?;
        self.number("evict-stopping-store-batch", settings.evict_stopping_store_batch as u64)?;
        let granted = settings.grant_leaders.iter();
        let ranges =
            granted.flat_map(|(store, ranges)| ranges.iter().map(|range| evicted_text(*store, range)));
        self.list("grant-leaders", ranges)?;
        self.list("reject-leaders", settings.reject_leaders.iter().map(label_text))?;
        self.number("slow-stores", settings.slow_stores_per_mille)?;
        self.number("slow-store-recovery", settings.slow_store_recovery_ms)?;
        self.number("network-slow-store", u64::from(settings.enable_network_slow_store))?;
        self.number("slow-trend-recovery", settings.slow_trend_recovery_ms)?;
        self.list("shuffled-roles", settings.shuffled_roles.iter().map(|role| role.name().to_owned()))?;
        let ranges = settings.scatter_ranges.iter().map(|(name, range)| named_range_text(name, range));
        self.list("scatter-ranges", ranges)?;
        self.list("range-jobs", settings.range_jobs.iter().map(range_job_text))?;
        self.text("hot-rates", &traffic_text(&settings.hot_rates_min))?;
        self.number("split-hot", settings.split_hot_per_mille)?;
        self.text("hot-balance", &hot_balance_text(&settings.hot_balance))?;
        self.list("hot-region-stores", settings.hot_region_stores.iter().map(|store| store.0.to_string()))?;
        self.number("shuffled-hot-regions", settings.shuffled_hot_regions as u64)?;
        self.number("split-bucket-degree", settings.split_bucket_degree)?;
        self.number("split-bucket-limit", settings.split_bucket_limit as u64)
    }

    fn add_operator(&mut self, request: &OperatorRequest) -> fmt::Result {
        let (kind, fields): (&str, Vec<(&str, u64)>) = match request {
            OperatorRequest::AddPeer { store, .. } => ("add-peer", vec![("store", store.0)]),
            OperatorRequest::AddLearner { store, .. } => ("add-learner", vec![("store", store.0)]),
            OperatorRequest::RemovePeer { store, .. } => ("remove-peer", vec![("store", store.0)]),
            OperatorRequest::ForceRemovePeer { store, .. } => ("force-remove-peer", vec![("store", store.0)]),
            OperatorRequest::TransferPeer { from, to, .. } => {
                ("transfer-peer", vec![("from", from.0), ("to", to.0)])
            }
            OperatorRequest::TransferLeader { to, .. } => ("transfer-leader", vec![("to", to.0)]),
            OperatorRequest::TransferRegion { .. } => ("transfer-region", vec![]),
            OperatorRequest::Split { .. } => ("split", vec![]),
            OperatorRequest::Merge { target, .. } => ("merge", vec![("target", target.0)]),
            OperatorRequest::Scatter { .. } => ("scatter", vec![]),
        };
        self.of_id("add-operator", "region", request.region().0)?;
        self.text("kind", kind)?;
        for (field, value) in fields {
            self.number(field, value)?;
        }
        match request {
            OperatorRequest::Split { policy, keys, .. } => {
                self.text("policy", policy_name(*policy))?;
                self.list("keys", keys.iter().map(|k| hex(k)))
            }
            OperatorRequest::TransferRegion { targets, .. } => {
                let target = |(store, role): &(StoreId, TargetRole)| format!("{store}:{}", role.name());
                self.list("targets", targets.iter().map(target))
            }
            OperatorRequest::Scatter { group, skips_limits, .. } => {
                self.text("group", &hex(group.as_bytes()))?;
                self.number("limited", u64::from(!skips_limits))
            }
            OperatorRequest::AddPeer { .. }
            | OperatorRequest::AddLearner { .. }
            | OperatorRequest::RemovePeer { .. }
            | OperatorRequest::ForceRemovePeer { .. }
            | OperatorRequest::TransferPeer { .. }
            | OperatorRequest::Merge { .. }
            | OperatorRequest::TransferLeader { .. } => Ok(()),
        }
    }
}

fn label_text(label: &StoreLabel) -> String {
    format!("{}:{}", hex(label.key.as_bytes()), hex(label.value.as_bytes()))
}
