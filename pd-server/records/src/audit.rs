//! The audit log: one line of JSON for each request that changed something. It has files of its own in the
//! data directory, so that it does not depend on the settings of the log.

use std::collections::VecDeque;
use std::io::Write;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use disk::Cipher;
use formats::{AuditChange, AuditEntry, AuditList};
use parking_lot::Mutex;
use pd_kv::audit_record::Change;
use pd_kv::data_dir::AUDIT_LOGS;
use pd_kv::redaction::user_data;
use pd_kv::wall_clock::now_ms;
use pd_limits::cut;
use pd_process::logging::{RotatingFile, Rotation};
use tokio::runtime::Handle;
use tracing::warn;

use crate::author::Author;

/// Size of a file, and number of older ones.
const ROTATION: Rotation = Rotation { bytes_max: 8 << 20, age_max: None, files_max: Some(3) };
/// Most bytes of the lines in a response, for each of the two kinds of files.
const READ_BYTES_MAX: usize = 4 << 20;

/// Shortest time between two writes of the file. Clients of etcd's API can make thousands of changes per
/// second, and a write for each would cost as much as the change.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
/// Most lines of one write. A file is rotated between writes only.
const WRITE_LINES_MAX: usize = 64;

/// The audit log of this member. Cheap to clone.
#[derive(Clone)]
pub struct AuditLog(Arc<AuditState>);

/// What the audit log says about a request, apart from its body and its changes.
#[derive(Default)]
pub struct AuditedRequest {
    pub author: Author,
    /// The caller, as far as it is known.
    pub by: String,
    pub request: String,
    /// Whether programs send it all the time, so that it belongs into the files for keys.
    pub is_frequent: bool,
}

struct AuditState {
    member: String,
    /// Whether users want this log.
    is_wanted: AtomicBool,
    /// In the order of [`AUDIT_LOGS`]. Empty if they cannot be opened.
    files: Vec<RotatingFile>,
    /// Lines that are not in these files yet.
    waiting: Mutex<[Vec<String>; AUDIT_LOGS.len()]>,
    /// Held while lines are written, so that they stay in order. The value is the time of the last write.
    writing: Mutex<Instant>,
}

impl AuditLog {
    /// Opens the log in a data directory. If that fails, the member reports it and serves without an audit
    /// log.
    pub fn open(directory: &Path, cipher: &Cipher, member: &str) -> Self {
        let files: Result<Vec<_>, _> = AUDIT_LOGS
            .iter()
            .map(|name| {
                RotatingFile::open(&directory.join(name), ROTATION).map(|file| file.encrypted_by(cipher))
            })
            .collect();
        let files = files.inspect_err(|error| warn!(%error, "there is no audit log")).unwrap_or_default();
        let (waiting, writing) = (Mutex::default(), Mutex::new(Instant::now()));
        let is_wanted = AtomicBool::new(true);
        Self(Arc::new(AuditState { member: member.to_owned(), is_wanted, files, waiting, writing }))
    }

    /// Whether changes are written. Otherwise nobody needs to collect them.
    pub fn is_on(&self) -> bool {
        !self.0.files.is_empty() && self.0.is_wanted.load(Relaxed)
    }

    /// Starts or stops to write changes.
    pub fn switch(&self, is_wanted: bool) {
        self.0.is_wanted.store(is_wanted, Relaxed);
    }

    /// Adds a line. Another thread writes it, because this one also serves timestamps and the disk can hang.
    pub fn write(&self, request: &AuditedRequest, body: &str, changes: Vec<Change>) {
        let AuditedRequest { author, by, request, is_frequent } = request;
        // `pd-recover` gives the group its ID with an ordinary transaction.
        let is_frequent = *is_frequent && changes.iter().all(|change| change.name != "cluster_id");
        let change = |Change { name, before, after }| AuditChange { name, before, after };
        let entry = AuditEntry {
            at_ms: now_ms(),
            by: by.clone(),
            caller: author.caller.clone(),
            from: author.address.clone(),
            request: cut(request),
            body: cut(&user_data(body)),
            changes: changes.into_iter().map(change).collect(),
        };
        // An entry has only texts and numbers, so this cannot fail. JSON has no line breaks of its own.
        let Ok(line) = serde_json::to_string(&entry) else { return };
        let mut waiting = self.0.waiting.lock();
        let is_first = waiting.iter().all(Vec::is_empty);
        waiting[usize::from(is_frequent)].push(line + "\n");
        drop(waiting);
        // The thread that was started for the first line writes the others, too.
        if is_first {
            let log = self.clone();
            match Handle::try_current() {
                Ok(runtime) => drop(runtime.spawn_blocking(move || log.flush_in_turn())),
                Err(_) => log.flush(),
            }
        }
    }

