//! Conditions on the labels of a store.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::{StoreLabel, is_compute_label};

/// How a constraint compares a label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ConstraintOp {
    /// The store has the label with one of the values.
    In,
    /// The store has the label with none of the values, or lacks it.
    NotIn,
    /// The store has the label.
    Exists,
    /// The store lacks the label.
    NotExists,
}

/// A condition on one label of a store.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LabelConstraint {
    pub key: String,
    pub op: ConstraintOp,
    /// Only for `In` and `NotIn`. Upper and lower case differ, unlike in location labels.
    pub values: Vec<String>,
}

impl ConstraintOp {
    pub const ALL: [ConstraintOp; 4] =
        [ConstraintOp::In, ConstraintOp::NotIn, ConstraintOp::Exists, ConstraintOp::NotExists];

    /// Name in the rules of tikv/pd.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            ConstraintOp::In => "in",
            ConstraintOp::NotIn => "notIn",
            ConstraintOp::Exists => "exists",
            ConstraintOp::NotExists => "notExists",
        }
    }

    /// Finds an operation by its exact name, as tikv/pd does.
    #[must_use]
    pub fn of_name(name: &str) -> Option<ConstraintOp> {
        ConstraintOp::ALL.into_iter().find(|op| op.name() == name)
    }
}

impl LabelConstraint {
    /// The constraint that the label has this value.
    #[must_use]
    pub fn is(key: &str, value: &str) -> LabelConstraint {
        LabelConstraint { key: key.to_owned(), op: ConstraintOp::In, values: vec![value.to_owned()] }
    }

    fn matches(&self, labels: &[StoreLabel]) -> bool {
        let label = labels.iter().find(|label| label.key.eq_ignore_ascii_case(&self.key));
        // A label with an empty value counts as missing.
        let value = label.map(|label| &label.value).filter(|value| !value.is_empty());
        match self.op {
            ConstraintOp::In => value.is_some_and(|value| self.values.contains(value)),
            ConstraintOp::NotIn => value.is_none_or(|value| !self.values.contains(value)),
            ConstraintOp::Exists => value.is_some(),
            ConstraintOp::NotExists => value.is_none(),
        }
    }
}

/// What a store needs to satisfy the constraint. It reads well after "a store with".
impl fmt::Display for LabelConstraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, values) = (&self.key, self.values.join(", "));
        match self.op {
            ConstraintOp::In if self.values.len() == 1 => write!(f, "{key}={values}"),
            ConstraintOp::In => write!(f, "{key} in ({values})"),
            ConstraintOp::NotIn => write!(f, "{key} not in ({values})"),
            ConstraintOp::Exists => write!(f, "the label {key}"),
            ConstraintOp::NotExists => write!(f, "no label {key}"),
        }
    }
}

/// The first label that reserves a store for rules that name this label. No rule can claim a compute node,
/// because TiDB's `engine notIn tiflash` names the label without meaning such a node.
pub(crate) fn exclusive_label<'a>(
    labels: &'a [StoreLabel],
    constraints: &[LabelConstraint],
) -> Option<&'a StoreLabel> {
    let is_exclusive = |key: &str| key == "engine" || key == "exclusive" || key.starts_with('$');
    let is_named = |key: &str| constraints.iter().any(|constraint| constraint.key == key);
    let compute = labels.iter().find(|label| is_compute_label(&label.key, &label.value));
    compute.or_else(|| labels.iter().find(|label| is_exclusive(&label.key) && !is_named(&label.key)))
}

/// True when the constraints allow a store with these labels.
pub(crate) fn matches_all(labels: &[StoreLabel], constraints: &[LabelConstraint]) -> bool {
    exclusive_label(labels, constraints).is_none()
        && constraints.iter().all(|constraint| constraint.matches(labels))
}
