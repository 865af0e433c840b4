//! Affinity groups in the JSON form of tikv/pd. A group has two records. This one names its stores, and a
//! label rule has its key ranges.

use scheduler::{CompactLabelRule, StoreId};
use serde::{Deserialize, Serialize};

use super::record::{KeyRangeRecord, LabelRuleRecord};
use crate::placement_rules::{BadRule, is_default, or_default};

/// The key of the label, and the start of the ID of the label rule.
const LABEL: &str = "affinity_group";
const ID_BYTES_MAX: usize = 64;
const VOTERS_MAX: usize = 64;

/// An affinity group. A field that is missing or null has its default value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AffinityGroupRecord {
    #[serde(deserialize_with = "or_default")]
    pub id: String,
    /// In seconds since 1970.
    #[serde(deserialize_with = "or_default")]
    pub create_timestamp: u64,
    /// 0 until the stores are chosen.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub leader_store_id: u64,
    /// Includes the store of the leader.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub voter_store_ids: Vec<u64>,
}

/// Why affinity groups are not changed. The codes are those of tikv/pd.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AffinityError {
    #[error(
        "[PD:affinity:ErrInvalidGroupID]invalid group id {0:?}, it has 1 to 64 letters, digits, hyphens and underscores"
    )]
    BadId(String),
    #[error("[PD:affinity:ErrAffinityGroupContent]invalid affinity group content, {0}")]
    Content(String),
    #[error("[PD:affinity:ErrEmptyRequest]{0}")]
    Empty(&'static str),
    #[error("[PD:affinity:ErrAffinityGroupConflict]affinity group {0} cannot appear in both add and remove")]
    InBoth(String),
    #[error("[PD:affinity:ErrAffinityGroupExist]affinity group {0} already exists")]
    Exists(String),
    #[error("[PD:affinity:ErrAffinityGroupNotFound]affinity group {0} not found")]
    NotFound(String),
    /// The group exists, but does not have the key range that is to be removed.
    #[error("[PD:affinity:ErrAffinityGroupNotFound]affinity group {0} does not have one of the key ranges")]
    NoRange(String),
    /// A key range is wrong.
    #[error(transparent)]
    Rule(#[from] BadRule),
}

impl AffinityGroupRecord {
    /// A group whose stores are not chosen yet.
    pub fn new(id: &str, now_ms: u64) -> Result<Self, AffinityError> {
        Self::check_id(id)?;
        Ok(Self { id: id.to_owned(), create_timestamp: now_ms / 1_000, ..Self::default() })
    }

    pub fn check_id(id: &str) -> Result<(), AffinityError> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        if (1..=ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_plain) {
            return Ok(());
        }
        Err(AffinityError::BadId(id.chars().take(ID_BYTES_MAX).collect()))
    }

    pub fn check(&self) -> Result<(), AffinityError> {
        Self::check_id(&self.id)?;
        if self.leader_store_id == 0 && self.voter_store_ids.is_empty() {
            return Ok(());
        }
        check_stores(self.leader_store_id, &self.voter_store_ids)
    }

    /// The stores of the voters, with the store of the leader first. Empty until they are chosen.
    #[must_use]
    pub fn stores(&self) -> Vec<StoreId> {
        let leader = Some(self.leader_store_id).filter(|leader| *leader != 0);
        let others = self.voter_store_ids.iter().copied().filter(|store| Some(*store) != leader);
        leader.into_iter().chain(others).map(StoreId).collect()
    }

    /// The same group on other stores.
    pub fn on(&self, leader: u64, voters: Vec<u64>) -> Result<Self, AffinityError> {
        check_stores(leader, &voters)?;
        Ok(Self { leader_store_id: leader, voter_store_ids: voters, ..self.clone() })
    }
}

fn check_stores(leader: u64, voters: &[u64]) -> Result<(), AffinityError> {
    let wrong = |text: &str| Err(AffinityError::Content(text.to_owned()));
    if leader == 0 || voters.is_empty() {
        return wrong("leader_store_id and voter_store_ids are required");
    }
    if voters.len() > VOTERS_MAX {
        return wrong("a region has at most 64 voters");
    }
    if (1..voters.len()).any(|nth| voters[..nth].contains(&voters[nth])) {
        return wrong("duplicate voter store ID");
    }
    if voters.contains(&leader) { Ok(()) } else { wrong("leader must be in voter stores") }
}

/// The ID of the label rule with the key ranges of a group.
pub fn rule_id(group: &str) -> String {
    format!("{LABEL}/{group}")
}

pub fn group_of(rule: &CompactLabelRule) -> Option<&str> {
    let group = rule.id.strip_prefix(LABEL)?.strip_prefix('/')?;
    rule.labels().any(|label| label == (LABEL, group)).then_some(group)
}

/// The label rule with the key ranges of a group.
pub fn rule_of(group: &str, ranges: Vec<KeyRangeRecord>) -> LabelRuleRecord {
    LabelRuleRecord::of_ranges(rule_id(group), LABEL, group.to_owned(), ranges)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_keeps_the_form_of_tikv_pd() {
        for text in [
            r#"{"id":"_tidb_t_7","create_timestamp":1797865445}"#,
            r#"{"id":"_tidb_t_7","create_timestamp":1797865445,"leader_store_id":4,"voter_store_ids":[1,4,5]}"#,
        ] {
            let group: AffinityGroupRecord = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::to_string(&group).unwrap(), text);
            assert_eq!(group.check(), Ok(()));
        }
        let group = AffinityGroupRecord::new("t", 1_797_865_445_900).unwrap();
        assert_eq!((group.create_timestamp, group.stores()), (1_797_865_445, Vec::new()));
        let placed = group.on(4, vec![1, 4, 5]).unwrap();
        assert_eq!(placed.stores(), [4, 1, 5].map(StoreId));
    }

    #[test]
    fn stores_that_contradict_each_other_are_rejected() {
        let group = AffinityGroupRecord::new("t", 0).unwrap();
        for (leader, voters, text) in [
            (0, vec![1], "are required"),
            (1, vec![], "are required"),
            (1, vec![1, 2, 1], "duplicate voter store ID"),
            (3, vec![1, 2], "leader must be in voter stores"),
            (1, (1..=65).collect(), "at most 64 voters"),
        ] {
            let refused = group.on(leader, voters).unwrap_err().to_string();
            assert!(refused.contains("ErrAffinityGroupContent") && refused.contains(text), "{refused}");
        }
    }

    #[test]
    fn an_id_has_plain_characters_only() {
        let check_id = AffinityGroupRecord::check_id;
        assert!(check_id("_tidb_pt_7_p9").is_ok() && check_id(&"a".repeat(64)).is_ok());
        for bad in ["", "a/b", "a b", "ä", &"a".repeat(65)] {
            assert!(matches!(check_id(bad), Err(AffinityError::BadId(_))), "{bad}");
        }
    }

    #[test]
    fn a_label_rule_belongs_to_the_group_that_both_its_names_give() {
        let rule = rule_of("t", vec![KeyRangeRecord::default()]);
        let group_of = |record: &LabelRuleRecord| {
            group_of(&CompactLabelRule::new(record.to_rule().unwrap())).map(str::to_owned)
        };
        assert_eq!((rule.id.as_str(), group_of(&rule).as_deref()), ("affinity_group/t", Some("t")));
        assert!(rule.to_rule().unwrap().splits);
        let other = LabelRuleRecord { id: "affinity_group/u".to_owned(), ..rule.clone() };
        assert_eq!(group_of(&other), None);
        assert_eq!(group_of(&LabelRuleRecord { id: "t".to_owned(), ..rule }), None);
    }
}
