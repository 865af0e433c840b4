//! Placement rules, label rules and affinity groups. The group stores each change before the planner follows
//! it.

pub(crate) mod affinity_groups;
pub(crate) mod labels;
pub(crate) mod placement;
pub(crate) mod standby;
pub(crate) mod writer;
