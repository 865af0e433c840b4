//! Searches the log files of this member.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Take};
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use pd_limits::SMALL_RESPONSE_BYTES;
use regex::{Regex, RegexBuilder};

use super::LogLevel;
use super::rotating::LogFiles;

/// Most patterns of a search.
const PATTERNS_MAX: usize = 16;
/// Most bytes of all patterns together.
const PATTERN_BYTES_MAX: usize = 4 << 10;
/// Most bytes of all compiled patterns together. A word character alone needs more than 40 KiB, because it
/// means the letters of all languages.
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// Most bytes of a line. The rest is left out.
const LINE_BYTES_MAX: usize = 16 << 10;
/// Bytes that a line takes in a response in addition to its text.
const LINE_HEAD_BYTES: usize = 32;
/// Longest time until a search returns the lines found so far. A search can only be cancelled between two
/// such steps.
const STEP: Duration = Duration::from_millis(100);

/// The conditions of a search.
#[derive(Debug)]
pub struct LogQuery {
    /// In ms since 1970.
    pub times_ms: RangeInclusive<i64>,
    pub levels: Vec<LogLevel>,
    /// Regular expressions. A line must match each of them.
    pub patterns: Vec<String>,
}

/// Why a log is not searched.
#[derive(Debug, thiserror::Error)]
pub enum SearchError {
    /// The log goes to standard error, a pipe or a terminal.
    #[error(
        "this member does not write its log to a file: set log.file.filename and restart it, or read its standard error"
    )]
    NoFile,
    /// There are too many patterns, or one is wrong.
    #[error("patterns: {0}")]
    Patterns(String),
}

/// An event of the log.
#[derive(Debug, PartialEq, Eq)]
pub struct LogLine {
    /// In ms since 1970.
    pub time_ms: i64,
    pub level: LogLevel,
    /// The text after time and level. In the format `json`, it is the whole line.
    pub text: String,
}

/// A search in progress. It returns the lines in parts of at most [`SMALL_RESPONSE_BYTES`]. A part is empty
/// if nothing was found in time. Each part blocks on the disk.
///
/// Files are read to their ends, because a clock that was set back puts later lines before earlier ones.
pub struct LogSearch {
    times_ms: RangeInclusive<i64>,
    levels: Vec<LogLevel>,
    patterns: Vec<Regex>,
    files: LogFiles,
    /// The files that were renamed until this time are read, or too old. `None` if there are no further
    /// files.
    done_until: Option<SystemTime>,
    /// The file that is being read, as long as it was when it was opened.
    open: Option<BufReader<Take<File>>>,
    line: Vec<u8>,
    /// Whether the last line was longer than [`LINE_BYTES_MAX`], and its rest comes next.
    is_cut: bool,
}

impl LogSearch {
    /// `log` is the file that this member writes, if there is one.
    pub fn new(log: Option<&Path>, query: LogQuery) -> Result<Self, SearchError> {
        // A pipe would block the search.
        let is_file = |path: &&Path| fs::metadata(path).is_ok_and(|meta| meta.is_file());
        let log = log.filter(is_file).ok_or(SearchError::NoFile)?;
        let LogQuery { times_ms, levels, patterns } = query;
        let first = Duration::from_millis(u64::try_from(*times_ms.start()).unwrap_or(0));
        Ok(Self {
            times_ms,
            levels,
            patterns: compile(&patterns)?,
            files: LogFiles::new(log),
            // Names of files have whole milliseconds.
            done_until: Some(UNIX_EPOCH + first.saturating_sub(Duration::from_millis(1))),
            open: None,
            line: Vec::new(),
            is_cut: false,
        })
    }

    /// Reads the next line, or a part of a long one. False at the end of the last file.
    fn read_line(&mut self) -> bool {
        loop {
            self.line.clear();
            if let Some(open) = &mut self.open {
                // A read error counts as the end of the file.
                let read = open.take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut self.line);
                if read.is_ok_and(|bytes| bytes > 0) {
                    return true;
                }
            }
            let Some(done_until) = self.done_until else { return false };
            let (renamed, path) = self.files.after(done_until);
            self.done_until = renamed.filter(|renamed| in_ms(*renamed) <= *self.times_ms.end());
            // The oldest file may just have been deleted.
            self.open = open(&path);
            self.is_cut = false;
        }
    }

    /// The event in the line that was read, if it is wanted.
    fn found(&self) -> Option<LogLine> {
        let line = String::from_utf8_lossy(&self.line);
        let (time, level, text) = parts(line.trim_end_matches('\n'))?;
        let time_ms = in_ms(humantime::parse_rfc3339(time).ok()?);
        if !self.times_ms.contains(&time_ms) {
            return None;
        }
        let level = LogLevel::parse(level).filter(|level| self.levels.contains(level))?;
        let is_wanted = self.patterns.iter().all(|pattern| pattern.is_match(text));
        is_wanted.then(|| LogLine { time_ms, level, text: text.to_owned() })
    }
}

