//! Where a member writes its log, and in which form.

use std::path::PathBuf;
use std::time::Duration;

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
