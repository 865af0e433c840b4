//! Keyspaces, and their garbage collection and resource groups.

pub mod gc;
pub mod keyspaces;
pub mod resource_group_json;
pub mod resource_groups;
pub mod service_limits;
