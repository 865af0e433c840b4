//! Records what was acknowledged to clients, and when. This determines what must still exist after a power
//! cut at any time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use super::Micros;
use super::value;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum WriteSpace {
    /// PD's MetaStorage.
    Meta,
    /// The raw keys of the stores.
    Raw,
}

/// Names of the members, and whether each is a learner.
pub type Group = BTreeMap<String, bool>;

/// Something that clients know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact {
    /// The write with this number to a key has begun.
    WriteBegun(WriteSpace, String, u64),
    /// The write with this number to a key was acknowledged.
    Written(WriteSpace, String, u64),
    /// PD returned this timestamp.
    Timestamp(u64),
    /// PD returned this ID.
    Id(u64),
    /// PD reported this cluster ID.
    Cluster(u64),
    /// PD reported that the cluster is bootstrapped.
    Bootstrapped,
    /// The leader reported these members.
    Members(Group),
    /// A client is about to remove this member. Its process may end from now on.
    RemovalBegun(String),
    /// A store reported a Region: ID, version and `conf_ver`.
    Region(u64, u64, u64),
    /// The processes started on the data directories of [`crate::format_1`].
    Format1,
}

/// All facts of a recording, in order of time.
#[derive(Debug, Default)]
pub struct FactLedger {
    facts: Mutex<Vec<(Micros, Fact)>>,
}

/// The data that must survive a power cut.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expected {
    #[serde(with = "as_list")]
    pub writes: BTreeMap<(WriteSpace, String), KeyWrites>,
    /// The highest timestamp.
    pub timestamp: u64,
    /// The highest ID.
    pub id: u64,
    pub cluster: Option<u64>,
    pub is_bootstrapped: bool,
    /// The last known members, and all later states. An election or a promotion may continue after the cut.
    pub groups: Vec<Group>,
    /// Members that may have been removed.
    pub removed: BTreeSet<String>,
    /// Highest version and `conf_ver` of each Region.
    pub regions: BTreeMap<u64, (u64, u64)>,
    /// Whether the data of [`crate::format_1`] must exist.
    pub is_format_1: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyWrites {
    /// Number of the last write that has begun.
    pub begun: u64,
    /// Number of the last write that was acknowledged.
    pub acknowledged: Option<u64>,
}

impl KeyWrites {
    /// Checks that a value is complete, and not older than the last acknowledged write.
    pub fn check(&self, key: &str, found: Option<&[u8]>) -> Result<()> {
        let found = found.map(|found| value::number_of(key, found)).transpose()?;
        let is_right = found >= self.acknowledged && found.is_none_or(|found| found <= self.begun);
        ensure!(is_right, "{key}: found write {found:?}, acknowledged was {:?}", self.acknowledged);
        Ok(())
    }
}

impl FactLedger {
    /// Records a fact with the current time.
    pub fn note(&self, fact: Fact) {
        let mut facts = self.facts();
        // The time is read under the lock, so that the times in the list never decrease.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        facts.push((Micros::try_from(now).unwrap_or(Micros::MAX), fact));
    }

    /// Returns what must still exist after a power cut at this time.
    #[must_use]
    pub fn expected(&self, cut: Micros) -> Expected {
        let facts = self.facts();
        let known = facts.partition_point(|(at, _)| *at <= cut);
        let mut expected = Expected::default();
        for (_, fact) in &facts[..known] {
            expected.add(fact);
        }
        for (_, fact) in &facts[known..] {
            if let Fact::Members(group) = fact
                && expected.groups.last() != Some(group)
            {
                expected.groups.push(group.clone());
            }
        }
        expected
    }

    fn facts(&self) -> MutexGuard<'_, Vec<(Micros, Fact)>> {
        self.facts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Expected {
    fn add(&mut self, fact: &Fact) {
        match fact {
            Fact::WriteBegun(space, key, number) => {
                self.writes.entry((*space, key.clone())).or_default().begun = *number;
            }
            Fact::Written(space, key, number) => {
                self.writes.entry((*space, key.clone())).or_default().acknowledged = Some(*number);
            }
            Fact::Timestamp(timestamp) => self.timestamp = self.timestamp.max(*timestamp),
            Fact::Id(id) => self.id = self.id.max(*id),
            Fact::Cluster(id) => self.cluster = Some(*id),
            Fact::Bootstrapped => self.is_bootstrapped = true,
            Fact::Members(group) => self.groups = vec![group.clone()],
            Fact::RemovalBegun(name) => {
                self.removed.insert(name.clone());
            }
            Fact::Region(id, version, conf_ver) => {
                let known = self.regions.entry(*id).or_default();
                *known = (known.0.max(*version), known.1.max(*conf_ver));
            }
            Fact::Format1 => self.is_format_1 = true,
        }
    }

    pub fn keys(&self, space: WriteSpace) -> impl Iterator<Item = (&str, &KeyWrites)> {
        self.writes
            .iter()
            .filter(move |((of, _), _)| *of == space)
            .map(|((_, key), writes)| (key.as_str(), writes))
    }
}

/// Serializes the map as a list, because JSON keys must be strings.
mod as_list {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{KeyWrites, WriteSpace};

    type WritesByKey = BTreeMap<(WriteSpace, String), KeyWrites>;

    pub fn serialize<S: Serializer>(map: &WritesByKey, serializer: S) -> Result<S::Ok, S::Error> {
        map.iter().collect::<Vec<_>>().serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<WritesByKey, D::Error> {
        Ok(Vec::<((WriteSpace, String), KeyWrites)>::deserialize(deserializer)?.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(names: &[&str]) -> Group {
        names.iter().map(|name| ((*name).to_string(), false)).collect()
    }

    #[test]
    fn a_cut_keeps_what_was_acknowledged_before_it() {
        let key = || "k".to_string();
        let facts = vec![
            (1, Fact::WriteBegun(WriteSpace::Raw, key(), 1)),
            (2, Fact::Written(WriteSpace::Raw, key(), 1)),
            (3, Fact::WriteBegun(WriteSpace::Raw, key(), 2)),
            (3, Fact::Members(group(&["a"]))),
            (4, Fact::Written(WriteSpace::Raw, key(), 2)),
            (5, Fact::Members(group(&["a", "b"]))),
        ];
        let ledger = FactLedger { facts: Mutex::new(facts) };
        let expected = ledger.expected(3);
        assert_eq!(expected.groups, [group(&["a"]), group(&["a", "b"])]);
        let writes = expected.writes[&(WriteSpace::Raw, key())];
        let check = |number: Option<u64>| {
            let value = number.map(|number| value::value("k", number, 100));
            writes.check("k", value.as_deref()).is_ok()
        };
        assert_eq!([None, Some(0), Some(1), Some(2), Some(3)].map(check), [false, false, true, true, false]);
        assert!(ledger.expected(1).writes[&(WriteSpace::Raw, key())].check("k", None).is_ok());
        let text = serde_json::to_string(&expected).unwrap();
        assert_eq!(serde_json::from_str::<Expected>(&text).unwrap(), expected);
    }
}
