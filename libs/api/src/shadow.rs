//! A shadow: a server that only reads the cluster of a running tikv/pd, to show how pd-rs would see it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Forecast, ShadowState};

/// Marks every response of a shadow. Its value is a sentence for people.
pub const SHADOW_HEADER: &str = "pd-shadow";

/// What a switch from tikv/pd to this server would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShadowReport {
    pub shadow: ShadowState,
    /// Everything that would prevent the switch.
    pub obstacles: Vec<String>,
    /// Settings that would have no effect, each as `name = value`.
    pub settings_without_effect: Vec<String>,
    /// What a switch would not carry over, each with what to do about it.
    #[serde(default)]
    pub checklist: Vec<String>,
    /// Regions that have no quorum now. A switch does not change that, so `forecast` does not count them.
    pub without_quorum: u64,
    /// What pd-rs would move afterwards.
    pub forecast: Forecast,
}
