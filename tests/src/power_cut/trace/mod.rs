//! Runs an unmodified program under `strace`, and converts the record of its file operations to disk events.

mod call;
mod files;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use testkit::cluster::{Start, TIMEOUT, eventually};

use call::{Lines, TraceLine};
use files::Files;
pub use files::{Synced, TimedEvent};
use models::disk::Image;

/// System calls that change files or could do so. A question mark allows that the call does not exist on this
/// CPU architecture.
const CALLS: &str = "?open,?creat,openat,?openat2,write,writev,pwrite64,pwritev,pwritev2,lseek,\
    ?truncate,ftruncate,fallocate,fsync,fdatasync,sync_file_range,sync,syncfs,?msync,mmap,\
    ?rename,?renameat,renameat2,?unlink,unlinkat,?rmdir,?mkdir,mkdirat,?link,linkat,?symlink,symlinkat,\
    copy_file_range,?sendfile,?splice,?io_uring_setup,?io_submit";

/// Longest write in bytes. The record of a longer one is rejected.
const WRITE_MAX: u32 = 64 << 20;

/// The record of one run of a process.
#[derive(Debug)]
pub struct Trace {
    record: PathBuf,
    data: PathBuf,
    /// The data directory before the start.
    before: Image,
}

impl Trace {
    /// Changes the command line so that the process runs under strace. With `-D`, the process stays a direct
    /// child of the caller.
    pub fn prepare(start: &mut Start, data: &Path, record: PathBuf, before: Image) -> Trace {
        let options = ["-D", "-f", "--seccomp-bpf", "-y", "-ttt", "-T", "-xx", "-s", &WRITE_MAX.to_string()];
        let mut arguments = options.map(str::to_string).to_vec();
        arguments.extend(["-e".to_string(), format!("trace={CALLS}"), "-o".to_string()]);
        arguments.extend([
            record.display().to_string(),
            "--".to_string(),
            start.program.display().to_string(),
        ]);
        arguments.append(&mut start.arguments);
        start.arguments = arguments;
        start.program = "strace".into();
        Trace { record, data: data.to_path_buf(), before }
    }

    /// Returns the disk events after the process has ended. Also returns the files of calls during which the
    /// process ended, because it is unknown whether those calls changed them.
    ///
    /// # Errors
    ///
    /// If the process changed files in a way that is not modelled.
    pub async fn events(&self) -> Result<(Vec<TimedEvent>, BTreeSet<PathBuf>)> {
        // strace ends shortly after the process.
        let text = eventually("the end of the record", TIMEOUT, async || {
            let text = std::fs::read_to_string(&self.record)?;
            text.trim_end().ends_with("+++").then_some(text).context("the record goes on")
        })
        .await?;
        let mut files = Files::new(&self.data, &self.before)?;
        let mut lines = Lines::default();
        for line in text.lines() {
            if let TraceLine::Call(call) = lines.read(line)? {
                files.handle(&call).with_context(|| line.chars().take(500).collect::<String>())?;
            }
        }
        let in_doubt = files.in_doubt();
        Ok((files.into_events(), in_doubt))
    }
}
