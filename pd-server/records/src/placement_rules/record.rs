//! Placement rules and rule groups in the JSON form of tikv/pd. They are stored and shown in this form.

use bytes::Bytes;
use pd_kv::redaction;
use scheduler::{ConstraintOp, KeyRange, LabelConstraint, PlacementRule, RuleError, RuleName, TargetRole};
use serde::{Deserialize, Deserializer, Serialize};

pub const DEFAULT_GROUP: &str = "pd";
pub const DEFAULT_ID: &str = "default";

/// A placement rule. A field that is missing or null has its default value, as in tikv/pd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RuleRecord {
    #[serde(deserialize_with = "or_default")]
    pub group_id: String,
    #[serde(deserialize_with = "or_default")]
    pub id: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub index: i64,
    #[serde(rename = "override", deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub is_override: bool,
    /// In hex, as the user wrote it.
    #[serde(deserialize_with = "or_default")]
    pub start_key: String,
    #[serde(deserialize_with = "or_default")]
    pub end_key: String,
    #[serde(deserialize_with = "role")]
    pub role: String,
    #[serde(deserialize_with = "or_default")]
    pub is_witness: bool,
    #[serde(deserialize_with = "or_default")]
    pub count: i64,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub label_constraints: Vec<ConstraintRecord>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub location_labels: Vec<String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub isolation_level: String,
    /// How often the rule was replaced.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub version: u64,
    /// When the rule was created, in seconds since 1970. 0 for the default rule.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub create_timestamp: u64,
}

/// A condition on a label of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConstraintRecord {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub key: String,
    #[serde(deserialize_with = "op", skip_serializing_if = "is_default")]
    pub op: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub values: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupRecord {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub id: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub index: i64,
    #[serde(rename = "override", deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub is_override: bool,
}

/// A group with its rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Bundle {
    #[serde(deserialize_with = "or_default")]
    pub group_id: String,
    #[serde(deserialize_with = "or_default")]
    pub group_index: i64,
    #[serde(deserialize_with = "or_default")]
    pub group_override: bool,
    /// `null` if the group has no rules.
    pub rules: Option<Vec<RuleRecord>>,
}

/// Why a rule is rejected. The text is that of tikv/pd.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct BadRule {
    /// The name of the placement rule, or the ID of the label rule.
    pub rule: String,
    pub field: &'static str,
    pub text: String,
}

impl RuleRecord {
    #[must_use]
    pub fn name(&self) -> RuleName {
        RuleName { group_id: self.group_id.clone(), id: self.id.clone() }
    }

    /// True for the rule that `max-replicas`, `location-labels` and `isolation-level` change.
    #[must_use]
    pub fn is_default_rule(&self) -> bool {
        self.group_id == DEFAULT_GROUP && self.id == DEFAULT_ID
    }

    /// Checks the rule and converts it for the planner. The checks have the order and the texts of tikv/pd.
    pub fn to_rule(&self) -> Result<PlacementRule, BadRule> {
        let start_key = self.key("start_key", &self.start_key)?;
        let end_key = self.key("end_key", &self.end_key)?;
        if !end_key.is_empty() && end_key <= start_key {
            return Err(self.wrong("end_key", "endKey should be greater than startKey"));
        }
        if self.group_id.is_empty() {
            return Err(self.wrong("group_id", "group ID should not be empty"));
        }
        if self.id.is_empty() {
            return Err(self.wrong("id", "ID should not be empty"));
        }
        let role = TargetRole::ALL.into_iter().find(|role| role.name() == self.role);
        let role = role.ok_or_else(|| self.wrong("role", &format!("invalid role {}", self.role)))?;
        if self.count <= 0 {
            return Err(self.wrong("count", &format!("invalid count {}", self.count)));
        }
        if role == TargetRole::Leader && self.count > 1 {
            return Err(self.wrong("count", &format!("define multiple leaders by count {}", self.count)));
        }
        let constraint = |record: &ConstraintRecord| -> Result<LabelConstraint, BadRule> {
            let op = ConstraintOp::of_name(&record.op)
                .ok_or_else(|| self.wrong("label_constraints", &format!("invalid op {}", record.op)))?;
            Ok(LabelConstraint { key: record.key.clone(), op, values: record.values.clone() })
        };
        let label_constraints =
            self.label_constraints.iter().map(constraint).collect::<Result<Vec<_>, BadRule>>()?;
        let rule = PlacementRule {
            group_id: self.group_id.clone(),
            id: self.id.clone(),
            index: self.index,
            is_override: self.is_override,
            start_key,
            end_key,
            role,
            is_witness: self.is_witness,
            count: self.count,
            label_constraints,
            location_labels: self.location_labels.clone(),
            isolation_level: self.isolation_level.clone(),
        };
        rule.check().map_err(|error| self.refused(error))?;
        Ok(rule)
    }

