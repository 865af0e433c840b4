//! The reason why a member is not in its group yet, as text for health probes and for people.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

/// The text of what the member waits for. Cheap to clone. It grows only with the members named on the command
/// line.
#[derive(Clone)]
pub struct Waiting {
    text: Arc<Mutex<String>>,
    is_empty: Arc<AtomicBool>,
    /// The member starts in the place of one of tikv/pd. Deployment tools must not stop the next member
    /// before it serves.
    pub replaces_tikv_pd: bool,
}

impl Default for Waiting {
    fn default() -> Self {
        Self {
            text: Arc::new(Mutex::new("starting".into())),
            is_empty: Arc::default(),
            replaces_tikv_pd: false,
        }
    }
}

impl Waiting {
    /// For a member that starts on this data directory.
    pub fn on(data_dir: &Path) -> Self {
        Self { replaces_tikv_pd: etcd_files::exists(data_dir), ..Self::default() }
    }

    /// Sets the text: what the member waits for, and the last failure with each other member.
    pub fn set(&self, what: &str, reasons: impl Iterator<Item = String>) {
        let mut text = what.to_owned();
        for (n, reason) in reasons.enumerate() {
            text.push_str(if n == 0 { ": " } else { "; " });
            text.push_str(&reason);
        }
        *self.text.lock() = text;
    }

    pub(crate) fn set_empty(&self) {
        self.is_empty.store(true, Relaxed);
    }

    /// Whether the member has found that its data directory has no state of a group.
    pub fn is_empty(&self) -> bool {
        self.is_empty.load(Relaxed)
    }

    /// Shortens the error of another member. One that waits too says why, so two of them would quote each
    /// other without end.
    pub(crate) fn quote(error: &str) -> String {
        error.split_inclusive("server not started").next().unwrap_or_default().to_owned()
    }

    pub fn text(&self) -> String {
        self.text.lock().replace(['\n', '\r'], " ")
    }
}