impl Iterator for LogSearch {
    type Item = Vec<LogLine>;

    fn next(&mut self) -> Option<Vec<LogLine>> {
        let until = Instant::now() + STEP;
        let (mut lines, mut bytes) = (Vec::new(), 0);
        while bytes + LINE_BYTES_MAX <= SMALL_RESPONSE_BYTES && Instant::now() < until {
            if !self.read_line() {
                return Some(lines).filter(|lines| !lines.is_empty());
            }
            let is_rest = std::mem::replace(&mut self.is_cut, !self.line.ends_with(b"\n"));
            // The rest of a line could look like a line of its own.
            if let Some(line) = self.found().filter(|_| !is_rest) {
                bytes += line.text.len() + LINE_HEAD_BYTES;
                lines.push(line);
            }
        }
        Some(lines)
    }
}

fn compile(patterns: &[String]) -> Result<Vec<Regex>, SearchError> {
    let bytes: usize = patterns.iter().map(String::len).sum();
    if patterns.len() > PATTERNS_MAX || bytes > PATTERN_BYTES_MAX {
        return Err(SearchError::Patterns(format!(
            "{} with {bytes} bytes, at most {PATTERNS_MAX} with {PATTERN_BYTES_MAX} bytes are searched for",
            patterns.len()
        )));
    }
    let bytes_max = COMPILED_BYTES_MAX / patterns.len().max(1);
    let compile =
        |pattern: &String| RegexBuilder::new(pattern).size_limit(bytes_max).dfa_size_limit(bytes_max).build();
    let compiled: Result<_, regex::Error> = patterns.iter().map(compile).collect();
    compiled.map_err(|error| SearchError::Patterns(error.to_string()))
}

fn open(path: &Path) -> Option<BufReader<Take<File>>> {
    let file = File::open(path).ok()?;
    let bytes = file.metadata().ok()?.len();
    Some(BufReader::new(file.take(bytes)))
}

