//! Why rules are rejected. tikv/pd rejects the same rules.

use std::fmt;

use bytes::Bytes;

/// The name of a rule: its group and its ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RuleName {
    pub group_id: String,
    pub id: String,
}

impl RuleName {
    /// The group and the ID of the rule that follows from the configuration.
    pub(crate) const CONFIGURED: (&str, &str) = ("pd", "default");

    pub(crate) fn configured() -> RuleName {
        let (group_id, id) = RuleName::CONFIGURED;
        RuleName { group_id: group_id.to_owned(), id: id.to_owned() }
    }
}

impl fmt::Display for RuleName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.group_id, self.id)
    }
}

/// Why rules are refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// A field of the rule has a wrong value.
    #[error("placement rule {rule}: {field} {problem}")]
    Field {
        rule: RuleName,
        /// Name of the field in the rules of tikv/pd.
        field: &'static str,
        /// What is wrong, with the value.
        problem: String,
    },
    /// Two rules have the same group and ID.
    #[error("placement rule {0} is given twice")]
    Twice(RuleName),
    /// No store matches the constraints of the rule.
    #[error("placement rule {0}: label_constraints match no store")]
    NoStore(RuleName),
    /// Without any rule, no key would have replicas.
    #[error("no placement rule is left")]
    NoRule,
    /// A part of the key space has a rule list that no Region can satisfy.
    #[error("{}", range_text(start_key, end_key, problem, rules, upper_hex))]
    Range {
        start_key: Bytes,
        /// The first key after the range. Empty at the end of the key space.
        end_key: Bytes,
        problem: &'static str,
        /// The rules that apply to the range.
        rules: Vec<RuleName>,
    },
}

impl RuleError {
    /// The text of the error, with keys as `shown` returns them. A server may have to hide them.
    pub fn text(&self, shown: fn(&[u8]) -> String) -> String {
        match self {
            RuleError::Range { start_key, end_key, problem, rules } => {
                range_text(start_key, end_key, problem, rules, shown)
            }
            RuleError::Field { .. } | RuleError::Twice(_) | RuleError::NoStore(_) | RuleError::NoRule => {
                self.to_string()
            }
        }
    }
}

fn range_text(
    start_key: &[u8],
    end_key: &[u8],
    problem: &str,
    rules: &[RuleName],
    shown: fn(&[u8]) -> String,
) -> String {
    let key = |key: &[u8]| if key.is_empty() { "\"\"".to_owned() } else { shown(key) };
    format!("keys from {} to {}: {problem}{}", key(start_key), key(end_key), of(rules))
}

/// A key as tikv/pd shows it.
fn upper_hex(key: &[u8]) -> String {
    key.iter().map(|byte| format!("{byte:02X}")).collect()
}

/// Lists the rules: ` (a/1, a/2)`.
fn of(rules: &[RuleName]) -> String {
    let names: Vec<String> = rules.iter().map(ToString::to_string).collect();
    if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) }
}
