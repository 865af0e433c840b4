//! Rules for key ranges. Placement rules say how many replicas of which keys belong on which stores. Label
//! rules give the Regions of their keys labels, such as `schedule=deny`. The semantics are those of tikv/pd.
//!
//! - `rule` has the placement rules as users write them, and `check` refuses those that are wrong by
//!   themselves. `compact` has the form in which they stay in memory.
//! - `segments` cuts the key space at the boundaries of rules. `compile` gives each segment its rule list,
//!   and `lists` stores equal lists once. This needs no planner, so callers can do it on another thread.
//! - `resolve` adds what depends on the stores: the set of stores that each rule allows, and their locations.
//! - `label_rule` has both forms of a label rule. `labels` says which labels a Region has, and which affinity group.
//!
//! TiDB changes rules in DDL statements, and may have some for each of a million tables. So a change makes a
//! new version that shares everything else with the old one, and `differences` finds the change again without
//! reading the rest. The planner finds rules only by their keys. Whoever changes them keeps them by their names.

mod check;
mod compact;
mod compile;
mod constraint;
mod differences;
mod error;
mod label_rule;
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

pub(crate) use compact::RuleContent;
pub use compact::{CompactRule, RuleContents};
pub use compile::{PlacementRules, RankedRule};
pub use constraint::{ConstraintOp, LabelConstraint};
pub(crate) use constraint::{exclusive_label, matches_all};
pub use differences::differences;
pub use error::{RuleError, RuleName};
pub use label_rule::{AffinityGroup, CompactLabelRule, LabelRule, RegionLabel};
pub use labels::{LabelsOverlap, RegionLabels};
pub(crate) use lists::ListNo;
pub(crate) use location::Location;
pub(crate) use resolve::{ConfiguredRule, ResolvedList, ResolvedRule, ResolvedRules};
pub use rule::{PlacementRule, RuleGroup};
