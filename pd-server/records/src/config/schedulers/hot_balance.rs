//! Settings of `balance-hot-region-scheduler` that say which loads it balances, and how evenly.

use scheduler::{HotBalance, LoadKind, LoadMeasure, SchedulerName};
use serde_json::{Map, Value};

use super::{measures_in, shown};

/// Converts the settings for the planner. `settings` has all settings of the scheduler, under the names of tikv/pd.
pub(super) fn planned(settings: &Map<String, Value>) -> HotBalance {
    let number = |name: &str| settings.get(name).and_then(Value::as_f64).unwrap_or_default();
    let per_mille = |name: &str| (number(name) * 1_000.0).round() as u64;
    let text = |name: &str| settings.get(name).and_then(Value::as_str).unwrap_or_default();
    HotBalance {
        source_tolerance_per_mille: per_mille("src-tolerance-ratio"),
        target_tolerance_per_mille: per_mille("dst-tolerance-ratio"),
        reports_after_change: number("max-zombie-rounds") as u64,
        regions_max: number("max-peer-number") as usize,
        includes_tiflash: text("enable-for-tiflash") != "false",
        left_out: match text("forbid-rw-type") {
            "read" => Some(LoadKind::Read),
            "write" => Some(LoadKind::Write),
            _ => None,
        },
        read_priorities: priorities(settings, "read-priorities"),
        write_peer_priorities: priorities(settings, "write-peer-priorities"),
        write_leader_priorities: priorities(settings, "write-leader-priorities"),
    }
}

/// Rejects new values that tikv/pd rejects. Values that are already stored stay in force.
pub(super) fn check_new(name: &str, value: &Value) -> Result<(), String> {
    let is_of_leader = |measure: &LoadMeasure| matches!(measure, LoadMeasure::Queries | LoadMeasure::Cpu);
    match name {
        "pending-weight" if value.as_f64().is_some_and(|weight| weight < 1.0) => {
            Err(format!("{name}: a number of at least 1 is expected, not {value}"))
        }
        "max-peer-number" | "max-zombie-rounds" if value.as_i64().is_none() => {
            Err(format!("{name}: a whole number is expected, not {value}"))
        }
        "write-peer-priorities" if measures_in(value).is_some_and(|all| all.iter().any(is_of_leader)) => {
            Err(format!("{name}: only byte and key are possible, because only the leader executes queries"))
        }
        _ => Ok(()),
    }
}

/// The measures that a user has chosen. Empty for the default list, with which all measures count.
fn priorities(settings: &Map<String, Value>, name: &str) -> Vec<LoadMeasure> {
    let defaults = shown(&[], SchedulerName::BalanceHotRegion, &[]);
    let chosen = settings.get(name).filter(|chosen| Some(*chosen) != defaults.get(name));
    chosen.and_then(measures_in).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn planned_with(changes: Value) -> HotBalance {
        let mut settings = shown(&[], SchedulerName::BalanceHotRegion, &[]);
        let Value::Object(changes) = changes else { panic!("no object") };
        settings.extend(changes);
        planned(&settings)
    }

    #[test]
    fn settings_reach_the_planner() {
        assert_eq!(planned_with(json!({})), HotBalance::default());
        let changes = json!({
            "src-tolerance-ratio": 1.2, "dst-tolerance-ratio": 2, "max-zombie-rounds": 5, "max-peer-number": 10,
            "enable-for-tiflash": "false", "forbid-rw-type": "write", "read-priorities": ["query", "cpu"],
        });
        let expected = HotBalance {
            source_tolerance_per_mille: 1_200,
            target_tolerance_per_mille: 2_000,
            reports_after_change: 5,
            regions_max: 10,
            includes_tiflash: false,
            left_out: Some(LoadKind::Write),
            read_priorities: vec![LoadMeasure::Queries, LoadMeasure::Cpu],
            ..HotBalance::default()
        };
        assert_eq!(planned_with(changes), expected);
    }

    #[test]
    fn the_default_priorities_stand_for_all_measures() {
        assert_eq!(planned_with(json!({"read-priorities": ["byte", "key"]})), HotBalance::default());
        let chosen = planned_with(json!({"read-priorities": ["key", "byte"]}));
        assert_eq!(chosen.read_priorities, [LoadMeasure::Keys, LoadMeasure::Bytes]);
    }
}
