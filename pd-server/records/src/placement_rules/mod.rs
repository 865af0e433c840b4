//! Placement rules as users set them, and their records in the replicated state. The planner compiles and
//! follows them (`scheduler`), and `pd-cluster` changes them.
//!
//! As long as nobody has set a rule, none is stored, and the default rule follows from the configuration. The
//! first change stores the default rule, too. From then on, a change of `max-replicas`, `location-labels` or
//! `isolation-level` edits its record (`follow_config`), as in tikv/pd.

mod compiled;
mod follow_config;
mod kept;
mod record;
mod rule_set;
mod stored;

pub use compiled::CompiledRules;
pub use follow_config::follow_config;
pub use record::{
    BadRule, Bundle, DEFAULT_GROUP, DEFAULT_ID, GroupRecord, RuleRecord, check_encoding, error_text, hex_key,
    is_default, or_default,
};
pub use rule_set::RuleSet;
pub use stored::StoredRules;
