//! Rules for key ranges. Placement rules say how many replicas of which keys belong on which stores. Label
//! rules give the Regions of their keys labels, such as `schedule=deny`. The semantics are those of tikv/pd.
//!
//! - `rule` has the placement rules as users write them, and `check` refuses those that are wrong by
//!   themselves.
//! - `segments` cuts the key space at the boundaries of rules. `compile` gives each segment its rule list,
//!   and `lists` stores equal lists once. This needs no planner, so callers can do it on another thread.
//! - `resolve` adds what depends on the stores: the set of stores that each rule allows, and their locations.
//! - `labels` has the label rules, and says which labels a Region has, and which affinity group.
//!
//! TiDB changes rules in DDL statements, and may have some for each of 100,000 tables. So a change makes a
//! new version that shares everything else with the old one, and `differences` finds the change again without
//! reading the rest.

mod check;
mod compile;
mod constraint;
mod differences;
mod error;
mod labels;
mod lists;
mod location;
#[cfg(test)]
mod properties;
mod resolve;
mod rule;
mod segments;
mod store_set;
#[cfg(test)]
mod tests;

pub use compile::{PlacementRules, RulesChange};
pub use constraint::{ConstraintOp, LabelConstraint};
pub(crate) use constraint::{exclusive_label, matches_all};
pub use differences::differences;
pub use error::{RuleError, RuleName};
pub use labels::{AffinityGroup, LabelRule, LabelsOverlap, RegionLabel, RegionLabels};
pub(crate) use lists::{ListNo, RuleContent};
pub(crate) use location::Location;
pub(crate) use resolve::{ConfiguredRule, ResolvedList, ResolvedRule, ResolvedRules};
pub use rule::{PlacementRule, RuleGroup};
