//! What happens after an error that a runtime cannot survive. By default the process ends. If the host has a
//! handler, the runtime's threads unwind instead.
//!
//! Such errors arise deep inside raft-engine and `disk`, where no result can be returned. So each thread knows
//! its runtime's handler through a thread-local variable.

use std::cell::RefCell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use parking_lot::Mutex;

use crate::UnknownEntry;

/// Why a runtime has stopped for good. See [`crate::RuntimeOptions::on_fatal`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FatalError {
    /// A write or sync failed, or the state machine returned an error.
    #[error("{}: {action} failed: {error}", .path.display())]
    Io {
        /// The file or directory, or the words "state machine".
        path: PathBuf,
        /// What the runtime was doing.
        action: String,
        /// The cause.
        error: io::Error,
    },
    /// This version of the program cannot decode a committed entry.
    #[error("group {group}: {entry}")]
    UnknownEntry {
        /// ID of the group.
        group: u64,
        /// The entry, and why it cannot be decoded.
        entry: UnknownEntry,
    },
    /// A thread panicked, or the runtime found that its state contradicts itself.
    #[error("{0}")]
    Internal(String),
}

pub(crate) type FatalHandler = Box<dyn FnOnce(FatalError) + Send>;

/// Runs the work of one runtime, and passes its first fatal error to the host's handler, if there is one.
#[derive(Clone)]
pub(crate) struct Supervisor(Option<Arc<Host>>);

struct Host {
    has_failed: AtomicBool,
    handler: Mutex<Option<FatalHandler>>,
}

/// The payload with which a thread unwinds after a fatal error.
struct Stopping;

thread_local! {
    static HOST: RefCell<Option<Arc<Host>>> = const { RefCell::new(None) };
}

impl Supervisor {
    pub fn new(handler: Option<FatalHandler>) -> Self {
        Self(handler.map(|handler| {
            disk::before_exit(divert_disk_failure);
            Arc::new(Host { has_failed: AtomicBool::new(false), handler: Mutex::new(Some(handler)) })
        }))
    }

    /// Runs `work` on this thread. Returns `None` if a fatal error has interrupted it.
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        let Some(host) = &self.0 else { return Some(work()) };

        let outer = HOST.replace(Some(host.clone()));
        let result = catch_unwind(AssertUnwindSafe(work));
        HOST.set(outer);

        if let Err(panic) = &result {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
            host.fail(FatalError::Internal(format!("a thread of the Raft runtime panicked: {text}")));
        }
        result.ok()
    }

    /// Starts a thread whose panic is fatal, because a runtime that lacks one of its threads cannot keep the
    /// rules of Raft.
    pub fn spawn(&self, name: String, work: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
        let supervisor = self.clone();
        let shown = name.clone();
        std::thread::Builder::new().name(name).spawn(move || {
            if catch_unwind(AssertUnwindSafe(|| supervisor.run(work))).is_err() {
                // The process must end even if this line cannot be logged.
                let _ = catch_unwind(|| {
                    tracing::error!(
                        thread = shown,
                        "a thread of the raft runtime panicked: the process ends"
                    );
                });
                std::process::abort();
            }
        })
    }
}

impl Host {
    /// Only the first error counts, because it causes the others.
    fn fail(&self, error: FatalError) {
        self.has_failed.store(true, Ordering::SeqCst);
        let Some(handler) = self.handler.lock().take() else { return };
        // The runtime stops in the same way if the handler panics.
        let _ = catch_unwind(AssertUnwindSafe(|| handler(error)));
    }
}

fn host() -> Option<Arc<Host>> {
    // A runtime may be dropped after the thread-local variables of its owner's thread.
    HOST.try_with(|host| host.borrow().clone()).ok().flatten()
}

/// Gives the error to the host and unwinds. Returns only if there is no handler, and the caller must then end
/// the process.
pub(crate) fn divert(error: FatalError) {
    if let Some(host) = host() {
        host.fail(error);
        resume_unwind(Box::new(Stopping));
    }
}

fn divert_disk_failure(path: &Path, action: &str, error: &io::Error) {
    let error = match error.raw_os_error() {
        Some(code) => io::Error::from_raw_os_error(code),
        None => io::Error::new(error.kind(), error.to_string()),
    };
    divert(FatalError::Io { path: path.to_owned(), action: action.to_owned(), error });
}

/// Stops the runtime or aborts the process, because something has happened that the code rules out.
pub(crate) fn internal(reason: &str) -> ! {
    divert(FatalError::Internal(reason.to_owned()));
    tracing::error!("{reason}: the process ends");
    std::process::abort()
}

/// Unwinds if any thread of this runtime has had a fatal error.
pub(crate) fn stop_if_failed() {
    if host().is_some_and(|host| host.has_failed.load(Ordering::SeqCst)) {
        resume_unwind(Box::new(Stopping));
    }
}
