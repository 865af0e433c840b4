//! Label rules and affinity groups in the replicated state.

use std::sync::Arc;

use pd_kv::keys::Keys;
use pd_kv::state::{KeyRange, KeyValue, Kv, KvError, RecordRevisions, Revision, Txn};
use tracing::warn;

use super::affinity_group::AffinityGroupRecord;
use super::label_set::LabelSet;
use super::record::LabelRuleRecord;

/// The stored rules and groups, with the revision of each record. A change is written only if its records still have these
/// revisions.
#[derive(Debug, Default)]
pub struct StoredLabels {
    set: Arc<LabelSet>,
    revisions: RecordRevisions,
}

impl StoredLabels {
    /// Reads all records. Blocks on the disk. A broken record is left out with a warning, because it must not keep this
    /// member from leading.
    pub fn read(kv: &Kv, keys: &Keys) -> Result<StoredLabels, KvError> {
        let (mut set, mut revisions) = (LabelSet::default(), RecordRevisions::default());
        for record in kv.range(&KeyRange::prefix(keys.region_label("")), 0, None)?.kvs {
            match read_rule(keys, &record) {
                Ok(rule) => set.set(rule),
                Err(problem) => {
                    let key = String::from_utf8_lossy(&record.key).into_owned();
                    warn!(key, problem, "the record of a label rule is corrupt and was skipped");
                }
            }
            revisions.was_read(record);
        }
        for record in kv.range(&KeyRange::prefix(keys.affinity_group("")), 0, None)?.kvs {
            match read_group(keys, &record) {
                Ok(group) => set.set_group(group),
                Err(problem) => {
                    let key = String::from_utf8_lossy(&record.key).into_owned();
                    warn!(key, problem, "the record of an affinity group is corrupt and was skipped");
                }
            }
            revisions.was_read(record);
        }
        Ok(StoredLabels { set: Arc::new(set), revisions })
    }

    #[must_use]
    pub fn set(&self) -> &Arc<LabelSet> {
        &self.set
    }

    /// The transaction that turns the stored rules and groups into `set`.
    pub fn txn(&self, keys: &Keys, set: &LabelSet) -> Result<Txn, KvError> {
        let (old, new) = (self.set.records(), set.records());
        let key = |id: &String| keys.region_label(id);
        let rules =
            self.revisions.replace(Txn::default(), old, new, key, |rule| serde_json::to_string(&**rule))?;
        let (old, new) = (self.set.group_records(), set.group_records());
        let key = |id: &String| keys.affinity_group(id);
        self.revisions.replace(rules, old, new, key, |group| serde_json::to_string(&**group))
    }

    /// Notes that `txn`, which belongs to `set`, was written at `revision`.
    pub fn written(&mut self, set: Arc<LabelSet>, txn: &Txn, revision: Revision) {
        self.revisions.were_written(txn, revision);
        self.set = set;
    }
}

fn read_rule(keys: &Keys, record: &KeyValue) -> Result<LabelRuleRecord, String> {
    let rule: LabelRuleRecord = serde_json::from_slice(&record.value).map_err(|error| error.to_string())?;
    if keys.region_label(&rule.id) != record.key {
        return Err(format!("it belongs to rule {}", rule.id));
    }
    rule.to_rule().map_err(|error| error.to_string())?;
    Ok(rule)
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
