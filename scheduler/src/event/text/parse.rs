//! Parses a line into an event. Each field is removed when it is read, so a field that remains does not belong to the
//! input.

use std::collections::BTreeMap;
use std::str::FromStr;

use bytes::Bytes;

use super::BadEvent;
use super::labels::label_rule;
use super::rules::{group, rule};
use super::settings::{hot_balance, key_range, named_range, network_score, range_job, role, slow_trend};
use super::words::{
    checker, down_peer, epoch, evicted, label, limit, node_state, number, peer, policy, region_traffic,
    scheduler, store_limit, switch_off, target, traffic, unhex, utf8,
};
use crate::config::{Config, SchedulerSettings};
use crate::event::{Event, Input};
use crate::model::{
    Flow, NodeState, PeerId, Queries, RegionEpoch, RegionId, RegionMeta, RegionReport, StoreId, StoreMeta,
    StoreStats, StoreTraffic, StoreWeights, Time, Weight,
};
use crate::operator::IdRange;
use crate::operator::OperatorRequest;
use crate::rules::{PlacementRules, RegionLabels};

impl FromStr for Event {
    type Err = BadEvent;

    fn from_str(line: &str) -> Result<Event, BadEvent> {
        let mut words = line.split_ascii_whitespace();
        let at = Time(number(words.next().ok_or_else(|| BadEvent::new("an empty line"))?)?);
        let name = words.next().ok_or_else(|| BadEvent::new("no input named"))?;
        let mut fields = Fields::default();
        for word in words {
            let (field, value) =
                word.split_once('=').ok_or_else(|| BadEvent::new(format!("`{word}` is no field=value")))?;
            fields.all.insert(field, value);
        }
        let input = match name {
            "region-heartbeat" => Input::RegionHeartbeat(fields.region_report()?),
            "store-meta" => Input::StoreMeta(StoreMeta {
                id: StoreId(fields.number("store")?),
                node_state: fields.node_state()?,
                labels: fields.list("labels", label)?,
            }),
            "store-heartbeat" => Input::StoreHeartbeat(fields.store_stats()?),
            "store-traffic" => Input::StoreTraffic(StoreTraffic {
                store: StoreId(fields.number("store")?),
                interval_s: fields.number("interval")?,
                read: traffic(fields.text("read"))?,
                written: traffic(fields.text("written"))?,
                regions: fields.list("regions", region_traffic)?,
            }),
            "network-scores" => Input::NetworkScores {
                store: StoreId(fields.number("store")?),
                scores: fields.list("scores", network_score)?,
            },
            "damaged-regions" => Input::DamagedRegions {
                store: StoreId(fields.number("store")?),
                regions: fields.list("regions", |text| number(text).map(RegionId))?,
            },
            "split-key" => {
                Input::SplitKey { region: RegionId(fields.number("region")?), key: fields.bytes("key")? }
            }
            "hot-bucket" => Input::HotBucket {
                region: RegionId(fields.number("region")?),
                bucket: fields
                    .list("bucket", key_range)?
                    .into_iter()
                    .next()
                    .zip(Some(fields.number("degree")?)),
            },
            "stream-opened" => Input::StreamOpened(StoreId(fields.number("store")?)),
            "stream-closed" => Input::StreamClosed(StoreId(fields.number("store")?)),
            "config" => Input::Config(fields.config()?),
            "rules" => Input::Rules(fields.rules()?),
            "labels" => Input::Labels(fields.labels()?),
            "ids" => Input::Ids(IdRange { first: fields.number("first")?, count: fields.number("count")? }),
            "split-request" => Input::SplitRequest {
                region: RegionId(fields.number("region")?),
                epoch: fields.epoch()?,
                count: fields.number("count")?,
            },
            "add-operator" => Input::AddOperator(fields.operator_request()?),
            "cancel-operator" => Input::CancelOperator(RegionId(fields.number("region")?)),
            "cancel-all-operators" => Input::CancelAllOperators,
            "store-weights" => Input::StoreWeights {
                store: StoreId(fields.number("store")?),
                weights: StoreWeights {
                    leader: Weight(fields.number("leader")?),
                    region: Weight(fields.number("region")?),
                },
            },
            "store-reach" => Input::StoreReach {
                store: StoreId(fields.number("store")?),
                is_reached: fields.number("reached")? != 0,
            },
            "job-began-before" => {
                Input::RecordedJob { job: fields.number("job")?, began: Time(fields.number("began")?) }
            }
            "store-heard-before" => Input::RecordedHeartbeat {
                store: StoreId(fields.number("store")?),
                heard: Time(fields.number("heard")?),
            },
            "pause-scheduler" => Input::PauseScheduler {
                scheduler: scheduler(fields.text("scheduler"))?,
                for_ms: fields.number("for")?,
            },
            "pause-scatter-range" => {
                Input::PauseScatterRange { range: utf8(fields.text("range"))?, for_ms: fields.number("for")? }
            }
            "pause-checker" => Input::PauseChecker {
                checker: checker(fields.text("checker"))?,
                for_ms: fields.number("for")?,
            },
            "tick" => Input::Tick,
            other => return Err(BadEvent::new(format!("`{other}` is no input"))),
        };
        match fields.all.keys().next() {
            None => Ok(Event { at, input }),
            Some(field) => Err(BadEvent::new(format!("`{name}` has no field `{field}`"))),
        }
    }
}

