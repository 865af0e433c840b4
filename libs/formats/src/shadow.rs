//! The state of a shadow, which only reads the cluster of a running tikv/pd.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The source and the age of a shadow's data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShadowState {
    /// The URL in `--shadow`.
    pub of: String,
    /// When the oldest part of the data was read, in ms since 1970.
    pub read_ms: u64,
    /// Why the last attempt to read failed. Null if it succeeded.
    pub error: Option<String>,
}
