//! The serialized form of what users have configured, which carries it from a live cluster to the simulator.
//! The format follows the planner's types, so only the version that wrote a dump is sure to read it.

use serde::{Deserialize, Serialize};

use crate::config::Config;
use crate::event::Input;
use crate::rules::{
    LabelRule, LabelsOverlap, PlacementRule, PlacementRules, RegionLabels, RuleError, RuleGroup,
};

/// An input in a dump. People may edit a dump, so it is validated when it is converted to an [`Input`].
#[derive(Debug, Serialize, Deserialize)]
pub enum DumpedInput {
    Config(Box<Config>),
    Rules(Vec<PlacementRule>, Vec<RuleGroup>),
    Labels(Vec<LabelRule>),
}

/// Why the planner cannot use a dumped input.
#[derive(Debug, thiserror::Error)]
pub enum BadDump {
    #[error("max_replicas must be between 1 and 64")]
    MaxReplicas,
    #[error("isolation_levels exceeds the number of location_labels")]
    IsolationLevels,
    #[error(transparent)]
    Rules(#[from] RuleError),
    #[error(transparent)]
    Labels(#[from] LabelsOverlap),
}

impl DumpedInput {
    /// The inputs that give another planner this configuration and these rules.
    #[must_use]
    pub fn all(config: Config, rules: &PlacementRules, labels: &RegionLabels) -> [DumpedInput; 3] {
        [
            DumpedInput::Config(Box::new(config)),
            DumpedInput::Rules(rules.rules(), rules.groups()),
            DumpedInput::Labels(labels.rules()),
        ]
    }
}

impl TryFrom<DumpedInput> for Input {
    type Error = BadDump;

    fn try_from(dumped: DumpedInput) -> Result<Input, BadDump> {
        match dumped {
            DumpedInput::Config(config) if !(1..=64).contains(&config.max_replicas) => {
                Err(BadDump::MaxReplicas)
            }
            DumpedInput::Config(config) if config.isolation_levels > config.location_labels.len() => {
                Err(BadDump::IsolationLevels)
            }
            DumpedInput::Config(config) => Ok(Input::Config(*config)),
            // Without rules, the planner follows `max_replicas`.
            DumpedInput::Rules(rules, _) if rules.is_empty() => Ok(Input::Rules(PlacementRules::default())),
            DumpedInput::Rules(rules, groups) => Ok(Input::Rules(PlacementRules::new(rules, groups)?)),
            DumpedInput::Labels(rules) => Ok(Input::Labels(RegionLabels::new(rules)?)),
        }
    }
}

/// Serializes a key in hex.
pub(crate) mod hex_key {
    use bytes::Bytes;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(key: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex::encode(key))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        hex::decode(String::deserialize(deserializer)?).map(Bytes::from).map_err(D::Error::custom)
    }
}
