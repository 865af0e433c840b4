//! Scenarios: TOML files that describe a cluster, what happens to it, and how it has to end.

use std::collections::BTreeMap;
use std::fs;
use std::num::NonZeroU64;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use scheduler::{
    Config, KeyRange, LabelConstraint, PlacementRule, PlacementRules, Rate, SchedulerName, StoreId,
    StoreLimit, TargetRole,
};
use serde::Deserialize;
use simulated_stores::key;

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct Scenario {
    /// What the scenario shows, in one sentence.
    pub about: String,
    #[serde(default)]
    pub config: ScenarioConfig,
    #[serde(default)]
    pub cluster: ClusterPlan,
    #[serde(default)]
    pub event: Vec<ScenarioEvent>,
    #[serde(default)]
    pub pass: Conditions,
}

/// Items of the configuration that differ from the defaults. Store limits are off by default.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub struct ScenarioConfig {
    max_replicas: Option<usize>,
    max_store_down_time_s: Option<u64>,
    leader_schedule_limit: Option<usize>,
    region_schedule_limit: Option<usize>,
    replica_schedule_limit: Option<usize>,
    merge_schedule_limit: Option<usize>,
    hot_region_schedule_limit: Option<usize>,
    /// In MiB.
    max_merge_region_size: Option<u64>,
    split_merge_interval_s: Option<u64>,
    /// Replicas per minute to and from each store.
    store_limit: Option<f64>,
    location_labels: Option<Vec<String>>,
    /// How many of the first `location-labels` replicas never share.
    isolation_levels: Option<usize>,
    halt_scheduling: Option<bool>,
    enable_witness: Option<bool>,
    /// Schedulers to add.
    schedulers: Vec<String>,
    /// Schedulers to remove.
    removed_schedulers: Vec<String>,
    /// The stores of `evict-leader-scheduler`.
    evict_leaders: Option<Vec<u64>>,
    /// The stores of `grant-leader-scheduler`.
    grant_leaders: Option<Vec<u64>>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub struct ClusterPlan {
    /// Stores 1 to this one.
    pub stores: u64,
    /// Regions 1 to this one, in the order of their keys.
    pub regions: u64,
    pub replicas: u64,
    /// Smallest and largest size of a Region in MiB.
    pub size_mib: [u64; 2],
    /// The stores that hold all Regions. The first one leads them. Empty: replicas and leaders are spread
    /// evenly.
    pub on: Vec<u64>,
    /// Number of zones. Neighbouring stores are in different ones.
    pub zones: u64,
    /// Size estimates of Regions divided by the space that they take on disk.
    pub compression: u64,
    /// Reported loads vary by up to this many percent.
    pub noise_percent: u64,
    /// MiB per second that each store can send, and also receive. By default, snapshots do not delay each
    /// other.
    pub bandwidth_mib: Option<NonZeroU64>,
    /// What differs from the other stores.
    pub store: Vec<StoreScenario>,
}

impl Default for ClusterPlan {
    fn default() -> Self {
        Self {
            stores: 6,
            regions: 180,
            replicas: 3,
            size_mib: [96, 96],
            on: Vec::new(),
            zones: 0,
            compression: 1,
            noise_percent: 0,
            bandwidth_mib: None,
            store: Vec::new(),
        }
    }
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct StoreScenario {
    pub id: u64,
    /// Size of the disk.
    #[serde(default = "usual_disk")]
    pub capacity_gib: u64,
    /// The space that other programs take on the disk.
    #[serde(default)]
    pub other_gib: u64,
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

const fn usual_disk() -> u64 {
    1_024
}

/// Something that happens to the cluster. The parts take place in the order of the fields.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub struct ScenarioEvent {
    /// Seconds since the start.
    pub at_s: u64,
    pub config: Option<ScenarioConfig>,
    /// All placement rules from now on.
    pub rules: Vec<RulePlan>,
    /// New stores.
    pub join: Vec<StoreScenario>,
    /// Stores that give all their replicas away.
    pub remove: Vec<u64>,
    /// Stores whose process ends.
    pub kill: Vec<u64>,
    /// Stores whose process starts again.
    pub revive: Vec<u64>,
    /// Stores that report slow disks.
    pub slow: Vec<u64>,
    /// Stores that report that they are about to stop.
    pub stopping: Vec<u64>,
    /// Whether all commands of PD are lost from now on.
    pub commands_lost: Option<bool>,
    pub load: Vec<LoadPlan>,
    /// Regions that grow. Stores split those that are too large.
    pub growth: Vec<GrowthPlan>,
    /// Scatters the Regions from the first to the second number.
    pub scatter: Option<[u64; 2]>,
    /// Another PD member leads. It learns the cluster from heartbeats.
    pub new_pd_leader: bool,
}

/// Reads and writes per second of each Region in a range.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct LoadPlan {
    /// The first and the last Region.
    pub regions: [u64; 2],
    /// Only Regions that this store leads now.
    pub led_by: Option<u64>,
    #[serde(default)]
    pub read_mib: u64,
    #[serde(default)]
    pub written_mib: u64,
}

