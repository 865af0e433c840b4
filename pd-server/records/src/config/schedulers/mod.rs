//! Settings of schedulers. They are in the list of schedulers in the replicated configuration, as JSON in tikv/pd's form.
//! One table has the settings that are single values or short lists. Stores with key ranges, key ranges and jobs have types of
//! their own.

mod hex_range;
mod hot_balance;
mod leader_stores;
mod range_jobs;
pub(super) mod records;
mod scatter_ranges;
mod without_effect;

use std::collections::{BTreeMap, BTreeSet};

use scheduler::{
    HOT_RATES_MIN, LoadMeasure, NetworkSlowStore, SchedulerName, StoreId, StoreLabel, TargetRole, Traffic,
};
use serde_json::{Map, Value};

pub use self::hex_range::HexRange;
pub use self::leader_stores::LeaderStores;
pub use self::range_jobs::{RangeJob, RangeJobs};
pub use self::scatter_ranges::ScatterRange;
pub use self::without_effect::without_effect;
use super::own::LabelProperties;
use super::{ReadableDuration, SchedulerEntry};

/// The meaning of labels whose stores get no leaders.
pub const REJECT_LEADER: &str = "reject-leader";
/// Longest time in which a slow store recovers: one week, in seconds.
const RECOVERY_S_MAX: u64 = 7 * 24 * 3_600;
const RECOVERY_S: u64 = 1_800;

/// The lists with the store whose network is slow: it gets no new leaders, and it loses its leaders.
const NETWORK_PAUSED: &str = "paused-network-slow-stores";
const NETWORK_EVICTED: &str = "evicted-network-slow-stores";

/// Most stores in a list, which is the number of replicas that a Region can have.
const STORES_MAX: usize = 64;