    fn flush_in_turn(&self) {
        let written = *self.0.writing.lock();
        std::thread::sleep(WRITE_INTERVAL.saturating_sub(written.elapsed()));
        self.flush();
    }

    /// Writes all lines that wait. Blocks on the disk.
    pub fn flush(&self) {
        let mut written = self.0.writing.lock();
        *written = Instant::now();
        let lines = std::mem::take(&mut *self.0.waiting.lock());
        for (mut file, lines) in self.0.files.iter().zip(lines) {
            for lines in lines.chunks(WRITE_LINES_MAX) {
                if let Err(error) = file.write_all(lines.concat().as_bytes()) {
                    for line in lines {
                        warn!(%error, line = cut(line), "a change is missing in the audit log");
                    }
                }
            }
        }
    }

    /// The entries of a period, the oldest first. Blocks on the disk.
    pub fn read(&self, period_ms: &RangeInclusive<u64>) -> AuditList {
        self.flush();
        let mut list = AuditList { member: self.0.member.clone(), entries: Vec::new(), more: false };
        for file in &self.0.files {
            read_newest(file, period_ms, &mut list);
        }
        list.entries.sort_by_key(|entry| entry.at_ms);
        list
    }
}

/// Adds the newest entries of a period to `list`, from a file and its older ones.
fn read_newest(file: &RotatingFile, period_ms: &RangeInclusive<u64>, list: &mut AuditList) {
    let (mut lines, mut bytes) = (VecDeque::new(), 0);
    for line in file.lines() {
        let Ok(entry) = serde_json::from_str::<AuditEntry>(&line) else { continue };
        if !period_ms.contains(&entry.at_ms) {
            continue;
        }
        bytes += line.len();
        lines.push_back((line.len(), entry));
        while bytes > READ_BYTES_MAX
            && let Some((first, _)) = lines.pop_front()
        {
            bytes -= first;
            list.more = true;
        }
    }
    list.entries.extend(lines.into_iter().map(|(_, entry)| entry));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_one_line_whatever_its_texts_contain() {
        let directory = tempfile::tempdir().unwrap();
        let log = AuditLog::open(directory.path(), &Cipher::default(), "pd-1");
        let author = Author { address: "10.0.0.1:5".into(), caller: "a\nb".into(), ..Author::default() };
        let change = Change { name: "x".into(), before: "\u{1b}[2J".into(), after: "\r\n".into() };
        let request =
            AuditedRequest { author, by: "certificate \"ops\"".into(), ..AuditedRequest::default() };
        log.write(&request, "{\n}", vec![change.clone()]);
        log.write(&request, &"x".repeat(5_000), vec![change; 3]);
        let text = std::fs::read_to_string(directory.path().join(AUDIT_LOGS[0])).unwrap();
        assert_eq!(text.lines().count(), 2, "{text}");
        assert!(text.chars().all(|c| c == '\n' || !c.is_control()), "{text:?}");
        let found = log.read(&(0..=u64::MAX));
        assert_eq!((found.member.as_str(), found.entries.len(), found.more), ("pd-1", 2, false));
        assert_eq!(
            (found.entries[0].caller.as_str(), found.entries[0].changes[0].after.as_str()),
            ("a\nb", "\r\n")
        );
        assert!(found.entries[1].body.len() < 1_100);
        assert!(log.read(&(u64::MAX..=u64::MAX)).entries.is_empty() && log.read(&(0..=1)).entries.is_empty());
    }

    #[test]
    fn many_writes_of_keys_do_not_hide_the_change_of_a_person() {
        let directory = tempfile::tempdir().unwrap();
        let log = AuditLog::open(directory.path(), &Cipher::default(), "pd-1");
        let by = |by: &str, is_frequent| AuditedRequest {
            by: by.into(),
            is_frequent,
            ..AuditedRequest::default()
        };
        log.write(&by("ops", false), "", Vec::new());
        let change = Change { name: "/a".into(), before: String::new(), after: "x".repeat(1_000) };
        for _ in 0..=READ_BYTES_MAX / (64 * 1_000) {
            log.write(&by("tidb", true), "", vec![change.clone(); 64]);
        }
        let found = log.read(&(0..=u64::MAX));
        assert!(found.more && found.entries.iter().any(|entry| entry.by == "tidb"));
        assert!(found.entries.iter().any(|entry| entry.by == "ops"));
    }
}
