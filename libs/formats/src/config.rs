//! The configuration with details of each setting.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// The configuration of one member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ConfigView {
    /// The responding member. The group's settings are the same on all members.
    pub member: String,
    /// When, in ms since the epoch.
    pub as_of_ms: u64,
    /// All settings, in a fixed order.
    pub items: Vec<ConfigItem>,
}

/// A setting.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ConfigItem {
    /// Its name, with dots between sections.
    #[schema(example = "schedule.leader-schedule-limit")]
    pub item: String,
    /// The value in force.
    pub value: Value,
    /// Only in responses to requests with `origin=1`.
    #[serde(flatten)]
    #[schema(value_type = ConfigOrigin)]
    pub origin: Option<ConfigOrigin>,
}

/// Where a setting's value comes from, and its alternatives. These fields are either all present or all
/// absent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ConfigOrigin {
    /// `default`, `file`, `flag`, `online`, `temporary` or `cluster` (worked out by the cluster itself).
    #[schema(required = false)]
    pub origin: String,
    /// When it was changed last, in ms since the epoch; null if never.
    #[schema(required = false)]
    pub changed_at_ms: Option<u64>,
    /// By whom, as the caller named itself, or the member whose file gave it.
    #[schema(required = false)]
    pub changed_by: Option<String>,
    /// When a temporary value is over, in ms since the epoch.
    #[schema(required = false)]
    pub until_ms: Option<u64>,
    /// The value where none is given; null where that depends on the member.
    #[schema(required = false)]
    pub default: Value,
    /// The kind of value.
    #[schema(required = false)]
    pub r#type: String,
    /// Which values are possible.
    #[schema(required = false)]
    pub range: String,
    /// The group shares it, and it is changed online.
    #[schema(required = false)]
    pub replicated: bool,
    /// When a change takes effect: `at once`, `at start` or `none yet`.
    #[schema(required = false)]
    pub effect: String,
    /// The value in this member's configuration file. Null if the file does not set it.
    #[schema(required = false)]
    pub file: Option<Value>,
    /// The file gives another value than the one in force.
    #[schema(required = false)]
    pub differs_from_file: bool,
    /// One line that explains the setting.
    #[schema(required = false)]
    pub meaning: String,
}
