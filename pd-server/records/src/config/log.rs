//! Reads and checks the settings of the log.

use std::path::{Path, PathBuf};
use std::time::Duration;

use pd_kv::data_dir;
use pd_process::logging::{LogConfig, LogFormat, LogLevel, Rotation};

use super::member_config::Log;
use super::{ConfigError, Flags, check_new_path, wrong};

pub(super) fn read(flags: &Flags, log: &Log) -> Result<LogConfig, ConfigError> {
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
        bytes_max: positive(log.file.max_size)
            .map_or(Rotation::default().bytes_max, |mib| mib.saturating_mul(1 << 20)),
        age_max: positive(log.file.max_days)
            .map(|days| Duration::from_secs(days.saturating_mul(24 * 60 * 60))),
        files_max: positive(log.file.max_backups).map(|files| usize::try_from(files).unwrap_or(usize::MAX)),
    };
    Ok(LogConfig { level, format, file: Some(path).filter(|path| *path != Path::new("")), rotation })
}

/// Checks the path of the log file. A new data directory must be empty, so the log cannot be created in
/// it first.
pub(super) fn check_place(config: &LogConfig, data_dir: &Path) -> Result<(), String> {
    let Some(log) = config.file.as_deref() else { return Ok(()) };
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
