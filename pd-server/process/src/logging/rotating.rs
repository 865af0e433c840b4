//! A log file with rotation. When the file reaches its largest size, it is renamed and a new one is started.
//! Renamed files are deleted by age and number. Their names are those of tikv/pd: `pd.log` becomes
//! `pd-2026-12-20T07-50-30.123.log`.

use std::fs::{self, File};
use std::io::{self, BufRead, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use disk::Cipher;
use parking_lot::Mutex;

use super::Rotation;
use crate::utc;

/// The time in the name of a renamed file, without its milliseconds.
const TIME: &str = "%FT%H-%M-%S";

pub struct RotatingFile {
    files: LogFiles,
    rotation: Rotation,
    cipher: Cipher,
    open: Mutex<OpenLogFile>,
}

/// The files of a log: the one that is written, and the renamed ones beside it.
pub(super) struct LogFiles {
    path: PathBuf,
}

struct OpenLogFile {
    file: File,
    bytes: u64,
}

impl RotatingFile {
    /// Opens the file for appending. Creates its directory if necessary.
    pub fn open(path: &Path, rotation: Rotation) -> io::Result<Self> {
        // A bare file name has an empty parent, which is the working directory.
        if let Some(directory) = path.parent().filter(|directory| *directory != Path::new("")) {
            fs::create_dir_all(directory)?;
        }
        let file = append(path)?;
        let bytes = file.metadata()?.len();
        let open = Mutex::new(OpenLogFile { file, bytes });
        let log = Self { files: LogFiles::new(path), rotation, cipher: Cipher::default(), open };
        log.remove_old(SystemTime::now());
        Ok(log)
    }

    #[must_use]
    pub fn encrypted_by(self, cipher: &Cipher) -> Self {
        Self { cipher: cipher.clone(), ..self }
    }

    /// The lines of all files that can be read, the oldest first. After a power cut, one can be incomplete.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        let open = |path: PathBuf| -> io::Result<Box<dyn BufRead>> {
            Ok(match self.cipher.is_on() {
                true => Box::new(io::Cursor::new(self.cipher.intact(fs::read(path)?))),
                false => Box::new(io::BufReader::new(File::open(path)?)),
            })
        };
        // The oldest file may just have been deleted.
        self.paths().into_iter().flat_map(open).flat_map(|file| file.lines().map_while(Result::ok))
    }

    /// All files of the log. The oldest comes first.
    pub fn paths(&self) -> Vec<PathBuf> {
        let mut old: Vec<_> = self.files.renamed().into_iter().map(|(_, path)| path).collect();
        old.push(self.files.path.clone());
        old
    }

    /// Starts a new file. If that fails, the log continues in the old one, so that no line is lost.
    fn rotate(&self, open: &mut OpenLogFile) {
        // Another program, such as logrotate, may have truncated or moved the file.
        let bytes = open.file.metadata().map_or(open.bytes, |meta| meta.len());
        let was_truncated = bytes < open.bytes;
        open.bytes = bytes;
        let path = &self.files.path;
        if was_truncated && path.exists() {
            return;
        }
        let mut now = SystemTime::now();
        while self.files.old_name(now).exists() {
            now += Duration::from_millis(1);
        }
        let moved = !path.exists() || fs::rename(path, self.files.old_name(now)).is_ok();
        if let (true, Ok(file)) = (moved, append(path)) {
            open.file = file;
        }
        // Also after a failure. Otherwise each line would try again.
        open.bytes = 0;
        self.remove_old(now);
    }

    /// Deletes renamed files that are too old or too many. A file that cannot be deleted stays.
    fn remove_old(&self, now: SystemTime) {
        let Rotation { age_max, files_max, .. } = self.rotation;
        if age_max.is_none() && files_max.is_none() {
            return;
        }
        for (position, (time, path)) in self.files.renamed().iter().rev().enumerate() {
            let age = now.duration_since(*time).unwrap_or_default();
            if files_max.is_some_and(|max| position >= max) || age_max.is_some_and(|max| age > max) {
                let _ = fs::remove_file(path);
            }
        }
    }
}

impl LogFiles {
    /// `path` is the file that is written.
    pub fn new(path: &Path) -> Self {
        Self { path: path.to_path_buf() }
    }

    /// The file that follows those renamed until `time`, with the time at which it was renamed. The last one
    /// is being written and has no time.
    pub fn after(&self, time: SystemTime) -> (Option<SystemTime>, PathBuf) {
        let next = self.renamed().into_iter().find(|(renamed, _)| *renamed > time);
        next.map_or_else(|| (None, self.path.clone()), |(renamed, path)| (Some(renamed), path))
    }