    /// Checks that the keys are encoded as TiDB does it.
    pub fn check_encoding(&self) -> Result<(), BadRule> {
        let start_key = self.key("start_key", &self.start_key)?;
        let end_key = self.key("end_key", &self.end_key)?;
        check_encoding(&KeyRange { start_key, end_key })
            .map_err(|(field, problem)| self.wrong(field, &problem))
    }

    /// Converts the error of a check that the planner makes.
    pub fn refused(&self, error: RuleError) -> BadRule {
        match error {
            RuleError::Field { field, problem, .. } => self.wrong(field, &format!("{field} {problem}")),
            RuleError::NoStore(_) => {
                let text =
                    format!("rule '{}' from rule group '{}' can not match any store", self.id, self.group_id);
                self.wrong("label_constraints", &text)
            }
            other @ (RuleError::Twice(_) | RuleError::NoRule | RuleError::Range { .. }) => {
                self.wrong("id", &error_text(&other))
            }
        }
    }

    pub(super) fn wrong(&self, field: &'static str, problem: &str) -> BadRule {
        let text = format!("[PD:placement:ErrRuleContent]invalid rule content, {problem}");
        BadRule { rule: self.name().to_string(), field, text }
    }

    fn key(&self, field: &'static str, given: &str) -> Result<Bytes, BadRule> {
        hex_key(given.as_bytes()).map_err(|text| BadRule { rule: self.name().to_string(), field, text })
    }

    /// Roughly the number of bytes of the record.
    pub(super) fn bytes(&self) -> usize {
        let constraint = |record: &ConstraintRecord| {
            record.key.len()
                + record.op.len()
                + record.values.iter().map(|value| value.len() + 4).sum::<usize>()
        };
        let names = [&self.group_id, &self.id, &self.start_key, &self.end_key, &self.isolation_level];
        names.iter().map(|text| text.len()).sum::<usize>()
            + self.location_labels.iter().map(|label| label.len() + 4).sum::<usize>()
            + self.label_constraints.iter().map(|record| constraint(record) + 32).sum::<usize>()
            + 160
    }
}

impl GroupRecord {
    /// The group of rules that need no record: index 0, and it overrides nothing.
    #[must_use]
    pub fn plain(id: &str) -> GroupRecord {
        GroupRecord { id: id.to_owned(), index: 0, is_override: false }
    }

    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.index == 0 && !self.is_override
    }
}

/// Decodes a key in hex. The text of the error is that of tikv/pd.
pub fn hex_key(given: &[u8]) -> Result<Bytes, String> {
    hex::decode(given).map(Bytes::from).map_err(|_| {
        let given = String::from_utf8_lossy(given);
        format!("[PD:hex:ErrHexDecodingString]decode string {} error", redaction::user_data(&given))
    })
}

/// Checks that the keys of a rule are encoded as TiDB does it. The error is the field, and what is wrong.
pub fn check_encoding(range: &KeyRange) -> Result<(), (&'static str, String)> {
    range
        .check_encoding()
        .map_err(|(field, key)| (field, format!("{field} {} is not an encoded key", redaction::key(key))))
}

/// The text of the planner's error. It can have keys.
pub fn error_text(error: &RuleError) -> String {
    error.text(redaction::key)
}

pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Reads null as the default value.
pub fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    reader: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(reader)?.unwrap_or_default())
}

/// Reads a role in any letter case. An unknown one stays as it is, so that the error can name it.
fn role<'de, D: Deserializer<'de>>(reader: D) -> Result<String, D::Error> {
    let typed: String = or_default(reader)?;
    Ok(match TargetRole::of_name(&typed) {
        Some(role) => role.name().to_owned(),
        None => typed,
    })
}

