//! Tests the log of a process. The test has its own process, because a process has only one log and one panic
//! hook.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test ends where something is not as expected")]

use pd_process::logging;
use pd_records::config::{LogConfig, LogFormat, LogLevel, Rotation};

#[test]
fn a_panic_is_a_line_of_the_log_that_names_thread_and_place() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("pd.log");
    let rotation = Rotation::default();
    let config =
        LogConfig { level: LogLevel::Error, format: LogFormat::Text, file: Some(file.clone()), rotation };
    logging::start(&config).unwrap();
    let dies = || panic!("of number {}", 7);
    let ended = std::thread::Builder::new().name("cluster".into()).spawn(dies).unwrap().join();
    assert!(ended.is_err());
    let log = std::fs::read_to_string(&file).unwrap();
    for words in ["ERROR", "of number 7", "thread=\"cluster\"", "tests/log.rs:"] {
        assert!(log.contains(words), "{words}: {log}");
    }
    assert_eq!(log.lines().count(), 1, "{log}");
}
