//! Decodes paths, queries and bodies, and encodes responses the way tikv/pd does.

pub mod json;
pub mod json_body;
pub mod path;
pub mod query;
pub mod units;