/// New data of each Region in a range. It is no load: `load` has that.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct GrowthPlan {
    /// The first and the last Region.
    pub regions: [u64; 2],
    pub mib_per_s: u64,
    /// Seconds until the growth ends. Parts of split Regions share it.
    pub for_s: u64,
    /// All new keys come after the old ones, as with rising IDs. After a split, only the last part grows.
    #[serde(default)]
    pub at_end: bool,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct RulePlan {
    pub id: String,
    pub role: String,
    pub count: i64,
    /// The first and the last Region for which it applies. By default all.
    pub regions: Option<[u64; 2]>,
    /// The earlier rules do not apply to these Regions.
    #[serde(default, rename = "override")]
    pub is_override: bool,
    #[serde(default)]
    pub is_witness: bool,
    /// Labels that a store must have.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    #[serde(default)]
    pub location_labels: Vec<String>,
}

/// What has to hold in the end.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub struct Conditions {
    /// Maximum time in seconds from the last event to the last change.
    pub within_s: u64,
    /// Seconds without any change after it. 0: the planner may go on.
    pub quiet_s: u64,
    /// Each Region satisfies its placement rules.
    pub healthy: bool,
    /// Some Regions do not satisfy their rules, and `why` gives a reason with this text for each of them.
    pub why: Option<String>,
    /// Number of rules that are reported because too few stores match them.
    pub short_rules: Option<usize>,
    /// The size of each store is within 1 % or one Region of the mean.
    pub even_sizes: bool,
    /// No transfer can even out the numbers of leaders further.
    pub even_leaders: bool,
    /// No two replicas of a Region share the value of this store label.
    pub apart: Option<String>,
    /// Number of witnesses of each Region.
    pub witnesses: Option<usize>,
    /// Stores without replicas.
    pub empty: Vec<u64>,
    /// Maximum time in seconds from the last event until these stores are empty.
    pub empty_within_s: Option<u64>,
    /// Stores without leaders.
    pub no_leaders: Vec<u64>,
    pub placed: Vec<PlacedRegions>,
    /// Fewest and most Regions.
    pub regions: Option<[u64; 2]>,
    /// Highest read load of a store, compared with the mean.
    pub read_percent: Option<u64>,
    /// The same for writes.
    pub write_percent: Option<u64>,
    /// The stores whose loads are compared. By default all.
    pub loads_of: Option<Vec<u64>>,
    /// Highest use of a disk.
    pub disk_percent: Option<u64>,
    /// Bytes that moved, compared with the least possible number.
    pub moved_percent: Option<u64>,
    /// Largest error of a forecast after the last event, for the bytes that still move and for their time.
    pub forecast_percent: Option<u64>,
    /// Fewest and most leaders that were transferred.
    pub transfers: Option<[u64; 2]>,
    /// Fewest and most operators.
    pub operators: Option<[u64; 2]>,
    /// Maximum number of replicas that came back to a store that they had left.
    pub returned: Option<u64>,
}

impl Default for Conditions {
    fn default() -> Self {
        Self {
            within_s: 600,
            quiet_s: 60,
            healthy: true,
            why: None,
            short_rules: None,
            even_sizes: true,
            even_leaders: true,
            apart: None,
            witnesses: None,
            empty: Vec::new(),
            empty_within_s: None,
            no_leaders: Vec::new(),
            placed: Vec::new(),
            regions: None,
            read_percent: None,
            write_percent: None,
            loads_of: None,
            disk_percent: None,
            moved_percent: None,
            forecast_percent: None,
            transfers: None,
            operators: None,
            returned: Some(0),
        }
    }
}

