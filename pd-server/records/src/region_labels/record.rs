//! Label rules in the JSON form of tikv/pd. They are stored and shown in this form.

use scheduler::{CompactLabelRule, KeyRange, LabelRule, RegionLabel};
use serde::{Deserialize, Deserializer, Serialize};

use super::unix_date;
use crate::config::{format_duration, parse_duration};
use crate::keyspaces::{self, DEFAULT_KEYSPACE_ID, KeyMode};
use crate::placement_rules::{BadRule, check_encoding, hex_key, is_default, or_default};

/// The only type of label rules.
const KEY_RANGE: &str = "key-range";
/// The rule of a keyspace has this prefix before the keyspace's ID.
const KEYSPACE_RULES: &str = "keyspaces/";
/// Most bytes of an ID. TiDB uses the names of schema, table and partition.
const ID_BYTES_MAX: usize = 1_024;

/// A label rule. A field that is missing or null has its default value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LabelRuleRecord {
    #[serde(deserialize_with = "or_default")]
    pub id: String,
    #[serde(deserialize_with = "or_default")]
    pub index: i64,
    #[serde(deserialize_with = "or_default")]
    pub labels: Vec<LabelRecord>,
    #[serde(deserialize_with = "rule_type")]
    pub rule_type: String,
    #[serde(deserialize_with = "or_default")]
    pub data: Vec<KeyRangeRecord>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LabelRecord {
    #[serde(deserialize_with = "or_default")]
    pub key: String,
    #[serde(deserialize_with = "or_default")]
    pub value: String,
    /// How long the label holds, such as `5m0s`. Empty: without a limit.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub ttl: String,
    /// When this time begins. Only with `ttl`.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub start_at: String,
}

/// Keys in hex, as the client wrote them. Both are required, because a misspelled one would widen the range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRangeRecord {
    pub start_key: String,
    pub end_key: String,
}

impl LabelRuleRecord {
    #[must_use]
    pub fn of_keyspace(id: u32, mode: KeyMode) -> LabelRuleRecord {
        let keys = keyspaces::range(mode, id);
        let range = KeyRangeRecord { start_key: hex::encode(keys.start), end_key: hex::encode(keys.end) };
        LabelRuleRecord::of_ranges(keyspace_rule(id), "id", id.to_string(), vec![range])
    }

    /// The usual record of a rule: without time limits, and with keys in lower case.
    pub(super) fn of_rule(rule: &CompactLabelRule) -> LabelRuleRecord {
        let label = |(key, value): (&str, &str)| LabelRecord {
            key: key.to_owned(),
            value: value.to_owned(),
            ..LabelRecord::default()
        };
        let ranges = rule
            .ranges
            .iter()
            .map(|(start, end)| KeyRangeRecord { start_key: hex::encode(start), end_key: hex::encode(end) });
        LabelRuleRecord {
            id: (*rule.id).to_owned(),
            index: rule.index,
            labels: rule.labels().map(label).collect(),
            rule_type: KEY_RANGE.to_owned(),
            data: ranges.collect(),
        }
    }

    /// A rule that gives the Regions in these ranges one label.
    pub(super) fn of_ranges(
        id: String,
        key: &str,
        value: String,
        data: Vec<KeyRangeRecord>,
    ) -> LabelRuleRecord {
        let label = LabelRecord { key: key.to_owned(), value, ..LabelRecord::default() };
        LabelRuleRecord { id, index: 0, labels: vec![label], rule_type: KEY_RANGE.to_owned(), data }
    }

    /// The time limits of the labels begin now, unless the client has set another time.
    #[must_use]
    pub fn begun(mut self, now_ms: u64) -> LabelRuleRecord {
        for label in self.labels.iter_mut().filter(|label| !label.ttl.is_empty() && label.start_at.is_empty())
        {
            label.start_at = unix_date::format(now_ms / 1_000);
        }
        self
    }

    /// The same rule, with times that tikv/pd can read.
    #[must_use]
    pub fn spelled_as_in_go(mut self) -> LabelRuleRecord {
        for label in &mut self.labels {
            if let (Ok(ttl), Ok(start_s)) = (parse_duration(&label.ttl), unix_date::parse(&label.start_at)) {
                (label.ttl, label.start_at) = (format_duration(ttl), unix_date::format(start_s));
            }
        }
        self
    }

