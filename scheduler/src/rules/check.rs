//! Validates a single rule, regardless of other rules and of the stores.

use bytes::Bytes;

use super::{PlacementRule, RuleError};
use crate::config::KeyRange;
use crate::model::is_tiflash_label;
use crate::operator::TargetRole;

/// Bytes of a group in an encoded key, and the marker behind each group.
const GROUP: usize = 8;
const FULL: u8 = 0xFF;

impl PlacementRule {
    /// Checks the rule itself. The error names the first wrong field.
    pub fn check(&self) -> Result<(), RuleError> {
        if !self.end_key.is_empty() && self.end_key <= self.start_key {
            return Err(self.wrong("end_key", "must be greater than start_key".to_owned()));
        }
        if self.group_id.is_empty() {
            return Err(self.wrong("group_id", "must not be empty".to_owned()));
        }
        if self.id.is_empty() {
            return Err(self.wrong("id", "must not be empty".to_owned()));
        }
        if self.count <= 0 {
            return Err(self.wrong("count", format!("is {}, it must be at least 1", self.count)));
        }
        if self.role == TargetRole::Leader && self.count > 1 {
            return Err(self.wrong("count", format!("is {}, but a region has one leader", self.count)));
        }
        let mut constraints = self.label_constraints.iter();
        let names_tiflash = constraints.any(|c| c.values.iter().any(|value| is_tiflash_label(&c.key, value)));
        if self.is_witness && names_tiflash {
            return Err(self.wrong("is_witness", "cannot be combined with engine = tiflash".to_owned()));
        }
        Ok(())
    }

    /// Checks the number of witnesses against `max-replicas`. A later change of `max-replicas` does not make
    /// a stored rule invalid.
    pub fn check_witnesses(&self, max_replicas: usize) -> Result<(), RuleError> {
        let limit = i64::try_from(max_replicas / 2).unwrap_or(i64::MAX);
        if self.is_witness && self.count > limit {
            let problem = format!("is {}, at most {limit} replicas may be witnesses", self.count);
            return Err(self.wrong("count", problem));
        }
        Ok(())
    }

    fn wrong(&self, field: &'static str, problem: String) -> RuleError {
        RuleError::Field { rule: self.name(), field, problem }
    }
}

impl KeyRange {
    /// Checks that both keys are encoded as TiDB does it. tikv/pd requires this of the keys in rules when
    /// `key-type` is `table` or `txn`. The error is the wrong key, with its name.
    pub fn check_encoding(&self) -> Result<(), (&'static str, &Bytes)> {
        let keys = [("start_key", &self.start_key), ("end_key", &self.end_key)];
        keys.into_iter().find(|(_, key)| !key.is_empty() && !is_encoded(key)).map_or(Ok(()), Err)
    }
}

/// True when the key starts with groups of 8 bytes, each with a marker. The last marker says how many bytes
/// of its group are padding, and these are zero.
fn is_encoded(key: &[u8]) -> bool {
    for group in key.chunks(GROUP + 1) {
        let Some((marker, bytes)) = group.split_last().filter(|_| group.len() == GROUP + 1) else {
            return false;
        };
        let padding = usize::from(FULL - marker);
        if padding > 0 {
            return padding <= GROUP && bytes[GROUP - padding..].iter().all(|byte| *byte == 0);
        }
    }
    false
}
