//! Where a member writes its log, and in which form.

use std::path::{Path, PathBuf};
use std::time::Duration;

use pd_kv::data_dir;

use super::member_config::Log;
use super::{ConfigError, Flags, check_new_path, wrong};

/// Default size of a log file in MiB, as in tikv/pd. At this size, a new file starts.
const LOG_FILE_MIB: u64 = 300;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// The least severe level that is written.
    pub level: LogLevel,
    /// The form of a line.
    pub format: LogFormat,
    /// The log file. `None` means standard error.
    pub file: Option<PathBuf>,
    /// When a new file starts, and which old ones are deleted.
    pub rotation: Rotation,
}

/// When a new log file starts, and how long old ones are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// Bytes in a file before the next one starts.
    pub bytes_max: u64,
    /// Age at which an old file is deleted. `None` means never.
    pub age_max: Option<Duration>,
    /// Maximum number of old files. `None` means no limit.
    pub files_max: Option<usize>,
}

impl Default for Rotation {
    fn default() -> Self {
        Self { bytes_max: LOG_FILE_MIB << 20, age_max: None, files_max: None }
    }
}

/// Severity of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogLevel {
    /// Details for developers.
    Debug,
    /// Normal events.
    #[default]
    Info,
    /// Something that may need attention.
    Warn,
    /// A failure.
    Error,
}

/// Form of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// Text for people.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

impl LogLevel {
    /// Reads a level. tikv/pd's `fatal` becomes `error`, because this process does not continue after a fatal
    /// error.
    pub fn parse(text: &str) -> Option<Self> {
        const LEVELS: [(&str, LogLevel); 6] = [
            ("debug", LogLevel::Debug),
            ("info", LogLevel::Info),
            ("warn", LogLevel::Warn),
            ("warning", LogLevel::Warn),
            ("error", LogLevel::Error),
            ("fatal", LogLevel::Error),
        ];
        input::choose(text, &LEVELS)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Error => "error",
        }
    }
}

impl LogConfig {
    pub(super) fn read(flags: &Flags, log: &Log) -> Result<Self, ConfigError> {
        let level = if log.level.is_empty() { "info" } else { &log.level };
        let level = LogLevel::parse(level)
            .ok_or_else(|| wrong("log.level", format!("{level:?} is none of debug, info, warn, error")))?;
        const FORMATS: [(&str, LogFormat); 3] =
            [("text", LogFormat::Text), ("json", LogFormat::Json), ("console", LogFormat::Text)];
        let format = input::choose(&log.format, &FORMATS)
            .ok_or_else(|| wrong("log.format", format!("{:?} is none of text, json, console", log.format)))?;
        let path = flags.log_file.clone().unwrap_or_else(|| PathBuf::from(&log.file.filename));
        // 0 means the default.
        let positive = |number: i64| u64::try_from(number).ok().filter(|number| *number > 0);
        let rotation = Rotation {
            bytes_max: positive(log.file.max_size).unwrap_or(LOG_FILE_MIB).saturating_mul(1 << 20),
            age_max: positive(log.file.max_days)
                .map(|days| Duration::from_secs(days.saturating_mul(24 * 60 * 60))),
            files_max: positive(log.file.max_backups)
                .map(|files| usize::try_from(files).unwrap_or(usize::MAX)),
        };
        Ok(Self { level, format, file: Some(path).filter(|path| *path != Path::new("")), rotation })
    }

    /// Checks the path of the log file. A new data directory must be empty, so the log cannot be created in
    /// it first.
    pub(super) fn check_place(&self, data_dir: &Path) -> Result<(), String> {
        let Some(log) = self.file.as_deref() else { return Ok(()) };
        let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf());
        if absolute(log).starts_with(absolute(data_dir)) && data_dir::name_in(data_dir).is_none() {
            return Err(format!(
                "{} is inside the data directory {}, which must be empty at the first start; choose a file outside it",
                log.display(),
                data_dir.display()
            ));
        }
        check_new_path(log)
    }
}
