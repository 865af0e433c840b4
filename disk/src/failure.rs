//! The end of a process whose disk has failed.

use std::io;
use std::path::Path;

use crate::space::is_full;

/// Exit code of a program that fails. A signal would look like a bug in the program, and would write a core dump.
const EXIT_CODE: i32 = 1;

/// Reports the failed disk and ends the process.
///
/// A process that went on could acknowledge data that it does not have. The cluster replaces the lost replica.
pub fn end_process(path: &Path, what: &str, error: &io::Error) -> ! {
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
