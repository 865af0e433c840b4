//! Why a change of the configuration is rejected.

use serde_json::Value;

use super::kind::SettingKind;
use super::setting::Setting;

/// Why a value is rejected. Nothing has changed. Where tikv/pd has an error message that tools know, it is
/// the same.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    #[error("{0}")]
    Kind(String),
    /// The isolation level must be one of the location labels.
    #[error("isolation-level must be one of location-labels or empty")]
    Isolation,
    /// Any other error. The text names the setting, and what would be valid.
    #[error("{0}")]
    Refused(String),
}

impl From<String> for SettingError {
    fn from(text: String) -> Self {
        Self::Refused(text)
    }
}

impl SettingError {
    /// The error for a value of a wrong type.
    pub(super) fn kind(setting: &Setting, value: &Value) -> Self {
        let found = match value {
            Value::Null => "null".to_owned(),
            Value::Bool(_) => "bool".to_owned(),
            // For settings with whole numbers, the error shows the number.
            Value::Number(number) if matches!(setting.kind, SettingKind::Whole | SettingKind::Int) => {
                format!("number {number}")
            }
            Value::Number(_) => "number".to_owned(),
            Value::String(_) => "string".to_owned(),
            Value::Array(_) => "array".to_owned(),
            Value::Object(_) => "object".to_owned(),
        };
        // The name of the section in tikv/pd.
        let section = match setting.section() {
            "schedule" => "ScheduleConfig",
            "replication" => "ReplicationConfig",
            "pd-server" => "PDServerConfig",
            "replication-mode" => "ReplicationModeConfig",
            "keyspace" => "KeyspaceConfig",
            "micro-service" => "MicroserviceConfig",
            _ => "Config",
        };
        let (setting, expected) = (setting.short(), setting.kind.go_type());
        Self::Kind(format!(
            "json: cannot unmarshal {found} into Go struct field {section}.{setting} of type {expected}"
        ))
    }
}
