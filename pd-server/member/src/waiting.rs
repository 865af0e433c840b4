//! The reason why a member is not in its group yet, as text for health probes and for people.

use std::sync::Arc;

use parking_lot::Mutex;

/// The text of what the member waits for. Cheap to clone. It grows only with the members named on the command line.
#[derive(Clone)]
pub struct Waiting(Arc<Mutex<String>>);

impl Default for Waiting {
    fn default() -> Self {
        Self(Arc::new(Mutex::new("starting".into())))
    }
}

impl Waiting {
    /// Sets the text: what the member waits for, and the last failure with each other member.
    pub fn set(&self, what: &str, reasons: impl Iterator<Item = String>) {
        let mut text = what.to_owned();
        for (n, reason) in reasons.enumerate() {
            text.push_str(if n == 0 { ": " } else { "; " });
            text.push_str(&reason);
        }
        *self.0.lock() = text;
    }

    pub fn text(&self) -> String {
        self.0.lock().replace(['\n', '\r'], " ")
    }
}
