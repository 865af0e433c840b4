//! The files of the log engine. The engine leaves three rules to its caller, and these files keep them:
//!
//! - Every record is synced before the next one is written, which `tail` relies on. The engine syncs neither
//!   the header of the first file nor each record that it copies out of old files.
//! - A write waits for space on a full disk.
//! - A failed sync is fatal. If the process survives it, no later write or sync may succeed, because Linux
//!   reports the failure only once.

use std::io::{self, Seek, SeekFrom, Write};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{Space, end_process};
use raft_engine::env::{DefaultFileSystem, FileSystem, Handle, Permission, WriteExt};

use crate::fatal;

type EngineFile = <DefaultFileSystem as FileSystem>::Handle;
type EngineWriter = <DefaultFileSystem as FileSystem>::Writer;

pub(crate) struct LogFiles {
    pub space: Arc<Space>,
}

pub(crate) struct LogFile {
    file: Arc<EngineFile>,
    path: PathBuf,
}

pub(crate) struct FileWriter {
    file: Arc<LogFile>,
    writer: EngineWriter,
    space: Arc<Space>,
    offset: u64,
    /// The file gets entries that are copied out of old files.
    is_copy: bool,
}

/// Runs a call in which the engine may begin a new file. It then syncs `dir` without asking [`LogFiles`], and
/// unwraps the result. This turns that panic into the usual exit after a failed sync.
pub(crate) fn exit_on_failed_sync<T>(dir: &Path, call: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| {
        match panic.downcast_ref::<String>().and_then(|message| os_error(message)) {
            Some(error) => end_process(dir, "sync", &error),
            None => resume_unwind(panic),
        }
    })
}

/// Returns the error of a system call whose result was unwrapped.
fn os_error(panic_message: &str) -> Option<io::Error> {
    let (code, _) = panic_message.split_once("Os { code: ")?.1.split_once(',')?;
    code.parse().ok().map(io::Error::from_raw_os_error)
}

/// The engine drops the system's error code when it cannot open a file. If descriptors have run out, opening
/// the directory fails too, and has the code.
fn with_code(error: io::Error, path: &Path) -> io::Error {
    let again = path.parent().and_then(|directory| std::fs::File::open(directory).err());
    again.filter(disk::lacks_descriptors).unwrap_or(error)
}

impl LogFile {
    fn new(file: EngineFile, path: &Path) -> Self {
        Self { file: Arc::new(file), path: path.to_path_buf() }
    }
}

impl FileSystem for LogFiles {
    type Handle = LogFile;
    type Reader = <DefaultFileSystem as FileSystem>::Reader;
    type Writer = FileWriter;

    fn create<P: AsRef<Path>>(&self, path: P) -> io::Result<LogFile> {
        let path = path.as_ref();
        let file = self
            .space
            .write(path, || DefaultFileSystem.create(path))
            .map_err(|error| with_code(error, path))?;
        // The engine does this again. Doing it first reports a disk that has already failed without a panic
        // in the log.
        disk::sync_directory(path.parent().unwrap_or(Path::new(".")))?;
        Ok(LogFile::new(file, path))
    }

    fn open<P: AsRef<Path>>(&self, path: P, permission: Permission) -> io::Result<LogFile> {
        Ok(LogFile::new(
            DefaultFileSystem.open(&path, permission).map_err(|error| with_code(error, path.as_ref()))?,
            path.as_ref(),
        ))
    }

    fn delete<P: AsRef<Path>>(&self, path: P) -> io::Result<()> {
        DefaultFileSystem.delete(path)
    }

    fn rename<P: AsRef<Path>>(&self, from: P, to: P) -> io::Result<()> {
        DefaultFileSystem.rename(from, to)
    }

    fn new_reader(&self, file: Arc<LogFile>) -> io::Result<Self::Reader> {
        #[cfg(test)]
        super::tests::before_read();
        DefaultFileSystem.new_reader(file.file.clone())
    }

    fn new_writer(&self, file: Arc<LogFile>) -> io::Result<FileWriter> {
        let writer = DefaultFileSystem.new_writer(file.file.clone())?;
        let is_copy = file.path.extension().is_some_and(|extension| extension == "rewrite");
        Ok(FileWriter { file, writer, space: self.space.clone(), offset: 0, is_copy })
    }
}

impl Handle for LogFile {
    fn truncate(&self, offset: usize) -> io::Result<()> {
        self.file.truncate(offset)
    }

    fn file_size(&self) -> io::Result<usize> {
        self.file.file_size()
    }

    fn sync(&self) -> io::Result<()> {
        // On a thread that unwinds, the engine only closes files whose records are already synced. Unwinding
        // again would abort the process.
        if std::thread::panicking() {
            return Ok(());
        }
        fatal::stop_if_failed();

        // The engine would handle a failure by ending its thread with a panic.
        self.file.sync().or_else(|error| end_process(&self.path, "sync", &error))
    }
}

impl Write for FileWriter {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        fatal::stop_if_failed();

        let Self { file, writer, space, offset, is_copy } = self;
        // A failed write may have written a part. So the next attempt starts at the same offset again.
        let written = space.write(&file.path, || {
            writer.seek(SeekFrom::Start(*offset))?;
            writer.write(data)
        })?;
        if *is_copy || *offset == 0 {
            file.sync()?;
        }
        *offset += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

impl Seek for FileWriter {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.offset = self.writer.seek(to)?;
        Ok(self.offset)
    }
}

impl WriteExt for FileWriter {
    fn truncate(&mut self, offset: usize) -> io::Result<()> {
        self.writer.truncate(offset)?;
        self.offset = offset as u64;
        Ok(())
    }

    fn allocate(&mut self, offset: usize, size: usize) -> io::Result<()> {
        // On a full disk this fails. The engine then writes anyway, and that write waits for space.
        self.writer.allocate(offset, size)
    }
}
