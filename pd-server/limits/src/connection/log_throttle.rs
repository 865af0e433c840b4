//! Keeps a message from filling the log if it could be written many times a second.

use std::time::{Duration, Instant};

/// The message is logged again after this time, as long as the problem lasts.
const AGAIN_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub struct LogThrottle {
    reported: Option<Instant>,
}

impl LogThrottle {
    /// Whether to log the message now.
    pub fn is_due(&mut self) -> bool {
        let is_due = self.reported.is_none_or(|reported| reported.elapsed() >= AGAIN_AFTER);
        if is_due {
            self.reported = Some(Instant::now());
        }
        is_due
    }
}
