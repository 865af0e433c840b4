//! Settings of `evict-leader-scheduler` and `grant-leader-scheduler`: the stores that they name.

use std::collections::BTreeMap;

use scheduler::{KeyRange, SchedulerName, SchedulerSettings, StoreId};
use serde::{Deserialize, Serialize};

use super::HexRange;
use crate::config::SchedulerEntry;

/// The stores whose leaders must move away, or which get leaders.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct LeaderStores {
    /// The key ranges for which this applies, by store.
    pub store_id_ranges: BTreeMap<u64, Vec<HexRange>>,
    /// Transfers per batch. Only `evict-leader-scheduler` has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch: Option<u64>,
}

impl LeaderStores {
    fn none(scheduler: SchedulerName) -> Self {
        let batch = (scheduler == SchedulerName::EvictLeader)
            .then(|| SchedulerSettings::default().evict_leader_batch as u64);
        Self { store_id_ranges: BTreeMap::new(), batch }
    }

    /// Reads the settings from the list of schedulers, which was checked before. Empty if the scheduler is
    /// not in the list.
    pub fn of(entries: &[SchedulerEntry], scheduler: SchedulerName) -> Self {
        Self::read(entries, scheduler).unwrap_or_else(|_| Self::none(scheduler))
    }

    /// Like [`Self::of`], for a list that was not checked. An entry has all settings as JSON, or only the
    /// stores in `args`, as in a configuration file.
    pub(super) fn read(entries: &[SchedulerEntry], scheduler: SchedulerName) -> Result<Self, String> {
        let kind = scheduler.kind();
        let mut all = Self::none(scheduler);
        for entry in entries.iter().filter(|entry| entry.kind == kind && !entry.disable) {
            if !entry.args_payload.is_empty() {
                let kept: Self = serde_json::from_str(&entry.args_payload)
                    .map_err(|error| format!("args-payload of {kind}: {error}"))?;
                all.batch = all.batch.and(kept.batch).or(all.batch);
                all.store_id_ranges.extend(kept.store_id_ranges);
            }
            for store in entry.args.iter().flatten() {
                let id = store.parse().map_err(|_| format!("args of {kind}: {store:?} is not a store ID"))?;
                all.store_id_ranges.insert(id, vec![HexRange::default()]);
            }
        }
        let ranges = all.store_id_ranges.values().flatten();
        ranges.map(HexRange::planned).collect::<Result<Vec<_>, _>>()?;
        Ok(all)
    }

    /// Writes the settings to the list of schedulers, or removes the entry if there are no stores.
    pub fn put_into(&self, entries: &mut Vec<SchedulerEntry>, scheduler: SchedulerName) {
        let kind = scheduler.kind();
        entries.retain(|entry| entry.kind != kind);
        if let (false, Ok(args_payload)) = (self.store_id_ranges.is_empty(), serde_json::to_string(self)) {
            let kind = kind.to_owned();
            entries.push(SchedulerEntry { kind, args: None, disable: false, args_payload });
        }
    }

    /// The settings for the planner.
    pub fn planned(&self) -> BTreeMap<StoreId, Vec<KeyRange>> {
        let planned =
            |ranges: &Vec<HexRange>| ranges.iter().filter_map(|range| range.planned().ok()).collect();
        self.store_id_ranges.iter().map(|(store, ranges)| (StoreId(*store), planned(ranges))).collect()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const EVICT: SchedulerName = SchedulerName::EvictLeader;

    fn entry(args: &[&str], args_payload: &str) -> SchedulerEntry {
        let args = Some(args.iter().map(|arg| (*arg).to_owned()).collect());
        SchedulerEntry {
            kind: "evict-leader".into(),
            args,
            disable: false,
            args_payload: args_payload.into(),
        }
    }

    #[test]
    fn it_comes_back_from_the_list_of_schedulers_as_it_went_in() {
        let range = HexRange { start_key: "61".into(), end_key: "62".into() };
        let evict = LeaderStores {
            store_id_ranges: [(2, vec![HexRange::default()]), (10, vec![range])].into(),
            batch: Some(5),
        };
        let mut entries = vec![entry(&["7"], "")];
        evict.put_into(&mut entries, EVICT);
        assert_eq!((LeaderStores::of(&entries, EVICT), entries.len()), (evict.clone(), 1));
        let planned = evict.planned();
        assert_eq!(planned[&StoreId(2)], [KeyRange::default()]);
        assert_eq!(planned[&StoreId(10)][0].end_key, Bytes::from_static(b"b"));
        LeaderStores::none(EVICT).put_into(&mut entries, EVICT);
        assert!(entries.is_empty(), "no store, no scheduler");
    }

    #[test]
    fn a_file_names_stores_and_what_is_wrong_is_reported() {
        let read = |args: &[&str], payload| LeaderStores::read(&[entry(args, payload)], EVICT);
        assert_eq!(read(&["3"], "").unwrap().store_id_ranges[&3], [HexRange::default()]);
        for (args, payload, reported) in [
            (&["x"][..], "", "\"x\" is not a store ID"),
            (&[], "{", "args-payload of evict-leader"),
            (&[], r#"{"store-id-ranges":{"1":[{"start-key":"7"}]}}"#, "\"7\" is not a hexadecimal key"),
            (&[], r#"{"store-id-ranges":{"1":[{"start-key":"62","end-key":"61"}]}}"#, "does not lie before"),
        ] {
            let refused = read(args, payload).unwrap_err();
            assert!(refused.contains(reported), "{refused}");
        }
    }
}
