//! Label rules as clients set them, and their records in the replicated state. A rule gives all Regions in
//! its key ranges labels. The planner finds the labels of a Region and obeys them (`scheduler`), and
//! `pd-cluster` changes the rules.
//!
//! A label can have a time limit. Then it ends by itself. Its record is removed with the next change.
//!
//! The key ranges of an affinity group are a label rule, so both are changed together.

mod affinity_changes;
mod affinity_group;
mod kept;
mod label_set;
mod present;
mod record;
mod stored;
mod unix_date;

pub use affinity_changes::GroupRanges;
pub use affinity_group::{AffinityError, AffinityGroupRecord};
pub use label_set::LabelSet;
pub use present::PresentLabels;
pub use record::{KeyRangeRecord, LabelRuleRecord};
pub use stored::StoredLabels;