    /// Checks the rule and converts it for the planner, with all labels. The texts of the errors are those of
    /// tikv/pd.
    pub fn to_rule(&self) -> Result<LabelRule, BadRule> {
        if self.id.is_empty() {
            return Err(self.wrong("id", "empty rule id"));
        }
        if self.id.len() > ID_BYTES_MAX {
            let problem = format!("rule id has {} bytes, at most {ID_BYTES_MAX} are allowed", self.id.len());
            return Err(self.wrong("id", &problem));
        }
        if self.labels.is_empty() {
            return Err(self.wrong("labels", "no region labels"));
        }
        for label in &self.labels {
            if label.key.is_empty() {
                return Err(self.wrong("labels", "empty region label key"));
            }
            if label.value.is_empty() {
                return Err(self.wrong("labels", "empty region label value"));
            }
            let wrong =
                |why: String| self.wrong("labels", &format!("region label with invalid ttl info {why}"));
            label.end_ms().map_err(wrong)?;
        }
        if self.rule_type != KEY_RANGE {
            return Err(self.wrong("rule_type", &format!("invalid rule type: {}", self.rule_type)));
        }
        if self.data.is_empty() {
            return Err(self.wrong("data", "no key ranges"));
        }
        let label = |label: &LabelRecord| RegionLabel { key: label.key.clone(), value: label.value.clone() };
        let mut ranges = Vec::with_capacity(self.data.len());
        for range in &self.data {
            ranges.push(self.range(range)?);
        }
        Ok(LabelRule {
            id: self.id.clone(),
            index: self.index,
            labels: self.labels.iter().map(label).collect(),
            ranges,
            // The default keyspace does not split Regions. In tikv/pd it does, which gives a cluster without
            // keyspaces two more Regions. Other keyspaces get their own Regions when they are created.
            splits: self.id != keyspace_rule(DEFAULT_KEYSPACE_ID),
            // An affinity group is read from its own record.
            affinity: None,
        })
    }

    /// Rejects a rule whose labels have all expired, because setting it would only delete the rule with the
    /// same ID.
    pub fn check_expiry(&self, now_ms: u64) -> Result<(), BadRule> {
        if !self.labels.is_empty() && self.at(now_ms).is_none() {
            return Err(self.wrong("labels", "region label with expired ttl"));
        }
        Ok(())
    }

    /// Checks that the keys are encoded as TiDB does it.
    pub fn check_encoding(&self) -> Result<(), BadRule> {
        self.data.iter().try_for_each(|range| {
            check_encoding(&self.range(range)?).map_err(|(_, problem)| self.wrong("data", &problem))
        })
    }

    /// The same rule without the labels whose time is over. `None` if it has no others.
    #[must_use]
    pub fn at(&self, now_ms: u64) -> Option<LabelRuleRecord> {
        let holds =
            |label: &&LabelRecord| !label.end_ms().is_ok_and(|end| end.is_some_and(|end| end <= now_ms));
        let labels: Vec<LabelRecord> = self.labels.iter().filter(holds).cloned().collect();
        (!labels.is_empty()).then(|| LabelRuleRecord { labels, ..self.clone() })
    }

    /// When the first label ends, in ms since 1970. `None` if no label has a time limit.
    #[must_use]
    pub(crate) fn first_end_ms(&self) -> Option<u64> {
        self.labels.iter().filter_map(|label| label.end_ms().ok().flatten()).min()
    }

    fn range(&self, range: &KeyRangeRecord) -> Result<KeyRange, BadRule> {
        let key = |given: &str| {
            hex_key(given.as_bytes()).map_err(|text| BadRule { rule: self.id.clone(), field: "data", text })
        };
        let (start_key, end_key) = (key(&range.start_key)?, key(&range.end_key)?);
        if !end_key.is_empty() && end_key <= start_key {
            return Err(self.wrong("data", "endKey should be greater than startKey"));
        }
        Ok(KeyRange { start_key, end_key })
    }

    fn wrong(&self, field: &'static str, problem: &str) -> BadRule {
        let text = format!("[PD:region:ErrRegionRuleContent]invalid region rule content, {problem}");
        BadRule { rule: self.id.clone(), field, text }
    }
}

impl LabelRecord {
    /// When the label ends, in ms since 1970. `None` if it has no time limit.
    fn end_ms(&self) -> Result<Option<u64>, String> {
        if self.ttl.is_empty() {
            return Ok(None);
        }
        let ttl = parse_duration(&self.ttl)?;
        if ttl.is_zero() {
            return Err(format!("ttl {} should be positive", self.ttl));
        }
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        let start_s = unix_date::parse(&self.start_at)?;
        Ok(Some(start_s.saturating_mul(1_000).saturating_add(ttl_ms)))
    }
}

/// Reads the type of a rule in any letter case. An unknown one stays as it is, so that the error can name it.
fn rule_type<'de, D: Deserializer<'de>>(reader: D) -> Result<String, D::Error> {
    let typed: String = or_default(reader)?;
    Ok(if input::same(&typed, KEY_RANGE) { KEY_RANGE.to_owned() } else { typed })
}

pub(super) fn keyspace_rule(id: u32) -> String {
    format!("{KEYSPACE_RULES}{id}")
}