/// Time, level and text of a line. `None` if another program has written it.
fn parts(line: &str) -> Option<(&str, &str, &str)> {
    if let Some(rest) = line.strip_prefix(r#"{"timestamp":""#) {
        let (time, rest) = rest.split_once(r#"","level":""#)?;
        let (level, _) = rest.split_once('"')?;
        // Returns the whole JSON line, so that patterns can match its fields.
        return Some((time, level, line));
    }
    let (time, rest) = line.split_once(' ')?;
    let (level, text) = rest.trim_start().split_once(' ')?;
    Some((time, level, text))
}

fn in_ms(time: SystemTime) -> i64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    const ALL: [LogLevel; 4] = [LogLevel::Debug, LogLevel::Info, LogLevel::Warn, LogLevel::Error];

    /// A directory with the files of a log and some others.
    fn logs() -> TempDir {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("pd-2026-12-20T08-00-00.000.log", "2026-12-20T07:00:00.000000Z  INFO a: first\n"),
            (
                "pd-2026-12-20T09-00-00.000.log",
                "no event\n2026-12-20T08:30:00.123456Z  WARN b: second key=\"a b\"\n2026-12-20T09:00:00.000000Z ERROR c: third",
            ),
            (
                "pd.log",
                "{\"timestamp\":\"2026-12-20T09:30:00.5Z\",\"level\":\"INFO\",\"message\":\"fourth\",\"target\":\"d\"}\n",
            ),
            ("pd-notes.log", "2026-12-20T08:00:00.000000Z  INFO x: other\n"),
            ("pd-2026-12-20T08-00-00.000.txt", "2026-12-20T08:00:00.000000Z  INFO x: other\n"),
        ] {
            fs::write(directory.path().join(name), text).unwrap();
        }
        directory
    }

    fn ms(time: &str) -> i64 {
        in_ms(humantime::parse_rfc3339(time).unwrap())
    }

    fn search(
        directory: &TempDir,
        times_ms: RangeInclusive<i64>,
        levels: &[LogLevel],
        patterns: &[&str],
    ) -> Vec<LogLine> {
        let patterns = patterns.iter().map(ToString::to_string).collect();
        let query = LogQuery { times_ms, levels: levels.to_vec(), patterns };
        LogSearch::new(Some(&directory.path().join("pd.log")), query).unwrap().flatten().collect()
    }

    #[test]
    fn the_files_of_the_log_are_searched_in_their_order() {
        let directory = logs();
        let found = search(&directory, 0..=i64::MAX, &ALL, &[]);
        let texts: Vec<_> = found.iter().map(|line| line.text.as_str()).collect();
        let json = r#"{"timestamp":"2026-12-20T09:30:00.5Z","level":"INFO","message":"fourth","target":"d"}"#;
        assert_eq!(texts, ["a: first", "b: second key=\"a b\"", "c: third", json]);
        assert_eq!((found[1].time_ms, found[1].level), (ms("2026-12-20T08:30:00.123Z"), LogLevel::Warn));
        assert_eq!(found[3].time_ms, ms("2026-12-20T09:30:00.5Z"));
    }

    #[test]
    fn times_levels_and_all_patterns_count() {
        let directory = logs();
        let times = |times: RangeInclusive<&str>| {
            let found = search(&directory, ms(times.start())..=ms(times.end()), &ALL, &[]);
            found.iter().map(|line| line.time_ms).collect::<Vec<_>>()
        };
        let (second, third) = (ms("2026-12-20T08:30:00.123Z"), ms("2026-12-20T09:00:00Z"));
        assert_eq!(times("2026-12-20T08:00:00Z"..="2026-12-20T09:00:00Z"), [second, third]);
        assert_eq!(times("2026-12-20T09:00:00Z"..="2026-12-20T09:00:01Z"), [third]);
        assert!(times("2026-12-20T09:00:01Z"..="2026-12-20T09:00:00Z").is_empty());
        let texts = |levels: &[LogLevel], patterns: &[&str]| {
            let found = search(&directory, 0..=i64::MAX, levels, patterns);
            found.into_iter().map(|line| line.text).collect::<Vec<_>>()
        };
        assert_eq!(texts(&[LogLevel::Error], &[]), ["c: third"]);
        assert_eq!(texts(&ALL, &[".*con.*", "key=\"a b\"$"]), ["b: second key=\"a b\""]);
        assert!(texts(&ALL, &["first", "second"]).is_empty() && texts(&[], &[]).is_empty());
    }

    #[test]
    fn long_lines_are_cut_and_many_lines_come_in_parts() {
        let directory = tempfile::tempdir().unwrap();
        let line = |text: &str| format!("2026-12-20T07:00:00.000000Z  INFO {text}\n");
        let head = line("").len() - 1;
        // The text after the cut looks like a line of its own.
        let long = "x".repeat(LINE_BYTES_MAX - head) + line("forged").trim_end();
        let text = line(&long) + &line(&"y".repeat(1_000)).repeat(200);
        fs::write(directory.path().join("pd.log"), text).unwrap();
        let query = LogQuery { times_ms: 0..=i64::MAX, levels: ALL.to_vec(), patterns: Vec::new() };
        let parts: Vec<_> = LogSearch::new(Some(&directory.path().join("pd.log")), query).unwrap().collect();
        let bytes = |part: &Vec<LogLine>| part.iter().map(|line| line.text.len()).sum::<usize>();
        assert!(parts.iter().all(|part| bytes(part) <= SMALL_RESPONSE_BYTES), "{}", parts.len());
        let found: Vec<_> = parts.into_iter().flatten().collect();
        assert_eq!(found.len(), 201);
        assert_eq!(found[0].text, "x".repeat(LINE_BYTES_MAX - head));
    }

    #[test]
    fn a_search_that_cannot_succeed_is_refused() {
        let directory = logs();
        let rejected = |log: Option<&Path>, patterns: Vec<String>| {
            let query = LogQuery { times_ms: 0..=1, levels: ALL.to_vec(), patterns };
            LogSearch::new(log, query).err().unwrap().to_string()
        };
        assert!(rejected(None, Vec::new()).contains("log.file.filename"));
        assert!(rejected(Some(directory.path()), Vec::new()).contains("log.file.filename"));
        let log = directory.path().join("pd.log");
        for (patterns, reason) in [
            (vec!["(".to_owned()], "unclosed group"),
            (vec![String::new(); PATTERNS_MAX + 1], "at most 16"),
            (vec!["x".repeat(PATTERN_BYTES_MAX + 1)], "at most 16"),
            (vec!["\\w{1000}".to_owned()], "size limit"),
        ] {
            let text = rejected(Some(&log), patterns);
            assert!(text.starts_with("patterns: ") && text.contains(reason), "{text}");
        }
    }
}
