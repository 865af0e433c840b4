//! Settings of schedulers. The replicated configuration stores them in its list of schedulers, as JSON in
//! tikv/pd's format. `table` defines the settings that are single values or short lists. Stores, key ranges
//! and jobs have their own types.

mod accept;
mod hex_range;
mod leader_stores;
mod range_jobs;
pub mod records;
mod scatter_ranges;
mod table;

use scheduler::{NetworkSlowStore, SchedulerName, SchedulerSettings, StoreLabel};
use serde_json::{Map, Value};

pub use self::hex_range::HexRange;
pub use self::leader_stores::LeaderStores;
pub use self::range_jobs::{RangeJob, RangeJobs};
pub use self::scatter_ranges::ScatterRange;
pub(super) use self::table::table;
use self::table::{NETWORK_EVICTED, NETWORK_PAUSED, Row, check_new};
use super::SchedulerEntry;
use super::own::LabelProperties;

/// The label property that keeps leaders off a store.
pub const REJECT_LEADER: &str = "reject-leader";

/// All settings of a scheduler as the API shows them. `found` lists the stores that the scheduler has found.
pub fn shown(entries: &[SchedulerEntry], scheduler: SchedulerName, found: &[u64]) -> Map<String, Value> {
    let stored = stored(entries, scheduler);
    let setting =
        |row: Row| (row.name.to_owned(), if row.lists_found { found.into() } else { row.value_in(&stored) });
    table(scheduler).into_iter().map(setting).filter(|(_, value)| !value.is_null()).collect()
}

/// Adds the store with a slow network to the shown settings of `evict-slow-store-scheduler`.
pub fn show_slow_network(shown: &mut Map<String, Value>, slow: NetworkSlowStore) {
    shown.insert(NETWORK_PAUSED.to_owned(), vec![slow.store.0].into());
    if slow.is_evicted() {
        shown.insert(NETWORK_EVICTED.to_owned(), vec![slow.store.0].into());
    }
}

/// Changes settings, and returns false if they already had these values. The error names the first invalid
/// setting.
pub fn change(
    entries: &mut [SchedulerEntry],
    scheduler: SchedulerName,
    input: &Map<String, Value>,
) -> Result<bool, String> {
    let before = shown(entries, scheduler, &[]);
    let (table, mut after) = (table(scheduler), stored(entries, scheduler));
    for (name, value) in input {
        let row = table.iter().find(|row| input::same(row.name, name));
        let row = row.ok_or_else(|| format!("Config item is not found: {name}"))?;
        let value = (row.accept)(row.name, value)?;
        check_new(row.name, &value)?;
        after.insert(row.name.to_owned(), value);
    }
    for entry in entries.iter_mut().filter(|entry| entry.kind == scheduler.kind()) {
        entry.args_payload = Value::Object(after.clone()).to_string();
    }
    Ok(shown(entries, scheduler, &[]) != before)
}

/// The fields of a request that are settings of the scheduler.
pub fn settings_in(scheduler: SchedulerName, request: &Map<String, Value>) -> Map<String, Value> {
    let table = table(scheduler);
    let settings = request.iter().filter(|(name, _)| table.iter().any(|row| input::same(row.name, name)));
    settings.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// One sentence for each setting in a request that has no effect, with the reason.
pub fn without_effect(scheduler: SchedulerName, request: &Map<String, Value>) -> String {
    let is_set = |row: &Row| request.keys().any(|name| input::same(name, row.name));
    let sentence = |row: Row| Some(format!(" {} has no effect here: {}.", row.name, row.no_effect?));
    table(scheduler).into_iter().filter(is_set).filter_map(sentence).collect()
}

/// Checks the stores, key ranges and jobs in a list of schedulers.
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
) -> SchedulerSettings {
    let rejecting = labels.and_then(|all| all.get(REJECT_LEADER)).into_iter().flatten();
    let scatter_ranges = ScatterRange::read(entries).unwrap_or_default().into_iter();
    let mut planned = SchedulerSettings {
        grant_leaders: LeaderStores::of(entries, SchedulerName::GrantLeader).planned(),
        reject_leaders: rejecting
            .map(|label| StoreLabel { key: label.key.clone(), value: label.value.clone() })
            .collect(),
        slow_stores_per_mille: (slow_store_ratio * 1_000.0).round() as u64,
        scatter_ranges: scatter_ranges
            .filter_map(|range| Some((range.range_name.clone(), range.planned().ok()?)))
            .collect(),
        range_jobs: RangeJobs::read(entries).unwrap_or_default().planned(),
        ..SchedulerSettings::default()
    };
    if let Some(batch) = LeaderStores::of(entries, SchedulerName::EvictLeader).batch {
        planned.evict_leader_batch = usize::try_from(batch).unwrap_or(usize::MAX);
    }
    for scheduler in SchedulerName::ALL {
        let stored = stored(entries, scheduler);
        for row in table(scheduler) {
            let value = row.value_in(&stored);
            if value != row.default {
                (row.apply)(&mut planned, &value);
            }
        }
    }
    planned
}

/// The settings that a user has changed.
fn stored(entries: &[SchedulerEntry], scheduler: SchedulerName) -> Map<String, Value> {
    let entry = entries.iter().find(|entry| entry.kind == scheduler.kind());
    entry.and_then(|entry| serde_json::from_str(&entry.args_payload).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use scheduler::{HotBalance, LoadKind, LoadMeasure, StoreId, TargetRole, Traffic};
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
        assert_eq!(planned(&entries, None, 0.3), SchedulerSettings::default());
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
            "min-hot-byte-rate": 2_000, "read-priorities": "query,byte", "write-peer-priorities": ["byte", "key"],
            "src-tolerance-ratio": 1.2, "dst-tolerance-ratio": 2, "max-zombie-rounds": 5, "max-peer-number": 10,
            "enable-for-tiflash": false, "write-leader-priorities": ["byte", "key"],
            "strict-picking-store": false, "rank-formula-version": "v1", "history-sample-interval": "1m",
            "split-thresholds": 0.5, "forbid-rw-type": "Read",
        });
        assert_eq!(shown(&entries, hot, &[]).get("forbid-rw-type"), None, "tikv/pd shows it once it was set");
        assert_eq!(set(&mut entries, hot, input), Ok(true));
        let planned = planned(&entries, None, 0.3);
        assert_eq!(
            planned.hot_rates_min,
            Traffic { bytes: 2_000, ..SchedulerSettings::default().hot_rates_min }
        );
        assert_eq!(planned.split_hot_per_mille, 500);
        let balance = HotBalance {
            source_tolerance_per_mille: 1_200,
            target_tolerance_per_mille: 2_000,
            reports_after_change: 5,
            regions_max: 10,
            includes_tiflash: false,
            left_out: Some(LoadKind::Read),
            read_priorities: vec![LoadMeasure::Queries, LoadMeasure::Bytes],
            // The default list stands for all measures.
            write_peer_priorities: Vec::new(),
            write_leader_priorities: vec![LoadMeasure::Bytes, LoadMeasure::Keys],
        };
        assert_eq!(planned.hot_balance, balance);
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
    fn settings_without_effect_are_named_with_the_reason() {
        let request = json!({"great_dec_ratio": 0.9, "max-peer-number": 5});
        assert_eq!(
            without_effect(SchedulerName::BalanceHotRegion, request.as_object().unwrap()),
            " great-dec-ratio has no effect here: only the formula v1 of tikv/pd uses it."
        );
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