/// The keyspace whose rule has this ID.
pub(super) fn keyspace_of(rule_id: &str) -> Option<u32> {
    rule_id.strip_prefix(KEYSPACE_RULES)?.parse().ok().filter(|id| keyspace_rule(*id) == rule_id)
}

#[cfg(test)]
mod tests {
    use pd_kv::redaction::in_test::hidden;
    use serde_json::{Value, json};

    use super::*;

    fn record(json: Value) -> LabelRuleRecord {
        serde_json::from_value(json).unwrap()
    }

    fn good() -> Value {
        json!({"id": "br", "labels": [{"key": "schedule", "value": "deny", "ttl": "5m0s"}],
            "rule_type": "key-range", "data": [{"start_key": "7430", "end_key": ""}]})
    }

    #[test]
    fn a_rule_keeps_the_form_of_tikv_pd() {
        let text = r#"{"id":"l1","index":0,"labels":[{"key":"k","value":"v"}],"rule_type":"key-range","data":[{"start_key":"7430000000000000F9","end_key":"7431000000000000F9"}]}"#;
        let rule: LabelRuleRecord = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&rule).unwrap(), text);
        assert!(rule.check_encoding().is_ok() && rule.to_rule().unwrap().splits);
        assert_eq!((rule.first_end_ms(), rule.at(u64::MAX)), (None, Some(rule.clone())));
        let unencoded = record(good()).check_encoding().unwrap_err().to_string();
        assert!(unencoded.ends_with("start_key 7430 is not an encoded key"), "{unencoded}");
        let hidden = hidden(|| record(good()).check_encoding().unwrap_err().to_string());
        assert!(hidden.ends_with("start_key ? is not an encoded key"), "{hidden}");
    }

    #[test]
    fn a_label_with_a_time_limit_ends() {
        let rule = record(good()).begun(1_000_500);
        let start = "Thu Jan  1 00:16:40 UTC 1970";
        assert_eq!((rule.labels[0].start_at.as_str(), rule.first_end_ms()), (start, Some(1_300_000)));
        assert!(rule.to_rule().is_ok());
        assert_eq!((rule.at(1_299_999), rule.at(1_300_000)), (Some(rule.clone()), None));
        let mut two = good();
        two["labels"].as_array_mut().unwrap().push(json!({"key": "k", "value": "v"}));
        let two = record(two).begun(1_000_500);
        assert_eq!(two.at(1_300_000).unwrap().labels.len(), 1);
        assert_eq!(two.clone().begun(9_000_000), two, "the time has begun already");
    }

    #[test]
    fn the_type_is_read_in_any_letter_case() {
        let mut typed = good();
        typed["rule_type"] = json!("Key-Range");
        assert_eq!(record(typed), record(good()));
    }

    #[test]
    fn a_bad_rule_is_rejected_with_its_field() {
        for (field, value, text) in [
            ("id", json!(""), "empty rule id"),
            ("labels", json!([]), "no region labels"),
            ("labels", json!([{"value": "v"}]), "empty region label key"),
            ("labels", json!([{"key": "k"}]), "empty region label value"),
            ("rule_type", json!("table"), "invalid rule type: table"),
            ("data", Value::Null, "no key ranges"),
            ("data", json!([{"start_key": "62", "end_key": "61"}]), "endKey should be greater than startKey"),
        ] {
            let mut bad = good();
            bad[field] = value;
            let refused = record(bad).begun(0).to_rule().unwrap_err();
            assert_eq!(refused.field, field);
            let text = format!("[PD:region:ErrRegionRuleContent]invalid region rule content, {text}");
            assert_eq!(refused.to_string(), text);
        }
        for (ttl, problem) in
            [("soon", "is not a duration"), ("0", "should be positive"), ("-5m", "is not a duration")]
        {
            let mut bad = good();
            bad["labels"][0]["ttl"] = json!(ttl);
            let refused = record(bad).begun(0).to_rule().unwrap_err().to_string();
            assert!(refused.contains("invalid ttl info") && refused.contains(problem), "{refused}");
        }
        let mut bad = good();
        bad["data"][0]["end_key"] = json!("zz");
        let refused = record(bad).begun(0).to_rule().unwrap_err().to_string();
        assert_eq!(refused, "[PD:hex:ErrHexDecodingString]decode string zz error");
    }

    #[test]
    fn a_keyspace_has_its_rule() {
        let rule = LabelRuleRecord::of_keyspace(0, KeyMode::Txn);
        let (start, end) = ("7800000000000000fb", "7800000100000000fb");
        assert_eq!((rule.data[0].start_key.as_str(), rule.data[0].end_key.as_str()), (start, end));
        assert!(!rule.to_rule().unwrap().splits);
        assert!(LabelRuleRecord::of_keyspace(7, KeyMode::Txn).to_rule().unwrap().splits);
    }
}
