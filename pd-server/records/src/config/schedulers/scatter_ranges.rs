//! Settings of `scatter-range-scheduler`: key ranges with names. Each has its own entry in the list of
//! schedulers, as in tikv/pd.

use scheduler::{KeyRange, SchedulerName};
use serde::{Deserialize, Serialize};

use super::HexRange;
use crate::config::{SchedulerEntry, label};

/// A key range whose Regions are kept spread over the stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ScatterRange {
    pub range_name: String,
    /// First key of the range, in hex.
    pub start_key: String,
    /// First key after the range, in hex. Empty means the end of the key space.
    pub end_key: String,
}

impl ScatterRange {
    /// All ranges in the list of schedulers. An entry has them as JSON, or as text in `args`, as in tikv/pd:
    /// start key, end key and name.
    pub fn read(entries: &[SchedulerEntry]) -> Result<Vec<Self>, String> {
        let kind = SchedulerName::ScatterRange.kind();
        let read = |entry: &SchedulerEntry| {
            let range: Self = match entry.args.as_deref() {
                _ if !entry.args_payload.is_empty() => serde_json::from_str(&entry.args_payload)
                    .map_err(|error| format!("args-payload of {kind}: {error}"))?,
                Some([start, end, name]) => Self {
                    range_name: name.clone(),
                    start_key: hex::encode_upper(start),
                    end_key: hex::encode_upper(end),
                },
                _ => return Err(format!("args of {kind}: start key, end key and name are expected")),
            };
            // tikv/pd accepts any name.
            range.planned()?;
            Ok(range)
        };
        entries.iter().filter(|entry| entry.kind == kind && !entry.disable).map(read).collect()
    }

    /// Checks the name and the keys.
    pub fn check(&self) -> Result<(), String> {
        label::check_key(&self.range_name).map_err(|error| format!("range_name: {error}"))?;
        self.planned().map(|_| ())
    }

    /// Adds the range to the list. Returns false if the list already has a range with this name.
    pub fn add_to(&self, entries: &mut Vec<SchedulerEntry>) -> bool {
        let is_new = !Self::read(entries).unwrap_or_default().iter().any(|r| r.range_name == self.range_name);
        if let (true, Ok(args_payload)) = (is_new, serde_json::to_string(self)) {
            let kind = SchedulerName::ScatterRange.kind().to_owned();
            entries.push(SchedulerEntry { kind, args: None, disable: false, args_payload });
        }
        is_new
    }

    /// Removes a range from the list. Returns false if none has this name.
    pub fn remove_from(entries: &mut Vec<SchedulerEntry>, name: &str) -> bool {
        let before = entries.len();
        entries.retain(|entry| {
            let of_entry = Self::read(std::slice::from_ref(entry)).unwrap_or_default();
            !of_entry.iter().any(|range| range.range_name == name)
        });
        entries.len() != before
    }

    pub(super) fn planned(&self) -> Result<KeyRange, String> {
        HexRange { start_key: self.start_key.clone(), end_key: self.end_key.clone() }.planned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_told_apart_by_name() {
        let range = |name: &str| ScatterRange {
            range_name: name.into(),
            start_key: "61".into(),
            end_key: "7A".into(),
        };
        let args = Some(["a", "z", "old"].map(str::to_owned).into());
        let mut entries =
            vec![SchedulerEntry { kind: "scatter-range".into(), args, ..SchedulerEntry::default() }];
        assert!(range("new").add_to(&mut entries) && !range("old").add_to(&mut entries));
        assert_eq!(ScatterRange::read(&entries), Ok(vec![range("old"), range("new")]));
        assert!(ScatterRange::remove_from(&mut entries, "old"));
        assert!(!ScatterRange::remove_from(&mut entries, "old"));
        assert_eq!(ScatterRange::read(&entries), Ok(vec![range("new")]));
        assert!(range("").check().is_err());
        assert!(ScatterRange { end_key: "60".into(), ..range("x") }.check().unwrap_err().contains("before"));
    }
}
