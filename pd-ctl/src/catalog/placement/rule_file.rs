//! Reads the files with placement rules and rule bundles that users write.
//!
//! An unknown field is an error here, although the server skips it, because a rule with a misspelled
//! `start_key` or `label_constraints` would cover all keys or all stores. Fields are sent in their usual
//! spelling, which servers of every version understand.

use api::json;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::failure::Failure;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Rule {
    #[serde(skip_serializing_if = "is_default")]
    group_id: String,
    id: String,
    #[serde(skip_serializing_if = "is_default")]
    index: i64,
    #[serde(rename = "override", skip_serializing_if = "is_default")]
    is_override: bool,
    start_key: String,
    end_key: String,
    role: String,
    #[serde(skip_serializing_if = "is_default")]
    is_witness: bool,
    count: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    label_constraints: Vec<Constraint>,
    #[serde(skip_serializing_if = "is_default")]
    location_labels: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    isolation_level: String,
    #[serde(skip_serializing_if = "is_default")]
    version: u64,
    #[serde(skip_serializing_if = "is_default")]
    create_timestamp: u64,
    /// Only for a batch, in which `count` determines it.
    #[serde(skip_serializing_if = "is_default")]
    action: String,
    #[serde(skip_serializing_if = "is_default")]
    delete_by_id_prefix: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Constraint {
    key: String,
    op: String,
    values: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Bundle {
    pub group_id: String,
    group_index: i64,
    group_override: bool,
    rules: Vec<Rule>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    Rule,
    Rules,
    Bundle,
    Bundles,
}

impl Content {
    /// Recognizes the content by its fields. `None` if it has neither those of a rule nor those of a bundle.
    fn of(text: &str) -> Option<Content> {
        let value: Value = json::read(text.as_bytes()).ok()?;
        let first = value.get(0).unwrap_or(&value).as_object()?;
        let has_any = |names: [&str; 3]| names.iter().any(|name| json::field(first, name).is_some());
        if has_any(["rules", "group_index", "group_override"]) {
            return Some(if value.is_array() { Content::Bundles } else { Content::Bundle });
        }
        has_any(["id", "role", "count"]).then_some(if value.is_array() {
            Content::Rules
        } else {
            Content::Rule
        })
    }

    fn name(self) -> &'static str {
        match self {
            Content::Rule => "a single rule",
            Content::Rules => "a list of rules",
            Content::Bundle => "a single rule bundle",
            Content::Bundles => "a list of rule bundles",
        }
    }

    fn advice(self) -> &'static str {
        match self {
            Content::Rule => "put the rule in [ ] and use `pd-ctl config placement-rules save`",
            Content::Rules => "use `pd-ctl config placement-rules save`",
            Content::Bundle => "use `pd-ctl config placement-rules rule-bundle set`",
            Content::Bundles => {
                "use `pd-ctl config placement-rules rule-bundle save`, with --partial to keep the other groups"
            }
        }
    }
}

/// Reads a list of rules and returns the batch that sets them. As in tikv/pd, a rule without a count is
/// deleted.
pub fn batch(file: &str) -> Result<Value, Failure> {
    let mut rules: Vec<Rule> = read(file, Content::Rules)?;
    for (index, rule) in rules.iter_mut().enumerate() {
        // Deleting a rule without a name would succeed and change nothing.
        if rule.group_id.is_empty() || (rule.id.is_empty() && !rule.delete_by_id_prefix) {
            let field = if rule.group_id.is_empty() { "group_id" } else { "id" };
            let failure = Failure::local(format!("{file}: field [{index}].{field} is missing\n"));
            return Err(failure.advise("nothing was changed; give each rule a group_id and an id"));
        }
        rule.action = String::from(if rule.count == 0 { "del" } else { "add" });
    }
    Ok(serde_json::json!(rules))
}

pub fn bundle(file: &str) -> Result<Bundle, Failure> {
    read(file, Content::Bundle)
}

pub fn bundles(file: &str) -> Result<Vec<Bundle>, Failure> {
    read(file, Content::Bundles)
}

