//! Threads for bulk work such as long lists and TLS handshakes, which must not delay timestamps and
//! heartbeats. They have their own queues and the kernel prefers other threads, but they still get all CPU
//! time that is left.

use std::sync::OnceLock;
use std::thread::available_parallelism;

use tokio::runtime::{Builder, Handle};
use tracing::warn;

use crate::SideRuntime;

/// A thread with this nice value gets a quarter of a CPU beside a busy one. With 19 it would get 1.5 %, so
/// long responses would time out on a busy machine, and Raft would wait for the locks that these threads
/// hold.
const NICE: i32 = 5;

/// The threads start when they are first needed.
#[derive(Default)]
pub(crate) struct LowPriority(OnceLock<Option<SideRuntime>>);

impl LowPriority {
    pub fn handle(&self) -> Handle {
        self.0.get_or_init(start).as_ref().map_or_else(Handle::current, |runtime| runtime.handle().clone())
    }
}

/// One CPU stays free, so that a thread of normal priority never has to wait until the kernel preempts one of
/// these.
fn start() -> Option<SideRuntime> {
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(available_parallelism().map_or(1, |cpus| (cpus.get() - 1).max(1)))
        .thread_name("low-priority")
        .on_thread_start(|| {
            // On Linux, this changes only the calling thread. If it fails, the threads still have their own
            // queues.
            let _ = rustix::process::setpriority_process(None, NICE);
        });
    SideRuntime::start(&mut builder)
        .inspect_err(|error| warn!(%error, "cannot start the low-priority threads"))
        .ok()
}
