//! The settings for scheduled snapshots.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::member_config::Backup;
use super::{ConfigError, absolute, check_new_path, wrong};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupConfig {
    pub dir: PathBuf,
    pub interval: Duration,
    /// At least 1.
    pub keep: usize,
}

impl BackupConfig {
    /// `None` if no directory is set.
    pub(super) fn read(own: &Backup, data_dir: &Path) -> Result<Option<Self>, ConfigError> {
        if own.dir.is_empty() {
            return Ok(None);
        }
        let dir = PathBuf::from(absolute(Path::new(&own.dir)));
        check_new_path(&dir).map_err(|reason| wrong("backup.dir", reason))?;
        if dir.starts_with(absolute(data_dir)) {
            let reason =
                "is inside the data directory, and would be lost with it; choose another disk or machine";
            return Err(wrong("backup.dir", format!("{} {reason}", dir.display())));
        }
        if own.dir.starts_with('~') || own.dir.contains("://") {
            return Err(wrong(
                "backup.dir",
                format!("{} is not a path of this machine; use one like /mnt/backups", own.dir),
            ));
        }
        if own.interval.0 < Duration::from_secs(1) {
            return Err(wrong("backup.interval", "must be at least 1s"));
        }
        if own.keep == 0 {
            return Err(wrong("backup.keep", "must be at least 1; to write no snapshots, remove backup.dir"));
        }
        Ok(Some(Self {
            dir,
            interval: own.interval.0,
            keep: usize::try_from(own.keep).unwrap_or(usize::MAX),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::super::ReadableDuration;
    use super::*;

    #[test]
    fn a_setting_that_cannot_work_is_named() {
        let read =
            |own: Backup| BackupConfig::read(&own, Path::new("/data/pd")).map_err(|error| error.to_string());
        let at = |dir: &str| Backup { dir: dir.into(), ..Backup::default() };
        assert_eq!(read(Backup::default()), Ok(None));
        assert_eq!(read(at("/data/pd-backups")).unwrap().unwrap().keep, 6);
        for dir in ["/data/pd", "/data/pd/backups", "~/backups", "s3://bucket/pd"] {
            assert!(read(at(dir)).unwrap_err().contains("backup.dir"), "{dir}");
        }
        assert!(read(Backup { keep: 0, ..at("/b") }).unwrap_err().contains("backup.keep"));
        let interval = ReadableDuration(Duration::ZERO);
        assert!(read(Backup { interval, ..at("/b") }).unwrap_err().contains("backup.interval"));
    }
}
