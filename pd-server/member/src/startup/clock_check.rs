//! Checks the wall clock of a member that has no others to compare it with. A clock that is ahead would move
//! timestamps into the future, and they could never go back. A clock that is days ahead of the last timestamp
//! is normal, because the member may have been stopped.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use pd_kv::keys::{self, Keys};
use pd_kv::state::StateView;
use pd_records::config::Config;
use pd_records::tso::WallClock;
use tracing::info;

use crate::StartError;

/// Greatest difference that is accepted without doubt. It is larger than any difference between time zones.
const OFF_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// How far the timestamps of a snapshot may be ahead of the clock. A leader reserves them for 3 s.
const BEHIND_MAX: Duration = Duration::from_secs(10);
/// Most files that are checked. A data directory has some dozens.
const FILES_MAX: usize = 10_000;
/// Directory of systemd's time service. It exists while the service runs, and contains a file while the clock
/// is synchronised.
const TIME_SERVICE: &str = "/run/systemd/timesync";

/// Facts about the time that do not come from the clock.
#[derive(Debug, Default)]
pub(crate) struct Facts {
    /// The files of the data directory with their modification times.
    files: Vec<(SystemTime, PathBuf)>,
    /// True if the system reports that its clock is not synchronised.
    is_unsynchronised: bool,
}

impl Facts {
    /// Collects the facts. Call it before anything is written to the directory.
    pub fn of(data_dir: &Path) -> Self {
        Self { files: files(data_dir), is_unsynchronised: is_unsynchronised(Path::new(TIME_SERVICE)) }
    }

    /// Returns a reason to doubt the clock, if there is one. `now_ns` is the time of the clock, and
    /// `bound_ns` the last bound of timestamps.
    pub(crate) fn doubt(&self, now_ns: u64, bound_ns: u64) -> Option<String> {
        let now = UNIX_EPOCH + Duration::from_nanos(now_ns);
        let newest = self.files.iter().max()?;
        let ahead = newest.0.duration_since(now).unwrap_or_default();
        if ahead > OFF_MAX {
            let (file, ahead) = (newest.1.display(), rounded(ahead));
            return Some(format!("{file} was written {ahead} ahead of the wall clock"));
        }
        let gone = Duration::from_nanos(now_ns.saturating_sub(bound_ns));
        (gone > OFF_MAX && self.is_unsynchronised).then(|| {
            format!(
                "the wall clock is {} ahead of the last timestamp, and the system reports that it is not synchronised",
                rounded(gone)
            )
        })
    }

    /// Sets the modification time of files from the future to now, so that they cause no doubt at the next
    /// start.
    pub fn accept(&self) {
        let now = SystemTime::now();
        for (_, path) in self.files.iter().filter(|(changed, _)| *changed > now) {
            // If this fails, the next start rejects the clock again.
            let dated = File::open(path).and_then(|file| file.set_modified(now));
            info!(file = %path.display(), is_dated = dated.is_ok(), "a file had a modification time in the future; it is set to now");
        }
    }
}

/// A single member rejects a clock that contradicts known facts (rule 6).
pub(crate) fn check_clock(
    config: &Config,
    facts: &Facts,
    view: &StateView,
    clock: &WallClock,
) -> Result<(), StartError> {
    if config.accept_clock {
        facts.accept();
        return Ok(());
    }
    let Some(bound_ns) = bound_in(view) else { return Ok(()) };
    facts.doubt(clock.now_ns(), bound_ns).map_or(Ok(()), |doubt| Err(StartError::Clock(doubt)))
}

/// Rejects a clock that is behind a snapshot, because it would repeat timestamps that were given out after it.
pub(super) fn check_not_behind(config: &Config, clock: &WallClock, bound_ns: u64) -> Result<(), StartError> {
    let behind = Duration::from_nanos(bound_ns.saturating_sub(clock.now_ns()));
    if behind <= BEHIND_MAX || config.accept_clock {
        return Ok(());
    }
    Err(StartError::Clock(format!(
        "the state to continue from has timestamps {} ahead of the wall clock",
        rounded(behind)
    )))
}

pub(super) fn bound_in(view: &StateView) -> Option<u64> {
    let saved = view.get(&Keys::new(view.cluster_id()?).timestamp()).ok()??;
    keys::decode_be(&saved.value).ok()
}

fn rounded(time: Duration) -> humantime::FormattedDuration {
    humantime::format_duration(Duration::from_secs(time.as_secs()))
}

fn is_unsynchronised(service: &Path) -> bool {
    service.is_dir() && !service.join("synchronized").exists()
}

fn files(data_dir: &Path) -> Vec<(SystemTime, PathBuf)> {
    let (mut found, mut directories) = (Vec::new(), vec![data_dir.to_path_buf()]);
    while let Some(directory) = directories.pop() {
        // Unreadable directories are skipped. The code that opens the data directory reports the error.
        for entry in std::fs::read_dir(&directory).into_iter().flatten().flatten() {
            let Ok(meta) = entry.metadata() else { continue };
            if found.len() + directories.len() >= FILES_MAX {
                return found;
            }
            if meta.is_dir() {
                directories.push(entry.path());
            } else if let Ok(changed) = meta.modified() {
                found.push((changed, entry.path()));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 60 * 60);

    fn ns(time: SystemTime) -> u64 {
        time.duration_since(UNIX_EPOCH).unwrap().as_nanos().try_into().unwrap()
    }

    #[test]
    fn days_that_have_passed_are_no_reason_to_doubt() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("raft")).unwrap();
        std::fs::write(dir.path().join("raft/log"), "").unwrap();
        let mut facts = Facts { files: files(dir.path()), is_unsynchronised: false };
        let (friday, monday) = (SystemTime::now(), SystemTime::now() + 3 * DAY);
        assert_eq!(facts.doubt(ns(monday), ns(friday)), None);
        facts.is_unsynchronised = true;
        assert_eq!(facts.doubt(ns(friday), ns(friday)), None, "a short stop");
        let doubt = facts.doubt(ns(monday), ns(friday)).unwrap();
        assert!(doubt.contains("3days") && doubt.contains("not synchronised"), "{doubt}");
    }

    #[test]
    fn a_file_from_the_future_is_asked_about_once() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("log");
        let now = SystemTime::now();
        std::fs::write(&file, "").unwrap();
        File::open(&file).unwrap().set_modified(now + 3 * DAY).unwrap();
        let facts = Facts { files: files(dir.path()), is_unsynchronised: false };
        let doubt = facts.doubt(ns(now), ns(now)).unwrap();
        assert!(doubt.contains("log was written") && doubt.contains("ahead of"), "{doubt}");
        facts.accept();
        let facts = Facts { files: files(dir.path()), is_unsynchronised: false };
        assert_eq!(facts.doubt(ns(now), ns(now)), None);
    }

    #[test]
    fn only_a_time_service_that_runs_says_that_the_clock_is_not_synchronised() {
        let dir = tempfile::tempdir().unwrap();
        let service = dir.path().join("timesync");
        assert!(!is_unsynchronised(&service), "there is none");
        std::fs::create_dir(&service).unwrap();
        assert!(is_unsynchronised(&service));
        std::fs::write(service.join("synchronized"), "").unwrap();
        assert!(!is_unsynchronised(&service));
    }
}