/// Fields that were not read yet.
#[derive(Default)]
struct Fields<'a> {
    all: BTreeMap<&'a str, &'a str>,
}

impl Fields<'_> {
    fn text(&mut self, field: &str) -> &str {
        self.all.remove(field).unwrap_or_default()
    }

    fn number(&mut self, field: &str) -> Result<u64, BadEvent> {
        match self.text(field) {
            "" => Ok(0),
            text => number(text),
        }
    }

    fn count(&mut self, field: &str) -> Result<usize, BadEvent> {
        let value = self.number(field)?;
        usize::try_from(value).map_err(|_| BadEvent::new(format!("`{value}` is too large")))
    }

    fn list<T>(
        &mut self,
        field: &str,
        parse: impl Fn(&str) -> Result<T, BadEvent>,
    ) -> Result<Vec<T>, BadEvent> {
        self.text(field).split(',').filter(|item| !item.is_empty()).map(parse).collect()
    }

    fn bytes(&mut self, field: &str) -> Result<Bytes, BadEvent> {
        unhex(self.text(field))
    }

    fn epoch(&mut self) -> Result<RegionEpoch, BadEvent> {
        epoch(self.text("epoch"))
    }

    fn node_state(&mut self) -> Result<NodeState, BadEvent> {
        node_state(self.text("state"))
    }

    fn region_report(&mut self) -> Result<RegionReport, BadEvent> {
        let leader = self.text("leader");
        let leader = peer(leader)?;
        Ok(RegionReport {
            meta: RegionMeta {
                id: RegionId(self.number("region")?),
                start_key: self.bytes("start")?,
                end_key: self.bytes("end")?,
                epoch: self.epoch()?,
                peers: self.list("peers", peer)?,
            },
            leader,
            term: self.number("term")?,
            down: self.list("down", down_peer)?,
            pending: self.list("pending", |text| number(text).map(PeerId))?,
            flow: Flow {
                bytes_written: self.number("bytes-written")?,
                keys_written: self.number("keys-written")?,
                bytes_read: self.number("bytes-read")?,
                keys_read: self.number("keys-read")?,
            },
            queries: Queries { read: self.number("queries-read")?, written: self.number("queries-written")? },
            size_bytes: self.number("size")?,
            keys: self.number("keys")?,
            interval_s: self.number("interval")?,
            cpu_percent: self.number("cpu")?,
        })
    }

    fn store_stats(&mut self) -> Result<StoreStats, BadEvent> {
        Ok(StoreStats {
            store: StoreId(self.number("store")?),
            capacity_bytes: self.number("capacity")?,
            available_bytes: self.number("available")?,
            used_bytes: self.number("used")?,
            region_count: self.number("regions")?,
            sending_snapshots: self.number("sending")?,
            receiving_snapshots: self.number("receiving")?,
            applying_snapshots: self.number("applying")?,
            is_busy: self.number("busy")? != 0,
            started_s: self.number("started")?,
            is_stopping: self.number("stopping")? != 0,
            slow_score: self.number("slow-score")?,
            slow_trend: self.list("slow-trend", slow_trend)?.into_iter().next(),
        })
    }

    fn config(&mut self) -> Result<Config, BadEvent> {
        let off: Vec<String> = self.list("off", |word| Ok(word.to_owned()))?;
        let mut config = Config {
            max_replicas: self.count("max-replicas")?,
            max_store_down_time_ms: self.number("max-store-down-time")?,
            halt_scheduling: self.number("halt")? != 0,
            leader_schedule_limit: self.count("leader-limit")?,
            region_schedule_limit: self.count("region-limit")?,
            replica_schedule_limit: self.count("replica-limit")?,
            merge_schedule_limit: self.count("merge-limit")?,
            max_merge_region_kib: self.number("merge-kib")?,
            max_merge_region_keys: self.number("merge-keys")?,
            max_affinity_merge_region_kib: self.number("affinity-merge-kib")?,
            split_merge_interval_ms: self.number("split-merge-interval")?,
            affinity_schedule_limit: self.count("affinity-limit")?,
            witness_schedule_limit: self.count("witness-limit")?,
            enable_witness: self.number("witnesses")? != 0,
            switch_witness_interval_ms: self.number("switch-witness-interval")?,
            hot_region_schedule_limit: self.count("hot-region-limit")?,
            max_movable_hot_peer_mib: self.number("max-hot-peer")?,
            max_snapshot_count: self.number("max-snapshots")?,
            max_pending_peer_count: self.number("max-pending")?,
            low_space_per_mille: self.number("low-space")?,
            default_store_limit: limit(self.text("store-limit"))?,
            store_limits: self.list("store-limits", store_limit)?.into_iter().collect(),
            schedulers: self.list("schedulers", scheduler)?.into_iter().collect(),
            location_labels: self.list("location-labels", utf8)?,
            isolation_levels: self.count("isolation-levels")?,
            ..Config::default()
        };
        for (store, range) in self.list("evict-leaders", evicted)? {
            config.evict_leaders.entry(store).or_default().push(range);
        }
        *config.scheduler_settings = self.scheduler_settings()?;
        off.iter().try_for_each(|word| switch_off(&mut config, word))?;
        Ok(config)
    }

    fn scheduler_settings(&mut self) -> Result<SchedulerSettings, BadEvent> {
        let mut settings = SchedulerSettings {
            leader_batch: self.count("leader-batch")?,
            evict_leader_batch: self.count("evict-leader-batch")?,
            evict_slow_store_batch: self.count("evict-slow-store-batch")?,
            evict_stopping_store_batch: self.count("evict-stopping-store-batch")?,
            grant_leaders: BTreeMap::new(),
            reject_leaders: self.list("reject-leaders", label)?,
            slow_stores_per_mille: self.number("slow-stores")?,
            slow_store_recovery_ms: self.number("slow-store-recovery")?,
            enable_network_slow_store: self.number("network-slow-store")? != 0,
            slow_trend_recovery_ms: self.number("slow-trend-recovery")?,
            shuffled_roles: self.list("shuffled-roles", role)?.into_iter().collect(),
            scatter_ranges: self.list("scatter-ranges", named_range)?.into_iter().collect(),
            range_jobs: self.list("range-jobs", range_job)?,
            hot_rates_min: traffic(self.text("hot-rates"))?,
            split_hot_per_mille: self.number("split-hot")?,
            hot_balance: hot_balance(self.text("hot-balance"))?,
            hot_region_stores: self.list("hot-region-stores", |text| number(text).map(StoreId))?,
            shuffled_hot_regions: self.count("shuffled-hot-regions")?,
            split_bucket_degree: self.number("split-bucket-degree")?,
            split_bucket_limit: self.count("split-bucket-limit")?,
        };
        for (store, range) in self.list("grant-leaders", evicted)? {
            settings.grant_leaders.entry(store).or_default().push(range);
        }
        Ok(settings)
    }

    fn rules(&mut self) -> Result<PlacementRules, BadEvent> {
        let (groups, rules) = (self.list("groups", group)?, self.list("rules", rule)?);
        if rules.is_empty() {
            return Ok(PlacementRules::default());
        }
        PlacementRules::new(rules, groups).map_err(|error| BadEvent::new(error.to_string()))
    }

    fn labels(&mut self) -> Result<RegionLabels, BadEvent> {
        RegionLabels::new(self.list("rules", label_rule)?).map_err(|error| BadEvent::new(error.to_string()))
    }

    fn operator_request(&mut self) -> Result<OperatorRequest, BadEvent> {
        let region = RegionId(self.number("region")?);
        let kind = self.text("kind").to_owned();
        let mut store = |field| self.number(field).map(StoreId);
        Ok(match kind.as_str() {
            "add-peer" => OperatorRequest::AddPeer { region, store: store("store")? },
            "add-learner" => OperatorRequest::AddLearner { region, store: store("store")? },
            "remove-peer" => OperatorRequest::RemovePeer { region, store: store("store")? },
            "force-remove-peer" => OperatorRequest::ForceRemovePeer { region, store: store("store")? },
            "transfer-peer" => {
                OperatorRequest::TransferPeer { region, from: store("from")?, to: store("to")? }
            }
            "transfer-leader" => OperatorRequest::TransferLeader { region, to: store("to")? },
            "transfer-region" => {
                OperatorRequest::TransferRegion { region, targets: self.list("targets", target)? }
            }
            "split" => OperatorRequest::Split {
                region,
                policy: policy(self.text("policy"))?,
                keys: self.list("keys", unhex)?,
            },
            "merge" => OperatorRequest::Merge { region, target: RegionId(self.number("target")?) },
            "scatter" => OperatorRequest::Scatter {
                region,
                group: utf8(self.text("group"))?,
                skips_limits: self.number("limited")? == 0,
            },
            other => return Err(BadEvent::new(format!("`{other}` is no operator"))),
        })
    }
}