/// Reads the operation of a constraint in any letter case. An unknown one stays as it is.
fn op<'de, D: Deserializer<'de>>(reader: D) -> Result<String, D::Error> {
    let typed: String = or_default(reader)?;
    Ok(match input::find(&typed, &ConstraintOp::ALL, ConstraintOp::name) {
        Some(op) => op.name().to_owned(),
        None => typed,
    })
}

#[cfg(test)]
mod tests {
    use pd_kv::redaction::in_test::hidden;
    use serde_json::json;

    use super::*;

    fn record(json: serde_json::Value) -> RuleRecord {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn a_rule_keeps_the_form_of_tikv_pd() {
        let text = r#"{"group_id":"t","id":"r1","index":1,"start_key":"7430000000000000F9","end_key":"","role":"voter","is_witness":false,"count":3,"label_constraints":[{"key":"zone","op":"in","values":["z1"]}],"location_labels":["host"],"create_timestamp":1795465843}"#;
        let rule: RuleRecord = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&rule).unwrap(), text);
        let planned = rule.to_rule().unwrap();
        assert_eq!((planned.role, planned.start_key.len()), (TargetRole::Voter, 9));
        assert_eq!(planned.label_constraints, [LabelConstraint::is("zone", "z1")]);
    }

    #[test]
    fn null_is_the_default_value() {
        let rule = record(json!({"group_id": "t", "id": "a", "role": "learner", "count": 1, "index": null,
            "label_constraints": null, "location_labels": null, "unknown": 1}));
        assert!(rule.to_rule().is_ok() && rule.label_constraints.is_empty());
        let bundle: Bundle = serde_json::from_value(json!({"group_id": "t", "rules": null})).unwrap();
        assert!(bundle.rules.is_none());
        assert_eq!(serde_json::to_string(&GroupRecord::plain("pd")).unwrap(), r#"{"id":"pd"}"#);
    }

    #[test]
    fn roles_and_operations_are_read_in_any_letter_case() {
        for role in TargetRole::ALL {
            assert_eq!(record(json!({"role": role.name().to_uppercase()})).role, role.name());
        }
        for op in ConstraintOp::ALL {
            let constraint = json!({"op": op.name().to_uppercase()});
            let read = record(json!({"label_constraints": [constraint]}));
            assert_eq!(read.label_constraints[0].op, op.name());
        }
    }

    #[test]
    fn a_bad_rule_is_rejected_with_the_text_of_tikv_pd() {
        let good = json!({"group_id": "t", "id": "r", "role": "voter", "count": 3});
        for (field, value, text) in [
            ("role", json!("bogus"), "invalid role bogus"),
            ("group_id", json!(""), "group ID should not be empty"),
            ("id", json!(""), "ID should not be empty"),
            ("count", json!(0), "invalid count 0"),
            ("label_constraints", json!([{"key": "zone", "op": "bogus"}]), "invalid op bogus"),
        ] {
            let mut changed = good.clone();
            changed[field] = value;
            let refused = record(changed).to_rule().unwrap_err();
            assert_eq!(refused.field, field);
            let text = format!("[PD:placement:ErrRuleContent]invalid rule content, {text}");
            assert_eq!(refused.to_string(), text);
        }
        let mut keys = good.clone();
        keys["start_key"] = json!("zz");
        let refused = record(keys.clone()).to_rule().unwrap_err();
        assert_eq!(refused.to_string(), "[PD:hex:ErrHexDecodingString]decode string zz error");
        let refused = hidden(|| record(keys.clone()).to_rule().unwrap_err().to_string());
        assert_eq!(refused, "[PD:hex:ErrHexDecodingString]decode string ? error");
        keys["start_key"] = json!("62");
        keys["end_key"] = json!("61");
        assert_eq!(record(keys).to_rule().unwrap_err().field, "end_key");
    }

    #[test]
    fn keys_without_a_rule_can_be_hidden() {
        let (start_key, end_key) = (Bytes::from_static(b"b"), Bytes::new());
        let error = RuleError::Range { start_key, end_key, problem: "no rule applies", rules: Vec::new() };
        assert_eq!(error_text(&error), "keys from 62 to \"\": no rule applies");
        assert_eq!(hidden(|| error_text(&error)), "keys from ? to \"\": no rule applies");
    }
}