/// The value of a setting.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Form {
    /// A whole number with its default, and the lowest and highest possible value.
    Whole { default: u64, min: u64, max: u64 },
    /// A number of at least 0, with its default.
    Number(f64),
    /// A number between 0.01 and 1, with its default.
    Part(f64),
    /// True or false as text, by default true.
    Flag,
    /// True or false, by default false.
    Switch,
    /// One of these words. The first one is the default.
    Word(&'static [&'static str]),
    /// A duration as text, with its default.
    Duration(&'static str),
    /// Measures of load by priority, with their default.
    Measures([&'static str; 2]),
    /// The kind of load that is left out: `read`, `write` or `none`. It is shown once it was set, as in tikv/pd.
    LeftOut,
    /// The ID of a store, by default 0 for none.
    Store,
    /// The IDs of stores, by default none.
    Stores,
    /// The roles of replicas, by default all.
    Roles,
    /// The whole key space. It is only shown.
    AllKeys,
    /// False. Nothing else is possible, for this reason.
    Off(&'static str),
    /// The stores that the scheduler has found. They are only shown.
    Found,
    /// An empty list, until [`show_slow_network`] puts a store into it. It is only shown.
    SlowNetwork,
}

/// Leaders that an eviction moves at a time, unless `leader-schedule-limit` allows more.
const EVICTION_BATCH: u64 = 3;
/// Transfers that the balance of leaders starts at a time.
const LEADER_BATCH: u64 = 4;
/// Highest number of hot Regions that are shuffled at a time.
const SHUFFLED_MAX: u64 = 1_000;
/// Highest number of reports for which a Region must be hot before a bucket is split off, as in tikv/pd.
const DEGREE_MAX: u64 = 20;
/// Highest number of Regions that are split at their buckets at a time.
const SPLITS_MAX: u64 = 1_000;
/// Seconds in which a slow store recovers.
const RECOVERY: Form = Form::Whole { default: RECOVERY_S, min: 0, max: RECOVERY_S_MAX };

/// The settings of `balance-hot-region-scheduler`. `without_effect.rs` lists those that are only stored and shown.
const HOT_REGION: &[(&str, Form)] = &[
    ("min-hot-byte-rate", Form::Number(HOT_RATES_MIN.bytes as f64)),
    ("min-hot-key-rate", Form::Number(HOT_RATES_MIN.keys as f64)),
    ("min-hot-query-rate", Form::Number(HOT_RATES_MIN.queries as f64)),
    ("min-hot-cpu-rate", Form::Number(HOT_RATES_MIN.cpu_percent as f64)),
    ("max-zombie-rounds", Form::Number(3.0)),
    ("pending-weight", Form::Number(1.0)),
    ("max-peer-number", Form::Number(1_000.0)),
    ("byte-rate-rank-step-ratio", Form::Number(0.05)),
    ("key-rate-rank-step-ratio", Form::Number(0.05)),
    ("query-rate-rank-step-ratio", Form::Number(0.05)),
    ("cpu-rate-rank-step-ratio", Form::Number(0.05)),
    ("count-rank-step-ratio", Form::Number(0.01)),
    ("great-dec-ratio", Form::Number(0.95)),
    ("minor-dec-ratio", Form::Number(0.99)),
    ("src-tolerance-ratio", Form::Number(1.05)),
    ("dst-tolerance-ratio", Form::Number(1.05)),
    ("write-leader-priorities", Form::Measures(["key", "byte"])),
    ("write-peer-priorities", Form::Measures(["byte", "key"])),
    ("read-priorities", Form::Measures(["byte", "key"])),
    ("strict-picking-store", Form::Flag),
    ("enable-for-tiflash", Form::Flag),
    ("rank-formula-version", Form::Word(&["v2", "v1"])),
    ("forbid-rw-type", Form::LeftOut),
    ("split-thresholds", Form::Part(0.2)),
    ("history-sample-duration", Form::Duration("5m0s")),
    ("history-sample-interval", Form::Duration("30s")),
];

/// The settings of each scheduler, in the order in which they are shown.
const fn table(scheduler: SchedulerName) -> &'static [(&'static str, Form)] {
    match scheduler {
        SchedulerName::BalanceHotRegion => HOT_REGION,
        SchedulerName::BalanceLeader => {
            &[("ranges", Form::AllKeys), ("batch", Form::Whole { default: LEADER_BATCH, min: 1, max: 100 })]
        }
        SchedulerName::BalanceWitness => {
            &[("ranges", Form::AllKeys), ("batch", Form::Whole { default: 4, min: 1, max: 10 })]
        }
        SchedulerName::BalanceRegion
        | SchedulerName::Label
        | SchedulerName::RandomMerge
        | SchedulerName::ShuffleLeader => &[("ranges", Form::AllKeys)],
        SchedulerName::EvictSlowStore => &[
            ("disabled", Form::Off("DELETE /pd/api/v1/schedulers/evict-slow-store-scheduler disables it")),
            ("recovery-duration", RECOVERY),
            ("evict-stores", Form::Found),
            ("enable-network-slow-store", Form::Switch),
            (NETWORK_PAUSED, Form::SlowNetwork),
            (NETWORK_EVICTED, Form::SlowNetwork),
            ("batch", Form::Whole { default: EVICTION_BATCH, min: 1, max: 10 }),
        ],
        SchedulerName::EvictSlowTrend => {
            &[("recovery-duration", RECOVERY), ("evict-by-trend-stores", Form::Found)]
        }
        // The first release accepted up to 100.
        SchedulerName::EvictStoppingStore => &[
            ("evicted-stores", Form::Found),
            ("batch", Form::Whole { default: EVICTION_BATCH, min: 1, max: 100 }),
        ],
        SchedulerName::GrantHotRegion => &[("store-id", Form::Stores), ("store-leader-id", Form::Store)],
        SchedulerName::ShuffleHotRegion => {
            &[("limit", Form::Whole { default: 1, min: 0, max: SHUFFLED_MAX })]
        }
        SchedulerName::ShuffleRegion => &[("ranges", Form::AllKeys), ("roles", Form::Roles)],
        SchedulerName::SplitBucket => &[
            ("degree", Form::Whole { default: 3, min: 0, max: DEGREE_MAX }),
            ("split-limit", Form::Whole { default: 10, min: 0, max: SPLITS_MAX }),
        ],
        SchedulerName::TransferWitnessLeader => &[],
        // The settings of these schedulers have their own types.
        SchedulerName::BalanceRange
        | SchedulerName::EvictLeader
        | SchedulerName::GrantLeader
        | SchedulerName::ScatterRange => &[],
    }
}

impl Form {
    /// `Null` if the setting is not shown before it is set.
    fn default_value(self) -> Value {
        match self {
            Form::LeftOut => Value::Null,
            Form::Whole { default, .. } => default.into(),
            // Whole numbers are shown without a point.
            Form::Number(default) if default.fract() == 0.0 => (default as u64).into(),
            Form::Number(default) | Form::Part(default) => default.into(),
            Form::Flag => "true".into(),
            Form::Word(words) => words.first().copied().unwrap_or_default().into(),
            Form::Duration(default) => default.into(),
            Form::Measures(default) => default.to_vec().into(),
            Form::Store => 0_u64.into(),
            Form::Roles => vec!["leader", "follower", "learner"].into(),
            Form::AllKeys => Value::Array(vec![serde_json::json!({"end-key": "", "start-key": ""})]),
            Form::Switch | Form::Off(_) => false.into(),
            Form::Stores | Form::Found | Form::SlowNetwork => Value::Array(Vec::new()),
        }
    }

    /// Returns a new value in its stored form. The error names the setting.
    fn accept(self, name: &str, value: &Value) -> Result<Value, String> {
        let text = value.as_str().unwrap_or_default();
        let (accepted, expected): (Option<Value>, &str) = match self {
            Form::Whole { min, max, .. } => {
                let is_possible = value.as_u64().is_some_and(|value| (min..=max).contains(&value));
                let text = || format!("{name} should be an integer between {min} and {max}, not {value}");
                return if is_possible { Ok(value.clone()) } else { Err(text()) };
            }
            Form::Number(_) => {
                let is_possible = value.as_f64().is_some_and(|number| number >= 0.0);
                (is_possible.then(|| value.clone()), "a number of at least 0")
            }
            Form::Part(_) => {
                let is_possible = value.as_f64().is_some_and(|part| (0.01..=1.0).contains(&part));
                (is_possible.then(|| value.clone()), "a number between 0.01 and 1")
            }
            Form::Flag => {
                let flag = value.as_bool().or_else(|| input::boolean(text));
                (flag.map(|flag| flag.to_string().into()), "true or false")
            }
            Form::Switch => {
                (value.as_bool().or_else(|| input::boolean(text)).map(Value::from), "true or false")
            }
            Form::Word(words) => {
                let word = words.iter().find(|word| input::same(word, text));
                (word.map(|word| Value::from(*word)), "v1 or v2")
            }
            Form::Duration(_) => {
                let duration = ReadableDuration::try_from(text.to_owned()).ok();
                (duration.map(|duration| String::from(duration).into()), "a duration such as 5m or 30s")
            }
            Form::Measures(_) => {
                let names = |measures: Vec<LoadMeasure>| -> Value {
                    measures.into_iter().map(LoadMeasure::name).collect::<Vec<_>>().into()
                };
                let expected = "a list of byte, key, query and cpu, each at most once,";
                (measures_in(value).map(names), expected)
            }
            Form::LeftOut => {
                let word = ["read", "write", "none"].into_iter().find(|word| input::same(word, text));
                (word.map(Value::from), "read, write or none")
            }
            Form::Store => {
                let store = stores_in(value).filter(|stores| stores.len() == 1);
                (store.and_then(|stores| Some((*stores.first()?).into())), "the ID of a store")
            }
            Form::Stores => (stores_in(value).map(Value::from), "a list of at most 64 IDs of stores"),
            Form::Roles => return roles_in(value).map(|_| value.clone()),
            Form::Off(_) if *value == Value::Bool(false) => return Ok(value.clone()),
            Form::Off(why) => return Err(format!("{name} can only be false: {why}")),
            Form::AllKeys | Form::Found | Form::SlowNetwork => return Err(format!("{name} cannot be set")),
        };
        accepted.ok_or_else(|| format!("{name}: {expected} is expected, not {value}"))
    }
}

/// Reads measures from a list, or from a text with commas as `pd-ctl` sends it. None if one is unknown or there twice, or if
/// there are none.
fn measures_in(value: &Value) -> Option<Vec<LoadMeasure>> {
    let names: Vec<&str> = match value {
        Value::String(text) => text.split(',').collect(),
        value => value.as_array()?.iter().map(Value::as_str).collect::<Option<_>>()?,
    };
    let measures: Vec<LoadMeasure> = names.into_iter().map(LoadMeasure::of_name).collect::<Option<_>>()?;
    let is_new = |(at, measure): (usize, &LoadMeasure)| !measures[..at].contains(measure);
    let is_possible = !measures.is_empty() && measures.iter().enumerate().all(is_new);
    is_possible.then_some(measures)
}

/// Reads the IDs of stores from a number, a list, or a text with commas as `pd-ctl` sends it.
fn stores_in(value: &Value) -> Option<Vec<u64>> {
    let stores: Vec<u64> = match value {
        Value::String(text) => text.split(',').map(|id| id.trim().parse().ok()).collect::<Option<_>>()?,
        Value::Array(stores) => stores.iter().map(Value::as_u64).collect::<Option<_>>()?,
        value => vec![value.as_u64()?],
    };
    Some(stores).filter(|stores| stores.len() <= STORES_MAX)
}

/// Reads the roles whose replicas are shuffled.
fn roles_in(value: &Value) -> Result<BTreeSet<TargetRole>, String> {
    let roles = value.as_array().ok_or_else(|| format!("roles should be a list, not {value}"))?;
    let role = |value: &Value| {
        let role = value.as_str().and_then(TargetRole::of_name).filter(|role| *role != TargetRole::Voter);
        role.ok_or_else(|| format!("invalid role:{value}; leader, follower and learner are possible"))
    };
    roles.iter().map(role).collect()
}

/// The settings that a user has changed.
fn kept(entries: &[SchedulerEntry], scheduler: SchedulerName) -> Map<String, Value> {
    let entry = entries.iter().find(|entry| entry.kind == scheduler.kind());
    entry.and_then(|entry| serde_json::from_str(&entry.args_payload).ok()).unwrap_or_default()
}

/// All settings as tools know them. A kept value that is not possible is replaced by the default. `found` are the stores that
/// the scheduler has found.
pub fn shown(entries: &[SchedulerEntry], scheduler: SchedulerName, found: &[u64]) -> Map<String, Value> {
    let kept = kept(entries, scheduler);
    let setting = |(name, form): &(&str, Form)| {
        let shown = match form {
            Form::Found => found.to_vec().into(),
            form => {
                let kept = kept.get(*name).and_then(|value| form.accept(name, value).ok());
                kept.unwrap_or_else(|| form.default_value())
            }
        };
        ((*name).to_owned(), shown)
    };
    table(scheduler).iter().map(setting).filter(|(_, shown)| !shown.is_null()).collect()
}

/// Adds the store with a slow network to the shown settings of `evict-slow-store-scheduler`.
pub fn show_slow_network(shown: &mut Map<String, Value>, slow: NetworkSlowStore) {
    shown.insert(NETWORK_PAUSED.to_owned(), vec![slow.store.0].into());
    if slow.is_evicted() {
        shown.insert(NETWORK_EVICTED.to_owned(), vec![slow.store.0].into());
    }
}

/// Changes settings. Returns false if they had these values before. The error names the first wrong setting.
pub fn change(
    entries: &mut [SchedulerEntry],
    scheduler: SchedulerName,
    input: &Map<String, Value>,
) -> Result<bool, String> {
    let before = shown(entries, scheduler, &[]);
    let mut after = kept(entries, scheduler);
    for (name, value) in input {
        let (name, form) = table(scheduler)
            .iter()
            .find(|(known, _)| input::same(known, name))
            .ok_or_else(|| format!("Config item is not found: {name}"))?;
        let value = form.accept(name, value)?;
        if scheduler == SchedulerName::BalanceHotRegion {
            hot_balance::check_new(name, &value)?;
        }
        after.insert((*name).to_owned(), value);
    }
    for entry in entries.iter_mut().filter(|entry| entry.kind == scheduler.kind()) {
        entry.args_payload = Value::Object(after.clone()).to_string();
    }
    Ok(shown(entries, scheduler, &[]) != before)
}

/// The fields of a request that are settings of the scheduler.
pub fn settings_in(scheduler: SchedulerName, request: &Map<String, Value>) -> Map<String, Value> {
    let is_setting = |name: &String| table(scheduler).iter().any(|(known, _)| input::same(known, name));
    let settings = request.iter().filter(|(name, _)| is_setting(name));
    settings.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// Checks the settings in a list of schedulers.
pub(super) fn check(entries: &[SchedulerEntry]) -> Result<(), String> {
    for scheduler in [SchedulerName::EvictLeader, SchedulerName::GrantLeader] {
        LeaderStores::read(entries, scheduler)?;
    }
    ScatterRange::read(entries)?;
    RangeJobs::read(entries).map(|_| ())
}

/// The settings for the planner.
pub(super) fn planned(
    entries: &[SchedulerEntry],
    labels: Option<&LabelProperties>,
    slow_store_ratio: f64,
) -> scheduler::SchedulerSettings {
    let rejecting = labels.and_then(|all| all.get(REJECT_LEADER)).into_iter().flatten();
    let recovery_ms = |scheduler| {
        let settings = shown(entries, scheduler, &[]);
        let seconds = settings.get("recovery-duration").and_then(Value::as_u64);
        seconds.unwrap_or(RECOVERY_S).saturating_mul(1_000)
    };
    let shuffle = shown(entries, SchedulerName::ShuffleRegion, &[]);
    let roles = shuffle.get("roles").map(roles_in);
    let hot = shown(entries, SchedulerName::BalanceHotRegion, &[]);
    let rate = |name: &str| hot.get(name).and_then(Value::as_f64).map_or(0, |rate| rate.ceil() as u64);
    let part = hot.get("split-thresholds").and_then(Value::as_f64).unwrap_or(1.0);
    let whole = |scheduler, name: &str| {
        shown(entries, scheduler, &[]).get(name).and_then(Value::as_u64).unwrap_or_default()
    };
    let count = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    let slow = shown(entries, SchedulerName::EvictSlowStore, &[]);
    let evict_leader = LeaderStores::of(entries, SchedulerName::EvictLeader);
    let scatter_ranges = ScatterRange::read(entries).unwrap_or_default().into_iter();
    scheduler::SchedulerSettings {
        leader_batch: count(whole(SchedulerName::BalanceLeader, "batch")),
        evict_leader_batch: count(evict_leader.batch.unwrap_or(EVICTION_BATCH)),
        evict_slow_store_batch: count(whole(SchedulerName::EvictSlowStore, "batch")),
        evict_stopping_store_batch: count(whole(SchedulerName::EvictStoppingStore, "batch")),
        grant_leaders: LeaderStores::of(entries, SchedulerName::GrantLeader).planned(),
        reject_leaders: rejecting
            .map(|label| StoreLabel { key: label.key.clone(), value: label.value.clone() })
            .collect(),
        // The ratio is between 0 and 1, so the cast is safe.
        slow_stores_per_mille: (slow_store_ratio * 1_000.0).round() as u64,
        slow_store_recovery_ms: recovery_ms(SchedulerName::EvictSlowStore),
        enable_network_slow_store: slow.get("enable-network-slow-store") == Some(&Value::Bool(true)),
        slow_trend_recovery_ms: recovery_ms(SchedulerName::EvictSlowTrend),
        shuffled_roles: roles.and_then(Result::ok).unwrap_or_default(),
        scatter_ranges: scatter_ranges
            .filter_map(|range| Some((range.range_name.clone(), range.planned().ok()?)))
            .collect::<BTreeMap<_, _>>(),
        range_jobs: RangeJobs::read(entries).unwrap_or_default().planned(),
        hot_rates_min: Traffic {
            bytes: rate("min-hot-byte-rate"),
            keys: rate("min-hot-key-rate"),
            queries: rate("min-hot-query-rate"),
            cpu_percent: rate("min-hot-cpu-rate"),
        },
        split_hot_per_mille: (part * 1_000.0).round() as u64,
        hot_balance: hot_balance::planned(&hot),
        hot_region_stores: hot_region_stores(entries),
        shuffled_hot_regions: count(whole(SchedulerName::ShuffleHotRegion, "limit")),
        split_bucket_degree: whole(SchedulerName::SplitBucket, "degree"),
        split_bucket_limit: count(whole(SchedulerName::SplitBucket, "split-limit")),
    }
}

/// The stores of `grant-hot-region-scheduler`. The one for the leaders comes first.
fn hot_region_stores(entries: &[SchedulerEntry]) -> Vec<StoreId> {
    let granted = shown(entries, SchedulerName::GrantHotRegion, &[]);
    let stores = |name: &str| granted.get(name).and_then(stores_in).unwrap_or_default();
    let leader: Vec<u64> = stores("store-leader-id").into_iter().filter(|id| *id != 0).collect();
    let others = stores("store-id").into_iter().filter(|id| !leader.contains(id));
    leader.iter().copied().chain(others).map(StoreId).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn listed(scheduler: SchedulerName) -> Vec<SchedulerEntry> {
        vec![SchedulerEntry { kind: scheduler.kind().to_owned(), ..SchedulerEntry::default() }]
    }

    fn set(entries: &mut [SchedulerEntry], scheduler: SchedulerName, input: Value) -> Result<bool, String> {
        let Value::Object(input) = input else { panic!("no object") };
        change(entries, scheduler, &input)
    }

    #[test]
    fn settings_look_as_tools_know_them() {
        let text = |scheduler, found: &[u64]| Value::Object(shown(&[], scheduler, found)).to_string();
        assert_eq!(
            text(SchedulerName::BalanceLeader, &[]),
            r#"{"ranges":[{"end-key":"","start-key":""}],"batch":4}"#
        );
        assert_eq!(
            text(SchedulerName::EvictSlowStore, &[7]),
            "{\"disabled\":false,\"recovery-duration\":1800,\"evict-stores\":[7],\
             \"enable-network-slow-store\":false,\"paused-network-slow-stores\":[],\
             \"evicted-network-slow-stores\":[],\"batch\":3}"
        );
    }

    #[test]
    fn settings_change_within_their_range_and_reach_the_planner() {
        let slow = SchedulerName::EvictSlowStore;
        let mut entries = listed(slow);
        assert_eq!(planned(&entries, None, 0.3), scheduler::SchedulerSettings::default());
        assert_eq!(set(&mut entries, slow, json!({"recovery-duration": 100})), Ok(true));
        assert_eq!(set(&mut entries, slow, json!({"recovery_duration": 100})), Ok(false), "as before");
        assert_eq!(planned(&entries, None, 0.3).slow_store_recovery_ms, 100_000);
        assert_eq!(shown(&entries, slow, &[])["recovery-duration"], 100);
        for (input, reported) in [
            (json!({"batch": 11}), "batch should be an integer between 1 and 10, not 11"),
            (json!({"batch": "3"}), "between 1 and 10"),
            (json!({"recovery-duration": 1.5}), "recovery-duration should be an integer"),
            (json!({"enable-network-slow-store": "maybe"}), "enable-network-slow-store: true or false"),
            (json!({"evict-stores": [1]}), "evict-stores cannot be set"),
            (json!({"bogus": 1}), "Config item is not found: bogus"),
        ] {
            let before = entries.clone();
            let refused = set(&mut entries, slow, input).unwrap_err();
            assert!(refused.contains(reported), "{refused}");
            assert_eq!(entries, before);
        }
    }

    #[test]
    fn the_batch_of_the_leader_balance_reaches_the_planner() {
        let leader = SchedulerName::BalanceLeader;
        let mut entries = listed(leader);
        assert_eq!(set(&mut entries, leader, json!({"batch": 9})), Ok(true));
        assert_eq!(planned(&entries, None, 0.3).leader_batch, 9);
        assert!(set(&mut entries, leader, json!({"batch": 101})).is_err());
    }

    #[test]
    fn the_limits_of_hot_regions_reach_the_planner_and_the_rest_is_kept() {
        let hot = SchedulerName::BalanceHotRegion;
        let mut entries = listed(hot);
        let input = json!({
            "min-hot-byte-rate": 2_000, "read-priorities": "query,byte", "write-peer-priorities": ["key"],
            "strict-picking-store": false, "rank-formula-version": "v1", "history-sample-interval": "1m",
            "split-thresholds": 0.5, "forbid-rw-type": "Read",
        });
        assert_eq!(shown(&entries, hot, &[]).get("forbid-rw-type"), None, "tikv/pd shows it once it was set");
        assert_eq!(set(&mut entries, hot, input), Ok(true));
        let planned = planned(&entries, None, 0.3);
        assert_eq!(planned.hot_rates_min, Traffic { bytes: 2_000, ..HOT_RATES_MIN });
        assert_eq!(planned.split_hot_per_mille, 500);
        assert_eq!(planned.hot_balance.read_priorities, [LoadMeasure::Queries, LoadMeasure::Bytes]);
        let settings = shown(&entries, hot, &[]);
        assert_eq!(settings["read-priorities"], json!(["query", "byte"]));
        assert_eq!(settings["forbid-rw-type"], "read");
        assert_eq!(
            (&settings["strict-picking-store"], &settings["pending-weight"]),
            (&json!("false"), &json!(1))
        );
        for (input, expected) in [
            (json!({"min-hot-byte-rate": -1}), "a number of at least 0"),
            (json!({"split-thresholds": 0}), "between 0.01 and 1"),
            (json!({"read-priorities": "byte,byte"}), "each at most once"),
            (json!({"read-priorities": []}), "a list of byte"),
            (json!({"strict-picking-store": "maybe"}), "true or false"),
            (json!({"rank-formula-version": 2}), "v1 or v2"),
            (json!({"forbid-rw-type": true}), "read, write or none"),
            (json!({"history-sample-duration": "long"}), "a duration"),
        ] {
            let refused = set(&mut entries, hot, input).unwrap_err();
            assert!(refused.contains(expected), "{refused}");
        }
        assert_eq!(shown(&entries, hot, &[]), settings);
    }

    #[test]
    fn the_store_for_the_leaders_of_hot_regions_comes_first() {
        let grant = SchedulerName::GrantHotRegion;
        let mut entries = listed(grant);
        assert!(planned(&entries, None, 0.3).hot_region_stores.is_empty());
        let request =
            json!({"name": "grant-hot-region-scheduler", "store-leader-id": "3", "store-id": "1,2,3"});
        let Value::Object(request) = request else { panic!("no object") };
        assert_eq!(change(&mut entries, grant, &settings_in(grant, &request)), Ok(true));
        assert_eq!(planned(&entries, None, 0.3).hot_region_stores, [3, 1, 2].map(StoreId));
        assert_eq!(shown(&entries, grant, &[])["store-id"], json!([1, 2, 3]));
        assert!(set(&mut entries, grant, json!({"store-leader-id": "1,2"})).is_err());
        assert!(set(&mut entries, grant, json!({"store-id": "x"})).is_err());
    }

    #[test]
    fn roles_are_those_of_replicas() {
        let shuffle = SchedulerName::ShuffleRegion;
        let mut entries = listed(shuffle);
        assert_eq!(set(&mut entries, shuffle, json!({"roles": ["leader", "follower"]})), Ok(true));
        let roles = planned(&entries, None, 0.3).shuffled_roles;
        assert_eq!(roles, [TargetRole::Leader, TargetRole::Follower].into());
        for roles in [json!(["voter"]), json!([1]), json!("leader")] {
            assert!(set(&mut entries, shuffle, json!({ "roles": roles })).is_err());
        }
    }

    #[test]
    fn a_label_rejects_leaders() {
        let label = crate::config::LabelProperty { key: "zone".into(), value: "z1".into() };
        let labels = LabelProperties::from([
            (REJECT_LEADER.to_owned(), vec![label.clone()]),
            ("other".to_owned(), vec![label]),
        ]);
        let rejecting = planned(&[], Some(&labels), 0.3).reject_leaders;
        assert_eq!(rejecting, [StoreLabel { key: "zone".into(), value: "z1".into() }]);
    }
}
