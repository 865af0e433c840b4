//! The recent pauses of timestamps. The recorder of events notes them, and the health status reports repeated
//! ones.

use serde::{Deserialize, Serialize};

/// Pauses count for this long.
pub(super) const WINDOW_MS: u64 = 10 * 60_000;
/// Only the newest pauses are kept, because each write of events stores them.
const KEPT: usize = 32;

/// The recent times without timestamps that nobody had planned.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Pauses {
    /// When each began, in ms since 1970, and how long it lasted.
    pub(super) times: Vec<(u64, u64)>,
    pub(super) last_cause: String,
}

impl Pauses {
    pub fn add(&mut self, since_ms: u64, length_ms: u64, cause: &str) {
        self.times.retain(|(at_ms, _)| at_ms + WINDOW_MS > since_ms);
        self.times.push((since_ms, length_ms));
        self.times.drain(..self.times.len().saturating_sub(KEPT));
        cause.clone_into(&mut self.last_cause);
    }
}