    /// The renamed files with their times. The oldest comes first.
    fn renamed(&self) -> Vec<(SystemTime, PathBuf)> {
        let directory =
            self.path.parent().filter(|directory| *directory != Path::new("")).unwrap_or(Path::new("."));
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let mut old: Vec<(SystemTime, PathBuf)> =
            entries.filter_map(|entry| Some((self.time_of(&entry.path())?, entry.path()))).collect();
        old.sort_unstable();
        old
    }

    fn parts(&self) -> (String, String) {
        let text = |part: Option<&std::ffi::OsStr>| part.map(|part| part.to_string_lossy().into_owned());
        let extension = text(self.path.extension()).map(|extension| format!(".{extension}"));
        (text(self.path.file_stem()).unwrap_or_default() + "-", extension.unwrap_or_default())
    }

    fn old_name(&self, time: SystemTime) -> PathBuf {
        let (stem, extension) = self.parts();
        let time = utc::format(&format!("{TIME}%.3f"), time.duration_since(UNIX_EPOCH).unwrap_or_default());
        self.path.with_file_name(format!("{stem}{time}{extension}"))
    }

    /// When a file was renamed. `None` if it is not a renamed file of this log.
    fn time_of(&self, path: &Path) -> Option<SystemTime> {
        let (stem, extension) = self.parts();
        let name = path.file_name()?.to_str()?;
        let time = name.strip_prefix(&stem)?.strip_suffix(&extension)?;
        Some(UNIX_EPOCH + utc::parse(TIME, time)?)
    }
}

impl Write for &RotatingFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut open = self.open.lock();
        if open.bytes > 0 && open.bytes.saturating_add(line.len() as u64) > self.rotation.bytes_max {
            self.rotate(&mut open);
        }
        let stored = self.cipher.frames(line);
        open.bytes += stored.len() as u64;
        open.file.write_all(&stored).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn append(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: &[u8] = b"12345678\n";

    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn the_directory_is_made_and_files_change_by_size_and_go_by_number() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/logs/pd.log");
        let rotation = Rotation { bytes_max: 20, files_max: Some(2), ..Rotation::default() };
        let log = RotatingFile::open(&path, rotation).unwrap();
        fs::write(path.with_file_name("pd-notes.log"), "kept").unwrap();
        for _ in 0..9 {
            (&log).write_all(LINE).unwrap();
        }
        let names = names(path.parent().unwrap());
        assert_eq!((names.len(), names.last().unwrap().as_str()), (4, "pd.log"), "{names:?}");
        assert!(names.contains(&"pd-notes.log".to_owned()), "{names:?}");
        let old = fs::read(path.with_file_name(&names[0])).unwrap();
        assert_eq!((old, fs::read(&path).unwrap()), (LINE.repeat(2), LINE.to_vec()));
        // After a restart, the log appends to the same file.
        drop(log);
        let log = RotatingFile::open(&path, rotation).unwrap();
        (&log).write_all(LINE).unwrap();
        assert_eq!(fs::read(&path).unwrap(), LINE.repeat(2));
    }

    #[test]
    fn old_files_go_by_age() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pd.log");
        for name in ["pd-2020-01-01T00-00-00.000.log", "pd-2999-01-01T00-00-00.000.log", "pd-x.log"] {
            fs::write(dir.path().join(name), "").unwrap();
        }
        let day = Duration::from_secs(24 * 60 * 60);
        RotatingFile::open(&path, Rotation { age_max: Some(day), ..Rotation::default() }).unwrap();
        assert_eq!(names(dir.path()), ["pd-2999-01-01T00-00-00.000.log", "pd-x.log", "pd.log"]);
    }

    #[test]
    fn a_file_that_somebody_cut_or_moved_is_written_again() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pd.log");
        let log = RotatingFile::open(&path, Rotation { bytes_max: 20, ..Rotation::default() }).unwrap();
        (&log).write_all(&LINE.repeat(2)).unwrap();
        fs::write(&path, "").unwrap();
        (&log).write_all(LINE).unwrap();
        assert_eq!(names(dir.path()), ["pd.log"], "there is room again");
        fs::rename(&path, dir.path().join("pd.log.1")).unwrap();
        (&log).write_all(&LINE.repeat(2)).unwrap();
        assert_eq!(fs::read(&path).unwrap(), LINE.repeat(2));
    }
}