fn read<T: DeserializeOwned>(file: &str, expected: Content) -> Result<T, Failure> {
    let wrong = |why: String| {
        Failure::local(format!("{file}: {why}\n"))
            .advise("nothing was changed; correct the file and try again")
    };
    let bytes =
        std::fs::read(file).map_err(|error| wrong(error.to_string()).advise("check the path of the file"))?;
    let text = input::decode(&bytes).map_err(|error| wrong(error.to_string()))?;
    json::read_strict(text.as_bytes()).map_err(|error| match Content::of(&text) {
        Some(found) if found != expected => {
            wrong(format!("expected {}, found {}", expected.name(), found.name())).advise(found.advice())
        }
        Some(_) | None => wrong(error.to_string()),
    })
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const RULE: &str = r#"{"group_id": "app", "id": "c", "role": "voter", "count": 1}"#;
    const BUNDLE: &str =
        r#"{"group_id": "app", "rules": [{"group_id": "app", "id": "a", "role": "voter", "count": 1}]}"#;

    fn from_file<T>(text: &str, read: fn(&str) -> Result<T, Failure>) -> Result<T, Failure> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        read(file.path().to_str().unwrap())
    }

    #[test]
    fn fields_in_any_letter_case_are_sent_in_their_usual_spelling() {
        let text = r#"[{"group_id": "pd", "id": "meta", "Index": 1, "Override": true, "start_key": "6d00000000000000f8",
            "end_key": "6e00000000000000f8", "role": "voter", "count": 5},
            {"group_id": "pd", "id": "extra", "role": "voter", "Count": 2, "comment": "for reads"},
            {"group_id": "pd", "id": "old"}]"#;
        let steps = from_file(text, batch).unwrap();
        assert_eq!((&steps[0]["index"], &steps[0]["override"]), (&json!(1), &json!(true)));
        assert_eq!((&steps[1]["count"], &steps[1]["action"]), (&json!(2), &json!("add")));
        assert_eq!(steps[2]["action"], "del");
        // `load` writes this for a group without rules.
        assert_eq!(from_file("null", batch).unwrap(), json!([]));
    }

    #[test]
    fn a_mistake_is_reported_with_its_field_and_line() {
        let misspelled = r#"[{"group_id": "app", "id": "b", "StartKey": "6d00000000000000f8", "EndKey": "6e00000000000000f8",
            "role": "voter", "count": 1, "LabelConstraint": [{"key": "zone", "op": "in", "values": ["a"]}]}]"#;
        let text_as_number =
            "[\n{\n\"group_id\": \"app\",\n\"id\": \"a\",\n\"role\": \"voter\",\n\"count\": \"2\"\n}\n]";
        for (text, expected) in [
            (misspelled, r#"line 1: unknown field "StartKey"; did you mean "start_key"?"#),
            (r#"[{"id": "b", "LabelConstraint": []}]"#, r#"did you mean "label_constraints"?"#),
            (r#"[{"label_constraints": [{"value": ["a"]}]}]"#, r#"did you mean "values"?"#),
            (text_as_number, "field [0].count in line 6: expected an integer, found a string"),
            ("[\n{},\n]", "line 3: invalid character ']'"),
            (r#"[{"group_id": "app"}]"#, "field [0].id is missing"),
        ] {
            let failure = from_file(text, batch).unwrap_err();
            assert!(failure.words.contains(expected), "{failure:?}");
            assert!(failure.advice_for("config").starts_with("nothing was changed"), "{failure:?}");
        }
        let nested = from_file(r#"[{"rules": [{"end-key": "61"}]}]"#, bundles).unwrap_err();
        assert!(
            nested.words.contains(r#"field [0].rules[0] in line 1: unknown field "end-key""#),
            "{nested:?}"
        );
    }

    #[test]
    fn a_file_for_another_command_is_recognized() {
        let list = |entry: &str| format!("[{entry}]");
        for (failure, found, advice) in [
            (from_file(RULE, batch).unwrap_err(), "a single rule", "put the rule in [ ]"),
            (from_file(&list(BUNDLE), batch).unwrap_err(), "a list of rule bundles", "rule-bundle save"),
            (from_file(RULE, bundle).unwrap_err(), "a single rule", "placement-rules save"),
            (from_file(&list(RULE), bundles).unwrap_err(), "a list of rules", "placement-rules save"),
            (from_file(BUNDLE, bundles).unwrap_err(), "a single rule bundle", "rule-bundle set"),
        ] {
            assert!(failure.words.ends_with(&format!("found {found}\n")), "{failure:?}");
            assert!(failure.advice_for("config").contains(advice), "{failure:?}");
        }
    }
}
