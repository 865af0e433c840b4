//! Label rules and affinity groups in the replicated state.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdSet;
use pd_kv::keys::Keys;
use pd_kv::state::{KeyRange, KeyValue, KvError, Txn};
use tracing::warn;

use super::affinity_group::AffinityGroupRecord;
use super::label_set::LabelSet;
use super::record::LabelRuleRecord;
use crate::keyspaces::KEYSPACE_ID_MAX;
use crate::mirror::Records;
use crate::revisions::NewestRevision;

/// The stored rules and groups. A change is written only if nobody has written its records since they were read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredLabels {
    set: LabelSet,
    revision: NewestRevision,
    /// Each has a rule that is not stored.
    keyspaces: OrdSet<u32>,
}

impl Records for StoredLabels {
    fn ranges(keys: &Keys) -> Vec<KeyRange> {
        [keys.region_label(""), keys.affinity_group(""), keys.keyspace_metas()].map(KeyRange::prefix).into()
    }

    /// A broken record is left out with a warning, because it must not keep this member from leading.
    fn apply(&mut self, keys: &Keys, key: &Bytes, record: Option<&KeyValue>) {
        let name = |prefix: Bytes| str::from_utf8(key.strip_prefix(&prefix[..])?).ok();
        let shown = || String::from_utf8_lossy(key).into_owned();
        if let Some(id) = name(keys.region_label("")) {
            self.set.delete(id);
            if let Some(Err(problem)) = record.map(|record| read_rule(&mut self.set, keys, record)) {
                warn!(key = shown(), problem, "the record of a label rule is corrupt and was skipped");
            }
            self.revision.note(record);
        } else if let Some(id) = name(keys.affinity_group("")) {
            self.set.delete_group(id);
            match record.map(|record| read_group(keys, record)) {
                Some(Ok(group)) => self.set.set_group(group),
                Some(Err(problem)) => {
                    warn!(
                        key = shown(),
                        problem, "the record of an affinity group is corrupt and was skipped"
                    );
                }
                None => {}
            }
            self.revision.note(record);
        } else if let Some(id) = name(keys.keyspace_metas()).and_then(|id| id.parse().ok())
            && id <= KEYSPACE_ID_MAX
            && keys.keyspace_meta(id) == key
        {
            match record {
                Some(_) => self.keyspaces.insert(id),
                None => self.keyspaces.remove(&id),
            };
        }
    }
}

impl StoredLabels {
    #[must_use]
    pub fn set(&self) -> &LabelSet {
        &self.set
    }

    #[must_use]
    pub fn keyspaces(&self) -> &OrdSet<u32> {
        &self.keyspaces
    }

    /// The transaction that turns the stored rules and groups into `set`.
    pub fn txn(&self, keys: &Keys, set: &LabelSet) -> Result<Txn, KvError> {
        let (old, new) = (self.set.records(), set.records());
        let key = |id: &Arc<str>| keys.region_label(id);
        let rules = self
            .revision
            .replace(Txn::default(), old, new, key, |_, rule| serde_json::to_string(&rule.record()))?;
        let (old, new) = (self.set.group_records(), set.group_records());
        let key = |id: &String| keys.affinity_group(id);
        self.revision.replace(rules, old, new, key, |_, group| serde_json::to_string(&**group))
    }
}

fn read_rule(set: &mut LabelSet, keys: &Keys, record: &KeyValue) -> Result<(), String> {
    let rule: LabelRuleRecord = serde_json::from_slice(&record.value).map_err(|error| error.to_string())?;
    if keys.region_label(&rule.id) != record.key {
        return Err(format!("it belongs to rule {}", rule.id));
    }
    set.set(rule).map_err(|error| error.to_string())
}

fn read_group(keys: &Keys, record: &KeyValue) -> Result<AffinityGroupRecord, String> {
    let group: AffinityGroupRecord =
        serde_json::from_slice(&record.value).map_err(|error| error.to_string())?;
    if keys.affinity_group(&group.id) != record.key {
        return Err(format!("it belongs to group {}", group.id));
    }
    group.check().map_err(|error| error.to_string())?;
    Ok(group)
}