/// Regions whose replicas are on certain stores only.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct PlacedRegions {
    /// The first and the last Region.
    pub regions: [u64; 2],
    pub stores: Vec<u64>,
}

impl Scenario {
    /// # Errors
    ///
    /// Names the file, and the line that is wrong.
    pub fn read(path: &Path) -> Result<Scenario> {
        let text = fs::read_to_string(path).with_context(|| path.display().to_string())?;
        let mut scenario: Scenario = toml::from_str(&text).with_context(|| path.display().to_string())?;
        let ClusterPlan { stores, replicas, compression, .. } = scenario.cluster;
        ensure!(
            (1..=stores).contains(&replicas) && compression > 0,
            "{}: {stores} stores cannot hold {replicas} replicas, or compression is 0",
            path.display()
        );
        scenario.event.sort_by_key(|event| event.at_s);
        Ok(scenario)
    }
}

impl ScenarioConfig {
    /// Changes the items that the scenario names.
    pub fn apply(&self, config: &mut Config) -> Result<()> {
        set(&mut config.max_replicas, self.max_replicas);
        set(&mut config.max_store_down_time_ms, self.max_store_down_time_s.map(|s| s * 1_000));
        set(&mut config.leader_schedule_limit, self.leader_schedule_limit);
        set(&mut config.region_schedule_limit, self.region_schedule_limit);
        set(&mut config.replica_schedule_limit, self.replica_schedule_limit);
        set(&mut config.merge_schedule_limit, self.merge_schedule_limit);
        set(&mut config.hot_region_schedule_limit, self.hot_region_schedule_limit);
        set(&mut config.max_merge_region_kib, self.max_merge_region_size.map(|mib| mib << 10));
        set(&mut config.split_merge_interval_ms, self.split_merge_interval_s.map(|s| s * 1_000));
        set(&mut config.default_store_limit, self.store_limit.map(|limit| both(Rate::per_minute(limit))));
        set(&mut config.location_labels, self.location_labels.clone());
        set(&mut config.isolation_levels, self.isolation_levels);
        set(&mut config.halt_scheduling, self.halt_scheduling);
        set(&mut config.enable_witness, self.enable_witness);
        for name in &self.schedulers {
            config.schedulers.insert(scheduler_named(name)?);
        }
        for name in &self.removed_schedulers {
            config.schedulers.remove(&scheduler_named(name)?);
        }
        set(&mut config.evict_leaders, self.evict_leaders.as_deref().map(with_all_keys));
        set(&mut config.scheduler_settings.grant_leaders, self.grant_leaders.as_deref().map(with_all_keys));
        Ok(())
    }
}

/// The same limit for new and for removed replicas.
pub(super) const fn both(rate: Rate) -> StoreLimit {
    StoreLimit { add_peer: rate, remove_peer: rate }
}

fn set<T>(item: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *item = value;
    }
}

fn scheduler_named(name: &str) -> Result<SchedulerName> {
    SchedulerName::of_name(name).with_context(|| format!("there is no scheduler {name}"))
}

fn with_all_keys(stores: &[u64]) -> BTreeMap<StoreId, Vec<KeyRange>> {
    stores.iter().map(|store| (StoreId(*store), vec![KeyRange::default()])).collect()
}

/// The placement rules for a cluster that began with this number of Regions.
pub(super) fn compiled(rules: &[RulePlan], regions: u64) -> Result<PlacementRules> {
    let border = |nth: u64| key(nth as usize, regions as usize);
    let rule = |(index, plan): (usize, &RulePlan)| -> Result<PlacementRule> {
        let role = TargetRole::of_name(&plan.role)
            .with_context(|| format!("rule {}: there is no role {}", plan.id, plan.role))?;
        let (start_key, end_key) = plan
            .regions
            .map_or_else(Default::default, |[first, last]| (border(first.saturating_sub(1)), border(last)));
        Ok(PlacementRule {
            index: index as i64,
            is_override: plan.is_override,
            is_witness: plan.is_witness,
            start_key,
            end_key,
            label_constraints: plan
                .labels
                .iter()
                .map(|(key, value)| LabelConstraint::is(key, value))
                .collect(),
            location_labels: plan.location_labels.clone(),
            ..PlacementRule::new("scenario", &plan.id, role, plan.count)
        })
    };
    let rules = rules.iter().enumerate().map(rule).collect::<Result<Vec<_>>>()?;
    Ok(PlacementRules::new(rules, Vec::new())?)
}
