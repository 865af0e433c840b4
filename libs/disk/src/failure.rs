//! The end of a process whose disk has failed.

use std::io;
use std::path::Path;
use std::sync::OnceLock;

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

use crate::space::is_full;

/// Exit code of a program that fails. A signal would look like a bug in the program, and would write a core
/// dump.
const EXIT_CODE: i32 = 1;

type Hook = fn(&Path, &str, &io::Error);

static BEFORE_EXIT: OnceLock<Hook> = OnceLock::new();

/// Makes [`end_process`] call `hook` first, on the failing thread. The hook can prevent the exit by unwinding,
/// and must then make sure that nothing relies on the failed write. Only the first call has an effect.
pub fn before_exit(hook: Hook) {
    BEFORE_EXIT.get_or_init(|| hook);
}

/// Whether the process or the system may open no more files.
pub fn lacks_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Reports the failed disk and ends the process.
///
/// A process that went on could acknowledge data that it does not have. The cluster replaces the lost
/// replica.
pub fn end_process(path: &Path, what: &str, error: &io::Error) -> ! {
    if let Some(hook) = BEFORE_EXIT.get() {
        hook(path, what, error);
    }

    if lacks_descriptors(error) {
        tracing::error!(
            path = %path.display(), what, %error, limit = getrlimit(Resource::Nofile).current,
            "the process exits because it may open no more files. No acknowledged write was lost, so raise the limit \
             (ulimit -n, LimitNOFILE or fs.file-max) and restart it"
        );
        std::process::exit(EXIT_CODE)
    }
    if is_full(error) {
        tracing::error!(
            path = %path.display(), what, %error,
            "the process exits because the disk is full. No acknowledged write was lost, so free some space and restart it"
        );
        std::process::exit(EXIT_CODE)
    }
    tracing::error!(
        path = %path.display(), what, %error,
        "the disk failed, so the process exits. Check the disk and the kernel log. If the files are intact, \
         restart the process; otherwise replace this member or store"
    );
    std::process::exit(EXIT_CODE)
}
