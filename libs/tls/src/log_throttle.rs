//! Keeps messages about single connections from filling the log.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A message is logged again after this time.
const AGAIN_AFTER: Duration = Duration::from_secs(60);

/// Most lines with the same message within that time.
const LINES_MAX: usize = 20;

/// When each line was logged, by its message and what it is about.
#[derive(Default)]
pub struct LogThrottle(Mutex<BTreeMap<(&'static str, String), Instant>>);

impl LogThrottle {
    /// Whether to log this message now. `about` says whom it concerns, such as a client.
    pub fn is_due(&self, message: &'static str, about: &str) -> bool {
        let mut logged = self.0.lock();
        logged.retain(|_, at| at.elapsed() < AGAIN_AFTER);
        let line = (message, about.to_owned());
        let alike = logged.keys().filter(|(other, _)| *other == message).count();
        let is_due = alike < LINES_MAX && !logged.contains_key(&line);
        if is_due {
            logged.insert(line, Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::{LINES_MAX, LogThrottle};

    #[test]
    fn each_message_is_due_once_per_client() {
        let throttle = LogThrottle::default();
        for (message, about) in [("a", "1"), ("a", "2"), ("b", "1")] {
            assert!(throttle.is_due(message, about));
            assert!(!throttle.is_due(message, about));
        }
    }

    #[test]
    fn many_clients_do_not_fill_the_log() {
        let throttle = LogThrottle::default();
        let due = (0..100).filter(|client| throttle.is_due("a", &client.to_string())).count();
        assert_eq!(due, LINES_MAX);
        assert!(throttle.is_due("b", "1"), "another message has its own limit");
    }
}
