//! The settings of a scheduler are stored twice: in the configuration's list of schedulers, and in a record
//! of its own, as in tikv/pd (`scheduler_config/{name}`). Each change writes both, so that programs that read
//! only the records see it.
//!
//! The first release wrote only the records. So a new leader copies them into the list.

use pd_kv::keys::Keys;
use pd_kv::state::{Kv, KvError, Op};
use scheduler::SchedulerName;
use serde_json::{Map, Value};

use super::{LeaderStores, shown, table};
use crate::config::SchedulerEntry;

/// A scheduler and the settings in its record.
pub type Recorded = (SchedulerName, Map<String, Value>);

/// Reads the records of all schedulers that have plain settings (`table`). The first release kept stores
/// and key ranges in the list only. Their records may be outdated ones of tikv/pd.
pub fn read(kv: &Kv, keys: &Keys) -> Result<Vec<Recorded>, KvError> {
    let mut recorded = Vec::new();
    for scheduler in SchedulerName::ALL.into_iter().filter(|scheduler| !table(*scheduler).is_empty()) {
        let record = kv.get(&keys.scheduler_config(scheduler.name()))?;
        // A broken record has no settings.
        let settings =
            record.and_then(|record| serde_json::from_slice::<Map<String, Value>>(&record.value).ok());
        recorded.extend(settings.map(|settings| (scheduler, settings)));
    }
    Ok(recorded)
}

/// Puts the settings of the records into the list. Returns false if it has them already.
pub fn copy_into_list(entries: &mut [SchedulerEntry], recorded: &[Recorded]) -> bool {
    let mut has_changed = false;
    for (scheduler, settings) in recorded {
        for entry in entries.iter_mut().filter(|entry| entry.kind == scheduler.kind()) {
            let args_payload = Value::Object(settings.clone()).to_string();
            let taken = SchedulerEntry { args_payload, ..entry.clone() };
            let settings_of = |entry: &SchedulerEntry| shown(std::slice::from_ref(entry), *scheduler, &[]);
            if settings_of(&taken) != settings_of(entry) {
                *entry = taken;
                has_changed = true;
            }
        }
    }
    has_changed
}

/// The writes that make the records follow a change of the list.
pub fn record_writes(keys: &Keys, before: &[SchedulerEntry], after: &[SchedulerEntry]) -> Vec<Op> {
    let write = |scheduler: SchedulerName| {
        let record = record(after, scheduler);
        if record == self::record(before, scheduler) {
            return None;
        }
        let key = keys.scheduler_config(scheduler.name());
        Some(match record {
            Some(record) => Op::put(key, record),
            None => Op::delete(key),
        })
    };
    SchedulerName::ALL.into_iter().filter_map(write).collect()
}

/// The record of a scheduler. None if it is not in the list. Key ranges and jobs have none, because tikv/pd
/// has other forms.
fn record(entries: &[SchedulerEntry], scheduler: SchedulerName) -> Option<String> {
    entries.iter().find(|entry| entry.kind == scheduler.kind())?;
    match scheduler {
        SchedulerName::ScatterRange | SchedulerName::BalanceRange => None,
        SchedulerName::EvictLeader | SchedulerName::GrantLeader => {
            serde_json::to_string(&LeaderStores::of(entries, scheduler)).ok()
        }
        _ => Some(Value::Object(shown(entries, scheduler, &[])).to_string()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn listed(kind: &str, args_payload: &str) -> SchedulerEntry {
        let args_payload = args_payload.to_owned();
        SchedulerEntry { kind: kind.to_owned(), args_payload, ..SchedulerEntry::default() }
    }

    #[test]
    fn records_are_taken_over_once() {
        let record = json!({"ranges": [{"start-key": "", "end-key": ""}], "batch": 9});
        let recorded = vec![(SchedulerName::BalanceLeader, record.as_object().unwrap().clone())];
        let mut entries = vec![listed("balance-region", ""), listed("balance-leader", "")];
        assert!(copy_into_list(&mut entries, &recorded));
        assert_eq!(shown(&entries, SchedulerName::BalanceLeader, &[])["batch"], 9);
        assert!(!copy_into_list(&mut entries, &recorded));
        assert_eq!(entries[0], listed("balance-region", ""));
    }

    #[test]
    fn records_follow_the_list() {
        let keys = Keys::new(7);
        let key = |name| keys.scheduler_config(name);
        let before = [listed("balance-leader", ""), listed("shuffle-leader", ""), listed("label", "")];
        let after = [
            listed("balance-leader", r#"{"batch":9}"#),
            listed("label", ""),
            listed("evict-leader", r#"{"store-id-ranges":{"2":[{"end-key":"","start-key":""}]},"batch":3}"#),
        ];
        let leader = r#"{"ranges":[{"end-key":"","start-key":""}],"batch":9}"#;
        let writes = [
            Op::put(key("balance-leader-scheduler"), leader),
            Op::put(key("evict-leader-scheduler"), after[2].args_payload.clone()),
            Op::delete(key("shuffle-leader-scheduler")),
        ];
        assert_eq!(record_writes(&keys, &before, &after), writes);
        assert!(record_writes(&keys, &after, &after).is_empty());
    }
}
