//! Settings of schedulers that tools know from tikv/pd, and that have no meaning here. They are stored and shown. The
//! answer to a change says why the setting has no effect. `docs/compatibility.md` has the same reasons.

use scheduler::SchedulerName;
use serde_json::{Map, Value};

const EXACT: &str = "PD compares the exact loads";
const FIRST_FORMULA: &str = "only the formula v1 of tikv/pd uses it";
const HISTORY: &str = "PD judges a load by its last three reports, and by how much they differ";
const WITNESS_LIMIT: &str = "witness-schedule-limit says how many witnesses move at the same time";

/// The scheduler, the setting, and why it has no effect.
const WITHOUT_EFFECT: [(SchedulerName, &str, &str); 13] = [
    (
        SchedulerName::BalanceHotRegion,
        "pending-weight",
        "PD plans again only after it has measured the effect of the last changes",
    ),
    (SchedulerName::BalanceHotRegion, "byte-rate-rank-step-ratio", EXACT),
    (SchedulerName::BalanceHotRegion, "key-rate-rank-step-ratio", EXACT),
    (SchedulerName::BalanceHotRegion, "query-rate-rank-step-ratio", EXACT),
    (SchedulerName::BalanceHotRegion, "cpu-rate-rank-step-ratio", EXACT),
    (SchedulerName::BalanceHotRegion, "count-rank-step-ratio", EXACT),
    (SchedulerName::BalanceHotRegion, "great-dec-ratio", FIRST_FORMULA),
    (SchedulerName::BalanceHotRegion, "minor-dec-ratio", FIRST_FORMULA),
    (SchedulerName::BalanceHotRegion, "strict-picking-store", FIRST_FORMULA),
    (
        SchedulerName::BalanceHotRegion,
        "rank-formula-version",
        "PD ranks no single moves: it makes one plan for all stores",
    ),
    (SchedulerName::BalanceHotRegion, "history-sample-duration", HISTORY),
    (SchedulerName::BalanceHotRegion, "history-sample-interval", HISTORY),
    (SchedulerName::BalanceWitness, "batch", WITNESS_LIMIT),
];

/// Names the settings in a request that have no effect, with the reasons. Empty if there are none.
pub fn without_effect(scheduler: SchedulerName, request: &Map<String, Value>) -> String {
    let is_set = |setting: &str| request.keys().any(|name| input::same(name, setting));
    let named = WITHOUT_EFFECT.iter().filter(|(of, setting, _)| *of == scheduler && is_set(setting));
    named.map(|(_, setting, why)| format!(" {setting} has no effect here: {why}.")).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::config::schedulers::table;

    #[test]
    fn settings_without_effect_are_named_with_the_reason() {
        let said =
            |request: Value| without_effect(SchedulerName::BalanceHotRegion, request.as_object().unwrap());
        assert_eq!(said(json!({"max-zombie-rounds": 5, "read-priorities": "query"})), "");
        let reason = " great-dec-ratio has no effect here: only the formula v1 of tikv/pd uses it.";
        assert_eq!(said(json!({"great_dec_ratio": 0.9, "max-peer-number": 5})), reason);
    }

    #[test]
    fn the_docs_have_each_setting_with_its_reason() {
        let page = include_str!("../../../../../docs/compatibility.md").replace('`', "");
        for (scheduler, setting, why) in WITHOUT_EFFECT {
            let is_known = table(scheduler).iter().any(|(known, _)| *known == setting);
            assert!(is_known, "{scheduler} has no {setting}");
            let has_reason = page.lines().any(|row| row.contains(setting) && row.contains(why));
            assert!(has_reason, "docs/compatibility.md does not say why {setting} has no effect: {why}");
        }
    }
}
