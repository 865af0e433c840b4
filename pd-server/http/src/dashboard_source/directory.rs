//! Measures the size of a member's data directory, rarely and outside the async threads.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::debug;

/// The shortest time between two measurements.
const APART: Duration = Duration::from_secs(60);

pub struct Directory {
    path: PathBuf,
    seen: Mutex<MeasuredDirectory>,
}

#[derive(Default)]
struct MeasuredDirectory {
    bytes: Option<u64>,
    /// Start of the last measurement.
    begun: Option<Instant>,
}

impl Directory {
    pub fn new(path: PathBuf) -> Arc<Self> {
        Arc::new(Self { path, seen: Mutex::default() })
    }

    /// Bytes in the directory. `None` until they are measured. Never waits: it returns the last result, and
    /// starts a new measurement if that is older than a minute. Call it within a runtime.
    pub fn bytes(self: &Arc<Self>) -> Option<u64> {
        let mut seen = self.seen.lock();
        if seen.begun.is_none_or(|begun| begun.elapsed() >= APART) {
            seen.begun = Some(Instant::now());
            let directory = Arc::clone(self);
            tokio::task::spawn_blocking(move || {
                let measured = size(&directory.path).inspect_err(|error| {
                    debug!(%error, directory = %directory.path.display(), "cannot measure the data directory");
                });
                directory.seen.lock().bytes = measured.ok();
            });
        }
        seen.bytes
    }
}

/// Bytes of all files below `directory`. Files that disappear meanwhile do not count, because logs are
/// truncated at any time.
fn size(directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    let mut directories = vec![directory.to_owned()];
    while let Some(directory) = directories.pop() {
        let entries = match std::fs::read_dir(&directory) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound && bytes > 0 => continue,
            Err(error) => return Err(error),
        };
        for entry in entries {
            let entry = entry?;
            // Metadata of the entry itself, because a link can lead outside the directory.
            let Ok(about) = entry.metadata() else { continue };
            if about.is_dir() {
                directories.push(entry.path());
            } else {
                bytes += about.len();
            }
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_directory_is_measured_for_who_asks_next() {
        let place = tempfile::tempdir().unwrap();
        std::fs::create_dir(place.path().join("log")).unwrap();
        std::fs::write(place.path().join("log/1"), [0; 1_000]).unwrap();
        std::fs::write(place.path().join("register"), [0; 24]).unwrap();
        let directory = Directory::new(place.path().to_owned());
        assert_eq!(directory.bytes(), None, "not measured yet");
        while directory.bytes().is_none() {
            tokio::task::yield_now().await;
        }
        assert_eq!(directory.bytes(), Some(1_024));
        std::fs::write(place.path().join("more"), [0; 8]).unwrap();
        assert_eq!(directory.bytes(), Some(1_024), "not each second");
        assert!(size(&place.path().join("nothing")).is_err());
    }
}
